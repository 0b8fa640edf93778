//! The short description of a table that `\d` shows: its columns, its key, and the options that differ from the
//! defaults.
//!
//! It is a digest of the server's CREATE TABLE statement, so it needs no other permission, and shows new options and
//! column clauses without knowing them.

use super::text;
use crate::format::printable;
use quorate_cli::table::{Alignment, plain};
use quorate_client::Row;
use quorate_cql::tokens;
use std::fmt::Write;
use std::ops::Range;

/// The options of a new table, as DESCRIBE prints them.
const DEFAULT_OPTIONS: &[&str] = &[
    "additional_write_policy = '99p'",
    "allow_auto_snapshot = true",
    "bloom_filter_fp_chance = 0.01",
    "caching = {'keys': 'ALL', 'rows_per_partition': 'NONE'}",
    "cdc = false",
    "comment = ''",
    "compaction = {'class': 'org.apache.cassandra.db.compaction.SizeTieredCompactionStrategy', 'max_threshold': '32', 'min_threshold': '4'}",
    "compression = {'chunk_length_in_kb': '16', 'class': 'org.apache.cassandra.io.compress.LZ4Compressor'}",
    "crc_check_chance = 1.0",
    "default_time_to_live = 0",
    "extensions = {}",
    "gc_grace_seconds = 864000",
    "incremental_backups = true",
    "max_index_interval = 2048",
    "memtable = 'default'",
    "memtable_flush_period_in_ms = 0",
    "min_index_interval = 128",
    "read_repair = 'BLOCKING'",
    "speculative_retry = '99p'",
];

/// Summarizes the result of a DESCRIBE. Returns `None` unless it describes one table.
pub(crate) fn summarize_table(rows: &[Row]) -> Option<String> {
    let (table, dependents) = rows.split_first()?;
    let mut summary = summarize_statement(&text(table, "create_statement"))?;
    for (kind, title, column) in [
        ("index", "Indexes", "create_statement"),
        ("materialized_view", "Views", "name"),
    ] {
        let entries = dependents.iter().filter(|row| text(row, "type") == kind);
        push_list(&mut summary, title, entries.map(|row| text(row, column)));
    }
    summary.push('\n');
    Some(summary)
}

fn summarize_statement(statement: &str) -> Option<String> {
    let lines = lines(statement.strip_suffix(';')?);
    let (header, body) = lines.split_first()?;
    let name = header.strip_prefix("CREATE TABLE ")?.strip_suffix(" (")?;
    let (declarations, clauses) =
        body.split_at(body.iter().position(|line| line.starts_with(") WITH "))?);

    let mut key = String::new();
    let mut columns = Vec::new();
    for line in declarations {
        let declaration = line.trim_end_matches(',');
        if let Some(names) = declaration.strip_prefix("PRIMARY KEY ") {
            names.clone_into(&mut key);
        } else if let Some(declaration) = declaration.strip_suffix(" PRIMARY KEY") {
            let column = split_declaration(declaration)?;
            key = format!("({})", column[0]);
            columns.push(column);
        } else {
            columns.push(split_declaration(declaration)?);
        }
    }
    // Any other line is a further statement, which the summary would hide.
    let options: Vec<&str> = clauses
        .iter()
        .map(|line| {
            line.strip_prefix(") WITH ")
                .or_else(|| line.strip_prefix("AND "))
        })
        .collect::<Option<_>>()?;

    let titles = ["Column", "Type", "Modifiers"].map(|title| (title, Alignment::Left));
    let table = plain(
        titles,
        columns
            .iter()
            .map(|column| column.map(|cell| printable(cell.to_owned()))),
    );
    let mut summary = format!("\nTable {name}\n\n{table}\nPrimary key: {key}\n");
    let changed = options
        .into_iter()
        .filter(|option| !DEFAULT_OPTIONS.contains(option));
    push_list(&mut summary, "Options", changed.map(str::to_owned));
    Some(summary)
}

/// Splits a statement into trimmed lines. A line feed inside a string or a quoted name does not end a line.
fn lines(statement: &str) -> Vec<&str> {
    let mut lines: Vec<Range<usize>> = Vec::new();
    for token in tokens(statement) {
        let previous_end = lines.last().map_or(0, |line| line.end);
        let gap = statement
            .get(previous_end..token.range.start)
            .unwrap_or_default();
        match lines.last_mut() {
            Some(line) if !gap.contains('\n') => line.end = token.range.end,
            _ => lines.push(token.range),
        }
    }
    lines
        .into_iter()
        .filter_map(|line| statement.get(line))
        .collect()
}

/// Splits a column's declaration into its name, its type, and the rest.
fn split_declaration(declaration: &str) -> Option<[&str; 3]> {
    let (name, rest) = declaration.split_at_checked(tokens(declaration).next()?.range.end)?;
    let rest = rest.trim_start();
    // Outside of quoted names, a type has spaces only after commas.
    let type_end = tokens(rest)
        .map(|token| token.range.end)
        .find(|end| {
            let (before, after) = rest.split_at(*end);
            after.starts_with(' ') && !before.ends_with(',')
        })
        .unwrap_or(rest.len());
    let (cql_type, modifiers) = rest.split_at(type_end);
    Some([name, cql_type, modifiers.trim_start()])
}

/// Appends a title and its indented entries, unless there are none.
fn push_list(summary: &mut String, title: &str, entries: impl Iterator<Item = String>) {
    for (index, entry) in entries.enumerate() {
        // Writing to a string cannot fail.
        if index == 0 {
            let _ = writeln!(summary, "{title}:");
        }
        let _ = writeln!(summary, "    {}", printable(entry));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_has_the_columns_the_key_and_only_the_changed_options() {
        let statement = "CREATE TABLE shop.carts (\n    user text,\n    \"It em\" int CHECK \"It em\" < 9,\n    \
             tags map<text, int> static,\n    PRIMARY KEY (user, \"It em\")\n\
             ) WITH CLUSTERING ORDER BY (\"It em\" DESC)\n    AND cdc = false\n    \
             AND comment = 'two\nlines'\n    AND speculative_retry = '99p';";
        let expected = [
            "",
            "Table shop.carts",
            "",
            "Column   Type            Modifiers",
            "user     text",
            "\"It em\"  int             CHECK \"It em\" < 9",
            "tags     map<text, int>  static",
            "",
            "Primary key: (user, \"It em\")",
            "Options:",
            "    CLUSTERING ORDER BY (\"It em\" DESC)",
            "    comment = 'two\\nlines'",
            "",
        ];
        assert_eq!(summarize_statement(statement), Some(expected.join("\n")));
    }

    #[test]
    fn key_of_one_column_is_found_in_its_declaration() {
        let statement = "CREATE TABLE shop.t (\n    k int PRIMARY KEY\n) WITH cdc = false;";
        let summary = summarize_statement(statement).unwrap();
        assert!(
            summary.ends_with("k       int\n\nPrimary key: (k)\n"),
            "{summary}"
        );
    }

    #[test]
    fn other_objects_have_no_summary() {
        assert_eq!(
            summarize_statement("CREATE TYPE shop.address (\n    city text\n);"),
            None
        );
        assert_eq!(summarize_table(&[]), None);
    }
}
