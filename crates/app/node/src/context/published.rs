//! Shares a value that seldom changes and that every request reads.

use arc_swap::{ArcSwap, Cache};
use std::cell::RefCell;
use std::sync::Arc;
use thread_local::ThreadLocal;

type ThreadCopy<T> = RefCell<Cache<Arc<ArcSwap<T>>, Arc<T>>>;

/// A replaceable value. Each thread keeps the version that it read last alive until its next read.
pub(crate) struct Published<T: Send + Sync> {
    shared: Arc<ArcSwap<T>>,
    threads: ThreadLocal<ThreadCopy<T>>,
}

impl<T: Send + Sync> Published<T> {
    pub(crate) fn new(value: T) -> Self {
        Self {
            shared: Arc::new(ArcSwap::from_pointee(value)),
            threads: ThreadLocal::new(),
        }
    }

    /// Returns the place of the value, to replace it or to read it without this thread's copy.
    #[inline]
    pub(crate) fn shared(&self) -> &ArcSwap<T> {
        &self.shared
    }

    /// Runs `read` on the current value. Unless that has changed, this writes no shared memory, and is no memory barrier.
    #[inline]
    pub(crate) fn with<R>(&self, read: impl FnOnce(&Arc<T>) -> R) -> R {
        let own = self
            .threads
            .get_or(|| RefCell::new(Cache::new(Arc::clone(&self.shared))));
        let (mut own, nested) = (own.try_borrow_mut(), std::cell::OnceCell::new());
        read(match &mut own {
            Ok(own) => own.load(),
            Err(_) => nested.get_or_init(|| self.shared.load_full()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_and_nested_reads_see_a_new_value() {
        let published = Published::new(1);
        published.with(|outer| {
            published.shared().store(Arc::new(2));
            assert_eq!((**outer, published.with(|inner| **inner)), (1, 2));
        });
        assert_eq!(published.with(|value| **value), 2);
    }
}
