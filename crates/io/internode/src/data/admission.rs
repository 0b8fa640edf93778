//! Keeps optional connections from taking the slots that other peers require.

use std::sync::Arc;

/// The connections that each peer requires: one for data, one for gossip, and one for other messages.
const REQUIRED_PER_PEER: usize = 3;

/// Counts the optional connections of a listener. Clones share the same state.
#[derive(Debug, Clone)]
pub(crate) struct OptionalSlots {
    connections_max: usize,
    /// Each optional connection holds a clone of the inner reference.
    holders: Arc<OptionalSlot>,
}

/// The right to keep one optional connection open.
#[derive(Debug, Clone, Default)]
pub(super) struct OptionalSlot(Arc<()>);

impl OptionalSlots {
    pub(crate) fn new(connections_max: usize) -> Self {
        Self {
            connections_max,
            holders: Arc::default(),
        }
    }

    /// Takes a slot if that leaves enough for `peers`. Three quarters of the limit are always kept, so that the
    /// cluster can grow.
    pub(super) fn take(&self, peers: usize) -> Option<OptionalSlot> {
        let spare = self
            .connections_max
            .saturating_sub(REQUIRED_PER_PEER * peers);
        let slot = OptionalSlot::clone(&self.holders);
        let taken = Arc::strong_count(&slot.0) - 1;
        (taken <= spare.min(self.connections_max / 4)).then_some(slot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn optional_connections_leave_room_for_every_peer() {
        let slots = OptionalSlots::new(3_200);
        for (peers, expected) in [(2, 800), (999, 203), (1_100, 0)] {
            let taken: Vec<_> = std::iter::from_fn(|| slots.take(peers)).collect();
            assert_eq!(taken.len(), expected);
        }
    }
}
