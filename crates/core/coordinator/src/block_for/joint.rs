//! Requirements that consist of several counts: a request's level and its table's minimum (**B4**), each on the
//! current and the pending replicas (**B3**).

use super::{BlockFor, Rules, Scope, Tally};
use quorate_cluster::{Access, Replica, ReplicaSet};
use quorate_types::ConsistencyLevel;
use std::sync::Arc;

type Members = Arc<[Arc<Replica>]>;

/// The counts that a [`BlockFor`] requires in addition to its own.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct JointRequirement {
    /// The current replicas.
    natural: Members,
    /// Each count, with the replicas to which it applies.
    parts: Vec<(Members, BlockFor)>,
}

/// The responses that count towards each part of a [`JointRequirement`].
#[derive(Debug, Clone)]
pub(super) struct JointTally(Vec<(Members, Tally)>);

fn has(replicas: &[Arc<Replica>], wanted: &Replica) -> bool {
    replicas.iter().any(|one| one.host_id == wanted.host_id)
}

impl Scope {
    /// Returns true only if all responses that satisfy this scope also satisfy `other`.
    fn implies(&self, other: &Self) -> bool {
        match (self, other) {
            (_, Self::Anywhere(count)) => self.total() >= *count,
            (Self::Datacenter(own, have), Self::Datacenter(name, count)) => {
                own == name && have >= count
            }
            _ => self == other,
        }
    }
}

impl Rules<'_> {
    /// Returns the larger of the requirements of `level` and of the minimum, and the other unless it is implied.
    fn requirements(&self, level: ConsistencyLevel) -> (BlockFor, Option<BlockFor>) {
        let single = |(level, scope)| BlockFor {
            level,
            scope,
            joint: None,
        };
        let requested = single((level, self.scope(level)));
        let (larger, smaller) = match self.minimum().map(single) {
            Some(minimum) if minimum.total() > requested.total() => (minimum, Some(requested)),
            minimum => (requested, minimum),
        };
        let smaller = smaller.filter(|smaller| !larger.scope.implies(&smaller.scope));
        (larger, smaller)
    }
}

impl BlockFor {
    /// Returns the requirement for a table with a minimum level, or for a token that moves.
    pub(super) fn jointly(
        rules: &Rules<'_>,
        level: ConsistencyLevel,
        replicas: &ReplicaSet,
    ) -> Self {
        let level = match level {
            ConsistencyLevel::Any if replicas.minimum_level(rules.access).is_some() => {
                ConsistencyLevel::One
            }
            level => level,
        };
        let (mut block_for, second) = rules.requirements(level);
        let mut parts = Vec::new();
        parts.extend(second.map(|part| (Arc::clone(&replicas.natural), part)));
        // ANY may be satisfied without any replica.
        if let Some(next) = &replicas.next
            && (rules.access == Access::Write || next.is_settling)
            && level != ConsistencyLevel::Any
        {
            let rules = Rules {
                strategy: &next.strategy,
                policy: next.policy,
                ..*rules
            };
            let (first, second) = rules.requirements(level);
            parts.push((Arc::clone(&next.replicas), first));
            parts.extend(second.map(|part| (Arc::clone(&next.replicas), part)));
        }
        if !parts.is_empty() {
            let natural = Arc::clone(&replicas.natural);
            block_for.joint = Some(Arc::new(JointRequirement { natural, parts }));
        }
        block_for
    }

    /// Returns the requirement that both this one and `other` are satisfied by `replicas`.
    #[must_use]
    pub(crate) fn and(mut self, other: Self, replicas: &ReplicaSet) -> Self {
        let mut parts = self
            .joint
            .as_ref()
            .map_or_else(Vec::new, |joint| joint.parts.clone());
        parts.extend(
            other
                .joint
                .iter()
                .flat_map(|joint| joint.parts.iter().cloned()),
        );
        parts.push((
            Arc::clone(&replicas.natural),
            Self {
                joint: None,
                ..other
            },
        ));
        let natural = Arc::clone(&replicas.natural);
        self.joint = Some(Arc::new(JointRequirement { natural, parts }));
        self
    }
}

impl JointRequirement {
    pub(super) fn is_natural(&self, replica: &Replica) -> bool {
        has(&self.natural, replica)
    }

    /// Returns whether a response of `replica` counts towards any part.
    pub(super) fn counts(&self, replica: &Replica) -> bool {
        self.parts
            .iter()
            .any(|(members, part)| has(members, replica) && part.counts(replica))
    }

    /// Returns whether a response of `replica` counts towards every part.
    pub(super) fn counts_everywhere(&self, replica: &Replica) -> bool {
        self.parts
            .iter()
            .all(|(members, part)| has(members, replica) && part.counts(replica))
    }

    pub(super) fn tally(&self) -> JointTally {
        JointTally(
            self.parts
                .iter()
                .map(|(members, part)| (Arc::clone(members), Tally::new(part)))
                .collect(),
        )
    }
}

impl JointTally {
    pub(super) fn count(&mut self, replica: &Replica) {
        for (members, tally) in &mut self.0 {
            if has(members, replica) {
                tally.count(replica);
            }
        }
    }

    pub(super) fn is_wanted(&self, replica: &Replica) -> bool {
        self.0
            .iter()
            .any(|(members, tally)| has(members, replica) && tally.is_wanted(replica))
    }

    /// Returns the tally of the first part that lacks responses.
    pub(super) fn unsatisfied(&self) -> Option<&Tally> {
        self.0
            .iter()
            .map(|(_, tally)| tally)
            .find(|tally| !tally.is_satisfied())
    }
}
