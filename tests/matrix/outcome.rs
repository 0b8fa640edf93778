//! Classifies errors by what they promise about the effect of the request.

use std::fmt;

/// The promise that a reply makes about one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// It took effect at the requested level.
    Done,
    /// It succeeded without an effect, as an LWT with a false condition does.
    NotApplied,
    /// It failed, has no effect and will have none.
    Failed,
    /// It took effect, but perhaps not at the requested level.
    Applied,
    /// It may take effect, now or later.
    Unknown,
}

#[derive(Debug, Clone)]
pub(crate) struct Failure {
    /// The native protocol's error code, or `None` if no error arrived from a node.
    pub(crate) code: Option<u32>,
    pub(crate) message: String,
}

const SERVER_ERROR: u32 = 0x0000;
const UNAVAILABLE: u32 = 0x1000;
const OVERLOADED: u32 = 0x1001;
const BOOTSTRAPPING: u32 = 0x1002;
const READ_TIMEOUT: u32 = 0x1200;
const READ_FAILURE: u32 = 0x1300;
const WRITE_FAILURE: u32 = 0x1500;
const FUNCTION_FAILURE: u32 = 0x1400;
/// The lowest code of the errors that blame the request.
const SYNTAX: u32 = 0x2000;
pub(crate) const UNAUTHORIZED: u32 = 0x2100;

/// Returns the outcome of an error. `receipt_outcome` is the field `outcome` of its receipt.
///
/// If the code, the message and the receipt differ, the strongest promise counts, since a client may rely on any.
pub(crate) fn classify(failure: &Failure, receipt_outcome: Option<&str>) -> Outcome {
    let says = |phrase| failure.message.contains(phrase);
    let is = |outcome: &str| {
        receipt_outcome == Some(outcome) || failure.message.contains(&format!("[outcome={outcome}"))
    };
    match failure.code {
        None => Outcome::Unknown,
        Some(UNAVAILABLE | OVERLOADED | BOOTSTRAPPING) => Outcome::Failed,
        _ if is("failed") || says("Nothing was written") => Outcome::Failed,
        _ if is("applied") || says("is applied") => Outcome::Applied,
        // The manual allows the remaining errors to follow a partial write, if the receipt reports that.
        _ if is("indeterminate") => Outcome::Unknown,
        Some(READ_TIMEOUT | READ_FAILURE | FUNCTION_FAILURE | SYNTAX..) => Outcome::Failed,
        Some(_) => Outcome::Unknown,
    }
}

impl Failure {
    /// Returns whether the error blames the request, so that no load on the machine can have caused it.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self.code, Some(FUNCTION_FAILURE | SYNTAX..))
    }

    pub(crate) fn is_unauthorized(&self) -> bool {
        self.code == Some(UNAUTHORIZED)
    }

    pub(crate) fn is_unavailable(&self) -> bool {
        self.code == Some(UNAVAILABLE)
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.code == Some(OVERLOADED)
    }

    pub(crate) fn is_write_failure(&self) -> bool {
        self.code == Some(WRITE_FAILURE)
    }

    pub(crate) fn is_server_error(&self) -> bool {
        self.code == Some(SERVER_ERROR)
    }

    /// Returns whether the error names the limit on the tombstones of a read.
    pub(crate) fn is_over_tombstone_limit(&self) -> bool {
        matches!(self.code, Some(READ_FAILURE | SYNTAX..))
            && self.message.to_lowercase().contains("tombstones")
    }

    /// Returns whether the request or the stored data causes the error, so that a repetition would get it too.
    pub(crate) fn is_permanent(&self) -> bool {
        self.is_refusal() || self.is_over_tombstone_limit()
    }

    /// Returns whether a busy machine alone can cause the error.
    pub(crate) fn may_be_load(&self) -> bool {
        !self.is_refusal() && !self.is_unavailable()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}
