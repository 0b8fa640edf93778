//! The read path, from a read command to merged rows.
//!
//! The state machine in `quorate_coordinator::read` makes the decisions, and [`Reader`] sends the requests, waits and
//! performs read repair. Steps R1 (`io/grpc`, `io/native`) and R2 (`core/query`) come earlier. R6 runs on each replica
//! (`io/storage`), and R7 in the state machine, which merges replies with `core/data`.

mod freshness;
mod in_flight;
mod nearest;
mod part;
mod receipt;

pub(crate) use freshness::Freshness;

use crate::World;
use crate::context::NodeContext;
use crate::coordinator::recorder::Recorder;
use crate::coordinator::session::Expiry;
use crate::membership::metadata_log::MetadataService;
use crate::replica::LocalReplica;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use quorate_cluster::{
    Keyspace, Metadata, Replica, ReplicaSet, ServiceLevelId, SpeculativeRetryPolicy, TableSchema,
};
use quorate_coordinator::read::{ReadPlan, Requirement};
use quorate_coordinator::{ErrorBudget, Receipt, RingRead};
use quorate_data::read::{ReadMemory, ReplicaFilter};
use quorate_data::{DataReply, ReadCommand, ReadTarget};
use quorate_engine::prelude::*;
use quorate_engine::{DiskAdmission, ReadOrigin};
use quorate_internode::thread_number;
use quorate_query::Filters;
use quorate_request::{Reservation, Share};
use quorate_types::{
    ConsistencyLevel, Deadline, HostId, Monotonic, RequestError, TableId, Token, TokenRange,
};
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The rows of a read, and its receipt if one was requested.
pub(crate) type ReadAnswer = (DataReply, Option<Box<Receipt>>);

/// The reply to one read, with its receipt and the memory that is reserved for it.
pub(crate) type ReadResult = Result<(DataReply, Option<Box<Receipt>>, Reservation), RequestError>;

/// The parameters that all reads of one request share.
#[derive(Debug, Clone)]
pub(crate) struct ReadRequest {
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) table: Arc<TableSchema>,
    pub(crate) level: ConsistencyLevel,
    pub(crate) origin: ReadOrigin,
    pub(crate) started: Monotonic,
    pub(crate) deadline: Deadline,
    /// The level in which other replicas schedule the request. Internal work has none.
    pub(crate) service_level: Option<ServiceLevelId>,
    pub(crate) wants_receipt: bool,
    /// Present for a vector search.
    pub(crate) nearest: Option<NearestRequest>,
    pub(crate) recorder: Recorder,
    pub(crate) freshness: Freshness,
}

impl ReadRequest {
    /// Returns the same request, but with a receipt.
    pub(crate) fn with_receipt(&self) -> Self {
        Self {
            wants_receipt: true,
            ..self.clone()
        }
    }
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
    ) -> BoxFuture<'a, Result<ReadAnswer, RequestError>>;
}

/// Coordinates reads.
pub(crate) struct Reader<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    replica: Arc<LocalReplica<W>>,
    serial_reader: Box<dyn SerialReader>,
    error_budgets: Mutex<BTreeMap<TableId, ErrorBudget>>,
    session_expiry: Mutex<Expiry>,
    /// The rows that other replicas have sent, until their reads end.
    received_memory: Arc<ReadMemory>,
}

impl<W: World> Reader<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        replica: &Arc<LocalReplica<W>>,
        serial_reader: Box<dyn SerialReader>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            replica: replica.clone(),
            serial_reader,
            error_budgets: Mutex::default(),
            session_expiry: Mutex::default(),
            received_memory: ReadMemory::new(context.config.leader_memory_bytes / 2),
        })
    }

    /// Executes a read command at the request's consistency level.
    pub(crate) async fn read(
        self: &Arc<Self>,
        request: &ReadRequest,
        mut command: ReadCommand,
    ) -> Result<ReadAnswer, RequestError> {
        self.read_in_place(request, &mut command).await
    }

    /// Like [`Self::read`], without moving the command, which is large. It must not be used afterwards.
    pub(crate) async fn read_in_place(
        self: &Arc<Self>,
        request: &ReadRequest,
        command: &mut ReadCommand,
    ) -> Result<ReadAnswer, RequestError> {
        if request.level.is_serial() {
            let command = take_command(command);
            if request.freshness.is_required() {
                return Box::pin(self.read_serial_in_session(request, command)).await;
            }
            return self.serial_reader.read(request, command).await;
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
    pub(crate) async fn choose_index(
        &self,
        origin: ReadOrigin,
        table: &TableSchema,
        choice: &mut ReplicaFilter,
    ) {
        let everything = ReadTarget::Range(TokenRange::FULL);
        let now = self.context.clock.now_in_seconds();
        let mut command =
            ReadCommand::all_of((table.id, table.epoch), everything, now, 0).for_client(0);
        command.choice = Some(ReplicaFilter {
            wanted: quorate_data::read::ReadOutput::BestIndex,
            ..choice.clone()
        });
        let reply = self.context.engine().read_for(origin, command).await;
        if let Some(chosen) = reply.ok().and_then(|reply| reply.chosen) {
            choice.set_lead(chosen.count as usize);
        }
    }

    /// Plans and runs a read again until no replica rejects the plan.
    async fn read_again(
        self: &Arc<Self>,
        request: &ReadRequest,
        mut outdated: Box<StaleRead>,
    ) -> Result<ReadAnswer, RequestError> {
        let mut request = request.clone();
        loop {
            self.context.metrics.replanned();
            let next = request.metadata.epoch.next();
            self.metadata_service.catch_up_to(outdated.host, next).await;
            request.metadata = self.context.current_metadata();
            if request.deadline.has_passed(self.context.now()) {
                return Err(outdated.timeout_error);
            }
            let attempt = self.read_as_planned(&request, &mut outdated.command).await;
            match attempt {
                Ok(read) => return Ok(read),
                Err(ReadAttemptError::Failed(error)) => return Err(error),
                Err(ReadAttemptError::StalePlan(again)) => outdated = again,
            }
        }
    }

    async fn read_as_planned(
        self: &Arc<Self>,
        request: &ReadRequest,
        command: &mut ReadCommand,
    ) -> Result<ReadAnswer, ReadAttemptError> {
        command.epoch = request.metadata.epoch;
        let keyspace = request
            .metadata
            .keyspace(&request.table.keyspace)
            .map_err(|missing| RequestError::Invalid(missing.to_string()))?;
        match &command.target {
            _ if is_vector_search(command) => {
                Box::pin(self.read_nearest(request, keyspace, take_command(command))).await
            }
            ReadTarget::Partition(key) => {
                // The schema of the statement's plan may have the quorum policy of another epoch.
                let table = request
                    .metadata
                    .table_by_id(command.table)
                    .unwrap_or(&request.table);
                let replicas = request
                    .metadata
                    .table_replicas(keyspace, table, Token::of_key(key));
                self.read_part_in_place(request, keyspace, &replicas, command)
                    .await
            }
            ReadTarget::Range(range) => {
                let range = *range;
                Box::pin(self.read_ranges(request, keyspace, range, take_command(command))).await
            }
            ReadTarget::Entries(..)
            | ReadTarget::Copy(_)
            | ReadTarget::PaxosStates(_)
            | ReadTarget::Growth(..)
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
        self: &Arc<Self>,
        request: &ReadRequest,
        keyspace: &Keyspace,
        range: TokenRange,
        command: ReadCommand,
    ) -> Result<ReadAnswer, ReadAttemptError> {
        let mut ring = RingRead::new(&request.metadata, &request.table, range, command);
        let (mut summed, mut is_empty) = (None, true);
        loop {
            let pieces = ring.next_pieces();
            if pieces.is_empty() {
                break;
            }
            let is_concurrent = pieces.len() > 1;
            let reads = pieces.into_iter().map(async |(replicas, piece)| {
                self.read_part(request, keyspace, &replicas, piece).await
            });
            let mut reads: FuturesOrdered<_> = reads.collect();
            while ring.wants_more()
                && let Some(read) = reads.next().await
            {
                let (reply, receipt) = match read {
                    Ok(read) => read,
                    Err(ReadAttemptError::Failed(RequestError::Overloaded(_))) if is_concurrent => {
                        // The other pieces may hold the memory, and an abandoned read would go on holding it.
                        while reads.next().await.is_some() {}
                        ring.read_one_at_a_time();
                        break;
                    }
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

    /// Orders the replicas and chooses those that `level` needs.
    fn plan_read(
        &self,
        request: &ReadRequest,
        level: ConsistencyLevel,
        keyspace: &Keyspace,
        replicas: &ReplicaSet,
        is_up: impl Fn(HostId) -> bool,
        requirement: Option<&Requirement>,
    ) -> Result<ReadPlan, RequestError> {
        let identity = self.context.identity();
        let latencies = LazyCell::new(|| self.context.latencies.of(thread_number()));
        let distance = |replica: &Replica| {
            let host = replica.host_id;
            // A replica that is full, stalled, draining or waiting for hints may lack recent writes.
            let mut is_avoided = self.context.health.is_read_last(host);
            let (is_remote, cost) = if host == identity.host_id {
                // The list follows a full disk only after the next gossip round.
                is_avoided |= self.context.engine().disk_admission() < DiskAdmission::Everything;
                (false, 0)
            } else {
                let cost = latencies.tracker.cost(request.started, host).min(1 << 56) + 1;
                let factor = if replica.rack == identity.rack { 1 } else { 2 };
                (replica.datacenter != identity.datacenter, cost * factor)
            };
            let is_behind = requirement.is_some_and(|it| !it.is_met_by(&[host]));
            (u64::from(self.context.silence.contains(host)) << 63)
                | (u64::from(is_avoided) << 62)
                | (u64::from(is_remote) << 61)
                | (u64::from(is_behind) << 60)
                | cost
        };
        let plan = ReadPlan::new(
            level,
            &keyspace.replication,
            replicas,
            &identity.datacenter,
            &is_up,
            distance,
        );
        if plan.is_err() {
            request
                .recorder
                .unplanned(request.metadata.epoch, request.level, replicas, is_up);
        }
        plan
    }

    /// Plans a plain read at level ONE on a fenced replica that offers it.
    #[cold]
    fn plan_fenced_read(
        &self,
        request: &ReadRequest,
        keyspace: &Keyspace,
        replicas: &ReplicaSet,
    ) -> Option<ReadPlan> {
        if request.freshness.is_required()
            || !matches!(
                request.level,
                ConsistencyLevel::One | ConsistencyLevel::LocalOne
            )
        {
            return None;
        }
        let hosts = replicas.natural.iter().map(|replica| replica.host_id);
        std::iter::once(self.context.me())
            .chain(hosts)
            .filter(|host| self.context.fencing.serves_level_one(*host))
            .find_map(|host| {
                // The plan has no spare replica, because fenced ones refuse digests and read repair.
                ReadPlan::new(
                    request.level,
                    &keyspace.replication,
                    replicas,
                    &self.context.identity().datacenter,
                    |other| other == host,
                    |_: &Replica| 0,
                )
                .ok()
            })
    }

    /// Returns the delay before a speculative retry, or `None` if there is to be none.
    fn speculate_after(&self, table: &TableSchema) -> Option<Duration> {
        let percentile = |share: f64| self.context.latencies.percentile(thread_number(), share);
        match table.options.speculative_retry.policy() {
            SpeculativeRetryPolicy::Never => None,
            SpeculativeRetryPolicy::Always => Some(Duration::ZERO),
            SpeculativeRetryPolicy::Percentile(share) => {
                // A node that has just started has too few samples, but must not wait for one replica until the end.
                percentile(share).or_else(|| Some(self.context.config.read_timeout / 10))
            }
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

/// Moves a command out of its place. Its slices, of which there can be thousands, are not copied.
pub(crate) fn take_command(command: &mut ReadCommand) -> ReadCommand {
    let slices = std::mem::take(&mut command.slices);
    let target = std::mem::replace(&mut command.target, ReadTarget::Range(TokenRange::FULL));
    ReadCommand {
        target,
        slices,
        ..command.clone()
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

#[cfg(test)]
mod tests;
