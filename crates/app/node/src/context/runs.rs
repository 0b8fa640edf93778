//! Tracks the runs of other nodes and their monotonic clocks, as barrier replies report them.
//!
//! A *run* ends when a node stops or is fenced, so a node loses no acknowledged write within one. Session tokens name
//! replicas by their runs, and give times on the clock of a run. Tokens outlive the runs that they name, so a node
//! stores its readings when it stops, and fetches those of each peer once in each of the peer's runs.

use quorate_lag::RunClock;
use quorate_types::session::{Stamp, Tag};
use quorate_types::sync::lock;
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

/// The maximum number of runs. Finished runs are kept because idle sessions still refer to their clocks.
const RUNS_MAX: usize = 4_096;
/// How long a node waits for a reading of a peer's clock that is later than a stamp.
const READING_TIMEOUT: Duration = Duration::from_secs(5);
/// The rates of two monotonic clocks are assumed to differ by less than one part in this many.
const DRIFT_DIVISOR: u32 = 100;

/// The runs that this node has heard from.
#[derive(Debug, Default)]
pub(crate) struct Runs(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    clocks: BTreeMap<Tag, ClockReading>,
    /// The latest run of each node, and the local time by which it had begun.
    current: BTreeMap<HostId, (Tag, Monotonic)>,
    /// The run in which each peer was last asked for its readings.
    fetched: BTreeMap<HostId, u64>,
}

impl State {
    /// Removes the oldest readings beyond the limit.
    fn trim(&mut self, now: Monotonic) {
        if self.clocks.len() <= RUNS_MAX {
            return;
        }
        let mut by_age: Vec<_> = self
            .clocks
            .iter()
            .map(|(run, reading)| (reading.age(now), *run))
            .collect();
        by_age.sort_unstable();
        for (_, run) in by_age.iter().skip(RUNS_MAX) {
            self.clocks.remove(run);
        }
        self.current
            .retain(|_, (run, _)| self.clocks.contains_key(run));
    }
}

/// A reading, whose age is as of the local time `received`.
#[derive(Debug, Clone, Copy)]
struct ClockReading {
    clock: RunClock,
    received: Monotonic,
}

impl ClockReading {
    fn age(&self, now: Monotonic) -> Duration {
        self.clock.age.saturating_add(now.since(self.received))
    }
}

/// Returns a lower bound on a duration that another node's clock has measured.
fn without_drift(duration: Duration) -> Duration {
    duration.saturating_sub(duration / DRIFT_DIVISOR)
}

impl Runs {
    /// Records a reply that `host` sent at `theirs` on its own clock.
    pub(crate) fn observe(&self, host: HostId, run: u64, theirs: Monotonic, received: Monotonic) {
        let clock = RunClock {
            run,
            time: theirs,
            age: Duration::ZERO,
        };
        let (run, mut state) = (Tag::of_number(run), lock(&self.0));
        state.clocks.insert(run, ClockReading { clock, received });
        if state
            .current
            .get(&host)
            .is_none_or(|(known, _)| *known != run)
        {
            state.current.insert(host, (run, received));
        }
        state.trim(received);
    }

    /// Returns all readings, for a peer or for this node's next run.
    pub(crate) fn export(&self, now: Monotonic) -> Vec<RunClock> {
        let aged = |reading: &ClockReading| RunClock {
            age: reading
                .clock
                .age
                .saturating_add(without_drift(now.since(reading.received))),
            ..reading.clock
        };
        lock(&self.0).clocks.values().map(aged).collect()
    }

    /// Adds exported readings. The time since their export is unknown and counts as zero, so an old file is as safe
    /// as a new one.
    pub(crate) fn import(&self, clocks: Vec<RunClock>, received: Monotonic) {
        let mut state = lock(&self.0);
        for clock in clocks.into_iter().take(RUNS_MAX) {
            let new = ClockReading { clock, received };
            let reading = state.clocks.entry(Tag::of_number(clock.run)).or_insert(new);
            if (reading.clock.time, reading.age(received)) < (clock.time, clock.age) {
                *reading = new;
            }
        }
        state.trim(received);
    }

    /// Returns whether a peer's readings must be fetched, which is true once for each of its runs.
    pub(crate) fn begin_fetch(&self, host: HostId, run: u64) -> bool {
        lock(&self.0).fetched.insert(host, run) != Some(run)
    }

    /// Makes the next [`Self::begin_fetch`] for a peer return true.
    pub(crate) fn fetch_failed(&self, host: HostId) {
        lock(&self.0).fetched.remove(&host);
    }

    /// Returns a node's latest known run if it began before `time`. A later run may lack a write acknowledged then.
    pub(crate) fn begun_before(&self, host: HostId, time: Monotonic) -> Option<Tag> {
        let (run, begun) = *lock(&self.0).current.get(&host)?;
        (begun <= time).then_some(run)
    }

    /// Returns a lower bound on the age at `now` of a stamp from before `now`. Returns `None` if the run is unknown,
    /// or has been silent since before the stamp.
    pub(crate) fn age_of(&self, stamp: Stamp, now: Monotonic) -> Option<Duration> {
        let reading = *lock(&self.0).clocks.get(&stamp.clock)?;
        match reading
            .clock
            .time
            .0
            .checked_sub(stamp.millis.saturating_mul(1_000))
        {
            Some(micros) => {
                let age = reading
                    .age(now)
                    .saturating_add(without_drift(Duration::from_micros(micros)));
                // The reading may have arrived after `now`.
                Some(age.saturating_sub(reading.received.since(now)))
            }
            // Do not extrapolate: the peer's clock may have stopped while its machine was suspended.
            None => (reading.age(now) < READING_TIMEOUT).then_some(Duration::ZERO),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::host;

    #[test]
    fn imported_reading_keeps_its_age_and_replaces_no_better_one() {
        let (old, new) = (Runs::default(), Runs::default());
        let stamp = Stamp {
            clock: Tag::of_number(1),
            millis: 4_000,
        };
        old.observe(host(1), 1, Monotonic(5_000_000), Monotonic(0));
        new.import(old.export(Monotonic(100_000_000)), Monotonic(10_000));
        new.import(old.export(Monotonic(0)), Monotonic(10_000));
        assert_eq!(
            new.age_of(stamp, Monotonic(20_000)),
            Some(Duration::from_secs(100))
        );
        assert_eq!(
            new.age_of(stamp, Monotonic(0)),
            Some(Duration::from_millis(99_980))
        );
        assert_eq!(new.begun_before(host(1), Monotonic(20_000)), None);
    }

    #[test]
    fn restart_keeps_the_old_clock_and_hides_the_new_run_from_earlier_requests() {
        let (runs, clock) = (Runs::default(), Tag::of_number(1));
        runs.observe(host(1), 1, Monotonic(5_000_000), Monotonic(2_000_000));
        runs.observe(host(1), 2, Monotonic(0), Monotonic(9_000_000));
        let age_of = |millis, now| runs.age_of(Stamp { clock, millis }, Monotonic(now));
        assert_eq!(age_of(4_000, 9_000_000), Some(Duration::from_millis(7_990)));
        assert_eq!(age_of(6_000, 4_000_000), Some(Duration::ZERO));
        assert_eq!(age_of(6_000, 9_000_000), None);
        assert_eq!(runs.begun_before(host(1), Monotonic(8_000_000)), None);
        assert_eq!(
            runs.begun_before(host(1), Monotonic(9_000_000)),
            Some(Tag::of_number(2))
        );
    }
}
