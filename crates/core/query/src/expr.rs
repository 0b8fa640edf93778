//! Typed expressions and their evaluation.
//!
//! The `typing` module compiles syntax trees into `Expr` values, with all names and types resolved. This
//! module evaluates them against a `Scope` (bound values and time) and a row. A term is an expression that
//! reads no column.

mod overflow;
mod slots;
mod times;

pub(crate) use overflow::{can_overflow, check_overflow};
pub(crate) use slots::Slots;
pub(crate) use times::{CellTimes, TimeKind, TimePart, Times, TimesOf};

use crate::budget::Budget;
use crate::error::{invalid, of_value};
use crate::function::{
    Accumulator, AggregateKind, Function, Runner, UserAccumulator, UserAggregate, is_valueless,
};
use crate::sizes::{ENTRY_BYTES, VALUE_BYTES};
use crate::term::{Bound, IdSource};
use bytes::Bytes;
use quorate_types::RequestError;
use quorate_value::{
    ArithmeticError, ArithmeticOp, CqlType, Scalar, arithmetic, assemble, cast, encode_parts,
    iter_parts, negate, part_count,
};
use std::sync::Arc;

/// An expression and the type of its values.
#[derive(Debug, Clone)]
pub(crate) struct Typed {
    pub(crate) expr: Expr,
    pub(crate) cql_type: CqlType,
}

impl Typed {
    /// Evaluates the operand of a cast or an arithmetic operator. An empty number counts as null.
    fn operand(
        &self,
        scope: &mut Scope<'_>,
        row: &RowValues,
        aggregates: &[Option<Bytes>],
    ) -> Result<Option<Bytes>, RequestError> {
        let value = self.expr.value(scope, row, aggregates)?;
        Ok(value.filter(|wire| !is_valueless(&self.cql_type, wire)))
    }

    /// Returns the scalar type of an operand. Planning accepts only scalar operands.
    fn scalar(&self) -> Result<Scalar, RequestError> {
        let scalar = self.cql_type.scalar();
        scalar.ok_or_else(|| {
            invalid(format!(
                "Values of type {} cannot be used in arithmetic",
                self.cql_type
            ))
        })
    }
}

/// A compiled expression. Columns are identified by their slot in a [`RowValues`].
#[derive(Debug, Clone)]
pub(crate) enum Expr {
    Constant(Option<Bytes>),
    Marker(usize),
    /// The value that INSERT JSON gives for the column at this position.
    Json(usize),
    /// The value with this slot among those that a transaction reads with LET. They follow the markers of the
    /// [`Scope`], in reverse order, because the number of markers is not known while terms are compiled.
    Reference(usize),
    /// A collection, tuple, vector or user-defined type (UDT) value built from its parts.
    Composite {
        cql_type: CqlType,
        parts: Vec<Self>,
        /// Whether the value is part of a selection, where list elements and map values can be null.
        is_selected: bool,
    },
    /// The tuple component or UDT field with this index.
    Component(Box<Typed>, usize),
    /// The value of a map key, or a set element if it is present.
    Element(Box<Typed>, Box<Self>),
    /// The list element at an index, if it is present.
    At(Box<Typed>, Box<Self>),
    /// The elements of a set or map from the first bound to the last, both included.
    Slice {
        of: Box<Typed>,
        bounds: Box<(Option<Self>, Option<Self>)>,
    },
    /// The list bound to the single marker of `IN ?`.
    Elements(usize, CqlType),
    Column(usize),
    Times(Box<TimesOf>),
    Call {
        function: Function,
        name: String,
        arguments: Vec<Self>,
        /// Whether a result that does not fit its type is an error.
        is_checked: bool,
    },
    Cast {
        of: Box<Typed>,
        target: Scalar,
        /// Whether a number that does not fit an integer type is an error.
        is_checked: bool,
    },
    Negate(Box<Typed>),
    Binary {
        op: ArithmeticOp,
        left: Box<Typed>,
        right: Box<Typed>,
        /// Whether an integer overflow is an error. Otherwise the result wraps around.
        is_checked: bool,
    },
    /// The result of the aggregate with this index.
    Aggregate(usize),
}

/// A native or user-defined aggregate function.
#[derive(Debug, Clone)]
pub(crate) enum AggregateFunction {
    Native(AggregateKind),
    User(Arc<UserAggregate>),
}

/// One aggregate of a selection.
#[derive(Debug, Clone)]
pub(crate) struct AggregateSpec {
    pub(crate) kind: AggregateFunction,
    /// The aggregated expression; `None` for `count(*)`.
    pub(crate) argument: Option<Typed>,
}

impl AggregateSpec {
    /// Returns the aggregated expression, or `None` for `count(*)`.
    pub(crate) fn argument(&self) -> Option<&Expr> {
        self.argument.as_ref().map(|typed| &typed.expr)
    }

    /// Returns whether the size of the aggregate's state depends on the values.
    pub(crate) fn has_growing_state(&self) -> bool {
        let is_count = matches!(self.kind, AggregateFunction::Native(AggregateKind::Count));
        !is_count
            && self.argument.as_ref().is_some_and(|argument| {
                matches!(
                    argument.cql_type.scalar(),
                    None | Some(
                        Scalar::Ascii
                            | Scalar::Text
                            | Scalar::Blob
                            | Scalar::Varint
                            | Scalar::Decimal
                    )
                )
            })
    }

    /// Returns an empty accumulator for this aggregate.
    pub(crate) fn start(&self) -> Result<Accumulator, RequestError> {
        let argument = self.argument.as_ref();
        match &self.kind {
            AggregateFunction::Native(kind) => kind.start(argument.map(|typed| &typed.cql_type)),
            AggregateFunction::User(aggregate) => {
                Ok(Accumulator::User(UserAccumulator::new(aggregate)))
            }
        }
    }
}

/// The evaluation context of an expression: all inputs other than the row.
pub(crate) struct Scope<'a> {
    pub(crate) markers: &'a [Bound],
    /// The columns of an INSERT JSON, by position.
    pub(crate) json: &'a [Bound],
    pub(crate) now_millis: i64,
    pub(crate) budget: &'a Budget<'a>,
    pub(crate) ids: &'a mut dyn IdSource,
    /// The UDF runner; `None` on request threads, which call no UDF.
    pub(crate) runner: Option<&'a mut Runner>,
}

/// The values of one row that the expressions of a statement need, by slot.
#[derive(Debug, Clone, Default)]
pub(crate) struct RowValues {
    pub(crate) cells: Vec<SlotValue>,
}

/// The value and the cell times of one column of a row.
#[derive(Debug, Clone, Default)]
pub(crate) struct SlotValue {
    pub(crate) value: Option<Bytes>,
    pub(crate) times: Times,
}

impl RowValues {
    pub(crate) fn value(&self, slot: usize) -> Option<&Bytes> {
        self.cells.get(slot)?.value.as_ref()
    }
}

impl Expr {
    /// Evaluates the expression. Columns are read from `row`, and aggregate results from `aggregates`.
    ///
    /// A value that it builds stays charged to the scope's budget; the operands of that value are released.
    pub(crate) fn evaluate(
        &self,
        scope: &mut Scope<'_>,
        row: &RowValues,
        aggregates: &[Option<Bytes>],
    ) -> Result<Bound, RequestError> {
        let budget = scope.budget;
        let mark = budget.used();
        let value = match self {
            Self::Constant(value) => return Ok(value.clone().into()),
            Self::Elements(index, list) => {
                let value = scope.markers.get(*index).cloned().unwrap_or(Bound::Null);
                if let Bound::Value(wire) = &value {
                    // Every caller splits the list.
                    budget.charge_each(part_count(list, wire), ENTRY_BYTES)?;
                }
                return Ok(value);
            }
            Self::Marker(index) => {
                return Ok(scope.markers.get(*index).cloned().unwrap_or(Bound::Null));
            }
            Self::Json(column) => {
                return Ok(scope.json.get(*column).cloned().unwrap_or(Bound::Null));
            }
            Self::Reference(slot) => {
                let value = scope.markers.iter().nth_back(*slot);
                return Ok(value.cloned().unwrap_or(Bound::Null));
            }
            Self::Column(slot) => return Ok(row.value(*slot).cloned().into()),
            Self::Times(times) => times.evaluate(scope, row)?,
            Self::Call {
                function,
                name,
                arguments,
                is_checked,
            } => Self::call(
                function,
                name,
                arguments,
                *is_checked,
                scope,
                row,
                aggregates,
            )?,
            Self::Cast {
                of,
                target,
                is_checked,
            } => match of.operand(scope, row, aggregates)? {
                Some(wire) => {
                    budget.arithmetic(&of.cql_type)?;
                    budget.charge(2 * wire.len())?;
                    let result = cast(of.scalar()?, *target, &wire).map_err(of_value)?;
                    if *is_checked {
                        overflow::check_cast((of.scalar()?, &wire), (*target, &result))?;
                    }
                    Some(result)
                }
                None => None,
            },
            Self::Negate(of) => match of.operand(scope, row, aggregates)? {
                Some(wire) => {
                    Some(negate(of.scalar()?, &wire).map_err(|error| of_arithmetic(&error))?)
                }
                None => None,
            },
            Self::Binary {
                op,
                left,
                right,
                is_checked,
            } => {
                let a = left.operand(scope, row, aggregates)?;
                let b = right.operand(scope, row, aggregates)?;
                match (a, b) {
                    (Some(a), Some(b)) => {
                        budget.arithmetic(&left.cql_type)?;
                        budget.arithmetic(&right.cql_type)?;
                        budget.charge(a.len() + b.len())?;
                        let (a, b) = ((left.scalar()?, &a[..]), (right.scalar()?, &b[..]));
                        let result = arithmetic(*op, a, b)
                            .map_err(|error| failed(*op, left, right, &error))?;
                        if *is_checked {
                            check_overflow(*op, a, b, &result)?;
                        }
                        Some(result)
                    }
                    _ => None,
                }
            }
            Self::Composite {
                cql_type,
                parts,
                is_selected,
            } => {
                budget.charge_each(parts.len(), 2 * VALUE_BYTES)?;
                let parts = parts
                    .iter()
                    .map(|part| part.evaluate(scope, row, aggregates));
                Some(compose(
                    cql_type,
                    parts.collect::<Result<_, _>>()?,
                    *is_selected,
                    budget,
                )?)
            }
            Self::Component(of, index) => match of.expr.value(scope, row, aggregates)? {
                Some(whole) => {
                    budget.work(whole.len())?;
                    let mut parts = iter_parts(&of.cql_type, &whole).map_err(of_value)?;
                    copy_part(parts.nth(*index).and_then(|(_, part)| part), budget)?
                }
                None => None,
            },
            Self::Element(of, key) => {
                let whole = of.expr.value(scope, row, aggregates)?;
                let key = key.value(scope, row, aggregates)?;
                match (whole, key) {
                    (Some(whole), Some(key)) => {
                        let found = slice(&of.cql_type, &whole, Some(&key), Some(&key), budget)?;
                        copy_part(found.last().and_then(Option::as_deref), budget)?
                    }
                    _ => None,
                }
            }
            Self::At(of, index) => Self::element_at(of, index, scope, row)?,
            Self::Slice { of, bounds } => Self::slice_of(of, bounds, scope, row, aggregates)?,
            Self::Aggregate(index) => return Ok(aggregates.get(*index).cloned().flatten().into()),
        };
        budget.keep(mark, value.as_ref().map_or(0, Bytes::len))?;
        Ok(value.into())
    }

    /// Evaluates the arguments of a function, and calls it.
    #[inline]
    fn call(
        function: &Function,
        name: &str,
        arguments: &[Self],
        is_checked: bool,
        scope: &mut Scope<'_>,
        row: &RowValues,
        aggregates: &[Option<Bytes>],
    ) -> Result<Option<Bytes>, RequestError> {
        let arguments = arguments
            .iter()
            .map(
                |argument| match argument.evaluate(scope, row, aggregates)? {
                    Bound::Value(bytes) => Ok(Some(bytes)),
                    Bound::Null => Ok(None),
                    Bound::Unset => Err(invalid(format!(
                        "Invalid unset value for argument in call to function {name}"
                    ))),
                },
            )
            .collect::<Result<Vec<_>, _>>()?;
        let argument_bytes = arguments.iter().flatten().map(Bytes::len).sum();
        if function.copies_arguments() {
            scope.budget.charge(argument_bytes)?;
        } else {
            scope.budget.work(argument_bytes)?;
        }
        let result = match function {
            Function::User(routine) => {
                Runner::required(scope.runner.as_deref_mut())?.call(routine, &arguments)
            }
            native => native.call(name, &arguments, scope.now_millis, scope.ids, scope.budget),
        }?;
        if is_checked && let Some(result) = &result {
            overflow::check_call(function, name, &arguments, result)?;
        }
        Ok(result)
    }

    /// Evaluates the element of the list `of` at `index`.
    fn element_at(
        of: &Typed,
        index: &Self,
        scope: &mut Scope<'_>,
        row: &RowValues,
    ) -> Result<Option<Bytes>, RequestError> {
        let whole = of.expr.value(scope, row, &[])?;
        let index = index.value(scope, row, &[])?;
        let index = index.and_then(|index| index[..].try_into().ok().map(i32::from_be_bytes));
        let (Some(whole), Some(index)) = (whole, index) else {
            return Ok(None);
        };
        let position =
            usize::try_from(index).map_err(|_| invalid("Invalid negative list index"))?;
        scope.budget.work(whole.len())?;
        let mut parts = iter_parts(&of.cql_type, &whole).map_err(of_value)?;
        copy_part(parts.nth(position).and_then(|(_, part)| part), scope.budget)
    }

    /// Evaluates a slice of the collection `of`. A missing bound leaves that end open.
    #[inline]
    fn slice_of(
        of: &Typed,
        bounds: &(Option<Self>, Option<Self>),
        scope: &mut Scope<'_>,
        row: &RowValues,
        aggregates: &[Option<Bytes>],
    ) -> Result<Option<Bytes>, RequestError> {
        let Some(whole) = of.expr.value(scope, row, aggregates)? else {
            return Ok(None);
        };
        let mut bound = |bound: &Option<Self>| match bound {
            Some(bound) => bound.value(scope, row, aggregates),
            None => Ok(None),
        };
        let (first, last) = (bound(&bounds.0)?, bound(&bounds.1)?);
        let parts = slice(
            &of.cql_type,
            &whole,
            first.as_ref(),
            last.as_ref(),
            scope.budget,
        )?;
        // An empty slice of a non-frozen collection is null; that of a frozen one is an empty
        // collection.
        let is_null = parts.is_empty() && of.cql_type.is_multi_cell();
        Ok((!is_null).then(|| encode_parts(&of.cql_type, &parts)))
    }

    /// Like [`Self::evaluate`], for a subexpression, where unset is an error.
    fn value(
        &self,
        scope: &mut Scope<'_>,
        row: &RowValues,
        aggregates: &[Option<Bytes>],
    ) -> Result<Option<Bytes>, RequestError> {
        if let Self::Column(slot) = self {
            return Ok(row.value(*slot).cloned());
        }
        match self.evaluate(scope, row, aggregates)? {
            Bound::Value(bytes) => Ok(Some(bytes)),
            Bound::Null => Ok(None),
            Bound::Unset => Err(invalid("Invalid unset value for an operand")),
        }
    }

    /// Evaluates a term, which is an expression that reads no row.
    pub(crate) fn term(&self, scope: &mut Scope<'_>) -> Result<Bound, RequestError> {
        match self {
            // Fast path for the common case, a constant or marker.
            Self::Constant(value) => Ok(value.clone().into()),
            Self::Marker(index) => Ok(scope.markers.get(*index).cloned().unwrap_or(Bound::Null)),
            _ => self.evaluate(scope, &RowValues::default(), &[]),
        }
    }

    /// Returns whether the expression reads a column outside an aggregate. A reference reads one.
    pub(crate) fn reads_row(&self) -> bool {
        let any = |parts: &[Self]| parts.iter().any(Self::reads_row);
        match self {
            Self::Column(_) | Self::Times(_) | Self::Reference(_) => true,
            Self::Constant(_)
            | Self::Marker(_)
            | Self::Json(_)
            | Self::Elements(..)
            | Self::Aggregate(_) => false,
            Self::Call { arguments, .. } => any(arguments),
            Self::Composite { parts, .. } => any(parts),
            Self::Component(of, _) | Self::Cast { of, .. } | Self::Negate(of) => {
                of.expr.reads_row()
            }
            Self::Element(of, key) | Self::At(of, key) => of.expr.reads_row() || key.reads_row(),
            Self::Slice { of, .. } => of.expr.reads_row(),
            Self::Binary { left, right, .. } => left.expr.reads_row() || right.expr.reads_row(),
        }
    }

    /// Returns whether the expression is deterministic for the same row and bound values.
    pub(crate) fn is_pure(&self) -> bool {
        match self {
            Self::Constant(_)
            | Self::Marker(_)
            | Self::Json(_)
            | Self::Elements(..)
            | Self::Column(_)
            | Self::Aggregate(_) => true,
            Self::Reference(_) => false,
            Self::Call {
                function,
                arguments,
                ..
            } => function.is_pure() && arguments.iter().all(Self::is_pure),
            Self::Times(times) => times.is_pure(),
            Self::Composite { parts, .. } => parts.iter().all(Self::is_pure),
            Self::Element(of, key) | Self::At(of, key) => of.expr.is_pure() && key.is_pure(),
            Self::Slice { of, bounds } => {
                let mut bounds = [&bounds.0, &bounds.1].into_iter().flatten();
                of.expr.is_pure() && bounds.all(Self::is_pure)
            }
            Self::Component(of, _) | Self::Cast { of, .. } | Self::Negate(of) => of.expr.is_pure(),
            Self::Binary { left, right, .. } => left.expr.is_pure() && right.expr.is_pure(),
        }
    }
}

/// Copies a part out of its value. A slice would keep the whole value in memory, which is no longer charged.
fn copy_part(part: Option<&[u8]>, budget: &Budget<'_>) -> Result<Option<Bytes>, RequestError> {
    budget.charge(part.map_or(0, <[u8]>::len))?;
    Ok(part.map(Bytes::copy_from_slice))
}

/// Returns, for each set element or map entry, whether its key is between `first` and `last` inclusive.
fn between(
    cql_type: &CqlType,
    whole: &[u8],
    first: Option<&Bytes>,
    last: Option<&Bytes>,
    budget: &Budget<'_>,
) -> Result<Vec<bool>, RequestError> {
    let keys = iter_parts(cql_type, whole)
        .map_err(of_value)?
        .step_by(entry_width(cql_type));
    budget.charge(keys.len())?;
    let bound_bytes = first.map_or(0, Bytes::len) + last.map_or(0, Bytes::len);
    keys.map(|(key_type, key)| {
        let Some(key) = key else {
            return Ok(false);
        };
        budget.work(key.len() + bound_bytes)?;
        Ok(
            first.is_none_or(|first| key_type.compare(key, first).is_ge())
                && last.is_none_or(|last| key_type.compare(key, last).is_le()),
        )
    })
    .collect()
}

/// Returns the number of parts per element: two for a map (key and value), otherwise one.
fn entry_width(cql_type: &CqlType) -> usize {
    match cql_type.unfrozen() {
        CqlType::Map(..) => 2,
        _ => 1,
    }
}

/// Returns the parts of a set or map whose keys are between `first` and `last` inclusive, and charges a copy of them.
fn slice(
    cql_type: &CqlType,
    whole: &Bytes,
    first: Option<&Bytes>,
    last: Option<&Bytes>,
    budget: &Budget<'_>,
) -> Result<Vec<Option<Bytes>>, RequestError> {
    let inside = between(cql_type, whole, first, last, budget)?;
    let width = entry_width(cql_type);
    let mut parts = Vec::new();
    for (index, (_, part)) in iter_parts(cql_type, whole).map_err(of_value)?.enumerate() {
        if inside.get(index / width) == Some(&true) {
            budget.charge(VALUE_BYTES + part.map_or(0, <[u8]>::len))?;
            parts.push(part.map(|part| whole.slice_ref(part)));
        }
    }
    Ok(parts)
}

/// Encodes a composite value from its parts, given in the order in which they were written.
pub(crate) fn compose(
    cql_type: &CqlType,
    parts: Vec<Bound>,
    is_selected: bool,
    budget: &Budget<'_>,
) -> Result<Bytes, RequestError> {
    let wanted = cql_type.unfrozen();
    let whole = match wanted {
        CqlType::Vector(..) => "vectors",
        _ => "collections",
    };
    let mut values = Vec::with_capacity(parts.len());
    for (index, part) in parts.into_iter().enumerate() {
        values.push(match (part, wanted) {
            (Bound::Value(value), _) => Some(value),
            (Bound::Null, CqlType::Tuple(_) | CqlType::UserType(_)) => None,
            (Bound::Null, CqlType::List(_)) if is_selected => None,
            (Bound::Null, CqlType::Map(..)) if is_selected && index % 2 == 1 => None,
            (Bound::Unset, CqlType::Tuple(_)) => {
                return Err(invalid(format!(
                    "Invalid unset value for tuple field number {index}"
                )));
            }
            (Bound::Unset, CqlType::UserType(user_type)) => {
                let field = user_type.fields.get(index);
                return Err(invalid(format!(
                    "Invalid unset value for field '{}' of user defined type {}",
                    field.map_or("", |(name, _)| name),
                    user_type.name
                )));
            }
            (Bound::Null, _) => {
                return Err(invalid(format!("null is not supported inside {whole}")));
            }
            (Bound::Unset, _) => {
                return Err(invalid(format!(
                    "unset value is not supported inside {whole}"
                )));
            }
        });
    }
    assemble(cql_type, values, budget).map_err(|error| budget.error(error))
}

fn of_arithmetic(error: &ArithmeticError) -> RequestError {
    invalid(error.to_string())
}

/// Converts an arithmetic error. Division by zero is a function failure; other errors are invalid requests.
fn failed(op: ArithmeticOp, left: &Typed, right: &Typed, error: &ArithmeticError) -> RequestError {
    match error {
        ArithmeticError::Failed { .. } => RequestError::FunctionFailure {
            keyspace: "system".to_owned(),
            function: format!("_{}", operator_name(op)),
            argument_types: vec![left.cql_type.to_string(), right.cql_type.to_string()],
            message: error.to_string(),
        },
        ArithmeticError::Unsupported { .. } | ArithmeticError::Invalid(_) => of_arithmetic(error),
    }
}

/// Returns the name of the operator's function in Cassandra.
pub(crate) const fn operator_name(op: ArithmeticOp) -> &'static str {
    match op {
        ArithmeticOp::Add => "add",
        ArithmeticOp::Subtract => "substract",
        ArithmeticOp::Multiply => "multiply",
        ArithmeticOp::Divide => "divide",
        ArithmeticOp::Remainder => "modulo",
    }
}
