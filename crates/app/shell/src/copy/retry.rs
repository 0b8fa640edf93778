//! The retry policy of COPY.

use quorate_client::{ClientError, RequestError};
use quorate_limiter::Outcome;

/// Returns whether a failure is transient, so that an idempotent request should be retried.
pub(super) fn is_transient(error: &ClientError) -> bool {
    match error {
        ClientError::Transport { .. }
        | ClientError::NoHostAvailable { .. }
        | ClientError::Timeout => true,
        ClientError::InvalidArgument(_) | ClientError::Closed => false,
        ClientError::Request(error) => match error {
            RequestError::Server(_)
            | RequestError::Unavailable { .. }
            | RequestError::Overloaded(_)
            | RequestError::Bootstrapping(_)
            | RequestError::WriteTimeout { .. }
            | RequestError::ConditionalTimeout { .. }
            | RequestError::ConditionalUnknown { .. }
            | RequestError::ReadTimeout { .. }
            | RequestError::ReadFailure { .. }
            | RequestError::WriteFailure { .. }
            | RequestError::Unprepared(_) => true,
            RequestError::Protocol(_)
            | RequestError::Authentication(_)
            | RequestError::Truncate(_)
            | RequestError::FunctionFailure { .. }
            | RequestError::Syntax(_)
            | RequestError::Unauthorized(_)
            | RequestError::Invalid(_)
            | RequestError::Config(_)
            | RequestError::AlreadyExists { .. } => false,
        },
    }
}

/// Returns whether a failed request certainly had no effect, so that any request can be retried.
pub(super) const fn was_not_applied(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::NoHostAvailable { .. }
            | ClientError::Request(
                RequestError::Unavailable { .. }
                    | RequestError::Overloaded(_)
                    | RequestError::Bootstrapping(_)
                    | RequestError::Unprepared(_)
            )
    )
}

/// Returns what a request with this error, or with none, shows about the cluster's load.
pub(super) fn outcome_of(error: Option<&ClientError>) -> Outcome {
    match error {
        Some(error) if quorate_cli::overload::is_overload(error) => Outcome::Overloaded,
        Some(error) if is_transient(error) => Outcome::Failed,
        Some(_) | None => Outcome::Replied,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_transient_failures_are_retried() {
        let unavailable = RequestError::Unavailable {
            level: quorate_client::ConsistencyLevel::Quorum,
            required: 2,
            alive: 1,
            datacenter: None,
        };
        assert!(is_transient(&unavailable.clone().into()));
        assert!(is_transient(&ClientError::Timeout));
        assert!(!is_transient(
            &RequestError::Invalid("no".to_owned()).into()
        ));
        assert!(!is_transient(&ClientError::Closed));
        assert!(was_not_applied(&unavailable.into()));
        assert!(!was_not_applied(&ClientError::Timeout), "CL3");
    }
}
