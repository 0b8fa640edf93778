//! The use of one node by one service level.

use serde::{Deserialize, Serialize};

/// A service level's activity on one node in the last 5 to 10 seconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceLevelReport {
    /// The level's name, or `default` for the roles without a level.
    pub name: String,
    /// Its shares.
    pub shares: u32,
    /// The client requests that the node coordinated.
    pub requests_per_second: f64,
    /// The reads and writes that it executed for other coordinators.
    pub replica_requests_per_second: f64,
    /// The requests and connections that it refused.
    pub refusals_per_second: f64,
    /// The mean number of running requests. Shares divide this quantity.
    pub running: f64,
    /// The mean time for which a request waited before it started.
    pub wait_micros: f64,
    /// The requests that are waiting now.
    pub waiting: u64,
}
