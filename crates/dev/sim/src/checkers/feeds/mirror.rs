//! Builds a copy of a table from the events of its feed, as a consumer would.

use crate::history::feeds::{AMOUNT, Contents, Delivery, integer_at};
use quorate_query::changes::{PartitionChange, RangeBound};
use quorate_request::ChangeEvent;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A range of primary keys, and the timestamp of its deletion.
type Deletion = (RangeInclusive<(i64, i64)>, i64);

pub(super) fn contents(delivery: &Delivery) -> Contents {
    let since_truncation = delivery
        .events
        .rsplit(|(_, event)| *event == ChangeEvent::Truncate)
        .next()
        .unwrap_or_default();
    let changes = since_truncation
        .iter()
        .filter_map(|(_, event)| match event {
            ChangeEvent::Change(change) => Some(&change.partition),
            ChangeEvent::Stored(stored) => Some(stored),
            _ => None,
        });
    if delivery.has_rows {
        overwrite(changes)
    } else {
        merge(changes)
    }
}

/// Applies the current rows in their order, and ignores timestamps.
fn overwrite<'a>(changes: impl Iterator<Item = &'a PartitionChange>) -> Contents {
    let mut contents = Contents::new();
    for change in changes {
        for (keys, _) in range_deletions(change) {
            contents.retain(|key, _| !keys.contains(key));
        }
        for (key, row) in row_keys(change).zip(&change.rows) {
            match row
                .current
                .as_ref()
                .and_then(|values| integer_at(values, AMOUNT))
            {
                Some(amount) => contents.insert(key, amount),
                None => contents.remove(&key),
            };
        }
    }
    contents
}

/// Merges cells and deletions by their timestamps.
fn merge<'a>(changes: impl Iterator<Item = &'a PartitionChange>) -> Contents {
    let mut cells = BTreeMap::new();
    let mut deletions = Vec::new();
    for change in changes {
        deletions.extend(range_deletions(change));
        for (key, row) in row_keys(change).zip(&change.rows) {
            deletions.extend(row.deleted_at.map(|at| (key..=key, at)));
            for cell in row.cells.iter().filter(|cell| cell.column == AMOUNT) {
                let version = (
                    cell.timestamp,
                    integer_at(std::slice::from_ref(&cell.value), 0),
                );
                let newest = cells.entry(key).or_insert(version);
                *newest = version.max(*newest);
            }
        }
    }
    cells.retain(|key, (timestamp, _)| {
        !deletions
            .iter()
            .any(|(keys, at)| keys.contains(key) && at >= timestamp)
    });
    cells
        .into_iter()
        .filter_map(|(key, (_, amount))| Some((key, amount?)))
        .collect()
}

fn partition_of(change: &PartitionChange) -> i64 {
    integer_at(&change.key, 0).expect("the partition key is an integer")
}

pub(super) fn row_keys(change: &PartitionChange) -> impl Iterator<Item = (i64, i64)> {
    change.rows.iter().map(|row| {
        let clustering = row
            .clustering
            .as_ref()
            .and_then(|values| integer_at(values, 0));
        (
            partition_of(change),
            clustering.expect("the table has no static row"),
        )
    })
}

fn range_deletions(change: &PartitionChange) -> impl Iterator<Item = Deletion> {
    let k = partition_of(change);
    let key = move |bound: &RangeBound, inwards: i64, open: i64| {
        (
            k,
            integer_at(&bound.prefix, 0)
                .map_or(open, |c| c + inwards * i64::from(!bound.is_inclusive)),
        )
    };
    let ranges = change.ranges.iter().map(move |range| {
        (
            key(&range.start, 1, i64::MIN)..=key(&range.end, -1, i64::MAX),
            range.deleted_at,
        )
    });
    ranges.chain(
        change
            .deleted_at
            .map(|at| ((k, i64::MIN)..=(k, i64::MAX), at)),
    )
}
