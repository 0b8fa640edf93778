//! An adaptive limit on concurrent requests that keeps the node busy and its queues short.
//!
//! The *floor* is the mean duration of requests in the smallest window. The window grows while requests take little
//! longer than that, because the node then has idle capacity. It shrinks when they take twice as long. A *probe*
//! periodically returns to the smallest window, since a floor that was measured with a queue would preserve that queue.

use quorate_types::Monotonic;
use std::time::Duration;

pub(super) const SIZE_MIN: u32 = 8;
const SIZE_MAX: u32 = 8_192;
/// A lower floor counts as this one. A smaller window would shorten no other request, because these then wait for their
/// thread's turn instead, and its requests would share fewer system calls.
const FLOOR_MIN: Duration = Duration::from_micros(750);
/// The least length of a period of measurement.
const PERIOD: Duration = Duration::from_millis(10);
/// The least time between probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The same in multiples of the floor, so that probes cost slow requests little throughput.
const PROBE_INTERVAL_FLOORS: u32 = 50;
/// The least time without progress after which the running requests count as stalled.
const STALL_TIME: Duration = Duration::from_millis(100);

/// The requests that have both started and ended since `began`.
#[derive(Debug, Default)]
struct Period {
    began: Monotonic,
    count: u32,
    total: Duration,
    was_full: bool,
}

#[derive(Debug)]
pub(super) struct Window {
    size: u32,
    /// Further places, which replace those of stalled requests.
    extra: u32,
    running: u32,
    floor: Option<Duration>,
    period: Period,
    last_probe: Monotonic,
    /// The size to return to, during a probe.
    size_before_probe: Option<u32>,
    last_progress: Monotonic,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            size: SIZE_MIN,
            extra: 0,
            running: 0,
            floor: None,
            period: Period::default(),
            last_probe: Monotonic(0),
            size_before_probe: None,
            last_progress: Monotonic(0),
        }
    }
}

impl Window {
    /// Forgets all measurements.
    pub(super) fn restart(&mut self, now: Monotonic) {
        *self = Self {
            running: self.running,
            last_probe: now,
            last_progress: now,
            ..Self::default()
        };
        self.period.began = now;
    }

    fn stall_time(&self) -> Duration {
        STALL_TIME.max(self.floor.unwrap_or_default() * 4)
    }

    /// Returns whether another request may start.
    pub(super) fn has_room(&mut self, now: Monotonic) -> bool {
        if self.running < self.size + self.extra {
            return true;
        }
        self.period.was_full = true;
        // Requests that wait for a silent replica use no capacity, and must not block the others until they time out.
        if now.since(self.last_progress) >= self.stall_time() {
            self.extra += SIZE_MIN;
            self.last_progress = now;
        }
        self.running < self.size + self.extra
    }

    pub(super) const fn start(&mut self, now: Monotonic) {
        self.running += 1;
        self.last_progress = now;
    }

    pub(super) fn finish(&mut self, started: Monotonic, now: Monotonic) {
        let duration = now.since(started);
        self.running -= 1;
        self.last_progress = now;
        if duration >= self.stall_time() || self.running == 0 {
            self.extra = 0;
        }
        // An earlier request ran in a window of another size.
        if started < self.period.began {
            return;
        }
        self.period.count += 1;
        self.period.total += duration;
        if self.period.count >= self.size && now.since(self.period.began) >= PERIOD {
            self.end_period(now);
        }
    }

    fn end_period(&mut self, now: Monotonic) {
        let next = Period {
            began: now,
            ..Period::default()
        };
        let ended = std::mem::replace(&mut self.period, next);
        let mean = ended.total / ended.count;
        let floor = match self.floor {
            None => mean,
            // The floor rises slowly, so that one slow sync of the commit log does not allow a long queue.
            Some(floor) if self.size == SIZE_MIN => mean.min(floor * 5 / 4),
            Some(floor) => mean.min(floor),
        };
        let floor = floor.max(FLOOR_MIN);
        self.floor = Some(floor);
        if self.size == SIZE_MIN {
            self.last_probe = now;
        }
        let size = if let Some(size) = self.size_before_probe.take() {
            size
        } else if now.since(self.last_probe) >= PROBE_INTERVAL.max(floor * PROBE_INTERVAL_FLOORS) {
            self.size_before_probe = Some(self.size);
            SIZE_MIN
        } else if mean > floor * 2 {
            self.size * 3 / 4
        } else if !ended.was_full || mean > floor * 3 / 2 {
            self.size
        } else if mean > floor * 9 / 8 {
            self.size + self.size / 8
        } else {
            self.size + self.size / 2
        };
        self.size = size.clamp(SIZE_MIN, SIZE_MAX);
    }
}
