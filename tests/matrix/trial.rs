//! The trials that tell a busy machine from an operation that does not work.

use std::time::Duration;

/// A run of a cell. A cell that was too slow in one trial gets the next, on a new cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Trial {
    /// With all other cells.
    #[default]
    First,
    /// With the other cells that were too slow, which start one at a time.
    Second,
    /// Alone. This trial decides.
    Last,
}

impl Trial {
    /// Returns the time within which a program, its deferred work or the convergence of the replicas must end.
    pub(crate) fn patience(self) -> Duration {
        match self {
            Self::First | Self::Second => Duration::from_secs(30),
            Self::Last => Duration::from_secs(90),
        }
    }
}
