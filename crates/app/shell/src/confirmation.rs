//! Asks before a statement that was typed at the prompt drops an object or empties a table.

use crate::format::printable;
use crate::output::Output;
use crate::vocabulary::is_among;
use quorate_cql::{TokenKind, tokens};
use std::io;

/// The number of characters of the statement that the question repeats.
const SHOWN_CHARS_MAX: usize = 200;

/// Returns whether a statement is a DROP, a TRUNCATE, or an ALTER TABLE that drops columns.
pub(crate) fn is_destructive(cql: &str) -> bool {
    let mut words = tokens(cql)
        .filter(|token| token.kind != TokenKind::Comment)
        .filter_map(|token| cql.get(token.range));
    let verb = words.next().unwrap_or_default();
    if !is_among(verb, "ALTER") {
        return is_among(verb, "DROP TRUNCATE");
    }
    // A second ALTER changes one column, as in `ALTER TABLE t ALTER c DROP MASKED`.
    words
        .next()
        .is_some_and(|object| is_among(object, "TABLE COLUMNFAMILY"))
        && words
            .find(|word| is_among(word, "ALTER DROP"))
            .is_some_and(|word| is_among(word, "DROP"))
}

/// Shows the statement, and returns whether the user wants to run it.
pub(crate) async fn confirm(
    output: &mut Output,
    cql: &str,
    cluster: Option<&str>,
) -> io::Result<bool> {
    let Some(terminal) = output.prompt_terminal() else {
        return Ok(true);
    };
    let statement = printable(format!("{cql:.SHOWN_CHARS_MAX$}"));
    let place = cluster.map_or_else(String::new, |name| format!(" on the cluster '{name}'"));
    output.note(&format!("About to run{}: {statement}", printable(place)))?;
    let answer = tokio::task::spawn_blocking(move || terminal.confirms());
    Ok(answer.await.unwrap_or(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drops_and_truncations_are_destructive() {
        for cql in [
            "DROP KEYSPACE shop",
            "/* old */ drop table if exists t",
            "TRUNCATE t",
            "ALTER TABLE shop.t DROP (a, b)",
        ] {
            assert!(is_destructive(cql), "{cql}");
        }
        for cql in [
            "",
            "SELECT \"drop\" FROM t",
            "GRANT DROP ON TABLE t TO ada",
            "ALTER TABLE t ALTER c DROP MASKED",
            "ALTER TABLE t WITH comment = 'DROP'",
        ] {
            assert!(!is_destructive(cql), "{cql}");
        }
    }
}
