//! Reuses the large buffers of writes.
//!
//! The allocator soon returns freed pages to the system, so each new large buffer would take a page fault for every
//! 4 KiB. The pool belongs to the process. It affects no result, because a buffer is always handed out empty.

use crate::sync::lock;
use bytes::Bytes;
use std::mem;
use std::sync::Mutex;

/// The smallest buffer that is worth reusing.
pub const LARGE_BYTES_MIN: usize = 128 << 10;
/// The largest buffer that is kept.
const BUFFER_BYTES_MAX: usize = 4 << 20;
/// The limit on all kept buffers.
const POOL_BYTES_MAX: usize = 16 << 20;
/// Capacities are multiples of this, so that a frame and the row that is built from it can use the same buffers.
const STEP_BYTES: usize = 16 << 10;

static POOL: Mutex<Pool> = Mutex::new(Pool::new());

/// Returns an empty buffer with room for `bytes`.
pub fn take(bytes: usize) -> Vec<u8> {
    let bytes = bytes.next_multiple_of(STEP_BYTES);
    let kept = lock(&POOL).take(bytes);
    kept.unwrap_or_else(|| Vec::with_capacity(bytes))
}

/// Returns the same bytes. When their last user drops them, the pool gets their buffer, unless something else shares it.
pub fn recycled(bytes: Bytes) -> Bytes {
    Bytes::from_owner(Recycled(bytes))
}

/// Frees the buffers that have not been used since the previous call.
pub fn free_unused() {
    let unused = lock(&POOL).remove_unused();
    drop(unused);
}

struct Recycled(Bytes);

impl AsRef<[u8]> for Recycled {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Recycled {
    fn drop(&mut self) {
        if let Some(buffer) = into_buffer(mem::take(&mut self.0)) {
            let refused = lock(&POOL).keep(buffer);
            drop(refused);
        }
    }
}

/// Returns the emptied allocation of `bytes`, if nothing else uses it.
fn into_buffer(bytes: Bytes) -> Option<Vec<u8>> {
    let mut buffer = bytes.try_into_mut().ok()?;
    buffer.clear();
    Some(buffer.into())
}

struct Pool {
    /// The most recently used is last.
    buffers: Vec<Vec<u8>>,
    /// The number of buffers, at the start, that were already there when unused ones were last removed.
    unused: usize,
}

impl Pool {
    const fn new() -> Self {
        Self {
            buffers: Vec::new(),
            unused: 0,
        }
    }

    fn take(&mut self, bytes: usize) -> Option<Vec<u8>> {
        // No request accounts for the excess.
        let fits = |buffer: &Vec<u8>| (bytes..=bytes + bytes / 8).contains(&buffer.capacity());
        let index = self.buffers.iter().rposition(fits)?;
        self.unused -= usize::from(index < self.unused);
        Some(self.buffers.remove(index))
    }

    /// Adds a buffer, or returns it if it is not wanted.
    fn keep(&mut self, buffer: Vec<u8>) -> Option<Vec<u8>> {
        let kept_bytes: usize = self.buffers.iter().map(Vec::capacity).sum();
        if !(LARGE_BYTES_MIN..=BUFFER_BYTES_MAX).contains(&buffer.capacity())
            || kept_bytes + buffer.capacity() > POOL_BYTES_MAX
        {
            return Some(buffer);
        }
        self.buffers.push(buffer);
        None
    }

    fn remove_unused(&mut self) -> Vec<Vec<u8>> {
        let unused = self.buffers.drain(..self.unused).collect();
        self.unused = self.buffers.len();
        unused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn pool_is_bounded_and_frees_unused_buffers() {
        let mut pool = Pool::new();
        assert!(pool.keep(Vec::with_capacity(LARGE_BYTES_MIN - 1)).is_some());
        assert!(
            pool.keep(Vec::with_capacity(BUFFER_BYTES_MAX + 1))
                .is_some()
        );
        let refused = (0..20).filter_map(|_| pool.keep(Vec::with_capacity(MIB)));
        assert_eq!(refused.count(), 4);
        assert!(pool.take(MIB + 1).is_none());
        assert!(pool.take(MIB / 2).is_none());

        assert!(pool.remove_unused().is_empty());
        let used = pool.take(MIB - STEP_BYTES).unwrap();
        assert!(pool.keep(used).is_none());
        assert_eq!(pool.remove_unused().len(), 15);
        assert_eq!(pool.remove_unused().len(), 1);
        assert!(pool.take(MIB).is_none());
    }

    #[test]
    fn buffer_is_reused_empty_and_only_after_its_last_user() {
        let mut buffer = take(MIB);
        buffer.resize(MIB - 10, 7);
        let address = buffer.as_ptr();
        let whole = recycled(Bytes::from(buffer).slice(9..));
        let part = whole.slice(..3);
        drop(whole);
        assert_eq!(lock(&POOL).buffers.len(), 0);
        assert_eq!(part[..], [7_u8; 3]);
        drop(part);
        let reused = lock(&POOL).take(MIB).unwrap();
        assert_eq!((reused.as_ptr(), reused.len()), (address, 0));

        let shared = Bytes::from(vec![7; MIB]);
        drop(recycled(shared.clone()));
        assert_eq!(lock(&POOL).buffers.len(), 0);
        assert_eq!(shared.len(), MIB);
    }
}
