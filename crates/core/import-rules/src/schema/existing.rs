//! Compares imported tables with tables of the same name in the target.

use super::{Findings, ddl};
use quorate_cluster::{Column, ColumnKind, TableSchema};
use quorate_cql::quote_identifier;

/// Adds a blocker for each difference that would lose or misplace data, and an approximation for other
/// differences that applications can notice.
pub(super) fn compare(
    object: &str,
    source: &TableSchema,
    target: &TableSchema,
    findings: &mut Findings,
) {
    if kind(source) != kind(target) {
        return findings.block(
            object,
            format!(
                "it is {} in the source, but {} in the target",
                kind(source),
                kind(target)
            ),
        );
    }
    if key(source) != key(target) {
        return findings.block(
            object,
            format!(
                "its primary key is ({}) in the source, but ({}) in the target",
                key(source),
                key(target)
            ),
        );
    }
    if source.view.is_some() {
        return;
    }
    for column in source.columns() {
        let (name, declared) = (quote_identifier(&column.name), declaration(column));
        match target.column(&column.name) {
            None => findings.block(
                object,
                format!(
                    "the target lacks column {name}. Run: ALTER TABLE {} ADD {name} {declared}",
                    ddl::qualified(&source.keyspace, &source.name)
                ),
            ),
            // The fields of user-defined types are compared with the types themselves.
            Some(other) if declaration(other) != declared => findings.block(
                object,
                format!(
                    "column {name} is {declared} in the source, but {} in the target",
                    declaration(other)
                ),
            ),
            Some(other) if other.mask != column.mask => {
                findings.approximate(
                    object,
                    format!("column {name} is masked differently in the target"),
                );
            }
            Some(_) => {}
        }
    }
    for column in target.columns() {
        if source.column(&column.name).is_none() {
            findings.approximate(
                object,
                format!(
                    "column {} exists only in the target and is not verified",
                    quote_identifier(&column.name)
                ),
            );
        }
    }
    let [ttl, target_ttl] = [source, target].map(|table| table.options.default_time_to_live);
    if ttl != target_ttl {
        findings.approximate(object, format!(
            "default_time_to_live is {ttl} in the source, but {target_ttl} in the target, so dual writes expire at different times"
        ));
    }
}

fn kind(table: &TableSchema) -> String {
    match &table.view {
        Some(view) => format!("a view of {}", view.base_name),
        None if table.is_compact => "a table with COMPACT STORAGE".to_owned(),
        None => "a table".to_owned(),
    }
}

fn key(table: &TableSchema) -> String {
    let name = |column: &Column| {
        quote_identifier(&column.name) + if column.is_descending() { " DESC" } else { "" }
    };
    let partition = format!("({})", ddl::list(table.partition_key().iter().map(name)));
    ddl::list(std::iter::once(partition).chain(table.clustering().iter().map(name)))
}

fn declaration(column: &Column) -> String {
    match column.kind {
        ColumnKind::Static => format!("{} STATIC", column.cql_type),
        _ => column.cql_type.to_string(),
    }
}
