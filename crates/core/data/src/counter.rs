//! Counters: what a leader makes of increments.
//!
//! Each leader has a shard of its own in each counter: a cell whose path is the shard's id and whose value is all
//! that this leader has counted. So shards are rows like any other: they merge, are repaired and hinted, and
//! arrive twice without harm. A counter's value is the sum of its shards.
//!
//! ```text
//!   increments ──add up──▶ Increments ──+ the leader's own shards──▶ shards, written as rows
//! ```
//!
//! # Invariants
//!
//! * **CN1** A shard's timestamp says when it was begun and never changes, so that its versions tie: then the
//!   larger value wins, which begins with a clock.
//! * **CN2** A shard that was deleted is begun anew, from zero: a deleted counter can be used again.

pub mod operation;

use crate::Cell;
use crate::CellState;
use crate::ColumnId;
use crate::CorruptFragment;
use crate::Entry;
use crate::Mutation;
use crate::Row;
use bytes::Bytes;
use quorate_types::Epoch;
use quorate_types::TableId;

/// What one leader has counted of one counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shard {
    /// Microseconds since 1970 (**CN1**).
    begun_at: i64,
    /// Of two versions the later one has the larger clock. Microseconds since 1970, but for very busy ones.
    clock: i64,
    count: i64,
}

impl Shard {
    /// A leader's own, in an entry as it has it, without what is deleted.
    pub fn of_leader(row: &Row, column: ColumnId, leader: &Bytes) -> Option<Self> {
        let mut cells = row.cells.iter().filter(|cell| cell.column == column);
        Self::of(cells.find(|cell| cell.path.as_ref() == Some(leader))?)
    }

    /// Returns the time of the last increment, in microseconds since 1970.
    pub const fn updated_at(self) -> i64 {
        self.clock
    }

    /// What a cell holds; `None`: it is deleted, or no shard.
    fn of(cell: &Cell) -> Option<Self> {
        let CellState::Live(value) = &cell.state else {
            return None;
        };
        let (clock, count) = value.split_first_chunk::<8>()?;
        Some(Self {
            begun_at: cell.timestamp,
            clock: i64::from_be_bytes(*clock),
            count: i64::from_be_bytes(count.try_into().ok()?),
        })
    }

    /// With `delta` added to what there was `before`.
    fn after(before: Option<Self>, delta: i64, now: i64) -> Self {
        match before {
            Some(before) => Self {
                clock: now.max(before.clock.saturating_add(1)),
                count: before.count.wrapping_add(delta),
                ..before
            },
            None => Self {
                begun_at: now,
                clock: now,
                count: delta,
            },
        }
    }

    fn to_bytes(self) -> Bytes {
        let both = [self.clock.to_be_bytes(), self.count.to_be_bytes()];
        Bytes::copy_from_slice(both.as_flattened())
    }
}

/// The value of a counter and when it was last counted, microseconds since 1970, from its live cells; `None`:
/// it was never counted, or deleted.
pub fn total<'c>(cells: impl Iterator<Item = &'c Cell>) -> Option<(i64, i64)> {
    let shards = cells.filter_map(Shard::of);
    let shards = shards.map(|shard| (shard.count, shard.clock));
    shards.reduce(|(sum, latest), (count, clock)| (sum.wrapping_add(count), latest.max(clock)))
}

/// Whether a mutation of counters may delete some.
pub fn may_delete(mutation: &Mutation) -> bool {
    let is_deleted = |cell: &Cell| matches!(cell.state, CellState::Tombstone { .. });
    mutation.entries.iter().any(|entry| {
        Row::decode_shared(&entry.fragment).map_or(true, |row| {
            row.deletion.is_some()
                || !row.column_deletions.is_empty()
                || row.cells.iter().any(is_deleted)
        })
    })
}

/// Something of some counters of one partition: in the order of their entries' suffixes and columns, each once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OfCounters<T>(Vec<(Bytes, ColumnId, T)>);

/// How much is added.
pub type Increments = OfCounters<i64>;

/// What a leader has counted.
pub type Shards = OfCounters<Shard>;

impl<T> OfCounters<T> {
    /// Each with its entry's suffix and its column.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, ColumnId, &T)> {
        self.0
            .iter()
            .map(|(suffix, column, what)| (suffix, *column, what))
    }

    /// The suffixes of the entries that they are in, each once.
    pub fn suffixes(&self) -> impl Iterator<Item = &Bytes> {
        let entries = self.0.chunk_by(|(a, ..), (b, ..)| a == b);
        entries.filter_map(|of_one| of_one.first().map(|(suffix, ..)| suffix))
    }

    fn write(
        &self,
        (table, epoch, key): (TableId, Epoch, Bytes),
        cell: impl Fn(ColumnId, &T) -> Cell,
    ) -> Mutation {
        let mut mutation = Mutation::new(table, epoch, key);
        for of_one in self.0.chunk_by(|(a, ..), (b, ..)| a == b) {
            let cells = of_one.iter().map(|(_, column, what)| cell(*column, what));
            let row = Row {
                cells: cells.collect(),
                ..Row::default()
            };
            if let Some((suffix, ..)) = of_one.first() {
                mutation.entries.push(Entry {
                    suffix: suffix.clone(),
                    fragment: row.encode(),
                });
            }
        }
        mutation
    }
}

impl Increments {
    /// What a mutation of increments says: cells whose values are what is added.
    ///
    /// # Errors
    /// When it is none.
    pub fn of(mutation: &Mutation) -> Result<Self, CorruptFragment> {
        let mut increments = Vec::with_capacity(mutation.entries.len());
        for entry in &mutation.entries {
            let row = Row::decode_shared(&entry.fragment)?;
            for cell in &row.cells {
                let delta = match &cell.state {
                    CellState::Live(value) if cell.path.is_none() => value[..].try_into().ok(),
                    CellState::Live(_) | CellState::Expiring(..) | CellState::Tombstone { .. } => {
                        None
                    }
                };
                let delta = delta.map(i64::from_be_bytes).ok_or(CorruptFragment {
                    offset: 0,
                    what: "an increment of 8 bytes",
                })?;
                increments.push((entry.suffix.clone(), cell.column, delta));
            }
        }
        Ok(OfCounters(increments))
    }

    /// All of them together.
    pub fn sum<'i>(all: impl Iterator<Item = &'i Self>) -> Self {
        let mut sum: Vec<_> = all.flat_map(|one| one.0.iter().cloned()).collect();
        sum.sort_by(|(a, of_a, _), (b, of_b, _)| (a, of_a).cmp(&(b, of_b)));
        sum.dedup_by(|(suffix, column, delta), (of, in_column, so_far)| {
            let is_same = suffix == of && column == in_column;
            if is_same {
                *so_far = so_far.wrapping_add(*delta);
            }
            is_same
        });
        OfCounters(sum)
    }

    /// As a mutation, to be sent to a leader. It must never be applied.
    pub fn to_mutation(&self, table: TableId, epoch: Epoch, key: Bytes) -> Mutation {
        self.write((table, epoch, key), |column, delta| Cell {
            column,
            path: None,
            timestamp: 0,
            state: CellState::Live(Bytes::copy_from_slice(&delta.to_be_bytes())),
        })
    }

    /// What a leader has counted afterwards. `before` gives its own shard of a counter, asked for one after the
    /// other; `now` is later than any deletion that it knows.
    pub fn shards_after(
        &self,
        mut before: impl FnMut(&Bytes, ColumnId) -> Option<Shard>,
        now: i64,
    ) -> Shards {
        let counted = self.iter().map(|(suffix, column, delta)| {
            let shard = Shard::after(before(suffix, column), *delta, now);
            (suffix.clone(), column, shard)
        });
        OfCounters(counted.collect())
    }
}

impl Shards {
    /// As the mutation that brings them to the replicas.
    pub fn to_mutation(&self, place: (TableId, Epoch, Bytes), leader: &Bytes) -> Mutation {
        self.write(place, |column, shard| Cell {
            column,
            path: Some(leader.clone()),
            timestamp: shard.begun_at,
            state: CellState::Live(shard.to_bytes()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Tombstone;
    use crate::key::row_suffix;
    use crate::reconcile::merge_rows;
    use proptest::prelude::*;
    use uuid::Uuid;

    const COLUMN: ColumnId = ColumnId(1);

    fn place() -> (TableId, Epoch, Bytes) {
        (TableId(Uuid::nil()), Epoch(1), Bytes::from_static(b"k"))
    }

    /// What a leader makes of one increment of a row that it has.
    fn counted(row: &Row, leader: &'static str, delta: i64, now: i64) -> Row {
        let increments = OfCounters(vec![(row_suffix(b"8"), COLUMN, delta)]);
        let leader = Bytes::from_static(leader.as_bytes());
        let before = |_: &Bytes, column| Shard::of_leader(row, column, &leader);
        let shards = increments.shards_after(before, now);
        let mutation = shards.to_mutation(place(), &leader);
        let shard = Row::decode(&mutation.entries[0].fragment).unwrap();
        merge_rows(row, &shard)
    }

    fn value(row: &Row) -> Option<i64> {
        total(row.cells.iter()).map(|(value, _)| value)
    }

    #[test]
    fn leaders_count_beside_each_other() {
        let a = counted(&Row::default(), "a", 5, 100);
        let both = counted(&a, "b", 2, 90);
        let later = counted(&a, "a", -1, 100);
        assert_eq!(value(&merge_rows(&both, &later)), Some(6));
        assert_eq!(value(&merge_rows(&later, &both)), Some(6));
        assert_eq!(total(both.cells.iter()), Some((7, 100)));
    }

    #[test]
    fn a_deleted_counter_begins_anew() {
        let counted_before = counted(&Row::default(), "a", 5, 100);
        let deletion = Row {
            deletion: Some(Tombstone {
                deleted_at: 200,
                local_deletion_secs: 1,
            }),
            ..Row::default()
        };
        let deleted = merge_rows(&counted_before, &deletion);
        assert_eq!(value(&deleted), None);
        let anew = counted(&deleted, "a", 3, 201);
        assert_eq!(value(&anew), Some(3), "CN2");
        // A replica that heard of all this in another order.
        assert_eq!(
            value(&merge_rows(&merge_rows(&anew, &counted_before), &deletion)),
            Some(3)
        );
    }

    #[test]
    fn increments_are_added_up_and_travel_as_a_mutation() {
        let one = |row, delta| OfCounters(vec![(row_suffix(row), COLUMN, delta)]);
        let each = [one(b"98", 1), one(b"8", i64::MAX), one(b"8", 2)];
        let sum = Increments::sum(each.iter());
        let (suffixes, deltas): (Vec<_>, Vec<_>) = sum.iter().map(|(of, _, by)| (of, *by)).unzip();
        assert_eq!(suffixes, [&row_suffix(b"8"), &row_suffix(b"98")]);
        assert_eq!(deltas, [i64::MIN + 1, 1]);
        let (table, epoch, key) = place();
        let mutation = sum.to_mutation(table, epoch, key);
        assert_eq!(Increments::of(&mutation), Ok(sum));
    }

    proptest! {
        /// Whatever shards a replica has heard of, in whatever order and however often, it ends with the sum.
        #[test]
        fn shards_add_up_in_any_order(
            steps in proptest::collection::vec((0..3_usize, -9..9_i64), 1..12),
            order in proptest::collection::vec(any::<prop::sample::Index>(), 40),
        ) {
            let leaders = ["a", "b", "c"];
            // Each leader knows its own shard at least.
            let mut own = vec![Row::default(); 3];
            let mut sent = Vec::new();
            for (leader, delta) in &steps {
                own[*leader] = counted(&own[*leader], leaders[*leader], *delta, 50);
                sent.push(own[*leader].clone());
            }
            let mut heard = Row::default();
            for index in &order {
                heard = merge_rows(&heard, index.get(&sent));
            }
            heard = sent.iter().fold(heard, |heard, row| merge_rows(&heard, row));
            let sum: i64 = steps.iter().map(|(_, delta)| delta).sum();
            prop_assert_eq!(value(&heard), Some(sum));
        }
    }
}
