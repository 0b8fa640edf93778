//! Calls to other nodes, and [`PeerFailure`], the error of such a call.
//!
//! Every call and reply carries the epoch and clock of its sender. A call also updates the liveness
//! of the peer and the metrics for dropped messages.

use super::NodeContext;
use crate::World;
use crate::metrics::Dropped;
use quorate_data::CorruptMutation;
use quorate_engine::EngineError;
use quorate_internode::Answered;
use quorate_internode::CallError;
use quorate_internode::Destination;
use quorate_internode::PeerReply;
use quorate_internode::PeerRequest;
use quorate_internode::Wanted;
use quorate_types::Deadline;
use quorate_types::FailureReason;
use quorate_types::HostId;
use std::fmt::Display;
use std::future::Future;

/// A peer did not do what it was asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PeerFailure {
    pub(crate) reason: FailureReason,
    pub(crate) message: String,
    /// Whether the peer never heard of it.
    pub(crate) did_nothing: bool,
    /// Whether it was refused because of changes that its plan did not know: it is to be planned again.
    pub(crate) is_stale: bool,
}

impl<W: World> NodeContext<W> {
    /// Asks a peer. A connection that is refused marks it as down for a moment; a reply with a newer
    /// epoch makes this node fetch what it lacks.
    pub(crate) fn ask_peer(
        &self,
        host: HostId,
        request: PeerRequest,
        deadline: Deadline,
    ) -> impl Future<Output = Result<PeerReply, PeerFailure>> + Send + 'static {
        let (context, is_answer) = (self.clone(), request.answered_by());
        let call = self.route_to(host).map(|to| {
            let remaining = deadline.remaining(self.now());
            let to = Destination::clone(&to);
            self.world().call(to, self.standing(), remaining, request)
        });
        async move {
            let Some(call) = call else {
                return Err(not_found());
            };
            context.check_reply(host, is_answer, call.await)
        }
    }

    /// As [`Self::ask_peer`]; `told` hears of the end, once, on whatever thread that comes. It must not wait.
    pub(crate) fn ask_peer_then(
        &self,
        host: HostId,
        request: PeerRequest,
        deadline: Deadline,
        wanted: Option<Wanted>,
        on_complete: impl FnOnce(Result<PeerReply, PeerFailure>) + Send + 'static,
    ) {
        let Some(to) = self.route_to(host) else {
            return on_complete(Err(not_found()));
        };
        let (context, is_answer) = (self.clone(), request.answered_by());
        let remaining = deadline.remaining(self.now());
        let on_complete =
            move |answered| on_complete(context.check_reply(host, is_answer, answered));
        self.world().call_then(
            &to,
            self.standing(),
            remaining,
            request,
            wanted,
            on_complete,
        );
    }

    /// What an answer says, to whoever asked and of the peer.
    fn check_reply(
        &self,
        host: HostId,
        is_answer: fn(&PeerReply) -> bool,
        answered: Result<Answered, CallError>,
    ) -> Result<PeerReply, PeerFailure> {
        let Answered { standing, reply } =
            answered.map_err(|error| self.call_failed(host, error))?;
        self.observe_header(host, standing);
        match reply {
            PeerReply::Stale => Err(PeerFailure::stale()),
            PeerReply::Failed { reason, message } => Err(PeerFailure::new(reason, &message)),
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
                self.inner().liveness.refused(host, self.now());
                FailureReason::NodeDown
            }
            CallError::Broken => FailureReason::NodeDown,
            CallError::TimedOut => {
                self.metrics().dropped(Dropped::Unanswered);
                FailureReason::Timeout
            }
            CallError::Overloaded => {
                self.metrics().dropped(Dropped::QueueFull);
                FailureReason::Unknown
            }
        };
        PeerFailure {
            did_nothing: error == CallError::Unreachable,
            ..PeerFailure::new(reason, &error.to_string())
        }
    }

    /// A failure as operators are told it: with the node whose it is.
    pub(crate) fn name_peer_in(&self, host: HostId, mut failure: PeerFailure) -> PeerFailure {
        failure.message = format!("{}: {}", self.named(host), failure.message);
        failure
    }
}

impl From<CorruptMutation> for PeerFailure {
    fn from(damage: CorruptMutation) -> Self {
        Self::damaged(damage)
    }
}

impl From<EngineError> for PeerFailure {
    fn from(error: EngineError) -> Self {
        Self {
            is_stale: matches!(error, EngineError::Stale(_)),
            ..Self::new(error.reason(), &error.to_string())
        }
    }
}

impl PeerFailure {
    pub(crate) fn new(reason: FailureReason, message: &str) -> Self {
        Self {
            reason,
            message: message.to_owned(),
            did_nothing: false,
            is_stale: false,
        }
    }

    /// Returns whether the replica failed on a corrupt file. Only RocksDB's message says so.
    pub(crate) fn is_corruption(&self) -> bool {
        self.message.contains("Corruption")
    }

    /// What came cannot be read.
    pub(crate) fn damaged(what: impl Display) -> Self {
        Self::new(FailureReason::Unknown, &what.to_string())
    }

    /// Nothing was done.
    pub(crate) fn stale() -> Self {
        let message =
            "the request was routed before a topology or schema change and is no longer valid";
        Self {
            is_stale: true,
            ..Self::new(FailureReason::Unknown, message)
        }
    }
}

fn not_found() -> PeerFailure {
    PeerFailure {
        did_nothing: true,
        ..PeerFailure::new(FailureReason::NodeDown, "the node's address is unknown")
    }
}
