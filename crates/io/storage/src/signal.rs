//! How threads that work now and then are woken and stopped. Decides nothing.

use std::sync::Condvar;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::PoisonError;
use std::time::Duration;

/// Wakes and stops a thread.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    wanted: Mutex<Wanted>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Wanted {
    work: bool,
    stop: bool,
}

impl Signal {
    /// Asks it to look for work.
    pub(crate) fn request(&self) {
        self.lock().work = true;
        self.changed.notify_one();
    }

    pub(crate) fn stop(&self) {
        self.lock().stop = true;
        self.changed.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, Wanted> {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a request or the time; whether to go on.
    pub(crate) fn wait(&self, period: Duration) -> bool {
        let wanted = self.lock();
        let idle = |wanted: &mut Wanted| !wanted.work && !wanted.stop;
        let mut wanted = self
            .changed
            .wait_timeout_while(wanted, period, idle)
            .unwrap_or_else(PoisonError::into_inner)
            .0;
        wanted.work = false;
        !wanted.stop
    }
}
