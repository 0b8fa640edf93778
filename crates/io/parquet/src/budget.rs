//! Limits the memory of the pages, dictionaries and decoders of one row group.

use crate::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The limit for a small row group.
const LIMIT_BYTES_MIN: usize = 512 << 20;

/// The limit for a large row group, as a multiple of its size in the file.
const EXPANSION_MAX: usize = 8;

/// The memory that must remain available for converting a row.
const HEADROOM_BYTES: usize = 384 << 20;

/// The use up to which memory is assumed to be available.
const UNCHECKED_BYTES: usize = 128 << 20;

pub(crate) struct Budget {
    limit: usize,
    used: AtomicUsize,
}

/// A share of a budget, which is returned on drop.
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Budget {
    pub(crate) fn new(stored_bytes: u64) -> Arc<Self> {
        let limit = (stored_bytes as usize)
            .saturating_mul(EXPANSION_MAX)
            .max(LIMIT_BYTES_MIN);
        Arc::new(Self {
            limit,
            used: AtomicUsize::new(0),
        })
    }

    pub(crate) fn reserve(self: &Arc<Self>, bytes: usize) -> Result<Reservation, Error> {
        const ADVICE: &str =
            "Load fewer columns at a time, or write the file with smaller row groups";
        let used = self.used.load(Ordering::Relaxed).saturating_add(bytes);
        if used > self.limit {
            return Err(Error(format!(
                "the open pages need more than {} MiB of memory. {ADVICE}",
                self.limit >> 20
            )));
        }
        if used > UNCHECKED_BYTES && !is_available(bytes + HEADROOM_BYTES) {
            return Err(Error(format!(
                "the open pages need {} MiB of memory, which is not available. {ADVICE}",
                used >> 20
            )));
        }
        self.used.fetch_add(bytes, Ordering::Relaxed);
        Ok(Reservation {
            budget: Arc::clone(self),
            bytes,
        })
    }
}

/// Tests an allocation without touching its memory. A decoder whose allocation failed would abort the process.
fn is_available(bytes: usize) -> bool {
    let mut probe = Vec::<u8>::new();
    let is_reserved = probe.try_reserve_exact(bytes).is_ok();
    std::hint::black_box(&probe);
    is_reserved
}

impl Reservation {
    pub(crate) fn grow_to(&mut self, bytes: usize) -> Result<(), Error> {
        if bytes > self.bytes {
            let mut addition = self.budget.reserve(bytes - self.bytes)?;
            self.bytes += std::mem::take(&mut addition.bytes);
        }
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Bytes that are charged to a budget for as long as they exist.
pub(crate) struct Buffer {
    pub(crate) bytes: Vec<u8>,
    _reservation: Reservation,
}

impl Buffer {
    pub(crate) fn zeroed(budget: &Arc<Budget>, length: usize) -> Result<Self, Error> {
        Ok(Self {
            _reservation: budget.reserve(length)?,
            bytes: vec![0; length],
        })
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
