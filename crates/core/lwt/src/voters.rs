//! The replicas that vote on a partition, and the decisions that depend only on them.

use crate::continuation::successor;
use crate::replica_count;
use quorate_cluster::{Metadata, QuorumPolicy, Replica};
use quorate_data::paxos_state::{Answer, PaxosInstance};
use quorate_paxos::electorate::Electorate;
use quorate_types::{Ballot, ConsistencyLevel, HostId, RequestError, Token};
use std::sync::Arc;

/// The replicas that vote on a partition.
#[derive(Debug)]
pub struct Voters {
    /// In ring order, with pending replicas after current ones.
    pub replicas: Vec<Arc<Replica>>,
    /// The quorums of these replicas.
    pub electorate: Electorate,
}

impl Voters {
    /// Returns, for each datacenter, a majority with as few of its voters as possible. A consistency level counts by
    /// datacenter, so one that all of these satisfy is satisfied by every majority.
    pub fn weakest_majorities(&self) -> impl Iterator<Item = Vec<HostId>> {
        let datacenters: std::collections::BTreeSet<&str> = self
            .replicas
            .iter()
            .map(|replica| &*replica.datacenter)
            .collect();
        datacenters.into_iter().map(|datacenter| {
            let (local, remote): (Vec<_>, Vec<_>) = self
                .replicas
                .iter()
                .partition(|replica| *replica.datacenter == *datacenter);
            let mut hosts = Vec::new();
            for replica in remote.into_iter().chain(local) {
                if self.electorate.is_enough(|host| hosts.contains(&host)) {
                    break;
                }
                hosts.push(replica.host_id);
            }
            hosts
        })
    }

    /// Returns the replicas that vote in a Paxos instance.
    ///
    /// # Errors
    /// Fails if the table has been dropped.
    pub fn of(metadata: &Metadata, instance: &PaxosInstance) -> Result<Self, RequestError> {
        let dropped = || RequestError::Invalid("the table has been dropped".to_owned());
        let table = metadata.table_by_id(instance.table).ok_or_else(dropped)?;
        let keyspace = metadata.keyspace(&table.keyspace).map_err(|_| dropped())?;
        let set = metadata.table_replicas(keyspace, table, Token::of_key(&instance.key));
        let votes = |replica: &Arc<Replica>| {
            let own = instance.datacenter.as_deref();
            own.is_none_or(|own| own == replica.datacenter.as_bytes())
        };
        let side = |replicas: &[Arc<Replica>]| -> Vec<HostId> {
            let side = replicas.iter().filter(|one| votes(one));
            side.map(|one| one.host_id).collect()
        };
        // The conditions must see every quorum write, so a round reads a replica of each write quorum.
        let read_size = |policy: QuorumPolicy, voters: usize| {
            voters + 1 - policy.smallest_quorum(voters, instance.datacenter.is_some())
        };
        let natural = side(&set.natural);
        let natural_reads = read_size(set.policy, natural.len());
        let natural = Electorate::new(natural);
        let next = set
            .next
            .as_ref()
            .map(|next| (side(&next.replicas), next.policy));
        Ok(Self {
            replicas: set.all().filter(|one| votes(one)).cloned().collect(),
            // If a datacenter is losing all its replicas, the current ones vote until the movement ends.
            electorate: match next.filter(|(next, _)| !next.is_empty()) {
                Some((next, policy)) => natural
                    .reading([natural_reads, read_size(policy, next.len())])
                    .and(next),
                None => natural.reading([natural_reads, 0]),
            },
        })
    }

    /// Returns the size of the smallest quorum.
    pub fn needed(&self) -> u32 {
        replica_count(self.electorate.needed())
    }

    /// Returns the replica that uses `proposer` in its ballots, including those of its continuations.
    pub fn leader_behind(&self, proposer: HostId) -> HostId {
        let continues_as = |host: &HostId| {
            successor(Ballot {
                micros: 0,
                proposer: *host,
            })
            .is_some_and(|next| next.proposer == proposer)
        };
        let mut hosts = self.replicas.iter().map(|one| one.host_id);
        hosts
            .find(continues_as)
            .filter(|_| !self.electorate.contains(proposer))
            .unwrap_or(proposer)
    }

    /// Returns whether the leader `me` hands its requests over to a competing leader. It does so if the competitor
    /// precedes it in ring order and is healthy, so two leaders never hand over to each other.
    pub fn should_hand_over(
        &self,
        me: HostId,
        competitor: HostId,
        is_healthy: impl FnOnce(HostId) -> bool,
    ) -> bool {
        let rank = |host| self.replicas.iter().position(|one| one.host_id == host);
        rank(competitor).is_some_and(|other| Some(other) < rank(me)) && is_healthy(competitor)
    }

    /// Returns the answer `Unavailable` if the leader `me` and the other live replicas do not form a quorum.
    pub fn unavailable(
        &self,
        instance: &PaxosInstance,
        me: HostId,
        others: &[HostId],
    ) -> Option<Answer> {
        let is_alive = |host| host == me || others.contains(&host);
        (!self.electorate.is_enough_to_read(is_alive)).then(|| Answer::Unavailable {
            level: match instance.datacenter {
                Some(_) => ConsistencyLevel::LocalSerial,
                None => ConsistencyLevel::Serial,
            },
            required: self.needed(),
            alive: replica_count(others.len() + 1),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{host, instance, voters};

    #[test]
    fn ballot_of_a_continuation_belongs_to_its_leader() {
        let leaders = [2, 3, 4, 9].map(|proposer| voters(3).leader_behind(host(proposer)));
        assert_eq!(leaders, [2, 3, 3, 9].map(host));
    }

    #[test]
    fn hand_over_goes_only_to_a_healthy_earlier_replica() {
        let voters = voters(3);
        assert!(voters.should_hand_over(host(2), host(1), |_| true));
        assert!(!voters.should_hand_over(host(1), host(2), |_| true));
        assert!(!voters.should_hand_over(host(2), host(1), |_| false));
        assert!(!voters.should_hand_over(host(2), host(9), |_| true));
    }

    #[test]
    fn minority_is_unavailable_at_the_serial_level() {
        let voters = voters(5);
        assert_eq!(
            voters.unavailable(&instance(), host(1), &[host(2), host(3)]),
            None
        );
        let expected = Answer::Unavailable {
            level: ConsistencyLevel::Serial,
            required: 3,
            alive: 2,
        };
        assert_eq!(
            voters.unavailable(&instance(), host(1), &[host(2)]),
            Some(expected)
        );
    }
}
