//! The columns of the table that COPY FROM loads, and the statements that write its rows.

use super::column::Column;
use super::qualified;
use crate::errors::ShellError;
use quorate_client::{Client, ColumnKind, PreparedStatement, Value};
use quorate_cql::quote_identifier;
use std::hash::{DefaultHasher, Hash, Hasher};

const COLUMN_KINDS: &str = "SELECT column_name, kind FROM system_schema.columns WHERE keyspace_name = ? AND table_name = ?";

/// Returns the columns in the order of `SELECT *`. The schema is queried because the driver's
/// view of the cluster may not yet have a table that the previous statement created.
pub(super) async fn columns_of(
    client: &Client,
    keyspace: &str,
    table: &str,
) -> Result<Vec<Column>, ShellError> {
    let select = format!("SELECT * FROM {}", qualified(keyspace, table));
    let select = client.prepare(&select).await?;
    let mut columns: Vec<Column> = select
        .result_columns()
        .iter()
        .map(|spec| Column {
            name: spec.name.clone(),
            cql_type: spec.cql_type.clone(),
            kind: ColumnKind::Regular,
        })
        .collect();
    for row in client.execute(COLUMN_KINDS, (keyspace, table)).await?.rows {
        let (name, kind): (String, String) = (row.get(0)?, row.get(1)?);
        if let Some(column) = columns.iter_mut().find(|column| column.name == name) {
            column.kind = match kind.as_str() {
                "partition_key" => ColumnKind::PartitionKey,
                "clustering" => ColumnKind::Clustering,
                "static" => ColumnKind::Static,
                _ => ColumnKind::Regular,
            };
        }
    }
    Ok(columns)
}

/// The table of a load, and the options of its writes.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    /// The qualified name, quoted for CQL.
    pub(super) table: &'a str,
    pub(super) ttl_secs: Option<u32>,
    /// Whether the table is transactional, and so refuses write timestamps.
    pub(super) is_transactional: bool,
}

/// A prepared write.
#[derive(Clone)]
pub(super) struct Write {
    pub(super) statement: PreparedStatement,
    /// The index of the value for each marker, or `None` for the write timestamp.
    sources: Vec<Option<usize>>,
    /// The column of each marker. The write timestamp comes last, and has none.
    pub(super) columns: Vec<Column>,
    /// The start of an `UPDATE` with the same table and options.
    update: String,
}

impl Write {
    /// Prepares a write of the `selected` columns, for rows that have a value for each of `all`.
    async fn prepare(
        client: &Client,
        destination: Destination<'_>,
        all: &[Column],
        selected: &[&Column],
    ) -> Result<Self, ShellError> {
        let (counters, keys): (Vec<&Column>, Vec<&Column>) = selected
            .iter()
            .copied()
            .partition(|column| column.is_counter());
        let cql = if counters.is_empty() {
            insert(destination, &keys)
        } else {
            increment(destination.table, &counters, &keys)
        };
        let bound = counters.iter().chain(&keys).copied();
        let columns: Vec<Column> = bound.cloned().collect();
        let mut sources: Vec<Option<usize>> = columns
            .iter()
            .map(|bound| all.iter().position(|column| column == bound))
            .collect();
        if counters.is_empty() && !destination.is_transactional {
            sources.push(None);
        }
        Ok(Self {
            statement: client.prepare(&cql).await?,
            sources,
            columns,
            update: format!("UPDATE {}{}", destination.table, using(destination)),
        })
    }

    /// Returns the statement that adds elements to a collection, and its values. `row` has the result of [`Self::bind`].
    pub(super) fn append(
        &self,
        row: &[Value],
        index: usize,
        elements: Value,
    ) -> (String, Vec<Value>) {
        append(&self.update, &self.columns, row, index, elements)
    }

    /// Arranges the values of a row in the order of the markers.
    pub(super) fn bind(&self, mut values: Vec<Value>, timestamp: i64) -> Vec<Value> {
        let bound = self.sources.iter().map(|source| {
            match source.and_then(|index| values.get_mut(index)) {
                Some(value) => std::mem::replace(value, Value::Null),
                None => Value::Integer(timestamp),
            }
        });
        bound.collect()
    }
}

/// The writes of one load.
#[derive(Clone)]
pub(super) struct Writes {
    row: Write,
    /// Writes a partition that has static values but no rows.
    static_only: Option<Write>,
    /// For a transactional table, the indexes of the columns in which two rows agree if one can overwrite the other.
    conflict_columns: Option<Vec<usize>>,
}

impl Writes {
    pub(super) async fn prepare(
        client: &Client,
        destination: Destination<'_>,
        columns: &[Column],
    ) -> Result<Self, ShellError> {
        let mut selected: Vec<&Column> = columns.iter().collect();
        let row = Write::prepare(client, destination, columns, &selected).await?;
        selected.retain(|column| column.is_per_partition());
        let static_only = if selected
            .iter()
            .any(|column| column.kind == ColumnKind::Static)
        {
            Some(Write::prepare(client, destination, columns, &selected).await?)
        } else {
            None
        };
        let conflict_columns = destination.is_transactional.then(|| {
            let identifies = |column: &Column| match column.kind {
                ColumnKind::PartitionKey => true,
                // All rows of a partition write its static columns.
                ColumnKind::Clustering => static_only.is_none(),
                ColumnKind::Static | ColumnKind::Regular => false,
            };
            let indexes = columns.iter().enumerate();
            indexes
                .filter_map(|(index, column)| identifies(column).then_some(index))
                .collect()
        });
        Ok(Self {
            row,
            static_only,
            conflict_columns,
        })
    }

    /// For a transactional table, returns a hash that is equal for rows that must be written in the order of the file.
    pub(super) fn conflict_key(&self, columns: &[Column], values: &[Value]) -> Option<u64> {
        let mut hasher = DefaultHasher::new();
        for index in self.conflict_columns.as_ref()? {
            let wire = values.get(*index)?.to_wire(&columns.get(*index)?.cql_type);
            // The server rejects a row with an invalid key, so its order does not matter.
            wire.ok().hash(&mut hasher);
        }
        Some(hasher.finish())
    }

    pub(super) fn get(&self, is_static_only: bool) -> &Write {
        self.static_only
            .as_ref()
            .filter(|_| is_static_only)
            .unwrap_or(&self.row)
    }
}

fn quoted_names(columns: &[&Column]) -> Vec<String> {
    columns
        .iter()
        .map(|column| quote_identifier(&column.name))
        .collect()
}

fn using(destination: Destination<'_>) -> String {
    match (destination.is_transactional, destination.ttl_secs) {
        (false, None) => " USING TIMESTAMP ?".to_owned(),
        (false, Some(secs)) => format!(" USING TIMESTAMP ? AND TTL {secs}"),
        (true, None) => String::new(),
        (true, Some(secs)) => format!(" USING TTL {secs}"),
    }
}

fn append(
    update: &str,
    columns: &[Column],
    row: &[Value],
    index: usize,
    elements: Value,
) -> (String, Vec<Value>) {
    let target = columns.get(index);
    let name = target.map_or_else(String::new, |column| quote_identifier(&column.name));
    let is_static = target.is_some_and(Column::is_per_partition);
    let timestamp = row.get(columns.len()).cloned();
    let mut values: Vec<Value> = timestamp.into_iter().chain([elements]).collect();
    let mut keys = Vec::new();
    for (column, value) in columns.iter().zip(row) {
        if column.kind == ColumnKind::PartitionKey
            || column.kind == ColumnKind::Clustering && !is_static
        {
            keys.push(format!("{} = ?", quote_identifier(&column.name)));
            values.push(value.clone());
        }
    }
    let keys = keys.join(" AND ");
    (
        format!("{update} SET {name} = {name} + ? WHERE {keys}"),
        values,
    )
}

fn insert(destination: Destination<'_>, columns: &[&Column]) -> String {
    let markers = vec!["?"; columns.len()];
    let using = using(destination);
    format!(
        "INSERT INTO {} ({}) VALUES ({}){using}",
        destination.table,
        quoted_names(columns).join(", "),
        markers.join(", ")
    )
}

fn increment(table: &str, counters: &[&Column], keys: &[&Column]) -> String {
    let counters: Vec<String> = quoted_names(counters)
        .iter()
        .map(|name| format!("{name} = {name} + ?"))
        .collect();
    let keys: Vec<String> = quoted_names(keys)
        .iter()
        .map(|name| format!("{name} = ?"))
        .collect();
    format!(
        "UPDATE {table} SET {} WHERE {}",
        counters.join(", "),
        keys.join(" AND ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_value::Scalar;

    fn column(name: &str) -> Column {
        Column {
            name: name.to_owned(),
            cql_type: Scalar::Int.into(),
            kind: ColumnKind::Regular,
        }
    }

    #[test]
    fn insert_binds_a_write_timestamp_unless_the_table_is_transactional() {
        let columns = [&column("k"), &column("Item")];
        for (is_transactional, ttl_secs, using) in [
            (false, None, " USING TIMESTAMP ?"),
            (false, Some(60), " USING TIMESTAMP ? AND TTL 60"),
            (true, None, ""),
            (true, Some(60), " USING TTL 60"),
        ] {
            let destination = Destination {
                table: "ks.t",
                ttl_secs,
                is_transactional,
            };
            assert_eq!(
                insert(destination, &columns),
                format!("INSERT INTO ks.t (k, \"Item\") VALUES (?, ?){using}")
            );
        }
    }

    #[test]
    fn append_to_a_static_collection_names_no_clustering_column() {
        let columns = [
            ("k", ColumnKind::PartitionKey),
            ("c", ColumnKind::Clustering),
            ("s", ColumnKind::Static),
            ("m", ColumnKind::Regular),
        ]
        .map(|(name, kind)| Column {
            kind,
            ..column(name)
        });
        let row = [0, 1, 2, 3, 77].map(Value::Integer);
        let append_to = |index| append("UPDATE t", &columns, &row, index, Value::Integer(9));
        let (cql, values) = append_to(2);
        assert_eq!(cql, "UPDATE t SET s = s + ? WHERE k = ?");
        assert_eq!(values, [77, 9, 0].map(Value::Integer));
        let (cql, values) = append_to(3);
        assert_eq!(cql, "UPDATE t SET m = m + ? WHERE k = ? AND c = ?");
        assert_eq!(values, [77, 9, 0, 1].map(Value::Integer));
    }

    #[test]
    fn counters_are_incremented() {
        assert_eq!(
            increment(
                "ks.t",
                &[&column("n"), &column("M")],
                &[&column("k"), &column("c")]
            ),
            "UPDATE ks.t SET n = n + ?, \"M\" = \"M\" + ? WHERE k = ? AND c = ?"
        );
    }
}
