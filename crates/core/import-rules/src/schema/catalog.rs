//! The rows of `system_schema` for one keyspace.

use quorate_cluster::TableSchema;
use quorate_cql::quote_string;
use quorate_types::murmur3_h1;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use uuid::Uuid;

/// A row of a system table, as returned by `SELECT JSON`. The columns vary between releases, so an absent column
/// reads as null. There is no `Debug` output, because a row may contain a password hash.
#[derive(Clone)]
pub struct Row(Map<String, Value>);

impl Row {
    /// Parses a JSON object.
    pub fn parse(json: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(json).map(Self)
    }

    /// Returns a row of `role_permissions`.
    pub(super) fn grant(role: &str, resource: &str, permissions: &[&str]) -> Self {
        Self(Map::from_iter([
            ("role".to_owned(), role.into()),
            ("resource".to_owned(), resource.into()),
            ("permissions".to_owned(), permissions.into()),
        ]))
    }

    pub(super) fn value(&self, column: &str) -> &Value {
        self.0.get(column).unwrap_or(&Value::Null)
    }

    /// Returns a text column, or the empty string for null.
    pub fn text(&self, column: &str) -> &str {
        self.value(column).as_str().unwrap_or_default()
    }

    pub(super) fn flag(&self, column: &str) -> bool {
        self.value(column).as_bool().unwrap_or(false)
    }

    pub(super) fn id(&self) -> Uuid {
        self.text("id").parse().unwrap_or_default()
    }

    pub(super) fn texts(&self, column: &str) -> Vec<&str> {
        let elements = self.value(column).as_array().into_iter().flatten();
        elements.filter_map(Value::as_str).collect()
    }

    pub(super) fn map(&self, column: &str) -> BTreeMap<String, String> {
        let entries = self.value(column).as_object().into_iter().flatten();
        entries
            .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
            .collect()
    }
}

/// The definition of one keyspace.
#[derive(Clone)]
pub struct Catalog {
    /// The name of the keyspace.
    pub keyspace: String,
    /// The rows of each system table, grouped by `table_name`.
    rows: BTreeMap<&'static str, BTreeMap<String, Vec<Row>>>,
}

impl Catalog {
    /// The tables of `system_schema` that [`Self::shape`] needs.
    pub const SHAPE_TABLES: [&'static str; 5] =
        ["tables", "columns", Self::MASKS, "dropped_columns", "types"];
    /// The other tables of `system_schema`.
    pub const OTHER_TABLES: [&'static str; 6] = [
        "keyspaces",
        "views",
        "indexes",
        "functions",
        "aggregates",
        "triggers",
    ];
    /// The only one of these tables that does not exist before Cassandra 5.0.
    pub const MASKS: &'static str = "column_masks";

    /// Creates a catalog without rows.
    pub fn new(keyspace: &str) -> Self {
        Self {
            keyspace: keyspace.to_owned(),
            rows: BTreeMap::new(),
        }
    }

    /// Returns the query that reads a table of `system_schema`, for the whole keyspace or for one of its tables.
    pub fn query(&self, system_table: &str, table: Option<&str>) -> String {
        let keyspace = quote_string(&self.keyspace);
        let query = format!(
            "SELECT JSON * FROM system_schema.{system_table} WHERE keyspace_name = {keyspace}"
        );
        match table {
            Some(table) if system_table != "types" => {
                format!("{query} AND table_name = {}", quote_string(table))
            }
            _ => query,
        }
    }

    /// Adds the result of [`Self::query`].
    pub fn add(&mut self, system_table: &'static str, rows: Vec<Row>) {
        let groups = self.rows.entry(system_table).or_default();
        for row in rows {
            groups
                .entry(row.text("table_name").to_owned())
                .or_default()
                .push(row);
        }
    }

    /// Returns all rows of a table of `system_schema`.
    pub fn all(&self, system_table: &str) -> Vec<&Row> {
        let groups = self.rows.get(system_table).into_iter();
        groups.flat_map(BTreeMap::values).flatten().collect()
    }

    pub(super) fn of_table(&self, system_table: &str, table: &str) -> &[Row] {
        let rows = self
            .rows
            .get(system_table)
            .and_then(|groups| groups.get(table));
        rows.map_or(&[], Vec::as_slice)
    }

    /// Returns the current shape of a table. It is empty if the table does not exist.
    pub fn shape(&self, table: &TableSchema) -> TableShape {
        let Some(definition) = self.of_table("tables", &table.name).first() else {
            return TableShape::default();
        };
        let mut parts = BTreeMap::new();
        let mut add = |part: String, row: &Row, columns: &[&str]| {
            let values = columns.iter().map(|column| row.value(column).to_string());
            parts.insert(part, values.collect::<String>());
        };
        add(TableShape::ID.to_owned(), definition, &["id"]);
        add("COMPACT STORAGE".to_owned(), definition, &["flags"]);
        for (system_table, part, columns) in [
            ("columns", "column", &["type", "kind", "position"][..]),
            (Self::MASKS, "the mask of column", &["function_name"][..]),
            (
                "dropped_columns",
                "the drop time of column",
                &["dropped_time"][..],
            ),
        ] {
            for row in self.of_table(system_table, &table.name) {
                add(format!("{part} {}", row.text("column_name")), row, columns);
            }
        }
        let mut used = Vec::new();
        for column in table.columns() {
            column.cql_type.collect_user_types(&mut used);
        }
        for row in self.all("types") {
            let name = row.text("type_name");
            if used.iter().any(|user_type| user_type.name == name) {
                add(format!("type {name}"), row, &["field_names", "field_types"]);
            }
        }
        TableShape(parts)
    }
}

/// The parts of a table's definition that determine how its rows are read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TableShape(BTreeMap<String, String>);

impl TableShape {
    const ID: &'static str = "ID";

    pub(super) fn digest(&self) -> String {
        let parts: Vec<&str> = self
            .0
            .iter()
            .flat_map(|(part, value)| [part.as_str(), value.as_str()])
            .collect();
        format!("{:016x}", murmur3_h1(parts.join("\0").as_bytes()))
    }

    /// Describes the first difference from a later shape, if there is one.
    pub fn change_to(&self, later: &Self) -> Option<String> {
        if later.0.is_empty() {
            return Some("the table was dropped".to_owned());
        }
        let parts = self.0.keys().chain(later.0.keys());
        let part = parts
            .filter(|part| self.0.get(*part) != later.0.get(*part))
            .min_by_key(|part| (*part != Self::ID, *part))?;
        Some(match (self.0.get(part), later.0.get(part)) {
            _ if part == Self::ID => "the table was dropped and created again".to_owned(),
            (None, _) => format!("{part} was added"),
            (_, None) => format!("{part} was dropped"),
            _ => format!("{part} was changed"),
        })
    }
}
