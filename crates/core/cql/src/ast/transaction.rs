//! Syntax nodes for `BEGIN TRANSACTION … COMMIT TRANSACTION`.

use super::{Expression, Modification, Operator, Select};

/// `BEGIN TRANSACTION … COMMIT TRANSACTION`. Every part may be empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// Whether it has `RETURNING APPLIED`, which adds the column `[applied]` to the result.
    pub returns_applied: bool,
    /// The rows that references can name.
    pub lets: Vec<Let>,
    /// The SELECT that produces the result.
    pub returning: Option<Returning>,
    /// The conditions of `IF … THEN`, which guard all statements.
    pub conditions: Vec<TransactionCondition>,
    /// The writes, in the order written. Their values may contain [references](Expression::Reference).
    pub statements: Vec<Modification>,
}

/// `LET name = (SELECT …)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Let {
    /// The name of the row.
    pub name: String,
    /// The query. It has a selection, WHERE, and optionally LIMIT.
    pub select: Select,
}

/// The SELECT of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Returning {
    /// `SELECT … FROM …`
    Rows(Box<Select>),
    /// `SELECT a.v, b.m[k]`: references, or their fields or elements. Never empty.
    References(Vec<Expression>),
}

/// One condition of a transaction's IF.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionCondition {
    /// `a IS NULL` or `a.v IS NOT NULL`
    IsNull {
        /// The row or value to test.
        of: Expression,
        /// IS NOT NULL.
        is_negated: bool,
    },
    /// `a.v < t`
    Compare {
        /// The left side.
        left: Expression,
        /// `=`, `!=` or a slice operator.
        operator: Operator,
        /// The right side.
        right: Expression,
    },
}

impl Expression {
    /// Returns the name of the row in the first [reference](Self::Reference) of a term, if it has any.
    pub fn referenced_row(&self) -> Option<&str> {
        match self {
            Self::Reference { row, .. } => Some(row),
            Self::Column(_) | Self::Literal(_) | Self::Null | Self::Marker(_) | Self::CountRows => {
                None
            }
            Self::List(parts)
            | Self::Set(parts)
            | Self::Tuple(parts)
            | Self::Function {
                arguments: parts, ..
            } => parts.iter().find_map(Self::referenced_row),
            Self::MapOrUserType(entries) => entries
                .iter()
                .find_map(|(key, value)| key.referenced_row().or_else(|| value.referenced_row())),
            Self::CellMetadata { of, .. }
            | Self::TypeHint { of, .. }
            | Self::Cast { of, .. }
            | Self::Field { of, .. }
            | Self::Element { of, .. }
            | Self::Slice { of, .. }
            | Self::Negate(of) => of.referenced_row(),
            Self::Binary { left, right, .. } => {
                left.referenced_row().or_else(|| right.referenced_row())
            }
        }
    }
}
