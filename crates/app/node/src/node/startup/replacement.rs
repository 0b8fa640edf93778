//! Decides whether a joining node may replace a member: it must be dead, and its rows must have other copies.

use super::Startup;
use crate::World;
use crate::services::movement::LayoutChange;
use quorate_cluster::{MovementChange, NodeState, ReplicationStrategy, Transformation};
use quorate_gossip::{Generation, HeartbeatVersion};
use quorate_types::{HostId, Monotonic, RequestError};
use std::collections::BTreeSet;
use std::time::Duration;

/// The time within which the last heartbeat of a dead node has reached every node.
const HEARTBEAT_DELAY_MAX: Duration = Duration::from_secs(4);
/// The time within which a dead node is marked down.
const FAILURE_DETECTION_DELAY: Duration = Duration::from_secs(30);
/// How long a member with this node's name must be silent before it is replaced. No operator has declared it
/// dead.
const SAME_NAME_SILENCE: Duration = Duration::from_mins(1);

/// The heartbeats of a node that is to be replaced, received directly or through other nodes.
#[derive(Debug, Default)]
pub(super) struct HeartbeatWatch {
    /// The start of the observation.
    pub(super) begun: Monotonic,
    last: Option<(Generation, HeartbeatVersion)>,
    heard: Monotonic,
    /// The number of consecutive new heartbeats.
    count: u32,
}

impl HeartbeatWatch {
    pub(super) fn new(begun: Monotonic) -> Self {
        Self {
            begun,
            ..Self::default()
        }
    }

    /// Records the latest known heartbeat. Returns whether the node is alive, which requires two consecutive
    /// new heartbeats long after the last one of a dead node would have arrived.
    fn observe(&mut self, now: Monotonic, sign: Option<(Generation, HeartbeatVersion)>) -> bool {
        if sign <= self.last {
            return false;
        }
        let is_first = self.last.is_none();
        let silence = now.since(std::mem::replace(&mut self.heard, now));
        self.last = sign;
        self.count = if is_first || now.since(self.begun) <= HEARTBEAT_DELAY_MAX {
            0
        } else if silence > HEARTBEAT_DELAY_MAX {
            1
        } else {
            self.count + 1
        };
        self.count >= 2
    }
}

impl<W: World> Startup<W> {
    /// Returns the reason why the member with this node's name cannot be replaced yet.
    pub(super) async fn wait_for_same_name_node(
        &self,
        (host, state): (HostId, NodeState),
        heartbeats: &mut HeartbeatWatch,
    ) -> Option<String> {
        let context = &self.context;
        let metadata = context.current_metadata();
        let is_deaf = !metadata
            .present_nodes()
            .any(|node| context.is_peer_up(node.host_id));
        if self.is_alive(host, heartbeats) || context.is_peer_up(host) || is_deaf {
            heartbeats.begun = context.now();
        }
        let silence = context.now().since(heartbeats.begun.max(heartbeats.heard));
        if let Some(left) = SAME_NAME_SILENCE.checked_sub(silence) {
            return Some(format!(
                "this node has an empty data directory and the hostname of node {host}; it will \
                 replace that node unless that node responds within {} s",
                left.as_secs()
            ));
        }
        if state != NodeState::Joining {
            return self.would_lose_rows(host).map(|keyspace| format!(
                "this node has an empty data directory and the hostname of node {host}, but too \
                 few other replicas of keyspace {keyspace} are up to replace that node without \
                 data loss: start them, restore the old disk, or accept the loss with `quorate \
                 admin remove {host}`"
            ));
        }
        Some(match self.give_up_join_of(host).await {
            Ok(()) => {
                // The removed node may have been replacing another one, which is observed next.
                *heartbeats = HeartbeatWatch::new(context.now());
                format!("removed node {host}, which had not finished joining under this hostname")
            }
            Err(error) => format!(
                "cannot yet remove node {host}, which had not finished joining under this hostname: {error}"
            ),
        })
    }

    /// Returns whether a node is leaving. It stays a member if that is aborted.
    pub(super) fn is_leaving(&self, host: HostId) -> bool {
        let metadata = self.context.current_metadata();
        let node = metadata.nodes.get(&host);
        node.is_some_and(|node| node.state == NodeState::Leaving)
    }

    /// Returns whether a node is certainly alive: it sends new heartbeats long after those of a dead node
    /// would have stopped. A node that is restarted during the observation must not be replaced.
    pub(super) fn is_alive(&self, host: HostId, heartbeats: &mut HeartbeatWatch) -> bool {
        let now = self.context.now();
        let known = self.context.gossip().endpoint(host).cloned();
        let sign = known.map(|state| (state.generation, state.heartbeat));
        heartbeats.observe(now, sign)
            || self.context.is_peer_up(host)
                && now.since(heartbeats.begun) > FAILURE_DETECTION_DELAY
    }

    /// Returns the member that this new node replaces because it has the same hostname, preferring one that
    /// was still joining. An IP address does not count as a name, because addresses are reassigned.
    pub(super) fn same_name_node(&self) -> Option<(HostId, NodeState)> {
        let me = &self.context.identity().internode;
        if !self.context.config.replace_same_name || me.socket_address().is_some() {
            return None;
        }
        let metadata = self.context.current_metadata();
        let same_name_nodes = metadata
            .present_nodes()
            .filter(|node| node.internode == *me);
        let first = same_name_nodes.min_by_key(|node| node.state.owns_ranges())?;
        Some((first.host_id, first.state))
    }

    /// Returns a keyspace whose live replicas may lack quorum writes that `lost` had (**NS2**).
    pub(crate) fn would_lose_rows(&self, lost: HostId) -> Option<String> {
        let metadata = self.context.current_metadata();
        let datacenter = &metadata.nodes.get(&lost)?.datacenter;
        let mut keyspaces = metadata
            .keyspaces
            .values()
            .filter(|keyspace| !keyspace.tables.is_empty());
        let losing = keyspaces.find(|keyspace| {
            let is_by_datacenter = matches!(
                keyspace.replication,
                ReplicationStrategy::NetworkTopology { .. }
            );
            let is_complete = |host| {
                self.context.is_peer_up(host)
                    && !keyspace
                        .tables
                        .values()
                        .any(|table| !self.context.liveness_for(table.id)(host))
            };
            let tables = metadata.topology().tables_by_policy(keyspace).into_iter();
            tables
                .flat_map(|table| metadata.ranges_of(table))
                .any(|(_, set)| {
                    let near = set
                        .natural
                        .iter()
                        .filter(|one| !is_by_datacenter || *one.datacenter == **datacenter);
                    let away = near.clone().filter(|one| !is_complete(one.host_id));
                    set.is_natural(lost)
                        && away.count()
                            >= set.policy.smallest_quorum(near.count(), is_by_datacenter)
                })
        });
        losing.map(|keyspace| keyspace.name.clone())
    }

    /// Removes a dead node that was still joining. It owns no ranges, so it cannot be replaced.
    async fn give_up_join_of(&self, host: HostId) -> Result<(), RequestError> {
        let metadata = self.context.current_metadata();
        if metadata.nodes.waiting.contains_key(&host) {
            let out = LayoutChange::TakeOut {
                hosts: BTreeSet::from([host]),
                are_dead: false,
            };
            return self.movements.change_layout(&out, None).await;
        }
        if let Some(movement) = metadata.movement.as_ref().map(|movement| movement.id) {
            self.metadata_service
                .commit(Transformation::Movement(MovementChange::Abort { movement }))
                .await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delayed_heartbeats_of_a_dead_node_do_not_count_as_alive() {
        let second = |secs| Monotonic::default().after(Duration::from_secs(secs));
        let sign = |heartbeat| Some((Generation(1), HeartbeatVersion(heartbeat)));
        let is_alive = |heard: &[(u64, u64)]| {
            let mut heartbeats = HeartbeatWatch::default();
            let mut heard = heard.iter();
            heard.any(|(secs, heartbeat)| heartbeats.observe(second(*secs), sign(*heartbeat)))
        };
        assert!(!is_alive(&[(1, 5), (2, 6), (3, 7), (9, 7), (10, 7)]));
        assert!(!is_alive(&[(6, 5), (7, 6)]), "the first was heard late");
        assert!(
            !is_alive(&[(1, 5), (9, 6), (60, 7)]),
            "late words, far apart"
        );
        assert!(is_alive(&[(1, 5), (6, 9), (7, 10)]));
    }
}
