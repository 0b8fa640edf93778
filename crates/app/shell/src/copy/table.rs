//! The columns of the table that COPY FROM loads, and the statements that write its rows.

use super::column::Column;
use super::qualified;
use crate::errors::ShellError;
use quorate_client::{Client, ColumnKind, PreparedStatement, Value};
use quorate_cql::quote_identifier;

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

/// A prepared write.
#[derive(Clone)]
pub(super) struct Write {
    pub(super) statement: PreparedStatement,
    /// The index of the value for each marker, or `None` for the write timestamp.
    sources: Vec<Option<usize>>,
}

impl Write {
    /// Prepares a write of the `selected` columns, for rows that have a value for each of `all`.
    async fn prepare(
        client: &Client,
        table: &str,
        all: &[Column],
        selected: &[&Column],
        ttl_secs: Option<u32>,
    ) -> Result<Self, ShellError> {
        let (counters, keys): (Vec<&Column>, Vec<&Column>) = selected
            .iter()
            .copied()
            .partition(|column| column.is_counter());
        let cql = if counters.is_empty() {
            insert(table, &keys, ttl_secs)
        } else {
            increment(table, &counters, &keys)
        };
        let bound = counters.iter().chain(&keys);
        let mut sources: Vec<Option<usize>> = bound
            .map(|bound| all.iter().position(|column| column == *bound))
            .collect();
        if counters.is_empty() {
            sources.push(None);
        }
        Ok(Self {
            statement: client.prepare(&cql).await?,
            sources,
        })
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
}

impl Writes {
    pub(super) async fn prepare(
        client: &Client,
        table: &str,
        columns: &[Column],
        ttl_secs: Option<u32>,
    ) -> Result<Self, ShellError> {
        let mut selected: Vec<&Column> = columns.iter().collect();
        let row = Write::prepare(client, table, columns, &selected, ttl_secs).await?;
        selected.retain(|column| column.is_per_partition());
        let static_only = if selected
            .iter()
            .any(|column| column.kind == ColumnKind::Static)
        {
            Some(Write::prepare(client, table, columns, &selected, ttl_secs).await?)
        } else {
            None
        };
        Ok(Self { row, static_only })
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

fn insert(table: &str, columns: &[&Column], ttl_secs: Option<u32>) -> String {
    let markers = vec!["?"; columns.len()];
    let ttl = ttl_secs.map_or_else(String::new, |secs| format!(" AND TTL {secs}"));
    format!(
        "INSERT INTO {table} ({}) VALUES ({}) USING TIMESTAMP ?{ttl}",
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
    fn insert_binds_a_write_timestamp() {
        let columns = [&column("k"), &column("Item")];
        assert_eq!(
            insert("ks.t", &columns, None),
            "INSERT INTO ks.t (k, \"Item\") VALUES (?, ?) USING TIMESTAMP ?"
        );
        assert!(insert("ks.t", &columns, Some(60)).ends_with("USING TIMESTAMP ? AND TTL 60"));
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
