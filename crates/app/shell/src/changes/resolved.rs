//! Chooses the resolved times that `--resolved` reports.

use super::ChangesArgs;
use quorate_client::ChangePage;
use std::time::{Duration, SystemTime};

pub(super) struct ResolvedTimes {
    interval: Option<Duration>,
    stops_at_end: bool,
    last: Option<SystemTime>,
}

impl ResolvedTimes {
    pub(super) fn new(args: &ChangesArgs) -> Self {
        Self {
            interval: args.resolved.map(Duration::from_secs),
            stops_at_end: args.stop_at_end,
            last: None,
        }
    }

    /// Returns the page's resolved time if it must be reported.
    pub(super) fn due(&mut self, page: &ChangePage) -> Option<SystemTime> {
        let mut interval = self.interval?;
        let time = page.resolved?;
        // The final time must not wait for an interval that will never pass.
        if self.stops_at_end && page.is_caught_up {
            interval = Duration::from_micros(1);
        }
        if self.last.is_some_and(|last| time < last + interval) {
            return None;
        }
        self.last = Some(time);
        Some(time)
    }
}
