//! Tests of verification against replicas that silently lose writes.

use super::*;
use crate::NodeConfig;
use crate::testing::{Faults, TestCluster, host, with_config, with_nodes};
use quorate_types::ConsistencyLevel::{All, One, Quorum};
use quorate_types::Token;
use quorate_verify::{Cause, Obstacle};

const WEEK: u32 = 7 * 86_400;
const SELECT: &str = "SELECT v FROM ks.t WHERE k = 1";

/// Runs a test on nodes that sample everything, after a write to key 1 has reached all of them.
///
/// Test nodes do not gossip, so writes to peers count as unsynced. Tests of violations therefore use one node.
fn after_a_write(nodes: u32, test: impl AsyncFnOnce(&TestCluster)) {
    let config = NodeConfig {
        history_sample_rate: 1,
        ..NodeConfig::default()
    };
    with_config(nodes, 0, &config, async |cluster| {
        cluster.finalize();
        cluster.barriers().await;
        cluster.create_table(nodes, WEEK);
        cluster.start_lag_services();
        let written = cluster
            .execute(1, "INSERT INTO ks.t (k, v) VALUES (1, 1)", All)
            .await;
        assert_eq!(
            written.unwrap().receipt,
            None,
            "sampling is invisible to the client"
        );
        cluster.sleep(Duration::from_secs(1)).await;
        test(cluster).await;
    });
}

async fn verify(cluster: &TestCluster, repair: bool) -> Result<Verification, RequestError> {
    let options = VerifyOptions {
        repair,
        accept_loss: false,
        wait: Duration::from_secs(5),
    };
    cluster
        .nodes()
        .last()
        .unwrap()
        .consistency()
        .verifier()
        .verify(&[cluster.table()], options)
        .await
}

fn token() -> Token {
    Token::of_key(&1_i32.to_be_bytes())
}

/// Returns the status of the range of key 1.
async fn status(cluster: &TestCluster, repair: bool) -> RangeStatus {
    let result = verify(cluster, repair).await.unwrap();
    assert_eq!((result.lost_writes, result.history.violations), (0, 0));
    result.tables[0]
        .ranges
        .iter()
        .find(|(range, _)| range.contains(token()))
        .unwrap()
        .1
}

fn unverified(cause: Cause, node: u32) -> RangeStatus {
    RangeStatus::Unverified(Obstacle {
        cause,
        node: host(node),
    })
}

#[test]
fn node_that_is_down_prevents_verification() {
    after_a_write(3, async |cluster| {
        assert_eq!(status(cluster, false).await, RangeStatus::Delivered);
        cluster.set_up(2, false);
        assert_eq!(status(cluster, true).await, unverified(Cause::NodeDown, 2));
    });
}

#[test]
fn gap_is_unverified_until_it_is_repaired() {
    after_a_write(3, async |cluster| {
        drop(
            cluster
                .node(1)
                .context()
                .lag
                .pending_change(cluster.table().id, token()),
        );
        assert_eq!(status(cluster, false).await, unverified(Cause::GapOpen, 1));
        assert_eq!(status(cluster, true).await, RangeStatus::Repaired);
        assert_eq!(status(cluster, false).await, RangeStatus::Delivered);
    });
}

#[test]
fn replica_that_drops_an_acknowledged_write_is_named_and_repaired() {
    after_a_write(3, async |cluster| {
        let (node, table) = (cluster.node(3), cluster.table());
        node.engine().lose_power(table.id);
        cluster.execute(3, SELECT, One).await.unwrap();
        let stale = node
            .consistency()
            .verifier()
            .stale_reads(&[cluster.table()])
            .await;
        assert_eq!((stale[&table.id].reads, stale[&table.id].stale), (1, 1));
        assert_eq!(
            status(cluster, false).await,
            unverified(Cause::WriteMissing, 3)
        );
        assert_eq!(status(cluster, true).await, RangeStatus::Repaired);
    });
}

#[test]
fn write_that_all_replicas_drop_is_lost_and_violates_a_quorum_read() {
    after_a_write(1, async |cluster| {
        for node in cluster.nodes() {
            node.engine().lose_power(cluster.table().id);
        }
        cluster.execute(1, SELECT, Quorum).await.unwrap();
        let result = verify(cluster, true).await.unwrap();
        let mut ranges = result.tables[0].ranges.iter();
        assert!(ranges.any(|(_, status)| matches!(status, RangeStatus::Unverified(it) if it.cause == Cause::WriteLost)));
        assert_eq!(
            (
                result.partitions_read,
                result.lost_writes,
                result.history.violations
            ),
            (1, 1, 1),
            "{:?}",
            result.samples
        );
    });
}

#[test]
fn deleted_and_truncated_writes_are_not_lost() {
    after_a_write(1, async |cluster| {
        cluster
            .execute(1, "DELETE FROM ks.t WHERE k IN (1, 2)", All)
            .await
            .unwrap();
        cluster.execute(1, SELECT, Quorum).await.unwrap();
        assert_eq!(status(cluster, false).await, RangeStatus::Delivered);
        cluster.publish(&cluster.changed("TRUNCATE ks.t"));
        cluster.execute(1, SELECT, Quorum).await.unwrap();
        assert_eq!(status(cluster, false).await, RangeStatus::Delivered);
    });
}

#[test]
fn jump_of_the_wall_clock_does_not_reorder_requests() {
    after_a_write(3, async |cluster| {
        cluster
            .execute(2, "SELECT v FROM ks.t WHERE k = 2", Quorum)
            .await
            .unwrap();
        cluster.set_clocks_behind(Duration::from_secs(30));
        cluster
            .execute(3, "INSERT INTO ks.t (k, v) VALUES (2, 2)", All)
            .await
            .unwrap();
        let history = verify(cluster, false).await.unwrap().history;
        assert_eq!((history.writes, history.unordered), (2, 1), "{history:?}");
    });
}

#[test]
fn verification_before_finalize_is_refused() {
    with_nodes(2, async |cluster| {
        cluster.create_table(2, WEEK);
        let mut metadata = cluster.changed("CREATE TABLE ks.other (k int PRIMARY KEY)");
        metadata.level = Level::FIRST;
        cluster.publish(&metadata);
        let error = verify(cluster, false).await.unwrap_err();
        assert!(error.to_string().contains("admin finalize"), "{error}");
    });
}

#[test]
fn replica_that_cannot_read_a_sampled_row_is_unverified() {
    after_a_write(3, async |cluster| {
        cluster.node(3).engine().set_faults(Faults {
            corrupt_tokens: vec![token()],
            ..Faults::default()
        });
        assert_eq!(
            status(cluster, false).await,
            unverified(Cause::ReadFailed, 3)
        );
    });
}

#[test]
fn loss_record_reaches_a_node_that_was_down_and_outlasts_its_origin() {
    after_a_write(3, async |cluster| {
        let origin = cluster.node(1).context().clone();
        let table = cluster.table().id;
        origin
            .loss_store
            .record(&origin.current_metadata(), table, TokenRange::FULL, host(1));
        cluster.set_up(2, false);
        origin.world.spawn(share_losses(origin.clone()));
        cluster.sleep(Duration::from_secs(2)).await;
        cluster.set_up(2, true);
        origin.changes.notify();
        cluster.sleep(Duration::from_secs(2)).await;
        for number in [1, 3] {
            cluster
                .node(number)
                .context()
                .loss_store
                .current()
                .remove(&[table.0]);
        }
        assert_eq!(status(cluster, true).await, unverified(Cause::DataLost, 1));
    });
}

#[test]
fn large_rows_are_verified_one_at_a_time() {
    after_a_write(1, async |cluster| {
        cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD b text"));
        let value = "x".repeat(70_000);
        for key in 2..6 {
            let insert = format!("INSERT INTO ks.t (k, b) VALUES ({key}, '{value}')");
            cluster.execute(1, &insert, All).await.unwrap();
        }
        cluster.sleep(Duration::from_secs(1)).await;
        cluster.limit_reply_memory(1);
        let result = verify(cluster, false).await.unwrap();
        assert_eq!(result.lost_writes, 0);
        assert!(result.partitions_read >= 4, "{}", result.partitions_read);
    });
}
