//! Feed scenarios in which a pass races with a write, a TRUNCATE or a movement.

use super::{FeedScript, PASSES, TRUNCATE, is_metadata, is_pass, is_write, pulls_outboxes};
use crate::history::feeds::{FeedWrite, WriteKind};
use crate::plan::NodeIndex;
use crate::scenarios::MOMENT;
use crate::workload::topology::remove_node;
use futures_util::future::join;
use quorate_feed::Start;
use quorate_internode::PeerRequest;
use quorate_request::Frontend;
use quorate_types::ConsistencyLevel::{One, Quorum};
use std::time::Duration;

/// Enough writes to span several passes.
const LATER_WRITES: usize = 16;

impl FeedScript {
    pub(super) async fn wait_for_held_message(&self) {
        while self.cluster.network().held_back() == 0 {
            self.runner.sleep(Duration::from_millis(1)).await;
        }
    }

    /// A write reaches its replicas between the publication of later ones and their release.
    pub(crate) async fn change_arrives_late(&self) -> Result<usize, String> {
        let write = FeedWrite::new(
            WriteKind::Unlogged,
            self.partition(|replicas| !replicas.contains(&0))?,
            Quorum,
        );
        self.cluster
            .network()
            .hold_back(|from, request| from == 0 && is_write(request));
        let later_writes = async {
            for _ in 0..LATER_WRITES {
                self.send(write.clone(), &[1]).await?;
                self.runner.sleep(Duration::from_millis(50)).await;
            }
            self.runner.release()
        };
        let (late, later) = join(self.send(write.clone(), &[0]), later_writes).await;
        late.and(later)?;
        let published = self.published_ids(1).await?.len();
        self.require(
            published == 1 + LATER_WRITES,
            "the next pass omits the late change",
        );
        self.check(Vec::new()).await
    }

    /// Two writes fall between the reads of two outboxes, and the second outbox has only the later write.
    pub(crate) async fn writes_overtake_pass(&self) -> Result<usize, String> {
        let [sequencer, second, third] = self.log_replicas()?;
        let network = self.cluster.network();
        // An idle stream has no pass to hold back.
        self.write(sequencer, Quorum).await?;
        self.runner.sleep(PASSES).await;
        network.hold_back(move |from, request| from == sequencer && is_pass(request));
        self.wait_for_held_message().await;
        network.drop_if(move |_, to, request| to == third && is_write(request));
        self.write(sequencer, Quorum).await?;
        self.runner.sleep(Duration::from_millis(1)).await;
        network
            .drop_if(move |_, to, request| to == second && (is_write(request) || is_pass(request)));
        self.write(sequencer, Quorum).await?;
        self.runner.release()?;
        self.runner.sleep(PASSES).await;
        self.check(Vec::new()).await
    }

    /// One replica's copy of a write is published before a TRUNCATE, and the write is planned again after it.
    pub(crate) async fn write_spans_truncate(&self) -> Result<usize, String> {
        self.write(0, Quorum).await?;
        self.cluster
            .network()
            .hold_back(|_, request| is_write(request));
        let truncate = async {
            self.wait_for_held_message().await;
            self.execute(1, TRUNCATE).await?;
            self.runner.release()
        };
        let (written, truncated) = join(self.write(0, Quorum), truncate).await;
        truncated.and(written)?;
        self.check(Vec::new()).await
    }

    /// The sequencer does not learn of a TRUNCATE, but is offered a later write.
    pub(crate) async fn sequencer_misses_truncate(&self) -> Result<usize, String> {
        let [sequencer, second, _] = self.log_replicas()?;
        let network = self.cluster.network();
        self.write(second, Quorum).await?;
        self.runner.sleep(PASSES).await;
        // The sequencer learns that writes are paused, so the truncation follows while its stream is still awake.
        let node = self.cluster.node(sequencer).ok_or("the node is down")?;
        let before = node.metadata().epoch;
        network.drop_if(move |from, to, request| {
            let is_cut = [from, to].contains(&sequencer) && is_metadata(request);
            // No other node may take over.
            from != sequencer && pulls_outboxes(request) || is_cut && node.metadata().epoch > before
        });
        // The stream is idle by the time that the statement stops waiting for the sequencer, so the write must not wait.
        let write_later = async {
            for _ in 0..100 {
                let select = "SELECT c FROM ks.feed_plain WHERE k = 0";
                if self.execute(second, select).await? == 0 {
                    return self.write(second, Quorum).await;
                }
                self.runner.sleep(PASSES / 10).await;
            }
            Err("the table was not truncated".to_owned())
        };
        // The statement takes effect, but may report the node that has not confirmed it.
        let (_, written) = join(self.execute(second, TRUNCATE), write_later).await;
        written?;
        self.runner.sleep(2 * MOMENT).await;
        self.check(Vec::new()).await
    }

    /// Stores a change only in the outbox of one node, and stalls the feed. A read copies its row to the other replicas.
    async fn strand_change(&self, holder: NodeIndex) -> Result<(), String> {
        let partition = self.partition(|replicas| replicas.contains(&holder))?;
        self.cluster
            .network()
            .drop_if(|_, _, request| is_write(request) || is_pass(request));
        // The sequencer must have no pages from before.
        self.runner.sleep(PASSES).await;
        self.send(
            FeedWrite::new(WriteKind::Unlogged, partition, One),
            &[holder],
        )
        .await?;
        self.execute(
            holder,
            &format!("SELECT c FROM ks.feed_plain WHERE k = {partition}"),
        )
        .await?;
        self.runner.sleep(2 * MOMENT).await;
        Ok(())
    }

    pub(crate) async fn outbox_outlasts_node(&self) -> Result<usize, String> {
        let [sequencer, _, holder] = self.log_replicas()?;
        self.strand_change(holder).await?;
        remove_node(&self.cluster, sequencer, holder, false).await;
        self.stop_when_retired(holder).await?;
        self.check_loss(sequencer, false).await
    }

    async fn stop_when_retired(&self, holder: NodeIndex) -> Result<(), String> {
        self.wait_until("the node does not retire", || {
            self.cluster
                .node(holder)
                .is_some_and(|node| node.movements().has_retired())
        })
        .await?;
        self.cluster.crash(holder);
        Ok(())
    }

    /// Decommissions the only node that has a change, and blocks its handover.
    async fn strand_handover(&self, sequencer: NodeIndex, holder: NodeIndex) -> Result<(), String> {
        self.strand_change(holder).await?;
        self.cluster.network().drop_if(|_, _, request| {
            pulls_outboxes(request) || matches!(request, PeerRequest::Hint { .. })
        });
        remove_node(&self.cluster, sequencer, holder, false).await;
        self.wait_until("the node does not leave", || self.cluster.has_left(holder))
            .await
    }

    pub(crate) async fn truncate_precedes_handover(&self) -> Result<usize, String> {
        let [sequencer, _, holder] = self.log_replicas()?;
        self.strand_handover(sequencer, holder).await?;
        self.check_truncate_fails(sequencer, "not yet handed over")
            .await
    }

    /// Requires that TRUNCATE fails for a reason, and succeeds after the faults have ended.
    async fn check_truncate_fails(&self, node: NodeIndex, reason: &str) -> Result<usize, String> {
        let early = self.execute(node, TRUNCATE).await;
        self.require(
            early.is_err_and(|error| error.contains(reason)),
            "TRUNCATE does not wait for the change",
        );
        self.check(Vec::new()).await?;
        self.execute(node, TRUNCATE).await?;
        Ok(self.failures())
    }

    pub(crate) async fn handover_is_cut_short(&self) -> Result<usize, String> {
        let [sequencer, _, holder] = self.log_replicas()?;
        self.strand_handover(sequencer, holder).await?;
        self.cluster.die(holder);
        self.check_loss(sequencer, true).await
    }

    pub(crate) async fn handover_is_confirmed_late(&self) -> Result<usize, String> {
        let [sequencer, _, holder] = self.log_replicas()?;
        let network = self.cluster.network();
        self.strand_handover(sequencer, holder).await?;
        self.runner.sleep(2 * MOMENT).await;
        network.drop_if(move |from, _, request| from == holder && is_metadata(request));
        // Longer than one attempt to commit.
        self.runner.sleep(Duration::from_secs(45)).await;
        network.drop_if(|_, _, _| false);
        self.stop_when_retired(holder).await?;
        self.check_loss(sequencer, false).await
    }

    pub(crate) async fn handover_follows_loss(&self) -> Result<usize, String> {
        let [sequencer, _, holder] = self.log_replicas()?;
        self.strand_handover(sequencer, holder).await?;
        self.cluster.crash(holder);
        self.cluster.lose_log(holder);
        self.cluster.start(holder, false);
        self.check_loss(sequencer, true).await
    }

    pub(crate) async fn outbox_is_not_synced(&self) -> Result<usize, String> {
        self.cluster.network().drop_if(|_, _, _| true);
        self.write(0, One).await?;
        self.cluster.crash(0);
        self.heal().await?;
        self.runner.sleep(2 * MOMENT).await;
        self.check_loss(1, true).await
    }

    /// Like [`Self::check`], and also requires that a consumer on `node` gets `replica_lost`, or that it does not.
    async fn check_loss(&self, node: NodeIndex, is_expected: bool) -> Result<usize, String> {
        self.check(Vec::new()).await?;
        let consumer = self.consumer(Start::Oldest, false);
        consumer.catch_up(node).await?;
        self.require(
            consumer.delivery().reports_loss() == is_expected,
            "replica_lost is missing, or has no cause",
        );
        Ok(self.failures())
    }

    pub(crate) async fn outbox_outlasts_range(&self) -> Result<usize, String> {
        self.strand_change_outside_range().await?;
        self.check(Vec::new()).await
    }

    pub(crate) async fn truncate_follows_movement(&self) -> Result<usize, String> {
        self.strand_change_outside_range().await?;
        self.cluster
            .network()
            .drop_if(|_, _, request| pulls_outboxes(request));
        self.check_truncate_fails(0, "could not be published").await
    }

    async fn strand_change_outside_range(&self) -> Result<(), String> {
        let holder = 1;
        self.strand_change(holder).await?;
        self.execute(0, "ALTER KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 2, 'dc2': 0}").await?;
        self.runner.start(holder).await?;
        self.wait_until("the node does not clean up", || {
            self.cluster
                .node(holder)
                .is_some_and(|node| node.movements().has_cleaned_up())
        })
        .await
    }
}
