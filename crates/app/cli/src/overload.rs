//! Recognizes the errors after which a bulk client should send less.

use quorate_client::{ClientError, FailureReason, RequestError};

/// Returns whether a request timed out, or was rejected because of the cluster's load.
pub fn is_overload(error: &ClientError) -> bool {
    if let ClientError::Request(RequestError::WriteFailure { failures, .. }) = error {
        // The driver reads the reason `OVERLOADED`, like that of earlier releases, as `Unknown`.
        let mut reasons = failures.iter().map(|(_, reason)| *reason);
        return reasons.any(|reason| reason == FailureReason::Unknown);
    }
    matches!(
        error,
        ClientError::Timeout
            | ClientError::Request(
                RequestError::Overloaded(_)
                    | RequestError::ReadTimeout { .. }
                    | RequestError::WriteTimeout { .. }
                    | RequestError::ConditionalTimeout { .. }
                    | RequestError::ConditionalUnknown { .. }
            )
    )
}
