//! A timer that is cheap to start and to cancel.
//!
//! All such timers of a thread share one tokio timer, which is set for the earliest of them. It is not moved when that
//! one is cancelled, so a busy thread seldom touches it.

use futures_util::FutureExt;
use quorate_internode::thread_number;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

thread_local! {
    static TIMERS: RefCell<Timers> = RefCell::default();
}

/// A deadline, and a number that is unique on its thread.
type Key = (Instant, u64);

#[derive(Default)]
struct Timers {
    waiting: BTreeMap<Key, Waker>,
    started_count: u64,
    alarm: Option<Pin<Box<Sleep>>>,
    /// The waker of the task that runs [`Self::fire`], once it has run.
    driver: Option<Waker>,
}

impl Timers {
    fn add(&mut self, deadline: Instant, waker: &Waker) -> Key {
        if self.started_count == 0 {
            tokio::spawn(poll_fn(|context| {
                TIMERS
                    .with_borrow_mut(|timers| timers.fire(context.waker()))
                    .into_values()
                    .for_each(Waker::wake);
                Poll::<()>::Pending
            }));
        }
        self.started_count += 1;
        self.waiting
            .insert((deadline, self.started_count), waker.clone());
        if self
            .alarm
            .as_ref()
            .is_none_or(|alarm| deadline < alarm.deadline())
        {
            self.set_alarm(deadline);
        }
        (deadline, self.started_count)
    }

    fn remove(&mut self, key: Key) -> Option<Waker> {
        let waker = self.waiting.remove(&key);
        if self.waiting.is_empty() {
            // It would wake an idle thread for nothing.
            self.alarm = None;
        }
        waker
    }

    /// Removes and returns the timers that have expired.
    fn fire(&mut self, driver: &Waker) -> BTreeMap<Key, Waker> {
        (self.driver, self.alarm) = (Some(driver.clone()), None);
        let later = self.waiting.split_off(&(Instant::now(), u64::MAX));
        if let Some(((deadline, _), _)) = later.first_key_value() {
            self.set_alarm(*deadline);
        }
        std::mem::replace(&mut self.waiting, later)
    }

    fn set_alarm(&mut self, deadline: Instant) {
        if let Some(driver) = &self.driver {
            let alarm = self.alarm.insert(Box::pin(sleep_until(deadline)));
            if alarm
                .poll_unpin(&mut Context::from_waker(driver))
                .is_ready()
            {
                driver.wake_by_ref();
            }
        }
    }
}

/// Completes after a duration. It must be polled in a single-threaded runtime that lasts as long as its thread.
pub(crate) struct RequestTimer {
    deadline: Instant,
    /// The thread that polled the timer last, and its key there.
    registered: Option<(usize, Key)>,
}

impl RequestTimer {
    pub(crate) fn after(duration: Duration) -> Self {
        let deadline = Instant::now() + duration.min(Duration::from_hours(24 * 365));
        Self {
            deadline,
            registered: None,
        }
    }

    fn cancel(&mut self) {
        // An entry on another thread stays there until it expires.
        if let Some((thread, key)) = self.registered.take()
            && thread == thread_number()
        {
            drop(TIMERS.try_with(|timers| timers.borrow_mut().remove(key)));
        }
    }
}

impl Future for RequestTimer {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.registered.is_some() && Instant::now() >= self.deadline {
            return Poll::Ready(());
        }
        let key = TIMERS.with_borrow_mut(|timers| timers.add(self.deadline, context.waker()));
        self.cancel();
        self.registered = Some((thread_number(), key));
        Poll::Pending
    }
}

impl Drop for RequestTimer {
    fn drop(&mut self) {
        self.cancel();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn timers_fire_on_time_beside_cancelled_ones() {
        for _ in 0..2 {
            let started = Instant::now();
            let timer = |millis| RequestTimer::after(Duration::from_millis(millis));
            let mut cancelled = timer(5);
            assert!((&mut cancelled).now_or_never().is_none());
            let tasks = [900, 20, 0, 20, 3].map(|millis| {
                (
                    millis,
                    tokio::spawn(timer(millis).map(move |()| started.elapsed())),
                )
            });
            tokio::task::yield_now().await;
            drop(cancelled);
            for (millis, task) in tasks {
                assert_eq!(task.await.unwrap(), Duration::from_millis(millis));
            }
            assert!(timer(10).now_or_never().is_none());
            assert!(
                TIMERS.with_borrow(|timers| timers.waiting.is_empty() && timers.alarm.is_none())
            );
        }
    }
}
