//! The encoding of a compressed data connection, as described in `docs/formats/data-frames.md`.
//!
//! The start of each frame is replaced by its differences from the previous frame of that kind, because LZ4 gains
//! nothing on a short frame that is sent alone. The result is cut into blocks, and each is compressed with LZ4.

use super::frame::{LENGTH_BYTES, Malformed};
use crate::compression::INPUT_BYTES_MIN;
use bytes::{Buf, BufMut, BytesMut};
use prost::encoding::{decode_varint, encode_varint};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt};

/// The size of a block before compression. It bounds the memory for decompression.
const BLOCK_BYTES_MAX: usize = 64 << 10;
const BLOCK_HEADER_BYTES_MAX: usize = 3;
/// The part of a frame that is encoded as differences: 16 groups of 8 bytes.
const PREFIX_BYTES: usize = 128;
/// The encoded size of a prefix that differs everywhere, with its slot, frame length and masks.
const ENCODED_PREFIX_BYTES_MAX: usize = 1 + 5 + 2 + 16 + PREFIX_BYTES;
const SLOTS: usize = 16;
const READ_BYTES: usize = 16 << 10;

/// The latest prefix of each kind of frame.
type Prefixes = [[u8; PREFIX_BYTES]; SLOTS];

/// The sending side.
pub(super) struct Compressor(Prefixes);

/// The receiving side.
pub(super) struct Decompressor {
    prefixes: Prefixes,
    /// Bytes from the socket that are not decoded yet.
    input: BytesMut,
    /// The number of bytes of the current frame that are still to come.
    frame_rest: usize,
}

/// Returns the state for both directions of a connection, if it is compressed.
pub(super) fn codec_if(
    is_compressed: bool,
) -> (Option<Box<Compressor>>, Option<Box<Decompressor>>) {
    let prefixes = [[0; PREFIX_BYTES]; SLOTS];
    (
        is_compressed.then(|| Box::new(Compressor(prefixes))),
        is_compressed.then(|| {
            Box::new(Decompressor {
                prefixes,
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
        while let Ok(bytes) = frames.try_get_u32() {
            let (frame, later) = frames.split_at(bytes as usize);
            frames = later;
            if block.len() + ENCODED_PREFIX_BYTES_MAX > BLOCK_BYTES_MAX {
                end_block(&mut block, &mut out);
            }
            let (prefix, mut rest) = frame.split_at(frame.len().min(PREFIX_BYTES));
            self.put_prefix(prefix, bytes, &mut block);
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

    fn put_prefix(&mut self, prefix: &[u8], frame_bytes: u32, block: &mut Vec<u8>) {
        let slot = prefix.first().map_or(0, |kind| usize::from(*kind) % SLOTS);
        let previous = self.0.get_mut(slot).expect("the slot is below SLOTS");
        block.push(slot as u8);
        encode_varint(frame_bytes.into(), block);
        block.put_u16(differences(
            prefix.chunks(8),
            previous.chunks(8),
            |new, old| !old.starts_with(new),
        ));
        for (new, old) in prefix.chunks(8).zip(previous.chunks_mut(8)) {
            if old.starts_with(new) {
                continue;
            }
            block.push(differences(new.iter(), old.iter(), |new, old| new != old) as u8);
            for (new, old) in new.iter().zip(old) {
                if std::mem::replace(old, *new) != *new {
                    block.push(*new);
                }
            }
        }
    }
}

/// Returns a mask of the positions at which two sequences differ. The lowest bit is the first position.
fn differences<I: Iterator>(new: I, old: I, differ: impl Fn(I::Item, I::Item) -> bool) -> u16 {
    let pairs = new.zip(old).enumerate();
    pairs
        .map(|(index, (new, old))| u16::from(differ(new, old)) << index)
        .sum()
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
            .ok_or(Malformed("the prefix of a frame"))?;
        Ok(true)
    }

    fn restore_frames(&mut self, mut block: &[u8], received: &mut BytesMut) -> Option<()> {
        loop {
            let part = block.split_off(..self.frame_rest.min(block.len()))?;
            received.extend_from_slice(part);
            self.frame_rest -= part.len();
            let Ok(slot) = block.try_get_u8() else {
                return Some(());
            };
            let bytes = u32::try_from(decode_varint(&mut block).ok()?).ok()?;
            let prefix = self.prefixes.get_mut(usize::from(slot))?;
            let prefix = prefix.get_mut(..PREFIX_BYTES.min(bytes as usize))?;
            for group in selected(prefix.chunks_mut(8), block.try_get_u16().ok()?) {
                for byte in selected(group.iter_mut(), block.try_get_u8().ok()?.into()) {
                    *byte = block.try_get_u8().ok()?;
                }
            }
            received.reserve(LENGTH_BYTES + prefix.len());
            received.put_u32(bytes);
            received.extend_from_slice(prefix);
            self.frame_rest = bytes as usize - prefix.len();
        }
    }
}

/// Returns the items whose bits are set in a mask from [`differences`].
fn selected<I: Iterator>(items: I, mask: u16) -> impl Iterator<Item = I::Item> {
    items
        .enumerate()
        .filter_map(move |(index, item)| ((mask >> index) & 1 == 1).then_some(item))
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
    use crate::tests::noise;

    fn frames(payloads: &[Vec<u8>]) -> BytesMut {
        let mut frames = BytesMut::new();
        for payload in payloads {
            frames.put_u32(payload.len() as u32);
            frames.put_slice(payload);
        }
        frames
    }

    fn encode(frames: &BytesMut) -> BytesMut {
        let mut blocks = frames.clone();
        codec_if(true).0.unwrap().compress(&mut blocks, 0);
        blocks
    }

    fn decode(blocks: &[u8], read_bytes: usize) -> Result<BytesMut, Malformed> {
        let (mut decompressor, mut received) = (codec_if(true).1.unwrap(), BytesMut::new());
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
            decode(&[8, 16, 1, 0, 0], 1),
            Err(Malformed("the prefix of a frame"))
        );
    }
}
