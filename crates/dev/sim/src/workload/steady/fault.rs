//! A fault that does not change, and the nodes that can talk with each other under it.

use crate::cluster::Cluster;
use crate::plan::NodeIndex;
use crate::rng::Rng;
use std::collections::BTreeSet;
use std::fmt;

pub(super) struct SteadyFault {
    members: Vec<NodeIndex>,
    crashed: Vec<NodeIndex>,
    paused: Vec<NodeIndex>,
    /// The links that lose every message, as (from, to).
    cuts: BTreeSet<(NodeIndex, NodeIndex)>,
}

impl fmt::Display for SteadyFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "of the nodes {:?}, {:?} have crashed, {:?} are paused, and the links {:?} are cut",
            self.members, self.crashed, self.paused, self.cuts
        )
    }
}

impl SteadyFault {
    /// Draws a fault. `spare` is the node that may join later.
    pub(super) fn draw(rng: &mut Rng, members: &[NodeIndex], spare: NodeIndex) -> Self {
        let mut fault = Self {
            members: members.to_vec(),
            crashed: Vec::new(),
            paused: Vec::new(),
            cuts: BTreeSet::new(),
        };
        let mut others = members.to_vec();
        let node = others.swap_remove(rng.index(others.len()));
        let peer = rng.pick(&others).copied().unwrap_or(node);
        let (cuts_outgoing, cuts_incoming) = match rng.below(4) {
            0 => (true, false),
            1 => (false, true),
            _ => (true, true),
        };
        match rng.below(12) {
            kind @ 0..=2 => {
                fault.crashed.push(node);
                fault.crashed.extend((kind == 2).then_some(peer));
                return fault;
            }
            3 => {
                fault.paused.push(node);
                return fault;
            }
            4 | 5 => {
                for from in members {
                    let cut = members.iter().filter(|to| *to != from && rng.chance(0.2));
                    fault.cuts.extend(cut.map(|to| (*from, *to)));
                }
                return fault;
            }
            // The node loses one link, all links, or all but one.
            6 => others = vec![peer],
            7 => others.push(spare),
            _ => others.retain(|other| *other != peer),
        }
        for other in others {
            fault.cuts.extend(cuts_outgoing.then_some((node, other)));
            fault.cuts.extend(cuts_incoming.then_some((other, node)));
        }
        fault
    }

    /// Returns whether nodes crash, which their peers detect at once.
    pub(super) const fn is_crash(&self) -> bool {
        !self.crashed.is_empty()
    }

    pub(super) fn begin(&self, cluster: &Cluster) {
        cluster.executor().note(format_args!("from now on, {self}"));
        for node in &self.crashed {
            cluster.crash(*node);
        }
        for node in &self.paused {
            cluster.pause(*node);
        }
        for (from, to) in &self.cuts {
            cluster.network().cut(*from, *to);
        }
    }

    pub(super) fn end(&self, cluster: &Cluster) {
        cluster
            .executor()
            .note(format_args!("the steady fault ends"));
        cluster.network().heal();
        for node in &self.members {
            cluster.resume(*node);
            cluster.start(*node, false);
        }
    }

    /// Returns the members that can coordinate requests.
    pub(super) fn running(&self) -> Vec<NodeIndex> {
        let members = self.members.iter().copied();
        members.filter(|node| self.can_talk(*node, *node)).collect()
    }

    /// Returns whether two nodes are running, and messages pass between them in both directions.
    pub(super) fn can_talk(&self, one: NodeIndex, other: NodeIndex) -> bool {
        [(one, other), (other, one)].iter().all(|link| {
            !self.crashed.contains(&link.0)
                && !self.paused.contains(&link.0)
                && !self.cuts.contains(link)
        })
    }

    pub(super) fn reaches_majority(&self, node: NodeIndex, replicas: &[NodeIndex]) -> bool {
        let reached = replicas.iter().filter(|other| self.can_talk(node, **other));
        2 * reached.count() > replicas.len()
    }

    /// Returns the largest set of nodes that all can talk with each other and that `is_enough`, or else no nodes.
    pub(super) fn largest_group(&self, is_enough: impl Fn(&[NodeIndex]) -> bool) -> Vec<NodeIndex> {
        let running = self.running();
        let mut largest = Vec::new();
        for bits in 0..1_usize << running.len() {
            let chosen = running.iter().enumerate();
            let chosen = chosen.filter(|(bit, _)| (bits >> bit) & 1 == 1);
            let group: Vec<NodeIndex> = chosen.map(|(_, node)| *node).collect();
            let is_connected = group
                .iter()
                .all(|one| group.iter().all(|other| self.can_talk(*one, *other)));
            if group.len() > largest.len() && is_connected && is_enough(&group) {
                largest = group;
            }
        }
        largest
    }

    /// Checks that each running node treats exactly those members as up with which it can talk.
    pub(super) fn check_detected(&self, cluster: &Cluster) -> Result<(), String> {
        for index in self.running() {
            let node = cluster.node(index).ok_or("a node has stopped")?;
            for other in self.members.iter().copied() {
                let is_up = node.is_peer_up(cluster.host(other));
                if is_up != self.can_talk(index, other) {
                    let state = if is_up { "up" } else { "down" };
                    return Err(format!("node {index} treats node {other} as {state}"));
                }
            }
        }
        Ok(())
    }
}
