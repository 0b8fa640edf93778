//! Makes the requests of a bulk client wait for room in a [`Window`], in the order of their arrival. Retries go first.
//!
//! Each attempt takes a [`Permit`] and reports its [`Outcome`]. The time in the queue does not count toward a request's
//! timeout. If the server hangs, the window shrinks to one request, and the others would each wait for their own
//! timeout in turn. They fail with [`Stalled`] instead.

pub use quorate_pace::Limits;
use quorate_pace::Window;
use quorate_types::sync::lock;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The result of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The server has processed the request.
    Replied,
    /// The request timed out, or the server asked for less load.
    Overloaded,
    /// The request failed for a temporary reason that says nothing about the load.
    Failed,
}

/// A request was not sent, because all requests have been failing for the limiter's time limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("no request has succeeded for {} seconds", .0.as_secs())]
pub struct Stalled(Duration);

/// The queue and the window of the requests to one server or cluster.
#[derive(Debug)]
pub struct Limiter {
    state: Mutex<State>,
    /// Held by the earliest request that waits for its first attempt.
    entrance: tokio::sync::Mutex<()>,
    /// Held by the request that is sent next. The lock is fair, so small requests cannot starve a large one.
    head: tokio::sync::Mutex<()>,
    released: Notify,
    stall_limit: Duration,
}

#[derive(Debug)]
struct State {
    window: Window,
    in_flight: u64,
    /// The failures since the last reply.
    outage: Option<Outage>,
}

#[derive(Debug, Clone, Copy)]
struct Outage {
    first_failure: Instant,
    last_failure: Instant,
}

/// The room for one attempt. Dropping it frees the room without changing the window.
#[derive(Debug)]
pub struct Permit<'a> {
    limiter: &'a Limiter,
    used: Window,
    amount: u64,
    sent_at: Instant,
}

impl Limiter {
    /// Creates a limiter whose queued requests give up after `stall_limit` with only failures.
    pub fn new(limits: Limits, stall_limit: Duration) -> Self {
        Self {
            state: Mutex::new(State {
                window: Window::new(limits),
                in_flight: 0,
                outage: None,
            }),
            entrance: tokio::sync::Mutex::new(()),
            head: tokio::sync::Mutex::new(()),
            released: Notify::new(),
            stall_limit,
        }
    }

    /// Returns the size of the window. A request that can be divided should be no larger.
    pub fn size(&self) -> u64 {
        lock(&self.state).window.size()
    }

    /// Returns the amount of all permits.
    pub fn in_flight(&self) -> u64 {
        lock(&self.state).in_flight
    }

    /// Returns an error if all attempts have been failing for the time limit, whether or not the window has room.
    pub fn check_progress(&self) -> Result<(), Stalled> {
        let outage = lock(&self.state).outage;
        match outage.map(|outage| outage.last_failure.duration_since(outage.first_failure)) {
            Some(time) if time >= self.stall_limit => Err(Stalled(time)),
            _ => Ok(()),
        }
    }

    /// Waits for room. `started_at` is the time before the request's first attempt.
    pub async fn acquire(&self, amount: u64, started_at: Instant) -> Result<Permit<'_>, Stalled> {
        let _entrance = self.entrance.lock().await;
        self.acquire_for_retry(amount, started_at).await
    }

    /// Waits for room behind earlier retries and at most one other request. The idempotency key of a retry could expire
    /// in the whole queue.
    pub async fn acquire_for_retry(
        &self,
        amount: u64,
        started_at: Instant,
    ) -> Result<Permit<'_>, Stalled> {
        let _head = self.head.lock().await;
        loop {
            if let Some(permit) = self.try_acquire(amount, started_at)? {
                return Ok(permit);
            }
            self.released.notified().await;
        }
    }

    fn try_acquire(&self, amount: u64, started_at: Instant) -> Result<Option<Permit<'_>>, Stalled> {
        let mut state = lock(&self.state);
        if state.window.admits(state.in_flight, amount) {
            state.in_flight += amount;
            return Ok(Some(Permit {
                limiter: self,
                used: state.window,
                amount,
                sent_at: Instant::now(),
            }));
        }
        // Only failures end the wait. A request that is slow but progresses must not fail those behind it.
        let failing_for = state.outage.and_then(|outage| {
            let since = outage.first_failure.max(started_at);
            outage.last_failure.checked_duration_since(since)
        });
        match failing_for {
            Some(time) if time >= self.stall_limit => Err(Stalled(time)),
            _ => Ok(None),
        }
    }
}

impl Permit<'_> {
    /// Returns the amount that counts against the window.
    pub const fn amount(&self) -> u64 {
        self.amount
    }

    /// Frees the room while the attempt goes on. Its outcome can still shrink the window.
    pub fn release(&mut self) {
        lock(&self.limiter.state).in_flight -= std::mem::take(&mut self.amount);
        self.limiter.released.notify_one();
    }

    /// Adapts the window to the result of the attempt, and frees its room.
    pub fn finish(self, outcome: Outcome) {
        let now = Instant::now();
        let mut state = lock(&self.limiter.state);
        if outcome == Outcome::Replied {
            let is_full = 2 * state.in_flight >= self.used.size();
            let amount = if is_full { self.amount } else { 0 };
            let took = now.duration_since(self.sent_at);
            state.window.on_reply(&self.used, amount, took);
            state.outage = None;
            return;
        }
        if outcome == Outcome::Overloaded {
            state.window.on_overload(&self.used);
        }
        state.outage = Some(Outage {
            first_failure: state.outage.map_or(now, |outage| outage.first_failure),
            last_failure: now,
        });
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tokio::task::JoinSet;

    fn limiter(max: u64) -> Arc<Limiter> {
        let limits = Limits {
            min: 1,
            initial: 1,
            max,
            target: Duration::from_secs(1),
            target_max: Duration::from_secs(1),
            follows_distance: false,
            growth_interval: Duration::ZERO,
        };
        Arc::new(Limiter::new(limits, Duration::from_mins(1)))
    }

    /// Sends 100 requests that each end after `took`. Returns the number that were sent, and the total time.
    async fn send(max: u64, took: Duration, outcome: Outcome) -> (usize, Duration) {
        let limiter = limiter(max);
        let started_at = Instant::now();
        let mut requests = JoinSet::new();
        for _ in 0..100 {
            let limiter = limiter.clone();
            requests.spawn(async move {
                let permit = limiter.acquire(1, started_at).await?;
                assert!(limiter.in_flight() <= max);
                tokio::time::sleep(took).await;
                permit.finish(outcome);
                Ok::<(), Stalled>(())
            });
        }
        let results = requests.join_all().await;
        assert_eq!(limiter.in_flight(), 0);
        (results.iter().flatten().count(), started_at.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn fast_server_gets_the_whole_window() {
        let (sent, time) = send(16, Duration::from_millis(100), Outcome::Replied).await;
        assert_eq!(sent, 100);
        assert!(time < Duration::from_secs(2), "{time:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn retry_overtakes_the_queue() {
        let (limiter, started_at) = (limiter(1), Instant::now());
        let mut requests = JoinSet::new();
        for _ in 0..100 {
            let limiter = limiter.clone();
            requests.spawn(async move {
                let _permit = limiter.acquire(1, started_at).await;
                tokio::time::sleep(Duration::from_secs(10)).await;
            });
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        let _permit = limiter.acquire_for_retry(1, started_at).await.unwrap();
        assert_eq!(started_at.elapsed().as_secs(), 20);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_replies_fail_no_queued_request() {
        let (sent, _) = send(16, Duration::from_mins(10), Outcome::Replied).await;
        assert_eq!(sent, 100);
    }

    #[tokio::test(start_paused = true)]
    async fn hung_server_fails_the_queue_in_bounded_time() {
        let (sent, time) = send(16, Duration::from_secs(25), Outcome::Overloaded).await;
        assert_eq!(sent, 5);
        assert!(time < Duration::from_mins(3), "{time:?}");
    }
}
