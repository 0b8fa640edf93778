//! Classifies errors by what they promise about the effect of the request.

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

const UNAVAILABLE: u32 = 0x1000;
const OVERLOADED: u32 = 0x1001;
const BOOTSTRAPPING: u32 = 0x1002;
const READ_TIMEOUT: u32 = 0x1200;
const READ_FAILURE: u32 = 0x1300;
const FUNCTION_FAILURE: u32 = 0x1400;
/// The lowest code of the errors that blame the request.
const SYNTAX: u32 = 0x2000;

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

    pub(crate) fn is_unavailable(&self) -> bool {
        self.code == Some(UNAVAILABLE)
    }

    /// Returns whether a busy machine alone can cause the error.
    pub(crate) fn may_be_load(&self) -> bool {
        !self.is_refusal() && !self.is_unavailable()
    }
}
