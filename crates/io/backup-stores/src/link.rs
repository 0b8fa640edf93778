//! Paces the requests to one store, and fails those that make no progress.
//!
//! Buffers hide the progress of uploads, so an upload whose reply is lost looks like one on a slow link. One idle upload at a
//! time therefore stops counting against the window. The next upload then shows how fast the link is.

use quorate_limiter::{Limiter, Limits, Permit};
use quorate_pace::StallDeadline;
use quorate_types::Monotonic;
use quorate_types::sync::lock;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// The time for which a request may be without progress, if nothing is buffered on the link.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The bytes that a download is assumed to have on the link, ahead of the other requests.
const DOWNLOAD_BACKLOG_BYTES: u64 = 32 << 10;

/// The time without progress after which an upload stops counting against the window, if the link is fast or unmeasured.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// The smallest upload that measures the link. A rate limiter can let smaller ones pass at once.
const MEASURED_BYTES_MIN: u64 = 256 << 10;

/// The window of uploads, in bytes. It starts with one chunk, and the callers' pipelines are its practical limit.
const UPLOADS: Limits = Limits {
    min: 256 << 10,
    initial: 2 << 20,
    max: 256 << 20,
    target: Duration::from_secs(10),
    target_max: Duration::from_secs(20),
    follows_distance: false,
    growth_interval: Duration::from_secs(10),
};

/// The window of downloads, in requests, because their sizes are not known in advance.
const DOWNLOADS: Limits = Limits {
    min: 1,
    initial: 8,
    max: 1_024,
    ..UPLOADS
};

tokio::task_local! {
    /// The progress of the request that this task sends. `object_store` lies between the request and its transport.
    static PROGRESS: Progress;
}

/// The windows of one store.
pub(crate) struct Link {
    pub(crate) uploads: Limiter,
    pub(crate) downloads: Limiter,
    /// The last upload that has measured the link.
    measurement: Mutex<Option<Measurement>>,
    /// The size of the idle upload that does not count against the window.
    idle_bytes: Mutex<Option<u64>>,
}

#[derive(Clone, Copy)]
struct Measurement {
    started_at: Instant,
    /// Never zero.
    bytes_per_second: u64,
}

/// Held by the idle upload until it ends.
struct IdleSlot<'a>(&'a Link);

impl Drop for IdleSlot<'_> {
    fn drop(&mut self) {
        *lock(&self.0.idle_bytes) = None;
    }
}

impl Link {
    pub(crate) fn new() -> Self {
        Self {
            uploads: Limiter::new(UPLOADS, STALL_TIMEOUT),
            downloads: Limiter::new(DOWNLOADS, STALL_TIMEOUT),
            measurement: Mutex::new(None),
            idle_bytes: Mutex::new(None),
        }
    }

    /// Runs a request. Returns `None` if it stalls.
    pub(crate) async fn watch<T>(&self, request: impl Future<Output = T>) -> Option<T> {
        self.run(&Progress::new(), request, || {}).await
    }

    /// Runs an upload with its permit. Returns `None` if it stalls.
    pub(crate) async fn watch_upload<T>(
        &self,
        permit: &mut Permit<'_>,
        request: impl Future<Output = T>,
    ) -> Option<T> {
        let (progress, bytes) = (Progress::new(), permit.amount());
        let started_at = progress.started_at;
        let mut slot = None;
        let check = || {
            let measurement = *lock(&self.measurement);
            if let Some(later) = measurement.filter(|other| other.started_at > started_at) {
                lock(&progress.deadline).on_later_transfer(later.bytes_per_second);
            }
            let expected_secs =
                measurement.map_or(0, |link| self.uploads.in_flight() / link.bytes_per_second);
            if slot.is_none()
                && progress.idle_time() >= IDLE_TIME + Duration::from_secs(2 * expected_secs)
            {
                slot = self.take_idle_slot(bytes);
                if slot.is_some() {
                    permit.release();
                }
            }
        };
        let result = self.run(&progress, request, check).await;
        if bytes >= MEASURED_BYTES_MIN && progress.is_stored.load(Ordering::Relaxed) {
            let millis = started_at.elapsed().as_millis() as u64;
            *lock(&self.measurement) = Some(Measurement {
                started_at,
                bytes_per_second: (1_000 * bytes / millis.max(1)).max(1),
            });
        }
        result
    }

    fn take_idle_slot(&self, bytes: u64) -> Option<IdleSlot<'_>> {
        let mut idle_bytes = lock(&self.idle_bytes);
        idle_bytes.is_none().then(|| {
            *idle_bytes = Some(bytes);
            IdleSlot(self)
        })
    }

    /// Runs a request until it stalls, and calls `check` at intervals.
    async fn run<T>(
        &self,
        progress: &Progress,
        request: impl Future<Output = T>,
        mut check: impl FnMut(),
    ) -> Option<T> {
        let mut request = pin!(PROGRESS.scope(progress.clone(), request));
        loop {
            self.allow_for_backlog(progress);
            if let Ok(result) = tokio::time::timeout(CHECK_INTERVAL, &mut request).await {
                return Some(result);
            }
            check();
            if progress.has_stalled() {
                return None;
            }
        }
    }

    fn allow_for_backlog(&self, progress: &Progress) {
        let uploads = self.uploads.in_flight();
        let idle_bytes = *lock(&self.idle_bytes);
        progress.on_backlog(
            uploads.max(idle_bytes.unwrap_or(0))
                + self.downloads.in_flight() * DOWNLOAD_BACKLOG_BYTES,
        );
        if idle_bytes.is_some() && uploads > 0 {
            lock(&progress.deadline).on_second_window();
        }
    }
}

/// The deadline of one request, which its transport moves.
#[derive(Clone)]
pub(crate) struct Progress {
    started_at: Instant,
    deadline: Arc<Mutex<StallDeadline>>,
    is_stored: Arc<AtomicBool>,
}

impl Progress {
    fn new() -> Self {
        let deadline = StallDeadline::new(Monotonic::default(), STALL_TIMEOUT);
        Self {
            started_at: Instant::now(),
            deadline: Arc::new(Mutex::new(deadline)),
            is_stored: Arc::default(),
        }
    }

    /// Returns the progress of the request that this task sends. Outside [`Link::watch`], it has no effect.
    pub(crate) fn current() -> Self {
        PROGRESS
            .try_with(Self::clone)
            .unwrap_or_else(|_| Self::new())
    }

    /// Records that bytes were sent or received.
    pub(crate) fn advance(&self) {
        lock(&self.deadline).on_progress(self.now());
    }

    /// Allows for bytes whose progress cannot be observed.
    pub(crate) fn on_backlog(&self, bytes: u64) {
        lock(&self.deadline).on_backlog(bytes);
    }

    /// Records that the whole upload has crossed the link. A store can refuse one without reading it.
    pub(crate) fn on_stored(&self) {
        self.is_stored.store(true, Ordering::Relaxed);
    }

    fn idle_time(&self) -> Duration {
        lock(&self.deadline).idle_time(self.now())
    }

    fn has_stalled(&self) -> bool {
        lock(&self.deadline).has_passed(self.now())
    }

    fn now(&self) -> Monotonic {
        Monotonic::default().after(self.started_at.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::{join, join_all};
    use std::cell::Cell;
    use std::future::pending;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn request_runs_as_long_as_it_progresses() {
        let request = async {
            for _ in 0..100 {
                sleep(Duration::from_secs(20)).await;
                Progress::current().advance();
            }
        };
        assert_eq!(Link::new().watch(request).await, Some(()));
    }

    #[tokio::test(start_paused = true)]
    async fn hung_request_fails_after_the_time_for_its_buffered_bytes() {
        for (bytes, seconds) in [(0, 30), (2 << 20, 286), (1 << 30, 330)] {
            let link = Link::new();
            let started_at = Instant::now();
            let _permit = link.uploads.acquire(bytes, started_at).await.unwrap();
            assert_eq!(link.watch(pending::<()>()).await, None);
            assert_eq!(started_at.elapsed().as_secs(), seconds);
        }
    }

    const CHUNK_BYTES: u64 = 2 << 20;

    /// Uploads a chunk that shows no progress until `transfer` ends. Returns whether it was stored, and the time at its end.
    async fn upload(link: &Link, transfer: impl Future<Output = ()>) -> (bool, u64) {
        let started_at = Instant::now();
        let mut permit = link.uploads.acquire(CHUNK_BYTES, started_at).await.unwrap();
        let request = async {
            transfer.await;
            Progress::current().on_stored();
        };
        let result = link.watch_upload(&mut permit, request).await;
        (result.is_some(), started_at.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn lost_reply_on_a_fast_link_delays_others_briefly_and_gets_no_grace() {
        let link = Link::new();
        let quick = async { sleep(Duration::from_millis(100)).await };
        let (lost, next) = join(upload(&link, pending()), upload(&link, quick)).await;
        assert_eq!((lost, next), ((false, 30), (true, 5)));
    }

    #[tokio::test(start_paused = true)]
    async fn buffered_uploads_that_share_a_slow_link_all_arrive() {
        for bytes_per_second in [256 << 10, 32 << 10, 8 << 10] {
            let (link, flows) = (&Link::new(), &Cell::new(0));
            let transfer = || async move {
                flows.set(flows.get() + 1);
                let mut bytes_left = CHUNK_BYTES;
                while bytes_left > 0 {
                    sleep(Duration::from_secs(1)).await;
                    assert!(flows.get() <= 2);
                    bytes_left = bytes_left.saturating_sub(bytes_per_second / flows.get());
                }
                flows.set(flows.get() - 1);
            };
            let results = join_all((0..8).map(|_| upload(link, transfer()))).await;
            assert!(
                results.iter().all(|(is_stored, _)| *is_stored),
                "{results:?}"
            );
        }
    }
}
