//! Typed expressions and their evaluation.
//!
//! The `typing` module compiles syntax trees into `Expr` values, with all names and types resolved. This
//! module evaluates them against a `Scope` (bound values and time) and a row. A term is an expression that
//! reads no column.

mod slots;
mod times;

pub(crate) use slots::Slots;
pub(crate) use times::{CellTimes, TimeKind, TimePart, Times, TimesOf};

use crate::error::{invalid, of_value};
use crate::function::{
    Accumulator, AggregateKind, Function, Runner, UserAccumulator, UserAggregate, is_valueless,
};
use crate::term::{Bound, IdSource};
use bytes::Bytes;
use quorate_types::RequestError;
use quorate_value::{
    ArithmeticError, ArithmeticOp, CqlType, Part, Scalar, arithmetic, cast, encode_parts, in_order,
    negate, parts,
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
    /// A collection, tuple, vector or user-defined type (UDT) value built from its parts.
    Composite {
        cql_type: CqlType,
        parts: Vec<Self>,
    },
    /// The tuple component or UDT field with this index.
    Component(Box<Typed>, usize),
    /// The value of a map key, or a set element if it is present.
    Element(Box<Typed>, Box<Self>),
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
    },
    Cast {
        of: Box<Typed>,
        target: Scalar,
    },
    Negate(Box<Typed>),
    Binary {
        op: ArithmeticOp,
        left: Box<Typed>,
        right: Box<Typed>,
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
    pub(crate) fn evaluate(
        &self,
        scope: &mut Scope<'_>,
        row: &RowValues,
        aggregates: &[Option<Bytes>],
    ) -> Result<Bound, RequestError> {
        let value = match self {
            Self::Constant(value) => value.clone(),
            Self::Marker(index) | Self::Elements(index, _) => {
                return Ok(scope.markers.get(*index).cloned().unwrap_or(Bound::Null));
            }
            Self::Json(column) => {
                return Ok(scope.json.get(*column).cloned().unwrap_or(Bound::Null));
            }
            Self::Column(slot) => row.value(*slot).cloned(),
            Self::Times(times) => times.evaluate(scope, row)?,
            Self::Call {
                function,
                name,
                arguments,
            } => Self::call(function, name, arguments, scope, row, aggregates)?,
            Self::Cast { of, target } => match of.operand(scope, row, aggregates)? {
                Some(wire) => Some(cast(of.scalar()?, *target, &wire).map_err(of_value)?),
                None => None,
            },
            Self::Negate(of) => match of.operand(scope, row, aggregates)? {
                Some(wire) => {
                    Some(negate(of.scalar()?, &wire).map_err(|error| of_arithmetic(&error))?)
                }
                None => None,
            },
            Self::Binary { op, left, right } => {
                let a = left.operand(scope, row, aggregates)?;
                let b = right.operand(scope, row, aggregates)?;
                match (a, b) {
                    (Some(a), Some(b)) => Some(
                        arithmetic(*op, (left.scalar()?, &a), (right.scalar()?, &b))
                            .map_err(|error| failed(*op, left, right, &error))?,
                    ),
                    _ => None,
                }
            }
            Self::Composite { cql_type, parts } => {
                let parts = parts
                    .iter()
                    .map(|part| part.evaluate(scope, row, aggregates));
                Some(compose(cql_type, parts.collect::<Result<_, _>>()?)?)
            }
            Self::Component(of, index) => match of.expr.value(scope, row, aggregates)? {
                Some(whole) => {
                    let parts = parts(&of.cql_type, &whole).map_err(of_value)?;
                    let part = parts.get(*index).and_then(|(_, part)| *part);
                    part.map(|part| whole.slice_ref(part))
                }
                None => None,
            },
            Self::Element(of, key) => {
                let whole = of.expr.value(scope, row, aggregates)?;
                let key = key.value(scope, row, aggregates)?;
                match (whole, key) {
                    (Some(whole), Some(key)) => {
                        let found = slice(&of.cql_type, &whole, Some(&key), Some(&key))?;
                        found.into_iter().next_back().flatten()
                    }
                    _ => None,
                }
            }
            Self::Slice { of, bounds } => Self::slice_of(of, bounds, scope, row, aggregates)?,
            Self::Aggregate(index) => aggregates.get(*index).cloned().flatten(),
        };
        Ok(value.into())
    }

    /// Evaluates the arguments of a function, and calls it.
    #[inline]
    fn call(
        function: &Function,
        name: &str,
        arguments: &[Self],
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
        match function {
            Function::User(routine) => {
                Runner::required(scope.runner.as_deref_mut())?.call(routine, &arguments)
            }
            native => native.call(name, &arguments, scope.now_millis, scope.ids),
        }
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
        let parts = slice(&of.cql_type, &whole, first.as_ref(), last.as_ref())?;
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
            Self::Marker(index) | Self::Elements(index, _) => {
                Ok(scope.markers.get(*index).cloned().unwrap_or(Bound::Null))
            }
            _ => self.evaluate(scope, &RowValues::default(), &[]),
        }
    }

    /// Returns whether the expression reads a column outside an aggregate.
    pub(crate) fn reads_row(&self) -> bool {
        let any = |parts: &[Self]| parts.iter().any(Self::reads_row);
        match self {
            Self::Column(_) | Self::Times(_) => true,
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
            Self::Element(of, key) => of.expr.reads_row() || key.reads_row(),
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
            Self::Call {
                function,
                arguments,
                ..
            } => function.is_pure() && arguments.iter().all(Self::is_pure),
            Self::Times(times) => times.is_pure(),
            Self::Composite { parts, .. } => parts.iter().all(Self::is_pure),
            Self::Element(of, key) => of.expr.is_pure() && key.is_pure(),
            Self::Slice { of, bounds } => {
                let mut bounds = [&bounds.0, &bounds.1].into_iter().flatten();
                of.expr.is_pure() && bounds.all(Self::is_pure)
            }
            Self::Component(of, _) | Self::Cast { of, .. } | Self::Negate(of) => of.expr.is_pure(),
            Self::Binary { left, right, .. } => left.expr.is_pure() && right.expr.is_pure(),
        }
    }
}

/// Yields, for each set element or map entry, whether its key is between `first` and `last` inclusive.
fn between<'p>(
    cql_type: &CqlType,
    parts: &'p [Part<'p>],
    first: Option<&'p Bytes>,
    last: Option<&'p Bytes>,
) -> impl Iterator<Item = bool> + 'p {
    parts
        .chunks(entry_width(cql_type))
        .map(move |entry| match entry {
            [(key_type, Some(key)), ..] => {
                first.is_none_or(|first| key_type.compare(key, first).is_ge())
                    && last.is_none_or(|last| key_type.compare(key, last).is_le())
            }
            _ => false,
        })
}

/// Returns the number of parts per element: two for a map (key and value), otherwise one.
fn entry_width(cql_type: &CqlType) -> usize {
    match cql_type.unfrozen() {
        CqlType::Map(..) => 2,
        _ => 1,
    }
}

/// Returns the parts of a set or map whose keys are between `first` and `last` inclusive.
fn slice(
    cql_type: &CqlType,
    whole: &Bytes,
    first: Option<&Bytes>,
    last: Option<&Bytes>,
) -> Result<Vec<Option<Bytes>>, RequestError> {
    let parts = parts(cql_type, whole).map_err(of_value)?;
    let entries = parts.chunks(entry_width(cql_type));
    let entries = entries.zip(between(cql_type, &parts, first, last));
    let inside = entries.filter(|(_, is_inside)| *is_inside);
    let inside = inside.flat_map(|(entry, _)| entry);
    Ok(inside
        .map(|(_, part)| part.map(|part| whole.slice_ref(part)))
        .collect())
}

/// Encodes a composite value from its parts, given in the order in which they were written.
pub(crate) fn compose(cql_type: &CqlType, parts: Vec<Bound>) -> Result<Bytes, RequestError> {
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
    Ok(encode_parts(cql_type, &in_order(cql_type, values)))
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
