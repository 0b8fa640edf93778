//! Column constraints: their definitions, and the rules for a valid set of them. `quorate_query` enforces them.

use crate::{Column, ColumnKind, Level, Refused, TableSchema};
use bytes::Bytes;
use quorate_value::text::parse_text;
use quorate_value::{CqlType, Scalar};
use std::cmp::Ordering;
use std::fmt;

const COLUMN_CONSTRAINTS_MAX: usize = 100;

/// A condition on the values that are written to a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Constraint {
    /// Every write of a row must give the column a value.
    NotNull,
    /// The value is a JSON document.
    Json,
    /// A property of the value is compared with a constant.
    Compare {
        /// The property.
        subject: Subject,
        /// The operator.
        comparison: Comparison,
        /// The constant as it was written, without quotes.
        bound: String,
        /// Whether it had quotes.
        is_quoted: bool,
    },
}

/// The left side of [`Constraint::Compare`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// The value itself.
    Value,
    /// Its length in UTF-16 code units, or in bytes for a blob.
    Length,
    /// Its length in bytes.
    OctetLength,
    /// The value, which equals a regular expression if all of it matches.
    Regexp,
}

/// The operator of [`Constraint::Compare`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// `=`
    Equal,
    /// `!=`
    NotEqual,
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
}

impl Comparison {
    /// Returns whether the comparison holds if the subject has this order relative to the constant.
    pub const fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Equal => "=",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
        })
    }
}

impl Subject {
    const fn name(self) -> &'static str {
        match self {
            Self::Value => "scalar",
            Self::Length => "LENGTH",
            Self::OctetLength => "OCTET_LENGTH",
            Self::Regexp => "REGEXP",
        }
    }

    /// Returns the type of this property of a column, and the value of a constant for it.
    pub fn parse(self, column: &Column, bound: &str) -> Result<(CqlType, Bytes), Refused> {
        let cql_type = match self {
            Self::Value => column.cql_type.clone(),
            Self::Length | Self::OctetLength => Scalar::Int.into(),
            Self::Regexp => Scalar::Text.into(),
        };
        match parse_text(&cql_type, bound) {
            Ok(value) if !value.is_empty() || self == Self::Regexp => Ok((cql_type, value)),
            _ => Err(Refused::Invalid(format!(
                "Cannot parse constraint value from {bound} for column '{}'",
                column.name
            ))),
        }
    }
}

impl Constraint {
    /// Returns the condition in CQL, for a column whose name is written as `column`.
    pub fn cql(&self, column: &str) -> String {
        match self {
            Self::NotNull => "NOT NULL".to_owned(),
            Self::Json => "JSON".to_owned(),
            Self::Compare {
                subject,
                comparison,
                bound,
                is_quoted,
            } => {
                let bound = if *is_quoted {
                    format!("'{}'", bound.replace('\'', "''"))
                } else {
                    bound.clone()
                };
                match subject {
                    Subject::Value => format!("{column} {comparison} {bound}"),
                    function => format!("{}() {comparison} {bound}", function.name()),
                }
            }
        }
    }

    fn check_type(&self, column: &Column) -> Result<(), Refused> {
        let scalar = column.cql_type.scalar();
        let is_text = matches!(scalar, Some(Scalar::Text | Scalar::Ascii));
        let (is_allowed, types) = match self {
            Self::NotNull => return Ok(()),
            Self::Json
            | Self::Compare {
                subject: Subject::Regexp,
                ..
            } => (is_text, "text or ascii"),
            Self::Compare {
                subject: Subject::Value,
                ..
            } => (
                column.cql_type.is_numeric()
                    || matches!(
                        scalar,
                        Some(Scalar::Date | Scalar::Time | Scalar::Timestamp)
                    ),
                "numeric, date, time or timestamp",
            ),
            Self::Compare { .. } => (
                is_text || scalar == Some(Scalar::Blob),
                "text, ascii or blob",
            ),
        };
        if is_allowed {
            return Ok(());
        }
        let (name, cql_type) = (&column.name, &column.cql_type);
        Err(Refused::Invalid(format!(
            "Constraint {} can be used only for {types} columns, but {name} is of type {cql_type}",
            self.cql(name)
        )))
    }
}

impl Level {
    /// Validates the constraints of a new or changed table.
    pub(crate) fn check_constraints(self, table: &TableSchema) -> Result<(), Refused> {
        for column in table.constrained_columns() {
            self.require_level(Level::CONSTRAINTS, "A CHECK or NOT NULL constraint")?;
            check_column(table, column)?;
            check_satisfiable(column)?;
        }
        Ok(())
    }
}

fn check_column(table: &TableSchema, column: &Column) -> Result<(), Refused> {
    let Column {
        name,
        cql_type,
        constraints,
        ..
    } = column;
    let refusal = if constraints.len() > COLUMN_CONSTRAINTS_MAX {
        format!("Column '{name}' has more than {COLUMN_CONSTRAINTS_MAX} constraints")
    } else if *cql_type == Scalar::Counter {
        format!("Constraint cannot be defined on the counter column {name}")
    } else if cql_type.is_multi_cell() {
        format!(
            "Constraint cannot be defined on the column {name} of type {cql_type} for the table {}. When using collections, constraints can be used only of frozen collections.",
            table.full_name()
        )
    } else if column.is_primary_key() && constraints.contains(&Constraint::NotNull) {
        let key = if matches!(column.kind, ColumnKind::PartitionKey(_)) {
            "partition"
        } else {
            "clustering"
        };
        format!("NOT_NULL constraint can not be specified on a {key} key column '{name}'")
    } else {
        return constraints
            .iter()
            .try_for_each(|one| one.check_type(column));
    };
    Err(Refused::Invalid(refusal))
}

/// Parses the constants of a column, and rejects two comparisons that contradict each other.
fn check_satisfiable(column: &Column) -> Result<(), Refused> {
    use Ordering::{Equal, Greater, Less};
    let mut earlier: Vec<(&Constraint, Subject, Comparison, Bytes)> = Vec::new();
    for constraint in &column.constraints {
        let Constraint::Compare {
            subject,
            comparison,
            bound,
            ..
        } = constraint
        else {
            continue;
        };
        let (cql_type, bound) = subject.parse(column, bound)?;
        for (other, _, other_comparison, other_bound) in earlier
            .iter()
            .filter(|one| one.1 == *subject && one.1 != Subject::Regexp)
        {
            // The orders that a value can have relative to the earlier constant, and to this one.
            let order = cql_type.compare(other_bound, &bound);
            let places = [
                (Less, Less),
                (Equal, order),
                (order.reverse(), order),
                (order.reverse(), Equal),
                (Greater, Greater),
            ];
            if !places
                .iter()
                .any(|(first, second)| other_comparison.holds(*first) && comparison.holds(*second))
            {
                let (first, second) = (other.cql(&column.name), constraint.cql(&column.name));
                return Err(Refused::Invalid(format!(
                    "Constraints of {} are not satisfiable: {first}, {second}",
                    subject.name()
                )));
            }
        }
        earlier.push((constraint, *subject, *comparison, bound));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::definition;
    use crate::{Metadata, SchemaChange, TableChange, Transformation};
    use quorate_types::Epoch;

    #[test]
    fn constraints_need_level_5_and_survive_encoding() {
        let compare = Constraint::Compare {
            subject: Subject::Length,
            comparison: Comparison::Less,
            bound: "4".to_owned(),
            is_quoted: false,
        };
        let constraints = vec![Constraint::NotNull, Constraint::Json, compare];
        let mut definition = definition("t", "k int, v text", "k", "");
        definition.columns[1].constraints.clone_from(&constraints);
        let table = TableSchema::from_definition(&definition, Epoch::NONE).unwrap();
        let mut metadata = Metadata::empty("test");
        metadata.level = Level(4);
        assert!(
            metadata
                .level
                .check_constraints(&table)
                .unwrap_err()
                .to_string()
                .contains("requires format level 5")
        );
        metadata.level = Level(5);
        metadata.level.check_constraints(&table).unwrap();
        let change = TableChange::ConstrainColumn {
            name: "v".to_owned(),
            constraints,
            if_exists: true,
        };
        for change in [
            SchemaChange::CreateTable {
                definition,
                if_not_exists: false,
            },
            SchemaChange::AlterTable {
                keyspace: "k".to_owned(),
                table: "t".to_owned(),
                change,
                if_exists: false,
            },
        ] {
            let entry = Transformation::Schema(change);
            assert_eq!(Transformation::decode(&entry.encode()).unwrap(), entry);
        }
    }
}
