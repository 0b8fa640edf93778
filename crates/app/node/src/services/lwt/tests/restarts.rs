//! Tests of idempotency keys beside a replica that has just restarted.

use super::*;
use crate::World;
use quorate_engine::prelude::*;
use quorate_types::TokenRange;
use uuid::{NoContext, Timestamp};

pub(super) fn new_key(cluster: &TestCluster) -> Operation {
    let now = Duration::from_micros(cluster.node(1).world().unix_micros() as u64);
    let time = Timestamp::from_unix(NoContext, now.as_secs(), now.subsec_nanos());
    Operation {
        id: Uuid::new_v1(time, &[1; 6]),
        is_repeated: false,
        may_repeat_silently: true,
        is_first: false,
    }
}

const INSERT: &str = "INSERT INTO ks.locks (k) VALUES (1) IF NOT EXISTS";
const DELETE: &str = "DELETE FROM ks.locks WHERE k = 1 IF EXISTS";

/// Applies [`INSERT`] on two replicas, and returns its key.
async fn insert_lock(cluster: &TestCluster) -> Operation {
    cluster.create_table(2, DAY);
    cluster.publish(&cluster.changed("CREATE TABLE ks.locks (k int PRIMARY KEY)"));
    let key = new_key(cluster);
    let inserted = cluster.execute_named(1, INSERT, All, Some(key)).await;
    assert_eq!(shown(&inserted.unwrap()), "true");
    cluster.sleep(Duration::from_millis(100)).await;
    key
}

#[test]
fn new_key_is_accepted_by_a_replica_that_has_just_restarted() {
    with_nodes(2, async |cluster| {
        insert_lock(cluster).await;
        cluster.restart(2).await;
        let key = Some(new_key(cluster));
        let deleted = cluster.execute_named(1, DELETE, Quorum, key).await;
        assert_eq!(shown(&deleted.unwrap()), "true");
    });
}

#[test]
fn key_from_before_a_restart_is_not_applied_again() {
    for truncates in [false, true] {
        with_nodes(2, async |cluster| {
            let key = insert_lock(cluster).await;
            if truncates {
                cluster.publish(&cluster.changed("TRUNCATE ks.locks"));
            } else {
                assert_eq!(result_of(cluster, 1, DELETE).await, "true");
            }
            cluster.sleep(Duration::from_secs(5)).await;
            cluster.restart(1).await;
            cluster.restart(2).await;
            let retried = cluster.execute_named(1, INSERT, Quorum, Some(key)).await;
            assert!(
                matches!(retried, Err(RequestError::ConditionalUnknown { .. })),
                "{retried:?}"
            );
            assert_eq!(result_of(cluster, 1, "SELECT k FROM ks.locks").await, "");
        });
    }
}

#[test]
fn key_is_not_applied_again_after_a_read_during_a_truncation() {
    with_nodes(2, async |cluster| {
        let key = insert_lock(cluster).await;
        cluster.sleep(Duration::from_secs(5)).await;
        for number in [1, 2] {
            cluster.restart(number).await;
            let node = cluster.node(number);
            let table = node.current_metadata().table("ks", "locks").unwrap().id;
            // A node removes the rows before it publishes the metadata.
            let cleared = node.engine().clear(table, vec![TokenRange::FULL]);
            cleared.await.unwrap();
        }
        let read = ask(cluster, 1, "SELECT k FROM ks.locks WHERE k = 1", Serial).await;
        assert_eq!(shown(&read.unwrap()), "");
        cluster.publish(&cluster.changed("TRUNCATE ks.locks"));
        let retried = cluster.execute_named(1, INSERT, Quorum, Some(key)).await;
        assert!(
            matches!(retried, Err(RequestError::ConditionalUnknown { .. })),
            "{retried:?}"
        );
    });
}

#[test]
fn overtaken_key_is_accepted_after_a_restart_or_a_movement() {
    for restarts in [false, true] {
        with_nodes(2, async |cluster| {
            insert_lock(cluster).await;
            if restarts {
                cluster.restart(2).await;
            } else {
                let node = cluster.node(2);
                let replica = node.replica();
                replica.acceptor().ranges_have_moved(replica).await.unwrap();
            }
            let key = Some(new_key(cluster));
            assert_eq!(result_of(cluster, 1, DELETE).await, "true");
            let inserted = cluster.execute_named(1, INSERT, Quorum, key).await;
            assert_eq!(shown(&inserted.unwrap()), "true");
        });
    }
}

#[test]
fn overtaken_key_is_accepted_if_a_replica_fails_just_after_the_restart_of_another() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        cluster.publish(&cluster.changed("CREATE TABLE ks.locks (k int PRIMARY KEY)"));
        let [leader, failed, restarted] = replicas(cluster, 1)[..] else {
            panic!("three replicas")
        };
        // The only replica that is asked for a promise stores a bound.
        cluster.set_up(failed, false);
        assert_eq!(result_of(cluster, leader, INSERT).await, "true");
        cluster.set_up(failed, true);
        cluster.sleep(Duration::from_millis(100)).await;
        cluster.restart(restarted).await;
        let key = Operation {
            is_repeated: true,
            ..new_key(cluster)
        };
        cluster.sleep(Duration::from_millis(10)).await;
        // The restarted replica rejects this proposal, and then gets its change as an ordinary write.
        assert_eq!(result_of(cluster, leader, DELETE).await, "true");
        cluster.sleep(Duration::from_millis(100)).await;
        cluster.set_up(failed, false);
        cluster.sleep(Duration::from_secs(2)).await;
        let inserted = cluster.execute_named(leader, INSERT, Quorum, Some(key));
        assert_eq!(shown(&inserted.await.unwrap()), "true");
    });
}

/// Truncates the table, and then ends a movement on node 2.
async fn truncate_and_move(cluster: &TestCluster) {
    cluster.publish(&cluster.changed("TRUNCATE ks.locks"));
    let node = cluster.node(2);
    let replica = node.replica();
    replica.acceptor().ranges_have_moved(replica).await.unwrap();
    cluster.sleep(Duration::from_millis(100)).await;
}

#[test]
fn overtaken_key_is_accepted_after_a_truncation_and_a_movement() {
    with_nodes(2, async |cluster| {
        insert_lock(cluster).await;
        truncate_and_move(cluster).await;
        let key = Some(new_key(cluster));
        assert_eq!(result_of(cluster, 1, INSERT).await, "true");
        let deleted = cluster.execute_named(1, DELETE, Quorum, key).await;
        assert_eq!(shown(&deleted.unwrap()), "true");
    });
}

#[test]
fn key_from_before_a_truncation_and_a_movement_is_not_applied() {
    with_nodes(2, async |cluster| {
        insert_lock(cluster).await;
        // Only former replicas could know whether this key has been applied.
        let key = Some(new_key(cluster));
        cluster.sleep(Duration::from_millis(100)).await;
        truncate_and_move(cluster).await;
        let retried = cluster.execute_named(1, INSERT, Quorum, key).await;
        assert!(
            matches!(retried, Err(RequestError::ConditionalUnknown { .. })),
            "{retried:?}"
        );
        assert_eq!(result_of(cluster, 1, "SELECT k FROM ks.locks").await, "");
    });
}
