//! The rules from which the expected result of every cell follows.

mod once;

use crate::history::History;

/// The ways in which a cell can break a rule. An exception excuses one of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Breach {
    /// A request succeeded although too few replicas had its effect.
    LevelNotMet,
    /// The receipt names a replica or a quorum that lacked the effect.
    ReceiptOverstates,
    /// The effect exists although the client was told that it does not.
    FailureTookEffect,
    AppliedTooOften,
    /// The effect of a success is missing at the end, and nothing reports that.
    EffectLost,
    /// An answer or a stored value is neither the old nor the new one.
    WrongResult,
    /// A healthy cluster refused a valid action, or accepted an invalid one.
    WrongAdmission,
}

#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) breach: Breach,
    pub(crate) detail: String,
}

/// Returns the violations of all rules.
pub(crate) fn check(history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    once::check(history, &mut violations);
    violations
}

impl Breach {
    /// Returns whether a cell can show this breach only if one of its attempts succeeds.
    pub(crate) fn needs_success(self) -> bool {
        !matches!(self, Self::FailureTookEffect | Self::WrongAdmission)
    }

    fn because(self, detail: impl Into<String>) -> Violation {
        Violation {
            breach: self,
            detail: detail.into(),
        }
    }
}
