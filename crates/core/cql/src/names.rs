//! Finds the names in a statement that cannot be values with the wrong quotes, and so are safe to show.

use crate::ast::{
    Insert, InsertSource, Modification, QualifiedName, Returning, RowStatement, Statement, Update,
};
use std::collections::BTreeSet;

/// The number of different tables that are kept.
const TABLES_MAX: usize = 16;

/// The names of a statement that stand where no value can.
#[derive(Debug, Default)]
pub struct Names<'a> {
    /// The first tables that it uses, each once.
    pub tables: Vec<&'a QualifiedName>,
    /// The columns that it writes, and the rows of a transaction.
    pub others: BTreeSet<&'a str>,
}

impl<'a> Names<'a> {
    /// Collects the names of a statement that reads or writes rows. Any other has none.
    pub fn of(statement: &'a Statement) -> Self {
        let mut names = Self::default();
        match statement {
            Statement::Rows(RowStatement::Select(select)) => names.add_table(&select.table),
            Statement::Rows(RowStatement::Insert(insert)) => names.add_insert(insert),
            Statement::Rows(RowStatement::Update(update)) => names.add_update(update),
            Statement::Rows(RowStatement::Delete(delete)) => names.add_table(&delete.table),
            Statement::Rows(RowStatement::Batch(batch)) => names.add_writes(&batch.statements),
            Statement::Rows(RowStatement::Transaction(transaction)) => {
                names.add_writes(&transaction.statements);
                for row in &transaction.lets {
                    names.add_table(&row.select.table);
                    names.others.insert(&row.name);
                }
                if let Some(Returning::Rows(select)) = &transaction.returning {
                    names.add_table(&select.table);
                }
            }
            Statement::Truncate(name) => names.add_table(name),
            _ => {}
        }
        names
    }

    fn add_table(&mut self, name: &'a QualifiedName) {
        if self.tables.len() < TABLES_MAX && !self.tables.contains(&name) {
            self.tables.push(name);
        }
    }

    fn add_writes(&mut self, writes: &'a [Modification]) {
        for write in writes {
            match write {
                Modification::Insert(insert) => self.add_insert(insert),
                Modification::Update(update) => self.add_update(update),
                Modification::Delete(delete) => self.add_table(&delete.table),
            }
        }
    }

    fn add_insert(&mut self, insert: &'a Insert) {
        self.add_table(&insert.table);
        if let InsertSource::Values { columns, .. } = &insert.source {
            self.others.extend(columns.iter().map(String::as_str));
        }
    }

    fn add_update(&mut self, update: &'a Update) {
        self.add_table(&update.table);
        for assignment in &update.assignments {
            self.others.insert(assignment.column());
        }
    }
}
