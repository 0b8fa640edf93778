//! Decides whether a retry can cure an error of the Kafka client.

use quorate_sink::SinkError;
use rdkafka::ClientContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The last failure of a connection. librdkafka reconnects by itself, and the call that waits for it only times out.
#[derive(Clone, Default)]
pub(crate) struct ConnectionErrors(Arc<Mutex<Option<(Code, String)>>>);

impl ConnectionErrors {
    fn last(&self) -> MutexGuard<'_, Option<(Code, String)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps an old failure from being blamed for the next error.
    pub(crate) fn clear(&self) {
        *self.last() = None;
    }

    /// Converts the error of a call that was made to write to `topic`.
    pub(crate) fn classify(&self, topic: &str, error: &KafkaError) -> SinkError {
        let message = format!("cannot write to the Kafka topic {topic}: {error}");
        let code = match error {
            // The full text has the property's value, which may be a password.
            KafkaError::ClientConfig(_, reason, ..) | KafkaError::ClientCreation(reason) => {
                return SinkError::Refused(format!("cannot use the KAFKA_ variables: {reason}"));
            }
            KafkaError::AdminOp(code) => Some(*code),
            _ => error.rdkafka_error_code(),
        };
        match code {
            Some(Code::MessageSizeTooLarge | Code::MessageBatchTooLarge) => {
                SinkError::Refused(format!(
                    "{message}; raise the topic's max.message.bytes, or lower --max-record-bytes"
                ))
            }
            Some(code) if is_refusal(code) => SinkError::Refused(message),
            _ => match self.last().take() {
                Some((code, reason)) if is_refusal(code) => {
                    SinkError::Refused(format!("{message}; {reason}"))
                }
                Some((_, reason)) => SinkError::Unavailable(format!("{message}; {reason}")),
                None => SinkError::Unavailable(message),
            },
        }
    }
}

impl ClientContext for ConnectionErrors {
    fn error(&self, error: KafkaError, reason: &str) {
        match error.rdkafka_error_code() {
            // This summary follows the error that has the cause.
            Some(Code::AllBrokersDown) | None => {}
            Some(code) => *self.last() = Some((code, reason.to_owned())),
        }
    }
}

pub(crate) const fn is_refusal(code: Code) -> bool {
    matches!(
        code,
        Code::Authentication
            | Code::SaslAuthenticationFailed
            | Code::TopicAuthorizationFailed
            | Code::TransactionalIdAuthorizationFailed
            | Code::ClusterAuthorizationFailed
            | Code::InvalidTopic
            | Code::InvalidRecord
            | Code::PolicyViolation
            | Code::UnsupportedVersion
            | Code::UnsupportedFeature
    )
}
