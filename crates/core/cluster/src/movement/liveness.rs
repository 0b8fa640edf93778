//! The liveness information that movement planning needs from the failure detector.

use quorate_types::HostId;
use std::time::Duration;

/// A node that has been down for this long is not merely restarting.
pub const SILENCE: Duration = Duration::from_secs(10);

/// One node's view of the liveness of all nodes.
pub trait LivenessView {
    /// Returns whether requests can be sent to a node.
    fn is_up(&self, host: HostId) -> bool;

    /// Returns whether a node's heartbeats still arrive, possibly through other nodes if this one cannot reach it.
    fn has_heartbeats(&self, host: HostId) -> bool;

    /// Returns whether a node and some other node that is up cannot reach each other.
    fn has_broken_link(&self, _host: HostId) -> bool {
        false
    }

    /// Returns whether `to` answers the requests of `from`, as far as this node knows.
    fn reaches(&self, _from: HostId, _to: HostId) -> bool {
        true
    }

    /// Returns how long a node has been down, or zero if it is up.
    fn down_for(&self, host: HostId) -> Duration;

    /// Returns how long a node has been up, or zero if it is down.
    fn up_for(&self, host: HostId) -> Duration;
}
