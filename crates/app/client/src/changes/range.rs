//! Decides whether a range deletion covers a row, for consumers that keep a mirror.

use super::event::{ChangeSchema, RangeBound, RangeDeletion};
use crate::Row;
use std::cmp::Ordering;

impl RangeDeletion {
    /// Returns whether a row of the same partition lies in the range. `row` is a [`clustering`](crate::RowChange::clustering)
    /// or a [`current`](crate::RowChange::current) row. A row without values for the clustering columns, such as the
    /// static row, lies in no range.
    pub fn contains(&self, row: &Row, schema: &ChangeSchema) -> bool {
        let is_within =
            |bound: &RangeBound, inner_side: Ordering| match compare(row, &bound.prefix, schema) {
                Some(Ordering::Equal) => bound.is_inclusive,
                side => side == Some(inner_side),
            };
        self.start
            .as_ref()
            .is_none_or(|start| is_within(start, Ordering::Greater))
            && self
                .end
                .as_ref()
                .is_none_or(|end| is_within(end, Ordering::Less))
    }
}

/// Compares a row with a prefix in clustering order. Returns `None` if the row lacks one of the values.
fn compare(row: &Row, prefix: &Row, schema: &ChangeSchema) -> Option<Ordering> {
    for (position, column) in prefix.columns().iter().enumerate() {
        let value = row.wire(&column.name).ok()??;
        let bound = prefix.wire(position).ok()??;
        match column.cql_type.compare(&value, &bound) {
            Ordering::Equal => {}
            order if schema.descending.contains(&column.name) => return Some(order.reverse()),
            order => return Some(order),
        }
    }
    Some(Ordering::Equal)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ColumnSpec, Scalar};

    /// Returns a row with the first of the columns `a` and `b`.
    fn row(values: &[i32]) -> Row {
        let columns = ["a", "b"]
            .into_iter()
            .take(values.len())
            .map(|name| ColumnSpec {
                keyspace: "shop".to_owned(),
                table: "orders".to_owned(),
                name: name.to_owned(),
                cql_type: Scalar::Int.into(),
            });
        Row::new(
            columns.collect(),
            values.iter().map(|value| (*value).into()).collect(),
        )
    }

    #[test]
    fn range_follows_prefixes_and_descending_columns() {
        let schema = ChangeSchema {
            columns: row(&[0, 0]).columns,
            kinds: Vec::new(),
            descending: vec!["b".to_owned()],
            streams: 1,
            column_dropped_at: None,
            has_before_images: false,
            has_after_images: false,
            has_masked_key: false,
        };
        let range = RangeDeletion {
            start: Some(RangeBound {
                prefix: row(&[-1, 5]),
                is_inclusive: false,
            }),
            end: Some(RangeBound {
                prefix: row(&[2]),
                is_inclusive: true,
            }),
            deleted_at: 1,
        };
        for inside in [[-1, 4], [0, 9], [2, -9], [2, 9]] {
            assert!(range.contains(&row(&inside), &schema), "{inside:?}");
        }
        for outside in [[-2, 0], [-1, 6], [-1, 5], [3, 0]] {
            assert!(!range.contains(&row(&outside), &schema), "{outside:?}");
        }
        assert!(!range.contains(&row(&[]), &schema));
        let open = RangeDeletion { end: None, ..range };
        assert!(open.contains(&row(&[3, 0]), &schema));
    }
}
