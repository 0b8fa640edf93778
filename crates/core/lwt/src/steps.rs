//! The effect of each request on a partition's lock, commit records and abort bound.
//!
//! A transaction locks all its partitions but the last, the *primary*, where one round evaluates and commits it. These
//! rules treat a partition as one linearizable cell; [`crate::evaluate`] applies them within a round.
//!
//! # Invariants
//!
//! * **TX1** An attempt commits only above its primary's abort bound. Its locks are released without their writes only
//!   if it can no longer commit, so passing the bound proves that they are still held.
//! * **TX2** While a partition is locked, only the Finish of that attempt changes its rows.
//! * **TX3** A write of a commit record is chosen at most once, under the lock that preceded the commit.

use quorate_data::paxos_state::{
    CommittedWrite, Lock, PaxosInstance, Record, RequestId, RequestKind, Step, TransactionState,
};
use quorate_types::ProtocolBug;

/// The treatment of a request under the current transaction state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// Evaluate it.
    Run,
    /// Keep it queued until the lock is released.
    Wait,
    /// Its attempt cannot continue.
    Abort,
}

/// Returns whether a request may run now.
pub fn admit(state: &TransactionState, kind: &RequestKind) -> Admission {
    let deciding = match kind.step() {
        Some(Step::Read { attempt, .. }) => *attempt,
        Some(Step::Commit(commit)) => commit.attempt,
        _ => None,
    };
    if deciding.is_some_and(|attempt| attempt <= state.abort_bound) {
        return Admission::Abort; // TX1
    }
    match (&state.lock, kind.step()) {
        (Some(held), _) if waits_for(kind, held) => Admission::Wait,
        (Some(held), Some(Step::Lock { lock, .. })) if lock.attempt != held.attempt => {
            Admission::Abort
        }
        _ => Admission::Run,
    }
}

/// Returns whether a request must wait while `held` is the partition's lock (**TX2**).
pub fn waits_for(kind: &RequestKind, held: &Lock) -> bool {
    match kind.step() {
        _ if ends_transactions(kind) => false,
        _ if kind.is_read() => held.is_write && !ProtocolBug::ReadPassesLock.is_injected(),
        Some(Step::Lock { lock, waits, .. }) => *waits && lock.attempt != held.attempt,
        Some(Step::Commit(commit)) if commit.attempt.is_some() => true,
        _ => !ProtocolBug::LwtPassesLock.is_injected(),
    }
}

/// Returns whether a request only helps to end transactions. Such a request never waits and is never rejected for
/// overload, because others may be waiting for it.
pub fn ends_transactions(kind: &RequestKind) -> bool {
    matches!(
        kind.step(),
        Some(Step::Finish { .. } | Step::Forget { .. } | Step::Resolve { .. } | Step::Inspect)
    ) || matches!(kind, RequestKind::Settle)
}

/// Grants an admitted lock at the time `now`, unless its attempt already holds it.
pub fn grant(state: &mut TransactionState, lock: &Lock, now: u64) {
    if state.lock.is_none() && (lock.is_write || !ProtocolBug::NoReadLocks.is_injected()) {
        state.lock = Some(Lock {
            granted: now,
            ..lock.clone()
        });
    }
}

/// Returns the timestamp that a commit passes on to other partitions: its `own`, unless that is after the `horizon`.
pub const fn shared_timestamp(own: u64, now: u64, horizon: u64) -> u64 {
    if own > horizon { now } else { own }
}

/// Returns the timestamp of the write to a secondary partition. Its deletions may be one microsecond older, and must
/// still be later than the lock (**TX3**).
pub const fn own_timestamp(shared: u64, lock_ballot: u64) -> u64 {
    if lock_ballot < shared {
        shared
    } else {
        lock_ballot.saturating_add(2)
    }
}

/// Releases the lock if the attempt holds it. Returns the write to apply.
pub fn finish<'w>(
    state: &mut TransactionState,
    attempt: RequestId,
    primary: &PaxosInstance,
    write: Option<&'w CommittedWrite>,
) -> Option<&'w CommittedWrite> {
    // A restored copy of the primary can hold a record for the same attempt, but has not decided it.
    let lock = state.lock.take_if(|lock| {
        lock.attempt == attempt && lock.primary == *primary
            || ProtocolBug::FinishAnyLock.is_injected()
    })?;
    let write = write?;
    // TX3: a delayed copy of the Lock step can lock the partition again after the attempt has finished.
    if write.timestamp <= lock.granted && !ProtocolBug::FinishLateLock.is_injected() {
        return None;
    }
    state.version = write.timestamp;
    Some(write)
}

/// Keeps an attempt from committing from now on, and returns its record if it has one.
pub fn resolve(state: &mut TransactionState, attempt: RequestId) -> Option<Record> {
    if !ProtocolBug::NoAbortBound.is_injected() {
        state.abort_bound = state.abort_bound.max(attempt);
    }
    state.record_of(attempt).cloned()
}

/// Drops the commit record of an attempt.
pub fn forget(state: &mut TransactionState, attempt: RequestId) {
    state.records.retain(|record| record.attempt != attempt);
}
