//! Compiles CREATE, ALTER and DROP MATERIALIZED VIEW into a view change and the table that it needs permission
//! on.
//!
//! This module resolves the selected columns and evaluates the constants in WHERE. The view definition is
//! validated when the change is applied.

use super::mask::NoIds;
use super::options::{check_id, properties};
use crate::authorize::of_table;
use crate::error::{invalid, unsupported};
use crate::expr::Scope;
use crate::names::Names;
use crate::spec::Markers;
use crate::term::Bound;
use crate::typing::{Compiler, Receiver, undefined_column};
use bytes::Bytes;
use quorate_cluster::{
    Column, Property, Resource, TableSchema, ViewChange, ViewCondition, ViewDefinition, ViewTest,
};
use quorate_cql::ast;
use quorate_cql::ast::{
    Direction, Expression, InValues, Operator, Relation, SelectItem, Selection,
};
use quorate_types::{RequestError, TableId};
use uuid::Uuid;

type ViewChangeResult = Result<(ViewChange, Resource), RequestError>;

pub(super) fn create(create: &ast::CreateMaterializedView, names: &Names<'_>) -> ViewChangeResult {
    let (keyspace, name) = (names.keyspace(&create.name)?, &create.name.name);
    let of_base = create.base.keyspace.as_deref();
    if of_base.is_some_and(|other| other != keyspace) {
        return Err(invalid(
            "Cannot create a materialized view on a table in a different keyspace",
        ));
    }
    if quorate_system::is_system_keyspace(keyspace) {
        let refusal = format!("{keyspace} keyspace is not user-modifiable.");
        return Err(RequestError::Unauthorized(refusal));
    }
    let within = names.metadata.keyspace(keyspace);
    let within = within.map_err(|_| invalid(format!("Keyspace '{keyspace}' doesn't exist")))?;
    let base = &create.base.name;
    let missing = || invalid(format!("Base table '{base}' doesn't exist"));
    let base = within.tables.get(base).ok_or_else(missing)?;
    if create.options.compact_storage {
        return Err(invalid(
            "Cannot use 'COMPACT STORAGE' when defining a materialized view",
        ));
    }
    let mut options = properties(&create.options.properties);
    if let Some(id) = create.options.id {
        check_id(TableId(id))?;
        options.insert("id".to_owned(), Property::quoted(id.to_string()));
    }
    let selected = match &create.selection {
        Selection::All => None,
        Selection::Items(items) => Some(items.iter().map(selected).collect::<Result<_, _>>()?),
    };
    let relations = create.where_clause.iter();
    let conditions = relations.map(|relation| condition(relation, base, names));
    let order = create.options.clustering_order.iter();
    let definition = ViewDefinition {
        id: TableId(Uuid::nil()),
        name: name.clone(),
        base: base.id,
        selected,
        conditions: conditions.collect::<Result<_, _>>()?,
        partition_key: create.primary_key.partition_key.clone(),
        clustering: create.primary_key.clustering.clone(),
        clustering_order: order
            .map(|(name, direction)| (name.clone(), *direction == Direction::Descending))
            .collect(),
        options,
    };
    let change = ViewChange::Create {
        definition,
        if_not_exists: create.if_not_exists,
    };
    Ok((change, of_table(base)))
}

pub(super) fn alter(alter: &ast::AlterMaterializedView, names: &Names<'_>) -> ViewChangeResult {
    let (keyspace, name) = (names.keyspace(&alter.name)?, &alter.name.name);
    let change = ViewChange::Alter {
        keyspace: keyspace.to_owned(),
        name: name.clone(),
        options: properties(&alter.properties),
        if_exists: alter.if_exists,
    };
    Ok((change, base_of(keyspace, name, names)))
}

pub(super) fn drop(drop: &ast::DropNamed, names: &Names<'_>) -> ViewChangeResult {
    let (keyspace, name) = (names.keyspace(&drop.name)?, &drop.name.name);
    let change = ViewChange::Drop {
        keyspace: keyspace.to_owned(),
        name: name.clone(),
        if_exists: drop.if_exists,
    };
    Ok((change, base_of(keyspace, name, names)))
}

/// Returns the resource of a view's base table. A view that is unknown here may exist, on any table, by the
/// time the change is applied.
fn base_of(keyspace: &str, name: &str, names: &Names<'_>) -> Resource {
    match names.metadata.table(keyspace, name) {
        Ok(view) => of_table(view),
        Err(_) => Resource::AllTables(keyspace.to_owned()),
    }
}

fn selected(item: &SelectItem) -> Result<String, RequestError> {
    match (&item.alias, &item.expression) {
        (Some(alias), _) => Err(invalid(format!(
            "Cannot use aliases when defining a materialized view (got {alias})"
        ))),
        (None, Expression::Column(name)) => Ok(name.clone()),
        (None, other) => Err(invalid(format!(
            "Can only select columns by name when defining a materialized view (got {other})"
        ))),
    }
}

fn condition(
    relation: &Relation,
    base: &TableSchema,
    names: &Names<'_>,
) -> Result<ViewCondition, RequestError> {
    let (test, terms) = test_of(relation)?;
    let columns = relation.columns().iter();
    let columns = columns.map(|name| {
        base.column(name)
            .ok_or_else(|| undefined_column(name, base))
    });
    let columns = columns.collect::<Result<Vec<_>, _>>()?;
    let is_tuple = matches!(
        relation,
        Relation::Columns { .. } | Relation::ColumnsIn { .. }
    );
    if let Some(other) = columns.iter().find(|one| !one.kind.is_clustering())
        && is_tuple
    {
        return Err(invalid(format!(
            "Multi-column relations can only be applied to clustering columns but was applied to: {}",
            other.name
        )));
    }
    let tuple = |term: &Expression| {
        let parts = match term {
            Expression::Tuple(parts) if is_tuple => parts.as_slice(),
            other => std::slice::from_ref(other),
        };
        if parts.len() != columns.len() {
            return Err(invalid(format!(
                "Expected {} elements in value tuple, but got {}: {term}",
                columns.len(),
                parts.len()
            )));
        }
        let parts = parts.iter().zip(&columns);
        parts
            .map(|(part, column)| constant(part, column, base, names))
            .collect()
    };
    Ok(ViewCondition {
        tuples: terms.iter().map(tuple).collect::<Result<_, _>>()?,
        columns: columns.iter().map(|column| column.id).collect(),
        test,
    })
}

/// Returns the test of a relation and its operands.
fn test_of(relation: &Relation) -> Result<(ViewTest, &[Expression]), RequestError> {
    let refused = || unsupported("restriction of a materialized view", relation);
    Ok(match relation {
        Relation::IsNotNull { .. } => (ViewTest::NotNull, &[]),
        Relation::Column {
            operator, value, ..
        }
        | Relation::Columns {
            operator, value, ..
        } => {
            let test = match operator {
                Operator::Equal => ViewTest::Equal,
                Operator::Less => ViewTest::Less,
                Operator::LessOrEqual => ViewTest::LessOrEqual,
                Operator::Greater => ViewTest::Greater,
                Operator::GreaterOrEqual => ViewTest::GreaterOrEqual,
                Operator::NotEqual => {
                    return Err(invalid(format!("Unsupported \"!=\" relation: {relation}")));
                }
                Operator::Like
                | Operator::Contains
                | Operator::ContainsKey
                | Operator::NotContains
                | Operator::NotContainsKey => return Err(refused()),
            };
            (test, std::slice::from_ref(value))
        }
        Relation::In {
            is_negated: true,
            values: InValues::List(terms),
            ..
        } => (ViewTest::NotIn, terms),
        Relation::In {
            values: InValues::List(terms),
            ..
        }
        | Relation::ColumnsIn {
            values: InValues::List(terms),
            ..
        } => (ViewTest::In, terms),
        Relation::Token { .. } => {
            return Err(invalid(
                "Cannot use token relation when defining a materialized view",
            ));
        }
        Relation::In { .. }
        | Relation::ColumnsIn { .. }
        | Relation::Element { .. }
        | Relation::CustomIndex { .. } => return Err(refused()),
    })
}

/// Evaluates the constant that a column is compared with. It is stored in the view definition.
fn constant(
    term: &Expression,
    column: &Column,
    base: &TableSchema,
    names: &Names<'_>,
) -> Result<Bytes, RequestError> {
    let name = &column.name;
    let receiver = Receiver {
        name,
        cql_type: &column.cql_type,
    };
    let mut markers = Markers::default();
    let expr = Compiler::for_terms(names, base, &mut markers).term(term, receiver)?;
    if !expr.is_pure() {
        return Err(invalid(format!(
            "The WHERE clause of a materialized view can compare columns only with constants (got {term})"
        )));
    }
    let mut scope = Scope {
        markers: &[],
        json: &[],
        now_millis: 0,
        budget: names.budget,
        ids: &mut NoIds,
        runner: None,
    };
    match expr.term(&mut scope)? {
        Bound::Value(value) => Ok(value),
        Bound::Null | Bound::Unset => Err(invalid(format!(
            "Invalid null value in condition for column {name}"
        ))),
    }
}
