//! The list of all journals and their files.

use super::file::JournalFile;
use bytes::Buf;
use quorate_engine::journal::{Clearings, Runs};
use quorate_types::{TableId, Token, TokenRange};
use std::collections::BTreeMap;
use uuid::Uuid;

const VERSION: u64 = 1;

#[derive(Debug, Default)]
pub(crate) struct Manifest {
    /// The files have all records of the segments before this one.
    pub(crate) needed_segment: u64,
    pub(crate) runs: Runs,
    pub(crate) tables: BTreeMap<TableId, Saved>,
}

/// The saved part of one journal.
#[derive(Debug, Clone)]
pub(crate) struct Saved {
    pub(crate) id: u64,
    pub(crate) clearings: Clearings,
    /// The position after which the journal is complete.
    pub(crate) floor: u64,
    /// A position that the table's own files had reached. It exposes an older copy of them.
    pub(crate) flushed: u64,
    /// The files, oldest first.
    pub(crate) files: Vec<JournalFile>,
}

impl Saved {
    pub(crate) fn new(id: u64, floor: u64) -> Self {
        Self {
            id,
            floor,
            clearings: Clearings::default(),
            flushed: 0,
            files: Vec::new(),
        }
    }

    /// Returns the position after which the buffer begins.
    pub(crate) fn last(&self) -> u64 {
        self.files.last().map_or(self.floor, |file| file.last)
    }
}

impl Manifest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let Runs { current, ended } = &self.runs;
        let mut words = vec![VERSION, self.needed_segment, *current, ended.len() as u64];
        words.extend(ended.iter().flat_map(|(run, end)| [*run, *end]));
        words.push(self.tables.len() as u64);
        for (table, saved) in &self.tables {
            let (high, low) = table.0.as_u64_pair();
            words.extend([
                high,
                low,
                saved.id,
                saved.floor,
                saved.flushed,
                saved.files.len() as u64,
            ]);
            words.extend(
                saved
                    .files
                    .iter()
                    .flat_map(|file| [file.id, file.last, file.bytes, file.blocks]),
            );
            words.extend([saved.clearings.count, saved.clearings.ranges.len() as u64]);
            for (range, count) in &saved.clearings.ranges {
                words.extend([
                    range.start().cast_unsigned(),
                    range.end().value().cast_unsigned(),
                    *count,
                ]);
            }
        }
        words.into_iter().flat_map(u64::to_be_bytes).collect()
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut word = || bytes.try_get_u64().ok();
        if word()? != VERSION {
            return None;
        }
        let needed_segment = word()?;
        let mut runs = Runs {
            current: word()?,
            ended: Vec::new(),
        };
        for _ in 0..word()? {
            runs.ended.push((word()?, word()?));
        }
        let mut tables = BTreeMap::new();
        for _ in 0..word()? {
            let table = TableId(Uuid::from_u64_pair(word()?, word()?));
            let mut saved = Saved::new(word()?, word()?);
            saved.flushed = word()?;
            for _ in 0..word()? {
                saved.files.push(JournalFile {
                    id: word()?,
                    last: word()?,
                    bytes: word()?,
                    blocks: word()?,
                });
            }
            saved.clearings.count = word()?;
            for _ in 0..word()? {
                let range =
                    TokenRange::new(word()?.cast_signed(), Token::new(word()?.cast_signed()))?;
                saved.clearings.ranges.push((range, word()?));
            }
            tables.insert(table, saved);
        }
        Some(Self {
            needed_segment,
            runs,
            tables,
        })
    }
}
