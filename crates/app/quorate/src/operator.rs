//! Implements the admin RPCs on top of the node.

use crate::world::RealWorld;
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use quorate_cluster::{Level, NodeState, TableSchema, create_keyspace_cql};
use quorate_engine::EngineError;
use quorate_gossip::ApplicationState;
use quorate_grpc::{Operator, proto};
use quorate_node::{CopyProgress, LayoutChange, Node, NodeStatus};
use quorate_request::Frontend;
use quorate_types::{Epoch, HostId, Token, TokenRange};
use quorate_value::partition_key;
use quorate_value::text::parse_text;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;
use uuid::Uuid;

/// An admin command that the main task must carry out.
pub(crate) enum ProcessCommand {
    /// Stops accepting requests, and replies once all data is durable.
    Drain(oneshot::Sender<Result<(), EngineError>>),
    /// Exits the process.
    End,
}

/// The admin API of a node: the node itself, and a channel for commands that affect the whole
/// process.
#[derive(Clone)]
pub(crate) struct NodeOperator(
    pub(crate) Node<RealWorld>,
    pub(crate) mpsc::UnboundedSender<ProcessCommand>,
);

fn id_bytes(host: HostId) -> Bytes {
    Bytes::copy_from_slice(host.0.as_bytes())
}

impl NodeOperator {
    fn tables(&self, keyspace: &str, table: &str) -> Result<Vec<Arc<TableSchema>>, Status> {
        let tables = self.0.tables(keyspace, table);
        if tables.is_empty() && !(keyspace.is_empty() && table.is_empty()) {
            return Err(Status::not_found(if table.is_empty() {
                format!("keyspace {keyspace} does not exist or has no tables")
            } else {
                format!("table {keyspace}.{table} does not exist")
            }));
        }
        Ok(tables)
    }

    /// Returns each gossiped epoch with the addresses of the live nodes that have it.
    fn epochs(&self) -> Vec<proto::describe_cluster_response::EpochNodes> {
        let mut epochs: BTreeMap<u64, Vec<String>> = BTreeMap::new();
        for (_, state, verdict) in self.0.gossip_states() {
            if verdict.is_some_and(|verdict| !verdict.up) {
                continue;
            }
            let address = state.internode_address().map(|address| address.to_string());
            epochs
                .entry(state.epoch().map_or(0, |epoch| epoch.0))
                .or_default()
                .extend(address);
        }
        epochs
            .into_iter()
            .map(
                |(epoch, addresses)| proto::describe_cluster_response::EpochNodes {
                    epoch,
                    addresses,
                },
            )
            .collect()
    }
}

impl NodeOperator {
    fn send_command(&self, command: ProcessCommand) -> Result<(), Status> {
        self.1.send(command).map_err(|_| shutting_down())
    }

    fn status_node(&self, status: NodeStatus) -> proto::status_response::Node {
        let node = status.node;
        let conditions = self.0.conditions_of(node.host_id).into_iter();
        proto::status_response::Node {
            up: status.up,
            ready: self.0.is_ready(node.host_id),
            full: self.0.is_full(node.host_id),
            conditions: conditions
                .map(|condition| condition.name().to_owned())
                .collect(),
            state: node.state.name().to_owned(),
            address: node.internode.to_string(),
            client_address: node.client.to_string(),
            load_bytes: status.load_bytes.unwrap_or(0),
            tokens: node.tokens.len() as u32,
            owns: status.owns,
            host_id: id_bytes(node.host_id),
            datacenter: node.datacenter,
            rack: node.rack,
            build: node.build,
        }
    }

    fn layout_change(&self, change: proto::LayoutChange) -> Result<LayoutChange, Status> {
        use proto::layout_change::Change;
        let me = self.0.identity();
        let change = change.change;
        let change = change
            .ok_or_else(|| Status::invalid_argument("the request does not specify a change"))?;
        Ok(match change {
            Change::Join(join) => LayoutChange::Join {
                rack: if join.rack.is_empty() {
                    me.rack.to_string()
                } else {
                    join.rack
                },
            },
            Change::TakeOut(request) => {
                let mut hosts = hosts_of(&request.host_ids)?;
                if hosts.is_empty() {
                    hosts.insert(me.host_id);
                }
                LayoutChange::TakeOut {
                    hosts,
                    are_dead: request.are_dead,
                }
            }
            Change::Rack(rack) => LayoutChange::Rack {
                host: me.host_id,
                rack,
            },
            Change::Rebalance(proto::layout_change::Rebalance {}) => LayoutChange::Rebalance,
            Change::Replicate(request) => LayoutChange::Replicate {
                keyspace: request.keyspace,
                factors: request.factors.into_iter().collect(),
            },
        })
    }
}

fn shutting_down() -> Status {
    Status::unavailable("the node is already shutting down")
}

impl Operator for NodeOperator {
    fn status(&self, keyspace: &str) -> Result<proto::StatusResponse, Status> {
        let metadata = self.0.current_metadata();
        if !keyspace.is_empty() && !metadata.keyspaces.contains_key(keyspace) {
            return Err(Status::not_found(format!(
                "keyspace {keyspace} does not exist"
            )));
        }
        let wanted = (!keyspace.is_empty()).then_some(keyspace);
        Ok(proto::StatusResponse {
            nodes: self
                .0
                .statuses(wanted)
                .into_iter()
                .map(|status| self.status_node(status))
                .collect(),
            epoch: metadata.epoch.0,
            cluster_name: metadata.cluster_name.clone(),
            not_ready: self.0.readiness().err().unwrap_or_default(),
            level: metadata.level.0.into(),
            build_level: Level::NEWEST.0.into(),
        })
    }

    fn ring(&self) -> proto::RingResponse {
        let metadata = self.0.current_metadata();
        let mut before = i64::MIN;
        let mut tokens = Vec::new();
        for (token, owner) in metadata.ring().entries() {
            let share = TokenRange::new(before, *token).map_or(0.0, TokenRange::fraction);
            before = token.value();
            let Some(node) = metadata.nodes.get(owner) else {
                continue;
            };
            tokens.push(proto::ring_response::Token {
                token: token.value(),
                address: node.internode.to_string(),
                host_id: id_bytes(*owner),
                datacenter: node.datacenter.clone(),
                rack: node.rack.clone(),
                up: self.0.is_peer_up(*owner),
                state: node.state.name().to_owned(),
                owns: share,
            });
        }
        // The range that wraps belongs to the first token.
        let wrapping = TokenRange::new(before, Token::MAX).map_or(0.0, TokenRange::fraction);
        if let Some(first) = tokens.first_mut() {
            first.owns += wrapping;
        }
        proto::RingResponse { tokens }
    }

    fn describe_cluster(&self) -> proto::DescribeClusterResponse {
        let metadata = self.0.current_metadata();
        let address = |host: &HostId| {
            metadata
                .nodes
                .get(host)
                .map(|node| node.internode.to_string())
        };
        let down = metadata
            .present_nodes()
            .filter(|node| !self.0.is_peer_up(node.host_id));
        proto::DescribeClusterResponse {
            name: metadata.cluster_name.clone(),
            partitioner: "org.apache.cassandra.dht.Murmur3Partitioner".to_owned(),
            epoch: metadata.epoch.0,
            schema_version: metadata.schema_version().to_string(),
            metadata_replicas: metadata
                .metadata_replicas
                .iter()
                .filter_map(address)
                .collect(),
            epochs: self.epochs(),
            unreachable: down.map(|node| node.internode.to_string()).collect(),
            keyspaces: metadata
                .keyspaces
                .values()
                .map(|keyspace| (keyspace.name.clone(), create_keyspace_cql(keyspace)))
                .collect(),
        }
    }

    fn gossip_info(&self) -> proto::GossipInfoResponse {
        let endpoints = self
            .0
            .gossip_states()
            .into_iter()
            .map(
                |(host, state, verdict)| proto::gossip_info_response::Endpoint {
                    host_id: id_bytes(host),
                    generation: state.generation.0,
                    heartbeat: state.heartbeat.0,
                    up: verdict.is_none_or(|verdict| verdict.up),
                    phi: verdict.map_or(0.0, |verdict| verdict.phi),
                    states: state
                        .states
                        .iter()
                        .map(|(name, fact)| (state_name(*name), fact.value.clone()))
                        .collect(),
                },
            );
        proto::GossipInfoResponse {
            endpoints: endpoints.collect(),
        }
    }

    fn endpoints(
        &self,
        request: &proto::GetEndpointsRequest,
    ) -> Result<proto::GetEndpointsResponse, Status> {
        let metadata = self.0.current_metadata();
        let missing = |missing: quorate_cluster::Missing| Status::not_found(missing.to_string());
        let keyspace = metadata.keyspace(&request.keyspace).map_err(missing)?;
        let table = metadata
            .table(&request.keyspace, &request.table)
            .map_err(missing)?;
        let key = key_of_text(table, &request.key)?;
        let token = Token::of_key(&key);
        let replicas = metadata.replicas(keyspace, token);
        Ok(proto::GetEndpointsResponse {
            token: token.value(),
            addresses: replicas
                .natural
                .iter()
                .map(|replica| replica.address.to_string())
                .collect(),
            host_ids: replicas
                .natural
                .iter()
                .map(|replica| id_bytes(replica.host_id))
                .collect(),
        })
    }

    async fn table_stats(
        &self,
        request: proto::TableStatsRequest,
    ) -> Result<proto::TableStatsResponse, Status> {
        let selected = self.tables(&request.keyspace, &request.table)?;
        let mut tables = Vec::with_capacity(selected.len());
        for table in &selected {
            let partitions = self.0.estimate_partitions(table).await;
            let stats = self.0.table_stats(table);
            let indexes = self.0.indexes_of(table).into_iter();
            let indexes = indexes.map(|index| proto::table_stats_response::Index {
                name: index.name,
                column: index.column,
                is_built: index.is_built,
                building: index.building,
                entries_written: index.entries_written,
            });
            tables.push(proto::table_stats_response::Table {
                keyspace: table.keyspace.clone(),
                table: table.name.clone(),
                keys_estimated: partitions,
                rows_estimated: stats.entries_estimated,
                bytes_on_disk: stats.bytes_on_disk,
                memtable_bytes: stats.memtable_bytes,
                files: stats.files,
                reads: stats.reads,
                writes: stats.writes,
                sweeps: stats.sweeps,
                swept_entries: stats.swept_entries,
                indexes: indexes.collect(),
            });
        }
        Ok(proto::TableStatsResponse { tables })
    }

    async fn flush(&self, request: proto::FlushRequest) -> Result<proto::FlushResponse, Status> {
        let tables = self.tables(&request.keyspace, &request.table)?;
        for table in &tables {
            self.0
                .flush(table)
                .await
                .map_err(|failure| Status::internal(failure.to_string()))?;
        }
        Ok(proto::FlushResponse {
            tables: tables.len() as u32,
        })
    }

    async fn compact(
        &self,
        request: proto::CompactRequest,
    ) -> Result<proto::CompactResponse, Status> {
        let tables = self.tables(&request.keyspace, &request.table)?;
        let mut sum = proto::CompactResponse {
            tables: tables.len() as u32,
            ..Default::default()
        };
        for table in &tables {
            let done = self.0.compact(table).await;
            let done = done.map_err(|failure| Status::internal(failure.to_string()))?;
            sum.entries_read += done.sweep.entries_read;
            sum.entries_purged += done.sweep.entries_purged();
            sum.bytes_before += done.bytes_before;
            sum.bytes_after += done.bytes_after;
        }
        Ok(sum)
    }

    async fn drain(&self) -> Result<proto::DrainResponse, Status> {
        let (done, reply) = oneshot::channel();
        self.send_command(ProcessCommand::Drain(done))?;
        let drained = reply.await.map_err(|_| shutting_down())?;
        drained.map_err(|failure| Status::internal(failure.to_string()))?;
        Ok(proto::DrainResponse {})
    }

    fn restart(&self) -> Result<proto::RestartResponse, Status> {
        // Announce first, so that readiness checks fail from now on.
        self.0.announce_shutdown();
        self.send_command(ProcessCommand::End)?;
        Ok(proto::RestartResponse {})
    }

    async fn finalize(&self) -> Result<proto::FinalizeResponse, Status> {
        let level = self.0.finalize().await;
        let level = level.map_err(|error| Status::failed_precondition(error.to_string()))?;
        Ok(proto::FinalizeResponse {
            level: level.0.into(),
        })
    }

    fn pending_hints(&self) -> proto::ListPendingHintsResponse {
        let metadata = self.0.current_metadata();
        let targets = self.0.pending_hints().into_iter().map(|target| {
            let node = metadata.nodes.get(&target.backlog.target);
            proto::list_pending_hints_response::Target {
                host_id: id_bytes(target.backlog.target),
                address: node
                    .map(|node| node.internode.to_string())
                    .unwrap_or_default(),
                up: target.up,
                files: target.backlog.files,
                hints: target.backlog.hints,
                bytes: target.backlog.bytes,
                oldest: target.backlog.oldest_millis.unwrap_or(0),
            }
        });
        proto::ListPendingHintsResponse {
            targets: targets.collect(),
        }
    }

    fn repair(
        &self,
        request: &proto::RepairRequest,
    ) -> Result<impl Stream<Item = proto::RepairResponse> + Send + 'static, Status> {
        let tables = self.tables(&request.keyspace, &request.table)?;
        let count = tables.len() as u32;
        let (ranges_total, repaired) = self.0.repair_with_views(&tables);
        Ok(repaired.map(move |repaired| proto::RepairResponse {
            tables: count,
            ranges: repaired.ranges,
            incomplete: repaired.incomplete,
            failed: repaired.failed,
            partitions: repaired.partitions,
            ranges_total,
        }))
    }

    fn repair_status(
        &self,
        request: &proto::RepairRequest,
    ) -> Result<proto::RepairStatusResponse, Status> {
        let tables = self.tables(&request.keyspace, &request.table)?;
        let tables = tables.iter().map(|table| {
            let known = self.0.equality(table);
            proto::repair_status_response::Table {
                keyspace: table.keyspace.clone(),
                table: table.name.clone(),
                ranges: known.ranges,
                unproved: known.unproved,
                oldest_secs: known.oldest_secs,
                why: known.why,
            }
        });
        Ok(proto::RepairStatusResponse {
            tables: tables.collect(),
        })
    }

    fn movement(&self) -> proto::MovementResponse {
        let metadata = self.0.current_metadata();
        let addresses = |is_meant: &dyn Fn(&quorate_cluster::Node) -> bool| {
            let nodes = metadata.nodes.values().filter(|node| is_meant(node));
            nodes.map(|node| node.internode.to_string()).collect()
        };
        let movement = metadata.movement.as_ref();
        let states = self.0.gossip_states().into_iter();
        let progress = states.filter_map(|(host, state, _)| {
            // Progress from a node that is down may belong to an earlier step.
            movement.filter(|_| self.0.is_peer_up(host))?;
            let copied = state.states.get(&ApplicationState::Copying)?;
            let copied = CopyProgress::of_text(&copied.value)?;
            Some(proto::movement_response::Progress {
                address: metadata.nodes.get(&host)?.internode.to_string(),
                bytes: copied.bytes,
                bytes_total: copied.bytes_total,
                bytes_per_second: copied.bytes_per_second,
                obstacle: copied.obstacle,
            })
        });
        proto::MovementResponse {
            is_paused: movement.is_some_and(|movement| movement.is_paused),
            progress: progress.collect(),
            id: movement.map_or(0, |movement| movement.id.0),
            step: movement
                .map_or("", |movement| movement.step.name())
                .to_owned(),
            joining: addresses(&|node| node.state == NodeState::Joining),
            leaving: addresses(&|node| node.state == NodeState::Leaving),
            waits_for: addresses(&|node| {
                movement.is_some_and(|movement| movement.waits_for.contains(&node.host_id))
            }),
            down: addresses(&|node| {
                node.state != NodeState::Left && !self.0.is_peer_up(node.host_id)
            }),
            placed: addresses(&|node| {
                movement.is_some_and(|movement| movement.positions.contains_key(&node.host_id))
            }),
            aborted: metadata.layout.aborted.0,
            keyspaces: movement
                .into_iter()
                .flat_map(|movement| movement.replication.keys().cloned())
                .collect(),
            state: if self.0.has_retired() {
                "Retired".to_owned()
            } else {
                let me = metadata.nodes.get(&self.0.identity().host_id);
                me.map_or("", |me| me.state.name()).to_owned()
            },
        }
    }

    fn plan(&self, change: proto::LayoutChange) -> Result<proto::PlanResponse, Status> {
        let plan = self.0.plan_layout(&self.layout_change(change)?);
        let plan = plan.map_err(|error| Status::failed_precondition(error.to_string()))?;
        let nodes = plan.nodes.into_values();
        let nodes = nodes.map(|node| proto::plan_response::Node {
            address: node.address,
            gained: node.gained,
            lost: node.lost,
            free: node.free,
        });
        Ok(proto::PlanResponse {
            epoch: plan.epoch.0,
            ranges: plan.ranges,
            moving: plan.moving,
            nodes: nodes.collect(),
        })
    }

    async fn apply(&self, request: proto::ApplyRequest) -> Result<proto::MovementResponse, Status> {
        let change = self.layout_change(request.change.unwrap_or_default())?;
        let begun = self.0.change_layout(&change, request.epoch.map(Epoch));
        let begun = begun.await;
        begun.map_err(|error| Status::failed_precondition(error.to_string()))?;
        Ok(self.movement())
    }

    async fn recover(
        &self,
        request: proto::RecoverRequest,
    ) -> Result<proto::DescribeClusterResponse, Status> {
        let lost = hosts_of(&request.host_ids)?;
        let recovered = self.0.recover_metadata(&lost).await;
        recovered.map_err(|error| Status::failed_precondition(error.to_string()))?;
        Ok(self.describe_cluster())
    }

    async fn pause_movement(&self, is_paused: bool) -> Result<proto::MovementResponse, Status> {
        let paused = self.0.pause_movement(is_paused).await;
        paused.map_err(|error| Status::failed_precondition(error.to_string()))?;
        Ok(self.movement())
    }

    async fn abort_movement(&self) -> Result<proto::MovementResponse, Status> {
        let aborted = self.0.abort_movement().await;
        aborted.map_err(|error| Status::failed_precondition(error.to_string()))?;
        Ok(self.movement())
    }
}

fn hosts_of(ids: &[Bytes]) -> Result<BTreeSet<HostId>, Status> {
    let hosts = ids.iter().map(|id| Uuid::from_slice(id).map(HostId));
    let hosts = hosts.collect::<Result<_, _>>();
    hosts.map_err(|_| Status::invalid_argument("invalid host ID: expected a UUID of 16 bytes"))
}

fn state_name(state: ApplicationState) -> String {
    match state {
        ApplicationState::Other(code) => format!("Other({code})"),
        known => format!("{known:?}"),
    }
}

/// Encodes a partition key that is given as text, with components separated by `:`.
fn key_of_text(table: &TableSchema, text: &str) -> Result<Bytes, Status> {
    let columns = table.partition_key();
    let parts: Vec<&str> = if columns.len() == 1 {
        vec![text]
    } else {
        text.split(':').collect()
    };
    if parts.len() != columns.len() {
        return Err(Status::invalid_argument(format!(
            "invalid partition key: expected {} components separated by ':', got {}",
            columns.len(),
            parts.len()
        )));
    }
    let invalid = |error: quorate_value::InvalidValue| Status::invalid_argument(error.to_string());
    let values: Vec<Bytes> = columns
        .iter()
        .zip(parts)
        .map(|(column, part)| parse_text(&column.cql_type, part))
        .collect::<Result<_, _>>()
        .map_err(invalid)?;
    let components: Vec<&[u8]> = values.iter().map(AsRef::as_ref).collect();
    partition_key(&components).map_err(invalid)
}
