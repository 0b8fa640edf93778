//! Peer liveness, from gossip's failure detector and from refused connections.
//!
//! Gossip needs seconds to detect a crash, but a refused connection shows it at once. An unreachable peer is therefore
//! treated as down for a short time, and then tried again.

use quorate_internode::ThreadCache;
use quorate_types::sync::IgnorePoison;
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::sync::RwLock;
use std::time::Duration;

/// How long a peer is treated as down after it refused a connection.
const REFUSED_PAUSE: Duration = Duration::from_millis(500);
/// How long a range movement waits for a node that it cannot go on without, before it is aborted. Below format level
/// 6, a node that only loses ranges is given up instead, with the data that only it has.
pub(crate) const DOWN_NODE_TIMEOUT: Duration = Duration::from_mins(10);

/// Liveness of the peers, read on every request.
#[derive(Debug, Default)]
pub struct Liveness {
    peers: RwLock<BTreeMap<HostId, PeerLiveness>>,
    /// The time from which each peer takes requests, or `None` if it is down.
    usable_from: ThreadCache<HostId, Option<Monotonic>>,
}

#[derive(Debug, Clone, Copy)]
struct PeerLiveness {
    up: bool,
    since: Monotonic,
    refused_until: Monotonic,
}

impl Liveness {
    /// Records gossip's verdict. Returns whether it has changed.
    pub(crate) fn set(&self, host: HostId, up: bool, now: Monotonic) -> bool {
        let mut peers = self.write();
        let entry = peers.entry(host).or_insert(PeerLiveness {
            up: !up,
            since: now,
            refused_until: Monotonic::default(),
        });
        let news = entry.up != up;
        if news {
            entry.up = up;
            entry.since = now;
        }
        if up {
            entry.refused_until = Monotonic::default();
        }
        news
    }

    /// Records that the peer has just refused a connection.
    pub(crate) fn refused(&self, host: HostId, now: Monotonic) {
        self.suspend(host, now.after(REFUSED_PAUSE));
    }

    /// Treats the peer as down until a time, whatever gossip says.
    pub(super) fn suspend(&self, host: HostId, until: Monotonic) {
        if let Some(entry) = self.write().get_mut(&host) {
            entry.refused_until = until;
        }
    }

    /// Returns whether requests should be sent to the peer.
    pub fn is_up(&self, host: HostId, now: Monotonic) -> bool {
        let load = || {
            Some(
                self.read()
                    .get(&host)
                    .filter(|entry| entry.up)?
                    .refused_until,
            )
        };
        self.usable_from
            .with(|known| *known.entry(host).or_insert_with(load))
            .is_some_and(|from| from <= now)
    }

    /// Returns how long the peer has been down, or zero if it is up. For a peer that has not been up since
    /// this node started, the time is counted from that start.
    pub fn down_for(&self, host: HostId, now: Monotonic) -> Duration {
        match self.read().get(&host) {
            Some(entry) if entry.up => Duration::ZERO,
            Some(entry) => now.since(entry.since),
            None => now.since(Monotonic::default()),
        }
    }

    /// Returns how long the peer has been up, or zero if it is down.
    pub(crate) fn up_for(&self, host: HostId, now: Monotonic) -> Duration {
        match self.read().get(&host) {
            Some(entry) if entry.up => now.since(entry.since),
            _ => Duration::ZERO,
        }
    }

    // Locks the map. A panic cannot leave it inconsistent, so poisoning is ignored.
    fn read(&self) -> std::sync::RwLockReadGuard<'_, BTreeMap<HostId, PeerLiveness>> {
        self.peers.read().ignore_poison()
    }

    fn write(&self) -> std::sync::RwLockWriteGuard<'_, BTreeMap<HostId, PeerLiveness>> {
        let peers = self.peers.write().ignore_poison();
        self.usable_from.invalidate();
        peers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn refused_connection_marks_the_peer_down_briefly() {
        let (liveness, peer) = (Liveness::default(), HostId(Uuid::from_u128(1)));
        assert!(
            !liveness.is_up(peer, Monotonic(0)),
            "an unknown node is not up"
        );
        assert!(liveness.set(peer, true, Monotonic(0)));
        liveness.refused(peer, Monotonic(10));
        assert!(!liveness.is_up(peer, Monotonic(20)));
        assert!(liveness.is_up(peer, Monotonic(10).after(REFUSED_PAUSE)));
    }

    #[test]
    fn downtime_starts_when_gossip_marks_the_peer_down() {
        let (liveness, peer) = (Liveness::default(), HostId(Uuid::from_u128(1)));
        liveness.set(peer, true, Monotonic(0));
        liveness.set(peer, false, Monotonic(1_000));
        assert!(!liveness.set(peer, false, Monotonic(2_000)), "no news");
        assert_eq!(
            liveness.down_for(peer, Monotonic(3_000)),
            Duration::from_millis(2)
        );
        let unknown = HostId(Uuid::from_u128(2));
        assert_eq!(
            liveness.down_for(unknown, Monotonic(3_000)),
            Duration::from_millis(3)
        );
    }
}
