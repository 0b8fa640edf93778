//! Formats expressions for result column names and error messages.

use super::InferredExpr;
use crate::names::native_type;
use crate::steps;
use crate::term::literal;
use quorate_cql::ast::{Expression, TypeName};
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
                write!(f, "{}.{}(", keyspace.unwrap_or("system"), name.name)?;
                for (index, argument) in arguments.iter().enumerate() {
                    let separator = if index == 0 { "" } else { ", " };
                    write!(f, "{separator}{}", Title(argument))?;
                }
                f.write_str(")")
            }
            (Expression::CellMetadata { kind, .. }, [of]) => {
                write!(f, "{}({})", kind.as_str(), Title(of))
            }
            (Expression::Cast { target, .. }, [of]) => {
                write!(f, "cast({} as {})", Title(of), native_type(*target))
            }
            (Expression::TypeHint { type_name, .. }, [of]) => match type_name {
                TypeName::Native(native) => write!(f, "({}){}", native_type(*native), Title(of)),
                _ => write!(f, "({type_name}){}", Title(of)),
            },
            (Expression::Negate(_), [of]) => write!(f, "-{}", Title(of)),
            (Expression::Binary { operator, .. }, [left, right]) => {
                write!(f, "{} {operator} {}", Title(left), Title(right))
            }
            (Expression::Tuple(_), [of]) => write!(f, "({})", Title(of)),
            // Composite literals and selections of their parts.
            (written, _) => write!(f, "{written}"),
        }
    }
}
