//! Schedules tombstone GC: decides when a scan (*sweep*) of a range may find data to purge.

use quorate_engine::WriteMark;
use quorate_types::{Monotonic, NowInSeconds, TableId, Token, TokenRange};
use std::collections::BTreeMap;
use std::time::Duration;

/// A range is swept after this time even if its purge cutoff has not advanced, to remove overwritten and expired
/// rows.
const SWEEP_AGE_MAX: Duration = Duration::from_hours(24);

/// The write position of a range, and a time by which it had been reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastWrite {
    mark: WriteMark,
    seen_at: NowInSeconds,
}

#[derive(Debug)]
struct Sweep {
    at: Monotonic,
    purge_before_secs: u32,
    last_write: LastWrite,
}

/// The last sweep of each range, by table and end token.
#[derive(Debug, Default)]
pub struct SweepSchedule(BTreeMap<(TableId, Token), Sweep>);

impl SweepSchedule {
    /// Returns whether the purge cutoff of a range has advanced by more than a tenth of `gc_grace_seconds` since its
    /// last sweep, or there has been no recent sweep.
    pub fn is_due(
        &self,
        (table, range): (TableId, TokenRange),
        purge_before_secs: u32,
        gc_grace_secs: u32,
        now: Monotonic,
    ) -> bool {
        self.0.get(&(table, range.end())).is_none_or(|last| {
            purge_before_secs > last.purge_before_secs.saturating_add(gc_grace_secs / 10)
                || now.since(last.at) >= SWEEP_AGE_MAX
        })
    }

    /// Removes old sweeps, so that [`Self::begin`] does not skip their ranges.
    pub fn expire(&mut self, now: Monotonic) {
        self.0.retain(|_, last| now.since(last.at) < SWEEP_AGE_MAX);
    }

    /// Begins the sweep of a range whose write position is `mark`, and returns the value to pass to
    /// [`Self::finish`]. Returns `None` if the last sweep could already purge all of its tombstones.
    pub fn begin(
        &self,
        (table, range): (TableId, TokenRange),
        mark: WriteMark,
        now: impl FnOnce() -> NowInSeconds,
    ) -> Option<LastWrite> {
        let last = self.0.get(&(table, range.end()));
        match last.filter(|last| last.last_write.mark == mark) {
            Some(last) if last.last_write.seen_at.0 < last.purge_before_secs => None,
            Some(last) => Some(last.last_write),
            None => Some(LastWrite {
                mark,
                seen_at: now(),
            }),
        }
    }

    /// Records a completed sweep.
    pub fn finish(
        &mut self,
        (table, range): (TableId, TokenRange),
        last_write: LastWrite,
        purge_before_secs: u32,
        at: Monotonic,
    ) {
        let sweep = Sweep {
            at,
            purge_before_secs,
            last_write,
        };
        self.0.insert((table, range.end()), sweep);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TABLE, mark};

    const RANGE: (TableId, TokenRange) = (TABLE, TokenRange::FULL);

    /// Sweeps after this number of writes unless the schedule skips it. Returns whether it did.
    fn sweep(
        schedule: &mut SweepSchedule,
        writes: u64,
        now_secs: u32,
        purge_before_secs: u32,
    ) -> bool {
        let Some(last_write) = schedule.begin(RANGE, mark(1, writes), || NowInSeconds(now_secs))
        else {
            return false;
        };
        schedule.finish(RANGE, last_write, purge_before_secs, Monotonic(0));
        true
    }

    #[test]
    fn range_is_due_when_its_cutoff_has_advanced_or_after_a_day() {
        let mut schedule = SweepSchedule::default();
        assert!(schedule.is_due(RANGE, 0, 100, Monotonic(0)));
        sweep(&mut schedule, 1, 600, 500);
        assert!(!schedule.is_due(RANGE, 510, 100, Monotonic(0)));
        assert!(schedule.is_due(RANGE, 511, 100, Monotonic(0)));
        assert!(schedule.is_due(RANGE, 500, 100, Monotonic(0).after(SWEEP_AGE_MAX)));
    }

    #[test]
    fn unwritten_range_is_skipped_once_the_cutoff_has_passed_its_last_write() {
        let mut schedule = SweepSchedule::default();
        assert!(sweep(&mut schedule, 1, 600, 500));
        assert!(sweep(&mut schedule, 1, 700, 600));
        assert!(sweep(&mut schedule, 1, 701, 601));
        assert!(!sweep(&mut schedule, 1, 900, 800));
        assert!(
            schedule
                .begin(RANGE, mark(1, 2), || NowInSeconds(900))
                .is_some()
        );
        schedule.expire(Monotonic(0).after(SWEEP_AGE_MAX));
        assert!(sweep(&mut schedule, 1, 900, 800));
    }
}
