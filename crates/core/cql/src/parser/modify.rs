//! Grammar rules for INSERT, UPDATE, DELETE and BATCH.

use super::{Failure, Parsed, Parser};
use crate::ast::{
    Assignment, Batch, BatchKind, Condition, ConditionTest, Delete, IfClause, Insert, InsertSource,
    JsonValue, Modification, Target, Update, Using,
};
use std::collections::BTreeSet;

impl Parser<'_> {
    pub(super) fn insert(&mut self) -> Parsed<Box<Insert>> {
        self.expect_all(&["INSERT", "INTO"])?;
        let table = self.table_name()?;
        let source = if self.accept("JSON") {
            self.insert_json()?
        } else {
            let columns = self.parenthesised(Self::column)?;
            self.expect("VALUES")?;
            let values = self.with_references(|parser| parser.parenthesised(Self::term))?;
            InsertSource::Values { columns, values }
        };
        let if_not_exists = self.if_not_exists()?;
        let using = self.using(true)?;
        Ok(Box::new(Insert {
            table,
            source,
            if_not_exists,
            using,
        }))
    }

    fn insert_json(&mut self) -> Parsed<InsertSource> {
        let value = match self.marker()? {
            Some(marker) => JsonValue::Marker(marker),
            None => JsonValue::Text(self.string()?),
        };
        let mut default_unset = false;
        if self.accept("DEFAULT") {
            default_unset = self.accept("UNSET");
            if !default_unset && !self.accept("NULL") {
                return self.no_viable();
            }
        }
        Ok(InsertSource::Json {
            value,
            default_unset,
        })
    }

    /// `USING TIMESTAMP t AND TTL t AND TIMEOUT d`, when it comes next.
    fn using(&mut self, with_ttl: bool) -> Parsed<Using> {
        let mut using = Using::default();
        if !self.accept("USING") {
            return Ok(using);
        }
        loop {
            let start = self.position;
            let (name, option) = if with_ttl && self.accept("TTL") {
                ("TTL", &mut using.ttl)
            } else if self.accept("TIMESTAMP") {
                ("TIMESTAMP", &mut using.timestamp)
            } else if self.accept("TIMEOUT") {
                ("TIMEOUT", &mut using.timeout)
            } else if with_ttl {
                return self.no_viable();
            } else {
                return Err(self.mismatch("TIMESTAMP"));
            };
            if option.is_some() {
                return Err(Self::reject_at(
                    start,
                    format!("{name} is given more than once"),
                ));
            }
            *option = Some(if name == "TIMEOUT" {
                self.duration_or_marker(name)?
            } else {
                self.integer_or_marker()?
            });
            // As in Cassandra, which has no TIMEOUT, any other continuation of a DELETE's timestamp is an error at AND.
            let may_continue =
                with_ttl || using.timestamp.is_none() || self.at_all(&["AND", "TIMEOUT"]);
            if !may_continue || !self.accept("AND") {
                return Ok(using);
            }
        }
    }

    pub(super) fn update(&mut self) -> Parsed<Box<Update>> {
        self.expect("UPDATE")?;
        let table = self.table_name()?;
        let using = self.using(true)?;
        self.expect("SET")?;
        let start = self.position;
        let assignments = self.with_references(|parser| parser.list(Self::assignment))?;
        if let Some(column) = incompatible(&assignments) {
            let message = format!("Multiple incompatible setting of column {column}");
            return Err(Self::reject_at(start, message));
        }
        let where_clause = self.required_where()?;
        let condition = self.if_clause()?;
        Ok(Box::new(Update {
            table,
            using,
            assignments,
            where_clause,
            condition,
        }))
    }

    fn assignment(&mut self) -> Parsed<Assignment> {
        let column = self.column()?;
        if self.accept("=") {
            return self.whole_assignment(column);
        }
        if self.accept("+=") {
            return Ok(Assignment::Add {
                column,
                value: self.term()?,
            });
        }
        if self.accept("-=") {
            return Ok(Assignment::Subtract {
                column,
                value: self.term()?,
            });
        }
        if self.accept("[") {
            let key = self.term()?;
            self.expect_all(&["]", "="])?;
            return Ok(Assignment::Element {
                column,
                key,
                value: self.term()?,
            });
        }
        if self.accept(".") {
            let field = self.identifier()?;
            self.expect("=")?;
            return Ok(Assignment::Field {
                column,
                field,
                value: self.term()?,
            });
        }
        self.no_viable()
    }

    /// Parses the right side of `column =`: a term, `column + t`, `column - t` or `t + column`.
    fn whole_assignment(&mut self, column: String) -> Parsed<Assignment> {
        let start = self.position;
        if !self.at_column_reference(0) {
            let value = self.term()?;
            if !self.accept("+") {
                return Ok(Assignment::Set { column, value });
            }
            if self.column()? != column {
                return Err(other_column_error(start, "X = <value> + X"));
            }
            return Ok(Assignment::Prepend { column, value });
        }
        let same = self.column()? == column;
        let adds = self.accept("+");
        if !adds && !self.accept("-") {
            return self.no_viable();
        }
        let value = self.term()?;
        // The term is subtracted as a whole, so `v = v - 1 - 2` would add 1.
        if self.in_transaction && !adds && value.is_sum() {
            let message = "X = X - a - b and X = X - a + b are ambiguous: write X -= <value>, or put the value in parentheses";
            return Err(Self::reject_at(start, message));
        }
        match (same, adds) {
            (true, true) => Ok(Assignment::Add { column, value }),
            (true, false) => Ok(Assignment::Subtract { column, value }),
            (false, true) => Err(other_column_error(start, "X = X + <value>")),
            (false, false) => Err(other_column_error(start, "X = X - <value>")),
        }
    }

    pub(super) fn delete(&mut self) -> Parsed<Box<Delete>> {
        self.expect("DELETE")?;
        let targets = if self.at("FROM") {
            Vec::new()
        } else {
            self.list(Self::target)?
        };
        self.expect("FROM")?;
        let table = self.table_name()?;
        let using = self.using(false)?;
        let where_clause = self.required_where()?;
        let condition = self.if_clause()?;
        Ok(Box::new(Delete {
            targets,
            table,
            using,
            where_clause,
            condition,
        }))
    }

    fn target(&mut self) -> Parsed<Target> {
        let column = self.column()?;
        if self.accept("[") {
            let key = self.term()?;
            self.expect("]")?;
            return Ok(Target::Element { column, key });
        }
        if self.accept(".") {
            return Ok(Target::Field {
                column,
                field: self.identifier()?,
            });
        }
        Ok(Target::Column(column))
    }

    fn if_clause(&mut self) -> Parsed<Option<IfClause>> {
        if !self.accept("IF") {
            return Ok(None);
        }
        // A column may be called `exists`; then a comparison follows.
        let compares = ["=", "!=", "<", "<=", ">", ">=", "IN", "CONTAINS", "[", "."]
            .into_iter()
            .any(|next| self.at_ahead(1, next));
        if !compares && self.accept("EXISTS") {
            return Ok(Some(IfClause::Exists));
        }
        self.conjunction(Self::condition)
            .map(|conditions| Some(IfClause::Conditions(conditions)))
    }

    fn condition(&mut self) -> Parsed<Condition> {
        let target = self.target()?;
        if self.accept("IN") {
            let test = ConditionTest::In(self.in_values(Self::term)?);
            return Ok(Condition { target, test });
        }
        let contains = match target {
            Target::Column(_) => self.accept_contains(),
            Target::Element { .. } | Target::Field { .. } => None,
        };
        let operator = match contains {
            Some(operator) => operator,
            None => self.comparison()?,
        };
        let test = ConditionTest::Compare {
            operator,
            value: self.term()?,
        };
        Ok(Condition { target, test })
    }

    pub(super) fn batch(&mut self) -> Parsed<Box<Batch>> {
        self.expect("BEGIN")?;
        let kind = if self.accept("UNLOGGED") {
            BatchKind::Unlogged
        } else if self.accept("COUNTER") {
            BatchKind::Counter
        } else {
            BatchKind::Logged
        };
        self.expect("BATCH")?;
        let using = self.using(true)?;
        let mut statements = Vec::new();
        while !self.at("APPLY") {
            statements.push(self.modification()?);
            self.accept(";");
        }
        self.expect_all(&["APPLY", "BATCH"])?;
        Ok(Box::new(Batch {
            kind,
            using,
            statements,
        }))
    }

    pub(super) fn modification(&mut self) -> Parsed<Modification> {
        if self.at("INSERT") {
            self.insert().map(Modification::Insert)
        } else if self.at("UPDATE") {
            self.update().map(Modification::Update)
        } else if self.at("DELETE") {
            self.delete().map(Modification::Delete)
        } else {
            Err(self.mismatch("APPLY"))
        }
    }
}

fn other_column_error(position: usize, form: &str) -> Failure {
    let message = format!("Only expressions of the form {form} are supported.");
    Parser::reject_at(position, message)
}

/// Returns the first column with conflicting assignments.
fn incompatible(assignments: &[Assignment]) -> Option<&str> {
    let mut touched = BTreeSet::new();
    let mut replaced = BTreeSet::new();
    let mut fields = BTreeSet::new();
    for assignment in assignments {
        let column = assignment.column();
        let first = touched.insert(column);
        let agrees = match assignment {
            Assignment::Set { .. } => replaced.insert(column) && first,
            Assignment::Field { field, .. } => {
                fields.insert((column, field)) && !replaced.contains(column)
            }
            Assignment::Add { .. }
            | Assignment::Subtract { .. }
            | Assignment::Prepend { .. }
            | Assignment::Element { .. } => !replaced.contains(column),
        };
        if !agrees {
            return Some(column);
        }
    }
    None
}
