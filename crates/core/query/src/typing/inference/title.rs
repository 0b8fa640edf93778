//! Formats expressions for result column names and error messages.

use super::{InferredExpr, field_name, is_user_type};
use crate::names::native_type;
use crate::steps;
use crate::term::literal;
use quorate_cql::ast::{Expression, TypeName};
use quorate_value::CqlType;
use std::fmt;

/// Displays an expression as the name of its result column, when it has no alias.
pub(super) struct Title<'a>(pub(super) &'a InferredExpr<'a>);

impl fmt::Display for Title<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        steps::count();
        match (self.0.written, self.0.parts.as_slice()) {
            (Expression::Literal(literal), _) => f.write_str(&literal::shown(literal)),
            (Expression::Null, _) => f.write_str("NULL"),
            (Expression::Marker(marker), _) => match &marker.name {
                None => f.write_str("?"),
                Some(name) => write!(f, ":{name}"),
            },
            (Expression::Column(name), _) => f.write_str(name),
            (Expression::CountRows, _) => f.write_str("count"),
            (Expression::Function { name, .. }, arguments) => {
                let keyspace = self.0.user_keyspace.as_deref();
                // A constant is never null, so this counts rows.
                if let (None, "count", [only]) = (keyspace, name.name.as_str(), arguments)
                    && matches!(only.written, Expression::Literal(_))
                {
                    return f.write_str("count");
                }
                let keyspace = keyspace.or(name.keyspace.as_deref());
                write!(f, "{}.{}", keyspace.unwrap_or("system"), name.name)?;
                list(f, "(", arguments.iter().map(Title), ")")
            }
            (Expression::CellMetadata { kind, .. }, [of]) => {
                write!(f, "{}({})", kind.as_str(), Title(of))
            }
            (Expression::Cast { target, .. }, [of]) => {
                write!(f, "cast({} as {})", Title(of), native_type(*target))
            }
            (Expression::TypeHint { type_name, .. }, [of]) => match type_name {
                TypeName::Native(native) => write!(f, "({}){}", native_type(*native), Title(of)),
                _ => match self.0.own.cql_type() {
                    Some(CqlType::UserType(user_type)) => write!(
                        f,
                        "({}.{}){}",
                        user_type.keyspace,
                        user_type.name,
                        Title(of)
                    ),
                    _ => write!(f, "({type_name}){}", Title(of)),
                },
            },
            (Expression::Negate(_), [of]) => write!(f, "-{}", Title(of)),
            (Expression::Binary { operator, .. }, [left, right]) => {
                write!(f, "{} {operator} {}", Title(left), Title(right))
            }
            _ => self.composite(f),
        }
    }
}

impl Title<'_> {
    /// Formats a composite literal, or a selection of a part of a composite value.
    fn composite(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.0.written, self.0.parts.as_slice()) {
            (Expression::Tuple(_), parts) => list(f, "(", parts.iter().map(Title), ")"),
            (Expression::List(_), parts) => list(f, "[", parts.iter().map(Title), "]"),
            (Expression::Set(_), parts) => list(f, "{", parts.iter().map(Title), "}"),
            (written @ Expression::MapOrUserType(entries), values) if is_user_type(written) => {
                let fields = entries.iter().zip(values).map(|((name, _), value)| {
                    Entry(field_name(name).unwrap_or_default(), Title(value))
                });
                list(f, "{", fields, "}")
            }
            (Expression::MapOrUserType(_), parts) => {
                let entries = parts
                    .as_chunks()
                    .0
                    .iter()
                    .map(|[key, value]| Entry(Title(key), Title(value)));
                list(f, "{", entries, "}")
            }
            (Expression::Field { field, .. }, [of]) => write!(f, "{}.{field}", Title(of)),
            (Expression::Element { .. }, [of, key]) => write!(f, "{}[{}]", Title(of), Title(key)),
            (Expression::Slice { .. }, [of, from, to]) => {
                write!(f, "{}[{}..{}]", Title(of), Title(from), Title(to))
            }
            (Expression::Slice { from: None, .. }, [of, to]) => {
                write!(f, "{}[..{}]", Title(of), Title(to))
            }
            (Expression::Slice { .. }, [of, from]) => write!(f, "{}[{}..]", Title(of), Title(from)),
            (written, _) => write!(f, "{written}"),
        }
    }
}

/// Displays a map key or a field name with its value.
struct Entry<'a, K>(K, Title<'a>);

impl<K: fmt::Display> fmt::Display for Entry<'_, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.0, self.1)
    }
}

fn list(
    f: &mut fmt::Formatter<'_>,
    open: &str,
    items: impl Iterator<Item = impl fmt::Display>,
    close: &str,
) -> fmt::Result {
    f.write_str(open)?;
    for (index, item) in items.enumerate() {
        let separator = if index == 0 { "" } else { ", " };
        write!(f, "{separator}{item}")?;
    }
    f.write_str(close)
}
