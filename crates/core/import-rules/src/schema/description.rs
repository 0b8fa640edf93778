//! Reviews the output of DESCRIBE TABLE. Cassandra 6 shows a table's transactional mode and its constraints there, but
//! not in `system_schema`.

use super::{Findings, SourceTable};
use quorate_cql::tokens;

impl Findings {
    /// Adds the findings for the parts of the source's CREATE TABLE statement that are not imported.
    pub fn review_description(&mut self, table: &SourceTable, statement: &str) {
        let object = format!("table {}", table.schema.full_name());
        let name = table.cql_name();
        let words: Vec<&str> = tokens(statement)
            .filter_map(|token| statement.get(token.range))
            .collect();
        if let Some(mode) = transactional_mode(&words) {
            self.approximate(&object, format!(
                "its transactional_mode is not set by the import, because rows cannot be loaded into a transactional table. After the cut-over, run: ALTER TABLE {name} WITH transactional_mode = '{mode}'"
            ));
            self.pause(
                &object,
                "it may receive transactions, which dual writes cannot repeat in the target",
            );
        }
        // After a parenthesis or a comma, the word is the name of a column.
        let has_constraint = words
            .windows(2)
            .any(|pair| matches!(pair, [before, "CHECK"] if !matches!(*before, "(" | ",")));
        if has_constraint {
            self.approximate(&object, format!(
                "its CHECK constraints are not imported. To add one, run: ALTER TABLE {name} ALTER column CHECK ..."
            ));
        }
    }

    /// Adds a blocker for a table that is transactional in the target.
    pub fn block_transactional_target(&mut self, table: &SourceTable) {
        self.block(&format!("table {}", table.schema.full_name()), format!(
            "it is transactional in the target, so rows cannot be loaded with their write times. Run: ALTER TABLE {} WITH transactional_mode = 'off', and set the mode again after the cut-over",
            table.cql_name()
        ));
    }
}

/// Returns the mode to set in the target, or `None` if the table is not transactional.
fn transactional_mode(words: &[&str]) -> Option<&'static str> {
    // The options follow the columns, where the same words can be a constraint.
    let start = words.iter().position(|word| *word == "WITH")?;
    let mode = words
        .get(start..)?
        .windows(3)
        .rev()
        .find_map(|option| match option {
            ["transactional_mode", "=", mode] => Some(*mode),
            _ => None,
        })?;
    match mode {
        "'off'" => None,
        "'mixed_reads'" => Some("mixed_reads"),
        _ => Some("full"),
    }
}
