//! One read of one replica set: executes the effects of its state machine, and passes the replies to it.

use super::{Freshness, ReadAnswer, ReadAttemptError, ReadRequest, Reader, StaleRead, receipt};
use crate::context::digests::{digest_long, is_long_reply};
use crate::context::in_progress::{AttemptError, InProgress};
use crate::context::peer_calls::{FinishedCall, PeerFailure};
use crate::coordinator::replica_faults::ReplicaFaults;
use crate::coordinator::sampling;
use crate::{Condition, World};

use futures_util::FutureExt;
use futures_util::future::{OptionFuture, try_join_all};
use quorate_cluster::{ReplicaSet, ServiceLevelId};
use quorate_coordinator::read::{Effect, Input, Read};
use quorate_coordinator::{Answer, DigestVerdict, Guarantees};
use quorate_data::read::Charge;
use quorate_data::{DataReply, Mutation, ReadCommand, ReplyTrailer};
use quorate_engine::ReadOrigin;
use quorate_internode::{PeerReply, PeerRequest, RequestOwner, thread_number};
use quorate_lag::ReplicaLag;
use quorate_types::session::Tag;
use quorate_types::sync::lock;
use quorate_types::{Deadline, FailureReason, HostId, Monotonic, ProtocolBug, RequestError};
use smallvec::SmallVec;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;

/// A read in progress. The caller that waits for it owns it, and the replica connections advance it through
/// callbacks.
pub(super) struct InFlightRead<W: World> {
    reader: Arc<Reader<W>>,
    origin: ReadOrigin,
    started: Monotonic,
    deadline: Deadline,
    service_level: Option<ServiceLevelId>,
    freshness: Freshness,
    delayed_from: Monotonic,
    /// Whether the read must report its times to the recorder.
    is_delayed: AtomicBool,
    progress: Mutex<Progress>,
}

struct Progress {
    machine: Read,
    /// Whether the replica is fenced, so that the read guarantees nothing.
    uses_fenced: bool,
    /// Whether the latest request to a replica was for a digest.
    compares_digests: bool,
    /// The target of the speculative retry.
    speculated: Option<HostId>,
    /// The result, until the caller takes it.
    answer: Option<Result<DataReply, AttemptError>>,
    /// The waker of the caller.
    waker: Option<Waker>,
    /// The memory of the large replies of other nodes.
    charges: Vec<Charge>,
    faults: ReplicaFaults,
}

impl Progress {
    fn has_reply_of(&self, host: HostId) -> bool {
        let mut replies = self.machine.reply_times();
        replies.any(|(replica, took)| replica == host && took.is_some())
    }

    /// Returns the request that asks a peer for rows or a digest.
    fn request(&self, digest_only: bool) -> PeerRequest {
        let command = self.machine.command().encode();
        if self.machine.requirement().is_some() {
            PeerRequest::ReadWithLag {
                command,
                digest_only,
            }
        } else if digest_only {
            PeerRequest::ReadDigest(command)
        } else if self.uses_fenced {
            PeerRequest::ReadFenced(command)
        } else {
            PeerRequest::Read(command)
        }
    }
}

impl<W: World> InFlightRead<W> {
    /// Starts a read. Also returns the local read, if the plan includes one.
    pub(super) fn begin(
        reader: &Arc<Reader<W>>,
        request: &ReadRequest,
        machine: Read,
        effects: Vec<Effect>,
        uses_fenced: bool,
    ) -> (Arc<Self>, Option<LocalRead>) {
        let running = Arc::new(Self {
            reader: reader.clone(),
            origin: request.origin,
            started: request.started,
            deadline: request.deadline,
            service_level: request.service_level,
            freshness: request.freshness.clone(),
            delayed_from: request.recorder.delayed_from(request.started),
            is_delayed: AtomicBool::new(false),
            progress: Mutex::new(Progress {
                machine,
                uses_fenced,
                compares_digests: false,
                speculated: None,
                answer: None,
                waker: None,
                charges: Vec::new(),
                faults: ReplicaFaults::default(),
            }),
        });
        let weak: Weak<Self> = Arc::downgrade(&running);
        reader.context.add_in_progress(weak);
        let local = running.execute_effects(running.lock(), effects);
        (running, local)
    }

    /// Locks the state. Poisoning is ignored, because continuing is better than leaving the request
    /// unanswered.
    fn lock(&self) -> MutexGuard<'_, Progress> {
        lock(&self.progress)
    }

    /// Waits for the result. After `timeout`, a speculative retry is sent to another replica.
    pub(super) async fn answered(
        self: &Arc<Self>,
        mut local: Option<impl Future<Output = LocalInput> + Unpin>,
        timeout: Option<Duration>,
    ) -> Result<DataReply, AttemptError> {
        let slow = timeout.map(|timeout| self.reader.context.world.request_timer(timeout));
        let mut slow = pin!(OptionFuture::from(slow).fuse());
        let mut is_first_wait = true;
        poll_fn(|context| {
            if let Some(read) = &mut local
                && let Poll::Ready(input) = read.poll_unpin(context)
            {
                local = None;
                let input = self.local_input(input);
                if self.freshness.is_required() {
                    self.on_planned_local_read(input);
                } else {
                    self.on_rows(input, None);
                }
            }
            let mut progress = self.lock();
            if let Some(answer) = progress.answer.take() {
                return Poll::Ready(answer);
            }
            progress.waker = Some(context.waker().clone());
            drop(progress);
            // A read that the local replica answers at once registers no timer.
            if let Poll::Ready(Some(())) = slow.as_mut().poll(context) {
                self.speculate(timeout == Some(Duration::ZERO));
            }
            if std::mem::take(&mut is_first_wait)
                && let Some(target) = self.freshness.target_latency()
            {
                self.start_target_timer(target);
            }
            Poll::Pending
        })
        .await
    }

    /// Sends the speculative retry. If recent ones have not helped, it waits for half of the remaining time.
    #[cold]
    fn speculate(self: &Arc<Self>, is_unconditional: bool) {
        let context = &self.reader.context;
        let now = context.now();
        if is_unconditional
            || context
                .latencies
                .of(thread_number())
                .retries
                .allows_retry(now)
        {
            self.on_input(Input::SpeculationDue);
        } else {
            self.send_later(self.deadline.remaining(now) / 2, Input::SpeculationDue);
        }
    }

    /// Passes an input to the state machine after a delay, unless the read has ended.
    fn send_later(self: &Arc<Self>, delay: Duration, input: Input) {
        let world = &self.reader.context.world;
        let (timer, running) = (world.sleep(delay), Arc::downgrade(self));
        world.spawn(async move {
            timer.await;
            if let Some(running) = running.upgrade() {
                running.on_input(input);
            }
        });
    }

    /// Handles the first local read of a bounded or session read. The status in its plan was taken before the rows,
    /// and is valid unless the replica has been fenced since.
    fn on_planned_local_read(self: &Arc<Self>, input: Input) {
        let (reader, me, progress) = (&self.reader, self.reader.context.me(), self.lock());
        let run = progress
            .machine
            .requirement()
            .and_then(|it| it.status(me).run);
        let command = progress.machine.command();
        let late_lag = ProtocolBug::LagAfterRows.is_injected().then(|| {
            (
                me,
                reader
                    .context
                    .lag
                    .replica_lag(command.table, command.target.tokens()),
            )
        });
        drop(progress);
        if run == Some(Tag::of_number(reader.context.lag.run())) {
            self.on_reply(input, late_lag);
        } else {
            self.on_input(Input::Failed(me, FailureReason::NodeDown));
        }
    }

    /// Notifies the state machine when the target latency of an adaptive read has passed.
    fn start_target_timer(self: &Arc<Self>, target: Duration) {
        let due = self.started.after(target);
        if due < self.deadline.0 {
            self.send_later(due.since(self.reader.context.now()), Input::TargetPassed);
        }
    }

    // R8 Return the rows and the receipt.
    #[inline]
    pub(super) fn conclude(
        &self,
        request: &ReadRequest,
        replicas: &ReplicaSet,
        planned_after: Duration,
        answer: Result<DataReply, AttemptError>,
    ) -> Result<ReadAnswer, ReadAttemptError> {
        if self.is_delayed.load(Ordering::Relaxed) {
            self.record_times(request, planned_after);
        }
        request.recorder.add_scanned(match &answer {
            Ok(reply) => reply.scanned,
            Err(_) => self.lock().machine.scanned(),
        });
        if self.freshness.is_required() && answer.is_ok() {
            self.reader.record_fresh_read(request, &self.lock().machine);
        }
        let describe = || {
            let answered_after = self.reader.context.now().since(request.started);
            let progress = self.lock();
            let mut receipt = receipt::describe(
                request,
                replicas,
                &progress.machine,
                planned_after,
                answered_after,
            );
            receipt.replicas = progress.faults.with_causes(receipt.replicas);
            receipt
        };
        match answer {
            Ok(reply) if !request.wants_receipt => Ok((reply, None)),
            Ok(reply) => {
                let mut receipt = Box::new(describe());
                let progress = self.lock();
                receipt.guarantees = if progress.uses_fenced {
                    Guarantees::eventual()
                } else {
                    receipt::guarantees(
                        &self.reader.context.fence,
                        self.reader.context.me(),
                        request,
                        replicas,
                        &progress.machine,
                    )
                };
                Ok((reply, Some(receipt)))
            }
            Err(AttemptError::Failed(error)) => {
                self.explain_failure(request, &error);
                request.recorder.failed(describe);
                Err(error.into())
            }
            Err(AttemptError::StalePlan(host, timeout_error)) => {
                request.recorder.failed(describe);
                let command = self.lock().machine.first_command().clone();
                Err(ReadAttemptError::StalePlan(Box::new(StaleRead {
                    host,
                    timeout_error,
                    command,
                })))
            }
        }
    }

    /// Reports the steps and replicas of a delayed read, for the slow-query log.
    #[cold]
    fn record_times(&self, request: &ReadRequest, planned_after: Duration) {
        let (recorder, ended) = (
            &request.recorder,
            self.reader.context.now().since(request.started),
        );
        let progress = self.lock();
        let (mut replicas, verdict) = (
            progress
                .faults
                .with_causes(progress.machine.replica_receipts()),
            progress.machine.verdict(),
        );
        // An unanswered speculative retry is a result of the delay, not its cause.
        replicas
            .retain(|one| one.answer.is_some() || Some(one.replica.host_id) != progress.speculated);
        drop(progress);
        if !recorder.has_read() {
            recorder.end_step("plan", planned_after);
        }
        if matches!(verdict, DigestVerdict::Repaired { .. }) {
            let replied = replicas.iter().map(|one| one.took).max();
            recorder.end_step("read", replied.unwrap_or_default());
            recorder.end_step("read repair", ended);
            for one in replicas
                .iter_mut()
                .filter(|one| one.answer == Some(Answer::Repaired))
            {
                one.took = ended;
            }
        }
        recorder.end_step("read", ended);
        recorder.waited_for_replicas(&replicas, planned_after, ended);
    }

    #[inline]
    pub(super) fn on_input(self: &Arc<Self>, input: Input) {
        self.on_reply(input, None);
    }

    /// Like [`Self::on_reply`], but first has the digest of a long reply computed, if it will be compared.
    #[inline]
    fn on_rows(self: &Arc<Self>, input: Input, lag: Option<(HostId, ReplicaLag)>) {
        match input {
            Input::Data(host, reply) if is_long_reply(&reply) && self.lock().compares_digests => {
                self.digest_first(host, reply, lag);
            }
            other => self.on_reply(other, lag),
        }
    }

    #[cold]
    fn digest_first(
        self: &Arc<Self>,
        host: HostId,
        reply: DataReply,
        lag: Option<(HostId, ReplicaLag)>,
    ) {
        let (running, now) = (Arc::clone(self), self.lock().machine.command().now);
        self.reader.context.world.spawn(async move {
            let world = &running.reader.context.world;
            let input = match digest_long(world, running.origin, reply, now).await {
                Ok(both) => Input::DigestedData(host, both),
                Err(error) => running.failed(host, &error.into()),
            };
            running.on_reply(input, lag);
        });
    }

    /// Passes an input to the state machine, together with the lag that its sender reported.
    fn on_reply(self: &Arc<Self>, input: Input, lag: Option<(HostId, ReplicaLag)>) {
        let now = self.reader.context.now();
        if now >= self.delayed_from {
            self.is_delayed.store(true, Ordering::Relaxed);
        }
        let elapsed = now.since(self.started);
        let status = lag.map(|(host, lag)| (host, self.reader.status_of(host, lag)));
        let mut progress = self.lock();
        if let Some((host, status)) = status {
            progress.machine.report(host, status);
        }
        let is_slow = matches!(input, Input::SpeculationDue);
        let mut effects = progress.machine.on(elapsed, input);
        if is_slow && let [Effect::AskData(host) | Effect::AskDigest(host)] = effects[..] {
            progress.speculated = Some(host);
        }
        if progress.machine.wants_waiver() {
            let waiver = Input::Waiver(self.freshness.waive(&self.reader));
            effects.extend(progress.machine.on(elapsed, waiver));
        }
        if !effects.is_empty()
            && let Some(local) = self.execute_effects(progress, effects)
        {
            let running = Arc::clone(self);
            self.reader.context.world.spawn(async move {
                if running.freshness.is_required() {
                    running.read_local_with_lag(local).await;
                } else {
                    let read = local.execute(&running.reader, running.origin).await;
                    running.on_input(running.local_input(read));
                }
            });
        }
    }

    /// Reads the local replica, and passes its rows and its lag to the state machine.
    async fn read_local_with_lag(self: &Arc<Self>, local: LocalRead) {
        let (reader, host) = (&self.reader, self.reader.context.me());
        let digested = local.is_digest.then(|| local.command.clone());
        let read = reader
            .replica
            .read_with_lag(self.origin, local.command)
            .await;
        let lag = read.as_ref().ok().map(|(_, lag)| (host, *lag));
        let input = LocalRead::input(host, read.map(|(reply, _)| reply), digested.as_ref());
        self.on_reply(self.local_input(input), lag);
    }

    // R5 Send the commands.
    /// Executes the effects of the state machine, except the local read, which is returned.
    fn execute_effects(
        self: &Arc<Self>,
        mut progress: MutexGuard<'_, Progress>,
        effects: Vec<Effect>,
    ) -> Option<LocalRead> {
        let me = self.reader.context.me();
        let mut local = None;
        let mut asked = SmallVec::<(HostId, PeerRequest), 3>::new();
        let mut repairs = Vec::new();
        let mut waker = None;
        for effect in effects {
            let is_digest = matches!(effect, Effect::AskDigest(_));
            if is_digest || matches!(effect, Effect::AskData(_)) {
                progress.compares_digests = is_digest;
            }
            match effect {
                Effect::AskData(host) | Effect::AskDigest(host) if host == me => {
                    let command = progress.machine.command().clone();
                    local = Some(LocalRead { command, is_digest });
                }
                Effect::AskData(host) | Effect::AskDigest(host) => {
                    asked.push((host, progress.request(is_digest)));
                }
                Effect::Repair(host, mutations) => repairs.push((host, mutations)),
                Effect::Answer(outcome) => {
                    if outcome.is_ok() {
                        let machine = &progress.machine;
                        let metrics = &self.reader.context.metrics;
                        metrics.read(machine.coverage(), machine.verdict());
                        sampling::record_read(
                            &self.reader.context.metrics,
                            self.reader.context.me(),
                            self.started,
                            machine.command(),
                            machine.block_for(),
                            machine.reply_times(),
                        );
                    }
                    if let Some(host) = progress.speculated {
                        let context = &self.reader.context;
                        let is_useful = outcome.is_ok() && progress.has_reply_of(host);
                        context.metrics.speculated(is_useful);
                        let mut shard = context.latencies.of(thread_number());
                        shard.retries.note_retry(is_useful);
                    }
                    progress.answer = Some(outcome.map_err(AttemptError::Failed));
                    waker = progress.waker.take();
                }
                Effect::PlanAgain(host) => {
                    let timeout_error = progress.machine.timeout();
                    progress.answer = Some(Err(AttemptError::StalePlan(host, timeout_error)));
                    waker = progress.waker.take();
                }
            }
        }
        // Unlock first, because a callback may run immediately.
        drop(progress);
        if let Some(waker) = waker {
            waker.wake();
        }
        // Consuming the list would copy all of its slots.
        for (host, request) in asked.drain(..) {
            self.ask(host, request);
        }
        for (host, mutations) in repairs {
            let running = Arc::clone(self);
            self.reader.context.world.spawn(async move {
                if running
                    .reader
                    .context
                    .health
                    .has_condition(host, Condition::DiskStalled)
                {
                    // The repair would wait until the timeout, whereas the other replicas may be able to answer.
                    return running.on_input(Input::Failed(host, FailureReason::Timeout));
                }
                let repaired = running.repair(host, mutations).await;
                running.on_input(match repaired {
                    Ok(()) => Input::Repaired(host),
                    Err(failure) => running.failed(host, &failure),
                });
            });
        }
        local
    }

    fn ask(self: &Arc<Self>, host: HostId, request: PeerRequest) {
        let (asked, running) = (self.reader.context.now(), Arc::downgrade(self));
        let owner: RequestOwner = running.clone();
        let reader = self.reader.clone();
        let thread = thread_number();
        {
            let mut shard = reader.context.latencies.of(thread);
            shard.tracker.sent(asked, host);
            shard.retries.note_read();
        }
        let on_reply = move |call: FinishedCall| {
            let (answered, trailer) = call.check(&reader.context.calls);
            let (now, running) = (reader.context.now(), running.upgrade());
            let (took, latencies) = (now.since(asked), &reader.context.latencies);
            match &answered {
                Ok(_) if running.is_some() => latencies.record(thread, now, host, took),
                // A quick failure must not make the replica look fast.
                Err(failure) if failure.reason != FailureReason::Timeout => {
                    latencies.of(thread).tracker.record_unused(now, host, None);
                }
                _ => latencies
                    .of(thread)
                    .tracker
                    .record_unused(now, host, Some(took)),
            }
            if answered.is_ok() {
                reader.context.metrics.record_peer_latency(host, took);
            }
            // The read has finished without this replica.
            let Some(running) = running else {
                return;
            };
            if trailer != ReplyTrailer::NONE {
                running.lock().machine.add_trailer(host, trailer);
            }
            let (answered, lag) = match answered {
                Ok(PeerReply::WithLag(both)) => {
                    let (lag, reply) = *both;
                    (Ok(reply), Some((host, lag)))
                }
                answered => (answered, None),
            };
            let input = match answered {
                Ok(PeerReply::Data(bytes)) => match DataReply::decode(bytes) {
                    Ok(mut reply) => {
                        reply.scanned = trailer.scanned;
                        running.admit(host, reply)
                    }
                    Err(corruption) => {
                        tracing::error!(%host, %corruption, "a replica sent corrupt rows; its reply counts as a failure");
                        Input::Failed(host, FailureReason::Unknown)
                    }
                },
                Ok(PeerReply::Digest(digest)) => Input::Digest(host, digest),
                Ok(_) => Input::Failed(host, FailureReason::Unknown),
                Err(failure) => running.failed(host, &failure),
            };
            running.on_rows(input, lag);
        };
        self.reader.context.calls.ask_peer_then(
            host,
            request,
            self.deadline,
            self.service_level,
            Some(owner),
            on_reply,
        );
    }

    /// Charges the rows of another node as they arrive, or drops them if other reads have exhausted the memory.
    #[inline]
    fn admit(&self, host: HostId, mut reply: DataReply) -> Input {
        let own = || self.lock().charges.iter().map(Charge::bytes).sum::<usize>();
        let memory = &self.reader.received_memory;
        let Some(charge) = memory.charge_beside(reply.memory_bytes(), own) else {
            return Input::Failed(host, FailureReason::ReadSize);
        };
        if charge.bytes() > 0 {
            self.lock().charges.push(charge.clone());
            reply.charge = charge;
        }
        Input::Data(host, reply)
    }

    /// Sends a replica the data that it lacks, even if the caller no longer waits. Read repairs are not
    /// hinted, because the next read repairs again.
    async fn repair(&self, host: HostId, mutations: Vec<Mutation>) -> Result<(), PeerFailure> {
        let reader = &self.reader;
        let read_at = self.lock().machine.command().now;
        let send = |mutation| {
            reader
                .replica
                .send_repair(host, mutation, read_at, self.deadline)
        };
        let sends = mutations.into_iter().map(send);
        try_join_all(sends).await.map(drop)
    }

    /// Returns the input for the result of the local read.
    #[inline]
    pub(super) fn local_input(&self, read: LocalInput) -> Input {
        read.unwrap_or_else(|failure| self.failed(self.reader.context.me(), &failure))
    }

    /// Notes the failure of a replica, and returns it as an input.
    #[cold]
    fn failed(&self, host: HostId, failure: &PeerFailure) -> Input {
        if failure.is_stale {
            return Input::Stale(host);
        }
        self.lock().faults.note(host, failure);
        Input::Failed(host, failure.reason)
    }

    /// Tells the client which replicas have failed the read and why, or have not replied.
    #[cold]
    fn explain_failure(&self, request: &ReadRequest, error: &RequestError) {
        let progress = self.lock();
        let replicas = progress.machine.replica_receipts();
        progress
            .faults
            .explain_to(&request.recorder, error, &replicas);
    }
}

/// The reply of the local replica as an input of the state machine, or its failure.
pub(super) type LocalInput = Result<Input, PeerFailure>;

/// A read of the local replica.
pub(super) struct LocalRead {
    command: ReadCommand,
    is_digest: bool,
}

impl LocalRead {
    /// Not an `async fn`, whose future would hold another copy of the command.
    pub(super) fn execute<W: World>(
        self,
        reader: &Reader<W>,
        origin: ReadOrigin,
    ) -> impl Future<Output = LocalInput> {
        let digested = self.is_digest.then(|| Box::new(self.command.clone()));
        let read = reader.replica.read_for(origin, self.command);
        read.map(move |read| Self::input(reader.context.me(), read, digested.as_deref()))
    }

    /// Converts the result of the read. `digested` is its command, if only a digest is wanted.
    #[inline]
    pub(super) fn input(
        host: HostId,
        read: Result<DataReply, PeerFailure>,
        digested: Option<&ReadCommand>,
    ) -> LocalInput {
        match (read, digested) {
            (Ok(reply), Some(command)) => Ok(Input::Digest(host, reply.digest(command))),
            (Ok(reply), None) => Ok(Input::Data(host, reply)),
            (Err(failure), _) => {
                if !failure.is_stale {
                    tracing::warn!(
                        error = failure.message,
                        "a read failed on the local replica"
                    );
                }
                Err(failure)
            }
        }
    }
}

impl<W: World> InProgress for InFlightRead<W> {
    fn check_deadline(self: Arc<Self>, now: Monotonic, _: bool) -> bool {
        if self.deadline.0 <= now {
            self.on_input(Input::DeadlinePassed);
        } else if !self.reader.context.silence.is_empty() {
            self.on_input(Input::Silent(self.reader.context.silence.hosts()));
        }
        false
    }
}
