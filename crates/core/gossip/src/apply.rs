//! Applies a delta to the known state of one host: newer values replace older ones, and a delta that would leave a
//! version gap is ignored.
//!
//! These are helpers of the gossip state machine, which decides whether a peer is up or down.
//!
//! # Invariants
//!
//! * **GA1** A generation never decreases, and neither does any version within one generation.
//! * **GA2** No gaps: within a host's generation, everything up to the highest known version is known. A delta that
//!   starts after that version is therefore ignored, and the next exchange supplies the rest. (This happens when a
//!   node restarts and receives the reply to a request of its previous run.)

use crate::message::Delta;
use crate::state::{ApplicationState, EndpointState, HeartbeatVersion, VersionedValue};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// The result of merging a delta.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum MergeOutcome {
    /// Nothing new, or nothing that can be used (GA1, GA2).
    Nothing,
    /// Newer state of the same generation.
    Updated {
        /// Whether the heartbeat advanced.
        heartbeat: bool,
        /// The application states whose values changed.
        changed: Vec<ApplicationState>,
    },
    /// A later generation, which replaces the known state.
    NewGeneration {
        /// All application states of the new generation.
        changed: Vec<ApplicationState>,
    },
}

/// Returns the state in the first delta of a generation, or `None` if the delta does not start at the beginning
/// (GA2).
pub(crate) fn first(delta: Delta) -> Option<EndpointState> {
    (delta.newer_than == HeartbeatVersion::NONE).then(|| normalize(delta.state))
}

/// Merges a delta into the state of a known host.
pub(crate) fn merge(known: &mut EndpointState, delta: Delta) -> MergeOutcome {
    match delta.state.generation.cmp(&known.generation) {
        Ordering::Less => MergeOutcome::Nothing, // GA1
        Ordering::Equal if delta.newer_than > known.version_max() => MergeOutcome::Nothing, // GA2
        Ordering::Equal => merge_same_generation(known, normalize(delta.state)),
        Ordering::Greater => match first(delta) {
            None => MergeOutcome::Nothing,
            Some(state) => {
                *known = state;
                MergeOutcome::NewGeneration {
                    changed: known.states.keys().copied().collect(),
                }
            }
        },
    }
}

/// Returns whether `copy` differs from `original`, of the same generation, in a value that no later delta will
/// replace. By GA2, that cannot happen if all deltas came from one run.
pub(crate) fn has_diverged(copy: &EndpointState, original: &EndpointState) -> bool {
    let copied_until = copy.version_max();
    let is_unknown = |name| !original.states.contains_key(name);
    copy.states.keys().any(is_unknown)
        || original.states.iter().any(|(name, versioned)| {
            versioned.version <= copied_until && copy.states.get(name) != Some(versioned)
        })
}

fn merge_same_generation(known: &mut EndpointState, update: EndpointState) -> MergeOutcome {
    let version_before = known.version_max();
    let heartbeat = update.heartbeat > known.heartbeat;
    known.heartbeat = known.heartbeat.max(update.heartbeat);
    let mut changed = Vec::new();
    for (name, versioned) in update.states {
        let before = known.states.get(&name);
        if before.is_some_and(|before| before.version >= versioned.version) {
            continue;
        }
        if before.is_none_or(|before| before.value != versioned.value) {
            changed.push(name);
        }
        known.states.insert(name, versioned);
    }
    assert!(known.version_max() >= version_before, "GA1");
    if heartbeat || !changed.is_empty() {
        MergeOutcome::Updated { heartbeat, changed }
    } else {
        MergeOutcome::Nothing
    }
}

/// Normalizes each key to the variant that this build has for its code. Otherwise a known state sent as
/// [`ApplicationState::Other`] would be stored twice.
fn normalize(state: EndpointState) -> EndpointState {
    let mut states: BTreeMap<ApplicationState, VersionedValue> = BTreeMap::new();
    for (name, versioned) in state.states {
        let name = ApplicationState::from_code(name.code());
        if states
            .get(&name)
            .is_none_or(|other| other.version < versioned.version)
        {
            states.insert(name, versioned);
        }
    }
    EndpointState { states, ..state }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exchange::delta_after;
    use crate::state::Generation;
    use proptest::prelude::*;
    use quorate_types::HostId;
    use uuid::Uuid;

    const HOST: HostId = HostId(Uuid::from_u128(1));

    /// Parses a state such as `g5 h9 Rack=r1@3 Load=12@7`.
    fn state(text: &str) -> EndpointState {
        let mut state = EndpointState::new(Generation::NONE);
        for word in text.split_whitespace() {
            if let Some(generation) = word.strip_prefix('g') {
                state.generation = Generation(generation.parse().unwrap());
            } else if let Some(version) = word.strip_prefix('h') {
                state.heartbeat = HeartbeatVersion(version.parse().unwrap());
            } else {
                let (name, versioned) = word.split_once('=').unwrap();
                let (value, version) = versioned.split_once('@').unwrap();
                let name = match name {
                    "Rack" => ApplicationState::Rack,
                    "Load" => ApplicationState::Load,
                    number => ApplicationState::Other(number.parse().unwrap()),
                };
                let value = VersionedValue {
                    value: value.to_owned(),
                    version: HeartbeatVersion(version.parse().unwrap()),
                };
                state.states.insert(name, value);
            }
        }
        state
    }

    fn delta(newer_than: u64, text: &str) -> Delta {
        Delta {
            host: HOST,
            newer_than: HeartbeatVersion(newer_than),
            state: state(text),
        }
    }

    /// Merges `update` into `g5 h9 Rack=r1@3 Load=12@7`.
    fn play(newer_than: u64, update: &str) -> (MergeOutcome, EndpointState) {
        let mut known = state("g5 h9 Rack=r1@3 Load=12@7");
        let outcome = merge(&mut known, delta(newer_than, update));
        (outcome, known)
    }

    #[test]
    fn newer_values_replace_older_ones() {
        let (outcome, known) = play(9, "g5 h11 Load=13@10");
        let changed = vec![ApplicationState::Load];
        assert_eq!(
            outcome,
            MergeOutcome::Updated {
                heartbeat: true,
                changed
            }
        );
        assert_eq!(known, state("g5 h11 Rack=r1@3 Load=13@10"));
    }

    #[test]
    fn stale_delta_changes_nothing() {
        for late in ["g5 h8 Load=11@6", "g4 h99 Load=0@98", "g5 h9 Load=12@7"] {
            assert_eq!(
                play(0, late),
                (MergeOutcome::Nothing, state("g5 h9 Rack=r1@3 Load=12@7"))
            );
        }
    }

    #[test]
    fn repeated_value_is_not_reported_as_changed() {
        let (outcome, known) = play(9, "g5 h11 Load=12@10");
        let changed = vec![];
        assert_eq!(
            outcome,
            MergeOutcome::Updated {
                heartbeat: true,
                changed
            }
        );
        assert_eq!(known, state("g5 h11 Rack=r1@3 Load=12@10"));
    }

    #[test]
    fn new_generation_replaces_all_state() {
        let (outcome, known) = play(0, "g6 h1 Rack=r2@1");
        let changed = vec![ApplicationState::Rack];
        assert_eq!(outcome, MergeOutcome::NewGeneration { changed });
        assert_eq!(known, state("g6 h1 Rack=r2@1"));
    }

    #[test]
    fn delta_leaving_version_gap_is_ignored() {
        assert_eq!(play(10, "g5 h12").0, MergeOutcome::Nothing);
        assert_eq!(play(1, "g6 h12").0, MergeOutcome::Nothing);
        assert_eq!(first(delta(1, "g6 h12")), None);
        assert!(first(delta(0, "g6 h12")).is_some());
    }

    #[test]
    fn known_state_sent_by_code_is_normalized() {
        let number = ApplicationState::Load.code();
        let (_, known) = play(9, &format!("g5 h11 {number}=13@10"));
        assert_eq!(known, state("g5 h11 Rack=r1@3 Load=13@10"));
    }

    #[test]
    fn unknown_application_state_is_forwarded() {
        let (_, known) = play(9, "g5 h11 999=x@10");
        let onward = delta_after(HOST, &known, HeartbeatVersion(9));
        assert_eq!(onward.state, state("g5 h11 999=x@10"), "GS2");
    }

    /// Generates a history of one node over two generations. Each step is a heartbeat or a state change.
    fn history() -> impl Strategy<Value = Vec<EndpointState>> {
        let incarnation = prop::collection::vec(prop::option::of((0u16..4, 0u8..3)), 1..12);
        (incarnation.clone(), incarnation).prop_map(|incarnations| {
            let mut all = Vec::new();
            for (generation, steps) in [(1, incarnations.0), (2, incarnations.1)] {
                let mut state = EndpointState::new(Generation(generation));
                for (version, step) in (1..).zip(steps) {
                    let version = HeartbeatVersion(version);
                    match step {
                        None => state.heartbeat = version,
                        Some((name, value)) => {
                            let versioned = VersionedValue {
                                value: value.to_string(),
                                version,
                            };
                            state
                                .states
                                .insert(ApplicationState::from_code(name + 3), versioned);
                        }
                    }
                    all.push(state.clone());
                }
            }
            all
        })
    }

    proptest! {
        /// **GA2** as a property: for any deltas in any order, the known state is a complete snapshot from the history.
        #[test]
        fn known_state_is_always_a_snapshot_from_history(
            history in history(),
            deliveries in prop::collection::vec((any::<prop::sample::Index>(), 0u64..14), 0..30),
        ) {
            let mut known: Option<EndpointState> = None;
            for (moment, newer_than) in deliveries {
                let sent = delta_after(HOST, moment.get(&history), HeartbeatVersion(newer_than));
                match &mut known {
                    Some(known) => drop(merge(known, sent)),
                    None => known = first(sent),
                }
                if let Some(known) = &known {
                    prop_assert!(history.contains(known), "{known:?}");
                }
            }
        }
    }
}
