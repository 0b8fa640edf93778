//! LZ4 compression of the two bodies of a `Session` call.
//!
//! gRPC's own compression works on each message, so it gains nothing for small ones, and it hides a message's size
//! from admission control. Here, a body is a series of blocks instead. Each has its compressed length and its original
//! length, as big-endian integers of two bytes, and then an LZ4 block.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http_body::Frame;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tonic::Status;
use tonic::body::Body;

/// The header with which a client offers compression, and a node accepts it.
pub const HEADER: &str = "quorate-compression";
/// The only value of [`HEADER`].
pub const LZ4: &str = "lz4";

/// The length still fits into two bytes if compression enlarges the block.
const BLOCK_BYTES: usize = 48 << 10;
const LENGTHS_BYTES: usize = 4;

/// Compresses a part of a body.
pub fn compress(data: &[u8]) -> Bytes {
    let mut blocks = Vec::new();
    for chunk in data.chunks(BLOCK_BYTES) {
        let block = lz4_flex::block::compress(chunk);
        blocks.put_u16(block.len() as u16);
        blocks.put_u16(chunk.len() as u16);
        blocks.extend_from_slice(&block);
    }
    blocks.into()
}

/// Decompresses a body, one block at a time.
pub fn decompress(body: Body) -> Body {
    Body::new(Decompressed {
        body,
        received: BytesMut::new(),
    })
}

struct Decompressed {
    body: Body,
    received: BytesMut,
}

fn corrupt_block() -> Status {
    Status::invalid_argument("a compressed block is corrupt or incomplete")
}

/// Removes and decompresses the first block, if it is complete.
fn take_block(received: &mut BytesMut) -> Option<Result<Bytes, Status>> {
    let (mut lengths, rest) = received.split_at_checked(LENGTHS_BYTES)?;
    let block = rest.get(..usize::from(lengths.get_u16()))?;
    let mut data = vec![0; usize::from(lengths.get_u16())];
    if lz4_flex::block::decompress_into(block, &mut data).ok() != Some(data.len()) {
        return Some(Err(corrupt_block()));
    }
    received.advance(LENGTHS_BYTES + block.len());
    Some(Ok(data.into()))
}

impl http_body::Body for Decompressed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(data) = take_block(&mut self.received) {
                return Poll::Ready(Some(data.map(Frame::data)));
            }
            match ready!(Pin::new(&mut self.body).poll_frame(context)?).map(Frame::into_data) {
                Some(Ok(data)) => self.received.extend_from_slice(&data),
                _ if !self.received.is_empty() => return Poll::Ready(Some(Err(corrupt_block()))),
                Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                None => return Poll::Ready(None),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_round_trip_wherever_the_body_is_cut() {
        let noise =
            (0..20_000_u64).flat_map(|n| n.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes());
        let data: Vec<u8> = noise.chain(std::iter::repeat_n(7, 200_000)).collect();
        let blocks = compress(&data);
        assert!(blocks.len() < data.len() / 2);
        for piece_bytes in [1, 7, 16_384, 1 << 20] {
            let mut received = BytesMut::new();
            let mut restored = Vec::new();
            for piece in blocks.chunks(piece_bytes) {
                received.extend_from_slice(piece);
                while let Some(block) = take_block(&mut received) {
                    restored.extend_from_slice(&block.unwrap());
                }
            }
            assert!(received.is_empty() && restored == data);
        }
    }

    #[test]
    fn block_with_a_wrong_length_is_rejected() {
        for length in [0, 99, 101] {
            let mut block = BytesMut::from(compress(&[7; 100]));
            block[3] = length;
            let error = take_block(&mut block).unwrap().unwrap_err();
            assert_eq!(error.message(), corrupt_block().message());
        }
    }
}
