//! What operators ask of a node, and the background work that needs nobody to ask.

use crate::World;
use crate::context::NodeContext;
use crate::membership::gossip::Gossiper;
use crate::membership::metadata_log::MetadataService;
use crate::services::counters::CounterService;
use quorate_cluster::Level;
use quorate_cluster::NodeChange;
use quorate_cluster::TableSchema;
use quorate_cluster::Transformation;
use quorate_engine::Engine;
use quorate_engine::EngineError;
use quorate_engine::HintSummary;
use quorate_gossip::ApplicationState;
use quorate_gossip::EndpointState;
use quorate_types::HostId;
use quorate_types::RequestError;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

/// How long a node that stops waits for hints to be stored.
const LATE_WRITES_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a node says how much it holds.
const LOAD_INTERVAL: Duration = Duration::from_secs(20);

/// One node of the cluster as this one sees it.
#[derive(Debug, Clone)]
pub struct NodeStatus {
    /// What the metadata says of it.
    pub node: quorate_cluster::Node,
    /// Whether it is thought alive.
    pub up: bool,
    /// Bytes of rows it holds, as it said last.
    pub load_bytes: Option<u64>,
    /// The share of the ring it owns, 0 to 1.
    pub owns: f64,
}

/// Hints kept here for another node.
#[derive(Debug, Clone)]
pub struct HintTarget {
    /// What is kept.
    pub backlog: HintSummary,
    /// Whether they are being delivered.
    pub up: bool,
}

/// Executes the admin commands that belong to no other service.
#[derive(Clone)]
pub(crate) struct Admin<W: World>(Arc<AdminInner<W>>);

struct AdminInner<W: World> {
    context: NodeContext<W>,
    metadata_service: MetadataService<W>,
    gossiper: Gossiper<W>,
    counter_service: CounterService<W>,
}

impl<W: World> Deref for Admin<W> {
    type Target = NodeContext<W>;

    fn deref(&self) -> &NodeContext<W> {
        &self.0.context
    }
}

impl<W: World> Admin<W> {
    pub(crate) fn new(
        context: &NodeContext<W>,
        metadata_service: &MetadataService<W>,
        gossiper: &Gossiper<W>,
        counter_service: &CounterService<W>,
    ) -> Self {
        Self(Arc::new(AdminInner {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            gossiper: gossiper.clone(),
            counter_service: counter_service.clone(),
        }))
    }

    fn metadata_service(&self) -> &MetadataService<W> {
        &self.0.metadata_service
    }

    fn gossiper(&self) -> &Gossiper<W> {
        &self.0.gossiper
    }

    fn counter_service(&self) -> &CounterService<W> {
        &self.0.counter_service
    }

    /// Every node that has not left, with its share of the ring (or of `keyspace`'s replicas).
    pub(crate) fn statuses(&self, keyspace: Option<&str>) -> Vec<NodeStatus> {
        let metadata = self.current_metadata();
        let keyspace = keyspace.and_then(|name| metadata.keyspaces.get(name));
        let shares = metadata.ownership(keyspace.map(Arc::as_ref));
        metadata
            .present_nodes()
            .map(|node| {
                // What gossip says: a single refused connection is no verdict.
                let up = self.gossip().is_up(node.host_id);
                NodeStatus {
                    up,
                    load_bytes: self.load_of(node.host_id),
                    owns: shares.get(&node.host_id).copied().unwrap_or(0.0),
                    node: node.clone(),
                }
            })
            .collect()
    }

    fn load_of(&self, host: HostId) -> Option<u64> {
        if host == self.me() {
            return Some(self.load());
        }
        self.gossiped_number(host, ApplicationState::Load)
    }

    /// Bytes of rows on this node.
    fn load(&self) -> u64 {
        let metadata = self.current_metadata();
        let keyspaces = metadata.keyspaces.values();
        keyspaces.map(|keyspace| self.bytes_of(keyspace)).sum()
    }

    /// Hints that wait here.
    pub(crate) fn pending_hints(&self) -> Vec<HintTarget> {
        let backlogs = self.engine().hint_summary().into_iter();
        backlogs
            .map(|backlog| HintTarget {
                up: self.is_peer_up(backlog.target),
                backlog,
            })
            .collect()
    }

    /// Writes a table's memtables to files.
    ///
    /// # Errors
    /// What the engine said.
    pub(crate) async fn flush(&self, table: &TableSchema) -> Result<(), EngineError> {
        self.engine().flush(Some(table.id)).await
    }

    /// Ends an upgrade: the cluster writes the formats of this build from now on. Gives its level.
    ///
    /// # Errors
    /// A node cannot read them, or is down: it may be on its way back to the old build. Or it could not be written down.
    pub(crate) async fn finalize(&self) -> Result<Level, RequestError> {
        let (level, metadata) = (
            Level::of_build(&self.identity().build),
            self.current_metadata(),
        );
        for node in metadata.present_nodes().filter(|_| metadata.level < level) {
            // What it says itself is newer than what is written down.
            let says =
                |state: &EndpointState| state.value(ApplicationState::Build).map(Level::of_build);
            let runs = self.gossip().endpoint(node.host_id).and_then(says);
            let why = if !self.is_peer_up(node.host_id) {
                "is down, so its version cannot be checked: start it"
            } else if runs < Some(level) {
                "runs an older build: upgrade it"
            } else {
                continue;
            };
            return Err(RequestError::Invalid(format!(
                "cannot finalize the upgrade: node {} {why} first, or remove it from the cluster",
                node.internode
            )));
        }
        let (_, metadata) = self
            .metadata_service()
            .commit(Transformation::Nodes(NodeChange::Finalize { level }))
            .await?;
        Ok(metadata.level)
    }

    /// Waits for the failure after which the engine takes no writes, and says what failed. By then
    /// this node takes no more clients, and its peers know that it stops: they keep hints at once.
    pub(crate) async fn out_of_service(&self) -> String {
        let reason = self.engine().poisoned().await;
        self.stop_serving();
        self.gossiper().gossip_shutdown();
        reason
    }

    /// Stops taking clients, tells the peers, and makes everything durable, hints for replicas that are
    /// late among it: the process may end.
    ///
    /// # Errors
    /// What the engine said.
    pub(crate) async fn drain(&self) -> Result<(), EngineError> {
        self.set_serving(false);
        self.gossiper().gossip_shutdown();
        self.hint_late_writes(LATE_WRITES_TIMEOUT).await;
        self.engine().close().await?;
        self.gossiper().peer_progress().close(self.gossiper()).await;
        if let Err(error) = self.counter_service().counters().close(self.world()).await {
            // Then the next start begins shards of another id.
            tracing::warn!(
                error,
                "failed to store this node's counter shard ID; the next start will use a new one"
            );
        }
        Ok(())
    }

    /// Tells the peers how much this node holds, and how much more it could, now and then.
    pub(crate) async fn gossip_load(self) {
        loop {
            let load = self.load();
            self.gossip().set(ApplicationState::Load, load.to_string());
            self.publish_free_space();
            self.world().sleep(LOAD_INTERVAL).await;
        }
    }
}
