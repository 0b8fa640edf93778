//! The shards that this node counted last: the next increment of a busy counter needs no read.
//!
//! # Invariants
//!
//! * **KS1** A shard is known only as long as nothing has been applied here that may have deleted it.

use crate::services::counters::batches::Place;
use bytes::Bytes;
use quorate_data::ColumnId;
use quorate_data::counter::Increments;
use quorate_data::counter::Shard;
use quorate_data::counter::Shards;
use quorate_types::Epoch;
use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;

/// Shards of the younger half, and of the older one.
const HALF_MAX: usize = 32_768;
/// Counters with longer keys are read each time.
const KEY_BYTES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct KnownShards {
    deletions: AtomicU64,
    halves: Mutex<Halves>,
}

/// When the younger half is full, the older one goes.
#[derive(Debug, Default)]
struct Halves {
    younger: HashMap<Box<[u8]>, Known>,
    older: HashMap<Box<[u8]>, Known>,
}

#[derive(Debug, Clone, Copy)]
struct Known {
    era: Era,
    shard: Shard,
}

/// A time in which nothing was deleted, and the leader's id was the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Era {
    deletions: u64,
    truncated: Epoch,
    /// Whose shards are counted.
    leader: [u8; 16],
}

impl Era {
    /// Whose shards are counted in it.
    pub(super) fn leader(&self) -> Bytes {
        Bytes::copy_from_slice(&self.leader)
    }
}

impl KnownShards {
    /// The present one of a leader, and of a table that was truncated in this epoch.
    pub(super) fn era(&self, leader: [u8; 16], truncated: Epoch) -> Era {
        Era {
            leader,
            deletions: self.deletions.load(Ordering::Acquire),
            truncated,
        }
    }

    /// Something may have been deleted.
    pub(super) fn forget(&self) {
        self.deletions.fetch_add(1, Ordering::AcqRel);
    }

    /// The shards of these counters in their order, if all are known.
    pub(super) fn of(&self, era: Era, place: &Place, of: &Increments) -> Option<Vec<Shard>> {
        let halves = self.halves.lock().unwrap_or_else(PoisonError::into_inner);
        let known = |(suffix, column, _)| {
            let key = key_of(place, suffix, column)?;
            let mut known = halves.younger.get(&key);
            known = known.or_else(|| halves.older.get(&key));
            known.filter(|known| known.era == era)
        };
        of.iter().map(|one| Some(known(one)?.shard)).collect()
    }

    /// Remembers what was counted.
    pub(super) fn keep(&self, era: Era, place: &Place, counted: &Shards) {
        let mut halves = self.halves.lock().unwrap_or_else(PoisonError::into_inner);
        for (suffix, column, shard) in counted.iter() {
            let Some(key) = key_of(place, suffix, column) else {
                continue;
            };
            if halves.younger.len() >= HALF_MAX {
                halves.older = std::mem::take(&mut halves.younger);
            }
            let shard = *shard;
            halves.younger.insert(key, Known { era, shard });
        }
    }
}

/// Whose shard it is, in bytes of its own: those of a request would keep all of it.
fn key_of((table, key): &Place, suffix: &Bytes, column: ColumnId) -> Option<Box<[u8]>> {
    let length = key.len() + suffix.len();
    if length > KEY_BYTES_MAX {
        return None;
    }
    let mut whole = Vec::with_capacity(length + 20);
    whole.extend_from_slice(table.0.as_bytes());
    whole.extend_from_slice(&column.0.to_be_bytes());
    // At most KEY_BYTES_MAX: it fits.
    whole.extend_from_slice(&(key.len() as u16).to_be_bytes());
    whole.extend_from_slice(key);
    whole.extend_from_slice(suffix);
    Some(whole.into_boxed_slice())
}
