//! Gossip configuration: the node's identity, the gossip interval and the failure detection settings.
//!
//! Settings that are measured in intervals scale with the interval, so a test or a fast network can get failure
//! detection within seconds by changing one value.

use quorate_types::HostId;
use std::time::Duration;

/// The gossip settings of one node. [`Config::new`] returns the defaults.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    /// The cluster name. Nodes of another cluster get no reply.
    pub cluster: String,
    /// This node.
    pub me: HostId,
    /// How often [`Gossip::tick`](crate::Gossip::tick) is called.
    pub interval: Duration,
    /// A peer whose phi exceeds this threshold is marked down.
    pub phi_threshold: f64,
    /// If more than this time passes between two ticks, the node marks no peer down for the same time afterwards,
    /// because its own pause may have caused the silence.
    pub local_pause_max: Duration,
    /// How long gossip about a removed node is ignored.
    pub quarantine: Duration,
}

impl Config {
    /// The defaults: an interval of 1 s, threshold 8, local pause 5 s, quarantine 60 s.
    pub fn new(cluster: impl Into<String>, me: HostId) -> Self {
        Self {
            cluster: cluster.into(),
            me,
            interval: Duration::from_secs(1),
            phi_threshold: 8.0,
            local_pause_max: Duration::from_secs(5),
            quarantine: Duration::from_mins(1),
        }
    }

    /// Sets the interval and scales `local_pause_max` with it; the quarantine is unchanged. Failure detection takes
    /// about 2.3 · `phi_threshold` times the mean time between a peer's heartbeats, which is one to two intervals.
    #[must_use]
    pub fn with_interval(self, interval: Duration) -> Self {
        Self {
            interval,
            local_pause_max: interval.saturating_mul(5),
            ..self
        }
    }
}
