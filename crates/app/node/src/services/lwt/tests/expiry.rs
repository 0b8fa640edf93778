//! Tests of values that expire while a transaction is delayed (**TC6**).

use super::continuations::message_in;
use super::*;
use crate::testing::CallFault;
use futures_util::future::join;
use quorate_coordinator::PartitionRole;
use quorate_data::paxos_state::Message;

/// Runs a transaction that begins while the first row of partition `held` is live, and reaches a leader only after it
/// has expired. The second row has the value 2.
async fn delayed(cluster: &TestCluster, held: i32, body: &str, is_time_fixed: bool) -> Response {
    cluster.finalize();
    cluster.create_table(3, DAY);
    cluster.publish(&cluster.changed(
        "CREATE TABLE ks.h (k int, c int, v int, PRIMARY KEY (k, c)) WITH transactional_mode = 'full'",
    ));
    for row in ["2, 2)", "1, 1) USING TTL 1"] {
        let insert = format!("INSERT INTO ks.h (k, c, v) VALUES ({held}, {row}");
        ask(cluster, 1, &insert, Quorum).await.unwrap();
    }
    let leaders = [1, 2].map(|key| replicas(cluster, key)[0]);
    let node = cluster.node((1..=3).find(|one| !leaders.contains(one)).unwrap());
    let request = Execute {
        statement: quorate_request::Statement::Text(format!(
            "BEGIN TRANSACTION LET hold = (SELECT v FROM ks.h WHERE k = {held} LIMIT 1); {body} COMMIT TRANSACTION"
        )),
        values: Vec::new(),
        names: None,
        options: Options {
            now: is_time_fixed.then(|| node.context().clock.now_in_seconds()),
            receipt: true,
            ..Options::default()
        },
    };
    // A longer delay would make the coordinator turn to another leader.
    let until_expiry = 1_000 - node.context().clock.unix_millis() % 1_000;
    cluster.sleep(Duration::from_millis(until_expiry - 5)).await;
    cluster.set_call_faults(|_, _, _| Some(CallFault::Delay(Duration::from_millis(10))));
    let restore = async {
        cluster.sleep(Duration::from_millis(1)).await;
        cluster.set_call_faults(|_, _, _| None);
    };
    join(node.execute(request), restore).await.0.unwrap()
}

#[test]
fn transaction_does_not_act_on_a_value_that_expired_while_it_waited() {
    // The value is in the primary, in a secondary, and in the only partition.
    for (held, written) in [(1, 2), (2, 1), (1, 1)] {
        for (is_time_fixed, expected) in [(false, "2"), (true, "1")] {
            with_nodes(3, async |cluster| {
                let row = format!("WHERE k = {written} AND c = 9");
                let body = format!("SELECT hold.v; UPDATE ks.h SET v = hold.v {row};");
                let response = delayed(cluster, held, &body, is_time_fixed).await;
                assert_eq!(shown(&response), expected);
                let stored = result_of(cluster, 1, &format!("SELECT v FROM ks.h {row}")).await;
                assert_eq!(stored, expected);
            });
        }
    }
}

#[test]
fn read_only_transaction_does_not_return_a_value_that_expired_while_it_waited() {
    for (is_time_fixed, expected) in [(false, "2"), (true, "1")] {
        with_nodes(3, async |cluster| {
            let body = "LET other = (SELECT v FROM ks.h WHERE k = 2 AND c = 1); SELECT hold.v;";
            let response = delayed(cluster, 1, body, is_time_fixed).await;
            assert_eq!(shown(&response), expected);
            let receipt = response.receipt.unwrap().transaction.unwrap();
            assert_eq!(receipt.attempts, if is_time_fixed { 1 } else { 2 });
            assert_eq!(receipt.partitions[0].role, PartitionRole::Snapshot);
        });
    }
}

/// Runs a statement that begins while column `w` of a row is live, and reaches the leader only after it has expired.
/// Returns its result, and the number of its requests to the leader.
async fn delayed_past_one_cell(cluster: &TestCluster, text: &str) -> (String, usize) {
    cluster.finalize();
    cluster.create_table(3, DAY);
    cluster.publish(&cluster.changed(
        "CREATE TABLE ks.h (k int PRIMARY KEY, v int, w int) WITH transactional_mode = 'full'",
    ));
    for change in ["SET v = 1", "USING TTL 1 SET w = 1"] {
        let update = format!("UPDATE ks.h {change} WHERE k = 1");
        ask(cluster, 1, &update, Quorum).await.unwrap();
    }
    let node = replicas(cluster, 1)[1];
    let until_expiry = 1_000 - cluster.node(node).context().clock.unix_millis() % 1_000;
    cluster.sleep(Duration::from_millis(until_expiry - 5)).await;
    cluster.take_calls();
    cluster.set_call_faults(|_, _, _| Some(CallFault::Delay(Duration::from_millis(10))));
    let restore = async {
        cluster.sleep(Duration::from_millis(1)).await;
        cluster.set_call_faults(|_, _, _| None);
    };
    let (result, ()) = join(result_of(cluster, node, text), restore).await;
    let calls = cluster.take_calls();
    let requests = calls
        .iter()
        .filter(|(.., request)| matches!(message_in(request), Some(Message::Request(_))));
    (result, requests.count())
}

#[test]
fn statement_is_repeated_only_if_an_expired_value_changes_its_outcome() {
    let transaction = |body: &str| {
        format!(
            "BEGIN TRANSACTION LET a = (SELECT v, w FROM ks.h WHERE k = 1); {body} COMMIT TRANSACTION"
        )
    };
    let write = "UPDATE ks.h SET v = 2 WHERE k = 1";
    for (text, expected, requests) in [
        ("SELECT v FROM ks.h WHERE k = 1".to_owned(), "1", 1),
        ("SELECT w FROM ks.h WHERE k = 1".to_owned(), "null", 2),
        (format!("{write} IF v = 1"), "true", 1),
        (format!("{write} IF v = 5 AND w = 5"), "false 1 null", 2),
        (format!("{write} IF w != 5"), "true", 1),
        (format!("{write} IF w = 1"), "false null", 2),
        (transaction("SELECT a.v;"), "1", 1),
        (transaction("SELECT a.w;"), "null", 2),
        (transaction(&format!("SELECT a.v; {write};")), "1", 1),
        (
            transaction(&format!("SELECT a.v; IF a.w = 1 THEN {write}; END IF")),
            "1",
            2,
        ),
    ] {
        with_nodes(3, async |cluster| {
            let outcome = delayed_past_one_cell(cluster, &text).await;
            assert_eq!(outcome, (expected.to_owned(), requests), "{text}");
        });
    }
}
