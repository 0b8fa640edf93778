//! Scenarios that restore a snapshot or backup which was taken while the replicas differed.

use super::{DELETE, INSERT, MOMENT, ROWS, ScenarioRunner};
use crate::workload::backups::commands::{Admin, Source, wait_for_jobs};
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
