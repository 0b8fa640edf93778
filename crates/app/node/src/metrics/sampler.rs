//! The sampled requests of this coordinator, from which staleness is measured and predicted.

use quorate_predict::{SampleStore, Selector};
use quorate_types::sync::lock;
use quorate_types::{Monotonic, TableId, Token};
use std::sync::{Mutex, MutexGuard};

/// Marks a request in progress as selected for sampling.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SampleTicket {
    pub(crate) table: TableId,
    pub(crate) token: Token,
    pub(crate) started: Monotonic,
    pub(crate) weight: u32,
}

/// Selects requests and keeps their samples. Only a selected request takes the lock.
#[derive(Debug, Default)]
pub(crate) struct Sampler {
    pub(crate) writes: Selector,
    pub(crate) reads: Selector,
    store: Mutex<SampleStore>,
}

impl Sampler {
    pub(crate) fn store(&self) -> MutexGuard<'_, SampleStore> {
        lock(&self.store)
    }
}
