//! Limits a queue by the time that its requests wait.
//!
//! A queue that serves `r` requests per second keeps them for `w` seconds if it holds `r × w` of them. [`WaitLimit`]
//! measures `r`, and refuses the requests beyond that length. The rate of a short queue says nothing about its capacity,
//! so there is no limit until the queue has backed up.
//!
//! ```text
//!   idle ── a slow success ──▶ watching ── the queue is long, and waits are long or growing ──▶ limiting
//!     ▲                           │ a fast success, or an empty queue                              │
//!     └───────────────────────────┴───────────────────────────────────── waits are short again ◀───┘
//! ```
//!
//! Only successes start the watch, and one fast success ends it. A stall, a replica that does not answer and a few slow
//! requests among fast ones therefore cause no limit. Nor does a slow or distant replica: only the time beyond that of
//! the fastest request is a sign of a queue.
//!
//! A long queue absorbs a burst, but does nothing for an overload that lasts: its requests only time out when the rate
//! dips. The limit therefore shrinks to a quarter while refusals continue.

use quorate_types::Monotonic;
use std::time::Duration;

/// The number of [`Bounds::wait`]s for which a limit outlasts the last sign of overload. Requests that have timed out
/// may have left work behind.
const HOLD_WAITS: u32 = 8;
/// The number of [`Bounds::wait`]s after which a limit that has not made requests faster is relaxed.
const UNMET_WAITS: u32 = 4;
/// The number of [`Bounds::wait`]s of refusals after which the queue begins to shrink. It then shrinks for as long.
const LASTING_WAITS: u32 = 2;
/// The number of [`Bounds::wait`]s after which a shrunken queue gets its full length again. A client with a fixed
/// number of requests in flight may fit into that, and would otherwise be refused forever.
const RETRY_WAITS: u32 = 32;
/// A shorter timeout counts as this one, so that no period is empty.
const TIMEOUT_MILLIS_MIN: u32 = 16;

/// Returns the wait after which work with this timeout is refused instead of started. The rest is for the work itself.
pub fn start_within(timeout: Duration) -> Duration {
    timeout / 4 * 3
}

/// The aims of a limit on waiting time. It is small, because every request holds two.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    timeout_millis: u32,
    wait_eighths: u8,
    len_min: u8,
}

impl Bounds {
    /// Returns the bounds for the requests of one connection.
    #[inline]
    pub fn of_connection(timeout: Duration) -> Self {
        let millis = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
        Self {
            timeout_millis: millis.max(TIMEOUT_MILLIS_MIN),
            wait_eighths: 4,
            len_min: 8,
        }
    }

    /// Returns the bounds for all requests of a node. They are wider, so that the connections that cause the load
    /// reach their own limits first.
    #[inline]
    pub fn of_node(timeout: Duration) -> Self {
        Self {
            wait_eighths: 5,
            len_min: 64,
            ..Self::of_connection(timeout)
        }
    }

    fn timeout(self) -> Duration {
        Duration::from_millis(self.timeout_millis.into())
    }

    /// Returns the time that requests take in a full queue.
    #[inline]
    fn wait(self) -> Duration {
        Duration::from_micros(u64::from(self.timeout_millis) * 125 * u64::from(self.wait_eighths))
    }

    /// Returns the number of requests that are always admitted.
    fn len_min(self) -> usize {
        self.len_min.into()
    }

    /// Returns the time from which a request is slow.
    #[inline]
    pub(crate) fn slow(self) -> Duration {
        self.wait() / 8
    }

    /// Returns the least length of a period. A flood must be recognized before it has filled the queue.
    fn period(self) -> Duration {
        self.wait() / 16
    }
}

/// The requests that ended in one period of measurement.
#[derive(Debug, Clone, Copy)]
struct Period {
    began: Monotonic,
    /// The time from which the period's least length is counted.
    counts_from: Monotonic,
    served: u32,
    fastest: Duration,
    slowest: Duration,
    len_max: usize,
    has_refused: bool,
    has_timed_out: bool,
}

impl Period {
    const fn new(began: Monotonic, has_refused: bool) -> Self {
        Self {
            began,
            counts_from: began,
            served: 0,
            fastest: Duration::MAX,
            slowest: Duration::ZERO,
            len_max: 0,
            has_refused,
            has_timed_out: false,
        }
    }

    fn rate(&self, now: Monotonic, bounds: Bounds) -> Rate {
        Rate {
            served: f64::from(self.served),
            seconds: now.since(self.began).max(bounds.period()).as_secs_f64(),
        }
    }
}

#[derive(Debug, Clone, Copy)]
struct Rate {
    served: f64,
    seconds: f64,
}

impl Rate {
    fn served_in(self, time: Duration) -> f64 {
        self.served / self.seconds * time.as_secs_f64()
    }

    /// Adds a later measurement. Earlier ones fade once they cover more than `memory`.
    fn followed_by(self, later: Self, memory: Duration) -> Self {
        let seconds = self.seconds + later.seconds;
        let kept = (memory.as_secs_f64() / seconds).min(1.0);
        Self {
            served: (self.served + later.served) * kept,
            seconds: seconds * kept,
        }
    }
}

/// The state of a limit that is not idle.
#[derive(Debug)]
struct Watch {
    period: Period,
    rate: Option<Rate>,
    /// The fastest success of the previous period, if the queue was long then.
    fastest_before: Option<Duration>,
    limits_until: Option<Monotonic>,
    last_ended: Monotonic,
    is_refusing: bool,
    /// The ends of the first and last periods of the present series of refusals.
    refusals: Option<(Monotonic, Monotonic)>,
    /// After a timeout, the length that fast successes have shown to be harmless. Requests that wait for a silent
    /// replica would otherwise take all places of the lowered limit.
    harmless_len: Option<usize>,
    /// The end of the last success that waited for a quarter of its timeout, unless a fast one has followed.
    last_queued: Option<Monotonic>,
    /// The time that a request takes without a queue, as far as it is known.
    floor: Duration,
    /// The last time at which nothing suggested that `floor` is too low.
    floor_confirmed: Monotonic,
}

impl Watch {
    /// Returns the time that requests take in a full queue. An aim below the floor could not be met, and would shrink
    /// the limit with every period.
    fn aim(&self, bounds: Bounds) -> Duration {
        let above_floor = (self.floor / 2 * 3).min((self.floor + bounds.timeout()) / 2);
        let wait = bounds.wait();
        let lasting = wait.saturating_mul(LASTING_WAITS);
        let refused_for = self.refusals.map(|(first, last)| last.since(first));
        let shrunk_for = refused_for.unwrap_or_default().saturating_sub(lasting);
        above_floor.max(wait.saturating_sub(shrunk_for.min(lasting) / LASTING_WAITS / 4 * 3))
    }

    /// Follows the series of refusals. A pause of one [`Bounds::wait`] ends it.
    fn note_refusals(&mut self, now: Monotonic, has_refused: bool, wait: Duration) {
        self.refusals.take_if(|(first, last)| {
            now.since(*last) >= wait || now.since(*first) >= wait.saturating_mul(RETRY_WAITS)
        });
        if has_refused {
            self.refusals = Some((self.refusals.map_or(now, |(first, _)| first), now));
        }
    }

    /// Returns whether a queue of this length admits no request. Once it refuses, it continues until an eighth of it is
    /// free, so that a caller can refuse a run of requests without looking at them.
    fn is_full(&self, len: usize, bounds: Bounds) -> bool {
        let Some(rate) = self.rate.filter(|_| self.limits_until.is_some()) else {
            return false;
        };
        let len_max = (rate.served_in(self.aim(bounds)) as usize).max(bounds.len_min());
        let margin = if self.is_refusing { len_max / 8 } else { 0 };
        len >= (len_max - margin).max(self.harmless_len.unwrap_or(0))
    }

    fn limit(&mut self, now: Monotonic, bounds: Bounds) {
        self.limits_until = Some(now.after(bounds.wait().saturating_mul(HOLD_WAITS)));
    }

    /// Starts the next period. Returns whether the watch continues.
    fn end_period(&mut self, now: Monotonic, bounds: Bounds) -> bool {
        let ended = std::mem::replace(&mut self.period, Period::new(now, self.is_refusing));
        let (latest, wait) = (ended.rate(now, bounds), bounds.wait());
        let Some(rate) = self.rate.filter(|_| self.limits_until.is_some()) else {
            let is_long = ended.len_max >= bounds.len_min()
                && ended.len_max as f64 > latest.served_in(wait / 4);
            let is_growing = self
                .fastest_before
                .is_some_and(|before| ended.fastest >= before + bounds.period() / 4);
            let has_waited = ended.slowest >= self.floor + bounds.slow().max(self.floor / 4);
            let mut rate = latest;
            if is_long && has_waited && (is_growing || ended.slowest >= wait / 4 * 3) {
                self.limit(now, bounds);
                // A single long period may be a stall, whose rate says nothing about the capacity.
                if let Some(before) = self.rate.filter(|_| self.fastest_before.is_none())
                    && before.served_in(wait) > latest.served_in(wait)
                {
                    rate = before;
                }
            }
            self.rate = Some(rate);
            self.floor_confirmed = now;
            self.fastest_before = is_long.then_some(ended.fastest);
            return true;
        };
        let aim = self.aim(bounds);
        if ended.fastest <= aim || ended.has_timed_out {
            self.floor_confirmed = now;
        } else if now.since(self.floor_confirmed) >= wait.saturating_mul(UNMET_WAITS) {
            self.floor = ended.fastest;
        }
        let full = aim.min(wait);
        let is_backed_up =
            ended.fastest >= self.floor.saturating_add(full / 16) && ended.slowest >= full / 2;
        if is_backed_up {
            self.limit(now, bounds);
        }
        if ended.has_timed_out {
            // Requests that have timed out have left the queue, but their work has not. A rate that fell only gradually
            // would keep admitting more than the server can do, so that all requests would time out.
            let is_lower = latest.served_in(wait) < rate.served_in(wait);
            self.rate = Some(if is_lower { latest } else { rate });
        } else if is_backed_up || latest.served_in(wait) > rate.served_in(wait) {
            // A low rate shows the capacity only if requests were waiting.
            self.rate = Some(rate.followed_by(latest, full.saturating_mul(2)));
        }
        self.note_refusals(now, ended.has_refused, wait);
        ended.slowest >= bounds.slow() || ended.has_refused || ended.has_timed_out
    }
}

/// Decides whether a queue admits a request. While it is idle, its caller may omit all calls except
/// [`Self::note_end`] for slow successes.
#[derive(Debug, Default)]
pub(crate) struct WaitLimit {
    /// The number of requests that have entered and not left.
    len: usize,
    watch: Option<Watch>,
}

impl WaitLimit {
    pub(crate) const fn is_idle(&self) -> bool {
        self.watch.is_none()
    }

    /// Returns whether the last request was refused, and the next one would be too.
    pub(crate) fn is_refusing(&self) -> bool {
        self.watch.as_ref().is_some_and(|watch| watch.is_refusing)
    }

    /// Returns whether the queue explains a timeout, because the requests that succeeded last had waited long too.
    pub(crate) fn explains_timeout(&self, now: Monotonic, bounds: Bounds) -> bool {
        let last_queued = self.watch.as_ref().and_then(|watch| watch.last_queued);
        last_queued.is_some_and(|ended| now.since(ended) <= bounds.timeout())
    }

    /// Returns whether a request is admitted. If so, it must [leave](Self::leave).
    pub(crate) fn enter(&mut self, now: Monotonic, bounds: Bounds) -> bool {
        self.expire(now);
        let is_empty = self.len == 0;
        self.watch
            .take_if(|watch| is_empty && now.since(watch.last_ended) >= bounds.wait());
        if let Some(watch) = &mut self.watch {
            watch.is_refusing = watch.is_full(self.len, bounds);
            if watch.is_refusing {
                watch.period.has_refused = true;
                return false;
            }
        }
        self.len += 1;
        true
    }

    /// Removes a request that has entered.
    pub(crate) fn leave(&mut self, bounds: Bounds) {
        self.len -= 1;
        let len = self.len;
        self.watch
            .take_if(|watch| len == 0 && watch.limits_until.is_none());
        if let Some(watch) = &mut self.watch {
            watch.is_refusing = watch.is_refusing && watch.is_full(len, bounds);
        }
    }

    /// Notes the end of a request, before it leaves.
    pub(crate) fn note_end(
        &mut self,
        now: Monotonic,
        took: Duration,
        has_succeeded: bool,
        bounds: Bounds,
    ) {
        self.expire(now);
        if took > bounds.timeout() {
            self.note_timeout(now, bounds);
        } else if has_succeeded {
            self.note_success(now, took, bounds);
        }
    }

    /// A queue can grow so quickly that its requests time out before two periods have ended.
    fn note_timeout(&mut self, now: Monotonic, bounds: Bounds) {
        let Some(watch) = &mut self.watch else {
            return;
        };
        watch.last_ended = now;
        if self.len >= bounds.len_min() {
            watch.rate = Some(watch.rate.unwrap_or(watch.period.rate(now, bounds)));
            watch.limit(now, bounds);
            // The floor may have included the wait in a queue.
            watch.floor = watch.floor / 8 * 7;
            watch.period.has_timed_out = true;
            watch.harmless_len.get_or_insert(0);
            if now.since(watch.period.began) >= bounds.period() {
                watch.end_period(now, bounds);
            }
        }
    }

    fn note_success(&mut self, now: Monotonic, took: Duration, bounds: Bounds) {
        let is_slow = took >= bounds.slow();
        let Some(watch) = &mut self.watch else {
            self.watch = is_slow.then_some(Watch {
                period: Period::new(now, false),
                rate: None,
                fastest_before: None,
                limits_until: None,
                last_ended: now,
                is_refusing: false,
                refusals: None,
                harmless_len: None,
                last_queued: None,
                floor: took,
                floor_confirmed: now,
            });
            return;
        };
        watch.last_ended = now;
        watch.floor = watch.floor.min(took);
        let is_fast = took < watch.floor.max(bounds.slow()) + bounds.period();
        let harmless = watch.harmless_len.filter(|_| is_fast);
        watch.harmless_len = harmless.map(|len| len.max(self.len).saturating_add(2));
        if is_fast {
            watch.last_queued = None;
        } else if took >= watch.floor + bounds.timeout() / 4 {
            watch.last_queued = Some(now);
        }
        let period = &mut watch.period;
        period.served = period.served.saturating_add(1);
        period.fastest = period.fastest.min(took);
        period.slowest = period.slowest.max(took);
        period.len_max = period.len_max.max(self.len);
        // A stall must be measured together with the requests that end after it.
        let may_end_stall = watch.limits_until.is_some() && period.served == 1;
        if may_end_stall {
            period.counts_from = now;
        }
        let is_due = now.since(period.counts_from) >= bounds.period();
        let continues =
            (is_slow || watch.limits_until.is_some()) && (!is_due || watch.end_period(now, bounds));
        if !continues {
            self.watch = None;
        }
    }

    fn expire(&mut self, now: Monotonic) {
        self.watch
            .take_if(|watch| watch.limits_until.is_some_and(|until| now >= until));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    const TIMEOUT_MS: u64 = 2_000;
    const RUN_MS: u64 = 20_000;

    /// A server that needs one millisecond for each request.
    #[derive(Clone, Copy)]
    struct Server {
        /// The number of requests that it may finish together, as a group commit does.
        group_max: usize,
        /// The time that a reply takes to arrive.
        delay_ms: u64,
        /// A further delay, by the time at which the reply is sent.
        added_ms: fn(u64) -> u64,
        is_stalled: fn(u64) -> bool,
    }

    const PLAIN: Server = Server {
        group_max: 1,
        delay_ms: 0,
        added_ms: |_| 0,
        is_stalled: |_| false,
    };

    #[derive(Debug, Default)]
    struct Totals {
        served: u64,
        late: u64,
        refused: u64,
    }

    /// Runs the server behind a limit. `arrivals` returns the number of new requests in each millisecond.
    fn simulate(server: Server, arrivals: impl Fn(u64) -> u64) -> Totals {
        let bounds = Bounds::of_connection(Duration::from_millis(TIMEOUT_MS));
        let (mut limit, mut totals) = (WaitLimit::default(), Totals::default());
        let mut waiting: VecDeque<(u64, bool)> = VecDeque::new();
        let mut replies: VecDeque<(u64, (u64, bool))> = VecDeque::new();
        let (mut group, mut done) = (0, 0);
        for ms in 0..RUN_MS {
            let now = Monotonic(ms * 1_000);
            for _ in 0..arrivals(ms) {
                let enters = !limit.is_idle();
                if enters && !limit.enter(now, bounds) {
                    totals.refused += 1;
                } else {
                    waiting.push_back((ms, enters));
                }
            }
            if !waiting.is_empty() && !(server.is_stalled)(ms) {
                if done == 0 {
                    group = server.group_max.min(waiting.len());
                }
                done = (done + 1) % group;
                if done == 0 {
                    let due = ms + server.delay_ms + (server.added_ms)(ms);
                    replies.extend(waiting.drain(..group).map(|request| (due, request)));
                }
            }
            while let Some(&(due, (arrived, has_entered))) = replies.front()
                && due <= ms
            {
                replies.pop_front();
                let took = ms - arrived;
                totals.served += u64::from(took <= TIMEOUT_MS);
                totals.late += u64::from(took > TIMEOUT_MS);
                limit.note_end(now, Duration::from_millis(took), true, bounds);
                if has_entered {
                    limit.leave(bounds);
                }
            }
        }
        totals
    }

    #[test]
    fn overload_keeps_the_goodput_and_causes_no_timeout() {
        for (times, group_max) in [(2, 1), (2, 400), (3, 1), (3, 100), (5, 1), (6, 1)] {
            let totals = simulate(Server { group_max, ..PLAIN }, |_| times);
            assert!(totals.served > RUN_MS * 95 / 100, "{times}: {totals:?}");
            assert_eq!(totals.late, 0, "{times}, {group_max}");
        }
    }

    #[test]
    fn only_growing_waits_explain_a_timeout() {
        let bounds = Bounds::of_connection(Duration::from_millis(TIMEOUT_MS));
        let explains = |took_ms: fn(u64) -> u64, timeout_at_ms: u64| {
            let mut limit = WaitLimit::default();
            for ms in 1..TIMEOUT_MS {
                let took = Duration::from_millis(took_ms(ms));
                limit.note_end(Monotonic(ms * 1_000), took, true, bounds);
            }
            limit.explains_timeout(Monotonic(timeout_at_ms * 1_000), bounds)
        };
        assert!(explains(|ms| ms, TIMEOUT_MS), "a burst");
        assert!(!explains(|ms| ms, 3 * TIMEOUT_MS), "an earlier burst");
        assert!(!explains(|_| 1, TIMEOUT_MS), "a silent replica");
        assert!(!explains(|_| 1_900, TIMEOUT_MS), "a distant replica");
        assert!(!explains(|ms| ms % 1_990, TIMEOUT_MS), "a past stall");
    }

    #[test]
    fn a_queue_that_has_outgrown_the_timeout_recovers() {
        let group_max = usize::MAX;
        let totals = simulate(Server { group_max, ..PLAIN }, |_| 3);
        assert!(totals.served > RUN_MS * 80 / 100, "{totals:?}");
        let totals = simulate(PLAIN, |ms| if ms == 0 { 5_003 } else { 3 });
        assert!(totals.late < 5_000, "{totals:?}");
    }

    /// Offers three requests per millisecond to a server whose requests fail at the timeout, but still do their work.
    /// `cost_ms` is the duration of the work that starts at a given time. Returns the totals from `counted_from` on.
    fn flood(cost_ms: fn(u64) -> u64, counted_from: u64) -> Totals {
        let bounds = Bounds::of_connection(Duration::from_millis(TIMEOUT_MS));
        let (mut limit, mut totals) = (WaitLimit::default(), Totals::default());
        let mut waiting: VecDeque<(u64, bool)> = VecDeque::new();
        let (mut abandoned, mut busy_until) = (0, 0);
        for ms in 0..RUN_MS {
            let now = Monotonic(ms * 1_000);
            if ms == counted_from {
                totals = Totals::default();
            }
            for _ in 0..3 {
                let enters = !limit.is_idle();
                if enters && !limit.enter(now, bounds) {
                    totals.refused += 1;
                } else {
                    waiting.push_back((ms, enters));
                }
            }
            let mut ended = Vec::new();
            while let Some(late) = waiting.pop_front_if(|(arrived, _)| ms - *arrived > TIMEOUT_MS) {
                abandoned += 1;
                totals.late += 1;
                ended.push((late, false));
            }
            if ms >= busy_until {
                busy_until = ms + cost_ms(ms);
                if abandoned > 0 {
                    abandoned -= 1;
                } else if let Some(request) = waiting.pop_front() {
                    totals.served += 1;
                    ended.push((request, true));
                }
            }
            for ((arrived, has_entered), has_succeeded) in ended {
                let took = Duration::from_millis(ms - arrived);
                limit.note_end(now, took, has_succeeded, bounds);
                if has_entered {
                    limit.leave(bounds);
                }
            }
        }
        totals
    }

    #[test]
    fn lasting_overload_survives_a_fall_of_the_capacity_to_a_fifth() {
        let totals = flood(|ms| if ms < 8_000 { 1 } else { 5 }, 0);
        assert_eq!(totals.late, 0);
        assert!(totals.served > 10_000, "{totals:?}");
    }

    #[test]
    fn abandoned_work_does_not_keep_requests_timing_out() {
        let totals = flood(|ms| if ms < 2_000 { 1 } else { 5 }, 12_000);
        assert_eq!(totals.late, 0);
        assert!(totals.served > 8_000 / 5 * 9 / 10, "{totals:?}");
    }

    #[test]
    fn client_that_fits_into_the_full_queue_is_not_refused_forever() {
        let bounds = Bounds::of_connection(Duration::from_millis(TIMEOUT_MS));
        let mut limit = WaitLimit::default();
        let mut waiting: VecDeque<(u64, bool)> = VecDeque::new();
        let mut last_refusal = 0;
        for ms in 0..60_000 {
            let now = Monotonic(ms * 1_000);
            let in_flight = if ms < 8_000 { 1_800 } else { 600 };
            while waiting.len() < in_flight {
                let enters = !limit.is_idle();
                if enters && !limit.enter(now, bounds) {
                    last_refusal = ms;
                    break;
                }
                waiting.push_back((ms, enters));
            }
            let (arrived, has_entered) = waiting.pop_front().unwrap();
            limit.note_end(now, Duration::from_millis(ms - arrived), true, bounds);
            if has_entered {
                limit.leave(bounds);
            }
        }
        assert!((8_000..40_000).contains(&last_refusal), "{last_refusal}");
    }

    #[test]
    fn stalls_at_half_load_cause_no_refusal() {
        let stalls: [fn(u64) -> bool; 2] = [
            |ms| (1_000..1_300).contains(&(ms % 5_000)),
            |ms| (1_000..2_900).contains(&(ms % 5_000)),
        ];
        for is_stalled in stalls {
            for group_max in [1, 100, usize::MAX] {
                let server = Server {
                    group_max,
                    is_stalled,
                    ..PLAIN
                };
                let totals = simulate(server, |ms| u64::from(ms.is_multiple_of(2)));
                assert_eq!(totals.refused, 0, "{group_max}");
            }
        }
    }

    #[test]
    fn bursts_that_fit_into_the_timeout_are_served() {
        let totals = simulate(PLAIN, |ms| 1_500 * u64::from(ms.is_multiple_of(4_000)));
        assert_eq!((totals.served, totals.refused), (7_500, 0));
    }

    #[test]
    fn distant_replicas_are_not_mistaken_for_a_queue() {
        for delay_ms in [150, 400] {
            let totals = simulate(Server { delay_ms, ..PLAIN }, |ms| {
                100 * u64::from(ms.is_multiple_of(1_500)) + u64::from(ms.is_multiple_of(50))
            });
            assert_eq!(totals.refused, 0, "{delay_ms}");
        }
    }

    fn light_load(ms: u64) -> u64 {
        u64::from(ms.is_multiple_of(10))
    }

    #[test]
    fn replica_that_is_slower_than_the_aim_causes_no_refusal() {
        for delay_ms in [800, 1_200, 1_700] {
            let totals = simulate(Server { delay_ms, ..PLAIN }, light_load);
            assert_eq!(totals.refused, 0, "{delay_ms}");
        }
    }

    #[test]
    fn stall_of_a_distant_replica_causes_no_refusal() {
        // The delay determines where in a period the stall begins.
        for delay_ms in (130..=180).step_by(5) {
            let server = Server {
                delay_ms,
                is_stalled: |ms| (1_000..1_800).contains(&(ms % 5_000)),
                ..PLAIN
            };
            assert_eq!(simulate(server, light_load).refused, 0, "{delay_ms}");
        }
    }

    #[test]
    fn limit_that_does_not_make_requests_faster_is_relaxed() {
        let server = Server {
            delay_ms: 150,
            added_ms: |ms| if ms < 3_000 { 0 } else { 1_050 },
            ..PLAIN
        };
        let totals = simulate(server, light_load);
        assert!(totals.refused < 300, "{totals:?}");
    }

    #[test]
    fn requests_for_a_silent_replica_do_not_lock_out_the_others() {
        let bounds = Bounds::of_connection(Duration::from_millis(TIMEOUT_MS));
        let mut limit = WaitLimit::default();
        // The end, the arrival and whether the request has entered.
        let mut running: Vec<(u64, u64, bool)> = Vec::new();
        let mut refused_late = 0;
        for ms in 0..RUN_MS {
            let now = Monotonic(ms * 1_000);
            let enters = !limit.is_idle();
            if enters && !limit.enter(now, bounds) {
                refused_late += u64::from(ms >= 8_000);
            } else if ms.is_multiple_of(3) {
                running.push((ms + TIMEOUT_MS + 1, ms, enters));
            } else {
                // Another replica stalls, and then needs a while to catch up.
                let end = if (3_000..3_900).contains(&ms) {
                    3_500 + (ms - 3_000) / 2
                } else {
                    0
                };
                running.push((end.max(ms + 2), ms, enters));
            }
            for (_, arrived, has_entered) in running.extract_if(.., |(end, ..)| *end <= ms) {
                let took = ms - arrived;
                limit.note_end(now, Duration::from_millis(took), took <= TIMEOUT_MS, bounds);
                if has_entered {
                    limit.leave(bounds);
                }
            }
        }
        assert_eq!(refused_late, 0);
    }

    #[test]
    fn timeouts_alone_start_no_watch() {
        let bounds = Bounds::of_connection(Duration::from_secs(2));
        let mut limit = WaitLimit::default();
        for second in 0..10 {
            let (now, took) = (Monotonic(second * 1_000_000), Duration::from_secs(3));
            limit.note_end(now, took, false, bounds);
            assert!(limit.is_idle());
        }
    }
}
