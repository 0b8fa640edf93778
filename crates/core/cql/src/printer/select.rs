//! Prints SELECT and the relations of WHERE.

use super::{Name, enclosed, names, optional, separated, using};
use crate::ast::{Direction, Ordering, Relation, Select, SelectItem, Selection};
use std::fmt;
use std::fmt::{Display, Formatter};

impl Display for Select {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let json = optional(self.json, " JSON");
        let distinct = optional(self.distinct, " DISTINCT");
        let selection = modifier_quoted(self.selection.to_string());
        write!(f, "SELECT{json}{distinct} {selection} FROM {}", self.table)?;
        where_clause(f, &self.where_clause)?;
        if !self.group_by.is_empty() {
            enclosed(f, " GROUP BY ", &self.group_by, "")?;
        }
        if !self.order_by.is_empty() {
            enclosed(f, " ORDER BY ", &self.order_by, "")?;
        }
        if let Some(limit) = &self.per_partition_limit {
            write!(f, " PER PARTITION LIMIT {limit}")?;
        }
        if let Some(limit) = &self.limit {
            write!(f, " LIMIT {limit}")?;
        }
        f.write_str(optional(self.allow_filtering, " ALLOW FILTERING"))?;
        let options = [
            ("MAX_STALENESS", self.max_staleness.as_ref()),
            ("TIMEOUT", self.timeout.as_ref()),
        ];
        using(f, &options)
    }
}

/// A selection that begins with a column called `json` or `distinct` would be read as the
/// modifier; in quotes it is not.
fn modifier_quoted(selection: String) -> String {
    for word in ["json", "distinct"] {
        let continues = |next: char| next.is_ascii_alphanumeric() || next == '_';
        if let Some(rest) = selection.strip_prefix(word)
            && !rest.starts_with(continues)
        {
            return format!("\"{word}\"{rest}");
        }
    }
    selection
}

/// ` WHERE a AND b`, when there is one.
pub(super) fn where_clause(f: &mut Formatter<'_>, relations: &[Relation]) -> fmt::Result {
    if relations.is_empty() {
        return Ok(());
    }
    f.write_str(" WHERE ")?;
    separated(f, relations, " AND ")
}

impl Display for Selection {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("*"),
            Self::Items(items) => separated(f, items, ", "),
        }
    }
}

impl Display for SelectItem {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.alias {
            Some(alias) => write!(f, "{} AS {}", self.expression, Name(alias)),
            None => write!(f, "{}", self.expression),
        }
    }
}

impl Display for Relation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Column {
                column,
                operator,
                value,
            } => {
                write!(f, "{} {operator} {value}", Name(column))
            }
            Self::In {
                column,
                is_negated,
                values,
            } => {
                let not = optional(*is_negated, " NOT");
                write!(f, "{}{not} IN {values}", Name(column))
            }
            Self::IsNotNull { column } => write!(f, "{} IS NOT NULL", Name(column)),
            Self::Element {
                column,
                key,
                operator,
                value,
            } => {
                write!(f, "{}[{key}] {operator} {value}", Name(column))
            }
            Self::Columns {
                columns,
                operator,
                value,
            } => {
                enclosed(f, "(", &names(columns), ")")?;
                write!(f, " {operator} {value}")
            }
            Self::ColumnsIn { columns, values } => {
                enclosed(f, "(", &names(columns), ")")?;
                write!(f, " IN {values}")
            }
            Self::Token {
                columns,
                operator,
                value,
            } => {
                enclosed(f, "token(", &names(columns), ")")?;
                write!(f, " {operator} {value}")
            }
            Self::CustomIndex { index, value } => write!(f, "expr({index}, {value})"),
        }
    }
}

impl Display for Ordering {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Name(&self.column))?;
        if let Some(term) = &self.ann_of {
            write!(f, " ANN OF {term}")?;
        }
        f.write_str(optional(self.direction == Direction::Descending, " DESC"))
    }
}

impl Display for Direction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
