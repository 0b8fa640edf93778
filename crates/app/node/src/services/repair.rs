//! Schedules anti-entropy repair, which delivers the writes that hints and read repair have missed.
//!
//! The first live replica of each range repairs it. No agreement is needed, because it is harmless if two nodes repair
//! the same range.

pub(crate) mod session;

use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::replica::LocalReplica;
use crate::services::views::ViewService;
use futures_util::future::Either;
use futures_util::{Stream, StreamExt, stream};
use quorate_cluster::TableSchema;
use quorate_types::{HostId, NowInSeconds, TokenRange};
use session::{RangeComparer, RepairSession, RepairTrigger};
use std::collections::BTreeSet;
use std::future::ready;
use std::ops::{AddAssign, Deref};
use std::sync::Arc;
use std::time::Duration;

/// The pause before checking again when there is no range to repair.
const LOOK_INTERVAL: Duration = Duration::from_mins(1);
/// The maximum number of attempts to repair a range.
const TRIES: u32 = 5;
/// The pause between those attempts.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The totals of a repair.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Repaired {
    /// The number of ranges processed.
    pub ranges: u64,
    /// The number of those that were repaired without a replica that was down or full.
    pub incomplete: u64,
    /// The number of those that could not be finished.
    pub failed: u64,
    /// The number of partitions sent to replicas that lacked data.
    pub partitions: u64,
}

/// The repair status of a table's ranges on this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Equality {
    /// The number of ranges.
    pub ranges: u64,
    /// The number of ranges that have never been fully repaired.
    pub unproved: u64,
    /// The longest time in seconds since one of the other ranges was repaired.
    pub oldest_secs: Option<u32>,
    /// The reasons why ranges cannot be repaired.
    pub why: Vec<String>,
}

impl AddAssign for Repaired {
    fn add_assign(&mut self, other: Self) {
        self.ranges += other.ranges;
        self.incomplete += other.incomplete;
        self.failed += other.failed;
        self.partitions += other.partitions;
    }
}

/// Schedules and runs anti-entropy repair.
#[derive(Clone)]
pub(crate) struct RepairService<W: World>(Arc<RepairServiceInner<W>>);

struct RepairServiceInner<W: World> {
    context: NodeContext<W>,
    replica: LocalReplica<W>,
    views: ViewService<W>,
    comparer: RangeComparer<W>,
}

impl<W: World> Deref for RepairService<W> {
    type Target = NodeContext<W>;

    fn deref(&self) -> &NodeContext<W> {
        &self.0.context
    }
}

impl<W: World> RepairService<W> {
    pub(crate) fn new(
        context: &NodeContext<W>,
        replica: &LocalReplica<W>,
        views: &ViewService<W>,
        comparer: &RangeComparer<W>,
    ) -> Self {
        Self(Arc::new(RepairServiceInner {
            context: context.clone(),
            replica: replica.clone(),
            views: views.clone(),
            comparer: comparer.clone(),
        }))
    }

    fn replica(&self) -> &LocalReplica<W> {
        &self.0.replica
    }

    fn views(&self) -> &ViewService<W> {
        &self.0.views
    }

    fn comparer(&self) -> &RangeComparer<W> {
        &self.0.comparer
    }

    /// Repairs each range of which this node is the first live replica once per interval, until the node
    /// stops.
    pub(crate) async fn repair_rounds(self) {
        let Some(interval) = self.config().repair_interval else {
            return;
        };
        loop {
            let mut due = self.ranges_to_repair(&self.tables("", ""));
            due.retain(|(table, range)| self.is_first_live_replica(table, *range));
            if due.is_empty() {
                self.world().sleep(interval.min(LOOK_INTERVAL)).await;
                continue;
            }
            // Start at a random range, so that a node that restarts often does not always skip the same ones.
            let begin = self.world().random() as usize % due.len();
            due.rotate_left(begin);
            // Repair the oldest range first, which keeps each range at the same point of every round.
            due.sort_by_cached_key(|(table, range)| {
                self.replica().newest_watermark(table.id, *range).came
            });
            let pause = interval / u32::try_from(due.len()).unwrap_or(u32::MAX);
            self.replica().expire_scans();
            let mut sum = Repaired::default();
            let mut turn = self.now();
            for (table, range) in due {
                // The time spent on repair counts towards the interval.
                turn = turn.after(pause);
                self.world().sleep(turn.since(self.now())).await;
                if self.requests().is_stopping() {
                    return;
                }
                if self.is_first_live_replica(&table, range) {
                    sum += self
                        .repair_range(&table, range, RepairTrigger::Routine)
                        .await;
                }
            }
            tracing::info!(
                ranges = sum.ranges,
                incomplete_ranges = sum.incomplete,
                failed_ranges = sum.failed,
                repaired_partitions = sum.partitions,
                "finished a round of background repair"
            );
        }
    }

    /// Repairs all replicas of these tables for as long as the stream is polled. Returns the number of ranges
    /// and a stream of running totals.
    pub(crate) fn repair(
        &self,
        tables: &[Arc<TableSchema>],
    ) -> (u64, impl Stream<Item = Repaired> + Send + 'static + use<W>) {
        let ranges = self.ranges_to_repair(tables);
        let (count, service) = (ranges.len() as u64, self.clone());
        let begun = (service, ranges.into_iter(), Repaired::default());
        let told = stream::unfold(begun, async |(service, mut ranges, mut sum)| {
            let (table, range) = ranges.next()?;
            sum += service
                .repair_range(&table, range, RepairTrigger::Requested)
                .await;
            Some((sum, (service, ranges, sum)))
        });
        (count, stream::iter([Repaired::default()]).chain(told))
    }

    /// Like [`Self::repair`], and then restores missing entries in the views of these tables.
    pub(crate) fn repair_with_views(
        &self,
        tables: &[Arc<TableSchema>],
    ) -> (u64, impl Stream<Item = Repaired> + Send + 'static + use<W>) {
        let (table_ranges, sums) = self.repair(tables);
        let (view_ranges, additions) = self.views().repair_views(tables);
        let steps = sums.map(Either::Left).chain(additions.map(Either::Right));
        let sums = steps.scan(Repaired::default(), |sum, step| {
            match step {
                Either::Left(so_far) => *sum = so_far,
                Either::Right(addition) => *sum += addition,
            }
            ready(Some(*sum))
        });
        (table_ranges + view_ranges, sums)
    }

    /// Returns the repair status of the ranges of a table that this node shares with other replicas.
    pub(crate) fn equality(&self, table: &TableSchema) -> Equality {
        let metadata = self.current_metadata();
        let ranges = metadata.ranges_of(table).into_iter();
        let shared = ranges.filter(|(_, set)| set.is_natural(self.me()) && set.natural.len() > 1);
        let (is_up, now) = (self.liveness_check(), self.now_in_seconds());
        let mut known = Equality::default();
        let mut why = BTreeSet::new();
        for (range, set) in shared {
            known.ranges += 1;
            let proof = self.replica().newest_watermark(table.id, range);
            if proof.came == NowInSeconds::default() {
                known.unproved += 1;
            } else {
                let age = now.0.saturating_sub(proof.came.0);
                known.oldest_secs = known.oldest_secs.max(Some(age));
            }
            why.extend(
                self.replica()
                    .repair_state()
                    .failures()
                    .get(&(table.id, range.end()))
                    .cloned(),
            );
            if set.next.is_some() {
                why.insert("a range movement is in progress".to_owned());
            }
            let down = set.natural.iter().filter(|one| !is_up(one.host_id));
            why.extend(down.map(|one| format!("{} is down", one.address)));
            let full = set.natural.iter().filter(|one| self.is_full(one.host_id));
            why.extend(full.map(|one| format!("the disk of {} is full", one.address)));
        }
        if self.config().repair_interval.is_none() {
            why.insert(
                "background repair is off (repair_interval_ms is 0); run `quorate admin repair`"
                    .to_owned(),
            );
        }
        if why.is_empty() && known.unproved > 0 {
            why.insert("background repair has not reached these ranges yet".to_owned());
        }
        known.why.extend(why);
        known
    }

    fn ranges_to_repair(&self, tables: &[Arc<TableSchema>]) -> Vec<(Arc<TableSchema>, TokenRange)> {
        let metadata = self.current_metadata();
        let mut ranges = Vec::new();
        for table in tables {
            let of_table = metadata.ranges_of(table).into_iter();
            let wanted = of_table.filter(|(_, set)| set.natural.len() > 1);
            ranges.extend(wanted.map(|(range, _)| (Arc::clone(table), range)));
        }
        ranges
    }

    async fn repair_range(
        &self,
        table: &TableSchema,
        range: TokenRange,
        trigger: RepairTrigger,
    ) -> Repaired {
        let mut left = Some(range);
        let mut sum = Repaired {
            ranges: 1,
            ..Repaired::default()
        };
        let (mut tries, place) = (0, (table.id, range.end()));
        self.replica().repair_state().failures().remove(&place);
        while let Some(rest) = left {
            let metadata = self.current_metadata();
            let Some(table) = metadata.table_by_id(table.id) else {
                break;
            };
            // The ring may have changed, so that the parts of the range have different replicas.
            let parts = metadata.ranges().into_iter();
            let mut parts = parts.filter_map(|part| part.intersection(rest));
            let Some(part) = parts.next() else { break };
            let Some(set) = metadata.replicas_in(table.id, part.end()) else {
                break;
            };
            let is_up = self.liveness_check();
            let up = set.natural.iter().filter(|one| is_up(one.host_id));
            let hosts: Vec<HostId> = up.map(|one| one.host_id).collect();
            drop(is_up);
            let mut only_read = hosts.clone();
            only_read.retain(|host| self.is_full(*host));
            let is_whole = hosts.len() == set.natural.len() && only_read.is_empty();
            if !is_whole {
                sum.incomplete = 1;
            }
            // A watermark must cover all future replicas, so a moving range gets none.
            let is_proof = is_whole && set.next.is_none();
            let gc_grace_secs = is_proof.then(|| self.replica().grace_secs(table));
            let comparison = RepairSession {
                only_read,
                comparer: self.comparer(),
                table: table.id,
                epoch: metadata.epoch,
                hosts,
                trigger,
            };
            let mut left_of_part = Some(part);
            let compared = comparison.repair(&mut left_of_part, gc_grace_secs).await;
            let done = left_of_part.map_or(part.end().value(), TokenRange::start);
            left = TokenRange::new(done, range.end());
            match compared {
                Ok(partitions) => sum.partitions += partitions,
                Err(PeerFailure { message, .. }) => {
                    tracing::warn!(
                        table = table.full_name(),
                        error = message,
                        "an attempt to repair a range failed; its replicas may still be out of sync"
                    );
                    tries += 1;
                    if tries == TRIES {
                        sum.failed = 1;
                        self.replica()
                            .repair_state()
                            .failures()
                            .insert(place, message);
                        break;
                    }
                    self.world().sleep(RETRY_PAUSE).await;
                }
            }
        }
        sum
    }
}

#[cfg(test)]
mod tests;
