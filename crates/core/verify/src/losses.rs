//! Records the ranges in which every copy of an acknowledged write may have been lost.
//!
//! Repair makes the replicas of such a range equal and closes their gaps, which removes all other evidence. A record
//! therefore stays until an operator accepts the loss, or the table is truncated or dropped.

use quorate_types::{Epoch, HostId, TableId, TokenRange};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

/// The number of ranges of one table beyond which those of a node are joined, together with the tokens between them.
const RANGES_MAX: usize = 32;

/// The tokens `(start, end]` of a table, which a node has lost together with the rest of a write quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct LostRange {
    start: i64,
    end: i64,
    node: Uuid,
}

/// The record of a table of which a replica has lost data. Without ranges, only writes below a quorum are in doubt.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct TableLosses {
    /// The epoch of the table's last TRUNCATE at the time.
    truncated: u64,
    ranges: Vec<LostRange>,
}

impl TableLosses {
    fn add(&mut self, mut new: LostRange) {
        // Nodes pass on records that have changed, so a known loss must change nothing.
        if self
            .ranges
            .iter()
            .any(|old| old.start <= new.start && new.end <= old.end)
        {
            return;
        }
        let is_full = self.ranges.len() >= RANGES_MAX;
        self.ranges.retain(|old| {
            let touches = old.start <= new.end && new.start <= old.end;
            let is_joined = old.node == new.node && (touches || is_full);
            if is_joined {
                new.start = new.start.min(old.start);
                new.end = new.end.max(old.end);
            }
            !is_joined
        });
        self.ranges.push(new);
    }
}

/// The losses that one node knows of, by table. Each `truncated` argument is the epoch of the table's last TRUNCATE.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Losses(BTreeMap<Uuid, TableLosses>);

impl Losses {
    fn entry(&mut self, table: TableId, truncated: Epoch) -> &mut TableLosses {
        let losses = self.0.entry(table.0).or_default();
        if losses.truncated != truncated.0 {
            losses.truncated = truncated.0;
            losses.ranges.clear();
        }
        losses
    }

    fn since(&self, table: TableId, truncated: Epoch) -> Option<&TableLosses> {
        self.0
            .get(&table.0)
            .filter(|losses| losses.truncated >= truncated.0)
    }

    /// Records that `node` has lost a range, and that the intact replicas do not cover every quorum.
    pub fn record(&mut self, table: TableId, truncated: Epoch, range: TokenRange, node: HostId) {
        self.entry(table, truncated).add(LostRange {
            start: range.start(),
            end: range.end().value(),
            node: node.0,
        });
    }

    /// Records that a replica has lost data, which matters only for writes below a quorum.
    pub fn record_replica_loss(&mut self, table: TableId, truncated: Epoch) {
        self.entry(table, truncated);
    }

    /// Adds another node's record of a table.
    pub fn merge(&mut self, other: &Self, table: TableId, truncated: Epoch) {
        if let Some(theirs) = other.since(table, truncated) {
            let losses = self.entry(table, truncated);
            for range in &theirs.ranges {
                losses.add(*range);
            }
        }
    }

    /// Returns a node that may have lost the last copy of a quorum write in a range.
    pub fn find(&self, table: TableId, truncated: Epoch, range: TokenRange) -> Option<HostId> {
        self.since(table, truncated)?
            .ranges
            .iter()
            .find(|lost| lost.start < range.end().value() && range.start() < lost.end)
            .map(|lost| HostId(lost.node))
    }

    /// Returns whether any replica of a table has lost data.
    pub fn has_replica_loss(&self, table: TableId, truncated: Epoch) -> bool {
        self.since(table, truncated).is_some()
    }

    /// Returns the tables that have a record.
    pub fn tables(&self) -> Vec<Uuid> {
        self.0.keys().copied().collect()
    }

    /// Removes the records of tables that were truncated since, or dropped, for which `truncated` returns `None`.
    pub fn prune(&mut self, truncated: impl Fn(TableId) -> Option<Epoch>) {
        self.0.retain(|table, losses| {
            truncated(TableId(*table)).is_some_and(|epoch| losses.truncated >= epoch.0)
        });
    }

    /// Returns the losses of these tables.
    #[must_use]
    pub fn of_tables(&self, tables: &[Uuid]) -> Self {
        Self(
            tables
                .iter()
                .filter_map(|table| Some((*table, self.0.get(table)?.clone())))
                .collect(),
        )
    }

    /// Removes the losses of these tables.
    pub fn remove(&mut self, tables: &[Uuid]) {
        self.0.retain(|table, _| !tables.contains(table));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::Token;

    #[test]
    fn merged_records_stay_small_and_cover_every_loss() {
        let table = TableId(Uuid::nil());
        let ranges = (0..500_u32).map(|key| TokenRange::only(Token::of_key(&key.to_be_bytes())));
        let mut all = Losses::default();
        for (range, node) in ranges
            .clone()
            .zip([Uuid::nil(), Uuid::max()].into_iter().cycle())
        {
            let mut single = Losses::default();
            single.record(table, Epoch(3), range, HostId(node));
            all.merge(&single, table, Epoch(3));
            assert!(all.0[&table.0].ranges.len() <= RANGES_MAX + 1);
        }
        for range in ranges {
            assert!(all.find(table, Epoch(3), range).is_some());
        }
        let before = all.clone();
        all.merge(&before, table, Epoch(3));
        all.prune(|_| Some(Epoch(3)));
        assert_eq!(all, before);
        all.prune(|_| Some(Epoch(4)));
        all.merge(&before, table, Epoch(4));
        assert_eq!(all, Losses::default());
    }

    #[test]
    fn loss_covers_overlapping_ranges_until_the_table_is_truncated() {
        let table = TableId(Uuid::nil());
        let node = HostId(Uuid::max());
        let token = Token::of_key(b"key");
        let after = TokenRange::new(token.value(), Token::MAX).unwrap();
        let mut losses = Losses::default();
        losses.record(table, Epoch(3), TokenRange::only(token), node);
        assert_eq!(losses.find(table, Epoch(3), TokenRange::FULL), Some(node));
        assert_eq!(losses.find(table, Epoch(3), after), None);
        assert_eq!(losses.find(table, Epoch(4), TokenRange::FULL), None);
        losses.record(table, Epoch(3), after, node);
        assert_eq!(losses.0[&table.0].ranges.len(), 1);
        assert_eq!(
            losses.find(table, Epoch(3), TokenRange::only(token)),
            Some(node)
        );
    }
}
