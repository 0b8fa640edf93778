//! Feed scenarios about reading: bodies, expiry, current rows and the initial scan.

use super::{FeedScript, PASSES, is_pass, is_write};
use crate::history::feeds::{FeedTable, FeedWrite, WriteKind};
use crate::plan::NodeIndex;
use crate::scenarios::MOMENT;
use crate::workload::feeds::{LARGE_BYTES, enabling_statement, wait_until_published};
use crate::world::WALL_BEGIN_MICROS;
use futures_util::future::join;
use quorate_cluster::log_table::stream_id;
use quorate_data::Mutation;
use quorate_feed::{ChangeId, FeedError, Start};
use quorate_internode::PeerRequest;
use quorate_types::ConsistencyLevel::{All, One, Quorum};
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::time::Duration;

fn large_write(partition: i64, filler_bytes: usize) -> FeedWrite {
    FeedWrite {
        filler_bytes,
        ..FeedWrite::new(WriteKind::Unlogged, partition, Quorum)
    }
}

impl FeedScript {
    /// Bodies first reach no quorum. They then miss a replica, which serves a consumer while the sequencer is down.
    pub(crate) async fn replica_lacks_bodies(&self) -> Result<usize, String> {
        let [sequencer, second, lagging] = self.log_replicas()?;
        let network = self.cluster.network();
        // A later start would repair the segments while it looks for the oldest.
        let consumer = self.consumer(Start::Oldest, false);
        consumer.catch_up(lagging).await?;
        self.cluster.crash(lagging);
        network.drop_if(|_, _, request| {
            matches!(request, PeerRequest::Mutate(bytes) if Mutation::peek(bytes).is_ok_and(|(table, ..)| table.is_feed_log()))
        });
        // The last needs two parts.
        for bytes in [LARGE_BYTES, 0, 700_000] {
            self.send(large_write(0, bytes), &[second]).await?;
            self.runner.sleep(2 * MOMENT).await;
            network.drop_if(|_, _, _| false);
        }
        self.heal().await?;
        self.cluster.crash(sequencer);
        self.write(second, Quorum).await?;
        self.runner.sleep(MOMENT).await;
        consumer.catch_up(lagging).await?;
        self.check(vec![consumer]).await
    }

    pub(super) async fn published_ids(&self, node: NodeIndex) -> Result<Vec<ChangeId>, String> {
        let consumer = self.consumer(Start::Oldest, false);
        consumer.catch_up(node).await?;
        Ok(consumer
            .delivery()
            .changes()
            .map(|(_, change)| change.id)
            .collect())
    }

    /// A replica returns with a published change in its outbox, first within the retention period and then after it. Once
    /// the log has deleted the ID, the replica returns once more, from an old copy of its disk.
    pub(crate) async fn change_ids_expire(&self) -> Result<usize, String> {
        let [sequencer, second, third] = self.log_replicas()?;
        let early = self.consumer(Start::Oldest, false);
        early.catch_up(second).await?;
        self.write(sequencer, All).await?;
        self.cluster.crash(sequencer);
        self.runner.sleep(MOMENT).await;
        let first = self.published_ids(second).await?;
        self.runner.sleep(Duration::from_secs(35)).await;
        self.heal().await?;
        wait_until_published(&self.cluster).await?;
        self.require(
            first.len() == 1 && self.published_ids(second).await? == first,
            "a change repeats within the retention period",
        );

        self.write(sequencer, All).await?;
        self.cluster.crash(third);
        let old_disk = self.cluster.snapshot_disk(third);
        self.runner.sleep(Duration::from_secs(150)).await;
        self.cluster.crash(sequencer);
        self.heal().await?;
        wait_until_published(&self.cluster).await?;
        self.require(
            self.published_ids(second).await?.is_empty(),
            "a change repeats after the retention period",
        );

        let log = self.log_table()?;
        let disk = self.cluster.disk(second).ok_or("no disk")?;
        self.runner.sleep(Duration::from_mins(4)).await;
        // The head, the tombstone and the Paxos state remain.
        self.wait_until("the log is not purged", || {
            lock(&disk)
                .tables
                .get(&log)
                .is_some_and(|log| log.len() <= 3)
        })
        .await?;
        self.cluster.restore_disk(old_disk);
        self.heal().await?;
        wait_until_published(&self.cluster).await?;
        self.require(
            self.published_ids(second).await?.is_empty(),
            "an old disk repeats a change",
        );
        self.write(sequencer, All).await?;
        wait_until_published(&self.cluster).await?;
        let expired = early.read(second, 2, false, 5 * MOMENT).await;
        self.require(
            matches!(expired, Err(FeedError::Expired { .. })),
            "an expired cursor is accepted",
        );
        Ok(self.failures())
    }

    /// The only replica that has a published write takes no part in the read of its current row.
    pub(crate) async fn quorum_lacks_change(&self) -> Result<usize, String> {
        let [sequencer, _, holder] = self.log_replicas()?;
        let consumer = self.consumer(Start::InitialScan, true);
        consumer.catch_up(sequencer).await?;
        self.cluster
            .network()
            .drop_if(|_, _, request| is_write(request));
        self.write(holder, One).await?;
        self.runner.sleep(PASSES).await;
        self.cluster.crash(holder);
        self.runner.sleep(MOMENT).await;
        consumer.catch_up(sequencer).await?;
        self.check(vec![consumer]).await
    }

    /// A mirror is rebuilt after `replica_lost`, while only hints have a published write.
    pub(crate) async fn hint_outlasts_loss(&self) -> Result<usize, String> {
        let (coordinator, holder) = (0, 1);
        let partition = self.partition(|replicas| !replicas.contains(&coordinator))?;
        self.cluster.network().drop_if(move |_, to, request| {
            to != holder && is_write(request) || matches!(request, PeerRequest::Hint { .. })
        });
        self.send(
            FeedWrite::new(WriteKind::Unlogged, partition, One),
            &[coordinator],
        )
        .await?;
        self.check_scan_waits_after_loss(coordinator, holder).await
    }

    /// Like [`Self::hint_outlasts_loss`], but only the batch log has the write.
    pub(crate) async fn batch_outlasts_loss(&self) -> Result<usize, String> {
        let (coordinator, holder) = (0, 1);
        let partition = self.partition(|replicas| !replicas.contains(&coordinator))?;
        let metadata = self.cluster.newest_metadata().ok_or("no node is running")?;
        self.cluster
            .network()
            .drop_if(move |_, to, request| match request {
                PeerRequest::Mutate(mutation)
                | PeerRequest::MutateChecked(mutation)
                | PeerRequest::Hint { mutation, .. } => {
                    to != holder
                        && Mutation::peek(mutation)
                            .is_ok_and(|(table, ..)| metadata.feed_of(table).is_some())
                }
                _ => false,
            });
        let batch = FeedWrite {
            partitions: vec![
                partition,
                self.partition(|replicas| replicas.contains(&coordinator))?,
            ],
            ..FeedWrite::new(WriteKind::Logged, partition, Quorum)
        };
        let restart = async {
            self.runner.sleep(PASSES).await;
            // Restart all nodes, so that the coordinator stores no hints and the others postpone their next replay.
            self.cluster
                .indices()
                .for_each(|node| self.cluster.restart_if_running(node));
        };
        join(self.attempt(batch, &[coordinator]), restart).await;

        self.check_scan_waits_after_loss(coordinator, holder).await
    }

    async fn check_scan_waits_after_loss(
        &self,
        coordinator: NodeIndex,
        holder: NodeIndex,
    ) -> Result<usize, String> {
        self.runner.sleep(PASSES).await;
        self.cluster.crash(holder);
        self.cluster.lose_log(holder);
        self.runner.start(holder).await?;
        self.runner.sleep(2 * MOMENT).await;
        let consumer = self.consumer(Start::InitialScan, false);
        let early = consumer.catch_up(coordinator).await;
        self.require(
            early.is_err_and(|error| error.contains("delivering hints")),
            "the scan does not wait for the late write",
        );
        self.check(vec![consumer]).await
    }

    /// Scans end without the only replica of an earlier write, and get that write when it returns. Further scans change their
    /// node after each page, under load.
    pub(crate) async fn scan_is_interrupted(&self) -> Result<usize, String> {
        for partition in 0..12 {
            self.send(large_write(partition % 4, 100_000), &[0]).await?;
        }
        self.cluster
            .network()
            .drop_if(|from, _, request| from == 2 && is_write(request));
        self.write(2, One).await?;
        self.runner.sleep(PASSES).await;
        self.cluster.crash(2);
        self.runner.sleep(3 * MOMENT).await;
        let scans = || [false, true].map(|has_rows| self.consumer(Start::InitialScan, has_rows));
        let early = scans();
        for consumer in &early {
            consumer.catch_up(0).await?;
        }
        self.heal().await?;
        let consumers = scans();
        let mut pages = 0;
        for consumer in &consumers {
            while consumer.is_scanning() {
                consumer
                    .read(pages % 3, 2, false, MOMENT)
                    .await
                    .map_err(|error| error.to_string())?;
                pages += 1;
                self.send(large_write(pages as i64 % 4, 0), &[0]).await?;
            }
        }
        self.require(pages > 6, "the scans have too few pages");
        // The current rows of this change fill several pages.
        self.execute(0, "DELETE FROM ks.feed_plain USING TIMESTAMP 1 WHERE k = 1")
            .await?;
        self.check(early.into_iter().chain(consumers).collect())
            .await
    }

    /// Each window of the CQL log is read once, while a change is about to enter it.
    pub(crate) async fn windows_precede_changes(&self) -> Result<usize, String> {
        let (mut start, mut rows) = (0, 0);
        for node in self.cluster.indices() {
            self.write(node, Quorum).await?;
            let end = (WALL_BEGIN_MICROS as u64 + self.cluster.executor().now_micros()) / 1_000
                + PASSES.as_millis() as u64;
            let text = format!(
                "SELECT c FROM ks.feed_plain_scylla_cdc_log WHERE \"cdc$stream_id\" = 0x{:032x} \
                 AND \"cdc$time\" >= minTimeuuid({start}) AND \"cdc$time\" < minTimeuuid({end})",
                u128::from_be_bytes(stream_id(0))
            );
            rows += self.execute(node, &text).await?;
            start = end;
        }
        self.require(
            rows == self.cluster.plan().nodes,
            "the windows do not have each change once",
        );
        self.check(Vec::new()).await
    }

    /// A feed with unpublished changes is disabled and enabled again.
    pub(crate) async fn feed_is_replaced(&self) -> Result<usize, String> {
        let old = self.consumer(Start::Oldest, false);
        self.write(0, All).await?;
        old.catch_up(0).await?;
        self.cluster
            .network()
            .drop_if(|_, _, request| is_pass(request));
        self.write(0, All).await?;
        self.cluster.crash(2);
        self.execute(0, "ALTER TABLE ks.feed_plain WITH cdc = false")
            .await?;
        let disabled = old.read(1, 1, false, 5 * MOMENT).await;
        self.require(
            matches!(disabled, Err(FeedError::Disabled(_))),
            "a disabled feed is read",
        );
        self.heal().await?;
        self.cluster
            .network()
            .drop_if(|from, to, _| from == 1 || to == 1);
        self.execute(0, &enabling_statement(self.plan, FeedTable::Plain))
            .await?;
        self.runner.sleep(MOMENT).await;
        let new = self.consumer(Start::Oldest, false);
        new.catch_up(0).await?;
        let behind = new.read(1, 1, false, 15 * MOMENT).await;
        self.require(
            matches!(behind, Err(FeedError::Request(RequestError::Overloaded(_)))),
            "a node that does not know the feed yet stops its consumer",
        );
        self.heal().await?;
        let foreign = old.read(2, 1, false, 5 * MOMENT).await;
        self.require(
            foreign == Err(FeedError::ForeignCursor),
            "the cursor of the old feed is accepted",
        );
        self.write(0, All).await?;
        wait_until_published(&self.cluster).await?;
        self.require(
            self.published_ids(2).await?.len() == 1,
            "the new feed has old changes",
        );
        Ok(self.failures())
    }
}
