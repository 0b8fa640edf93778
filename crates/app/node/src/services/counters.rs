//! Counters. An increment goes to one replica, its leader, which adds it to its own shard and replicates the total.
//!
//! ```text
//!   coordinator ──Increment──▶ leader ──the partition's queue──▶ reads its own shards      batches.rs, cache.rs
//!                                                                logs their new totals
//!                              every replica ◀──ordinary write── sends them, at the request's level
//! ```
//!
//! Increments that are queued for a partition are summed into one batch, so that a busy counter needs one commit log
//! record for many increments. A request that the client may retry has an idempotency key
//! ([`operation`](quorate_data::counter::operation)).
//!
//! # Invariants
//!
//! * **CO1** A delta is sent to a second leader only if the first certainly did nothing. If that is unknown, the client
//!   gets a timeout of type `COUNTER`, which drivers do not retry.
//! * **CO2** A shard is sent to other replicas only after it is durable on its leader.
//! * **CO3** A node that may have lost a shard that it once sent starts shards with a new id, because a shard with an
//!   old sum and a new clock would win. Only a clean shutdown preserves the id and the records of operations.
//! * **CO4** A leader that may have missed a deletion continues a shard only after it has fetched the tombstones of a
//!   majority. A shard keeps its first timestamp, so a missed tombstone would hide all later increments. While
//!   it is cut from a running node, it also tries to fetch them before each batch.

mod attempts;
mod batches;
mod cache;
mod catch_up;
mod errors;
mod key_horizon;
mod receipt;

use crate::World;
use crate::context::detach_on_drop::DetachOnDrop;
use crate::context::in_progress::AttemptError;
use crate::context::lag::pending::PendingChange;
use crate::context::links::Links;
use crate::context::peer_calls::{FailureKind, PeerFailure};
use crate::context::world::{BlobError, random_bytes};
use crate::context::{NodeContext, state_files};
use crate::coordinator::recorder::Recorder;
use crate::coordinator::replica_faults::{self, failure_of_leader};
use crate::coordinator::session::Session;
use crate::coordinator::write_path::{PlannedWrite, WriteRequest, Writer, combine_outcomes};
use crate::membership::metadata_log::MetadataService;
use crate::replica::{CounterListener, LocalReplica};
use arc_swap::ArcSwap;
use batches::{BatchQueues, IncrementRequest, IncrementResult};
use bytes::Bytes;
use cache::ShardCache;
use errors::IncrementError;
use futures_util::future::{Either, join_all, select};
use key_horizon::KeyHorizon;
use quorate_cluster::{Level, Replica, ReplicaSet};
use quorate_coordinator::{Answer, Receipt, Tally};
use quorate_data::counter::Increments;
use quorate_data::counter::operation::{AGE_MAX_MICROS, AHEAD_MAX_MICROS, Attempt};
use quorate_data::{EncodedMutation, Mutation};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_request::Operation;
use quorate_types::{
    ConsistencyLevel, Deadline, FailureReason, HostId, Monotonic, RequestError, WriteType,
};
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

/// The state of this node as a counter leader.
#[derive(Debug)]
pub(crate) struct Counters {
    /// The id of this node's shards (**CO3**).
    shard: ArcSwap<[u8; 16]>,
    records: Records,
    key_horizon: KeyHorizon,
    /// When this node last found that it had lost writes, in microseconds since 1970.
    lost_writes_at: AtomicI64,
    /// Shards that were last updated before this timestamp may have been deleted elsewhere (**CO4**).
    suspect_before: AtomicI64,
    /// The latest pause of this node that `suspect_before` covers.
    suspected_pause: AtomicU64,
    known: ShardCache,
    queues: BatchQueues,
}

/// The records of idempotent operations that have survived from earlier runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Records {
    All,
    /// Records from before this start may be lost.
    SinceStart(Monotonic),
    /// The next start could not detect a loss, so no records may be written.
    None,
}

impl<W: World> CounterListener<W> for Counters {
    fn begin_deletion(&self) {
        self.known.begin_deletion();
    }

    fn end_deletion(&self) {
        self.known.end_deletion();
    }

    fn ranges_cleared(&self, world: &W) {
        self.renew_shard_id(world);
    }
}

/// Coordinates and leads counter increments.
pub(crate) struct CounterService<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    replica: Arc<LocalReplica<W>>,
    writer: Arc<Writer<W>>,
    counters: Arc<Counters>,
}

impl<W: World> CounterService<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        replica: &Arc<LocalReplica<W>>,
        writer: &Arc<Writer<W>>,
        counters: Arc<Counters>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            replica: replica.clone(),
            writer: writer.clone(),
            counters,
        })
    }

    /// Returns the state of the counter leader.
    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }
}

impl Counters {
    /// Takes the shard id left by a clean shutdown, which can be used only once, or else generates a new one.
    pub(crate) async fn open<W: World>(world: &W) -> Result<Self, BlobError> {
        let found = state_files::COUNTER_SHARD.load(world, |bytes| {
            matches!(bytes.len(), 0 | 16).then_some(bytes)
        })?;
        let was_killed = found.as_ref().is_some_and(Bytes::is_empty);
        // Clear the blob before any increment, so that the shutdown counts as unclean until it has completed.
        let is_gone = was_killed
            || world
                .persist_blob(state_files::COUNTER_SHARD.name, Bytes::new())
                .await
                .is_ok();
        let records = match (is_gone, was_killed) {
            // The disk may be full.
            (false, _) => Records::None,
            (true, true) => Records::SinceStart(world.monotonic()),
            (true, false) => Records::All,
        };
        let kept = found.filter(|_| is_gone);
        let kept = kept.and_then(|id| id.first_chunk().copied());
        Ok(Self {
            shard: ArcSwap::from_pointee(kept.unwrap_or_else(|| random_bytes(world))),
            records,
            key_horizon: KeyHorizon::open(world, was_killed).await,
            lost_writes_at: AtomicI64::new(i64::MIN),
            suspect_before: AtomicI64::new(world.unix_micros()),
            suspected_pause: AtomicU64::new(0),
            known: ShardCache::default(),
            queues: BatchQueues::default(),
        })
    }

    /// Returns the time, in microseconds since 1970, before which the records of operation ids may have been
    /// lost.
    fn remembers_since<W: World>(&self, context: &NodeContext<W>) -> i64 {
        let since_start = match self.records {
            Records::All => i64::MIN,
            Records::SinceStart(begun) => self
                .key_horizon
                .of_earlier_runs(context.clock.unix_micros_at(begun)),
            Records::None => i64::MAX,
        };
        let lost_at = self.lost_writes_at.load(Ordering::Acquire);
        since_start.max(lost_at.saturating_add(AHEAD_MAX_MICROS))
    }

    /// Stores the shard id at a clean shutdown, when every shard that was sent is durable locally.
    pub(crate) async fn close<W: World>(&self, context: &NodeContext<W>) -> Result<(), BlobError> {
        let forgets_until = self.remembers_since(context).saturating_add(AGE_MAX_MICROS);
        if context.clock.unix_micros() < forgets_until {
            // An earlier shutdown was unclean, and clients may still retry operations whose records were lost
            // then.
            return Ok(());
        }
        let shard = Bytes::copy_from_slice(&self.shard.load()[..]);
        context
            .world
            .persist_blob(state_files::COUNTER_SHARD.name, shard)
            .await
    }

    /// Starts a new shard id, because this node has lost shards that other replicas may hold (**CO3**).
    pub(crate) fn renew_shard_id<W: World>(&self, world: &W) {
        self.shard.store(Arc::new(random_bytes(world)));
    }

    /// Starts new shards, unless another increment has already replaced this id. Every id adds a cell to each
    /// counter that is incremented under it.
    fn retire_shard_id<W: World>(&self, id: &[u8], world: &W) {
        let current = self.shard.load();
        if current[..] == *id {
            self.shard
                .compare_and_swap(&current, Arc::new(random_bytes(world)));
        }
    }

    /// Starts new shards and distrusts the records of earlier operations, after a loss of data.
    pub(crate) fn assume_lost_writes<W: World>(&self, context: &NodeContext<W>) {
        self.renew_shard_id(&context.world);
        self.lost_writes_at
            .store(context.clock.unix_micros(), Ordering::Release);
    }

    /// Notes that this node was out of contact and may have missed deletions (**CO4**).
    pub(crate) fn suspect_missed_deletions<W: World>(&self, context: &NodeContext<W>) {
        let now = context.clock.next_timestamp().micros();
        if context.status.has_served() {
            self.suspect_before.fetch_max(now, Ordering::AcqRel);
        } else {
            // The earlier value may come from a wall clock that is ahead, and would keep every shard suspect.
            self.suspect_before.store(now, Ordering::Release);
        }
        self.known.invalidate();
    }

    /// Suspects missed deletions once after each pause of this node (**CO4**). The peers' echo would come too late for the
    /// increments that have waited for the node.
    fn suspect_after_pause<W: World>(&self, context: &NodeContext<W>) {
        let pause = context.silence.last_pause(context.now()).0;
        if pause > self.suspected_pause.load(Ordering::Acquire) {
            self.suspect_missed_deletions(context);
            self.suspected_pause.fetch_max(pause, Ordering::AcqRel);
        }
    }

    /// Sends each increment to its leader. With an idempotency key, each is applied at most once.
    pub(crate) async fn increment<W: World>(
        &self,
        service: &Arc<CounterService<W>>,
        request: &WriteRequest,
        increments: Vec<Mutation>,
        operation: Option<Operation>,
    ) -> Result<Option<Box<Receipt>>, RequestError> {
        if request.level == ConsistencyLevel::Any {
            let table = increments.first().map(|increment| increment.table);
            let table = table.and_then(|table| request.metadata.table_by_id(table));
            return Err(RequestError::Invalid(format!(
                "Consistency level ANY is not yet supported for counter table {}",
                table.map_or("", |table| &table.name)
            )));
        }
        // Check that every partition has enough live replicas before any increment is applied.
        let mut planned = service.writer.plan_writes(request, increments)?;
        if planned.len() == 1
            && let Some(planned) = planned.pop()
        {
            return self
                .increment_one(service, request, planned, operation)
                .await;
        }
        let outcomes = planned.into_iter().map(async |planned| {
            let required = planned.plan.block_for.total();
            let outcome = self
                .increment_one(service, request, planned, operation)
                .await;
            if outcome.as_ref().is_err_and(RequestError::is_indeterminate) {
                // OC1: the client may get the error of another partition.
                request.recorder.may_take_effect();
            }
            outcome.map_err(|error| match error {
                // Other partitions may have been incremented, so the request as a whole was not rejected.
                RequestError::Unavailable { .. } | RequestError::Overloaded(_) => {
                    unknown(request, required)
                }
                known => known,
            })
        });
        combine_outcomes(request, join_all(outcomes).await)
    }

    /// Applies one partition's increments, planning again until its leaders accept the plan.
    async fn increment_one<W: World>(
        &self,
        service: &Arc<CounterService<W>>,
        request: &WriteRequest,
        mut planned: PlannedWrite,
        operation: Option<Operation>,
    ) -> Result<Option<Box<Receipt>>, RequestError> {
        let mut request = request.clone();
        loop {
            let (increment, made) = (
                planned.hint.mutation.joined().clone(),
                planned.hint.created_millis,
            );
            let counted = self.increment_as_planned(service, &request, planned, operation);
            let (host, timeout_error) = match counted.await {
                Ok(receipt) => return Ok(receipt),
                Err(AttemptError::Failed(error)) => return Err(error),
                Err(AttemptError::StalePlan(host, timeout_error)) => (host, timeout_error),
            };
            if !service.writer.replan(&mut request, host).await {
                return Err(timeout_error);
            }
            let increment = EncodedMutation::decode(increment)
                .map_err(|corruption| RequestError::Server(corruption.to_string()))?;
            let increment = increment.planned_under(request.metadata.epoch);
            planned = service.writer.plan_write(&request, increment, made)?;
        }
    }

    async fn increment_as_planned<W: World>(
        &self,
        service: &Arc<CounterService<W>>,
        request: &WriteRequest,
        planned: PlannedWrite,
        operation: Option<Operation>,
    ) -> Result<Option<Box<Receipt>>, AttemptError> {
        let context = &service.context;
        let required = planned.plan.block_for.total();
        let admission = match operation {
            None => None,
            // Boxed because its future is large.
            Some(operation) => {
                Some(Box::pin(service.admit_attempt(request, &planned, operation)).await?)
            }
        };
        let attempt = admission.as_ref().map(|admission| admission.attempt);
        let admitted = admission
            .as_ref()
            .map(|admission| admission.leaders.as_slice());
        let leaders = leaders(service, request, &planned, admitted);
        let mut is_refused = false;
        let last_choice = leaders.last().map(|leader| leader.host_id);
        for leader in leaders {
            if leader.host_id == context.me() {
                let led = lead(service, request, planned.clone(), attempt).await?;
                if let LeaderOutcome::Counted(receipt) = led {
                    return Ok(receipt);
                }
                if attempt.is_none() && context.epoch() > request.metadata.epoch {
                    return Err(AttemptError::StalePlan(context.me(), all_declined()));
                }
                is_refused = true;
                continue;
            }
            // CO1: once the increment is sent, no other leader can take over.
            if attempt.is_none()
                && context.silence.is_unprobed(leader.host_id)
                && last_choice != Some(leader.host_id)
                && Box::pin(
                    context
                        .prober
                        .turns_silent(leader.host_id, request.deadline),
                )
                .await
            {
                continue;
            }
            let message = PeerRequest::Increment {
                mutation: planned.hint.mutation.joined().clone(),
                level: request.level,
                attempt,
                wants_holders: request.wants_holders()
                    && request.metadata.level >= Level::CONSISTENCY,
            };
            let asked = context
                .calls
                .ask_peer(leader.host_id, message, request.deadline);
            let reply = asked.await;
            record_leader(service, request, leader.host_id, reply.is_ok());
            let failure = match reply {
                Ok(PeerReply::NotCounted) => {
                    is_refused = true;
                    continue;
                }
                Ok(_) if !request.wants_holders() => return Ok(None),
                Ok(reply) => {
                    request.recorder.may_take_effect(); // OC1
                    let report =
                        Box::pin(service.report_remote(request, &planned, leader.host_id, reply));
                    return Ok(report.await);
                }
                Err(failure) if failure.did_nothing => continue,
                // The increment was not applied.
                Err(failure) if failure.is_stale => {
                    return Err(AttemptError::StalePlan(leader.host_id, all_declined()));
                }
                Err(failure) => failure,
            };
            let answer = Answer::Failed(failure.reason);
            request.recorder.failed(|| {
                let mut receipt =
                    service.remote_receipt(request, &planned, &[leader.host_id], answer);
                for entry in receipt.replicas.iter_mut().filter(|entry| entry.asked) {
                    entry.cause = Some(failure.cause());
                }
                receipt
            });
            let explanation = replica_faults::describe(&leader.address, &failure);
            request.recorder.explain_with(explanation);
            // CO1: it is unknown whether the increment was applied.
            return Err(leader_failure(request, required, leader, failure.reason).into());
        }
        if attempt.is_some() {
            // Another attempt may have been applied.
            return Err(unknown(request, required).into());
        }
        if is_refused {
            return Err(all_declined().into());
        }
        Err(AttemptError::Failed(RequestError::Unavailable {
            level: request.level,
            required,
            alive: 0,
            datacenter: None,
        }))
    }

    /// Returns whether an operation was applied on this node. If not, no earlier attempt at it will be.
    pub(crate) async fn promise<W: World>(
        &self,
        service: &Arc<CounterService<W>>,
        increment: Bytes,
        attempt: Attempt,
        deadline: Deadline,
    ) -> Result<bool, PeerFailure> {
        let increment = Mutation::decode(increment)?;
        let increments = Increments::of(&increment).map_err(PeerFailure::corrupt)?;
        let queued = IncrementRequest::Promise(increments, attempt);
        let partition = (increment.table, increment.key);
        let refused = match within(
            service,
            deadline,
            self.queues.wait(service, partition, queued, deadline),
        )
        .await
        {
            Some(IncrementResult::Promised) => return Ok(false),
            Some(IncrementResult::WasCounted) => return Ok(true),
            Some(IncrementResult::Refused(why)) => why.to_string(),
            Some(IncrementResult::Failed(error)) => error.to_string(),
            Some(IncrementResult::Counted(_)) | None => "the counter update timed out".to_owned(),
        };
        Err(PeerFailure::new(FailureReason::Unknown, &refused))
    }

    /// Leads an increment that a peer coordinates. After the reply `NotCounted`, another replica may lead it.
    pub(crate) async fn lead_for<W: World>(
        &self,
        service: &Arc<CounterService<W>>,
        from: HostId,
        mutation: Bytes,
        (level, wants_holders): (ConsistencyLevel, bool),
        attempt: Option<Attempt>,
        timeout: Duration,
    ) -> Result<PeerReply, PeerFailure> {
        let context = &service.context;
        let increment = EncodedMutation::decode(mutation)?;
        service
            .metadata_service
            .wait_for_plan_epoch(from, increment.epoch, None)
            .await?;
        // It keeps the explanation of a failure.
        let recorder = Recorder::enabled();
        recorder.begin(false, 0);
        let request = WriteRequest {
            metadata: context.current_metadata(),
            level,
            write_type: WriteType::Counter,
            timestamp: context.clock.next_timestamp(),
            started: context.now(),
            deadline: Deadline(context.now().after(timeout)),
            service_level: None,
            wants_receipt: wants_holders,
            recorder,
            session: Session::default(),
        };
        let replicas = request
            .metadata
            .replicas_in(increment.table, increment.token());
        if replicas.is_some_and(|set| !set.is_natural(context.me())) {
            return Err(PeerFailure::stale());
        }
        let lead = async {
            let writer = &service.writer;
            let planned = match writer.plan_write(&request, increment, context.clock.write_millis())
            {
                // The coordinator could plan the write, so another leader may be able to.
                Err(RequestError::Unavailable { .. } | RequestError::Overloaded(_)) => {
                    return Ok(PeerReply::NotCounted);
                }
                planned => planned?,
            };
            let led = lead(service, &request, planned, attempt).await?;
            Ok(match led {
                LeaderOutcome::Counted(Some(receipt)) if wants_holders => PeerReply::CountedBy {
                    epoch: receipt.epoch,
                    holders: receipt.acknowledged_by(),
                },
                LeaderOutcome::Counted(_) => PeerReply::Done,
                LeaderOutcome::Declined => PeerReply::NotCounted,
            })
        };
        lead.await.map_err(|error| {
            failure_of_leader(&error, request.recorder.take().explanation.as_deref())
        })
    }
}

/// Returns the live replicas that can lead an increment, with healthy, well-connected and local ones first. With an
/// idempotency key, only the `admitted` ones can.
///
/// An increment times out if its leader has just hung (**CO1**). Among equals, this node therefore comes first, and then
/// the peers that owe the fewest replies to probes. Admitted replicas have just answered, and keep the order of the ring.
fn leaders<'p, W: World>(
    service: &CounterService<W>,
    request: &WriteRequest,
    planned: &'p PlannedWrite,
    admitted: Option<&[HostId]>,
) -> Vec<&'p Arc<Replica>> {
    let here = &service.context.identity().datacenter;
    let replicas = request
        .metadata
        .replicas_in(planned.mutation.table, planned.mutation.token());
    let can_lead = |replica: &&Arc<Replica>| {
        // A replica that is pending or behind does not have all shards yet.
        let has_shards = replicas
            .as_ref()
            .is_some_and(|set| set.is_natural(replica.host_id))
            && !request
                .metadata
                .catch_up
                .is_behind(planned.mutation.table, replica.host_id);
        has_shards && admitted.is_none_or(|hosts| hosts.contains(&replica.host_id))
    };
    let mut leaders: Vec<&Arc<Replica>> = planned.plan.contacts.iter().filter(can_lead).collect();
    let links = &service.context.links;
    let silence = &service.context.silence;
    let me = service.context.me();
    leaders.sort_by_cached_key(|replica| {
        let owed_replies = if admitted.is_some() || replica.host_id == me {
            None
        } else {
            Some(silence.detector().unanswered(replica.host_id))
        };
        (
            silence.is_uninformed(replica.host_id), // CO4
            service.context.health.is_impaired(replica.host_id),
            silence.contains(replica.host_id),
            links.has_faults()
                && !reaches_level(links, replica.host_id, replicas.as_ref(), planned),
            replica.datacenter != *here,
            owed_replies,
        )
    });
    leaders
}

/// Returns whether a leader reaches enough replicas for the level of an increment. They may include some that are down
/// for this node.
#[cold]
fn reaches_level(
    links: &Links,
    leader: HostId,
    replicas: Option<&ReplicaSet>,
    planned: &PlannedWrite,
) -> bool {
    let mut tally = Tally::new(&planned.plan.block_for);
    let replicas = replicas.into_iter().flat_map(ReplicaSet::all);
    for replica in replicas.filter(|replica| links.reaches(leader, replica.host_id)) {
        tally.count(replica);
    }
    tally.is_satisfied()
}

/// Runs `work` until the deadline. Returns `None` on timeout.
async fn within<W: World, T>(
    service: &CounterService<W>,
    deadline: Deadline,
    work: impl Future<Output = T>,
) -> Option<T> {
    let context = &service.context;
    let late = pin!(context.world.sleep(deadline.remaining(context.now())));
    match select(pin!(work), late).await {
        Either::Left((done, _)) => Some(done),
        Either::Right(_) => None,
    }
}

/// The outcome of an increment that this node was asked to lead.
enum LeaderOutcome {
    Counted(Option<Box<Receipt>>),
    /// The increment was not applied, and this node cannot lead it.
    Declined,
}

/// Applies a planned increment locally and replicates it. The work continues after the request has timed out.
async fn lead<W: World>(
    service: &Arc<CounterService<W>>,
    request: &WriteRequest,
    planned: PlannedWrite,
    attempt: Option<Attempt>,
) -> Result<LeaderOutcome, RequestError> {
    let required = planned.plan.block_for.total();
    let led = {
        let (service, request) = (service.clone(), request.clone());
        async move { count_and_write(&service, request, planned, attempt).await }
    };
    let led = DetachOnDrop::new(service.context.world.clone(), led);
    let led = within(service, request.deadline, led).await.flatten();
    led.unwrap_or_else(|| {
        record_leader(service, request, service.context.me(), false);
        Err(unknown(request, required))
    })
}

/// Reports the wait for the leader of an increment, for the slow-query log.
fn record_leader<W: World>(
    service: &CounterService<W>,
    request: &WriteRequest,
    leader: HostId,
    has_answered: bool,
) {
    let answer = if has_answered {
        "leader"
    } else {
        "leader, failed"
    };
    service
        .writer
        .record_wait(request, "counter update", leader, answer);
}

/// Applies a planned increment locally and replicates the result, planning again as often as necessary.
async fn count_and_write<W: World>(
    service: &Arc<CounterService<W>>,
    mut request: WriteRequest,
    mut planned: PlannedWrite,
    attempt: Option<Attempt>,
) -> Result<LeaderOutcome, RequestError> {
    let context = &service.context;
    let (table, mut counted) = (planned.mutation.table, None);
    loop {
        let (result, pending) = match counted.take() {
            Some(result) => (
                result,
                context.lag.pending_change(table, planned.mutation.token()),
            ),
            None => match count(service, &request, &planned, attempt).await? {
                Some(applied) => applied,
                None => return Ok(LeaderOutcome::Declined),
            },
        };
        record_leader(service, &request, context.me(), true);
        // The increment was applied at this node's epoch at that time, which may differ from the plan's.
        let sent = if result.epoch == request.metadata.epoch {
            result.clone()
        } else {
            result.planned_under(request.metadata.epoch)
        };
        let written = service.writer.write_counted(&request, &planned, sent);
        pending.finish();
        let (host, timeout_error) = match written.await {
            Ok(receipt) => return Ok(LeaderOutcome::Counted(receipt)),
            Err(AttemptError::Failed(error)) => return Err(error),
            Err(AttemptError::StalePlan(host, timeout_error)) => (host, timeout_error),
        };
        if !service.writer.replan(&mut request, host).await {
            return Err(timeout_error);
        }
        // A `TRUNCATE` has removed the increment, so it must be applied again.
        if !request.metadata.is_outdated(table, result.epoch) {
            counted = Some(result);
        }
        let (increment, made) = (planned.mutation, planned.hint.created_millis);
        let increment = increment.planned_under(request.metadata.epoch);
        planned = service
            .writer
            .plan_write(&request, increment, made)
            .map_err(|_| timeout_error)?;
    }
}

/// Applies a planned increment locally, and returns the mutation to replicate. `None` means that it was not
/// applied and that this node cannot lead it.
async fn count<W: World>(
    service: &Arc<CounterService<W>>,
    request: &WriteRequest,
    planned: &PlannedWrite,
    attempt: Option<Attempt>,
) -> Result<Option<(EncodedMutation, PendingChange)>, RequestError> {
    let context = &service.context;
    // A retried operation may have been applied here, in which case no other node can lead it.
    if context.health.is_full(context.me()) && attempt.is_none_or(attempts::is_first) {
        return Ok(None);
    }
    let increment = &planned.mutation;
    let partition = (increment.table, increment.key.clone());
    let increments = Increments::of(increment).map_err(|corruption| {
        RequestError::Server(format!("a counter update is corrupt: {corruption}"))
    })?;
    let queued = IncrementRequest::Count(increments, attempt);
    let queues = &service.counters.queues;
    // The new total can be read here before it is sent, so barriers must already wait for it.
    let pending = context
        .lag
        .pending_change(increment.table, increment.token());
    match queues
        .wait(service, partition, queued, request.deadline)
        .await
    {
        IncrementResult::Counted(counted) => Ok(Some((counted, pending))),
        IncrementResult::Refused(why) => {
            pending.finish();
            tracing::debug!(
                why = why.to_string(),
                "this node declined to lead a counter update"
            );
            Ok(None)
        }
        IncrementResult::Failed(IncrementError::TimedOut) => {
            // Nothing was stored. An unfinished change would be reported as a lost write until the next repair.
            pending.finish();
            Err(unknown(request, planned.plan.block_for.total()))
        }
        IncrementResult::Failed(error) => {
            if matches!(
                error,
                IncrementError::KeyReused | IncrementError::TableDropped
            ) {
                // Nothing was stored, so no replica lacks a write.
                pending.finish();
            }
            tracing::warn!(
                error = error.to_string(),
                "a counter update failed and may or may not have been applied"
            );
            let mut failure = PeerFailure::new(FailureReason::Unknown, &error.to_string());
            if let IncrementError::Engine(error) = &error {
                failure.kind = FailureKind::of_engine(error);
            }
            let explanation = replica_faults::describe(&context.identity().internode, &failure);
            request.recorder.explain_with(explanation);
            Err(RequestError::WriteFailure {
                level: request.level,
                received: 0,
                block_for: 1,
                write_type: WriteType::Counter,
                failures: vec![(
                    context.identity().internode.to_string(),
                    FailureReason::Unknown,
                )],
            })
        }
        IncrementResult::Promised | IncrementResult::WasCounted => {
            Err(unknown(request, planned.plan.block_for.total()))
        }
    }
}

/// Returns the error for an increment that no replica could lead. It was not applied.
fn all_declined() -> RequestError {
    RequestError::Overloaded(
        "too many counter updates are queued for this partition, or its replicas have full or faulty disks or cannot reach each other"
            .to_owned(),
    )
}

/// Returns the error for an increment whose outcome is unknown.
fn unknown(request: &WriteRequest, block_for: u32) -> RequestError {
    RequestError::WriteTimeout {
        level: request.level,
        received: 0,
        block_for,
        write_type: WriteType::Counter,
    }
}

/// Returns the error for an increment whose leader has failed or did not reply.
fn leader_failure(
    request: &WriteRequest,
    required: u32,
    leader: &Replica,
    reason: FailureReason,
) -> RequestError {
    match reason {
        FailureReason::Timeout | FailureReason::NodeDown => unknown(request, required),
        reason => RequestError::WriteFailure {
            level: request.level,
            received: 0,
            block_for: required,
            write_type: WriteType::Counter,
            failures: vec![(leader.address.to_string(), reason)],
        },
    }
}

#[cfg(test)]
mod tests;
