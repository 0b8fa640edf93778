//! Admin commands for status, flush, upgrade and shutdown, and the job that gossips this node's load.

use crate::World;
use crate::context::NodeContext;
use crate::membership::gossip::Gossiper;
use crate::membership::metadata_log::MetadataService;
use crate::services::counters::CounterService;
use futures_util::future::{Either, select};
use quorate_cluster::{Level, NodeChange, TableSchema, Transformation};
use quorate_engine::prelude::*;
use quorate_engine::{EngineError, HintSummary};
use quorate_gossip::{ApplicationState, EndpointState};
use quorate_types::{HostId, RequestError};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// How long a stopping node waits for hints to be stored.
const LATE_WRITES_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which a node gossips its load.
const LOAD_INTERVAL: Duration = Duration::from_secs(20);

/// The failure that has stopped a node. Only recovery can determine the state on disk, so the process must exit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OutOfService {
    /// A failed write has left the storage engine's state on disk unknown.
    #[error("the node stopped because it can no longer write: {0}")]
    Storage(String),
    /// A job that the node cannot do without has panicked.
    #[error("the node stopped because {0}")]
    Job(String),
}

/// The status of a cluster member, as seen by this node.
#[derive(Debug, Clone)]
pub struct NodeStatus {
    /// The member's entry in the metadata.
    pub node: quorate_cluster::Node,
    /// Whether gossip considers the member up.
    pub up: bool,
    /// The size of its data in bytes, as last reported.
    pub load_bytes: Option<u64>,
    /// Its share of the ring, from 0 to 1.
    pub owns: f64,
}

/// The hints that this node stores for one target.
#[derive(Debug, Clone)]
pub struct HintTarget {
    /// The number, size and age of the hints.
    pub backlog: HintSummary,
    /// Whether the target is up, so that the hints are being delivered.
    pub up: bool,
}

/// Executes the admin commands that belong to no other service.
pub struct Admin<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    gossiper: Arc<Gossiper<W>>,
    counter_service: Arc<CounterService<W>>,
}

impl<W: World> Admin<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        gossiper: &Arc<Gossiper<W>>,
        counter_service: &Arc<CounterService<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            gossiper: gossiper.clone(),
            counter_service: counter_service.clone(),
        })
    }

    /// Returns the status of every node that has not left, with its share of the ring or of `keyspace`'s
    /// replicas.
    pub fn statuses(&self, keyspace: Option<&str>) -> Vec<NodeStatus> {
        let metadata = self.context.current_metadata();
        let keyspace = keyspace.and_then(|name| metadata.keyspaces.get(name));
        let shares = metadata.topology().ownership(keyspace.map(Arc::as_ref));
        metadata
            .present_nodes()
            .map(|node| {
                // Use gossip's verdict: a single refused connection does not mean that the node is down.
                let up = self.context.gossip().is_up(node.host_id);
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
        if host == self.context.me() {
            return Some(self.load());
        }
        self.context
            .cluster
            .gossiped_number(host, ApplicationState::Load)
    }

    /// Returns the size of this node's data in bytes.
    fn load(&self) -> u64 {
        let context = &self.context;
        let metadata = context.current_metadata();
        let keyspaces = metadata.keyspaces.values();
        keyspaces.map(|keyspace| context.bytes_of(keyspace)).sum()
    }

    /// Returns the hints stored on this node, by target.
    pub fn pending_hints(&self) -> Vec<HintTarget> {
        let backlogs = self.context.engine().hint_summary().into_iter();
        backlogs
            .map(|backlog| HintTarget {
                up: self.context.is_peer_up(backlog.target),
                backlog,
            })
            .collect()
    }

    /// Flushes the memtables of a table to disk.
    ///
    /// # Errors
    /// The engine's error.
    pub async fn flush(&self, table: &TableSchema) -> Result<(), EngineError> {
        self.context.engine().flush(Some(table.id)).await
    }

    /// Finalizes an upgrade, so that the cluster writes the formats of this build. Returns the format level.
    ///
    /// # Errors
    /// If a node runs an older build, if a node is down (it might be rolling back), or if the change cannot
    /// be committed.
    pub async fn finalize(&self) -> Result<Level, RequestError> {
        let context = &self.context;
        let (level, metadata) = (
            Level::of_build(&context.identity().build),
            context.current_metadata(),
        );
        for node in metadata.present_nodes().filter(|_| metadata.level < level) {
            // The gossiped build is more recent than the one in the metadata.
            let gossiped =
                |state: &EndpointState| state.value(ApplicationState::Build).map(Level::of_build);
            let runs = context.gossip().endpoint(node.host_id).and_then(gossiped);
            let why = if !context.is_peer_up(node.host_id) {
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
            .metadata_service
            .commit(Transformation::Nodes(NodeChange::Finalize { level }))
            .await?;
        Ok(metadata.level)
    }

    /// Waits until the engine or a critical job has failed, and returns the reason. By then this node has stopped
    /// serving clients and has announced its shutdown, so that peers store hints at once.
    pub(crate) async fn out_of_service(&self) -> OutOfService {
        let reason = match select(
            pin!(self.context.engine().poisoned()),
            pin!(self.context.jobs().failure()),
        )
        .await
        {
            Either::Left((reason, _)) => OutOfService::Storage(reason),
            Either::Right((reason, _)) => OutOfService::Job(reason),
        };
        self.context.status.stop_serving();
        self.gossiper.gossip_shutdown();
        reason
    }

    /// Stops serving clients, announces the shutdown and makes all data durable, including hints for replicas
    /// that have not replied. The process may then exit.
    ///
    /// # Errors
    /// The engine's error.
    pub(crate) async fn drain(&self) -> Result<(), EngineError> {
        let context = &self.context;
        context.status.set_serving(false);
        self.gossiper.gossip_shutdown();
        context
            .requests
            .hint_late_writes(&context.world, LATE_WRITES_TIMEOUT)
            .await;
        context.lag.save_run_clocks(&context.runs).await;
        context.engine().close().await?;
        context.lag.save(&context.requests).await;
        self.gossiper.peer_progress().close(&self.gossiper).await;
        if let Err(error) = self.counter_service.counters().close::<W>(context).await {
            // The next start then uses a new shard id.
            tracing::warn!(
                error = error.to_string(),
                "failed to store this node's counter shard ID; the next start will use a new one"
            );
        }
        Ok(())
    }

    /// Gossips this node's load and free disk space periodically.
    pub(crate) async fn gossip_load(self: Arc<Self>) {
        loop {
            let load = self.load();
            self.context
                .gossip()
                .set(ApplicationState::Load, load.to_string());
            self.context.health.publish_free_space();
            self.context.world.sleep(LOAD_INTERVAL).await;
        }
    }
}
