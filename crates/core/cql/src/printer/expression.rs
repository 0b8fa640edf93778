//! Prints expressions, literals and types.

use super::{Name, Pair, enclosed, entries, optional, qualified};
use crate::ast::{
    ArithmeticOperator, BindMarker, Expression, InValues, Literal, LiteralKind, NativeType,
    Operator, QualifiedName, TypeName,
};
use crate::quote::{quote_function, quote_string, quote_user_type};
use std::fmt;
use std::fmt::{Display, Formatter};

/// The name of a function.
pub(super) struct FunctionName<'a>(pub(super) &'a QualifiedName);

impl Display for FunctionName<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        qualified(f, self.0, quote_function)
    }
}

/// The name of a user type.
pub(super) struct UserTypeName<'a>(pub(super) &'a QualifiedName);

impl Display for UserTypeName<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        qualified(f, self.0, quote_user_type)
    }
}

/// Displays a negated operand. A space follows the minus if the two would otherwise lex as a
/// comment or a negative number.
pub(super) struct Negated<'a, T>(pub(super) &'a T);

impl<T: Display> Display for Negated<'_, T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let operand = self.0.to_string();
        let needs_space = operand.starts_with(|first: char| first == '-' || first.is_ascii_digit())
            || is_unsigned_word(&operand);
        let space = if needs_space { " " } else { "" };
        write!(f, "-{space}{operand}")
    }
}

/// Whether text begins with a number that does not begin with a digit.
fn is_unsigned_word(text: &str) -> bool {
    ["NaN", "Infinity", "P"]
        .iter()
        .any(|word| text.starts_with(word))
}

impl Display for Literal {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.kind {
            LiteralKind::String => f.write_str(&quote_string(&self.text)),
            LiteralKind::Integer
            | LiteralKind::Float
            | LiteralKind::Boolean
            | LiteralKind::Uuid
            | LiteralKind::Hex
            | LiteralKind::Duration => f.write_str(&self.text),
        }
    }
}

impl Display for BindMarker {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, ":{}", Name(name)),
            None => f.write_str("?"),
        }
    }
}

impl Display for ArithmeticOperator {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Display for Operator {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Display for Expression {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Column(column) => write!(f, "{}", Name(column)),
            Self::Reference { row, column } => match column {
                Some(column) => write!(f, "{}.{}", Name(row), Name(column)),
                None => write!(f, "{}", Name(row)),
            },
            Self::Literal(literal) => write!(f, "{literal}"),
            Self::Null => f.write_str("NULL"),
            Self::Marker(marker) => write!(f, "{marker}"),
            Self::CountRows => f.write_str("count(*)"),
            Self::Function { name, arguments } => {
                write!(f, "{}", FunctionName(name))?;
                enclosed(f, "(", arguments, ")")
            }
            Self::CellMetadata { kind, of } => write!(f, "{}({of})", kind.as_str()),
            Self::Cast { of, target } => write!(f, "cast({of} as {target})"),
            Self::TypeHint { type_name, of } => write!(f, "({type_name}){of}"),
            Self::List(items) => enclosed(f, "[", items, "]"),
            Self::Set(items) => enclosed(f, "{", items, "}"),
            Self::MapOrUserType(pairs) => enclosed(f, "{", &entries(pairs), "}"),
            Self::Tuple(items) => match items.as_slice() {
                // `(int)[1]` would be a list of ints; `("int")[1]` is an element of a column.
                [Self::Column(column)] if NativeType::from_name(column).is_some() => {
                    write!(f, "(\"{column}\")")
                }
                items => enclosed(f, "(", items, ")"),
            },
            Self::Field { of, field } => {
                // `1.f` would begin with a float.
                let space = optional(ends_in_number(of), " ");
                write!(f, "{of}{space}.{}", Name(field))
            }
            Self::Element { of, key } => write!(f, "{of}[{key}]"),
            Self::Slice { of, from, to } => {
                write!(f, "{of}[")?;
                if let Some(from) = from {
                    // `1...2` would be read as a float; a space keeps them apart.
                    let from = from.to_string();
                    let space = if from.ends_with('.') { " " } else { "" };
                    write!(f, "{from}{space}")?;
                }
                f.write_str("..")?;
                if let Some(to) = to {
                    write!(f, "{to}")?;
                }
                f.write_str("]")
            }
            Self::Negate(of) => write!(f, "{}", Negated(of.as_ref())),
            Self::Binary {
                left,
                operator,
                right,
            } => write!(f, "{left} {operator} {right}"),
        }
    }
}

/// Whether the printed form of `expression` ends in a number.
fn ends_in_number(expression: &Expression) -> bool {
    match expression {
        Expression::Literal(literal) => {
            matches!(literal.kind, LiteralKind::Integer | LiteralKind::Float)
        }
        Expression::TypeHint { of, .. } => ends_in_number(of),
        _ => false,
    }
}

impl Display for InValues {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::List(items) => enclosed(f, "(", items, ")"),
            Self::Marker(marker) => write!(f, "{marker}"),
        }
    }
}

impl Display for NativeType {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Display for TypeName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Native(native) => write!(f, "{native}"),
            Self::List(element) => write!(f, "list<{element}>"),
            Self::Set(element) => write!(f, "set<{element}>"),
            Self::Map(key, value) => write!(f, "map<{}>", Pair(key, ", ", value)),
            Self::Tuple(components) => enclosed(f, "tuple<", components, ">"),
            Self::Vector(element, dimensions) => write!(f, "vector<{element}, {dimensions}>"),
            Self::Frozen(inner) => write!(f, "frozen<{inner}>"),
            Self::User(name) => write!(f, "{}", UserTypeName(name)),
            Self::Custom(class) => f.write_str(&quote_string(class)),
        }
    }
}
