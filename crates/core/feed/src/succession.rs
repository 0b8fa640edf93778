//! Decides when a node becomes the sequencer of a stream.
//!
//! A node that looks healthy to its successors may be unable to reach a majority. It then stops asking for outboxes, so a
//! node defers to its predecessors only for as long as it gets their requests.

use quorate_types::{HostId, Monotonic};
use std::time::Duration;

/// A node waits this long for a request, and [`STAGGER`] longer for each predecessor, so that only the first one steps in.
const PATIENCE: Duration = Duration::from_secs(4);
const STAGGER: Duration = Duration::from_secs(1);

/// One node's place in the line of sequencers for one stream.
#[derive(Debug, Clone, Default)]
pub struct Succession {
    predecessors: Vec<HostId>,
    heard_at: Monotonic,
}

impl Succession {
    /// Notes that a node has asked for this node's outbox.
    pub fn on_pull(&mut self, from: HostId, now: Monotonic) {
        if self.predecessors.contains(&from) {
            self.heard_at = now;
        }
    }

    /// Notes that the stream is idle, so that no predecessor has a reason to ask. A node that has stepped in keeps its turn.
    pub fn on_idle(&mut self, now: Monotonic) {
        if now.since(self.heard_at) < self.patience() {
            self.heard_at = now;
        }
    }

    /// Takes the live nodes that precede this one. Returns whether it is this node's turn.
    pub fn is_turn(&mut self, predecessors: Vec<HostId>, now: Monotonic) -> bool {
        if predecessors != self.predecessors {
            // A node that has just moved to the front has had no time to ask.
            self.predecessors = predecessors;
            self.heard_at = now;
        }
        self.predecessors.is_empty() || now.since(self.heard_at) >= self.patience()
    }

    fn patience(&self) -> Duration {
        PATIENCE + STAGGER * self.predecessors.len() as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_leads_until_it_hears_from_a_predecessor() {
        let [first, later] = [1, 2].map(|number| HostId(uuid::Uuid::from_u128(number)));
        let at = |secs| Monotonic::default().after(Duration::from_secs(secs));
        let mut succession = Succession::default();
        assert!(succession.is_turn(Vec::new(), at(0)));
        assert!(!succession.is_turn(vec![first], at(10)));
        succession.on_pull(later, at(14));
        assert!(succession.is_turn(vec![first], at(15)));
        assert!(succession.is_turn(vec![first], at(60)));
        succession.on_pull(first, at(61));
        assert!(!succession.is_turn(vec![first], at(65)));
    }

    #[test]
    fn idle_period_neither_begins_nor_ends_a_turn() {
        let first = HostId(uuid::Uuid::from_u128(1));
        let at = |secs| Monotonic::default().after(Duration::from_secs(secs));
        let mut succession = Succession::default();
        assert!(!succession.is_turn(vec![first], at(0)));
        (1..=60).for_each(|second| succession.on_idle(at(second)));
        assert!(!succession.is_turn(vec![first], at(64)));
        assert!(succession.is_turn(vec![first], at(65)));
        (66..=90).for_each(|second| succession.on_idle(at(second)));
        assert!(succession.is_turn(vec![first], at(91)));
    }
}
