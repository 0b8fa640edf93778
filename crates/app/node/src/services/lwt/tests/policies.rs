//! Tests of LWTs on tables with a quorum policy, and of the guarantees in their receipts.

use super::{DAY, ask, receipt, replicas, result_of, shown};
use crate::testing::{TestCluster, with_datacenters, with_nodes};
use futures_util::future::join;
use quorate_coordinator::{Guarantee, Scope};
use quorate_request::Operation;
use quorate_types::ConsistencyLevel::{LocalSerial, One, Quorum, Serial};
use quorate_types::{ProtocolBug, RequestError};
use std::time::Duration;

const INSERT: &str = "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS";
const SELECT: &str = "SELECT v FROM ks.t WHERE k = 1";

fn create_table(cluster: &TestCluster, option: &str) {
    cluster.finalize();
    cluster.create_table(3, DAY);
    let during = cluster.changed(&format!("ALTER TABLE ks.t WITH consistency = {option}"));
    cluster.publish(&TestCluster::moved(during));
}

/// Returns the results of serial reads after quorum writes that only one replica has stored, a different one each time.
fn serial_reads_of_single_copies() -> Vec<String> {
    let read = |holder: u32| {
        with_nodes(3, async |cluster| {
            create_table(cluster, "{'read_quorum': 3}");
            let others = || (1..=3_u32).filter(move |number| *number != holder);
            others().for_each(|number| cluster.set_up(number, false));
            ask(
                cluster,
                holder,
                "INSERT INTO ks.t (k, v) VALUES (1, 7)",
                Quorum,
            )
            .await
            .unwrap();
            others().for_each(|number| cluster.set_up(number, true));
            shown(&ask(cluster, 1, SELECT, Serial).await.unwrap())
        })
    };
    (1..=3).map(read).collect()
}

#[test]
fn paxos_reads_a_replica_of_every_write_quorum() {
    assert_eq!(serial_reads_of_single_copies(), ["7"; 3]);
    if cfg!(debug_assertions) {
        ProtocolBug::inject(Some(ProtocolBug::MajoritiesForQuorums));
        assert_ne!(serial_reads_of_single_copies(), ["7"; 3]);
        ProtocolBug::inject(None);
    }
}

#[test]
fn commit_satisfies_the_minimum_level() {
    with_nodes(3, async |cluster| {
        create_table(cluster, "{'min_write_level': 'QUORUM', 'read_quorum': 1}");
        cluster.set_up(3, false);
        let error = ask(cluster, 1, INSERT, One).await.unwrap_err();
        assert!(
            matches!(
                error,
                RequestError::Unavailable {
                    required: 3,
                    alive: 2,
                    ..
                }
            ),
            "{error:?}"
        );
        cluster.set_up(3, true);
        let response = ask(cluster, 1, INSERT, One).await.unwrap();
        let receipt = receipt(&response);
        assert_eq!(
            (receipt.level, receipt.min_level, receipt.answered),
            (One, Some(Quorum), 3)
        );
        for guarantee in [
            Guarantee::Linearizable(Scope::Cluster),
            Guarantee::QuorumCommitted(Scope::Cluster),
        ] {
            assert!(receipt.guarantees.contains(&guarantee), "{receipt:?}");
        }
    });
}

#[test]
fn retry_is_not_acknowledged_while_the_write_quorum_lacks_the_write() {
    with_nodes(3, async |cluster| {
        create_table(cluster, "{'read_quorum': 1}");
        let id = cluster.node(1).context().clock.time_uuid();
        cluster.silence(replicas(cluster, 1)[2], true);
        for is_repeated in [false, true] {
            let operation = Operation {
                id,
                is_repeated,
                may_repeat_silently: false,
                is_first: true,
            };
            let done = cluster
                .execute_named(replicas(cluster, 1)[0], INSERT, Quorum, Some(operation))
                .await;
            assert!(
                matches!(
                    done,
                    Err(RequestError::ConditionalTimeout {
                        is_applied: true,
                        ..
                    })
                ),
                "{is_repeated}: {done:?}"
            );
        }
    });
}

#[test]
fn local_serial_claims_nothing_beyond_its_datacenter() {
    with_datacenters(3, 3, async |cluster| {
        cluster.create_table(6, DAY);
        assert_eq!(result_of(cluster, 1, INSERT).await, "true");
        for (level, scope) in [
            (Serial, Scope::Cluster),
            (LocalSerial, Scope::Datacenter("dc2".into())),
        ] {
            let response = ask(cluster, 4, SELECT, level).await.unwrap();
            let guarantees = &receipt(&response).guarantees;
            assert!(
                guarantees.iter().all(|one| one.scope() == Some(&scope)),
                "{guarantees}"
            );
            assert!(
                guarantees.contains(&Guarantee::Linearizable(scope)),
                "{guarantees}"
            );
        }
    });
}

#[test]
fn commit_in_flight_satisfies_a_new_minimum() {
    const LATENCY: Duration = Duration::from_millis(2);
    for step in 0..16_u32 {
        with_nodes(5, async |cluster| {
            cluster.finalize();
            cluster.create_table(5, DAY);
            cluster.set_latency(LATENCY);
            let during = cluster
                .changed("ALTER TABLE ks.t WITH consistency = {'min_write_level': 'QUORUM'}");
            let change = async {
                cluster
                    .sleep(LATENCY * step / 2 + Duration::from_micros(137))
                    .await;
                cluster.publish(&during);
            };
            let leader = replicas(cluster, 1)[0];
            let write = async {
                let response = ask(cluster, leader, INSERT, One).await;
                let response = response.unwrap_or_else(|error| panic!("step {step}: {error}"));
                let has_changed = cluster.node(leader).current_metadata().epoch == during.epoch;
                assert!(
                    !has_changed || receipt(&response).answered >= 3,
                    "step {step}: {response:?}"
                );
            };
            join(change, write).await;
        });
    }
}
