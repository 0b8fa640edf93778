//! A named consumer of a change feed.

use super::ratio;
use serde::{Deserialize, Serialize};

/// The lag from which a consumer without members is reported, unless its feed has a short `ttl`.
const STOPPED_LAG_SECS: u64 = 600;

/// The state of a named consumer, from the positions that its members have acknowledged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConsumerReport {
    /// Its name.
    pub name: String,
    /// The members that have a lease.
    pub members: Vec<MemberReport>,
    /// The number of published changes that it has not acknowledged.
    pub pending: u64,
    /// The age of the oldest of them.
    pub lag_secs: u64,
    /// The age up to which they are kept.
    pub retention_secs: u64,
    /// Whether its initial scan is unfinished.
    pub scanning: bool,
    /// Whether changes that it needs have expired.
    pub expired: bool,
}

/// A member of a named consumer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberReport {
    /// Its ID.
    pub id: String,
    /// The streams that it holds.
    pub streams: Vec<u32>,
}

impl ConsumerReport {
    /// Returns the lag as a share of the retention period. It is at least 1 for an expired consumer.
    pub fn lag_share(&self) -> f64 {
        ratio(self.lag_secs as f64, self.retention_secs as f64).max(f64::from(self.expired))
    }

    /// Returns whether it has no member, and changes have waited for it for long. `ttl_secs` is that of the feed.
    pub fn is_stopped(&self, ttl_secs: u64) -> bool {
        self.members.is_empty() && self.lag_secs >= STOPPED_LAG_SECS.min(ttl_secs / 2)
    }
}
