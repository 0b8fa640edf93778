//! Tests of counters on three nodes: sums, lost leaders and unknown outcomes.

use super::*;
use crate::testing::{Faults, TestCluster, host, with_nodes};
use futures_util::FutureExt;
use quorate_cluster::Setting;
use quorate_data::key::ONLY_ROW_SUFFIX;
use quorate_data::{Cell, CellState, Row};
use quorate_engine::prelude::*;
use quorate_request::{Outcome, Response};
use quorate_types::Token;
use uuid::{NoContext, Timestamp, Uuid};

const ADD: &str = "UPDATE ks.n SET c = c + 1 WHERE k = 1";

fn create_counters(cluster: &TestCluster) {
    cluster.create_table(3, 864_000);
    cluster.publish(&cluster.changed("CREATE TABLE ks.n (k int PRIMARY KEY, c counter)"));
}

/// Returns the three replicas of the counter in a cluster of four nodes, and the other node.
fn replicas_and_other(cluster: &TestCluster) -> (Vec<u32>, u32) {
    let token = Token::of_key(&1_i32.to_be_bytes());
    let metadata = cluster.node(1).current_metadata();
    let set = metadata.replicas_in(cluster.table().id, token).unwrap();
    let (replicas, others): (Vec<u32>, Vec<u32>) =
        (1..=4).partition(|number| set.is_natural(host(*number)));
    (replicas, others[0])
}

/// Returns the counter as read from all replicas, or `None` if there is no row.
async fn value(cluster: &TestCluster) -> Option<i64> {
    let select = "SELECT c FROM ks.n WHERE k = 1";
    let response = cluster
        .execute(1, select, ConsistencyLevel::All)
        .await
        .unwrap();
    let Outcome::Rows(rows) = response.outcome else {
        panic!("no rows");
    };
    let wire = rows.rows.first()?.first()?.clone()?;
    Some(i64::from_be_bytes(wire[..].try_into().unwrap()))
}

#[test]
fn increments_of_all_nodes_add_up() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        for number in [1, 2, 3, 1] {
            let all = ConsistencyLevel::Quorum;
            cluster.execute(number, ADD, all).await.unwrap();
        }
        let many = (0..20).map(|index| cluster.execute(1 + index % 3, ADD, ConsistencyLevel::One));
        assert!(join_all(many).await.iter().all(Result::is_ok));
        assert_eq!(value(cluster).await, Some(24));
    });
}

#[test]
fn tombstones_of_a_row_do_not_prevent_an_increment() {
    // The setting applies only to the SELECT.
    let config = crate::NodeConfig {
        live: [(Setting::TombstoneFail, 1_000_000)].into(),
        ..crate::NodeConfig::default()
    };
    crate::testing::with_config(1, 0, &config, async |cluster| {
        cluster.create_table(1, 864_000);
        cluster.publish(&cluster.changed("CREATE TABLE ks.n (k int PRIMARY KEY, c counter)"));
        let node = cluster.node(1);
        let metadata = node.current_metadata();
        let table = metadata.table("ks", "n").unwrap();
        let column = table.column("c").unwrap().id;
        let local_deletion_secs = node.context().clock.now_in_seconds().0;
        let dead_shard = |number: u32| Cell {
            column,
            path: Some(Bytes::copy_from_slice(&number.to_be_bytes())),
            timestamp: 1,
            state: CellState::Tombstone {
                local_deletion_secs,
            },
        };
        let row = Row {
            cells: (0..=100_000).map(dead_shard).collect(),
            ..Row::default()
        };
        let key = Bytes::copy_from_slice(&1_i32.to_be_bytes());
        let mut mutation = Mutation::new(table.id, metadata.epoch, key);
        mutation.insert(Bytes::from_static(&ONLY_ROW_SUFFIX), &row);
        node.engine().apply(mutation.into()).await.unwrap();
        let level = ConsistencyLevel::One;
        cluster.execute(1, ADD, level).await.unwrap();
        assert_eq!(value(cluster).await, Some(1));
    });
}

#[test]
fn shard_is_not_replicated_before_it_is_durable_on_its_leader() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        for node in cluster.nodes() {
            node.engine().set_faults(Faults {
                writes_stall: true,
                ..Faults::default()
            });
        }
        let added = Box::pin(cluster.execute(1, ADD, ConsistencyLevel::Quorum));
        drop(select(added, cluster.sleep(Duration::from_millis(50))).await);
        let nodes = cluster.nodes();
        let writes: usize = nodes.iter().map(|node| node.engine().stalled()).sum();
        assert_eq!(writes, 1, "CO2");
    });
}

#[test]
fn a_leader_that_missed_a_deletion_loses_no_later_increment() {
    for leader in 1..=3 {
        for reaches_majority in [true, false] {
            let mut config = crate::NodeConfig::default();
            config.hints.enabled = false;
            crate::testing::with_config(3, 0, &config, async |cluster| {
                create_counters(cluster);
                let (node, other) = (cluster.node(leader), leader % 3 + 1);
                let isolate = |is_up| {
                    (1..=3)
                        .filter(|number| *number != leader)
                        .for_each(|number| cluster.set_up(number, is_up));
                };
                // Without the others, this node has to lead.
                isolate(false);
                cluster
                    .execute(leader, ADD, ConsistencyLevel::One)
                    .await
                    .unwrap();
                isolate(true);
                cluster.sleep(Duration::from_secs(1)).await;
                cluster.set_up(leader, false);
                let delete = "DELETE FROM ks.n WHERE k = 1";
                cluster
                    .execute(other, delete, ConsistencyLevel::Quorum)
                    .await
                    .unwrap();
                cluster.set_up(leader, true);
                cluster.sleep(Duration::from_secs(1)).await;
                node.counter_service()
                    .counters
                    .suspect_missed_deletions(node.context());

                isolate(reaches_majority);
                cluster
                    .execute(leader, ADD, ConsistencyLevel::One)
                    .await
                    .unwrap();
                isolate(true);
                assert_eq!(value(cluster).await, Some(1), "CO4: node {leader}");
            });
        }
    }
}

#[test]
fn next_leader_observes_a_counter_deletion() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        for number in [1, 2, 3, 1, 2, 3] {
            for through in [1, 2, 3] {
                let one = ConsistencyLevel::One;
                cluster.execute(through, ADD, one).await.unwrap();
            }
            // The deletion must have a later timestamp than the shards of all three leaders.
            cluster.sleep(Duration::from_millis(1)).await;
            let delete = "DELETE FROM ks.n WHERE k = 1";
            let quorum = ConsistencyLevel::Quorum;
            cluster.execute(number, delete, quorum).await.unwrap();
            for through in [1, 2, 3] {
                cluster.execute(through, ADD, quorum).await.unwrap();
            }
            assert_eq!(value(cluster).await, Some(3));
        }
    });
}

#[test]
fn leader_that_is_down_is_skipped() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        cluster
            .execute(1, ADD, ConsistencyLevel::All)
            .await
            .unwrap();
        for number in [1, 2, 3] {
            cluster.set_up(number, false);
            let through = 1 + number % 3;
            cluster
                .execute(through, ADD, ConsistencyLevel::Quorum)
                .await
                .unwrap();
            cluster.set_up(number, true);
        }
        assert_eq!(value(cluster).await, Some(4));
        let refused = cluster
            .execute(1, ADD, ConsistencyLevel::Any)
            .await
            .unwrap_err();
        assert_eq!(
            refused.to_string(),
            "Consistency level ANY is not yet supported for counter table n"
        );
    });
}

#[test]
fn replica_leads_its_own_increments_beside_a_hung_replica_that_is_not_noticed() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        for hung in 1..=3 {
            cluster.silence(hung, true);
            for through in (1..=3).filter(|number| *number != hung) {
                let quorum = ConsistencyLevel::Quorum;
                cluster.execute(through, ADD, quorum).await.unwrap();
            }
            cluster.silence(hung, false);
        }
        assert_eq!(value(cluster).await, Some(6));
    });
}

#[test]
fn increment_is_forwarded_to_a_replica_that_has_answered_its_last_probe() {
    with_nodes(4, async |cluster| {
        create_counters(cluster);
        let (replicas, through) = replicas_and_other(cluster);
        let node = cluster.node(through);
        let silence = &node.context().silence;
        let hosts: Vec<HostId> = replicas.iter().copied().map(host).collect();
        for hung in replicas {
            cluster.silence(hung, true);
            let round = silence.detector().begin_round(&hosts, |_| true);
            for peer in hosts.iter().filter(|peer| **peer != host(hung)) {
                silence.detector().on_reply(*peer, round.number);
            }
            let quorum = ConsistencyLevel::Quorum;
            cluster.execute(through, ADD, quorum).await.unwrap();
            cluster.silence(hung, false);
        }
        assert_eq!(value(cluster).await, Some(3));
    });
}

#[test]
fn unknown_increment_outcome_is_a_timeout_that_drivers_do_not_retry() {
    with_nodes(4, async |cluster| {
        create_counters(cluster);
        let (replicas, through) = replicas_and_other(cluster);
        let mut unknown = 0;
        for silent in replicas {
            cluster.silence(silent, true);
            if let Err(error) = cluster.execute(through, ADD, ConsistencyLevel::One).await {
                let is_counter = matches!(
                    error,
                    RequestError::WriteTimeout {
                        write_type: WriteType::Counter,
                        ..
                    }
                );
                assert!(is_counter, "{error}");
                unknown += 1;
            }
            cluster.silence(silent, false);
        }
        assert_eq!(unknown, 1, "one of them leads");
        let value = value(cluster).await.unwrap();
        assert!((2..=3).contains(&value), "CO1: {value}");
    });
}

#[test]
fn deleted_counter_restarts_from_zero() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        let quorum = ConsistencyLevel::Quorum;
        for through in [1, 2, 3] {
            cluster.execute(through, ADD, quorum).await.unwrap();
            cluster
                .execute(through, "DELETE c FROM ks.n WHERE k = 1", quorum)
                .await
                .unwrap();
            assert_eq!(value(cluster).await, None);
        }
        cluster.execute(2, ADD, quorum).await.unwrap();
        assert_eq!(value(cluster).await, Some(1));
    });
}

/// Returns a new operation id from the cluster's clock.
fn operation(cluster: &TestCluster, node: u8) -> Operation {
    let micros = cluster.node(1).world().unix_micros() as u64;
    let time = Timestamp::from_unix(NoContext, micros / 1_000_000, 0);
    Operation {
        id: Uuid::new_v1(time, &[node; 6]),
        is_repeated: false,
        may_repeat_silently: false,
        is_first: true,
    }
}

const fn again(operation: Operation) -> Operation {
    let is_repeated = true;
    Operation {
        is_repeated,
        ..operation
    }
}

const fn is_unknown(outcome: &Result<Response, RequestError>) -> bool {
    matches!(
        outcome,
        Err(RequestError::WriteTimeout {
            write_type: WriteType::Counter,
            ..
        })
    )
}

#[test]
fn increment_retried_with_same_operation_id_counts_once() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        let one = ConsistencyLevel::One;
        for through in [1, 2, 3] {
            let operation = operation(cluster, through as u8);
            let ask = async |number, operation| {
                let asked = cluster.execute_named(number, ADD, one, operation);
                asked.await
            };
            ask(through, Some(operation)).await.unwrap();
            for number in [1, 2, 3] {
                ask(number, Some(again(operation))).await.unwrap();
            }
            assert_eq!(value(cluster).await, Some(i64::from(through)));
        }
    });
}

#[test]
fn late_attempt_of_an_operation_is_not_counted_after_another_attempt() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        let quorum = ConsistencyLevel::Quorum;
        let mut expected = 0;
        for silent in [1, 2, 3] {
            let operation = operation(cluster, silent as u8);
            let through = 1 + silent % 3;
            cluster.silence(silent, true);
            let first = cluster.execute_named(through, ADD, ConsistencyLevel::One, Some(operation));
            let first = first.await;
            assert!(first.is_ok() || is_unknown(&first));
            let asked = cluster.execute_named(through, ADD, quorum, Some(again(operation)));
            assert_eq!(asked.await.is_ok(), first.is_ok(), "one cannot be asked");
            cluster.silence(silent, false);
            let asked = cluster.execute_named(silent, ADD, quorum, Some(again(operation)));
            asked.await.unwrap();
            expected += 1;
            assert_eq!(value(cluster).await, Some(expected));
            // The first attempt arrives after a long delay.
            let late = cluster.execute_named(through, ADD, quorum, Some(operation));
            let late = late.await;
            assert!(late.is_ok() || is_unknown(&late));
            assert_eq!(value(cluster).await, Some(expected), "OP1");
        }
    });
}

#[test]
fn keyed_increment_at_one_needs_one_replica_and_no_retry_flag() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        cluster.finalize();
        let one = ConsistencyLevel::One;
        for alone in 1..=3 {
            let key = operation(cluster, alone as u8);
            let other = 1 + alone % 3;
            (1..=3).for_each(|node| cluster.set_up(node, node == alone));
            cluster
                .execute_named(alone, ADD, one, Some(key))
                .await
                .unwrap();
            (1..=3).for_each(|node| cluster.set_up(node, node != alone));
            let marked = cluster
                .execute_named(other, ADD, one, Some(again(key)))
                .await;
            assert!(is_unknown(&marked), "{marked:?}");
            cluster.set_up(alone, true);
            cluster
                .execute_named(other, ADD, one, Some(key))
                .await
                .unwrap();
            assert_eq!(value(cluster).await, Some(i64::from(alone)), "OP4");
        }
    });
}

#[test]
fn retry_beside_a_down_replica_succeeds_unless_that_replica_may_have_counted_it() {
    use ConsistencyLevel::{LocalQuorum, One, Quorum};
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        cluster.finalize();
        // This attempt leaves promises on nodes 2 and 3, like one whose leader has crashed.
        let key = operation(cluster, 0);
        cluster.set_up(1, false);
        assert!(is_unknown(
            &cluster.execute_named(2, ADD, One, Some(again(key))).await
        ));
        cluster.set_up(1, true);
        cluster.set_up(3, false);
        for (level, key) in [(One, key), (Quorum, key), (Quorum, again(key))] {
            assert!(
                is_unknown(&cluster.execute_named(1, ADD, level, Some(key)).await),
                "{level:?}"
            );
        }
        for (number, level) in [(1, Quorum), (2, LocalQuorum), (1, Quorum)] {
            let retry = Some(again(operation(cluster, number)));
            cluster.execute_named(1, ADD, level, retry).await.unwrap();
        }
        cluster.set_up(3, true);
        assert_eq!(value(cluster).await, Some(2));
    });
}

#[test]
fn keyed_increment_succeeds_when_one_of_two_replicas_has_crashed() {
    with_nodes(2, async |cluster| {
        cluster.create_table(2, 864_000);
        cluster.publish(&cluster.changed("CREATE TABLE ks.n (k int PRIMARY KEY, c counter)"));
        let crashed = cluster.node(2);
        crashed
            .counter_service()
            .counters()
            .assume_lost_writes(crashed.context());
        for (is_up, level) in [
            (false, ConsistencyLevel::One),
            (true, ConsistencyLevel::Quorum),
        ] {
            cluster.set_up(2, is_up);
            let key = Some(operation(cluster, is_up.into()));
            for _ in 0..2 {
                cluster.execute_named(1, ADD, level, key).await.unwrap();
            }
        }
        assert_eq!(value(cluster).await, Some(2));
    });
}

#[test]
fn operation_id_is_accepted_only_for_counter_increments() {
    with_nodes(1, async |cluster| {
        create_counters(cluster);
        let quorum = ConsistencyLevel::Quorum;
        let mut name = operation(cluster, 1);
        let delete = "DELETE FROM ks.n WHERE k = 1";
        for text in [delete, "INSERT INTO ks.t (k, v) VALUES (1, 1)"] {
            let refused = cluster.execute_named(1, text, quorum, Some(name)).await;
            assert!(matches!(refused, Err(RequestError::Invalid(_))));
        }
        cluster.sleep(Duration::from_secs(301)).await;
        for id in [name.id, Uuid::from_u128(1)] {
            name.id = id;
            let refused = cluster
                .execute_named(1, ADD, quorum, Some(again(name)))
                .await;
            assert!(matches!(refused, Err(RequestError::Invalid(_))));
        }
    });
}

#[test]
fn leader_that_may_have_lost_an_operation_record_does_not_decide_it() {
    with_nodes(1, async |cluster| {
        let world = cluster.node(1).world().clone();
        let node = cluster.node(1);
        let first = &node.counter_service().counters;
        assert_eq!(first.records, Records::All, "nothing was promised yet");
        let killed = Counters::open(&world).await.unwrap();
        assert!(
            killed.remembers_since(node.context()) > world.unix_micros(),
            "OP3"
        );
        killed.close(node.context()).await.unwrap();
        let clean = Counters::open(&world).await.unwrap();
        assert!(
            clean.remembers_since(node.context()) > world.unix_micros(),
            "too early"
        );
        cluster.sleep(Duration::from_secs(311)).await;
        clean.close(node.context()).await.unwrap();
        let clean = Counters::open(&world).await.unwrap();
        assert_eq!(clean.records, Records::All);
    });
}

#[test]
fn rejected_multi_partition_increment_changes_no_partition() {
    with_nodes(3, async |cluster| {
        cluster.create_table(1, 864_000);
        cluster.publish(&cluster.changed("CREATE TABLE ks.n (k int PRIMARY KEY, c counter)"));
        cluster.set_up(3, false);
        let add = "UPDATE ks.n SET c = c + 1 WHERE k IN (1, 2, 3, 4, 5, 6, 7, 8, 9, 10)";
        let one = ConsistencyLevel::One;
        let refused = cluster.execute(1, add, one).await.unwrap_err();
        assert!(
            matches!(refused, RequestError::Unavailable { .. }),
            "{refused}"
        );
        cluster.set_up(3, true);
        assert_eq!(value(cluster).await, None);
        cluster.execute(1, add, one).await.unwrap();
        assert_eq!(value(cluster).await, Some(1));
    });
}

#[test]
fn truncated_counter_restarts_from_zero() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        let quorum = ConsistencyLevel::Quorum;
        for _ in 0..2 {
            cluster.execute(1, ADD, quorum).await.unwrap();
            cluster.execute(1, ADD, quorum).await.unwrap();
            assert_eq!(value(cluster).await, Some(2));
            cluster.publish(&cluster.changed("TRUNCATE ks.n"));
        }
        assert_eq!(value(cluster).await, None);
    });
}

#[test]
fn shard_id_is_kept_only_after_a_clean_shutdown() {
    with_nodes(1, async |cluster| {
        let node = cluster.node(1);
        let world = node.world();
        let first = Counters::open(world).await.unwrap();
        cluster.sleep(Duration::from_secs(311)).await;
        first.close(node.context()).await.unwrap();
        let second = Counters::open(world).await.unwrap();
        assert_eq!(first.shard.load_full(), second.shard.load_full());
        // Open again without any shutdown.
        let third = Counters::open(world).await.unwrap();
        assert_ne!(second.shard.load_full(), third.shard.load_full(), "CO3");
    });
}

#[test]
fn operation_id_cannot_be_reused_for_another_increment() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        let quorum = ConsistencyLevel::Quorum;
        let name = operation(cluster, 1);
        let ask = |text, name| cluster.execute_named(1, text, quorum, Some(name));
        ask(ADD, name).await.unwrap();
        let other = "UPDATE ks.n SET c = c + 10 WHERE k = 1";
        assert!(ask(other, name).await.is_err());
        assert!(ask(other, again(name)).await.is_err());
        ask(ADD, again(name)).await.unwrap();
        assert_eq!(value(cluster).await, Some(1));
    });
}

#[test]
fn leader_that_sees_too_few_replicas_lets_another_lead() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        // Each node is in turn the only one that sees all replicas, and its own last choice.
        for coordinator in 1..=3 {
            for node in cluster.nodes() {
                let (context, host) = (node.context(), host(coordinator));
                if node.me() == host {
                    context.silence.publish(vec![host]);
                } else {
                    context.liveness.set(host, false, node.now());
                }
            }
            cluster
                .execute(coordinator, ADD, ConsistencyLevel::All)
                .await
                .unwrap();
            cluster.set_up(coordinator, true);
        }
        assert_eq!(value(cluster).await, Some(3));
    });
}

#[test]
fn coordinator_that_declines_an_increment_lets_another_replica_lead() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        let table = cluster
            .node(1)
            .current_metadata()
            .keyspace("ks")
            .unwrap()
            .tables["n"]
            .id;
        for coordinator in 1..=3 {
            let node = cluster.node(coordinator);
            node.counter_service().counters().known.invalidate();
            node.engine().set_faults(Faults {
                corrupt_tokens: vec![Token::of_key(&1_i32.to_be_bytes())],
                corrupt_tables: vec![table],
                ..Faults::default()
            });
            cluster
                .execute(coordinator, ADD, ConsistencyLevel::Quorum)
                .await
                .unwrap();
            node.engine().set_faults(Faults::default());
        }
        assert_eq!(value(cluster).await, Some(3));
    });
}

#[test]
fn no_shard_is_cached_between_a_deletion_and_its_completion() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        let node = cluster.node(1);
        let service = node.counter_service();
        let table = service.context.cluster.tables("ks", "n").remove(0);
        let era = || service.counters.known.era([0; 16], table.truncated);
        let mut mutation = Mutation::new(table.id, table.epoch, "k".into());
        let deletion = Some(quorate_data::Tombstone {
            deleted_at: 1,
            local_deletion_secs: 1,
        });
        mutation.insert(
            quorate_data::key::header_suffix(),
            &Row {
                deletion,
                ..Default::default()
            },
        );
        let before = era();
        // The deletion is visible at once, and its completion runs on another task.
        let completed = service.replica.apply_here(mutation.into());
        let during = era();
        assert_ne!(during, before, "KS1");
        completed.await.unwrap();
        assert_ne!(era(), during, "KS1");
        assert_eq!(era(), era());
    });
}

#[test]
fn leader_that_was_paused_fetches_a_deletion_before_any_peer_tells_it() {
    for prober_runs_first in [false, true] {
        let mut config = crate::NodeConfig::default();
        config.hints.enabled = false;
        crate::testing::with_config(3, 0, &config, async |cluster| {
            create_counters(cluster);
            let quorum = ConsistencyLevel::Quorum;
            let prober = cluster.node(3).context().prober.clone();
            let run_one_round = || assert!(prober.clone().run().now_or_never().is_none());
            run_one_round();
            cluster.execute(3, ADD, quorum).await.unwrap();
            cluster.sleep(Duration::from_secs(1)).await;
            cluster.set_up(3, false);
            let delete = "DELETE FROM ks.n WHERE k = 1";
            cluster.execute(1, delete, quorum).await.unwrap();
            cluster.set_up(3, true);
            cluster.sleep(Duration::from_secs(1)).await;
            if prober_runs_first {
                run_one_round();
            }
            cluster.execute(3, ADD, quorum).await.unwrap();
            assert_eq!(value(cluster).await, Some(1), "CO4");
        });
    }
}

#[test]
fn deletion_succeeds_beside_a_silent_replica_which_then_learns_that_it_missed_it() {
    let mut config = crate::NodeConfig::default();
    config.hints.enabled = false;
    crate::testing::with_config(3, 0, &config, async |cluster| {
        create_counters(cluster);
        let one = ConsistencyLevel::One;
        let add_on_third = async || {
            cluster.set_up(1, false);
            cluster.set_up(2, false);
            cluster.execute(3, ADD, one).await.unwrap();
            cluster.set_up(1, true);
            cluster.set_up(2, true);
        };
        add_on_third().await;
        // The deletion must have a later timestamp.
        cluster.sleep(Duration::from_secs(1)).await;
        let node = cluster.node(1);
        let context = node.context();
        let probes = context.prober.clone().run();
        context.world.spawn(probes);
        let third = cluster.node(3).me();

        cluster.silence(3, true);
        let delete = "DELETE FROM ks.n WHERE k = 1";
        cluster.execute(1, delete, one).await.unwrap();
        cluster.sleep(Duration::from_secs(5)).await;
        assert!(context.silence.is_uninformed(third));
        cluster.silence(3, false);
        cluster.sleep(Duration::from_secs(1)).await;
        assert!(!context.silence.is_uninformed(third));

        add_on_third().await;
        assert_eq!(value(cluster).await, Some(1), "CO4");
    });
}

#[test]
fn leader_that_is_cut_from_the_deleting_node_fetches_each_deletion() {
    for is_gossiped in [false, true] {
        let mut config = crate::NodeConfig::default();
        config.hints.enabled = false;
        crate::testing::with_config(3, 0, &config, async |cluster| {
            create_counters(cluster);
            let quorum = ConsistencyLevel::Quorum;
            cluster.execute(3, ADD, quorum).await.unwrap();
            let node = cluster.node(3);
            if is_gossiped {
                let unreached = [host(3)].into();
                node.context().peers.set_unreached(host(1), unreached);
            } else {
                node.context().silence.publish(vec![host(1)]);
            }
            for _ in 0..2 {
                cluster.sleep(Duration::from_secs(1)).await;
                cluster.set_up(3, false);
                let delete = "DELETE FROM ks.n WHERE k = 1";
                cluster.execute(1, delete, quorum).await.unwrap();
                cluster.set_up(3, true);
                cluster.sleep(Duration::from_secs(1)).await;
                cluster.execute(3, ADD, quorum).await.unwrap();
                assert_eq!(value(cluster).await, Some(1), "CO4");
            }
            // Without a majority, the leader neither fails nor starts a shard for each increment.
            let shard_id = || node.counter_service().counters().shard.load_full();
            let before = shard_id();
            cluster.set_up(2, false);
            let one = ConsistencyLevel::One;
            cluster.execute(3, ADD, one).await.unwrap();
            cluster.set_up(2, true);
            assert_eq!(shard_id(), before);
            assert_eq!(value(cluster).await, Some(2));
        });
    }
}

#[test]
fn node_that_no_one_reaches_is_no_reason_to_fetch_deletions() {
    with_nodes(3, async |cluster| {
        let node = cluster.node(3);
        let peers = &node.context().peers;
        let is_cut = || catch_up::is_cut_from_running_node(node.counter_service());
        assert!(!is_cut());
        cluster.set_up(1, false);
        peers.set_unreached(host(1), [host(3)].into());
        assert!(is_cut(), "node 2 reaches node 1");
        peers.set_unreached(host(2), [host(1)].into());
        assert!(!is_cut());
    });
}

/// Returns a marked first attempt whose key is `ahead_micros` ahead of the clock.
fn first_attempt(cluster: &TestCluster, ahead_micros: i64) -> Operation {
    let micros = (cluster.node(1).world().unix_micros() + ahead_micros) as u64;
    let nanos = (micros % 1_000_000) as u32 * 1_000;
    let time = Timestamp::from_unix(NoContext, micros / 1_000_000, nanos);
    Operation {
        id: Uuid::new_v1(time, &[0; 6]),
        is_first: true,
        ..operation(cluster, 0)
    }
}

async fn crash_all(cluster: &TestCluster) {
    for number in 1..=3 {
        cluster.restart(number).await;
    }
    cluster.sleep(Duration::from_millis(200)).await;
}

#[test]
fn new_key_is_counted_soon_after_all_replicas_have_crashed() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        cluster.finalize();
        let quorum = ConsistencyLevel::Quorum;
        let old = Some(first_attempt(cluster, 0));
        crash_all(cluster).await;
        let refused = cluster.execute_named(1, ADD, quorum, old).await;
        assert!(
            matches!(refused, Err(RequestError::Unavailable { .. })),
            "{refused:?}"
        );
        let new = Some(first_attempt(cluster, 0));
        cluster.execute_named(1, ADD, quorum, new).await.unwrap();
        assert_eq!(value(cluster).await, Some(1));
    });
}

#[test]
fn crash_may_lose_the_record_of_a_key_from_the_future() {
    with_nodes(3, async |cluster| {
        create_counters(cluster);
        cluster.finalize();
        let (key, all) = (first_attempt(cluster, 8_000_000), ConsistencyLevel::All);
        cluster.execute_named(1, ADD, all, Some(key)).await.unwrap();
        let named_at = quorate_data::counter::operation::named_at(key.id).unwrap();
        for _ in 0..2 {
            crash_all(cluster).await;
            let node = cluster.node(1);
            let counters = node.counter_service().counters();
            assert!(counters.remembers_since(node.context()) > named_at, "OP3");
        }
    });
}
