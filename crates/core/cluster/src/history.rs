//! The hash chain over the entries of the metadata log, which reveals a fork.
//!
//! Paxos decides each entry once, provided that the acceptors keep their votes. If a majority is restored from old
//! copies, it decides the same epochs again. Equal epochs then no longer imply equal states: one column id can name two
//! columns. Nodes therefore compare a [`HistoryMark`], which adds the hash of all entries up to its epoch.

mod peers;
#[cfg(test)]
mod tests;

pub use peers::{PeerClaim, PeerHistories, RESTART_HOLD};

use crate::{Keyspaces, Level, Metadata, TableSchema};
use quorate_types::{Epoch, murmur3_h1};
use std::sync::Arc;

/// The number of hashes that are kept, which take 1 MiB. A mark that is older than all of them is trusted.
const MARKS_MAX: usize = 65_536;

/// A position in one history of the metadata log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryMark {
    /// The epoch.
    pub epoch: Epoch,
    /// The hash of the entries up to the epoch, or zero below format level 5.
    pub hash: u64,
}

/// The relation of another node's [`HistoryMark`] to the local history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ancestry {
    /// The local history includes the mark.
    Included,
    /// The mark has a later epoch, so it cannot be compared yet.
    Ahead,
    /// The local history has other entries up to that epoch.
    Forked,
}

/// The marks of the latest entries, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History(pub(crate) Arc<[HistoryMark]>);

impl History {
    /// Returns the hash of the last entry, or zero below format level 5.
    #[inline]
    pub fn head(&self) -> u64 {
        self.0.last().map_or(0, |mark| mark.hash)
    }

    /// Returns the hash of the last entry up to `epoch`. A forced recovery skips epochs.
    pub fn hash_at(&self, epoch: Epoch) -> Option<u64> {
        let count = self.0.partition_point(|mark| mark.epoch <= epoch);
        Some(self.0.get(count.checked_sub(1)?)?.hash)
    }

    /// Returns the last epoch that both histories are known to share, or [`Epoch::NONE`].
    pub fn last_shared(&self, other: &Self) -> Epoch {
        let is_shared = |mark: &&HistoryMark| other.hash_at(mark.epoch) == Some(mark.hash);
        self.0
            .iter()
            .rfind(is_shared)
            .map_or(Epoch::NONE, |mark| mark.epoch)
    }

    #[cold]
    fn ancestry_of_other(&self, epoch: Epoch, mark: HistoryMark) -> Ancestry {
        if mark.epoch > epoch {
            return Ancestry::Ahead;
        }
        let is_included = match self.hash_at(mark.epoch) {
            Some(hash) => hash == mark.hash,
            None => mark.hash == 0 || self.0.len() >= MARKS_MAX,
        };
        if is_included {
            Ancestry::Included
        } else {
            Ancestry::Forked
        }
    }
}

impl Metadata {
    /// Returns the position of this state in its history.
    #[inline]
    pub fn mark(&self) -> HistoryMark {
        HistoryMark {
            epoch: self.epoch,
            hash: self.history.head(),
        }
    }

    /// Adds the log entry that produced this state to the hash chain.
    pub fn extend_history(&mut self, entry: &[u8]) {
        if self.level < Level::HISTORY {
            return;
        }
        let mut input = match self.history.head() {
            // The chain cannot cover the entries of earlier levels, but it can cover their effect on stored cells.
            0 => self.keyspaces.column_identities(),
            parent => parent.to_be_bytes().to_vec(),
        };
        input.extend(self.epoch.0.to_be_bytes());
        input.extend(entry);
        let mark = HistoryMark {
            epoch: self.epoch,
            hash: murmur3_h1(&input).cast_unsigned().max(1),
        };
        let marks = &self.history.0;
        let (_, kept) = marks.split_at(marks.len().saturating_sub(MARKS_MAX - 1));
        self.history = History([kept, &[mark]].concat().into());
    }

    /// Compares another node's mark with this history.
    #[inline]
    pub fn ancestry(&self, mark: HistoryMark) -> Ancestry {
        if mark == self.mark() {
            Ancestry::Included
        } else {
            self.history.ancestry_of_other(self.epoch, mark)
        }
    }

    /// Returns whether neither state descends from the other.
    pub fn is_forked_from(&self, other: &Self) -> bool {
        self.ancestry(other.mark()) == Ancestry::Forked
            || other.ancestry(self.mark()) == Ancestry::Forked
    }
}

impl Keyspaces {
    fn column_identities(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for table in self.base_tables() {
            out.extend(table.id.0.as_bytes());
            for column in table.columns() {
                out.extend(column.id.0.to_be_bytes());
                out.extend(column.name.as_bytes());
            }
        }
        out
    }

    /// Returns whether rows that were stored under `table`, a schema from another history, mean the same in these
    /// keyspaces. `shared` is the last epoch that the histories have in common.
    pub fn can_keep_rows_of(&self, table: &TableSchema, shared: Epoch) -> bool {
        let Some(own) = self.table_by_id(table.id) else {
            return false;
        };
        // The engine would reject this history's writes as planned before that truncation. If both sides truncated
        // at the same epoch, it would instead keep the rows that this history has removed.
        let may_precede_chain = shared == Epoch::NONE && table.truncated == own.truncated;
        if table.truncated > shared && !may_precede_chain {
            return false;
        }
        if table.epoch <= shared {
            return true;
        }
        // An id that this history has not assigned yet would give its cells to the next new column.
        let has_same_columns = table.columns().iter().all(|column| {
            own.columns().iter().any(|other| {
                other.id == column.id
                    && other.name == column.name
                    && other.kind == column.kind
                    && other.cql_type == column.cql_type
            })
        });
        let has_same_drops = table.dropped_columns.iter().all(|dropped| {
            own.dropped_columns
                .iter()
                .any(|other| other.id == dropped.id)
        });
        has_same_columns && has_same_drops
    }
}
