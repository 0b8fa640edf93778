//! Closes gaps by repair, and repairs at once the tables that use bounded reads or sessions.
//!
//! A repair of all replicas closes a gap in three steps:
//!
//! 1. Each replica marks the gaps that it has (**DW4**).
//! 2. Each replica gets delivery watermarks later than those gaps. A write that was lost for one replica may still be on
//!    its way to the others, and the comparison would miss it.
//! 3. After the comparison, the marks are returned to their replicas.

use super::RepairService;
use super::session::{RepairSession, RepairTrigger};
use crate::World;
use futures_util::future::join_all;
use quorate_cluster::{Level, Metadata};
use quorate_engine::prelude::*;
use quorate_lag::{GapMark, LagRequest, Wire};
use quorate_repair::{RangeRepair, RepairGoal, merged_ranges, repaired_part};
use quorate_types::{HostId, TableId, TokenRange};
use std::sync::Arc;
use std::time::Duration;

/// The limits of the pause between passes over the gaps. It doubles after each failure.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The number of consecutive failures after which a pass skips the rest of a table.
const FAILURES_MAX: u32 = 3;
/// The size of a table below which the fixed cost of a session dominates, so that ranges are merged.
const SMALL_TABLE_BYTES: u64 = 8 << 20;

impl<W: World> RepairService<W> {
    /// Returns whether barriers can succeed, without which no gap can be closed.
    fn can_close_gaps(&self) -> bool {
        let context = &self.context;
        let (metadata, is_up) = (context.current_metadata(), context.liveness_check());
        metadata.level >= Level::CONSISTENCY
            && metadata.present_nodes().all(|node| is_up(node.host_id))
    }

    /// Performs steps 1 and 2 for a session of all replicas. Returns no marks if the session can close no gap.
    pub(super) async fn mark_gaps(
        &self,
        session: &RepairSession<'_, W>,
        range: TokenRange,
    ) -> Vec<(HostId, GapMark)> {
        if !self.can_close_gaps() {
            return Vec::new();
        }
        let replies = self
            .ask_all::<Option<GapMark>>(
                &session.hosts,
                LagRequest::Mark((session.table, range), session.epoch),
            )
            .await;
        let mut marks: Vec<_> = session
            .hosts
            .iter()
            .zip(replies)
            .filter_map(|(host, mark)| Some((*host, mark?)))
            .collect();
        let youngest = marks.iter().map(|(_, mark)| mark.age).min();
        if let Some(age) = youngest
            && self
                .ask_all::<bool>(&session.hosts, LagRequest::CatchUp(age))
                .await
                .contains(&false)
        {
            marks.clear();
        }
        marks
    }

    /// Returns the reply of each node, or the default value if there is none.
    async fn ask_all<T: Wire + Default>(&self, hosts: &[HostId], request: LagRequest) -> Vec<T> {
        let calls: Vec<_> = hosts
            .iter()
            .map(|host| self.barriers.ask(*host, request.clone()))
            .collect();
        join_all(calls)
            .await
            .into_iter()
            .map(|reply| {
                reply
                    .and_then(|bytes| T::decode(&bytes))
                    .unwrap_or_default()
            })
            .collect()
    }

    /// Performs step 3 for the part that was repaired. A replica that misses the message keeps its gap.
    pub(super) async fn close_gaps(
        &self,
        table: TableId,
        repaired: Option<TokenRange>,
        marks: Vec<(HostId, GapMark)>,
    ) {
        let Some(range) = repaired else { return };
        let calls: Vec<_> = marks
            .into_iter()
            .map(|(host, mark)| {
                self.barriers
                    .ask(host, LagRequest::Close((table, range), mark))
            })
            .collect();
        join_all(calls).await;
    }

    /// Repairs this replica's gaps in the tables that use bounded reads or sessions, until the node stops.
    pub(crate) async fn repair_gaps(self: Arc<Self>) {
        let context = &self.context;
        let mut pause = PAUSE_MIN;
        while !context.requests.is_stopping() {
            let tables = self.urgent_tables();
            if tables.is_empty() {
                pause = PAUSE_MIN;
                context.lag.repair_due().await;
            } else if self.can_close_gaps() {
                let mut is_complete = true;
                for table in tables {
                    is_complete &= self.repair_gaps_of(table).await;
                }
                pause = if is_complete {
                    PAUSE_MIN
                } else {
                    PAUSE_MAX.min(2 * pause)
                };
                context.world.sleep(pause).await;
            } else {
                context.world.sleep(context.config.gossip_interval).await;
            }
        }
    }

    fn urgent_tables(&self) -> Vec<TableId> {
        let metadata = self.context.current_metadata();
        let has_bound = |table| {
            metadata
                .table_by_id(table)
                .is_some_and(|table| table.options.consistency.max_staleness.is_some())
        };
        self.context.lag.urgent_tables(has_bound)
    }

    /// Tries to repair each gap of a table once. Returns whether all attempts succeeded.
    async fn repair_gaps_of(&self, table: TableId) -> bool {
        let (metadata, stats) = (
            self.context.current_metadata(),
            self.context.engine().table_stats(table),
        );
        let ring = if stats.bytes_on_disk + stats.memtable_bytes < SMALL_TABLE_BYTES {
            merged_ranges(metadata.topology().ranges_by_id(table))
        } else {
            metadata.ranges()
        };
        let mut gaps = self.context.lag.gaps(table, &ring);
        // The other replicas often have the same gaps. In random order, they rarely repair the same one at once.
        gaps.sort_by_cached_key(|_| self.context.world.random());
        let (mut failures, mut is_complete) = (0, true);
        for range in gaps {
            if failures == FAILURES_MAX || self.context.requests.is_stopping() {
                break;
            }
            if self.context.lag.gap_in(table, range).is_none()
                || self.repair_gap(&metadata, table, range).await
            {
                failures = 0;
            } else {
                (failures, is_complete) = (failures + 1, false);
            }
        }
        is_complete
    }

    /// Repairs a range if that can close a gap. The repair watermark stays, because advancing it needs a flush.
    /// `part` must have a single replica set in `metadata`.
    async fn repair_gap(&self, metadata: &Metadata, table: TableId, part: TokenRange) -> bool {
        let Some(set) = metadata.replicas_in(table, part.end()) else {
            return true;
        };
        let plan =
            RangeRepair::new(part).plan_session(&set, self.context.liveness_for(table), |host| {
                self.context.health.is_full(host)
            });
        if !plan.advances_watermark {
            return false;
        }
        let session = RepairSession {
            read_only: plan.read_only,
            comparer: &self.comparer,
            table,
            epoch: metadata.epoch,
            hosts: plan.hosts,
            trigger: RepairTrigger::Background,
        };
        let marks = self.mark_gaps(&session, part).await;
        if marks.is_empty() {
            return false;
        }
        let mut left = Some(part);
        let goal = RepairGoal::Gap(metadata.layout.changed);
        if let Err(failure) =
            Box::pin(session.repair_for(goal, &set, &mut None, &mut left, None)).await
        {
            tracing::warn!(%table, error = failure.message, "failed to repair a gap; bounded reads use more replicas until a retry succeeds");
        }
        self.close_gaps(table, repaired_part(part, left), marks)
            .await;
        left.is_none()
    }
}
