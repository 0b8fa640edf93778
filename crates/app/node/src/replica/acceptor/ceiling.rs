//! Up to which moment there may be promises: a small file, written ahead of them.

use super::unix_micros;
use crate::World;
use crate::replica::LocalReplica;
use bytes::Bytes;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;

const BLOB: &str = "promises";
/// How far ahead the file is written, microseconds.
const AHEAD_MICROS: u64 = 2_000_000;
/// With less left it is written again, in time.
const LEFT_MICROS_MIN: u64 = 1_000_000;

/// What the disk knows of promises.
#[derive(Debug)]
pub(super) struct Ceiling {
    /// Microseconds since 1970: promises up to here are covered.
    known: AtomicU64,
    at_start: u64,
    /// Held by whoever writes the file.
    turn: tokio::sync::Mutex<()>,
}

impl Ceiling {
    /// Ballots that are later than this, seen from now, must be covered in another way.
    const AHEAD_MICROS_MAX: u64 = 12_000_000;

    pub(super) fn open<W: World>(world: &W) -> Result<Self, String> {
        let known = match world.load_blob(BLOB)? {
            None => 0,
            Some(bytes) => {
                let micros = <[u8; 8]>::try_from(&bytes[..]);
                u64::from_be_bytes(micros.map_err(|_| format!("the file {BLOB} is corrupt"))?)
            }
        };
        Ok(Self {
            known: AtomicU64::new(known),
            at_start: known,
            turn: tokio::sync::Mutex::new(()),
        })
    }

    pub(super) fn known(&self) -> u64 {
        self.known.load(Ordering::Acquire)
    }

    /// Up to when earlier lives may have promised something.
    pub(super) const fn at_start(&self) -> u64 {
        self.at_start
    }

    pub(super) fn can_cover<W: World>(&self, replica: &LocalReplica<W>, micros: u64) -> bool {
        micros <= self.known()
            || micros <= unix_micros(replica).saturating_add(Self::AHEAD_MICROS_MAX)
    }

    /// Completes when promises up to a moment are covered. The usual one is, long before it comes.
    pub(super) async fn cover<W: World>(
        &self,
        replica: &LocalReplica<W>,
        micros: u64,
    ) -> Result<(), String> {
        if micros.saturating_add(LEFT_MICROS_MIN) <= self.known() {
            return Ok(());
        }
        if micros > self.known() {
            return self.raise(replica, micros).await;
        }
        if self.turn.try_lock().is_ok() {
            let replica = replica.clone();
            replica.world().clone().spawn(async move {
                let ceiling = &replica.inner().registers.ceiling;
                if let Err(why) = ceiling.raise(&replica, micros + LEFT_MICROS_MIN).await {
                    tracing::warn!(why, "failed to store the upper bound of Paxos ballots; LWTs on this node may fail");
                }
            });
        }
        Ok(())
    }

    async fn raise<W: World>(&self, replica: &LocalReplica<W>, micros: u64) -> Result<(), String> {
        let _turn = self.turn.lock().await;
        if micros <= self.known() {
            return Ok(());
        }
        let next = micros
            .max(unix_micros(replica))
            .saturating_add(AHEAD_MICROS);
        let bytes = Bytes::copy_from_slice(&next.to_be_bytes());
        replica.world().persist_blob(BLOB, bytes).await?;
        self.known.store(next, Ordering::Release);
        Ok(())
    }
}
