//! Tests of values that expire while a transaction is delayed (**TC6**).

use super::*;
use crate::testing::CallFault;
use futures_util::future::join;
use quorate_coordinator::PartitionRole;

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
