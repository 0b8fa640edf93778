//! Keeps the statistics of a recent period without a timer.

use quorate_types::Monotonic;

/// The current window of `SECS` seconds and the previous one.
#[derive(Debug, Clone, Default)]
pub(super) struct Windows<T, const SECS: u64> {
    /// The start of the current window.
    begun: Monotonic,
    current: T,
    /// `None` after a window without any activity, which would only dilute the rates.
    previous: Option<T>,
    is_used: bool,
}

impl<T: Default, const SECS: u64> Windows<T, SECS> {
    const MICROS: u64 = SECS * 1_000_000;

    fn advance(&mut self, now: Monotonic) {
        let passed = now.0.saturating_sub(self.begun.0) / Self::MICROS;
        if passed > 0 {
            let ended = std::mem::take(&mut self.current);
            self.previous = (std::mem::take(&mut self.is_used) && passed == 1).then_some(ended);
            self.begun.0 += passed * Self::MICROS;
        }
    }

    /// Returns the window to which an event at `now` belongs.
    pub(super) fn current(&mut self, now: Monotonic) -> &mut T {
        self.advance(now);
        if !self.is_used && self.previous.is_none() {
            self.begun = now;
        }
        self.is_used = true;
        &mut self.current
    }

    /// Returns the windows, and the seconds that they cover, but at least one.
    pub(super) fn recent(&mut self, now: Monotonic) -> (impl Iterator<Item = &T>, f64) {
        self.advance(now);
        let earlier = if self.previous.is_some() { SECS } else { 0 };
        let secs = now.since(self.begun).as_secs_f64() + earlier as f64;
        (self.previous.iter().chain([&self.current]), secs.max(1.0))
    }

    /// Returns the start of the current window, the previous window, and the current one.
    pub(super) fn split(&mut self, now: Monotonic) -> (Monotonic, Option<&T>, &T) {
        self.advance(now);
        (self.begun, self.previous.as_ref(), &self.current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_expire_after_two_windows_however_often_they_are_read() {
        let at = |secs: u64| Monotonic(secs * 1_000_000);
        let mut windows = Windows::<u32, 10>::default();
        *windows.current(at(103)) += 1;
        *windows.current(at(114)) += 2;
        for (now, expected) in [
            (115, (3, 12)),
            (122, (3, 19)),
            (123, (2, 10)),
            (133, (0, 1)),
        ] {
            let (counts, secs) = windows.recent(at(now));
            assert_eq!((counts.sum::<u32>(), secs as u64), expected, "at {now}");
        }
    }
}
