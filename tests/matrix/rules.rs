//! The rules from which the expected result of every cell follows.

pub(crate) mod majority;
mod once;
mod protection;
mod usable;
mod visible;

use crate::history::History;
use crate::outcome::Outcome;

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

    /// An action was refused although it had the nodes that it needs.
    Refused,
    /// An action timed out or was interrupted although it had those nodes.
    Stalled,
    /// An action lacked nodes that were known to be down, and waited before it failed.
    FailedLate,
    /// The error of such an action does not name what it needs.
    NeedUnnamed,
    /// A command stopped a node that the majority needed.
    TookMajority,
    /// Deferred work did not complete while the condition lasted, although it had the nodes that it needs.
    WorkWaits,
    /// A node that had missed such work answered without its result.
    ServedStale,
    /// The replicas still differed after the condition had ended.
    Diverged,

    /// A node passed its memory limit, or ended.
    OutOfMemory,
    /// Stored data made a valid action fail.
    Unusable,
    /// The refusal of a large write does not name a limit.
    LimitUnnamed,
    /// Such a refusal took long.
    RefusedLate,
    ServerError,
    /// Another client's small request was rejected as overloaded.
    Starved,
    /// Such a request timed out, or failed in another way.
    Delayed,

    /// The role received a value that it may not see.
    Disclosed,
    /// A log or a bundle contains a stored value or a literal.
    Logged,
    /// An action succeeded without a permission that it needs.
    Unguarded,
    /// An action was denied although the role had the least permissions that it needs.
    Denied,
    /// An action on an audited table, or on its copy, left no record with its outcome.
    Unaudited,

    /// An error is `ServerError`, or does not say why a replica failed.
    CauseUnnamed,
}

#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) breach: Breach,
    pub(crate) detail: String,
}

/// Returns the violations of all rules.
pub(crate) fn check(history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    // A node that has run out of memory explains any other violation.
    usable::check(history, &mut violations);
    protection::check(history, &mut violations);
    once::check(history, &mut violations);
    majority::check(history, &mut violations);
    visible::check(history, &mut violations);
    violations
}

impl Breach {
    /// Returns the number of the rule.
    pub(crate) fn rule(self) -> u8 {
        match self {
            Self::LevelNotMet
            | Self::ReceiptOverstates
            | Self::FailureTookEffect
            | Self::AppliedTooOften
            | Self::EffectLost
            | Self::WrongResult
            | Self::WrongAdmission => 1,
            Self::Refused
            | Self::Stalled
            | Self::FailedLate
            | Self::NeedUnnamed
            | Self::TookMajority
            | Self::WorkWaits
            | Self::ServedStale
            | Self::Diverged => 2,
            Self::OutOfMemory
            | Self::Unusable
            | Self::LimitUnnamed
            | Self::RefusedLate
            | Self::ServerError
            | Self::Starved
            | Self::Delayed => 3,
            Self::Disclosed | Self::Logged | Self::Unguarded | Self::Denied | Self::Unaudited => 4,
            Self::CauseUnnamed => 5,
        }
    }

    /// Returns whether a cell with this history had the opportunity to show the breach.
    pub(crate) fn could_show_in(self, history: &History) -> bool {
        match self {
            Self::FailureTookEffect | Self::WrongAdmission | Self::CauseUnnamed => true,
            Self::Refused | Self::Stalled => majority::expects_success(history),
            Self::FailedLate | Self::NeedUnnamed => !majority::expects_success(history),
            _ if self.rule() == 3 => history.strain.is_some(),
            _ if self.rule() == 4 => history.exposure.is_some(),
            _ => history.has_outcome(Outcome::Done),
        }
    }

    /// Returns whether a busy machine alone can cause the breach, so that only the last trial proves it.
    pub(crate) fn may_be_load(self) -> bool {
        matches!(
            self,
            Self::Stalled
                | Self::FailedLate
                | Self::NeedUnnamed
                | Self::WorkWaits
                | Self::Diverged
                | Self::RefusedLate
                | Self::Delayed
        )
    }

    fn because(self, detail: impl Into<String>) -> Violation {
        Violation {
            breach: self,
            detail: detail.into(),
        }
    }
}
