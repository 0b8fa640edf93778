//! Restrictions that can only filter rows and never select a partition or slice: CONTAINS, CONTAINS KEY,
//! `m[k] = v`, LIKE, and the negated operators.

use super::merge::follows_slice;
use super::{Clause, REQUIRES_FILTERING, Relations, Restriction, StatementKind, names};
use crate::error::invalid;
use crate::expr::Expr;
use crate::typing::{Compiler, Receiver};
use quorate_cluster::{Column, TableSchema};
use quorate_cql::ast::{Expression, Operator, Relation};
use quorate_types::RequestError;
use quorate_value::{CqlType, Scalar};

/// A condition on one column.
#[derive(Debug, Clone)]
pub(crate) struct Condition {
    /// The column's position in the table.
    pub(crate) column: usize,
    pub(crate) test: ConditionTest,
    /// Whether the test is negated.
    pub(crate) is_negated: bool,
}

#[derive(Debug, Clone)]
pub(crate) enum ConditionTest {
    /// An element, or a map value, equals this value.
    Contains(Expr),
    /// A map key equals this value.
    ContainsKey(Expr),
    /// The map has this key with this value.
    Entry(Expr, Expr),
    /// The whole value is one of these.
    In(Vec<Expr>),
    /// A text matches this pattern.
    Like(Expr),
}

/// Checks that LIKE is used in a SELECT on a text column, and with a custom index or ALLOW FILTERING.
pub(super) fn check_like(
    table: &TableSchema,
    relation: &Relation,
    clause: Clause,
) -> Result<(), RequestError> {
    let Relation::Column {
        column,
        operator: Operator::Like,
        ..
    } = relation
    else {
        return Ok(());
    };
    let is_legal = |column: &Column| {
        matches!(column.cql_type.scalar(), Some(Scalar::Text | Scalar::Ascii))
            && clause.kind == StatementKind::Select
            && (clause.allow_filtering || table.indexes_of(column).any(|it| it.class.is_some()))
    };
    // Unknown columns and collections are rejected later, with their own messages.
    let column = table.column(column);
    if column.is_none_or(|column| column.cql_type.is_multi_cell() || is_legal(column)) {
        return Ok(());
    }
    Err(invalid(format!(
        "LIKE restriction is only supported on properly indexed columns. {relation} is not valid."
    )))
}

impl Relations {
    /// Adds a CONTAINS or CONTAINS KEY relation, or its negation.
    pub(super) fn add_contains(
        &mut self,
        compiler: &mut Compiler<'_>,
        column: &Column,
        operator: Operator,
        value: &Expression,
    ) -> Result<(), RequestError> {
        let name = &column.name;
        let is_key = matches!(operator, Operator::ContainsKey | Operator::NotContainsKey);
        let test = match column.cql_type.unfrozen() {
            CqlType::Map(key, _) if is_key => {
                ConditionTest::ContainsKey(element_term(compiler, value, "key", name, key)?)
            }
            CqlType::List(of) | CqlType::Set(of) | CqlType::Map(_, of) if !is_key => {
                ConditionTest::Contains(element_term(compiler, value, "value", name, of)?)
            }
            _ => {
                let kind = if is_key { "non-map" } else { "non-collection" };
                return Err(invalid(format!(
                    "Cannot use {} on {kind} column {name}",
                    operator.as_str()
                )));
            }
        };
        let is_negated = matches!(operator, Operator::NotContains | Operator::NotContainsKey);
        self.add_condition(compiler.table, column, test, is_negated);
        Ok(())
    }

    /// Adds a NOT IN relation. On a clustering column, it is an unbounded slice with a filter.
    pub(super) fn add_not_in(
        &mut self,
        table: &TableSchema,
        column: &Column,
        values: Vec<Expr>,
        clause: Clause,
    ) -> Result<(), RequestError> {
        if clause.kind != StatementKind::Select {
            return Err(invalid(format!("Cannot use {} with NOT IN", clause.kind)));
        }
        if column.kind.is_clustering() {
            let everything = Restriction::Slice {
                start: None,
                end: None,
            };
            self.add_column(table, column, everything, clause)?;
        }
        self.add_condition(table, column, ConditionTest::In(values), true);
        Ok(())
    }

    /// Adds `m[key] = value`, which requires a non-frozen map.
    pub(super) fn add_entry(
        &mut self,
        compiler: &mut Compiler<'_>,
        column: &Column,
        key: &Expression,
        value: &Expression,
    ) -> Result<(), RequestError> {
        let name = &column.name;
        let (key_type, value_type) = match &column.cql_type {
            CqlType::Map(key_type, value_type) => (key_type, value_type),
            CqlType::List(_) => {
                return Err(invalid(format!(
                    "Indexes on list entries ({name}[index] = value) are not currently supported."
                )));
            }
            other => {
                return Err(invalid(match other.unfrozen() {
                    CqlType::Map(..) => format!(
                        "Map-entry equality predicates on frozen map column {name} are not supported"
                    ),
                    _ => format!("Column {name} cannot be used as a map"),
                }));
            }
        };
        let key = element_term(compiler, key, "key", name, key_type)?;
        let value = element_term(compiler, value, "value", name, value_type)?;
        self.add_condition(
            compiler.table,
            column,
            ConditionTest::Entry(key, value),
            false,
        );
        Ok(())
    }

    pub(super) fn add_condition(
        &mut self,
        table: &TableSchema,
        column: &Column,
        test: ConditionTest,
        is_negated: bool,
    ) {
        self.conditions.push(Condition {
            column: table.position(&column.name).unwrap_or_default(),
            test,
            is_negated,
        });
    }

    /// Returns whether a clustering column has a condition other than NOT IN.
    pub(super) fn tests_clustering(&self, table: &TableSchema) -> bool {
        let conditions = self.conditions.iter();
        let mut elements = conditions.filter(|one| !matches!(one.test, ConditionTest::In(_)));
        elements.any(|one| is_of_clustering(table, one))
    }

    pub(super) fn check_conditions(
        &self,
        table: &TableSchema,
        clause: Clause,
    ) -> Result<(), RequestError> {
        // NOT IN on a clustering column does not need ALLOW FILTERING.
        let is_free = |one: &Condition| {
            matches!(one.test, ConditionTest::In(_)) && is_of_clustering(table, one)
        };
        if self.conditions.iter().all(is_free) {
            return Ok(());
        }
        if clause.kind != StatementKind::Select {
            let columns = self.conditions.iter();
            let columns = columns.filter_map(|one| table.columns().get(one.column));
            return Err(invalid(format!(
                "Non PRIMARY KEY columns found in where clause: {} ",
                names(columns)
            )));
        }
        if clause.only_statics && self.tests_clustering(table) {
            return Err(invalid(
                "Cannot restrict clustering columns when selecting only static columns",
            ));
        }
        if clause.allow_filtering {
            return Ok(());
        }
        let slices = self.clustering.values();
        let slice = slices.rev().find(|one| one.restriction.is_slice());
        let behind = self.conditions.iter().find_map(|one| {
            let index = one.column.checked_sub(table.partition_key().len())?;
            let is_behind = is_of_clustering(table, one) && index > slice?.first;
            is_behind.then_some((index, slice?.first))
        });
        if let Some((column, slice)) = behind {
            return Err(follows_slice(table, column, slice));
        }
        let is_like = |one: &Condition| matches!(one.test, ConditionTest::Like(_));
        Err(invalid(
            if self.tests_clustering(table) && !self.conditions.iter().any(is_like) {
                "Clustering columns can only be restricted with CONTAINS with a secondary index or filtering"
            } else {
                REQUIRES_FILTERING
            },
        ))
    }
}

fn is_of_clustering(table: &TableSchema, condition: &Condition) -> bool {
    let column = table.columns().get(condition.column);
    column.is_some_and(|column| column.kind.is_clustering())
}

fn element_term(
    compiler: &mut Compiler<'_>,
    term: &Expression,
    role: &str,
    column: &str,
    cql_type: &CqlType,
) -> Result<Expr, RequestError> {
    let name = &format!("{role}({column})");
    compiler.term(term, Receiver { name, cql_type })
}
