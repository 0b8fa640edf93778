//! Forced metadata recovery. If a majority of the metadata replicas is permanently lost, an operator declares this, and
//! the remaining nodes continue without them.

use super::MetadataService;
use crate::World;
use quorate_gossip::EndpointState;
use quorate_types::{Epoch, HostId, RequestError};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The minimum distance by which the recovered epoch is ahead.
const EPOCH_JUMP_MIN: u64 = 10_000;
/// The range of a random offset, so that two simultaneous recoveries are unlikely to get the same epoch.
const EPOCH_JUMP_JITTER: u64 = 1_000;
/// The interval at which the peers' epochs are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl<W: World> MetadataService<W> {
    /// Removes permanently lost nodes from the metadata replicas. Entries that only they know are lost.
    ///
    /// # Errors
    /// If a majority of the metadata replicas is up, if one of the lost nodes is up, or if another node has
    /// newer metadata.
    pub async fn recover_metadata(
        self: &Arc<Self>,
        lost: &BTreeSet<HostId>,
    ) -> Result<(), RequestError> {
        let context = &self.context;
        let invalid = |message: String| Err(RequestError::Invalid(message));
        let metadata = context.current_metadata();
        if let Some(host) = lost.iter().find(|host| context.is_peer_up(**host)) {
            return invalid(format!("node {host} is up, so it cannot be declared lost"));
        }
        let up = metadata
            .metadata_replicas
            .iter()
            .filter(|host| context.is_peer_up(**host));
        if up.count() > metadata.metadata_replicas.len() / 2 {
            return invalid("a majority of the metadata replicas is up, so recovery is not needed; use `quorate admin remove` to remove dead nodes".to_owned());
        }
        // A node that is down but not lost may have newer metadata, or be in another network partition.
        let mut present = metadata.present_nodes();
        let unknown =
            present.find(|node| !lost.contains(&node.host_id) && !context.is_peer_up(node.host_id));
        if let Some(node) = unknown {
            return invalid(format!(
                "node {} is down: start it, or add it to the list of lost nodes",
                context.cluster.named(node.host_id)
            ));
        }
        let epoch_of = |state: &EndpointState| {
            let epoch = state.value(quorate_gossip::ApplicationState::Epoch)?;
            epoch.parse().ok().map(Epoch)
        };
        let published = context.cluster.gossip_states().into_iter();
        let mut published = published.filter(|(host, ..)| context.is_peer_up(*host));
        let newer = published.find(|(_, state, _)| epoch_of(state) > Some(metadata.epoch));
        if let Some((host, ..)) = newer {
            return invalid(format!(
                "node {} has newer metadata: run the command on that node, or retry in a moment",
                context.cluster.named(host)
            ));
        }
        // The clock gives a later recovery a larger epoch, whatever became of earlier ones.
        let least = (metadata.epoch.0 + EPOCH_JUMP_MIN).max(context.clock.unix_millis());
        let epoch = Epoch(least + context.world.random() % EPOCH_JUMP_JITTER);
        let recovered = metadata.recovered(lost, epoch);
        let deciders = recovered.metadata_replicas.0.clone();
        super::majority::check_can_decide(&context.peers, &deciders, false)?;
        tracing::warn!(
            epoch = recovered.epoch.0,
            lost = lost
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(", "),
            "forced metadata recovery: removing the lost nodes from the metadata replicas"
        );
        self.install_state(&recovered.encode(), Some(metadata.epoch))
            .await?;
        context.forks.peer_histories().confirm();
        let ends = context.now().after(context.config.metadata_timeout);
        while context.now() < ends {
            let published = context.cluster.gossip_states().into_iter();
            let followed = published.filter(|(host, state, _)| {
                deciders.contains(host) && epoch_of(state) >= Some(epoch)
            });
            if followed.count() > deciders.len() / 2 {
                return Ok(());
            }
            context.world.sleep(POLL_INTERVAL).await;
        }
        let message = "the metadata was recovered on this node, but a majority of the new metadata replicas \
             has not confirmed it yet; check `quorate admin describecluster`";
        Err(RequestError::Server(message.to_owned()))
    }
}
