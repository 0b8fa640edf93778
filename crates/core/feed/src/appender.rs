//! Turns a batch into the rows of one append, without the changes that the log already has.
//!
//! The caller reads the head if [`Appender::head`] is unknown, then the IDs of [`Appender::missing_seconds`], both at
//! `SERIAL` and in that order (**CF3**). It fetches the new changes that are stubs, writes the bodies of
//! [`Appender::plan`] at `QUORUM`, and then runs its swap.

use crate::log::{RowName, deletion_before};
use crate::{Batch, ChangeId, Head, Place, Segment, Truncation, stub};
use bytes::Bytes;
use quorate_data::Entry;
use quorate_data::change::Change;
use quorate_data::field::Field;
use quorate_data::paxos_state::Swap;
use quorate_types::{Epoch, ProtocolBug, murmur3_h1};
use std::collections::{BTreeMap, BTreeSet};

/// The size at which a segment ends. A consumer holds whole segments in memory.
const SEGMENT_BYTES: usize = 256 << 10;
/// A body up to this size is stored in the row of its segment, which saves a write.
const INLINE_BYTES_MAX: usize = 2 << 10;
/// Segments outlive the retention period by this much, so that a consumer can start at the oldest. Bodies outlive their
/// segments by as much.
pub(crate) const GRACE_SECS: u32 = 15;
/// A retry does not write a part again for this long. It is less than [`GRACE_SECS`], so the part outlives its segment.
const REUSE_MICROS: u64 = 10_000_000;
/// The size at which a group of parts ends.
const GROUP_BYTES: usize = 2 << 20;
/// The number of recent seconds whose IDs stay cached.
const CACHED_SECONDS: u64 = 5;

/// The circumstances of an append.
#[derive(Debug, Clone, Copy)]
pub struct AppendContext {
    /// The cluster time in microseconds since 1970.
    pub now_micros: u64,
    /// The sequencer's epoch, which is at least that of every node that has contributed to the batch.
    pub epoch: Epoch,
    /// The epoch of the last TRUNCATE since the feed was enabled.
    pub truncated: Epoch,
    /// The feed's retention period.
    pub ttl_secs: u32,
    /// The feed's ID watermark. Below format level 6 there is none, and IDs expire with the bodies.
    pub id_watermark: Option<u64>,
    /// The size of one part of a body.
    pub part_bytes: usize,
}

/// The writes of one append.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Append {
    /// The parts of the bodies that are not stored yet, each with its partition key.
    pub bodies: Vec<(Bytes, Entry)>,
    /// The write to the stream's partition.
    pub swap: Swap,
    /// The head afterwards.
    pub head: Head,
    /// The changes that it publishes, in order.
    pub ids: Vec<ChangeId>,
}

/// A sequencer's cache of one stream's log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Appender {
    head: Option<Head>,
    /// For some seconds, the sorted IDs of all changes up to that head.
    published: BTreeMap<u64, Vec<ChangeId>>,
    /// The parts that were stored since the last append, by partition key and suffix, with the time of their plan.
    stored: BTreeMap<(Bytes, Bytes), u64>,
}

impl Appender {
    /// Returns the cached head.
    pub const fn head(&self) -> Option<Head> {
        self.head
    }

    /// Takes the head that was read.
    pub const fn on_head(&mut self, head: Head) {
        self.head = Some(head);
    }

    /// Returns the seconds whose IDs must be read for a batch, in order. The caller must pass them to [`Self::on_ids`], or
    /// else call [`Self::on_failed`].
    pub fn missing_seconds(&mut self, batch: &Batch) -> Vec<u64> {
        let runs = batch.changes.chunk_by(|a, b| a.0.second() == b.0.second());
        let mut needed: BTreeSet<u64> = runs
            .filter_map(|run| Some(run.first()?.0.second()))
            .collect();
        let recent = batch.horizon.second().saturating_sub(CACHED_SECONDS)..=batch.horizon.second();
        self.published
            .retain(|second, _| needed.remove(second) || recent.contains(second));
        self.published
            .extend(needed.iter().map(|second| (*second, Vec::new())));
        match self.head {
            Some(head) if head.end.offset > 0 && !ProtocolBug::IdsOnlyInMemory.is_injected() => {
                needed
                    .range(..=head.newest_id_micros / 1_000_000)
                    .copied()
                    .collect()
            }
            _ => Vec::new(),
        }
    }

    /// Takes IDs that are in the log.
    pub fn on_ids(&mut self, mut ids: Vec<ChangeId>) {
        ids.sort_unstable();
        for (second, run) in by_second(&ids) {
            if let Some(published) = self.published.get_mut(&second) {
                published.extend(run);
                // This sort merges two sorted runs in linear time.
                published.sort();
            }
        }
    }

    /// Returns the append for a batch, or `None` if there is nothing to write.
    ///
    /// # Panics
    /// If the head or the IDs have not been read, or a new change has not been fetched.
    pub fn plan(&self, batch: &Batch, context: AppendContext) -> Option<Append> {
        let before = self.head.expect("CF3: the head has been read");
        let mut head = Head {
            time: context.now_micros.max(before.time + 1), // CF6
            horizon: before
                .as_of(context.now_micros)
                .horizon
                .max(batch.horizon.micros),
            ..before
        };
        if ProtocolBug::FeedTimeFromClock.is_injected() {
            head.time = context.now_micros;
        }
        if context.truncated > before.truncation.epoch {
            head.truncation = Truncation {
                epoch: context.truncated,
                time: head.time,
            };
        }
        let changes: Vec<_> = batch
            .changes
            .iter()
            .filter(|(id, change)| self.is_new(*id) && !is_truncated(change, head.truncation))
            .collect();
        let has_stub = changes.iter().any(|(_, change)| stub::is_stub(change));
        assert!(!has_stub, "CF2: a stub must not replace its change");
        if changes.is_empty() && !batch.wants_head && head.truncation == before.truncation {
            return None;
        }
        let mut append = Append {
            bodies: Vec::new(),
            swap: Swap {
                expected: before.entry(),
                entries: Vec::new(),
            },
            head,
            ids: changes.iter().map(|(id, _)| *id).collect(),
        };
        let mut bytes = 0;
        let mut first_time = head.time;
        for run in changes.chunk_by(|(_, change), (_, next)| {
            bytes += size_of::<ChangeId>() + change.len();
            // A large change is alone in its segment, so that its body is the same in every batch.
            let continues = bytes < SEGMENT_BYTES && next.len() < SEGMENT_BYTES;
            if !continues {
                bytes = 0;
            }
            continues
        }) {
            append.add_segment(run, first_time, context);
            first_time = append.head.time + 1;
        }
        append.add_ids_and_head(context);
        let time = append.head.time;
        debug_assert!(
            time > before.time || ProtocolBug::FeedTimeFromClock.is_injected(),
            "CF6: feed time {time} after {}",
            before.time
        );
        append.bodies.retain(|(key, part)| {
            let stored_at = self.stored.get(&(key.clone(), part.suffix.clone()));
            stored_at.is_none_or(|micros| time >= micros + REUSE_MICROS)
        });
        Some(append)
    }

    /// Returns whether the log lacks a change of the batch.
    ///
    /// # Panics
    /// If the IDs have not been read.
    pub fn is_new(&self, id: ChangeId) -> bool {
        let published = self.published.get(&id.second());
        published
            .expect("CF3: the IDs have been read")
            .binary_search(&id)
            .is_err()
    }

    /// Records that a quorum has some parts of the append that was planned with `context`.
    pub fn on_stored(&mut self, parts: &[(Bytes, Entry)], context: AppendContext) {
        self.stored
            .retain(|_, micros| context.now_micros < *micros + REUSE_MICROS);
        for (key, part) in parts {
            self.stored
                .insert((key.clone(), part.suffix.clone()), context.now_micros);
        }
    }

    /// Records that an append has been applied.
    pub fn on_applied(&mut self, append: Append) {
        self.stored.clear();
        self.head = Some(append.head);
        self.on_ids(append.ids);
    }

    /// Discards the cache after any other result, because another append may have been applied (**CF3**).
    pub fn on_failed(&mut self, batch: &Batch) {
        self.head = None;
        if ProtocolBug::CacheUnpublishedIds.is_injected() {
            self.on_ids(batch.changes.iter().map(|(id, _)| *id).collect());
        } else if !ProtocolBug::KeepIdsAfterConflict.is_injected() {
            self.published.clear();
        }
    }
}

/// Returns whether a change was planned before a TRUNCATE. That waits for majorities to empty their outboxes, so the change
/// is published or was never acknowledged by a quorum.
fn is_truncated(change: &Bytes, truncation: Truncation) -> bool {
    Change::peek_epoch(change).is_some_and(|epoch| epoch < truncation.epoch)
        && !ProtocolBug::PublishTruncated.is_injected()
}

fn by_second(sorted: &[ChangeId]) -> impl Iterator<Item = (u64, &[ChangeId])> {
    sorted
        .chunk_by(|a, b| a.second() == b.second())
        .filter_map(|run| Some((run.first()?.second(), run)))
}

/// Returns the partition key of a body, so that retries and other sequencers overwrite the same rows. It includes whatever
/// else decides the values and the lifetime of those rows.
fn body_key(first_id: ChangeId, body: &[u8], context: AppendContext) -> Bytes {
    let layout = (context.ttl_secs, context.part_bytes as u64);
    ((first_id, murmur3_h1(body)), layout).to_bytes()
}

impl Append {
    /// Returns the parts in groups, which are written one after the other. The queue for a peer can be smaller than a body.
    pub fn body_groups(&self) -> Vec<&[(Bytes, Entry)]> {
        let mut bytes = 0;
        let groups = self.bodies.split_inclusive(|(_, part)| {
            bytes = if bytes >= GROUP_BYTES { 0 } else { bytes } + part.fragment.len();
            bytes >= GROUP_BYTES
        });
        groups.collect()
    }

    fn add_segment(
        &mut self,
        changes: &[&(ChangeId, Bytes)],
        first_time: u64,
        context: AppendContext,
    ) {
        let count = changes.len() as u64;
        let mut encoded = Vec::new();
        count.put(&mut encoded);
        for change in changes {
            change.put(&mut encoded);
        }
        let end = Place {
            offset: self.head.end.offset + count,
            time: first_time + count - 1,
        };
        let mut segment = Segment {
            start: self.head.end,
            end,
            truncation: self.head.truncation,
            epoch: context.epoch,
            bytes: encoded.len() as u32,
            parts: 0,
            body: lz4_flex::block::compress(&encoded).into(),
        };
        drop(encoded);
        if segment.body.len() > INLINE_BYTES_MAX
            && let Some((first_id, _)) = changes.first()
        {
            let key = body_key(*first_id, &segment.body, context);
            let body = std::mem::replace(&mut segment.body, key);
            for part in body.chunks(context.part_bytes) {
                let ttl_secs = Some(context.ttl_secs + 2 * GRACE_SECS);
                let entry =
                    RowName::Part(segment.parts).entry(body.slice_ref(part), end.time, ttl_secs);
                self.bodies.push((segment.body.clone(), entry));
                segment.parts += 1;
            }
        }
        let ttl_secs = Some(context.ttl_secs + GRACE_SECS);
        self.swap.entries.push(RowName::Segment(end.time).entry(
            segment.to_bytes(),
            end.time,
            ttl_secs,
        ));
        self.head.end = end;
        self.head.time = end.time;
    }

    fn add_ids_and_head(&mut self, context: AppendContext) {
        let time = self.head.time;
        let ttl_secs = match context.id_watermark {
            Some(_) => None, // CF7
            None => Some(context.ttl_secs + 2 * GRACE_SECS),
        };
        for (second, run) in by_second(&self.ids) {
            self.swap.entries.push(RowName::Ids { second, time }.entry(
                ChangeId::encode_all(run),
                time,
                ttl_secs,
            ));
        }
        if let Some(newest) = self.ids.last() {
            self.head.newest_id_micros = self.head.newest_id_micros.max(newest.micros);
        }
        self.swap.entries.insert(0, self.head.entry());
        // A watermark in the future comes from a wrong clock, and would delete the rows of this append.
        if let Some(watermark) = context.id_watermark
            && (1..=context.now_micros).contains(&watermark)
        {
            let deletion = deletion_before(watermark, context.now_micros);
            self.swap.entries.insert(0, deletion);
        }
    }
}
