//! Recognizes the errors after which a bulk client should send less.

use quorate_client::{ClientError, RequestError};

/// Returns whether a request timed out, or was rejected because of the cluster's load.
pub const fn is_overload(error: &ClientError) -> bool {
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
