//! The results of admin commands. Their serialized form is the JSON that the crate documentation
//! specifies. Lists are sorted, so that two results can be compared.

use crate::LayoutChange;
use bytes::Bytes;
use quorate_cli::terminal;
use quorate_client::proto;
use serde::Serialize;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The result of one admin command.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(untagged)]
pub(crate) enum Report {
    Status {
        cluster: String,
        epoch: u64,
        level: u32,
        build_level: u32,
        keyspace: Option<String>,
        nodes: Vec<Node>,
    },
    Ring {
        tokens: Vec<RingToken>,
    },
    Cluster(Cluster),
    Gossip {
        endpoints: Vec<GossipEndpoint>,
    },
    Endpoints {
        token: String,
        endpoints: Vec<Endpoint>,
    },
    Tables {
        tables: Vec<Table>,
    },
    Flushed {
        tables: u32,
    },
    Compacted {
        tables: u32,
        entries_read: u64,
        entries_purged: u64,
        bytes_before: u64,
        bytes_after: u64,
    },
    Drained {
        drained: bool,
    },
    Finalized {
        level: u32,
        /// False if the cluster had this level already.
        #[serde(skip)]
        is_raised: bool,
    },
    Restarted {
        restarted: Vec<String>,
    },
    Repaired {
        tables: u32,
        ranges: u64,
        incomplete: u64,
        failed: u64,
        partitions: u64,
    },
    RepairStatus {
        tables: Vec<RepairStatus>,
    },
    Plan {
        epoch: u64,
        ranges: u64,
        moving: u64,
        nodes: Vec<NodePlan>,
        partial_snapshots: Vec<String>,
        /// Instructions for applying the plan.
        #[serde(skip)]
        next: String,
    },
    Removed {
        removed: Vec<Uuid>,
    },
    Movement(Movement),
    Hints {
        targets: Vec<HintTarget>,
    },
}

/// The estimated bytes that a node would gain and lose, and its free disk space.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct NodePlan {
    pub(crate) address: Option<String>,
    pub(crate) gained: u64,
    pub(crate) lost: u64,
    pub(crate) free: Option<u64>,
}

/// The repair status of a table: the age of its oldest repair watermark, and any obstacles to repair.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct RepairStatus {
    pub(crate) keyspace: String,
    pub(crate) table: String,
    pub(crate) ranges: u64,
    pub(crate) unproved: u64,
    pub(crate) oldest_secs: Option<u32>,
    pub(crate) why: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Movement {
    pub(crate) id: Option<u64>,
    pub(crate) step: Option<String>,
    pub(crate) joining: Vec<String>,
    pub(crate) leaving: Vec<String>,
    pub(crate) placed: Vec<String>,
    pub(crate) waits_for: Vec<String>,
    pub(crate) down: Vec<String>,
    pub(crate) keyspaces: Vec<String>,
    pub(crate) tables: Vec<String>,
    pub(crate) state: String,
    pub(crate) is_paused: bool,
    pub(crate) progress: Vec<CopyProgress>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) pending_modes: Vec<PendingMode>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) queued: Vec<QueuedChange>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) handovers: Vec<Handover>,
    /// The message to print once the movement has finished.
    #[serde(skip)]
    pub(crate) end: Option<String>,
}

/// The tables of which a node has yet to hand over ranges that moved in its absence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Handover {
    pub(crate) address: String,
    pub(crate) host_id: String,
    pub(crate) tables: Vec<String>,
}

/// A schema change that waits for a movement of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct QueuedChange {
    pub(crate) subject: String,
    pub(crate) option: String,
    pub(crate) obstacle: Option<String>,
}

/// A table whose `transactional_mode` is not yet fully enabled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct PendingMode {
    pub(crate) table: String,
    /// The repair that is running, unless the change was aborted.
    pub(crate) repair: Option<u32>,
}

/// One node's progress in streaming or post-streaming repair.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct CopyProgress {
    pub(crate) address: String,
    pub(crate) bytes: u64,
    pub(crate) bytes_total: u64,
    pub(crate) bytes_per_second: u64,
    pub(crate) obstacle: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Node {
    pub(crate) up: bool,
    pub(crate) state: String,
    pub(crate) address: String,
    pub(crate) client_address: String,
    pub(crate) load_bytes: u64,
    pub(crate) tokens: u32,
    pub(crate) owns: f64,
    pub(crate) host_id: Uuid,
    pub(crate) datacenter: String,
    pub(crate) rack: String,
    pub(crate) build: String,
    pub(crate) full: bool,
    pub(crate) conditions: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct RingToken {
    pub(crate) token: String,
    pub(crate) address: String,
    pub(crate) host_id: Uuid,
    pub(crate) datacenter: String,
    pub(crate) rack: String,
    pub(crate) up: bool,
    pub(crate) state: String,
    pub(crate) owns: f64,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Cluster {
    pub(crate) name: String,
    pub(crate) partitioner: String,
    pub(crate) epoch: u64,
    pub(crate) schema_version: String,
    pub(crate) metadata_replicas: Vec<String>,
    pub(crate) epochs: Vec<EpochNodes>,
    pub(crate) unreachable: Vec<String>,
    pub(crate) keyspaces: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct EpochNodes {
    pub(crate) epoch: u64,
    pub(crate) addresses: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct GossipEndpoint {
    pub(crate) host_id: Uuid,
    pub(crate) generation: u64,
    pub(crate) heartbeat: u64,
    pub(crate) up: bool,
    pub(crate) phi: f64,
    pub(crate) states: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Endpoint {
    pub(crate) address: String,
    pub(crate) host_id: Uuid,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Table {
    pub(crate) keyspace: String,
    pub(crate) table: String,
    pub(crate) keys_estimated: u64,
    pub(crate) rows_estimated: u64,
    pub(crate) bytes_on_disk: u64,
    pub(crate) memtable_bytes: u64,
    pub(crate) files: u64,
    pub(crate) reads: u64,
    pub(crate) writes: u64,
    pub(crate) sweeps: u64,
    pub(crate) swept_entries: u64,
    pub(crate) indexes: Vec<Index>,
}

/// The state of an index on the connected node.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Index {
    pub(crate) name: String,
    pub(crate) column: String,
    pub(crate) is_built: bool,
    pub(crate) building: Option<f64>,
    pub(crate) entries_written: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct HintTarget {
    pub(crate) host_id: Uuid,
    pub(crate) address: String,
    pub(crate) up: bool,
    pub(crate) files: u64,
    pub(crate) hints: u64,
    pub(crate) bytes: u64,
    pub(crate) oldest_millis: Option<u64>,
}

fn uuid(bytes: &Bytes) -> Uuid {
    Uuid::from_slice(bytes).unwrap_or_default()
}

fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names
}

impl Report {
    pub(crate) const fn repaired(answer: &proto::RepairResponse) -> Self {
        Self::Repaired {
            tables: answer.tables,
            ranges: answer.ranges,
            incomplete: answer.incomplete,
            failed: answer.failed,
            partitions: answer.partitions,
        }
    }

    /// Sets the message to print once the movement has finished.
    pub(crate) fn with_final_message(mut self, end: String) -> Self {
        if let Self::Movement(movement) = &mut self {
            movement.end = Some(end);
        }
        self
    }

    pub(crate) fn plan(answer: proto::PlanResponse, host: &str, change: &LayoutChange) -> Self {
        let host = terminal::shell_word(host);
        let nodes = answer.nodes.into_iter().map(|node| NodePlan {
            address: Some(node.address).filter(|address| !address.is_empty()),
            gained: node.gained,
            lost: node.lost,
            free: node.free,
        });
        Self::Plan {
            epoch: answer.epoch,
            next: match change {
                LayoutChange::Join { .. } => "To apply this plan, start the new node".to_owned(),
                change => format!(
                    "To apply this plan, run: quorate admin --host {host} apply {change} --epoch {}",
                    answer.epoch
                ),
            },
            ranges: answer.ranges,
            moving: answer.moving,
            partial_snapshots: answer.partial_snapshots,
            nodes: nodes.collect(),
        }
    }

    pub(crate) fn repair_status(answer: proto::RepairStatusResponse) -> Self {
        let tables = answer.tables.into_iter().map(|table| RepairStatus {
            keyspace: table.keyspace,
            table: table.table,
            ranges: table.ranges,
            unproved: table.unproved,
            oldest_secs: table.oldest_secs,
            why: table.why,
        });
        Self::RepairStatus {
            tables: tables.collect(),
        }
    }

    pub(crate) fn movement(answer: proto::MovementResponse) -> Self {
        let sorted = |mut list: Vec<String>| {
            list.sort();
            list
        };
        let progress = answer.progress.into_iter().map(|one| CopyProgress {
            address: one.address,
            bytes: one.bytes,
            bytes_total: one.bytes_total,
            bytes_per_second: one.bytes_per_second,
            obstacle: Some(one.obstacle).filter(|obstacle| !obstacle.is_empty()),
        });
        let pending_modes = answer.pending_modes.into_iter().map(|one| PendingMode {
            table: one.table,
            repair: Some(one.repair).filter(|repair| *repair != 0),
        });
        let queued = answer.queued.into_iter().map(|change| QueuedChange {
            subject: change.subject,
            option: change.option,
            obstacle: Some(change.obstacle).filter(|obstacle| !obstacle.is_empty()),
        });
        let handovers = answer.handovers.into_iter().map(|owed| Handover {
            address: owed.address,
            host_id: owed.host_id,
            tables: owed.tables,
        });
        Self::Movement(Movement {
            handovers: handovers.collect(),
            queued: queued.collect(),
            pending_modes: pending_modes.collect(),
            id: Some(answer.id).filter(|id| *id != 0),
            step: Some(answer.step).filter(|step| !step.is_empty()),
            joining: sorted(answer.joining),
            leaving: sorted(answer.leaving),
            placed: sorted(answer.placed),
            waits_for: sorted(answer.waits_for),
            down: sorted(answer.down),
            keyspaces: sorted(answer.keyspaces),
            tables: sorted(answer.tables),
            state: answer.state,
            is_paused: answer.is_paused,
            progress: progress.collect(),
            end: None,
        })
    }

    pub(crate) fn status(answer: proto::StatusResponse, keyspace: Option<String>) -> Self {
        let nodes = answer.nodes.into_iter().map(|node| Node {
            host_id: uuid(&node.host_id),
            up: node.up,
            state: node.state,
            address: node.address,
            client_address: node.client_address,
            load_bytes: node.load_bytes,
            tokens: node.tokens,
            owns: node.owns,
            datacenter: node.datacenter,
            rack: node.rack,
            build: node.build,
            full: node.full,
            conditions: node.conditions,
        });
        let mut nodes: Vec<Node> = nodes.collect();
        nodes.sort_by(|a, b| {
            let place = |node: &Node| (node.datacenter.clone(), node.address.clone(), node.host_id);
            place(a).cmp(&place(b))
        });
        Self::Status {
            cluster: answer.cluster_name,
            epoch: answer.epoch,
            level: answer.level.max(1),
            build_level: answer.build_level.max(1),
            keyspace,
            nodes,
        }
    }

    pub(crate) fn ring(mut answer: proto::RingResponse) -> Self {
        answer.tokens.sort_by_key(|token| token.token);
        let tokens = answer.tokens.into_iter().map(|token| RingToken {
            host_id: uuid(&token.host_id),
            token: token.token.to_string(),
            address: token.address,
            datacenter: token.datacenter,
            rack: token.rack,
            up: token.up,
            state: token.state,
            owns: token.owns,
        });
        Self::Ring {
            tokens: tokens.collect(),
        }
    }

    pub(crate) fn cluster(answer: proto::DescribeClusterResponse) -> Self {
        let epochs = answer.epochs.into_iter().map(|entry| EpochNodes {
            epoch: entry.epoch,
            addresses: sorted(entry.addresses),
        });
        let mut epochs: Vec<EpochNodes> = epochs.collect();
        epochs.sort_by_key(|entry| std::cmp::Reverse(entry.epoch));
        Self::Cluster(Cluster {
            name: answer.name,
            partitioner: answer.partitioner,
            epoch: answer.epoch,
            schema_version: answer.schema_version,
            metadata_replicas: sorted(answer.metadata_replicas),
            epochs,
            unreachable: sorted(answer.unreachable),
            keyspaces: answer.keyspaces.into_iter().collect(),
        })
    }

    pub(crate) fn gossip(answer: proto::GossipInfoResponse) -> Self {
        let endpoints = answer.endpoints.into_iter().map(|endpoint| GossipEndpoint {
            host_id: uuid(&endpoint.host_id),
            generation: endpoint.generation,
            heartbeat: endpoint.heartbeat,
            up: endpoint.up,
            phi: endpoint.phi,
            states: endpoint.states.into_iter().collect(),
        });
        let mut endpoints: Vec<GossipEndpoint> = endpoints.collect();
        endpoints.sort_by_key(|endpoint| endpoint.host_id);
        Self::Gossip { endpoints }
    }

    /// Keeps the replicas in ring order, which is significant, instead of sorting them.
    pub(crate) fn endpoints(answer: proto::GetEndpointsResponse) -> Self {
        let ids = answer.host_ids.iter().map(uuid);
        let endpoints = answer.addresses.into_iter().zip(ids);
        Self::Endpoints {
            token: answer.token.to_string(),
            endpoints: endpoints
                .map(|(address, host_id)| Endpoint { address, host_id })
                .collect(),
        }
    }

    pub(crate) fn tables(answer: proto::TableStatsResponse) -> Self {
        let index = |index: proto::table_stats_response::Index| Index {
            name: index.name,
            column: index.column,
            is_built: index.is_built,
            building: index.building,
            entries_written: index.entries_written,
        };
        let tables = answer.tables.into_iter().map(|table| Table {
            keyspace: table.keyspace,
            table: table.table,
            keys_estimated: table.keys_estimated,
            rows_estimated: table.rows_estimated,
            bytes_on_disk: table.bytes_on_disk,
            memtable_bytes: table.memtable_bytes,
            files: table.files,
            reads: table.reads,
            writes: table.writes,
            sweeps: table.sweeps,
            swept_entries: table.swept_entries,
            indexes: table.indexes.into_iter().map(index).collect(),
        });
        let mut tables: Vec<Table> = tables.collect();
        tables.sort_by(|a, b| (&a.keyspace, &a.table).cmp(&(&b.keyspace, &b.table)));
        Self::Tables { tables }
    }

    pub(crate) const fn flushed(answer: proto::FlushResponse) -> Self {
        Self::Flushed {
            tables: answer.tables,
        }
    }

    pub(crate) const fn compacted(answer: &proto::CompactResponse) -> Self {
        Self::Compacted {
            tables: answer.tables,
            entries_read: answer.entries_read,
            entries_purged: answer.entries_purged,
            bytes_before: answer.bytes_before,
            bytes_after: answer.bytes_after,
        }
    }

    pub(crate) fn hints(answer: proto::ListPendingHintsResponse) -> Self {
        let targets = answer.targets.into_iter().map(|target| HintTarget {
            host_id: uuid(&target.host_id),
            address: target.address,
            up: target.up,
            files: target.files,
            hints: target.hints,
            bytes: target.bytes,
            oldest_millis: (target.oldest != 0).then_some(target.oldest),
        });
        let mut targets: Vec<HintTarget> = targets.collect();
        targets.sort_by_key(|target| target.host_id);
        Self::Hints { targets }
    }
}
