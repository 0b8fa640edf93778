//! Builds CREATE statements from the rows of `system_schema`. Cassandra 3.11 has no DESCRIBE statement.
//!
//! Names are always quoted here. Types, index targets and WHERE clauses are already stored as CQL.

use super::{Catalog, Row};
use quorate_cluster::{Metadata, Property, Routine, TableOptions};
use quorate_cql::{quote_identifier, quote_string};
use quorate_value::Scalar;
use quorate_value::text::{format_literal, parse_text};
use serde_json::Value;
use std::collections::BTreeMap;

pub(super) fn qualified(keyspace: &str, name: &str) -> String {
    format!("{}.{}", quote_identifier(keyspace), quote_identifier(name))
}

/// Quotes the name of a type or function. More words are reserved for these than for columns.
pub(super) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(super) fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

pub(super) fn map_literal(map: &BTreeMap<String, String>) -> String {
    let entries = map
        .iter()
        .map(|(key, value)| format!("{}: {}", quote_string(key), quote_string(value)));
    format!("{{{}}}", list(entries))
}

fn typed_names(row: &Row, names: &str, types: &str) -> String {
    let pairs = row.texts(names).into_iter().zip(row.texts(types));
    list(pairs.map(|(name, cql_type)| format!("{} {cql_type}", quote_identifier(name))))
}

pub(super) fn keyspace(
    name: &str,
    replication: &BTreeMap<String, String>,
    durable_writes: bool,
) -> String {
    format!(
        "CREATE KEYSPACE IF NOT EXISTS {} WITH replication = {} AND durable_writes = {durable_writes}",
        quote_identifier(name),
        map_literal(replication)
    )
}

pub(super) fn user_type(keyspace: &str, row: &Row) -> String {
    format!(
        "CREATE TYPE IF NOT EXISTS {}.{} ({})",
        quote_identifier(keyspace),
        quoted(row.text("type_name")),
        typed_names(row, "field_names", "field_types")
    )
}

pub(super) fn function(keyspace: &str, row: &Row) -> Result<String, String> {
    let language = row.text("language");
    if language != Routine::LANGUAGE {
        return Err(format!(
            "its language is {language}, and Quorate runs only WebAssembly functions"
        ));
    }
    Ok(format!(
        "CREATE FUNCTION IF NOT EXISTS {}.{}({}) {} ON NULL INPUT RETURNS {} LANGUAGE {language} AS {}",
        quote_identifier(keyspace),
        quoted(row.text("function_name")),
        typed_names(row, "argument_names", "argument_types"),
        if row.flag("called_on_null_input") {
            "CALLED"
        } else {
            "RETURNS NULL"
        },
        row.text("return_type"),
        quote_string(row.text("body"))
    ))
}

pub(super) fn aggregate(keyspace: &str, row: &Row) -> String {
    let final_function = row
        .value("final_func")
        .as_str()
        .map(|name| format!(" FINALFUNC {}", quoted(name)));
    let initial_state = row
        .value("initcond")
        .as_str()
        .map(|value| format!(" INITCOND {value}"));
    format!(
        "CREATE AGGREGATE IF NOT EXISTS {}.{}({}) SFUNC {} STYPE {}{}{}",
        quote_identifier(keyspace),
        quoted(row.text("aggregate_name")),
        row.texts("argument_types").join(", "),
        quoted(row.text("state_func")),
        row.text("state_type"),
        final_function.unwrap_or_default(),
        initial_state.unwrap_or_default()
    )
}

pub(super) fn index(catalog: &Catalog, row: &Row) -> String {
    let mut options = row.map("options");
    options.remove("target");
    let target = catalog.index_target(row);
    let index = format!(
        "INDEX IF NOT EXISTS {} ON {} ({target})",
        quote_identifier(row.text("index_name")),
        qualified(&catalog.keyspace, row.text("table_name"))
    );
    match options.remove("class_name").as_deref().map(quote_string) {
        None => format!("CREATE {index}"),
        Some(class) if options.is_empty() => format!("CREATE CUSTOM {index} USING {class}"),
        Some(class) => format!(
            "CREATE CUSTOM {index} USING {class} WITH OPTIONS = {}",
            map_literal(&options)
        ),
    }
}

/// Returns the statement for a table, and adds the details that it does not preserve to `losses`.
pub(super) fn table(
    catalog: &Catalog,
    row: &Row,
    metadata: &Metadata,
    losses: &mut Vec<String>,
) -> Result<String, String> {
    let name = row.text("table_name");
    let flags = row.texts("flags");
    if flags.contains(&"super") {
        return Err("super column families are not supported".to_owned());
    }
    let is_dense = flags.contains(&"dense");
    let is_compact = is_dense || !flags.contains(&"compound");
    let mut columns: Vec<&Row> = catalog.of_table("columns", name).iter().collect();
    // A compact table that has only a key is stored with a value column of this type.
    columns.retain(|column| column.text("type") != "empty");
    if is_compact && !is_dense {
        // The declared columns are stored as static ones, beside a hidden clustering and value column.
        columns.retain(|column| matches!(column.text("kind"), "partition_key" | "static"));
        losses.push(
            "undeclared columns written through Thrift are invisible to CQL and are not copied"
                .to_owned(),
        );
    }
    let masks = catalog.of_table(Catalog::MASKS, name);
    let mut declarations = Vec::new();
    for column in &columns {
        let (name, cql_type) = (column.text("column_name"), column.text("type"));
        if cql_type.contains("CompositeType(") {
            return Err(format!("column {name} has the custom type {cql_type}"));
        }
        let mut words = vec![quote_identifier(name), cql_type.to_owned()];
        if column.text("kind") == "static" && !is_compact {
            words.push("STATIC".to_owned());
        }
        if let Some(row) = masks.iter().find(|mask| mask.text("column_name") == name) {
            words.push(mask(&catalog.keyspace, row, cql_type, metadata).unwrap_or_else(|| {
                losses.push(format!("the mask of column {name} cannot be translated and becomes MASKED WITH DEFAULT"));
                "MASKED WITH DEFAULT".to_owned()
            }));
        }
        declarations.push(words.join(" "));
    }
    Ok(format!(
        "CREATE TABLE IF NOT EXISTS {} ({}, {}){}",
        qualified(&catalog.keyspace, name),
        declarations.join(", "),
        primary_key(&columns),
        with_clause(is_compact, &columns, options(row, losses))
    ))
}

/// Returns the statement for a materialized view, and adds the details that it does not preserve to `losses`.
pub(super) fn view(catalog: &Catalog, row: &Row, losses: &mut Vec<String>) -> String {
    let name = row.text("view_name");
    let columns: Vec<&Row> = catalog.of_table("columns", name).iter().collect();
    let selected = if row.flag("include_all_columns") {
        "*".to_owned()
    } else {
        list(columns.iter().copied().map(column_name))
    };
    let mut options = options(row, losses);
    // Early 3.x releases accepted this option on a view, where it has no effect.
    options.remove("default_time_to_live");
    format!(
        "CREATE MATERIALIZED VIEW IF NOT EXISTS {} AS SELECT {selected} FROM {} WHERE {} {}{}",
        qualified(&catalog.keyspace, name),
        qualified(&catalog.keyspace, row.text("base_table_name")),
        row.text("where_clause"),
        primary_key(&columns),
        with_clause(false, &columns, options)
    )
}

fn column_name(column: &Row) -> String {
    quote_identifier(column.text("column_name"))
}

fn key_columns<'a>(columns: &[&'a Row], kind: &str) -> std::vec::IntoIter<&'a Row> {
    let mut key = columns.to_vec();
    key.retain(|column| column.text("kind") == kind);
    key.sort_by_key(|column| column.value("position").as_i64());
    key.into_iter()
}

fn primary_key(columns: &[&Row]) -> String {
    let partition = format!(
        "({})",
        list(key_columns(columns, "partition_key").map(column_name))
    );
    let clustering = key_columns(columns, "clustering").map(column_name);
    format!(
        "PRIMARY KEY ({})",
        list(std::iter::once(partition).chain(clustering))
    )
}

fn with_clause(is_compact: bool, columns: &[&Row], options: BTreeMap<String, Property>) -> String {
    let order = list(key_columns(columns, "clustering").map(|column| {
        let is_descending = column.text("clustering_order").eq_ignore_ascii_case("desc");
        column_name(column) + if is_descending { " DESC" } else { " ASC" }
    }));
    let mut clauses = Vec::new();
    clauses.extend(is_compact.then(|| "COMPACT STORAGE".to_owned()));
    clauses.extend((!order.is_empty()).then(|| format!("CLUSTERING ORDER BY ({order})")));
    clauses.extend(options.into_iter().map(|(name, value)| match value {
        Property::Text { text, quoted: true } => format!("{name} = {}", quote_string(&text)),
        Property::Text { text, .. } => format!("{name} = {text}"),
        Property::Map(map) => format!("{name} = {}", map_literal(&map)),
    }));
    if clauses.is_empty() {
        String::new()
    } else {
        format!(" WITH {}", clauses.join(" AND "))
    }
}

/// Returns the options that Quorate accepts and that differ from its defaults.
fn options(row: &Row, losses: &mut Vec<String>) -> BTreeMap<String, Property> {
    let defaults = TableOptions::default();
    let mut options = BTreeMap::new();
    for (name, default) in defaults.properties() {
        let value = match row.value(name) {
            Value::Null => continue,
            Value::String(text) => Property::quoted(text),
            Value::Object(_) => Property::Map(row.map(name)),
            other => Property::bare(other),
        };
        if value != default {
            options.insert(name.to_owned(), value);
        }
    }
    // Rows cannot be loaded into a transactional table.
    options.remove("transactional_mode");
    // A change feed is a step of its own.
    options.remove("cdc");
    if let Some(Property::Map(extensions)) = options.get_mut("extensions") {
        extensions.remove("cdc");
    }
    if defaults.with(&options).is_ok() {
        return options;
    }
    let mut accepted = BTreeMap::new();
    for (name, value) in options {
        accepted.insert(name.clone(), value);
        if let Err(refused) = defaults.with(&accepted) {
            losses.push(format!(
                "the option {name} is left at its default: {refused}"
            ));
            accepted.remove(&name);
        }
    }
    accepted
}

/// Returns the MASKED WITH clause for a column of this type, or `None` if Quorate refuses it.
fn mask(keyspace: &str, row: &Row, cql_type: &str, metadata: &Metadata) -> Option<String> {
    let values = row.texts("function_argument_values").into_iter();
    let mut arguments = Vec::new();
    for (index, (text, of)) in values.zip(row.texts("function_argument_types")).enumerate() {
        let is_null = row.value("function_argument_nulls").get(index) == Some(&Value::Bool(true));
        arguments.push(match Scalar::from_name(of) {
            _ if is_null => "null".to_owned(),
            Some(Scalar::Blob) => format!("0x{}", text.trim_start_matches("0x")),
            Some(scalar) => format_literal(&scalar.into(), &parse_text(&scalar.into(), text).ok()?),
            None => text.to_owned(),
        });
    }
    let function = qualified(row.text("function_keyspace"), row.text("function_name"));
    let clause = format!("MASKED WITH {function}({})", arguments.join(", "));
    let trial = format!(
        "CREATE TABLE {} (k int PRIMARY KEY, v {cql_type} {clause})",
        qualified(keyspace, "t")
    );
    quorate_query::prepare(&trial, metadata, None)
        .is_ok()
        .then_some(clause)
}
