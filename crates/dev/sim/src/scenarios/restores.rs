//! Scenarios that restore a snapshot or backup which was taken while the replicas differed, or a point in time while a
//! node restarts.

use super::{
    CLIENT_TIMEOUT, DELETE, INSERT, MOMENT, NODES, ROWS, ScenarioRunner, is_metadata_round,
};
use crate::cluster::convergence::until;
use crate::workload::backups::commands::{Admin, wait_for_jobs};
use crate::workload::restore_source::Source;
use crate::world::WALL_BEGIN_MICROS;
use futures_util::future::join;
use quorate_types::ConsistencyLevel::{All, One};

impl ScenarioRunner {
    pub(super) async fn backup_of_stale_replica(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.without_lagging_node(INSERT).await?;
        let admin = Admin(&self.0, 0);
        admin.init_repository().await?;
        let (_, id) = admin.start_backup().await?;
        wait_for_jobs(&self.0).await?;
        Ok(ROWS - self.restore_and_count(Source::Backup(id)).await?)
    }

    pub(super) async fn snapshot_of_stale_replica(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.query_each_key(0, INSERT, All).await?;
        self.without_lagging_node(DELETE).await?;
        let name = "stale".to_owned();
        Admin(&self.0, 0).create_snapshot(name.clone()).await?;
        self.add_node().await?;
        self.restore_and_count(Source::Snapshot(name)).await
    }

    /// Returns the number of rows that a restore to the present lacks, which is all of them if it is refused. Each range has
    /// one replica, so the restore needs every node's archive.
    pub(super) async fn archive_flush_meets_restart(&self) -> Result<usize, String> {
        let restarted = 1;
        self.create_cluster(1).await?;
        let admin = Admin(&self.0, 0);
        admin.init_repository().await?;
        admin.start_archive().await?;
        let (_, backup) = admin.start_backup().await?;
        wait_for_jobs(&self.0).await?;
        self.sleep(MOMENT).await;
        self.query_each_key(0, INSERT, All).await?;

        let last_run = || self.0.node(0)?.current_metadata().lineage.last_run();
        let earlier_run = last_run();
        self.0
            .network()
            .hold_back(move |from, request| from == restarted && is_metadata_round(request));
        self.0.stop(restarted).await;
        self.start(restarted).await?;
        let begin_run = async {
            // The other nodes have flushed by then.
            self.sleep(MOMENT).await;
            if last_run() != earlier_run {
                return Err("the run has begun too early".to_owned());
            }
            // They also upload on the new timeline without being asked, which could be in time for the restore.
            let others = (0..NODES).filter(|node| *node != restarted);
            let store = self.0.store();
            store.hold_archives(others.map(|node| self.0.host(node)).collect());
            self.release()?;
            until(&self.0, CLIENT_TIMEOUT, "the run does not begin", |_| {
                (last_run() != earlier_run)
                    .then_some(())
                    .ok_or_else(String::new)
            })
            .await?;
            // Long enough for the first flush to end, but not for a second one to time out.
            self.sleep(2 * MOMENT).await;
            store.hold_archives(Vec::new());
            Ok(())
        };
        let now_micros = WALL_BEGIN_MICROS as u64 + self.0.executor().now_micros();
        let present = Source::PointInTime(backup, (now_micros / 1_000_000) as u32);
        let (restored, begun) = join(self.restore_and_count(present), begin_run).await;
        begun?;
        match restored {
            Err(error) if error.contains("the commit log archive") => Ok(ROWS),
            restored => Ok(ROWS - restored?),
        }
    }

    /// Restores the keyspace, and returns the number of rows that the lagging node reads at ONE.
    async fn restore_and_count(&self, source: Source) -> Result<usize, String> {
        Admin(&self.0, 0).start_restore(&source, "restored").await?;
        wait_for_jobs(&self.0).await?;
        self.sleep(MOMENT).await;
        self.query_each_key(
            super::LAGGING_NODE,
            "SELECT k FROM restored.t WHERE k = ?",
            One,
        )
        .await
    }
}
