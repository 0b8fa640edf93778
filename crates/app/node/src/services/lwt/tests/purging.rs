//! Tests of purging Paxos state.

use super::*;
use crate::replica::acceptor::{Prepare, Refusal, unix_micros};
use futures_util::StreamExt;
use quorate_types::{Ballot, TokenRange};

const EXPIRING: &str = "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS USING TTL 1";
const TWO_DAYS: Duration = Duration::from_hours(48);

fn set_level(cluster: &TestCluster, level: Level) {
    let mut metadata = cluster.changed("ALTER TABLE ks.t WITH comment = 'a new epoch'");
    metadata.level = level;
    cluster.publish(&metadata);
}

fn with_table(nodes: u32, test: impl AsyncFnOnce(&TestCluster)) {
    with_nodes(nodes, async |cluster| {
        cluster.create_table(nodes, DAY);
        set_level(cluster, Level::PAXOS_PURGE);
        test(cluster).await;
    });
}

/// Repairs the table, and waits until the watermark is in effect.
async fn repair(cluster: &TestCluster) {
    cluster
        .node(1)
        .repairer()
        .repair(&[cluster.table()])
        .1
        .count()
        .await;
    cluster.sleep(Duration::from_mins(2)).await;
}

/// Runs tombstone GC on a node, and returns the number of entries that remain.
async fn sweep(cluster: &TestCluster, number: u32) -> usize {
    let (node, table) = (cluster.node(number), cluster.table());
    node.tombstone_gc().compact(&table).await.unwrap();
    node.engine().count(table.id)
}

#[test]
fn single_replica_purges_by_age_once_the_upgrade_is_final() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, DAY);
        set_level(cluster, Level(3));
        assert_eq!(result_of(cluster, 1, EXPIRING).await, "true");
        cluster.sleep(TWO_DAYS).await;
        assert_eq!(sweep(cluster, 1).await, 1);
        set_level(cluster, Level::PAXOS_PURGE);
        assert_eq!(sweep(cluster, 1).await, 0);
        assert_eq!(result_of(cluster, 1, EXPIRING).await, "true");
        assert_eq!(sweep(cluster, 1).await, 2);
    });
}

#[test]
fn state_is_purged_after_a_repair_and_is_not_copied_back() {
    with_table(3, async |cluster| {
        assert_eq!(result_of(cluster, 1, EXPIRING).await, "true");
        cluster.sleep(TWO_DAYS).await;
        assert_eq!(sweep(cluster, 1).await, 2);
        repair(cluster).await;
        assert_eq!(sweep(cluster, 1).await, 0);
        repair(cluster).await;
        assert_eq!(cluster.node(1).engine().count(cluster.table().id), 0);
        assert_eq!(result_of(cluster, 1, EXPIRING).await, "true");
    });
}

#[test]
fn undecided_proposal_is_kept_until_a_repair_decides_it() {
    with_table(3, async |cluster| {
        let (replicas, text) = (
            replicas(cluster, 1),
            "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS",
        );
        accepted_by_one(cluster, text, replicas[0], &replicas[1..]).await;
        // The leader keeps trying for some seconds.
        fill_disks(cluster, &replicas[1..], true);
        cluster.sleep(Duration::from_mins(1)).await;
        fill_disks(cluster, &replicas[1..], false);
        cluster.sleep(TWO_DAYS).await;
        assert_eq!(sweep(cluster, replicas[0]).await, 1);
        repair(cluster).await;
        for number in replicas {
            assert_eq!(sweep(cluster, number).await, 2);
        }
        assert_eq!(result_of(cluster, 1, text).await, "false 1 1");
    });
}

#[test]
fn replica_that_has_not_purged_resurrects_no_row() {
    for (condition, unswept) in [
        ("", 0),
        ("", 1),
        ("AND c < 2", 0),
        ("AND c < 2", 1),
        ("AND c = 1", 0),
    ] {
        with_table(3, async |cluster| {
            cluster.publish(&cluster.changed("DROP TABLE ks.t"));
            cluster.publish(&cluster.changed(
                "CREATE TABLE ks.t (k int, c int, PRIMARY KEY (k, c)) WITH gc_grace_seconds = 0",
            ));
            let insert = |c| format!("INSERT INTO ks.t (k, c) VALUES (1, {c}) IF NOT EXISTS");
            assert_eq!(result_of(cluster, 1, &insert(1)).await, "true");
            cluster.sleep(Duration::from_secs(1)).await;
            cluster
                .execute(1, &format!("DELETE FROM ks.t WHERE k = 1 {condition}"), All)
                .await
                .unwrap();
            cluster.sleep(TWO_DAYS).await;
            repair(cluster).await;
            let mut swept = replicas(cluster, 1);
            let outside_quorum = swept[2];
            swept.remove(unswept);
            for number in swept {
                assert_eq!(sweep(cluster, number).await, 0);
            }
            cluster.set_up(outside_quorum, false);
            assert_eq!(
                result_of(cluster, replicas(cluster, 1)[0], &insert(5)).await,
                "true"
            );
            cluster.set_up(outside_quorum, true);
            let read = ask(cluster, 1, "SELECT c FROM ks.t WHERE k = 1", All).await;
            assert_eq!(shown(&read.unwrap()), "5", "{condition} {unswept}");
        });
    }
}

/// **RA4**.
#[test]
fn watermark_bounds_ballots_and_remembered_outcomes() {
    with_table(3, async |cluster| {
        let node = cluster.node(1);
        let (replica, old) = (node.replica(), unix_micros(&node.context().clock));
        cluster.sleep(TWO_DAYS).await;
        repair(cluster).await;
        replica.acceptor().ranges_have_moved(replica).await.unwrap();
        let prepare = |micros| {
            replica.acceptor().prepare(
                replica,
                Prepare {
                    instance: PaxosInstance {
                        table: cluster.table().id,
                        key: Bytes::from_static(b"key"),
                        datacenter: None,
                    },
                    epoch: node.context().epoch(),
                    ballot: Ballot {
                        micros,
                        proposer: host(1),
                    },
                    knows: Ballot::NONE,
                    requests: Vec::new(),
                    reads: Vec::new(),
                },
            )
        };
        assert!(matches!(prepare(old).await, Err(Refusal::Preempted(_))));
        let now = unix_micros(&node.context().clock);
        assert!((old..now).contains(&prepare(now).await.unwrap().remembers_since));

        // With a short grace period, state is purged while the outcome cache would still have its outcomes.
        let cutoff = node.context().clock.now_in_seconds().0 - 60;
        replica
            .watermarks
            .record_age_cutoffs(&[(cluster.table().id, TokenRange::FULL, cutoff)]);
        let promise = prepare(now + 1).await.unwrap();
        assert_eq!(promise.remembers_since, u64::from(cutoff) * 1_000_000 - 1);
    });
}
