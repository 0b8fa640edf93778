//! Chooses the resolved times that `--resolved` reports.

use quorate_client::ChangePage;
use std::time::{Duration, SystemTime};

pub(super) struct ResolvedTimes {
    interval: Option<Duration>,
    last: Option<SystemTime>,
}

impl ResolvedTimes {
    pub(super) fn new(interval_secs: Option<u64>) -> Self {
        Self {
            interval: interval_secs.map(Duration::from_secs),
            last: None,
        }
    }

    /// Returns the page's resolved time if it must be reported.
    pub(super) fn due(&mut self, page: &ChangePage) -> Option<SystemTime> {
        let interval = self.interval?;
        let time = page.resolved?;
        if self.last.is_some_and(|last| time < last + interval) {
            return None;
        }
        self.last = Some(time);
        Some(time)
    }
}
