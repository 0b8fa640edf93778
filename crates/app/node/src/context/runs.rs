//! Tracks the runs of other nodes and their monotonic clocks, as barrier replies report them.
//!
//! A *run* ends when a node stops or is fenced, so a node loses no acknowledged write within one. Session tokens name
//! replicas by their runs, and give times on the clock of a run.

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
const DRIFT_DIVISOR: u64 = 100;

/// The runs that this node has heard from.
#[derive(Debug, Default)]
pub(crate) struct Runs(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    clocks: BTreeMap<Tag, ClockReading>,
    /// The latest run of each node, and the local time by which it had begun.
    current: BTreeMap<HostId, (Tag, Monotonic)>,
}

/// A peer's clock had reached `theirs` at the local time `received`.
#[derive(Debug, Clone, Copy)]
struct ClockReading {
    theirs: Monotonic,
    received: Monotonic,
}

impl Runs {
    /// Records a reply that `host` sent at `theirs` on its own clock.
    pub(crate) fn observe(&self, host: HostId, run: u64, theirs: Monotonic, received: Monotonic) {
        let (run, mut state) = (Tag::of_number(run), lock(&self.0));
        state.clocks.insert(run, ClockReading { theirs, received });
        if state
            .current
            .get(&host)
            .is_none_or(|(known, _)| *known != run)
        {
            state.current.insert(host, (run, received));
        }
        if state.clocks.len() > RUNS_MAX {
            let oldest = state.clocks.iter().min_by_key(|(_, clock)| clock.received);
            let oldest = oldest.map_or(run, |(run, _)| *run);
            state.clocks.remove(&oldest);
            state.current.retain(|_, (run, _)| *run != oldest);
        }
    }

    /// Returns a node's latest known run if it began before `time`. A later run may lack a write acknowledged then.
    pub(crate) fn begun_before(&self, host: HostId, time: Monotonic) -> Option<Tag> {
        let (run, begun) = *lock(&self.0).current.get(&host)?;
        (begun <= time).then_some(run)
    }

    /// Returns the latest local time at which a peer's clock can have shown `stamp`, which was before `now`. Returns
    /// `None` if the run is unknown, or has been silent since before the stamp.
    pub(crate) fn latest_time_of(&self, stamp: Stamp, now: Monotonic) -> Option<Monotonic> {
        let ClockReading { theirs, received } = *lock(&self.0).clocks.get(&stamp.clock)?;
        match theirs.0.checked_sub(stamp.millis.saturating_mul(1_000)) {
            Some(age) => Some(Monotonic(
                received.0.saturating_sub(age - age / DRIFT_DIVISOR),
            )),
            // Do not extrapolate: the peer's clock may have stopped while its machine was suspended.
            None => (now.since(received) < READING_TIMEOUT).then_some(now),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::host;

    #[test]
    fn restart_keeps_the_old_clock_and_hides_the_new_run_from_earlier_requests() {
        let (runs, clock) = (Runs::default(), Tag::of_number(1));
        runs.observe(host(1), 1, Monotonic(5_000_000), Monotonic(2_000_000));
        runs.observe(host(1), 2, Monotonic(0), Monotonic(9_000_000));
        let time_of = |millis, now| runs.latest_time_of(Stamp { clock, millis }, Monotonic(now));
        assert_eq!(time_of(4_000, 9_000_000), Some(Monotonic(1_010_000)));
        assert_eq!(time_of(6_000, 4_000_000), Some(Monotonic(4_000_000)));
        assert_eq!(time_of(6_000, 9_000_000), None);
        assert_eq!(runs.begun_before(host(1), Monotonic(8_000_000)), None);
        assert_eq!(
            runs.begun_before(host(1), Monotonic(9_000_000)),
            Some(Tag::of_number(2))
        );
    }
}
