//! Compiles `BEGIN TRANSACTION … COMMIT TRANSACTION`.

use super::condition::Condition;
use crate::error::{invalid, refused};
use crate::expr::{Expr, Typed};
use crate::names::{Names, Referenced, check_name};
use crate::read::SelectPlan;
use crate::spec::{ColumnSpec, Markers};
use crate::typing::Compiler;
use crate::write::batch::{compile_one, own_timestamp};
use crate::write::change::Change;
use crate::write::conditional::applied;
use crate::write::{ModifyPlan, PartialPlan};
use quorate_cluster::{Column, Level, TableSchema};
use quorate_cql::ast;
use quorate_cql::ast::{Expression, Modification, Selection};
use quorate_types::RequestError;
use quorate_value::text::Hex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum number of LET statements. Each may need a read of its own.
const LETS_MAX: usize = 1_000;

/// A planned transaction.
#[derive(Debug, Clone)]
pub struct TransactionPlan {
    pub(crate) markers: Arc<[ColumnSpec]>,
    pub(super) lets: Vec<Let>,
    pub(super) returning: Option<Returning>,
    /// The columns of the result, if the first is `[applied]`.
    pub(super) columns_with_applied: Option<Arc<[ColumnSpec]>>,
    pub(super) conditions: Vec<Condition>,
    pub(super) statements: Vec<ModifyPlan>,
    /// The values of [`Expr::Reference`], by slot.
    pub(super) references: Vec<Referenced>,
    /// The number of leading references that the conditions and the writes use.
    computed_references: usize,
    tables: Vec<Arc<TableSchema>>,
}

/// A row with a name.
#[derive(Debug, Clone)]
pub(super) struct Let {
    pub(super) name: String,
    pub(super) select: SelectPlan,
}

/// The source of the result.
#[derive(Debug, Clone)]
pub(super) enum Returning {
    Rows(SelectPlan),
    References(Vec<Expr>, Arc<[ColumnSpec]>),
}

impl TransactionPlan {
    pub(crate) fn new(written: &ast::Transaction, names: &Names<'_>) -> Result<Self, RequestError> {
        check_shape(written)?;
        names.in_transaction.set(true);
        let mut markers = Markers::default();
        let lets = written.lets.iter();
        let lets = lets.map(|named| Let::new(named, names, &mut markers));
        let lets = lets.collect::<Result<Vec<_>, _>>()?;
        let conditions = written.conditions.iter();
        let conditions = conditions.map(|one| Condition::new(one, names, &mut markers));
        let conditions = conditions.collect::<Result<_, _>>()?;
        let statements = written.statements.iter();
        let statements = statements.map(|one| modification(one, names, &mut markers));
        let statements = statements.collect::<Result<Vec<_>, _>>()?;
        let computed_references = names.references.borrow().used().len();
        let returning = match &written.returning {
            Some(returning) => Some(Returning::new(returning, names, &mut markers)?),
            None => None,
        };
        let markers = markers.finish();
        let statements = statements.into_iter();
        let statements = statements.map(|plan| plan.with_markers(Arc::clone(&markers)));
        let mut plan = Self {
            statements: statements.collect(),
            markers,
            lets,
            returning,
            columns_with_applied: None,
            conditions,
            references: names.references.borrow().used(),
            computed_references,
            tables: Vec::new(),
        };
        let tables = plan.selects().map(SelectPlan::table);
        let tables = tables.chain(plan.written_tables());
        let tables: BTreeMap<_, _> = tables.map(|table| (table.id, Arc::clone(table))).collect();
        plan.tables = tables.into_values().collect();
        if written.returns_applied {
            names
                .metadata
                .level
                .require_level(Level::KEPT_RESULTS, "RETURNING APPLIED")
                .map_err(refused)?;
            let table = plan.written_tables().next().ok_or_else(|| {
                invalid("RETURNING APPLIED needs at least one INSERT, UPDATE or DELETE")
            })?;
            let selected = plan.result_columns();
            let columns = std::iter::once(applied(table)).chain(selected.iter().cloned());
            plan.columns_with_applied = Some(columns.collect());
        }
        Ok(plan)
    }

    /// Returns the tables that are read or written, each once.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<TableSchema>> {
        self.tables.iter()
    }

    /// Returns whether the transaction has an INSERT, UPDATE or DELETE.
    pub fn writes(&self) -> bool {
        !self.statements.is_empty()
    }

    /// Returns whether the transaction has IF.
    pub fn has_conditions(&self) -> bool {
        !self.conditions.is_empty()
    }

    /// Returns whether the transaction has a SELECT, apart from those of LET.
    pub fn returns_rows(&self) -> bool {
        self.returning.is_some()
    }

    /// Returns the table of each write.
    pub fn written_tables(&self) -> impl Iterator<Item = &Arc<TableSchema>> {
        self.statements.iter().map(ModifyPlan::table)
    }

    /// Returns the queries: those of LET in order, and then the one that produces the result.
    pub(crate) fn selects(&self) -> impl Iterator<Item = &SelectPlan> {
        let returning = match &self.returning {
            Some(Returning::Rows(select)) => Some(select),
            _ => None,
        };
        self.lets.iter().map(|named| &named.select).chain(returning)
    }

    /// Returns the stored columns that the conditions and the writes use, including by `+=` and `-=`.
    pub(crate) fn computed_from(&self) -> impl Iterator<Item = (&Arc<TableSchema>, &Column)> {
        let references = self.references.iter().take(self.computed_references);
        let referenced = references.filter_map(|referenced| {
            let select = &self.lets.get(referenced.row)?.select;
            let name = &select.result_columns().get(referenced.column?)?.name;
            Some((select.table(), select.table().column(name)?))
        });
        let adjusted = self.statements.iter().flat_map(|plan| {
            let assigned = plan.statics.iter().chain(&plan.regulars);
            assigned
                .filter(|assigned| matches!(assigned.change, Change::Adjusted { .. }))
                .filter_map(|one| Some((&plan.table, plan.table.column_by_id(one.column)?)))
        });
        referenced.chain(adjusted)
    }

    pub(crate) fn result_columns(&self) -> Arc<[ColumnSpec]> {
        if let Some(columns) = &self.columns_with_applied {
            return Arc::clone(columns);
        }
        match &self.returning {
            None => Arc::default(),
            Some(Returning::Rows(select)) => Arc::clone(select.result_columns()),
            Some(Returning::References(_, columns)) => Arc::clone(columns),
        }
    }

    /// Returns the markers by which drivers route the transaction: those of the first write, or else of a read.
    pub(crate) fn partition_key_markers(&self) -> Option<Vec<usize>> {
        match self.statements.first() {
            Some(first) => first.partition_key_markers(),
            None => self.selects().next()?.partition_key_markers(),
        }
    }
}

fn check_shape(written: &ast::Transaction) -> Result<(), RequestError> {
    if written.statements.is_empty() && written.returning.is_none() {
        return Err(invalid("Transaction contains no reads or writes"));
    }
    if written.statements.is_empty() && !written.conditions.is_empty() {
        return Err(invalid(
            "The IF of a transaction must contain at least one INSERT, UPDATE or DELETE",
        ));
    }
    if written.lets.len() > LETS_MAX {
        return Err(invalid(format!(
            "A transaction may have at most {LETS_MAX} LET statements"
        )));
    }
    Ok(())
}

/// Checks that a statement of this kind may use `table` in a transaction.
fn check_mode(table: &TableSchema, kind: &str, names: &Names<'_>) -> Result<(), RequestError> {
    if names.metadata.transactions.pending_mode(table.id).is_some() {
        if !names.metadata.topology().has_policy_movement(table.id) {
            return Err(invalid(table.aborted_mode_message()));
        }
        return Err(invalid(format!(
            "The transactional_mode of table {} is still being enabled, and transactions are refused until then. `quorate admin movement` shows the progress.",
            table.full_name()
        )));
    }
    if !table.is_transactional() || table.view.is_some() {
        let advice = match table.view {
            Some(_) => "Use the view's base table",
            None if quorate_cluster::is_system_keyspace(&table.keyspace) => {
                "System tables cannot be transactional"
            }
            None => "To enable them, alter the table WITH transactional_mode = 'full'",
        };
        return Err(invalid(format!(
            "Transactions are disabled on table {} (See transactional_mode in table options); {kind} statement. {advice}",
            table.full_name()
        )));
    }
    Ok(())
}

fn query(
    select: &ast::Select,
    names: &Names<'_>,
    markers: &mut Markers,
) -> Result<SelectPlan, RequestError> {
    let table = names.readable(&select.table)?;
    check_mode(&table, "SELECT", names)?;
    SelectPlan::in_transaction(names, &table, select, markers)
}

fn modification(
    statement: &Modification,
    names: &Names<'_>,
    markers: &mut Markers,
) -> Result<PartialPlan, RequestError> {
    let (kind, is_conditional) = match statement {
        Modification::Insert(insert) => ("INSERT", insert.if_not_exists),
        Modification::Update(update) => ("UPDATE", update.condition.is_some()),
        Modification::Delete(delete) => ("DELETE", delete.condition.is_some()),
    };
    let table = names.table(statement.table())?;
    check_mode(&table, kind, names)?;
    let refused = if is_conditional {
        "their own conditions"
    } else if own_timestamp(statement) {
        "custom timestamps"
    } else {
        return compile_one(names, statement, &table, markers);
    };
    Err(invalid(format!(
        "Updates within transactions may not specify {refused}; {kind} statement"
    )))
}

impl Let {
    fn new(
        written: &ast::Let,
        names: &Names<'_>,
        markers: &mut Markers,
    ) -> Result<Self, RequestError> {
        let name = &written.name;
        check_name("LET", name)?;
        let select = query(&written.select, names, markers)?;
        if let Selection::Items(items) = &written.select.selection
            && let Some(item) = items.iter().find(|item| {
                item.alias.is_some() || !matches!(item.expression, Expression::Column(_))
            })
        {
            return Err(invalid(format!(
                "A LET may select only columns, not {item}; LET assignment {name}"
            )));
        }
        let (table, columns) = (select.table(), select.result_columns());
        names.references.borrow_mut().define(name, table, columns)?;
        let named = Self {
            name: name.clone(),
            select,
        };
        // A marker is checked when it is bound.
        let may_be_one = match &written.select.limit {
            Some(Expression::Literal(limit)) => limit.text.parse() == Ok(1),
            other => other.is_some(),
        };
        named.check_one_row(may_be_one)?;
        Ok(named)
    }

    /// Checks that the query selects a row by its primary key, or the first row of a partition.
    pub(super) fn check_one_row(&self, has_limit_of_one: bool) -> Result<(), RequestError> {
        if self.select.names_rows() || self.select.names_partitions() && has_limit_of_one {
            return Ok(());
        }
        Err(invalid(format!(
            "SELECT must specify either all primary key elements or all partition key elements and LIMIT 1. In both cases partition key elements must be always specified with equality operators; LET assignment {}",
            self.name
        )))
    }
}

impl Returning {
    fn new(
        written: &ast::Returning,
        names: &Names<'_>,
        markers: &mut Markers,
    ) -> Result<Self, RequestError> {
        let references = match written {
            ast::Returning::References(references) => references,
            ast::Returning::Rows(select) => {
                let select = query(select, names, markers)?;
                if !select.names_partitions() {
                    return Err(invalid(
                        "SELECT must specify all partition key elements. Partition key elements must be always specified with equality operators; returning select",
                    ));
                }
                return Ok(Self::Rows(select));
            }
        };
        let (mut values, mut columns) = (Vec::new(), Vec::new());
        for reference in references {
            let row = reference.referenced_row().unwrap_or_default();
            let table = names.references.borrow().table(row)?;
            if matches!(reference, Expression::Reference { column: None, .. }) {
                return Err(invalid("SELECT references must specify a column."));
            }
            names
                .budget
                .charge(table.keyspace.len() + table.name.len())?;
            let mut compiler = Compiler::for_terms(names, &table, markers);
            let node = compiler.infer(reference)?;
            let Typed { expr, cql_type } = compiler.typed(&node, None)?;
            let title = title(reference, &expr);
            check_name("Result column", &title)?;
            columns.push(ColumnSpec::new(&table, title, cql_type));
            values.push(expr);
        }
        Ok(Self::References(values, columns.into()))
    }
}

/// Returns the name of a result column. As in Cassandra, keys and fields appear as the bytes of their cell paths.
fn title(written: &Expression, compiled: &Expr) -> String {
    match (written, compiled) {
        (Expression::Reference { row, column }, _) => {
            format!("{row}.{}", column.as_deref().unwrap_or_default())
        }
        (Expression::Field { of, .. }, Expr::Component(whole, index)) => {
            format!("{}.0x{index:04x}", title(of, &whole.expr))
        }
        (Expression::Element { of, .. }, Expr::Element(whole, key) | Expr::At(whole, key)) => {
            let column = title(of, &whole.expr);
            match key.as_ref() {
                Expr::Constant(Some(key)) if key.len() <= 1 << 10 => {
                    format!("{column}[0x{}]", Hex(key))
                }
                _ => format!("{column}[?]"),
            }
        }
        _ => written.to_string(),
    }
}
