//! Tracks which token ranges of a table were written since the engine was opened, so that repair can skip the others.

use quorate_types::TokenRange;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The length of the token at the start of a storage key.
const TOKEN_BYTES: usize = size_of::<u64>();
/// The number of leading bits of the sorted token that select a part of the ring.
const PART_BITS: u32 = 12;

/// The sequence number of the last write in each part of the ring. Written only in commit batches, so never
/// concurrently.
#[derive(Debug, Default)]
pub(crate) struct WriteTracker {
    last: AtomicU64,
    /// Allocated on the first write, because most tables of a large schema are never written.
    parts: OnceLock<Box<[AtomicU64]>>,
}

impl WriteTracker {
    /// Records a write to the partition of a storage key.
    pub(crate) fn note(&self, key: &[u8]) {
        let parts = self
            .parts
            .get_or_init(|| (0..1 << PART_BITS).map(|_| AtomicU64::new(0)).collect());
        let token = key.first_chunk::<TOKEN_BYTES>();
        let part = token.and_then(|token| parts.get(part_of(u64::from_be_bytes(*token))));
        if let Some(part) = part {
            let number = self.last() + 1;
            self.last.store(number, Relaxed);
            part.store(number, Relaxed);
        }
    }

    /// Records a write to every part of the ring.
    pub(crate) fn note_all(&self) {
        for part in 0..1_u64 << PART_BITS {
            self.note(&(part << (u64::BITS - PART_BITS)).to_be_bytes());
        }
    }

    /// Returns the sequence number of the last write.
    pub(crate) fn last(&self) -> u64 {
        self.last.load(Relaxed)
    }

    /// Returns the sequence number of the last write in the parts of the ring that overlap `range`.
    pub(crate) fn last_in(&self, range: TokenRange) -> u64 {
        let Some(parts) = self.parts.get() else {
            return 0;
        };
        let sorted = |token: i64| part_of(token.cast_unsigned() ^ 1 << 63);
        let (first, last) = (
            sorted(range.start().saturating_add(1)),
            sorted(range.end().value()),
        );
        let parts = parts.get(first..=last).unwrap_or_default();
        let writes = parts.iter().map(|part| part.load(Relaxed));
        writes.max().unwrap_or(0)
    }
}

const fn part_of(sorted_token: u64) -> usize {
    (sorted_token >> (u64::BITS - PART_BITS)) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_data::key::partition_prefix;
    use quorate_types::Token;

    #[test]
    fn a_write_changes_the_mark_of_its_own_range_alone() {
        let written = WriteTracker::default();
        let ranges = [(i64::MIN, -1), (-1, 1 << 60), (1 << 60, i64::MAX)];
        let ranges = ranges.map(|(start, end)| TokenRange::new(start, Token::new(end)).unwrap());
        let marks = || ranges.map(|range| written.last_in(range));
        assert_eq!(marks(), [0, 0, 0]);
        for (token, marked) in [(i64::MIN + 1, 0), (0, 1), (i64::MAX, 2), (-1, 0)] {
            let before = marks();
            written.note(&partition_prefix(Token::new(token), b"key"));
            let after = marks();
            for range in 0..3 {
                assert_eq!(before[range] != after[range], range == marked, "{token}");
            }
        }
    }
}
