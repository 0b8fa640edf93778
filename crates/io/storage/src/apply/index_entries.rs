//! Derives the secondary index entries that are written in the same batch as a mutation (**IX4**).

use crate::index_set::Indexes;
use crate::table::Table;
use quorate_data::Mutation;
use quorate_data::index::{Entries, IndexedRow};
use quorate_types::NowInSeconds;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The index entries derived from a mutation.
pub(super) struct DerivedEntries {
    of: Arc<Indexes>,
    pub(super) entries: Entries,
}

impl DerivedEntries {
    /// Derives the index entries of a mutation. Returns `None` if the table has no index.
    pub(super) fn of(table: &Table, prefix: &[u8], mutation: &Mutation) -> Option<Box<Self>> {
        let (of, mut entries) = (table.indexes()?, Entries::default());
        for local in &of.0 {
            for stored in local.generations() {
                let before = entries.count();
                for entry in mutation.stored_entries() {
                    let row = IndexedRow {
                        key: &mutation.key,
                        prefix,
                        suffix: &entry.suffix,
                        fragment: &entry.fragment,
                    };
                    // Ignore expiry: data that has expired by this node's clock may still be live by a reader's.
                    let index = &local.index;
                    index.add_entries(&stored.generation, row, NowInSeconds(0), &mut entries);
                }
                let count = (entries.count() - before) as u64;
                stored.written.fetch_add(count, Relaxed);
            }
        }
        Some(Box::new(Self { of, entries }))
    }

    /// Returns whether the entries were derived for the table's current indexes.
    pub(super) fn is_current(&self, table: &Table) -> bool {
        table.has_indexes(&self.of)
    }
}
