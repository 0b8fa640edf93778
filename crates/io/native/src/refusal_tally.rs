//! Adds up the early refusals of a connection, so that the node counts each kind once per burst.
//!
//! The node's error counts take locks and look up the statement, which would cost more than the refusal itself.

use crate::early_refusal::Refusal;
use crate::requests::Caller;
use quorate_request::{Frontend, Glimpse};

/// The number of entries beyond which further statements are counted without their ids.
const ENTRIES_MAX: usize = 16;

#[derive(Debug, PartialEq, Eq)]
struct Entry {
    refusal: Refusal,
    request: Glimpse,
    count: u64,
}

/// The refusals that the node has yet to count.
#[derive(Default)]
pub(crate) struct RefusalTally(Vec<Entry>);

impl RefusalTally {
    pub(crate) fn add(&mut self, refusal: Refusal, request: Glimpse) {
        let is_same = |entry: &&mut Entry| entry.refusal == refusal && entry.request == request;
        if let Some(entry) = self.0.iter_mut().find(is_same) {
            entry.count += 1;
        } else if self.0.len() >= ENTRIES_MAX && request.prepared.is_some() {
            let prepared = None;
            self.add(
                refusal,
                Glimpse {
                    prepared,
                    ..request
                },
            );
        } else {
            self.0.push(Entry {
                refusal,
                request,
                count: 1,
            });
        }
    }

    /// Passes the sums to the node.
    #[inline]
    pub(crate) fn flush<F: Frontend>(&mut self, caller: &Caller<F>) {
        while let Some(entry) = self.0.pop() {
            caller.count_refusals(&entry.refusal.error(), entry.request, entry.count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_is_counted_in_bounded_space() {
        let mut tally = RefusalTally::default();
        let prepared = |id| Glimpse {
            prepared: Some([id; 16]),
            is_batch: false,
        };
        for id in 0..100 {
            tally.add(Refusal::Backlogged, prepared(id));
            tally.add(Refusal::Backlogged, prepared(0));
        }
        tally.add(Refusal::Memory, Glimpse::default());
        assert_eq!(tally.0.len(), ENTRIES_MAX + 2);
        assert_eq!(tally.0.iter().map(|entry| entry.count).sum::<u64>(), 201);
        let first = Entry {
            refusal: Refusal::Backlogged,
            request: prepared(0),
            count: 101,
        };
        assert_eq!(tally.0[0], first);
    }
}
