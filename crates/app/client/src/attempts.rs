//! Combines the attempts of a request into one outcome. A node reports only on the attempt that it
//! coordinated.
//!
//! # Invariants
//!
//! * **ATT1** A request is reported as `Failed` only if none of its attempts can take effect.

use crate::{ClientError, DetailedReceipt, Failure, Outcome, proto};
use quorate_types::RequestError;

/// The unsuccessful attempts of one request.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    reads: bool,
    may_take_effect: bool,
    /// The first receipt with an indeterminate outcome, or else the latest receipt.
    receipt: Option<Box<proto::Receipt>>,
}

impl Attempts {
    /// `keyed` holds the request's options if it has an idempotency key.
    pub(crate) fn new(reads: bool, keyed: Option<&proto::Options>) -> Self {
        Self {
            reads,
            // The application has sent this operation before.
            may_take_effect: keyed.is_some_and(|options| options.operation_repeated),
            receipt: None,
        }
    }

    /// Records an error that a node returned.
    pub(crate) fn record_error(
        &mut self,
        error: &RequestError,
        receipt: Option<Box<proto::Receipt>>,
    ) {
        let Some(receipt) = receipt else {
            self.may_take_effect |= !proves_no_effect(error);
            return;
        };
        self.may_take_effect |= is_indeterminate(&receipt);
        if !self.receipt.as_deref().is_some_and(is_indeterminate) {
            self.receipt = Some(receipt);
        }
    }

    /// Records an attempt whose response did not arrive or could not be read.
    pub(crate) const fn record_lost_response(&mut self) {
        self.may_take_effect = true;
    }

    /// Returns the failure of a request that ended with `error`.
    pub(crate) fn into_failure(self, error: ClientError) -> Failure {
        let may_take_effect = self.may_take_effect || error == ClientError::Timeout;
        let outcome = if may_take_effect && !self.reads {
            Outcome::Indeterminate
        } else {
            Outcome::Failed
        };
        let receipt = self.receipt.map(|mut receipt| {
            if outcome == Outcome::Indeterminate && !is_indeterminate(&receipt) {
                "this attempt had no effect, but another attempt may take effect, even later"
                    .clone_into(&mut receipt.guarantee);
            }
            DetailedReceipt::from_proto(*receipt, outcome, None)
        });
        Failure::new(error, outcome, receipt)
    }
}

/// An outcome that this driver does not know counts as indeterminate.
fn is_indeterminate(receipt: &proto::Receipt) -> bool {
    receipt.outcome != Outcome::Failed.name()
}

/// Returns whether the error alone shows that an attempt had no effect. `Invalid` does not, because a
/// node can plan a write again after sending it. Nor does `Unavailable`, which release 0.3.0 can return
/// for a partly applied counter batch.
const fn proves_no_effect(error: &RequestError) -> bool {
    matches!(
        error,
        RequestError::Protocol(_)
            | RequestError::Authentication(_)
            | RequestError::Syntax(_)
            | RequestError::Unauthorized(_)
            | RequestError::Unprepared(_)
            | RequestError::ConditionalTimeout {
                is_applied: false,
                ..
            }
    )
}
