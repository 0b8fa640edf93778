//! The problems that a check reports.

use super::SourceTable;
use crate::Layout;
use quorate_value::CqlType;
use serde::Serialize;

/// A problem with one object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The kind and name of the object, such as `table shop.orders`.
    pub object: String,
    /// The problem and, where there is one, its remedy.
    pub message: String,
}

/// The problems of an import, by consequence.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Findings {
    /// Problems that prevent the import.
    pub blockers: Vec<Finding>,
    /// Details that are not imported exactly, or that could not be checked.
    pub approximations: Vec<Finding>,
    /// Tables that dual writes cannot keep equal.
    pub write_pauses: Vec<Finding>,
}

fn finding(object: &str, message: String) -> Finding {
    Finding {
        object: object.to_owned(),
        message,
    }
}

impl Findings {
    /// Adds a blocker.
    pub fn block(&mut self, object: &str, message: impl Into<String>) {
        self.blockers.push(finding(object, message.into()));
    }

    /// Adds an approximation.
    pub fn approximate(&mut self, object: &str, message: impl Into<String>) {
        self.approximations.push(finding(object, message.into()));
    }

    /// Adds a table that needs a write pause.
    pub fn pause(&mut self, object: &str, message: impl Into<String>) {
        self.write_pauses.push(finding(object, message.into()));
    }

    /// Adds a table that needs a write pause because of lightweight transactions.
    pub fn pause_conditional_writes(&mut self, object: &str) {
        self.pause(
            object,
            "it receives conditional writes, which each cluster evaluates separately",
        );
    }

    /// Adds the findings that follow from the column types of a table.
    pub fn review_columns(&mut self, table: &SourceTable) {
        let schema = &table.schema;
        let object = format!("table {}", schema.full_name());
        let names = |matches: &dyn Fn(&CqlType) -> bool| {
            let columns = schema
                .columns()
                .iter()
                .filter(|column| !column.is_primary_key() && matches(&column.cql_type));
            let names: Vec<&str> = columns.map(|column| column.name.as_str()).collect();
            (!names.is_empty()).then(|| names.join(", "))
        };
        if schema.is_counter() {
            self.pause(
                &object,
                "counter updates must be paused for the final --verify --fix",
            );
        }
        let layout = Layout::new(table);
        if !schema.is_counter()
            && let Some(names) = names(&|cql_type| !layout.has_times(cql_type))
        {
            self.approximate(&object, format!(
                "the write times and TTLs of {names} are estimated, because the source does not return them"
            ));
        }
        if let Some(names) = names(&|cql_type| matches!(cql_type, CqlType::List(_))) {
            self.approximate(
                &object,
                format!(
                    "lists ({names}) that are written during the import get a later write time"
                ),
            );
        }
        if schema.regulars().is_empty() {
            self.approximate(&object, "the write times and TTLs of its rows cannot be read, because it has no regular column");
        }
    }

    /// Compares the estimated, uncompressed size of all replicas with the disk space of the target.
    pub fn review_disk_space(&mut self, needed_bytes: u64, available_bytes: u64) {
        /// The highest compression ratio that an import may rely on.
        const COMPRESSION_RATIO_MAX: u64 = 4;
        let sizes = format!(
            "all replicas take about {} MiB before compression, and the target has space for {} MiB",
            needed_bytes >> 20,
            available_bytes >> 20
        );
        if needed_bytes / COMPRESSION_RATIO_MAX > available_bytes {
            self.block(
                "disk space",
                format!("{sizes}. Add space, or use --ignore-disk-space"),
            );
        } else if needed_bytes > available_bytes {
            self.approximate("disk space", sizes);
        }
    }
}
