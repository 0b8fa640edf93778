//! Compiles INSERT. The validity checks run in the same order as in Cassandra.

use super::assignment::{assigned, check_conditional, find, using};
use super::change::Change;
use super::condition::If;
use super::json::{JsonSource, JsonText};
use super::{Assigned, ModifyPlan, PartialPlan};
use crate::error::invalid;
use crate::expr::Expr;
use crate::names::Names;
use crate::restrict::{
    ClusteringRestriction, Partitions, Restriction, StatementKind, Where, names as listed,
};
use crate::spec::Markers;
use crate::typing::{Compiler, Receiver};
use quorate_cluster::{Column, ColumnKind, TableSchema};
use quorate_cql::ast;
use quorate_cql::ast::{InsertSource, JsonValue};
use quorate_types::RequestError;
use quorate_value::Scalar;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) fn insert(
    names: &Names<'_>,
    table: &Arc<TableSchema>,
    insert: &ast::Insert,
    markers: &mut Markers,
) -> Result<PartialPlan, RequestError> {
    if table.is_counter() {
        return Err(invalid(
            "INSERT statements are not allowed on counter tables, use UPDATE instead",
        ));
    }
    let (columns, values) = match &insert.source {
        InsertSource::Values { columns, values } => (columns, values),
        InsertSource::Json {
            value,
            default_unset,
        } => return insert_json(names, table, insert, (value, *default_unset), markers),
    };
    if columns.is_empty() {
        return Err(invalid("No columns provided to INSERT"));
    }
    if columns.len() != values.len() {
        return Err(invalid("Unmatched column names/values"));
    }
    let mut seen = BTreeSet::new();
    if !columns.iter().all(|name| seen.insert(name)) {
        return Err(invalid("The column names contains duplicates"));
    }
    let mut compiler = Compiler::for_terms(names, table, markers);
    let mut keys: Vec<(&Column, Expr)> = Vec::new();
    let (mut statics, mut regulars) = (Vec::new(), Vec::new());
    for (name, value) in columns.iter().zip(values) {
        let column = find(table, name)?;
        match column.kind {
            ColumnKind::PartitionKey(_) | ColumnKind::Clustering { .. } => {
                if names.in_transaction.get() && value.referenced_row().is_some() {
                    return Err(invalid(format!(
                        "Value reference {value} cannot be used to insert PRIMARY KEY column {name}"
                    )));
                }
                let receiver = Receiver {
                    name: &column.name,
                    cql_type: &column.cql_type,
                };
                keys.push((column, compiler.term(value, receiver)?));
            }
            ColumnKind::Static => statics.push(assigned(&mut compiler, column, value)?),
            ColumnKind::Regular => regulars.push(assigned(&mut compiler, column, value)?),
        }
    }
    let has_clustering = keys
        .iter()
        .any(|(c, _)| matches!(c.kind, ColumnKind::Clustering { .. }));
    let only_statics = !has_clustering && !statics.is_empty() && regulars.is_empty();
    let clause = insert_where(table, keys, only_statics)?;
    if regulars.is_empty() {
        check_compact_value(table)?;
    }
    let (timestamp, ttl) = using(&mut compiler, &insert.using)?;
    let condition = condition(names, table, insert, &clause)?;
    Ok(PartialPlan(ModifyPlan {
        condition,
        template: None,
        is_static_only: only_statics,
        table: Arc::clone(table),
        kind: StatementKind::Insert,
        markers: Arc::new([]),
        clause,
        timestamp,
        ttl,
        statics,
        regulars,
        writes_rows: !only_statics || table.clustering().is_empty(),
        json: None,
    }))
}

/// Compiles IF NOT EXISTS.
fn condition(
    names: &Names<'_>,
    table: &Arc<TableSchema>,
    insert: &ast::Insert,
    clause: &Where,
) -> Result<Option<Arc<If>>, RequestError> {
    if !insert.if_not_exists {
        return Ok(None);
    }
    check_conditional(clause, &insert.using, "updates")?;
    If::not_exists(names, table).map(Some)
}

/// Rejects an INSERT without regular values into a compact table that has regular columns, since its row would
/// not be live.
fn check_compact_value(table: &TableSchema) -> Result<(), RequestError> {
    match table.regulars().first() {
        Some(column) if table.is_compact => Err(invalid(format!(
            "Column {} is mandatory for this COMPACT STORAGE table",
            column.name
        ))),
        _ => Ok(()),
    }
}

/// Compiles INSERT JSON like an INSERT that lists all columns.
fn insert_json(
    names: &Names<'_>,
    table: &Arc<TableSchema>,
    insert: &ast::Insert,
    (value, default_unset): (&JsonValue, bool),
    markers: &mut Markers,
) -> Result<PartialPlan, RequestError> {
    names
        .budget
        .charge_each(table.columns().len(), 2 * size_of::<Assigned>())?;
    let text = match value {
        JsonValue::Text(text) => JsonText::Written(text.clone()),
        JsonValue::Marker(marker) => {
            markers.add(marker, table, "[json]", Scalar::Text.into());
            JsonText::Marker(marker.index)
        }
    };
    let (mut keys, mut statics, mut regulars) = (Vec::new(), Vec::new(), Vec::new());
    for (position, column) in table.columns().iter().enumerate() {
        let value = Expr::Json(position);
        if column.is_primary_key() {
            keys.push((column, value));
            continue;
        }
        let assigned = Assigned {
            column: column.id,
            change: Change::whole(&column.cql_type, value),
        };
        if column.is_static() {
            statics.push(assigned);
        } else {
            regulars.push(assigned);
        }
    }
    let clause = insert_where(table, keys, false)?;
    let mut compiler = Compiler::for_terms(names, table, markers);
    let (timestamp, ttl) = using(&mut compiler, &insert.using)?;
    let condition = condition(names, table, insert, &clause)?;
    Ok(PartialPlan(ModifyPlan {
        condition,
        template: None,
        is_static_only: false,
        table: Arc::clone(table),
        kind: StatementKind::Insert,
        markers: Arc::new([]),
        clause,
        timestamp,
        ttl,
        statics,
        regulars,
        writes_rows: true,
        json: Some(JsonSource {
            text,
            default_unset,
        }),
    }))
}

/// Converts the primary key values of an INSERT into a WHERE of equalities.
fn insert_where(
    table: &TableSchema,
    mut keys: Vec<(&Column, Expr)>,
    only_statics: bool,
) -> Result<Where, RequestError> {
    let given: BTreeSet<ColumnKind> = keys.iter().map(|(column, _)| column.kind).collect();
    let is_missing = |column: &&Column| !given.contains(&column.kind);
    let missing = listed(table.partition_key().iter().filter(is_missing));
    if !missing.is_empty() {
        return Err(invalid(format!(
            "Some partition key parts are missing: {missing}"
        )));
    }
    let missing = listed(table.clustering().iter().filter(is_missing));
    let is_open = table.has_open_clustering() && given.iter().any(ColumnKind::is_clustering);
    if !missing.is_empty() && !only_statics && !is_open {
        return Err(invalid(format!(
            "Some clustering keys are missing: {missing}"
        )));
    }
    if is_open {
        let mut clustering = table.clustering().iter();
        let mut open = clustering
            .by_ref()
            .skip_while(|column| given.contains(&column.kind));
        if let Some(skipped) = open.next()
            && let Some(column) = clustering.find(|column| given.contains(&column.kind))
        {
            return Err(invalid(format!(
                "PRIMARY KEY column \"{}\" cannot be restricted as preceding column \"{}\" is not restricted",
                column.name, skipped.name
            )));
        }
    }
    keys.sort_by_key(|(column, _)| column.kind);
    let mut components = Vec::new();
    let mut clustering = Vec::new();
    for (column, value) in keys {
        match column.kind {
            ColumnKind::Clustering { index, .. } => clustering.push(ClusteringRestriction {
                first: index,
                count: 1,
                multi: false,
                restriction: Restriction::Eq(vec![value]),
            }),
            ColumnKind::PartitionKey(_) | ColumnKind::Static | ColumnKind::Regular => {
                components.push(Restriction::Eq(value));
            }
        }
    }
    Ok(Where {
        restricts_clustering: !clustering.is_empty(),
        partitions: Partitions::Keys {
            components,
            token: None,
        },
        clustering,
        filters: Vec::new(),
        conditions: Vec::new(),
        key_columns: table.partition_key().len(),
        is_read: false,
        relies_on_indexes: false,
    })
}
