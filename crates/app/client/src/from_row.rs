//! Reads rows as tuples and structs.

use crate::value::cannot_read;
use crate::{ClientError, ColumnIndex, ColumnSpec, FromValue, Row, Value};
use smallvec::SmallVec;
use std::sync::Arc;

/// A Rust type that a row can be read as: a tuple, a struct with `#[derive(FromRow)]`, or [`Row`].
#[diagnostic::on_unimplemented(
    note = "read a tuple, such as `(i64,)`, or a struct with `#[derive(FromRow)]`"
)]
pub trait FromRow: Sized {
    /// The columns for [`RowRef::field`], whose positions are looked up only once for each page.
    const FIELDS: &'static [&'static str] = &[];

    /// Converts a row.
    ///
    /// # Errors
    /// A column is missing, null or of another type.
    fn from_row(row: &RowRef<'_>) -> Result<Self, ClientError>;

    /// Checks that rows with these columns can be converted. The driver calls this for a result without rows, so that
    /// a wrong type does not stay hidden until a row exists. The default accepts all columns.
    ///
    /// # Errors
    /// A column is missing or of another type.
    fn check_columns(columns: &[ColumnSpec]) -> Result<(), ClientError> {
        let _ = columns;
        Ok(())
    }
}

/// A row that is being converted by [`FromRow`].
#[derive(Debug)]
pub struct RowRef<'a> {
    pub(crate) columns: &'a Arc<[ColumnSpec]>,
    pub(crate) positions: &'a [usize],
    pub(crate) cells: Cells<'a>,
}

#[derive(Debug)]
pub(crate) enum Cells<'a> {
    Wire(&'a [Option<&'a [u8]>]),
    Decoded(&'a [Value]),
}

impl RowRef<'_> {
    /// Returns the columns.
    pub fn columns(&self) -> &[ColumnSpec] {
        self.columns
    }

    /// Reads a column, selected by position or name.
    ///
    /// # Errors
    /// The column is missing, null or of another type.
    #[inline]
    pub fn get<T: FromValue>(&self, column: impl ColumnIndex) -> Result<T, ClientError> {
        let Some((position, spec)) = column
            .position(self.columns)
            .and_then(|position| Some((position, self.columns.get(position)?)))
        else {
            return Err(missing_column(&column.shown(), self.columns));
        };
        match self.cells {
            Cells::Wire(cells) => {
                T::from_cql_bytes(cells.get(position).copied().flatten(), &spec.cql_type)
            }
            Cells::Decoded(values) => {
                T::from_value(values.get(position).unwrap_or(&Value::Null), &spec.cql_type)
            }
        }
        .map_err(|reason| mismatch::<T>(spec, &reason))
    }

    /// Reads the column that has this index in [`FromRow::FIELDS`].
    ///
    /// # Errors
    /// The column is null or of another type.
    #[inline]
    pub fn field<T: FromValue>(&self, index: usize) -> Result<T, ClientError> {
        self.get(self.positions.get(index).copied().unwrap_or(usize::MAX))
    }
}

#[cold]
fn mismatch<T>(column: &ColumnSpec, reason: &str) -> ClientError {
    ClientError::InvalidArgument(format!(
        "column '{}': {}",
        column.name,
        cannot_read::<T>(&column.cql_type, reason)
    ))
}

fn names(columns: &[ColumnSpec]) -> String {
    columns
        .iter()
        .map(|column| column.name.as_str())
        .collect::<Vec<_>>()
        .join(", ")
}

#[cold]
fn missing_column(name: &str, columns: &[ColumnSpec]) -> ClientError {
    ClientError::InvalidArgument(format!(
        "the result has no column {name}, only ({})",
        names(columns)
    ))
}

#[cold]
fn wrong_width(width: usize, columns: &[ColumnSpec]) -> ClientError {
    ClientError::InvalidArgument(format!(
        "cannot read the columns ({}) as a tuple of length {width}",
        names(columns)
    ))
}

/// Checks that a column exists, and that its values can be read as `T`.
pub(crate) fn check_column<T: FromValue>(
    column: impl ColumnIndex,
    columns: &[ColumnSpec],
) -> Result<(), ClientError> {
    let spec = column
        .position(columns)
        .and_then(|position| columns.get(position))
        .ok_or_else(|| missing_column(&column.shown(), columns))?;
    T::check_cql_type(&spec.cql_type).map_err(|reason| mismatch::<T>(spec, &reason))
}

/// Checks the columns of a result without rows. The result of a plain write has no columns, and fits every type.
pub(crate) fn check_empty_result<T: FromRow>(columns: &[ColumnSpec]) -> Result<(), ClientError> {
    if columns.is_empty() {
        return Ok(());
    }
    // An implementation may list its fields without overriding the check.
    positions(T::FIELDS, columns)?;
    T::check_columns(columns)
}

/// Returns the position of each field among the columns.
pub(crate) fn positions(
    fields: &[&str],
    columns: &[ColumnSpec],
) -> Result<SmallVec<usize, 16>, ClientError> {
    fields
        .iter()
        .map(|name| {
            name.position(columns)
                .ok_or_else(|| missing_column(&name.shown(), columns))
        })
        .collect()
}

/// Converts rows whose values are already decoded.
pub(crate) fn read_rows<T: FromRow>(rows: &[Row], out: &mut Vec<T>) -> Result<(), ClientError> {
    // The columns can change between pages.
    for page in rows.chunk_by(|a, b| Arc::ptr_eq(&a.columns, &b.columns)) {
        let positions = positions(T::FIELDS, page.first().map_or(&[], Row::columns))?;
        for row in page {
            out.push(T::from_row(&RowRef {
                columns: &row.columns,
                positions: &positions,
                cells: Cells::Decoded(row.values()),
            })?);
        }
    }
    Ok(())
}

pub(crate) fn at_most_one<T>(mut rows: Vec<T>) -> Result<Option<T>, ClientError> {
    if rows.len() > 1 {
        return Err(ClientError::InvalidArgument(
            "expected one row, got several; add LIMIT 1 to read only the first".to_owned(),
        ));
    }
    Ok(rows.pop())
}

pub(crate) fn exactly_one<T>(rows: Vec<T>) -> Result<T, ClientError> {
    at_most_one(rows)?
        .ok_or_else(|| ClientError::InvalidArgument("expected a row, got none".to_owned()))
}

impl FromRow for Row {
    fn from_row(row: &RowRef<'_>) -> Result<Self, ClientError> {
        let values = (0..row.columns.len())
            .map(|position| row.get(position))
            .collect::<Result<_, _>>()?;
        Ok(Self::new(Arc::clone(row.columns), values))
    }
}

macro_rules! tuple {
    ($count:literal: $($name:ident $index:tt)+) => {
        impl<$($name: FromValue),+> FromRow for ($($name,)+) {
            #[inline]
            fn from_row(row: &RowRef<'_>) -> Result<Self, ClientError> {
                if row.columns.len() != $count {
                    return Err(wrong_width($count, row.columns));
                }
                Ok(($(row.get::<$name>($index)?,)+))
            }

            fn check_columns(columns: &[ColumnSpec]) -> Result<(), ClientError> {
                if columns.len() != $count {
                    return Err(wrong_width($count, columns));
                }
                $(check_column::<$name>($index, columns)?;)+
                Ok(())
            }
        }
    };
}
for_tuples!(tuple);
