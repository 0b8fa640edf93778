//! The writer's source of time. Tests replace the system clock with one that they advance.

#[cfg(test)]
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// The monotonic system clock, or a manual clock in tests.
#[derive(Debug, Clone, Default)]
pub(super) struct Clock {
    #[cfg(test)]
    manual: Option<Arc<Mutex<Instant>>>,
}

impl Clock {
    #[cfg_attr(
        not(test),
        expect(clippy::unused_self, reason = "only a manual clock has state")
    )]
    pub(super) fn now(&self) -> Instant {
        #[cfg(test)]
        if let Some(now) = &self.manual {
            return *now.lock().unwrap();
        }
        Instant::now()
    }
}

#[cfg(test)]
impl Clock {
    /// Returns a clock that moves only when [`Clock::advance`] is called.
    pub(super) fn manual() -> Self {
        Self {
            manual: Some(Arc::new(Mutex::new(Instant::now()))),
        }
    }

    pub(super) fn advance(&self, by: std::time::Duration) {
        let now = self.manual.as_ref().expect("the clock is manual");
        *now.lock().unwrap() += by;
    }
}
