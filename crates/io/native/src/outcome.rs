//! Adds the outcome code to the errors of writes.

use crate::operation::REPEATED_KEY;
use quorate_coordinator::RequestOutcome;
use quorate_frame::{ErrorBody, Request, RequestFrame, Response};
use quorate_request::Failure;
use quorate_types::RequestError;

/// Payload key with which a request asks for the outcome code in a form that every driver shows; its value is ignored.
/// The Java and Node.js drivers discard the messages of timeouts, so every error is then sent as `Invalid`.
pub(crate) const KEY: &str = "quorate-outcome";

/// The properties of a request that determine the form of its error.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ErrorForm {
    runs_statements: bool,
    is_retry: bool,
    asks_for_outcome: bool,
}

impl ErrorForm {
    /// The form for a statement without a custom payload.
    pub(crate) const PLAIN: Self = Self {
        runs_statements: true,
        is_retry: false,
        asks_for_outcome: false,
    };

    pub(crate) fn of(frame: &RequestFrame) -> Self {
        Self {
            runs_statements: matches!(
                frame.request,
                Request::Query { .. } | Request::Execute { .. } | Request::Batch(_)
            ),
            is_retry: frame.custom_payload.contains_key(REPEATED_KEY),
            asks_for_outcome: frame.custom_payload.contains_key(KEY),
        }
    }

    /// Converts a failure to an ERROR response.
    #[cold]
    pub(crate) fn response(self, failure: &Failure) -> Response {
        let mut body = ErrorBody::with_causes(&failure.error, |address| failure.cause_of(address));
        // A driver handles `Unprepared` itself.
        if !self.runs_statements || matches!(failure.error, RequestError::Unprepared(_)) {
            return Response::Error(body);
        }
        let outcome = failure.outcome.unwrap_or(if self.is_retry {
            RequestOutcome::Indeterminate
        } else {
            RequestOutcome::Failed
        });
        if self.asks_for_outcome {
            let message = format!(
                "{}: {}",
                failure.error.name(),
                failure.message_with(outcome)
            );
            body = RequestError::Invalid(message).into();
        } else if failure.states_failure
            || outcome != RequestOutcome::Failed
                && (self.is_retry || !failure.error.blames_request())
        {
            body.message = failure.message_with(outcome);
        } else if failure.explanation.is_some() {
            body.message = failure.message();
        }
        Response::Error(body)
    }
}
