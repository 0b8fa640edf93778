//! Tests of coordinators that lead the steps of their transactions in place of the usual leaders.

use super::continuations::{credit, message_in, open_accounts};
use super::forgets::unfinished;
use super::*;
use crate::testing::CallFault;
use futures_util::future::join;
use quorate_data::paxos_state::Message;
use quorate_lwt::queue::FORGET_DELAY;
use quorate_lwt::stand_in::QUIET_MICROS;

/// A time after which no partition is in use.
const QUIET: Duration = Duration::from_micros(2 * QUIET_MICROS);
const TRANSFERS: usize = 12;

/// Runs transfers between different accounts through node 3, which alone can continue its rounds. Returns the number
/// of messages between nodes, and the balances.
fn transfers_at(level: Level) -> (usize, String) {
    with_nodes(3, async |cluster| {
        let mut metadata = Metadata::clone(&cluster.node(1).current_metadata());
        metadata.level = level;
        cluster.publish(&metadata);
        cluster.create_table(3, DAY);
        let create =
            "CREATE TABLE ks.a (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'";
        cluster.publish(&cluster.changed(create));
        for key in 0..2 * TRANSFERS {
            let insert = format!("INSERT INTO ks.a (k, v) VALUES ({key}, 100)");
            ask(cluster, 1, &insert, All).await.unwrap();
        }
        cluster.sleep(QUIET).await;
        cluster.set_latency(Duration::from_millis(1));
        cluster.take_calls();
        for from in 0..TRANSFERS {
            let to = from + TRANSFERS;
            let transfer = format!(
                "BEGIN TRANSACTION LET a = (SELECT v FROM ks.a WHERE k = {from}); IF a.v >= {to} THEN \
                 UPDATE ks.a SET v -= {to} WHERE k = {from}; UPDATE ks.a SET v += {to} WHERE k = {to}; \
                 END IF COMMIT TRANSACTION"
            );
            ask(cluster, 3, &transfer, Quorum).await.unwrap();
        }
        cluster.sleep(2 * FORGET_DELAY).await;
        assert_eq!(unfinished(cluster), [0; 3]);
        // Each call is a request and a reply.
        let messages = 2 * cluster.take_calls().len();
        (
            messages,
            result_of(cluster, 2, "SELECT k, v FROM ks.a").await,
        )
    })
}

#[test]
fn transfer_takes_at_most_17_messages_and_has_the_same_effect_as_at_level_5() {
    let (messages, balances) = transfers_at(Level::NEWEST);
    assert!(messages <= 17 * TRANSFERS, "{messages}");
    assert!(balances.contains("0 88") && balances.contains("12 112"));
    let (earlier_messages, earlier_balances) = transfers_at(Level::TRANSACTIONS);
    assert!(earlier_messages > 20 * TRANSFERS, "{earlier_messages}");
    assert_eq!(balances, earlier_balances);
}

/// Returns the number of requests that were forwarded to a leader since the calls were last taken.
fn forwarded(cluster: &TestCluster) -> usize {
    let calls = cluster.take_calls().into_iter();
    calls
        .filter(|(.., request)| matches!(message_in(request), Some(Message::Request(_))))
        .count()
}

#[test]
fn partition_that_another_node_uses_stays_with_its_usual_leader() {
    with_nodes(3, async |cluster| {
        let keys = open_accounts(cluster, 3, 3).await;
        credit(cluster, 1, &keys, Quorum).await;
        assert!(forwarded(cluster) >= 3);
        cluster.sleep(2 * QUIET).await;
        cluster.take_calls();
        credit(cluster, 1, &keys, Quorum).await;
        assert_eq!(forwarded(cluster), 0);
    });
}

#[test]
fn stand_ins_that_collide_apply_each_transaction_once() {
    with_nodes(3, async |cluster| {
        let keys = open_accounts(cluster, 3, 3).await;
        cluster.sleep(QUIET).await;
        join_all((0..9).map(|number| credit(cluster, 1 + number % 3, &keys, Quorum))).await;
        for key in keys {
            let select = format!("SELECT v FROM ks.a WHERE k = {key}");
            assert_eq!(result_of(cluster, 2, &select).await, "9");
        }
    });
}

#[test]
fn coordinator_does_not_stand_in_while_its_disk_is_stuck() {
    with_nodes(3, async |cluster| {
        let keys = open_accounts(cluster, 3, 3).await;
        cluster.sleep(QUIET).await;
        cluster.node(1).context().silence.publish(vec![host(1)]);
        cluster.set_call_faults(|_, to, _| (to == host(1)).then_some(CallFault::QueueFull));
        cluster.node(1).engine().set_faults(Faults {
            writes_stall: true,
            ..Faults::default()
        });
        credit(cluster, 1, &keys, Quorum).await;
        assert!(forwarded(cluster) >= 3);
    });
}

async fn assert_credited_once(cluster: &TestCluster, keys: [i32; 2]) {
    for key in keys {
        let select = format!("SELECT v FROM ks.a WHERE k = {key}");
        assert_eq!(result_of(cluster, 2, &select).await, "1");
    }
}

/// Node 1 stands in, and node 3 is the usual leader.
#[test]
fn coordinator_whose_commit_log_stalls_during_a_step_turns_to_another_leader() {
    for (number, is_in_commit) in [(1, false), (1, true), (3, false), (3, true)] {
        with_nodes(3, async |cluster| {
            let keys = open_accounts(cluster, 3, 3).await;
            cluster.sleep(QUIET).await;
            let (node, pause) = (cluster.node(number), Duration::from_micros(100));
            let stall = async {
                while is_in_commit && unfinished(cluster)[1] == 0 {
                    cluster.sleep(pause).await;
                }
                node.engine().set_faults(Faults {
                    writes_stall: true,
                    ..Faults::default()
                });
                while node.engine().stalled() == 0 {
                    cluster.sleep(pause).await;
                }
                for other in cluster.nodes() {
                    other.context().silence.publish(vec![host(number)]);
                }
            };
            join(stall, credit(cluster, number, &keys, Quorum)).await;
            assert_credited_once(cluster, keys).await;
        });
    }
}

#[test]
fn stand_in_whose_own_promise_is_late_returns_its_steps() {
    with_nodes(3, async |cluster| {
        let keys = open_accounts(cluster, 3, 3).await;
        cluster.sleep(QUIET).await;
        cluster.node(1).engine().set_faults(Faults {
            read_delay: Some((cluster.clone(), Duration::from_mins(1))),
            ..Faults::default()
        });
        credit(cluster, 1, &keys, Quorum).await;
        assert!(forwarded(cluster) >= 3);
        assert_credited_once(cluster, keys).await;
    });
}

#[test]
fn stand_in_without_memory_turns_to_the_usual_leader() {
    with_nodes(3, async |cluster| {
        let keys = open_accounts(cluster, 3, 3).await;
        cluster.publish(&cluster.changed("ALTER TABLE ks.a ADD b blob"));
        cluster.sleep(QUIET).await;
        let node = cluster.node(1);
        let context = node.context();
        let deadline = quorate_types::Deadline(context.now());
        let error = RequestError::Overloaded(String::new());
        let mut others = context.accounts.leader_account(0, deadline, error);
        others.reserve(context.config.leader_memory_bytes).unwrap();
        cluster.take_calls();
        let [first, last] = keys;
        let text = "x".repeat(256 << 10);
        let transaction = format!(
            "BEGIN TRANSACTION UPDATE ks.a SET v += 1 WHERE k = {first}; \
             UPDATE ks.a SET v += 1, b = text_as_blob('{text}') WHERE k = {last}; COMMIT TRANSACTION"
        );
        ask(cluster, 1, &transaction, Quorum).await.unwrap();
        assert!(forwarded(cluster) > 0);
        assert_credited_once(cluster, keys).await;
    });
}
