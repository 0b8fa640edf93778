//! The background work that must finish under a steady fault.

use super::{Coordinator, JOB_TIMEOUT, KEYSPACE, POLL_INTERVAL, metadata_replicas};
use crate::cluster::convergence::until;
use crate::cluster::{Cluster, index_of};
use crate::history::feeds::FeedTable;
use crate::plan::{Disaster, NodeIndex, Plan};
use crate::rng::Rng;
use crate::workload::backups::commands::Admin;
use crate::workload::feeds::Consumer;
use futures_util::StreamExt;
use quorate_cluster::{JobOutcome, Keyspace, Metadata};
use quorate_feed::Start;
use quorate_types::ConsistencyLevel::{All, Quorum};
use std::time::Duration;

/// The number of rows in the table `kept`, and of changes in the feed.
const ROWS: usize = 4;
/// The time that replicas get to export a snapshot.
const EXPORT_DELAY: Duration = Duration::from_secs(1);
const SCAN: &str = "SELECT n FROM steady.kept";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Job {
    Feed,
    ViewBuild,
    ModeChange,
    Restore,
    Undrop,
    Backup,
    Repair,
    Join,
}

impl Job {
    pub(super) fn draw(rng: &mut Rng, plan: &Plan) -> Self {
        let mut jobs = vec![
            Self::ViewBuild,
            Self::ModeChange,
            Self::Restore,
            Self::Undrop,
            Self::Backup,
            Self::Repair,
        ];
        jobs.extend(vec![Self::Feed; if plan.feeds.is_some() { 6 } else { 1 }]);
        // A clone has used the spare machine, and the tuned tables may have quorums that need every replica.
        if plan.disaster != Some(Disaster::Clone) && plan.tuned.is_none() {
            jobs.push(Self::Join);
        }
        rng.pick(&jobs).copied().unwrap_or(Self::Repair)
    }

    /// Runs before the fault.
    pub(super) async fn prepare(self, coordinator: Coordinator<'_>) -> Result<(), String> {
        let Coordinator(cluster, node) = coordinator;
        match self {
            Self::Feed => {
                let text = "CREATE TABLE steady.feed_plain (k int, c int, amount bigint, filler text, \
                            PRIMARY KEY (k, c)) WITH cdc = {'enabled': true, 'streams': 2}";
                return coordinator.run(text, Quorum).await;
            }
            Self::Backup if !cluster.plan().backups => {
                Admin(cluster, node).init_repository().await?;
            }
            // This keyspace has one replica, so any fault would take a majority from it.
            Self::Join => {
                coordinator
                    .run("DROP KEYSPACE IF EXISTS many", Quorum)
                    .await?;
            }
            _ => {}
        }
        let text = "CREATE TABLE steady.kept (k int PRIMARY KEY, n int)";
        coordinator.run(text, Quorum).await?;
        for key in 0..ROWS {
            let text = format!("INSERT INTO steady.kept (k, n) VALUES ({key}, 1)");
            coordinator.run(&text, All).await?;
        }
        Ok(())
    }

    /// Returns whether a group of nodes can finish the job without the others.
    pub(super) fn is_possible(self, plan: &Plan, metadata: &Metadata, group: &[NodeIndex]) -> bool {
        let has_majority = |nodes: &[NodeIndex]| {
            2 * nodes.iter().filter(|node| group.contains(node)).count() > nodes.len()
        };
        // These jobs copy the writes that were acknowledged at LOCAL_QUORUM too.
        let copies = matches!(self, Self::Restore | Self::Undrop | Self::Backup);
        // A movement also has to put them on a local majority.
        let moves = matches!(self, Self::Join | Self::ModeChange);
        let covers = |keyspace: &Keyspace| {
            metadata
                .topology()
                .replica_ranges(keyspace)
                .iter()
                .all(|(_, set)| {
                    let nodes: Vec<_> = set
                        .natural
                        .iter()
                        .map(|one| index_of(one.host_id))
                        .collect();
                    let is_in_group = |host| group.contains(&index_of(host));
                    has_majority(&nodes)
                        && (!copies || set.intersects_local_quorums(&[], is_in_group))
                        && (!moves
                            || metadata
                                .participants()
                                .datacenter_without_majority(set, is_in_group)
                                .is_none())
                })
        };
        let has_replicas = if self == Self::Join {
            // A seed is an address, which two nodes may have exchanged.
            let mut seeds = metadata.present_nodes().filter(|node| {
                (0..plan.seeds).any(|seed| node.internode == crate::cluster::address(seed, 0))
            });
            seeds.any(|node| group.contains(&index_of(node.host_id)))
                && metadata.keyspaces.values().all(|keyspace| covers(keyspace))
        } else {
            metadata
                .keyspace(KEYSPACE)
                .is_ok_and(|keyspace| covers(keyspace))
        };
        has_replicas && has_majority(&metadata_replicas(metadata))
    }

    /// Starts the job, waits for its end, and reads its result.
    pub(super) async fn run(self, coordinator: Coordinator<'_>) -> Result<(), String> {
        let Coordinator(cluster, node) = coordinator;
        let admin = Admin(cluster, node);
        let mut scan = SCAN;
        match self {
            Self::Feed => return follow_feed(coordinator).await,
            Self::ViewBuild => {
                let text = "CREATE MATERIALIZED VIEW steady.by_n AS SELECT * FROM steady.kept \
                            WHERE n IS NOT NULL AND k IS NOT NULL PRIMARY KEY (n, k)";
                coordinator.run(text, Quorum).await?;
                scan = "SELECT n FROM steady.by_n WHERE n = 1";
            }
            Self::ModeChange => {
                let text = "ALTER TABLE steady.kept WITH transactional_mode = 'full'";
                coordinator.run(text, Quorum).await?;
                let text =
                    "BEGIN TRANSACTION SELECT n FROM steady.kept WHERE k = 0; COMMIT TRANSACTION";
                coordinator.select_eventually(text, Quorum).await?;
            }
            Self::Restore => {
                admin.create_snapshot_of(KEYSPACE).await?;
                cluster.executor().sleep(EXPORT_DELAY).await;
                admin
                    .restore_table(KEYSPACE, "kept", Some("copied"))
                    .await?;
                scan = "SELECT n FROM copied.kept";
            }
            Self::Undrop => {
                coordinator.run("DROP TABLE steady.kept", Quorum).await?;
                cluster.executor().sleep(EXPORT_DELAY).await;
                admin.restore_table(KEYSPACE, "kept", None).await?;
            }
            Self::Backup => back_up(admin).await?,
            Self::Repair => repair(coordinator).await?,
            Self::Join => join(cluster).await?,
        }
        let values = coordinator.select_eventually(scan, Quorum).await?;
        if values == [1; ROWS] {
            Ok(())
        } else {
            Err(format!("'{scan}' returned {values:?}"))
        }
    }
}

async fn follow_feed(coordinator: Coordinator<'_>) -> Result<(), String> {
    let Coordinator(cluster, node) = coordinator;
    for key in 0..ROWS {
        let text = format!("INSERT INTO steady.feed_plain (k, c, amount) VALUES ({key}, 0, 0)");
        coordinator.run(&text, Quorum).await?;
    }
    let consumer = Consumer::new(cluster, KEYSPACE, FeedTable::Plain, Start::Oldest, false);
    let ends = coordinator.now() + JOB_TIMEOUT;
    loop {
        let result = consumer.catch_up(node).await;
        let changes = consumer.delivery().changes().count();
        if changes == ROWS {
            return Ok(());
        }
        if changes > ROWS || coordinator.now() > ends {
            return Err(format!("{changes} of {ROWS} changes arrived: {result:?}"));
        }
        cluster.executor().sleep(POLL_INTERVAL).await;
    }
}

async fn back_up(admin: Admin<'_>) -> Result<(), String> {
    let (cluster, id) = (admin.0, admin.start_backup_of(KEYSPACE).await?);
    let has_succeeded = |cluster: &Cluster| -> Result<(), String> {
        let metadata = cluster.newest_metadata().ok_or("no node is running")?;
        let job = metadata.backups.history.get(&id).ok_or("it is running")?;
        if job.outcome == JobOutcome::Succeeded {
            Ok(())
        } else {
            Err(job.message.clone())
        }
    };
    until(
        cluster,
        JOB_TIMEOUT,
        "the backup does not succeed",
        has_succeeded,
    )
    .await
}

async fn repair(Coordinator(cluster, node): Coordinator<'_>) -> Result<(), String> {
    let repaired = cluster.request(node, JOB_TIMEOUT, |node| {
        node.repairer()
            .repair(&node.tables(KEYSPACE, "kept"))
            .1
            .collect::<Vec<_>>()
    });
    match repaired.await.unwrap_or_default().last() {
        Some(sum) if sum.failed == 0 => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

async fn join(cluster: &Cluster) -> Result<(), String> {
    let spare = cluster.plan().nodes;
    cluster.start(spare, false);
    let has_joined = |cluster: &Cluster| match cluster.node(spare) {
        Some(node) if node.is_serving() => Ok(()),
        _ => Err(format!("node {spare} does not serve")),
    };
    until(cluster, JOB_TIMEOUT, "the join does not end", has_joined).await
}
