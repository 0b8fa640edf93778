//! Feed scenarios with unfinished Paxos rounds, of the base table or of the log.

use super::{FeedScript, PASSES, TRUNCATE, is_metadata, is_pass, is_write, pulls_outboxes};
use crate::history::feeds::{FeedTable, FeedWrite, WriteKind};
use crate::plan::NodeIndex;
use crate::scenarios::MOMENT;
use crate::workload::feeds::enabling_statement;
use futures_util::future::{join, join3};
use quorate_data::paxos_state::Message;
use quorate_feed::Start;
use quorate_internode::PeerRequest;
use quorate_types::ConsistencyLevel::{Any, Quorum};
use quorate_types::TableId;
use std::time::Duration;

fn proposed_table(request: &PeerRequest) -> Option<TableId> {
    let PeerRequest::Lwt(bytes) = request else {
        return None;
    };
    match Message::decode(bytes) {
        Ok(Message::Propose(propose)) => Some(propose.instance.table),
        _ => None,
    }
}

fn proposes_rows(request: &PeerRequest) -> bool {
    proposed_table(request).is_some_and(|table| !table.is_feed_log())
}

impl FeedScript {
    pub(super) fn lwt_led_by(&self, leader: NodeIndex) -> Result<FeedWrite, String> {
        let partition = self.partition(|replicas| replicas.first() == Some(&leader))?;
        Ok(FeedWrite::new(WriteKind::Lwt, partition, Quorum))
    }

    /// Crashes a leader that alone has accepted an LWT.
    async fn abandon_proposal(&self, leader: NodeIndex) -> Result<(), String> {
        self.cluster
            .network()
            .drop_if(|_, _, request| proposes_rows(request));
        let crash = async {
            self.runner.sleep(Duration::from_millis(40)).await;
            self.cluster.crash(leader);
        };
        join(self.attempt(self.lwt_led_by(leader)?, &[leader]), crash).await;
        self.cluster.network().drop_if(|_, _, _| false);
        self.runner.sleep(MOMENT).await;
        Ok(())
    }

    /// The first abandoned LWT is superseded, and the second is proposed again.
    pub(crate) async fn lwt_is_abandoned(&self) -> Result<usize, String> {
        let [sequencer, _, leader] = self.log_replicas()?;
        self.abandon_proposal(leader).await?;
        self.send(self.lwt_led_by(leader)?, &[sequencer]).await?;
        self.heal().await?;
        self.abandon_proposal(leader).await?;
        self.heal().await?;
        self.send(self.lwt_led_by(leader)?, &[leader]).await?;
        self.check(Vec::new()).await
    }

    /// One replica applies an LWT. A retry brings it to a quorum, and the first replica loses its disk before a pass.
    pub(crate) async fn decision_outlasts_disk(&self) -> Result<usize, String> {
        let [sequencer, holder, leader] = self.log_replicas()?;
        let network = self.cluster.network();
        network.drop_if(move |from, to, request| {
            is_pass(request) || (from, to) == (leader, sequencer) && proposes_rows(request)
        });
        network.hold_back(|_, request| proposes_rows(request));
        let crash = async {
            self.wait_for_held_message().await;
            network.cut(holder, leader);
            network.release();
            self.runner.sleep(Duration::from_millis(30)).await;
            self.cluster.crash(leader);
        };
        join(
            self.send(self.lwt_led_by(leader)?, &[leader, holder, holder]),
            crash,
        )
        .await
        .0?;
        self.cluster.crash(holder);
        self.cluster.lose_disk(holder);
        self.check(Vec::new()).await
    }

    /// The only replica that has not learned of a TRUNCATE accepts an LWT, after the others have confirmed empty outboxes.
    pub(crate) async fn lwt_spans_truncate(&self) -> Result<usize, String> {
        let [sequencer, acceptor, leader] = self.log_replicas()?;
        let network = self.cluster.network();
        network.drop_if(move |from, to, request| {
            pulls_outboxes(request)
                || [from, to].contains(&acceptor) && (is_metadata(request) || is_pass(request))
        });
        network.hold_back(|_, request| proposes_rows(request));
        let truncate = async {
            self.wait_for_held_message().await;
            let is_paused = || {
                self.cluster
                    .node(leader)
                    .is_some_and(|node| !node.current_metadata().truncating.is_empty())
            };
            let release = async {
                self.wait_until("writes are not paused", is_paused).await?;
                self.runner.sleep(PASSES / 4).await;
                self.runner.release()
            };
            let (truncated, released) = join(self.execute(sequencer, TRUNCATE), release).await;
            truncated.and(released)
        };
        join(self.attempt(self.lwt_led_by(leader)?, &[leader]), truncate)
            .await
            .1?;
        self.check(Vec::new()).await
    }

    /// Only the sequencer accepts its appends, until all nodes lose power. The others then continue without it.
    pub(crate) async fn append_is_undecided(&self) -> Result<usize, String> {
        let [sequencer, second, third] = self.log_replicas()?;
        let consumer = self.consumer(Start::Oldest, false);
        let network = self.cluster.network();
        for sequencer_returns_first in [false, true] {
            self.write(second, Quorum).await?;
            consumer.catch_up(sequencer).await?;
            network
                .drop_if(|_, _, request| proposed_table(request).is_some_and(TableId::is_feed_log));
            self.write(second, Quorum).await?;
            self.runner.sleep(3 * MOMENT).await;
            self.cluster
                .indices()
                .for_each(|node| self.cluster.crash(node));
            network.drop_if(|_, _, _| false);
            self.cluster.start(
                if sequencer_returns_first {
                    sequencer
                } else {
                    third
                },
                false,
            );
            self.cluster.start(second, false);
            self.wait_until("a node does not serve", || {
                self.cluster
                    .node(second)
                    .is_some_and(|node| node.is_serving())
            })
            .await?;
            self.runner.sleep(2 * MOMENT).await;
            self.write(second, Quorum).await?;
            consumer.catch_up(second).await?;
            self.heal().await?;
        }
        self.check(vec![consumer]).await
    }

    /// An undecided LWT, hints, a logged batch and a write in flight all take effect after the feed is enabled.
    pub(crate) async fn writes_precede_feed(&self) -> Result<usize, String> {
        let network = self.cluster.network();
        self.abandon_proposal(2).await?;
        self.heal().await?;
        let outside = self.partition(|replicas| !replicas.contains(&0))?;
        let write = |kind, level| FeedWrite::new(kind, outside, level);
        let is_hint = |request: &PeerRequest| matches!(request, PeerRequest::Hint { .. });
        network.drop_if(move |_, _, request| is_write(request) || is_hint(request));
        self.send(write(WriteKind::Unlogged, Any), &[0]).await?;
        network.drop_if(move |_, _, request| is_hint(request));
        network.hold_back(|_, request| is_write(request));
        let consumer = self.consumer(Start::InitialScan, false);
        let enable = async {
            self.runner.sleep(PASSES / 4).await;
            self.execute(1, &enabling_statement(self.plan, FeedTable::Plain))
                .await?;
            consumer.catch_up(1).await?;
            self.runner.release()
        };
        let batch = FeedWrite {
            partitions: vec![outside, outside + 1],
            ..write(WriteKind::Logged, Quorum)
        };
        let (plain, batch, enabled) = join3(
            self.send(write(WriteKind::Unlogged, Quorum), &[0]),
            self.send(batch, &[0]),
            enable,
        )
        .await;
        enabled.and(plain).and(batch)?;
        self.send(self.lwt_led_by(2)?, &[2]).await?;
        self.check(vec![consumer]).await
    }
}
