//! A cache of the shards that this node wrote last, so that an increment of a busy counter needs no read.
//!
//! # Invariants
//!
//! * **KS1** A cached shard is valid only until a mutation that may have deleted it is applied locally.

use bytes::Bytes;
use quorate_data::ColumnId;
use quorate_data::counter::{Increments, Shard, Shards};
use quorate_types::sync::lock;
use quorate_types::{Epoch, TableId};
use std::collections::HashMap;
use std::sync::Mutex;

/// The table and the key of a partition.
pub(super) type PartitionId = (TableId, Bytes);
use std::sync::atomic::{AtomicU64, Ordering};

/// The capacity of each of the cache's two generations.
const HALF_MAX: usize = 32_768;
/// Counters with longer keys are not cached.
const KEY_BYTES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct ShardCache {
    deletions: AtomicU64,
    /// The deletions that may be visible, although their completions have not run yet.
    pending_deletions: AtomicU64,
    generations: Mutex<Generations>,
}

/// Two generations of entries. When the younger one is full, the older one is dropped.
#[derive(Debug, Default)]
struct Generations {
    younger: HashMap<Box<[u8]>, CachedShard>,
    older: HashMap<Box<[u8]>, CachedShard>,
}

#[derive(Debug, Clone, Copy)]
struct CachedShard {
    era: Era,
    shard: Shard,
}

/// A period without deletions or a change of the shard id. Entries are valid only in their own era.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Era {
    deletions: u64,
    truncated: Epoch,
    /// The shard id.
    leader: [u8; 16],
}

impl Era {
    /// Returns the shard id.
    pub(super) fn leader(&self) -> Bytes {
        Bytes::copy_from_slice(&self.leader)
    }
}

impl ShardCache {
    /// Returns the current era for a shard id and a table that was last truncated at this epoch.
    pub(super) fn era(&self, leader: [u8; 16], truncated: Epoch) -> Era {
        if self.pending_deletions.load(Ordering::SeqCst) > 0 {
            self.invalidate();
        }
        Era {
            leader,
            deletions: self.deletions.load(Ordering::Acquire),
            truncated,
        }
    }

    /// Invalidates all entries, because counters may have been deleted.
    pub(super) fn invalidate(&self) {
        self.deletions.fetch_add(1, Ordering::AcqRel);
    }

    /// Suspends the cache until [`Self::end_deletion`] (**KS1**).
    pub(super) fn begin_deletion(&self) {
        self.pending_deletions.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn end_deletion(&self) {
        self.invalidate();
        self.pending_deletions.fetch_sub(1, Ordering::SeqCst);
    }

    /// Returns the shards of these counters in order, if all are cached.
    pub(super) fn of(
        &self,
        era: Era,
        partition: &PartitionId,
        of: &Increments,
    ) -> Option<Vec<Shard>> {
        let generations = lock(&self.generations);
        let known = |(suffix, column, _)| {
            let key = key_of(partition, suffix, column)?;
            let mut known = generations.younger.get(&key);
            known = known.or_else(|| generations.older.get(&key));
            known.filter(|known| known.era == era)
        };
        of.iter().map(|one| Some(known(one)?.shard)).collect()
    }

    /// Caches the shards that were written.
    pub(super) fn keep(&self, era: Era, partition: &PartitionId, counted: &Shards) {
        let mut generations = lock(&self.generations);
        for (suffix, column, shard) in counted.iter() {
            let Some(key) = key_of(partition, suffix, column) else {
                continue;
            };
            if generations.younger.len() >= HALF_MAX {
                generations.older = std::mem::take(&mut generations.younger);
            }
            let shard = *shard;
            generations.younger.insert(key, CachedShard { era, shard });
        }
    }
}

/// Returns the cache key of a shard. It is a copy, so that the request's buffer is not retained.
fn key_of((table, key): &PartitionId, suffix: &Bytes, column: ColumnId) -> Option<Box<[u8]>> {
    let length = key.len() + suffix.len();
    if length > KEY_BYTES_MAX {
        return None;
    }
    let mut whole = Vec::with_capacity(length + 20);
    whole.extend_from_slice(table.0.as_bytes());
    whole.extend_from_slice(&column.0.to_be_bytes());
    // The length is at most `KEY_BYTES_MAX`, so it fits.
    whole.extend_from_slice(&(key.len() as u16).to_be_bytes());
    whole.extend_from_slice(key);
    whole.extend_from_slice(suffix);
    Some(whole.into_boxed_slice())
}
