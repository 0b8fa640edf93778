//! Compiles UPDATE. The validity checks run in the same order as in Cassandra.

use super::assignment::{
    assigned, check_conditional, check_counter_using, element_key, field_of, find, list_index,
    using,
};
use super::change::Change;
use super::condition::{If, tests_regulars};
use super::{Assigned, ModifyPlan, PartialPlan};
use crate::error::invalid;
use crate::names::Names;
use crate::restrict::{Clause, StatementKind, compile_where};
use crate::spec::Markers;
use crate::typing::{Compiler, Receiver};
use quorate_cluster::{Column, TableSchema};
use quorate_cql::ast;
use quorate_cql::ast::{Assignment, Expression};
use quorate_types::RequestError;
use quorate_value::{ArithmeticOp, CqlType, Scalar, arithmetic_type};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) fn update(
    names: &Names<'_>,
    table: &Arc<TableSchema>,
    update: &ast::Update,
    markers: &mut Markers,
) -> Result<PartialPlan, RequestError> {
    check_counter_using(table, &update.using)?;
    let mut compiler = Compiler::for_terms(names, table, markers);
    let (mut statics, mut regulars): (Vec<Assigned>, Vec<Assigned>) = (Vec::new(), Vec::new());
    let mut seen = BTreeMap::new();
    for assignment in &update.assignments {
        let column = find(table, assignment.column())?;
        if column.is_primary_key() {
            return Err(invalid(format!(
                "PRIMARY KEY part {} found in SET part",
                column.name
            )));
        }
        let value = match assignment {
            Assignment::Set { .. } if table.is_counter() => {
                return Err(invalid(format!(
                    "Cannot set the value of counter column {} (counters can only be incremented/decremented, not set)",
                    column.name
                )));
            }
            Assignment::Set { value, .. } => assigned(&mut compiler, column, value)?,
            Assignment::Add { value, .. } | Assignment::Subtract { value, .. }
                if names.in_transaction.get()
                    && let Some(scalar) = column.cql_type.scalar() =>
            {
                adjusted(&mut compiler, assignment, value, (column, scalar))?
            }
            Assignment::Add { .. } | Assignment::Subtract { .. }
                if table.is_transactional() && column.cql_type.scalar().is_some() =>
            {
                return Err(invalid(format!(
                    "Invalid operation ({}) for non counter column {}; it is allowed only between BEGIN TRANSACTION and COMMIT TRANSACTION",
                    operation(assignment, &column.name),
                    column.name
                )));
            }
            other => Assigned {
                column: column.id,
                change: of_elements(&mut compiler, other, column)?,
            },
        };
        // Several element operations on a column can be combined, but not with an assignment of the whole
        // value.
        let is_whole = matches!(assignment, Assignment::Set { .. })
            || matches!(value.change, Change::Adjusted { .. });
        let other_is_whole = seen.insert(column.id, is_whole);
        if other_is_whole.is_some_and(|other| other || is_whole) {
            return Err(invalid(format!(
                "Multiple incompatible setting of column {}",
                column.name
            )));
        }
        if column.is_static() {
            statics.push(value);
        } else {
            regulars.push(value);
        }
    }
    let condition = update.condition.as_ref();
    let clause = Clause {
        kind: StatementKind::Update,
        allow_filtering: false,
        only_statics: regulars.is_empty()
            && !statics.is_empty()
            && !tests_regulars(table, condition),
    };
    let restrictions = compile_where(&mut compiler, &update.where_clause, clause)?;
    let (timestamp, ttl) = using(&mut compiler, &update.using)?;
    let condition = If::compile(names, table, &mut compiler, condition)?;
    if condition.is_some() {
        check_conditional(&restrictions, &update.using, "updates")?;
    }
    Ok(PartialPlan(ModifyPlan {
        condition,
        template: None,
        is_static_only: clause.only_statics,
        table: Arc::clone(table),
        kind: StatementKind::Update,
        markers: Arc::new([]),
        clause: restrictions,
        timestamp,
        ttl,
        writes_rows: !regulars.is_empty(),
        statics,
        regulars,
        json: None,
    }))
}

/// Compiles `+=` or `-=` on a number or a text, which only a transaction allows.
fn adjusted(
    compiler: &mut Compiler<'_>,
    assignment: &Assignment,
    value: &Expression,
    (column, scalar): (&Column, Scalar),
) -> Result<Assigned, RequestError> {
    let (name, cql_type) = (&column.name, &column.cql_type);
    let (op, unsuitable) = match assignment {
        Assignment::Subtract { .. } => (ArithmeticOp::Subtract, "non-numeric"),
        _ => (ArithmeticOp::Add, "non-numeric and non-text"),
    };
    if arithmetic_type(op, scalar, scalar) != Some(scalar) {
        return Err(invalid(format!(
            "Invalid operation ({}) for {unsuitable} type {name}",
            operation(assignment, name)
        )));
    }
    let value = compiler.term(value, Receiver { name, cql_type })?;
    Ok(Assigned {
        column: column.id,
        change: Change::Adjusted { scalar, op, value },
    })
}

/// Compiles an assignment that changes a counter, collection elements or a UDT field.
fn of_elements(
    compiler: &mut Compiler<'_>,
    assignment: &Assignment,
    column: &Column,
) -> Result<Change, RequestError> {
    let (name, cql_type) = (&column.name, &column.cql_type);
    let mut value_of =
        |value: &Expression, cql_type: &CqlType| compiler.term(value, Receiver { name, cql_type });
    match (assignment, cql_type) {
        (
            Assignment::Add { value, .. } | Assignment::Subtract { value, .. },
            CqlType::Scalar(Scalar::Counter),
        ) => Ok(Change::Counted {
            delta: value_of(value, cql_type)?,
            is_less: matches!(assignment, Assignment::Subtract { .. }),
        }),
        (Assignment::Add { value, .. }, CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..)) => {
            Ok(Change::Added(cql_type.clone(), value_of(value, cql_type)?))
        }
        (Assignment::Prepend { value, .. }, CqlType::List(_)) => Ok(Change::Prepended(
            cql_type.clone(),
            value_of(value, cql_type)?,
        )),
        (Assignment::Subtract { value, .. }, CqlType::Set(_)) => Ok(Change::Removed(
            cql_type.clone(),
            value_of(value, cql_type)?,
        )),
        (Assignment::Subtract { value, .. }, CqlType::Map(key, _)) => {
            let keys = CqlType::Set(Arc::clone(key));
            let value = value_of(value, &keys)?;
            Ok(Change::Removed(keys, value))
        }
        (Assignment::Element { key, value, .. }, CqlType::Map(key_type, value_type)) => {
            let receiver = Receiver {
                name: &format!("value({name})"),
                cql_type: value_type,
            };
            // Compile in source order, in which markers are numbered.
            Ok(Change::Element {
                key: element_key(compiler, column, key_type, key)?,
                value: compiler.term(value, receiver)?,
                key_type: CqlType::clone(key_type),
            })
        }
        (Assignment::Field { field, value, .. }, CqlType::UserType(user_type)) => {
            let (index, field_type) = field_of(column, user_type, field)?;
            let receiver = Receiver {
                name: &format!("{name}.{field}"),
                cql_type: field_type,
            };
            Ok(Change::Field(index, compiler.term(value, receiver)?))
        }
        (Assignment::Subtract { value, .. }, CqlType::List(_)) => Ok(Change::Discarded(
            cql_type.clone(),
            value_of(value, cql_type)?,
        )),
        (Assignment::Element { key, value, .. }, CqlType::List(value_type)) => {
            let receiver = Receiver {
                name: &format!("value({name})"),
                cql_type: value_type,
            };
            if let Some(path) = list_path(key) {
                let key_type = Scalar::Timeuuid.into();
                return Ok(Change::Element {
                    key: element_key(compiler, column, &key_type, path)?,
                    value: compiler.term(value, receiver)?,
                    key_type,
                });
            }
            Ok(Change::At {
                index: list_index(compiler, column, key)?,
                value: compiler.term(value, receiver)?,
            })
        }
        _ => Err(refused(assignment, column)),
    }
}

/// Returns the argument of `scylla_timeuuid_list_index`, which names a list element by its key in a log table.
fn list_path(index: &Expression) -> Option<&Expression> {
    match index {
        Expression::Function { name, arguments }
            if name.keyspace.is_none()
                && name.name == "scylla_timeuuid_list_index"
                && arguments.len() == 1 =>
        {
            arguments.first()
        }
        _ => None,
    }
}

fn operation(assignment: &Assignment, name: &str) -> String {
    match assignment {
        Assignment::Set { value, .. } => format!("{name} = {value}"),
        Assignment::Add { value, .. } => format!("{name} = {name} + {value}"),
        Assignment::Subtract { value, .. } => format!("{name} = {name} - {value}"),
        Assignment::Prepend { value, .. } => format!("{name} = {value} + {name}"),
        Assignment::Element { key, value, .. } => format!("{name}[{key}] = {value}"),
        Assignment::Field { field, value, .. } => format!("{name}.{field} = {value}"),
    }
}

/// Returns the error for an operation that the column's type does not support.
fn refused(assignment: &Assignment, column: &Column) -> RequestError {
    let name = &column.name;
    let kind = match (assignment, column.cql_type.unfrozen()) {
        (Assignment::Field { .. }, CqlType::UserType(_)) => "frozen UDT",
        (Assignment::Field { .. }, _) => "non-UDT",
        (Assignment::Element { .. }, CqlType::Set(_)) if column.cql_type.is_multi_cell() => "set",
        (Assignment::Prepend { .. }, CqlType::List(_)) => "frozen list",
        (Assignment::Prepend { .. }, _) => "non list",
        (_, CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..)) => "frozen collection",
        (Assignment::Element { .. }, _) => "non collection",
        (_, CqlType::Tuple(_)) => "tuple",
        _ => "non counter",
    };
    invalid(format!(
        "Invalid operation ({}) for {kind} column {name}",
        operation(assignment, name)
    ))
}
