//! Tests of rounds with replicas that lack data.

use super::*;
use crate::testing::{Faults, host, with_nodes};
use bytes::Bytes;
use quorate_data::paxos_state::{Accepted, LwtOutcome, PaxosState};
use quorate_lwt::ReplicaPromise;
use quorate_types::Ballot;
use uuid::Uuid;

/// Otherwise no round would finish while the nearest replica cannot write.
#[test]
fn replica_that_fails_to_catch_up_is_contacted_last() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, 86_400).id;
        let key = Bytes::copy_from_slice(&1_i32.to_be_bytes());
        let instance = PaxosInstance {
            table,
            key,
            datacenter: None,
        };
        let outcome = |micros| {
            let unique = Uuid::nil();
            (RequestId { micros, unique }, LwtOutcome::Applied)
        };
        let last = Accepted {
            transactions: None,
            ballot: Ballot {
                micros: 10_000,
                proposer: host(1),
            },
            is_decided: true,
            evaluated: (0..5_000).map(outcome).collect(),
            reproposed: Vec::new(),
            entries: Vec::new(),
        };
        let promised = |number, accepted| ReplicaPromise {
            host: host(number),
            paxos_state: PaxosState {
                accepted,
                promised: Ballot::NONE,
            },
            last: Vec::new(),
            rows: Vec::new(),
            outcomes: Vec::new(),
            remembers_since: 0,
        };
        for laggard in [2, 3] {
            let mut rounds = Rounds::new(cluster.node(1).lwt().clone(), instance.clone());
            let promises = [promised(1, Some(last.clone())), promised(laggard, None)];
            let node = cluster.node(laggard);
            let engine = node.engine();
            let set_full = |writes_fail| {
                engine.set_faults(Faults {
                    writes_fail,
                    ..Faults::default()
                });
            };
            set_full(true);
            let reproposed = rounds
                .reproposal(
                    &cluster.node(1).context().current_metadata(),
                    None,
                    Some(&last),
                    &promises,
                )
                .await;
            let Err(RoundError::Behind(hosts)) = reproposed else {
                panic!("its disk is full: {reproposed:?}")
            };
            assert_eq!(hosts, [host(laggard)]);
            rounds.state.on_error(RoundError::Behind(hosts), 1);
            let asked = rounds.round_context().unwrap().others;
            assert_eq!(asked.last(), Some(&host(laggard)));
            set_full(false);
            let reproposed = rounds
                .reproposal(
                    &cluster.node(1).context().current_metadata(),
                    None,
                    Some(&last),
                    &promises,
                )
                .await;
            assert!(
                matches!(reproposed, Err(RoundError::Changed)),
                "{reproposed:?}"
            );
            assert_eq!(engine.count(table), 1, "the Paxos state");
        }
    });
}
