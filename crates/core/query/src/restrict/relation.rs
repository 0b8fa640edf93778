//! Compiles a single relation into a restriction on its columns. `merge.rs` checks that it is compatible with
//! earlier relations.

use super::merge::clustering_index;
use super::{Clause, ConditionTest, Relations, Restriction, StatementKind};
use crate::error::{invalid, unsupported};
use crate::expr::{Expr, Typed};
use crate::typing::{Compiler, Receiver, undefined_column};
use quorate_cluster::{Column, ColumnKind, TableSchema};
use quorate_cql::ast::{Expression, InValues, Operator, Relation};
use quorate_types::RequestError;
use quorate_value::{CqlType, Scalar};
use std::collections::BTreeSet;

impl Relations {
    /// Compiles a relation and merges it with the earlier ones.
    pub(super) fn add(
        &mut self,
        compiler: &mut Compiler<'_>,
        relation: &Relation,
        clause: Clause,
    ) -> Result<(), RequestError> {
        reject_not_equal(relation)?;
        let table = compiler.table;
        match relation {
            Relation::Column {
                column,
                operator,
                value,
            } => {
                let column = find(table, column)?;
                if let Operator::Contains
                | Operator::ContainsKey
                | Operator::NotContains
                | Operator::NotContainsKey = operator
                {
                    check_contains(clause.kind, *operator)?;
                    return self.add_contains(compiler, column, *operator, value);
                }
                check_operator(column, *operator)?;
                let value = compiler.term(value, receiver(column))?;
                if *operator == Operator::Like {
                    self.add_condition(table, column, ConditionTest::Like(value), false);
                    return Ok(());
                }
                self.add_column(table, column, compare(*operator, value), clause)
            }
            Relation::In {
                column,
                is_negated,
                values,
            } => {
                let column = find(table, column)?;
                if column.cql_type.is_multi_cell() {
                    return Err(whole_collection(column, "IN"));
                }
                let values = listed(compiler, column, values)?;
                if *is_negated {
                    return self.add_not_in(table, column, values, clause);
                }
                self.add_column(table, column, one_of(values, is_list), clause)
            }
            Relation::IsNotNull { column } => {
                find(table, column)?;
                Err(invalid(format!("Unsupported restriction: {relation}")))
            }
            Relation::Element {
                column,
                key,
                operator,
                value,
            } => {
                let column = find(table, column)?;
                if *operator != Operator::Equal {
                    return Err(unsupported("restriction", relation));
                }
                self.add_entry(compiler, column, key, value)
            }
            Relation::Columns {
                columns,
                operator,
                value,
            } => {
                let columns = multi_columns(table, columns, relation)?;
                check_comparison(*operator, "for multi-column relations")?;
                let restriction = compare(*operator, tuple(compiler, &columns, value)?);
                self.add_clustering(table, &columns, true, restriction, clause)
            }
            Relation::ColumnsIn { columns, values } => {
                let columns = multi_columns(table, columns, relation)?;
                let tuples = listed_tuples(compiler, &columns, values)?;
                let is_list = |tuple: &Vec<Expr>| tuple.iter().any(is_list);
                self.add_clustering(table, &columns, true, one_of(tuples, is_list), clause)
            }
            Relation::Token {
                columns,
                operator,
                value,
            } => self.add_token(compiler, columns, *operator, value),
            Relation::CustomIndex { .. } => Err(unsupported("restriction", relation)),
        }
    }

    fn add_token(
        &mut self,
        compiler: &mut Compiler<'_>,
        columns: &[String],
        operator: Operator,
        value: &Expression,
    ) -> Result<(), RequestError> {
        let table = compiler.table;
        for column in columns {
            find(table, column)?;
        }
        check_token_columns(table, columns)?;
        check_comparison(operator, "with the token function")?;
        let receiver = Receiver {
            name: "partition key token",
            cql_type: &Scalar::Bigint.into(),
        };
        let added = compare(operator, compiler.term(value, receiver)?);
        self.merge_token(added, &columns.join(", "))
    }
}

/// Rejects `!=`, which the grammar accepts but no relation supports. On a map element, it is rejected later.
fn reject_not_equal(relation: &Relation) -> Result<(), RequestError> {
    match relation {
        Relation::Column { operator, .. }
        | Relation::Columns { operator, .. }
        | Relation::Token { operator, .. }
            if *operator == Operator::NotEqual =>
        {
            Err(invalid(format!("Unsupported \"!=\" relation: {relation}")))
        }
        Relation::Column { .. }
        | Relation::In { .. }
        | Relation::IsNotNull { .. }
        | Relation::Element { .. }
        | Relation::Columns { .. }
        | Relation::ColumnsIn { .. }
        | Relation::Token { .. }
        | Relation::CustomIndex { .. } => Ok(()),
    }
}

/// Rejects CONTAINS in writes, which must select rows by key.
fn check_contains(kind: StatementKind, operator: Operator) -> Result<(), RequestError> {
    if kind == StatementKind::Select {
        return Ok(());
    }
    Err(invalid(format!(
        "Cannot use {kind} with {}",
        operator.as_str()
    )))
}

/// Checks that a tuple or token relation uses `=` or a range operator.
fn check_comparison(operator: Operator, place: &str) -> Result<(), RequestError> {
    if operator.is_slice() || operator == Operator::Equal {
        return Ok(());
    }
    Err(invalid(format!(
        "{} cannot be used {place}",
        operator.as_str()
    )))
}

fn check_token_columns(table: &TableSchema, columns: &[String]) -> Result<(), RequestError> {
    let key: Vec<&str> = table
        .partition_key()
        .iter()
        .map(|column| column.name.as_str())
        .collect();
    if key.iter().eq(columns.iter()) {
        return Ok(());
    }
    let given: BTreeSet<&str> = columns.iter().map(String::as_str).collect();
    Err(invalid(if !key.iter().all(|name| given.contains(name)) {
        "The token() function must be applied to all partition key components or none of them"
            .to_owned()
    } else if columns.len() > key.len() {
        "The token() function must contains only partition key components".to_owned()
    } else {
        format!(
            "The token function arguments must be in the partition key order: {}",
            key.join(", ")
        )
    }))
}

fn find<'t>(table: &'t TableSchema, name: &str) -> Result<&'t Column, RequestError> {
    table
        .column(name)
        .ok_or_else(|| undefined_column(name, table))
}

fn receiver(column: &Column) -> Receiver<'_> {
    Receiver {
        name: &column.name,
        cql_type: &column.cql_type,
    }
}

/// Rejects range operators on durations, which have no order, and any operator on non-frozen collections.
fn check_operator(column: &Column, operator: Operator) -> Result<(), RequestError> {
    if operator.is_slice() && column.cql_type.contains(Scalar::Duration) {
        let what = match column.cql_type.unfrozen() {
            CqlType::Scalar(_) => "duration columns",
            CqlType::Tuple(_) => "tuples containing durations",
            CqlType::UserType(_) => "UDTs containing durations",
            _ => "collections containing durations",
        };
        return Err(invalid(format!(
            "Slice restrictions are not supported on {what}"
        )));
    }
    if column.cql_type.is_multi_cell() {
        return Err(whole_collection(column, operator.as_str()));
    }
    Ok(())
}

/// Returns the error for comparing a non-frozen collection or UDT as a whole.
fn whole_collection(column: &Column, operator: &str) -> RequestError {
    if let CqlType::UserType(_) = column.cql_type {
        return invalid(format!(
            "Non-frozen UDT column '{}' ({}) cannot be restricted by any relation",
            column.name, column.cql_type
        ));
    }
    invalid(format!(
        "Collection column '{}' ({}) cannot be restricted by a '{operator}' relation",
        column.name, column.cql_type
    ))
}

fn compare<V>(operator: Operator, value: V) -> Restriction<V> {
    let inclusive = matches!(operator, Operator::LessOrEqual | Operator::GreaterOrEqual);
    match operator {
        Operator::Less | Operator::LessOrEqual => Restriction::Slice {
            start: None,
            end: Some((value, inclusive)),
        },
        Operator::Greater | Operator::GreaterOrEqual => Restriction::Slice {
            start: Some((value, inclusive)),
            end: None,
        },
        Operator::Equal
        | Operator::NotEqual
        | Operator::Like
        | Operator::Contains
        | Operator::ContainsKey
        | Operator::NotContains
        | Operator::NotContainsKey => Restriction::Eq(value),
    }
}

fn is_list(value: &Expr) -> bool {
    matches!(value, Expr::Elements(..))
}

/// Returns the restriction for IN. A single value becomes an equality, unless it is a list marker.
fn one_of<V>(mut values: Vec<V>, is_list: impl Fn(&V) -> bool) -> Restriction<V> {
    match values.pop() {
        Some(only) if values.is_empty() && !is_list(&only) => Restriction::Eq(only),
        last => {
            values.extend(last);
            Restriction::In(values)
        }
    }
}

/// Compiles the values of a single-column IN. In `IN ?`, the marker stands for the whole list.
fn listed(
    compiler: &mut Compiler<'_>,
    column: &Column,
    values: &InValues,
) -> Result<Vec<Expr>, RequestError> {
    match values {
        InValues::List(terms) => terms
            .iter()
            .map(|term| compiler.term(term, receiver(column)))
            .collect(),
        InValues::Marker(marker) => {
            let list = CqlType::list(column.cql_type.clone()).frozen();
            Ok(vec![compiler.list_marker(marker, &column.name, list)])
        }
    }
}

/// Compiles the tuples of a multi-column IN.
fn listed_tuples(
    compiler: &mut Compiler<'_>,
    columns: &[&Column],
    values: &InValues,
) -> Result<Vec<Vec<Expr>>, RequestError> {
    match values {
        InValues::List(tuples) => tuples
            .iter()
            .map(|term| tuple(compiler, columns, term))
            .collect(),
        InValues::Marker(marker) => {
            let (name, tuple) = as_tuple(columns);
            let list = CqlType::list(tuple).frozen();
            Ok(vec![vec![compiler.list_marker(marker, &name, list)]])
        }
    }
}

/// Resolves the columns of `(a, b)`, which must be consecutive clustering columns.
fn multi_columns<'t>(
    table: &'t TableSchema,
    names: &[String],
    relation: &Relation,
) -> Result<Vec<&'t Column>, RequestError> {
    let mut columns: Vec<&Column> = Vec::with_capacity(names.len());
    for name in names {
        let column = find(table, name)?;
        if !matches!(column.kind, ColumnKind::Clustering { .. }) {
            return Err(invalid(format!(
                "Multi-column relations can only be applied to clustering columns but was applied to: {name}"
            )));
        }
        let index = clustering_index(column);
        let first = columns
            .first()
            .map_or(index, |first| clustering_index(first));
        // The columns so far are consecutive.
        if (first..first + columns.len()).contains(&index) {
            return Err(invalid(format!(
                "Column \"{name}\" appeared twice in a relation: {relation}"
            )));
        }
        if index != first + columns.len() {
            return Err(invalid(format!(
                "Clustering columns must appear in the PRIMARY KEY order in multi-column relations: {relation}"
            )));
        }
        columns.push(column);
    }
    Ok(columns)
}

/// Returns the name and tuple type of a marker that binds several columns.
fn as_tuple(columns: &[&Column]) -> (String, CqlType) {
    let names: Vec<&str> = columns.iter().map(|column| &*column.name).collect();
    let types = columns.iter().map(|column| column.cql_type.clone());
    (format!("({})", names.join(",")), CqlType::tuple(types))
}

fn tuple(
    compiler: &mut Compiler<'_>,
    columns: &[&Column],
    term: &Expression,
) -> Result<Vec<Expr>, RequestError> {
    let parts = match term {
        Expression::Tuple(parts) => parts.as_slice(),
        Expression::Marker(marker) => {
            let (name, cql_type) = as_tuple(columns);
            let expr = compiler.marker(marker, &name, &cql_type);
            let component = |index| {
                let whole = Typed {
                    expr: expr.clone(),
                    cql_type: cql_type.clone(),
                };
                Expr::Component(Box::new(whole), index)
            };
            return Ok((0..columns.len()).map(component).collect());
        }
        other => std::slice::from_ref(other),
    };
    if parts.len() != columns.len() {
        return Err(invalid(format!(
            "Expected {} elements in value tuple, but got {}: {term}",
            columns.len(),
            parts.len()
        )));
    }
    parts
        .iter()
        .zip(columns)
        .map(|(part, column)| compiler.term(part, receiver(column)))
        .collect()
}
