//! The read path, from a read command to merged rows.
//!
//! The state machine in `quorate_coordinator::read` makes the decisions, and [`Reader`] sends the requests, waits and
//! performs read repair. Steps R1 (`io/grpc`, `io/native`) and R2 (`core/query`) come earlier. R6 runs on each replica
//! (`io/storage`), and R7 in the state machine, which merges replies with `core/data`.

mod nearest;

use crate::context::NodeContext;
use crate::context::in_progress::{AttemptError, InProgress};
use crate::context::peer_calls::PeerFailure;
use crate::membership::metadata_log::MetadataService;
use crate::replica::LocalReplica;
use crate::{Condition, World};
use bytes::Bytes;
use futures_util::future::{BoxFuture, OptionFuture, try_join_all};
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use quorate_cluster::{
    Keyspace, Metadata, ReadRepair, ReplicaSet, SpeculativeRetryPolicy, TableSchema,
};
use quorate_coordinator::read::{Effect, Input, Read, ReadPlan};
use quorate_coordinator::{Answer, Receipt, RingRead, Step};
use quorate_data::read::ReplicaFilter;
use quorate_data::{DataReply, Mutation, ReadCommand, ReadTarget};
use quorate_engine::Engine;
use quorate_internode::{PeerReply, PeerRequest, RequestOwner};
use quorate_query::Filters;
use quorate_request::Share;
use quorate_types::sync::lock;
use quorate_types::{
    ConsistencyLevel, Deadline, FailureReason, HostId, Monotonic, RequestError, Token, TokenRange,
};
use smallvec::SmallVec;
use std::future::poll_fn;
use std::ops::Deref;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;

/// The parameters that all reads of one request share.
#[derive(Debug, Clone)]
pub(crate) struct ReadRequest {
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) table: Arc<TableSchema>,
    pub(crate) level: ConsistencyLevel,
    pub(crate) started: Monotonic,
    pub(crate) deadline: Deadline,
    pub(crate) wants_receipt: bool,
    /// Present for a vector search.
    pub(crate) nearest: Option<NearestRequest>,
}

/// The additional parameters of a vector search.
#[derive(Debug, Clone)]
pub(crate) struct NearestRequest {
    /// The filters that the rows must pass.
    pub(crate) filters: Arc<Filters>,
    /// The client memory to which the rows are charged during the search.
    pub(crate) share: Option<Share>,
}

/// Executes reads at `SERIAL` and `LOCAL_SERIAL`, which need a Paxos round.
pub(crate) trait SerialReader: Send + Sync {
    /// Reads one partition, including the effect of every LWT that has been decided.
    fn read<'a>(
        &'a self,
        request: &'a ReadRequest,
        command: ReadCommand,
    ) -> BoxFuture<'a, Result<(DataReply, Option<Receipt>), RequestError>>;
}

/// Coordinates reads.
#[derive(Clone)]
pub(crate) struct Reader<W: World>(Arc<ReaderInner<W>>);

struct ReaderInner<W: World> {
    context: NodeContext<W>,
    metadata_service: MetadataService<W>,
    replica: LocalReplica<W>,
    serial_reader: Box<dyn SerialReader>,
}

impl<W: World> Deref for Reader<W> {
    type Target = NodeContext<W>;

    fn deref(&self) -> &NodeContext<W> {
        &self.0.context
    }
}

impl<W: World> Reader<W> {
    pub(crate) fn new(
        context: &NodeContext<W>,
        metadata_service: &MetadataService<W>,
        replica: &LocalReplica<W>,
        serial_reader: Box<dyn SerialReader>,
    ) -> Self {
        Self(Arc::new(ReaderInner {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            replica: replica.clone(),
            serial_reader,
        }))
    }

    fn inner(&self) -> &ReaderInner<W> {
        &self.0
    }

    fn metadata_service(&self) -> &MetadataService<W> {
        &self.0.metadata_service
    }

    fn replica(&self) -> &LocalReplica<W> {
        &self.0.replica
    }

    /// Executes a read command at the request's consistency level.
    pub(crate) async fn read(
        &self,
        request: &ReadRequest,
        command: ReadCommand,
    ) -> Result<(DataReply, Option<Receipt>), RequestError> {
        if request.level.is_serial() {
            return self.inner().serial_reader.read(request, command).await;
        }
        match self.read_as_planned(request, command).await {
            Ok(read) => Ok(read),
            Err(ReadAttemptError::Failed(error)) => Err(error),
            Err(ReadAttemptError::StalePlan(outdated)) => {
                Box::pin(self.read_again(request, outdated)).await
            }
        }
    }

    /// Chooses the restriction whose index the read scans: the one with the fewest entries on this node, whose ranges
    /// are a fair sample of the table. Any choice finds the same rows, so a failure here is ignored.
    pub(crate) async fn choose_index(&self, table: &TableSchema, choice: &mut ReplicaFilter) {
        let everything = ReadTarget::Range(TokenRange::FULL);
        let now = self.now_in_seconds();
        let mut command = ReadCommand::all_of((table.id, table.epoch), everything, now, 0);
        command.limits.tombstones = 0;
        command.choice = Some(ReplicaFilter {
            wanted: quorate_data::read::ReadOutput::BestIndex,
            ..choice.clone()
        });
        let reply = self.engine().read(command).await;
        if let Some(chosen) = reply.ok().and_then(|reply| reply.chosen) {
            choice.set_lead(chosen.count as usize);
        }
    }

    /// Plans and runs a read again until no replica rejects the plan.
    async fn read_again(
        &self,
        request: &ReadRequest,
        mut outdated: Box<StaleRead>,
    ) -> Result<(DataReply, Option<Receipt>), RequestError> {
        let mut request = request.clone();
        loop {
            self.metrics().replanned();
            let next = request.metadata.epoch.next();
            self.metadata_service()
                .catch_up_to(outdated.host, next)
                .await;
            request.metadata = self.current_metadata();
            if request.deadline.has_passed(self.now()) {
                return Err(outdated.timeout_error);
            }
            match self.read_as_planned(&request, outdated.command).await {
                Ok(read) => return Ok(read),
                Err(ReadAttemptError::Failed(error)) => return Err(error),
                Err(ReadAttemptError::StalePlan(again)) => outdated = again,
            }
        }
    }

    async fn read_as_planned(
        &self,
        request: &ReadRequest,
        mut command: ReadCommand,
    ) -> Result<(DataReply, Option<Receipt>), ReadAttemptError> {
        command.epoch = request.metadata.epoch;
        let keyspace = request
            .metadata
            .keyspace(&request.table.keyspace)
            .map_err(|missing| RequestError::Invalid(missing.to_string()))?
            .clone();
        match &command.target {
            _ if is_vector_search(&command) => {
                Box::pin(self.read_nearest(request, &keyspace, command)).await
            }
            ReadTarget::Partition(key) => {
                let replicas = request.metadata.replicas(&keyspace, Token::of_key(key));
                self.read_part(request, &keyspace, &replicas, command).await
            }
            ReadTarget::Range(range) => {
                let range = *range;
                Box::pin(self.read_ranges(request, &keyspace, range, command)).await
            }
            ReadTarget::Entries(..)
            | ReadTarget::Copy(_)
            | ReadTarget::PaxosStates(_)
            | ReadTarget::Points(..) => {
                let message =
                    "internal error: this kind of read cannot be coordinated across replicas"
                        .to_owned();
                Err(RequestError::Server(message).into())
            }
        }
    }

    /// Reads a token range until the command's limit is reached, in subranges that each have one replica set.
    async fn read_ranges(
        &self,
        request: &ReadRequest,
        keyspace: &Keyspace,
        range: TokenRange,
        command: ReadCommand,
    ) -> Result<(DataReply, Option<Receipt>), ReadAttemptError> {
        let mut ring = RingRead::new(&request.metadata, keyspace, range, command);
        let (mut summed, mut is_empty) = (None, true);
        loop {
            let pieces = ring.next_pieces();
            if pieces.is_empty() {
                break;
            }
            let reads = pieces.into_iter().map(async |(replicas, piece)| {
                self.read_part(request, keyspace, &replicas, piece).await
            });
            let mut reads: FuturesOrdered<_> = reads.collect();
            while ring.wants_more()
                && let Some(read) = reads.next().await
            {
                let (reply, receipt) = match read {
                    Ok(read) => read,
                    Err(ReadAttemptError::Failed(error)) => return Err(error.into()),
                    // All subranges must be read with the same plan.
                    Err(ReadAttemptError::StalePlan(mut outdated)) => {
                        outdated.command = ring.into_command();
                        return Err(ReadAttemptError::StalePlan(outdated));
                    }
                };
                ring.take(reply)?;
                summed = Receipt::sum(summed, receipt);
                is_empty = false;
            }
        }
        if is_empty {
            return Err(RequestError::Server("no node owns any token range".to_owned()).into());
        }
        Ok((ring.finish(), summed))
    }

    /// Plans a read of one replica set and sends it to the remote replicas.
    ///
    /// This is not part of [`Self::read_part`], so that its large local variables stay out of each request's future.
    fn start_read(
        &self,
        request: &ReadRequest,
        keyspace: &Keyspace,
        replicas: &ReplicaSet,
        command: ReadCommand,
    ) -> Result<StartedRead<W>, RequestError> {
        // R3 Plan: data from one replica, digests from the others.
        let plan = self.plan_read(request, keyspace, replicas, self.liveness_check())?;
        let is_range = matches!(command.target, ReadTarget::Range(_));
        let repair = request.table.options.read_repair == ReadRepair::Blocking;
        let planned_after = self.now().since(request.started);
        let (machine, effects) = if is_range && command.choice.is_none() {
            Read::range(plan, command, repair)
        } else {
            Read::compared(plan, command, repair)
        };
        let speculation_delay = if machine.has_spare() && !is_range {
            self.speculate_after(&request.table)
        } else {
            None
        };
        let (running, local) = InFlightRead::begin(self, request, machine, effects);
        Ok(StartedRead {
            running,
            local,
            speculation_delay,
            planned_after,
        })
    }

    async fn read_part(
        &self,
        request: &ReadRequest,
        keyspace: &Keyspace,
        replicas: &ReplicaSet,
        command: ReadCommand,
    ) -> Result<(DataReply, Option<Receipt>), ReadAttemptError> {
        let StartedRead {
            running,
            local,
            speculation_delay,
            planned_after,
        } = self.start_read(request, keyspace, replicas, command)?;
        // R4 Track the replies, and retry speculatively.
        let reply = match running.answered(local, speculation_delay).await {
            Ok(reply) => reply,
            Err(AttemptError::Failed(error)) => return Err(error.into()),
            Err(AttemptError::StalePlan(host, timeout_error)) => {
                return Err(ReadAttemptError::StalePlan(Box::new(StaleRead {
                    host,
                    timeout_error,
                    command: running.lock().machine.first_command().clone(),
                })));
            }
        };
        if !request.wants_receipt {
            return Ok((reply, None));
        }
        // R8 Return the rows and the receipt.
        let step = |name, done_after| Step { name, done_after };
        let answered_after = self.now().since(request.started);
        let machine = &running.lock().machine;
        let receipt = Receipt {
            epoch: request.metadata.epoch,
            level: request.level,
            replication_factor: replicas.natural.len() as u32,
            block_for: machine.block_for().total(),
            answered: machine.received(),
            replicas: machine.replica_receipts(),
            digests: Some(machine.verdict()),
            timestamp: None,
            steps: vec![
                step("R3 plan", planned_after),
                step("R8 answer", answered_after),
            ],
            parts: 1,
            decision: None,
        };
        Ok((reply, Some(receipt)))
    }

    fn plan_read(
        &self,
        request: &ReadRequest,
        keyspace: &Keyspace,
        replicas: &ReplicaSet,
        is_up: impl Fn(HostId) -> bool,
    ) -> Result<ReadPlan, RequestError> {
        let identity = self.identity();
        let latencies = self.latencies();
        ReadPlan::new(
            request.level,
            &keyspace.replication,
            replicas,
            &identity.datacenter,
            is_up,
            |replica| {
                // Prefer this node, then its rack, then its datacenter. Latency breaks ties.
                let distance = if self.is_impaired(replica.host_id) {
                    // A replica whose disk is full or stalled may lack recent writes.
                    4
                } else if replica.host_id == identity.host_id {
                    0
                } else if replica.datacenter != identity.datacenter {
                    3
                } else if replica.rack != identity.rack {
                    2
                } else {
                    1
                };
                let micros = latencies.mean_micros(replica.host_id) as u64;
                (distance << 56) | micros.min((1 << 56) - 1)
            },
        )
    }

    /// Returns the delay before a speculative retry, or `None` if there is to be none.
    fn speculate_after(&self, table: &TableSchema) -> Option<Duration> {
        let percentile = |share: f64| self.latencies().percentile(share);
        match table.options.speculative_retry.policy() {
            SpeculativeRetryPolicy::Never => None,
            SpeculativeRetryPolicy::Always => Some(Duration::ZERO),
            SpeculativeRetryPolicy::Percentile(share) => percentile(share),
            SpeculativeRetryPolicy::Fixed(fixed) => Some(fixed),
            SpeculativeRetryPolicy::Min {
                percentile: share,
                fixed,
            } => Some(percentile(share).map_or(fixed, |measured| measured.min(fixed))),
            SpeculativeRetryPolicy::Max {
                percentile: share,
                fixed,
            } => Some(percentile(share).map_or(fixed, |measured| measured.max(fixed))),
        }
    }
}

fn is_vector_search(command: &ReadCommand) -> bool {
    let choice = command.choice.as_ref();
    choice.is_some_and(|choice| choice.nearest().is_some())
}

/// The reason why an attempt at a read returned no rows.
enum ReadAttemptError {
    Failed(RequestError),
    /// The read must be planned again.
    StalePlan(Box<StaleRead>),
}

/// A read whose plan a replica has rejected as stale.
struct StaleRead {
    /// The replica that has newer metadata.
    host: HostId,
    /// The error for the client if no time is left to plan again.
    timeout_error: RequestError,
    /// The command to run again.
    command: ReadCommand,
}

impl From<RequestError> for ReadAttemptError {
    fn from(error: RequestError) -> Self {
        Self::Failed(error)
    }
}

/// A read whose requests to remote replicas have been sent.
struct StartedRead<W: World> {
    running: Arc<InFlightRead<W>>,
    /// The read of the local replica, if the plan includes it.
    local: Option<LocalRead>,
    speculation_delay: Option<Duration>,
    /// The time from the start of the request until the plan was made.
    planned_after: Duration,
}

/// A read in progress. The caller that waits for it owns it, and the replica connections advance it through
/// callbacks.
struct InFlightRead<W: World> {
    reader: Reader<W>,
    started: Monotonic,
    deadline: Deadline,
    progress: Mutex<Progress>,
}

struct Progress {
    machine: Read,
    /// The encoded command, once it has been sent to a peer.
    encoded: Option<Bytes>,
    /// The round of the state machine to which `encoded` belongs.
    round: u8,
    /// The target of the speculative retry.
    speculated: Option<HostId>,
    /// The result, until the caller takes it.
    answer: Option<Result<DataReply, AttemptError>>,
    /// The waker of the caller.
    waker: Option<Waker>,
}

impl Progress {
    fn has_reply_of(&self, host: HostId) -> bool {
        let mut receipts = self.machine.replica_receipts().into_iter();
        receipts.any(|one| {
            one.replica.host_id == host && !matches!(one.answer, None | Some(Answer::Failed(_)))
        })
    }

    fn encoded(&mut self) -> Bytes {
        let command = self.machine.command();
        if self.round != self.machine.round() {
            (self.round, self.encoded) = (self.machine.round(), None);
        }
        self.encoded.get_or_insert_with(|| command.encode()).clone()
    }
}

impl<W: World> InFlightRead<W> {
    /// Starts a read. Also returns the local read, if the plan includes one.
    fn begin(
        reader: &Reader<W>,
        request: &ReadRequest,
        machine: Read,
        effects: Vec<Effect>,
    ) -> (Arc<Self>, Option<LocalRead>) {
        let running = Arc::new(Self {
            reader: reader.clone(),
            started: request.started,
            deadline: request.deadline,
            progress: Mutex::new(Progress {
                machine,
                encoded: None,
                round: 0,
                speculated: None,
                answer: None,
                waker: None,
            }),
        });
        let weak: Weak<Self> = Arc::downgrade(&running);
        reader.add_in_progress(weak);
        let local = running.execute_effects(running.lock(), effects);
        (running, local)
    }

    /// Locks the state. Poisoning is ignored, because continuing is better than leaving the request
    /// unanswered.
    fn lock(&self) -> MutexGuard<'_, Progress> {
        lock(&self.progress)
    }

    /// Waits for the result. After `timeout`, a speculative retry is sent to another replica.
    async fn answered(
        self: &Arc<Self>,
        local: Option<LocalRead>,
        timeout: Option<Duration>,
    ) -> Result<DataReply, AttemptError> {
        let slow = timeout.map(|timeout| self.reader.world().sleep(timeout));
        let local = local.map(|local| local.execute(&self.reader));
        let mut local = pin!(OptionFuture::from(local).fuse());
        let mut slow = pin!(OptionFuture::from(slow).fuse());
        poll_fn(|context| {
            if let Poll::Ready(Some(input)) = local.as_mut().poll(context) {
                self.on_input(input);
            }
            if let Poll::Ready(Some(())) = slow.as_mut().poll(context) {
                self.on_input(Input::SpeculationDue);
            }
            let mut progress = self.lock();
            if let Some(answer) = progress.answer.take() {
                return Poll::Ready(answer);
            }
            progress.waker = Some(context.waker().clone());
            Poll::Pending
        })
        .await
    }

    fn on_input(self: &Arc<Self>, input: Input) {
        let elapsed = self.reader.now().since(self.started);
        let mut progress = self.lock();
        let is_slow = matches!(input, Input::SpeculationDue);
        let effects = progress.machine.on(elapsed, input);
        if is_slow && let [Effect::AskData(host) | Effect::AskDigest(host)] = effects[..] {
            progress.speculated = Some(host);
        }
        if let Some(local) = self.execute_effects(progress, effects) {
            let running = Arc::clone(self);
            self.reader
                .world()
                .spawn(async move { running.on_input(local.execute(&running.reader).await) });
        }
    }

    // R5 Send the commands.
    /// Executes the effects of the state machine, except the local read, which is returned.
    fn execute_effects(
        self: &Arc<Self>,
        mut progress: MutexGuard<'_, Progress>,
        effects: Vec<Effect>,
    ) -> Option<LocalRead> {
        let me = self.reader.me();
        let mut local = None;
        let mut asked = SmallVec::<[(HostId, PeerRequest); 3]>::new();
        let mut repairs = Vec::new();
        let mut waker = None;
        for effect in effects {
            let is_digest = matches!(effect, Effect::AskDigest(_));
            match effect {
                Effect::AskData(host) | Effect::AskDigest(host) if host == me => {
                    let command = progress.machine.command().clone();
                    local = Some(LocalRead { command, is_digest });
                }
                Effect::AskData(host) => asked.push((host, PeerRequest::Read(progress.encoded()))),
                Effect::AskDigest(host) => {
                    asked.push((host, PeerRequest::ReadDigest(progress.encoded())));
                }
                Effect::Repair(host, mutations) => repairs.push((host, mutations)),
                Effect::Answer(outcome) => {
                    if outcome.is_ok() {
                        let machine = &progress.machine;
                        let metrics = self.reader.metrics();
                        metrics.read(machine.coverage(), machine.verdict());
                    }
                    if let Some(host) = progress.speculated {
                        self.reader
                            .metrics()
                            .speculated(outcome.is_ok() && progress.has_reply_of(host));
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
        for (host, request) in asked {
            self.ask(host, request);
        }
        for (host, mutations) in repairs {
            let running = Arc::clone(self);
            self.reader.world().spawn(async move {
                if running.reader.has_condition(host, Condition::DiskStalled) {
                    // The repair would wait until the timeout, whereas the other replicas may be able to answer.
                    return running.on_input(Input::Failed(host, FailureReason::Timeout));
                }
                let repaired = running.repair(host, mutations).await;
                running.on_input(match repaired {
                    Ok(()) => Input::Repaired(host),
                    Err(failure) => failed(host, &failure),
                });
            });
        }
        local
    }

    fn ask(self: &Arc<Self>, host: HostId, request: PeerRequest) {
        let (asked, running) = (self.reader.now(), Arc::downgrade(self));
        let owner: RequestOwner = running.clone();
        let on_reply = move |answered| {
            // The read has finished without this replica.
            let Some(running) = running.upgrade() else {
                return;
            };
            let input = match answered {
                Ok(PeerReply::Data(bytes)) => match DataReply::decode(bytes) {
                    Ok(reply) => Input::Data(host, reply),
                    Err(corruption) => {
                        tracing::error!(%host, %corruption, "a replica sent corrupt rows; its reply counts as a failure");
                        Input::Failed(host, FailureReason::Unknown)
                    }
                },
                Ok(PeerReply::Digest(digest)) => Input::Digest(host, digest),
                Ok(_) => Input::Failed(host, FailureReason::Unknown),
                Err(failure) => failed(host, &failure),
            };
            if !matches!(input, Input::Failed(..) | Input::Stale(_)) {
                let now = running.reader.now();
                let took = now.since(asked);
                running.reader.latencies().record(now, host, took);
                running.reader.metrics().record_peer_latency(host, took);
            }
            running.on_input(input);
        };
        self.reader
            .ask_peer_then(host, request, self.deadline, Some(owner), on_reply);
    }

    /// Sends a replica the data that it lacks, even if the caller no longer waits. Read repairs are not
    /// hinted, because the next read repairs again.
    async fn repair(&self, host: HostId, mutations: Vec<Mutation>) -> Result<(), PeerFailure> {
        let reader = &self.reader;
        let read_at = self.lock().machine.command().now;
        let send = |mutation| {
            reader
                .replica()
                .send_repair(host, mutation, read_at, self.deadline)
        };
        let sends = mutations.into_iter().map(send);
        try_join_all(sends).await.map(drop)
    }
}

fn failed(host: HostId, failure: &PeerFailure) -> Input {
    if failure.is_stale {
        Input::Stale(host)
    } else {
        Input::Failed(host, failure.reason)
    }
}

/// A read of the local replica.
struct LocalRead {
    command: ReadCommand,
    is_digest: bool,
}

impl LocalRead {
    async fn execute<W: World>(self, reader: &Reader<W>) -> Input {
        let host = reader.me();
        let digested = self.is_digest.then(|| self.command.clone());
        match (reader.replica().read_locally(self.command).await, digested) {
            (Ok(reply), Some(command)) => Input::Digest(host, reply.digest(&command)),
            (Ok(reply), None) => Input::Data(host, reply),
            (Err(failure), _) => {
                if !failure.is_stale {
                    tracing::warn!(
                        error = failure.message,
                        "a read failed on the local replica"
                    );
                }
                failed(host, &failure)
            }
        }
    }
}

impl<W: World> InProgress for InFlightRead<W> {
    fn check_deadline(self: Arc<Self>, now: Monotonic, _: bool) -> bool {
        if self.deadline.0 <= now {
            self.on_input(Input::DeadlinePassed);
        }
        false
    }
}

#[cfg(test)]
mod tests;
