//! Cuts entries into blocks and chunks, and encodes a chunk as a base or as a delta.
//!
//! Boundaries depend on the hash of each entry's key, not on offsets. Inserting or deleting a row therefore changes only
//! the block that contains it, and a delta can refer to all the others.

use bytes::{Buf, BufMut, Bytes};
use quorate_data::{Entry, EntryKind, FragmentView, PartitionData};
use quorate_types::{Token, murmur3_h1};
use std::collections::BTreeMap;

/// The average size of a block.
const BLOCK_BYTES: u64 = 2 << 10;
/// The smallest size of a chunk that does not end a part, the average size beyond that, and the size at which it is cut
/// in any case.
const CHUNK_BYTES_MIN: usize = 1 << 20;
const CHUNK_BYTES: u64 = 1 << 20;
const CHUNK_BYTES_MAX: usize = 4_000 << 10;
/// The length above which a block does not repeat the key of the previous one. The keys would outweigh the rows.
const REPEATED_KEY_BYTES_MAX: usize = 512;
/// In place of a key's length: the entry belongs to the same partition as the previous one.
const SAME_KEY: u32 = u32::MAX;
/// Added to the number of a base block, in place of a block's length.
const FROM_BASE: u32 = 1 << 31;

/// The truncated SHA-256 hash of a block.
pub type BlockHash = [u8; 16];

/// The bytes are not a valid chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CorruptChunk(pub &'static str);

const TRUNCATED: CorruptChunk = CorruptChunk("it ends within a block");

/// A chunk that is being filled.
#[derive(Debug, Default)]
pub struct ChunkBuilder {
    bytes: Vec<u8>,
    /// The offset of the unfinished block.
    block: Option<usize>,
    last_key: Option<Bytes>,
    tokens: Option<(Token, Token)>,
    anchor: u64,
}

/// A finished chunk, encoded as a base.
#[derive(Debug)]
pub struct RawChunk {
    /// The blocks, each after its length.
    pub bytes: Bytes,
    /// The token of the first entry.
    pub first: Token,
    /// The token of the last entry.
    pub last: Token,
    /// The hash of the last entry's key.
    pub anchor: u64,
}

impl ChunkBuilder {
    /// Adds an entry. Returns whether the chunk should end with it.
    pub fn push(&mut self, token: Token, key: &Bytes, entry: &Entry) -> bool {
        let may_omit_key = self.block.is_some() || key.len() > REPEATED_KEY_BYTES_MAX;
        if self.block.is_none() {
            self.bytes.put_u32(0);
            self.block = Some(self.bytes.len());
        }
        if may_omit_key && self.last_key.as_ref() == Some(key) {
            self.bytes.put_u32(SAME_KEY);
        } else {
            put_sized(key, &mut self.bytes);
        }
        put_sized(&entry.suffix, &mut self.bytes);
        put_sized(&entry.fragment, &mut self.bytes);
        self.last_key = Some(key.clone());
        self.tokens = Some((self.tokens.map_or(token, |(first, _)| first), token));
        self.anchor = (murmur3_h1(&entry.suffix) ^ token.value()) as u64;
        // An entry ends a block or chunk with a probability that is proportional to its size.
        let size = (entry.suffix.len() + entry.fragment.len()) as u64;
        if self.anchor % BLOCK_BYTES < size {
            self.end_block();
        }
        self.bytes.len() >= CHUNK_BYTES_MAX
            || self.bytes.len() >= CHUNK_BYTES_MIN && self.anchor % CHUNK_BYTES < size
    }

    /// Returns the size so far.
    pub const fn bytes(&self) -> usize {
        self.bytes.len()
    }

    fn end_block(&mut self) {
        if let Some(start) = self.block.take() {
            let length = (self.bytes.len() - start) as u32;
            self.bytes.splice(start - 4..start, length.to_be_bytes());
        }
    }

    /// Returns the chunk, unless it is empty, and starts the next one.
    pub fn finish(&mut self) -> Option<RawChunk> {
        self.end_block();
        let Self {
            bytes,
            tokens,
            anchor,
            ..
        } = std::mem::take(self);
        tokens.map(|(first, last)| RawChunk {
            bytes: bytes.into(),
            first,
            last,
            anchor,
        })
    }
}

pub(crate) fn put_sized(bytes: &[u8], out: &mut Vec<u8>) {
    out.put_u32(bytes.len() as u32);
    out.extend_from_slice(bytes);
}

pub(crate) fn take_u32(input: &mut Bytes) -> Result<u32, CorruptChunk> {
    input.try_get_u32().map_err(|_| TRUNCATED)
}

fn take(input: &mut Bytes, length: u32) -> Result<Bytes, CorruptChunk> {
    (length as usize <= input.len())
        .then(|| input.split_to(length as usize))
        .ok_or(TRUNCATED)
}

pub(crate) fn take_sized(input: &mut Bytes) -> Result<Bytes, CorruptChunk> {
    let length = take_u32(input)?;
    take(input, length)
}

/// Returns the blocks of a delta, given those of its base, or the blocks of a base, given none.
pub fn split(mut object: Bytes, base: &[Bytes]) -> Result<Vec<Bytes>, CorruptChunk> {
    let mut blocks = Vec::new();
    while !object.is_empty() {
        let word = take_u32(&mut object)?;
        blocks.push(match word.checked_sub(FROM_BASE) {
            None => take(&mut object, word)?,
            Some(number) => base
                .get(number as usize)
                .cloned()
                .ok_or(CorruptChunk("it refers to a block that its base lacks"))?,
        });
    }
    Ok(blocks)
}

/// Encodes blocks with these hashes as a delta against the base whose blocks have the hashes `base`.
pub fn delta(blocks: &[Bytes], hashes: &[BlockHash], base: &[BlockHash]) -> Bytes {
    let numbers: BTreeMap<&BlockHash, u32> = base.iter().zip(FROM_BASE..).collect();
    let mut out = Vec::new();
    for (block, hash) in blocks.iter().zip(hashes) {
        match numbers.get(hash) {
            Some(number) => out.put_u32(*number),
            None => put_sized(block, &mut out),
        }
    }
    out.into()
}

/// Decodes and validates the entries of a chunk.
pub fn partitions(blocks: Vec<Bytes>) -> Result<Vec<(Token, PartitionData)>, CorruptChunk> {
    let mut partitions: Vec<(Token, PartitionData)> = Vec::new();
    for mut block in blocks {
        while !block.is_empty() {
            let length = take_u32(&mut block)?;
            if length != SAME_KEY {
                let key = take(&mut block, length)?;
                let (token, last) = (
                    Token::of_key(&key),
                    partitions.last().map(|(token, last)| (*token, &last.key)),
                );
                if last > Some((token, &key)) {
                    return Err(CorruptChunk("its partitions are out of order"));
                } else if last != Some((token, &key)) {
                    partitions.push((
                        token,
                        PartitionData {
                            key,
                            entries: Vec::with_capacity(1),
                        },
                    ));
                }
            }
            let (suffix, fragment) = (take_sized(&mut block)?, take_sized(&mut block)?);
            if EntryKind::check_suffix(&suffix).is_err() || FragmentView::parse(&fragment).is_err()
            {
                return Err(CorruptChunk("it has an invalid row"));
            }
            let (_, partition) = partitions
                .last_mut()
                .ok_or(CorruptChunk("its first entry has no key"))?;
            partition.entries.push(Entry { suffix, fragment });
        }
    }
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use quorate_data::Row;
    use quorate_data::key::row_suffix;

    #[test]
    fn a_chunk_holds_a_long_partition_key_once() {
        let key = Bytes::from(vec![7; 65_535]);
        let token = Token::of_key(&key);
        let entry = |number: u8| Entry {
            suffix: row_suffix(&[&[0x40][..], &[number; 2_048][..], &[0x38][..]].concat()),
            fragment: Row::default().encode(),
        };
        let entries: Vec<Entry> = (1..=8).map(entry).collect();
        let mut builder = ChunkBuilder::default();
        for entry in &entries {
            builder.push(token, &key, entry);
        }
        let bytes = builder.finish().unwrap().bytes;
        assert!(bytes.len() < 2 * key.len(), "{} bytes", bytes.len());
        let blocks = split(bytes, &[]).unwrap();
        assert_eq!(blocks.len(), entries.len());
        assert_eq!(
            partitions(blocks),
            Ok(vec![(token, PartitionData { key, entries })])
        );
    }

    proptest! {
        #[test]
        fn a_chunk_round_trips_and_no_change_to_it_panics(count in 1_usize..400, at: prop::sample::Index, byte: u8) {
            let (key, mut builder) = (Bytes::from_static(b"k"), ChunkBuilder::default());
            let entries = vec![Entry { suffix: row_suffix(&[0x38]), fragment: Row::default().encode() }; count];
            for entry in &entries {
                builder.push(Token::of_key(&key), &key, entry);
            }
            let bytes = builder.finish().unwrap().bytes;
            let decode = |bytes| split(bytes, &[]).and_then(partitions);
            prop_assert_eq!(decode(bytes.clone()), Ok(vec![(Token::of_key(&key), PartitionData { key, entries })]));
            let mut changed = bytes.to_vec();
            *at.get_mut(&mut changed) = byte;
            drop(decode(changed.into()));
        }
    }
}
