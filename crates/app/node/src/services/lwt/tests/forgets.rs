//! Tests of the batches in which a leader sends Forgets.

use super::continuations::{credit, message_in, open_accounts};
use super::*;
use crate::membership::metadata_log::drain::is_drained;
use crate::services::transactions::TransactionService;
use crate::testing::CallFault;
use quorate_cluster::DrainStep;
use quorate_data::paxos_state::Message;
use quorate_engine::Rows;
use quorate_lwt::queue::FORGET_DELAY;

/// Returns the number of partitions with a lock or a commit record on each node.
pub(super) fn unfinished(cluster: &TestCluster) -> Vec<usize> {
    let nodes = cluster.nodes();
    let counts = nodes.iter().map(|node| node.context().markers.open().len());
    counts.collect()
}

/// Returns the number of proposals in each batch since the calls were last taken.
fn batches(cluster: &TestCluster) -> Vec<usize> {
    let calls = cluster.take_calls().into_iter();
    let sizes = calls.filter_map(|(.., request)| match message_in(&request)? {
        Message::ProposeAll(proposals) => Some(proposals.len()),
        _ => None,
    });
    sizes.collect()
}

#[test]
fn forgets_share_a_message_from_level_6() {
    for (level, expected) in [(Level::TRANSACTIONS, vec![]), (Level::NEWEST, vec![3, 3])] {
        with_nodes(3, async |cluster| {
            open_accounts(cluster, 3, 3).await;
            let mut metadata = Metadata::clone(&cluster.node(1).current_metadata());
            metadata.level = level;
            cluster.publish(&metadata);
            let led = (0..1_000).filter(|key| replicas(cluster, *key)[0] == 3);
            let keys: Vec<i32> = led.take(6).collect();
            for pair in keys.chunks(2) {
                credit(cluster, 3, pair, Quorum).await;
            }
            cluster.sleep(2 * FORGET_DELAY).await;
            assert_eq!(batches(cluster), expected);
            assert_eq!(unfinished(cluster), [0; 3]);
        });
    }
}

#[test]
fn waiting_forget_joins_the_next_round_without_delaying_it() {
    with_nodes(3, async |cluster| {
        let keys @ [_, primary] = open_accounts(cluster, 3, 3).await;
        let started = cluster.node(3).now();
        for _ in 0..3 {
            credit(cluster, 3, &keys, Quorum).await;
        }
        let select = format!("SELECT v FROM ks.a WHERE k = {primary}");
        assert_eq!(result_of(cluster, 3, &select).await, "3");
        assert!(cluster.node(3).now().since(started) < FORGET_DELAY / 2);
        cluster.sleep(2 * FORGET_DELAY).await;
        assert!(batches(cluster).is_empty());
        assert_eq!(unfinished(cluster), [0; 3]);
    });
}

#[test]
fn forget_whose_batch_fails_is_repeated_by_an_ordinary_round() {
    with_nodes(3, async |cluster| {
        let keys = open_accounts(cluster, 3, 3).await;
        cluster.set_call_faults(|_, _, request| {
            let is_batch = matches!(message_in(request), Some(Message::ProposeAll(_)));
            is_batch.then_some(CallFault::Broken)
        });
        credit(cluster, 3, &keys, Quorum).await;
        cluster.sleep(2 * FORGET_DELAY).await;
        assert_eq!(unfinished(cluster), [0; 3]);
    });
}

#[test]
fn lost_forget_is_made_up_for_without_repeating_a_write() {
    with_nodes(3, async |cluster| {
        let keys @ [secondary, _] = open_accounts(cluster, 3, 3).await;
        credit(cluster, 3, &keys, Quorum).await;
        let delete = format!("DELETE v FROM ks.a WHERE k = {secondary}");
        ask(cluster, 3, &delete, All).await.unwrap();
        cluster.set_call_faults(|_, _, _| Some(CallFault::QueueFull));
        cluster
            .sleep(2 * cluster.node(3).config().write_timeout)
            .await;
        cluster.set_call_faults(|_, _, _| None);
        assert_eq!(unfinished(cluster), [1; 3]);

        let node = cluster.node(1);
        TransactionService::new(node.context(), node.writer(), node.lwt()).start_jobs();
        cluster.sleep(Duration::from_secs(2)).await;
        assert_eq!(unfinished(cluster), [0; 3]);
        for (key, value) in keys.into_iter().zip(["null", "1"]) {
            let select = format!("SELECT v FROM ks.a WHERE k = {key}");
            assert_eq!(result_of(cluster, 2, &select).await, value);
        }
    });
}

/// A backup and a change of mode begin with a drain.
#[test]
fn drain_waits_for_a_lost_forget_and_the_feed_gets_no_second_change() {
    for (option, changes) in [("", 0), ("AND cdc = true", 2)] {
        with_nodes(3, async |cluster| {
            cluster.finalize();
            let keyspace = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
            cluster.publish(&cluster.changed(keyspace));
            cluster.publish(&cluster.changed(&format!(
                "CREATE TABLE ks.t (k int PRIMARY KEY, v int) WITH transactional_mode = 'full' {option}"
            )));
            cluster.set_latency(Duration::from_millis(1));
            let (nodes, table) = (cluster.nodes(), cluster.table().id);
            let drained = || -> Vec<bool> {
                let layout = nodes[0].current_metadata().layout.changed;
                let all = nodes.iter();
                all.map(|node| is_drained(node.context(), &[table], layout))
                    .collect()
            };
            let insert = "BEGIN TRANSACTION INSERT INTO ks.t (k, v) VALUES (1, 1); \
                          INSERT INTO ks.t (k, v) VALUES (2, 1); COMMIT TRANSACTION";
            ask(cluster, 3, insert, Quorum).await.unwrap();
            cluster.set_call_faults(|_, _, _| Some(CallFault::QueueFull));
            let timeout = nodes[0].config().write_timeout;
            cluster.sleep(2 * timeout).await;

            cluster.drain_to(DrainStep::Resolving);
            for node in &nodes {
                TransactionService::new(node.context(), node.writer(), node.lwt()).start_jobs();
            }
            cluster.sleep(FORGET_DELAY).await;
            assert_eq!(drained(), [false; 3]);
            cluster.set_call_faults(|_, _, _| None);
            cluster.sleep(2 * timeout).await;
            assert_eq!(drained(), [true; 3]);
            for node in &nodes {
                let outboxes = node.engine().outboxes(table);
                let stored: u64 = outboxes.iter().map(|outbox| outbox.changes).sum();
                assert_eq!(stored, changes);
            }

            cluster.drain_to(DrainStep::Confirmed);
            cluster.publish(&cluster.changed("ALTER TABLE ks.t WITH transactional_mode = 'off'"));
            assert_eq!(result_of(cluster, 2, "SELECT v FROM ks.t").await, "1 / 1");
        });
    }
}
