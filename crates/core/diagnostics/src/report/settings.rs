//! The comparison of settings between nodes.

use crate::settings::{SettingReport, SettingSource};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The settings, besides the live ones, that should be equal on all nodes. Addresses, paths and sizes may differ.
const UNIFORM: [&str; 17] = [
    "audit_on_full",
    "audit_roles",
    "audit_tables",
    "authentication",
    "certificate_logins",
    "commit_log_sync",
    "default_consistency",
    "gossip_interval_ms",
    "hint_window_ms",
    "hinted_handoff",
    "history_sample_rate",
    "jwt_audience",
    "jwt_claim",
    "jwt_issuer",
    "monitor_role",
    "timestamp_ahead_max_ms",
    "user_functions",
];

/// The values of a setting that should be equal on all nodes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SettingValues {
    /// The setting's name.
    pub name: String,
    /// The addresses of the nodes, by their value.
    pub values: BTreeMap<String, Vec<String>>,
}

impl SettingValues {
    /// Returns those settings of the node at `address` that are compared with other nodes.
    pub fn of_node(address: &str, mut settings: Vec<SettingReport>) -> Vec<Self> {
        // A value that was set for the cluster differs only until the change has reached every node.
        settings.retain(|setting| {
            setting.source != SettingSource::Cluster
                && (setting.live || UNIFORM.contains(&setting.name.as_str()))
        });
        let values = settings.into_iter().map(|setting| Self {
            name: setting.name,
            values: BTreeMap::from([(setting.value, vec![address.to_owned()])]),
        });
        values.collect()
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (value, nodes) in &other.values {
            self.values
                .entry(value.clone())
                .or_default()
                .extend_from_slice(nodes);
        }
    }
}
