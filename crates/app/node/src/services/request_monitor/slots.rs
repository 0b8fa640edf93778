//! The table of client requests in progress.
//!
//! A request claims a slot by setting a bit, and reuses the slot's [`Recorder`]. A prepared statement is noted by its
//! id, so its execution neither allocates nor locks.

use crate::coordinator::recorder::Recorder;
use crate::services::prepared::{CachedStatement, PreparedStatements};
use quorate_internode::thread_number;
use quorate_types::Monotonic;
use quorate_types::sync::lock;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock};
use uuid::Uuid;

/// The number of shards. Additional threads share them.
const SHARDS: usize = 16;
/// A shard has this many groups of 64 slots. Further requests of its threads run without being listed.
const GROUPS: usize = 32;

/// The slots of all threads.
pub(super) struct Slots(Box<[[Group; GROUPS]]>);

#[derive(Default)]
struct Group {
    /// One bit for each claimed slot.
    claimed: AtomicU64,
    slots: OnceLock<Box<[Slot]>>,
}

/// The visible state of one request.
pub(super) struct Slot {
    pub(super) recorder: Recorder,
    /// The start in microseconds, or `u64::MAX` while the slot has no planned statement.
    started: AtomicU64,
    is_batch: AtomicBool,
    prepared_id: [AtomicU64; 2],
    unprepared: Mutex<Option<Arc<CachedStatement>>>,
}

/// Holds a slot until it is dropped.
pub(crate) struct SlotGuard<'a> {
    group: &'a Group,
    slot: &'a Slot,
    index: u32,
    holds_statement: bool,
}

impl Slots {
    pub(super) fn new() -> Self {
        Self(
            (0..SHARDS)
                .map(|_| std::array::from_fn(|_| Group::default()))
                .collect(),
        )
    }

    /// Claims the first free slot of this thread's shard.
    #[inline]
    pub(super) fn claim(&self) -> Option<SlotGuard<'_>> {
        for group in self.0.get(thread_number() % SHARDS)? {
            let set_lowest_free = |claimed: u64| Some(claimed | claimed.checked_add(1)?);
            if let Ok(before) = group.claimed.try_update(Acquire, Relaxed, set_lowest_free) {
                let slots = group
                    .slots
                    .get_or_init(|| (0..u64::BITS).map(|_| Slot::new()).collect());
                let index = before.trailing_ones();
                return Some(SlotGuard {
                    group,
                    slot: slots.get(index as usize)?,
                    index,
                    holds_statement: false,
                });
            }
        }
        None
    }

    /// Returns the start, the number and the slot of every planned request.
    pub(super) fn running(&self) -> Vec<(Monotonic, u64, &Slot)> {
        let groups = self.0.iter().flatten().zip(0_u64..);
        let slots =
            groups.filter_map(|(group, number)| Some(group.slots.get()?.iter().zip(number * 64..)));
        slots
            .flatten()
            .filter_map(|(slot, number)| Some((slot.started()?, number, slot)))
            .collect()
    }
}

impl Slot {
    fn new() -> Self {
        Self {
            recorder: Recorder::enabled(),
            started: AtomicU64::new(u64::MAX),
            is_batch: AtomicBool::new(false),
            prepared_id: [AtomicU64::new(0), AtomicU64::new(0)],
            unprepared: Mutex::default(),
        }
    }

    pub(super) fn started(&self) -> Option<Monotonic> {
        let started = self.started.load(Acquire);
        (started != u64::MAX).then_some(Monotonic(started))
    }

    /// Returns the statement, and whether it is the first of a batch. Check [`Self::started`] afterwards, because
    /// another request may have taken the slot.
    pub(super) fn statement(
        &self,
        prepared: &PreparedStatements,
    ) -> Option<(Arc<CachedStatement>, bool)> {
        let [high, low] = &self.prepared_id;
        let id = Uuid::from_u64_pair(high.load(Acquire), low.load(Acquire));
        let unprepared = lock(&self.unprepared).clone();
        Some((
            unprepared.or_else(|| prepared.get(id.as_bytes()))?,
            self.is_batch.load(Acquire),
        ))
    }
}

impl SlotGuard<'_> {
    /// Returns the slot's recorder, unless a part of an earlier request still uses it.
    #[inline]
    pub(crate) fn recorder(&self) -> Option<Recorder> {
        self.slot.recorder.reuse()
    }

    /// Lists the request as running.
    #[inline]
    pub(crate) fn publish(
        &mut self,
        started: Monotonic,
        statement: &Arc<CachedStatement>,
        is_batch: bool,
    ) {
        if statement.is_kept {
            let ([high, low], id) = (
                &self.slot.prepared_id,
                u128::from_be_bytes(statement.prepared.id),
            );
            high.store((id >> 64) as u64, Release);
            low.store(id as u64, Release);
        } else {
            *lock(&self.slot.unprepared) = Some(Arc::clone(statement));
            self.holds_statement = true;
        }
        self.slot.is_batch.store(is_batch, Release);
        self.slot.started.store(started.0, Release);
    }
}

impl Drop for SlotGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        self.slot.started.store(u64::MAX, Release);
        if self.holds_statement {
            *lock(&self.slot.unprepared) = None;
        }
        self.group.claimed.fetch_and(!(1 << self.index), Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_shard_refuses_a_claim_until_a_slot_is_released() {
        let slots = Slots::new();
        let mut guards: Vec<_> = std::iter::from_fn(|| slots.claim()).collect();
        assert_eq!(guards.len(), GROUPS * 64);
        let released = guards.remove(100).slot;
        assert!(std::ptr::eq(slots.claim().unwrap().slot, released));
    }
}
