//! Checks that a durably stored hint reaches its target once both nodes are up and connected, however often
//! the node that stores it restarts (invariant **E7** of the storage engine's hints).
//!
//! This check runs before the final reads, whose read repair would hide a lost hint. Merging the hint's
//! mutation into the target's data must not change any visible result.

use super::Violation;
use quorate_data::memory::MemoryTable;
use quorate_data::{
    DataReply, Limits, Mutation, ReadBudget, ReadCommand, ReadPurpose, ReadTarget, Slice, partition,
};
use quorate_engine::Hint;
use quorate_types::{Epoch, HostId, NowInSeconds, TableId};
use std::collections::BTreeMap;

/// A stored hint and its target.
pub type HintRecord = (HostId, Hint);

/// Checks the stored hints against each node's tables and their last truncation epochs. A hint is exempt if
/// its table was dropped or truncated later, or if it is older than gc_grace and so must not be delivered.
pub fn check<'a>(
    hints: &[HintRecord],
    now_millis: u64,
    tables: impl Fn(HostId, TableId) -> Option<(&'a MemoryTable, Epoch)>,
) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut violation = |what| {
        violations.push(Violation {
            guarantee: "stored hints arrive",
            what,
        });
    };
    let mut by_target: BTreeMap<(HostId, TableId), Vec<Mutation>> = BTreeMap::new();
    let in_time = hints.iter().filter(|(_, hint)| {
        let grace_millis = u64::from(hint.gc_grace_secs) * 1_000;
        hint.created_millis.saturating_add(grace_millis) > now_millis
    });
    for (target, hint) in in_time {
        match Mutation::decode(hint.mutation.clone()) {
            Ok(mutation) => by_target
                .entry((*target, mutation.table))
                .or_default()
                .push(mutation),
            Err(corruption) => violation(format!("a hint for {target} is corrupt: {corruption}")),
        }
    }
    for ((target, id), mutations) in by_target {
        let Some((table, truncated)) = tables(target, id) else {
            continue;
        };
        let left = mutations.into_iter();
        for mutation in left.filter(|mutation| mutation.epoch >= truncated) {
            let mut with_hint = table.only_partition_of(&mutation);
            let before = partition_of(&with_hint, &mutation);
            with_hint.apply(&mutation);
            if before != partition_of(&with_hint, &mutation) {
                violation(format!(
                    "{target} lacks what was hinted for it: {mutation:02x?}"
                ));
            }
        }
    }
    violations
}

/// Returns the visible contents of the mutation's partition, or `None` if it cannot be read.
fn partition_of(table: &MemoryTable, mutation: &Mutation) -> Option<DataReply> {
    let command = ReadCommand {
        choice: None,
        table: mutation.table,
        epoch: Epoch::NONE,
        now: NowInSeconds(0),
        purge_before_secs: 0,
        target: ReadTarget::Partition(mutation.key.clone()),
        slices: vec![Slice::everything()],
        reversed: false,
        purpose: ReadPurpose::Maintenance,
        limits: Limits {
            rows: u32::MAX,
            rows_per_partition: u32::MAX,
            reply_bytes: ReadBudget::MAX,
            tombstones: u32::MAX,
        },
        after: None,
        cells: None,
        omitted_rows_max: 0,
    };
    partition::read(table, &command).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_data::key::row_suffix;
    use quorate_data::{Cell, CellState, ColumnId, Row, Tombstone};
    use uuid::Uuid;

    const CLUSTERING: &[u8] = &[0x40, 7, 0x38];

    fn mutation() -> Mutation {
        let id = TableId(Uuid::from_u128(1));
        Mutation::new(id, Epoch(1), Bytes::from_static(b"key"))
    }

    /// Returns a mutation that writes the row at `timestamp`.
    fn row(timestamp: i64) -> Mutation {
        let cell = Cell {
            column: ColumnId(1),
            path: None,
            timestamp,
            state: CellState::Live(Bytes::from_static(b"value")),
        };
        let row = Row {
            cells: vec![cell],
            ..Row::default()
        };
        let mut mutation = mutation();
        mutation.insert(row_suffix(CLUSTERING), &row);
        mutation
    }

    fn tombstone(deleted_at: i64) -> Tombstone {
        Tombstone {
            deleted_at,
            local_deletion_secs: 100,
        }
    }

    /// Returns a mutation that deletes all rows at `timestamp`.
    fn deletion(timestamp: i64) -> Mutation {
        let mut deletion = mutation();
        deletion.insert_range_tombstone(&Slice::everything(), tombstone(timestamp));
        deletion
    }

    /// Returns a hint created at second 100, for a table with a gc_grace of 50 seconds.
    fn hint(mutation: &Mutation) -> HintRecord {
        let hint = Hint {
            created_millis: 100_000,
            gc_grace_secs: 50,
            mutation: mutation.encode(),
        };
        (HostId(Uuid::from_u128(1)), hint)
    }

    fn verdict(hinted: &[Mutation], held: &[Mutation]) -> usize {
        let hints: Vec<HintRecord> = hinted.iter().map(hint).collect();
        let mut table = MemoryTable::default();
        for mutation in held {
            table.apply(mutation);
        }
        check(&hints, 149_000, |_, _| Some((&table, Epoch(1)))).len()
    }

    #[test]
    fn a_hint_that_did_not_arrive_is_flagged() {
        assert_eq!(verdict(&[row(5)], &[row(5)]), 0);
        assert_eq!(verdict(&[row(5), row(7)], &[row(5)]), 1);
        assert_eq!(verdict(&[row(5)], &[]), 1);
    }

    #[test]
    fn overwritten_hint_is_not_flagged() {
        assert_eq!(verdict(&[row(5)], &[row(7)]), 0);
        assert_eq!(verdict(&[row(5)], &[deletion(7)]), 0);
        assert_eq!(verdict(&[row(9)], &[deletion(7)]), 1);
    }

    #[test]
    fn hint_for_a_dropped_table_is_not_flagged() {
        assert_eq!(check(&[hint(&row(5))], 149_000, |_, _| None), []);
    }

    #[test]
    fn expired_hint_is_not_flagged() {
        let table = MemoryTable::default();
        let held = |_, _| Some((&table, Epoch(1)));
        assert_eq!(check(&[hint(&row(5))], 150_000, held), []);
    }

    #[test]
    fn hint_from_before_a_truncation_is_not_flagged() {
        let table = MemoryTable::default();
        let held = |_, _| Some((&table, Epoch(2)));
        assert_eq!(check(&[hint(&row(5))], 149_000, held), []);
    }
}
