//! The error of a request, and the outcome code in its message.

use crate::Explanation;
use quorate_coordinator::{Receipt, RequestOutcome};
use quorate_types::{FailureCause, RequestError};
use uuid::Uuid;

/// The words with which the last sentence of an unknown LWT outcome begins.
const SETTLE_ADVICE: &str = "To find out whether";

/// The error of a request, with the reports that its client asked for.
#[derive(Debug)]
pub struct Failure {
    /// The error.
    pub error: RequestError,
    /// The effect of the request, or `None` if it has not reached the executor.
    pub outcome: Option<RequestOutcome>,
    /// Whether the message states the outcome even if that is `failed`.
    pub states_failure: bool,
    /// Whether the node has counted the error. If not, the protocol server must do so.
    pub is_counted: bool,
    /// The cause, for an error whose own message is fixed.
    pub explanation: Option<Box<Explanation>>,
    /// The consistency receipt, if the client requested one.
    pub receipt: Option<Box<Receipt>>,
    /// The trace session id, if the client requested tracing.
    pub tracing_id: Option<Uuid>,
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        Self {
            states_failure: !error.blames_request(),
            error,
            outcome: None,
            is_counted: false,
            explanation: None,
            receipt: None,
            tracing_id: None,
        }
    }
}

impl Failure {
    /// Wraps an error that the node has counted.
    pub fn counted(error: RequestError) -> Self {
        Self {
            is_counted: true,
            ..error.into()
        }
    }

    /// Returns the cause that clients get for a replica whose reason is `FailureReason::Unknown`.
    pub fn cause_of(&self, address: &str) -> FailureCause {
        self.explanation
            .as_ref()
            .and_then(|explanation| explanation.cause_of(address))
            .unwrap_or(FailureCause::ReplicaError)
    }

    /// Returns the message of the error, followed by the explanation.
    pub fn message(&self) -> String {
        match &self.explanation {
            Some(explanation) => format!(
                "{}. {}",
                self.error.to_string().trim_end_matches('.'),
                explanation.text
            ),
            None => self.error.to_string(),
        }
    }

    /// Returns [`Self::message`] with the outcome code and the `SETTLE` ticket. Programs rely on their form. The code is the
    /// last one in the message, because earlier text may quote the statement.
    pub fn message_with(&self, outcome: RequestOutcome) -> String {
        let (message, name) = (self.message(), outcome.name());
        match (&self.error, message.split_once(SETTLE_ADVICE)) {
            // Programs take the statement from the end of this message.
            (RequestError::ConditionalUnknown { ticket, .. }, Some((before, after))) => {
                format!("{before}[outcome={name} ticket={ticket}] {SETTLE_ADVICE}{after}")
            }
            _ => format!("{message} [outcome={name}]"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::ConsistencyLevel;

    #[test]
    fn the_code_keeps_the_start_of_a_message_and_a_final_settle_statement() {
        let invalid = Failure::from(RequestError::Invalid("Too large".to_owned()));
        assert_eq!(
            invalid.message_with(RequestOutcome::Failed),
            "Too large [outcome=failed]"
        );
        let unknown = Failure::from(RequestError::ConditionalUnknown {
            level: ConsistencyLevel::Serial,
            received: 1,
            block_for: 2,
            ticket: "0x01".to_owned(),
        });
        assert_eq!(
            unknown.message_with(RequestOutcome::Indeterminate),
            "CAS operation result is unknown - proposal accepted by 1 but not a quorum. \
             [outcome=indeterminate ticket=0x01] To find out whether it was applied, run: SETTLE 0x01"
        );
    }
}
