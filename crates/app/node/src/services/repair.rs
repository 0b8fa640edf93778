//! Schedules anti-entropy repair, which delivers the writes that hints and read repair have missed.
//!
//! The first live replica of each range repairs it. No agreement is needed, because it is harmless if two nodes repair
//! the same range. `quorate_repair` makes the decisions, and [`session`] compares the replicas.

mod checkpoints;
mod gaps;
pub(crate) mod session;
mod status;

pub use status::RepairStatus;

use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::context::tasks::RunningTask;
use crate::replica::LocalReplica;
use crate::services::barriers::BarrierService;
use crate::services::views::ViewService;
use futures_util::future::Either;
use futures_util::{Stream, StreamExt, stream};
use quorate_cluster::{Setting, TableSchema};
use quorate_repair::{
    RangeRepair, RepairGoal, RepairRound, RepairTotals, first_part, idle_pause, repaired_part,
    replicated_ranges,
};
use quorate_types::TokenRange;
use session::proposals::{ProposalDecider, WatermarkGoal};
use session::{RangeComparer, RepairSession, RepairTrigger};
use std::future::ready;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Schedules and runs anti-entropy repair.
pub struct RepairService<W: World> {
    context: Arc<NodeContext<W>>,
    replica: Arc<LocalReplica<W>>,
    views: Arc<ViewService<W>>,
    comparer: Arc<RangeComparer<W>>,
    barriers: Arc<BarrierService<W>>,
    decider: Box<dyn ProposalDecider>,
}

impl<W: World> RepairService<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        replica: &Arc<LocalReplica<W>>,
        views: &Arc<ViewService<W>>,
        comparer: &Arc<RangeComparer<W>>,
        barriers: &Arc<BarrierService<W>>,
        decider: Box<dyn ProposalDecider>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            replica: replica.clone(),
            views: views.clone(),
            comparer: comparer.clone(),
            barriers: barriers.clone(),
            decider,
        })
    }

    /// Repairs each range of which this node is the first live replica once per interval, until the node
    /// stops.
    pub(crate) async fn repair_rounds(self: Arc<Self>) {
        'rounds: loop {
            let millis = self.context.live.get(Setting::RepairInterval);
            if millis == 0 {
                self.context
                    .live
                    .wait_for_change(Setting::RepairInterval, 0)
                    .await;
                continue;
            }
            let interval = Duration::from_millis(millis);
            let sleep = |pause| {
                self.context
                    .live
                    .sleep_unless_changed(pause, Setting::RepairInterval, millis)
            };
            let tables = self.context.cluster.tables("", "");
            let mut due = replicated_ranges(&self.context.current_metadata(), &tables);
            due.retain(|(table, range)| self.context.peers.is_first_live_replica(table, *range));
            if due.is_empty() {
                sleep(idle_pause(interval)).await;
                continue;
            }
            let round = RepairRound::new(due, self.context.world.random(), |(table, range)| {
                self.replica.watermarks.newest(table.id, *range).received_at
            });
            self.replica.watermarks.expire_repair_history();
            let mut sum = RepairTotals::default();
            for (start, (table, range)) in round.schedule(self.context.now(), interval) {
                if !sleep(start.since(self.context.now())).await {
                    // The round for the new interval starts with the oldest range, so no range is starved.
                    continue 'rounds;
                }
                if self.context.requests.is_stopping() {
                    return;
                }
                if self.context.peers.is_first_live_replica(&table, range) {
                    let _task = self.context.tasks.begin(
                        "background_repair",
                        Some(&table),
                        self.context.clock.unix_millis(),
                    );
                    sum += self
                        .repair_range(&table, range, RepairTrigger::Background)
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
    pub fn repair(
        self: &Arc<Self>,
        tables: &[Arc<TableSchema>],
    ) -> (
        u64,
        impl Stream<Item = RepairTotals> + Send + 'static + use<W>,
    ) {
        let ranges = replicated_ranges(&self.context.current_metadata(), tables);
        let (count, service) = (ranges.len() as u64, self.clone());
        let begun = (service, ranges.into_iter(), RepairTotals::default());
        let sums = stream::unfold(begun, async |(service, mut ranges, mut sum)| {
            let (table, range) = ranges.next()?;
            sum += service
                .repair_range(&table, range, RepairTrigger::Requested)
                .await;
            Some((sum, (service, ranges, sum)))
        });
        (count, stream::iter([RepairTotals::default()]).chain(sums))
    }

    /// Like [`Self::repair`], and then restores missing entries in the views of these tables. The repair is
    /// listed as a task, and the stream ends early if that is cancelled.
    pub fn repair_with_views(
        self: &Arc<Self>,
        tables: &[Arc<TableSchema>],
    ) -> (
        u64,
        impl Stream<Item = RepairTotals> + Send + 'static + use<W>,
    ) {
        let (table_ranges, sums) = self.repair(tables);
        let (view_ranges, additions) = self.views.repair_views(tables);
        let steps = sums.map(Either::Left).chain(additions.map(Either::Right));
        let (ranges, task) = (table_ranges + view_ranges, self.begin_task(tables));
        let cancellable = Arc::clone(&task);
        let steps = steps.take_until(async move { cancellable.cancelled().await });
        let sums = steps.scan(RepairTotals::default(), move |sum, step| {
            match step {
                Either::Left(so_far) => *sum = so_far,
                Either::Right(addition) => *sum += addition,
            }
            task.set_fraction(sum.ranges as f64 / ranges.max(1) as f64);
            ready(Some(*sum))
        });
        (ranges, sums)
    }

    fn begin_task(&self, tables: &[Arc<TableSchema>]) -> Arc<RunningTask> {
        let only = tables
            .first()
            .filter(|_| tables.len() == 1)
            .map(Arc::as_ref);
        let task = self
            .context
            .tasks
            .begin("repair", only, self.context.clock.unix_millis());
        if only.is_none() {
            task.update(|task| task.subject = format!("{} tables", tables.len()));
        }
        task
    }

    /// Repairs the live replicas of a range, and closes their gaps if all of them took part.
    pub(super) async fn repair_range(
        &self,
        table: &TableSchema,
        range: TokenRange,
        trigger: RepairTrigger,
    ) -> RepairTotals {
        let (mut repair, mut pass) = (RangeRepair::new(range), None);
        let key = (table.id, range.end());
        self.replica
            .watermarks
            .repair_state()
            .failures()
            .remove(&key);
        let blocked_by = OnceLock::new();
        while let Some(left) = repair.left() {
            let metadata = self.context.current_metadata();
            let Some(table) = metadata.table_by_id(table.id) else {
                break;
            };
            let Some((part, set)) = first_part(&metadata, table.id, left) else {
                break;
            };
            let is_up = self.context.liveness_for(table.id);
            let answers = |host| is_up(host) && !self.context.silence.is_hung(host);
            let plan = repair.plan_session(&set, answers, |host| self.context.health.is_full(host));
            let watermark = plan.advances_watermark.then(|| WatermarkGoal {
                grace_secs: self.replica.watermarks.grace_secs(table),
                decider: self.decider.as_ref(),
                blocked_by: &blocked_by,
            });
            let session = RepairSession {
                read_only: plan.read_only,
                comparer: &self.comparer,
                table: table.id,
                epoch: metadata.epoch,
                hosts: plan.hosts,
                trigger,
            };
            let marks = if plan.advances_watermark {
                self.mark_gaps(&session, part).await
            } else {
                Vec::new()
            };
            let mut left_of_part = Some(part);
            let goal = if trigger == RepairTrigger::Background {
                RepairGoal::Routine(self.context.clock.now_in_seconds())
            } else {
                RepairGoal::Full
            };
            let compared =
                Box::pin(session.repair_for(goal, &set, &mut pass, &mut left_of_part, watermark))
                    .await;
            self.close_gaps(table.id, repaired_part(part, left_of_part), marks)
                .await;
            repair.advance(part, left_of_part);
            match compared {
                Ok(partitions) => repair.on_success(partitions),
                Err(PeerFailure { message, .. }) => {
                    tracing::warn!(
                        table = table.full_name(),
                        error = message,
                        "an attempt to repair a range failed; its replicas may still be out of sync"
                    );
                    if let Some(pause) = repair.on_failure() {
                        self.context.world.sleep(pause).await;
                    } else {
                        self.replica
                            .watermarks
                            .repair_state()
                            .failures()
                            .insert(key, message);
                    }
                }
            }
        }
        if let Some(reason) = blocked_by.into_inner() {
            tracing::warn!(
                table = table.full_name(),
                error = reason,
                "failed to decide an LWT during a repair; the range keeps its tombstones until a later repair succeeds"
            );
            repair.on_blocked();
            self.replica
                .watermarks
                .repair_state()
                .failures()
                .insert(key, reason);
        }
        repair.totals()
    }
}

#[cfg(test)]
mod tests;
