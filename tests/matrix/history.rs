//! The record of one cell's run, which is all that the rules see.

use crate::condition::Grants;
use crate::operation::{Demand, Profile, Seen, Sighting};
use crate::outcome::{Failure, Outcome};
use crate::request::{Attempt, Reply};
use crate::topology::Topology;
use crate::trial::Trial;
use quorate_tests::proto::Consistency;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

#[derive(Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts about one run"
)]
pub(crate) struct History {
    pub(crate) trial: Trial,
    pub(crate) profile: Profile,
    pub(crate) level: Option<Consistency>,
    /// Whether the cell ran without any condition.
    pub(crate) is_healthy: bool,
    /// Whether the condition can make the request invalid.
    pub(crate) may_be_invalid: bool,
    /// Whether the action has to wait for a range movement that the condition has paused.
    pub(crate) is_held: bool,
    /// Whether the range movement of another cell may have been in the way.
    pub(crate) follows_movement: bool,
    /// Whether the attempts came so late that the condition may no longer have held.
    pub(crate) is_late: bool,
    /// The datacenter of each replica.
    pub(crate) datacenters: BTreeMap<u8, &'static str>,
    pub(crate) exchanges: Vec<Exchange>,
    /// Whether the effect of the first attempt was undone before the second.
    pub(crate) is_overwritten: bool,
    /// The parts of the effect on each live node after the last attempt, while the condition held.
    pub(crate) replicas: BTreeMap<u8, Vec<Seen>>,
    /// The result of the deferred work while the condition held. It is empty unless that work had to complete then.
    pub(crate) work: Vec<Sighting>,
    /// The result of the completed work at `ONE`, through each node that had been missing, as soon as it was back.
    pub(crate) on_return: Vec<Sighting>,
    /// The parts of the effect on each replica after the condition had ended, and before a read could repair them.
    pub(crate) final_replicas: BTreeMap<u8, Vec<Seen>>,
    /// The effect after the condition had ended.
    pub(crate) result: Vec<Sighting>,
    /// The evidence for rule 3, if the condition has an extreme shape.
    pub(crate) strain: Option<Strain>,
    /// The evidence for rule 4, if the condition checks it.
    pub(crate) exposure: Option<Exposure>,
}

/// The access of a cell's role, and the traces that its requests have left.
#[derive(Debug, Default)]
pub(crate) struct Exposure {
    pub(crate) grants: Grants,
    pub(crate) has_masks: bool,
    pub(crate) demand: Option<Demand>,
    pub(crate) audit: Vec<AuditEntry>,
    /// The logs and the bundle of the whole run. Only its first cell has them.
    pub(crate) outputs: Vec<Output>,
}

/// The category of an audit record, or one of its tables.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AuditEntry {
    pub(crate) subject: String,
    pub(crate) outcome: String,
}

/// A text that leaves the cluster without regard to permissions.
#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) name: String,
    pub(crate) text: String,
}

/// The effects of a cell on the nodes and on another client.
#[derive(Debug, Clone, Default)]
pub(crate) struct Strain {
    /// Whether the action is a write of so many bytes that a limit may refuse it.
    pub(crate) is_large_write: bool,
    /// Describes a node that has passed its memory limit, or has ended.
    pub(crate) lost_node: Option<String>,
    /// The errors of the other client's small requests.
    pub(crate) bystander: Vec<Failure>,
}

/// One attempt and its reply.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) attempt: Attempt,
    /// The nodes that were neither down nor hung.
    pub(crate) live_nodes: BTreeSet<u8>,
    pub(crate) topology: Topology,
    pub(crate) elapsed: Duration,
    pub(crate) reply: Reply,
    /// The nodes that have acknowledged the write according to the receipt.
    pub(crate) acknowledged: Vec<u8>,
}

impl History {
    /// Returns whether any attempt had this outcome.
    pub(crate) fn has_outcome(&self, outcome: Outcome) -> bool {
        self.exchanges
            .iter()
            .any(|exchange| exchange.reply.outcome == outcome)
    }

    /// Returns the results of deferred work that could not be read while the condition held.
    pub(crate) fn unfinished_work(&self) -> impl Iterator<Item = &Sighting> {
        let sightings = self.work.iter();
        sightings.filter(|sighting| !matches!(sighting.seen, Seen::Times(1..)))
    }

    /// Returns whether the replicas that could be read at the end agree on each part of the effect.
    pub(crate) fn has_converged(&self) -> bool {
        let mut counts = BTreeMap::new();
        let replicas = self.final_replicas.values();
        let mut parts = replicas.flat_map(|parts| parts.iter().enumerate());
        parts.all(|(part, seen)| match seen {
            Seen::Times(times) => *counts.entry(part).or_insert(times) == times,
            Seen::Wrong(_) => false,
            Seen::Pending | Seen::Reported | Seen::Hidden => true,
        })
    }

    /// Returns whether chance or the load on the machine may have kept the cell from showing a fault.
    pub(crate) fn is_inconclusive(&self) -> bool {
        let mut failures = self
            .exchanges
            .iter()
            .filter_map(|exchange| exchange.reply.failure.as_ref());
        let mut parts = self.replicas.values().flatten();
        self.is_late
            || failures.any(Failure::may_be_load)
            || parts.any(|seen| matches!(seen, Seen::Hidden | Seen::Pending))
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Exchange { attempt, reply, .. } in &self.exchanges {
            write!(f, "node {}: {:?}", attempt.coordinator, reply.outcome)?;
            if let Some(failure) = &reply.failure {
                write!(f, " ({:.200})", failure.message)?;
            }
            write!(f, "; ")?;
        }
        if self.is_overwritten {
            write!(f, "overwritten between the attempts; ")?;
        }
        write!(f, "replicas: {:?}", self.replicas)?;
        self.result
            .iter()
            .try_for_each(|sighting| write!(f, "; {}: {:?}", sighting.place, sighting.seen))
    }
}
