//! Combines the attempts of a request into one outcome. A node reports only on the attempt that it
//! coordinated.
//!
//! # Invariants
//!
//! * **ATT1** A request is reported as `Failed` only if none of its attempts can take effect.

use crate::{ClientError, DetailedReceipt, Failure, Outcome, proto};
use quorate_types::{FailureCause, RequestError};

/// A node's report on an attempt that has failed.
#[derive(Debug)]
pub(crate) struct AttemptReport {
    /// The name of the outcome.
    outcome: String,
    /// Whether the node is of a release whose `failed` covers all attempts of a flagged retry.
    covers_retries: bool,
    /// The node's message, which may go on after that of the error.
    message: String,
    causes: Vec<(String, FailureCause)>,
    receipt: Option<Box<proto::Receipt>>,
}

impl AttemptReport {
    /// Takes the report from an error. Before release 0.6.0, only a receipt has the outcome.
    pub(crate) fn take_from(error: &mut proto::Error) -> Option<Box<Self>> {
        let (receipt, covers_retries) = (error.receipt.take(), !error.outcome.is_empty());
        let outcome = match &receipt {
            Some(receipt) => receipt.outcome.clone(),
            None => std::mem::take(&mut error.outcome),
        };
        (receipt.is_some() || !outcome.is_empty()).then(|| {
            Box::new(Self {
                outcome,
                covers_retries,
                message: error.message.clone(),
                causes: error.failures.iter().filter_map(cause_of).collect(),
                receipt,
            })
        })
    }

    /// Returns the sentences that the node has added to the fixed message of `error`.
    fn explanation_of(&self, error: &RequestError) -> Option<&str> {
        let fixed = error.to_string();
        let rest = self.message.strip_prefix(fixed.trim_end_matches('.'))?;
        rest.strip_prefix(". ")
    }
}

fn cause_of(replica: &proto::error::Failure) -> Option<(String, FailureCause)> {
    let cause = FailureCause::from_name(&replica.reason)?;
    Some((replica.address.clone(), cause))
}

/// The facts that a node has added to an error.
#[derive(Debug, Clone)]
pub(crate) struct Explanation {
    pub(crate) text: Option<String>,
    pub(crate) causes: Vec<(String, FailureCause)>,
}

/// The unsuccessful attempts of one request.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    reads: bool,
    may_take_effect: bool,
    /// Whether the attempts now carry the retry flag, so that the outcome `failed` covers all of them.
    is_flagged: bool,
    /// The outcome of the whole request, once a node has stated it.
    final_outcome: Option<Outcome>,
    /// The first receipt with an indeterminate outcome, or else the latest receipt.
    receipt: Option<Box<proto::Receipt>>,
    /// The latest error that a node has explained, and the explanation.
    explained: Option<Box<(RequestError, Explanation)>>,
}

impl Attempts {
    /// `keyed` holds the request's options if it has an idempotency key.
    pub(crate) fn new(reads: bool, keyed: Option<&proto::Options>) -> Self {
        // The application has sent this operation before.
        let is_flagged = keyed.is_some_and(|options| options.operation_repeated);
        Self {
            reads,
            may_take_effect: is_flagged,
            is_flagged,
            final_outcome: None,
            receipt: None,
            explained: None,
        }
    }

    /// Records that all further attempts carry the retry flag.
    pub(crate) const fn flag_retries(&mut self) {
        self.is_flagged = true;
    }

    /// Returns whether a node has stated that no attempt takes effect.
    pub(crate) fn is_rejected(&self) -> bool {
        self.final_outcome == Some(Outcome::Failed)
    }

    /// Records an error that a node returned.
    pub(crate) fn record_error(
        &mut self,
        error: &RequestError,
        report: Option<Box<AttemptReport>>,
    ) {
        let states = |outcome: Outcome| {
            report
                .as_ref()
                .is_some_and(|report| report.outcome == outcome.name())
        };
        if states(Outcome::Applied)
            || matches!(
                error,
                RequestError::ConditionalTimeout {
                    is_applied: true,
                    ..
                }
            )
        {
            self.final_outcome = Some(Outcome::Applied);
        } else if states(Outcome::Failed)
            && self.is_flagged
            && report.as_ref().is_some_and(|report| report.covers_retries)
        {
            self.final_outcome.get_or_insert(Outcome::Failed);
        }
        self.may_take_effect |= if report.is_some() {
            !states(Outcome::Failed)
        } else {
            !proves_no_effect(error)
        };
        if let Some(report) = &report {
            let explanation = Explanation {
                text: report.explanation_of(error).map(str::to_owned),
                causes: report.causes.clone(),
            };
            if explanation.text.is_some() || !explanation.causes.is_empty() {
                self.explained = Some(Box::new((error.clone(), explanation)));
            }
        }
        if let Some(receipt) = report.and_then(|report| report.receipt)
            && (!self.receipt.as_deref().is_some_and(is_indeterminate)
                || self
                    .final_outcome
                    .is_some_and(|outcome| outcome.name() == receipt.outcome))
        {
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
        let outcome = self
            .final_outcome
            .unwrap_or(if may_take_effect && !self.reads {
                Outcome::Indeterminate
            } else {
                Outcome::Failed
            });
        let receipt = self.receipt.map(|mut receipt| {
            if outcome == Outcome::Indeterminate && !is_indeterminate(&receipt) {
                "this attempt had no effect, but another attempt may take effect, even later"
                    .clone_into(&mut receipt.guarantee);
            }
            DetailedReceipt::from_proto(*receipt, outcome, None)
        });
        let explanation = match (&error, self.explained) {
            (ClientError::Request(last), Some(explained)) if *last == explained.0 => {
                Some(explained.1)
            }
            _ => None,
        };
        Failure::new(error, outcome).with_details(receipt, explanation)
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
