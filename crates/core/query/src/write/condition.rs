//! Compiles and evaluates the IF clause of a lightweight transaction.
//!
//! Conditions are evaluated on the row as `SELECT *` returns it.

use super::assignment::{element_key, find, list_index};
use crate::budget::Budget;
use crate::error::{invalid, of_value};
use crate::expr::{Expr, Scope};
use crate::names::Names;
use crate::read::{SelectPlan, select};
use crate::sizes::ENTRY_BYTES;
use crate::term::Bound;
use crate::typing::{Compiler, Receiver};
use bytes::Bytes;
use quorate_cluster::{Column, TableSchema};
use quorate_cql::ast;
use quorate_cql::ast::{IfClause, InValues, Operator, Target};
use quorate_data::ColumnId;
use quorate_types::RequestError;
use quorate_value::{CqlType, Meter, Scalar, iter_parts, part_count, parts};
use std::cmp::Ordering;
use std::sync::Arc;

/// A compiled IF clause.
#[derive(Debug, Clone)]
pub(crate) struct If {
    pub(super) predicate: Predicate,
    /// A `SELECT *` plan. It builds the rows that conditions are evaluated on and that are returned if they
    /// fail.
    pub(super) all_columns: SelectPlan,
}

#[derive(Debug, Clone)]
pub(super) enum Predicate {
    /// IF NOT EXISTS.
    Absence,
    /// IF EXISTS.
    Existence,
    /// Column conditions, all of which must hold.
    Conditions(Vec<Condition>),
}

#[derive(Debug, Clone)]
pub(super) struct Condition {
    /// The column's position in the result of `SELECT *`.
    pub(super) column: usize,
    pub(super) id: ColumnId,
    pub(super) is_static: bool,
    column_type: CqlType,
    part: Part,
    /// The type of the compared part.
    cql_type: CqlType,
    test: Test,
}

/// The part of a column that a condition compares.
#[derive(Debug, Clone)]
enum Part {
    Whole,
    /// The value of a map key.
    OfKey(CqlType, Expr),
    /// The list element at an index.
    At(Expr),
    /// The UDT field with this index.
    Field(usize),
}

#[derive(Debug, Clone)]
enum Test {
    Compare(Operator, Expr),
    In(Vec<Expr>),
}

/// Returns whether an IF clause has a condition on a non-static column.
pub(super) fn tests_regulars(table: &TableSchema, condition: Option<&IfClause>) -> bool {
    let Some(IfClause::Conditions(conditions)) = condition else {
        return false;
    };
    let mut names = conditions.iter().map(|condition| condition.target.column());
    names.any(|name| table.column(name).is_some_and(|column| !column.is_static()))
}

impl If {
    pub(super) fn not_exists(
        names: &Names<'_>,
        table: &Arc<TableSchema>,
    ) -> Result<Arc<Self>, RequestError> {
        Self::new(names, table, Predicate::Absence)
    }

    pub(super) fn compile(
        names: &Names<'_>,
        table: &Arc<TableSchema>,
        compiler: &mut Compiler<'_>,
        clause: Option<&IfClause>,
    ) -> Result<Option<Arc<Self>>, RequestError> {
        let predicate = match clause {
            None => return Ok(None),
            Some(IfClause::Exists) => Predicate::Existence,
            Some(IfClause::Conditions(conditions)) => {
                let conditions = conditions
                    .iter()
                    .map(|condition| Condition::compile(table, compiler, condition));
                Predicate::Conditions(conditions.collect::<Result<_, _>>()?)
            }
        };
        Self::new(names, table, predicate).map(Some)
    }

    fn new(
        names: &Names<'_>,
        table: &Arc<TableSchema>,
        predicate: Predicate,
    ) -> Result<Arc<Self>, RequestError> {
        if table.is_counter() {
            return Err(invalid(
                "Conditional updates are not supported on counter tables",
            ));
        }
        // Each statement of a batch gets its own selection of all columns.
        let column_bytes = |column: &Column| 4 * ENTRY_BYTES + table.name.len() + column.name.len();
        names
            .budget
            .charge(table.columns().iter().map(column_bytes).sum())?;
        let everything = ast::Select {
            json: false,
            distinct: false,
            selection: ast::Selection::All,
            table: ast::QualifiedName {
                keyspace: Some(table.keyspace.clone()),
                name: table.name.clone(),
            },
            where_clause: Vec::new(),
            group_by: Vec::new(),
            order_by: Vec::new(),
            per_partition_limit: None,
            limit: None,
            allow_filtering: false,
            max_staleness: None,
            timeout: None,
        };
        let all_columns = select(names, table, &everything)?;
        let position_of = |column: &Column| {
            let mut shown = all_columns.result_columns().iter();
            shown.position(|shown| shown.name == column.name)
        };
        let predicate = match predicate {
            Predicate::Conditions(mut conditions) => {
                for condition in &mut conditions {
                    let column = table.columns().get(condition.column);
                    condition.column = column.and_then(position_of).unwrap_or_default();
                }
                Predicate::Conditions(conditions)
            }
            other => other,
        };
        Ok(Arc::new(Self {
            predicate,
            all_columns,
        }))
    }
}

impl Condition {
    /// Compiles a condition. Its `column` is the table position until [`If::new`] converts it.
    fn compile(
        table: &TableSchema,
        compiler: &mut Compiler<'_>,
        condition: &ast::Condition,
    ) -> Result<Self, RequestError> {
        let column = find(table, condition.target.column())?;
        let name = &column.name;
        if column.is_primary_key() {
            return Err(invalid(format!(
                "PRIMARY KEY column '{name}' cannot have IF conditions"
            )));
        }
        if column.cql_type == Scalar::Counter {
            return Err(invalid("Conditions on counters are not supported"));
        }
        let whole = &column.cql_type;
        let (part, cql_type, receiver) = match &condition.target {
            Target::Column(_) => (Part::Whole, whole.clone(), name.clone()),
            Target::Element { key, .. } => match whole.unfrozen() {
                CqlType::Map(key_type, value_type) => {
                    let key = element_key(compiler, column, key_type, key)?;
                    let part = Part::OfKey(CqlType::clone(key_type), key);
                    (part, CqlType::clone(value_type), format!("value({name})"))
                }
                CqlType::List(element) => {
                    let part = Part::At(list_index(compiler, column, key)?);
                    (part, CqlType::clone(element), format!("value({name})"))
                }
                CqlType::Set(_) => {
                    return Err(invalid(format!(
                        "Invalid element access syntax for set column {name}"
                    )));
                }
                _ => {
                    return Err(invalid(format!(
                        "Invalid element access syntax for non-collection column {name}"
                    )));
                }
            },
            Target::Field { field, .. } => {
                let CqlType::UserType(user_type) = whole.unfrozen() else {
                    return Err(invalid(format!(
                        "Invalid field access syntax for non-UDT column {name}"
                    )));
                };
                let found = user_type.field(field);
                let (index, field_type) = found
                    .ok_or_else(|| invalid(format!("Unknown field {field} for column {name}")))?;
                (
                    Part::Field(index),
                    field_type.clone(),
                    format!("{name}.{field}"),
                )
            }
        };
        let test = Test::compile(compiler, condition, &cql_type, &receiver)?;
        let position = table.position(name).unwrap_or_default();
        Ok(Self {
            column: position,
            id: column.id,
            is_static: column.is_static(),
            column_type: whole.clone(),
            part,
            cql_type,
            test,
        })
    }

    /// Evaluates the condition on a row of `SELECT *`. `row` is `None` if there is no row.
    fn holds(
        &self,
        row: Option<&[Option<Bytes>]>,
        scope: &mut Scope<'_>,
    ) -> Result<bool, RequestError> {
        let column = row.and_then(|row| row.get(self.column)?.as_ref());
        if let Some(column) = column {
            scope.budget.work(column.len())?;
            if !matches!(self.part, Part::Whole) {
                scope.budget.charge_each(
                    part_count(&self.column_type, column),
                    size_of::<quorate_value::Part<'_>>(),
                )?;
            }
        }
        let value = self.part_of(column, scope)?;
        let value = value.as_ref();
        match &self.test {
            Test::Compare(operator, wanted) => match operator {
                Operator::Contains | Operator::ContainsKey => {
                    let wanted = given(wanted.term(scope)?)?;
                    let wanted = wanted.ok_or_else(|| {
                        invalid(format!(
                            "Invalid comparison with null for operator \"{}\"",
                            operator.as_str()
                        ))
                    })?;
                    let is_key = *operator == Operator::ContainsKey;
                    value.map_or(Ok(false), |value| {
                        self.contains(value, &wanted, is_key, scope.budget)
                    })
                }
                _ => {
                    let wanted = given(wanted.term(scope)?)?;
                    self.compares(*operator, value, wanted.as_ref())
                }
            },
            Test::In(wanted) => {
                let wanted = listed(wanted, scope)?;
                let mut wanted = wanted.into_iter();
                wanted.try_fold(false, |fits, wanted| {
                    scope.budget.work(
                        value.map_or(0, Bytes::len) + wanted.as_ref().map_or(0, Bytes::len),
                    )?;
                    Ok(fits || self.compares(Operator::Equal, value, wanted.as_ref())?)
                })
            }
        }
    }

    fn compares(
        &self,
        operator: Operator,
        value: Option<&Bytes>,
        wanted: Option<&Bytes>,
    ) -> Result<bool, RequestError> {
        // A non-frozen collection without elements is null.
        let is_empty = |wanted: &&Bytes| {
            self.non_frozen_collection().is_some() && wanted.iter().all(|byte| *byte == 0)
        };
        let Some(wanted) = wanted.filter(|wanted| !is_empty(wanted)) else {
            let operand = match wanted.and(self.non_frozen_collection()) {
                Some(kind) => format!("an empty {kind}"),
                None => "null".to_owned(),
            };
            return match operator {
                Operator::Equal => Ok(value.is_none()),
                Operator::NotEqual => Ok(value.is_some()),
                _ => Err(invalid(format!(
                    "Invalid comparison with {operand} for operator \"{}\"",
                    operator.as_str()
                ))),
            };
        };
        let Some(value) = value else {
            return Ok(operator == Operator::NotEqual);
        };
        Ok(operator.holds_for(self.cql_type.compare(value, wanted)))
    }

    /// Returns the kind of collection, if the condition compares a whole non-frozen one.
    const fn non_frozen_collection(&self) -> Option<&'static str> {
        match (&self.part, &self.cql_type) {
            (Part::Whole, CqlType::List(_)) => Some("list"),
            (Part::Whole, CqlType::Set(_)) => Some("set"),
            (Part::Whole, CqlType::Map(..)) => Some("map"),
            _ => None,
        }
    }

    fn contains(
        &self,
        value: &Bytes,
        wanted: &Bytes,
        is_key: bool,
        budget: &Budget<'_>,
    ) -> Result<bool, RequestError> {
        let parts = iter_parts(&self.cql_type, value).map_err(of_value)?;
        let is_map = matches!(self.cql_type.unfrozen(), CqlType::Map(..));
        let width = if is_map { 2 } else { 1 };
        let position = usize::from(is_map && !is_key);
        for (part_type, part) in parts.skip(position).step_by(width) {
            budget.work(wanted.len() + part.map_or(0, <[u8]>::len))?;
            if part.is_some_and(|part| part_type.compare(part, wanted).is_eq()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the compared part of the column's value.
    fn part_of(
        &self,
        column: Option<&Bytes>,
        scope: &mut Scope<'_>,
    ) -> Result<Option<Bytes>, RequestError> {
        let found = |index: usize, whole: &Bytes| {
            let parts = parts(&self.column_type, whole).map_err(of_value)?;
            let part = parts.get(index).and_then(|(_, part)| *part);
            Ok(part.map(|part| whole.slice_ref(part)))
        };
        match &self.part {
            Part::Whole => Ok(column.cloned()),
            Part::Field(index) => column.map_or(Ok(None), |whole| found(*index, whole)),
            Part::At(index) => {
                let index = given(index.term(scope)?)?;
                let index = index.as_deref().and_then(|index| index.try_into().ok());
                let index = index.map(i32::from_be_bytes);
                let index = index.ok_or_else(|| {
                    invalid("Invalid null value for list element access".to_owned())
                })?;
                let position = usize::try_from(index)
                    .map_err(|_| invalid(format!("Invalid negative list index {index}")))?;
                column.map_or(Ok(None), |whole| found(position, whole))
            }
            Part::OfKey(key_type, key) => {
                let key = given(key.term(scope)?)?;
                let key =
                    key.ok_or_else(|| invalid("Invalid null value for map element access"))?;
                let Some(whole) = column else {
                    return Ok(None);
                };
                let parts = parts(&self.column_type, whole).map_err(of_value)?;
                for entry in parts.as_chunks::<2>().0 {
                    if let [(_, Some(other)), (_, Some(value))] = entry {
                        scope.budget.work(key.len() + other.len())?;
                        if key_type.compare(other, &key) == Ordering::Equal {
                            return Ok(Some(whole.slice_ref(value)));
                        }
                    }
                }
                Ok(None)
            }
        }
    }
}

/// Evaluates the values of an IN, which may be one list marker. Unset values are skipped.
fn listed(wanted: &[Expr], scope: &mut Scope<'_>) -> Result<Vec<Option<Bytes>>, RequestError> {
    let [marker @ Expr::Elements(_, list)] = wanted else {
        let mut values = Vec::with_capacity(wanted.len());
        for each in wanted {
            match each.term(scope)? {
                Bound::Unset => {}
                value => values.push(given(value)?),
            }
        }
        return Ok(values);
    };
    let Some(bytes) = given(marker.term(scope)?)? else {
        return Err(invalid("Invalid null list in IN condition"));
    };
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let elements = parts(list, &bytes).map_err(of_value)?;
    let elements = elements.into_iter();
    Ok(elements
        .map(|(_, element)| element.map(|element| bytes.slice_ref(element)))
        .collect())
}

fn given(value: Bound) -> Result<Option<Bytes>, RequestError> {
    match value {
        Bound::Value(value) => Ok(Some(value)),
        Bound::Null => Ok(None),
        Bound::Unset => Err(invalid("Invalid 'unset' value in condition")),
    }
}

impl Test {
    fn compile(
        compiler: &mut Compiler<'_>,
        condition: &ast::Condition,
        cql_type: &CqlType,
        name: &str,
    ) -> Result<Self, RequestError> {
        let receiver = Receiver { name, cql_type };
        match &condition.test {
            ast::ConditionTest::In(InValues::List(values)) => {
                let values = values.iter().map(|value| compiler.term(value, receiver));
                Ok(Self::In(values.collect::<Result<_, _>>()?))
            }
            ast::ConditionTest::In(InValues::Marker(marker)) => {
                let list = CqlType::list(cql_type.clone()).frozen();
                Ok(Self::In(vec![compiler.list_marker(marker, name, list)]))
            }
            ast::ConditionTest::Compare { operator, value } => {
                if operator.is_slice() && cql_type.contains(Scalar::Duration) {
                    return Err(invalid(match cql_type.unfrozen() {
                        CqlType::Scalar(_) => format!(
                            "Slice conditions ( {} ) are not supported on durations",
                            operator.as_str()
                        ),
                        CqlType::Tuple(_) => {
                            "Slice conditions are not supported on tuples containing durations"
                                .to_owned()
                        }
                        CqlType::UserType(_) => {
                            "Slice conditions are not supported on UDTs containing durations"
                                .to_owned()
                        }
                        _ => {
                            "Slice conditions are not supported on collections containing durations"
                                .to_owned()
                        }
                    }));
                }
                let part = match (operator, cql_type.unfrozen()) {
                    (Operator::ContainsKey, CqlType::Map(key, _)) => Some(("key", key)),
                    (
                        Operator::Contains,
                        CqlType::List(of) | CqlType::Set(of) | CqlType::Map(_, of),
                    ) => Some(("value", of)),
                    (Operator::Contains | Operator::ContainsKey, _) => {
                        let kind = if *operator == Operator::Contains {
                            "non-collection"
                        } else {
                            "non-map"
                        };
                        return Err(invalid(format!(
                            "Cannot use {} on {kind} column {name}",
                            operator.as_str()
                        )));
                    }
                    _ => None,
                };
                let value = match part {
                    Some((what, of)) => {
                        let name = &format!("{what}({name})");
                        compiler.term(value, Receiver { name, cql_type: of })?
                    }
                    None => compiler.term(value, receiver)?,
                };
                Ok(Self::Compare(*operator, value))
            }
        }
    }
}

impl Predicate {
    /// Returns the conditions on columns.
    pub(super) fn conditions(&self) -> &[Condition] {
        match self {
            Self::Absence | Self::Existence => &[],
            Self::Conditions(conditions) => conditions,
        }
    }

    /// Evaluates the predicate on a row of `SELECT *`. `exists` is passed separately, because `SELECT *` also
    /// returns a row for a partition with only static values.
    pub(super) fn holds(
        &self,
        row: Option<&[Option<Bytes>]>,
        exists: bool,
        scope: &mut Scope<'_>,
    ) -> Result<bool, RequestError> {
        match self {
            Self::Absence => Ok(!exists),
            Self::Existence => Ok(exists),
            Self::Conditions(conditions) => {
                // Do not short-circuit: an invalid condition is an error even if an earlier one is false.
                conditions.iter().try_fold(true, |holds, condition| {
                    let mark = scope.budget.used();
                    let is_true = condition.holds(row, scope)?;
                    scope.budget.free_to(mark);
                    Ok(is_true && holds)
                })
            }
        }
    }
}
