//! Keeps several requests in flight, in bounded memory.
//!
//! No task is spawned, so dropping a pipeline cancels its work, and the simulator stays deterministic.

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// The number of operations, and their uncompressed size, at which a pipeline is full by default.
const OPERATIONS_MAX: usize = 32;
const BYTES_MAX: u64 = 24 << 20;

/// Concurrent operations whose results are taken in order. An operation counts until its result is taken.
pub struct Pipeline<'a, T> {
    running: FuturesOrdered<BoxFuture<'a, T>>,
    results: VecDeque<T>,
    sizes: VecDeque<u64>,
    operations_max: usize,
    bytes_max: u64,
}

impl<T> Default for Pipeline<'_, T> {
    fn default() -> Self {
        Self::with_limits(OPERATIONS_MAX, BYTES_MAX)
    }
}

impl<'a, T> Pipeline<'a, T> {
    pub(crate) fn with_limits(operations_max: usize, bytes_max: u64) -> Self {
        Self {
            running: FuturesOrdered::new(),
            results: VecDeque::new(),
            sizes: VecDeque::new(),
            operations_max,
            bytes_max,
        }
    }

    /// Returns whether a result must be taken before another operation is added.
    pub fn is_full(&self) -> bool {
        self.sizes.len() >= self.operations_max || self.sizes.iter().sum::<u64>() >= self.bytes_max
    }

    /// Adds an operation that holds `bytes` of data.
    pub fn push(&mut self, bytes: u64, operation: impl Future<Output = T> + Send + 'a) {
        self.sizes.push_back(bytes.min(self.bytes_max));
        self.running.push_back(operation.boxed());
    }

    /// Waits for the result of the oldest operation. Returns `None` if there is no operation.
    pub async fn pop(&mut self) -> Option<T> {
        let result = match self.results.pop_front() {
            Some(result) => result,
            None => self.running.next().await?,
        };
        self.sizes.pop_front();
        Some(result)
    }

    /// Runs other work, and advances the operations meanwhile.
    pub async fn alongside<F: Future>(&mut self, work: F) -> F::Output {
        let mut work = pin!(work);
        poll_fn(|context| {
            while let Poll::Ready(Some(result)) = self.running.poll_next_unpin(context) {
                self.results.push_back(result);
            }
            work.as_mut().poll(context)
        })
        .await
    }

    /// Adds operations until the pipeline is full. `start` returns the size and the operation for an item.
    pub fn fill<I, F: Future<Output = T> + Send + 'a>(
        &mut self,
        items: &mut impl Iterator<Item = I>,
        start: impl Fn(I) -> (u64, F),
    ) {
        while !self.is_full()
            && let Some(item) = items.next()
        {
            let (bytes, operation) = start(item);
            self.push(bytes, operation);
        }
    }
}
