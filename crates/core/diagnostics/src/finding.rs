//! The findings of the health checks in [`doctor`](crate::doctor), which a report contains.

use serde::{Deserialize, Serialize};

/// The share of a feed's retention period above which a consumer's lag is reported, as in `FeedConsumerLagging`.
pub const CONSUMER_LAG_SHARE: f64 = 0.75;

/// The urgency of a fault.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Requests fail, or data is at risk.
    Critical,
    /// The cluster works, but needs attention.
    #[default]
    #[serde(other)]
    Warning,
}

impl Severity {
    /// Returns the name used in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
        }
    }
}

/// A fault and its remedy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    /// The name of the check, as listed in `docs/reference/diagnostics.md`.
    pub check: String,
    /// The urgency.
    pub severity: Severity,
    /// The address of a node, the name of a keyspace, table, setting or repository, or `cluster`.
    pub subject: String,
    /// A description of the fault.
    pub message: String,
    /// The action to take.
    pub advice: String,
    /// A shell command that fixes the fault or, if none can, shows its cause.
    pub command: String,
    /// The path of the runbook in the repository. It is empty in a report from a node of 0.5.0 or earlier.
    pub runbook: String,
}
