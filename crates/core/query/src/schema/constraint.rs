//! Compiles `CHECK` clauses. The rules that depend on the column are checked when the change is applied.
//! Regular expressions are compiled by `SchemaPlan::check_patterns`.

use crate::error::{invalid, refused};
use crate::names::Names;
use quorate_cluster::{Comparison, Constraint, Level, Subject};
use quorate_cql::ast::{Check, LiteralKind, Operator};
use quorate_types::RequestError;

const CONSTANT_BYTES_MAX: usize = 8 << 10;

pub(super) fn compile(
    checks: &[Check],
    column: &str,
    names: &Names<'_>,
) -> Result<Vec<Constraint>, RequestError> {
    checks
        .iter()
        .map(|check| constraint(check, column, names))
        .collect()
}

/// Rejects a log entry that older nodes could not decode, even if it would change nothing.
pub(super) fn require_level(names: &Names<'_>) -> Result<(), RequestError> {
    names
        .metadata
        .level
        .require_level(Level::CONSTRAINTS, "A CHECK or NOT NULL constraint")
        .map_err(refused)
}

fn constraint(check: &Check, column: &str, names: &Names<'_>) -> Result<Constraint, RequestError> {
    require_level(names)?;
    let (subject, operator, bound) = match check {
        Check::NotNull => return Ok(Constraint::NotNull),
        Check::Value(name, operator, bound) if name == column => (Subject::Value, operator, bound),
        Check::Value(name, operator, bound) => {
            return Err(invalid(format!(
                "Constraint {name} {} {bound} was not specified on a column it operates on: {column} but on: {name}",
                operator.as_str()
            )));
        }
        Check::Function(name, compared) => match (name.as_str(), compared) {
            ("json", None) => return Ok(Constraint::Json),
            ("length", Some((operator, bound))) => (Subject::Length, operator, bound),
            ("octet_length", Some((operator, bound))) => (Subject::OctetLength, operator, bound),
            ("regexp", Some((operator, bound))) => (Subject::Regexp, operator, bound),
            ("json", _) => return Err(invalid("The JSON constraint takes no comparison")),
            ("length" | "octet_length" | "regexp", _) => {
                return Err(invalid(format!(
                    "The constraint function {name}() needs a comparison"
                )));
            }
            _ => return Err(invalid(format!("Unrecognized constraint function: {name}"))),
        },
    };
    if bound.text.len() > CONSTANT_BYTES_MAX {
        return Err(invalid(format!(
            "A constant in a constraint of column '{column}' is longer than {CONSTANT_BYTES_MAX} bytes"
        )));
    }
    let comparison = match operator {
        Operator::Equal => Comparison::Equal,
        Operator::NotEqual => Comparison::NotEqual,
        _ if subject == Subject::Regexp => {
            return Err(invalid(format!(
                "REGEXP constraint of relation '{}' is not supported. Only these are: [=, !=]",
                operator.as_str()
            )));
        }
        Operator::Less => Comparison::Less,
        Operator::LessOrEqual => Comparison::LessOrEqual,
        Operator::Greater => Comparison::Greater,
        Operator::GreaterOrEqual => Comparison::GreaterOrEqual,
        other => {
            return Err(invalid(format!(
                "A constraint cannot use {}",
                other.as_str()
            )));
        }
    };
    Ok(Constraint::Compare {
        subject,
        comparison,
        bound: bound.text.clone(),
        is_quoted: bound.kind == LiteralKind::String,
    })
}
