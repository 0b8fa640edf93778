//! Tests of repair watermarks, tombstone purging and late writes.

use super::*;
use crate::Node;
use crate::testing::{TestCluster, TestWorld, with_nodes};
use bytes::Bytes;
use futures_util::StreamExt;
use quorate_cluster::TableSchema;
use quorate_data::{Mutation, ReadCommand, ReadTarget};
use quorate_engine::prelude::*;
use quorate_internode::RangeCommand;
use quorate_repair::{COMPARISON_AGE_MAX, RepairWatermark, WatermarkReport};
use quorate_types::ConsistencyLevel::{All, Quorum};
use quorate_types::{NowInSeconds, Token};
use std::sync::Arc;
use std::time::Duration;

const HOUR: Duration = Duration::from_hours(1);
const GRACE_SECS: u32 = 4 * 3_600;
/// The key of the deleted row.
const KEY: Bytes = Bytes::from_static(&[0, 0, 0, 1]);

async fn execute(cluster: &TestCluster, text: &str, level: quorate_types::ConsistencyLevel) {
    cluster.execute(1, text, level).await.unwrap();
}

async fn repair(cluster: &TestCluster, number: u32, table: &Arc<TableSchema>) -> RepairTotals {
    let (count, sums) = cluster
        .node(number)
        .repairer()
        .repair(std::slice::from_ref(table));
    let sums: Vec<RepairTotals> = sums.collect().await;
    let last = sums.last().copied().unwrap();
    assert_eq!(last.ranges, count);
    last
}

/// Returns the number of entries on each node after all watermarks are in force and tombstone GC has run.
async fn left_after_sweeps(cluster: &TestCluster, table: &Arc<TableSchema>) -> Vec<usize> {
    cluster.sleep(Duration::from_mins(2)).await;
    let mut left = Vec::new();
    for node in cluster.nodes() {
        node.tombstone_gc().compact(table).await.unwrap();
        left.push(node.engine().count(table.id));
    }
    left
}

/// Row 1, as it was before it was deleted.
async fn old_row(node: &Node<TestWorld>, table: &TableSchema) -> Mutation {
    let target = ReadTarget::Partition(KEY);
    let now = node.context().clock.now_in_seconds();
    let command = ReadCommand::all_of((table.id, node.context().epoch()), target, now, 1 << 20);
    let mut reply = node
        .engine()
        .read(node.replica().watermarks.limit_purge_cutoff(command))
        .await
        .unwrap();
    Mutation::of_copy(table.id, node.context().epoch(), reply.partitions.remove(0))
}

#[test]
fn tombstone_is_purged_only_after_all_replicas_are_known_to_have_it() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, GRACE_SECS);
        execute(cluster, "INSERT INTO ks.t (k, v) VALUES (1, 1)", All).await;
        let old = old_row(&cluster.node(3), &table).await;
        cluster.set_up(3, false);
        cluster.silence(3, true);
        execute(cluster, "DELETE FROM ks.t WHERE k = 1", Quorum).await;
        cluster.sleep(48 * HOUR).await;
        let repaired = repair(cluster, 1, &table).await;
        assert!(repaired.incomplete > 0);
        let status = cluster.node(1).repairer().status(&table);
        assert_eq!(status.unproved, status.ranges);
        assert_eq!(status.why, ["10.0.0.3:7000 is down"]);
        assert_eq!(left_after_sweeps(cluster, &table).await, [1, 1, 1]);
        cluster.silence(3, false);
        cluster.set_up(3, true);
        repair(cluster, 2, &table).await;
        assert_eq!(left_after_sweeps(cluster, &table).await, [0, 0, 0]);
        let status = cluster.node(1).repairer().status(&table);
        assert_eq!((status.unproved, status.oldest_secs), (0, Some(120)));
        // A late write is rejected on every path.
        let node = cluster.node(3);
        let (now, from) = (node.context().clock.now_in_seconds(), cluster.node(1).me());
        let read_at = NowInSeconds(now.0 - GRACE_SECS);
        node.replica()
            .apply_repair(old.clone().into(), read_at)
            .await
            .unwrap_err();
        let created_millis = node.context().clock.unix_millis() - 49 * 3_600_000;
        let late =
            node.writer()
                .apply_late(from, old.encode(), created_millis, node.context().epoch());
        late.await.unwrap_err();
        assert_eq!(node.engine().count(table.id), 0);
        node.replica().apply_repair(old.into(), now).await.unwrap();
        assert_eq!(node.engine().count(table.id), 1);
    });
}

#[test]
fn large_row_is_repaired_in_parts() {
    let config = crate::NodeConfig {
        mutation_bytes_max: 4 << 10,
        ..Default::default()
    };
    crate::testing::with_config(3, 0, &config, async |cluster| {
        cluster.finalize();
        cluster.create_table(3, GRACE_SECS);
        cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD m map<int, text>"));
        let table = cluster.table();
        // Each replica misses a third of the elements.
        for key in 0..42 {
            let absent = 1 + key % 3;
            let value = "x".repeat(500);
            let update = format!("UPDATE ks.t SET m[{key}] = '{value}' WHERE k = 1");
            cluster.set_up(absent, false);
            let written = cluster.execute(1 + absent % 3, &update, Quorum).await;
            written.unwrap();
            cluster.set_up(absent, true);
        }
        cluster.take_calls();
        assert_eq!(repair(cluster, 1, &table).await.incomplete, 0);
        let parts = cluster.take_calls().into_iter().filter(|(_, _, request)| {
            matches!(request, quorate_internode::PeerRequest::Read(command)
                if ReadCommand::decode(command.clone()).unwrap().cells.is_some())
        });
        assert!(parts.count() > 8);
        let first = old_row(&cluster.node(1), &table).await;
        assert!(first.encoded_len() > 42 * 500);
        for number in [2, 3] {
            assert_eq!(old_row(&cluster.node(number), &table).await, first);
        }
    });
}

#[test]
fn late_tombstone_reaches_all_replicas_even_with_a_short_gc_grace() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, 0);
        execute(cluster, "INSERT INTO ks.t (k, v) VALUES (1, 1)", All).await;
        cluster.silence(3, true);
        execute(cluster, "DELETE FROM ks.t WHERE k = 1", Quorum).await;
        cluster.silence(3, false);
        cluster.sleep(Duration::from_mins(1)).await;
        let deleted = old_row(&cluster.node(1), &table).await;
        // The range was compared just before the tombstone reached this replica.
        let node = cluster.node(3);
        for other in cluster.nodes() {
            let message = WatermarkReport {
                purge_before_secs: other.context().clock.now_in_seconds().0
                    - other.replica().watermarks.grace_secs(&table),
                age_secs: 0,
                clock_secs: other.context().clock.now_in_seconds().0,
            };
            let plan = (table.id, other.context().epoch());
            let noted = other.replica().state_of_range(
                plan,
                TokenRange::FULL,
                RangeCommand::SetWatermark(message),
            );
            noted.await.unwrap();
        }
        let (from, created_millis) = (
            cluster.node(1).me(),
            node.context().clock.unix_millis() - 60_000,
        );
        let late = node.writer().apply_late(
            from,
            deleted.encode(),
            created_millis,
            node.context().epoch(),
        );
        late.await.unwrap();
        assert_eq!(left_after_sweeps(cluster, &table).await, [1, 1, 1]);
        let read = cluster
            .execute(3, "SELECT v FROM ks.t WHERE k = 1", All)
            .await;
        let quorate_request::Outcome::Rows(rows) = read.unwrap().outcome else {
            panic!("no rows")
        };
        assert!(rows.rows.is_empty());
    });
}

#[test]
fn watermark_from_a_skewed_clock_is_rejected() {
    with_nodes(2, async |cluster| {
        let table = cluster.create_table(2, 0);
        let node = cluster.node(1);
        let now = node.context().clock.now_in_seconds().0;
        let message = WatermarkReport {
            purge_before_secs: now + 5_000,
            age_secs: 500,
            clock_secs: now + 9_000,
        };
        let plan = (table.id, node.context().epoch());
        let noted = node.replica().state_of_range(
            plan,
            TokenRange::FULL,
            RangeCommand::SetWatermark(message),
        );
        noted.await.unwrap_err();
        assert_eq!(
            node.replica().watermarks.newest(table.id, TokenRange::FULL),
            RepairWatermark::default()
        );
    });
}

#[test]
fn tombstone_is_kept_until_gc_grace_and_the_purge_delay_have_passed() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, GRACE_SECS);
        execute(cluster, "DELETE FROM ks.t WHERE k = 1", All).await;
        cluster.sleep(2 * HOUR).await;
        repair(cluster, 1, &table).await;
        cluster.sleep(3 * HOUR).await;
        assert_eq!(left_after_sweeps(cluster, &table).await, [1, 1, 1]);
        repair(cluster, 1, &table).await;
        for node in cluster.nodes() {
            node.tombstone_gc().compact(&table).await.unwrap();
            assert_eq!(node.engine().count(table.id), 1, "PF1");
        }
        assert_eq!(left_after_sweeps(cluster, &table).await, [0, 0, 0]);
    });
}

#[test]
fn repair_skips_unchanged_ranges() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, GRACE_SECS);
        execute(cluster, "INSERT INTO ks.t (k, v) VALUES (1, 1)", All).await;
        let token = Token::of_key(&KEY);
        let node = cluster.node(1);
        let session = RepairSession {
            read_only: Vec::new(),
            comparer: node.comparer(),
            table: table.id,
            epoch: node.context().epoch(),
            hosts: cluster.nodes().iter().map(Node::me).collect(),
            trigger: RepairTrigger::Background,
        };
        let range = TokenRange::only(token);
        let is_read = async || {
            let baseline = session.exchange_watermarks(range).await.unwrap();
            let is_read = !session.is_unchanged(&baseline);
            let mut left = Some(range);
            let blocked_by = OnceLock::new();
            let watermark = WatermarkGoal {
                grace_secs: GRACE_SECS,
                decider: node.repairer().decider.as_ref(),
                blocked_by: &blocked_by,
            };
            let repaired = session.repair(&mut left, Some(watermark));
            repaired.await.unwrap();
            is_read
        };
        assert!(is_read().await);
        let first = node.replica().watermarks.newest(table.id, range);
        cluster.sleep(HOUR).await;
        assert!(!is_read().await);
        assert!(
            node.replica().watermarks.newest(table.id, range) > first,
            "the watermark advances even so"
        );
        execute(cluster, "INSERT INTO ks.t (k, v) VALUES (1, 2)", All).await;
        assert!(is_read().await);
        cluster.sleep(COMPARISON_AGE_MAX).await;
        assert!(is_read().await, "disks can lose data");
    });
}

#[test]
fn gained_range_has_no_watermark() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, GRACE_SECS);
        cluster.sleep(5 * HOUR).await;
        repair(cluster, 1, &table).await;
        let replicate = |count: u32| {
            cluster.changed(&format!(
                "ALTER KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {count}}}"
            ))
        };
        cluster.publish(&TestCluster::moved(replicate(2)));
        let keyspace_ranges = |node: &Node<TestWorld>| {
            let metadata = node.current_metadata();
            metadata
                .topology()
                .replica_ranges(metadata.keyspace("ks").unwrap())
        };
        let node = cluster.node(1);
        let ranges = keyspace_ranges(&node).into_iter();
        let lost = ranges.filter(|(_, set)| !set.is_natural(node.me()));
        let lost: Vec<TokenRange> = lost.map(|(range, _)| range).collect();
        assert!(!lost.is_empty());
        let has_watermark = |range: &TokenRange| {
            node.replica().watermarks.newest(table.id, *range) != RepairWatermark::default()
        };
        assert!(lost.iter().all(has_watermark));
        cluster.publish(&replicate(3));
        assert!(!lost.iter().any(has_watermark), "PF2");
    });
}

#[test]
fn moving_range_gets_no_watermark() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(2, GRACE_SECS);
        cluster.publish(&cluster.changed(
            "ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
        ));
        assert_eq!(repair(cluster, 1, &table).await.failed, 0);
        let status = cluster.node(1).repairer().status(&table);
        assert!(status.ranges > 0 && status.unproved == status.ranges, "PF2");
    });
}

#[test]
fn periodic_tombstone_gc_skips_unchanged_tables() {
    with_nodes(1, async |cluster| {
        let (table, node) = (cluster.create_table(1, 0), cluster.node(1));
        node.world()
            .spawn(node.tombstone_gc().clone().sweep_rounds());
        for _ in 0..2 {
            execute(cluster, "DELETE FROM ks.t WHERE k = 1", All).await;
            cluster.sleep(4 * HOUR).await;
            assert_eq!(node.engine().count(table.id), 0);
            let sweeps = node.table_stats(&table).sweeps;
            cluster.sleep(4 * HOUR).await;
            assert_eq!(node.table_stats(&table).sweeps, sweeps);
        }
    });
}

#[test]
fn full_pass_purges_sparse_garbage_although_its_job_keeps_restarting() {
    let config = crate::NodeConfig {
        sweep_interval: Duration::from_secs(2),
        full_sweep_interval: Duration::from_secs(24),
        ..crate::NodeConfig::default()
    };
    crate::testing::with_config(1, 0, &config, async |cluster| {
        cluster.finalize();
        let (table, node) = (cluster.create_table(1, 0), cluster.node(1));
        for key in 0..20 {
            execute(
                cluster,
                &format!("INSERT INTO ks.t (k) VALUES ({key})"),
                All,
            )
            .await;
        }
        execute(cluster, "DELETE FROM ks.t WHERE k = 99", All).await;
        for entries in [21, 21, 20] {
            tokio::select! {
                () = node.tombstone_gc().clone().sweep_rounds() => {}
                () = cluster.sleep(Duration::from_secs(11)) => {}
            }
            assert_eq!(node.engine().count(table.id), entries);
        }
    });
}

#[test]
fn every_range_is_repaired_about_once_per_interval() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, GRACE_SECS);
        for node in cluster.nodes() {
            node.world().spawn(node.repairer().clone().repair_rounds());
        }
        let interval = cluster.node(1).config().repair_interval.unwrap();
        cluster.sleep(interval + HOUR).await;
        for hour in 0..100 {
            let status = cluster.node(1).repairer().status(&table);
            let oldest = Duration::from_secs(status.oldest_secs.unwrap().into());
            assert!(
                status.unproved == 0 && oldest < interval + 2 * HOUR,
                "{hour}: {status:?}"
            );
            cluster.sleep(HOUR).await;
        }
    });
}

#[test]
fn repair_failure_names_the_live_replica_that_failed() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, GRACE_SECS);
        cluster.silence(3, true);
        repair(cluster, 1, &table).await;
        let why = || cluster.node(1).repairer().status(&table).why.concat();
        assert!(why().contains("10.0.0.3"), "{}", why());
        cluster.silence(3, false);
        repair(cluster, 2, &table).await;
        assert_eq!(why(), "");
    });
}

/// **OV2**.
#[test]
fn tombstones_are_kept_during_a_backup_that_the_archive_will_extend() {
    use quorate_cluster::{Archive, Job, Selection, Task};
    with_nodes(1, async |cluster| {
        let table = cluster.create_table(1, 0);
        execute(cluster, "DELETE FROM ks.t WHERE k = 1", All).await;
        let mut metadata = cluster.changed("ALTER TABLE ks.t ADD a int");
        let (repository, since) = ("main".to_owned(), metadata.epoch);
        metadata.backups.archive = Some(Archive {
            repository: repository.clone(),
            since,
            keep_secs: 1,
            created: [].into(),
            restored: [].into(),
        });
        let task = Task::Backup {
            repository,
            backup: "b".to_owned(),
            selection: Selection::default(),
            tables: Vec::new(),
            datacenters: Vec::new(),
        };
        metadata.backups.jobs.insert(
            since,
            Arc::new(Job {
                task,
                started_secs: 0,
                is_scheduled: false,
                is_paused: true,
            }),
        );
        cluster.publish(&metadata);
        assert_eq!(left_after_sweeps(cluster, &table).await, [1]);

        let mut metadata = cluster.changed("ALTER TABLE ks.t ADD b int");
        metadata.backups.jobs.clear();
        cluster.publish(&metadata);
        assert_eq!(left_after_sweeps(cluster, &table).await, [0]);
    });
}
