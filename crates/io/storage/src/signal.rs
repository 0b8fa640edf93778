//! A signal for waking and stopping periodic background threads.

use quorate_types::sync::{IgnorePoison, lock};
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Duration;

/// Wakes and stops a thread.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    flags: Mutex<Flags>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Flags {
    work: bool,
    stop: bool,
}

impl Signal {
    /// Wakes the thread to check for work.
    pub(crate) fn request(&self) {
        if !std::mem::replace(&mut self.lock().work, true) {
            self.changed.notify_all();
        }
    }

    pub(crate) fn stop(&self) {
        self.lock().stop = true;
        self.changed.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, Flags> {
        lock(&self.flags)
    }

    /// Waits until `period` has passed, regardless of requests. Returns `false` if the thread must stop.
    pub(crate) fn pause(&self, period: Duration) -> bool {
        let waited = self
            .changed
            .wait_timeout_while(self.lock(), period, |flags| !flags.stop);
        !waited.ignore_poison().0.stop
    }

    /// Waits for a request or until `period` has passed. Returns `false` if the thread must stop.
    pub(crate) fn wait(&self, period: Duration) -> bool {
        let flags = self.lock();
        let idle = |flags: &mut Flags| !flags.work && !flags.stop;
        let mut flags = self
            .changed
            .wait_timeout_while(flags, period, idle)
            .ignore_poison()
            .0;
        flags.work = false;
        !flags.stop
    }
}
