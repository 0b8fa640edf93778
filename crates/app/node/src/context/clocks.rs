//! Clocks: the cluster time, write timestamps, and the time used for expiry.
//!
//! Use [`Clock::unix_micros`] for every time that is stored or sent. [`World::unix_micros`] is the machine's wall
//! clock, which may be wrong, and serves only to measure that clock.

use super::cluster::ClusterView;
use crate::World;
use quorate_coordinator::{ClockFault, ClockTrust, ClockVote, ClusterTime, HybridClock};
use quorate_gossip::{ApplicationState, EndpointState, Generation, WallSeconds};
use quorate_types::sync::lock;
use quorate_types::{HostId, Monotonic, NowInSeconds, RequestError, WriteTimestamp};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use uuid::Uuid;

/// A peer's timestamp is observed only if it is at most this far ahead, so that one broken clock cannot move the
/// whole cluster into the future.
pub(crate) const CLOCK_SKEW_TRUSTED: Duration = Duration::from_millis(500);
/// The lead of the hybrid clock at which it is rewound, in microseconds. Beyond it, LWT leaders would reject its ids.
const LEAD_MAX: i64 = 10_000_000;
/// The same for a node whose clock is known to be wrong. Following the fastest peer explains no larger lead.
const OUTVOTED_LEAD_MAX: i64 = 3_000_000;
/// The change of the cluster time, in microseconds, above which it counts as a step.
const STEP_MIN: u64 = 1_000_000;
/// The value of `Clock::offset` while the wall clock is read directly.
const WALL_CLOCK: i64 = i64::MIN;
/// The names under which a node gossips its trust among its conditions. Release 0.4.0 relays and ignores them.
const TRUST_NAMES: [(ClockTrust, &str); 3] = [
    (ClockTrust::Sole, "time_sole"),
    (ClockTrust::Corrected, "time_corrected"),
    (ClockTrust::Confirmed, "time_confirmed"),
];

/// The cluster time, which results from the clocks of all nodes, and the write timestamps that follow it.
pub(crate) struct Clock<W: World> {
    world: W,
    cluster: Arc<ClusterView>,
    hybrid: HybridClock,
    time: Mutex<ClusterTime>,
    /// Copies [`ClusterTime::offset`] for the request paths.
    offset: AtomicI64,
    /// Copies [`ClusterTime::is_disputed`] for the request paths.
    is_disputed: AtomicBool,
    started: Monotonic,
}

/// Returns the wall clock minus the monotonic clock. A thread that is preempted between the two readings gets too
/// small a result, so the largest of three counts.
fn wall_offset<W: World>(world: &W) -> i64 {
    let read = || {
        world
            .unix_micros()
            .saturating_sub_unsigned(world.monotonic().0)
    };
    read().max(read()).max(read())
}

/// Returns the trust that a node has gossiped.
fn trust_in(state: &EndpointState) -> ClockTrust {
    let names = state
        .value(ApplicationState::Conditions)
        .unwrap_or_default();
    TRUST_NAMES
        .into_iter()
        .find(|(_, name)| names.split(' ').any(|other| other == *name))
        .map_or(ClockTrust::Unconfirmed, |(trust, _)| trust)
}

impl<W: World> Clock<W> {
    pub(super) fn new(world: &W, cluster: &Arc<ClusterView>) -> Self {
        Self {
            world: world.clone(),
            cluster: cluster.clone(),
            hybrid: HybridClock::new(),
            time: Mutex::new(ClusterTime::new(wall_offset(world))),
            offset: AtomicI64::new(WALL_CLOCK),
            is_disputed: AtomicBool::new(false),
            started: world.monotonic(),
        }
    }

    fn time(&self) -> MutexGuard<'_, ClusterTime> {
        lock(&self.time)
    }

    /// Returns the largest difference between a peer's time and this node's wall clock.
    pub(crate) fn largest_skew(&self) -> Duration {
        self.time().largest_skew()
    }

    /// Returns the cluster time in microseconds since 1970.
    pub(crate) fn unix_micros(&self) -> i64 {
        match self.offset.load(Ordering::Relaxed) {
            WALL_CLOCK => self.world.unix_micros(),
            offset => offset.saturating_add_unsigned(self.world.monotonic().0),
        }
    }

    /// Converts a monotonic time to the cluster time, which may have been corrected since `at`.
    pub(crate) fn unix_micros_at(&self, at: Monotonic) -> i64 {
        let ago = self.world.monotonic().0.saturating_sub(at.0);
        self.unix_micros().saturating_sub_unsigned(ago)
    }

    /// Returns the cluster time at which this run began.
    pub(crate) fn started_micros(&self) -> i64 {
        self.unix_micros_at(self.started)
    }

    /// Returns the machine's uncorrected wall clock in milliseconds since 1970.
    pub(crate) fn wall_millis(&self) -> u64 {
        u64::try_from(self.world.unix_micros() / 1_000).unwrap_or(0)
    }

    pub(crate) fn unix_millis(&self) -> u64 {
        u64::try_from(self.unix_micros() / 1_000).unwrap_or(0)
    }

    /// Returns the time at which a request that starts now evaluates TTLs.
    pub(crate) fn now_in_seconds(&self) -> NowInSeconds {
        NowInSeconds(u32::try_from(self.unix_millis() / 1_000).unwrap_or(u32::MAX))
    }

    /// Returns the latest timestamp that this node has issued or observed.
    pub(super) fn latest(&self) -> WriteTimestamp {
        self.hybrid.latest()
    }

    /// Like [`Self::next_timestamp`], for a caller that has already read the cluster time.
    pub(crate) fn next_timestamp_at(&self, unix_micros: i64) -> WriteTimestamp {
        self.hybrid.next(unix_micros)
    }

    /// Returns a unique write timestamp that is later than every timestamp this node has observed.
    pub(crate) fn next_timestamp(&self) -> WriteTimestamp {
        self.hybrid.next(self.unix_micros())
    }

    /// Returns the creation time for a write in milliseconds since 1970, by the hybrid clock.
    pub(crate) fn write_millis(&self) -> u64 {
        let shown = self.hybrid.read(self.unix_micros());
        u64::try_from(shown.micros() / 1_000).unwrap_or(0)
    }

    /// Advances the clock past `timestamp`, unless that is too far in the future.
    pub(crate) fn observe_timestamp(&self, timestamp: WriteTimestamp) {
        let clock = &self.hybrid;
        if timestamp > clock.latest() {
            let trusted = CLOCK_SKEW_TRUSTED.as_micros() as i64;
            clock.observe(timestamp, self.unix_micros(), trusted);
        }
    }

    /// Returns the fault of this node's wall clock.
    pub(crate) fn fault(&self) -> Option<ClockFault> {
        self.time().fault()
    }

    /// Returns whether this node's wall clock is known to show the cluster time.
    pub(crate) fn is_confirmed(&self) -> bool {
        matches!(
            self.time().vote().trust,
            ClockTrust::Sole | ClockTrust::Confirmed
        )
    }

    /// Returns the time to gossip, in microseconds since 1970.
    pub(crate) fn gossiped_micros(&self) -> i64 {
        self.time()
            .vote()
            .offset
            .saturating_add_unsigned(self.world.monotonic().0)
    }

    /// Returns the name under which the trust in [`Self::gossiped_micros`] is gossiped.
    pub(crate) fn trust_name(&self) -> Option<&'static str> {
        let own = self.time().vote().trust;
        TRUST_NAMES
            .into_iter()
            .find_map(|(trust, name)| (trust == own).then_some(name))
    }

    /// Fails while the time is disputed. By the wrong time, a write would be lost or a lease granted twice.
    #[inline]
    pub(crate) fn check_time_is_known(&self) -> Result<(), RequestError> {
        if self.is_disputed() {
            let message = "the clocks of the live nodes differ by more than 30 seconds, and neither time has a majority; correct the wrong clock or start another node";
            return Err(RequestError::Overloaded(message.to_owned()));
        }
        Ok(())
    }

    /// Returns the time by which background work expires data, in microseconds since 1970: the cluster time, or the
    /// earlier one of a dispute.
    pub(crate) fn expiry_micros(&self) -> i64 {
        if !self.is_disputed() {
            return self.unix_micros();
        }
        self.time()
            .expiry_offset()
            .saturating_add_unsigned(self.world.monotonic().0)
    }

    /// Returns [`Self::expiry_micros`] in milliseconds.
    pub(crate) fn expiry_millis(&self) -> u64 {
        u64::try_from(self.expiry_micros() / 1_000).unwrap_or(0)
    }

    /// Returns [`Self::expiry_micros`] in seconds.
    pub(crate) fn expiry_time(&self) -> NowInSeconds {
        NowInSeconds(u32::try_from(self.expiry_millis() / 1_000).unwrap_or(u32::MAX))
    }

    fn has_no_peers(&self) -> bool {
        self.cluster
            .peek()
            .present_nodes()
            .all(|node| node.host_id == self.cluster.me())
    }

    /// Returns the time for tombstone GC, or `None` if the clock is wrong or no peer has confirmed it yet.
    pub(crate) fn purge_time(&self) -> Option<NowInSeconds> {
        let is_allowed = self.has_no_peers() || self.time().allows_purging();
        is_allowed.then(|| self.now_in_seconds())
    }

    /// Returns [`Self::expiry_time`], or `None` if there are peers but none has reported its clock yet.
    pub(crate) fn cluster_time(&self) -> Option<NowInSeconds> {
        let is_known = self.has_no_peers() || self.time().has_readings();
        is_known.then(|| self.expiry_time())
    }

    /// Returns whether the wall clock is close to an undisputed cluster time, or `None` like [`Self::cluster_time`].
    pub(crate) fn is_within(&self, tolerance_secs: u32) -> Option<bool> {
        let error = (self.wall_millis() / 1_000).abs_diff(self.cluster_time()?.0.into());
        Some(error <= tolerance_secs.into() && self.check_time_is_known().is_ok())
    }

    /// Records the time that a peer has gossiped just now, together with its state.
    pub(crate) fn observe_peer_clock(&self, host: HostId, micros: i64) {
        // Gossip discards the state of a node that starts this far ahead, so its trust would be that of an earlier run.
        let is_plausible = Generation(micros.unsigned_abs() / 1_000_000)
            .is_plausible(WallSeconds(self.unix_millis() / 1_000));
        let trust = match self.cluster.gossip().endpoint(host) {
            Some(state) if is_plausible => trust_in(state),
            _ => ClockTrust::Unconfirmed,
        };
        let now = self.world.monotonic();
        let offset = micros.saturating_sub_unsigned(now.0);
        self.time().observe(host, ClockVote { offset, trust }, now);
    }

    /// Like [`Self::observe_peer_clock`], for a message without the peer's state. Returns whether its time counts.
    pub(crate) fn observe_first_peer_clock(&self, host: HostId, micros: i64) -> bool {
        let now = self.world.monotonic();
        self.time()
            .observe_first(host, micros.saturating_sub_unsigned(now.0), now)
    }

    /// Compares the wall clock with those of the peers, and updates the cluster time. Returns whether that made a step.
    pub(crate) fn update_cluster_time(&self) -> bool {
        let metadata = self.cluster.current_metadata();
        let mut members: BTreeMap<HostId, bool> = {
            let gossip = self.cluster.gossip();
            metadata
                .present_nodes()
                .map(|node| (node.host_id, gossip.is_up(node.host_id)))
                .collect()
        };
        let is_alone = members.remove(&self.cluster.me()).is_some() && members.is_empty();
        let mut time = self.time();
        let previous = time.offset();
        let was_outvoted = time.is_outvoted();
        let wall = wall_offset(&self.world);
        if is_alone {
            time.update_alone(wall);
            self.offset.store(WALL_CLOCK, Ordering::Relaxed);
        } else {
            time.update(wall, &members, self.world.monotonic());
            self.offset.store(time.offset(), Ordering::Relaxed);
            let lead_max = if time.is_outvoted() {
                OUTVOTED_LEAD_MAX
            } else {
                LEAD_MAX
            };
            self.hybrid.rewind(self.unix_micros(), lead_max);
        }
        self.set_disputed(time.is_disputed());
        self.hybrid.follow(time.fastest_lead());
        if time.is_outvoted() && !was_outvoted {
            let ahead_ms = wall.saturating_sub(time.offset()) / 1_000;
            tracing::warn!(
                ahead_ms,
                "this machine's clock differs from the cluster's; using the time of the peers"
            );
        }
        time.offset().abs_diff(previous) > STEP_MIN
    }

    #[inline]
    fn is_disputed(&self) -> bool {
        self.is_disputed.load(Ordering::Acquire)
    }

    /// Must follow the change of the offset, or a request could see the end of a dispute and still use the wrong time.
    pub(crate) fn set_disputed(&self, is_disputed: bool) {
        self.is_disputed.store(is_disputed, Ordering::Release);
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
        let host = self.cluster.me().0.into_bytes();
        let node = host.last_chunk::<6>().copied().unwrap_or_default();
        Uuid::new_v1(timestamp, &node)
    }
}
