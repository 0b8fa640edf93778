//! Feed scenarios in which replicas admit a write before a TRUNCATE, and queue it after they have confirmed empty outboxes.

use super::{FeedScript, PASSES, TRUNCATE, pulls_outboxes};
use crate::engine::SimEngine;
use crate::history::feeds::FeedTable;
use crate::plan::NodeIndex;
use crate::scenarios::is_metadata_round;
use futures_util::future::join;
use quorate_data::field::Field;
use quorate_feed::Request;
use quorate_internode::PeerRequest;
use quorate_types::ConsistencyLevel::Quorum;

fn asks_if_drained(request: &PeerRequest) -> bool {
    matches!(request, PeerRequest::Feed(bytes) if Request::parse(bytes).is_some_and(|request| request.barrier.is_some()))
}

impl FeedScript {
    /// The replicas must reject the write, so that its coordinator plans it again after the TRUNCATE.
    pub(crate) async fn write_follows_drain(&self) -> Result<usize, String> {
        let replicas: [NodeIndex; 3] = self.log_replicas()?;
        self.queue_after_drain(&replicas, self.write(0, Quorum))
            .await??;
        self.check(Vec::new()).await
    }

    /// The acceptors reject the proposal, but have applied it and remember its outcome. The leader's next round finds that
    /// outcome after the TRUNCATE has discarded the change.
    pub(crate) async fn lwt_is_found_applied(&self) -> Result<usize, String> {
        let [sequencer, acceptor, leader] = self.log_replicas()?;
        let lwt = self.lwt_led_by(leader)?;
        self.queue_after_drain(&[sequencer, acceptor], self.attempt(lwt, &[leader]))
            .await?;
        self.check(Vec::new()).await
    }

    /// Runs `write` and a TRUNCATE. The `replicas` queue the write between the drain and the commit of the truncation,
    /// and no pass publishes it.
    async fn queue_after_drain<T>(
        &self,
        replicas: &[NodeIndex],
        write: impl Future<Output = T>,
    ) -> Result<T, String> {
        let metadata = self.cluster.newest_metadata().ok_or("no node is running")?;
        let table = metadata
            .table("ks", FeedTable::Plain.name())
            .map_err(|error| error.to_string())?;
        let engines: Vec<_> = replicas
            .iter()
            .filter_map(|replica| Some(self.cluster.node(*replica)?.engine().clone()))
            .collect();
        for engine in &engines {
            engine.delay_writes(table.id);
        }
        let network = self.cluster.network();
        network.drop_if(|_, _, request| pulls_outboxes(request));
        let mut has_drain_begun = false;
        network.hold_back(move |_, request| {
            has_drain_begun |= asks_if_drained(request);
            has_drain_begun && is_metadata_round(request)
        });
        let queue = async {
            self.wait_for_held_message().await;
            for engine in &engines {
                engine.queue_delayed_writes();
            }
            self.runner.sleep(PASSES / 4).await;
            self.runner.release()
        };
        let truncate = async {
            self.wait_until("a replica does not admit the write", || {
                engines.iter().all(SimEngine::has_delayed_writes)
            })
            .await?;
            let (truncated, released) = join(self.execute(1, TRUNCATE), queue).await;
            truncated.and(released)
        };
        let (outcome, truncated) = join(write, truncate).await;
        truncated.map(|()| outcome)
    }
}
