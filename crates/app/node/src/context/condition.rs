//! The health problems that a node can have. `conditions` detects and publishes them.

use quorate_gossip::{ApplicationState, EndpointState};

/// A health problem that restricts the work of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// It may have lost acknowledged writes, and counts towards no quorum.
    Fenced,
    /// Its metadata history differs from that of another node.
    Forked,
    /// Its commit log or metadata log has made no progress for longer than the write timeout.
    DiskStalled,
    /// A table has a corrupt file, or is being rebuilt.
    CorruptFile,
    /// Its clock is far ahead of its peers', so it purges nothing.
    ClockAhead,
    /// Its clock is far behind its peers', so it purges nothing.
    ClockBehind,
    /// It has missed work on a table, and serves no reads of that table until it has caught up.
    Behind,
}

impl Condition {
    /// All conditions.
    pub const ALL: [Self; 7] = [
        Self::Fenced,
        Self::Forked,
        Self::DiskStalled,
        Self::CorruptFile,
        Self::ClockAhead,
        Self::ClockBehind,
        Self::Behind,
    ];

    /// Returns the name used in gossip, metrics and the admin API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Fenced => "fenced",
            Self::Forked => "forked",
            Self::DiskStalled => "disk_stalled",
            Self::CorruptFile => "corrupt_file",
            Self::ClockAhead => "clock_ahead",
            Self::ClockBehind => "clock_behind",
            Self::Behind => "behind",
        }
    }

    /// Returns whether a node has published this condition.
    pub(crate) fn is_in(self, state: &EndpointState) -> bool {
        let names = state
            .value(ApplicationState::Conditions)
            .unwrap_or_default();
        names.split(' ').any(|name| name == self.name())
    }
}
