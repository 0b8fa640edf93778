//! The retry policy. After a server error, it decides whether to fail, retry on the same node or try
//! the next node.
//!
//! # Invariants
//!
//! * **RY1** A request that may have been applied is retried only if it is idempotent.
//! * **RY2** By default, each kind of error is retried once. The exceptions are `Overloaded` and `Bootstrapping`,
//!   whose retries are bounded by the number of nodes.

use quorate_types::{FailureReason, RequestError, WriteType};
use std::time::Duration;

/// Decides whether to retry after an error from a node. All retries happen within the request's timeout.
///
/// The policy is consulted only if a retry is safe: the request is idempotent, or the error shows that it had no
/// effect. The driver itself handles broken connections and idempotency keys.
pub trait RetryPolicy: Send + Sync {
    /// Returns the action to take.
    fn decide(&self, context: &RetryContext<'_>) -> RetryDecision;

    /// Returns the time to wait before the retry. The default is none.
    fn delay(&self, _context: &RetryContext<'_>) -> Duration {
        Duration::ZERO
    }
}

/// A failed attempt, as a [`RetryPolicy`] sees it.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct RetryContext<'a> {
    /// The node's error.
    pub error: &'a RequestError,
    /// Whether the request is safe to apply twice.
    pub is_idempotent: bool,
    /// The number of earlier errors of this request.
    pub retries: u32,
    /// The decision of the built-in policy.
    pub default: RetryDecision,
}

/// The action to take after a server error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RetryDecision {
    /// Return the error to the caller.
    Fail,
    /// Retry on the same node.
    SameNode,
    /// Try the next node.
    NextNode,
}

/// The kinds of error for which one request has already been retried.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    unavailable: bool,
    timeout: bool,
    failure: bool,
    count: u32,
}

impl Retries {
    /// Returns the action of the application's policy, if there is one, and the delay before it.
    pub(crate) fn consult(
        &mut self,
        policy: Option<&dyn RetryPolicy>,
        error: &RequestError,
        is_idempotent: bool,
    ) -> (RetryDecision, Duration) {
        let context = RetryContext {
            error,
            is_idempotent,
            retries: self.count,
            default: self.decide(error, is_idempotent),
        };
        self.count = self.count.saturating_add(1);
        // RY1: the built-in policy retries the first error of each kind that is safe.
        let is_safe = is_idempotent || Self::default().decide(error, false) != RetryDecision::Fail;
        match policy {
            Some(policy) if is_safe => (policy.decide(&context), policy.delay(&context)),
            _ => (context.default, Duration::ZERO),
        }
    }

    /// Returns the action for `error`, and records the retry if there is one.
    fn decide(&mut self, error: &RequestError, idempotent: bool) -> RetryDecision {
        match error {
            // Nothing was applied, and another node may be able to serve the request.
            RequestError::Overloaded(_) | RequestError::Bootstrapping(_) => RetryDecision::NextNode,
            // Nothing was applied, and another node may see more live replicas.
            RequestError::Unavailable { .. } => {
                once(&mut self.unavailable, RetryDecision::NextNode)
            }
            // Enough replicas responded, but not the one that was asked for the data. By now the
            // coordinator has noticed, and will choose another.
            RequestError::ReadTimeout {
                received,
                block_for,
                data_present: false,
                ..
            } if received >= block_for => once(&mut self.timeout, RetryDecision::SameNode),
            // Nothing was applied yet.
            RequestError::WriteTimeout {
                write_type: WriteType::BatchLog,
                ..
            } => once(&mut self.timeout, RetryDecision::SameNode),
            RequestError::ReadFailure { failures, .. }
            | RequestError::WriteFailure { failures, .. }
                if idempotent && all_went_down(failures) =>
            {
                once(&mut self.failure, RetryDecision::NextNode)
            }
            RequestError::Server(_) if idempotent => {
                once(&mut self.failure, RetryDecision::NextNode)
            }
            RequestError::ReadTimeout { .. }
            | RequestError::WriteTimeout { .. }
            | RequestError::ConditionalTimeout { .. }
            | RequestError::ConditionalUnknown { .. }
            | RequestError::ReadFailure { .. }
            | RequestError::WriteFailure { .. }
            | RequestError::Server(_)
            | RequestError::Protocol(_)
            | RequestError::Authentication(_)
            | RequestError::Truncate(_)
            | RequestError::FunctionFailure { .. }
            | RequestError::Syntax(_)
            | RequestError::Unauthorized(_)
            | RequestError::Invalid(_)
            | RequestError::Config(_)
            | RequestError::AlreadyExists { .. }
            | RequestError::Unprepared(_) => RetryDecision::Fail,
        }
    }
}

fn once(done: &mut bool, decision: RetryDecision) -> RetryDecision {
    if std::mem::replace(done, true) {
        RetryDecision::Fail
    } else {
        decision
    }
}

fn all_went_down(failures: &[(String, FailureReason)]) -> bool {
    !failures.is_empty()
        && failures
            .iter()
            .all(|(_, reason)| *reason == FailureReason::NodeDown)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::ConsistencyLevel;

    const LEVEL: ConsistencyLevel = ConsistencyLevel::Quorum;

    fn decisions(error: &RequestError, idempotent: bool) -> [RetryDecision; 2] {
        let mut retries = Retries::default();
        [(); 2].map(|()| retries.decide(error, idempotent))
    }

    fn read_timeout(received: u32, data_present: bool) -> RequestError {
        RequestError::ReadTimeout {
            level: LEVEL,
            received,
            block_for: 2,
            data_present,
        }
    }

    fn write_timeout(write_type: WriteType) -> RequestError {
        RequestError::WriteTimeout {
            level: LEVEL,
            received: 1,
            block_for: 2,
            write_type,
        }
    }

    /// **RY2**.
    #[test]
    fn unavailable_is_retried_once_on_next_node() {
        let error = RequestError::Unavailable {
            level: LEVEL,
            required: 2,
            alive: 1,
            datacenter: None,
        };
        assert_eq!(
            decisions(&error, false),
            [RetryDecision::NextNode, RetryDecision::Fail]
        );
    }

    #[test]
    fn read_timeout_is_retried_only_if_just_data_is_missing() {
        let again = [RetryDecision::SameNode, RetryDecision::Fail];
        let fail = [RetryDecision::Fail; 2];
        assert_eq!(decisions(&read_timeout(2, false), true), again);
        assert_eq!(decisions(&read_timeout(1, false), true), fail);
        assert_eq!(decisions(&read_timeout(2, true), true), fail);
    }

    #[test]
    fn write_timeout_is_retried_only_for_batch_log() {
        let again = [RetryDecision::SameNode, RetryDecision::Fail];
        assert_eq!(decisions(&write_timeout(WriteType::BatchLog), false), again);
        for write_type in [WriteType::Simple, WriteType::Batch, WriteType::Counter] {
            let decided = decisions(&write_timeout(write_type), true);
            assert_eq!(decided, [RetryDecision::Fail; 2], "{write_type}");
        }
    }

    /// **RY2**.
    #[test]
    fn overloaded_and_bootstrapping_always_try_next_node() {
        for error in [
            RequestError::Overloaded("too much".to_owned()),
            RequestError::Bootstrapping("not yet".to_owned()),
        ] {
            assert_eq!(decisions(&error, false), [RetryDecision::NextNode; 2]);
        }
    }

    #[test]
    fn failure_is_retried_only_if_idempotent_and_replicas_went_down() {
        let failure = |reasons: &[FailureReason]| RequestError::WriteFailure {
            level: LEVEL,
            received: 1,
            block_for: 2,
            write_type: WriteType::Simple,
            failures: reasons.iter().map(|r| (String::new(), *r)).collect(),
        };
        let down = failure(&[FailureReason::NodeDown]);
        let mixed = failure(&[FailureReason::NodeDown, FailureReason::Unknown]);
        assert_eq!(
            decisions(&down, true),
            [RetryDecision::NextNode, RetryDecision::Fail]
        );
        assert_eq!(decisions(&down, false), [RetryDecision::Fail; 2]);
        assert_eq!(decisions(&mixed, true), [RetryDecision::Fail; 2]);
        assert_eq!(decisions(&failure(&[]), true), [RetryDecision::Fail; 2]);
        let server = RequestError::Server("broken".to_owned());
        assert_eq!(
            decisions(&server, true),
            [RetryDecision::NextNode, RetryDecision::Fail]
        );
        assert_eq!(decisions(&server, false), [RetryDecision::Fail; 2]);
    }
}
