//! The report of one setting.

use serde::{Deserialize, Serialize};

/// The origin of a setting's effective value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SettingSource {
    /// The built-in default.
    #[default]
    Default,
    /// The node's configuration.
    Local,
    /// The metadata log.
    Cluster,
}

impl SettingSource {
    /// Returns the name, as in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Local => "local",
            Self::Cluster => "cluster",
        }
    }
}

/// A setting of one node. Sizes are in bytes, durations are in milliseconds, and secrets are redacted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SettingReport {
    /// The name, as in the configuration file.
    pub name: String,
    /// The effective value.
    pub value: String,
    /// The built-in default.
    pub default: String,
    /// The value in the node's configuration, which applies unless the cluster has one.
    pub local: String,
    /// The origin of `value`.
    pub source: SettingSource,
    /// The role that set the cluster's value.
    pub author: Option<String>,
    /// The time at which the cluster's value was set, in milliseconds since 1970.
    pub changed_at_ms: Option<u64>,
    /// Whether the setting can be changed without a restart.
    pub live: bool,
    /// A short description.
    pub description: String,
}
