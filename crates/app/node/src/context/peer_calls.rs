//! Calls to other nodes, and [`PeerFailure`], the error of such a call.
//!
//! Every call and reply carries the epoch and clock of its sender. A call also updates the liveness
//! of the peer and the metrics for dropped messages.

use super::clocks::Clock;
use super::cluster::ClusterView;
use super::forks::mark_of;
use super::liveness::Liveness;
use super::silence::Silence;
use crate::World;
use crate::metrics::{Dropped, Metrics};
use bytes::Bytes;
use quorate_cluster::{Ancestry, Metadata, ServiceLevelId};
use quorate_data::paxos_state::{Message, Reply};
use quorate_data::{CorruptMutation, ReplyTrailer};
use quorate_engine::{
    BECAME_TRANSACTIONAL, COMPACTIONS_BEHIND, EngineError, FLUSHES_BEHIND, LOG_QUEUE_FULL,
    MEMORY_LOW,
};
use quorate_internode::{
    Answered, CallError, Destination, MessageHeader, PeerReply, PeerRequest, RequestOwner,
};
use quorate_types::{Deadline, Epoch, FailureCause, FailureReason, HostId};
use std::fmt::Display;
use std::future::Future;
use std::sync::{Arc, OnceLock, Weak};

/// The message for a background write that got no place in a replica's queue.
pub(crate) const BUSY: &str = "the replica is busy with other hints or repairs";
/// The message for a read or write that found no room in its service level's share of a replica.
pub(crate) const SHARE_EXCEEDED: &str = "the service level has exceeded its share of the replica";
/// The message of a counter's leader that has failed for lack of capacity.
pub(crate) const LEADER_OVERLOADED: &str = "the counter's leader or another replica is overloaded";

/// The causes of a failure that callers act on, and for which a reply has no code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The replica has a corrupt file, so a retry fails too until the table is rebuilt. An entry that cannot be decoded
    /// does not count, because it starts no rebuild.
    CorruptFile,
    /// The replica had no room in a queue. The write may be repeated after a pause.
    Busy,
    /// The replica's flushes or compactions are behind.
    Behind,
    /// The replica is low on memory, or the service level has exceeded its share.
    Overloaded,
    /// The batch log has refused a batch, because one of its tables has become transactional.
    BecameTransactional,
    Other,
}

impl FailureKind {
    pub(crate) fn of_engine(error: &EngineError) -> Self {
        match error {
            EngineError::LogQueueFull => Self::Busy,
            EngineError::Overloaded(FLUSHES_BEHIND | COMPACTIONS_BEHIND) => Self::Behind,
            EngineError::Overloaded(_) => Self::Overloaded,
            EngineError::BecameTransactional => Self::BecameTransactional,
            _ if error.is_corrupt_file() => Self::CorruptFile,
            _ => Self::Other,
        }
    }

    /// Classifies a peer's reply. Every release states these causes only in the message.
    fn of_reply(message: &str) -> Self {
        match message {
            BUSY | LOG_QUEUE_FULL => Self::Busy,
            FLUSHES_BEHIND | COMPACTIONS_BEHIND => Self::Behind,
            MEMORY_LOW | SHARE_EXCEEDED | LEADER_OVERLOADED => Self::Overloaded,
            _ if message.contains("Corruption") => Self::CorruptFile,
            _ if message.contains(BECAME_TRANSACTIONAL) => Self::BecameTransactional,
            _ => Self::Other,
        }
    }
}

/// The failure of a request to a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PeerFailure {
    pub(crate) reason: FailureReason,
    pub(crate) kind: FailureKind,
    /// The description for operators. Decisions use the other fields.
    pub(crate) message: String,
    /// Whether the request certainly did not reach the peer.
    pub(crate) did_nothing: bool,
    /// Whether the request was not sent because the queue for the peer is full.
    pub(crate) is_queue_full: bool,
    /// Whether newer metadata invalidates the request's plan, so that it must be planned again.
    pub(crate) is_stale: bool,
}

/// The outcome of [`PeerCalls::ask_peer_then`]. Its callback already holds the context, so the call does not.
#[must_use]
pub(crate) struct FinishedCall {
    host: HostId,
    is_answer: fn(&PeerReply) -> bool,
    /// `None` if the peer's address is unknown.
    answered: Option<Result<Answered, CallError>>,
}

impl FinishedCall {
    /// Returns the reply and its trailer, and records what they reveal about the peer.
    #[inline]
    pub(crate) fn check<W: World>(
        self,
        calls: &PeerCalls<W>,
    ) -> (Result<PeerReply, PeerFailure>, ReplyTrailer) {
        let Some(answered) = self.answered else {
            return (Err(not_found()), ReplyTrailer::NONE);
        };
        let trailer = answered
            .as_ref()
            .map_or(ReplyTrailer::NONE, |answered| answered.trailer);
        (
            calls.check_reply(self.host, self.is_answer, answered),
            trailer,
        )
    }
}

/// Is notified when a message shows that a peer has newer metadata than this node.
pub(crate) trait EpochListener: Send + Sync {
    /// Starts fetching the entries up to `epoch` from the peer.
    fn peer_is_ahead(self: Arc<Self>, peer: HostId, epoch: Epoch);
}

/// Sends requests to peers, and learns from their messages.
pub(crate) struct PeerCalls<W: World> {
    world: W,
    cluster: Arc<ClusterView>,
    clock: Arc<Clock<W>>,
    liveness: Arc<Liveness>,
    silence: Arc<Silence>,
    metrics: Arc<Metrics>,
    epoch_listener: OnceLock<Weak<dyn EpochListener>>,
}

impl<W: World> PeerCalls<W> {
    pub(super) fn new(
        world: &W,
        cluster: &Arc<ClusterView>,
        clock: &Arc<Clock<W>>,
        liveness: &Arc<Liveness>,
        silence: &Arc<Silence>,
        metrics: &Arc<Metrics>,
    ) -> Arc<Self> {
        Arc::new(Self {
            world: world.clone(),
            cluster: cluster.clone(),
            clock: clock.clone(),
            liveness: liveness.clone(),
            silence: silence.clone(),
            metrics: metrics.clone(),
            epoch_listener: OnceLock::new(),
        })
    }

    /// Registers the receiver of newer epochs. It holds the context, so the reference is weak.
    pub(crate) fn set_epoch_listener(&self, listener: Weak<dyn EpochListener>) {
        self.epoch_listener.get_or_init(|| listener);
    }

    #[cold]
    fn report_newer_epoch(&self, peer: HostId, epoch: Epoch) {
        if let Some(listener) = self.epoch_listener.get().and_then(Weak::upgrade) {
            listener.peer_is_ahead(peer, epoch);
        }
    }

    /// Sends a request to a peer and waits for the reply. A refused connection marks the peer down briefly. A
    /// reply with a newer epoch makes this node fetch the missing metadata.
    pub(crate) fn ask_peer(
        self: &Arc<Self>,
        host: HostId,
        request: PeerRequest,
        deadline: Deadline,
    ) -> impl Future<Output = Result<PeerReply, PeerFailure>> + Send + 'static {
        let (calls, is_answer) = (self.clone(), request.answered_by());
        self.silence.note_call(host, &request);
        let call = self.cluster.route_to(host).map(|to| {
            let remaining = deadline.remaining(self.world.monotonic());
            let to = Destination::clone(&to);
            self.world
                .call(to, self.message_header(), remaining, request)
        });
        async move {
            let Some(call) = call else {
                return Err(not_found());
            };
            calls.check_reply(host, is_answer, call.await)
        }
    }

    /// Like [`Self::ask_peer`], for a question whose reply is a [`Reply::Verdict`].
    pub(crate) fn ask_verdict(
        self: &Arc<Self>,
        host: HostId,
        question: &Message,
        deadline: Deadline,
    ) -> impl Future<Output = Result<bool, PeerFailure>> + Send + 'static {
        let reply = self.ask_peer(host, PeerRequest::Lwt(question.encode()), deadline);
        async move {
            Ok(matches!(
                reply.await?,
                PeerReply::Lwt(reply) if Reply::decode(&reply) == Ok(Reply::Verdict(true))
            ))
        }
    }

    /// Like [`Self::ask_peer`], but calls `on_complete` once, on any thread. The callback must not block. The peer
    /// schedules a request with a `service_level` in that level, and starts any other at once.
    pub(crate) fn ask_peer_then(
        &self,
        host: HostId,
        request: PeerRequest,
        deadline: Deadline,
        service_level: Option<ServiceLevelId>,
        wanted: Option<RequestOwner>,
        on_complete: impl FnOnce(FinishedCall) + Send + 'static,
    ) {
        self.silence.note_call(host, &request);
        let is_answer = request.answered_by();
        let finish = move |answered| {
            on_complete(FinishedCall {
                host,
                is_answer,
                answered,
            });
        };
        self.cluster.with_route_to(host, |to| {
            let Some(to) = to else {
                return finish(None);
            };
            let remaining = deadline.remaining(self.world.monotonic());
            let header = MessageHeader {
                service_level: service_level.map(|id| id.0),
                ..self.message_header()
            };
            self.world
                .call_then(to, header, remaining, request, wanted, move |answered| {
                    finish(Some(answered));
                });
        });
    }

    /// Sends a message that has no reply, if the peer's address is known.
    pub(crate) fn send(&self, host: HostId, message: PeerRequest) {
        if let Some(to) = self.cluster.destination_of(host) {
            self.world.send(&to, self.message_header(), message);
        }
    }

    /// Converts the outcome of a call to a result, and records what it reveals about the peer.
    fn check_reply(
        &self,
        host: HostId,
        is_answer: fn(&PeerReply) -> bool,
        answered: Result<Answered, CallError>,
    ) -> Result<PeerReply, PeerFailure> {
        let Answered { header, reply, .. } =
            answered.map_err(|error| self.call_failed(host, error))?;
        if self.observe_header(host, header) == Ancestry::Forked {
            return Err(PeerFailure::forked());
        }
        match reply {
            PeerReply::Stale => Err(PeerFailure::stale()),
            PeerReply::Failed { reason, message } => Err(PeerFailure {
                kind: FailureKind::of_reply(&message),
                ..PeerFailure::new(reason, &message)
            }),
            reply if is_answer(&reply) => Ok(reply),
            _ => Err(PeerFailure::new(
                FailureReason::Unknown,
                "the peer sent a reply of an unexpected type",
            )),
        }
    }

    fn call_failed(&self, host: HostId, error: CallError) -> PeerFailure {
        let reason = match error {
            CallError::Unreachable => {
                self.liveness.refused(host, self.world.monotonic());
                FailureReason::NodeDown
            }
            CallError::Broken => FailureReason::NodeDown,
            CallError::TimedOut => {
                self.metrics.dropped(Dropped::Unanswered);
                FailureReason::Timeout
            }
            CallError::Overloaded => {
                self.metrics.dropped(Dropped::QueueFull);
                FailureReason::Unknown
            }
        };
        PeerFailure {
            did_nothing: error == CallError::Unreachable,
            is_queue_full: error == CallError::Overloaded,
            ..PeerFailure::new(reason, &error.to_string())
        }
    }

    /// Prefixes the message of a failure with the peer's name, for operators.
    pub(crate) fn name_peer_in(&self, host: HostId, mut failure: PeerFailure) -> PeerFailure {
        failure.message = format!("{}: {}", self.cluster.named(host), failure.message);
        failure
    }

    /// Returns the header, with epoch and clock, that is sent with every message.
    pub(crate) fn message_header(&self) -> MessageHeader {
        let mark = self.cluster.with_metadata(Metadata::mark);
        MessageHeader {
            epoch: mark.epoch,
            history: mark.hash,
            clock: self.clock.latest(),
            service_level: None,
        }
    }

    /// Processes the header of a peer's message: fetches missing metadata and advances the clock.
    pub(crate) fn observe_header(&self, from: HostId, header: MessageHeader) -> Ancestry {
        let ancestry = self
            .cluster
            .with_metadata(|metadata| metadata.ancestry(mark_of(header)));
        if ancestry == Ancestry::Ahead {
            self.report_newer_epoch(from, header.epoch);
        }
        self.clock.observe_timestamp(header.clock);
        ancestry
    }
}

impl From<CorruptMutation> for PeerFailure {
    fn from(corruption: CorruptMutation) -> Self {
        Self::corrupt(corruption)
    }
}

impl From<EngineError> for PeerFailure {
    fn from(error: EngineError) -> Self {
        Self {
            kind: FailureKind::of_engine(&error),
            is_stale: matches!(error, EngineError::Stale(_)),
            ..Self::new(error.reason(), &error.to_string())
        }
    }
}

impl PeerFailure {
    pub(crate) fn new(reason: FailureReason, message: &str) -> Self {
        Self {
            reason,
            kind: FailureKind::Other,
            message: message.to_owned(),
            did_nothing: false,
            is_queue_full: false,
            is_stale: false,
        }
    }

    /// Returns the failure of a read. Its reason lets the coordinator report an overloaded replica as such.
    pub(crate) fn of_read(error: EngineError) -> Self {
        match error {
            EngineError::Overloaded(why) => Self::new(FailureReason::ReadSize, why),
            error => error.into(),
        }
    }

    /// Returns whether the replica's flushes or compactions are behind.
    pub(crate) const fn is_behind(&self) -> bool {
        matches!(self.kind, FailureKind::Behind)
    }

    /// Returns whether the replica, or this node's queue for it, had no capacity for the request.
    pub(crate) const fn is_overload(&self) -> bool {
        self.is_queue_full
            || self.is_behind()
            || matches!(self.kind, FailureKind::Busy | FailureKind::Overloaded)
    }

    /// Returns the cause that clients get if the reason is unknown.
    pub(crate) fn cause(&self) -> FailureCause {
        if self.is_overload() {
            FailureCause::Overloaded
        } else if self.is_corruption() || self.message.to_ascii_lowercase().contains("corrupt") {
            // An entry that cannot be decoded has no kind of its own.
            FailureCause::CorruptData
        } else {
            FailureCause::ReplicaError
        }
    }

    /// Returns whether the replica failed on a corrupt file.
    pub(crate) fn is_corruption(&self) -> bool {
        self.kind == FailureKind::CorruptFile
    }

    /// Returns the failure for a message that cannot be decoded.
    pub(crate) fn corrupt(what: impl Display) -> Self {
        Self::new(FailureReason::Unknown, &what.to_string())
    }

    /// Returns the failure for a message from a node with another metadata history.
    #[cold]
    pub(crate) fn forked() -> Self {
        Self::new(
            FailureReason::NodeDown,
            "the cluster metadata has forked: the two nodes have different histories",
        )
    }

    /// Returns the failure for a request whose plan is no longer valid.
    pub(crate) fn stale() -> Self {
        let message =
            "the request was routed before a topology or schema change and is no longer valid";
        Self {
            is_stale: true,
            ..Self::new(FailureReason::Unknown, message)
        }
    }
}

/// Returns a request that every release answers at once and in a few bytes, with an error.
pub(crate) const fn ping() -> PeerRequest {
    PeerRequest::Read(Bytes::new())
}

fn not_found() -> PeerFailure {
    PeerFailure {
        did_nothing: true,
        ..PeerFailure::new(FailureReason::NodeDown, "the node's address is unknown")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::TableId;

    fn corrupt(what: &str, is_file: bool) -> EngineError {
        EngineError::Corrupt {
            table: TableId(uuid::Uuid::nil()),
            key: Bytes::new(),
            what: what.to_owned(),
            is_file,
        }
    }

    #[test]
    fn failure_has_the_same_kind_on_the_replica_and_in_its_reply() {
        for (error, kind) in [
            (
                corrupt("Corruption: block checksum mismatch", true),
                FailureKind::CorruptFile,
            ),
            (
                EngineError::CorruptStore("failed to compact: Corruption".to_owned()),
                FailureKind::CorruptFile,
            ),
            (corrupt("unknown version", false), FailureKind::Other),
            (EngineError::LogQueueFull, FailureKind::Busy),
            (EngineError::Overloaded(FLUSHES_BEHIND), FailureKind::Behind),
            (EngineError::Overloaded(MEMORY_LOW), FailureKind::Overloaded),
            (
                EngineError::BecameTransactional,
                FailureKind::BecameTransactional,
            ),
        ] {
            let failure = PeerFailure::from(error);
            assert_eq!(failure.kind, kind, "{failure:?}");
            assert_eq!(FailureKind::of_reply(&failure.message), kind, "{failure:?}");
        }
    }

    #[test]
    fn write_beyond_the_share_of_its_service_level_is_an_overload() {
        let failure = PeerFailure {
            kind: FailureKind::of_reply(SHARE_EXCEEDED),
            ..PeerFailure::new(FailureReason::Unknown, SHARE_EXCEEDED)
        };
        assert_eq!(failure.cause(), FailureCause::Overloaded);
    }

    #[test]
    fn message_of_a_local_failure_decides_nothing() {
        let error = EngineError::Io("failed to read /Corruption/data".to_owned());
        assert!(!PeerFailure::from(error).is_corruption());
        assert!(PeerFailure::from(corrupt("bad block", true)).is_corruption());
    }
}
