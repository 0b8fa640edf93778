//! The write path, from an encoded mutation to the client's reply.
//!
//! The state machine in `quorate_coordinator::write` makes the decisions, and [`Writer`] sends the mutation, waits and
//! stores hints. Steps W1 (`io/grpc`, `io/native`) and W2 (`core/query`) come earlier. W6 and W7 run on each replica
//! (`io/commitlog`, `io/storage`).

use crate::World;
use crate::context::NodeContext;
use crate::context::in_progress::{AttemptError, InProgress};
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::hints::{
    HintStore, PendingHint, accepts_late_writes, predates_legacy_truncation,
};
use crate::membership::metadata_log::MetadataService;
use crate::replica::LocalReplica;
use bytes::Bytes;
use futures_util::future::{BoxFuture, Shared, join_all};
use quorate_cluster::{Access, Metadata, TableSchema};
use quorate_coordinator::write::{Effect, Input, Write, WritePlan};
use quorate_coordinator::{Answer, Receipt, ReplicaReceipt, Step, is_past_gc_grace};
use quorate_data::{EncodedMutation, Mutation};
use quorate_engine::{DiskAdmission, EngineError};
use quorate_internode::PeerRequest;
use quorate_paxos::ProposeReply;
use quorate_types::sync::lock;
use quorate_types::{
    ConsistencyLevel, Deadline, Epoch, HostId, Monotonic, RequestError, Token, TokenRange,
    WriteTimestamp, WriteType,
};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;

/// The parameters that all mutations of one request share.
#[derive(Debug, Clone)]
pub(crate) struct WriteRequest {
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) level: ConsistencyLevel,
    pub(crate) write_type: WriteType,
    pub(crate) timestamp: WriteTimestamp,
    pub(crate) started: Monotonic,
    pub(crate) deadline: Deadline,
    pub(crate) wants_receipt: bool,
}

/// A mutation that has passed all checks, with its plan.
#[derive(Clone)]
pub(crate) struct PlannedWrite {
    pub(crate) hint: PendingHint,
    pub(crate) mutation: EncodedMutation,
    pub(crate) plan: WritePlan,
    kind: WriteKind,
}

/// Coordinates writes, including logged batches and the view entries that a write requires.
#[derive(Clone)]
pub(crate) struct Writer<W: World>(Arc<WriterInner<W>>);

struct WriterInner<W: World> {
    context: NodeContext<W>,
    metadata_service: MetadataService<W>,
    replica: LocalReplica<W>,
    hint_store: HintStore<W>,
}

impl<W: World> Deref for Writer<W> {
    type Target = NodeContext<W>;

    fn deref(&self) -> &NodeContext<W> {
        &self.0.context
    }
}

impl<W: World> Writer<W> {
    pub(crate) fn new(
        context: &NodeContext<W>,
        metadata_service: &MetadataService<W>,
        replica: &LocalReplica<W>,
        hint_store: &HintStore<W>,
    ) -> Self {
        Self(Arc::new(WriterInner {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            replica: replica.clone(),
            hint_store: hint_store.clone(),
        }))
    }

    pub(super) fn metadata_service(&self) -> &MetadataService<W> {
        &self.0.metadata_service
    }

    pub(super) fn replica(&self) -> &LocalReplica<W> {
        &self.0.replica
    }

    fn hint_store(&self) -> &HintStore<W> {
        &self.0.hint_store
    }

    /// Writes every mutation at the request's consistency level. Returns their combined receipt.
    pub(crate) async fn write(
        &self,
        request: &WriteRequest,
        mutations: Vec<Mutation>,
    ) -> Result<Option<Receipt>, RequestError> {
        let mut planned = self.plan_writes(request, mutations)?;
        if planned.len() <= 1 {
            return match planned.pop() {
                Some(planned) => self.write_one(request, planned).await,
                None => Ok(request.wants_receipt.then(|| empty_receipt(request))),
            };
        }
        let writes = planned
            .into_iter()
            .map(async |planned| self.write_one(request, planned).await);
        combine_outcomes(request, join_all(writes).await)
    }

    // W3 Plan: check the size, find the replicas and the required acknowledgements, or fail with
    // `Unavailable`.
    /// Plans all mutations before any is sent, so that a rejected request has no effect.
    pub(crate) fn plan_writes(
        &self,
        request: &WriteRequest,
        mutations: Vec<Mutation>,
    ) -> Result<Vec<PlannedWrite>, RequestError> {
        let created_millis = self.write_millis();
        let epoch = request.metadata.epoch;
        mutations
            .into_iter()
            .map(|mutation| Mutation { epoch, ..mutation })
            .map(|mutation| self.plan_write(request, mutation.into(), created_millis))
            .collect()
    }

    /// Sends a mutation to its replicas and waits until the client can be answered. The remaining work
    /// continues in the background.
    async fn write_one(
        &self,
        request: &WriteRequest,
        planned: PlannedWrite,
    ) -> Result<Option<Receipt>, RequestError> {
        let (written, running) = self.write_as_planned(request, planned).await;
        match written {
            Ok(receipt) => Ok(receipt),
            Err(AttemptError::Failed(error)) => Err(error),
            Err(AttemptError::StalePlan(host, timeout_error)) => {
                Box::pin(self.write_again(request, running, host, timeout_error)).await
            }
        }
    }

    /// Plans and sends a write again, with the same timestamp, until no replica rejects the plan.
    /// Acknowledgements under earlier plans do not count.
    async fn write_again(
        &self,
        request: &WriteRequest,
        mut running: Arc<InFlightWrite<W>>,
        mut host: HostId,
        mut timeout_error: RequestError,
    ) -> Result<Option<Receipt>, RequestError> {
        let mut request = request.clone();
        loop {
            if !self.replan(&mut request, host).await {
                return Err(timeout_error);
            }
            let Ok(mut mutations) = running.mutation().map(|mutation| vec![mutation]) else {
                return Err(timeout_error);
            };
            match self.add_view_entries(&request.metadata, &mut mutations) {
                Ok(false) => {}
                // A view of the table was created in the meantime.
                Ok(true) => {
                    return match self.write_logged(&request, mutations).await {
                        Ok(receipt) => Ok(receipt),
                        Err(_) => Err(timeout_error),
                    };
                }
                Err(_) => return Err(timeout_error),
            }
            let planned = self.plan_writes(&request, mutations);
            let planned =
                planned.and_then(|mut planned| planned.pop().ok_or_else(|| timeout_error.clone()));
            let planned = match planned {
                Ok(planned) => planned,
                Err(gone @ RequestError::Invalid(_)) => return Err(gone),
                // Mutations were already sent, so the error must not claim that nothing was written.
                Err(_) => return Err(timeout_error),
            };
            let written;
            (written, running) = self.write_as_planned(&request, planned).await;
            match written {
                Ok(receipt) => return Ok(receipt),
                Err(AttemptError::Failed(error)) => return Err(error),
                Err(AttemptError::StalePlan(next, late)) => (host, timeout_error) = (next, late),
            }
        }
    }

    /// Catches up with the metadata of `host` and puts the new snapshot in `request`. Returns `false` if the request's
    /// deadline has passed.
    pub(crate) async fn replan(&self, request: &mut WriteRequest, host: HostId) -> bool {
        self.metrics().replanned();
        self.metadata_service()
            .catch_up_to(host, request.metadata.epoch.next())
            .await;
        request.metadata = self.current_metadata();
        !request.deadline.has_passed(self.now())
    }

    pub(crate) async fn write_as_planned(
        &self,
        request: &WriteRequest,
        planned: PlannedWrite,
    ) -> (Result<Option<Receipt>, AttemptError>, Arc<InFlightWrite<W>>) {
        let planned_after = self.since(request);
        let replication_factor = (planned.plan.contacts.len() + planned.plan.down.len()) as u32;
        let running = InFlightWrite::begin(self, request, planned);
        let sent_after = self.since(request);
        let outcome = running.answered().await;
        if outcome.is_err() || !request.wants_receipt {
            return (outcome.map(|()| None), running);
        }
        // W8 Return the result and the receipt.
        let step = |name, done_after| Step { name, done_after };
        let steps = vec![
            step("W3 plan", planned_after),
            step("W5 carry out", sent_after),
            step("W4 coordinate", self.since(request)),
            step("W8 answer", self.since(request)),
        ];
        let mut progress = running.lock();
        let (answered, replicas) = std::mem::take(&mut progress.when_answered);
        let receipt = Receipt {
            epoch: request.metadata.epoch,
            level: request.level,
            replication_factor,
            block_for: progress.machine.block_for().total(),
            answered,
            replicas,
            digests: None,
            timestamp: Some(request.timestamp),
            steps,
            parts: 1,
            decision: None,
        };
        drop(progress);
        (Ok(Some(receipt)), running)
    }

    /// Delivers a late write (one that was created earlier, at `created_millis`, such as a replayed batch) to its
    /// current replicas, directly or as a hint. Returns `true` if it was delivered or is obsolete, and `false` if the
    /// caller must retry.
    pub(crate) async fn write_late(&self, mutation: Mutation, created_millis: u64) -> bool {
        let metadata = self.current_metadata();
        let Some(table) = metadata.table_by_id(mutation.table) else {
            // The table was dropped, unless this node has not learned of it yet.
            return metadata.epoch >= mutation.epoch;
        };
        if predates_legacy_truncation(self.engine(), mutation.table, created_millis) {
            return true;
        }
        let late_after = self.replica().grace_secs(table);
        if !accepts_late_writes(table)
            && is_past_gc_grace(created_millis, late_after, self.expiry_millis())
        {
            return true;
        }
        let started = self.now();
        let request = &WriteRequest {
            metadata,
            // Replicas that are down get a hint.
            level: ConsistencyLevel::Any,
            write_type: WriteType::Batch,
            timestamp: WriteTimestamp::MIN,
            started,
            deadline: Deadline(started.after(self.config().write_timeout)),
            wants_receipt: false,
        };
        let planned = self.plan_write(request, mutation.into(), created_millis);
        let Ok(planned) = planned else {
            return false;
        };
        let planned = PlannedWrite {
            kind: WriteKind::Late,
            ..planned
        };
        InFlightWrite::begin(self, request, planned).settled().await
    }

    /// Rejects a mutation that is too large for the commit log. Neither it nor its hints could ever be
    /// applied.
    pub(crate) fn refuse_oversized(
        &self,
        request: &WriteRequest,
        mutation: &EncodedMutation,
    ) -> Result<(), RequestError> {
        let (bytes, bytes_max) = (mutation.bytes().len(), self.config().mutation_bytes_max);
        if bytes <= bytes_max {
            return Ok(());
        }
        let table = request.metadata.table_by_id(mutation.table);
        let (keyspace, table) = table.map_or(("system", "batches"), |table| {
            (table.keyspace.as_str(), table.name.as_str())
        });
        let token = mutation.token();
        Err(RequestError::Invalid(format!(
            "Rejected an oversized mutation ({bytes}/{bytes_max}) for keyspace: {keyspace}. Top keys are: {table} at token {token}"
        )))
    }

    /// Plans one mutation that was created at `created_millis`.
    pub(crate) fn plan_write(
        &self,
        request: &WriteRequest,
        mutation: EncodedMutation,
        created_millis: u64,
    ) -> Result<PlannedWrite, RequestError> {
        self.refuse_oversized(request, &mutation)?;
        let metadata = &request.metadata;
        let table = metadata
            .table_by_id(mutation.table)
            .ok_or_else(|| RequestError::Invalid("the table has been dropped".to_owned()))?;
        let keyspace = metadata
            .keyspace(&table.keyspace)
            .map_err(|missing| RequestError::Invalid(missing.to_string()))?;
        let replicas = metadata.replicas(keyspace, mutation.token());
        let plan = WritePlan::new(
            request.level,
            &keyspace.replication,
            &replicas,
            &self.identity().datacenter,
            self.liveness_check(),
        )?;
        self.hint_store().refuse_when_hints_overflow(&plan)?;
        let hint = PendingHint {
            mutation: mutation.bytes().clone(),
            created_millis,
            gc_grace_secs: self.replica().grace_secs(table),
        };
        Ok(PlannedWrite {
            hint,
            mutation,
            plan,
            kind: WriteKind::New,
        })
    }

    /// Plans the commit of a decided LWT: its replicas, and the acknowledgements that the client waits for.
    pub(crate) fn plan_commit(
        &self,
        metadata: &Metadata,
        table: &TableSchema,
        key: &Bytes,
        level: ConsistencyLevel,
        datacenter: &Arc<str>,
    ) -> Result<WritePlan, RequestError> {
        let keyspace = metadata
            .keyspace(&table.keyspace)
            .map_err(|missing| RequestError::Invalid(missing.to_string()))?;
        let replicas = metadata.replicas(keyspace, Token::of_key(key));
        let (strategy, is_up) = (&keyspace.replication, self.liveness_check());
        WritePlan::new(level, strategy, &replicas, datacenter, is_up)
    }

    /// Starts to deliver a decided LWT to all replicas, with hints for those that are down. The LWT read its rows at
    /// `since_millis`, and can no longer be rejected. Returns the running write, and whether enough replicas are up for
    /// the request's consistency level.
    pub(crate) fn write_decided(
        &self,
        request: &WriteRequest,
        table: &TableSchema,
        decided: EncodedMutation,
        since_millis: u64,
        datacenter: &Arc<str>,
        accepting: PendingVotes,
    ) -> Result<(Arc<InFlightWrite<W>>, bool), RequestError> {
        let (metadata, key) = (&request.metadata, decided.key.clone());
        let plan_at = |level| self.plan_commit(metadata, table, &key, level, datacenter);
        let plan = plan_at(request.level);
        let can_meet_level = plan.is_ok();
        let planned = PlannedWrite {
            hint: PendingHint {
                mutation: decided.bytes().clone(),
                created_millis: since_millis,
                gc_grace_secs: self.replica().grace_secs(table),
            },
            mutation: decided,
            plan: plan.or_else(|_| plan_at(ConsistencyLevel::Any))?,
            kind: WriteKind::Decided(Arc::new(accepting)),
        };
        Ok((InFlightWrite::begin(self, request, planned), can_meet_level))
    }

    /// Replicates the result of a counter increment that this node has applied. The write must not be rejected now,
    /// because the client would retry and the increment would count twice.
    pub(crate) async fn write_counted(
        &self,
        request: &WriteRequest,
        planned: &PlannedWrite,
        counted: EncodedMutation,
    ) -> Result<Option<Receipt>, AttemptError> {
        let planned = PlannedWrite {
            hint: PendingHint {
                mutation: counted.bytes().clone(),
                ..planned.hint
            },
            mutation: counted,
            plan: planned.plan.clone(),
            kind: WriteKind::Counted,
        };
        self.write_as_planned(request, planned).await.0
    }

    /// Returns the time since the start of the request, or zero if no receipt is wanted.
    fn since(&self, request: &WriteRequest) -> Duration {
        if request.wants_receipt {
            self.now().since(request.started)
        } else {
            Duration::ZERO
        }
    }
}

/// The replicas that were sent the proposal of a decided LWT, each with a future for its reply.
pub(crate) type PendingVotes = BTreeMap<HostId, Shared<BoxFuture<'static, Option<ProposeReply>>>>;

/// The way in which a write reaches its replicas.
#[derive(Clone)]
enum WriteKind {
    /// A decided LWT. A replica in the map has applied the change if it replies that it accepted the proposal. The
    /// other replicas are sent the change.
    Decided(Arc<PendingVotes>),
    /// A client's write.
    New,
    /// A write that was created earlier: a hint or a replayed batch. Each replica checks whether it is too old.
    Late,
    /// A counter update that this node has already applied.
    Counted,
}

/// A write in progress. The callbacks of its replicas own and advance it. It continues until each replica has
/// the write or a hint, whether or not a client waits.
pub(crate) struct InFlightWrite<W: World> {
    writer: Writer<W>,
    hint: PendingHint,
    kind: WriteKind,
    /// The epoch of the plan.
    epoch: Epoch,
    started: Monotonic,
    deadline: Deadline,
    wants_receipt: bool,
    progress: Mutex<Progress>,
}

struct Progress {
    machine: Write,
    /// The result, until the caller takes it.
    answer: Option<Result<(), AttemptError>>,
    /// The number of acknowledgements and the state of each replica when the result was known, for the
    /// receipt.
    when_answered: (u32, Vec<ReplicaReceipt>),
    /// The waker of the task that waits for the result, or later for completion.
    waker: Option<Waker>,
}

impl<W: World> InFlightWrite<W> {
    // W5 Send the same bytes to every live replica.
    fn begin(writer: &Writer<W>, request: &WriteRequest, planned: PlannedWrite) -> Arc<Self> {
        let (machine, effects) = Write::new(planned.plan, request.write_type);
        let running = Arc::new(Self {
            writer: writer.clone(),
            hint: planned.hint,
            kind: planned.kind,
            epoch: request.metadata.epoch,
            started: request.started,
            deadline: request.deadline,
            wants_receipt: request.wants_receipt,
            progress: Mutex::new(Progress {
                machine,
                answer: None,
                when_answered: (0, Vec::new()),
                waker: None,
            }),
        });
        let noted: Weak<Self> = Arc::downgrade(&running);
        writer.add_in_progress(noted);
        running.execute_effects(running.lock(), effects, Some(planned.mutation));
        running
    }

    /// Locks the state. Poisoning is ignored, because continuing is better than leaving the request
    /// unanswered.
    fn lock(&self) -> MutexGuard<'_, Progress> {
        lock(&self.progress)
    }

    // W4 Count acknowledgements, enforce the timeout and decide on hints.
    fn on_input(self: &Arc<Self>, input: Input) {
        let elapsed = self.writer.now().since(self.started);
        let mut progress = self.lock();
        let effects = progress.machine.on(elapsed, input);
        self.execute_effects(progress, effects, None);
    }

    /// Executes the effects of the state machine. `own` is the mutation for the local replica.
    fn execute_effects(
        self: &Arc<Self>,
        mut progress: MutexGuard<'_, Progress>,
        mut effects: Vec<Effect>,
        mut own: Option<EncodedMutation>,
    ) {
        let ends = |effect: &mut Effect| matches!(effect, Effect::Answer(_) | Effect::PlanAgain(_));
        for effect in effects.extract_if(.., ends) {
            let machine = &progress.machine;
            if effect == Effect::Answer(Ok(())) && !matches!(self.kind, WriteKind::Late) {
                self.writer.metrics().wrote(machine.coverage());
            }
            progress.answer = Some(match effect {
                Effect::Answer(outcome) => outcome.map_err(AttemptError::Failed),
                Effect::PlanAgain(host) => Err(AttemptError::StalePlan(host, machine.timeout())),
                Effect::Send(_) | Effect::Hint(_) => continue,
            });
            if self.wants_receipt {
                let machine = &progress.machine;
                progress.when_answered = (machine.received(), machine.replica_receipts());
            }
        }
        let machine = &progress.machine;
        let is_over = machine.is_over();
        if is_over && !machine.is_answered() {
            // The level is `ANY`, and not even a hint was stored.
            progress.answer = Some(Err(AttemptError::Failed(machine.timeout())));
        }
        // Wake the waiting task whenever its condition may hold. If the condition does not hold, the task waits again.
        let is_news =
            is_over || progress.answer.is_some() || matches!(self.kind, WriteKind::Decided(_));
        let waker = is_news.then(|| progress.waker.take()).flatten();
        // Unlock first, because a callback may run immediately.
        drop(progress);
        if let Some(waker) = waker {
            waker.wake();
        }
        for effect in effects {
            match effect {
                Effect::Send(host) => self.send(host, own.take_if(|_| host == self.writer.me())),
                Effect::Hint(host) => self.write_hint(host),
                Effect::Answer(_) | Effect::PlanAgain(_) => {}
            }
        }
    }

    fn send(self: &Arc<Self>, host: HostId, own: Option<EncodedMutation>) {
        let (writer, running) = (&self.writer, Arc::clone(self));
        let sent = move |sent: Result<(), PeerFailure>| running.on_input(input_for(host, sent));
        if let WriteKind::Decided(accepting) = &self.kind
            && let Some(reply) = accepting.get(&host)
        {
            if reply.peek() == Some(&Some(ProposeReply::Accept)) {
                return sent(Ok(()));
            }
            let (running, reply) = (Arc::clone(self), reply.clone());
            return writer.world().spawn(async move {
                if reply.await == Some(ProposeReply::Accept) {
                    running.on_input(Input::Acknowledged(host));
                } else {
                    // A decided change must be applied, whatever the replica has promised since.
                    running.send_late(host);
                }
            });
        }
        match (&self.kind, own) {
            (WriteKind::New, Some(own)) => {
                writer
                    .replica()
                    .apply_planned_then(Access::Write, own, sent);
            }
            (WriteKind::Decided(_), Some(own)) if !writer.lacks_view_entries(&own) => {
                writer
                    .replica()
                    .apply_here_then(own, DiskAdmission::Everything, move |applied| {
                        sent(match applied {
                            // The change was decided before its table was truncated, so nothing of it
                            // remains.
                            Ok(()) | Err(EngineError::Stale(_)) => Ok(()),
                            Err(failure) => Err(failure.into()),
                        });
                    });
            }
            (WriteKind::Counted, Some(own)) => {
                let plan = (own.table, own.epoch);
                let range = || TokenRange::only(own.token());
                let admitted = writer.replica().admit_planned(Access::Write, plan, range);
                sent(admitted.map(drop).ok_or_else(PeerFailure::stale));
            }
            (WriteKind::New | WriteKind::Counted, None) => self.mutate(host),
            (WriteKind::Late | WriteKind::Decided(_), _) => self.send_late(host),
        }
    }

    /// Sends the mutation as a late write, so that the replica checks its age and any truncation.
    fn send_late(self: &Arc<Self>, host: HostId) {
        let (running, hint) = (Arc::clone(self), &self.hint);
        let mutation = hint.mutation.clone();
        let sent = self.writer.send_late(
            host,
            mutation,
            (hint.created_millis, self.epoch),
            self.deadline,
        );
        self.writer.world().spawn(async move {
            let mut outcome = sent.await;
            if let (WriteKind::Decided(_), Err(failure)) = (&running.kind, &mut outcome) {
                // A decided change is not planned again. The other replicas may suffice, and the hint is
                // routed to the current replicas.
                failure.is_stale = false;
            }
            running.on_input(input_for(host, outcome));
        });
    }

    fn mutate(self: &Arc<Self>, host: HostId) {
        let running = Arc::clone(self);
        let on_reply = move |answered: Result<_, PeerFailure>| {
            running.on_input(input_for(host, answered.map(drop)));
        };
        let request = PeerRequest::Mutate(self.hint.mutation.clone());
        self.writer
            .ask_peer_then(host, request, self.deadline, None, on_reply);
    }

    fn write_hint(self: &Arc<Self>, host: HostId) {
        let running = Arc::clone(self);
        let kept = self.writer.hint_store().write_hint(host, self.hint.clone());
        self.writer
            .world()
            .spawn(async move { running.on_input(kept.await) });
    }

    /// Decodes the mutation.
    fn mutation(&self) -> Result<Mutation, RequestError> {
        Mutation::decode(self.hint.mutation.clone())
            .map_err(|corruption| RequestError::Server(corruption.to_string()))
    }

    /// Waits until the client can be answered.
    pub(crate) async fn answered(&self) -> Result<(), AttemptError> {
        self.until(|progress| progress.answer.take()).await
    }

    /// Waits until the local replica has applied the write or failed.
    pub(crate) async fn done_locally(&self) {
        let me = self.writer.me();
        self.until(|progress| progress.machine.is_done_with(me).then_some(()))
            .await;
    }

    /// Returns the replicas that have acknowledged the write so far.
    pub(crate) fn holders(&self) -> Vec<HostId> {
        let receipts = self.lock().machine.replica_receipts().into_iter();
        let holders = receipts.filter(|one| one.answer == Some(Answer::Acknowledged));
        holders.map(|one| one.replica.host_id).collect()
    }

    /// Returns the number of acknowledgements that the client waits for.
    pub(crate) fn block_for(&self) -> u32 {
        self.lock().machine.block_for().total()
    }

    /// Waits until no reply or hint is outstanding. Returns `true` if the write needs no retry: at least one replica
    /// has the write or a hint, and no hint failed to be stored.
    pub(crate) async fn settled(&self) -> bool {
        let settled = |progress: &mut Progress| {
            let machine = &progress.machine;
            machine.is_over().then(|| machine.needs_no_retry())
        };
        self.until(settled).await
    }

    /// Waits until `look` returns a value. Only one task may wait at a time.
    fn until<T>(
        &self,
        mut look: impl FnMut(&mut Progress) -> Option<T>,
    ) -> impl Future<Output = T> {
        poll_fn(move |context| {
            let mut progress = self.lock();
            if let Some(found) = look(&mut progress) {
                return Poll::Ready(found);
            }
            progress.waker = Some(context.waker().clone());
            Poll::Pending
        })
    }
}

impl<W: World> InProgress for InFlightWrite<W> {
    fn check_deadline(self: Arc<Self>, now: Monotonic, is_stopping: bool) -> bool {
        let (is_over, is_answered) = {
            let machine = &self.lock().machine;
            (machine.is_over(), machine.is_answered())
        };
        let has_client = !is_answered && !matches!(self.kind, WriteKind::Late);
        // The deadline applies only while a client waits: calls to peers have their own timeouts, and a write to the
        // local commit log has none. After that, stopping the node gives every replica that has not replied a hint at
        // once.
        let is_due = if has_client {
            self.deadline.0 <= now
        } else {
            is_stopping
        };
        if !is_over && is_due {
            self.on_input(Input::DeadlinePassed);
        }
        !is_over
    }
}

/// Converts the outcome at one replica to an input of the state machine.
fn input_for(host: HostId, outcome: Result<(), PeerFailure>) -> Input {
    match outcome {
        Ok(()) => Input::Acknowledged(host),
        Err(failure) if failure.is_stale => Input::Stale(host),
        Err(failure) => Input::Failed(host, failure.reason),
    }
}

/// Returns the combined receipt of all writes of a request, or the first error.
pub(crate) fn combine_outcomes(
    request: &WriteRequest,
    outcomes: Vec<Result<Option<Receipt>, RequestError>>,
) -> Result<Option<Receipt>, RequestError> {
    let receipts = outcomes.into_iter().collect::<Result<Vec<_>, _>>()?;
    let summed = receipts.into_iter().reduce(Receipt::sum).flatten();
    Ok(summed.or_else(|| request.wants_receipt.then(|| empty_receipt(request))))
}

/// Returns the receipt of a batch that changes nothing.
fn empty_receipt(request: &WriteRequest) -> Receipt {
    Receipt {
        epoch: request.metadata.epoch,
        level: request.level,
        replication_factor: 0,
        block_for: 0,
        answered: 0,
        replicas: Vec::new(),
        digests: None,
        timestamp: Some(request.timestamp),
        steps: Vec::new(),
        parts: 0,
        decision: None,
    }
}

#[cfg(test)]
mod tests;
