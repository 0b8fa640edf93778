//! Compiles DELETE. The validity checks run in the same order as in Cassandra.

use super::assignment::{
    check_conditional, check_counter_using, element_key, field_of, find, list_index, using,
};
use super::change::Change;
use super::condition::{If, tests_regulars};
use super::{Assigned, ModifyPlan, PartialPlan};
use crate::error::invalid;
use crate::expr::Expr;
use crate::names::Names;
use crate::restrict::{Clause, StatementKind, compile_where};
use crate::spec::Markers;
use crate::typing::Compiler;
use quorate_cluster::{Column, TableSchema};
use quorate_cql::ast;
use quorate_cql::ast::Target;
use quorate_types::RequestError;
use quorate_value::CqlType;
use std::sync::Arc;

pub(crate) fn delete(
    names: &Names<'_>,
    table: &Arc<TableSchema>,
    delete: &ast::Delete,
    markers: &mut Markers,
) -> Result<PartialPlan, RequestError> {
    check_counter_using(table, &delete.using)?;
    let mut compiler = Compiler::for_terms(names, table, markers);
    let (mut statics, mut regulars): (Vec<Assigned>, Vec<Assigned>) = (Vec::new(), Vec::new());
    for target in &delete.targets {
        let column = find(table, target.column())?;
        let deleted = Assigned {
            column: column.id,
            change: deletion(&mut compiler, target, column)?,
        };
        if column.is_static() {
            statics.push(deleted);
        } else {
            regulars.push(deleted);
        }
    }
    let condition = delete.condition.as_ref();
    let clause = Clause {
        kind: StatementKind::Delete,
        allow_filtering: false,
        only_statics: regulars.is_empty()
            && !statics.is_empty()
            && !tests_regulars(table, condition),
    };
    let restrictions = compile_where(&mut compiler, &delete.where_clause, clause)?;
    let names_rows = restrictions.clustering_points() == table.clustering().len();
    if let Some(condition) = condition.filter(|_| !names_rows) {
        check_conditional_range(table, condition, &regulars, &statics)?;
    }
    if !regulars.is_empty() && !names_rows {
        return Err(invalid(
            "Range deletions are not supported for specific columns",
        ));
    }
    let (timestamp, ttl) = using(&mut compiler, &delete.using)?;
    let condition = If::compile(names, table, &mut compiler, condition)?;
    if condition.is_some() {
        check_conditional(&restrictions, &delete.using, "deletions")?;
    }
    Ok(PartialPlan(ModifyPlan {
        condition,
        template: None,
        is_static_only: clause.only_statics,
        table: Arc::clone(table),
        kind: StatementKind::Delete,
        markers: Arc::new([]),
        clause: restrictions,
        timestamp,
        ttl,
        writes_rows: statics.is_empty() || !regulars.is_empty(),
        statics,
        regulars,
        json: None,
    }))
}

/// Checks that a conditional DELETE without a full primary key neither deletes nor tests regular columns.
fn check_conditional_range(
    table: &TableSchema,
    condition: &ast::IfClause,
    regulars: &[Assigned],
    statics: &[Assigned],
) -> Result<(), RequestError> {
    let wanted = "DELETE statements must restrict all PRIMARY KEY columns with equality relations";
    if !regulars.is_empty() {
        return Err(invalid(format!(
            "{wanted} in order to delete non static columns"
        )));
    }
    let is_of_row = *condition == ast::IfClause::Exists && statics.is_empty();
    if tests_regulars(table, Some(condition)) || is_of_row {
        return Err(invalid(format!(
            "{wanted} in order to use IF condition on non static columns"
        )));
    }
    Ok(())
}

fn deletion(
    compiler: &mut Compiler<'_>,
    target: &Target,
    column: &Column,
) -> Result<Change, RequestError> {
    let name = &column.name;
    if column.is_primary_key() {
        return Err(invalid(format!(
            "Invalid identifier {name} for deletion (should not be a PRIMARY KEY part)"
        )));
    }
    match target {
        Target::Column(_) => Ok(Change::deleted(&column.cql_type)),
        Target::Element { key, .. } => match &column.cql_type {
            CqlType::Set(key_type) | CqlType::Map(key_type, _) => Ok(Change::Element {
                key: element_key(compiler, column, key_type, key)?,
                key_type: CqlType::clone(key_type),
                value: Expr::Constant(None),
            }),
            CqlType::List(_) => Ok(Change::At {
                index: list_index(compiler, column, key)?,
                value: Expr::Constant(None),
            }),
            other => {
                let kind = match other.unfrozen() {
                    CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..) => "frozen",
                    _ => "non",
                };
                Err(invalid(format!(
                    "Invalid deletion operation for {kind} collection column {name}"
                )))
            }
        },
        Target::Field { field, .. } => match (&column.cql_type, column.cql_type.unfrozen()) {
            (CqlType::UserType(user_type), _) => {
                let (index, _) = field_of(column, user_type, field)?;
                Ok(Change::Field(index, Expr::Constant(None)))
            }
            (_, CqlType::UserType(_)) => Err(invalid(format!(
                "Frozen UDT column {name} does not support field deletions"
            ))),
            _ => Err(invalid(format!(
                "Invalid field deletion operation for non-UDT column {name}"
            ))),
        },
    }
}
