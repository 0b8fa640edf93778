//! The status that a node reports to `quorate dev`, and the rule for when a cluster is ready.
//!
//! A node answers each line on its standard input with a line on its standard output. Unlike a request over the
//! network, this needs no login or certificate, and cannot reach another process that has the same address.

use crate::monitor::Monitor;
use crate::world::RealWorld;
use quorate_node::{Node, NotReady};
use quorate_request::Frontend;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::io::Write;
use std::sync::Arc;
use std::{io, thread};
use uuid::Uuid;

/// Prefix of the line with a node's status.
pub const STATUS: &str = "status ";

/// The state of one node.
#[derive(Serialize, Deserialize)]
pub enum Status {
    /// The node is not ready, for this reason.
    Waiting(String),
    /// The node was drained or decommissioned, or is shutting down.
    Retired,
    /// The node serves clients.
    Serving(View),
}

/// The cluster as a serving node sees it.
#[derive(Serialize, Deserialize)]
pub struct View {
    me: Incarnation,
    /// The nodes to which it sends requests and directs drivers.
    up: Vec<Incarnation>,
    members: usize,
    /// Whether the metadata has the node's current addresses.
    is_registered: bool,
    epoch: u64,
}

/// One run of a node. A peer may still consider an earlier run up.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Incarnation {
    host: Uuid,
    generation: u64,
}

/// Starts the thread with which a node answers status requests.
pub(crate) fn answer_status_requests(monitor: Arc<Monitor>) -> io::Result<()> {
    let answer = move || {
        for _ in io::stdin().lines().map_while(Result::ok) {
            let status = monitor
                .node()
                .map_or_else(Status::Waiting, |node| status_of(&node));
            print_stage(STATUS, serde_json::to_string(&status).unwrap_or_default());
        }
    };
    thread::Builder::new()
        .name("dev-status".to_owned())
        .spawn(answer)
        .map(drop)
}

fn status_of(node: &Node<RealWorld>) -> Status {
    match node.readiness() {
        // The peers may have been stopped on purpose, and waiting does not free a disk.
        Ok(()) | Err(NotReady::Isolated | NotReady::Disk(_)) => {}
        Err(NotReady::NotServing | NotReady::ShuttingDown) => return Status::Retired,
        Err(reason) => return Status::Waiting(reason.to_string()),
    }
    let identity = node.identity();
    let metadata = node.current_metadata();
    let up: Vec<Incarnation> = node
        .gossip_states()
        .into_iter()
        .filter(|(host, ..)| node.is_peer_up(*host) && node.is_ready(*host))
        .map(|(host, state, _)| Incarnation {
            host: host.0,
            generation: state.generation.0,
        })
        .collect();
    let member = metadata
        .present_nodes()
        .find(|member| member.host_id == identity.host_id);
    let me = up
        .iter()
        .find(|peer| peer.host == identity.host_id.0)
        .copied();
    let (Some(member), Some(me)) = (member, me) else {
        return Status::Retired;
    };
    Status::Serving(View {
        me,
        up,
        members: metadata.present_nodes().count(),
        is_registered: member.internode == identity.internode
            && member.client == identity.client
            && member.native == identity.native,
        epoch: metadata.epoch.0,
    })
}

/// Decides from successive rounds of statuses whether the nodes are ready.
#[derive(Default)]
pub struct ReadinessCheck {
    /// The epoch that all nodes must reach. It is fixed, so that continual schema changes cannot prolong the wait.
    epoch: Option<u64>,
}

impl ReadinessCheck {
    /// Returns the reason to wait, if there is one. Each status comes with the number of its node.
    pub fn reason_to_wait(&mut self, statuses: &[(u8, Status)]) -> Option<String> {
        let mut views = Vec::new();
        for (number, status) in statuses {
            match status {
                Status::Waiting(reason) => return Some(format!("node {number}: {reason}")),
                Status::Retired => {}
                Status::Serving(view) => views.push((number, view)),
            }
        }
        for (number, view) in &views {
            if let Some((peer, _)) = views.iter().find(|(_, peer)| !view.up.contains(&peer.me)) {
                return Some(format!("node {number} to see node {peer} up"));
            }
            // While members are missing, the metadata may be unable to change.
            if !view.is_registered && views.len() >= view.members {
                return Some(format!("node {number} to register its new addresses"));
            }
        }
        let newest = views.iter().map(|(_, view)| view.epoch).max()?;
        let epoch = *self.epoch.get_or_insert(newest);
        let (number, _) = views.iter().find(|(_, view)| view.epoch < epoch)?;
        Some(format!(
            "node {number} to learn the current schema and topology"
        ))
    }
}

/// Reports a startup stage to the parent process on standard output. Logs are unsuitable, because
/// they can be filtered and have more than one format.
pub(crate) fn print_stage(stage: &str, detail: impl Display) {
    // Standard output may be closed.
    let _ = writeln!(io::stdout(), "{stage}{detail}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_ready_only_when_their_views_agree() {
        let reason = |change: fn(&mut View)| {
            let nodes = [1, 2].map(|host| Incarnation {
                host: Uuid::from_u128(host),
                generation: 5,
            });
            let [mut first, second] = nodes.map(|me| View {
                me,
                up: nodes.to_vec(),
                members: 2,
                is_registered: true,
                epoch: 9,
            });
            change(&mut first);
            let statuses = [
                (1, Status::Serving(first)),
                (2, Status::Serving(second)),
                (3, Status::Retired),
            ];
            ReadinessCheck::default()
                .reason_to_wait(&statuses)
                .unwrap_or_default()
        };
        assert_eq!(reason(|_| ()), "");
        assert_eq!(
            reason(|view| view.up[1].generation = 4),
            "node 1 to see node 2 up"
        );
        assert_eq!(
            reason(|view| view.is_registered = false),
            "node 1 to register its new addresses"
        );
        assert_eq!(
            reason(|view| view.epoch = 10),
            "node 2 to learn the current schema and topology"
        );
    }
}
