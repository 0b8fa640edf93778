//! Does the part of applying a mutation that needs no lock, on the thread that submits it.

use super::arrival::ParsedEntry;
use super::index_entries::DerivedEntries;
use crate::index_set::put_all;
use crate::table::Table;
use quorate_commitlog::LogPosition;
use quorate_data::EncodedMutation;
use quorate_data::key::{EntryKind, partition_prefix};
use quorate_data::reconcile::newest_timestamp;
use rocksdb::{BoundColumnFamily, WriteBatch};
use smallvec::SmallVec;
use std::sync::Arc;

/// The entries of a mutation, and their partition prefix.
pub(crate) struct PreparedEntries {
    pub(super) prefix: Vec<u8>,
    pub(super) mutation: EncodedMutation,
    /// One for each stored entry of the mutation.
    parsed: SmallVec<ParsedEntry, 1>,
    /// The index entries that were derived from the mutation.
    derived: Option<Box<DerivedEntries>>,
}

impl PreparedEntries {
    pub(crate) fn new(table: &Table, mutation: EncodedMutation) -> Self {
        let mut prefix = partition_prefix(mutation.token(), &mutation.key);
        let length = prefix.len();
        let mut parsed =
            SmallVec::with_capacity(mutation.entries.len() - usize::from(mutation.has_changes()));
        for entry in mutation.stored_entries() {
            prefix.extend_from_slice(&entry.suffix);
            parsed.push(ParsedEntry::new(&prefix, entry));
            prefix.truncate(length);
        }
        Self {
            parsed,
            derived: DerivedEntries::of(table, &prefix, &mutation),
            prefix,
            mutation,
        }
    }

    pub(crate) fn note_in_journal(&self, table: &Table, position: LogPosition) {
        if self.parsed.is_empty() {
            return;
        }
        table
            .journal
            .note(&self.prefix, position.ordinal(), &self.mutation);
    }

    pub(super) fn derived_bytes(&self) -> usize {
        self.derived.as_ref().map_or(0, |it| it.entries.bytes())
    }

    /// Adds the entries to a batch. A row or Paxos state that overwrites all its earlier versions is written as a put,
    /// which saves readers the search for older versions. Everything else is written as a merge operand.
    ///
    /// Returns whether the table may hold newer data for one of the rows.
    pub(crate) fn stage(
        &self,
        table: &Table,
        family: &Arc<BoundColumnFamily<'_>>,
        batch: &mut WriteBatch,
        key: &mut Vec<u8>,
        mut on_merge: impl FnMut(&[u8]),
    ) -> bool {
        let (row, paxos_state) = (EntryKind::Row.byte(), EntryKind::PaxosState.byte());
        let mut entries = self.mutation.stored_entries();
        // Row reads skip Paxos state, so it does not disable the rows-only optimization.
        if entries.any(|entry| ![Some(&row), Some(&paxos_state)].contains(&entry.suffix.first())) {
            table.note_non_row(self.mutation.token());
        }
        let (mut versions, mut skip_index) = (table.versions(), table.skip_index());
        let mut may_lose = false;
        key.clone_from(&self.prefix);
        for (entry, parsed) in self.mutation.stored_entries().zip(&self.parsed) {
            key.truncate(self.prefix.len());
            key.extend_from_slice(&entry.suffix);
            skip_index.note_write(key);
            if entry.suffix.first() == Some(&EntryKind::Header.byte())
                && newest_timestamp(&entry.fragment)
                    .is_ok_and(|deleted_at| deleted_at > versions.rows.newest())
            {
                skip_index.note_emptied(&self.prefix);
            }
            let arrival = versions.arrive(&self.prefix, entry, parsed);
            may_lose |= arrival.may_lose;
            if arrival.overwrites {
                batch.put_cf(family, key.as_slice(), &entry.fragment);
            } else {
                batch.merge_cf(family, key.as_slice(), &entry.fragment);
                on_merge(key);
            }
        }
        // IX4: the indexes may have changed since the mutation was prepared.
        if let Some(derived) = self.derived.as_ref().filter(|it| it.is_current(table)) {
            put_all(&derived.entries, family, batch);
        } else if let Some(derived) = DerivedEntries::of(table, &self.prefix, &self.mutation) {
            put_all(&derived.entries, family, batch);
        }
        may_lose
    }
}
