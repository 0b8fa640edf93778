//! Compiles a SELECT into a [`SelectPlan`]. The validity checks run in the same order as in Cassandra.

use super::needed_cells::NeededCells;
use super::{Grouping, SelectPlan, Shape, nearest, order};
use crate::error::invalid;
use crate::expr::{Expr, Slots, Typed};
use crate::function::{AggregateKind, Function, Generic, GenericCall};
use crate::names::{Names, check_name};
use crate::restrict::{Clause, REQUIRES_FILTERING, StatementKind, Where, compile_where};
use crate::spec::{ColumnSpec, Markers};
use crate::typing::{Compiler, Receiver, Selected, undefined_column};
use crate::view::ViewMapping;
use quorate_cluster::{Column, ColumnKind, TableSchema};
use quorate_cql::ast;
use quorate_cql::ast::{Expression, Selection};
use quorate_types::RequestError;
use quorate_value::Scalar;
use std::sync::Arc;

pub(crate) fn select(
    names: &Names<'_>,
    table: &Arc<TableSchema>,
    select: &ast::Select,
) -> Result<SelectPlan, RequestError> {
    let mut markers = Markers::default();
    let mut shape = shape(names, table, select, &mut markers)?;
    shape.markers = markers.finish();
    Ok(SelectPlan {
        shape: Arc::new(shape),
    })
}

/// Compiles a SELECT without its marker list, which the statements of a transaction share.
pub(super) fn shape(
    names: &Names<'_>,
    table: &Arc<TableSchema>,
    select: &ast::Select,
    markers: &mut Markers,
) -> Result<Shape, RequestError> {
    let (outputs, titles, mut selected) = outputs(names, table, select, markers)?;
    let only_statics =
        select.selection != Selection::All && reads_only_statics(table, &selected.slots);
    let mut terms = Compiler::for_terms(names, table, markers);
    // As in Cassandra, virtual tables may always be filtered.
    let is_virtual = table.keyspace == "system_views";
    let allow_filtering = select.allow_filtering || is_virtual;
    let clause = Clause {
        kind: StatementKind::Select,
        allow_filtering,
        only_statics,
    };
    let clause = compile_where(&mut terms, &select.where_clause, clause)?;
    if select.distinct {
        check_distinct(table, select, &selected.slots, &clause)?;
    }
    let grouping = grouping(table, select, &selected, &clause)?;
    let group_function = group_function(names, table, select, &mut selected, terms.markers)?;
    if grouping == Grouping::Everything && select.per_partition_limit.is_some() {
        return Err(invalid(
            "PER PARTITION LIMIT is not allowed with aggregate queries.",
        ));
    }
    let search = nearest::compile(&mut terms, select, grouping != Grouping::None)?;
    let ordering = order::compile(table, select, &clause, &mut selected.slots)?;
    let may_filter = allow_filtering || clause.relies_on_indexes;
    if clause.partitions.is_scan() && clause.restricts_clustering && !may_filter {
        // The slice is read in every partition, although most partitions may have no row in it.
        return Err(invalid(REQUIRES_FILTERING));
    }
    let limit = limit(&mut terms, select.limit.as_ref(), "[limit]")?;
    let per_partition_limit = self::limit(
        &mut terms,
        select.per_partition_limit.as_ref(),
        "[per_partition_limit]",
    )?;
    let max_staleness = max_staleness(&mut terms, select.max_staleness.as_ref())?;
    crate::timeout::declare(select.timeout.as_ref(), &mut terms)?;
    let filter_slots = clause
        .filters
        .iter()
        .map(|filter| selected.slots.add(filter.column))
        .collect();
    let condition_slots = clause
        .conditions
        .iter()
        .map(|filter| selected.slots.add(filter.column))
        .collect();
    let shows_static_only =
        !clause.restricts_clustering && !filters_regulars(table, &clause) && search.is_none();
    let (columns, json_names) = columns(table, select.json, &outputs, titles);
    let masked = selected.slots.positions().iter().enumerate();
    let masks: Vec<_> = masked
        .filter_map(|(slot, position)| {
            let mask = masked_value(column_at(table, *position)?, slot)?;
            Some((slot, mask))
        })
        .collect();
    let mut shape = Shape {
        table: Arc::clone(table),
        markers: Arc::default(),
        computed_markers: names.calls.borrow().computed(),
        columns,
        json_names,
        distinct: select.distinct,
        outputs,
        selected,
        filters_rows: select.allow_filtering && !is_virtual && clause.requires_filtering(table),
        clause,
        filter_slots,
        condition_slots,
        reversed: ordering.reversed,
        sort: ordering.sort,
        search,
        masks,
        masked_conditions: masked_conditions(names, table, select),
        grouping,
        group_function,
        limit,
        per_partition_limit,
        max_staleness,
        shows_static_only,
        text: select.to_string(),
        projection: None,
        needed_cells: NeededCells::All,
    };
    shape.needed_cells = NeededCells::of(&shape);
    shape.projection = shape.plan_projection();
    Ok(shape)
}

/// Returns the names of the masked columns whose values the query's conditions or order would reveal.
fn masked_conditions(names: &Names<'_>, table: &TableSchema, select: &ast::Select) -> Vec<String> {
    let conditions = || {
        let searched = select.order_by.iter().filter(|one| one.ann_of.is_some());
        let tested = select.where_clause.iter().flat_map(ast::Relation::columns);
        tested.chain(searched.map(|one| &one.column))
    };
    let masked_columns = table
        .columns()
        .iter()
        .filter(|column| column.mask.is_some());
    // The order of a view and its paging states reveal a key column that is a regular column in the base
    // table.
    let regular_key_column =
        ViewMapping::of(names.metadata, table.id).and_then(|view| view.regular_key_column());
    masked_columns
        .filter(|column| {
            Some(column.id) == regular_key_column || conditions().any(|name| *name == column.name)
        })
        .map(|column| column.name.clone())
        .collect()
}

type Outputs = (Vec<Typed>, Vec<String>, Selected);

fn outputs(
    names: &Names<'_>,
    table: &TableSchema,
    select: &ast::Select,
    markers: &mut Markers,
) -> Result<Outputs, RequestError> {
    let mut compiler = Compiler::for_selection(names, table, markers);
    let (mut outputs, mut titles) = (Vec::new(), Vec::new());
    match &select.selection {
        Selection::All => {
            for column in table.select_star_order() {
                outputs.push(compiler.column(&column.name)?);
                titles.push(column.name.clone());
            }
        }
        Selection::Items(items) => {
            for item in items {
                check_name("Alias", item.alias.as_deref().unwrap_or_default())?;
                names
                    .budget
                    .charge(table.keyspace.len() + table.name.len())?;
                let node = compiler.infer(&item.expression)?;
                outputs.push(compiler.typed(&node, None)?);
                titles.push(item.alias.clone().unwrap_or_else(|| node.to_string()));
            }
        }
    }
    Ok((outputs, titles, compiler.into_selected()))
}

/// Returns the result columns and, for SELECT JSON, the JSON keys.
fn columns(
    table: &TableSchema,
    json: bool,
    outputs: &[Typed],
    names: Vec<String>,
) -> (Arc<[ColumnSpec]>, Option<Vec<String>>) {
    if json {
        let column = ColumnSpec::new(table, "[json]", Scalar::Text.into());
        return (Arc::new([column]), Some(names));
    }
    let columns = names
        .into_iter()
        .zip(outputs)
        .map(|(name, output)| ColumnSpec::new(table, name, output.cql_type.clone()));
    (columns.collect(), None)
}

/// Returns the masking expression for the column in `slot`, if the column is masked.
fn masked_value(column: &Column, slot: usize) -> Option<Expr> {
    let mask = column.mask.as_ref()?;
    let others = mask.typed_arguments(&column.cql_type);
    let (mut types, mut arguments) = (vec![column.cql_type.clone()], vec![Expr::Column(slot)]);
    for (cql_type, value) in others {
        types.push(cql_type);
        arguments.push(Expr::Constant(value.cloned()));
    }
    let call = GenericCall {
        function: Generic::from_name(&mask.function)?,
        arguments: types,
        returns: column.cql_type.clone(),
    };
    Some(Expr::Call {
        is_checked: false,
        function: Function::Generic(Box::new(call)),
        name: mask.function.clone(),
        arguments,
    })
}

fn column_at(table: &TableSchema, position: usize) -> Option<&Column> {
    table.columns().get(position)
}

/// Returns whether the selection reads static columns and otherwise only the partition key.
fn reads_only_statics(table: &TableSchema, slots: &Slots) -> bool {
    let columns = || {
        slots
            .positions()
            .iter()
            .filter_map(|slot| column_at(table, *slot))
    };
    let of_partition =
        |column: &Column| column.is_static() || matches!(column.kind, ColumnKind::PartitionKey(_));
    columns().any(Column::is_static) && columns().all(of_partition)
}

fn filters_regulars(table: &TableSchema, clause: &Where) -> bool {
    let conditions = clause.conditions.iter().map(|filter| filter.column);
    clause
        .filters
        .iter()
        .map(|filter| filter.column)
        .chain(conditions)
        .filter_map(|column| column_at(table, column))
        .any(|column| column.kind == ColumnKind::Regular)
}

fn check_distinct(
    table: &TableSchema,
    select: &ast::Select,
    slots: &Slots,
    clause: &Where,
) -> Result<(), RequestError> {
    if select.per_partition_limit.is_some() {
        return Err(invalid(
            "PER PARTITION LIMIT is not allowed with SELECT DISTINCT queries",
        ));
    }
    if clause.restricts_clustering || filters_regulars(table, clause) {
        return Err(invalid(
            "SELECT DISTINCT with WHERE clause only supports restriction by partition key and/or static columns.",
        ));
    }
    let requested = slots.positions().iter();
    for column in requested.filter_map(|position| column_at(table, *position)) {
        if matches!(
            column.kind,
            ColumnKind::Clustering { .. } | ColumnKind::Regular
        ) {
            return Err(invalid(format!(
                "SELECT DISTINCT queries must only request partition key columns and/or static columns (not {})",
                column.name
            )));
        }
    }
    if !clause.partitions.is_scan() {
        return Ok(());
    }
    // The partition key's columns are the first of the table.
    let mut key = table.partition_key().iter().enumerate();
    match key.find(|(position, _)| !slots.contains(*position)) {
        None => Ok(()),
        Some((_, column)) => Err(invalid(format!(
            "SELECT DISTINCT queries must request all the partition key columns (missing {})",
            column.name
        ))),
    }
}

fn grouping(
    table: &TableSchema,
    select: &ast::Select,
    selected: &Selected,
    clause: &Where,
) -> Result<Grouping, RequestError> {
    if select.group_by.is_empty() {
        return Ok(if selected.aggregates.is_empty() {
            Grouping::None
        } else {
            Grouping::Everything
        });
    }
    let out_of_order = || {
        invalid(
            "Group by currently only support groups of columns following their declared order in the PRIMARY KEY",
        )
    };
    let key: Vec<&Column> = table
        .partition_key()
        .iter()
        .chain(table.clustering())
        .collect();
    let mut key = key.into_iter().peekable();
    let mut clustering = 0;
    let last = select.group_by.len() - 1;
    for (index, selector) in select.group_by.iter().enumerate() {
        let wanted = group_column(table, selector, index == last)?;
        loop {
            let column = key.next().ok_or_else(out_of_order)?;
            if matches!(column.kind, ColumnKind::Clustering { .. }) {
                clustering += 1;
            }
            if column.id == wanted.id {
                break;
            }
            if !is_eq(clause, column) {
                return Err(out_of_order());
            }
        }
    }
    if key
        .peek()
        .is_some_and(|next| matches!(next.kind, ColumnKind::PartitionKey(_)))
    {
        return Err(invalid(
            "Group by is not supported on only a part of the partition key",
        ));
    }
    if clustering > 0 && select.distinct {
        return Err(invalid(
            "Grouping on clustering columns is not allowed for SELECT DISTINCT queries",
        ));
    }
    // A function of the last column replaces that column in the group prefix.
    let whole = match select.group_by.last() {
        Some(Expression::Function { .. }) => clustering - 1,
        _ => clustering,
    };
    Ok(Grouping::ByPrefix(whole))
}

/// Compiles the function of the last clustering column in GROUP BY, if there is one.
fn group_function(
    names: &Names<'_>,
    table: &TableSchema,
    select: &ast::Select,
    selected: &mut Selected,
    markers: &mut Markers,
) -> Result<Option<Typed>, RequestError> {
    let Some(function @ Expression::Function { .. }) = select.group_by.last() else {
        return Ok(None);
    };
    let mut compiler = Compiler::for_selection(names, table, markers);
    let user_calls = selected.user_calls;
    std::mem::swap(compiler.selected(), selected);
    let typed = compiler
        .infer(function)
        .and_then(|node| compiler.typed(&node, None));
    std::mem::swap(compiler.selected(), selected);
    let typed = typed?;
    // UDFs are not known to be monotonic, and they would see unmasked values.
    if selected.user_calls > user_calls {
        return Err(invalid(
            "User functions are not supported in the GROUP BY clause",
        ));
    }
    let mut expr = &typed.expr;
    while let Expr::Call {
        function,
        name,
        arguments,
        ..
    } = expr
    {
        if !function.is_monotonic() {
            return Err(invalid(format!(
                "Only monotonic functions are supported in the GROUP BY clause. Got: system.{name} "
            )));
        }
        match arguments.first() {
            Some(argument) => expr = argument,
            None => break,
        }
    }
    Ok(Some(typed))
}

/// Collects the columns that a function call refers to.
fn columns_of<'e>(expression: &'e Expression, found: &mut Vec<&'e str>) {
    match expression {
        Expression::Column(name) => found.push(name),
        Expression::Function { arguments, .. } => {
            for argument in arguments {
                columns_of(argument, found);
            }
        }
        _ => {}
    }
}

/// Returns the column of a GROUP BY element. `group_function` checks functions further.
fn group_column<'t>(
    table: &'t TableSchema,
    selector: &Expression,
    is_last: bool,
) -> Result<&'t Column, RequestError> {
    let mut columns = Vec::new();
    match selector {
        Expression::Column(_) => {}
        Expression::Function { name, .. } if AggregateKind::from_name(&name.name).is_some() => {
            return Err(invalid(format!(
                "Aggregate functions are not supported within the GROUP BY clause, got: system.{}",
                name.name
            )));
        }
        Expression::Function { .. } if is_last => {}
        Expression::Function { .. } => {
            return Err(invalid(
                "Functions are only supported on the last element of the GROUP BY clause",
            ));
        }
        _ => {
            return Err(invalid(
                "Only column names and monotonic scalar functions are supported in the GROUP BY clause.",
            ));
        }
    }
    columns_of(selector, &mut columns);
    let name = match columns.as_slice() {
        [only] => *only,
        [] => {
            return Err(invalid(
                "GROUP BY functions must have one clustering column name as parameter",
            ));
        }
        several => {
            return Err(invalid(format!(
                "GROUP BY functions accept only one clustering column as parameter, got: {}",
                several.join(",")
            )));
        }
    };
    let column = table
        .column(name)
        .ok_or_else(|| undefined_column(name, table))?;
    let is_function = matches!(selector, Expression::Function { .. });
    if is_function && !matches!(column.kind, ColumnKind::Clustering { .. }) {
        return Err(invalid(format!(
            "Group by functions are only supported on clustering columns, got {name}"
        )));
    }
    if column.is_primary_key() {
        Ok(column)
    } else {
        Err(invalid(format!(
            "Group by is currently only supported on the columns of the PRIMARY KEY, got {name}"
        )))
    }
}

fn is_eq(clause: &Where, column: &Column) -> bool {
    match column.kind {
        ColumnKind::PartitionKey(index) => clause.is_partition_key_eq(index),
        ColumnKind::Clustering { index, .. } => clause.is_clustering_eq(index),
        ColumnKind::Static | ColumnKind::Regular => false,
    }
}

fn limit(
    compiler: &mut Compiler<'_>,
    term: Option<&Expression>,
    name: &str,
) -> Result<Option<Expr>, RequestError> {
    let receiver = Receiver {
        name,
        cql_type: &Scalar::Int.into(),
    };
    term.map(|term| compiler.term(term, receiver)).transpose()
}

fn max_staleness(
    compiler: &mut Compiler<'_>,
    term: Option<&Expression>,
) -> Result<Option<Expr>, RequestError> {
    let receiver = Receiver {
        name: "[max_staleness]",
        cql_type: &Scalar::Duration.into(),
    };
    term.map(|term| compiler.term(term, receiver)).transpose()
}
