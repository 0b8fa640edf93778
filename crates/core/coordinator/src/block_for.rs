//! Computes the replica responses that a consistency level requires (`BlockFor`) and counts responses against that
//! requirement (`Tally`). No other module does this arithmetic.
//!
//! # Invariants
//!
//! * **B1** A replica is counted at most once, however many responses it sends.
//! * **B2** A level that is local to a datacenter counts no other datacenter's replicas.
//! * **B3** During a range movement, a level must be satisfied by both the current and the pending replicas. A
//!   response counts for each of the two sets that its replica belongs to.
//! * **B4** A request satisfies both its own level and its table's minimum level.

mod joint;

use crate::Replicas;
use joint::{JointRequirement, JointTally};
use quorate_cluster::{Access, Metadata, QuorumPolicy, Replica, ReplicaSet, ReplicationStrategy};
use quorate_types::{ConsistencyLevel, HostId, ProtocolBug, RequestError, TableId, Token};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The replica responses that a request must wait for. The receipt reports them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockFor {
    level: ConsistencyLevel,
    scope: Scope,
    /// The requirements that `scope` does not imply: a second level, or the levels on the pending replicas.
    joint: Option<Arc<JointRequirement>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Scope {
    /// This number of replicas, in any datacenter.
    Anywhere(u32),
    /// This number of replicas in one datacenter.
    Datacenter(Arc<str>, u32),
    /// A number of replicas for each datacenter.
    Each(BTreeMap<Arc<str>, u32>),
}

/// The inputs that determine the replicas that a level requires, among the current or the pending replicas.
#[derive(Clone, Copy)]
struct Rules<'a> {
    access: Access,
    strategy: &'a ReplicationStrategy,
    policy: QuorumPolicy,
    local_datacenter: &'a Arc<str>,
}

impl Rules<'_> {
    #[inline]
    fn quorum(&self, factor: u32, is_local: bool) -> u32 {
        match self.access {
            Access::Read => self.policy.read_size(factor as usize, is_local) as u32,
            Access::Write => self.policy.write_size(factor as usize, is_local) as u32,
        }
    }

    fn scope(&self, level: ConsistencyLevel) -> Scope {
        let (strategy, here) = (self.strategy, self.local_datacenter);
        match (level, strategy) {
            (ConsistencyLevel::Any | ConsistencyLevel::One, _) => Scope::Anywhere(1),
            (ConsistencyLevel::Two, _) => Scope::Anywhere(2),
            (ConsistencyLevel::Three, _) => Scope::Anywhere(3),
            (ConsistencyLevel::All, _) => Scope::Anywhere(strategy.total_factor()),
            (ConsistencyLevel::LocalOne, _) => Scope::Datacenter(Arc::clone(here), 1),
            (ConsistencyLevel::LocalQuorum | ConsistencyLevel::LocalSerial, _) => {
                Scope::Datacenter(
                    Arc::clone(here),
                    self.quorum(local_factor(strategy, here), true),
                )
            }
            (ConsistencyLevel::EachQuorum, ReplicationStrategy::NetworkTopology { factors }) => {
                Scope::Each(
                    factors
                        .iter()
                        .filter(|(_, factor)| **factor > 0)
                        .map(|(name, factor)| {
                            (Arc::from(name.as_str()), self.quorum(*factor, true))
                        })
                        .collect(),
                )
            }
            (
                ConsistencyLevel::Quorum | ConsistencyLevel::Serial | ConsistencyLevel::EachQuorum,
                _,
            ) => Scope::Anywhere(self.quorum(strategy.total_factor(), false)),
        }
    }

    /// Returns the table's minimum level and its scope. A local minimum does not exclude coordinators in a datacenter
    /// without replicas: it is replaced by a level that implies it in some other datacenter.
    fn minimum(&self) -> Option<(ConsistencyLevel, Scope)> {
        use ConsistencyLevel::{EachQuorum, LocalOne, LocalQuorum, One, Quorum};
        let minimum = self.policy.minimum(self.access)?;
        let spans = self.policy.spans_datacenters;
        let counted = match minimum {
            _ if spans && local_factor(self.strategy, self.local_datacenter) > 0 => minimum,
            LocalOne => One,
            LocalQuorum | EachQuorum if spans => EachQuorum,
            LocalQuorum | EachQuorum => Quorum,
            other => other,
        };
        Some((minimum, self.scope(counted)))
    }
}

/// Returns the replication factor in `datacenter`. `SimpleStrategy` has one factor for all datacenters, as in
/// Cassandra.
fn local_factor(strategy: &ReplicationStrategy, datacenter: &str) -> u32 {
    match strategy {
        ReplicationStrategy::Simple { factor } => *factor,
        ReplicationStrategy::NetworkTopology { factors } => {
            factors.get(datacenter).copied().unwrap_or(0)
        }
        ReplicationStrategy::Local => 1,
    }
}

impl BlockFor {
    /// Returns the requirement for a read at `level`.
    ///
    /// # Errors
    /// [`RequestError::Invalid`] for ANY, and for the serial levels, which need Paxos rather than a replica count.
    #[inline]
    pub fn read(
        level: ConsistencyLevel,
        strategy: &ReplicationStrategy,
        replicas: &ReplicaSet,
        local_datacenter: &Arc<str>,
    ) -> Result<Self, RequestError> {
        match level {
            ConsistencyLevel::Any => Err(RequestError::Invalid(
                "ANY ConsistencyLevel is only supported for writes".to_owned(),
            )),
            ConsistencyLevel::Serial | ConsistencyLevel::LocalSerial => Err(one_partition_only()),
            _ => Ok(Self::new(
                Access::Read,
                level,
                strategy,
                replicas,
                local_datacenter,
            )),
        }
    }

    /// Returns the requirement for a write at `level`.
    ///
    /// # Errors
    /// [`RequestError::Invalid`] for the serial levels.
    #[inline]
    pub fn write(
        level: ConsistencyLevel,
        strategy: &ReplicationStrategy,
        replicas: &ReplicaSet,
        local_datacenter: &Arc<str>,
    ) -> Result<Self, RequestError> {
        if level.is_serial() {
            return Err(RequestError::Invalid(
                "You must use conditional updates for serializable writes".to_owned(),
            ));
        }
        Ok(Self::new(
            Access::Write,
            level,
            strategy,
            replicas,
            local_datacenter,
        ))
    }

    /// Returns the requirement for a write to a partition, and the partition's replicas. Returns `None` if the table
    /// does not exist or the level is serial.
    pub fn write_to(
        metadata: &Metadata,
        (table, token): (TableId, Token),
        level: ConsistencyLevel,
        local_datacenter: &Arc<str>,
    ) -> Option<(Self, ReplicaSet)> {
        let keyspace = metadata.keyspace(&metadata.table_by_id(table)?.keyspace);
        let strategy = &keyspace.ok()?.replication;
        let replicas = metadata.replicas_in(table, token)?;
        let block_for = Self::write(level, strategy, &replicas, local_datacenter).ok()?;
        Some((block_for, replicas))
    }

    #[inline]
    fn new(
        access: Access,
        level: ConsistencyLevel,
        strategy: &ReplicationStrategy,
        replicas: &ReplicaSet,
        local_datacenter: &Arc<str>,
    ) -> Self {
        let rules = Rules {
            access,
            strategy,
            policy: replicas.policy,
            local_datacenter,
        };
        if replicas.next.is_some() || replicas.policy.minimum(access).is_some() {
            return Self::jointly(&rules, level, replicas);
        }
        Self {
            level,
            scope: rules.scope(level),
            joint: None,
        }
    }

    /// Returns the requested level, or the table's minimum if that requires more replicas. It is ANY only if a hint
    /// suffices.
    pub const fn level(&self) -> ConsistencyLevel {
        self.level
    }

    /// Returns the number of current replicas required, over all datacenters.
    #[inline]
    pub fn total(&self) -> u32 {
        self.scope.total()
    }

    /// Whether an answer of `replica` counts (**B2**).
    pub fn counts(&self, replica: &Replica) -> bool {
        self.is_natural(replica) && self.scope.counts(replica)
            || self
                .joint
                .as_ref()
                .is_some_and(|joint| joint.counts(replica))
    }

    /// Returns whether `replica` is a current replica. Outside a range movement, only current replicas are
    /// contacted.
    fn is_natural(&self, replica: &Replica) -> bool {
        self.joint
            .as_ref()
            .is_none_or(|joint| joint.is_natural(replica))
    }

    /// Returns whether any [`Self::total`] replicas that count satisfy the level.
    pub(crate) const fn is_single_count(&self) -> bool {
        self.joint.is_none() && !matches!(self.scope, Scope::Each(_))
    }

    /// Checks that the live replicas can satisfy the level.
    ///
    /// # Errors
    /// [`RequestError::Unavailable`], with the numbers of the datacenter that falls short where the
    /// level counts by datacenter.
    pub fn check_available<'a>(
        &self,
        alive: impl Iterator<Item = &'a Replica>,
    ) -> Result<(), RequestError> {
        let mut tally = Tally::new(self);
        for replica in alive {
            tally.count(replica);
        }
        match tally.shortfall() {
            None => Ok(()),
            Some((required, alive, datacenter)) => Err(RequestError::Unavailable {
                level: self.level,
                required,
                alive,
                datacenter,
            }),
        }
    }

    /// Splits `candidates` (nearest first) into the fewest replicas that satisfy the level, and the spare replicas.
    pub fn choose(&self, mut candidates: Replicas) -> (Replicas, Replicas) {
        if let Some(joint) = &self.joint {
            // Prefer replicas that count towards every requirement.
            candidates.sort_by_key(|one| {
                !(joint.is_natural(one) && self.scope.counts(one) && joint.counts_everywhere(one))
            });
        }
        let mut tally = Tally::new(self);
        let (mut chosen, mut spare) = (Replicas::new(), Replicas::new());
        for replica in candidates {
            if !self.counts(&replica) {
                continue;
            }
            if tally.is_wanted(&replica) {
                tally.count(&replica);
                chosen.push(replica);
            } else {
                spare.push(replica);
            }
        }
        (chosen, spare)
    }
}

impl Scope {
    fn total(&self) -> u32 {
        match self {
            Self::Anywhere(count) | Self::Datacenter(_, count) => *count,
            Self::Each(counts) => counts.values().sum(),
        }
    }

    fn counts(&self, replica: &Replica) -> bool {
        match self {
            Self::Anywhere(_) => true,
            Self::Datacenter(name, _) => *name == replica.datacenter,
            Self::Each(counts) => counts.contains_key(&replica.datacenter),
        }
    }
}

/// The replicas that have responded, counted against a [`BlockFor`] requirement.
#[derive(Debug, Clone)]
pub struct Tally {
    block_for: BlockFor,
    counted: SmallVec<HostId, 5>,
    received: u32,
    /// Counts per datacenter, for `Scope::Each`.
    by_datacenter: SmallVec<(Arc<str>, u32), 3>,
    joint: Option<Box<JointTally>>,
}

impl Tally {
    /// Creates a tally with no responses.
    pub fn new(block_for: &BlockFor) -> Self {
        Self {
            joint: block_for
                .joint
                .as_ref()
                .map(|joint| Box::new(joint.tally())),
            block_for: block_for.clone(),
            counted: SmallVec::new(),
            received: 0,
            by_datacenter: SmallVec::new(),
        }
    }

    /// Counts an answer; a second one of the same replica changes nothing (**B1**).
    pub fn count(&mut self, replica: &Replica) {
        if let Some(joint) = &mut self.joint {
            joint.count(replica);
        }
        let is_counted = self.block_for.is_natural(replica) && self.block_for.scope.counts(replica);
        if !is_counted || !self.insert(replica.host_id) {
            return;
        }
        self.received += 1;
        if matches!(self.block_for.scope, Scope::Each(_)) {
            let name = &replica.datacenter;
            let mut known = self.by_datacenter.iter_mut();
            match known.find(|(known, _)| known == name) {
                Some((_, count)) => *count += 1,
                None => self.by_datacenter.push((Arc::clone(name), 1)),
            }
        }
        assert!(
            self.received as usize == self.counted.len()
                || ProtocolBug::CountReplicaTwice.is_injected(),
            "B1: every counted replica counts once"
        );
    }

    /// Records a replica and returns whether it is new. With the injected bug, every response counts as new.
    fn insert(&mut self, host: HostId) -> bool {
        let is_new = !self.counted.contains(&host);
        if is_new {
            self.counted.push(host);
        }
        is_new || ProtocolBug::CountReplicaTwice.is_injected()
    }

    /// Returns whether a response from `replica` would bring the level closer to being satisfied.
    pub fn is_wanted(&self, replica: &Replica) -> bool {
        if self
            .joint
            .as_ref()
            .is_some_and(|joint| joint.is_wanted(replica))
        {
            return true;
        }
        if !self.block_for.is_natural(replica) || !self.block_for.scope.counts(replica) {
            return false;
        }
        match &self.block_for.scope {
            Scope::Anywhere(count) | Scope::Datacenter(_, count) => self.received() < *count,
            Scope::Each(counts) => {
                self.in_datacenter(&replica.datacenter)
                    < counts.get(&replica.datacenter).copied().unwrap_or(0)
            }
        }
    }

    /// Returns the number of responses from current replicas.
    pub const fn received(&self) -> u32 {
        self.received
    }

    /// Returns the responses received and required: for the level on the current replicas, unless only another
    /// requirement falls short.
    pub fn numbers(&self) -> (u32, u32) {
        match self.joint.as_ref().and_then(|joint| joint.unsatisfied()) {
            Some(other) if self.own_shortfall().is_none() => other.numbers(),
            _ => (self.received, self.block_for.total()),
        }
    }

    /// Whether enough have answered.
    pub fn is_satisfied(&self) -> bool {
        self.shortfall().is_none()
    }

    fn in_datacenter(&self, name: &Arc<str>) -> u32 {
        let mut known = self.by_datacenter.iter();
        known
            .find(|(known, _)| known == name)
            .map_or(0, |(_, count)| *count)
    }

    /// Returns the responses required, the responses counted, and the datacenter concerned; `None` if the level is
    /// satisfied.
    fn shortfall(&self) -> Option<(u32, u32, Option<String>)> {
        self.own_shortfall()
            .or_else(|| self.joint.as_ref()?.unsatisfied()?.own_shortfall())
    }

    fn own_shortfall(&self) -> Option<(u32, u32, Option<String>)> {
        match &self.block_for.scope {
            Scope::Anywhere(count) | Scope::Datacenter(_, count) => {
                (self.received() < *count).then(|| (*count, self.received(), None))
            }
            Scope::Each(counts) => counts
                .iter()
                .find(|(name, count)| self.in_datacenter(name) < **count)
                .map(|(name, count)| (*count, self.in_datacenter(name), Some(name.to_string()))),
        }
    }
}

/// Returns the error for a serial read of several partitions.
pub fn one_partition_only() -> RequestError {
    RequestError::Invalid(
        "SERIAL/LOCAL_SERIAL consistency may only be requested for one partition at a time"
            .to_owned(),
    )
}

#[cfg(test)]
mod quorums;
#[cfg(test)]
mod sizes;
#[cfg(test)]
mod tests;
