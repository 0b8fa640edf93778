//! Scenarios in which LWTs stay undecided while their rows are deleted and the tombstones are purged.

use super::{DELETE, GRACE, LAGGING_NODE, MOMENT, REQUEST_TIMEOUT, ROWS, SELECT, ScenarioRunner};
use quorate_data::paxos_state::Message;
use quorate_internode::PeerRequest;
use quorate_types::ConsistencyLevel::{All, One, Serial};

fn is_proposal(request: &PeerRequest) -> bool {
    let PeerRequest::Lwt(bytes) = request else {
        return false;
    };
    matches!(Message::decode(bytes), Ok(Message::Propose(_)))
}

impl ScenarioRunner {
    /// Leaves an insert of each row that only its leader has accepted.
    async fn abandon_inserts(&self) -> Result<(), String> {
        let network = self.0.network();
        network.drop_if(|_, _, request| is_proposal(request));
        let insert = "INSERT INTO ks.t (k) VALUES (?) IF NOT EXISTS";
        if self.query_each_key(0, insert, One).await.is_ok() {
            return Err("the inserts were decided".to_owned());
        }
        self.sleep(REQUEST_TIMEOUT).await;
        network.drop_if(|_, _, _| false);
        Ok(())
    }

    /// Incremental background repairs must apply the inserts, and only those that were not deleted may be visible.
    pub(super) async fn lwt_outlasts_deletion(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.repair(0).await?;
        self.abandon_inserts().await?;
        self.query_each_key(0, DELETE, All).await?;
        self.sleep(5 * GRACE).await;
        let resurrected = self.query_each_key(0, SELECT, Serial).await?;
        if resurrected > 0 {
            return Ok(resurrected);
        }
        self.abandon_inserts().await?;
        self.sleep(5 * GRACE).await;
        Ok(ROWS - self.query_each_key(0, SELECT, Serial).await?)
    }

    pub(super) async fn commit_outlasts_deletion(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        // The commits must still be young enough to be accepted when the watermark has taken effect.
        let grace = 4 * GRACE;
        let alter = format!(
            "ALTER TABLE ks.t WITH gc_grace_seconds = {}",
            grace.as_secs()
        );
        self.query(0, alter, One).await?;
        self.abandon_inserts().await?;
        self.query_each_key(0, DELETE, All).await?;
        self.sleep(grace + MOMENT).await;
        let network = self.0.network();
        network.drop_if(|_, to, request| {
            to == LAGGING_NODE
                && (is_proposal(request) || matches!(request, PeerRequest::Hint { .. }))
        });
        self.repair(0).await?;
        self.sleep(2 * GRACE).await;
        network.drop_if(|_, _, _| false);
        self.sleep(GRACE).await;
        self.query_each_key(0, SELECT, All).await
    }
}
