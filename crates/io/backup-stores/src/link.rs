//! Paces the requests to one store, and fails those that make no progress.

use quorate_limiter::{Limiter, Limits};
use quorate_pace::StallDeadline;
use quorate_types::Monotonic;
use quorate_types::sync::lock;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// The time for which a request may be without progress, if nothing is buffered on the link.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The bytes that a download is assumed to have on the link, ahead of the other requests.
const DOWNLOAD_BACKLOG_BYTES: u64 = 32 << 10;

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
}

impl Link {
    pub(crate) fn new() -> Self {
        Self {
            uploads: Limiter::new(UPLOADS, STALL_TIMEOUT),
            downloads: Limiter::new(DOWNLOADS, STALL_TIMEOUT),
        }
    }

    /// Runs a request. Returns `None` if it stalls.
    pub(crate) async fn watch<T>(&self, request: impl Future<Output = T>) -> Option<T> {
        let progress = Progress::new();
        let mut request = pin!(PROGRESS.scope(progress.clone(), request));
        loop {
            progress.on_backlog(
                self.uploads.in_flight() + self.downloads.in_flight() * DOWNLOAD_BACKLOG_BYTES,
            );
            match tokio::time::timeout(CHECK_INTERVAL, &mut request).await {
                Ok(result) => return Some(result),
                Err(_) if progress.has_stalled() => return None,
                Err(_) => {}
            }
        }
    }
}

/// The deadline of one request, which its transport moves.
#[derive(Clone)]
pub(crate) struct Progress {
    started_at: Instant,
    deadline: Arc<Mutex<StallDeadline>>,
}

impl Progress {
    fn new() -> Self {
        let deadline = StallDeadline::new(Monotonic::default(), STALL_TIMEOUT);
        Self {
            started_at: Instant::now(),
            deadline: Arc::new(Mutex::new(deadline)),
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
}
