//! The ways in which a simulated disk loses the outboxes of change feeds.

use super::Disk;
use quorate_data::Mutation;
use quorate_data::memory::MemoryTable;
use quorate_data::outbox::for_each_write;
use quorate_engine::EngineError;
use quorate_types::{TableId, TokenRange};

impl Disk {
    /// Returns whether a table's corrupt file has its outboxes, which sort before the lowest token.
    fn has_corrupt_outboxes(&self, id: TableId) -> bool {
        self.corrupt
            .get(&id)
            .is_some_and(|range| range.end().value() < 0 || *range == TokenRange::FULL)
    }

    pub(crate) fn check_outboxes_readable(&mut self, id: TableId) -> Result<(), EngineError> {
        if self.has_corrupt_outboxes(id) {
            self.check_readable(id, TokenRange::FULL)?;
        }
        Ok(())
    }

    /// Drops the outboxes if they are unreadable, or if the whole table is discarded.
    pub(crate) fn discard_outboxes(&mut self, id: TableId, ranges: &[TokenRange]) {
        if self.has_corrupt_outboxes(id) || ranges == [TokenRange::FULL] {
            self.drop_outboxes(id);
        }
    }

    pub(super) fn drop_outboxes(&mut self, id: TableId) {
        for table in [self.tables.get_mut(&id), self.flushed.get_mut(&id)]
            .into_iter()
            .flatten()
        {
            table.outboxes.0.clear();
        }
    }

    /// Injected bug: a restart keeps only the flushed part of the outboxes.
    pub(crate) fn skip_outbox_replay(&mut self) {
        for (id, table) in &mut self.tables {
            table.outboxes = self
                .flushed
                .get(id)
                .map_or_default(|flushed| flushed.outboxes.clone());
        }
    }
}

/// Injected bug: a release also removes all changes with lower IDs.
pub(super) fn release_by_time(table: &mut MemoryTable, mutation: &Mutation) {
    for_each_write(mutation, &mut Vec::new(), |outbox, released, change| {
        if change.is_none() {
            table
                .outboxes
                .0
                .retain(|(other, id), _| *other != outbox || *id > released);
        }
    });
}
