//! Starts a cluster whose members have already joined. Every node repeats the token allocation of every join, so
//! hundreds of joins take too long in one thread.

use super::{Cluster, address};
use crate::network::CLUSTER_NAME;
use quorate_cluster::{Level, Metadata, Node, NodeChange, NodeState, Transformation};
use quorate_types::sync::lock;
use quorate_types::{ClusterId, Endpoint};
use std::collections::BTreeSet;
use uuid::Uuid;

impl Cluster {
    /// Applies the joins of the first `count` nodes, and starts each with a snapshot of the result.
    pub(crate) fn start_as_members(&self, count: usize) -> Result<(), String> {
        let plan = self.plan();
        let num_tokens = plan.num_tokens;
        let mut metadata = Metadata::empty(CLUSTER_NAME);
        for index in 0..count {
            let node = Node {
                host_id: self.host(index),
                internode: address(index, 0),
                client: Endpoint {
                    port: 9040,
                    ..address(index, 0)
                },
                native: None,
                datacenter: format!("dc{}", plan.datacenter_of(index)),
                rack: plan.rack_of(index),
                state: NodeState::Normal,
                tokens: BTreeSet::new(),
                build: Level::NEWEST.build("sim"),
            };
            let change = if index == 0 {
                NodeChange::Initialize {
                    cluster_id: ClusterId(Uuid::from_u128(1)),
                    cluster_name: CLUSTER_NAME.to_owned(),
                    first: node,
                    num_tokens,
                }
            } else {
                NodeChange::Join { node, num_tokens }
            };
            (metadata, _) = metadata
                .apply(&Transformation::Nodes(change))
                .map_err(|refused| refused.to_string())?;
        }
        let snapshot = metadata.encode();
        for index in 0..count {
            if let Some(disk) = self.disk(index) {
                lock(&disk)
                    .blobs
                    .insert("metadata-state".to_owned(), snapshot.clone());
            }
            self.start(index, false);
        }
        Ok(())
    }
}
