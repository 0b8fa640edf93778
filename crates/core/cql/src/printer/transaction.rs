//! Prints transactions.

use super::{Name, enclosed, optional, separated};
use crate::ast::{Let, Returning, Transaction, TransactionCondition};
use std::fmt;
use std::fmt::{Display, Formatter};

impl Display for Transaction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let [outer, inner, guarded] = if f.alternate() {
            ["\n", "\n    ", "\n        "]
        } else {
            [" "; 3]
        };
        f.write_str("BEGIN TRANSACTION")?;
        if self.returns_applied {
            f.write_str(" RETURNING APPLIED")?;
        }
        for named in &self.lets {
            write!(f, "{inner}{named};")?;
        }
        if let Some(returning) = &self.returning {
            write!(f, "{inner}{returning};")?;
        }
        let is_guarded = !self.conditions.is_empty();
        if is_guarded {
            write!(f, "{inner}IF ")?;
            separated(f, &self.conditions, " AND ")?;
            f.write_str(" THEN")?;
        }
        let space = if is_guarded { guarded } else { inner };
        for statement in &self.statements {
            write!(f, "{space}{statement};")?;
        }
        if is_guarded {
            write!(f, "{inner}END IF")?;
        }
        write!(f, "{outer}COMMIT TRANSACTION")
    }
}

impl Display for Let {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "LET {} = ({})", Name(&self.name), self.select)
    }
}

impl Display for Returning {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rows(select) => write!(f, "{select}"),
            Self::References(references) => enclosed(f, "SELECT ", references, ""),
        }
    }
}

impl Display for TransactionCondition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::IsNull { of, is_negated } => {
                write!(f, "{of} IS{} NULL", optional(*is_negated, " NOT"))
            }
            Self::Compare {
                left,
                operator,
                right,
            } => write!(f, "{left} {operator} {right}"),
        }
    }
}
