//! Checks that the images of a table are exact: each `before` of a row equals its previous `after`, and its last `after`
//! equals the table.

use super::mirror::row_keys;
use crate::history::feeds::{AMOUNT, Contents, integer_at};
use quorate_query::changes::{PartitionChange, RowImage, Values};
use std::collections::BTreeMap;

/// Returns the timestamp of a change. Every write of the workload inserts a row into each of its partitions.
fn timestamp_of(change: &PartitionChange) -> Option<i64> {
    let marker = change.rows.iter().find_map(|row| row.marker)?;
    Some(marker.timestamp)
}

/// Returns the columns of an image that the workload writes. Others may have been added since an earlier page.
fn written_columns(image: &RowImage) -> Option<Values> {
    let values = image.values.as_ref()?;
    Some(values.iter().take(AMOUNT + 2).cloned().collect())
}

/// Describes each break in the chains. `changes` are all writes since the table was empty.
pub(super) fn breaks<'a>(
    changes: impl Iterator<Item = &'a PartitionChange>,
    contents: &Contents,
) -> Vec<String> {
    // The timestamps of a row follow the order of its commits. The order of publication has exceptions, and its own check.
    let mut changes: Vec<_> = changes.collect();
    changes.sort_by_key(|change| timestamp_of(change));
    let mut found = Vec::new();
    let mut rows: BTreeMap<(i64, i64), Values> = BTreeMap::new();
    let amount = |row: Option<&Values>| row.and_then(|values| integer_at(values, AMOUNT));
    for change in changes {
        let timestamp = timestamp_of(change);
        for (key, row) in row_keys(change).zip(&change.rows) {
            let images = row.before.as_ref().zip(row.after.as_ref());
            let Some((before, after)) = images else {
                found.push(format!(
                    "the change at {timestamp:?} has no images of row {key:?}"
                ));
                continue;
            };
            let previous = rows.remove(&key);
            let before = written_columns(before);
            if before != previous {
                found.push(format!(
                    "the change at {timestamp:?} finds {:?} in row {key:?}, but the previous one left {:?}",
                    amount(before.as_ref()),
                    amount(previous.as_ref())
                ));
            }
            rows.extend(written_columns(after).map(|values| (key, values)));
        }
    }
    let mut keys = rows.keys().chain(contents.keys());
    if let Some(key) = keys.find(|key| amount(rows.get(key)) != contents.get(key).copied()) {
        found.push(format!(
            "the last image of row {key:?} has {:?}, but the table has {:?}",
            amount(rows.get(key)),
            contents.get(key)
        ));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_data::Liveness;
    use quorate_query::changes::RowChange;

    /// Returns a change of the `amount` in row (0, 0).
    fn change(timestamp: i64, before: Option<i64>, after: i64) -> PartitionChange {
        let zero = Some(Bytes::from_static(&[0; 4]));
        let image = |amount: Option<i64>| RowImage {
            values: amount.map(|amount| {
                let amount = Bytes::copy_from_slice(&amount.to_be_bytes());
                vec![zero.clone(), zero.clone(), Some(amount)]
            }),
            expiry: None,
        };
        let row = RowChange {
            clustering: Some(vec![zero.clone()]),
            marker: Some(Liveness {
                timestamp,
                expiring: None,
            }),
            before: Some(image(before)),
            after: Some(image(Some(after))),
            ..RowChange::default()
        };
        PartitionChange {
            key: vec![zero],
            rows: vec![row],
            ..PartitionChange::default()
        }
    }

    #[test]
    fn stale_before_image_and_missing_change_break_the_chain() {
        let contents = Contents::from([((0, 0), 8)]);
        let exact = [change(2, Some(7), 8), change(1, None, 7)];
        assert_eq!(breaks(exact.iter(), &contents), [""; 0]);

        let stale = [change(1, None, 7), change(2, None, 8)];
        let found = breaks(stale.iter(), &contents);
        assert!(
            found[0].contains("the previous one left Some(7)"),
            "{found:?}"
        );

        let found = breaks([change(1, None, 7)].iter(), &contents);
        assert!(found[0].contains("the table has Some(8)"), "{found:?}");
    }
}
