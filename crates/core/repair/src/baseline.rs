//! Decides when a repair session may advance the repair watermark of a range.
//!
//! 1. Each replica reports its [`ReplicaState`]. The newest watermark is sent to all of them
//!    ([`watermark_to_distribute`]), and the states form the [`Baseline`].
//! 2. The replicas are compared and repaired.
//! 3. If their clocks agree ([`Baseline::check_clocks`]), they flush the range and report again.
//! 4. If none has restarted ([`Baseline::check_incarnations`]), they receive [`Baseline::next_watermark`].

use crate::RepairWatermark;
use quorate_engine::WriteMark;
use quorate_types::{Epoch, HostId, Monotonic, NowInSeconds, Token, TokenRange};
use std::time::Duration;

/// The clock difference above which no watermark is set, because it would mean a different time on each replica.
const CLOCK_SKEW_MAX_SECS: u32 = 30;

/// A [`RepairWatermark`] as one node reports it to another, in a form that tolerates clock differences.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WatermarkReport {
    /// Tombstones written before this second may be purged.
    pub purge_before_secs: u32,
    /// The time since the sender received the watermark.
    pub age_secs: u32,
    /// The sender's current time.
    pub clock_secs: u32,
}

/// A replica's repair state for a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaState {
    /// The newest watermark that covers the whole range.
    pub watermark: WatermarkReport,
    /// The first token in the range after which the watermark changes. Release 0.3.0 does not report it.
    pub watermark_boundary: Option<Token>,
    /// The replica's write position in the range.
    pub mark: WriteMark,
    /// Whether the replica is fenced and has not repaired the range yet. It may then have rows whose tombstones a
    /// newer watermark hides.
    pub is_recovering: bool,
}

/// The reason why a comparison cannot proceed or does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WatermarkError {
    /// A watermark would mean a different time on each replica.
    #[error("the clocks of the replicas differ too much")]
    ClockSkew,
    /// A replica may have lost some of the compared data.
    #[error("a replica restarted during the repair")]
    ReplicaRestarted,
    /// A recovering replica must empty the range before it takes a newer watermark.
    #[error("a fenced replica has not discarded its outdated rows yet")]
    OutdatedRows,
}

impl WatermarkReport {
    /// Describes a stored watermark for another node.
    pub const fn of(watermark: RepairWatermark, now: NowInSeconds) -> Self {
        Self {
            purge_before_secs: watermark.purge_before_secs,
            age_secs: now.0.saturating_sub(watermark.received_at.0),
            clock_secs: now.0,
        }
    }

    /// Returns the watermark that the receiver stores, unless its clock is too far from the sender's.
    pub const fn accept(self, now: NowInSeconds) -> Result<RepairWatermark, WatermarkError> {
        if !self.agrees_with(now) {
            return Err(WatermarkError::ClockSkew);
        }
        Ok(RepairWatermark {
            purge_before_secs: self.purge_before_secs,
            received_at: NowInSeconds(now.0.saturating_sub(self.age_secs)),
        })
    }

    const fn agrees_with(self, now: NowInSeconds) -> bool {
        self.clock_secs.abs_diff(now.0) <= CLOCK_SKEW_MAX_SECS
    }
}

fn clocks_agree(states: &[ReplicaState], now: NowInSeconds) -> bool {
    states.iter().all(|state| state.watermark.agrees_with(now))
}

/// Checks that no replica omits tombstones that a recovering replica may need. If the watermark changes within the
/// range, only the oldest is reported, so the check fails.
pub fn check_recovering_replicas(states: &[ReplicaState]) -> Result<(), WatermarkError> {
    let cutoff = |state: &ReplicaState| state.watermark.purge_before_secs;
    let recovering = states.iter().filter(|state| state.is_recovering);
    let is_safe = recovering.map(cutoff).min().is_none_or(|oldest| {
        states
            .iter()
            .all(|state| cutoff(state) <= oldest && state.watermark_boundary.is_none())
    });
    is_safe.then_some(()).ok_or(WatermarkError::OutdatedRows)
}

/// Returns the newest watermark if a replica lacks it. It is sent before the comparison, so that all replicas omit
/// the same tombstones. `begun_secs` is the time at which the states were requested.
pub fn watermark_to_distribute(
    states: &[ReplicaState],
    begun_secs: NowInSeconds,
    now: NowInSeconds,
) -> Option<WatermarkReport> {
    let mut reports = states.iter().map(|state| state.watermark);
    let newest = reports
        .clone()
        .max_by_key(|report| report.purge_before_secs)?;
    let is_lacking = reports.any(|report| report.purge_before_secs < newest.purge_before_secs);
    (is_lacking && clocks_agree(states, begun_secs)).then_some(WatermarkReport {
        clock_secs: now.0,
        ..newest
    })
}

/// The state of all replicas of a range at the start of a repair session, from which the watermark is derived.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Baseline {
    pub(crate) range: TokenRange,
    /// The epoch since which the range has had the same replicas.
    pub(crate) layout: Epoch,
    /// The write position of each replica.
    pub(crate) marks: Vec<(HostId, WriteMark)>,
    pub(crate) begun: Monotonic,
    begun_secs: NowInSeconds,
    clocks_agree: bool,
}

impl Baseline {
    /// Records the states of `hosts`, which were requested at the given monotonic and wall-clock time. `layout` is
    /// the epoch at which replica placement last changed.
    pub fn new(
        range: TokenRange,
        layout: Epoch,
        hosts: &[HostId],
        states: &[ReplicaState],
        (begun, begun_secs): (Monotonic, NowInSeconds),
    ) -> Self {
        let marks = states.iter().map(|state| state.mark);
        Self {
            range,
            layout,
            marks: hosts.iter().copied().zip(marks).collect(),
            begun,
            begun_secs,
            clocks_agree: clocks_agree(states, begun_secs),
        }
    }

    /// Checks that the replicas' clocks were close enough for a watermark.
    pub fn check_clocks(&self) -> Result<(), WatermarkError> {
        self.clocks_agree
            .then_some(())
            .ok_or(WatermarkError::ClockSkew)
    }

    /// Checks that no replica has restarted between the baseline and these later states.
    pub fn check_incarnations(&self, states: &[ReplicaState]) -> Result<(), WatermarkError> {
        let before = self.marks.iter().map(|(_, mark)| mark.incarnation);
        let is_same = before.eq(states.iter().map(|state| state.mark.incarnation));
        is_same
            .then_some(())
            .ok_or(WatermarkError::ReplicaRestarted)
    }

    /// Returns the watermark for the repaired range, given the states that the replicas reported after they flushed
    /// it. Returns `None` while the previous watermark is not yet in force everywhere.
    pub fn next_watermark(
        &self,
        flushed: &[ReplicaState],
        grace_secs: u32,
        purge_delay: Duration,
        now: NowInSeconds,
    ) -> Option<WatermarkReport> {
        debug_assert_eq!(
            self.check_incarnations(flushed),
            Ok(()),
            "CM2: the watermark of {:?} would cover data that may be lost",
            self.range
        );
        let delay_secs = purge_delay.as_secs() + 1;
        let is_pending = |ReplicaState { watermark, .. }: &ReplicaState| {
            watermark.purge_before_secs > 0 && u64::from(watermark.age_secs) <= delay_secs
        };
        (!flushed.iter().any(is_pending)).then_some(WatermarkReport {
            purge_before_secs: self.begun_secs.0.saturating_sub(grace_secs),
            age_secs: 0,
            clock_secs: now.0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{host, mark, range, state};

    const BEGUN: NowInSeconds = NowInSeconds(1_000);

    fn baseline(states: &[ReplicaState]) -> Baseline {
        let hosts = [host(1), host(2)];
        Baseline::new(
            range(0, 10),
            Epoch(1),
            &hosts,
            states,
            (Monotonic(0), BEGUN),
        )
    }

    #[test]
    fn newest_watermark_is_distributed_only_if_a_replica_lacks_it() {
        let distribute = |other| {
            watermark_to_distribute(&[state(500, 70, 1_000), other], BEGUN, NowInSeconds(1_002))
        };
        assert_eq!(
            distribute(state(400, 90, 1_000)),
            Some(state(500, 70, 1_002).watermark)
        );
        assert_eq!(distribute(state(500, 90, 1_000)), None);
        assert_eq!(distribute(state(400, 90, 1_031)), None, "the clocks differ");
    }

    #[test]
    fn skewed_clock_prevents_a_watermark() {
        let check = |clock| baseline(&[state(0, 0, 1_000), state(0, 0, clock)]).check_clocks();
        assert_eq!([check(970), check(1_030)], [Ok(()); 2]);
        assert_eq!(
            [check(969), check(1_031)],
            [Err(WatermarkError::ClockSkew); 2]
        );
    }

    #[test]
    fn reported_watermark_keeps_its_age_on_the_receiver() {
        let watermark = |received_at| RepairWatermark {
            purge_before_secs: 500,
            received_at: NowInSeconds(received_at),
        };
        let report = WatermarkReport::of(watermark(900), BEGUN);
        assert_eq!(report.accept(NowInSeconds(1_020)), Ok(watermark(920)));
        assert_eq!(
            report.accept(NowInSeconds(1_031)),
            Err(WatermarkError::ClockSkew)
        );
    }

    #[test]
    fn restart_invalidates_the_comparison_but_a_write_does_not() {
        let first = state(0, 0, 1_000);
        let check = |mark| {
            baseline(&[first; 2]).check_incarnations(&[first, ReplicaState { mark, ..first }])
        };
        assert_eq!(check(mark(1, 9)), Ok(()));
        assert_eq!(
            check(mark(2, 0)),
            Err(WatermarkError::ReplicaRestarted),
            "CM2"
        );
    }

    #[test]
    fn watermark_counts_from_the_start_and_waits_for_the_previous_one() {
        let first = state(0, 0, 1_000);
        let (delay, now) = (Duration::from_secs(10), NowInSeconds(5_000));
        let next = |other| baseline(&[first; 2]).next_watermark(&[first, other], 300, delay, now);
        assert_eq!(next(first), Some(state(700, 0, 5_000).watermark));
        assert_eq!(next(state(400, 11, 5_000)), None, "PF1");
        assert_eq!(next(state(400, 12, 5_000)), next(first));
    }
}
