//! The coordinator of lightweight transactions (LWTs) and serial reads. It assigns a request id, forwards the request
//! to the partition's leader, and converts the leader's answer to a result.
//!
//! ```text
//!   coordinator ──C3──▶ leader ──C4 prepare──▶ replicas     forward.rs │ leader.rs, round.rs │ replica/acceptor.rs
//!                         C5 evaluate: rows, conditions, unfinished proposals
//!                         C6 accept locally, on disk
//!                         ──C7 propose──▶ replicas accept, and apply if each forms a majority with the leader
//!   client ◀──C8 reply── the leader commits the change as an ordinary write
//! ```
//!
//! The leader is the first live replica, preferring those whose disk is neither full nor stalled, then those that reach
//! a majority, and then those in the coordinator's datacenter. Having one leader avoids contention, but safety never
//! depends on it. A coordinator that cannot reach the leader, or that reaches replicas which are down for the leader,
//! tries the next replica with the same request id. The decisions of a round are made in [`quorate_lwt`].
//!
//! # Invariants
//!
//! * **CD1** A request that was sent is retried only with the same id.
//! * **CD2** A client is told that nothing was written only if no attempt with that id has been or will be accepted.
//! * **CD3** Every ballot is later than the request ids that it decides, so a replica that has forgotten an outcome
//!   can detect that the outcome may be missing.

mod attempts;
mod confirm;
mod datacenters;
mod decider;
mod forgets;
mod forward;
mod leader;
mod peer_requests;
mod receipt;
mod request;
mod results;
mod round;

pub(crate) use forward::StepReply;

use crate::World;
use crate::context::NodeContext;
use crate::coordinator::batch_log::BatchReplayer;
use crate::coordinator::read_path::{ReadRequest, SerialReader};
use crate::coordinator::recorder::Recorder;
use crate::coordinator::write_path::Writer;
use crate::membership::metadata_log::MetadataService;
use crate::replica::LocalReplica;
use crate::services::prepared::{CachedStatement, PreparedStatements};
use crate::services::repair::session::RangeComparer;
use attempts::Attempts;
use bytes::Bytes;
use forgets::ForgetBatches;
use futures_util::future::BoxFuture;
use leader::LeaderQueues;
use quorate_cluster::{Metadata, TableSchema};
use quorate_coordinator::{BlockFor, Receipt, Tally, one_partition_only};
use quorate_data::paxos_state::{MarkerValue, PaxosInstance, RequestId, RequestKind, Statement};
use quorate_data::read::ReadMemory;
use quorate_data::{DataReply, ReadCommand, ReadTarget};
use quorate_lwt::Voters;
use quorate_lwt::accept::has_no_local_replica;
use quorate_query::BoundValue;
use quorate_types::{
    ConsistencyLevel, Deadline, HostId, Monotonic, NowInSeconds, RequestError, Token,
};
use std::sync::Arc;
use std::time::Duration;

/// The maximum size of one snapshot in a serial read. A larger result is read as several snapshots.
pub(crate) const ROUND_READ_BYTES: u32 = 4 << 20;

/// The parameters of an LWT, a serial read or a step of a transaction.
#[derive(Clone)]
pub(crate) struct SerialRequest {
    pub(crate) metadata: Arc<Metadata>,
    /// Identifies the Paxos state.
    pub(crate) instance: PaxosInstance,
    /// The serial consistency level: `SERIAL` or `LOCAL_SERIAL`.
    pub(crate) serial_level: ConsistencyLevel,
    /// The consistency level of the commit, which determines how many replicas must apply the write.
    pub(crate) level: ConsistencyLevel,
    pub(crate) started: Monotonic,
    /// The time from the start until the statement was bound.
    pub(crate) compiled_after: Duration,
    pub(crate) deadline: Deadline,
    pub(crate) wants_receipt: bool,
    pub(crate) recorder: Recorder,
}

/// A request id that the client has chosen.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClientRequestId {
    pub(crate) id: RequestId,
    /// Whether the request may have been sent before.
    pub(crate) was_sent: bool,
    /// Whether it comes from an idempotency key. Otherwise a new ID replaces it if the replicas cannot tell its outcome.
    pub(crate) is_key: bool,
}

/// The ID under which a request is sent to its leaders.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestIdentity {
    pub(crate) id: RequestId,
    /// Whether the client chose the ID, so that it cannot be replaced.
    pub(crate) is_clients: bool,
    /// Whether a leader may have received the request without answering it.
    pub(crate) was_sent: bool,
}

/// Statements of a conditional request, with their plans and values.
pub(crate) type Statements = [(Arc<CachedStatement>, Vec<BoundValue>)];

/// The outcome of a decided request.
pub(crate) enum Outcome {
    /// The write was applied. The value is the time of its ballot in microseconds, and none of the write's timestamps
    /// is later.
    Applied(u64),
    /// The rows on which the conditions were evaluated, or the result of a read, and the time of that evaluation if
    /// it is later than the request's.
    Rows(DataReply, Option<NowInSeconds>),
}

impl<W: World> SerialReader for Arc<LwtService<W>> {
    fn read<'a>(
        &'a self,
        request: &'a ReadRequest,
        command: ReadCommand,
    ) -> BoxFuture<'a, Result<(DataReply, Option<Box<Receipt>>), RequestError>> {
        Box::pin(self.read_serially(request, command))
    }
}

/// Coordinates lightweight transactions and serial reads, and leads their Paxos rounds.
pub(crate) struct LwtService<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    replica: Arc<LocalReplica<W>>,
    writer: Arc<Writer<W>>,
    batch_replayer: Arc<BatchReplayer<W>>,
    comparer: Arc<RangeComparer<W>>,
    leader_queues: LeaderQueues,
    forgets: Arc<ForgetBatches<W>>,
    /// The memory for the rows of the rounds that this node leads.
    row_memory: Arc<ReadMemory>,
    prepared: Arc<PreparedStatements>,
    pub(crate) attempts: Attempts,
}

impl<W: World> LwtService<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        replica: &Arc<LocalReplica<W>>,
        writer: &Arc<Writer<W>>,
        batch_replayer: &Arc<BatchReplayer<W>>,
        comparer: &Arc<RangeComparer<W>>,
        prepared: Arc<PreparedStatements>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            replica: replica.clone(),
            writer: writer.clone(),
            batch_replayer: batch_replayer.clone(),
            comparer: comparer.clone(),
            leader_queues: LeaderQueues::default(),
            forgets: ForgetBatches::new(context),
            row_memory: ReadMemory::new(context.config.leader_memory_bytes),
            prepared,
            attempts: Attempts::default(),
        })
    }

    /// Executes a serial read of one partition.
    pub(crate) async fn read_serially(
        self: &Arc<Self>,
        request: &ReadRequest,
        mut command: ReadCommand,
    ) -> Result<(DataReply, Option<Box<Receipt>>), RequestError> {
        let ReadTarget::Partition(key) = &command.target else {
            return Err(one_partition_only());
        };
        let serial_level = serial_level_for(&request.table, request.level);
        let serial = SerialRequest {
            metadata: request.metadata.clone(),
            instance: self.instance_of(&request.table, key.clone(), serial_level),
            serial_level,
            level: ConsistencyLevel::One,
            started: request.started,
            compiled_after: self.context.now().since(request.started),
            deadline: request.deadline,
            wants_receipt: request.wants_receipt,
            recorder: request.recorder.clone(),
        };
        command.read_at_once(ROUND_READ_BYTES);
        let (outcome, receipt) = self
            .decide_serially(&serial, None, RequestKind::Read(command.encode()), &[])
            .await?;
        match outcome {
            Outcome::Rows(rows, _) => Ok((rows, receipt)),
            Outcome::Applied(_) => Err(RequestError::Server(
                "internal error: a serial read returned the result of a write".to_owned(),
            )),
        }
    }

    /// Returns whether no fault is known that would delay a replica's part in a round.
    fn is_healthy(&self, host: HostId, instance: &PaxosInstance) -> bool {
        self.context.liveness_for(instance.table)(host)
            && !self.context.health.is_impaired(host)
            && !self.context.silence.contains(host)
    }

    /// Returns whether a replica is silent, and the healthy replicas outside `excluded` are a majority.
    #[cold]
    fn can_bypass(&self, instance: &PaxosInstance, replica: HostId, excluded: &[HostId]) -> bool {
        let is_usable = |host| self.is_healthy(host, instance) && !excluded.contains(&host);
        self.context.silence.contains(replica)
            && Voters::of(&self.context.current_metadata(), instance).is_ok_and(|voters| {
                let usable = voters
                    .replicas
                    .iter()
                    .filter(|voter| is_usable(voter.host_id));
                usable.count() >= voters.needed() as usize
            })
    }

    /// Returns the Paxos state that a partition uses at a serial consistency level.
    pub(crate) fn instance_of(
        &self,
        table: &TableSchema,
        key: Bytes,
        serial_level: ConsistencyLevel,
    ) -> PaxosInstance {
        let is_local = serial_level == ConsistencyLevel::LocalSerial;
        let datacenter = is_local.then(|| datacenter_bytes(&self.context.identity().datacenter));
        PaxosInstance {
            table: table.id,
            key,
            datacenter,
        }
    }
}

/// Promotes `LOCAL_SERIAL` on a transactional table, because a datacenter's Paxos instance would bypass the locks.
pub(crate) const fn serial_level_for(
    table: &TableSchema,
    requested: ConsistencyLevel,
) -> ConsistencyLevel {
    if table.is_transactional() {
        ConsistencyLevel::Serial
    } else {
        requested
    }
}

fn datacenter_bytes(name: &str) -> Bytes {
    Bytes::copy_from_slice(name.as_bytes())
}

/// Returns the number of `holders` that count towards the level of a write and the number required, if they are too
/// few.
fn shortfall(
    metadata: &Metadata,
    instance: &PaxosInstance,
    level: ConsistencyLevel,
    datacenter: &Arc<str>,
    holders: &[HostId],
) -> Option<(u32, u32)> {
    let table = metadata.table_by_id(instance.table)?;
    let strategy = &metadata.keyspaces.get(&table.keyspace)?.replication;
    let level = if table.is_transactional() && has_no_local_replica(level, strategy, datacenter) {
        ConsistencyLevel::Quorum
    } else {
        level
    };
    let partition = (instance.table, Token::of_key(&instance.key));
    let (block_for, replicas) = BlockFor::write_to(metadata, partition, level, datacenter)?;
    let mut tally = Tally::new(&block_for);
    for replica in replicas.all().filter(|one| holders.contains(&one.host_id)) {
        tally.count(replica);
    }
    (!tally.is_satisfied()).then(|| tally.numbers())
}

/// Converts statements to the form in which another node can bind them.
pub(crate) fn to_wire_statements(statements: &Statements) -> Vec<Statement> {
    let value = |value: &BoundValue| match value {
        BoundValue::Wire(bytes) => MarkerValue::Value(bytes.clone()),
        BoundValue::Unset => MarkerValue::Unset,
        // The values are already bound, so the only other case is null.
        _ => MarkerValue::Null,
    };
    let statements = statements.iter();
    statements
        .map(|(plan, values)| Statement {
            prepared: plan.is_kept.then_some(plan.prepared.id),
            text: plan.text.clone(),
            keyspace: plan.keyspace.clone(),
            values: values.iter().map(value).collect(),
        })
        .collect()
}

#[cfg(test)]
mod tests;
