//! A replica's delivery watermarks and gaps.
//!
//! # Invariants
//!
//! * **DW1** A watermark is the time at which its barrier was sent. The coordinator may have begun more writes since.
//! * **DW2** A reply counts only once the replica has its epoch. Any node that has accepted a write knows the write's
//!   coordinator and table, so the replica overlooks neither.
//! * **DW3** A gap is opened before a watermark passes the lost write.
//! * **DW4** A repair closes only the gaps that were open when it began.

mod metadata;

use crate::gaps::{Gaps, Opening};
use crate::ranges::RangeSet;
use crate::{Backlog, BarrierReply, GapCause, GapMark, LossCursor, ReplicaLag};
use quorate_types::{Epoch, HostId, Monotonic, ProtocolBug, TableId, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The number of unanswered barriers to one node. They overlap if the round trip is longer than their interval.
const OUTSTANDING_MAX: u32 = 8;

/// The results of the barriers to one member of the cluster.
#[derive(Debug, Default)]
struct Member {
    watermark: Option<Monotonic>,
    backlog: Option<Backlog>,
    losses: LossCursor,
    outstanding: u32,
    clock_error: Option<Duration>,
    /// The member's own lag in each table, with the time of the barrier that asked for it.
    lags: BTreeMap<TableId, (Monotonic, Option<Duration>)>,
}

#[derive(Debug, Default)]
struct Table {
    /// A lower bound on the epoch at which the table was created.
    first_epoch: Epoch,
    /// The ranges of which this node is a current replica.
    owned: RangeSet,
    /// Those that have other replicas. An only replica has every write that still exists, and so has no gaps.
    shared: RangeSet,
    /// The oldest usable watermark: for a view, the end of its build, or `None` before that.
    complete_since: Option<Monotonic>,
    gaps: Gaps,
}

/// The state from which a replica computes its lag.
#[derive(Debug)]
pub struct LagTracker {
    me: HostId,
    run: u64,
    epoch: Epoch,
    /// The epoch at which replica placement last changed.
    layout: Epoch,
    members: BTreeMap<HostId, Member>,
    /// The oldest watermark and its node, cached for reads.
    oldest: (Option<Monotonic>, Option<HostId>),
    departed: BTreeSet<HostId>,
    tables: BTreeMap<TableId, Table>,
    /// The sequence number of the last opening of a gap.
    sequence: u64,
    /// The time since which the monotonic clock has run without interruption.
    resumed_at: Monotonic,
}

impl LagTracker {
    /// Creates a tracker that knows no nodes and no tables.
    pub const fn new(me: HostId, run: u64) -> Self {
        Self {
            me,
            run,
            epoch: Epoch::NONE,
            layout: Epoch::NONE,
            members: BTreeMap::new(),
            oldest: (None, None),
            departed: BTreeSet::new(),
            tables: BTreeMap::new(),
            sequence: 0,
            resumed_at: Monotonic(0),
        }
    }

    /// Returns the current [`ReplicaLag::run`].
    pub const fn run(&self) -> u64 {
        self.run
    }

    /// Returns the epoch of the last metadata.
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the epoch at which replica placement last changed.
    pub const fn layout(&self) -> Epoch {
        self.layout
    }

    /// Counts a barrier to a member and returns the losses to acknowledge, or `None` if no barrier should be sent.
    pub fn begin_barrier(&mut self, host: HostId) -> Option<LossCursor> {
        let member = self
            .members
            .get_mut(&host)
            .filter(|member| member.outstanding < OUTSTANDING_MAX)?;
        member.outstanding += 1;
        Some(member.losses)
    }

    /// Ends a barrier that was sent at `sent`, with its reply if there is one. Returns whether delivery is confirmed.
    pub fn end_barrier(
        &mut self,
        host: HostId,
        sent: Monotonic,
        reply: Option<BarrierReply>,
        now: Monotonic,
    ) -> bool {
        let Some(member) = self.members.get_mut(&host) else {
            return false;
        };
        member.outstanding = member.outstanding.saturating_sub(1);
        let Some(mut reply) = reply else {
            if member.watermark <= Some(sent) {
                member.backlog = Some(Backlog::Unreachable);
                self.update_oldest();
            }
            return false;
        };
        let is_ahead = reply.epoch > self.epoch && !ProtocolBug::BarrierIgnoresEpoch.is_injected();
        if is_ahead || sent < self.resumed_at {
            return false; // DW2
        }
        let previous = member.watermark;
        member.backlog = reply.backlog;
        if reply.backlog.is_none() {
            // DW1
            let watermark = if ProtocolBug::WatermarkAtReply.is_injected() {
                now
            } else {
                sent
            };
            member.watermark = previous.max(Some(watermark));
            debug_assert!(
                member.watermark <= previous.max(Some(sent))
                    || ProtocolBug::WatermarkAtReply.is_injected(),
                "DW1: {:?} passes the barrier sent at {sent:?}",
                member.watermark
            );
            debug_assert!(
                reply.epoch <= self.epoch || ProtocolBug::BarrierIgnoresEpoch.is_injected(),
                "DW2: a reply of {:?} counts at {:?}",
                reply.epoch,
                self.epoch
            );
        }
        for (table, lag) in reply.lags {
            if reply.epoch >= self.layout
                && member
                    .lags
                    .get(&table)
                    .is_none_or(|(asked, _)| *asked <= sent)
            {
                member.lags.insert(table, (sent, lag));
            }
        }
        reply.losses.remove_up_to(member.losses);
        member.losses = reply.losses.cursor;
        self.update_oldest();
        // DW3
        let opening = self.opening(GapCause::LostWrite, host, previous, now);
        if let Some((_, epoch)) = reply.losses.unknown {
            self.open_all(opening, epoch);
        }
        for (_, (table, range)) in reply.losses.ranges {
            self.open(opening, table, range);
            debug_assert!(
                self.is_held_back(table, range, previous),
                "DW3: no gap holds {range:?} of {table:?} at {previous:?}"
            );
        }
        reply.backlog.is_none()
    }

    /// Returns whether gaps keep the shared parts of a range from passing `watermark`.
    fn is_held_back(
        &self,
        table: TableId,
        range: TokenRange,
        watermark: Option<Monotonic>,
    ) -> bool {
        self.tables.get(&table).is_none_or(|table| {
            table.shared.within(range).all(|part| {
                table
                    .gaps
                    .overlapping(part)
                    .any(|gap| gap.watermark <= watermark)
            })
        })
    }

    const fn opening(
        &mut self,
        cause: GapCause,
        caused_by: HostId,
        watermark: Option<Monotonic>,
        at: Monotonic,
    ) -> Opening {
        self.sequence += 1;
        Opening {
            cause,
            caused_by,
            watermark,
            at,
            sequence: self.sequence,
        }
    }

    fn open(&mut self, opening: Opening, table: TableId, range: TokenRange) {
        if let Some(table) = self.tables.get_mut(&table) {
            table
                .gaps
                .open(opening, table.shared.within(range).collect(), &table.shared);
        }
    }

    /// Opens a gap in all tables that may have existed at `epoch`.
    fn open_all(&mut self, opening: Opening, epoch: Epoch) {
        for table in self
            .tables
            .values_mut()
            .filter(|table| table.first_epoch <= epoch)
        {
            table
                .gaps
                .open(opening, table.shared.clone(), &table.shared);
        }
    }

    /// Opens a gap for writes that are later than the current watermarks.
    pub fn open_gap(&mut self, table: TableId, range: TokenRange, cause: GapCause, now: Monotonic) {
        let opening = self.opening(cause, self.me, self.oldest.0, now);
        self.open(opening, table, range);
    }

    /// Begins a run in which this replica may lack any write, even one that it has acknowledged.
    pub fn on_data_loss(&mut self, run: u64, cause: GapCause, now: Monotonic) {
        self.run = run;
        let opening = self.opening(cause, self.me, None, now);
        self.open_all(opening, self.epoch);
    }

    /// Begins a run in which this replica lacks only what is passed to [`Self::on_range_loss`].
    pub const fn begin_run(&mut self, run: u64) {
        self.run = run;
    }

    /// Opens a gap in which this replica may lack any write, even one that it has acknowledged.
    pub fn on_range_loss(&mut self, table: TableId, ranges: &[TokenRange], now: Monotonic) {
        let opening = self.opening(GapCause::Fenced, self.me, None, now);
        // Many separate gaps would be merged into one that covers the table.
        if let Some(table) = self.tables.get_mut(&table) {
            let lost = ranges.iter().flat_map(|range| table.shared.within(*range));
            table.gaps.open(opening, lost.collect(), &table.shared);
        }
    }

    /// Discards all times after a suspension, because they are older than the monotonic clock shows.
    pub fn on_resume(&mut self, now: Monotonic) {
        self.resumed_at = now;
        for member in self.members.values_mut() {
            member.watermark = None;
            member.lags.clear();
        }
        for table in self.tables.values_mut() {
            table.gaps.discard_watermarks();
        }
        self.update_oldest();
    }

    /// Returns the mark for a repair that begins now, or `None` if it can close no gap. A repair that was planned
    /// under another placement may omit a replica.
    pub fn mark(
        &self,
        (table, range): (TableId, TokenRange),
        planned: Epoch,
        now: Monotonic,
    ) -> Option<GapMark> {
        let newest = self
            .tables
            .get(&table)?
            .gaps
            .overlapping(range)
            .next_back()?;
        (self.layout..=self.epoch)
            .contains(&planned)
            .then(|| GapMark {
                run: self.run,
                sequence: newest.sequence,
                age: now.since(newest.at),
            })
    }

    /// Closes the marked gaps within a repaired range (**DW4**).
    pub fn close(&mut self, (table, range): (TableId, TokenRange), mark: GapMark) {
        if let Some(table) = self.tables.get_mut(&table).filter(|_| mark.run == self.run) {
            table
                .gaps
                .close(&RangeSet::from_iter([range]), mark.sequence);
        }
    }

    /// Finds the oldest watermark. Among equals, an unreachable node is the likely cause.
    fn update_oldest(&mut self) {
        let oldest = self.members.iter().min_by_key(|(_, member)| {
            (
                member.watermark,
                member.backlog != Some(Backlog::Unreachable),
            )
        });
        self.oldest = oldest.map_or((None, None), |(host, member)| {
            (member.watermark, Some(*host))
        });
    }

    fn lag_at(
        &self,
        (watermark, held_back_by): (Option<Monotonic>, Option<HostId>),
        now: Monotonic,
    ) -> ReplicaLag {
        ReplicaLag {
            lag: watermark.map(|watermark| now.since(watermark)),
            held_back_by,
            run: self.run,
        }
    }

    /// Returns the lag outside gaps.
    pub fn delivery_lag(&self, now: Monotonic) -> ReplicaLag {
        self.lag_at(self.oldest, now)
    }

    /// Returns the lag in a range, or in all of this replica's ranges of the table.
    pub fn lag(&self, table: TableId, range: Option<TokenRange>, now: Monotonic) -> ReplicaLag {
        let table = self
            .tables
            .get(&table)
            .filter(|table| range.is_none_or(|range| table.owned.contains(range)));
        let Some((table, complete_since)) =
            table.and_then(|table| Some((table, table.complete_since?)))
        else {
            return self.lag_at((None, Some(self.me)), now);
        };
        let (mut watermark, mut host) = self.oldest;
        for gap in table.gaps.overlapping(range.unwrap_or(TokenRange::FULL)) {
            if gap.watermark < watermark {
                (watermark, host) = (gap.watermark, Some(gap.caused_by));
            }
        }
        self.lag_at(
            (
                watermark.filter(|watermark| *watermark >= complete_since),
                host,
            ),
            now,
        )
    }

    /// Returns the lag that a peer last reported for a table, plus the age of the report.
    pub fn peer_lag(&self, host: HostId, table: TableId, now: Monotonic) -> Option<Duration> {
        let (asked, lag) = *self.members.get(&host)?.lags.get(&table)?;
        Some(lag?.saturating_add(now.since(asked)))
    }

    /// Returns the reason why the last barrier to a node did not confirm delivery.
    pub fn backlog_of(&self, host: HostId) -> Option<Backlog> {
        self.members.get(&host)?.backlog
    }

    /// Returns the cause of the oldest gap that overlaps a range.
    pub fn gap_in(&self, table: TableId, range: TokenRange) -> Option<GapCause> {
        Some(
            self.tables
                .get(&table)?
                .gaps
                .overlapping(range)
                .next()?
                .cause,
        )
    }

    /// Returns the tables that have a gap, each with the cause of its oldest.
    pub fn tables_with_gap(&self) -> Vec<(TableId, GapCause)> {
        self.tables
            .keys()
            .filter_map(|table| Some((*table, self.gap_in(*table, TokenRange::FULL)?)))
            .collect()
    }

    /// Returns the parts of a table that are in a gap, grouped by the ranges of the ring that have any.
    pub fn gaps_by_range(&self, table: TableId, ring: &[TokenRange]) -> Vec<Vec<TokenRange>> {
        let gaps = self
            .tables
            .get(&table)
            .map_or_default(|table| table.gaps.union());
        ring.iter()
            .filter(|range| gaps.overlaps(**range))
            .map(|range| gaps.within(*range).collect())
            .collect()
    }

    /// Records a bound on the offset of a peer's wall clock.
    pub fn set_clock_error(&mut self, host: HostId, error: Duration) {
        if let Some(member) = self.members.get_mut(&host).filter(|_| host != self.me) {
            member.clock_error = Some(error);
        }
    }

    /// Returns the largest recorded bound, once the measured peers and this node are a majority.
    pub fn clock_error(&self) -> Option<Duration> {
        let errors = self
            .members
            .values()
            .filter_map(|member| member.clock_error);
        (errors.clone().count() >= self.members.len() / 2).then(|| errors.max().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests;
