//! The change journals of a simulated disk, with the real records, cursors and pages.

use quorate_data::Mutation;
use quorate_engine::journal::{ChangePage, ChangeSet, Clearings, Cursor, Record, Runs, Visit};
use quorate_types::{TableId, TokenRange, murmur3_h1};
use std::collections::BTreeMap;

/// The size at which a journal loses its older half. It is small, so that some runs reach it.
const BYTES_MAX: usize = 16 << 10;

#[derive(Debug, Clone)]
struct Journal {
    id: u64,
    clearings: Clearings,
    floor: u64,
    records: Vec<u8>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Journals {
    runs: Runs,
    /// Counts the writes and the starts of journals.
    position: u64,
    tables: BTreeMap<TableId, Journal>,
    /// Injected bug: record nothing.
    pub(crate) overlooks_writes: bool,
}

fn hash(high: u64, low: u64) -> u64 {
    murmur3_h1(&[high, low].map(u64::to_be_bytes).concat()).cast_unsigned()
}

impl Journals {
    pub(crate) fn begin_run(&mut self, incarnation: u64, now_micros: u64) {
        self.runs
            .begin(hash(incarnation, now_micros), self.position);
    }

    pub(crate) fn note(&mut self, mutation: &Mutation) {
        self.position += 1;
        if !self.overlooks_writes
            && let Some(journal) = self.tables.get_mut(&mutation.table)
        {
            Record::write(
                mutation.token().to_sorted_bytes(),
                self.position,
                mutation,
                &mut journal.records,
            );
            if journal.records.len() > BYTES_MAX {
                let floor = journal.floor.midpoint(self.position);
                let kept: Vec<u8> = Record::all(&journal.records)
                    .filter(|record| record.position > floor)
                    .flat_map(|record| record.bytes)
                    .copied()
                    .collect();
                (journal.floor, journal.records) = (floor, kept);
            }
        }
    }

    pub(crate) fn end(&mut self, table: TableId) {
        self.tables.remove(&table);
    }

    pub(crate) fn invalidate(&mut self, table: TableId, ranges: &[TokenRange]) {
        if let Some(journal) = self.tables.get_mut(&table) {
            journal.clearings.add(ranges);
        }
    }

    pub(crate) fn end_all(&mut self) {
        self.tables.clear();
    }

    pub(crate) fn cursor(&mut self, table: TableId) -> Cursor {
        let journal = self.tables.entry(table).or_insert_with(|| {
            self.position += 1;
            Journal {
                id: hash(self.runs.current, self.position),
                clearings: Clearings::default(),
                floor: self.position,
                records: Vec::new(),
            }
        });
        self.runs
            .cursor(journal.clearings.id(journal.id), self.position)
    }

    pub(crate) fn changes(
        &self,
        table: TableId,
        range: TokenRange,
        since: Visit,
    ) -> Option<ChangePage> {
        let journal = self.tables.get(&table)?;
        let mut ids = journal.clearings.valid_ids(journal.id, range);
        ids.any(|id| {
            self.runs
                .includes(id, (journal.floor, self.position), since)
        })
        .then(|| {
            let mut changes = ChangeSet::new(range);
            changes.add_records(&journal.records, since.before.position);
            changes.finish()
        })
    }
}
