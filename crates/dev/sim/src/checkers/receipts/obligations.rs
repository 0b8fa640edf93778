//! The definitions of the read guarantees, as the facts that each obliges a read or a replica to include.
//!
//! No protocol can return a write whose copies are all gone, so such a fact obliges nobody. With a periodically
//! synced log, a quorum also does not survive the power failure of one member, which the flag `unsynced` reports.

use super::copies::is_same_partition;
use super::{Action, Fact, ReceiptChecker, Record, node_name, node_names};
use crate::checkers::lww::{State, Version};
use crate::cluster::index_of;
use crate::history::Register;
use crate::plan::NodeIndex;
use crate::workload::tuned::VIEW;
use quorate_coordinator::{Guarantee, RequestOutcome, Scope};
use quorate_types::{ConsistencyLevel, HostId};

impl Record {
    /// Returns whether this is a write that was acknowledged at ONE or above before a time.
    fn is_write_before(&self, time: u64) -> bool {
        !self.is_read()
            && self.request.level != ConsistencyLevel::Any
            && self.completed < Some(time)
    }

    fn reads_view(&self) -> bool {
        self.request.text.contains(VIEW)
    }

    /// Returns whether a read with `guarantee` must include the result of this successful request.
    fn obliges(&self, read: &Self, guarantee: &Guarantee) -> bool {
        let is_earlier = self.completed < Some(read.invoked);
        // A session sends one request at a time.
        let is_same_session =
            read.request.session.is_some() && self.request.session == read.request.session;
        let is_covered = match guarantee {
            Guarantee::ReadAfterWrite(scope) => {
                is_earlier
                    && self.guarantees.iter().any(|given| {
                        matches!(given, Guarantee::QuorumCommitted(same) | Guarantee::MonotonicQuorumReads(same) if same == scope)
                    })
            }
            Guarantee::Linearizable(_) => is_earlier && !self.is_read() && self.guarantees.contains(guarantee),
            Guarantee::BoundedStaleness(bound) => {
                self.is_write_before(read.invoked.saturating_sub(bound.as_micros() as u64))
            }
            Guarantee::ReadYourWrites => is_same_session && !self.is_read(),
            Guarantee::MonotonicReads => is_same_session && self.is_read(),
            Guarantee::QuorumCommitted(_)
            | Guarantee::MonotonicQuorumReads(_)
            | Guarantee::StrictlySerializable
            | Guarantee::Eventual
            | Guarantee::Hinted
            | Guarantee::AtomicBatch => false,
        };
        // A write that is not complete may be visible in the base table before it is in the view.
        is_covered && !(self.is_read() && read.reads_view() && !self.reads_view())
    }
}

impl ReceiptChecker {
    pub(super) fn facts_of(&self, cell: Register) -> impl Iterator<Item = (&Fact, &Record)> {
        let facts = self.facts.get(&cell).into_iter().flatten();
        facts.filter_map(move |fact| Some((fact, self.records.get(fact.by)?)))
    }

    /// Returns the facts about a cell that a read with `guarantee` must include.
    pub(super) fn obligations<'a>(
        &'a self,
        read: &'a Record,
        guarantee: &'a Guarantee,
        cell: Register,
    ) -> impl Iterator<Item = (&'a Fact, &'a Record)> {
        let is_session = matches!(
            guarantee,
            Guarantee::ReadYourWrites | Guarantee::MonotonicReads
        );
        let datacenter = guarantee.scope().and_then(Scope::datacenter);
        self.facts_of(cell).filter(move |(fact, earlier)| {
            let has_lost = |host: &HostId| self.has_lost_since(*host, earlier.invoked);
            earlier.obliges(read, guarantee)
                && !self.is_lost(fact, earlier, datacenter)
                && (is_session || !self.has_periodic_sync || !fact.holders.iter().any(has_lost))
        })
    }

    /// Returns whether every holder of a fact, in a datacenter or in the cluster, has lost data since.
    fn is_lost(&self, fact: &Fact, by: &Record, datacenter: Option<&str>) -> bool {
        let is_outside = |host: HostId| {
            datacenter
                .is_some_and(|name| name != format!("dc{}", index_of(host) % self.datacenters + 1))
        };
        self.losses.values().any(|last| *last >= by.invoked)
            && fact
                .holders
                .iter()
                .all(|host| self.has_lost_since(*host, by.invoked) || is_outside(*host))
    }

    /// Returns the deletions of a cell, or the increments of a counter, that may have taken effect.
    pub(super) fn possible_attempts(&self, cell: Register) -> impl Iterator<Item = &Action> {
        let ids = self.attempts.get(&cell).into_iter().flatten();
        ids.filter_map(move |id| self.records.get(*id))
            .filter(|record| record.outcome != RequestOutcome::Failed)
            .map(|record| &record.request.action)
    }

    /// Returns the greatest version that an empty cell can stand for.
    pub(super) fn greatest_deletion(&self, cell: Register) -> Option<Version> {
        let deletions = self
            .possible_attempts(cell)
            .filter_map(|action| match action {
                Action::Write(_, stamp) => Some(Version {
                    timestamp: stamp.high,
                    state: State::Deleted,
                }),
                _ => None,
            });
        deletions.max()
    }

    /// Describes a fact that was not included.
    pub(super) fn describe(&self, fact: &Fact, by: &Record) -> String {
        let losses: Vec<_> = self
            .losses
            .iter()
            .map(|(host, last)| (node_name(*host), last))
            .collect();
        format!(
            "\n    missed: {:?}, then held by {}; losses: {losses:?}\n    from #{}: {by}",
            fact.version,
            node_names(&fact.holders),
            fact.by
        )
    }

    /// Returns one cell of each partition that has facts. Counters are left out.
    pub(crate) fn partitions(&self) -> Vec<Register> {
        let mut cells: Vec<Register> = self.facts.keys().copied().collect();
        cells.dedup_by(|one, other| is_same_partition(one, other));
        cells.retain(|cell| self.copies.has_versions(*cell));
        cells
    }

    /// Checks a claim that a node's disk has every write to a partition that was acknowledged before a time.
    pub(crate) fn check_delivered(
        &mut self,
        claim: &'static str,
        node: NodeIndex,
        partition: Register,
        (before, now): (u64, u64),
    ) {
        self.coverage.count(claim);
        let first = Register {
            row: i64::MIN,
            column: 0,
            ..partition
        };
        let cells = self.facts.range(first..).map(|(cell, _)| *cell);
        let cells: Vec<Register> = cells
            .take_while(|cell| is_same_partition(cell, &first))
            .collect();
        let mut held = cells.iter().zip(self.copies.on_disk(node, &cells));
        let evidence = held.find_map(|(cell, held)| {
            let may_be_purged =
                self.purges_tombstones && held.is_none_or(|held| held.state == State::Deleted);
            let shown = if may_be_purged {
                held.max(self.greatest_deletion(*cell))
            } else {
                held
            };
            let (fact, by) = self.facts_of(*cell).find(|(fact, by)| {
                Some(fact.version) > shown
                    && by.is_write_before(before)
                    && !self.is_lost(fact, by, None)
            })?;
            let copies = self.copies.of(&[*cell]).pop().unwrap_or_default();
            Some(format!(
                "{cell:?} is {held:?}{}{copies}",
                self.describe(fact, by)
            ))
        });
        if let Some(evidence) = evidence {
            self.report(
                claim,
                format!(
                    "at {now}, n{node} should have every write from before {before}, but {evidence}"
                ),
            );
        }
    }
}
