//! Scripted scenarios in which a disk, a clock or the link to a datacenter fails.

use super::{
    CLIENT_TIMEOUT, DELETE, GRACE, INSERT, LAGGING_NODE, MOMENT, NODES, REQUEST_TIMEOUT, ROWS,
    SELECT, ScenarioRunner,
};
use crate::cluster::Cluster;
use crate::cluster::convergence::until;
use crate::disk_profile::DiskProfile;
use futures_util::future::{join, join_all, join3};
use quorate_internode::PeerRequest;
use quorate_request::Frontend;
use quorate_types::ConsistencyLevel::{All, LocalQuorum, One, Quorum};
use std::time::Duration;

impl ScenarioRunner {
    pub(super) async fn quorum_outlasts_log(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.0.crash(LAGGING_NODE);
        self.query_each_key(0, INSERT, Quorum).await?;
        // At once, because tombstone GC would flush the rows.
        self.0.crash(1);
        self.0.lose_log(1);
        self.0.start(LAGGING_NODE, false);
        self.start(1).await?;
        // The two replicas are now the only quorum of some rows.
        self.0.crash(2);
        self.sleep(REQUEST_TIMEOUT).await;
        Ok(ROWS - self.query_each_key(0, SELECT, Quorum).await?)
    }

    pub(super) async fn copy_outlasts_deletion(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.query_each_key(0, INSERT, All).await?;
        let copy = self.0.copy_disk(LAGGING_NODE).await?;
        self.query_each_key(0, DELETE, All).await?;
        self.purge_tombstones().await?;
        self.0.restore_disk(copy);
        self.start(LAGGING_NODE).await?;
        self.query_each_key(0, SELECT, All).await
    }

    pub(super) async fn writes_precede_detection(&self) -> Result<usize, String> {
        self.create_cluster(NODES as u64).await?;
        let copy = self.0.copy_disk(LAGGING_NODE).await?;
        self.purge_tombstones().await?;
        (0..LAGGING_NODE).for_each(|node| self.0.crash(node));
        self.0.restore_disk(copy);
        self.sleep(GRACE).await;
        self.query_each_key(LAGGING_NODE, INSERT, One).await?;
        (1..LAGGING_NODE).for_each(|node| self.0.start(node, false));
        self.start(0).await?;
        Ok(ROWS - self.query_each_key(0, SELECT, All).await?)
    }

    /// Returns the number of reads that succeed without their row. A fenced node may refuse them.
    pub(super) async fn clone_takes_writes(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        let copy = self.0.copy_disk(LAGGING_NODE).await?;
        let requests = async {
            // The clone is fenced for more than one request timeout.
            self.sleep(4 * REQUEST_TIMEOUT).await;
            self.0.crash(1);
            self.sleep(MOMENT).await;
            self.query_each_key(0, INSERT, Quorum).await?;
            // For some rows, only node 2 and the clone have the write.
            self.0.start(1, false);
            self.sleep(REQUEST_TIMEOUT).await;
            self.0.crash(2);
            self.sleep(REQUEST_TIMEOUT).await;
            let reads = (0..ROWS)
                .map(|key| self.query(LAGGING_NODE, SELECT.replace('?', &key.to_string()), Quorum));
            Ok(join_all(reads)
                .await
                .into_iter()
                .filter(|rows| *rows == Ok(0))
                .count())
        };
        join(self.0.run_clone(copy, true, CLIENT_TIMEOUT), requests)
            .await
            .1
    }

    /// Returns 1 if the original does not fence itself. Both processes would then vote in the metadata log.
    pub(super) async fn clone_outruns_gossip(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        let copy = self.0.copy_disk(LAGGING_NODE).await?;
        let original = self.0.node(LAGGING_NODE).ok_or("the original is down")?;
        self.0.network().drop_if(|_, to, request| {
            to == LAGGING_NODE && matches!(request, PeerRequest::Gossip { .. })
        });
        let requests = async {
            self.sleep(4 * REQUEST_TIMEOUT).await;
            // This makes the original fetch the metadata, whether or not it succeeds.
            drop(
                self.query(LAGGING_NODE, "ALTER TABLE ks.t ADD v int".to_owned(), One)
                    .await,
            );
        };
        let fenced = until(
            &self.0,
            CLIENT_TIMEOUT,
            "the original is not fenced",
            |cluster| {
                (!original.is_up(cluster.host(LAGGING_NODE)))
                    .then_some(())
                    .ok_or_else(String::new)
            },
        );
        let ((), (), fenced) = join3(
            self.0.run_clone(copy, true, CLIENT_TIMEOUT),
            requests,
            fenced,
        )
        .await;
        Ok(fenced.is_err().into())
    }

    pub(super) async fn clock_jumps_ahead(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.query(0, "ALTER TABLE ks.t ADD v int".to_owned(), One)
            .await?;
        self.query_each_key(0, "UPDATE ks.t USING TTL 7200 SET v = 1 WHERE k = ?", All)
            .await?;
        self.0.set_clock_ahead(LAGGING_NODE, 3);
        self.sleep(GRACE).await;
        let compacted = self
            .0
            .request(LAGGING_NODE, CLIENT_TIMEOUT, |node| async move {
                for table in node.tables("ks", "t") {
                    drop(node.tombstone_gc().compact(&table).await);
                }
            });
        compacted
            .await
            .map_err(|error| format!("compaction ended as {error:?}"))?;
        self.0.set_clock_ahead(LAGGING_NODE, 0);
        self.repair(0).await?;
        Ok(ROWS - self.query_each_key(0, SELECT, All).await?)
    }

    pub(super) async fn leader_misses_deletion(&self) -> Result<usize, String> {
        const INCREMENT: &str = "UPDATE ks.n SET c = c + 1 WHERE k = ?";
        self.create_cluster(3).await?;
        let create = "CREATE TABLE ks.n (k int PRIMARY KEY, c counter)";
        self.query(0, create.to_owned(), One).await?;
        self.query_each_key(LAGGING_NODE, INCREMENT, All).await?;
        // Only a clean stop keeps the leader's shard id.
        self.0.stop(LAGGING_NODE).await;
        self.sleep(MOMENT).await;
        self.query_each_key(0, "DELETE FROM ks.n WHERE k = ?", Quorum)
            .await?;
        self.start(LAGGING_NODE).await?;
        self.query_each_key(LAGGING_NODE, INCREMENT, All).await?;
        Ok(ROWS
            - self
                .query_each_key(0, "SELECT k, c FROM ks.n WHERE k = ?", All)
                .await?)
    }

    /// Returns the number of requests that fail.
    pub(super) async fn disk_stalls(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        // Every read then asks the stalled replica too, and read repair must not wait for it.
        let speculate = "ALTER TABLE ks.t WITH speculative_retry = 'ALWAYS'";
        self.query(0, speculate.to_owned(), One).await?;
        let stalled = DiskProfile {
            is_stalled: true,
            ..DiskProfile::HEALTHY
        };
        self.0.set_disk_profile(LAGGING_NODE, stalled);
        self.query_each_key(0, INSERT, Quorum).await?;
        self.sleep(2 * REQUEST_TIMEOUT).await;
        let requests = (ROWS..2 * ROWS).flat_map(|key| {
            let insert = |key: usize| INSERT.replace('?', &key.to_string());
            [
                SELECT.replace('?', &(key - ROWS).to_string()),
                format!("{} IF NOT EXISTS", insert(key)),
                format!(
                    "BEGIN BATCH {}; {}; APPLY BATCH",
                    insert(key + 100),
                    insert(key + 200)
                ),
            ]
        });
        let outcomes = join_all(requests.map(|text| self.query(0, text, Quorum))).await;
        Ok(outcomes.iter().filter(|outcome| outcome.is_err()).count())
    }

    /// Returns the number of lost rows. All rows count as lost if the join does not finish.
    pub(super) async fn join_beside_full_disk(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.without_lagging_node(INSERT).await?;
        let full = DiskProfile {
            is_at_reserve: true,
            ..DiskProfile::HEALTHY
        };
        self.0.set_disk_profile(LAGGING_NODE, full);
        if self.add_node().await.is_err() {
            return Ok(ROWS);
        }
        self.0.set_disk_profile(LAGGING_NODE, DiskProfile::HEALTHY);
        Ok(ROWS - self.query_each_key(LAGGING_NODE, SELECT, Quorum).await?)
    }

    /// Returns the number of entries that the replica lacks after its hints have arrived.
    pub(super) async fn view_replica_is_away(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.query(0, "ALTER TABLE ks.t ADD v int".to_owned(), One)
            .await?;
        let view = "CREATE MATERIALIZED VIEW ks.by_v AS SELECT * FROM ks.t WHERE v IS NOT NULL AND k IS NOT NULL \
                    PRIMARY KEY (v, k) WITH gc_grace_seconds = 10";
        self.query(0, view.to_owned(), One).await?;
        self.sleep(2 * GRACE).await;
        self.0.crash(LAGGING_NODE);
        self.sleep(MOMENT).await;
        self.query_each_key(0, "INSERT INTO ks.t (k, v) VALUES (?, ?)", Quorum)
            .await?;
        self.sleep(2 * GRACE).await;
        self.start(LAGGING_NODE).await?;
        self.sleep(REQUEST_TIMEOUT).await;
        // The hints for the rows have expired, and a read of the view needs the rows too.
        self.query_each_key(0, SELECT, All).await?;
        let select = "SELECT k FROM ks.by_v WHERE v = ?";
        Ok(ROWS - self.query_each_key(LAGGING_NODE, select, One).await?)
    }

    /// Returns 1 if the datacenter does not get a metadata replica again.
    pub(super) async fn datacenter_returns(&self) -> Result<usize, String> {
        const REMOTE: usize = 1;
        const LIMIT: Duration = Duration::from_mins(15);
        let is_replica = |expected: bool| {
            move |cluster: &Cluster| {
                let metadata = cluster.newest_metadata().ok_or("no node runs")?;
                let replicas = &metadata.metadata_replicas.0;
                if replicas.contains(&cluster.host(REMOTE)) == expected {
                    Ok(())
                } else {
                    Err(format!("the metadata replicas are {replicas:?}"))
                }
            }
        };
        self.create_cluster(3).await?;
        until(
            &self.0,
            LIMIT,
            "a datacenter has no replica",
            is_replica(true),
        )
        .await?;
        self.0.crash(REMOTE);
        until(
            &self.0,
            LIMIT,
            "the replica is not replaced",
            is_replica(false),
        )
        .await?;
        self.start(REMOTE).await?;
        let returned = until(
            &self.0,
            LIMIT,
            "the replica does not return",
            is_replica(true),
        );
        Ok(usize::from(returned.await.is_err()))
    }

    /// Returns the number of acknowledged writes that are lost.
    pub(super) async fn datacenter_misses_truncate(&self) -> Result<usize, String> {
        const REMOTE: usize = 1;
        self.create_cluster(3).await?;
        let network = self.0.network();
        let cut_off = async {
            // Odd seeds let the preparation through.
            while network.next_proposer().await.is_ok()
                && self.0.plan().seed % 2 == 1
                && self.is_before_preparation()
            {}
            for other in (0..NODES).filter(|other| *other != REMOTE) {
                network.cut(REMOTE, other);
                network.cut(other, REMOTE);
            }
        };
        let (truncated, ()) = join(self.query(0, "TRUNCATE ks.t".to_owned(), One), cut_off).await;
        if truncated.is_ok() {
            return Err("the TRUNCATE succeeded".to_owned());
        }
        let acknowledged = self
            .query_each_key(REMOTE, INSERT, LocalQuorum)
            .await
            .map_or(0, |_| ROWS);
        network.heal();
        self.start(REMOTE).await?;
        Ok(acknowledged.saturating_sub(self.query_each_key(0, SELECT, All).await?))
    }

    /// Returns the number of writes that fail one timeout after the coordinator of a TRUNCATE has died.
    pub(super) async fn truncate_is_abandoned(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        let kill = async {
            while self.0.network().next_proposer().await.is_ok() && self.is_before_preparation() {}
            self.0.crash(0);
        };
        let (truncated, ()) = join(self.query(0, "TRUNCATE ks.t".to_owned(), One), kill).await;
        if truncated.is_ok() {
            return Err("the TRUNCATE succeeded".to_owned());
        }
        self.sleep(4 * MOMENT).await;
        let is_paused = !self.is_before_preparation();
        Ok(if is_paused {
            ROWS
        } else {
            self.query_each_key(1, INSERT, Quorum)
                .await
                .map_or(ROWS, |_| 0)
        })
    }

    fn is_before_preparation(&self) -> bool {
        self.0.newest_metadata().is_some_and(|metadata| {
            metadata.level >= quorate_cluster::Level::PREPARED_TRUNCATE
                && metadata.truncating.is_empty()
        })
    }
}
