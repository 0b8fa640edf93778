//! The way back when most of the nodes that decide about the metadata are lost at once, and for good: an operator says so, and those
//! that are left decide without them.

use super::MetadataService;
use crate::World;
use quorate_gossip::EndpointState;
use quorate_types::Epoch;
use quorate_types::HostId;
use quorate_types::RequestError;
use std::collections::BTreeSet;
use std::time::Duration;

/// How far ahead the recovered state is at least.
const LEAP_MIN: u64 = 10_000;
/// Two operators who recover in the same moment had better not come to the same epoch.
const LEAP_SPREAD: u64 = 1_000;
/// Between two looks who has heard of it.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

impl<W: World> MetadataService<W> {
    /// Has other nodes decide about the metadata in the place of these, which will never come back. What they alone have decided is
    /// lost.
    ///
    /// # Errors
    /// When enough of the others can decide without that, when one of them is up, or another node knows more than this one.
    pub(crate) async fn recover_metadata(
        &self,
        lost: &BTreeSet<HostId>,
    ) -> Result<(), RequestError> {
        let invalid = |message: String| Err(RequestError::Invalid(message));
        let metadata = self.current_metadata();
        if let Some(host) = lost.iter().find(|host| self.is_peer_up(**host)) {
            return invalid(format!("node {host} is up, so it cannot be declared lost"));
        }
        let up = metadata
            .metadata_replicas
            .iter()
            .filter(|host| self.is_peer_up(**host));
        if up.count() > metadata.metadata_replicas.len() / 2 {
            return invalid("a majority of the metadata replicas is up, so recovery is not needed; use `quorate admin remove` to remove dead nodes".to_owned());
        }
        // Whoever is down and not lost may know of later changes, or be with others elsewhere.
        let mut present = metadata.present_nodes();
        let unknown =
            present.find(|node| !lost.contains(&node.host_id) && !self.is_peer_up(node.host_id));
        if let Some(node) = unknown {
            return invalid(format!(
                "node {} is down: start it, or add it to the list of lost nodes",
                self.named(node.host_id)
            ));
        }
        let epoch_of = |state: &EndpointState| {
            let epoch = state.value(quorate_gossip::ApplicationState::Epoch)?;
            epoch.parse().ok().map(Epoch)
        };
        let told = self.gossip_states().into_iter();
        let mut told = told.filter(|(host, ..)| self.is_peer_up(*host));
        let newer = told.find(|(_, state, _)| epoch_of(state) > Some(metadata.epoch));
        if let Some((host, ..)) = newer {
            return invalid(format!(
                "node {} has newer metadata: run the command on that node, or retry in a moment",
                self.named(host)
            ));
        }
        // A later recovery comes to a larger epoch, whatever became of earlier ones.
        let least = (metadata.epoch.0 + LEAP_MIN).max(self.unix_millis());
        let epoch = Epoch(least + self.world().random() % LEAP_SPREAD);
        let recovered = metadata.recovered(lost, epoch);
        let deciders = recovered.metadata_replicas.clone();
        self.check_can_decide(&deciders)?;
        tracing::warn!(
            epoch = recovered.epoch.0,
            lost = super::describe::list(lost),
            "forced metadata recovery: removing the lost nodes from the metadata replicas"
        );
        self.install_state(&recovered.encode(), Some(metadata.epoch))
            .await?;
        let ends = self.now().after(self.config().metadata_timeout);
        while self.now() < ends {
            let told = self.gossip_states().into_iter();
            let followed = told.filter(|(host, state, _)| {
                deciders.contains(host) && epoch_of(state) >= Some(epoch)
            });
            if followed.count() > deciders.len() / 2 {
                return Ok(());
            }
            self.world().sleep(LOOK_INTERVAL).await;
        }
        let message = "the metadata was recovered on this node, but a majority of the new metadata replicas \
             has not confirmed it yet; check `quorate admin describecluster`";
        Err(RequestError::Server(message.to_owned()))
    }
}
