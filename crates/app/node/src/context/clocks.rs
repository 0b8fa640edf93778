//! Clocks: write timestamps, the offsets of the peers' wall clocks, and the time used for expiry.
//!
//! The timestamps of this node must not fall behind those of its peers.

use super::NodeContext;
use crate::World;
use quorate_coordinator::cluster_time_if_ahead;
use quorate_internode::MessageHeader;
use quorate_types::sync::lock;
use quorate_types::{HostId, Monotonic, NowInSeconds, WriteTimestamp};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use uuid::Uuid;

/// A peer's clock is followed only if it is at most this far ahead, so that one broken clock cannot move the
/// whole cluster into the future.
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

    /// Returns the largest difference between a peer's clock and this node's.
    pub(crate) fn farthest(&self) -> Duration {
        let ahead = self.ahead();
        let farthest = ahead.values().map(|ahead| ahead.unsigned_abs()).max();
        Duration::from_micros(farthest.unwrap_or(0))
    }
}

/// Converts a monotonic time to microseconds since 1970. It uses the current wall clock, which may have been
/// corrected since `at`.
pub(crate) fn wall_time_of<W: World>(world: &W, at: Monotonic) -> i64 {
    let ago = world.monotonic().since(at).as_micros();
    let ago = i64::try_from(ago).unwrap_or(i64::MAX);
    world.unix_micros().saturating_sub(ago)
}

impl<W: World> NodeContext<W> {
    /// Returns the header, with epoch and clock, that is sent with every message.
    pub(crate) fn message_header(&self) -> MessageHeader {
        MessageHeader {
            epoch: self.epoch(),
            clock: self.inner().clock.latest(),
        }
    }

    /// Returns a unique write timestamp that is later than every timestamp this node has observed.
    pub(crate) fn next_timestamp(&self) -> WriteTimestamp {
        self.inner().clock.next(self.world().unix_micros())
    }

    /// Returns the creation time for a write in milliseconds since 1970, by the hybrid clock.
    pub(crate) fn write_millis(&self) -> u64 {
        let shown = self.inner().clock.read(self.world().unix_micros());
        u64::try_from(shown.micros() / 1_000).unwrap_or(0)
    }

    /// Processes the header of a peer's message: fetches missing metadata and advances the clock.
    pub(crate) fn observe_header(&self, from: HostId, header: MessageHeader) {
        if header.epoch > self.epoch() {
            self.report_newer_epoch(from, header.epoch);
        }
        self.observe_timestamp(header.clock);
    }

    /// Advances the clock past `timestamp`, unless that is too far in the future.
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

    /// Returns the median of all wall clocks, or `None` if there are peers but none has reported its clock yet.
    pub(crate) fn cluster_time(&self) -> Option<NowInSeconds> {
        let mut times = self.peer_times();
        if times.is_empty() && self.current_metadata().present_nodes().count() > 1 {
            return None;
        }
        times.push(self.world().unix_micros());
        times.sort_unstable();
        let median = times.get((times.len() - 1) / 2)?;
        u32::try_from(median / 1_000_000).ok().map(NowInSeconds)
    }

    /// Returns whether at least half of the peers' wall clocks are close to this node's, or `None` like [`Self::cluster_time`].
    pub(crate) fn is_clock_within(&self, tolerance_secs: u32) -> Option<bool> {
        self.cluster_time()?;
        let (own, times) = (self.world().unix_micros(), self.peer_times());
        let close = times
            .iter()
            .filter(|time| time.abs_diff(own) / 1_000_000 <= tolerance_secs.into());
        Some(2 * close.count() >= times.len())
    }

    /// Records the time that a peer's wall clock showed just now. `None` means that the peer is down.
    pub(crate) fn observe_peer_clock(&self, host: HostId, wall_micros: Option<i64>) {
        // Ignore the clocks of nodes that never joined.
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

    /// Returns a unique version 1 UUID. Its time comes from the hybrid clock, which never repeats, and its
    /// node bits from the host id.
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
