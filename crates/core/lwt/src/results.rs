//! A cache of the results of committed transactions, for retries.

use crate::OutcomeCache;
use bytes::Bytes;
use quorate_data::field::Field;
use quorate_data::paxos_state::{KeptResult, RequestId};
use std::collections::BTreeMap;

/// The maximum size of the cache.
const BYTES_MAX: usize = 8 << 20;
/// The memory of an entry apart from its encoding.
const ENTRY_BYTES: usize = 128;

/// The encoded results of the transactions decided on this node, ordered by request ID and therefore by age.
#[derive(Debug, Default)]
pub struct ResultCache {
    results: BTreeMap<RequestId, Box<[u8]>>,
    bytes: usize,
}

impl ResultCache {
    /// Records the results of a decided proposal, and evicts the oldest ones if they have expired or the cache is full.
    pub fn note(&mut self, results: &[KeptResult], now_micros: u64) {
        for result in results {
            self.results.entry(result.request).or_insert_with(|| {
                let encoded = Box::<[u8]>::from(&result.to_bytes()[..]);
                self.bytes += ENTRY_BYTES + encoded.len();
                encoded
            });
        }
        let oldest = OutcomeCache::oldest_kept(now_micros);
        while let Some(first) = self.results.first_entry()
            && (self.bytes > BYTES_MAX || first.key().micros < oldest)
        {
            self.bytes -= ENTRY_BYTES + first.remove().len();
        }
    }

    /// Returns the result of a transaction, if it is still cached.
    pub fn of(&self, request: RequestId) -> Option<KeptResult> {
        KeptResult::parse(&Bytes::copy_from_slice(self.results.get(&request)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::NowInSeconds;
    use uuid::Uuid;

    fn result(micros: u64) -> KeptResult {
        KeptResult {
            request: RequestId {
                micros,
                unique: Uuid::nil(),
            },
            now: NowInSeconds(1),
            rows: vec![vec![Bytes::from(vec![7; 4_000])]],
        }
    }

    #[test]
    fn the_oldest_results_are_evicted_by_size_and_by_age() {
        let mut cache = ResultCache::default();
        for micros in 0..3_000 {
            cache.note(&[result(micros), result(micros)], 0);
        }
        assert!(cache.bytes <= BYTES_MAX);
        assert_eq!(cache.of(result(0).request), None);
        assert_eq!(cache.of(result(2_000).request), Some(result(2_000)));
        cache.note(&[], 3_600_000_000);
        assert_eq!((cache.results.len(), cache.bytes), (0, 0));
    }
}
