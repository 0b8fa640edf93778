//! The ranges that a node streams, repairs or deletes in a range movement.

use crate::{MovementStep, ReplicaSet, TableSchema, Topology};
use quorate_types::{HostId, TableId, Token, TokenRange};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Appends a range, and merges it with the last one if they are adjacent.
pub(super) fn add_range(ranges: &mut Vec<TokenRange>, range: TokenRange) {
    match ranges.last_mut() {
        Some(last) if last.end().value() == range.start() => {
            *last = TokenRange::new(last.start(), range.end()).unwrap_or(range);
        }
        _ => ranges.push(range),
    }
}

/// Returns the parts of `ranges` outside `removed`, which must be in the order of the ring.
pub(super) fn without(ranges: &[TokenRange], removed: &[TokenRange]) -> Vec<TokenRange> {
    let mut left = Vec::new();
    for range in ranges {
        let mut start = range.start();
        for gap in removed.iter().filter_map(|gap| gap.intersection(*range)) {
            if start < gap.start() {
                left.extend(TokenRange::new(start, Token::new(gap.start())));
            }
            start = gap.end().value();
        }
        left.extend(TokenRange::new(start, range.end()));
    }
    left
}

impl Topology<'_> {
    /// Returns the ranges that `host` streams or repairs in a step, in the order of processing. Each range has a
    /// single replica set.
    pub fn assigned_ranges(
        &self,
        step: MovementStep,
        host: HostId,
    ) -> Vec<(Arc<TableSchema>, TokenRange)> {
        let mut assigned = Vec::new();
        let own = |mut ranges: Vec<(TokenRange, ReplicaSet)>| {
            ranges.retain(|(_, set)| match step {
                MovementStep::Copying => set.gaining().any(|one| one.host_id == host),
                MovementStep::Settling => set.repair_coordinator() == Some(host),
            });
            ranges
        };
        for keyspace in self.keyspaces.values() {
            let of_keyspace = own(self.moving_ranges(keyspace));
            for table in keyspace.tables.values() {
                let of_table = self
                    .pending_consistency(table)
                    .map(|_| own(self.ranges_of(table)));
                let ranges = of_table.as_ref().unwrap_or(&of_keyspace);
                assigned.extend(ranges.iter().map(|(range, _)| (Arc::clone(table), *range)));
            }
        }
        // Start on every table early, because its first range gives an estimate of its size.
        assigned.sort_by_key(|(_, range)| range.end());
        assigned
    }

    /// Returns, for each table, the ranges that `host` gains in the current movement.
    pub fn ranges_gained_by(&self, host: HostId) -> BTreeMap<TableId, Vec<TokenRange>> {
        self.ranges_where(|set| set.gaining().any(|one| one.host_id == host))
    }

    /// Returns, for each table, the ranges of which `host` is neither a current nor a pending replica.
    pub fn ranges_not_on(&self, host: HostId) -> BTreeMap<TableId, Vec<TokenRange>> {
        self.ranges_where(|set| !set.contains(host))
    }

    /// Returns, for each table, the ranges whose replica set satisfies `is_wanted`. Adjacent ranges are merged.
    fn ranges_where(
        &self,
        is_wanted: impl Fn(&ReplicaSet) -> bool,
    ) -> BTreeMap<TableId, Vec<TokenRange>> {
        let keyspaces = self.keyspaces.values();
        let of_keyspace = keyspaces.filter(|keyspace| !keyspace.tables.is_empty());
        let mut ranges = BTreeMap::new();
        for keyspace in of_keyspace {
            let mut wanted: Vec<TokenRange> = Vec::new();
            for (range, replicas) in self.replica_ranges(keyspace) {
                if is_wanted(&replicas) {
                    add_range(&mut wanted, range);
                }
            }
            if !wanted.is_empty() {
                let tables = keyspace.tables.values();
                ranges.extend(tables.map(|table| (table.id, wanted.clone())));
            }
        }
        ranges
    }
}
