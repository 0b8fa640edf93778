//! Lists the unfinished batches in this node's batch log. A scan would also read every finished batch, because
//! tombstone GC removes those only minutes later.

use super::markers;
use crate::World;
use crate::context::NodeContext;
use bytes::Bytes;
use quorate_data::EncodedMutation;
use quorate_engine::EngineError;
use quorate_types::sync::lock;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The number of separately locked lists, and the capacity of each.
const SHARDS: usize = 16;
const SHARD_KEYS_MAX: usize = 2_048;

#[derive(Debug, Default)]
struct Shard {
    keys: Mutex<BTreeSet<Bytes>>,
    /// The number of [`Submission`]s.
    submissions: AtomicUsize,
}

/// A batch that may have passed its checks, but is not yet queued for the commit log.
pub(crate) struct Submission<'s>(&'s Shard);

impl Drop for Submission<'_> {
    fn drop(&mut self) {
        self.0.submissions.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The keys of the batches that may be unfinished.
#[derive(Debug, Default)]
pub(crate) struct OpenBatches {
    shards: [Shard; SHARDS],
    /// Whether no key is missing. It is false after a restart or an overflow.
    is_complete: AtomicBool,
    /// Whether new batches are rejected.
    is_closed: AtomicBool,
}

impl OpenBatches {
    fn shard(&self, key: &[u8]) -> &Shard {
        let index = key.last().map_or(0, |byte| usize::from(*byte) % SHARDS);
        self.shards.get(index).expect("the index is below SHARDS")
    }

    /// Counts a submission until the result is dropped.
    pub(crate) fn begin_submission(&self, key: &[u8]) -> Submission<'_> {
        let shard = self.shard(key);
        shard.submissions.fetch_add(1, Ordering::SeqCst);
        // Either a waiter sees the submission, or the caller's checks see the waiter's metadata.
        fence(Ordering::SeqCst);
        Submission(shard)
    }

    /// Waits for the submissions that have begun. Their threads may have checked them against older metadata.
    pub(crate) async fn wait_for_submissions(&self, world: &impl World) {
        for shard in &self.shards {
            while shard.submissions.load(Ordering::SeqCst) > 0 {
                world.sleep(Duration::from_millis(1)).await;
            }
        }
    }

    /// Adds a batch. It must already be readable, or a replay could take it for finished.
    pub(crate) fn add(&self, key: &[u8]) {
        let mut keys = lock(&self.shard(key).keys);
        if keys.len() < SHARD_KEYS_MAX {
            keys.insert(Bytes::copy_from_slice(key));
        } else {
            self.invalidate();
        }
    }

    fn remove(&self, key: &[u8]) {
        lock(&self.shard(key).keys).remove(key);
    }

    /// Records that keys may be missing.
    pub(crate) fn invalidate(&self) {
        self.is_complete.store(false, Ordering::SeqCst);
    }

    /// Removes all keys. Returns them, or `None` if the caller must scan the log instead. The caller must add the
    /// batches that it does not finish, or call [`Self::invalidate`].
    pub(crate) fn take(&self) -> Option<Vec<Bytes>> {
        let was_complete = self.is_complete.swap(true, Ordering::SeqCst);
        let keys = self
            .shards
            .iter()
            .flat_map(|shard| std::mem::take(&mut *lock(&shard.keys)))
            .collect();
        was_complete.then_some(keys)
    }

    /// Makes the batch log reject new batches, or accept them again.
    pub(crate) fn set_closed(&self, is_closed: bool) {
        self.is_closed.store(is_closed, Ordering::SeqCst);
    }

    /// Stores or removes a logged batch.
    pub(super) fn submit<W: World>(
        self: &Arc<Self>,
        context: &NodeContext<W>,
        record: EncodedMutation,
        on_complete: Box<dyn FnOnce(Result<(), EngineError>) + Send>,
    ) {
        let _submission = self.begin_submission(&record.key);
        let is_removal = record.only_deletes();
        let refusal = |message: &str| Err(EngineError::Io(message.to_owned()));
        if !is_removal && self.is_closed.load(Ordering::SeqCst) {
            // The log is about to be emptied. The coordinator chooses another node.
            return on_complete(refusal(
                "the batch log has a corrupt file and is being rebuilt",
            ));
        }
        let checked = markers::check_batch(&record, &context.peek());
        if checked.is_err() {
            return on_complete(checked);
        }
        let (owner, key) = (self.clone(), record.key.clone());
        context.world.apply_with_callback(record, move |stored, _| {
            if is_removal && stored.is_ok() {
                owner.remove(&key);
            } else {
                owner.add(&key);
            }
            on_complete(stored);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_and_overflow_need_a_scan() {
        let open = OpenBatches::default();
        assert_eq!(open.take(), None);
        let capacity = SHARDS * SHARD_KEYS_MAX;
        for (count, listed) in [
            (capacity, Some(capacity)),
            (capacity + 1, None),
            (0, Some(0)),
        ] {
            for key in 0..count {
                open.add(&key.to_be_bytes());
            }
            assert_eq!(open.take().map(|keys| keys.len()), listed);
        }
    }
}
