//! Decides whether a connection's worker is saturated, from the CPU time of its thread.
//!
//! A request that changes threads costs more CPU time. Offloading therefore pays only while the worker is what limits
//! its clients, and not while it waits for them or for the disk.

use nix::time::ClockId;
use std::time::{Duration, Instant};

/// The shortest period over which the load is measured. It covers several bursts, and the pauses between them.
const WINDOW: Duration = Duration::from_millis(20);
/// The load at which a worker becomes saturated.
const SATURATED_FROM: f64 = 0.9;
/// The load down to which a worker stays saturated.
const SATURATED_UNTIL: f64 = 0.75;

/// The load of a worker, as one of its connections has measured it.
#[derive(Debug, Default)]
pub(super) struct WorkerLoad {
    /// The start of the current window, and the thread's CPU time then.
    window: Option<(Instant, Duration)>,
    /// The time that the requests offloaded in this window would have taken here.
    offloaded: Duration,
    is_saturated: bool,
}

/// Returns the CPU time that this thread has used. It takes a system call.
pub(super) fn thread_time() -> Duration {
    let time = ClockId::CLOCK_THREAD_CPUTIME_ID.now();
    time.map_or(Duration::ZERO, Duration::from)
}

impl WorkerLoad {
    /// Returns a load that stays the same for an hour.
    #[cfg(test)]
    pub(super) fn fixed(is_saturated: bool) -> Self {
        Self {
            window: Some((Instant::now() + Duration::from_hours(1), Duration::ZERO)),
            offloaded: Duration::ZERO,
            is_saturated,
        }
    }

    /// Returns whether the worker was saturated in the last complete window. Calls `cpu_time` once for each window.
    pub(super) fn is_saturated(
        &mut self,
        now: Instant,
        cpu_time: impl FnOnce() -> Duration,
    ) -> bool {
        let Some((begun, cpu_before)) = self.window else {
            self.window = Some((now, cpu_time()));
            return false;
        };
        let elapsed = now.saturating_duration_since(begun);
        if elapsed >= WINDOW {
            let (cpu, offloaded) = (cpu_time(), std::mem::take(&mut self.offloaded));
            // The load that the worker would have had alone, so that offloading neither ends nor sustains itself.
            let busy = cpu.saturating_sub(cpu_before) + offloaded;
            let load = busy.div_duration_f64(elapsed + offloaded);
            let threshold = if self.is_saturated {
                SATURATED_UNTIL
            } else {
                SATURATED_FROM
            };
            self.is_saturated = load >= threshold;
            self.window = Some((now, cpu));
        }
        self.is_saturated
    }

    /// Notes that other workers were given requests that would have taken this long here.
    pub(super) fn note_offloaded(&mut self, time: Duration) {
        self.offloaded += time;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the verdict after each window. A window has its length, the CPU time used and the time offloaded, in
    /// milliseconds.
    fn verdicts(windows: &[[u64; 3]]) -> Vec<bool> {
        let (mut load, mut now, mut cpu) = (WorkerLoad::default(), Instant::now(), Duration::ZERO);
        assert!(!load.is_saturated(now, || cpu));
        let verdict = |window: &[u64; 3]| {
            let [length, used, offloaded] = window.map(Duration::from_millis);
            now += length;
            cpu += used;
            load.note_offloaded(offloaded);
            load.is_saturated(now, || cpu)
        };
        windows.iter().map(verdict).collect()
    }

    #[test]
    fn worker_that_waits_for_its_client_is_not_saturated() {
        let windows = [[100, 70, 0], [100, 85, 0], [5, 5, 0], [5_000, 100, 0]];
        assert_eq!(verdicts(&windows), [false; 4]);
    }

    #[test]
    fn worker_stays_saturated_while_others_take_its_excess() {
        // The load needs one core, then 1.2 cores, then four.
        let windows = [[100, 100, 0], [100, 70, 55], [100, 60, 340], [100, 20, 20]];
        assert_eq!(verdicts(&windows), [true, true, true, false]);
    }

    #[test]
    fn offloading_ends_after_a_peak() {
        // The client pauses for 40 ms after 60 ms of work, of which the worker now does half.
        assert_eq!(verdicts(&[[100, 100, 0], [70, 30, 30]]), [true, false]);
    }

    #[test]
    fn thread_time_grows_with_work() {
        let before = thread_time();
        assert!((0..10_000_000).any(|_| thread_time() > before));
    }
}
