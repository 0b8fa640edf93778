//! The sampled history of one node: its most recent operations on sampled partitions, in bounded memory.

use crate::{Operation, RowKey};
use quorate_types::TableId;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The memory of a history.
const BYTES_MAX: usize = 8 << 20;
/// The memory of a sample beyond its text, including spare capacity in the queue.
const OVERHEAD_BYTES: usize = 128;
/// The size after which a page ends.
const PAGE_BYTES: usize = 256 << 10;

/// An operation with the key of its row, by which a verification reads the row again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// The operation.
    pub operation: Operation,
    partition: Vec<u8>,
    suffix: Vec<u8>,
}

impl Sample {
    /// Rows with longer keys are not sampled.
    pub const KEY_BYTES_MAX: usize = 1 << 10;

    /// Creates the sample of an operation on `row`.
    pub fn new(row: &RowKey, operation: Operation) -> Self {
        Self {
            operation,
            partition: row.partition.to_vec(),
            suffix: row.suffix.to_vec(),
        }
    }

    /// Returns the key of the row.
    pub fn row(&self) -> RowKey {
        RowKey {
            partition: self.partition.clone().into(),
            suffix: self.suffix.clone().into(),
        }
    }
}

/// A queue of samples. They are kept as JSON, so their size is known and a page needs no encoding under a lock.
#[derive(Debug, Default)]
pub struct SampledHistory {
    samples: VecDeque<(TableId, Box<str>)>,
    /// The number of samples ever added.
    added: u64,
    bytes: usize,
}

/// Consecutive samples, newest first.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct HistoryPage {
    samples: Vec<(usize, Box<str>)>,
    /// The position at which the next page begins, unless this is the last one.
    pub next: Option<u64>,
}

impl SampledHistory {
    /// Adds a sample, and evicts the oldest ones if necessary.
    pub fn add(&mut self, table: TableId, sample: &Sample) {
        let Ok(text) = serde_json::to_string(sample) else {
            return;
        };
        self.added += 1;
        self.bytes += text.len() + OVERHEAD_BYTES;
        self.samples.push_back((table, text.into()));
        while self.bytes > BYTES_MAX
            && let Some((_, evicted)) = self.samples.pop_front()
        {
            self.bytes -= evicted.len() + OVERHEAD_BYTES;
        }
    }

    /// Returns the samples of `tables`, which must be sorted, from a position back. The first position is `u64::MAX`.
    pub fn page(&self, tables: &[TableId], from: u64) -> HistoryPage {
        let (mut page, mut bytes) = (HistoryPage::default(), 0);
        let numbered = (0..self.added).rev().zip(self.samples.iter().rev());
        for (position, (table, text)) in numbered.skip_while(|it| it.0 > from) {
            if bytes >= PAGE_BYTES {
                page.next = Some(position);
                break;
            }
            if let Ok(index) = tables.binary_search(table) {
                bytes += text.len();
                page.samples.push((index, text.clone()));
            }
        }
        page
    }
}

impl HistoryPage {
    /// Returns the size of the encoded samples.
    pub fn bytes(&self) -> usize {
        self.samples.iter().map(|(_, text)| text.len()).sum()
    }

    /// Decodes the samples, given the tables for which the page was requested. Skips any that this build cannot read.
    pub fn decode(&self, tables: &[TableId]) -> Vec<(TableId, Sample)> {
        let samples = self.samples.iter();
        samples
            .filter_map(|(index, text)| {
                Some((*tables.get(*index)?, serde_json::from_str(text).ok()?))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn history_is_bounded_and_pages_through_its_newest_samples() {
        let tables = [0, 1].map(|id| TableId(Uuid::from_u128(id)));
        let operation =
            Operation::from_json(r#"{"outcome":"ok","guarantees":[],"flags":[]}"#).unwrap();
        let row = |number: usize| RowKey {
            partition: number.to_string().into(),
            suffix: vec![200; 500].into(),
        };
        let mut history = SampledHistory::default();
        for number in 0..6_000 {
            history.add(
                tables[number % 2],
                &Sample::new(&row(number), operation.clone()),
            );
        }
        assert!(history.bytes <= BYTES_MAX);
        let (mut rows, mut next) = (Vec::new(), Some(u64::MAX));
        while let Some(from) = next {
            let page = history.page(&tables[1..], from);
            rows.extend(
                page.decode(&tables[1..])
                    .iter()
                    .map(|(_, sample)| sample.row()),
            );
            next = page.next;
        }
        assert!((1_500..2_100).contains(&rows.len()), "{}", rows.len());
        assert!(
            (0..6_000)
                .rev()
                .step_by(2)
                .take(rows.len())
                .map(row)
                .eq(rows)
        );
    }
}
