//! The adaptive group commit delay, which lets writes share a sync that would otherwise each need
//! their own.
//!
//! For clients that write at their own pace, a delay saves syncs and costs a little latency. For
//! clients that wait for each reply before the next write, it only lowers throughput. So the delay
//! is tried periodically, and kept while throughput stays at four fifths or more of its previous
//! level. It also ends when batches contain only single items, or when writes pause.
//!
//! ```text
//!   resting ──▶ measuring ──▶ trying ──as much as before──▶ waiting ──┐
//!      ▲            ▲            └──less, or no batching──┐            │
//!      └────────────┼─────────────────────────────────────┘            │
//!                   └───────────────────after a while─────────────────┘
//! ```

use std::time::{Duration, Instant};

/// Minimum time between the starts of two commits while the delay applies.
pub(super) const DELAY: Duration = Duration::from_millis(2);
/// Duration of each throughput measurement, with and without the delay.
const TRIAL: Duration = Duration::from_millis(100);
/// Time for which a successful delay is kept before it is measured again.
const HOLD: Duration = Duration::from_secs(2);
/// Initial time between trials. It doubles after each failed trial.
const REST: Duration = Duration::from_secs(1);
const REST_MAX: Duration = Duration::from_mins(1);
/// Number of consecutive single-item batches after which the delay is abandoned.
const SINGLE_ITEM_BATCHES_MAX: u32 = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Resting,
    Measuring,
    Trying,
    Waiting,
}

#[derive(Debug)]
pub(super) struct GroupCommitDelay {
    phase: Phase,
    /// The start of the current phase. `items` counts the items since then.
    since: Option<Instant>,
    items: usize,
    /// The start of the last commit.
    last: Option<Instant>,
    /// Number of consecutive single-item batches.
    single_item_batches: u32,
    /// Items per second without the delay.
    baseline_rate: f64,
    rest: Duration,
}

impl GroupCommitDelay {
    pub(super) const fn new() -> Self {
        Self {
            phase: Phase::Resting,
            since: None,
            items: 0,
            last: None,
            single_item_batches: 0,
            baseline_rate: 0.0,
            rest: REST,
        }
    }

    /// Records a commit of at least one item. Returns how long after its start the next commit may
    /// begin.
    pub(super) fn note(&mut self, begun: Instant, items: usize) -> Duration {
        let pause = self.last.map_or(Duration::ZERO, |last| begun - last);
        self.last = Some(begun);
        self.single_item_batches = if items == 1 {
            self.single_item_batches + 1
        } else {
            0
        };
        let since = *self.since.get_or_insert(begun);
        let lasted = begun - since;
        let rate = self.items as f64 / lasted.as_secs_f64();
        self.items += items;
        let waits = matches!(self.phase, Phase::Trying | Phase::Waiting);
        if pause > TRIAL / 2 {
            // After a pause, earlier measurements no longer apply.
            self.enter(Phase::Resting, begun);
        } else if waits && self.single_item_batches >= SINGLE_ITEM_BATCHES_MAX {
            self.fail(begun);
        } else {
            match self.phase {
                Phase::Resting if lasted >= self.rest => self.enter(Phase::Measuring, begun),
                Phase::Measuring if lasted >= TRIAL => {
                    self.baseline_rate = rate;
                    self.enter(Phase::Trying, begun);
                }
                Phase::Trying if lasted >= TRIAL && rate < self.baseline_rate * 0.8 => {
                    self.fail(begun);
                }
                Phase::Trying if lasted >= TRIAL => {
                    self.rest = REST;
                    self.enter(Phase::Waiting, begun);
                }
                Phase::Waiting if lasted >= HOLD => self.enter(Phase::Measuring, begun),
                _ => {}
            }
        }
        match self.phase {
            Phase::Resting | Phase::Measuring => Duration::ZERO,
            Phase::Trying | Phase::Waiting => DELAY,
        }
    }

    const fn enter(&mut self, phase: Phase, now: Instant) {
        self.phase = phase;
        self.since = Some(now);
        self.items = 0;
        self.single_item_batches = 0;
    }

    fn fail(&mut self, now: Instant) {
        self.rest = (self.rest * 2).min(REST_MAX);
        self.enter(Phase::Resting, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const SYNC: Duration = Duration::from_micros(150);
    /// Time from a reply to the client's next write.
    const CLIENT: Duration = Duration::from_micros(150);
    const MINUTE: Duration = Duration::from_mins(1);

    #[derive(Debug, Default)]
    struct Seen {
        items: usize,
        batches: usize,
        /// Items that waited for more than a millisecond.
        slow: usize,
    }

    /// Simulates a minute of writes. `arrivals` are open-loop, and `clients` each wait for their
    /// replies.
    fn simulate(arrivals: impl Iterator<Item = Duration>, clients: u64, waits: bool) -> Seen {
        let begun = Instant::now();
        let mut delay = GroupCommitDelay::new();
        let mut coming: BTreeSet<(Duration, Option<u64>, u64)> = BTreeSet::new();
        let arrivals = arrivals.take_while(|at| *at < MINUTE);
        coming.extend(arrivals.zip(0..).map(|(at, number)| (at, None, number)));
        coming.extend((0..clients).map(|client| (CLIENT, Some(client), 0)));
        let (mut free, mut may_begin) = (Duration::ZERO, Duration::ZERO);
        let mut seen = Seen::default();
        while let Some((first, ..)) = coming.first().copied()
            && first < MINUTE
        {
            let at = first.max(free).max(may_begin);
            let later = coming.split_off(&(at + Duration::from_nanos(1), None, 0));
            let taken = std::mem::replace(&mut coming, later);
            let wait = delay.note(begun + at, taken.len());
            may_begin = if waits { at + wait } else { at };
            free = at + SYNC;
            seen.batches += 1;
            for (came, client, _) in taken {
                seen.items += 1;
                seen.slow += usize::from(free > came + Duration::from_millis(1));
                if client.is_some() {
                    coming.insert((free + CLIENT, client, 0));
                }
            }
        }
        seen
    }

    #[test]
    fn open_loop_writes_share_syncs() {
        let steady = (1..).map(|number| Duration::from_micros(667) * number);
        let seen = simulate(steady, 0, true);
        assert!(seen.items > 5 * seen.batches / 2, "{seen:?}");
        // Poisson arrivals, from a simple linear congruential generator.
        let mut random = 1_u32;
        let unsteady = std::iter::repeat_with(move || {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let share = f64::from(random >> 8) / f64::from(1 << 24);
            Duration::from_secs_f64(-(1.0 - share).ln() / 1_500.0)
        });
        let unsteady = unsteady.scan(Duration::ZERO, |at, pause| {
            *at += pause;
            Some(*at)
        });
        let seen = simulate(unsteady, 0, true);
        assert!(seen.items > 2 * seen.batches, "{seen:?}");
    }

    #[test]
    fn closed_loop_clients_are_not_delayed() {
        for clients in [1, 2, 3, 5, 8] {
            let (seen, before) = (
                simulate(std::iter::empty(), clients, true),
                simulate(std::iter::empty(), clients, false),
            );
            assert!(
                seen.items > before.items / 100 * 97,
                "{clients}: {seen:?}, {before:?}"
            );
            assert!(seen.slow < seen.items / 200, "{clients}: {seen:?}");
        }
    }

    #[test]
    fn a_lone_client_after_many_is_not_kept_waiting() {
        let steady = (1..30_000).map(|number| Duration::from_micros(667) * number);
        let after = Duration::from_secs(21);
        let single_item_batches =
            (0..3_000).map(move |number| after + Duration::from_millis(10) * number);
        let seen = simulate(steady.chain(single_item_batches), 0, true);
        let before = simulate((1..30_000).map(|n| Duration::from_micros(667) * n), 0, true);
        assert!(
            seen.slow - before.slow <= 2 * SINGLE_ITEM_BATCHES_MAX as usize,
            "{seen:?}, {before:?}"
        );
    }
}
