//! What the peers' clocks show: timestamps of this node must not fall behind theirs.

use super::NodeContext;
use super::lock;
use crate::World;
use quorate_coordinator::cluster_time_if_ahead;
use quorate_internode::Standing;
use quorate_types::HostId;
use quorate_types::Monotonic;
use quorate_types::NowInSeconds;
use quorate_types::WriteTimestamp;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::time::Duration;
use uuid::Uuid;

/// A peer's clock is followed when it is ahead by no more than this: one that is broken must not
/// carry the whole cluster into the future.
const CLOCK_SKEW_TRUSTED: Duration = Duration::from_millis(500);

/// The wall clocks of the peers, as of their last gossip message.
#[derive(Debug, Default)]
pub(crate) struct PeerClocks {
    /// Microseconds by which each is ahead of this node's wall clock.
    ahead: Mutex<BTreeMap<HostId, i64>>,
    /// Microseconds by which each is ahead of this node's monotonic clock, which does not jump.
    offsets: Mutex<BTreeMap<HostId, i64>>,
}

impl PeerClocks {
    fn ahead(&self) -> MutexGuard<'_, BTreeMap<HostId, i64>> {
        lock(&self.ahead)
    }

    /// How far the clock that differs most is from ours.
    pub(crate) fn farthest(&self) -> Duration {
        let ahead = self.ahead();
        let farthest = ahead.values().map(|ahead| ahead.unsigned_abs()).max();
        Duration::from_micros(farthest.unwrap_or(0))
    }
}

/// When something happened, microseconds since 1970, by the wall clock as it is now: what was wrong then may have been set right.
pub(crate) fn wall_time_of<W: World>(world: &W, at: Monotonic) -> i64 {
    let ago = world.monotonic().since(at).as_micros();
    let ago = i64::try_from(ago).unwrap_or(i64::MAX);
    world.unix_micros().saturating_sub(ago)
}

impl<W: World> NodeContext<W> {
    /// What peers are told with every message.
    pub(crate) fn standing(&self) -> Standing {
        Standing {
            epoch: self.epoch(),
            clock: self.inner().clock.latest(),
        }
    }

    /// A write timestamp that no other write gets, later than any that this node has heard of.
    pub(crate) fn next_timestamp(&self) -> WriteTimestamp {
        self.inner().clock.next(self.world().unix_micros())
    }

    /// When a write is made, milliseconds since 1970, by the clock that follows the peers.
    pub(crate) fn write_millis(&self) -> u64 {
        let shown = self.inner().clock.read(self.world().unix_micros());
        u64::try_from(shown.micros() / 1_000).unwrap_or(0)
    }

    /// A peer told how far it is: whatever lacks here is fetched, and later writes get later timestamps.
    pub(crate) fn observe_header(&self, from: HostId, standing: Standing) {
        if standing.epoch > self.epoch() {
            self.report_newer_epoch(from, standing.epoch);
        }
        self.observe_timestamp(standing.clock);
    }

    /// Somebody has given this timestamp: later writes get later ones, if it is none of the far future.
    pub(crate) fn observe_timestamp(&self, timestamp: WriteTimestamp) {
        let clock = &self.inner().clock;
        if timestamp > clock.latest() {
            let trusted = CLOCK_SKEW_TRUSTED.as_micros() as i64;
            clock.observe(timestamp, self.world().unix_micros(), trusted);
        }
    }

    /// Returns the current time by the wall clocks of the peers that are still members.
    fn peer_times(&self) -> Vec<i64> {
        let offsets = lock(&self.inner().peer_clocks.offsets);
        let members = offsets.iter().filter(|(host, _)| !self.has_left(**host));
        members
            .map(|(_, offset)| offset.saturating_add_unsigned(self.now().0))
            .collect()
    }

    /// Returns whether this node's wall clock is far ahead of the cluster's.
    pub(crate) fn is_clock_ahead(&self) -> bool {
        cluster_time_if_ahead(self.world().unix_micros(), self.peer_times().into_iter()).is_some()
    }

    /// Returns the time by which background work expires data, in microseconds since 1970: this node's wall
    /// clock, unless that is far ahead of the cluster's.
    pub(crate) fn expiry_micros(&self) -> i64 {
        let own = self.world().unix_micros();
        cluster_time_if_ahead(own, self.peer_times().into_iter()).unwrap_or(own)
    }

    /// Returns [`Self::expiry_micros`] in milliseconds.
    pub(crate) fn expiry_millis(&self) -> u64 {
        u64::try_from(self.expiry_micros() / 1_000).unwrap_or(0)
    }

    /// Returns [`Self::expiry_micros`] in seconds.
    pub(crate) fn expiry_time(&self) -> NowInSeconds {
        NowInSeconds(u32::try_from(self.expiry_millis() / 1_000).unwrap_or(u32::MAX))
    }

    /// Returns the time for tombstone GC, or `None` if the clock is ahead or no peer has confirmed it yet.
    pub(crate) fn purge_time(&self) -> Option<NowInSeconds> {
        let now = self.now_in_seconds();
        let metadata = self.current_metadata();
        let is_alone = metadata
            .present_nodes()
            .all(|node| node.host_id == self.me());
        let is_confirmed = !self.peer_times().is_empty() && !self.is_clock_ahead();
        (is_alone || is_confirmed).then_some(now)
    }

    /// A peer's wall clock showed this just now; `None`: the peer is gone.
    pub(crate) fn observe_peer_clock(&self, host: HostId, wall_micros: Option<i64>) {
        // Whoever never joined is nobody to follow, and nobody to remember.
        if !self.current_metadata().nodes.contains_key(&host) {
            return;
        }
        let mut peers = self.inner().peer_clocks.ahead();
        let mut offsets = lock(&self.inner().peer_clocks.offsets);
        if let Some(theirs) = wall_micros {
            offsets.insert(host, theirs.saturating_sub_unsigned(self.now().0));
            let ahead = theirs.saturating_sub(self.world().unix_micros());
            peers.insert(host, ahead);
        } else {
            peers.remove(&host);
            // An isolated node keeps one reference, so that it still notices a jump of its own clock.
            if offsets.len() > 1 {
                offsets.remove(&host);
            }
        }
        let trusted = CLOCK_SKEW_TRUSTED.as_micros() as i64;
        let fastest = peers.values().filter(|ahead| **ahead <= trusted).max();
        self.inner().clock.follow(fastest.copied().unwrap_or(0));
    }

    /// A version 1 UUID that no other call gives: its time is the node's own clock, which never
    /// repeats, its node bits are the host id's.
    pub(crate) fn time_uuid(&self) -> Uuid {
        let micros = self.next_timestamp().micros();
        let ticks_since_1970 = u64::try_from(micros).unwrap_or(0).saturating_mul(10);
        let timestamp = uuid::Timestamp::from_unix_time(
            ticks_since_1970 / 10_000_000,
            u32::try_from(ticks_since_1970 % 10_000_000 * 100).unwrap_or(0),
            0,
            14,
        );
        let host = self.me().0.into_bytes();
        let node = host.last_chunk::<6>().copied().unwrap_or_default();
        Uuid::new_v1(timestamp, &node)
    }
}
