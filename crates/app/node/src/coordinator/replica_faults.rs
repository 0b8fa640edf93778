//! Explains a failed read or write: why replicas refused it, and which ones it waited for.
//!
//! [`FailureReason`] cannot gain variants, so the other causes travel in the [`Explanation`] of the error. Reports show
//! its text, so a replica's message must not contain a key, a token or a value, unless it describes corruption.

use crate::context::peer_calls::{LEADER_OVERLOADED, PeerFailure};
use crate::coordinator::recorder::Recorder;
use quorate_coordinator::{Answer, ReplicaReceipt};
use quorate_request::Explanation;
use quorate_types::{FailureCause, FailureReason, HostId, RequestError};
use std::fmt::Display;

/// The number of bytes that are quoted of a replica's message. A gRPC status has room for only 1,000.
const MESSAGE_BYTES_MAX: usize = 160;

/// The failures of the replicas of one read or write.
#[derive(Debug, Default)]
pub(crate) struct ReplicaFaults(Vec<(HostId, PeerFailure)>);

impl ReplicaFaults {
    /// Keeps the first failure of a replica.
    #[cold]
    pub(crate) fn note(&mut self, host: HostId, failure: &PeerFailure) {
        if self.of(host).is_none() {
            self.0.push((host, failure.clone()));
        }
    }

    fn of(&self, host: HostId) -> Option<&PeerFailure> {
        let (_, failure) = self.0.iter().find(|(other, _)| *other == host)?;
        Some(failure)
    }

    /// Returns the reason of a replica's failure.
    pub(crate) fn reason_of(&self, host: HostId) -> FailureReason {
        self.of(host)
            .map_or(FailureReason::Unknown, |failure| failure.reason)
    }

    /// Adds the cause of each replica's failure to its entry in a receipt.
    pub(crate) fn with_causes(&self, mut replicas: Vec<ReplicaReceipt>) -> Vec<ReplicaReceipt> {
        for receipt in &mut replicas {
            receipt.cause = self.of(receipt.replica.host_id).map(PeerFailure::cause);
        }
        replicas
    }

    /// Tells the client which replicas have failed a request and why, or have not replied.
    #[cold]
    pub(crate) fn explain_to(
        &self,
        recorder: &Recorder,
        error: &RequestError,
        replicas: &[ReplicaReceipt],
    ) {
        if let Some(explanation) = self.explain(error, replicas) {
            recorder.explain_with(explanation);
        }
    }

    /// Returns the explanation of a timeout or failure, or `None` if there is nothing to add.
    fn explain(&self, error: &RequestError, replicas: &[ReplicaReceipt]) -> Option<Explanation> {
        let is_timeout = match error {
            RequestError::ReadTimeout { .. } | RequestError::WriteTimeout { .. } => true,
            RequestError::ReadFailure { .. } | RequestError::WriteFailure { .. } => false,
            _ => return None,
        };
        let mut silent = Vec::new();
        let mut parts = Vec::new();
        for receipt in replicas.iter().filter(|receipt| receipt.asked) {
            let address = &receipt.replica.address;
            match (receipt.answer, self.of(receipt.replica.host_id)) {
                (None | Some(Answer::Failed(FailureReason::Timeout)), _) => {
                    silent.push(address.to_string());
                }
                // The other reasons say everything.
                (
                    Some(Answer::Failed(FailureReason::Unknown | FailureReason::NodeDown)),
                    Some(failure),
                ) => {
                    parts.push(describe(address, failure));
                }
                (Some(Answer::Failed(FailureReason::Unknown)), None) => {
                    let unusable = PeerFailure::corrupt("the coordinator could not use the reply");
                    parts.push(describe(address, &unusable));
                }
                _ => {}
            }
        }
        let mut sentences = Vec::new();
        if is_timeout && !silent.is_empty() {
            sentences.push(format!(
                "The request waited for a reply from {}.",
                silent.join(", ")
            ));
        }
        let mut causes = Vec::new();
        for part in parts {
            sentences.push(part.text);
            causes.extend(part.causes);
        }
        (!sentences.is_empty()).then(|| Explanation {
            text: sentences.join(" "),
            causes,
            is_private: false,
        })
    }
}

/// Explains the failure of one replica, in a sentence with its name and its details.
pub(crate) fn describe(address: impl Display, failure: &PeerFailure) -> Explanation {
    let message = failure.message.as_str();
    let (message, _) = message.split_at(message.floor_char_boundary(MESSAGE_BYTES_MAX));
    let cause = failure.cause();
    let details = if cause == FailureCause::Overloaded {
        // The error cannot be `Overloaded`, because other replicas or the hints may still apply a write.
        format!("{message}; a retry can succeed")
    } else if cause == FailureCause::CorruptData {
        // The description of corrupt data can quote it.
        "see that node's log".to_owned()
    } else {
        message.to_owned()
    };
    let (name, causes) = match failure.reason {
        FailureReason::Unknown => (cause.name(), vec![(address.to_string(), cause)]),
        reason => (reason.name(), Vec::new()),
    };
    Explanation {
        text: format!("{name} from /{address}: {details}."),
        causes,
        is_private: false,
    }
}

/// Returns the reply of a node that has failed to carry out a write for its coordinator.
pub(crate) fn failure_of_leader(
    error: &RequestError,
    explanation: Option<&Explanation>,
) -> PeerFailure {
    if matches!(error, RequestError::WriteTimeout { .. }) {
        return PeerFailure::new(FailureReason::Timeout, &error.to_string());
    }
    let causes = explanation.map_or(&[][..], |explanation| &explanation.causes);
    let is_overload = |(_, cause): &(String, FailureCause)| *cause == FailureCause::Overloaded;
    let message = match explanation.and_then(Explanation::public_text) {
        _ if !causes.is_empty() && causes.iter().all(is_overload) => LEADER_OVERLOADED.to_owned(),
        Some(text) => text.trim_end_matches('.').to_owned(),
        None => error.to_string(),
    };
    PeerFailure::new(FailureReason::Unknown, &message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_engine::{EngineError, MEMORY_LOW};
    use quorate_types::TableId;

    #[test]
    fn failures_without_a_code_get_a_name() {
        let of = |error: EngineError| describe("a", &error.into()).text;
        assert_eq!(
            of(EngineError::Overloaded(MEMORY_LOW)),
            "OVERLOADED from /a: the node is low on memory; a retry can succeed."
        );
        assert_eq!(
            of(EngineError::DiskFault("input/output error".to_owned())),
            "REPLICA_ERROR from /a: input/output error."
        );
        for is_file in [false, true] {
            let corrupt = EngineError::Corrupt {
                table: TableId(uuid::Uuid::nil()),
                key: Bytes::new(),
                what: "4711".to_owned(),
                is_file,
            };
            assert_eq!(of(corrupt), "CORRUPT_DATA from /a: see that node's log.");
        }
        assert!(of(EngineError::Io("é".repeat(9_000))).len() < 2 * MESSAGE_BYTES_MAX);
        let full_queue = describe("a", &EngineError::LogQueueFull.into());
        assert_eq!(full_queue.cause_of("a"), Some(FailureCause::Overloaded));
    }

    #[test]
    fn leader_passes_on_the_cause_of_its_failure() {
        let error = RequestError::Server("failed".to_owned());
        let of = |cause: EngineError| {
            failure_of_leader(&error, Some(&describe("b", &cause.into()))).message
        };
        assert_eq!(of(EngineError::LogQueueFull), LEADER_OVERLOADED);
        assert!(of(EngineError::DiskFault("bad sector".to_owned())).contains("/b: bad sector"));
    }
}
