//! The record of one cell's run, which is all that the rules see.

use crate::operation::{Profile, Seen, Sighting};
use crate::outcome::{Failure, Outcome};
use crate::request::{Attempt, Reply};
use quorate_tests::proto::Consistency;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) profile: Profile,
    pub(crate) level: Option<Consistency>,
    /// Whether the cell ran without any condition.
    pub(crate) is_healthy: bool,
    /// Whether the attempts came so late that the condition may no longer have held.
    pub(crate) is_late: bool,
    /// The datacenter of each replica.
    pub(crate) datacenters: BTreeMap<u8, &'static str>,
    pub(crate) exchanges: Vec<Exchange>,
    /// Whether the effect of the first attempt was undone before the second.
    pub(crate) is_overwritten: bool,
    /// The parts of the effect on each live node after the last attempt, while the condition held.
    pub(crate) replicas: BTreeMap<u8, Vec<Seen>>,
    /// The effect after the condition had ended.
    pub(crate) result: Vec<Sighting>,
}

/// One attempt and its reply.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) attempt: Attempt,
    /// The nodes that were neither down nor hung.
    pub(crate) live_nodes: BTreeSet<u8>,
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
