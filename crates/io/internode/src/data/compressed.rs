//! The encoding of a compressed data connection, as described in `docs/formats/data-frames.md`.
//!
//! The start of each frame is replaced by its differences from earlier frames, because LZ4 gains
//! nothing on a short frame that is sent alone. The result is cut into blocks, and each is compressed with LZ4.

use super::differences::{Differences, ENCODED_BYTES_MAX};
use super::frame::{Direction, Malformed};
use crate::compression::INPUT_BYTES_MIN;
use bytes::{Buf, BufMut, BytesMut};
use prost::encoding::{decode_varint, encode_varint};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt};

/// The size of a block before compression. It bounds the memory for decompression.
const BLOCK_BYTES_MAX: usize = 64 << 10;
const BLOCK_HEADER_BYTES_MAX: usize = 3;
/// The number of frames that may start in a block. A single byte can stand for a whole frame.
const BLOCK_FRAMES_MAX: usize = 1_024;
const READ_BYTES: usize = 16 << 10;

/// The sending side.
pub(super) struct Compressor(Differences);

/// The receiving side.
pub(super) struct Decompressor {
    differences: Differences,
    /// Bytes from the socket that are not decoded yet.
    input: BytesMut,
    /// The number of bytes of the current frame that are still to come.
    frame_rest: usize,
}

/// Returns the state for both directions of a connection, if it is compressed. This end sends `outgoing`.
pub(super) fn codec_if(
    is_compressed: bool,
    outgoing: Direction,
) -> (Option<Box<Compressor>>, Option<Box<Decompressor>>) {
    let incoming = match outgoing {
        Direction::Requests => Direction::Replies,
        Direction::Replies => Direction::Requests,
    };
    (
        is_compressed.then(|| Box::new(Compressor(Differences::new(outgoing)))),
        is_compressed.then(|| {
            Box::new(Decompressor {
                differences: Differences::new(incoming),
                input: BytesMut::new(),
                frame_rest: 0,
            })
        }),
    )
}

impl Compressor {
    /// Replaces the whole frames that follow `start` in a send buffer by blocks.
    pub(super) fn compress(&mut self, ready: &mut BytesMut, start: usize) {
        let mut frames = ready.get(start..).unwrap_or_default();
        let mut block = Vec::with_capacity(frames.len().min(BLOCK_BYTES_MAX));
        let mut out = Vec::with_capacity(block.capacity());
        let mut block_frames = 0;
        while let Ok(bytes) = frames.try_get_u32() {
            let (frame, later) = frames.split_at(bytes as usize);
            frames = later;
            if block.len() + ENCODED_BYTES_MAX > BLOCK_BYTES_MAX || block_frames == BLOCK_FRAMES_MAX
            {
                end_block(&mut block, &mut out);
                block_frames = 0;
            }
            block_frames += 1;
            let mut rest = self.0.encode(frame, &mut block);
            while let Some((part, later)) = rest.split_at_checked(BLOCK_BYTES_MAX - block.len()) {
                block.extend_from_slice(part);
                end_block(&mut block, &mut out);
                rest = later;
            }
            block.extend_from_slice(rest);
        }
        end_block(&mut block, &mut out);
        ready.truncate(start);
        ready.extend_from_slice(&out);
    }
}

/// Moves a block to the output, compressed if that makes it smaller.
fn end_block(block: &mut Vec<u8>, out: &mut Vec<u8>) {
    let compressed = (block.len() >= INPUT_BYTES_MIN).then(|| lz4_flex::block::compress(block));
    if let Some(compressed) = compressed.filter(|compressed| compressed.len() + 2 < block.len()) {
        encode_varint(2 * (compressed.len() as u64 + 2) + 1, out);
        out.put_u16((block.len() - 1) as u16);
        out.extend_from_slice(&compressed);
    } else if !block.is_empty() {
        encode_varint(2 * block.len() as u64, out);
        out.extend_from_slice(block);
    }
    block.clear();
}

impl Decompressor {
    /// Appends the frames of one block to `received`, so that the caller can check its limits after each block.
    /// Returns `false` at the end of the stream. This method is cancellation-safe.
    pub(super) async fn read(
        &mut self,
        reader: &mut (impl AsyncRead + Unpin),
        received: &mut BytesMut,
    ) -> io::Result<bool> {
        while !self.decode_block(received).map_err(io::Error::other)? {
            self.input.reserve(READ_BYTES);
            if reader.read_buf(&mut self.input).await? == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Decodes the next block. Returns `false` if it is incomplete.
    fn decode_block(&mut self, received: &mut BytesMut) -> Result<bool, Malformed> {
        let mut rest = &self.input[..];
        let header = match decode_varint(&mut rest) {
            Ok(header) if header / 2 <= BLOCK_BYTES_MAX as u64 => header as usize,
            Err(_) if self.input.len() < BLOCK_HEADER_BYTES_MAX => return Ok(false),
            _ => return Err(Malformed("a block within the size limit")),
        };
        if rest.len() < header / 2 {
            return Ok(false);
        }
        let header_bytes = self.input.len() - rest.len();
        self.input.advance(header_bytes);
        let mut block = self.input.split_to(header / 2);
        if self.input.is_empty() {
            // Large blocks may have grown the buffer.
            self.input = BytesMut::new();
        }
        if header % 2 == 1 {
            block = decompress(&block).ok_or(Malformed("an LZ4 block"))?;
        }
        self.restore_frames(&block, received)
            .ok_or(Malformed("the start of a frame"))?;
        Ok(true)
    }

    fn restore_frames(&mut self, mut block: &[u8], received: &mut BytesMut) -> Option<()> {
        for _ in 0..=BLOCK_FRAMES_MAX {
            let part = block.split_off(..self.frame_rest.min(block.len()))?;
            received.extend_from_slice(part);
            self.frame_rest -= part.len();
            if block.is_empty() {
                return Some(());
            }
            self.frame_rest = self.differences.decode(&mut block, received)?;
        }
        None
    }
}

fn decompress(mut block: &[u8]) -> Option<BytesMut> {
    let mut plain = BytesMut::zeroed(usize::from(block.try_get_u16().ok()?) + 1);
    let bytes = lz4_flex::block::decompress_into(block, &mut plain).ok()?;
    (bytes == plain.len()).then_some(plain)
}

/// Appends the next bytes of a connection's frames to `received`. Returns `false` at the end of the stream.
#[inline]
pub(super) async fn receive(
    reader: &mut (impl AsyncRead + Unpin),
    decompressor: Option<&mut Decompressor>,
    received: &mut BytesMut,
) -> io::Result<bool> {
    match decompressor {
        None => Ok(reader.read_buf(received).await? > 0),
        Some(decompressor) => decompressor.read(reader, received).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::frame::{put_request, read_request, take};
    use crate::tests::noise;
    use crate::{Forward, ForwardStep, MessageHeader, PeerRequest, WriteMode};
    use quorate_types::{Epoch, WriteTimestamp};
    use std::time::Duration;

    const HEADER: MessageHeader = MessageHeader {
        history: 0,
        epoch: Epoch(1),
        clock: WriteTimestamp::MIN,
        service_level: None,
    };

    /// Returns requests with these payloads. Their kinds and the numbers in their headers vary.
    fn frames(payloads: &[Vec<u8>]) -> BytesMut {
        let mut frames = BytesMut::new();
        let numbers = [0, u64::MAX, 1 << 63, 5].into_iter().cycle();
        for (payload, number) in payloads.iter().zip(numbers) {
            let header = MessageHeader {
                history: number,
                epoch: Epoch(!number),
                clock: WriteTimestamp::saturating(number as i64),
                service_level: None,
            };
            let step = ForwardStep::Distribute(WriteMode::Plain, Vec::new());
            let request = match payload.len() % 2 {
                0 => PeerRequest::Mutate(payload.clone().into()),
                _ => Forward::request(number, step, payload.clone().into()),
            };
            put_request(
                number,
                header,
                Duration::from_millis(number),
                &request,
                &mut frames,
            );
        }
        frames
    }

    fn encode(frames: &BytesMut) -> BytesMut {
        let mut blocks = frames.clone();
        codec_if(true, Direction::Requests)
            .0
            .unwrap()
            .compress(&mut blocks, 0);
        blocks
    }

    fn decode(blocks: &[u8], read_bytes: usize) -> Result<BytesMut, Malformed> {
        let (mut decompressor, mut received) = (
            codec_if(true, Direction::Replies).1.unwrap(),
            BytesMut::new(),
        );
        for part in blocks.chunks(read_bytes) {
            decompressor.input.extend_from_slice(part);
            while decompressor.decode_block(&mut received)? {}
        }
        Ok(received)
    }

    #[test]
    fn frames_survive_every_boundary_of_prefixes_blocks_and_reads() {
        let random = noise(1, 3 * BLOCK_BYTES_MAX);
        for bytes in (1..200)
            .chain(BLOCK_BYTES_MAX - 200..BLOCK_BYTES_MAX)
            .chain([random.len()])
        {
            let plain = frames(&[
                random[..bytes].to_vec(),
                noise(2, 300),
                vec![7; bytes],
                vec![7; 130],
            ]);
            assert!(
                decode(&encode(&plain), 1 + bytes / 10) == Ok(plain),
                "{bytes}"
            );
        }
    }

    #[test]
    fn service_level_survives_the_rounding_of_the_time_left() {
        let request = PeerRequest::Read("command".into());
        for service_level in [None, Some(0), Some(32)] {
            for timeout in [Duration::from_micros(1), Duration::MAX] {
                let header = MessageHeader {
                    service_level,
                    ..HEADER
                };
                let mut plain = BytesMut::new();
                put_request(1, header, timeout, &request, &mut plain);
                let frame = decode(&encode(&plain), 100).unwrap().freeze().slice(4..);
                let decoded = read_request(frame).unwrap();
                assert_eq!(decoded.header, header);
                assert!(!decoded.timeout.is_zero());
            }
        }
    }

    #[test]
    fn time_left_is_rounded_up_to_milliseconds() {
        let request = PeerRequest::Read("command".into());
        for (micros, millis) in [(0, 0), (1, 1), (2_000, 2), (2_001, 3)] {
            let mut plain = BytesMut::new();
            put_request(
                1,
                HEADER,
                Duration::from_micros(micros),
                &request,
                &mut plain,
            );
            let mut received = decode(&encode(&plain), 1).unwrap();
            let frame = take(&mut received, 100).unwrap().unwrap();
            assert_eq!(
                read_request(frame).unwrap().timeout,
                Duration::from_millis(millis)
            );
        }
    }

    #[test]
    fn block_holds_a_limited_number_of_frames() {
        let (mut plain, probe) = (BytesMut::new(), PeerRequest::ReadDigest("".into()));
        for id in 0..3 * BLOCK_FRAMES_MAX as u64 {
            put_request(id, HEADER, Duration::ZERO, &probe, &mut plain);
        }
        assert!(decode(&encode(&plain), 64) == Ok(plain));
        let mut blocks = Vec::new();
        end_block(&mut vec![0; BLOCK_FRAMES_MAX + 1], &mut blocks);
        assert_eq!(decode(&blocks, 64), Err(Malformed("the start of a frame")));
    }

    #[test]
    fn damaged_block_is_rejected_or_stays_bounded() {
        let blocks = encode(&frames(&[noise(1, 40), vec![7; 5_000]]));
        for index in 0..blocks.len() {
            for value in [0, 0x7f, 0xff] {
                let mut damaged = blocks.clone();
                damaged[index] = value;
                assert!(decode(&damaged, 64).unwrap_or_default().len() <= BLOCK_BYTES_MAX);
            }
        }
        for header in [[0xff, 0xff, 0x7f], [0xff; 3]] {
            assert_eq!(
                decode(&header, 1),
                Err(Malformed("a block within the size limit"))
            );
        }
        assert_eq!(
            decode(&[7, 0xff, 0xff, 0], 1),
            Err(Malformed("an LZ4 block"))
        );
        assert_eq!(
            decode(&[8, 0x80, 32, 0xc1, 0], 1),
            Err(Malformed("the start of a frame"))
        );
    }
}
