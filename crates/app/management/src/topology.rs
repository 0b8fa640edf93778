//! Validates and plans topology changes, and reports their progress.

use crate::hosts::hosts_of;
use crate::{AdminApi, AdminError};
use quorate_cluster::NodeState;
use quorate_gossip::ApplicationState;
use quorate_node::{CopyProgress, LayoutChange, World};
use quorate_proto::v1 as proto;

impl<W: World> AdminApi<W> {
    /// Returns the state of the current range movement.
    pub fn movement(&self) -> proto::MovementResponse {
        let metadata = self.node.current_metadata();
        let addresses = |is_meant: &dyn Fn(&quorate_cluster::Node) -> bool| {
            let nodes = metadata.nodes.values().filter(|node| is_meant(node));
            nodes.map(|node| node.internode.to_string()).collect()
        };
        let movement = metadata.movement.as_ref();
        let states = self.node.gossip_states().into_iter();
        let progress = states.filter_map(|(host, state, _)| {
            // Progress from a node that is down may belong to an earlier step.
            movement.filter(|_| self.node.is_peer_up(host))?;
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
        let pending_modes = metadata.transactions.enabling.keys().filter_map(|id| {
            let table = metadata.table_by_id(*id)?;
            Some(proto::movement_response::PendingMode {
                table: format!("{}.{}", table.keyspace, table.name),
                repair: match (
                    metadata.topology().has_policy_movement(*id),
                    table.is_transactional(),
                ) {
                    (false, _) => 0,
                    (true, false) => 1,
                    (true, true) => 2,
                },
            })
        });
        let queued = metadata.queue.changes().map(|change| {
            let obstacle = self.node.movements().queue_obstacle(&metadata, &change);
            proto::movement_response::QueuedChange {
                subject: change.subject(&metadata),
                option: change.option().to_owned(),
                obstacle: obstacle.map_or_default(|error| error.to_string()),
            }
        });
        let handovers = metadata
            .absences
            .owed_handovers(&metadata.keyspaces)
            .into_iter();
        let handovers = handovers.filter_map(|(host, tables)| {
            Some(proto::movement_response::Handover {
                address: metadata.nodes.get(&host)?.internode.to_string(),
                host_id: host.to_string(),
                tables: tables.into_iter().collect(),
            })
        });
        proto::MovementResponse {
            handovers: handovers.collect(),
            queued: queued.collect(),
            pending_modes: pending_modes.collect(),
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
                node.state != NodeState::Left && !self.node.is_peer_up(node.host_id)
            }),
            placed: addresses(&|node| {
                movement.is_some_and(|movement| movement.positions.contains_key(&node.host_id))
            }),
            aborted: metadata.layout.aborted.0,
            keyspaces: movement
                .into_iter()
                .flat_map(|movement| movement.replication.keys().cloned())
                .collect(),
            tables: movement
                .into_iter()
                .flat_map(|movement| movement.consistency.keys())
                .filter_map(|id| metadata.table_by_id(*id))
                .map(|table| format!("{}.{}", table.keyspace, table.name))
                .collect(),
            state: if self.node.movements().has_retired() {
                "Retired".to_owned()
            } else {
                let me = metadata.nodes.get(&self.node.identity().host_id);
                me.map_or("", |me| me.state.name()).to_owned()
            },
        }
    }

    /// Returns the data movement that a change would cause, and the snapshots that it would make partial.
    pub async fn plan(
        &self,
        change: proto::LayoutChange,
    ) -> Result<proto::PlanResponse, AdminError> {
        let change = self.layout_change(change)?;
        let plan = self.node.movements().plan_layout(&change)?;
        let partial_snapshots = match change {
            LayoutChange::TakeOut { hosts, .. } => {
                self.snapshots_that_need(&Vec::from_iter(hosts)).await?
            }
            _ => Vec::new(),
        };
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
            partial_snapshots,
        })
    }

    /// Validates a requested change. Hosts and racks that it omits default to those of this node.
    pub(crate) fn layout_change(
        &self,
        change: proto::LayoutChange,
    ) -> Result<LayoutChange, AdminError> {
        use proto::layout_change::Change;
        let me = self.node.identity();
        let change = change.change.ok_or(AdminError::NoChange)?;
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
