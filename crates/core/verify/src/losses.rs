//! Records the ranges in which every copy of an acknowledged write may have been lost.
//!
//! Repair makes the replicas of such a range equal and closes their gaps, which removes all other evidence. A record
//! therefore stays until an operator accepts the loss, or the table is truncated or dropped.

use quorate_types::{Epoch, HostId, TableId, TokenRange};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

/// The tokens `(start, end]` of a table, of which a node has lost its copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Loss {
    /// The epoch of the table's last TRUNCATE at the time.
    truncated: u64,
    start: i64,
    end: i64,
    node: Uuid,
}

/// The losses that one node has recorded, by table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Losses(BTreeMap<Uuid, Vec<Loss>>);

impl Losses {
    /// Records that `node` has lost a range of a table that was last truncated at `truncated`.
    pub fn record(&mut self, table: TableId, truncated: Epoch, range: TokenRange, node: HostId) {
        let mut new = Loss {
            truncated: truncated.0,
            start: range.start(),
            end: range.end().value(),
            node: node.0,
        };
        let losses = self.0.entry(table.0).or_default();
        losses.retain(|old| old.truncated == new.truncated);
        losses.retain(|old| {
            let touches = old.node == new.node && old.start <= new.end && new.start <= old.end;
            if touches {
                new.start = new.start.min(old.start);
                new.end = new.end.max(old.end);
            }
            !touches
        });
        losses.push(new);
    }

    /// Returns a node that has lost a part of a range since the table was truncated at `truncated`.
    pub fn find(&self, table: TableId, truncated: Epoch, range: TokenRange) -> Option<HostId> {
        self.0
            .get(&table.0)?
            .iter()
            .find(|loss| {
                loss.truncated >= truncated.0
                    && loss.start < range.end().value()
                    && range.start() < loss.end
            })
            .map(|loss| HostId(loss.node))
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
        assert_eq!(losses.0[&table.0].len(), 1);
        assert_eq!(
            losses.find(table, Epoch(3), TokenRange::only(token)),
            Some(node)
        );
    }
}
