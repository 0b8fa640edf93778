//! Splits input into units: CQL statements and shell commands.
//!
//! A CQL statement ends at a semicolon, `\g`, `\G` or `\gset`. A shell command ends at a semicolon or at the end of the
//! line, except that `\!` and `\echo` take the whole line.
//! COPY continues while it is incomplete, and while the next line begins with WITH or AND.
//!
//! # Invariants
//!
//! * **U1** Units are in order and do not overlap. The text between them is blank or a comment.
//! * **U2** Only the last unit can be incomplete.

mod text;

pub(crate) use text::{SCRIPT_BYTES_MAX, normalize, read_script, utf8};

use crate::command::is_command_word;
use crate::copy;
use crate::habits::first_word;
use crate::vocabulary::is_among;
use quorate_cql::{Ending, Token, TokenKind, Unterminated, next_statement, tokens};
use std::ops::Range;

/// The maximum length of a command. Parsing takes many times as much memory.
pub(crate) const COMMAND_BYTES_MAX: usize = 1 << 20;

/// One statement or command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Unit {
    /// The byte range, without the semicolon.
    pub(crate) range: Range<usize>,
    /// The offset just after the terminator.
    pub(crate) end: usize,
    /// Whether this is a statement or a command.
    pub(crate) kind: UnitKind,
    /// Whether the unit needs no more input.
    pub(crate) is_complete: bool,
}

/// The kind of a unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnitKind {
    /// A statement for the server.
    Statement,
    /// A command of the shell.
    Command,
}

/// Splits text into units, lazily and in constant memory.
pub(crate) fn units(text: &str) -> impl Iterator<Item = Unit> {
    std::iter::successors(next_unit(text, 0), |previous| next_unit(text, previous.end))
}

fn next_unit(text: &str, offset: usize) -> Option<Unit> {
    let first = tokens_from(text, offset).find(|token| slice(text, token) != ";")?;
    if first.kind == TokenKind::Unterminated(Unterminated::Comment) {
        // An unclosed comment hides the rest of the script, which must not pass unnoticed.
        return Some(Unit {
            range: first.range,
            end: text.len(),
            kind: UnitKind::Statement,
            is_complete: false,
        });
    }
    if let Some(end) = verbatim_command_end(text, first.range.start) {
        return Some(whole(first.range.start..end, end));
    }
    if is_command_word(slice(text, &first)) {
        return Some(command(text, &first));
    }
    if let Some(end) = backslash_ending(text, first.range.start) {
        return Some(Unit {
            range: first.range.start..end,
            end,
            kind: UnitKind::Statement,
            is_complete: true,
        });
    }
    let statement = next_statement(text, first.range.start)?;
    Some(Unit {
        range: statement.range,
        end: statement.end,
        kind: UnitKind::Statement,
        is_complete: statement.ending == Ending::Semicolon,
    })
}

/// Returns the end of the line if `\!` or `\echo` is at `start`. Their arguments are not CQL, so a quote, a semicolon or
/// `--` has no effect on where they end.
fn verbatim_command_end(text: &str, start: usize) -> Option<usize> {
    let name = text.get(start..)?.strip_prefix('\\')?;
    let is_verbatim = name.starts_with('!')
        || name
            .strip_prefix("echo")
            .is_some_and(|rest| rest.starts_with([' ', '\t']));
    if !is_verbatim {
        return None;
    }
    Some(start + text.get(start..)?.lines().next()?.trim_end().len())
}

/// Returns the offset after the `\g`, `\G` or `\gset [prefix]` that ends the statement at `start`, if one precedes the
/// first semicolon.
fn backslash_ending(text: &str, start: usize) -> Option<usize> {
    let mut statement = tokens_from(text, start).take_while(|token| slice(text, token) != ";");
    let ending = statement.find(|token| {
        let before = text.get(start..token.range.start).unwrap_or_default();
        matches!(slice(text, token), "g" | "G" | "gset") && before.ends_with('\\')
    })?;
    if slice(text, &ending) == "gset"
        && let Some(prefix) = statement.next()
        && slice(text, &prefix).starts_with(char::is_alphabetic)
        && !text
            .get(ending.range.end..prefix.range.start)?
            .contains('\n')
    {
        return Some(prefix.range.end);
    }
    Some(ending.range.end)
}

/// Rejects a command whose path, value or command line is cut short by what CQL takes for a comment, as in a URL.
pub(crate) fn check_comment(text: &str, unit: &Unit) -> Result<(), String> {
    const TAKES_TEXT: &str = r"DEFINE PAGER \set \P \pset";
    const TAKES_PATH: &str = r"SOURCE CAPTURE EDIT RECEIPT \i \include \o \e \edit";
    let body = text.get(unit.range.clone()).unwrap_or_default();
    let after = text.get(unit.range.end..).unwrap_or_default();
    let rest = after.trim_start_matches([' ', '\t']);
    let Some(marker) = ["--", "//"]
        .into_iter()
        .find(|marker| rest.starts_with(marker))
    else {
        return Ok(());
    };
    let (word, argument) = first_word(body);
    let is_in_word = rest.len() == after.len()
        && !argument.is_empty()
        && !argument.ends_with(['\'', '"'])
        && !is_among(argument, "ON OFF");
    let is_option = rest
        .get(marker.len()..)
        .is_some_and(|name| name.starts_with(char::is_alphabetic));
    if is_among(word, TAKES_TEXT) && (is_in_word || is_option)
        || is_among(word, TAKES_PATH) && is_in_word
    {
        return Err(format!(
            "{marker} begins a comment. Put the value in single quotes, or spaces around {marker}."
        ));
    }
    Ok(())
}

/// Returns the tokens from an offset on, without comments.
fn tokens_from(text: &str, offset: usize) -> impl Iterator<Item = Token> {
    tokens(text.get(offset..).unwrap_or_default())
        .filter(|token| token.kind != TokenKind::Comment)
        .map(move |token| Token {
            range: offset + token.range.start..offset + token.range.end,
            ..token
        })
}

/// Returns whether every unit in the text is complete, so that it can be run.
pub(crate) fn is_complete(text: &str) -> bool {
    units(text).last().is_none_or(|last| last.is_complete)
}

/// Returns the error message for an incomplete unit at the start of `rest`, the end of a script.
pub(crate) fn incomplete_statement(rest: &str) -> String {
    const MESSAGE: &str = "Incomplete statement at end of file";
    let Some(TokenKind::Unterminated(open)) = tokens(rest).last().map(|token| token.kind) else {
        let is_open = next_statement(rest, 0).is_some_and(|last| last.ending == Ending::OpenBatch);
        let is_transaction = tokens_from(rest, 0)
            .take(4)
            .any(|token| is_among(slice(rest, &token), "TRANSACTION"));
        return if is_open && is_transaction {
            format!("{MESSAGE}: the transaction must end with COMMIT TRANSACTION;")
        } else {
            MESSAGE.to_owned()
        };
    };
    let opening = match open {
        Unterminated::Comment => "a comment (/*)",
        Unterminated::String => "a string (')",
        Unterminated::DollarString => "a string ($$)",
        Unterminated::QuotedIdentifier => "a quoted name (\")",
    };
    format!("{MESSAGE}: {opening} is never closed")
}

/// Returns the line number, starting at 1, of a byte offset.
pub(crate) fn line_of(text: &str, position: usize) -> usize {
    let before = text.as_bytes().get(..position).unwrap_or_default();
    before.split(|byte| *byte == b'\n').count()
}

fn slice<'t>(text: &'t str, token: &Token) -> &'t str {
    text.get(token.range.clone()).unwrap_or_default()
}

/// Returns the command that begins with the token `first`.
fn command(text: &str, first: &Token) -> Unit {
    let start = first.range.start;
    let is_copy = slice(text, first).eq_ignore_ascii_case("COPY");
    let mut range = start..start;
    let mut open = false;
    let mut semicolon_end = None;
    let is_complete_at = |end: usize| {
        !is_copy || copy::is_complete_command(text.get(start..end).unwrap_or_default())
    };
    // The line ends at which the command may end. Once it is complete at one, it is complete at all later ones, so
    // the first can be found without parsing the command again for each line.
    let mut line_ends = Vec::new();
    for token in tokens_from(text, start) {
        let word = slice(text, &token);
        if word == ";" {
            semicolon_end = Some(token.range.end);
            break;
        }
        let gap = text.get(range.end..token.range.start).unwrap_or_default();
        let is_option =
            is_copy && (word.eq_ignore_ascii_case("WITH") || word.eq_ignore_ascii_case("AND"));
        if gap.contains('\n') && !is_option {
            line_ends.push(range.end);
            if line_ends.len().is_power_of_two() && is_complete_at(range.end) {
                break;
            }
        }
        range.end = token.range.end;
        open = matches!(token.kind, TokenKind::Unterminated(_));
    }
    if line_ends.last().is_some_and(|end| is_complete_at(*end))
        && let Some(&end) = line_ends.get(line_ends.partition_point(|end| !is_complete_at(*end)))
    {
        return whole(start..end, end);
    }
    if let Some(end) = semicolon_end {
        return whole(range, end);
    }
    Unit {
        is_complete: !open && is_complete_at(range.end),
        range,
        end: text.len(),
        kind: UnitKind::Command,
    }
}

const fn whole(range: Range<usize>, end: usize) -> Unit {
    Unit {
        range,
        end,
        kind: UnitKind::Command,
        is_complete: true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Formats units as `S:text` or `C:text`, followed by `…` if they are incomplete.
    fn cut(text: &str) -> Vec<String> {
        units(text)
            .map(|unit| {
                let kind = match unit.kind {
                    UnitKind::Statement => "S",
                    UnitKind::Command => "C",
                };
                let more = if unit.is_complete { "" } else { "…" };
                format!("{kind}:{}{more}", &text[unit.range])
            })
            .collect()
    }

    #[test]
    fn statements_end_with_a_semicolon_and_commands_with_the_line() {
        assert_eq!(
            cut("CONSISTENCY QUORUM\nSELECT *\nFROM t; TRACING ON; SELECT 1;\nEXIT"),
            [
                "C:CONSISTENCY QUORUM",
                "S:SELECT *\nFROM t",
                "C:TRACING ON",
                "S:SELECT 1",
                "C:EXIT"
            ]
        );
    }

    #[test]
    fn backslash_g_ends_a_statement() {
        assert_eq!(
            cut("SELECT 1\\G\nHELP\nSELECT '\\g', g \\g; SELECT 2;"),
            [
                "S:SELECT 1\\G",
                "C:HELP",
                "S:SELECT '\\g', g \\g",
                "S:SELECT 2"
            ]
        );
    }

    #[test]
    fn gset_takes_a_prefix_only_from_its_own_line() {
        assert_eq!(
            cut("SELECT 1 \\gset a_\nSELECT 2 \\gset\nHELP"),
            ["S:SELECT 1 \\gset a_", "S:SELECT 2 \\gset", "C:HELP"]
        );
    }

    #[test]
    fn echo_and_system_commands_take_the_whole_line() {
        assert_eq!(
            cut("\\echo it's -- late; now\r\n\\! ls /*; id\nSELECT 1;"),
            [
                "C:\\echo it's -- late; now",
                "C:\\! ls /*; id",
                "S:SELECT 1"
            ]
        );
    }

    #[test]
    fn argument_is_not_cut_short_by_a_comment() {
        let is_accepted = |text| check_comment(text, &units(text).next().unwrap()).is_ok();
        for text in [
            "DEFINE u = http://host",
            "\\set u a--b",
            "PAGER tail --lines=2",
            "CAPTURE out--1.txt",
        ] {
            assert!(!is_accepted(text), "{text}");
        }
        for text in [
            "DEFINE u = 'http://host'",
            "DEFINE n = 1 -- one",
            "SOURCE 'a'--first",
            "SOURCE a --first",
            "CAPTURE OFF--done",
            "CONSISTENCY ONE--fast",
        ] {
            assert!(is_accepted(text), "{text}");
        }
    }

    #[test]
    fn a_statement_waits_for_its_semicolon() {
        assert_eq!(cut("SELECT 1;\n  SELECT *"), ["S:SELECT 1", "S:SELECT *…"]);
        assert_eq!(
            cut("BEGIN BATCH\nINSERT INTO t (a) VALUES (1);"),
            ["S:BEGIN BATCH\nINSERT INTO t (a) VALUES (1);…"]
        );
        assert!(!is_complete("INSERT INTO t (a) VALUES ('x;"));
        assert!(!is_complete("/* half"));
        assert!(is_complete("-- a comment"));
        assert!(is_complete(""));
    }

    #[test]
    fn transaction_is_one_statement_until_its_commit() {
        let open = "BEGIN TRANSACTION\nLET a = (SELECT * FROM t WHERE k = 1);\nSELECT a.v;\n";
        assert!(!is_complete(open));
        assert!(incomplete_statement(open).ends_with("must end with COMMIT TRANSACTION;"));
        let whole = format!("{open}COMMIT TRANSACTION");
        assert_eq!(
            cut(&format!("{whole};\nHELP")),
            [format!("S:{whole}"), "C:HELP".to_owned()]
        );
    }

    #[test]
    fn blanks_comments_and_stray_semicolons_yield_no_units() {
        assert_eq!(cut(" ;; -- SELECT 1;\n /* ; */ ;\n"), Vec::<String>::new());
        assert_eq!(
            cut("-- one\nHELP -- two\n;SELECT 1 -- three\n;"),
            ["C:HELP", "S:SELECT 1"]
        );
    }

    #[test]
    fn word_that_begins_like_a_command_does_not_hide_the_rest() {
        assert_eq!(cut("help_me; SELECT 1;"), ["S:help_me", "S:SELECT 1"]);
    }

    #[test]
    fn describe_needs_no_semicolon() {
        assert_eq!(
            cut("DESC TABLES\nDESCRIBE ks.t;"),
            ["C:DESC TABLES", "C:DESCRIBE ks.t"]
        );
    }

    #[test]
    fn copy_continues_across_lines_until_complete() {
        assert_eq!(
            cut("COPY ks.t (a, b)\n FROM 'x;y'\n WITH HEADER = TRUE\n AND NULL = 'NA'\nSELECT 1;"),
            [
                "C:COPY ks.t (a, b)\n FROM 'x;y'\n WITH HEADER = TRUE\n AND NULL = 'NA'",
                "S:SELECT 1"
            ]
        );
        assert_eq!(cut("COPY ks.t FROM"), ["C:COPY ks.t FROM…"]);
        assert_eq!(cut("COPY ks.t FROM STDIN\n"), ["C:COPY ks.t FROM STDIN"]);
        assert_eq!(cut("COPY ks.t TO 'x' WITH"), ["C:COPY ks.t TO 'x' WITH…"]);
    }

    #[test]
    fn unclosed_comment_is_an_incomplete_unit() {
        assert_eq!(cut("/* load\nSELECT 1;"), ["S:/* load\nSELECT 1;…"]);
        assert_eq!(cut("SELECT 1; /* x"), ["S:SELECT 1", "S:/* x…"]);
        assert_eq!(cut("HELP\n/* x"), ["C:HELP", "S:/* x…"]);
    }

    #[test]
    fn lines_are_counted_from_one() {
        assert_eq!(line_of("a\nb\nc", 0), 1);
        assert_eq!(line_of("a\nb\nc", 4), 3);
    }

    proptest! {
        #[test]
        fn units_are_ordered_for_any_input(
            text in r#"(COPY t |FROM 'f'|SELECT 1|HELP|BEGIN BATCH|[a-z;'"\n ]|--|/\*|\*/|\$\$){0,12}"#
        ) {
            let units: Vec<Unit> = units(&text).collect();
            let mut end = 0;
            for (index, unit) in units.iter().enumerate() {
                prop_assert!(unit.range.start >= end && unit.end >= unit.range.end, "U1");
                prop_assert!(unit.end > end, "U1");
                prop_assert!(unit.is_complete || index + 1 == units.len(), "U2");
                end = unit.end;
            }
        }
    }
}
