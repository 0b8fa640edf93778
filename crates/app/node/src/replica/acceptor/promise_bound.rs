//! Persists an upper bound on promised ballots. Promises are kept in memory, so after a restart the node treats every
//! ballot up to this bound as promised.

use super::cluster_micros;
use crate::World;
use crate::context::state_files::{self, StateFile};
use crate::context::world::BlobError;
use crate::replica::LocalReplica;
use bytes::Bytes;
use quorate_cluster::Level;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// How far ahead of the clock the bound is set, in microseconds.
const AHEAD_MICROS: u64 = 2_000_000;
/// How far ahead of a future ballot the bound is set. It is small because ballots jump to the bound after a restart, so
/// each restart would otherwise move them further ahead, and out of a point-in-time restore. In return, the bound is
/// written up to ten times a second while a fast client clock keeps ballots in the future.
const PAST_BALLOT_MICROS: u64 = 200_000;

/// A failure to read or write the upper bound on promised ballots.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PromiseBoundError {
    /// The file cannot be read or written.
    #[error(transparent)]
    Blob(#[from] BlobError),
}

fn load<W: World>(world: &W, file: StateFile) -> Result<u64, PromiseBoundError> {
    let micros = file.load(world, |bytes| <[u8; 8]>::try_from(&bytes[..]).ok())?;
    Ok(micros.map_or(0, u64::from_be_bytes))
}

/// The durable upper bound on promised ballots.
#[derive(Debug)]
pub(super) struct PromiseBound {
    /// The durable bound in microseconds since 1970.
    durable: AtomicU64,
    at_start: u64,
    moved_at_start: u64,
    /// Held while a blob is written.
    write_lock: tokio::sync::Mutex<()>,
}

impl PromiseBound {
    /// Ballots that are further ahead of the clock than this are stored in their partition instead.
    const AHEAD_MICROS_MAX: u64 = 12_000_000;

    pub(super) fn open<W: World>(world: &W) -> Result<Self, PromiseBoundError> {
        let durable = load(world, state_files::PROMISES)?;
        Ok(Self {
            durable: AtomicU64::new(durable),
            at_start: durable,
            moved_at_start: load(world, state_files::OUTCOMES)?,
            write_lock: tokio::sync::Mutex::new(()),
        })
    }

    pub(super) fn durable(&self) -> u64 {
        self.durable.load(Ordering::Acquire)
    }

    /// Returns the bound on the promises of earlier runs.
    pub(super) const fn at_start(&self) -> u64 {
        self.at_start
    }

    /// Returns the time that an earlier run has last passed to [`Self::store_moved`].
    pub(super) const fn moved_at_start(&self) -> u64 {
        self.moved_at_start
    }

    /// Stores the latest time in a request id whose outcome may be known only to other nodes. It has a file of its own,
    /// because it is too far ahead to be a promise.
    pub(super) async fn store_moved<W: World>(
        &self,
        replica: &LocalReplica<W>,
        level: Level,
        micros: u64,
    ) -> Result<(), PromiseBoundError> {
        if level < Level::OUTCOME_BOUND {
            return Ok(());
        }
        let _guard = self.write_lock.lock().await;
        let bytes = Bytes::copy_from_slice(&micros.to_be_bytes());
        Ok(replica
            .context
            .world
            .persist_blob(state_files::OUTCOMES.name, bytes)
            .await?)
    }

    pub(super) fn can_cover<W: World>(&self, replica: &LocalReplica<W>, micros: u64) -> bool {
        micros <= self.durable()
            || micros
                <= cluster_micros(&replica.context.clock).saturating_add(Self::AHEAD_MICROS_MAX)
    }

    /// Completes when the durable bound is at least `micros`. Usually it already is, because it is raised in the
    /// background when half of its margin is left.
    pub(super) async fn cover<W: World>(
        &self,
        replica: &Arc<LocalReplica<W>>,
        micros: u64,
    ) -> Result<(), PromiseBoundError> {
        if micros.saturating_add(AHEAD_MICROS / 2) <= self.durable() {
            return Ok(());
        }
        if micros > self.durable() {
            return self.raise(replica, micros, micros).await;
        }
        let wanted = cluster_micros(&replica.context.clock)
            .saturating_add(AHEAD_MICROS / 2)
            .max(micros.saturating_add(PAST_BALLOT_MICROS / 2));
        if wanted > self.durable() && self.write_lock.try_lock().is_ok() {
            let replica = replica.clone();
            replica.context.world.clone().spawn(async move {
                let promise_bound = &replica.acceptor.promise_bound;
                if let Err(error) = promise_bound.raise(&replica, micros, wanted).await {
                    let why = error.to_string();
                    tracing::warn!(why, "failed to store the upper bound of Paxos ballots; LWTs on this node may fail");
                }
            });
        }
        Ok(())
    }

    /// Sets the bound ahead of the clock and of a ballot's `micros`, unless it has reached `wanted`.
    async fn raise<W: World>(
        &self,
        replica: &LocalReplica<W>,
        micros: u64,
        wanted: u64,
    ) -> Result<(), PromiseBoundError> {
        let _guard = self.write_lock.lock().await;
        if wanted <= self.durable() {
            return Ok(());
        }
        let next = cluster_micros(&replica.context.clock)
            .saturating_add(AHEAD_MICROS)
            .max(micros.saturating_add(PAST_BALLOT_MICROS))
            // The bound must not fall, even if the clock has been set back meanwhile.
            .max(wanted);
        let bytes = Bytes::copy_from_slice(&next.to_be_bytes());
        replica
            .context
            .world
            .persist_blob(state_files::PROMISES.name, bytes)
            .await?;
        self.durable.store(next, Ordering::Release);
        Ok(())
    }
}
