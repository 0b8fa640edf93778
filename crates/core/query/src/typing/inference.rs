//! Bottom-up type inference and overload resolution.
//!
//! The type of each node is inferred from its children alone, so each node is visited once, however deeply it
//! is nested. `typing` then walks the tree top-down with the expected types, and never has to backtrack.

mod title;

use super::{generic, undefined_column};
use crate::function::{AggregateKind, Generic, Signature, is_native, signatures, user_signatures};
use crate::names::{Names, native_type};
use crate::sizes::type_bytes;
use crate::steps;
use crate::term::literal;
use quorate_cluster::TableSchema;
use quorate_cql::ast::{ArithmeticOperator, CellMetadata, Expression, LiteralKind, QualifiedName};
use quorate_types::RequestError;
use quorate_value::{ArithmeticOp, CqlType, Scalar, arithmetic_type};
use std::fmt;
use title::Title;

/// The type information that follows from an expression alone, without a receiver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum InferredType {
    /// Takes any expected type: null and markers.
    Open,
    /// A literal with its default type. It also takes any other type that its kind allows.
    Literal(LiteralKind, Scalar),
    /// Arithmetic on only literals, nulls and markers, with its default type if it has one. The operands adapt
    /// to any other expected type.
    Arithmetic(Option<Scalar>),
    /// A fixed type.
    Resolved(CqlType),
    /// The type is unknown until a receiver selects an overload, or the expression has an error that
    /// compilation will report.
    Unresolved,
}

/// The quality of the match between a value and an expected type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fit {
    No,
    Weak,
    Exact,
}

impl InferredType {
    /// Returns the type that applies when there is no receiver.
    pub(super) fn cql_type(&self) -> Option<CqlType> {
        match self {
            Self::Resolved(cql_type) => Some(cql_type.clone()),
            Self::Literal(_, scalar) => Some((*scalar).into()),
            Self::Arithmetic(scalar) => scalar.map(CqlType::Scalar),
            Self::Open | Self::Unresolved => None,
        }
    }

    /// Returns whether a receiver can determine the type of every part of the expression.
    pub(crate) const fn is_free(&self) -> bool {
        match self {
            Self::Open | Self::Literal(..) | Self::Arithmetic(_) => true,
            Self::Resolved(_) | Self::Unresolved => false,
        }
    }

    pub(crate) fn fit(&self, wanted: &CqlType) -> Fit {
        match (self, self.cql_type()) {
            (_, None) => Fit::Weak,
            (_, Some(own)) if own == *wanted => Fit::Exact,
            (Self::Literal(kind, _), _) if literal::fits(*kind, wanted) => Fit::Weak,
            (Self::Literal(..), _) => Fit::No,
            (Self::Arithmetic(_), Some(own)) if own.is_numeric() == wanted.is_numeric() => {
                Fit::Weak
            }
            (_, Some(own)) if is_assignable(&own, wanted) => Fit::Weak,
            (_, Some(_)) => Fit::No,
        }
    }
}

/// Returns whether every serialized value of `from` represents the same value in type `to`.
pub(crate) fn is_assignable(from: &CqlType, to: &CqlType) -> bool {
    from.unfrozen() == to.unfrozen()
        || *to == Scalar::Blob
        || matches!(
            (from.scalar(), to.scalar()),
            (Some(Scalar::Ascii), Some(Scalar::Text))
                | (Some(Scalar::Timeuuid), Some(Scalar::Uuid))
                | (
                    Some(Scalar::Timestamp | Scalar::Counter),
                    Some(Scalar::Bigint)
                )
                | (
                    Some(Scalar::Bigint),
                    Some(Scalar::Timestamp | Scalar::Time | Scalar::Varint)
                )
                | (Some(Scalar::Timestamp), Some(Scalar::Varint))
                | (Some(Scalar::Int), Some(Scalar::Date | Scalar::Varint))
        )
}

/// The reason why the operand types of an operation cannot be resolved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OperandError {
    Unsupported,
    Ambiguous,
}

/// Returns the operand types that yield the type `wanted`. If several pairs do, the operands' own types are
/// preferred, then the wanted type, unless an operand is a marker.
pub(super) fn operand_types(
    left: &InferredExpr<'_>,
    op: ArithmeticOp,
    right: &InferredExpr<'_>,
    wanted: Option<&CqlType>,
) -> Result<(Scalar, Scalar), OperandError> {
    let gives = |a, b| match (arithmetic_type(op, a, b), wanted) {
        (Some(returns), Some(wanted)) => is_assignable(&returns.into(), wanted),
        (returns, _) => returns.is_some(),
    };
    // Fast path for the common case: both operands have their own types, which are then the only exact match.
    let own = |node: &InferredExpr<'_>| node.own.cql_type().and_then(|own| own.scalar());
    if let (Some(a), Some(b)) = (own(left), own(right))
        && gives(a, b)
    {
        return Ok((a, b));
    }
    let fits = |node: &InferredExpr<'_>| {
        let fits = Scalar::EVERY.map(|scalar| (scalar, node.fit(&scalar.into())));
        fits.into_iter().filter(|(_, fit)| *fit != Fit::No)
    };
    let of_right: Vec<_> = fits(right).collect();
    let mut suitable = Vec::new();
    for (a, of_left) in fits(left) {
        for (b, of_right) in &of_right {
            if !gives(a, *b) {
                continue;
            }
            if of_left.min(*of_right) == Fit::Exact {
                return Ok((a, *b));
            }
            suitable.push((a, *b));
        }
    }
    let is_marker = |node: &InferredExpr<'_>| matches!(node.ungrouped(), Expression::Marker(_));
    let same = wanted.and_then(CqlType::scalar).map(|of| (of, of));
    match suitable.as_slice() {
        [] => Err(OperandError::Unsupported),
        [only] => Ok(*only),
        several if let Some(pair) = beside_reference(left, right, wanted, several) => Ok(pair),
        _ if is_marker(left) || is_marker(right) => Err(OperandError::Ambiguous),
        several => {
            let same = same.filter(|same| several.contains(same));
            same.ok_or(OperandError::Ambiguous)
        }
    }
}

/// Chooses among several pairs of operand types in a transaction. Beside a reference, a literal or a marker has the
/// reference's type, or else the wanted one.
fn beside_reference(
    left: &InferredExpr<'_>,
    right: &InferredExpr<'_>,
    wanted: Option<&CqlType>,
    pairs: &[(Scalar, Scalar)],
) -> Option<(Scalar, Scalar)> {
    let is_left = left.written.referenced_row().is_some();
    let referring = if is_left { left } else { right };
    referring.written.referenced_row()?;
    let own = referring.own.cql_type()?.scalar()?;
    let others = std::iter::once(own).chain(wanted.and_then(CqlType::scalar));
    let mut candidates = others.map(|other| if is_left { (own, other) } else { (other, own) });
    candidates.find(|pair| pairs.contains(pair))
}

/// Returns the overload that matches the arguments and the result type `wanted`. If there is no unique match,
/// the error lists the candidates.
pub(crate) fn choose<'s>(
    known: &'s [Signature],
    arguments: &[InferredExpr<'_>],
    wanted: Option<&CqlType>,
) -> Result<&'s Signature, Vec<&'s Signature>> {
    let mut suitable: Vec<&Signature> = Vec::new();
    for signature in known {
        let suits = |wanted| is_assignable(&signature.returns, wanted);
        if signature.arguments.len() != arguments.len()
            || known.len() > 1 && !wanted.is_none_or(suits)
        {
            continue;
        }
        let mut worst = Fit::Exact;
        for (argument, parameter) in arguments.iter().zip(&signature.arguments) {
            steps::count();
            worst = worst.min(argument.fit(parameter));
        }
        match worst {
            Fit::Exact => return Ok(signature),
            Fit::Weak => suitable.push(signature),
            Fit::No => {}
        }
    }
    match suitable.as_slice() {
        [only] => Ok(only),
        _ => Err(suitable),
    }
}

pub(crate) const fn arithmetic_op(operator: ArithmeticOperator) -> ArithmeticOp {
    match operator {
        ArithmeticOperator::Add => ArithmeticOp::Add,
        ArithmeticOperator::Subtract => ArithmeticOp::Subtract,
        ArithmeticOperator::Multiply => ArithmeticOp::Multiply,
        ArithmeticOperator::Divide => ArithmeticOp::Divide,
        ArithmeticOperator::Remainder => ArithmeticOp::Remainder,
    }
}

/// A syntax tree node annotated with its inferred type.
#[derive(Debug)]
pub(crate) struct InferredExpr<'a> {
    pub(crate) written: &'a Expression,
    pub(crate) own: InferredType,
    /// The child nodes, in source order.
    pub(crate) parts: Vec<Self>,
    /// For a call of a user-defined function, the function's keyspace.
    pub(super) user_keyspace: Option<String>,
}

impl<'a> InferredExpr<'a> {
    /// Infers the types of an expression over `table`. If `reads_columns` is set, a reference to an unknown
    /// column is an error.
    pub(super) fn new(
        written: &'a Expression,
        table: &TableSchema,
        names: &Names<'_>,
        reads_columns: bool,
    ) -> Result<Self, RequestError> {
        if let Expression::Column(name) = written
            && reads_columns
            && table.column(name).is_none()
        {
            return Err(undefined_column(name, table));
        }
        let parts: Vec<&Expression> = match written {
            Expression::Literal(_)
            | Expression::Null
            | Expression::Marker(_)
            | Expression::Column(_)
            | Expression::Reference { .. }
            | Expression::CountRows => Vec::new(),
            Expression::Function { arguments, .. } => arguments.iter().collect(),
            Expression::Tuple(parts) | Expression::List(parts) | Expression::Set(parts) => {
                parts.iter().collect()
            }
            Expression::CellMetadata { of, .. }
            | Expression::TypeHint { of, .. }
            | Expression::Cast { of, .. }
            | Expression::Field { of, .. }
            | Expression::Negate(of) => vec![of],
            Expression::Binary { left, right, .. } => vec![left, right],
            Expression::MapOrUserType(entries) if is_user_type(written) => {
                entries.iter().map(|(_, value)| value).collect()
            }
            Expression::MapOrUserType(entries) => entries
                .iter()
                .flat_map(|(key, value)| [key, value])
                .collect(),
            Expression::Element { of, key } => vec![of, key],
            Expression::Slice { of, from, to } => {
                let bounds = [from, to].into_iter().flatten();
                std::iter::once(of)
                    .chain(bounds)
                    .map(|part| &**part)
                    .collect()
            }
        };
        let parts = parts
            .into_iter()
            .map(|part| Self::new(part, table, names, reads_columns))
            .collect::<Result<Vec<_>, _>>()?;
        steps::count();
        let user_keyspace = match written {
            Expression::Function { name, .. } => user_keyspace(name, table, names),
            _ => None,
        };
        let own = own_type(written, &parts, table, names)?;
        let names_type = user_keyspace.is_some()
            || matches!(
                written,
                Expression::Column(_) | Expression::Reference { .. } | Expression::TypeHint { .. }
            );
        if names_type && let InferredType::Resolved(cql_type) = &own {
            names.budget.charge(type_bytes(cql_type))?;
        }
        Ok(Self {
            own,
            user_keyspace: user_keyspace.map(str::to_owned),
            written,
            parts,
        })
    }

    /// Returns how well the expression matches a type.
    pub(crate) fn fit(&self, wanted: &CqlType) -> Fit {
        let wanted = wanted.unfrozen();
        let suits = match (self.written, self.parts.as_slice()) {
            (Expression::Tuple(_), [of]) if !self.is_tuple_of_one(wanted) => return of.fit(wanted),
            (Expression::List(_), _) => matches!(wanted, CqlType::List(_) | CqlType::Vector(..)),
            (Expression::Set(_), []) => matches!(wanted, CqlType::Set(_) | CqlType::Map(..)),
            (Expression::Set(_), _) => matches!(wanted, CqlType::Set(_)),
            (Expression::MapOrUserType(entries), parts) if is_user_type(self.written) => {
                let CqlType::UserType(user_type) = wanted else {
                    return Fit::No;
                };
                let fields = entries.iter().zip(parts).map(|((name, _), part)| {
                    let field = field_name(name).and_then(|name| user_type.field(name));
                    // An unknown field is reported when the value is compiled.
                    field.map_or(Fit::Weak, |(_, field_type)| part.fit(field_type))
                });
                return fields.min().unwrap_or(Fit::Weak);
            }
            (Expression::MapOrUserType(_), _) => matches!(wanted, CqlType::Map(..)),
            (Expression::Tuple(_), _) => matches!(wanted, CqlType::Tuple(_)),
            _ => return self.own.fit(wanted),
        };
        let parts = self.parts.iter().enumerate().map(|(index, part)| {
            let part_type = wanted.part_type(index);
            part_type.map_or(Fit::No, |part_type| part.fit(part_type))
        });
        if suits {
            parts.min().unwrap_or(Fit::Weak)
        } else {
            Fit::No
        }
    }

    /// Returns whether `(x)` is a tuple with one component where this type is wanted, and not `x` in parentheses.
    pub(crate) fn is_tuple_of_one(&self, wanted: &CqlType) -> bool {
        let CqlType::Tuple(components) = wanted.unfrozen() else {
            return false;
        };
        let is_nested = matches!(
            components.first().map(CqlType::unfrozen),
            Some(CqlType::Tuple(_))
        );
        let is_tuple = |part: &Self| {
            let own = part.own.cql_type();
            matches!(part.written, Expression::Tuple(_))
                || own.is_some_and(|own| matches!(own.unfrozen(), CqlType::Tuple(_)))
        };
        is_nested || !self.parts.iter().any(is_tuple)
    }

    /// Returns the element type if this is a reference to a list. Other lists cannot be indexed.
    pub(super) fn referenced_list_element(&self) -> Option<&CqlType> {
        match (self.written, &self.own) {
            (Expression::Reference { .. }, InferredType::Resolved(cql_type))
                if let CqlType::List(element) = cql_type.unfrozen() =>
            {
                Some(element)
            }
            _ => None,
        }
    }

    /// Returns the expression without any enclosing parentheses.
    pub(crate) fn ungrouped(&self) -> &'a Expression {
        match (self.written, self.parts.as_slice()) {
            (Expression::Tuple(_), [of]) => of.ungrouped(),
            (written, _) => written,
        }
    }
}

impl fmt::Display for InferredExpr<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.written, self.parts.as_slice()) {
            // A cast to the expression's own type is omitted.
            (Expression::Cast { target, .. }, [of])
                if of.own.cql_type() == Some(native_type(*target).into()) =>
            {
                of.fmt(f)
            }
            _ => Title(self).fmt(f),
        }
    }
}

/// Returns whether a literal is a UDT value, which has bare names as keys, instead of a map.
pub(super) fn is_user_type(written: &Expression) -> bool {
    match written {
        Expression::MapOrUserType(entries) => {
            matches!(entries.first(), Some((Expression::Column(_), _)))
        }
        _ => false,
    }
}

/// Returns the field name that a key of a UDT literal spells.
pub(super) fn field_name(key: &Expression) -> Option<&str> {
    match key {
        Expression::Column(name) => Some(name),
        _ => None,
    }
}

fn own_type(
    written: &Expression,
    parts: &[InferredExpr<'_>],
    table: &TableSchema,
    names: &Names<'_>,
) -> Result<InferredType, RequestError> {
    Ok(match (written, parts) {
        (Expression::Literal(literal), _) => {
            InferredType::Literal(literal.kind, literal::own_type(literal))
        }
        (Expression::Column(name), _) => {
            resolved(table.column(name).map(|column| column.cql_type.clone()))
        }
        (Expression::Reference { row, column }, _) => {
            names.budget.work(table.columns().len())?;
            let mut references = names.references.borrow_mut();
            InferredType::Resolved(references.column_slot(row, column.as_deref())?.1)
        }
        (Expression::CountRows, _) => InferredType::Resolved(Scalar::Bigint.into()),
        (Expression::Function { name, .. }, arguments) => {
            resolved(returned(name, arguments, table, names))
        }
        (Expression::CellMetadata { kind, .. }, [of]) => {
            let one = CqlType::from(metadata_type(*kind));
            resolved(of.own.cql_type().map(|of| {
                if *kind == CellMetadata::MaxWriteTime || !of.is_multi_cell() {
                    one
                } else {
                    CqlType::list(one).frozen()
                }
            }))
        }
        (Expression::Cast { target, .. }, _) => InferredType::Resolved(native_type(*target).into()),
        (Expression::TypeHint { type_name, .. }, _) => {
            InferredType::Resolved(names.cql_type(type_name, &table.keyspace)?)
        }
        (Expression::Negate(_) | Expression::Tuple(_), [of])
        | (Expression::Slice { .. }, [of, ..]) => of.own.clone(),
        (Expression::Binary { operator, .. }, [left, right]) => {
            operation(&left.own, arithmetic_op(*operator), &right.own)
        }
        (Expression::Field { field, .. }, [of]) => {
            let of = of.own.cql_type();
            resolved(of.and_then(|of| match of.unfrozen() {
                CqlType::UserType(user_type) => Some(user_type.field(field)?.1.clone()),
                _ => None,
            }))
        }
        (Expression::MapOrUserType(_), _) if is_user_type(written) => InferredType::Unresolved,
        (Expression::Element { .. }, [of, _])
            if let Some(element) = of.referenced_list_element() =>
        {
            InferredType::Resolved(element.clone())
        }
        (Expression::Element { .. }, [of, _]) => {
            let of = of.own.cql_type();
            resolved(of.and_then(|of| Some(element_of(&of)?.1.clone())))
        }
        (Expression::List(_), parts) => resolved(first_type(parts).map(CqlType::list)),
        (Expression::Set(_), parts) => resolved(first_type(parts).map(CqlType::set)),
        (Expression::MapOrUserType(_), parts) => {
            let key = first_type(parts.iter().step_by(2));
            let value = first_type(parts.iter().skip(1).step_by(2));
            resolved(key.zip(value).map(|(key, value)| CqlType::map(key, value)))
        }
        (Expression::Tuple(_), parts) => {
            let types = parts.iter().map(|part| part.own.cql_type());
            resolved(types.collect::<Option<Vec<_>>>().map(CqlType::tuple))
        }
        // Only nulls and markers remain.
        _ => InferredType::Open,
    })
}

/// Returns the key and value types of a map. For a set, both are the element type.
pub(super) fn element_of(cql_type: &CqlType) -> Option<(&CqlType, &CqlType)> {
    match cql_type.unfrozen() {
        CqlType::Map(key, value) => Some((key, value)),
        CqlType::Set(element) => Some((element, element)),
        _ => None,
    }
}

/// Returns the type of the first part that has one.
fn first_type<'a>(parts: impl IntoIterator<Item = &'a InferredExpr<'a>>) -> Option<CqlType> {
    parts.into_iter().find_map(|part| part.own.cql_type())
}

fn resolved(cql_type: Option<CqlType>) -> InferredType {
    cql_type.map_or(InferredType::Unresolved, InferredType::Resolved)
}

/// Returns the result type of WRITETIME or TTL for one cell.
const fn metadata_type(kind: CellMetadata) -> Scalar {
    match kind {
        CellMetadata::WriteTime | CellMetadata::MaxWriteTime => Scalar::Bigint,
        CellMetadata::Ttl => Scalar::Int,
    }
}

/// Returns the keyspace of the user-defined function that `name` refers to, if there is one.
///
/// An unqualified name refers to a native function if one exists, so that creating a function cannot change
/// the meaning of a statement. Otherwise it is looked up in the table's keyspace.
pub(super) fn user_keyspace<'n>(
    name: &'n QualifiedName,
    table: &'n TableSchema,
    names: &Names<'_>,
) -> Option<&'n str> {
    if names.metadata.routines.is_empty() {
        return None;
    }
    let keyspace = name.keyspace.as_ref().unwrap_or(&table.keyspace);
    let is_there = names
        .metadata
        .routines
        .overloads(keyspace, &name.name)
        .next()
        .is_some();
    (is_there && (name.keyspace.is_some() || !is_native(&name.name, table))).then_some(keyspace)
}

/// Returns the result type of a call, if its arguments determine it.
fn returned(
    name: &QualifiedName,
    arguments: &[InferredExpr<'_>],
    table: &TableSchema,
    names: &Names<'_>,
) -> Option<CqlType> {
    if let Some(keyspace) = user_keyspace(name, table, names) {
        let known = user_signatures(names.metadata, keyspace, &name.name);
        return Some(choose(&known, arguments, None).ok()?.returns.clone());
    }
    if let Some(kind) = AggregateKind::from_name(&name.name) {
        return kind.returns(&arguments.first()?.own.cql_type()?);
    }
    if let Some(function) = Generic::from_name(&name.name) {
        let signature = generic::signature(function, &name.name, arguments, None);
        return signature.ok().map(|signature| signature.returns);
    }
    let known = signatures(&name.name, table);
    choose(&known, arguments, None)
        .ok()
        .map(|chosen| chosen.returns.clone())
}

/// Infers the type of an arithmetic operation. An operand without a type takes the type of the other.
fn operation(left: &InferredType, op: ArithmeticOp, right: &InferredType) -> InferredType {
    let types = match (left, right) {
        (InferredType::Open, other) | (other, InferredType::Open) => {
            (other.cql_type(), other.cql_type())
        }
        _ => (left.cql_type(), right.cql_type()),
    };
    let result = match types {
        (Some(left), Some(right)) => {
            let scalars = left.scalar().zip(right.scalar());
            scalars.and_then(|(left, right)| arithmetic_type(op, left, right))
        }
        _ => None,
    };
    if left.is_free() && right.is_free() {
        InferredType::Arithmetic(result)
    } else {
        resolved(result.map(CqlType::Scalar))
    }
}
