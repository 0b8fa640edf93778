//! Locking without poisoning.
//!
//! A panic in one request must not make every later request panic on the same lock. All crates therefore ignore
//! poisoning, and keep locked data consistent wherever the code that holds the lock can panic.

use std::sync::{LockResult, Mutex, MutexGuard, PoisonError};

/// Locks a mutex, even if a thread panicked while holding it.
#[inline]
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().ignore_poison()
}

/// Applies the rule of [`lock`] to other operations, such as `RwLock::read` and `Condvar::wait`.
pub trait IgnorePoison<T> {
    /// Returns the guard or value, even if a thread panicked while holding the lock.
    fn ignore_poison(self) -> T;
}

impl<T> IgnorePoison<T> for LockResult<T> {
    #[inline]
    fn ignore_poison(self) -> T {
        self.unwrap_or_else(PoisonError::into_inner)
    }
}
