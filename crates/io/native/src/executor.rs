//! Runs a connection's requests on its own worker thread, and offloads some to idle workers.
//!
//! Requests are offloaded when the worker is saturated, and a burst takes longer to process than
//! waking another worker does. This helps clients that send many requests over one connection. With
//! many connections, no worker is idle.

mod load;
mod pending;

use futures_util::future::{Either, Map};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use load::{WorkerLoad, thread_time};
use pending::Pending;
use quorate_net::poll_in_turn;
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::RecvError;
use tokio::task::yield_now;

/// Time spent on a burst before requests are offloaded. Waking another worker costs a good part of
/// it.
const OFFLOAD_AFTER: Duration = Duration::from_micros(200);
/// The time for which a connection starts requests before it lets other work run. Without it, a burst of thousands
/// would pass through each stage as a whole, while the others idle, and its state would not fit into the caches.
const SLICE: Duration = Duration::from_millis(1);
/// The factor by which a profiler slows the process down. Under callgrind, a single request would use up a [`SLICE`], so
/// that its cost would include a turn of the connection and a commit of its own.
static SLOWDOWN: LazyLock<u32> = LazyLock::new(|| {
    let factor = std::env::var("PROFILER_SLOWDOWN").ok();
    factor.and_then(|text| text.parse().ok()).unwrap_or(1)
});
/// The most work that another worker is given at once, for the same reason.
const OFFLOADED_MAX: Duration = Duration::from_millis(2);
/// With this many requests, a connection yields after [`OFFLOAD_AFTER`] already. Its batches are large in any case, and
/// a request of another connection waits for several of its turns.
const FLOOD_REQUESTS: usize = 1_024;
/// The most requests that start between two readings of the clock.
const CLOCK_INTERVAL: u32 = 8;
/// Offloaded requests that finish within this window wake the connection only once.
const REPLY_BATCH_WINDOW: Duration = Duration::from_micros(50);

type Local<R, T> = Map<R, fn(T) -> io::Result<T>>;
type Started<R, T> = Either<Local<R, T>, Offloaded<T>>;
type Offloaded<T> = Map<oneshot::Receiver<T>, fn(Result<T, RecvError>) -> io::Result<T>>;

/// The requests in progress on one connection. An error result means that the worker to which a
/// request was offloaded has shut down.
///
/// A request becomes a future only when it starts, on the thread that runs it. One that completes at once leaves its
/// memory to the next, while that is still in the processor's cache.
pub(crate) struct Executor<R: IntoFuture> {
    pending: Pending<Started<R::IntoFuture, R::Output>>,
    load: WorkerLoad,
    slice: Duration,
}

impl<R> Executor<R>
where
    R: IntoFuture<Output: Send, IntoFuture: Send + Unpin> + Send + 'static,
{
    pub(crate) fn new() -> Self {
        Self {
            pending: Pending::new(),
            load: WorkerLoad::default(),
            slice: SLICE * *SLOWDOWN,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn is_flooded(&self) -> bool {
        self.len() >= FLOOD_REQUESTS
    }

    /// Starts the requests in `arrived`, for at most a [`SLICE`]. Calls `finish` as soon as one
    /// completes, because responses can be large. If the burst takes long and this worker is saturated,
    /// idle workers get a share of the rest.
    pub(crate) fn begin<'c, C: Iterator<Item = &'c Handle>>(
        &mut self,
        arrived: &mut VecDeque<R>,
        idle_workers: impl Fn() -> C,
        mut finish: impl FnMut(R::Output),
    ) -> io::Result<()> {
        // A single request needs no clock.
        let slice_start = (arrived.len() > 1).then(Instant::now);
        let (mut burst_start, mut count) = (slice_start, 0_u32);
        while let Some(request) = arrived.pop_front() {
            let local: Local<R::IntoFuture, R::Output> = IntoFuture::into_future(request).map(Ok);
            if let Some(done) = self.pending.start(Either::Left(local)) {
                finish(done?);
            }
            if self.pending.has_due() {
                // The worker cannot keep up with the requests that it has started.
                break;
            }
            count += 1;
            // The first checks are closer together, so that a few long requests are shared too.
            let is_due = count.is_power_of_two() || count.is_multiple_of(CLOCK_INTERVAL);
            let Some(begun) = burst_start.filter(|_| is_due && !arrived.is_empty()) else {
                continue;
            };
            let now = Instant::now();
            let elapsed = now.saturating_duration_since(begun);
            if elapsed < OFFLOAD_AFTER {
                continue;
            }
            // A worker that syncs the commit log between its turns can fall behind with CPU time to spare.
            if self.load.is_saturated(now, thread_time) || arrived.len() >= FLOOD_REQUESTS {
                let mut helpers = idle_workers();
                if let Some(core) = helpers.next() {
                    // Divide the rest among that worker, the other idle ones and this one.
                    let share = arrived.len().div_ceil(helpers.count() + 2);
                    let each = elapsed / count;
                    let share = share.min(OFFLOADED_MAX.div_duration_f32(each) as usize + 1);
                    self.load.note_offloaded(each * share as u32);
                    self.offload(core, arrived.drain(..share));
                }
            }
            let is_flood = self.len() + arrived.len() >= FLOOD_REQUESTS;
            if is_flood
                || slice_start
                    .is_some_and(|start| now.saturating_duration_since(start) >= self.slice)
            {
                break;
            }
            (burst_start, count) = (Some(Instant::now()), 0);
        }
        Ok(())
    }

    /// Waits for the next completed request. Returns `None` if none is in progress.
    pub(crate) async fn next(&mut self) -> Option<io::Result<R::Output>> {
        poll_fn(|context| self.pending.poll_next(context)).await
    }

    /// Returns another request that completes together with the one from [`Self::next`], if any.
    pub(crate) fn next_ready(&mut self) -> Option<io::Result<R::Output>> {
        self.pending.next_due()
    }

    fn offload(&mut self, core: &Handle, requests: impl Iterator<Item = R>) {
        let offloaded = FuturesUnordered::new();
        for request in requests {
            let (answer, answered) = oneshot::channel();
            offloaded.push(async move {
                let mut request = request.into_future();
                let done = poll_fn(|context| poll_in_turn(Pin::new(&mut request), context));
                (done.await, answer)
            });
            let answered: Offloaded<_> = answered.map(|done| done.map_err(io::Error::other));
            // This has no output yet, because the request has not been spawned.
            self.pending.start(Either::Right(answered));
        }
        core.spawn(run_offloaded(offloaded));
    }
}

async fn run_offloaded<T, F>(mut offloaded: FuturesUnordered<F>)
where
    F: Future<Output = (T, oneshot::Sender<T>)>,
{
    while let Some(first) = offloaded.next().await {
        let (since, mut all) = (Instant::now(), vec![first]);
        while since.elapsed() < REPLY_BATCH_WINDOW
            && let Some(Some(next)) = offloaded.next().now_or_never()
        {
            all.push(next);
        }
        for (done, answer) in all {
            // An error means that the connection has ended.
            let _ = answer.send(done);
        }
        // Let this worker's own connections run.
        yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::{BoxFuture, lazy};
    use std::collections::HashSet;
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;
    use std::sync::atomic::Ordering::Relaxed;
    use std::thread;
    use std::thread::ThreadId;
    use tokio::runtime::{Builder, Runtime};

    /// Spins for `micros`, then returns the id of the thread.
    fn busy(micros: u64) -> impl Future<Output = ThreadId> {
        lazy(move |_| {
            let begun = Instant::now();
            while begun.elapsed() < Duration::from_micros(micros) {
                std::hint::spin_loop();
            }
            thread::current().id()
        })
    }

    /// Runs a burst of requests and returns their results.
    async fn answers<R>(
        is_saturated: bool,
        idle_workers: &[Handle],
        requests: impl Iterator<Item = R>,
    ) -> io::Result<Vec<R::Output>>
    where
        R: Future<Output: Send> + Send + Unpin + 'static,
    {
        let (mut executor, mut done) = (Executor::<R>::new(), Vec::new());
        executor.load = WorkerLoad::fixed(is_saturated);
        let mut arrived: VecDeque<R> = requests.collect();
        while !arrived.is_empty() {
            let finish = |answer| done.push(answer);
            executor.begin(&mut arrived, || idle_workers.iter(), finish)?;
        }
        while let Some(next) = executor.next().await {
            done.push(next?);
        }
        Ok(done)
    }

    fn one_core() -> Runtime {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(1).build().unwrap()
    }

    #[tokio::test]
    async fn long_burst_is_offloaded_to_idle_worker() {
        let (here, other) = (HashSet::from([thread::current().id()]), one_core());
        let cores = [other.handle().clone()];
        let worked = async |cores, count, micros| {
            let answers = answers(true, cores, (0..count).map(|_| busy(micros))).await;
            let answers = answers.unwrap();
            assert_eq!(answers.len(), count, "all are answered");
            HashSet::from_iter(answers)
        };
        assert_eq!(worked(&cores, 20, 200).await.len(), 2);
        assert_eq!(worked(&[], 20, 200).await, here, "nobody sleeps");
        assert_eq!(worked(&cores, 1, 1_000).await, here, "nothing to share");
        other.shutdown_background();
    }

    #[test]
    fn long_burst_is_started_in_slices() {
        let mut arrived: VecDeque<_> = (0..20).map(|_| busy(200)).collect();
        let begun = Executor::new().begin(&mut arrived, std::iter::empty, drop);
        begun.unwrap();
        assert!((15..20).contains(&arrived.len()), "{}", arrived.len());
    }

    #[test]
    fn flood_is_started_in_shorter_slices() {
        let mut arrived: VecDeque<_> = (0..=FLOOD_REQUESTS).map(|_| busy(200)).collect();
        let begun = Executor::new().begin(&mut arrived, std::iter::empty, drop);
        begun.unwrap();
        assert_eq!(arrived.len(), FLOOD_REQUESTS);
    }

    #[tokio::test]
    async fn worker_with_spare_time_keeps_a_long_burst() {
        let other = one_core();
        let cores = [other.handle().clone()];
        let threads = answers(false, &cores, (0..20).map(|_| busy(200))).await;
        assert_eq!(threads.unwrap(), [thread::current().id(); 20]);
        other.shutdown_background();
    }

    #[test]
    fn flood_is_offloaded_although_the_worker_has_spare_time() {
        let other = one_core();
        let cores = [other.handle().clone()];
        let mut arrived: VecDeque<_> = (0..=FLOOD_REQUESTS).map(|_| busy(200)).collect();
        let mut executor = Executor::new();
        executor.load = WorkerLoad::fixed(false);
        executor.begin(&mut arrived, || cores.iter(), drop).unwrap();
        assert!(!executor.is_empty());
        other.shutdown_background();
    }

    #[tokio::test]
    async fn offloading_does_not_starve_other_tasks() {
        let (here, other) = (thread::current().id(), one_core());
        let turns = Arc::new(AtomicUsize::new(0));
        let own = Arc::clone(&turns);
        other.spawn(async move {
            loop {
                own.fetch_add(1, Relaxed);
                yield_now().await;
            }
        });
        let requests = (0..20).map(|_| {
            let turns = Arc::clone(&turns);
            busy(200).map(move |at| (at, turns.load(Relaxed)))
        });
        let cores = [other.handle().clone()];
        let mut answers = answers(true, &cores, requests).await.unwrap();
        answers.retain(|(at, _)| *at != here);
        let seen: HashSet<_> = answers.iter().collect();
        assert!(seen.len() > 1, "{answers:?}");
        other.shutdown_background();
    }

    #[tokio::test]
    async fn response_is_released_before_next_request_starts() {
        let held = Arc::new(AtomicUsize::new(0));
        let request = |_| {
            let held = Arc::clone(&held);
            lazy(move |_| held.fetch_add(1, Relaxed))
        };
        let (mut executor, mut arrived) = (Executor::new(), (0..20).map(request).collect());
        let begun = executor.begin(&mut arrived, std::iter::empty, |before| {
            assert_eq!(before, 0);
            held.fetch_sub(1, Relaxed);
        });
        begun.unwrap();
    }

    /// A request that counts the futures that exist together, and returns the number of others.
    struct Counted(Arc<AtomicUsize>);

    impl IntoFuture for Counted {
        type Output = usize;
        type IntoFuture = BoxFuture<'static, usize>;

        fn into_future(self) -> Self::IntoFuture {
            self.0.fetch_add(1, Relaxed);
            Box::pin(lazy(move |_| self.0.fetch_sub(1, Relaxed) - 1))
        }
    }

    #[test]
    fn request_that_completes_at_once_ends_before_the_next_future_is_built() {
        let futures = Arc::new(AtomicUsize::new(0));
        let mut arrived: VecDeque<_> = (0..20).map(|_| Counted(Arc::clone(&futures))).collect();
        let (mut executor, mut others) = (Executor::<Counted>::new(), Vec::new());
        while !arrived.is_empty() {
            let begun = executor.begin(&mut arrived, std::iter::empty, |count| others.push(count));
            begun.unwrap();
        }
        assert_eq!(others, [0; 20]);
    }

    #[tokio::test]
    async fn offloading_to_stopped_worker_returns_error() {
        let other = one_core();
        let cores = [other.handle().clone()];
        other.shutdown_background();
        let requests = (0..20).map(|_| busy(200));
        assert!(answers(true, &cores, requests).await.is_err());
    }
}
