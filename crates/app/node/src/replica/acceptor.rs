//! The Paxos acceptor for LWTs. It handles one message at a time for each partition.
//!
//! Promises are kept in memory, so that a failed condition or a serial read writes nothing to disk. A blob stores an
//! upper bound on them (the *promise bound*), and a restarted node treats every ballot up to it as promised. Accepted
//! proposals are stored in the Paxos state of the partition ([`quorate_data::paxos_state`]).
//!
//! # Invariants
//!
//! * **RA1** A promise is sent only if its ballot is below the durable promise bound or is stored in the Paxos state.
//! * **RA2** The Paxos state is read before the rows, so the rows are never older than it.
//! * **RA3** An accepted proposal is durable before it is acknowledged. The partition's next message waits for its write,
//!   even if the caller is dropped.
//! * **RA4** No ballot before a repair watermark is promised, because its state could be purged without a repair.

mod newest;
mod promise_bound;
mod reads;
mod stored;

use super::LocalReplica;
use crate::World;
use crate::context::clocks::Clock;
use crate::replica::admission::AdmittedPlan;
use crate::replica::outboxes::has_ballot_timestamps;
use bytes::Bytes;
pub(crate) use newest::newest_in;
use promise_bound::PromiseBound;
pub(crate) use promise_bound::PromiseBoundError;
use quorate_cluster::{Access, Metadata};
use quorate_data::paxos_state::{
    KeptResult, LwtOutcome, LwtOutcomes, PaxosInstance, PaxosState, RequestId, write_promise,
};
use quorate_data::read::{OverBudget, RoundRead};
use quorate_data::{DataReply, EncodedMutation, Entry, Mutation};
use quorate_engine::{DiskAdmission, EngineError};
use quorate_lwt::continuation::successor;
use quorate_lwt::{LOW_MEMORY, OVER_BUDGET, OutcomeCache, ResultCache};
use quorate_paxos::partition::{Preempted, Promised};
use quorate_types::sync::lock;
use quorate_types::{Ballot, Epoch, HostId, Monotonic, Token, TokenRange, WriteTimestamp};
use reads::read_rows;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
pub(crate) use stored::{DecidedPart, PART_SUFFIXES_MAX, decided_part, in_order, suffixes_of};
use stored::{StoredState, decided_entries, read_state};
use tokio::sync::oneshot;
use uuid::Uuid;

/// The age at which a promise is evicted from memory. No ballot at or below it is promised afterwards.
const PROMISE_KEPT: Duration = Duration::from_secs(10);
/// The number of promises in memory at which eviction first runs.
const PROMISES_MIN: usize = 1_024;
/// The number of promises above which younger promises are evicted too.
const PROMISES_MAX: usize = 1 << 16;
/// How far, in microseconds, the time in a request id may be ahead of this node's clock. Clients may generate
/// ids with their own clocks.
pub(crate) const ID_AHEAD_MAX_MICROS: u64 = 11_000_000;
/// The longest time for which a restarted node delays prepares whose ballots are below its promise bound.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The promises of this node, and the outcomes of recent LWTs.
#[derive(Debug)]
pub(crate) struct Acceptor {
    promise_table: Mutex<PromiseTable>,
    promise_bound: PromiseBound,
    outcomes: Mutex<OutcomeCache>,
    results: Mutex<ResultCache>,
    /// The time of the last range movement in microseconds. This node may not know outcomes from before it.
    moved: AtomicU64,
    /// The monotonic time of that movement. Unlike `moved`, it does not include [`ID_AHEAD_MAX_MICROS`].
    moved_at: AtomicU64,
    begun: Monotonic,
    /// Until this time, prepares below the promise bound of the previous run are delayed instead of rejected.
    delay_until: Monotonic,
}

/// The promises that are kept in memory.
#[derive(Debug)]
struct PromiseTable {
    /// The promise for each partition, behind the lock that serializes its messages.
    promises: HashMap<PaxosInstance, Arc<tokio::sync::Mutex<PartitionPromise>>>,
    /// No ballot at or before this time, in microseconds, can be promised.
    floor: u64,
    /// The number of promises at which the next eviction runs.
    full_at: usize,
}

/// The state of one partition that is kept in memory.
#[derive(Debug)]
struct PartitionPromise {
    promised: Promised,
    /// The time of the last promise that was sent without being stored in the Paxos state.
    unstored_micros: u64,
    first_change: Option<FirstChange>,
}

/// The first change that a prepare or proposal has found since the last restart, movement or loss of data. Those events
/// cannot have lost the outcomes of later changes.
#[derive(Debug, Clone, Copy)]
struct FirstChange {
    /// `None` if `TRUNCATE` may have removed the change.
    ballot_micros: Option<u64>,
    /// The layout and the value of `Acceptor::moved` at that time.
    layout: Epoch,
    moved: u64,
    /// Whether the metadata showed any `TRUNCATE` of the table. The rows disappear shortly before it does.
    was_truncated: bool,
}

impl FirstChange {
    /// `moved` is the value of `Acceptor::moved` from before `state` was read.
    fn new<W: World>(
        replica: &LocalReplica<W>,
        instance: &PaxosInstance,
        state: &PaxosState,
        admitted: AdmittedPlan,
        moved: u64,
    ) -> Self {
        let was_truncated = replica
            .context
            .cluster
            .with_metadata(|metadata| metadata.is_outdated(instance.table, Epoch::NONE));
        let may_be_truncated = was_truncated && state.accepted.is_none();
        Self {
            ballot_micros: (!may_be_truncated).then(|| state.accepted_ballot().micros),
            layout: admitted.layout,
            moved,
            was_truncated,
        }
    }
}

impl PartitionPromise {
    const fn new(ballot: Ballot) -> Self {
        Self {
            promised: Promised(ballot),
            unstored_micros: 0,
            first_change: None,
        }
    }

    /// Returns the ballot time of the first change, which is `current` unless an earlier one is still valid.
    fn first_change_micros(&mut self, current: FirstChange) -> Option<u64> {
        let events = |one: &FirstChange| (one.layout, one.moved, one.was_truncated);
        self.first_change
            .take_if(|first| events(first) != events(&current));
        self.first_change.get_or_insert(current).ballot_micros
    }
}

/// Returns the largest ballot of a microsecond.
const fn last_of(micros: u64) -> Ballot {
    Ballot {
        micros,
        proposer: HostId(Uuid::max()),
    }
}

/// A prepare request.
#[derive(Debug, Clone)]
pub(crate) struct Prepare {
    pub(crate) instance: PaxosInstance,
    pub(crate) epoch: Epoch,
    pub(crate) ballot: Ballot,
    pub(crate) knows: Ballot,
    pub(crate) requests: Vec<RequestId>,
    pub(crate) reads: Vec<RoundRead>,
}

/// The data returned with a promise.
#[derive(Debug)]
pub(crate) struct LocalPromise {
    pub(crate) paxos_state: Option<Bytes>,
    pub(crate) last: Vec<Entry>,
    pub(crate) rows: Vec<DataReply>,
    pub(crate) outcomes: Vec<Option<LwtOutcome>>,
    pub(crate) remembers_since: u64,
}

/// The reason why a prepare or proposal was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Refusal {
    Preempted(Ballot),
    /// This node has newer metadata that invalidates the round's plan.
    Stale(HostId),
    /// A read exceeds a limit, which the text names for the client.
    OverLimit(String),
    /// The step failed, and its effect is unknown.
    Failed(String),
}

impl From<Preempted> for Refusal {
    fn from(Preempted(ballot): Preempted) -> Self {
        Self::Preempted(ballot)
    }
}

impl From<OverBudget> for Refusal {
    fn from(_: OverBudget) -> Self {
        Self::OverLimit(OVER_BUDGET.to_owned())
    }
}

impl Acceptor {
    /// Opens the acceptor, treating every ballot that an earlier run may have promised as promised.
    pub(crate) fn open<W: World>(world: &W) -> Result<Self, PromiseBoundError> {
        let promise_bound = PromiseBound::open(world)?;
        let floor = promise_bound.durable();
        let now_micros = u64::try_from(world.unix_micros()).unwrap_or(0);
        let early = Duration::from_micros(floor.saturating_sub(now_micros));
        let promise_table = PromiseTable {
            promises: HashMap::new(),
            floor,
            full_at: PROMISES_MIN,
        };
        Ok(Self {
            promise_table: Mutex::new(promise_table),
            outcomes: Mutex::default(),
            results: Mutex::default(),
            moved: AtomicU64::new(0),
            moved_at: AtomicU64::new(0),
            begun: world.monotonic(),
            delay_until: world.monotonic().after(early.min(SILENCE_MAX)),
            promise_bound,
        })
    }

    /// Locks the promises. Poisoning is ignored, because a panic leaves no inconsistency that is worse than
    /// stopping.
    fn lock(&self) -> MutexGuard<'_, PromiseTable> {
        lock(&self.promise_table)
    }

    fn of(
        &self,
        instance: &PaxosInstance,
        now_micros: u64,
    ) -> Arc<tokio::sync::Mutex<PartitionPromise>> {
        let mut promise_table = self.lock();
        if promise_table.promises.len() >= promise_table.full_at {
            promise_table.evict(now_micros, self.promise_bound.durable());
        }
        if let Some(promise) = promise_table.promises.get(instance) {
            return Arc::clone(promise);
        }
        let floor = last_of(promise_table.floor);
        let new = Arc::new(tokio::sync::Mutex::new(PartitionPromise::new(floor)));
        // Copy the key, so that the possibly large message buffer is not retained.
        let instance = PaxosInstance {
            table: instance.table,
            key: Bytes::copy_from_slice(&instance.key),
            datacenter: instance.datacenter.as_deref().map(Bytes::copy_from_slice),
        };
        promise_table.promises.insert(instance, Arc::clone(&new));
        new
    }

    /// Returns the time, in microseconds, at or before which the outcomes of request ids may be forgotten.
    /// `last_micros` bounds the ballot of the partition's last change before a restart or movement, even if that was
    /// purged. Every request decided by then has an earlier id. `may_be_truncated` says that `TRUNCATE` may have
    /// removed that change.
    fn remembers_since<W: World>(
        &self,
        replica: &LocalReplica<W>,
        known: &OutcomeCache,
        last_micros: u64,
        may_be_truncated: bool,
    ) -> u64 {
        // Cap the promise bound of the previous run. If the clock once ran ahead, ids from that time would no longer be
        // accepted anyway. The start time is computed from the current clock, because a clock that was behind at
        // startup may have been corrected since.
        let begun = u64::try_from(replica.context.clock.unix_micros_at(self.begun)).unwrap_or(0);
        let last_id = begun.saturating_add(ID_AHEAD_MAX_MICROS);
        let before = self.promise_bound.at_start().min(last_id);
        // A node that gained the range while its clock was wrong has no watermark that would reveal purged state.
        let last_micros = last_micros.max(OutcomeCache::oldest_kept(unix_micros(
            &replica.context.clock,
        )));
        let moved_earlier = self.promise_bound.moved_at_start().min(last_id);
        let moved = self.moved.load(Ordering::Acquire).max(moved_earlier);
        // The promise bound is ahead of the clock, and alone would rule out the keys of new requests too.
        let (before, moved) = if may_be_truncated {
            let moved_at = Monotonic(self.moved_at.load(Ordering::Acquire));
            let moved_at =
                u64::try_from(replica.context.clock.unix_micros_at(moved_at)).unwrap_or(0);
            (before, moved.min(last_micros.max(moved_at)))
        } else {
            (before.min(last_micros), moved.min(last_micros))
        };
        before.max(known.remembers_since()).max(moved)
    }

    /// Returns the highest ballot that is promised in memory, or `None` while a message for the partition is handled.
    pub(crate) fn promised(&self, instance: &PaxosInstance) -> Option<Ballot> {
        let promise_table = self.lock();
        let Some(promise) = promise_table.promises.get(instance) else {
            return Some(last_of(promise_table.floor));
        };
        let partition = promise.try_lock().ok()?;
        Some(partition.promised.0)
    }

    /// Records the outcomes of requests.
    pub(crate) fn note<W: World>(&self, replica: &LocalReplica<W>, outcomes: LwtOutcomes) {
        let mut known = lock(&self.outcomes);
        known.note(outcomes, unix_micros(&replica.context.clock));
    }

    /// Records the results of committed transactions.
    pub(crate) fn note_results<W: World>(&self, replica: &LocalReplica<W>, results: &[KeptResult]) {
        if !results.is_empty() {
            lock(&self.results).note(results, unix_micros(&replica.context.clock));
        }
    }

    /// Returns the result of a committed transaction, if it is cached or in the partition's last decided proposal.
    pub(crate) async fn kept_result<W: World>(
        &self,
        replica: &LocalReplica<W>,
        primary: &PaxosInstance,
        request: RequestId,
    ) -> Option<KeptResult> {
        if let Some(cached) = lock(&self.results).of(request) {
            return Some(cached);
        }
        let accepted = read_state(replica, primary).await.ok()?.state.accepted?;
        accepted.into_kept_result(request)
    }

    /// Makes a restart count as the end of the running movement, if there is one. The node may stop after it has stored
    /// the metadata of that end, and before [`Self::ranges_have_moved`].
    pub(crate) async fn ranges_are_moving<W: World>(
        &self,
        replica: &LocalReplica<W>,
        metadata: &Metadata,
    ) -> Result<(), PromiseBoundError> {
        if metadata.movement.is_none() {
            return Ok(());
        }
        self.promise_bound
            .store_moved(replica, metadata.level, u64::MAX)
            .await
    }

    /// Records that the outcomes of all requests until now may be known only to other nodes.
    pub(crate) async fn ranges_have_moved<W: World>(
        &self,
        replica: &Arc<LocalReplica<W>>,
    ) -> Result<(), PromiseBoundError> {
        let now = unix_micros(&replica.context.clock);
        self.moved_at
            .store(replica.context.now().0, Ordering::Release);
        let moved = now.saturating_add(ID_AHEAD_MAX_MICROS);
        self.moved.store(moved, Ordering::Release);
        // Make this survive a restart.
        let level = replica.context.peek().level;
        self.promise_bound
            .store_moved(replica, level, moved)
            .await?;
        self.promise_bound.cover(replica, now).await
    }

    /// Treats every ballot up to now as promised, and every outcome as possibly forgotten, after a loss of data.
    pub(crate) async fn assume_lost_promises<W: World>(
        &self,
        replica: &Arc<LocalReplica<W>>,
    ) -> Result<(), PromiseBoundError> {
        {
            let mut promise_table = self.lock();
            promise_table.floor = promise_table.floor.max(unix_micros(&replica.context.clock));
        }
        self.ranges_have_moved(replica).await?;
        self.ranges_are_moving(replica, &replica.context.current_metadata())
            .await
    }

    /// Promises a ballot, and performs the reads that the proposer requested.
    pub(crate) async fn prepare<W: World>(
        &self,
        replica: &Arc<LocalReplica<W>>,
        prepare: Prepare,
    ) -> Result<LocalPromise, Refusal> {
        let context = &replica.context;
        let Prepare {
            instance,
            epoch,
            ballot,
            knows,
            requests,
            reads,
        } = prepare;
        if ballot.micros <= self.promise_bound.at_start() {
            // The round can proceed without this node. An immediate rejection would force the proposer to use
            // a ballot in the future.
            let silence = self.delay_until.since(context.now());
            context.world.sleep(silence).await;
        }
        let promise_lock = self.of(&instance, unix_micros(&replica.context.clock));
        let mut partition = promise_lock.lock().await;
        let promised = &mut partition.promised;
        let moved = self.moved.load(Ordering::Acquire);
        let admitted = admit(replica, &instance, epoch)?;
        let StoredState {
            fragment,
            state: paxos_state,
            floor_micros,
        } = read_state(replica, &instance).await?;
        promised.0 = promised.0.max(paxos_state.promised);
        promised.prepare(paxos_state.accepted_ballot(), ballot)?;
        let newest_id = requests.iter().map(|id| id.micros).max().unwrap_or(0);
        self.cover(replica, &instance, epoch, ballot, newest_id)
            .await?; // RA1
        if ballot.micros <= self.promise_bound.durable() {
            partition.unstored_micros = ballot.micros;
        }
        // The leader reserves one microsecond for each request.
        let before = ballot.micros.saturating_sub(requests.len().max(1) as u64);
        let rows = read_rows(replica, reads, before).await?; // RA2
        let last = match &paxos_state.accepted {
            Some(last) if last.is_decided && last.ballot > knows => {
                decided_entries(replica, &instance, last).await?
            }
            _ => Vec::new(),
        };
        if !replica.is_still_valid(admitted) {
            return Err(Refusal::Stale(context.me()));
        }
        // The last change would rule out a new idempotency key whenever another request has overtaken it.
        let current = FirstChange::new(replica, &instance, &paxos_state, admitted, moved);
        let change_micros = partition.first_change_micros(current);
        drop(partition);
        let known = lock(&self.outcomes);
        Ok(LocalPromise {
            paxos_state: fragment,
            last,
            rows,
            outcomes: requests.iter().map(|id| known.of(*id)).collect(),
            remembers_since: self.remembers_since(
                replica,
                &known,
                change_micros.unwrap_or(0).max(floor_micros),
                change_micros.is_none(),
            ),
        })
    }

    /// Makes a promise survive a restart. `newest_id` is the latest time in the ids of its requests.
    async fn cover<W: World>(
        &self,
        replica: &Arc<LocalReplica<W>>,
        instance: &PaxosInstance,
        epoch: Epoch,
        ballot: Ballot,
        newest_id: u64,
    ) -> Result<(), Refusal> {
        if self.promise_bound.can_cover(replica, ballot.micros) {
            let covered = self.promise_bound.cover(replica, ballot.micros).await;
            return covered.map_err(failed);
        }
        // The ballot is far in the future, so store the promise in the partition's Paxos state, where it affects no
        // other partition. The request ids are not far in the future, and the promise bound must cover them so that a
        // restarted node knows that it may have forgotten their outcomes.
        let now = cluster_micros(&replica.context.clock);
        let newest_id = newest_id.clamp(now, now.saturating_add(ID_AHEAD_MAX_MICROS));
        let covered = self.promise_bound.cover(replica, newest_id).await;
        covered.map_err(failed)?;
        let mut mutation = Mutation::new(instance.table, epoch, instance.key.clone());
        write_promise(&mut mutation, instance.datacenter.as_ref(), ballot);
        if replica.context.cluster.has_moved_away(&mutation) {
            return Err(Refusal::Stale(replica.context.me()));
        }
        let applied = replica.apply_here(mutation.into()).await;
        applied.map_err(|error| refusal_of(replica, error))
    }

    /// Accepts a proposal and applies its mutation, unless a higher ballot was promised.
    pub(crate) async fn propose<W: World>(
        &self,
        replica: &Arc<LocalReplica<W>>,
        instance: PaxosInstance,
        ballot: Ballot,
        mutation: EncodedMutation,
    ) -> Result<(), Refusal> {
        let promise_lock = self.of(&instance, unix_micros(&replica.context.clock));
        let mut partition = promise_lock.lock_owned().await;
        let promised = &mut partition.promised;
        let admitted = admit(replica, &instance, mutation.epoch)?;
        let accepted = if promised.is_of(ballot) || successor(promised.0) == Some(ballot) {
            Ballot::NONE
        } else {
            let moved = self.moved.load(Ordering::Acquire);
            // Boxed, so that the future of the usual case stays small.
            let paxos_state = Box::pin(read_state(replica, &instance)).await?.state;
            // There must be no await between admitting and applying. View builds rely on this.
            admit(replica, &instance, mutation.epoch)?;
            promised.0 = promised.0.max(paxos_state.promised);
            // Even a rejected proposal may soon arrive as a decided change, and would rule out the keys before it.
            let first = FirstChange::new(replica, &instance, &paxos_state, admitted, moved);
            if first.ballot_micros.is_some() && replica.is_still_valid(admitted) {
                partition.first_change_micros(first);
            }
            paxos_state.accepted_ballot()
        };
        partition.promised.propose(accepted, ballot)?;
        let mutation = replica.watermarks.trim_decided(mutation);
        let (applied_tx, applied_rx) = oneshot::channel();
        replica.apply_here_then(mutation, DiskAdmission::Everything, move |applied| {
            drop(partition); // RA3
            // The caller may have been dropped.
            drop(applied_tx.send(applied));
        });
        let applied = applied_rx.await.unwrap_or(Err(EngineError::Closed));
        applied.map_err(|error| refusal_of(replica, error))?;
        if !replica.is_still_valid(admitted) {
            return Err(Refusal::Stale(replica.context.me()));
        }
        // Later writes on this node must get later timestamps. A ballot that the rows do not use is ignored, because it is
        // in the future after a restart and would then disorder the writes to all tables.
        if has_ballot_timestamps(instance.table) {
            let micros = i64::try_from(ballot.micros).unwrap_or(i64::MAX);
            replica
                .context
                .clock
                .observe_timestamp(WriteTimestamp::saturating(micros));
        }
        Ok(())
    }
}

impl PromiseTable {
    /// Evicts old promises, and those that are stored in their Paxos state. If too many remain, evicts younger
    /// ones too.
    fn evict(&mut self, now_micros: u64, covered: u64) {
        let mut kept = u64::try_from(PROMISE_KEPT.as_micros()).unwrap_or(u64::MAX);
        self.evict_before(now_micros.saturating_sub(kept), covered);
        while self.promises.len() > PROMISES_MAX && kept > 1 {
            kept /= 2;
            self.evict_before(now_micros.saturating_sub(kept), covered);
        }
        self.full_at = PROMISES_MIN.max(2 * self.promises.len());
    }

    fn evict_before(&mut self, oldest: u64, covered: u64) {
        let mut floor = self.floor;
        self.promises.retain(|_, promise| {
            // The map is locked, so no new reference can appear.
            if Arc::strong_count(promise) > 1 {
                return true;
            }
            let Ok(partition) = promise.try_lock() else {
                return true;
            };
            let mut micros = partition.promised.0.micros;
            if micros > covered.max(oldest) {
                // This ballot is stored, or its message has failed. In the latter case, the previous promise still counts.
                micros = partition.unstored_micros;
            }
            if micros <= oldest {
                floor = floor.max(micros);
            }
            micros > oldest
        });
        self.floor = floor;
    }
}

/// Returns the cluster time in microseconds since 1970.
pub(crate) fn unix_micros<W: World>(clock: &Clock<W>) -> u64 {
    u64::try_from(clock.unix_micros()).unwrap_or(0)
}

/// Like [`unix_micros`], but returns the earlier time of a dispute. A promise bound that
/// followed a wrong clock would give future timestamps to the LWTs of all partitions after a restart.
pub(crate) fn cluster_micros<W: World>(clock: &Clock<W>) -> u64 {
    u64::try_from(clock.expiry_micros()).unwrap_or(0)
}

/// Checks that this node is neither fenced nor behind, and that the round's plan is valid under the current layout.
fn admit<W: World>(
    replica: &LocalReplica<W>,
    instance: &PaxosInstance,
    epoch: Epoch,
) -> Result<AdmittedPlan, Refusal> {
    if replica.context.fence.covers(instance.table) {
        return Err(Refusal::Failed("this replica is fenced".to_owned())); // FN1
    }
    match replica
        .context
        .fencing
        .check_not_behind((instance.table, epoch))
    {
        Err(failure) if failure.is_stale => return Err(Refusal::Stale(replica.context.me())),
        Err(failure) => return Err(Refusal::Failed(failure.message)),
        Ok(()) => {}
    }
    let range = || TokenRange::only(Token::of_key(&instance.key));
    let admitted = replica.admit_planned(Access::Write, (instance.table, epoch), range);
    admitted.ok_or(Refusal::Stale(replica.context.me()))
}

/// Returns the refusal for a write that has failed.
fn refusal_of<W: World>(replica: &LocalReplica<W>, error: EngineError) -> Refusal {
    match error {
        EngineError::Stale(_) => Refusal::Stale(replica.context.me()),
        error => failed(error),
    }
}

/// Returns the refusal for a read that has failed.
fn unreadable(error: EngineError) -> Refusal {
    if error.is_overloaded() {
        Refusal::Failed(LOW_MEMORY.to_owned())
    } else {
        failed(error)
    }
}

fn failed(error: impl std::error::Error) -> Refusal {
    Refusal::Failed(error.to_string())
}

#[cfg(test)]
mod tests;
