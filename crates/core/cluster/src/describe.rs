//! Renders schema objects as CQL statements, in the form that cqlsh shows. Running the statements recreates an
//! equal schema.

use crate::{
    Column, ColumnKind, Constraint, DroppedColumn, IndexSchema, Keyspace, Mask, Property,
    TableOptions, TableSchema, View, ViewCondition, ViewTest,
};
use bytes::Bytes;
use quorate_value::text::format_literal;
use quorate_value::{CqlType, UserType, quoted_name};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// A string constant.
pub fn quoted_text(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// The CREATE KEYSPACE statement of a keyspace, without its tables.
pub fn create_keyspace_cql(keyspace: &Keyspace) -> String {
    let mut replication = format!("{{'class': '{}'", keyspace.replication.class_name());
    for (name, factor) in keyspace.replication.factors() {
        let (name, factor) = (quoted_text(&name), quoted_text(&factor));
        write!(replication, ", {name}: {factor}").expect("a String takes every write");
    }
    format!(
        "CREATE KEYSPACE {} WITH replication = {replication}}}  AND durable_writes = {};",
        quoted_name(&keyspace.name),
        keyspace.durable_writes
    )
}

/// The CREATE TYPE statement of a user type.
pub fn create_type_cql(user_type: &UserType) -> String {
    let fields = user_type.fields.iter();
    let fields = fields.map(|(name, of)| format!("    {} {of}", quoted_name(name)));
    format!(
        "CREATE TYPE {}.{} (\n{}\n);",
        quoted_name(&user_type.keyspace),
        user_type.quoted_name(),
        fields.collect::<Vec<_>>().join(",\n")
    )
}

/// Returns the CREATE TABLE statement of a table. `with_internals` adds its ID and dropped columns, which are
/// needed to read its files again.
pub fn create_table_cql(table: &TableSchema, with_internals: bool) -> String {
    let name = format!(
        "{}.{}",
        quoted_name(&table.keyspace),
        quoted_name(&table.name)
    );
    let dropped = dropped_columns(table, with_internals);
    let single_key = table.partition_key().len() == 1 && table.clustering().is_empty();
    let mut columns: Vec<&Column> = table.columns().iter().collect();
    columns.retain(|column| !dropped.contains_key(column.name.as_str()));
    // Multi-cell columns come after the other columns of their kind.
    columns.sort_by_key(|column| {
        let is_regular = matches!(column.kind, ColumnKind::Regular);
        let is_multi_cell = !column.is_primary_key() && column.cql_type.is_multi_cell();
        (is_regular, !is_regular && column.is_static(), is_multi_cell)
    });
    let kept = columns.into_iter().map(|column| {
        let key = if single_key && column.is_primary_key() {
            " PRIMARY KEY"
        } else {
            ""
        };
        declared(column) + key
    });
    let dropped: Vec<&DroppedColumn> = dropped.into_values().collect();
    let gone = dropped
        .iter()
        .map(|column| declaration(&column.name, &column.cql_type, column.kind));
    let declarations: Vec<String> = kept
        .chain(gone)
        .chain((!single_key).then(|| format!("    PRIMARY KEY ({})", primary_key(table))))
        .collect();
    let mut text = format!(
        "CREATE TABLE {name} (\n{}\n) WITH {};",
        declarations.join(",\n"),
        clauses(table, with_internals).join("\n    AND ")
    );
    for column in dropped {
        let (of, at) = (quoted_name(&column.name), column.dropped_at);
        write!(text, "\nALTER TABLE {name} DROP {of} USING TIMESTAMP {at};")
            .expect("a String takes every write");
        if let Some(again) = table.column(&column.name) {
            let again = declared(again);
            write!(text, "\nALTER TABLE {name} ADD {};", again.trim_start())
                .expect("a String takes every write");
        }
    }
    text
}

impl TableSchema {
    /// Returns a copy for reports, without the constants and free text that a user may have put into the definition.
    /// Masks lose their arguments, and the constants of constraints become `...`. It lists what it keeps, so a new option
    /// is omitted until it is added here.
    #[must_use]
    pub fn without_literals(&self) -> Self {
        let columns = self.columns().iter().map(|column| Column {
            id: column.id,
            name: column.name.clone(),
            cql_type: column.cql_type.clone(),
            kind: column.kind,
            mask: column.mask.as_ref().map(|mask| Mask {
                function: mask.function.clone(),
                arguments: Vec::new(),
            }),
            constraints: column.constraints.iter().map(without_bound).collect(),
        });
        let options = &self.options;
        let mut head = self.head();
        head.options = TableOptions {
            additional_write_policy: options.additional_write_policy.clone(),
            allow_auto_snapshot: options.allow_auto_snapshot,
            bloom_filter_fp_chance: options.bloom_filter_fp_chance,
            caching: options.caching.clone(),
            cdc: options.cdc,
            cdc_datacenter: options.cdc_datacenter.clone(),
            cdc_images: options.cdc_images,
            compaction: options.compaction.clone(),
            compression: options.compression.clone(),
            consistency: options.consistency,
            memtable: options.memtable.clone(),
            crc_check_chance: options.crc_check_chance,
            default_time_to_live: options.default_time_to_live,
            gc_grace_seconds: options.gc_grace_seconds,
            incremental_backups: options.incremental_backups,
            max_index_interval: options.max_index_interval,
            memtable_flush_period_in_ms: options.memtable_flush_period_in_ms,
            min_index_interval: options.min_index_interval,
            per_partition_rate_limit: options.per_partition_rate_limit,
            read_repair: options.read_repair,
            speculative_retry: options.speculative_retry.clone(),
            transactional_mode: options.transactional_mode,
            ..TableOptions::default()
        };
        Self::new(head, columns.collect())
    }
}

fn without_bound(constraint: &Constraint) -> Constraint {
    match constraint {
        Constraint::NotNull | Constraint::Json => constraint.clone(),
        Constraint::Compare {
            subject,
            comparison,
            ..
        } => Constraint::Compare {
            subject: *subject,
            comparison: *comparison,
            bound: "...".to_owned(),
            is_quoted: false,
        },
    }
}

/// The CREATE INDEX statement of a table's index.
pub fn create_index_cql(table: &TableSchema, index: &IndexSchema) -> String {
    let custom = index.class.as_ref().map_or("", |_| "CUSTOM ");
    let using = index.class.as_deref().map(quoted_text);
    let options = (!index.options.is_empty()).then(|| map_literal(&index.options, false));
    format!(
        "CREATE {custom}INDEX {} ON {}.{} ({}){}{};",
        quoted_name(&index.name),
        quoted_name(&table.keyspace),
        quoted_name(&table.name),
        index.target_cql(table),
        using.map_or_else(String::new, |class| format!(" USING {class}")),
        options.map_or_else(String::new, |options| format!(" WITH OPTIONS = {options}")),
    )
}

/// The CREATE MATERIALIZED VIEW statement of a table that is this view of `base`. `with_internals`: its id too.
pub fn create_view_cql(
    table: &TableSchema,
    view: &View,
    base: &TableSchema,
    with_internals: bool,
) -> String {
    let keyspace = quoted_name(&table.keyspace);
    let selected = if view.has_all_columns {
        "*".to_owned()
    } else {
        let names = table.columns().iter();
        let names: Vec<String> = names.map(|column| quoted_name(&column.name)).collect();
        names.join(", ")
    };
    let mut clauses = clauses(table, with_internals);
    clauses.retain(|clause| !clause.starts_with("default_time_to_live"));
    format!(
        "CREATE MATERIALIZED VIEW {keyspace}.{} AS\n    SELECT {selected}\n    FROM {keyspace}.{}\n    WHERE {}\n    PRIMARY KEY ({})\n WITH {};",
        quoted_name(&table.name),
        quoted_name(&base.name),
        view_where_cql(view, base),
        primary_key(table),
        clauses.join("\n    AND ")
    )
}

/// Returns the WHERE clause of a view, using the current column names of its base table.
pub fn view_where_cql(view: &View, base: &TableSchema) -> String {
    let conditions = view.conditions.iter();
    let relations: Vec<String> = conditions.map(|one| relation(one, base)).collect();
    relations.join(" AND ")
}

fn relation(condition: &ViewCondition, base: &TableSchema) -> String {
    let columns = condition.columns.iter();
    let columns: Vec<&Column> = columns.filter_map(|id| base.column_by_id(*id)).collect();
    let together = |parts: Vec<String>| match &parts[..] {
        [only] => only.clone(),
        several => format!("({})", several.join(", ")),
    };
    let tuple = |values: &Vec<Bytes>| {
        let values = columns.iter().zip(values);
        let values = values.map(|(column, value)| format_literal(&column.cql_type, value));
        together(values.collect())
    };
    let names = together(columns.iter().map(|one| quoted_name(&one.name)).collect());
    let tuples: Vec<String> = condition.tuples.iter().map(tuple).collect();
    let (test, tuples) = (condition.test.as_str(), tuples.join(", "));
    match condition.test {
        ViewTest::NotNull => format!("{names} {test}"),
        ViewTest::In | ViewTest::NotIn => format!("{names} {test} ({tuples})"),
        ViewTest::Equal
        | ViewTest::Less
        | ViewTest::LessOrEqual
        | ViewTest::Greater
        | ViewTest::GreaterOrEqual => format!("{names} {test} {tuples}"),
    }
}

/// Returns the most recently dropped column of each name, or nothing unless `is_wanted`.
fn dropped_columns(table: &TableSchema, is_wanted: bool) -> BTreeMap<&str, &DroppedColumn> {
    let dropped = table.dropped_columns.iter().filter(|_| is_wanted);
    dropped
        .map(|column| (column.name.as_str(), column))
        .collect()
}

/// A column with its mask and constraints.
fn declared(column: &Column) -> String {
    let mut text = declaration(&column.name, &column.cql_type, column.kind);
    if let Some(mask) = &column.mask {
        let arguments = mask.typed_arguments(&column.cql_type);
        let arguments = arguments.iter().map(|(cql_type, value)| match value {
            Some(value) => format_literal(cql_type, value),
            None => "null".to_owned(),
        });
        let arguments = arguments.collect::<Vec<_>>().join(", ");
        write!(text, " MASKED WITH system.{}({arguments})", mask.function)
            .expect("a String takes every write");
    }
    for (index, constraint) in column.constraints.iter().enumerate() {
        text += if index == 0 { " CHECK " } else { " AND " };
        text += &constraint.cql(&quoted_name(&column.name));
    }
    text
}

fn declaration(name: &str, cql_type: &CqlType, kind: ColumnKind) -> String {
    let is_static = matches!(kind, ColumnKind::Static);
    let suffix = if is_static { " static" } else { "" };
    format!("    {} {cql_type}{suffix}", quoted_name(name))
}

/// Everything after WITH.
fn clauses(table: &TableSchema, with_id: bool) -> Vec<String> {
    let mut clauses = Vec::new();
    if with_id {
        clauses.push(format!("ID = {}", table.id));
    }
    if table.is_compact {
        clauses.push("COMPACT STORAGE".to_owned());
    }
    let order = table.clustering().iter().map(|column| {
        let direction = if column.is_descending() {
            "DESC"
        } else {
            "ASC"
        };
        format!("{} {direction}", quoted_name(&column.name))
    });
    let order: Vec<String> = order.collect();
    if !order.is_empty() {
        clauses.push(format!("CLUSTERING ORDER BY ({})", order.join(", ")));
    }
    let properties = table.options.properties();
    clauses.extend(
        properties
            .iter()
            .map(|(name, property)| format!("{name} = {}", constant(name, property))),
    );
    clauses
}

fn primary_key(table: &TableSchema) -> String {
    let names = |columns: &[Column]| -> Vec<String> {
        columns
            .iter()
            .map(|column| quoted_name(&column.name))
            .collect()
    };
    let mut partition = names(table.partition_key()).join(", ");
    if table.has_composite_partition_key() {
        partition = format!("({partition})");
    }
    let mut parts = vec![partition];
    parts.extend(names(table.clustering()));
    parts.join(", ")
}

fn constant(name: &str, property: &Property) -> String {
    match property {
        Property::Text { text, quoted: true } => quoted_text(text),
        Property::Text {
            text,
            quoted: false,
        } => text.clone(),
        Property::Map(map) => map_literal(map, name == "extensions"),
    }
}

/// Extensions are blobs, which stand without quotes.
fn map_literal(map: &BTreeMap<String, String>, bare_values: bool) -> String {
    let entries: Vec<String> = map
        .iter()
        .map(|(name, value)| {
            let value = if bare_values {
                value.clone()
            } else {
                quoted_text(value)
            };
            format!("{}: {value}", quoted_text(name))
        })
        .collect();
    format!("{{{}}}", entries.join(", "))
}

#[cfg(test)]
mod tests;
