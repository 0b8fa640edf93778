//! Live settings: values in the metadata log that override the configuration of every node.
//!
//! # Invariants
//!
//! * **LS1** A cluster value takes effect only if it is within the range of its [`Setting`].
//! * **LS2** [`ClusterSettings::longest_write_timeout`] is at least every write timeout that the cluster has set.

mod catalogue;
mod guardrail;
mod kind;
pub mod units;

pub use catalogue::Setting;
pub use guardrail::{Guardrail, Violation};
pub use kind::level_bit;

use crate::{Change, Level, Refused};
use std::collections::BTreeMap;
use std::time::Duration;

/// The values that operators have set for the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterSettings {
    /// By name. A build keeps and ignores names that it does not know, so a new setting needs no new format level.
    pub(crate) values: BTreeMap<String, ClusterValue>,
    pub(crate) longest_write_timeout_ms: u64,
}

/// The value of a setting for the whole cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterValue {
    /// The value, in the unit of its [`Setting`].
    pub value: u64,
    /// The role that set the value, or `None` without authentication.
    pub author: Option<String>,
    /// The time of the change, in milliseconds since 1970.
    pub changed_at_ms: u64,
}

impl ClusterSettings {
    /// Returns the cluster's value of a setting, if it has a valid one (**LS1**).
    pub fn get(&self, setting: Setting) -> Option<&ClusterValue> {
        self.values
            .get(setting.name())
            .filter(|stored| setting.kind().accepts(stored.value))
    }

    /// Returns the longest write timeout that has ever been set, or zero. A coordinator that has not yet learned of a
    /// later change may still use it (**LS2**).
    pub const fn longest_write_timeout(&self) -> Duration {
        Duration::from_millis(self.longest_write_timeout_ms)
    }
}

impl ClusterSettings {
    /// Stores the cluster's value of a setting, or removes it.
    pub(crate) fn change_setting(
        &mut self,
        level: Level,
        name: &str,
        new: Option<&ClusterValue>,
    ) -> Result<Change, Refused> {
        level.require_level(Level::LIVE_SETTINGS, "Changing a setting")?;
        if self.values.get(name).map(|old| old.value) == new.map(|new| new.value) {
            return Ok(Change::None);
        }
        if let Some(new) = new {
            if name == Setting::WriteTimeout.name() {
                self.longest_write_timeout_ms = self.longest_write_timeout_ms.max(new.value);
            }
            self.values.insert(name.to_owned(), new.clone());
        } else {
            self.values.remove(name);
        }
        Ok(Change::Settings)
    }
}

#[cfg(test)]
mod tests;
