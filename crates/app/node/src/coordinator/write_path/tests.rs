//! Tests of hints, receipts and replanning on the write path.

use super::*;
use crate::NodeConfig;
use crate::testing::{Faults, TestCluster, host, with_config, with_nodes};
use quorate_request::{Execute, Frontend, Options, Statement};
use std::time::Duration;

const WEEK: u32 = 7 * 86_400;

#[test]
fn stopping_node_stores_hints_for_late_replicas() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, WEEK);
        let node = cluster.node(1);
        cluster.silence(3, true);
        for key in 0..10 {
            let text = format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1)");
            cluster
                .execute(1, &text, ConsistencyLevel::Quorum)
                .await
                .unwrap();
        }
        let stopping = node.now();
        node.drain().await.unwrap();
        assert_eq!(node.engine().hints_for(host(3)), 10);
        let took = node.now().since(stopping);
        assert!(took < Duration::from_millis(50), "{took:?}");
    });
}

#[test]
fn replica_that_times_out_gets_a_hint() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, WEEK);
        let node = cluster.node(1);
        cluster.silence(3, true);
        cluster
            .execute(1, "DELETE FROM ks.t WHERE k = 1", ConsistencyLevel::Quorum)
            .await
            .unwrap();
        assert_eq!(node.engine().hints_for(host(3)), 0);
        cluster.sleep(node.config().write_timeout * 2).await;
        assert_eq!(node.engine().hints_for(host(3)), 1);
    });
}

#[test]
fn node_with_a_slow_commit_log_stores_no_hint_for_itself() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, WEEK);
        let node = cluster.node(1);
        node.engine().set_faults(Faults {
            writes_stall: true,
            ..Faults::default()
        });
        let write = "INSERT INTO ks.t (k, v) VALUES (1, 1)";
        let written = cluster.execute(1, write, ConsistencyLevel::Quorum);
        written.await.unwrap();
        cluster.sleep(node.config().write_timeout * 2).await;
        assert_eq!(node.engine().hints_for(host(1)), 0);
    });
}

#[test]
fn receipt_lists_the_replicas_that_had_acknowledged_at_reply_time() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, WEEK);
        let write = Execute {
            statement: Statement::Text("INSERT INTO ks.t (k, v) VALUES (1, 1)".to_owned()),
            values: Vec::new(),
            names: None,
            options: Options {
                consistency: Some(ConsistencyLevel::Quorum),
                receipt: true,
                ..Options::default()
            },
        };
        // Here all three acknowledge before the client's request goes on.
        let receipt = cluster
            .node(1)
            .execute(write)
            .await
            .unwrap()
            .receipt
            .unwrap();
        let replicas = receipt.replicas.iter();
        let replied = replicas.filter(|replica| replica.answer.is_some()).count();
        assert_eq!((receipt.answered, replied), (2, 2));
    });
}

#[test]
fn write_with_a_stale_plan_is_replanned() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, WEEK).id;
        let insert = |key| format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1)");
        let quorum = ConsistencyLevel::Quorum;
        cluster.execute(1, &insert(1), quorum).await.unwrap();
        let emptied = cluster.changed("TRUNCATE ks.t");
        for number in [2, 3] {
            TestCluster::publish_on(&cluster.node(number), &emptied);
        }
        let text = insert(2);
        let written = cluster.execute(1, &text, quorum);
        let publish = async {
            cluster.sleep(Duration::from_millis(50)).await;
            assert_eq!(cluster.node(2).engine().count(table), 0, "refused");
            TestCluster::publish_on(&cluster.node(1), &emptied);
        };
        let (written, ()) = futures_util::future::join(written, publish).await;
        written.unwrap();
        cluster.sleep(Duration::from_millis(50)).await;
        for node in cluster.nodes() {
            assert_eq!(node.engine().count(table), 1);
        }
    });
}

#[test]
fn replica_waits_half_of_the_timeout_for_the_epoch_of_a_write() {
    let config = NodeConfig {
        write_timeout: Duration::from_secs(8),
        read_timeout: Duration::from_secs(8),
        ..NodeConfig::default()
    };
    for (seconds, is_written) in [(3, true), (5, false)] {
        with_config(2, 0, &config, async |cluster| {
            cluster.create_table(2, WEEK);
            let newer = cluster.changed("ALTER TABLE ks.t ADD w int");
            TestCluster::publish_on(&cluster.node(1), &newer);
            let learning = async {
                cluster.sleep(Duration::from_secs(seconds)).await;
                TestCluster::publish_on(&cluster.node(2), &newer);
            };
            let text = "INSERT INTO ks.t (k, w) VALUES (1, 1)";
            let writing = cluster.execute(1, text, ConsistencyLevel::All);
            let (written, ()) = futures_util::future::join(writing, learning).await;
            assert_eq!(written.is_ok(), is_written, "{written:?}");
        });
    }
}
