//! Chooses the logged writes that a point-in-time restore replays.

use crate::{InvalidLog, LogIndex, Manifest, TransactionCut};
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_data::Mutation;
use quorate_types::{TableId, Token};

/// Chooses the writes of one restore. By default, each mutation is judged by itself.
#[derive(Debug, Default)]
pub struct WriteSelector {
    /// Present if a restored table has been transactional.
    cut: Option<TransactionCut>,
}

impl WriteSelector {
    /// Returns the selector for a restore of `tables`. `catalog` is the schema at the time to restore.
    pub fn new(
        index: &LogIndex,
        manifest: &Manifest,
        catalog: &Metadata,
        tables: impl Iterator<Item = TableId>,
    ) -> Self {
        Self {
            cut: index.transaction_cut(manifest, catalog, tables),
        }
    }

    /// Returns whether the choice depends on earlier objects, so that a resumed restore must pass them again.
    pub const fn needs_earlier_objects(&self) -> bool {
        self.cut.is_some()
    }

    /// Begins the next object of the log. Objects must follow in the order of their start, `from_secs`.
    pub fn begin_object(&mut self, from_secs: u32) {
        if let Some(cut) = &mut self.cut {
            cut.begin_object(from_secs);
        }
    }

    /// Returns the writes that a logged mutation adds to the partitions that satisfy `is_needed`. They have no Paxos state.
    pub fn select(
        &mut self,
        logged_secs: u32,
        logged: &Bytes,
        is_needed: impl Fn(TableId, Token) -> bool,
    ) -> Result<Vec<Mutation>, InvalidLog> {
        if let Some(cut) = &mut self.cut {
            return cut.select(logged_secs, logged, is_needed);
        }
        let (table, _, token) = Mutation::peek(logged)?;
        if !is_needed(table, token) {
            return Ok(Vec::new());
        }
        let mut mutation = Mutation::decode(logged.clone())?;
        if mutation.has_paxos_state() {
            mutation.entries.pop();
        }
        mutation.remove_changes();
        Ok(vec![mutation])
    }
}
