//! What follows from an expression alone about its type.
//!
//! It is judged after its parts and by nothing else, so each is judged once however deep it
//! lies. `typing` then goes through the tree from the top, where it is known what a value is for,
//! and never has to try a part out.

use super::generic;
use super::title::Title;
use super::undefined_column;
use crate::function::AggregateKind;
use crate::function::Generic;
use crate::function::Signature;
use crate::function::is_native;
use crate::function::signatures;
use crate::function::user_signatures;
use crate::names::Names;
use crate::names::native_type;
use crate::steps;
use crate::term::literal;
use quorate_cluster::TableSchema;
use quorate_cql::ast::ArithmeticOperator;
use quorate_cql::ast::CellMetadata;
use quorate_cql::ast::Expression;
use quorate_cql::ast::LiteralKind;
use quorate_cql::ast::QualifiedName;
use quorate_types::RequestError;
use quorate_value::ArithmeticOp;
use quorate_value::CqlType;
use quorate_value::Scalar;
use quorate_value::arithmetic_type;
use std::fmt;

/// What follows from a value alone about its type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OwnType {
    /// None, and any that is wanted: null, markers.
    Open,
    /// This one, and each that this kind of literal may stand for when it is wanted.
    Literal(LiteralKind, Scalar),
    /// Arithmetic of nothing but literals, nulls and markers: this one when there is one, and the
    /// operands take any other that is wanted.
    Arithmetic(Option<Scalar>),
    /// This one.
    Settled(CqlType),
    /// None before a receiver chooses among several functions; or there is a mistake in it, which
    /// compiling it tells.
    Unsettled,
}

/// How well a value suits a parameter's type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fit {
    No,
    Weak,
    Exact,
}

impl OwnType {
    /// The type, when nothing else is wanted.
    pub(super) fn cql_type(&self) -> Option<CqlType> {
        match self {
            Self::Settled(cql_type) => Some(cql_type.clone()),
            Self::Literal(_, scalar) => Some((*scalar).into()),
            Self::Arithmetic(scalar) => scalar.map(CqlType::Scalar),
            Self::Open | Self::Unsettled => None,
        }
    }

    /// Whether a receiver may choose the type of everything in it.
    pub(crate) const fn is_free(&self) -> bool {
        match self {
            Self::Open | Self::Literal(..) | Self::Arithmetic(_) => true,
            Self::Settled(_) | Self::Unsettled => false,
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

/// Whether every value of `from` is, byte for byte, the same value of `to`.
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

/// Why operands have no types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NoOperation {
    Unsupported,
    Ambiguous,
}

/// The types of the operands that give what is `wanted`. Of several pairs the operands' own types
/// decide, then the wanted one, unless a marker would take it.
pub(super) fn operand_types(
    left: &Judged<'_>,
    op: ArithmeticOp,
    right: &Judged<'_>,
    wanted: Option<&CqlType>,
) -> Result<(Scalar, Scalar), NoOperation> {
    let gives = |a, b| match (arithmetic_type(op, a, b), wanted) {
        (Some(returns), Some(wanted)) => is_assignable(&returns.into(), wanted),
        (returns, _) => returns.is_some(),
    };
    // What nearly all are: of types of their own, which are then the only ones that fit exactly.
    let own = |node: &Judged<'_>| node.own.cql_type().and_then(|own| own.scalar());
    if let (Some(a), Some(b)) = (own(left), own(right))
        && gives(a, b)
    {
        return Ok((a, b));
    }
    let fits = |node: &Judged<'_>| {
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
    let is_marker = |node: &Judged<'_>| matches!(node.ungrouped(), Expression::Marker(_));
    let same = wanted.and_then(CqlType::scalar).map(|of| (of, of));
    match suitable.as_slice() {
        [] => Err(NoOperation::Unsupported),
        [only] => Ok(*only),
        _ if is_marker(left) || is_marker(right) => Err(NoOperation::Ambiguous),
        several => {
            let same = same.filter(|same| several.contains(same));
            same.ok_or(NoOperation::Ambiguous)
        }
    }
}

/// The one signature that a call means, going by its arguments and the type `wanted`; else those that it
/// could mean.
pub(crate) fn choose<'s>(
    known: &'s [Signature],
    arguments: &[Judged<'_>],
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

/// A value as it was written, with what follows from it alone about its type.
#[derive(Debug)]
pub(crate) struct Judged<'a> {
    pub(crate) written: &'a Expression,
    pub(crate) own: OwnType,
    /// What it is made of, in the order in which that is written.
    pub(crate) parts: Vec<Self>,
    /// Of a call of a user's function: where that is.
    pub(super) user_keyspace: Option<String>,
}

impl<'a> Judged<'a> {
    /// Judges an expression over the rows of a table.
    /// `reads_columns`: whether the table must have the columns that it names.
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
        Ok(Self {
            own: own_type(written, &parts, table, names)?,
            user_keyspace: user_keyspace.map(str::to_owned),
            written,
            parts,
        })
    }

    /// How well it suits a type.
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
                    // One that there is not is told when the value is compiled.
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

    /// What stands inside the parentheses around it, if any.
    pub(crate) fn ungrouped(&self) -> &'a Expression {
        match (self.written, self.parts.as_slice()) {
            (Expression::Tuple(_), [of]) => of.ungrouped(),
            (written, _) => written,
        }
    }
}

impl fmt::Display for Judged<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.written, self.parts.as_slice()) {
            // What has the type already is not cast.
            (Expression::Cast { target, .. }, [of])
                if of.own.cql_type() == Some(native_type(*target).into()) =>
            {
                of.fmt(f)
            }
            _ => Title(self).fmt(f),
        }
    }
}

/// Whether it is a value of a user type: its keys are bare names.
pub(super) fn is_user_type(written: &Expression) -> bool {
    match written {
        Expression::MapOrUserType(entries) => {
            matches!(entries.first(), Some((Expression::Column(_), _)))
        }
        _ => false,
    }
}

/// The name that stands where a map has a key.
pub(super) fn field_name(key: &Expression) -> Option<&str> {
    match key {
        Expression::Column(name) => Some(name),
        _ => None,
    }
}

fn own_type(
    written: &Expression,
    parts: &[Judged<'_>],
    table: &TableSchema,
    names: &Names<'_>,
) -> Result<OwnType, RequestError> {
    Ok(match (written, parts) {
        (Expression::Literal(literal), _) => {
            OwnType::Literal(literal.kind, literal::own_type(literal))
        }
        (Expression::Column(name), _) => {
            settled(table.column(name).map(|column| column.cql_type.clone()))
        }
        (Expression::CountRows, _) => OwnType::Settled(Scalar::Bigint.into()),
        (Expression::Function { name, .. }, arguments) => {
            settled(returned(name, arguments, table, names))
        }
        (Expression::CellMetadata { kind, .. }, [of]) => {
            let one = CqlType::from(metadata_type(*kind));
            settled(of.own.cql_type().map(|of| {
                if *kind == CellMetadata::MaxWriteTime || !of.is_multi_cell() {
                    one
                } else {
                    CqlType::list(one).frozen()
                }
            }))
        }
        (Expression::Cast { target, .. }, _) => OwnType::Settled(native_type(*target).into()),
        (Expression::TypeHint { type_name, .. }, _) => {
            OwnType::Settled(names.cql_type(type_name, &table.keyspace)?)
        }
        (Expression::Negate(_) | Expression::Tuple(_), [of])
        | (Expression::Slice { .. }, [of, ..]) => of.own.clone(),
        (Expression::Binary { operator, .. }, [left, right]) => {
            operation(&left.own, arithmetic_op(*operator), &right.own)
        }
        (Expression::Field { field, .. }, [of]) => {
            let of = of.own.cql_type();
            settled(of.and_then(|of| match of.unfrozen() {
                CqlType::UserType(user_type) => Some(user_type.field(field)?.1.clone()),
                _ => None,
            }))
        }
        (Expression::MapOrUserType(_), _) if is_user_type(written) => OwnType::Unsettled,
        (Expression::Element { .. }, [of, _]) => {
            let of = of.own.cql_type();
            settled(of.and_then(|of| Some(element_of(&of)?.1.clone())))
        }
        (Expression::List(_), parts) => settled(first_type(parts).map(CqlType::list)),
        (Expression::Set(_), parts) => settled(first_type(parts).map(CqlType::set)),
        (Expression::MapOrUserType(_), parts) => {
            let key = first_type(parts.iter().step_by(2));
            let value = first_type(parts.iter().skip(1).step_by(2));
            settled(key.zip(value).map(|(key, value)| CqlType::map(key, value)))
        }
        (Expression::Tuple(_), parts) => {
            let types = parts.iter().map(|part| part.own.cql_type());
            settled(types.collect::<Option<Vec<_>>>().map(CqlType::tuple))
        }
        // Nulls and markers; nothing else is left.
        _ => OwnType::Open,
    })
}

/// The types of the keys and values of a map; in a set, each element is both.
pub(super) fn element_of(cql_type: &CqlType) -> Option<(&CqlType, &CqlType)> {
    match cql_type.unfrozen() {
        CqlType::Map(key, value) => Some((key, value)),
        CqlType::Set(element) => Some((element, element)),
        _ => None,
    }
}

/// The type of the first of them that has one.
fn first_type<'a>(parts: impl IntoIterator<Item = &'a Judged<'a>>) -> Option<CqlType> {
    parts.into_iter().find_map(|part| part.own.cql_type())
}

fn settled(cql_type: Option<CqlType>) -> OwnType {
    cql_type.map_or(OwnType::Unsettled, OwnType::Settled)
}

/// The type of what WRITETIME and TTL say of a cell.
const fn metadata_type(kind: CellMetadata) -> Scalar {
    match kind {
        CellMetadata::WriteTime | CellMetadata::MaxWriteTime => Scalar::Bigint,
        CellMetadata::Ttl => Scalar::Int,
    }
}

/// Where the user's function is that a name means; `None`: it means none. A name alone is the system's if that has it,
/// so that no function that somebody makes changes what a statement means; else it is of the table's keyspace.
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
        .overloads(keyspace, &name.name)
        .next()
        .is_some();
    (is_there && (name.keyspace.is_some() || !is_native(&name.name, table))).then_some(keyspace)
}

/// What a call returns, when its arguments settle it.
fn returned(
    name: &QualifiedName,
    arguments: &[Judged<'_>],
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

/// An operand without a type takes the other's.
fn operation(left: &OwnType, op: ArithmeticOp, right: &OwnType) -> OwnType {
    let types = match (left, right) {
        (OwnType::Open, other) | (other, OwnType::Open) => (other.cql_type(), other.cql_type()),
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
        OwnType::Arithmetic(result)
    } else {
        settled(result.map(CqlType::Scalar))
    }
}
