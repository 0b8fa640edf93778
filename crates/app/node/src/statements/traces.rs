//! Request tracing.
//!
//! The coordinator of a request keeps its trace in memory, up to a limit. A trace id ends in the last bytes of that
//! node's host id, so any node knows which one to ask when a client reads `system_traces`.

mod owner;

use crate::World;
use crate::context::NodeContext;
use crate::statements::native_of;
use futures_util::future::join_all;
use owner::Owner;
use quorate_cluster::{Login, Metadata, TableSchema};
use quorate_coordinator::{Answer, Receipt, ReplicaReceipt};
use quorate_data::memory::MemoryTable;
use quorate_data::{
    DataReply, Limits, Mutation, PartitionData, ReadBudget, ReadCommand, ReadPurpose, ReadTarget,
    ReplyTrailer, ScanCounts, Slice,
};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_system::{TraceEvent, TraceView};
use quorate_types::sync::lock;
use quorate_types::{Deadline, HostId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use uuid::Uuid;

/// The keyspace of the traces.
pub(crate) const KEYSPACE: &str = "system_traces";
/// The maximum number of traces. The oldest are evicted first.
const COUNT_MAX: usize = 2_000;
/// The maximum bytes of a statement that a trace shows.
const TEXT_BYTES_MAX: usize = 4 << 10;
/// The maximum bytes of traces in one reply from another node.
const REPLY_BYTES_MAX: u32 = 16 << 20;

/// The traces of this node.
#[derive(Debug, Default)]
pub(crate) struct Traces {
    kept: Mutex<VecDeque<Arc<TraceView>>>,
}

impl Traces {
    /// Returns the traces that `login` may read from `table`.
    pub(crate) fn visible(
        &self,
        table: &TableSchema,
        metadata: &Metadata,
        login: Option<&Login>,
    ) -> Vec<Arc<TraceView>> {
        let owner = Owner::required(table, metadata, login);
        lock(&self.kept)
            .iter()
            .filter(|trace| owner.as_ref().is_none_or(|owner| owner.owns(trace)))
            .cloned()
            .collect()
    }

    fn keep(&self, trace: TraceView) {
        let mut kept = lock(&self.kept);
        if kept.len() >= COUNT_MAX {
            kept.pop_front();
        }
        kept.push_back(Arc::new(trace));
    }
}

/// The details of a traced request, apart from its receipt.
#[derive(Debug)]
pub(crate) struct TracedRequest {
    pub(crate) request: &'static str,
    pub(crate) parameters: BTreeMap<String, String>,
    pub(crate) login: Option<Login>,
    pub(crate) client: Option<IpAddr>,
    pub(crate) duration: Duration,
}

/// Stores the traces of requests and collects them from other nodes.
pub(crate) struct Tracer<W: World> {
    context: Arc<NodeContext<W>>,
    traces: Traces,
}

impl<W: World> Tracer<W> {
    pub(crate) fn new(context: &Arc<NodeContext<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            traces: Traces::default(),
        })
    }

    /// Returns the traces stored on this node.
    pub(crate) fn traces(&self) -> &Traces {
        &self.traces
    }

    /// Stores a trace and returns its id.
    pub(crate) fn keep_trace(&self, mut traced: TracedRequest, receipt: Option<&Receipt>) -> Uuid {
        for text in traced.parameters.values_mut() {
            if text.len() > TEXT_BYTES_MAX {
                text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
                text.push_str("...");
                text.shrink_to_fit();
            }
        }
        if let Some(login) = &traced.login {
            traced
                .parameters
                .insert(owner::PARAMETER.to_owned(), Owner::of(login).0);
        }
        let (me, metadata) = (self.context.identity(), self.context.current_metadata());
        let coordinator = me.internode.shown_address(me.native.as_ref());
        let started_millis = self
            .context
            .clock
            .unix_millis()
            .saturating_sub(traced.duration.as_millis() as u64);
        let id = self.context.clock.time_uuid();
        // Drivers wait for at least one event, even if no replica was involved.
        let received = "Request received".to_owned();
        let mut events = vec![(Duration::ZERO, coordinator, received, "coordinator")];
        for step in receipt.iter().flat_map(|receipt| &receipt.steps) {
            let activity = format!("Finished step: {}", step.name);
            events.push((step.done_after, coordinator, activity, "coordinator"));
        }
        for replica in receipt.iter().flat_map(|receipt| &receipt.replicas) {
            if let Some(mut activity) = activity_of(replica) {
                // The replicas of a combined receipt are those of only one part.
                if receipt.is_some_and(|receipt| receipt.parts == 1) {
                    activity.push_str(&cost_of(replica.trailer));
                }
                let native = native_of(&metadata, replica.replica.host_id);
                let source = replica.replica.address.shown_address(native);
                // For a replica that had not replied, only the request's duration is known.
                let elapsed = replica.answer.map_or(traced.duration, |_| replica.took);
                events.push((elapsed, source, activity, "replica"));
            }
        }
        if let Some(scanned) = receipt.and_then(|receipt| receipt.scanned) {
            events.push((
                traced.duration,
                coordinator,
                format!("Read {}", counts_of(scanned)),
                "coordinator",
            ));
        }
        events.sort_by_key(|(elapsed, ..)| *elapsed);
        let events =
            events
                .into_iter()
                .zip(0_u64..)
                .map(|((elapsed, source, activity, thread), number)| TraceEvent {
                    // The id encodes the time, and the number separates simultaneous events.
                    id: event_id(
                        started_millis * 1_000 + elapsed.as_micros() as u64,
                        number,
                        id,
                    ),
                    activity,
                    source,
                    elapsed,
                    thread,
                });
        self.traces.keep(TraceView {
            id,
            client: traced.client,
            coordinator,
            duration: traced.duration,
            parameters: traced.parameters,
            request: traced.request.to_owned(),
            started_millis,
            events: events.collect(),
        });
        id
    }

    /// Adds the traces of other nodes that these commands may select, and `login` may read, to `gathered`.
    pub(crate) async fn gather_traces(
        &self,
        table: &TableSchema,
        commands: &[ReadCommand],
        metadata: &Metadata,
        login: Option<&Login>,
        gathered: &mut MemoryTable,
    ) {
        let peers = metadata
            .present_nodes()
            .map(|node| node.host_id)
            .filter(|host| *host != self.context.me() && self.context.is_peer_up(*host));
        let asked: Vec<(HostId, &ReadCommand)> = peers
            .flat_map(|host| commands.iter().map(move |command| (host, command)))
            .filter(|(host, command)| may_keep(*host, &command.target))
            .collect();
        let deadline = Deadline(self.context.now().after(self.context.config.read_timeout));
        let owner = Owner::required(table, metadata, login);
        let replies = asked.into_iter().map(|(host, command)| {
            self.read_visible(host, without_limits(command), owner.as_ref(), deadline)
        });
        // The traces of a node that does not reply are omitted.
        for partition in join_all(replies).await.into_iter().flatten().flatten() {
            let mut mutation = Mutation::new(table.id, table.epoch, partition.key);
            mutation.entries = partition.entries;
            gathered.apply(&mutation);
        }
    }

    /// Reads traces from another node. If `owner` is set, only those of that owner are returned.
    async fn read_visible(
        &self,
        host: HostId,
        command: ReadCommand,
        owner: Option<&Owner>,
        deadline: Deadline,
    ) -> Option<Vec<PartitionData>> {
        let mut partitions = self.read_peer(host, &command, deadline).await?;
        let Some(owner) = owner else {
            return Some(partitions);
        };
        // Only `sessions` has the owners, and the reply to a filtered read may omit them.
        let table = quorate_system::table(KEYSPACE, "sessions")?;
        let of_sessions = ReadCommand {
            table: table.id,
            choice: None,
            ..command
        };
        let sessions = self.read_peer(host, &of_sessions, deadline).await?;
        let ids: BTreeSet<_> = sessions
            .iter()
            .filter(|session| owner.owns_session(table, session))
            .map(|session| &session.key[..])
            .collect();
        partitions.retain(|partition| ids.contains(&partition.key[..]));
        Some(partitions)
    }

    async fn read_peer(
        &self,
        host: HostId,
        command: &ReadCommand,
        deadline: Deadline,
    ) -> Option<Vec<PartitionData>> {
        match self
            .context
            .calls
            .ask_peer(host, PeerRequest::Read(command.encode()), deadline)
            .await
        {
            Ok(PeerReply::Data(bytes)) => Some(DataReply::decode(bytes).ok()?.partitions),
            _ => None,
        }
    }
}

/// A time UUID of an event, with the node bits of its trace.
fn event_id(micros: u64, number: u64, trace: Uuid) -> Uuid {
    let (secs, ticks) = (micros / 1_000_000, micros % 1_000_000 * 10 + number % 10);
    let counter = u16::try_from(number).unwrap_or(u16::MAX);
    let nanos = u32::try_from(ticks * 100).unwrap_or(0);
    let timestamp = uuid::Timestamp::from_unix_time(secs, nanos, u128::from(counter), 14);
    let node = trace.as_bytes().last_chunk::<6>().copied();
    Uuid::new_v1(timestamp, &node.unwrap_or_default())
}

/// Describes a replica's activity, or returns `None` if it was not contacted.
fn activity_of(replica: &ReplicaReceipt) -> Option<String> {
    if !replica.asked && replica.answer.is_none() {
        return None;
    }
    let outcome = match replica.answer {
        None => "had not responded yet",
        Some(Answer::Acknowledged) => "acknowledged the write",
        Some(Answer::Data) => "sent rows",
        Some(Answer::Digest) => "sent a digest",
        Some(Answer::Failed(_)) => "failed",
        Some(Answer::Hinted) => "is down; a hint was stored",
        Some(Answer::Repaired) => "was out of sync and was repaired",
    };
    Some(format!("replica {}: {outcome}", replica.replica.address))
}

fn counts_of(ScanCounts { rows, tombstones }: ScanCounts) -> String {
    format!("{rows} live rows and {tombstones} tombstone cells")
}

/// Describes a reply's trailer, as a suffix for [`activity_of`].
fn cost_of(trailer: ReplyTrailer) -> String {
    let ReplyTrailer {
        service_micros,
        scanned,
    } = trailer;
    let counts = (scanned != ScanCounts::NONE).then(|| format!("; read {}", counts_of(scanned)));
    let time =
        (service_micros > 0).then(|| format!("; {service_micros} microseconds on the replica"));
    counts.into_iter().chain(time).collect()
}

/// Returns whether a node may hold the requested traces. `Clock::time_uuid` ends each id in the last
/// bytes of the host id.
fn may_keep(host: HostId, target: &ReadTarget) -> bool {
    match target {
        ReadTarget::Range(_)
        | ReadTarget::Copy(_)
        | ReadTarget::PaxosStates(_)
        | ReadTarget::Growth(..)
        | ReadTarget::Points(..) => true,
        ReadTarget::Partition(id) | ReadTarget::Entries(id, _) => {
            id.last_chunk::<6>() == host.0.as_bytes().last_chunk::<6>()
        }
    }
}

fn without_limits(command: &ReadCommand) -> ReadCommand {
    ReadCommand {
        slices: vec![Slice::everything()],
        reversed: false,
        purpose: ReadPurpose::Maintenance,
        limits: Limits {
            rows: u32::MAX,
            rows_per_partition: u32::MAX,
            reply_bytes: ReadBudget::new(REPLY_BYTES_MAX),
            tombstones: u32::MAX,
        },
        after: None,
        ..command.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    #[test]
    fn trace_id_identifies_its_node() {
        let host = HostId(Uuid::from_u128(0x7788_0000_0000_0000_0000_1122_3344_5566));
        let id = event_id(1_700_000_000_000_000, 3, host.0);
        let target = ReadTarget::Partition(Bytes::copy_from_slice(id.as_bytes()));
        assert!(may_keep(host, &target));
        let other = HostId(Uuid::from_u128(0x1122_3344_5566_0000_0000_0000_0000_0000));
        assert!(!may_keep(other, &target));
    }
}
