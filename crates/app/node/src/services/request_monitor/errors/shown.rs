//! Describes the statement of a failed request without its values, and finds the table that the error concerns.

use crate::services::prepared::CachedStatement;
use crate::services::request_monitor::{first_table, redacted_text};
use quorate_cluster::{Metadata, TableSchema};
use quorate_cql::Names;
use quorate_cql::ast::Statement;
use quorate_types::{RequestError, TableId};
use std::sync::Arc;

const NOT_CQL: &str = "(a text that is not valid CQL)";

/// A statement as reports show it.
#[derive(Default)]
pub(super) struct ShownStatement {
    pub(super) text: Arc<str>,
    /// `None` if the table does not exist.
    pub(super) table_id: Option<TableId>,
    pub(super) keyspace: String,
    pub(super) table: String,
}

impl ShownStatement {
    pub(super) fn without_table(text: &str) -> Self {
        Self {
            text: text.into(),
            ..Self::default()
        }
    }

    pub(super) fn of_plan(statement: &CachedStatement, is_batch: bool) -> Self {
        let mut shown = Self {
            text: redacted_text(statement, is_batch),
            ..Self::default()
        };
        if let Some(table) = first_table(statement) {
            shown.set_table(table);
        }
        shown
    }

    /// Describes a text that has no plan. It keeps only the names that cannot be values with the wrong quotes.
    pub(super) fn of_text(text: &str, default_keyspace: Option<&str>, metadata: &Metadata) -> Self {
        // No part of an invalid text is safe to show, because a missing quote turns values into names.
        let Ok(statement) = quorate_cql::parse_statement(text) else {
            return Self::without_table(NOT_CQL);
        };
        let names = Names::of(&statement);
        let tables: Vec<_> = (names.tables.iter())
            .map(|name| {
                let keyspace = name.keyspace.as_deref().or(default_keyspace);
                let keyspace = keyspace.unwrap_or_default();
                (keyspace, name, metadata.table(keyspace, &name.name).ok())
            })
            .collect();
        let is_known = |word: &str| {
            !matches!(statement, Statement::Rows(_))
                || names.others.contains(word)
                || tables.iter().any(|(keyspace, name, table)| {
                    word == *keyspace
                        || word == name.name
                        || table.is_some_and(|table| has_or_had_column(table, word))
                })
        };
        let mut shown = Self::without_table(&statement.redacted_unless(is_known));
        // A missing table is the likely cause of the error.
        let missing = tables.iter().find(|(_, _, table)| table.is_none());
        if let Some((keyspace, name, table)) = missing.or(tables.first()) {
            shown.table_id = table.map(|table| table.id);
            (*keyspace).clone_into(&mut shown.keyspace);
            shown.table.clone_from(&name.name);
        }
        shown
    }

    fn set_table(&mut self, table: &TableSchema) {
        self.table_id = Some(table.id);
        self.keyspace.clone_from(&table.keyspace);
        self.table.clone_from(&table.name);
    }

    /// Takes the table that an error names, which in a batch or a transaction need not be the first.
    pub(super) fn take_table_from(&mut self, error: &RequestError, metadata: &Metadata) {
        let name = match error {
            RequestError::Unauthorized(message) => {
                let rest = message.split_once(" on <table ");
                rest.and_then(|(_, rest)| Some(rest.split_once('>')?.0))
            }
            _ => undefined_column(error).map(|(_, table)| table),
        };
        if let Some((keyspace, name)) = name.and_then(|name| name.split_once('.'))
            && let Ok(table) = metadata.table(keyspace.trim_matches('"'), name.trim_matches('"'))
        {
            self.set_table(table);
        }
    }

    /// Returns whether an error is about an undefined column whose name may be a value.
    pub(super) fn hides_column_of(&self, error: &RequestError, metadata: &Metadata) -> bool {
        undefined_column(error).is_some_and(|(name, _)| {
            let table = self.table_id.and_then(|id| metadata.table_by_id(id));
            let mut words = self.text.split([' ', ',', '(', ')', '[', '.']);
            let name = name.trim_matches('"');
            !table.is_some_and(|table| has_or_had_column(table, name))
                && !words.any(|word| word.trim_matches('"') == name)
        })
    }
}

/// Returns the column and the table of an error about an undefined column.
fn undefined_column(error: &RequestError) -> Option<(&str, &str)> {
    let RequestError::Invalid(message) = error else {
        return None;
    };
    let rest = message.strip_prefix("Undefined column name ")?;
    rest.rsplit_once(" in table ")
}

fn has_or_had_column(table: &TableSchema, name: &str) -> bool {
    table.column(name).is_some() || table.dropped_columns.iter().any(|one| one.name == name)
}
