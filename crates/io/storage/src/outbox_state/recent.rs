//! The changes that are only in memory and in the commit log. Most are released within a second, and so never cost a
//! write and a tombstone in RocksDB.

use bytes::Bytes;
use quorate_commitlog::LogPosition;
use quorate_data::change::ChangeId;
use quorate_data::outbox::{OutboxId, OutboxQuery};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// The memory of a change beyond its encoding.
const OVERHEAD_BYTES: usize = 192;

/// The bytes that the recent changes of all tables may still take.
#[derive(Debug, Clone)]
pub(crate) struct Allowance(Arc<AtomicUsize>);

impl Allowance {
    pub(crate) fn new(bytes: usize) -> Self {
        Self(Arc::new(bytes.into()))
    }
}

#[derive(Debug)]
struct Held {
    change: Bytes,
    /// The number of the table's write batch that has its rows.
    batch: u64,
    allowance: Allowance,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.allowance
            .0
            .fetch_add(self.change.len() + OVERHEAD_BYTES, Relaxed);
    }
}

/// The recent changes of one table.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    changes: BTreeMap<(OutboxId, ChangeId), Held>,
    /// For each write batch, the position of its first change, and the number that remain.
    batches: BTreeMap<u64, (LogPosition, usize)>,
}

impl Recent {
    /// Adds a change, unless it exceeds the allowance. Returns whether the change is held.
    pub(super) fn insert(
        &mut self,
        key: (OutboxId, ChangeId),
        change: &[u8],
        (batch, position): (u64, LogPosition),
        allowance: &Allowance,
    ) -> bool {
        if let Entry::Vacant(vacant) = self.changes.entry(key) {
            let take = |free: usize| free.checked_sub(change.len() + OVERHEAD_BYTES);
            if allowance.0.try_update(Relaxed, Relaxed, take).is_err() {
                return false;
            }
            vacant.insert(Held {
                change: Bytes::copy_from_slice(change),
                batch,
                allowance: allowance.clone(),
            });
            self.batches.entry(batch).or_insert((position, 0)).1 += 1;
        }
        true
    }

    pub(super) fn remove(&mut self, key: (OutboxId, ChangeId)) {
        if let Some(held) = self.changes.remove(&key)
            && let Entry::Occupied(mut batch) = self.batches.entry(held.batch)
        {
            batch.get_mut().1 -= 1;
            if batch.get().1 == 0 {
                batch.remove();
            }
        }
    }

    pub(super) fn get(&self, key: (OutboxId, ChangeId)) -> Option<Bytes> {
        Some(self.changes.get(&key)?.change.clone())
    }

    pub(super) fn oldest_micros(&self, outbox: OutboxId) -> Option<u64> {
        let ((first, id), _) = self.changes.range((outbox, ChangeId::default())..).next()?;
        (*first == outbox).then_some(id.micros)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (OutboxId, ChangeId, &[u8])> {
        self.changes
            .iter()
            .map(|((outbox, id), held)| (*outbox, *id, &held.change[..]))
    }

    /// Returns a position from which the commit log has all these changes.
    pub(super) fn logged_from(&self) -> Option<LogPosition> {
        self.batches.values().next().map(|(position, _)| *position)
    }

    /// Returns the changes of the first `batches` batches that a query selects. If it omits some, they overfill a page.
    pub(crate) fn select(
        &self,
        outbox: OutboxId,
        query: OutboxQuery,
        batches: u64,
    ) -> Vec<(ChangeId, Bytes)> {
        let key_at = |micros| (outbox, ChangeId::first_at(micros));
        let ranges = query
            .times()
            .map(|times| self.changes.range(key_at(times.start)..key_at(times.end)));
        let mut selected = Vec::new();
        let mut bytes = 0;
        for ((_, id), held) in ranges
            .into_iter()
            .flatten()
            .filter(|(_, held)| held.batch <= batches)
        {
            selected.push((*id, held.change.clone()));
            bytes += held.change.len();
            if bytes > query.bytes_max as usize && selected.len() > 1 {
                break;
            }
        }
        selected
    }
}
