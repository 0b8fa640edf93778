//! The records of nodes without which a range movement goes on (`docs/decisions/0022-range-movement.md`).
//!
//! An entry of the log *excuses* a node that is down. When the movement ends, the node is left
//! [behind](crate::CatchUp) on the tables that it must not serve yet, and owes a *handover* of the ranges in which it
//! may hold the only copy of a write. `excusal.rs` decides who may be excused.
//!
//! # Invariants
//!
//! * **AB1** No tombstone of a range is purged while a node owes its handover, so the handover resurrects nothing.
//! * **AB2** A node deletes no rows that it has yet to hand over, even in a range that it gains again.
//! * **AB3** No read counts as having found every acknowledged write to a range unless it includes the node that owes
//!   its handover.

use super::ranges::{add_range, without};
use crate::{BehindReason, CatchUp, Keyspaces, Movement, Participants, TableSchema, Topology};
use quorate_types::{Epoch, HostId, TableId, TokenRange};
use std::collections::{BTreeMap, BTreeSet};

/// The nodes that movements have gone on without, and the work that they have left.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Absences {
    /// The nodes that the current movement does not wait for, each with the time of that decision in microseconds.
    pub excused: BTreeMap<HostId, i64>,
    /// The ranges that nodes have yet to hand over, oldest first.
    pub handovers: Vec<MissedRanges>,
    /// The ranges that nodes gained while they were excused, oldest first. A node may have old rows there.
    pub gains: Vec<MissedRanges>,
    /// For each table that became transactional without a node, a timestamp that precedes its transactional writes.
    /// Earlier writes that arrive later are lowered to it. A table whose handover is owed has one in advance, because
    /// it may become transactional first.
    pub ceilings: BTreeMap<TableId, i64>,
}

/// Some ranges of some tables, for which a node was absent from a movement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissedRanges {
    /// The node.
    pub host: HostId,
    /// The movement's ID.
    pub movement: Epoch,
    /// The tables.
    pub tables: BTreeSet<TableId>,
    /// The ranges, in the order of the ring.
    pub ranges: Vec<TokenRange>,
}

/// The consequences of a node's absence for one table.
#[derive(Debug, Default)]
pub(super) struct Missed {
    gained: Vec<TokenRange>,
    owed: Vec<TokenRange>,
    /// The reason why the node must catch up before it serves the table.
    pub(super) behind: Option<BehindReason>,
}

/// The nodes that must catch up, by table and reason.
pub(crate) type LeftBehind = BTreeMap<(TableId, BehindReason), BTreeSet<HostId>>;

impl Absences {
    /// Returns whether the current movement goes on without a node.
    pub fn is_excused(&self, host: HostId) -> bool {
        self.excused.contains_key(&host)
    }

    /// Returns whether any node owes a handover of a table.
    #[inline]
    pub fn is_owed(&self, table: TableId) -> bool {
        self.handovers
            .iter()
            .any(|handover| handover.tables.contains(&table))
    }

    /// Returns the nodes that owe a handover of a part of a range.
    pub fn debtors(&self, table: TableId, range: TokenRange) -> impl Iterator<Item = HostId> {
        let overlaps = move |owed: &TokenRange| owed.intersection(range).is_some();
        self.handovers
            .iter()
            .filter(move |owed| owed.tables.contains(&table) && owed.ranges.iter().any(overlaps))
            .map(|owed| owed.host)
    }

    /// Returns the last movement for which a node has records.
    pub fn last_missed_by(&self, host: HostId) -> Option<Epoch> {
        let records = self.handovers.iter().chain(&self.gains);
        records
            .filter(|record| record.host == host)
            .map(|record| record.movement)
            .max()
    }

    /// Returns the parts of the ranges that `host` gains in a movement from which it must delete its old rows
    /// (**AB2**).
    pub fn ranges_to_clear(
        &self,
        host: HostId,
        movement: Epoch,
        mut gained: BTreeMap<TableId, Vec<TokenRange>>,
    ) -> BTreeMap<TableId, Vec<TokenRange>> {
        let is_earlier = |owed: &&MissedRanges| owed.host == host && owed.movement < movement;
        for owed in self.handovers.iter().filter(is_earlier) {
            for table in &owed.tables {
                if let Some(ranges) = gained.get_mut(table) {
                    *ranges = without(ranges, &owed.ranges);
                }
            }
        }
        gained.retain(|_, ranges| !ranges.is_empty());
        gained
    }

    /// Returns the ranges that `host` gained in its absence, for each movement after `after`.
    pub fn missed_gains(
        &self,
        host: HostId,
        after: Epoch,
    ) -> BTreeMap<Epoch, BTreeMap<TableId, Vec<TokenRange>>> {
        let mut missed: BTreeMap<Epoch, BTreeMap<_, _>> = BTreeMap::new();
        for gain in &self.gains {
            if gain.host == host && gain.movement > after {
                let tables = gain.tables.iter();
                missed
                    .entry(gain.movement)
                    .or_default()
                    .extend(tables.map(|table| (*table, gain.ranges.clone())));
            }
        }
        missed
    }

    /// Removes the records of a node up to a movement. Returns whether there were any.
    pub(crate) fn remove(&mut self, host: HostId, through: Epoch) -> bool {
        let count = self.handovers.len() + self.gains.len();
        for records in [&mut self.handovers, &mut self.gains] {
            records.retain(|record| record.host != host || record.movement > through);
        }
        self.handovers.len() + self.gains.len() < count
    }

    /// Returns the nodes that owe a handover, each with the full names of the tables.
    pub fn owed_handovers(&self, keyspaces: &Keyspaces) -> BTreeMap<HostId, BTreeSet<String>> {
        let mut owed: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for handover in &self.handovers {
            let tables = handover
                .tables
                .iter()
                .filter_map(|id| keyspaces.table_by_id(*id));
            owed.entry(handover.host)
                .or_default()
                .extend(tables.map(|table| table.full_name()));
        }
        owed
    }

    /// Returns whether a table that `host` has to hand over has a view that was created after `epoch`.
    pub fn has_missed_view(&self, keyspaces: &Keyspaces, host: HostId, epoch: Epoch) -> bool {
        let handovers = self.handovers.iter();
        handovers
            .filter(|handover| handover.host == host)
            .flat_map(|handover| &handover.tables)
            .any(|table| {
                keyspaces
                    .directory()
                    .views_since(*table, epoch)
                    .next()
                    .is_some()
            })
    }

    /// Removes the records of movements that have ended, and of tables that were dropped or lost their mode.
    pub(crate) fn follow_absences(&mut self, keyspaces: &Keyspaces, movement: Option<&Movement>) {
        if movement.is_none() {
            self.excused.clear();
        }
        if *self == Self::default() {
            return;
        }
        // The derived data may still be that of the previous epoch.
        let modes: BTreeMap<TableId, bool> = keyspaces
            .values()
            .flat_map(|keyspace| keyspace.tables.values())
            .map(|table| (table.id, table.is_transactional()))
            .collect();
        for records in [&mut self.handovers, &mut self.gains] {
            records.retain_mut(|record| {
                record.tables.retain(|table| modes.contains_key(table));
                !record.tables.is_empty()
            });
        }
        let mut ceilings = std::mem::take(&mut self.ceilings);
        ceilings.retain(|table, _| modes.get(table) == Some(&true) || self.is_owed(*table));
        self.ceilings = ceilings;
    }

    /// Returns the ceiling of a transactional table, if it has one.
    pub fn ceiling_of(&self, keyspaces: &Keyspaces, table: TableId) -> Option<i64> {
        let ceiling = self.ceilings.get(&table)?;
        keyspaces
            .table_by_id(table)?
            .is_transactional()
            .then_some(*ceiling)
    }

    /// Returns the ceiling if `host` has yet to hand over a part of a range, and so may have plain writes there that no
    /// transaction has seen.
    pub fn ceiling_on(
        &self,
        keyspaces: &Keyspaces,
        host: HostId,
        table: TableId,
        range: TokenRange,
    ) -> Option<i64> {
        let ceiling = self.ceiling_of(keyspaces, table)?;
        let mut debtors = self.debtors(table, range);
        debtors.any(|debtor| debtor == host).then_some(ceiling)
    }

    /// Returns the ceiling if `host` is behind, and may have plain writes in a range that no transaction has seen. It
    /// can have them without owing a handover, because a write that failed may have reached only this node.
    pub fn ceiling_while_behind(
        &self,
        keyspaces: &Keyspaces,
        catch_up: &CatchUp,
        host: HostId,
        table: TableId,
        range: TokenRange,
    ) -> Option<i64> {
        let behind = catch_up.record(table, host)?;
        if behind.reasons.contains(&BehindReason::ModeChange) {
            self.ceiling_of(keyspaces, table)
        } else {
            self.ceiling_on(keyspaces, host, table, range)
        }
    }
}

/// Adds the ranges of one table. Tables with the same ranges share a record.
fn add_record(
    records: &mut Vec<MissedRanges>,
    (host, movement): (HostId, Epoch),
    table: TableId,
    ranges: Vec<TokenRange>,
) {
    if ranges.is_empty() {
        return;
    }
    let same = records.iter_mut().find(|record| {
        record.host == host && record.movement == movement && record.ranges == ranges
    });
    match same {
        Some(record) => record.tables.extend([table]),
        None => records.push(MissedRanges {
            host,
            movement,
            tables: BTreeSet::from([table]),
            ranges,
        }),
    }
}

impl Topology<'_> {
    /// Returns, for the catalog of a snapshot, the ranges of a table that make up the [late part](crate::LatePart) of
    /// `host`. Its rows in other ranges are on a majority, or may be leftovers whose tombstones have been purged.
    pub fn late_ranges(&self, table: TableId, host: HostId) -> Vec<TokenRange> {
        let mut ranges = Vec::new();
        // A transactional table has no acknowledged write that a majority lacks, except in a handover.
        if self
            .keyspaces
            .table_by_id(table)
            .is_some_and(|table| !table.is_transactional())
        {
            for (range, set) in self.ranges_by_id(table) {
                if set.is_natural(host) {
                    add_range(&mut ranges, range);
                }
            }
        }
        let absences = self.absences;
        for owed in &absences.handovers {
            if owed.host == host && owed.tables.contains(&table) {
                ranges = without(&ranges, &owed.ranges);
                ranges.extend(&owed.ranges);
            }
        }
        // The node may have taken its export before it deleted its old rows.
        for (movement, gained) in absences.missed_gains(host, Epoch::NONE) {
            if let Some(old) = absences.ranges_to_clear(host, movement, gained).get(&table) {
                ranges = without(&ranges, old);
            }
        }
        ranges
    }
}

impl Participants<'_> {
    /// Returns what `host` misses of a table if the current movement ends without it and the excused nodes.
    pub(super) fn missed_by(&self, host: HostId, table: &TableSchema) -> Missed {
        let is_present = |other| other != host && !self.topology.absences.is_excused(other);
        let gains_mode = self
            .table_gaining_mode()
            .is_some_and(|gaining| gaining.id == table.id);
        // Every write to these tables is on a majority, where the repair finds it.
        let has_only_quorum_writes = table.is_transactional() || table.id.is_feed_log();
        let mut missed = Missed::default();
        for (range, set) in self.topology.ranges_of(table) {
            if set.next.is_none() || !set.contains(host) {
                continue;
            }
            if !set.is_natural(host) {
                add_range(&mut missed.gained, range);
                missed.behind = Some(BehindReason::RangeMovement);
                continue;
            }
            let loses = set.losing().any(|replica| replica.host_id == host);
            if !loses && !gains_mode && self.topology.policy_shortfall(&set, is_present).is_none() {
                continue;
            }
            if !loses {
                missed.behind.get_or_insert(if gains_mode {
                    BehindReason::ModeChange
                } else {
                    BehindReason::PolicyChange
                });
            }
            if set.policy.allows_single_copy() && !has_only_quorum_writes {
                add_range(&mut missed.owed, range);
            }
        }
        missed
    }

    /// Returns the records with the work of the excused nodes as the current movement ends, and the nodes that must
    /// catch up.
    pub(crate) fn absences_at_end(&self) -> (Absences, LeftBehind) {
        let mut behind = LeftBehind::new();
        let mut absences = self.topology.absences.clone();
        let Some(movement) = self.topology.movement else {
            return (absences, behind);
        };
        for host in &movement.dead {
            absences.remove(*host, movement.id);
        }
        for host in self.topology.absences.excused.keys().copied() {
            let keyspaces = self.topology.keyspaces.values();
            for table in keyspaces.flat_map(|keyspace| keyspace.tables.values()) {
                let missed = self.missed_by(host, table);
                let absence = (host, movement.id);
                add_record(&mut absences.handovers, absence, table.id, missed.owed);
                add_record(&mut absences.gains, absence, table.id, missed.gained);
                if let Some(reason) = missed.behind {
                    behind.entry((table.id, reason)).or_default().insert(host);
                }
            }
        }
        if let Some(micros) = self.topology.absences.excused.values().min().copied() {
            let gaining = self.table_gaining_mode().map(|table| table.id);
            let keyspaces = self.topology.keyspaces.values();
            for table in keyspaces.flat_map(|keyspace| keyspace.tables.values()) {
                let gains_mode = gaining == Some(table.id);
                if !table.is_transactional() && (gains_mode || absences.is_owed(table.id)) {
                    absences.ceilings.insert(table.id, micros);
                } else if gains_mode {
                    absences.ceilings.entry(table.id).or_insert(micros);
                }
            }
        }
        (absences, behind)
    }

    /// Returns the timestamp to which a plain write that was planned at `epoch` must be lowered, if the table became
    /// transactional afterwards without some node.
    pub fn ceiling_for(&self, table: TableId, epoch: Epoch) -> Option<i64> {
        let Topology {
            absences,
            keyspaces,
            ..
        } = self.topology;
        let ceiling = absences.ceiling_of(keyspaces, table)?;
        let period = self.transactions.periods.get(&table)?.last()?;
        (epoch < period.from).then_some(ceiling)
    }
}
