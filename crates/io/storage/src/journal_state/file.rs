//! A journal file: blocks of records in token order, and an index that is searched on disk.

use super::storage::{Reader, Writer};
use super::{Journals, random_id};
use bytes::{Buf, BufMut};
use quorate_engine::journal::{ChangeSet, Record};
use std::io;

const BLOCK_BYTES: usize = 2 << 10;
const INDEX_ENTRY_BYTES: u64 = 24;

/// A file as the manifest lists it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct JournalFile {
    pub(crate) id: u64,
    /// The position of its newest record.
    pub(crate) last: u64,
    /// The size of its records.
    pub(crate) bytes: u64,
    pub(crate) blocks: u64,
}

/// An entry of the index.
struct Block {
    last_token: i64,
    offset: u32,
    bytes: u32,
    checksum: u32,
}

impl JournalFile {
    /// Writes a file, with only the newest of the records that have the same keys.
    pub(crate) fn write(journals: &Journals, mut records: Vec<Record<'_>>) -> io::Result<Self> {
        records.sort_unstable();
        let (id, mut last) = (random_id(), 0);
        let (mut index, mut block) = (Vec::<u8>::new(), Vec::new());
        let mut out = Writer::create(&journals.path_of(id), journals.key.as_ref())?;
        let (mut records, mut bytes) = (records.into_iter().peekable(), 0);
        while let Some(record) = records.next() {
            let next = records.peek();
            if next.is_some_and(|next| next.token == record.token && next.keys == record.keys) {
                continue;
            }
            last = record.position.max(last);
            block.extend_from_slice(record.bytes);
            if block.len() >= BLOCK_BYTES || next.is_none() {
                let start = index.len();
                index.put_i64(record.token.value());
                index.put_u32(bytes);
                index.put_u32(block.len() as u32);
                index.put_u32(crc32fast::hash(&block));
                let checksum = crc32fast::hash(index.split_at(start).1);
                index.put_u32(checksum);
                out.append(&mut block)?;
                bytes += block.len() as u32;
                block.clear();
            }
        }
        out.append(&mut index)?;
        out.sync()?;
        Ok(Self {
            id,
            last,
            bytes: bytes.into(),
            blocks: index.len() as u64 / INDEX_ENTRY_BYTES,
        })
    }

    /// Adds the records after the position `since` to a page.
    pub(crate) fn add_to(
        &self,
        journals: &Journals,
        changes: &mut ChangeSet,
        since: u64,
    ) -> io::Result<()> {
        let file = Reader::open(&journals.path_of(self.id), journals.key.as_ref())?;
        let (mut low, mut high) = (0, self.blocks);
        while low < high {
            let middle = u64::midpoint(low, high);
            if self.block(&file, middle)?.last_token <= changes.range().start() {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        for number in low..self.blocks {
            let block = self.block(&file, number)?;
            changes.add_records(&block.read(&file)?, since);
            if block.last_token > changes.range().end().value() {
                break;
            }
        }
        Ok(())
    }

    /// Appends all records to `out`.
    pub(crate) fn read_into(&self, journals: &Journals, out: &mut Vec<u8>) -> io::Result<()> {
        let file = Reader::open(&journals.path_of(self.id), journals.key.as_ref())?;
        for number in 0..self.blocks {
            out.extend(self.block(&file, number)?.read(&file)?);
        }
        Ok(())
    }

    fn block(&self, file: &Reader, number: u64) -> io::Result<Block> {
        let mut entry = [0; INDEX_ENTRY_BYTES as usize];
        file.read_exact_at(&mut entry, self.bytes + number * INDEX_ENTRY_BYTES)?;
        let (mut fields, mut checksum) = entry.split_at(entry.len() - 4);
        check(fields, checksum.get_u32())?;
        Ok(Block {
            last_token: fields.get_i64(),
            offset: fields.get_u32(),
            bytes: fields.get_u32(),
            checksum: fields.get_u32(),
        })
    }
}

impl Block {
    fn read(&self, file: &Reader) -> io::Result<Vec<u8>> {
        let mut records = vec![0; self.bytes as usize];
        file.read_exact_at(&mut records, self.offset.into())?;
        check(&records, self.checksum)?;
        Ok(records)
    }
}

fn check(bytes: &[u8], checksum: u32) -> io::Result<()> {
    if crc32fast::hash(bytes) == checksum {
        Ok(())
    } else {
        Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "a checksum does not match",
        ))
    }
}
