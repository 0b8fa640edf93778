//! Bounds the times of the idempotency keys whose records a crash may have lost (**OP3**).
//!
//! A key may be ten seconds ahead of the node's clock. Without this bound, a node that has crashed would have to
//! refuse every key for that long.

use crate::World;
use crate::context::state_files::KEY_HORIZON;
use bytes::Bytes;
use quorate_data::counter::operation::AHEAD_MAX_MICROS;
use std::sync::atomic::{AtomicI64, Ordering};

/// A key that is at most this far ahead of the node's clock is accepted without storing a horizon.
const TOLERANCE_MICROS: i64 = 100_000;
/// The distance of a new horizon from its key. A client whose clock is ahead costs one sync in each such period.
const STEP_MICROS: i64 = 60_000_000;

/// A durable time that follows every accepted key that was ahead of the node's clock.
#[derive(Debug)]
pub(super) struct KeyHorizon {
    /// The horizon of the earlier runs.
    earlier: i64,
    stored: AtomicI64,
    storing: tokio::sync::Mutex<()>,
}

async fn store(world: &impl World, horizon: i64) -> bool {
    let contents = Bytes::copy_from_slice(&horizon.to_be_bytes());
    world.persist_blob(KEY_HORIZON.name, contents).await.is_ok()
}

impl KeyHorizon {
    pub(super) async fn open(world: &impl World, was_killed: bool) -> Self {
        let found = KEY_HORIZON.load(world, |bytes| {
            Some(i64::from_be_bytes(bytes[..].try_into().ok()?))
        });
        let (earlier, stored) = if let Ok(Some(horizon)) = found {
            (horizon, horizon)
        } else {
            // The last run may have been of a release without this file.
            let horizon = if was_killed {
                world.unix_micros().saturating_add(AHEAD_MAX_MICROS)
            } else {
                0
            };
            // After a failure, the first key from the future tries again.
            let is_stored = store(world, horizon).await;
            (i64::MAX, if is_stored { horizon } else { i64::MIN })
        };
        Self {
            earlier,
            stored: AtomicI64::new(stored),
            storing: tokio::sync::Mutex::new(()),
        }
    }

    /// Returns a time after every key that was accepted before this run `began`.
    pub(super) fn of_earlier_runs(&self, began: i64) -> i64 {
        self.earlier.clamp(
            began.saturating_add(TOLERANCE_MICROS),
            began.saturating_add(AHEAD_MAX_MICROS),
        )
    }

    /// Returns whether a later run would know that a key with the time `named_at` may have been accepted.
    pub(super) fn covers(&self, named_at: i64, now: i64) -> bool {
        named_at < now.saturating_add(TOLERANCE_MICROS)
            || named_at < self.stored.load(Ordering::Acquire)
    }

    /// Tries to move the horizon past a key.
    pub(super) async fn extend(&self, world: &impl World, named_at: i64) {
        let _storing = self.storing.lock().await;
        let horizon = named_at.saturating_add(STEP_MICROS);
        if named_at >= self.stored.load(Ordering::Acquire) && store(world, horizon).await {
            self.stored.store(horizon, Ordering::Release);
        }
    }
}
