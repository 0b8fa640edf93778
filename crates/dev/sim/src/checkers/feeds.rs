//! Checks that a change feed has every applied write once and in order, that its consumers agree, and that they can
//! reproduce the table.

mod images;
mod mirror;

use super::receipts::ReceiptChecker;
use super::{Violation, violations};
use crate::history::feeds::{
    AMOUNT, Contents, Delivery, FeedHistory, FeedTable, FeedWrite, StoredChange, WriteKind,
    writes_in,
};
use crate::history::transactions::TransactionOutcome;
use crate::plan::{FeedPlan, Plan};
use crate::workload::feeds::SAMPLE_INTERVAL;
use crate::world::{CLOCK_ERROR_MAX, WALL_BEGIN_MICROS};
use quorate_cluster::TableSchema;
use quorate_feed::Place;
use quorate_request::LoggedChange;
use quorate_types::{ConsistencyLevel, Epoch};
use std::collections::{BTreeMap, BTreeSet};

/// The clock skew that the order of changes tolerates.
const SKEW_MICROS: u64 = 50_000;

/// The evidence about one feed at the end of a run.
pub(crate) struct FeedCheck<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) feeds: FeedPlan,
    pub(crate) history: &'a FeedHistory,
    /// Knows which nodes have really lost data.
    pub(crate) losses: &'a ReceiptChecker,
    /// Whether a node has lost its disk and has not been removed, so that no event reports the loss yet.
    pub(crate) lacks_replica: bool,
    pub(crate) table: FeedTable,
    pub(crate) schema: &'a TableSchema,
    pub(crate) contents: &'a Contents,
    /// The whole log, as it was read at the end.
    pub(crate) log: &'a Delivery,
    /// The events of each consumer that has reached the end.
    pub(crate) deliveries: &'a [Delivery],
}

/// A write in the log.
struct Published<'a> {
    number: usize,
    partition: i64,
    write: &'a FeedWrite,
    change: &'a LoggedChange,
    /// The epoch of the last TRUNCATE before it.
    truncated: Epoch,
}

impl FeedCheck<'_> {
    pub(crate) fn violations(&self) -> Vec<Violation> {
        let mut published = Vec::new();
        for (truncated, change) in self.log.changes() {
            published.extend(writes_in(change).map(|(number, partition)| {
                let write = self
                    .history
                    .writes
                    .get(number)
                    .expect("only writes insert rows");
                Published {
                    number,
                    partition,
                    write,
                    change,
                    truncated,
                }
            }));
        }
        [
            ("feed is complete", self.omissions(&published)),
            ("feed has each change once", self.repetitions(&published)),
            ("feed has only applied writes", self.inventions(&published)),
            ("feed is ordered", self.inversions(&published)),
            ("feed respects truncations", self.misplaced_changes()),
            ("consumers agree", self.disagreements()),
            ("feed reproduces the table", self.differences()),
            ("images form a chain", self.broken_images()),
            ("members share the streams", self.member_findings()),
        ]
        .into_iter()
        .flat_map(|(guarantee, found)| {
            violations(
                guarantee,
                found
                    .into_iter()
                    .map(|what| format!("in {}, {what}", self.schema.name)),
            )
        })
        .collect()
    }

    fn stored(&self, change: &LoggedChange) -> Option<&StoredChange> {
        self.history.stored.get(&(self.schema.id, change.id))
    }

    fn omissions(&self, published: &[Published<'_>]) -> Vec<String> {
        let mut found = Vec::new();
        let ids: BTreeSet<_> = self.log.changes().map(|(_, change)| change.id).collect();
        for ((table, id), stored) in &self.history.stored {
            let is_kept = stored
                .holders
                .iter()
                .any(|(host, at)| !self.losses.has_lost_since(*host, *at));
            if *table == self.schema.id
                && is_kept
                && stored.epoch >= self.schema.truncated
                && !ids.contains(id)
            {
                found.push(format!("the log lacks {id:?}: {stored:?}"));
            }
        }
        let present: BTreeSet<_> = published
            .iter()
            .map(|one| (one.number, one.partition))
            .collect();
        for (number, write) in self.history.writes.iter().enumerate() {
            if self.is_required(write)
                && write
                    .partitions
                    .iter()
                    .any(|partition| !present.contains(&(number, *partition)))
            {
                found.push(format!("the log lacks W{number}: {write:?}"));
            }
        }
        found
    }

    /// Returns whether the response to a write implies that it is published. That of a quorum survives TRUNCATE, and the
    /// loss of one replica's data. Only with periodic sync can several replicas lose data.
    fn is_required(&self, write: &FeedWrite) -> bool {
        let is_local = write.level == ConsistencyLevel::LocalQuorum && self.plan.datacenters > 1;
        let survives = if write.acknowledged_by_quorum().is_some() && !is_local {
            !(self.plan.periodic_sync && self.losses.has_losses()) || write.uses_paxos()
        } else {
            write.level != ConsistencyLevel::Any
                && !self.losses.has_losses()
                && self.schema.truncated == Epoch::NONE
        };
        write.table == self.table
            && write.follows_enabling
            && write.outcome.has_written()
            && survives
    }

    fn repetitions(&self, published: &[Published<'_>]) -> Vec<String> {
        let mut ids = BTreeSet::new();
        let mut writes = BTreeSet::new();
        let repeated_ids = self
            .log
            .changes()
            .filter(|(_, change)| !ids.insert(change.id));
        // A write that is planned again after a TRUNCATE takes effect again.
        let repeated_writes = published
            .iter()
            // Proposals from before the feed have merged the rows of their requests, and can overlap.
            .filter(|one| one.write.follows_enabling || !one.write.uses_paxos())
            .filter(|one| !writes.insert((one.number, one.partition, one.truncated)));
        repeated_ids
            .map(|(_, change)| format!("{:?} repeats at {:?}", change.id, change.end))
            .chain(repeated_writes.map(|one| {
                format!(
                    "W{} repeats at {:?}: {:?}",
                    one.number, one.change.end, one.write
                )
            }))
            .collect()
    }

    fn inventions(&self, published: &[Published<'_>]) -> Vec<String> {
        let mut found = Vec::new();
        let mut transactions = BTreeMap::new();
        for Published {
            number,
            partition,
            write,
            change,
            ..
        } in published
        {
            let is_refused = matches!(
                write.kind,
                WriteKind::RefusedLwt | WriteKind::RefusedTransaction
            ) || matches!(
                write.outcome,
                TransactionOutcome::Aborted | TransactionOutcome::Unchanged(_)
            );
            let mut cells = change.partition.rows.iter().flat_map(|row| &row.cells);
            let is_intact = write.table == self.table
                && write.partitions.contains(partition)
                && cells.any(|cell| {
                    cell.column == AMOUNT + 1
                        && cell
                            .value
                            .as_ref()
                            .is_some_and(|value| value.len() == write.filler_bytes)
                });
            let has_right_tag = match change.transaction {
                Some(tag) => {
                    tag.changes as usize == write.partitions.len()
                        && *transactions.entry(number).or_insert(tag.id) == tag.id
                }
                None => write.kind != WriteKind::Transaction || !write.follows_enabling,
            };
            if is_refused || !is_intact || !has_right_tag {
                found.push(format!(
                    "the change at {:?} with {:?} does not match W{number}: {write:?}",
                    change.end, change.transaction
                ));
            }
        }
        found
    }

    fn inversions(&self, published: &[Published<'_>]) -> Vec<String> {
        let mut found = Vec::new();
        for (position, first) in published.iter().enumerate() {
            let mut before = published.iter().take(position);
            if let Some(second) = before.find(|second| self.must_precede(first, second)) {
                let describe = |one: &Published<'_>| {
                    format!(
                        "W{} ({} at {:?}, {:?})",
                        one.number, one.change.id.micros, one.change.end, one.write
                    )
                };
                found.push(format!("{} follows {}", describe(first), describe(second)));
            }
        }
        found
    }

    fn must_precede(&self, first: &Published<'_>, second: &Published<'_>) -> bool {
        let Some(acknowledged) = first.write.acknowledged_by_quorum() else {
            return false;
        };
        if first.partition != second.partition
            || acknowledged >= second.write.invoked
            || !first.write.follows_enabling
        {
            return false;
        }
        let skew = if self.feeds.has_close_clocks {
            SKEW_MICROS
        } else {
            2 * CLOCK_ERROR_MAX.as_micros() as u64
        };
        let virtual_time = |micros: u64| micros.saturating_sub(WALL_BEGIN_MICROS as u64);
        let has_lower_id = first.change.id < second.change.id;
        // Within the skew, the later write can have the lower timestamp, in the table as in the feed.
        let clocks_suffice = second.write.invoked - acknowledged > skew
            || self.feeds.has_close_clocks && has_lower_id;
        // A plain write inherits an LWT's future timestamp through the hybrid clock, and is then ahead of every clock.
        let lead_max = if first.write.uses_paxos() {
            0
        } else {
            skew / 2
        };
        let has_future_timestamp =
            !has_lower_id && virtual_time(first.change.id.micros) > acknowledged + lead_max;
        let holders = || {
            self.stored(first.change)
                .into_iter()
                .flat_map(|stored| &stored.holders)
        };
        let was_lost = holders().any(|(host, at)| self.losses.has_lost_since(*host, *at));
        let was_overtaken_by_repair = first.write.uses_paxos()
            && self.plan.repair_interval.is_some()
            && holders().filter(|(_, at)| **at <= acknowledged).count()
                <= self.plan.replication_factor as usize / 2;
        let backlog = first.write.invoked
            ..virtual_time(second.change.end.time) + skew + SAMPLE_INTERVAL.as_micros() as u64;
        let was_unordered = self
            .history
            .unordered_times
            .iter()
            .any(|time| backlog.contains(time));
        clocks_suffice
            && !(self.plan.has_wrong_clocks
                || has_future_timestamp
                || was_lost
                || was_overtaken_by_repair
                || was_unordered)
    }

    /// Finds the changes that are on the wrong side of a TRUNCATE.
    fn misplaced_changes(&self) -> Vec<String> {
        let truncations: BTreeSet<Epoch> = self
            .log
            .events
            .iter()
            .map(|(truncated, _)| *truncated)
            .collect();
        let misplaced = self.log.changes().filter_map(|(truncated, change)| {
            let epoch = self.stored(change)?.epoch;
            let expected = truncations
                .range(..=epoch)
                .next_back()
                .copied()
                .unwrap_or_default();
            (truncated != expected).then(|| {
                format!(
                    "{:?} of epoch {epoch} follows the truncation {truncated}, not {expected}",
                    change.id
                )
            })
        });
        misplaced.collect()
    }

    fn disagreements(&self) -> Vec<String> {
        let mut found = Vec::new();
        for stream in 0..self.feeds.streams {
            let sequence = |delivery: &Delivery| -> Vec<_> {
                let changes = delivery
                    .changes()
                    .filter(|(_, change)| change.stream == stream);
                changes
                    .map(|(truncated, change)| (change.end, change.id, truncated))
                    .collect()
            };
            let whole = sequence(self.log);
            let mut previous = Place::default();
            for (end, ..) in &whole {
                if end.offset != previous.offset + 1 || end.time <= previous.time {
                    found.push(format!("stream {stream} has {end:?} after {previous:?}"));
                }
                previous = *end;
            }
            for (number, delivery) in self.deliveries.iter().enumerate() {
                let own = sequence(delivery);
                if !whole.ends_with(&own) || !delivery.has_scan && own.len() < whole.len() {
                    let difference = own
                        .iter()
                        .rev()
                        .zip(whole.iter().rev())
                        .find(|(own, other)| own != other);
                    found.push(format!(
                        "consumer {number} has {} of {} changes of stream {stream}: {difference:?}",
                        own.len(),
                        whole.len()
                    ));
                }
            }
        }
        found
    }

    /// Checks the images of the transactional table, if its log has every write since its last TRUNCATE.
    fn broken_images(&self) -> Vec<String> {
        if !self.feeds.has_images
            || self.table != FeedTable::Transactional
            || self.feeds.enabled_late == Some(self.table)
            || self.lacks_replica
            || self.log.reports_loss() && self.losses.has_losses()
        {
            return Vec::new();
        }
        let changes = self
            .log
            .changes()
            .filter(|(truncated, _)| *truncated == self.schema.truncated)
            .map(|(_, change)| &change.partition);
        images::breaks(changes, self.contents)
    }

    /// Leases rest on the clocks, and on the row that records them.
    fn member_findings(&self) -> Vec<String> {
        if self.table != FeedTable::Plain || self.plan.has_wrong_clocks || self.losses.has_losses()
        {
            return Vec::new();
        }
        self.history.members.findings.clone()
    }

    fn differences(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (number, delivery) in self.deliveries.iter().enumerate() {
            let is_partial = !delivery.has_scan && self.feeds.enabled_late == Some(self.table);
            if is_partial
                || self.lacks_replica
                || delivery.reports_loss() && self.losses.has_losses()
            {
                continue;
            }
            let mirror = mirror::contents(delivery);
            if let Some(key) = mirror
                .keys()
                .chain(self.contents.keys())
                .find(|key| mirror.get(key) != self.contents.get(key))
            {
                let (copy, original) = (mirror.get(key), self.contents.get(key));
                let write = copy
                    .max(original)
                    .and_then(|number| self.history.writes.get(*number as usize));
                found.push(format!("consumer {number} has {copy:?} in row {key:?}, but the table has {original:?}: {write:?}"));
            }
        }
        found
    }
}
