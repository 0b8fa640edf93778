//! The requests in progress of one connection or of a whole node, with a `WaitLimit` for each kind.
//!
//! A request is counted from its admission to its response, so the limit covers every queue on its way, including those
//! of other nodes. A refused request has had no effect. Until a request is slow, nothing is allocated, locked or counted.

use crate::StatementId;
use crate::wait_limit::{Bounds, WaitLimit};
use quorate_types::sync::lock;
use quorate_types::{Monotonic, RequestError};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

/// The kinds of request that are limited separately, because they wait in different queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    /// A read of named partitions.
    Read,
    /// A read of token ranges, with or without an index.
    Scan,
    /// A plain write, a counter update, or a `BATCH` statement.
    Write,
    /// A protocol-level batch.
    Batch,
    /// A bulk load.
    Load,
    /// An LWT or a transaction.
    Serial,
}

const KINDS: usize = RequestKind::Serial as usize + 1;

/// The error for a request that could not finish in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("The node is overloaded: the request would wait too long for earlier ones; retry later")]
pub struct Backlogged;

impl From<Backlogged> for RequestError {
    fn from(refusal: Backlogged) -> Self {
        Self::Overloaded(refusal.to_string())
    }
}

/// The limits of one connection or node.
#[derive(Debug, Default)]
pub struct Backlog(OnceLock<Box<[Lane; KINDS]>>);

/// The limit for one kind. The flags repeat its state, for readers without the lock.
#[derive(Debug, Default)]
struct Lane {
    is_watching: AtomicBool,
    is_refusing: AtomicBool,
    state: Mutex<LaneState>,
}

#[derive(Debug, Default)]
struct LaneState {
    limit: WaitLimit,
    /// The statement that was refused last.
    refused: Option<StatementId>,
    /// The number of requests that were refused before decoding, and have not been reported.
    unreported: u64,
}

impl Lane {
    #[cold]
    fn update<T>(&self, change: impl FnOnce(&mut LaneState) -> T) -> T {
        let mut state = lock(&self.state);
        let result = change(&mut state);
        self.is_watching.store(!state.limit.is_idle(), Relaxed);
        self.is_refusing.store(state.limit.is_refusing(), Relaxed);
        result
    }

    #[inline]
    fn refuses_undecoded(&self, matches: impl FnOnce(&LaneState) -> bool) -> bool {
        self.is_refusing.load(Relaxed)
            && self.update(|state| {
                let refuses = state.limit.is_refusing() && matches(state);
                state.unreported += u64::from(refuses);
                refuses
            })
    }
}

impl Backlog {
    #[inline]
    fn watched_lane(&self, kind: RequestKind) -> Option<&Lane> {
        let lane = self.0.get()?.get(kind as usize)?;
        lane.is_watching.load(Relaxed).then_some(lane)
    }

    /// Admits or refuses a request. `statement` is its id, if it executes one statement.
    #[inline]
    pub fn enter(
        &self,
        kind: RequestKind,
        statement: Option<&StatementId>,
        now: Monotonic,
        bounds: Bounds,
    ) -> Result<BacklogEntry<'_>, Backlogged> {
        let lane = self.watched_lane(kind);
        let decide = |state: &mut LaneState| {
            let is_admitted = state.limit.enter(now, bounds);
            if !is_admitted {
                state.refused = statement.copied();
            }
            is_admitted
        };
        if lane.is_some_and(|lane| !lane.update(decide)) {
            return Err(Backlogged);
        }
        Ok(BacklogEntry {
            backlog: self,
            kind,
            bounds,
            is_counted: lane.is_some(),
        })
    }

    /// Returns whether protocol-level batches are being refused.
    #[inline]
    pub fn is_refusing_batches(&self) -> bool {
        self.watched_lane(RequestKind::Batch)
            .is_some_and(|lane| lane.is_refusing.load(Relaxed))
    }

    /// Returns whether the caller must refuse a protocol-level batch without decoding it.
    #[inline]
    pub fn refuses_batch(&self) -> bool {
        self.watched_lane(RequestKind::Batch)
            .is_some_and(|lane| lane.refuses_undecoded(|_| true))
    }

    /// Like [`Self::refuses_batch`], for an execution of the prepared statement with this id. Its kind is known only if
    /// it is the statement that was refused last.
    #[inline]
    pub fn refuses_prepared(&self, id: &[u8]) -> bool {
        let matches = |state: &LaneState| state.refused.is_some_and(|refused| refused == id);
        self.0
            .get()
            .is_some_and(|lanes| lanes.iter().any(|lane| lane.refuses_undecoded(matches)))
    }

    /// Returns the number of requests that were refused before decoding since the last call.
    #[inline]
    pub fn take_unreported(&self, kind: RequestKind) -> u64 {
        self.watched_lane(kind).map_or(0, |lane| {
            lane.update(|state| std::mem::take(&mut state.unreported))
        })
    }
}

/// A request that a [`Backlog`] has admitted. It leaves when this value is dropped.
#[derive(Debug)]
pub struct BacklogEntry<'a> {
    backlog: &'a Backlog,
    kind: RequestKind,
    bounds: Bounds,
    is_counted: bool,
}

impl BacklogEntry<'_> {
    /// Returns whether the request is a read that has timed out because of the queue. A burst is admitted before its cost
    /// is known. Its last reads have had no effect, so they can still be refused.
    pub fn is_crowded_out(&self, now: Monotonic, error: &RequestError) -> bool {
        matches!(self.kind, RequestKind::Read | RequestKind::Scan)
            && matches!(error, RequestError::ReadTimeout { .. })
            && self.backlog.watched_lane(self.kind).is_some_and(|lane| {
                lane.update(|state| state.limit.explains_timeout(now, self.bounds))
            })
    }

    /// Notes that the request has ended after `took`.
    #[inline]
    pub fn note_end(&self, now: Monotonic, took: Duration, has_succeeded: bool) {
        let is_slow_success = has_succeeded && took >= self.bounds.slow();
        let lane = if is_slow_success {
            let lanes = self.backlog.0.get_or_init(Box::default);
            lanes.get(self.kind as usize)
        } else {
            self.backlog.watched_lane(self.kind)
        };
        if let Some(lane) = lane {
            lane.update(|state| state.limit.note_end(now, took, has_succeeded, self.bounds));
        }
    }
}

impl Drop for BacklogEntry<'_> {
    #[inline]
    fn drop(&mut self) {
        if self.is_counted
            && let Some(lanes) = self.backlog.0.get()
            && let Some(lane) = lanes.get(self.kind as usize)
        {
            lane.update(|state| state.limit.leave(self.bounds));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: StatementId = [7; 16];

    fn enter(backlog: &Backlog, kind: RequestKind) -> Result<BacklogEntry<'_>, Backlogged> {
        let bounds = Bounds::of_connection(Duration::from_secs(2));
        backlog.enter(kind, Some(&ID), Monotonic(0), bounds)
    }

    #[test]
    fn fast_requests_leave_no_state() {
        let backlog = Backlog::default();
        let entry = enter(&backlog, RequestKind::Write).unwrap();
        entry.note_end(Monotonic(0), Duration::from_millis(100), true);
        drop(entry);
        assert!(backlog.0.get().is_none());
    }

    #[test]
    fn only_requests_like_the_refused_one_are_refused_before_decoding() {
        for kind in [RequestKind::Read, RequestKind::Batch] {
            let backlog = Backlog::default();
            let first = enter(&backlog, kind).unwrap();
            first.note_end(Monotonic(0), Duration::from_secs(1), true);
            let queued: Vec<_> = (0..20).map(|_| enter(&backlog, kind).unwrap()).collect();
            queued[0].note_end(Monotonic(0), Duration::from_secs(3), false);
            assert!(!backlog.refuses_prepared(&ID));
            assert_eq!(enter(&backlog, kind).err(), Some(Backlogged));

            let is_batch = kind == RequestKind::Batch;
            assert!(backlog.refuses_prepared(&ID) && !backlog.refuses_prepared(&[8; 16]));
            assert_eq!(backlog.refuses_batch(), is_batch);
            assert_eq!(backlog.take_unreported(kind), 1 + u64::from(is_batch));
            assert!(enter(&backlog, RequestKind::Write).is_ok());

            drop(queued);
            assert!(!backlog.refuses_prepared(&ID) && !backlog.refuses_batch());
            assert!(enter(&backlog, kind).is_ok());
        }
    }
}
