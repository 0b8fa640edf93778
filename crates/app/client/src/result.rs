//! Query results: rows, column metadata and schema changes.

use crate::{ClientError, FromValue, Receipt, Value};
use bytes::Bytes;
use quorate_value::CqlType;
use std::sync::Arc;

/// A column of a result, or a marker of a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnSpec {
    /// The table's keyspace; empty for columns of none.
    pub keyspace: String,
    /// The table; empty for columns of none.
    pub table: String,
    /// The column's name, or the selector's text.
    pub name: String,
    /// The type of its values.
    pub cql_type: CqlType,
}

/// A schema change made by a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaChange {
    /// CREATED, UPDATED or DROPPED.
    pub change: String,
    /// The keyspace.
    pub keyspace: String,
    /// The table, if a table changed.
    pub table: Option<String>,
    /// The user-defined type, if a type changed.
    pub user_type: Option<String>,
    /// The function and its argument types, if a function changed.
    pub function: Option<String>,
    /// The aggregate and its argument types, if an aggregate changed.
    pub aggregate: Option<String>,
    /// The metadata epoch that includes the change.
    pub epoch: u64,
}

/// The result of one request. For a SELECT, this is one page of rows, except from
/// [`Cql::execute`](crate::Cql::execute).
#[derive(Debug, Clone, Default, PartialEq)]
pub struct QueryResult {
    /// The result columns; empty unless the statement returns rows.
    pub columns: Vec<ColumnSpec>,
    /// The rows of this page.
    pub rows: Vec<Row>,
    /// Set if more rows may follow. Pass it in the request options to fetch the next page, which may be
    /// empty.
    pub paging_state: Option<Bytes>,
    /// Warnings from the server.
    pub warnings: Vec<String>,
    /// The receipt, if the request options asked for one.
    pub receipt: Option<Receipt>,
    /// The new current keyspace, after USE.
    pub keyspace_changed: Option<String>,
    /// The schema change, after CREATE, ALTER or DROP.
    pub schema_change: Option<SchemaChange>,
}

impl QueryResult {
    /// Returns the first row, if there is one.
    pub fn first(&self) -> Option<&Row> {
        self.rows.first()
    }

    /// Returns whether a lightweight transaction was applied. If it was not, the rows contain the
    /// current values that failed the conditions.
    ///
    /// # Errors
    /// [`ClientError::InvalidArgument`] if the statement was not a lightweight transaction. For `BEGIN TRANSACTION`,
    /// use [`Response::applied`](crate::Response::applied).
    pub fn was_applied(&self) -> Result<bool, ClientError> {
        let row = self.rows.first();
        let no_condition = || {
            ClientError::InvalidArgument(
                "the result has no [applied] column: the statement was not an LWT".to_owned(),
            )
        };
        row.ok_or_else(no_condition)?.get("[applied]")
    }

    /// Returns the first column of the first row, for example the result of `SELECT count(*)`.
    ///
    /// # Errors
    /// [`ClientError::InvalidArgument`] when there is no row, or its value is of another type.
    pub fn single<T: FromValue>(&self) -> Result<T, ClientError> {
        let row = self.rows.first();
        row.ok_or_else(|| ClientError::InvalidArgument("expected a row, got none".to_owned()))?
            .get(0)
    }
}

/// One row.
///
/// ```
/// # fn read(row: &quorate_client::Row) -> Result<(), quorate_client::ClientError> {
/// let user: String = row.get("user")?;
/// let count: Option<i32> = row.get(1)?;
/// # let _ = (user, count);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq)]
pub struct Row {
    pub(crate) columns: Arc<[ColumnSpec]>,
    values: Vec<Value>,
}

impl Row {
    /// Creates a row with these columns. Missing values are null.
    pub fn new(columns: Arc<[ColumnSpec]>, mut values: Vec<Value>) -> Self {
        values.resize(columns.len(), Value::Null);
        Self { columns, values }
    }

    /// Returns the values in column order.
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    /// Returns the columns.
    pub fn columns(&self) -> &[ColumnSpec] {
        &self.columns
    }

    /// Returns the number of values.
    pub const fn len(&self) -> usize {
        self.values.len()
    }

    /// Returns whether the row has no values.
    pub const fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Returns the value of a column, selected by position or name, as a Rust type.
    ///
    /// # Errors
    /// [`ClientError::InvalidArgument`] when there is no such column, or its value is null or of
    /// another type.
    pub fn get<T: FromValue>(&self, column: impl ColumnIndex) -> Result<T, ClientError> {
        let (spec, value) = self.find(column)?;
        T::from_value(value, &spec.cql_type).map_err(|error| {
            ClientError::InvalidArgument(format!("column '{}': {error}", spec.name))
        })
    }

    /// Returns a value as the shell prints it, or `None` for null.
    ///
    /// # Errors
    /// [`ClientError::InvalidArgument`] when there is no such column.
    pub fn text(&self, column: impl ColumnIndex) -> Result<Option<String>, ClientError> {
        let (spec, value) = self.find(column)?;
        Ok(value.to_text(&spec.cql_type))
    }

    /// Returns a value in CQL's wire encoding, or `None` for null.
    ///
    /// # Errors
    /// [`ClientError::InvalidArgument`] when there is no such column.
    pub fn wire(&self, column: impl ColumnIndex) -> Result<Option<Bytes>, ClientError> {
        let (spec, value) = self.find(column)?;
        match (value.to_wire(&spec.cql_type), value) {
            (Ok(wire), _) => Ok(wire),
            // Bytes that are invalid for the type are returned unchanged.
            (Err(_), Value::Wire(bytes)) => Ok(Some(bytes.clone())),
            (Err(error), _) => Err(ClientError::InvalidArgument(error.to_string())),
        }
    }

    fn find(&self, column: impl ColumnIndex) -> Result<(&ColumnSpec, &Value), ClientError> {
        let position = column.position(&self.columns);
        position
            .and_then(|position| self.columns.get(position).zip(self.values.get(position)))
            .ok_or_else(|| {
                ClientError::InvalidArgument(format!("the result has no column {}", column.shown()))
            })
    }
}

/// Selects a column of a row by position or by name.
pub trait ColumnIndex: Copy {
    /// Returns the column's position, if the column exists.
    fn position(self, columns: &[ColumnSpec]) -> Option<usize>;
    /// Formats the index for error messages.
    fn shown(self) -> String;
}

impl ColumnIndex for usize {
    #[inline]
    fn position(self, columns: &[ColumnSpec]) -> Option<usize> {
        (self < columns.len()).then_some(self)
    }

    fn shown(self) -> String {
        self.to_string()
    }
}

impl ColumnIndex for &str {
    fn position(self, columns: &[ColumnSpec]) -> Option<usize> {
        columns.iter().position(|column| column.name == self)
    }

    fn shown(self) -> String {
        format!("'{self}'")
    }
}

impl ColumnIndex for &String {
    fn position(self, columns: &[ColumnSpec]) -> Option<usize> {
        self.as_str().position(columns)
    }

    fn shown(self) -> String {
        self.as_str().shown()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_value::Scalar;

    fn row() -> Row {
        let columns = [("k", Scalar::Int), ("v", Scalar::Text), ("d", Scalar::Date)];
        let columns = columns.map(|(name, scalar)| ColumnSpec {
            keyspace: "shop".to_owned(),
            table: "carts".to_owned(),
            name: name.to_owned(),
            cql_type: scalar.into(),
        });
        let date = Value::Wire(Bytes::from_static(&[0x80, 0, 0, 0]));
        Row::new(columns.into(), vec![7.into(), Value::Null, date])
    }

    #[test]
    fn a_column_is_found_by_position_and_by_name() {
        let row = row();
        assert_eq!(row.get::<i32>(0).unwrap(), 7);
        assert_eq!(row.get::<i64>("k").unwrap(), 7);
        assert_eq!(row.get::<Option<String>>("v").unwrap(), None);
        assert_eq!(row.text("d").unwrap().as_deref(), Some("1970-01-01"));
        assert_eq!(row.wire("k").unwrap().unwrap().as_ref(), [0, 0, 0, 7]);
    }

    #[test]
    fn a_wrong_column_or_type_is_named() {
        let message = |error: ClientError| error.to_string();
        assert_eq!(
            message(row().get::<i32>("x").unwrap_err()),
            "the result has no column 'x'"
        );
        assert_eq!(
            message(row().get::<i32>(9).unwrap_err()),
            "the result has no column 9"
        );
        assert_eq!(
            message(row().get::<String>("v").unwrap_err()),
            "column 'v': expected text, got null"
        );
        assert_eq!(
            message(row().get::<bool>("k").unwrap_err()),
            "column 'k': expected a boolean, got a value of type int"
        );
    }
}
