//! The environment of a repository, with in-memory implementations for tests and the simulator.

use crate::StoreError;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Mutex;

/// The result of a request to a store. The stores of a real node queue the request before this is polled, and may
/// withdraw it if this is dropped.
pub type StoreResult<T> = BoxFuture<'static, Result<T, StoreError>>;

/// A set of named objects. Writes are atomic and durable.
pub trait Store: Send + Sync {
    /// Creates or replaces an object.
    fn put(&self, name: &str, bytes: Bytes) -> StoreResult<()>;
    /// Creates an object, unless it exists.
    fn put_if_absent(&self, name: &str, bytes: Bytes) -> StoreResult<()>;
    /// Returns an object.
    fn get(&self, name: &str) -> StoreResult<Bytes>;
    /// Returns the size of an object. Fails if the store would refuse to read it.
    fn size(&self, name: &str) -> StoreResult<u64>;
    /// Returns the full names of all objects below a directory, whose name ends with a slash.
    fn list(&self, directory: &str) -> StoreResult<Vec<String>>;
    /// Deletes an object, if it exists.
    fn delete(&self, name: &str) -> StoreResult<()>;
}

/// The source of randomness and of threads.
pub trait Runtime: Send + Sync {
    /// Fills a buffer with unpredictable bytes.
    fn fill_random(&self, buffer: &mut [u8]);
    /// Runs CPU-heavy work without blocking the threads that serve requests.
    fn offload(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()>;
}

/// A runtime that works on the calling thread, and takes its random numbers from a function.
pub struct InlineRuntime<F>(pub F);

impl<F: Fn() -> u64 + Send + Sync> Runtime for InlineRuntime<F> {
    fn fill_random(&self, buffer: &mut [u8]) {
        buffer.fill_with(|| (self.0)() as u8);
    }

    fn offload(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        work();
        Box::pin(ready(()))
    }
}

/// A store in memory. Each request takes effect when it is made.
#[derive(Debug, Default)]
pub struct MemoryStore(pub Mutex<BTreeMap<String, Bytes>>);

impl Store for MemoryStore {
    fn put(&self, name: &str, bytes: Bytes) -> StoreResult<()> {
        lock(&self.0).insert(name.to_owned(), bytes);
        Box::pin(ready(Ok(())))
    }

    fn put_if_absent(&self, name: &str, bytes: Bytes) -> StoreResult<()> {
        lock(&self.0).entry(name.to_owned()).or_insert(bytes);
        Box::pin(ready(Ok(())))
    }

    fn get(&self, name: &str) -> StoreResult<Bytes> {
        Box::pin(ready(
            lock(&self.0).get(name).cloned().ok_or(StoreError::NotFound),
        ))
    }

    fn size(&self, name: &str) -> StoreResult<u64> {
        let size = lock(&self.0).get(name).map(|bytes| bytes.len() as u64);
        Box::pin(ready(size.ok_or(StoreError::NotFound)))
    }

    fn list(&self, directory: &str) -> StoreResult<Vec<String>> {
        let names = lock(&self.0)
            .keys()
            .filter(|name| name.starts_with(directory))
            .cloned()
            .collect();
        Box::pin(ready(Ok(names)))
    }

    fn delete(&self, name: &str) -> StoreResult<()> {
        lock(&self.0).remove(name);
        Box::pin(ready(Ok(())))
    }
}
