//! Collects a snapshot of this node's state, from which `quorate_system` computes the system tables.

use crate::World;
use crate::context::NodeContext;
use crate::services::prepared::PreparedStatements;
use crate::services::reports::LocalReporter;
use crate::services::reports::keys::may_see_keys;
use crate::statements::access::has_secret;
use crate::statements::clients::Clients;
use crate::statements::size_estimates::{replicated_ranges, sample, size_estimates};
use crate::statements::traces::Tracer;
use crate::statements::{native_of, traces};
use bytes::Bytes;
use quorate_cluster::{Metadata, TableSchema};
use quorate_data::memory::MemoryTable;
use quorate_data::partition::PartitionEstimate;
use quorate_data::{DataReply, ReadCommand, partition};
use quorate_engine::prelude::*;
use quorate_gossip::{ApplicationState, EndpointState};
use quorate_request::Login;
use quorate_system::{
    GossipFact, GossipView, IndexView, LocalNode, NodeView, PeerTrafficView, PreparedView,
    Snapshot, SupersededWrite,
};
use quorate_types::{Endpoint, HostId, RequestError};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// The column names of gossip values in `system_views.gossip_info`.
const GOSSIP_FACTS: [(ApplicationState, &str); 6] = [
    (ApplicationState::Datacenter, "dc"),
    (ApplicationState::Rack, "rack"),
    (ApplicationState::Load, "load"),
    (ApplicationState::Build, "release_version"),
    (
        ApplicationState::InternodeAddress,
        "internal_address_and_port",
    ),
    (ApplicationState::Ready, "rpc_ready"),
];

/// The number of rounds of reads after which a request computes the whole table. Each round has a cost that grows with
/// the number of partitions, and a long `IN` list can take thousands of rounds.
const SELECTIVE_ROUNDS_MAX: u32 = 16;

/// The rows of a system table that one request has computed.
#[derive(Default)]
pub(crate) struct ComputedRows {
    pub(crate) rows: MemoryTable,
    /// Whether they serve any read.
    is_complete: bool,
    rounds: u32,
}

/// Computes the system tables from this node's state.
pub(crate) struct SystemTables<W: World> {
    context: Arc<NodeContext<W>>,
    tracer: Arc<Tracer<W>>,
    clients: Clients,
    prepared: Arc<PreparedStatements>,
    reporter: Arc<LocalReporter<W>>,
}

impl<W: World> SystemTables<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        tracer: &Arc<Tracer<W>>,
        prepared: Arc<PreparedStatements>,
        reporter: &Arc<LocalReporter<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            tracer: tracer.clone(),
            clients: Clients::default(),
            prepared,
            reporter: reporter.clone(),
        })
    }

    /// Returns the open client connections.
    pub(crate) fn clients(&self) -> &Clients {
        &self.clients
    }

    /// Returns all rows of a system table, or `None` if the table is not one. Size estimates and the tables that show
    /// the report have no rows.
    pub(crate) fn system_table(
        &self,
        table: &TableSchema,
        metadata: &Metadata,
    ) -> Option<MemoryTable> {
        let snapshot = self.snapshot(table, metadata, None);
        quorate_system::contents(table.id, &snapshot)
    }

    /// Computes the rows that the next reads of a request need, as `login` may see them.
    pub(crate) async fn compute(
        &self,
        table: &TableSchema,
        metadata: &Metadata,
        login: Option<&Login>,
        commands: &[ReadCommand],
        computed: &mut ComputedRows,
    ) -> Result<(), RequestError> {
        if computed.is_complete {
            return Ok(());
        }
        computed.rounds += 1;
        let selected = (computed.rounds <= SELECTIVE_ROUNDS_MAX).then_some(commands);
        let sections = quorate_system::report_sections(table);
        let mut sizes = Vec::new();
        let mut report = None;
        let mut is_partial = false;
        if quorate_system::shows_size_estimates(table) {
            // These take disk reads, so they are never computed in advance.
            sizes = size_estimates(&self.context, table, metadata, commands).await;
            is_partial = true;
        } else if quorate_system::shows_table_statistics(table) {
            let tables = quorate_system::measured_tables(table, metadata, selected);
            report = Some(self.reporter.for_tables(tables).await?);
            is_partial = selected.is_some();
        } else if !sections.is_empty() {
            report = Some(self.reporter.for_viewer(sections, login).await?);
        }
        let snapshot = Snapshot {
            sizes,
            report: report.as_ref(),
            ..self.snapshot(table, metadata, login)
        };
        let contents =
            quorate_system::contents_for(table.id, &snapshot, selected).unwrap_or_default();
        computed.is_complete = !is_partial && !contents.is_partial;
        computed.rows = contents.rows;
        Ok(())
    }

    /// Returns the state that a table shows, without sizes and report.
    fn snapshot<'a>(
        &self,
        table: &TableSchema,
        metadata: &'a Metadata,
        login: Option<&Login>,
    ) -> Snapshot<'a> {
        let identity = self.context.identity();
        let broadcast = identity.internode.shown_address(identity.native.as_ref());
        let native = identity
            .native
            .as_ref()
            .and_then(Endpoint::socket_address)
            .unwrap_or(broadcast);
        let gossip = self.context.cluster.gossip_states();
        let generation = gossip
            .first()
            .map_or(0, |(_, state, _)| generation_of(state));
        // Drivers read `local` and `peers` constantly, so costly data is collected only for the tables that
        // show it.
        let (keyspace, name) = (table.keyspace.as_str(), table.name.as_str());
        Snapshot {
            metadata,
            for_superuser: login.is_some_and(|login| metadata.roles.is_superuser(&login.role)),
            local: LocalNode {
                host_id: self.context.me(),
                generation,
                native,
                broadcast,
                listen: broadcast,
            },
            nodes: self.node_views(metadata),
            prepared: only_if(name == "prepared_statements", || self.prepared_views()),
            clients: only_if(name == "clients", || self.clients.views()),
            settings: only_if(name == "settings", || self.context.live.shown_settings()),
            sizes: Vec::new(),
            report: None,
            prepared_count: only_if(name == "cql_metrics", || self.prepared.all().len()),
            traffic: only_if(name == "internode_outbound", || self.traffic()),
            indexes: only_if(
                keyspace != "system_schema"
                    && matches!(name, "indexes" | "IndexInfo" | "sai_column_indexes"),
                || self.indexes(metadata),
            ),
            traces: only_if(keyspace == traces::KEYSPACE, || {
                self.tracer.traces().visible(table, metadata, login)
            }),
            superseded: only_if(name == "superseded_writes", || {
                self.superseded_writes(metadata, login)
            }),
            gossip: gossip
                .iter()
                .filter_map(|(host, state, _)| gossip_view(state, native_of(metadata, *host)))
                .collect(),
        }
    }

    fn node_views(&self, metadata: &Metadata) -> Vec<NodeView> {
        let current = quorate_system::schema_version(metadata);
        let gossip = self.context.gossip();
        let nodes = metadata.present_nodes().map(|node| {
            let endpoint = gossip.endpoint(node.host_id);
            let epoch = endpoint.and_then(EndpointState::epoch).unwrap_or_default();
            // A node that is behind only needs to show a different version. A node that is down or hung
            // catches up when it returns, so drivers need not wait for it.
            let is_current = node.host_id == self.context.me()
                || !gossip.is_up(node.host_id)
                || self.context.silence.is_hung(node.host_id)
                || epoch >= metadata.schema_epoch;
            NodeView {
                host_id: node.host_id,
                internode: node.internode.shown_address(node.native.as_ref()),
                native: node.native.as_ref().and_then(Endpoint::socket_address),
                is_up: gossip.is_up(node.host_id),
                schema_version: Some(if is_current { current } else { Uuid::nil() }),
            }
        });
        nodes.collect()
    }

    /// Returns the recent superseded writes whose tokens `login` may see.
    fn superseded_writes(
        &self,
        metadata: &Metadata,
        login: Option<&Login>,
    ) -> Vec<SupersededWrite> {
        let mut writes = self.context.superseded_log.recent();
        if let Some(login) = login {
            writes.retain(|write| {
                let table = metadata.table_by_id(write.table);
                table.is_some_and(|table| may_see_keys(metadata, login, table))
            });
        }
        writes
    }

    fn traffic(&self) -> BTreeMap<HostId, PeerTrafficView> {
        let mut peers = BTreeMap::<HostId, PeerTrafficView>::new();
        for (host, connection) in self.context.world.peer_connections() {
            let peer = peers.entry(host).or_default();
            peer.connections += 1;
            peer.pending_count += connection.pending_count;
            peer.pending_bytes += connection.pending_bytes;
            peer.sent_count += connection.sent_count;
            peer.sent_bytes += connection.sent_bytes;
            peer.overload_count += connection.overload_count;
        }
        peers
    }

    fn prepared_views(&self) -> Vec<PreparedView> {
        let cached = self.prepared.all().into_iter();
        cached
            .filter(|cached| !has_secret(&cached.prepared.plan))
            .map(|cached| PreparedView {
                id: Bytes::copy_from_slice(&cached.prepared.id),
                keyspace: cached.keyspace.clone(),
                query: cached.text.clone(),
            })
            .collect()
    }

    fn indexes(&self, metadata: &Metadata) -> Vec<IndexView> {
        let tables = metadata
            .keyspaces
            .values()
            .flat_map(|of| of.tables.values());
        tables.flat_map(|table| self.indexes_of(table)).collect()
    }

    /// Returns the indexes of a table, with their build progress on this node.
    pub(crate) fn indexes_of(&self, table: &TableSchema) -> Vec<IndexView> {
        let views = table.indexes.iter().filter_map(|index| {
            let state = self.context.engine().index_state(table.id, index.id);
            Some(IndexView {
                keyspace: table.keyspace.clone(),
                name: index.name.clone(),
                table: table.name.clone(),
                column: table.column_by_id(index.column)?.name.clone(),
                is_built: state.is_built,
                building: state.building,
                entries_written: state.entries_written,
            })
        });
        views.collect()
    }

    /// Estimates how many partitions and rows of a table this node replicates.
    pub(crate) async fn estimate_partitions(&self, table: &TableSchema) -> PartitionEstimate {
        let ranges = replicated_ranges(&self.context.current_metadata(), table, self.context.me());
        sample(self.context.engine(), table, ranges).await
    }
}

fn only_if<T: Default>(is_shown: bool, look_up: impl FnOnce() -> T) -> T {
    if is_shown { look_up() } else { T::default() }
}

/// Answers reads of a system table.
pub(crate) fn read_system_table(
    table: &MemoryTable,
    commands: &[ReadCommand],
) -> Result<Vec<DataReply>, RequestError> {
    let read = |command: &ReadCommand| {
        partition::read(table, command).map_err(|error| RequestError::Server(error.to_string()))
    };
    commands.iter().map(read).collect()
}

fn generation_of(state: &EndpointState) -> i32 {
    i32::try_from(state.generation.0).unwrap_or(i32::MAX)
}

fn gossip_view(state: &EndpointState, native: Option<&Endpoint>) -> Option<GossipView> {
    let internode = state.internode_address()?;
    let version = |version: u64| i32::try_from(version).unwrap_or(i32::MAX);
    let facts = GOSSIP_FACTS.iter().filter_map(|(fact, name)| {
        let gossiped = state.states.get(fact)?;
        Some(GossipFact {
            name,
            value: gossiped.value.clone(),
            version: version(gossiped.version.0),
        })
    });
    Some(GossipView {
        address: internode.shown_address(native),
        hostname: internode.host,
        generation: generation_of(state),
        heartbeat: version(state.heartbeat.0),
        facts: facts.collect(),
    })
}
