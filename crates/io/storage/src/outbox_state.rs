//! The outboxes of one table in memory: their recent changes, and the spans of their stored ones. Commit batches update
//! them, and `outbox` spills, loads and reads them.

mod recent;
mod spans;

pub(crate) use recent::{Allowance, Recent};

use crate::index_set::Family;
use bytes::Bytes;
use quorate_commitlog::LogPosition;
use quorate_data::Mutation;
use quorate_data::change::ChangeId;
use quorate_data::outbox::{OutboxId, OutboxSummary, for_each_write};
use quorate_types::sync::lock;
use rocksdb::WriteBatch;
use spans::Spans;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};

/// A change is stored at once if its outbox has one this much older. A stalled feed would take the memory of the others.
const BACKLOG_MICROS: u64 = 2_000_000;

#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(crate) recent: Recent,
    pub(crate) spans: Spans,
}

/// The outboxes of one table.
#[derive(Debug, Default)]
pub(crate) struct Outboxes {
    pub(crate) contents: Mutex<Contents>,
    /// The number of write batches of the table that have become visible.
    pub(crate) batches: AtomicU64,
    /// Whether the table has ever had a change. Otherwise, its commit batches need not take the lock.
    is_used: AtomicBool,
    /// The number of the last batch that has deleted a stored change, or 0 if that has been reported.
    deleted_in: AtomicU64,
}

impl Outboxes {
    /// Adds and removes the changes of a mutation that is logged at `position`, as part of a batch.
    pub(crate) fn stage(
        &self,
        (mutation, position): (&Mutation, LogPosition),
        allowance: &Allowance,
        family: &Family<'_>,
        batch: &mut WriteBatch,
        buffer: &mut Vec<u8>,
    ) {
        self.is_used.store(true, Release);
        let Contents { recent, spans } = &mut *lock(&self.contents);
        let number = self.batches.load(Acquire) + 1;
        spans.delete_closed(family, batch);
        for_each_write(mutation, buffer, |outbox, id, change| {
            if let Some(change) = change {
                let stored = spans.first_after(outbox, 0).map(|(_, span)| span.oldest);
                let mut oldest = stored.into_iter().chain(recent.oldest_micros(outbox));
                let has_backlog =
                    oldest.any(|micros| micros < id.micros.saturating_sub(BACKLOG_MICROS));
                if has_backlog
                    || !recent.insert((outbox, id), change, (number, position), allowance)
                {
                    spans.put((outbox, id), change, number, family, batch);
                }
            } else {
                recent.remove((outbox, id));
                if spans.may_have(outbox, id) {
                    batch.delete_cf(family, outbox.key(id));
                    self.deleted_in.store(number, Release);
                }
            }
        });
    }

    /// Records that all staged changes have become visible. Called only in commit batches.
    pub(crate) fn publish(&self) {
        self.batches.store(self.batches.load(Acquire) + 1, Release);
    }

    /// Returns whether stored changes have been deleted since the last call that returned `true`.
    pub(crate) fn take_deletions(&self) -> bool {
        let visible = 1..=self.batches.load(Acquire);
        let take = |number: u64| visible.contains(&number).then_some(0);
        self.deleted_in.try_update(Release, Acquire, take).is_ok()
    }

    /// Forgets all changes, because the table has been emptied.
    pub(crate) fn reset(&self) {
        *lock(&self.contents) = Contents::default();
    }

    /// Forgets the stored changes, which have been deleted.
    pub(crate) fn reset_stored(&self) {
        lock(&self.contents).spans = Spans::default();
    }

    /// **OB2**
    pub(crate) fn logged_from(&self) -> Option<LogPosition> {
        if !self.is_used.load(Acquire) {
            return None;
        }
        lock(&self.contents).recent.logged_from()
    }

    /// Returns a recent change, even if its batch is still being written.
    pub(crate) fn recent(&self, key: (OutboxId, ChangeId)) -> Option<Bytes> {
        lock(&self.contents).recent.get(key)
    }

    pub(crate) fn summaries(&self) -> Vec<OutboxSummary> {
        let contents = lock(&self.contents);
        let recent = contents
            .recent
            .iter()
            .map(|(outbox, id, change)| OutboxSummary {
                outbox,
                oldest_micros: id.micros,
                changes: 1,
                bytes: change.len() as u64,
            });
        let mut summaries = BTreeMap::new();
        for part in contents.spans.summaries().chain(recent) {
            let summary = summaries.entry(part.outbox).or_insert(OutboxSummary {
                changes: 0,
                bytes: 0,
                ..part
            });
            summary.oldest_micros = summary.oldest_micros.min(part.oldest_micros);
            summary.changes += part.changes;
            summary.bytes += part.bytes;
        }
        summaries.into_values().collect()
    }
}
