//! The driver's error type, and formatting of transport errors.

use quorate_types::RequestError;

/// The error of a failed request.
///
/// ```
/// use quorate_client::{ClientError, RequestError};
///
/// fn may_have_happened(error: &ClientError) -> bool {
///     match error {
///         ClientError::Request(RequestError::Unavailable { .. }) => false,
///         ClientError::Request(RequestError::WriteTimeout { .. }) => true,
///         ClientError::Transport { .. } | ClientError::Timeout => true,
///         _ => false,
///     }
/// }
/// # assert!(may_have_happened(&ClientError::Timeout));
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The server rejected the request or failed to execute it. Each variant documents whether the
    /// request may have been applied.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The connection broke after the request was sent, so the outcome is unknown. Returned only for
    /// statements that are not idempotent; the others are retried.
    #[error("the connection to {address} broke: {message}")]
    Transport {
        /// The address of the coordinator.
        address: String,
        /// The cause of the failure.
        message: String,
    },
    /// No node was reachable. An idempotent statement may have been applied if a connection broke
    /// during an attempt; any other statement was not applied.
    #[error("no host available{}", format_attempts(tried))]
    NoHostAvailable {
        /// The address and error of each node that was tried.
        tried: Vec<(String, String)>,
    },
    /// The request timed out in the driver. It may have been applied, or may still be.
    #[error("the request timed out in the driver")]
    Timeout,
    /// An argument is invalid and nothing was sent, or a result does not contain the requested value.
    #[error("{0}")]
    InvalidArgument(String),
    /// The client was closed. Nothing was sent.
    #[error("the client is closed")]
    Closed,
}

impl ClientError {
    /// Returns the error's name as the shell prints it.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Request(error) => error.name(),
            Self::Transport { .. } => "ConnectionException",
            Self::NoHostAvailable { .. } => "NoHostAvailable",
            Self::Timeout => "OperationTimedOut",
            Self::InvalidArgument(_) => "InvalidArgument",
            Self::Closed => "Closed",
        }
    }
}

fn format_attempts(tried: &[(String, String)]) -> String {
    let each: Vec<String> = tried
        .iter()
        .map(|(address, error)| format!("{address} ({error})"))
        .collect();
    if each.is_empty() {
        String::new()
    } else {
        format!(": {}", each.join(", "))
    }
}

/// Formats an error with its chain of causes. A TLS failure gets a readable description instead.
pub(crate) fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    if let Some(refusal) = quorate_net::refusal_of(error) {
        return refusal;
    }
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let next = error.to_string();
        // Skip a cause whose text the wrapping error already includes.
        if !text.contains(&next) {
            text = format!("{text}: {next}");
        }
        cause = error.source();
    }
    text
}

/// Formats the cause of a broken stream, without the gRPC status around it.
pub(crate) fn of_status(status: &tonic::Status) -> String {
    match std::error::Error::source(status) {
        Some(cause) => with_causes(cause),
        None if status.message().is_empty() => status.code().to_string(),
        None => status.message().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_host_available_lists_each_error() {
        let error = ClientError::NoHostAvailable {
            tried: vec![("127.0.0.1:9160".to_owned(), "connection refused".to_owned())],
        };
        assert_eq!(
            error.to_string(),
            "no host available: 127.0.0.1:9160 (connection refused)"
        );
    }
}
