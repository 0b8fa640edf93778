//! The retry policy of COPY.

use quorate_client::{ClientError, RequestError};
use std::time::Duration;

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

/// Returns the delay before a retry. `seed` adds jitter.
pub(super) fn backoff(attempt: u32, seed: u64) -> Duration {
    let base = 50_u64 << attempt.min(7);
    let spread = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 56;
    Duration::from_millis(base / 2 + base * spread / 256).min(Duration::from_secs(5))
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
        assert!(!was_not_applied(&ClientError::Timeout));
    }

    #[test]
    fn backoff_grows_to_a_limit() {
        for seed in 0..1_000 {
            assert!(backoff(0, seed) >= Duration::from_millis(25));
            assert!(backoff(0, seed) < Duration::from_millis(76));
            assert!(backoff(40, seed) <= Duration::from_secs(5));
            assert!(backoff(40, seed) >= Duration::from_secs(3));
        }
    }
}
