//! Counter columns: converts increments into per-leader shards.
//!
//! The leader is the replica that applies an increment. Each leader owns one `Shard` of each counter: a cell whose
//! path is the shard ID and whose value is the total that this leader has counted. Shards are therefore ordinary cells:
//! they are merged, repaired and hinted like any other, and writing one twice is harmless. A counter's value is the sum
//! of its shards.
//!
//! ```text
//!   increments ──add up──▶ Increments ──+ the leader's own shards──▶ shards, written as rows
//! ```
//!
//! # Invariants
//!
//! * **CN1** A shard's timestamp is its creation time and never changes, so its versions tie on the timestamp. The
//!   larger value then wins, and the value begins with a clock.
//! * **CN2** A deleted shard restarts from zero, so a deleted counter can be used again.

pub mod operation;

use crate::{
    Cell, CellRef, CellState, CellStateRef, ColumnId, CorruptFragment, Entry, Mutation, Row,
    spelling,
};
use bytes::Bytes;
use quorate_types::{Epoch, TableId};

/// A counter shard: the total that one leader has added to one counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shard {
    /// The creation time, in microseconds since 1970 (**CN1**).
    created_at: i64,
    /// Orders the versions of the shard: the later one has the larger clock. It is the time of the last increment in
    /// microseconds since 1970, but can run ahead on a very busy counter.
    clock: i64,
    count: i64,
}

impl Shard {
    /// Returns the leader's own shard of `column`. `row` is the leader's local row with deleted data removed.
    pub fn of_leader(row: &Row, column: ColumnId, leader: &Bytes) -> Option<Self> {
        let mut cells = row.cells.iter().filter(|cell| cell.column == column);
        Self::of(
            cells
                .find(|cell| cell.path.as_ref() == Some(leader))?
                .as_ref(),
        )
    }

    /// Returns the time of the last increment, in microseconds since 1970.
    pub const fn updated_at(self) -> i64 {
        self.clock
    }

    /// Decodes a cell. Returns `None` if the cell is deleted or is not a shard.
    fn of(cell: CellRef<'_>) -> Option<Self> {
        let CellStateRef::Live(value) = cell.state else {
            return None;
        };
        let (clock, count) = value.split_first_chunk::<8>()?;
        Some(Self {
            created_at: cell.timestamp,
            clock: i64::from_be_bytes(*clock),
            count: i64::from_be_bytes(count.try_into().ok()?),
        })
    }

    /// Returns the shard that results from adding `delta` to `before`.
    fn after(before: Option<Self>, delta: i64, now: i64) -> Self {
        match before {
            Some(before) => Self {
                clock: now.max(before.clock.saturating_add(1)),
                count: before.count.wrapping_add(delta),
                ..before
            },
            None => Self {
                created_at: now,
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

/// Returns a counter's value and the time of its last increment, in microseconds since 1970, given its live cells.
/// Returns `None` if the counter was never incremented or is deleted.
pub fn total<'c>(cells: impl Iterator<Item = CellRef<'c>>) -> Option<(i64, i64)> {
    let shards = cells.filter_map(Shard::of);
    let shards = shards.map(|shard| (shard.count, shard.clock));
    shards.reduce(|(sum, latest), (count, clock)| (sum.wrapping_add(count), latest.max(clock)))
}

/// Returns whether a counter mutation may contain a deletion.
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

/// Associates a value with each of several counters of one partition. Sorted by entry suffix and column, without
/// duplicates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CounterMap<T> {
    counters: Vec<(Bytes, ColumnId, T)>,
    /// The [`spelling`] cells of the counters' rows, sorted by entry suffix.
    spellings: Vec<(Bytes, Cell)>,
}

/// The delta to add to each counter.
pub type Increments = CounterMap<i64>;

/// One leader's shard of each counter.
pub type Shards = CounterMap<Shard>;

impl<T> CounterMap<T> {
    /// Returns the entry suffix, column and value for each counter.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, ColumnId, &T)> {
        self.counters
            .iter()
            .map(|(suffix, column, what)| (suffix, *column, what))
    }

    /// Returns the distinct entry suffixes of the counters.
    pub fn suffixes(&self) -> impl Iterator<Item = &Bytes> {
        let entries = self.counters.chunk_by(|(a, ..), (b, ..)| a == b);
        entries.filter_map(|of_one| of_one.first().map(|(suffix, ..)| suffix))
    }

    fn write(
        &self,
        (table, epoch, key): (TableId, Epoch, Bytes),
        cell: impl Fn(ColumnId, &T) -> Cell,
    ) -> Mutation {
        let mut mutation = Mutation::new(table, epoch, key);
        let mut spellings = self.spellings.iter().peekable();
        for of_one in self.counters.chunk_by(|(a, ..), (b, ..)| a == b) {
            let cells = of_one.iter().map(|(_, column, what)| cell(*column, what));
            let mut row = Row {
                cells: cells.collect(),
                ..Row::default()
            };
            if let Some((suffix, ..)) = of_one.first() {
                while let Some((_, spelling)) = spellings.next_if(|(of_row, _)| of_row == suffix) {
                    // A deletion that spares a shard must also spare the spelling.
                    let timestamps = row
                        .cells
                        .iter()
                        .take(of_one.len())
                        .map(|cell| cell.timestamp);
                    let timestamp = timestamps.fold(spelling.timestamp, i64::max);
                    row.cells.push(Cell {
                        timestamp,
                        ..spelling.clone()
                    });
                }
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
    /// Decodes a mutation of increments, in which each cell value is a delta.
    ///
    /// # Errors
    /// Fails if the mutation contains a cell that is not an increment, or cannot be decoded.
    pub fn of(mutation: &Mutation) -> Result<Self, CorruptFragment> {
        let mut increments = Vec::with_capacity(mutation.entries.len());
        let mut spellings = Vec::new();
        for entry in &mutation.entries {
            let row = Row::decode_shared(&entry.fragment)?;
            for cell in &row.cells {
                if cell.column == spelling::COLUMN {
                    spellings.push((entry.suffix.clone(), cell.clone()));
                    continue;
                }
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
        Ok(Self {
            counters: increments,
            spellings,
        })
    }

    /// Adds up the increments for each counter.
    pub fn sum<'i>(all: impl Iterator<Item = &'i Self>) -> Self {
        let mut sum = Vec::new();
        let mut spellings = Vec::new();
        for increments in all {
            sum.extend_from_slice(&increments.counters);
            spellings.extend_from_slice(&increments.spellings);
        }
        spellings.sort_by(|(a, _), (b, _)| a.cmp(b));
        sum.sort_by(|(a, of_a, _), (b, of_b, _)| (a, of_a).cmp(&(b, of_b)));
        sum.dedup_by(|(suffix, column, delta), (of, in_column, so_far)| {
            let is_same = suffix == of && column == in_column;
            if is_same {
                *so_far = so_far.wrapping_add(*delta);
            }
            is_same
        });
        Self {
            counters: sum,
            spellings,
        }
    }

    /// Encodes the increments as a mutation for sending to a leader. This mutation must never be applied to storage.
    pub fn to_mutation(&self, table: TableId, epoch: Epoch, key: Bytes) -> Mutation {
        self.write((table, epoch, key), |column, delta| Cell {
            column,
            path: None,
            timestamp: 0,
            state: CellState::Live(Bytes::copy_from_slice(&delta.to_be_bytes())),
        })
    }

    /// Returns the leader's shards after these increments. `before` is called for each counter in order and returns the
    /// leader's current shard. `now` must be later than every deletion that the leader knows.
    pub fn shards_after(
        &self,
        mut before: impl FnMut(&Bytes, ColumnId) -> Option<Shard>,
        now: i64,
    ) -> Shards {
        let counted = self.iter().map(|(suffix, column, delta)| {
            let shard = Shard::after(before(suffix, column), *delta, now);
            (suffix.clone(), column, shard)
        });
        CounterMap {
            counters: counted.collect(),
            spellings: self.spellings.clone(),
        }
    }
}

impl Shards {
    /// Returns the mutation that replicates the shards.
    pub fn to_mutation(&self, partition: (TableId, Epoch, Bytes), leader: &Bytes) -> Mutation {
        self.write(partition, |column, shard| Cell {
            column,
            path: Some(leader.clone()),
            timestamp: shard.created_at,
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

    fn one(row: &[u8], delta: i64) -> Increments {
        CounterMap {
            counters: vec![(row_suffix(row), COLUMN, delta)],
            spellings: Vec::new(),
        }
    }

    fn partition() -> (TableId, Epoch, Bytes) {
        (TableId(Uuid::nil()), Epoch(1), Bytes::from_static(b"k"))
    }

    /// Returns the leader's row after it has applied one increment.
    fn counted(row: &Row, leader: &'static str, delta: i64, now: i64) -> Row {
        let increments = one(b"8", delta);
        let leader = Bytes::from_static(leader.as_bytes());
        let before = |_: &Bytes, column| Shard::of_leader(row, column, &leader);
        let shards = increments.shards_after(before, now);
        let mutation = shards.to_mutation(partition(), &leader);
        let shard = Row::decode(&mutation.entries[0].fragment).unwrap();
        merge_rows(row, &shard)
    }

    fn value(row: &Row) -> Option<i64> {
        total(row.cells.iter().map(Cell::as_ref)).map(|(value, _)| value)
    }

    #[test]
    fn shards_of_different_leaders_add_up() {
        let a = counted(&Row::default(), "a", 5, 100);
        let both = counted(&a, "b", 2, 90);
        let later = counted(&a, "a", -1, 100);
        assert_eq!(value(&merge_rows(&both, &later)), Some(6));
        assert_eq!(value(&merge_rows(&later, &both)), Some(6));
        assert_eq!(total(both.cells.iter().map(Cell::as_ref)), Some((7, 100)));
    }

    #[test]
    fn deleted_counter_restarts_from_zero() {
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
        let restarted = counted(&deleted, "a", 3, 201);
        assert_eq!(value(&restarted), Some(3), "CN2");
        // A replica that received the same writes in a different order.
        assert_eq!(
            value(&merge_rows(
                &merge_rows(&restarted, &counted_before),
                &deletion
            )),
            Some(3)
        );
    }

    #[test]
    fn increments_are_summed_and_round_trip_as_a_mutation() {
        let each = [one(b"98", 1), one(b"8", i64::MAX), one(b"8", 2)];
        let sum = Increments::sum(each.iter());
        let (suffixes, deltas): (Vec<_>, Vec<_>) = sum.iter().map(|(of, _, by)| (of, *by)).unzip();
        assert_eq!(suffixes, [&row_suffix(b"8"), &row_suffix(b"98")]);
        assert_eq!(deltas, [i64::MIN + 1, 1]);
        let (table, epoch, key) = partition();
        let mutation = sum.to_mutation(table, epoch, key);
        assert_eq!(Increments::of(&mutation), Ok(sum));
    }

    proptest! {
        /// A replica converges on the sum regardless of the order and duplication of shards.
        /// **CN1**.
        #[test]
        fn shards_add_up_in_any_order(
            steps in proptest::collection::vec((0..3_usize, -9..9_i64), 1..12),
            order in proptest::collection::vec(any::<prop::sample::Index>(), 40),
        ) {
            let leaders = ["a", "b", "c"];
            // Each leader has at least its own shard.
            let mut own = vec![Row::default(); 3];
            let mut sent = Vec::new();
            for (leader, delta) in &steps {
                own[*leader] = counted(&own[*leader], leaders[*leader], *delta, 50);
                sent.push(own[*leader].clone());
            }
            let mut received = Row::default();
            for index in &order {
                received = merge_rows(&received, index.get(&sent));
            }
            received = sent.iter().fold(received, |received, row| merge_rows(&received, row));
            let sum: i64 = steps.iter().map(|(_, delta)| delta).sum();
            prop_assert_eq!(value(&received), Some(sum));
        }
    }
}
