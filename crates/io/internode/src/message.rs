//! The vocabulary between nodes.

use bytes::Bytes;
use quorate_data::RowDigest;
use quorate_data::counter::operation::Attempt;
use quorate_engine::WriteMark;
use quorate_tls::Certificate;
use quorate_types::ClusterId;
use quorate_types::ConsistencyLevel;
use quorate_types::Endpoint;
use quorate_types::Epoch;
use quorate_types::FailureReason;
use quorate_types::HostId;
use quorate_types::NowInSeconds;
use quorate_types::TableId;
use quorate_types::TokenRange;
use quorate_types::WriteTimestamp;
use std::future::Future;
use std::time::Duration;

/// Whom a message is for. Addresses are dealt out anew; who answers there is checked, not assumed.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Destination {
    /// Where.
    pub address: Endpoint,
    /// Who shall answer; `None`: whoever is there.
    pub host: Option<HostId>,
    /// The cluster of both; [`ClusterId::NONE`] for a sender that belongs to none yet.
    pub cluster: ClusterId,
}

/// What a caller says when it opens a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Introduction {
    /// Who it is.
    pub from: HostId,
    /// Where it is reached.
    pub address: Endpoint,
    /// Its cluster's name.
    pub cluster_name: String,
    /// Whom it wants.
    pub host: Option<HostId>,
    /// See [`Destination::cluster`].
    pub cluster: ClusterId,
}

/// How far a node is, in the metadata log and in time. Told with every request and reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Standing {
    /// Whoever is behind fetches the entries it lacks.
    pub epoch: Epoch,
    /// The latest write timestamp it gave or heard of.
    pub clock: WriteTimestamp,
}

/// What a node asks of a peer. Mutations, commands and rows are in their one encoding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerRequest {
    /// Make this mutation durable.
    Mutate(Bytes),
    /// A mutation that the peer missed when it was written.
    Hint {
        /// The mutation.
        mutation: Bytes,
        /// When it was written, milliseconds since 1970.
        created_millis: u64,
        /// Of the metadata by which the peer gets it now.
        epoch: Epoch,
    },
    /// Make durable what a read found to be lacking.
    Repair {
        /// A mutation by the plan of that read.
        mutation: Bytes,
        /// When it was read, by the clock of whoever read it.
        read_at: NowInSeconds,
    },
    /// Answer this read command with rows.
    Read(Bytes),
    /// Answer this read command with a digest.
    ReadDigest(Bytes),
    /// Answer this read command with the digest of a page, and where that ends.
    Compare(Bytes),
    /// About a token range of a table, of which all replicas are being compared.
    Range {
        /// The table.
        table: TableId,
        /// Of the plan by which they are compared.
        epoch: Epoch,
        /// The range.
        range: TokenRange,
        /// What is to be done first.
        errand: RangeErrand,
    },
    /// A message of the gossip. Not answered; what follows comes as messages of its own.
    Gossip {
        /// Where the sender is reached.
        from: Endpoint,
        /// What its wall clock shows, microseconds since 1970.
        wall_micros: i64,
        /// What it says.
        message: quorate_gossip::Message,
        /// `None` if the sender runs a release that does not report progress.
        progress: Option<Box<quorate_gossip::ProgressExchange>>,
    },
    /// A message of the metadata log's Paxos.
    Metadata(quorate_paxos::Request),
    /// Send the encoded metadata state: for a node that lacks entries nobody keeps any more, and
    /// for one that does not belong to a cluster yet.
    MetadataSnapshot,
    /// Lead an increment of counters: count it, once, and write the result to all replicas.
    Increment {
        /// What is added, as [`quorate_data::counter::Increments`] has it.
        mutation: Bytes,
        /// How many replicas must have the result before it is done.
        level: ConsistencyLevel,
        /// Which attempt it is, if it must be counted once however often it is asked for.
        attempt: Option<Attempt>,
    },
    /// Count no earlier attempt at this increment any more, or say that one was counted.
    PromiseIncrement {
        /// As in [`PeerRequest::Increment`].
        mutation: Bytes,
        /// The attempt that asks.
        attempt: Attempt,
    },
    /// A [`Message`](quorate_data::register::Message) about the register of a partition.
    Register(Bytes),
}

/// What a replica does before it says how far it is with a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RangeErrand {
    /// Nothing.
    Look,
    /// It writes whatever it has there to files: no damaged log can take that away.
    Keep,
    /// It takes note of a proof.
    Note(ProofMessage),
}

/// A [`Proof`](quorate_cluster::Proof) between nodes, whose clocks differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ProofMessage {
    /// Deletions made before this second may be forgotten.
    pub purge_before_secs: u32,
    /// How long ago it came.
    pub age_secs: u32,
    /// What the sender's clock shows.
    pub clock_secs: u32,
}

/// How far a replica is with a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RangeState {
    /// The newest proof that it knows of the whole range.
    pub proof: ProofMessage,
    /// What was written there.
    pub mark: WriteMark,
}

/// What a peer answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerReply {
    /// It is done, durably.
    Done,
    /// An attempt at the increment was counted before.
    Counted,
    /// The increment was not counted, and may not be by this peer.
    NotCounted,
    /// An encoded data reply.
    Data(Bytes),
    /// A [`Reply`](quorate_data::register::Reply) about the register of a partition.
    Register(Bytes),
    /// To a digest read.
    Digest(RowDigest),
    /// To a compare: the digest, and the encoded position at which the page ends, unless nothing follows.
    Compared(RowDigest, Option<Bytes>),
    /// To what is said about a range.
    Range(RangeState),
    /// To a metadata message.
    Metadata(quorate_paxos::Reply),
    /// The encoded metadata state; `None` when the peer belongs to no cluster yet.
    MetadataSnapshot(Option<Bytes>),
    /// Nothing was done: it knows of changes that the request's plan did not. It must be planned again.
    Stale,
    /// It could not.
    Failed {
        /// Why, as clients see it.
        reason: FailureReason,
        /// Why, for the log.
        message: String,
    },
}

impl PeerRequest {
    /// Tells the replies that can answer it from those that only a confused peer gives.
    pub const fn answered_by(&self) -> fn(&PeerReply) -> bool {
        match self {
            Self::Mutate(_) | Self::Repair { .. } | Self::Hint { .. } | Self::Gossip { .. } => {
                |reply| matches!(reply, PeerReply::Done)
            }
            Self::Increment { .. } => {
                |reply| matches!(reply, PeerReply::Done | PeerReply::NotCounted)
            }
            Self::PromiseIncrement { .. } => {
                |reply| matches!(reply, PeerReply::Done | PeerReply::Counted)
            }
            Self::Register(_) => |reply| matches!(reply, PeerReply::Register(_)),
            Self::Read(_) => |reply| matches!(reply, PeerReply::Data(_)),
            Self::ReadDigest(_) => |reply| matches!(reply, PeerReply::Digest(_)),
            Self::Compare(_) => |reply| matches!(reply, PeerReply::Compared(..)),
            Self::Range { .. } => |reply| matches!(reply, PeerReply::Range(_)),
            Self::Metadata(_) => |reply| matches!(reply, PeerReply::Metadata(_)),
            Self::MetadataSnapshot => |reply| matches!(reply, PeerReply::MetadataSnapshot(_)),
        }
    }
}

/// A reply, and how far the peer is that sent it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answered {
    /// Of the peer, when it answered.
    pub standing: Standing,
    /// The reply.
    pub reply: PeerReply,
}

/// The node behind the answering side.
pub trait Handler: Clone + Send + Sync + 'static {
    /// Whether this node is the one that the caller wants, and of its cluster, and the caller who it
    /// says it is. Asked when a stream opens, and again when the cluster of this node has changed.
    ///
    /// # Errors
    /// Why not, in words for the caller's log.
    fn admit(&self, caller: &Introduction, certificate: Option<&Certificate>)
    -> Result<(), String>;

    /// The cluster it belongs to now.
    fn cluster(&self) -> ClusterId;

    /// Where others are told to reach this node.
    fn address(&self) -> Option<&Endpoint> {
        None
    }

    /// Answers a request of the admitted peer `from`, which waits for `timeout` more.
    fn handle(
        &self,
        from: HostId,
        standing: Standing,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = PeerReply> + Send;

    /// What to put on replies.
    fn standing(&self) -> Standing;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_acknowledged_by_nothing_but_that_it_is_done() {
        let acknowledges = PeerRequest::Mutate(Bytes::new()).answered_by();
        assert!(acknowledges(&PeerReply::Done));
        assert!(!acknowledges(&PeerReply::Data(Bytes::new())));
        assert!(!acknowledges(&PeerReply::MetadataSnapshot(None)));
    }
}
