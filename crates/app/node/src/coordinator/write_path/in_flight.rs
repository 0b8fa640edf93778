//! One write in progress: runs its state machine, sends the mutation and stores hints (steps W4 and W5).

mod forwarded;

use super::{PlannedWrite, ProposalVotes, WriteRequest, Writer};
use crate::World;
use crate::context::in_progress::{AttemptError, InProgress};
use crate::context::peer_calls::{FinishedCall, PeerFailure};
use crate::coordinator::hints::PendingHint;
use crate::coordinator::replica_faults::ReplicaFaults;
use crate::coordinator::sampling;
use crate::metrics::SampleTicket;
use quorate_cluster::{Access, Level, ServiceLevelId};
use quorate_coordinator::ReplicaReceipt;
use quorate_coordinator::write::{Effect, Input, Write};
use quorate_data::{EncodedMutation, Mutation, ReplyTrailer};
use quorate_engine::{DiskAdmission, EngineError};
use quorate_internode::{PeerReply, WriteMode};
use quorate_paxos::ProposeReply;
use quorate_types::sync::lock;
use quorate_types::{
    Deadline, Epoch, HostId, Monotonic, ProtocolBug, RequestError, TableId, TokenRange,
};
use quorate_verify::Superseded;
use smallvec::SmallVec;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Poll, Waker};

/// The way in which a write reaches its replicas.
#[derive(Clone)]
pub(super) enum WriteKind {
    /// A decided LWT. A replica that accepts its proposal has applied the change, and the others are sent it. The
    /// votes hold callbacks that own the write, so a strong reference would form a cycle.
    Decided(Weak<ProposalVotes>),
    /// A client's write.
    New,
    /// A write that was created earlier: a hint or a replayed batch. Each replica checks whether it is too old.
    Late,
    /// A counter update that this node has already applied.
    Counted,
    /// A part of a batch that this node, its only replica, has already applied, and may have found to be superseded.
    Applied(Option<Box<Superseded>>),
}

impl WriteKind {
    /// Returns the votes on the write's proposal, if a replica was sent it.
    fn votes_with(&self, host: HostId) -> Option<Arc<ProposalVotes>> {
        match self {
            Self::Decided(votes) => votes.upgrade().filter(|votes| votes.contains(host)),
            Self::New | Self::Late | Self::Counted | Self::Applied(_) => None,
        }
    }
}

/// A write in progress. The callbacks of its replicas own and advance it. It continues until each replica has
/// the write or a hint, whether or not a client waits.
pub(crate) struct InFlightWrite<W: World> {
    writer: Arc<Writer<W>>,
    hint: PendingHint,
    kind: WriteKind,
    table: TableId,
    /// The epoch of the plan.
    epoch: Epoch,
    started: Monotonic,
    deadline: Deadline,
    service_level: Option<ServiceLevelId>,
    wants_receipt: bool,
    /// Whether remote replicas are asked to check that the write is not superseded.
    is_checked: bool,
    delayed_from: Monotonic,
    /// Whether the write must report its times to the recorder.
    is_delayed: AtomicBool,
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
    /// Set if a replica has reported that the write lost to a higher timestamp.
    superseded: Option<Superseded>,
    /// Present if the reply times of this write are still to be recorded as a sample.
    sample: Option<SampleTicket>,
    /// Whether a replica has rejected the plan, so that the caller sends the mutation again.
    is_planned_again: bool,
    faults: ReplicaFaults,
}

impl<W: World> InFlightWrite<W> {
    // W5 Send the same bytes to every live replica.
    pub(super) fn begin(
        writer: &Arc<Writer<W>>,
        request: &WriteRequest,
        planned: PlannedWrite,
    ) -> Arc<Self> {
        request.recorder.may_take_effect(); // OC1
        let sample = match planned.kind {
            WriteKind::Late => None,
            _ => {
                sampling::select_write(&writer.context.metrics, request.started, &planned.mutation)
            }
        };
        let can_forward = writer.context.forwarding.is_enabled();
        let routes = can_forward.then(|| forwarded::plan_routes(&writer.context, &planned));
        let (mut machine, mut effects) = Write::new(planned.plan, request.write_type);
        if planned.deletes_counters {
            machine.await_live_replicas();
        }
        let running = Arc::new(Self {
            writer: writer.clone(),
            hint: planned.hint,
            kind: planned.kind,
            table: planned.mutation.table,
            epoch: request.metadata.epoch,
            started: request.started,
            deadline: request.deadline,
            service_level: request.service_level,
            wants_receipt: request.wants_receipt,
            is_checked: request.wants_receipt && request.metadata.level >= Level::CONSISTENCY,
            delayed_from: request.recorder.delayed_from(request.started),
            is_delayed: AtomicBool::new(false),
            progress: Mutex::new(Progress {
                machine,
                answer: None,
                when_answered: (0, Vec::new()),
                waker: None,
                superseded: None,
                sample,
                is_planned_again: false,
                faults: ReplicaFaults::default(),
            }),
        });
        // Barriers look for pending writes in this table, so the write must be in it before it is sent.
        let noted: Weak<Self> = Arc::downgrade(&running);
        writer.context.add_in_progress(noted);
        if let Some(routes) = routes {
            forwarded::send(&running, routes, &mut effects);
        }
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
        let now = self.writer.context.now();
        if now >= self.delayed_from {
            self.is_delayed.store(true, Ordering::Relaxed);
        }
        let elapsed = now.since(self.started);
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
        let context = &self.writer.context;
        let mut sends = SmallVec::<HostId, 4>::new();
        let mut hints = Vec::new();
        for effect in effects.drain(..) {
            let answer = match effect {
                Effect::Send(host) => {
                    sends.push(host);
                    continue;
                }
                Effect::Hint(host) => {
                    hints.push(host);
                    continue;
                }
                Effect::Answer(outcome) => outcome.map_err(AttemptError::Failed),
                Effect::PlanAgain(host) => {
                    progress.is_planned_again = true;
                    Err(AttemptError::StalePlan(host, progress.machine.timeout()))
                }
            };
            if answer.is_ok() && !matches!(self.kind, WriteKind::Late) {
                context.metrics.wrote(progress.machine.coverage());
            }
            progress.answer = Some(answer);
            self.keep_replies(&mut progress);
        }
        if !sends.is_empty() {
            progress.machine.reuse(effects);
        }
        let machine = &progress.machine;
        let is_over = machine.is_over();
        if is_over && !machine.is_answered() {
            // The level is `ANY`, and not even a hint was stored.
            progress.answer = Some(Err(AttemptError::Failed(machine.timeout())));
            self.keep_replies(&mut progress);
        }
        if is_over && let Some(ticket) = progress.sample.take() {
            sampling::record_write(&context.metrics, context.me(), ticket, &progress.machine);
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
        for &host in &sends {
            self.send(host, own.take_if(|_| host == context.me()));
        }
        for &host in &hints {
            self.write_hint(host);
        }
    }

    /// Keeps the current state of each replica for the receipt.
    #[inline]
    fn keep_replies(&self, progress: &mut Progress) {
        if self.wants_receipt {
            let machine = &progress.machine;
            let replicas = progress.faults.with_causes(machine.replica_receipts());
            progress.when_answered = (machine.received(), replicas);
        }
    }

    /// Takes the number of acknowledgements and the state of each replica at the time of the result.
    pub(super) fn take_replies(&self) -> (u32, Vec<ReplicaReceipt>) {
        std::mem::take(&mut self.lock().when_answered)
    }

    /// Reports the replicas of an answered write for the slow-query log, if it was delayed.
    #[inline]
    pub(super) fn record_times(&self, request: &WriteRequest, has_succeeded: bool) {
        if self.is_delayed.load(Ordering::Relaxed) {
            let progress = self.lock();
            let mut replicas = progress
                .faults
                .with_causes(progress.machine.replica_receipts());
            drop(progress);
            // A successful write did not wait for the replicas that have yet to answer.
            replicas.retain(|one| !(has_succeeded && one.asked && one.answer.is_none()));
            request
                .recorder
                .end_write(&replicas, self.writer.context.now().since(self.started));
        }
    }

    /// Tells the client which replicas have refused the write and why, or have not replied.
    #[cold]
    pub(super) fn explain_failure(&self, request: &WriteRequest, error: &RequestError) {
        let progress = self.lock();
        let replicas = progress.machine.replica_receipts();
        progress
            .faults
            .explain_to(&request.recorder, error, &replicas);
    }

    /// Handles a replica's reply to a client's write.
    #[inline]
    fn on_reply(self: &Arc<Self>, host: HostId, reply: Result<Option<Superseded>, PeerFailure>) {
        if let Ok(Some(superseded)) = &reply {
            let mut progress = self.lock();
            let reports = progress.superseded.into_iter().chain([*superseded]);
            progress.superseded = reports.max_by_key(|one| one.winner);
        } else if let Err(failure) = &reply {
            self.lock().faults.note(host, failure);
        }
        self.on_input(input_for(host, reply.map(drop)));
    }

    fn send(self: &Arc<Self>, host: HostId, own: Option<EncodedMutation>) {
        let writer = &self.writer;
        if let Some(votes) = self.kind.votes_with(host) {
            let running = Arc::clone(self);
            return votes.then(host, move |vote| {
                if vote == Some(ProposeReply::Accept) {
                    running.on_input(Input::Acknowledged(host));
                } else {
                    // A decided change must be applied, whatever the replica has promised since.
                    running.send_late(host);
                }
            });
        }
        match (&self.kind, own) {
            (WriteKind::New, Some(own)) => {
                let running = Arc::clone(self);
                let on_complete = move |applied| running.on_reply(host, applied);
                writer
                    .replica
                    .apply_client_write_then(own, self.wants_receipt, on_complete);
            }
            (WriteKind::Decided(_), Some(own))
                if !writer.lacks_view_entries(&own)
                    && !writer.context.cluster.has_moved_away(&own) =>
            {
                let own = writer.replica.watermarks.trim_decided(own);
                let running = Arc::clone(self);
                writer
                    .replica
                    .apply_here_then(own, DiskAdmission::Everything, move |applied| {
                        let outcome = match applied {
                            // The change was decided before its table was truncated, so nothing of it
                            // remains.
                            Ok(()) | Err(EngineError::Stale(_)) => Ok(()),
                            Err(failure) => Err(failure.into()),
                        };
                        running.on_reply(host, outcome.map(|()| None));
                    });
            }
            (WriteKind::Counted, Some(own)) => {
                let plan = (own.table, own.epoch);
                let range = || TokenRange::only(own.token());
                let admitted = writer.replica.admit_planned(Access::Write, plan, range);
                self.on_input(admitted.map_or(Input::Stale(host), |_| Input::Acknowledged(host)));
            }
            (WriteKind::Applied(superseded), _) => {
                self.on_reply(host, Ok(superseded.as_deref().copied()));
            }
            (WriteKind::New | WriteKind::Counted, None) => self.mutate(host),
            (WriteKind::Late | WriteKind::Decided(_), _) => self.send_late(host),
        }
    }

    /// Sends the mutation as a late write, so that the replica checks its age and any truncation.
    fn send_late(self: &Arc<Self>, host: HostId) {
        let (running, hint) = (Arc::clone(self), &self.hint);
        let mutation = hint.mutation.joined().clone();
        let sent = self.writer.send_late(
            host,
            mutation,
            (hint.created_millis, self.epoch),
            self.deadline,
        );
        self.writer.context.world.spawn(async move {
            let mut outcome = sent.await;
            if let (WriteKind::Decided(_), Err(failure)) = (&running.kind, &mut outcome) {
                // A decided change is not planned again. The other replicas may suffice, and the hint is
                // routed to the current replicas.
                failure.is_stale = false;
            }
            running.on_reply(host, outcome.map(|()| None));
        });
    }

    /// Returns the request as which a peer must execute the mutation.
    #[inline]
    const fn mode(&self) -> WriteMode {
        match self.kind {
            WriteKind::New if self.is_checked => WriteMode::Checked,
            WriteKind::New | WriteKind::Counted | WriteKind::Applied(_) => WriteMode::Plain,
            WriteKind::Late | WriteKind::Decided(_) => {
                WriteMode::Late(self.hint.created_millis, self.epoch)
            }
        }
    }

    #[inline]
    fn on_peer_reply(
        self: &Arc<Self>,
        host: HostId,
        answered: Result<PeerReply, PeerFailure>,
        trailer: ReplyTrailer,
    ) {
        if trailer != ReplyTrailer::NONE {
            self.lock().machine.add_trailer(host, trailer);
        }
        if answered.as_ref().is_err_and(PeerFailure::is_behind) {
            let now = self.writer.context.now();
            self.writer.behind.note_refusal(self.table, host, now);
        }
        let reply = answered.map(|reply| match reply {
            PeerReply::Superseded { written, winner } => Some(Superseded { written, winner }),
            _ => None,
        });
        self.on_reply(host, reply);
    }

    fn mutate(self: &Arc<Self>, host: HostId) {
        let running = Arc::clone(self);
        let on_reply = move |call: FinishedCall| {
            let (answered, trailer) = call.check(&running.writer.context.calls);
            running.on_peer_reply(host, answered, trailer);
        };
        let request = self.mode().request(self.hint.mutation.joined().clone());
        self.writer.context.calls.ask_peer_then(
            host,
            request,
            self.deadline,
            self.service_level,
            None,
            on_reply,
        );
    }

    fn write_hint(self: &Arc<Self>, host: HostId) {
        let running = Arc::clone(self);
        let kept = self.writer.hint_store.write_hint(host, self.hint.clone());
        self.writer
            .context
            .world
            .spawn(async move { running.on_input(kept.await) });
    }

    /// Excuses the replicas that the deletion of a counter awaits, once all of them are silent or down. The others have
    /// the deletion by then, so an excused replica finds it when it fetches their tombstones.
    fn excuse_unresponsive(self: &Arc<Self>) {
        let context = &self.writer.context;
        let awaited: Vec<HostId> = self.lock().machine.awaited().collect();
        if awaited
            .iter()
            .any(|host| *host == context.me() || context.peers.is_responsive(*host))
        {
            return;
        }
        for host in awaited {
            context.silence.note_missed_write(host, context.now());
            self.on_input(Input::Excused(host));
        }
    }

    /// Decodes the mutation.
    pub(super) fn mutation(&self) -> Result<Mutation, RequestError> {
        Mutation::decode(self.hint.mutation.joined().clone())
            .map_err(|corruption| RequestError::Server(corruption.to_string()))
    }

    /// Waits until the client can be answered. Returns the timestamps of a write that is known to be superseded.
    pub(crate) async fn answered(&self) -> Result<Option<Superseded>, AttemptError> {
        self.until(|progress| Some(progress.answer.take()?.map(|()| progress.superseded)))
            .await
    }

    /// Waits until the local replica has applied the write or failed.
    pub(crate) async fn done_locally(&self) {
        let me = self.writer.context.me();
        self.until(|progress| progress.machine.is_done_with(me).then_some(()))
            .await;
    }

    /// Returns the replicas that have acknowledged the write so far.
    pub(crate) fn holders(&self) -> Vec<HostId> {
        self.lock().machine.holders().collect()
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
    fn is_pending_for(&self, host: HostId) -> bool {
        let progress = self.lock();
        let machine = &progress.machine;
        // The caller keeps this attempt until the next one is answered, so no barrier passes between them (TD3).
        progress.is_planned_again
            || machine.is_outstanding(host)
                && !(ProtocolBug::PendingEndsAtAnswer.is_injected() && machine.is_answered())
    }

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
        } else if has_client {
            self.excuse_unresponsive();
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
