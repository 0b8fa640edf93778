//! The requests and replies that nodes exchange, and the trait that handles them.

use crate::backup_status::BackupStatus;
use crate::error::AdmissionError;
use crate::forward::Forward;
use crate::{JournalQuery, JournalReply};
use bytes::Bytes;
use quorate_data::counter::operation::Attempt;
use quorate_data::{ReplyTrailer, RowDigest, ScanCounts};
use quorate_lag::ReplicaLag;
use quorate_net::Certificate;
use quorate_repair::{ReplicaState, WatermarkReport};
use quorate_types::{
    ClusterId, ConsistencyLevel, Endpoint, Epoch, FailureReason, HostId, NowInSeconds, TableId,
    TokenRange, WriteTimestamp,
};
use std::future::Future;
use std::sync::Weak;
use std::time::Duration;

/// The target of a message. Addresses can be reassigned, so the identity of the node at the address
/// is verified.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Destination {
    /// The address to connect to.
    pub address: Endpoint,
    /// The expected host id, or `None` to accept any node at the address.
    pub host: Option<HostId>,
    /// The cluster id that sender and target must share; [`ClusterId::NONE`] if the sender has not joined a
    /// cluster yet.
    pub cluster: ClusterId,
}

/// The identity that a caller presents in the handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Introduction {
    /// The caller's host id.
    pub from: HostId,
    /// The caller's advertised address.
    pub address: Endpoint,
    /// The name of the caller's cluster.
    pub cluster_name: String,
    /// The host id that the caller expects to reach, if any.
    pub host: Option<HostId>,
    /// See [`Destination::cluster`].
    pub cluster: ClusterId,
}

/// The sender's metadata epoch and clock, sent with every request and reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MessageHeader {
    /// The sender's metadata epoch. A node that is behind fetches the missing entries.
    pub epoch: Epoch,
    /// The hash of the sender's metadata log up to `epoch`, or zero below format level 5.
    pub history: u64,
    /// The latest write timestamp that the sender has issued or observed.
    pub clock: WriteTimestamp,
    /// The number of the service level of a client's read or write. Only requests on data connections carry it.
    pub service_level: Option<u8>,
}

/// A request to a peer. Mutations, commands and rows are passed in their encoded form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerRequest {
    /// Applies a mutation durably.
    Mutate(Bytes),
    /// Like [`PeerRequest::Mutate`], but always checks whether newer data supersedes the mutation.
    MutateChecked(Bytes),
    /// A step of a write that crosses to another datacenter once.
    Forward(Box<Forward>),
    /// Delivers a hint: a mutation that the peer missed when it was written.
    Hint {
        /// The mutation.
        mutation: Bytes,
        /// The time of the write, in milliseconds since 1970.
        created_millis: u64,
        /// The metadata epoch by which the peer was chosen as the recipient.
        epoch: Epoch,
    },
    /// Read repair: durably applies data that a read found to be missing.
    Repair {
        /// The mutation, routed by the plan of that read.
        mutation: Bytes,
        /// The time of the read, by the reader's clock.
        read_at: NowInSeconds,
    },
    /// Executes a read command and returns rows.
    Read(Bytes),
    /// Executes a read command and returns a digest.
    ReadDigest(Bytes),
    /// Executes a read command, and returns the replica's lag with the result.
    ReadWithLag {
        /// The read command.
        command: Bytes,
        /// Whether to return a digest instead of rows.
        digest_only: bool,
    },
    /// An encoded [`LagRequest`](quorate_lag::LagRequest).
    Lag(Bytes),
    /// An encoded request for the peer's part of a verification.
    Verify(Bytes),
    /// A request about change journals that was planned at this epoch.
    Journal(Epoch, Box<JournalQuery>),
    /// An encoded request for the peer's latency samples.
    Samples(Bytes),
    /// A request to the peer's report service, as JSON.
    Report(Bytes),
    /// Executes a read command for anti-entropy repair, and returns the digest and end position of
    /// one page.
    Compare(Bytes),
    /// Like `Read`, but counts towards no quorum, so a fenced replica may answer it.
    ReadFenced(Bytes),
    /// Requests the repair state of a table's token range, during anti-entropy repair.
    Range {
        /// The table.
        table: TableId,
        /// The epoch of the repair's plan.
        epoch: Epoch,
        /// The range.
        range: TokenRange,
        /// The command to execute before replying.
        command: RangeCommand,
    },
    /// A gossip message. It has no reply; responses are sent as separate messages.
    Gossip {
        /// The sender's address.
        from: Endpoint,
        /// The sender's wall clock, in microseconds since 1970.
        wall_micros: i64,
        /// The gossip protocol message.
        message: quorate_gossip::Message,
        /// `None` if the sender runs a release that does not report progress.
        progress: Option<Box<quorate_gossip::ProgressExchange>>,
    },
    /// A message of the metadata log's Paxos.
    Metadata(quorate_paxos::Request),
    /// Requests the encoded metadata state. Used by a node that needs log entries that are no
    /// longer kept, and by one that has not joined a cluster yet.
    MetadataSnapshot,
    /// Asks for the stored snapshots and the progress of jobs, as of this epoch or later.
    /// The node first tries to archive its commit log up to the given second, unless that is zero.
    BackupStatus(Epoch, u32),
    /// Asks the peer to lead a counter update: apply it once, and write the result to all replicas.
    Increment {
        /// The deltas, encoded as [`quorate_data::counter::Increments`].
        mutation: Bytes,
        /// The consistency level at which the result must be written.
        level: ConsistencyLevel,
        /// Identifies the attempt, if the update must be applied only once despite retries.
        attempt: Option<Attempt>,
        /// Whether success is reported with [`PeerReply::CountedBy`].
        wants_holders: bool,
    },
    /// Asks the peer to reject earlier attempts at this counter update, or to report that one was
    /// applied.
    PromiseIncrement {
        /// As in [`PeerRequest::Increment`].
        mutation: Bytes,
        /// The current attempt.
        attempt: Attempt,
    },
    /// An encoded Paxos [`Message`](quorate_data::paxos_state::Message) for a partition.
    Lwt(Bytes),
    /// An encoded message about the outboxes of change feeds.
    Feed(Bytes),
}

/// A command that a replica executes before it reports the repair state of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RangeCommand {
    /// Only reports the state.
    GetState,
    /// Flushes the range's data to files, so that commit log corruption cannot lose it.
    Flush,
    /// Records a repair watermark.
    SetWatermark(WatermarkReport),
}

/// A peer's reply to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerReply {
    /// The request was applied durably.
    Done,
    /// The mutation was applied durably, but newer data hides some of it.
    Superseded {
        /// The timestamp of the mutation.
        written: i64,
        /// The timestamp of the newer data.
        winner: i64,
    },
    /// A claim got no copy in time, so the write was not applied.
    NotForwarded,
    /// The forwarder has applied the mutation durably, but its copies may not reach these recipients.
    PartlyForwarded(Vec<HostId>),
    /// The counter update was applied.
    CountedBy {
        /// The epoch of the leader's plan.
        epoch: Epoch,
        /// The replicas that have acknowledged it.
        holders: Vec<HostId>,
    },
    /// The replica's lag before a read, and the [`PeerReply::Data`] or [`PeerReply::Digest`] of that read.
    WithLag(Box<(ReplicaLag, Self)>),
    /// The reply to a read, with the counts for its trailer. Only a [`Handler`] returns this variant. The caller
    /// receives the inner reply and [`Answered::trailer`].
    Scanned(Box<(ScanCounts, Self)>),
    /// The encoded reply to [`PeerRequest::Lag`].
    Lag(Bytes),
    /// The encoded reply to [`PeerRequest::Verify`].
    Verify(Bytes),
    /// The reply to [`PeerRequest::Journal`].
    Journal(Box<JournalReply>),
    /// The encoded reply to [`PeerRequest::Samples`].
    Samples(Bytes),
    /// The reply to [`PeerRequest::Report`], as JSON.
    Report(Bytes),
    /// An earlier attempt at the counter update was applied.
    Counted,
    /// The counter update was not applied, and this peer may not apply it.
    NotCounted,
    /// An encoded data reply.
    Data(Bytes),
    /// An encoded Paxos [`Reply`](quorate_data::paxos_state::Reply) for a partition.
    Lwt(Bytes),
    /// An encoded message about the outboxes of change feeds.
    Feed(Bytes),
    /// The result of a digest read.
    Digest(RowDigest),
    /// The digest of a compared page, and the encoded position at which it ends unless it is the
    /// last.
    Compared(RowDigest, Option<Bytes>),
    /// The repair state of a range.
    Range(ReplicaState),
    /// The reply to a metadata log message.
    Metadata(quorate_paxos::Reply),
    /// The encoded metadata state; `None` when the peer belongs to no cluster yet.
    MetadataSnapshot(Option<Bytes>),
    /// The stored snapshots and the progress of jobs.
    BackupStatus(Box<BackupStatus>),
    /// The request was not executed, because the peer knows of metadata changes newer than its
    /// plan. It must be planned again.
    Stale,
    /// The request failed.
    Failed {
        /// The reason reported to clients.
        reason: FailureReason,
        /// Details for the log.
        message: String,
    },
}

impl PeerRequest {
    /// Returns a predicate that accepts only the kinds of reply that are valid for this request.
    pub const fn answered_by(&self) -> fn(&PeerReply) -> bool {
        match self {
            Self::Mutate(_) | Self::MutateChecked(_) => {
                |reply| matches!(reply, PeerReply::Done | PeerReply::Superseded { .. })
            }
            Self::Forward(_) => |reply| {
                matches!(
                    reply,
                    PeerReply::Done
                        | PeerReply::Superseded { .. }
                        | PeerReply::NotForwarded
                        | PeerReply::PartlyForwarded(_)
                )
            },
            Self::ReadWithLag {
                digest_only: false, ..
            } => |reply| matches!(reply.result_with_lag(), Some(PeerReply::Data(_))),
            Self::ReadWithLag { .. } => {
                |reply| matches!(reply.result_with_lag(), Some(PeerReply::Digest(_)))
            }
            Self::Lag(_) => |reply| matches!(reply, PeerReply::Lag(_)),
            Self::Verify(_) => |reply| matches!(reply, PeerReply::Verify(_)),
            Self::Journal(..) => |reply| matches!(reply, PeerReply::Journal(_)),
            Self::Samples(_) => |reply| matches!(reply, PeerReply::Samples(_)),
            Self::Report(_) => |reply| matches!(reply, PeerReply::Report(_)),
            Self::Repair { .. } | Self::Hint { .. } | Self::Gossip { .. } => {
                |reply| matches!(reply, PeerReply::Done)
            }
            Self::Increment { .. } => |reply| {
                matches!(
                    reply,
                    PeerReply::Done | PeerReply::CountedBy { .. } | PeerReply::NotCounted
                )
            },
            Self::PromiseIncrement { .. } => {
                |reply| matches!(reply, PeerReply::Done | PeerReply::Counted)
            }
            Self::Lwt(_) => |reply| matches!(reply, PeerReply::Lwt(_)),
            Self::Feed(_) => |reply| matches!(reply, PeerReply::Feed(_)),
            Self::Read(_) | Self::ReadFenced(_) => |reply| matches!(reply, PeerReply::Data(_)),
            Self::ReadDigest(_) => |reply| matches!(reply, PeerReply::Digest(_)),
            Self::Compare(_) => |reply| matches!(reply, PeerReply::Compared(..)),
            Self::Range { .. } => |reply| matches!(reply, PeerReply::Range(_)),
            Self::Metadata(_) => |reply| matches!(reply, PeerReply::Metadata(_)),
            Self::BackupStatus(..) => |reply| matches!(reply, PeerReply::BackupStatus(_)),
            Self::MetadataSnapshot => |reply| matches!(reply, PeerReply::MetadataSnapshot(_)),
        }
    }
}

impl PeerReply {
    fn result_with_lag(&self) -> Option<&Self> {
        match self {
            Self::WithLag(both) => Some(&both.1),
            _ => None,
        }
    }
}

/// A reply with its message header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answered {
    /// The peer's epoch and clock when it replied.
    pub header: MessageHeader,
    /// The reply.
    pub reply: PeerReply,
    /// The cost of the request on the peer, as far as the peer reported it.
    pub trailer: ReplyTrailer,
}

impl Answered {
    /// Converts the reply of a [`Handler`] to the form in which its caller receives it.
    pub fn new(header: MessageHeader, reply: PeerReply) -> Self {
        let (scanned, reply) = match reply {
            PeerReply::Scanned(both) => *both,
            reply => (ScanCounts::NONE, reply),
        };
        let trailer = ReplyTrailer {
            service_micros: 0,
            scanned,
        };
        Self {
            header,
            reply,
            trailer,
        }
    }
}

/// Handles requests from peers. Implemented by the node.
pub trait Handler: Clone + Send + Sync + 'static {
    /// Checks that this node is the caller's target, that both are in the same cluster, and that
    /// the caller's identity is genuine. Called when a connection opens, and again after this
    /// node's cluster id changes.
    ///
    /// # Errors
    /// Returns the rejection reason, for the caller's log.
    fn admit(
        &self,
        caller: &Introduction,
        certificate: Option<&Certificate>,
    ) -> Result<(), AdmissionError>;

    /// Returns the id of the cluster that this node currently belongs to.
    fn cluster(&self) -> ClusterId;

    /// Returns this node's advertised address.
    fn address(&self) -> Option<&Endpoint> {
        None
    }

    /// Returns this node's datacenter. Without one, it declines compression.
    fn datacenter(&self) -> Option<&str> {
        None
    }

    /// Returns the number of other nodes, for which connections are reserved.
    fn peer_count(&self) -> usize {
        0
    }

    /// Handles a request from the admitted peer `from`. `timeout` is the time remaining until the
    /// caller's deadline.
    fn handle(
        &self,
        from: HostId,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = PeerReply> + Send;

    /// Returns the epoch and clock to send with replies.
    fn header(&self) -> MessageHeader;

    /// Returns whether the cluster's format level allows reply trailers.
    fn sends_trailers(&self) -> bool {
        false
    }
}

/// A weak reference to the owner of a request. The request is not sent once its owner has been
/// dropped. A request without an owner is always sent.
pub type RequestOwner = Weak<dyn Send + Sync>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unrelated_replies_do_not_acknowledge_a_mutation() {
        let acknowledges = PeerRequest::Mutate(Bytes::new()).answered_by();
        assert!(acknowledges(&PeerReply::Done));
        assert!(!acknowledges(&PeerReply::Data(Bytes::new())));
        assert!(!acknowledges(&PeerReply::MetadataSnapshot(None)));
    }
}
