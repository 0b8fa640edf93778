//! The state that a node gossips about itself: a generation, a heartbeat and a few application states.
//!
//! These are plain values; liveness and message routing are decided elsewhere.
//!
//! # Invariants
//!
//! * **GS1** The heartbeat and the application states share one counter: within a generation, a higher version is
//!   always the later update.
//! * **GS2** An application state whose code this build does not know is stored and forwarded.

use quorate_types::{Endpoint, Epoch};
use std::collections::BTreeMap;
use std::fmt;

/// Seconds since 1970 on the wall clock. Used only to create and validate generations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WallSeconds(pub u64);

/// Identifies one run of a node: its start time in seconds since 1970, increasing with every start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(pub u64);

impl Generation {
    /// Lower than every node's generation. In a digest, it means that the node is unknown.
    pub const NONE: Self = Self(0);

    /// The most that a plausible generation may be ahead of the clock: one year.
    pub const AHEAD_MAX_SECONDS: u64 = 365 * 86_400;

    /// How far apart the clocks of two nodes may be for [`Self::at_start`] to be right.
    const CLOCKS_APART_MAX_SECONDS: u64 = 3_600;

    /// Returns the generation for a start at `wall`, given the `previous` one stored on disk. The result exceeds
    /// `previous` even if the clock went back. A `previous` that no peer can have found plausible is disregarded,
    /// because the peers would otherwise ignore this node until that time.
    #[must_use]
    pub fn at_start(wall: WallSeconds, previous: Option<Self>) -> Self {
        let peers_clock = WallSeconds(wall.0.saturating_add(Self::CLOCKS_APART_MAX_SECONDS));
        let taken = previous.filter(|previous| previous.is_plausible(peers_clock));
        let least = taken.map_or(1, |Self(seconds)| seconds.saturating_add(1));
        Self(wall.0.max(least))
    }

    /// Returns whether the generation is at most a year ahead of `wall`.
    #[must_use]
    pub fn is_plausible(self, wall: WallSeconds) -> bool {
        self.0 <= wall.0.saturating_add(Self::AHEAD_MAX_SECONDS)
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A node's version counter. Each heartbeat and each state change takes the next number (GS1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct HeartbeatVersion(pub u64);

impl HeartbeatVersion {
    /// Lower than every version. In a digest or request, it means that nothing is known.
    pub const NONE: Self = Self(0);

    /// Higher versions are treated as corrupt: a thousand changes per second need 8,900 years to get here. Without
    /// the bound, one flipped bit would make the cluster ignore a node's updates until it restarts.
    pub const PLAUSIBLE_MAX: Self = Self(1 << 48);

    /// The number that follows.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for HeartbeatVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The key of a value that a node gossips about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ApplicationState {
    /// Where other nodes reach it: `host:port`.
    InternodeAddress,
    /// Where drivers of the CQL protocol reach it: `host:port`.
    ClientAddress,
    /// Where gRPC clients reach it: `host:port`.
    GrpcAddress,
    /// Its datacenter's name.
    Datacenter,
    /// Its rack's name.
    Rack,
    /// Bytes of data it holds.
    Load,
    /// The last epoch of the metadata log it has applied.
    Epoch,
    /// The version of the program.
    Build,
    /// Whether it serves clients.
    Ready,
    /// The node is finishing its current requests and accepts no new ones.
    Draining,
    /// The node has shut down cleanly. It counts as down at once, until its next generation.
    Shutdown,
    /// The progress of streaming the ranges that the node gains; empty if it streams none.
    Copying,
    /// Free disk space in bytes.
    Free,
    /// The nodes that this node considers down or holds hints for: host IDs separated by spaces.
    Missed,
    /// The problems of its disk, data or clock: names separated by spaces.
    Conditions,
    /// Whether it syncs its commit log before it acknowledges a write.
    SyncsLog,
    /// The peers that are down or silent for this node: host IDs separated by spaces.
    Unreached,
    /// A state of a newer build, forwarded without being interpreted (GS2). Created only by [`Self::from_code`].
    Other(u16),
}

impl ApplicationState {
    /// Returns the wire code.
    #[must_use]
    pub const fn code(self) -> u16 {
        match self {
            Self::InternodeAddress => 0,
            Self::ClientAddress => 1,
            Self::GrpcAddress => 2,
            Self::Datacenter => 3,
            Self::Rack => 4,
            Self::Load => 5,
            Self::Epoch => 6,
            Self::Build => 7,
            Self::Ready => 9,
            Self::Draining => 10,
            Self::Shutdown => 11,
            Self::Copying => 12,
            Self::Free => 13,
            Self::Missed => 14,
            Self::Conditions => 15,
            Self::SyncsLog => 16,
            Self::Unreached => 17,
            Self::Other(code) => code,
        }
    }

    /// Returns the state with this wire code, or [`Self::Other`] if this build does not know the code.
    #[must_use]
    pub const fn from_code(code: u16) -> Self {
        match code {
            0 => Self::InternodeAddress,
            1 => Self::ClientAddress,
            2 => Self::GrpcAddress,
            3 => Self::Datacenter,
            4 => Self::Rack,
            5 => Self::Load,
            6 => Self::Epoch,
            7 => Self::Build,
            9 => Self::Ready,
            10 => Self::Draining,
            11 => Self::Shutdown,
            12 => Self::Copying,
            13 => Self::Free,
            14 => Self::Missed,
            15 => Self::Conditions,
            16 => Self::SyncsLog,
            17 => Self::Unreached,
            other => Self::Other(other),
        }
    }
}

/// The value of an application state, with the version at which it was set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionedValue {
    /// The text.
    pub value: String,
    /// A higher version is a later update.
    pub version: HeartbeatVersion,
}

/// The gossiped state of one node. Gossip carries liveness and load, never ownership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointState {
    /// The run of the node that this state belongs to.
    pub generation: Generation,
    /// Advances once per interval while the node runs.
    pub heartbeat: HeartbeatVersion,
    /// The node's application states.
    pub states: BTreeMap<ApplicationState, VersionedValue>,
}

impl EndpointState {
    /// Creates an empty state for `generation`.
    #[must_use]
    pub const fn new(generation: Generation) -> Self {
        Self {
            generation,
            heartbeat: HeartbeatVersion::NONE,
            states: BTreeMap::new(),
        }
    }

    /// Returns the highest version. A node that has this version also has all earlier updates.
    #[must_use]
    pub fn version_max(&self) -> HeartbeatVersion {
        let versions = self.states.values().map(|versioned| versioned.version);
        versions.fold(self.heartbeat, HeartbeatVersion::max)
    }

    /// Returns the value of `state`, if it is set.
    #[must_use]
    pub fn value(&self, state: ApplicationState) -> Option<&str> {
        self.states
            .get(&state)
            .map(|versioned| versioned.value.as_str())
    }

    /// Returns the internode address, if it is set and valid.
    #[must_use]
    pub fn internode_address(&self) -> Option<Endpoint> {
        self.value(ApplicationState::InternodeAddress)?.parse().ok()
    }

    /// Returns the address for drivers, if it is set and valid.
    #[must_use]
    pub fn client_address(&self) -> Option<Endpoint> {
        self.value(ApplicationState::ClientAddress)?.parse().ok()
    }

    /// Returns the last applied epoch, if it is set and valid.
    #[must_use]
    pub fn epoch(&self) -> Option<Epoch> {
        let text = self.value(ApplicationState::Epoch)?;
        text.parse().ok().map(Epoch)
    }

    /// Returns whether the node is draining. A draining node still responds, so it is not down.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.value(ApplicationState::Draining) == Some("true")
    }

    /// Returns whether the node has shut down cleanly.
    #[must_use]
    pub fn is_shut_down(&self) -> bool {
        self.value(ApplicationState::Shutdown) == Some("true")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_generation_grows_even_when_the_clock_went_back() {
        let wall = WallSeconds(1_000);
        assert_eq!(Generation::at_start(wall, None), Generation(1_000));
        assert_eq!(
            Generation::at_start(wall, Some(Generation(900))),
            Generation(1_000)
        );
        assert_eq!(
            Generation::at_start(wall, Some(Generation(1_000))),
            Generation(1_001)
        );
        assert_eq!(
            Generation::at_start(wall, Some(Generation(5_000))),
            Generation(5_001)
        );
        assert!(Generation::at_start(WallSeconds(0), None) > Generation::NONE);
    }

    #[test]
    fn implausible_previous_generation_is_disregarded() {
        let wall = WallSeconds(1_000_000);
        let year = Generation::AHEAD_MAX_SECONDS;
        let wrong = Generation::at_start(WallSeconds(wall.0 + 2 * year), None);
        assert!(!wrong.is_plausible(wall), "peers ignore that generation");
        let after = Generation::at_start(wall, Some(wrong));
        assert!(after.is_plausible(wall));
        let ahead = Generation::at_start(WallSeconds(wall.0 + year), None);
        assert!(
            Generation::at_start(wall, Some(ahead)) > ahead,
            "peers know that generation"
        );
    }

    #[test]
    fn a_generation_more_than_a_year_ahead_is_not_plausible() {
        let wall = WallSeconds(1_000);
        assert!(Generation(1_000 + 365 * 86_400).is_plausible(wall));
        assert!(!Generation(1_001 + 365 * 86_400).is_plausible(wall));
    }

    proptest! {
        #[test]
        fn application_state_code_round_trips(code: u16) {
            prop_assert_eq!(ApplicationState::from_code(code).code(), code);
        }
    }

    #[test]
    fn invalid_address_is_treated_as_absent() {
        let mut state = EndpointState::new(Generation(1));
        for (text, legible) in [("", false), ("a", false), ("a:7000", true)] {
            let value = VersionedValue {
                value: text.to_owned(),
                version: HeartbeatVersion(1),
            };
            state
                .states
                .insert(ApplicationState::InternodeAddress, value);
            assert_eq!(state.internode_address().is_some(), legible, "{text}");
        }
    }
}
