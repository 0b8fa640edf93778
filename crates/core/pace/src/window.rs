//! The amount of work that a bulk transfer keeps in flight.
//!
//! The latency of a saturated server is proportional to the work in flight. A reply that took twice the target latency
//! therefore asks for half the window, and one that took half of it allows twice the window. Each change is relative to
//! the window under which the request was sent, so the many replies of one round change it only once.

use std::time::Duration;

/// The largest factor by which one round grows the window.
const GROWTH_MAX: f64 = 2.0;
/// The smallest fraction of the window that one round leaves.
const SHRINKAGE_MAX: f64 = 0.125;
/// The lowest target, as a multiple of the latency at the smallest window. It leaves the window room to grow.
const HEADROOM: f64 = 1.25;
/// The smallest window for pages, in bytes.
const PAGE_BYTES_MIN: u64 = 16 << 10;

/// The bounds of a window. The caller chooses the unit: requests, rows or bytes.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The smallest window. `max` takes precedence.
    pub min: u64,
    /// The first window.
    pub initial: u64,
    /// The largest window.
    pub max: u64,
    /// The latency that the window aims for.
    pub target: Duration,
    /// The target rises up to this if requests are slow even without a queue, as they are with a distant server.
    pub target_max: Duration,
    /// Whether the target stays above the latency at the smallest window, even beyond `target_max`. Set it if the smallest
    /// window cannot fill a link. Otherwise that latency is the time of the transfer, and a larger window gains nothing.
    pub follows_distance: bool,
    /// The time between two increases, once the window has had to shrink. The quick replies of one server would
    /// otherwise undo the reduction that a slow server has caused.
    pub growth_interval: Duration,
}

/// The timely replies since the last change of the window.
#[derive(Debug, Clone, Copy, Default)]
struct Round {
    /// Their amount, in windows.
    windows: f64,
    /// The time that they span. A whole window of replies spans its mean latency, so no clock is needed.
    seconds: f64,
    slowest: Duration,
}

/// A window that follows latency and timeouts. Keep a copy with each request, and pass it as `used` with the result.
#[derive(Debug, Clone, Copy)]
pub struct Window {
    limits: Limits,
    size: f64,
    /// The latency without a queue of this transfer's own requests.
    unloaded: Option<Duration>,
    /// The same, once the smallest window has measured it. `unloaded` begins with a reply that may have been queued.
    distance: Option<Duration>,
    has_shrunk: bool,
    round: Round,
}

impl Window {
    /// Returns the first window.
    pub fn new(limits: Limits) -> Self {
        let mut window = Self {
            limits,
            size: 0.0,
            unloaded: None,
            distance: None,
            has_shrunk: false,
            round: Round::default(),
        };
        window.resize(limits.initial as f64);
        window
    }

    /// Returns a window for the bytes of pages that have this timeout. It starts at `bytes_max`, and stays there
    /// unless pages take a large part of the timeout.
    pub fn for_pages(bytes_max: u64, timeout: Duration) -> Self {
        Self::new(Limits {
            min: PAGE_BYTES_MIN,
            initial: bytes_max,
            max: bytes_max,
            target: timeout / 3,
            target_max: timeout * 2 / 3,
            follows_distance: false,
            growth_interval: Duration::ZERO,
        })
    }

    /// Returns the amount that may be in flight.
    pub const fn size(&self) -> u64 {
        self.size as u64
    }

    /// Returns the bounds.
    pub const fn limits(&self) -> Limits {
        self.limits
    }

    /// Returns whether the window is too small to be halved.
    pub const fn is_smallest(&self) -> bool {
        self.size() < 2 * self.limits.min
    }

    /// Returns the copy to keep with a request that needs at most `amount`.
    #[must_use]
    pub const fn at_most(mut self, amount: u64) -> Self {
        self.size = self.size.min(amount as f64);
        self
    }

    /// Returns whether a request may be added. One that is larger than the window runs alone.
    pub const fn admits(&self, in_flight: u64, amount: u64) -> bool {
        in_flight == 0 || in_flight.saturating_add(amount) <= self.size()
    }

    /// Sets the size, within the bounds.
    pub const fn resize(&mut self, size: f64) {
        self.size = size.max(self.limits.min as f64).min(self.limits.max as f64);
    }

    /// Records a reply. Pass an `amount` of zero if the window was far from full, because such a reply does not show
    /// that a larger window would be served in time.
    pub fn on_reply(&mut self, used: &Self, amount: u64, took: Duration) {
        let unloaded = *self.unloaded.get_or_insert(took);
        // The smallest window causes no queue. Without this, it would never grow after the server became more distant.
        if used.is_smallest() {
            self.unloaded = Some(unloaded.max(took));
        }
        if self.limits.follows_distance {
            let is_unexplained =
                self.distance.is_none() && unloaded.mul_f64(HEADROOM) > self.limits.target_max;
            if used.is_smallest() {
                self.distance = self.distance.max(Some(took));
                // The first window had no queue either.
                if is_unexplained && took.mul_f64(HEADROOM) >= unloaded {
                    self.resize(self.limits.initial as f64);
                }
            } else if is_unexplained {
                // No round has been quick. Only the smallest window can tell distance from load.
                self.resize(0.0);
                self.has_shrunk = true;
                return;
            }
        }
        let target = self.target();
        if took > target {
            self.shrink(used, target.div_duration_f64(took));
        } else if amount > 0 {
            let windows = amount as f64 / used.size.max(1.0);
            self.round.windows += windows;
            self.round.seconds += windows.min(1.0) * took.as_secs_f64();
            self.round.slowest = self.round.slowest.max(took);
            self.grow_after_round(used);
        }
    }

    /// Records a request that timed out, or that the server rejected as overloaded.
    pub fn on_overload(&mut self, used: &Self) {
        self.shrink(used, 0.0);
    }

    fn target(&self) -> Duration {
        let distant = self.unloaded.unwrap_or_default() * 2;
        let floor = self.distance.unwrap_or_default().mul_f64(HEADROOM);
        distant
            .min(self.limits.target_max)
            .max(self.limits.target)
            .max(floor)
    }

    fn shrink(&mut self, used: &Self, factor: f64) {
        self.resize(self.size.min(used.size * factor.max(SHRINKAGE_MAX)));
        self.has_shrunk = true;
        self.round = Round::default();
    }

    fn grow_after_round(&mut self, used: &Self) {
        let is_early =
            self.has_shrunk && self.round.seconds < self.limits.growth_interval.as_secs_f64();
        if is_early || self.round.windows < 0.5 {
            return;
        }
        let slowest = std::mem::take(&mut self.round).slowest;
        self.unloaded = self.unloaded.map(|unloaded| unloaded.min(slowest));
        self.distance = self.distance.map(|distance| distance.min(slowest));
        let factor = self.target().div_duration_f64(slowest).min(GROWTH_MAX);
        self.resize(self.size.max(used.size * factor));
    }
}
