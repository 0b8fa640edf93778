//! Compares a gossip digest with the local state to find which side lacks data.
//!
//! These are stateless helpers of the gossip state machine. A digest states the highest version known in one
//! generation of a node. The response is to request the rest, to send the rest, or to do nothing.

use crate::message::{Delta, GossipDigest};
use crate::state::{EndpointState, Generation, HeartbeatVersion};
use quorate_types::HostId;
use std::cmp::Ordering;

/// The response to a digest.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Exchange {
    /// The peer has newer state: request it.
    Want(GossipDigest),
    /// The peer has older state: send this delta.
    Send(Delta),
    /// Both know the same.
    Nothing,
}

/// Returns the digest of `state`.
pub(crate) fn digest_of(host: HostId, state: &EndpointState) -> GossipDigest {
    GossipDigest {
        host,
        generation: state.generation,
        version_max: state.version_max(),
    }
}

/// Compares a peer's digest of a host (`theirs`) with the local state of that host.
pub(crate) fn compare(known: Option<&EndpointState>, theirs: GossipDigest) -> Exchange {
    let host = theirs.host;
    let everything = GossipDigest {
        host,
        generation: Generation::NONE,
        version_max: HeartbeatVersion::NONE,
    };
    let Some(known) = known else {
        return Exchange::Want(everything);
    };
    match theirs.generation.cmp(&known.generation) {
        Ordering::Greater => Exchange::Want(everything),
        Ordering::Less => Exchange::Send(delta_after(host, known, HeartbeatVersion::NONE)),
        Ordering::Equal => match theirs.version_max.cmp(&known.version_max()) {
            Ordering::Greater => Exchange::Want(digest_of(host, known)),
            Ordering::Less => Exchange::Send(delta_after(host, known, theirs.version_max)),
            Ordering::Equal => Exchange::Nothing,
        },
    }
}

/// Returns the delta that a peer requested, or `None` if this node has nothing newer.
pub(crate) fn wanted(known: &EndpointState, wanted: GossipDigest) -> Option<Delta> {
    match compare(Some(known), wanted) {
        Exchange::Send(delta) => Some(delta),
        Exchange::Want(_) | Exchange::Nothing => None,
    }
}

/// Returns the part of `state` with versions after `newer_than`.
pub(crate) fn delta_after(
    host: HostId,
    state: &EndpointState,
    newer_than: HeartbeatVersion,
) -> Delta {
    let newer = state
        .states
        .iter()
        .filter(|(_, versioned)| versioned.version > newer_than);
    Delta {
        host,
        newer_than,
        state: EndpointState {
            generation: state.generation,
            heartbeat: state.heartbeat,
            states: newer
                .map(|(name, versioned)| (*name, versioned.clone()))
                .collect(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{ApplicationState, VersionedValue};
    use uuid::Uuid;

    const HOST: HostId = HostId(Uuid::from_u128(1));

    /// Returns a state with generation 5, heartbeat 9, a rack at version 3 and a load at version 7.
    fn known() -> EndpointState {
        let versioned = |value: &str, version| VersionedValue {
            value: value.to_owned(),
            version: HeartbeatVersion(version),
        };
        let mut state = EndpointState::new(Generation(5));
        state.heartbeat = HeartbeatVersion(9);
        state
            .states
            .insert(ApplicationState::Rack, versioned("r1", 3));
        state
            .states
            .insert(ApplicationState::Load, versioned("12", 7));
        state
    }

    fn digest(generation: u64, version: u64) -> GossipDigest {
        GossipDigest {
            host: HOST,
            generation: Generation(generation),
            version_max: HeartbeatVersion(version),
        }
    }

    fn play(generation: u64, version: u64) -> String {
        match compare(Some(&known()), digest(generation, version)) {
            Exchange::Want(want) => format!("want {}>{}", want.generation, want.version_max),
            Exchange::Send(delta) => {
                let names = delta.state.states.keys().map(|name| format!("{name:?}"));
                let names: Vec<String> = names.collect();
                format!("send >{} {}", delta.newer_than, names.join(","))
            }
            Exchange::Nothing => "nothing".to_owned(),
        }
    }

    #[test]
    fn newer_generation_is_requested_in_full() {
        assert_eq!(play(6, 1), "want 0>0");
    }

    #[test]
    fn digest_of_older_generation_gets_full_state() {
        assert_eq!(play(4, 999), "send >0 Rack,Load");
    }

    #[test]
    fn same_generation_exchanges_only_newer_versions() {
        assert_eq!(play(5, 10), "want 5>9");
        assert_eq!(play(5, 9), "nothing");
        assert_eq!(play(5, 8), "send >8 ");
        assert_eq!(play(5, 6), "send >6 Load");
        assert_eq!(play(5, 2), "send >2 Rack,Load");
    }

    #[test]
    fn unknown_host_is_requested_in_full() {
        assert_eq!(
            compare(None, digest(5, 9)),
            Exchange::Want(digest(0, 0)),
            "from the beginning"
        );
    }

    #[test]
    fn request_for_unknown_versions_gets_no_delta() {
        assert_eq!(wanted(&known(), digest(5, 9)), None);
        assert_eq!(wanted(&known(), digest(6, 0)), None);
        assert!(wanted(&known(), digest(0, 0)).is_some());
    }
}
