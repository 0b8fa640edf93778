//! Prints INSERT, UPDATE, DELETE and BATCH.

use super::select::where_clause;
use super::{Name, enclosed, names, optional, separated, using};
use crate::ast::{
    Assignment, Batch, BatchKind, Condition, ConditionTest, Delete, IfClause, Insert, InsertSource,
    JsonValue, Modification, Target, Update, Using,
};
use crate::quote::quote_string;
use std::fmt;
use std::fmt::{Display, Formatter};

impl Display for Insert {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "INSERT INTO {} {}", self.table, self.source)?;
        f.write_str(optional(self.if_not_exists, " IF NOT EXISTS"))?;
        write!(f, "{}", self.using)
    }
}

impl Display for InsertSource {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Values { columns, values } => {
                enclosed(f, "(", &names(columns), ")")?;
                enclosed(f, " VALUES (", values, ")")
            }
            Self::Json {
                value,
                default_unset,
            } => {
                write!(
                    f,
                    "JSON {value}{}",
                    optional(*default_unset, " DEFAULT UNSET")
                )
            }
        }
    }
}

impl Display for JsonValue {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(&quote_string(text)),
            Self::Marker(marker) => write!(f, "{marker}"),
        }
    }
}

/// Prints a leading space, unless the clause is empty.
impl Display for Using {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let options = [
            ("TIMESTAMP", self.timestamp.as_ref()),
            ("TTL", self.ttl.as_ref()),
            ("TIMEOUT", self.timeout.as_ref()),
        ];
        using(f, &options)
    }
}

impl Display for Update {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "UPDATE {}{} SET ", self.table, self.using)?;
        separated(f, &self.assignments, ", ")?;
        where_clause(f, &self.where_clause)?;
        if_clause(f, self.condition.as_ref())
    }
}

impl Display for Assignment {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let column = Name(self.column());
        match self {
            Self::Set { value, .. } => write!(f, "{column} = {value}"),
            Self::Add { value, .. } => write!(f, "{column} = {column} + {value}"),
            Self::Subtract { value, .. } if value.is_sum() => write!(f, "{column} -= {value}"),
            Self::Subtract { value, .. } => write!(f, "{column} = {column} - {value}"),
            Self::Prepend { value, .. } => write!(f, "{column} = {value} + {column}"),
            Self::Element { key, value, .. } => write!(f, "{column}[{key}] = {value}"),
            Self::Field { field, value, .. } => write!(f, "{column}.{} = {value}", Name(field)),
        }
    }
}

fn if_clause(f: &mut Formatter<'_>, clause: Option<&IfClause>) -> fmt::Result {
    match clause {
        None => Ok(()),
        Some(clause) => write!(f, " {clause}"),
    }
}

impl Display for IfClause {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exists => f.write_str("IF EXISTS"),
            Self::Conditions(conditions) => {
                f.write_str("IF ")?;
                separated(f, conditions, " AND ")
            }
        }
    }
}

impl Display for Condition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.test {
            ConditionTest::Compare { operator, value } => {
                write!(f, "{} {operator} {value}", self.target)
            }
            ConditionTest::In(values) => write!(f, "{} IN {values}", self.target),
        }
    }
}

impl Display for Target {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let column = Name(self.column());
        match self {
            Self::Column(_) => write!(f, "{column}"),
            Self::Element { key, .. } => write!(f, "{column}[{key}]"),
            Self::Field { field, .. } => write!(f, "{column}.{}", Name(field)),
        }
    }
}

impl Display for Delete {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("DELETE ")?;
        if !self.targets.is_empty() {
            separated(f, &self.targets, ", ")?;
            f.write_str(" ")?;
        }
        write!(f, "FROM {}{}", self.table, self.using)?;
        where_clause(f, &self.where_clause)?;
        if_clause(f, self.condition.as_ref())
    }
}

impl Display for Batch {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            BatchKind::Logged => "",
            BatchKind::Unlogged => "UNLOGGED ",
            BatchKind::Counter => "COUNTER ",
        };
        write!(f, "BEGIN {kind}BATCH{}", self.using)?;
        let space = if f.alternate() { "\n    " } else { " " };
        for statement in &self.statements {
            write!(f, "{space}{statement};")?;
        }
        let space = if f.alternate() { "\n" } else { " " };
        write!(f, "{space}APPLY BATCH")
    }
}

impl Display for Modification {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Insert(insert) => write!(f, "{insert}"),
            Self::Update(update) => write!(f, "{update}"),
            Self::Delete(delete) => write!(f, "{delete}"),
        }
    }
}
