//! Decides whether the changes of a part fit into its patch. It decides early, because a backup that gives up reads
//! all rows in addition.

use crate::{Chunk, Part};
use quorate_data::Slice;
use std::mem::take;

/// A patch may have this fraction of the size of its part, within these limits. A restore holds it in memory.
const BYTES_PER_PATCH_BYTE: u64 = 16;
const PATCH_BYTES_MIN: u64 = 16 << 10;
const PATCH_BYTES_MAX: u64 = 8 << 20;
/// The size of the marker of a partition or slice, apart from its key or bounds.
const MARKER_BYTES: usize = 20;
/// A page predicts the rest of a part if it has this many partitions, with at most this many slices on average.
const SAMPLE_PARTITIONS_MIN: usize = 64;
const SAMPLE_SLICES_PER_PARTITION: usize = 4;

/// The space that is left in a patch, while a backup lists and reads the changes page by page.
#[derive(Debug)]
pub struct PatchBudget {
    /// The size by which the patch may grow.
    allowance: u64,
    /// The size that is added to the allowance once a page has predicted that the changes fit.
    overdraft: Option<u64>,
    bytes: u64,
    page: PageCounts,
}

#[derive(Debug, Default)]
struct PageCounts {
    partitions: usize,
    slices: usize,
    bytes: u64,
}

fn bytes_of(chunks: &[Chunk]) -> u64 {
    let sizes = chunks.iter().map(|chunk| chunk.bytes);
    sizes.fold(0, u64::saturating_add)
}

impl PatchBudget {
    /// Returns the budget for continuing a part.
    pub fn of(part: &Part) -> Self {
        Self::new(bytes_of(&part.chunks), bytes_of(&part.patch))
    }

    fn new(part_bytes: u64, patch_bytes: u64) -> Self {
        let limit = (part_bytes / BYTES_PER_PATCH_BYTE).clamp(PATCH_BYTES_MIN, PATCH_BYTES_MAX);
        Self {
            allowance: limit.saturating_sub(patch_bytes),
            overdraft: Some(limit),
            bytes: 0,
            page: PageCounts::default(),
        }
    }

    /// Returns whether the backup should give up the patch and read all rows.
    pub const fn is_exceeded(&self) -> bool {
        self.bytes > self.allowance
    }

    /// Counts the changes of a partition, before its rows are read.
    pub fn list(&mut self, key: &[u8], slices: &[Slice]) {
        let of_slice = |slice: &Slice| MARKER_BYTES + slice.start.0.len() + slice.end.0.len();
        self.spend(MARKER_BYTES + key.len() + slices.iter().map(of_slice).sum::<usize>());
        self.page.partitions += 1;
        self.page.slices += slices.len();
    }

    /// Counts rows that have been read.
    pub const fn spend(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        self.page.bytes += bytes as u64;
    }

    /// Ends a page of changes. The rest of the part has `pages_left` times as many tokens.
    pub fn end_page(&mut self, pages_left: f64) {
        let page = take(&mut self.page);
        // Only the changes of many partitions are spread evenly over the tokens.
        if page.partitions >= SAMPLE_PARTITIONS_MIN
            && page.slices <= SAMPLE_SLICES_PER_PARTITION * page.partitions
            && let Some(overdraft) = self.overdraft.take()
        {
            let rest = (page.bytes as f64 * pages_left) as u64;
            self.allowance = if self.bytes.saturating_add(rest) > self.allowance {
                0
            } else {
                self.allowance + overdraft
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of pages that are read before a budget of 1 MiB is exceeded, or `None` if it suffices.
    fn pages_read(patch_bytes: u64, partitions: usize, pages: &[usize]) -> Option<usize> {
        let mut budget = PatchBudget::new(16 << 20, patch_bytes);
        for (read, bytes) in pages.iter().enumerate() {
            for _ in 0..partitions {
                budget.list(b"k", &[]);
            }
            if budget.is_exceeded() {
                return Some(read);
            }
            budget.spend(*bytes);
            budget.end_page((pages.len() - read - 1) as f64);
        }
        budget.is_exceeded().then_some(pages.len())
    }

    #[test]
    fn scattered_changes_that_do_not_fit_are_given_up_after_one_page() {
        assert_eq!(pages_read(0, 100, &[8_000; 100]), None);
        assert_eq!(pages_read(0, 100, &[9_000; 100]), Some(1));
        assert_eq!(pages_read(500_000, 100, &[8_000; 100]), Some(1));
        assert_eq!(pages_read(1 << 20, 1, &[1]), Some(0));
        assert_eq!(pages_read(2 << 20, 0, &[0]), None);
    }

    #[test]
    fn a_wrong_prediction_may_double_the_patch() {
        assert_eq!(pages_read(0, 100, &[9, 900_000, 900_000]), None);
        assert_eq!(pages_read(0, 100, &[9, 3 << 20, 9]), Some(2));
    }

    #[test]
    fn a_busy_partition_predicts_nothing() {
        assert_eq!(pages_read(0, 1, &[900_000, 9, 9]), None);
    }
}
