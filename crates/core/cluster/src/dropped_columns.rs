//! The dropped columns of a table, which the versions of its schema share.
//!
//! The list only grows. If each version had its own copy, every ALTER TABLE would take longer than the last, and the
//! prepared statements that refer to old versions would together need quadratic memory.

use crate::DroppedColumn;
use quorate_value::Scalar;
use std::sync::Arc;

/// The number of columns in every chunk but the last. Adding a column copies at most one chunk.
const CHUNK_COLUMNS: usize = 32;

/// The dropped columns of a table, oldest first. A name can occur more than once.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DroppedColumns {
    chunks: Vec<Arc<Vec<DroppedColumn>>>,
    encoded_len: usize,
    has_counter: bool,
}

impl DroppedColumns {
    /// Returns the columns, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &DroppedColumn> {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    /// Returns whether no column has been dropped.
    pub const fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Returns the sum of [`DroppedColumn::encoded_len`].
    pub(crate) const fn encoded_len(&self) -> usize {
        self.encoded_len
    }

    pub(crate) const fn has_counter(&self) -> bool {
        self.has_counter
    }

    pub(crate) fn push(&mut self, column: DroppedColumn) {
        self.encoded_len += column.encoded_len();
        self.has_counter |= column.cql_type == Scalar::Counter;
        match self.chunks.last_mut() {
            Some(last) if last.len() < CHUNK_COLUMNS => Arc::make_mut(last).push(column),
            _ => self.chunks.push(Arc::new(vec![column])),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ColumnDefinition, Metadata, TableChange, testing};

    fn add_and_drop(metadata: &Metadata, name: String) -> Metadata {
        let add = TableChange::AddColumns {
            columns: vec![ColumnDefinition {
                name: name.clone(),
                cql_type: Scalar::Int.into(),
                is_static: false,
                mask: None,
                constraints: Vec::new(),
            }],
            if_not_exists: false,
        };
        let drop = TableChange::DropColumns {
            names: vec![name],
            if_exists: false,
            at_micros: 1,
        };
        let (added, _) = metadata.apply(&testing::alter_table("t", add)).unwrap();
        added.apply(&testing::alter_table("t", drop)).unwrap().0
    }

    #[test]
    fn alter_table_shares_earlier_dropped_columns_and_counts_their_size() {
        let before = (0..2 * CHUNK_COLUMNS + 3).fold(testing::with_tables(), |metadata, number| {
            add_and_drop(&metadata, format!("dropped{number}"))
        });
        let after = add_and_drop(&before, "last".to_owned());
        let [old, new] = [&before, &after].map(|metadata| testing::table(metadata, "t"));
        let shared = old
            .dropped_columns
            .iter()
            .zip(new.dropped_columns.iter())
            .filter(|(old, new)| std::ptr::eq(*old, *new))
            .count();
        assert_eq!(shared, 2 * CHUNK_COLUMNS);
        assert_eq!(
            after.encoded_len_without_sections(),
            after.encode_without_sections().len()
        );
        assert_eq!(Metadata::decode(&after.encode()).unwrap(), after);
    }
}
