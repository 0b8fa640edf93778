//! The progress of one table's copy.

use bytes::Bytes;
use quorate_import_rules::Estimates;
use quorate_import_rules::scan::RangeCursor;
use quorate_types::{Token, TokenRange};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::AddAssign;

/// Statistics of the rows that were read from the source.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
    pub(crate) rejected: u64,
    pub(crate) estimates: Estimates,
    /// The newest timestamp that the rows got in the target. Release 0.5.0 does not record this.
    #[serde(default)]
    pub(crate) newest: i64,
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.rows += other.rows;
        self.bytes += other.bytes;
        self.rejected += other.rejected;
        self.estimates += other.estimates;
        self.newest = self.newest.max(other.newest);
    }
}

/// The remaining work for a table. The ranges do not depend on the source's ring once they have been chosen.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct TableState {
    /// The table's definition in the source and its ID in the target. The progress is valid only for these.
    identity: String,
    pub(crate) is_started: bool,
    /// Whether the target may have copied rows. It is saved before the first row is loaded.
    pub(crate) may_have_rows: bool,
    /// Whether applications may have moved to the target: the copy was completed, or the target had rows before it.
    pub(crate) prefers_target: bool,
    /// The ranges that are unfinished or have rejected rows, by their start.
    ranges: BTreeMap<i64, RangeState>,
    /// The sum of all other ranges.
    completed: Counts,
}

#[derive(Default, Serialize, Deserialize)]
struct RangeState {
    end: i64,
    /// The last token that was read. Without a paging state, the range continues after it.
    token: Option<i64>,
    paging_state: Option<Vec<u8>>,
    is_finished: bool,
    counts: Counts,
}

impl RangeState {
    fn ending_at(end: i64) -> Self {
        Self {
            end,
            ..Self::default()
        }
    }
}

impl TableState {
    /// Returns the state of a table whose copy has not started.
    pub(crate) fn new(identity: String, prefers_target: bool) -> Self {
        Self {
            identity,
            prefers_target,
            ..Self::default()
        }
    }

    /// Returns whether a run has selected the table.
    pub(crate) const fn is_registered(&self) -> bool {
        !self.identity.is_empty()
    }

    pub(crate) fn belongs_to(&self, identity: &str) -> bool {
        self.identity == identity
    }

    /// Returns the ranges to read in this run, each with the token that it has reached. A new table gets `all`. If an
    /// earlier run finished the table, the ranges with rejected rows are read again.
    pub(crate) fn begin(&mut self, all: &[TokenRange]) -> Vec<(TokenRange, i64)> {
        if !self.is_started {
            self.is_started = true;
            self.ranges = all
                .iter()
                .map(|range| (range.start(), RangeState::ending_at(range.end().value())))
                .collect();
        } else if self.ranges.values().all(|range| range.is_finished) {
            for range in self.ranges.values_mut() {
                *range = RangeState::ending_at(range.end);
            }
        }
        let unfinished = self.ranges.iter().filter(|(_, range)| !range.is_finished);
        unfinished
            .filter_map(|(&start, range)| {
                Some((
                    TokenRange::new(start, Token::new(range.end))?,
                    range.token.unwrap_or(start),
                ))
            })
            .collect()
    }

    /// Returns the position at which a range continues, and the number of rows before it.
    pub(crate) fn cursor(&self, range: TokenRange) -> (RangeCursor, u64) {
        let Some(state) = self.ranges.get(&range.start()) else {
            return (RangeCursor::new(range), 0);
        };
        let token = state.token.unwrap_or(range.start());
        let paging_state = state.paging_state.clone().map(Bytes::from);
        (
            RangeCursor::resume(range, token, paging_state),
            state.counts.rows,
        )
    }

    /// Records a stored page, and the position after it.
    pub(crate) fn advance(&mut self, cursor: &RangeCursor, counts: Counts) {
        let range = cursor.range();
        let Some(state) = self.ranges.get_mut(&range.start()) else {
            return;
        };
        state.token = Some(cursor.token());
        state.paging_state = cursor.paging_state().map(|state| state.to_vec());
        state.is_finished = cursor.is_finished();
        state.counts += counts;
        if state.is_finished && state.counts.rejected == 0 {
            self.completed += state.counts;
            self.ranges.remove(&range.start());
        }
    }

    /// Returns the statistics of all runs.
    pub(crate) fn counts(&self) -> Counts {
        let mut total = self.completed;
        for range in self.ranges.values() {
            total += range.counts;
        }
        total
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_import_rules::scan::split_ring;

    #[test]
    fn unfinished_ranges_resume_and_rejected_rows_are_retried_afterwards() {
        let page = |rejected| Counts {
            rows: 10,
            rejected,
            ..Counts::default()
        };
        let all = split_ring(&[TokenRange::FULL], 3);
        let end = |range: TokenRange| RangeCursor::resume(range, range.end().value(), None);
        let middle = RangeCursor::resume(all[1], 7, Some(Bytes::from_static(b"next")));
        let mut table = TableState::new("a".to_owned(), false);
        assert_eq!(table.begin(&all).len(), 3);
        table.advance(&end(all[0]), page(0));
        table.advance(&middle, page(0));
        table.advance(&end(all[2]), page(1));

        let mut table: TableState =
            serde_json::from_str(&serde_json::to_string(&table).unwrap()).unwrap();
        assert!(table.belongs_to("a") && !table.belongs_to("b"));
        assert_eq!(table.begin(&[TokenRange::FULL]), [(all[1], 7)]);
        assert_eq!(table.cursor(all[1]), (middle, 10));
        table.advance(&end(all[1]), page(0));
        assert_eq!((table.counts().rows, table.counts().rejected), (40, 1));

        assert_eq!(table.begin(&all), [(all[2], all[2].start())]);
        table.advance(&end(all[2]), page(0));
        assert_eq!((table.counts().rows, table.counts().rejected), (40, 0));
        assert_eq!(table.begin(&all), []);
    }
}
