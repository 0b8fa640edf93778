//! Detects superseded writes: writes that are acknowledged, but lose on arrival to a higher timestamp.

use crate::Cells;
use crate::record::{read_rows, written_rows};
use quorate_data::key::static_suffix;
use quorate_data::{DataReply, Mutation, ReadCommand};
use quorate_types::{NowInSeconds, ProtocolBug};
use std::time::Duration;

/// The number of rows of one mutation that are checked.
const ROWS_MAX: usize = 32;
/// A write that loses by less than this probably raced with another one, which is normal.
const RACE: Duration = Duration::from_secs(1);

/// The timestamps of a cell that lost, in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Superseded {
    /// The timestamp of the write.
    pub written: i64,
    /// The timestamp of the value or deletion that the replica already had.
    pub winner: i64,
}

impl Superseded {
    /// Returns the read whose reply [`Superseded::find`] needs, or `None` if the mutation only deletes ranges of rows.
    pub fn read(
        mutation: &Mutation,
        has_clustering: bool,
        now: NowInSeconds,
    ) -> Option<ReadCommand> {
        let rows = written_rows(mutation, has_clustering, ROWS_MAX);
        (!rows.is_empty() || writes_static_row(mutation))
            .then(|| read_rows((mutation.table, mutation.epoch), &mutation.key, &rows, now))
    }

    /// Compares a mutation with the stored rows, and returns the cell that lost by the largest margin.
    ///
    /// Only a strictly higher timestamp than the mutation's own wins. So a retry does not supersede itself, and neither
    /// does one statement of a batch supersede another.
    pub fn find(mutation: &Mutation, has_clustering: bool, stored: &DataReply) -> Option<Self> {
        let stored = &stored.partitions.first()?.entries;
        let mut rows = written_rows(mutation, has_clustering, ROWS_MAX);
        rows.extend(writes_static_row(mutation).then(static_suffix));
        let losses = rows.iter().filter_map(|suffix| {
            let (own, stored) = (
                Cells::of(&mutation.entries, suffix)?,
                Cells::of(stored, suffix)?,
            );
            own.values()
                .map(|(column, element, _)| Self {
                    written: own.newest_rival(column, element),
                    winner: stored.newest_rival(column, element),
                })
                .filter(|it| {
                    it.winner > it.written || ProtocolBug::RetrySupersedesItself.is_injected()
                })
                .max_by_key(|it| it.margin())
        });
        losses.max_by_key(|it| it.margin())
    }

    /// Returns how much newer the winner is.
    pub const fn margin(self) -> Duration {
        Duration::from_micros(self.winner.abs_diff(self.written))
    }

    /// Returns whether the margin is small enough to be explained by concurrent writes.
    pub fn is_race(self) -> bool {
        self.margin() <= RACE
    }

    /// Returns the warning for the client, unless the write merely lost a race.
    pub fn warning(self) -> Option<String> {
        (!self.is_race()).then(|| {
            let secs = self.margin().as_secs_f64();
            let (unit_secs, unit) = [(31_557_600.0, "years"), (86_400.0, "days"), (3_600.0, "hours")]
                .into_iter()
                .find(|unit| secs >= unit.0)
                .unwrap_or((1.0, "seconds"));
            format!(
                "This write was superseded, so all or part of it has no effect: its timestamp is {}, but the row has a \
                 value or deletion with timestamp {}, which is {:.1} {unit} newer. Check USING TIMESTAMP and the clients' clocks",
                self.written,
                self.winner,
                secs / unit_secs
            )
        })
    }
}

fn writes_static_row(mutation: &Mutation) -> bool {
    mutation
        .entries
        .iter()
        .any(|entry| entry.suffix == static_suffix())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::Change::{
        Add, DeleteCollection, DeletePartition, DeleteRange, DeleteRow, Set, SetStatic,
    };
    use crate::test_support::{change, mutation, stored};
    use proptest::prelude::*;

    #[test]
    fn write_loses_only_to_newer_data_that_overlaps_it() {
        for (first, second, overlaps) in [
            (Set(0), Set(0), true),
            (Set(1), Set(0), false),
            (DeleteRow, Set(0), true),
            (DeleteRange, Set(0), true),
            (DeletePartition, Set(0), true),
            (Set(0), DeleteRow, true),
            (Add(0), Add(0), true),
            (Add(1), Add(0), false),
            (DeleteCollection, Add(0), true),
            (Add(0), DeleteCollection, true),
            (SetStatic, SetStatic, true),
            (DeletePartition, SetStatic, true),
            (DeleteRange, SetStatic, false),
            (SetStatic, DeleteRow, false),
        ] {
            for written in [9, 10, 11] {
                let both = stored(&[(first, 10), (second, written)]);
                assert_eq!(
                    Superseded::find(&mutation(&[(second, written)]), true, &both),
                    (overlaps && written < 10).then_some(Superseded {
                        written,
                        winner: 10
                    }),
                    "{second:?} at {written} after {first:?}"
                );
            }
        }
    }

    proptest! {
        #[test]
        fn retry_does_not_supersede_itself(batch in prop::collection::vec((change(), 1..9_i64), 1..6)) {
            prop_assert_eq!(Superseded::find(&mutation(&batch), true, &stored(&batch.repeat(2))), None);
        }
    }

    #[test]
    fn client_is_warned_only_beyond_one_second() {
        let warns = |written, winner| Superseded { written, winner }.warning().is_some();
        assert!(!warns(0, 1_000_000));
        assert!(warns(0, 1_000_001));
        assert!(warns(i64::MIN + 1, i64::MAX));
    }
}
