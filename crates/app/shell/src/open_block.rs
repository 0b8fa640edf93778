//! Answers SQL's transaction commands inside an unfinished transaction or batch at the prompt.
//!
//! A transaction or batch is one statement, so a semicolon does not end it. Without help, `COMMIT;` and `ROLLBACK;`
//! would only bring up another continuation prompt.

use crate::script::{UnitKind, units};
use crate::vocabulary::is_among;
use quorate_cql::{TokenKind, tokens};

const BEGUN: &str =
    "A transaction is one statement. Nothing is sent until it ends with COMMIT TRANSACTION;";
const OPEN_TRANSACTION: &str = "The transaction has not been sent. End it with COMMIT TRANSACTION; or discard it with ROLLBACK;";
const OPEN_BATCH: &str =
    "The batch has not been sent. End it with APPLY BATCH; or discard it with ROLLBACK;";
const DISCARDED: &str = "The unfinished statement was discarded. None of it had been sent.";

/// If `input` ends with such a command, removes the text that would make the statement invalid, or the whole statement
/// after ROLLBACK, and returns a message for the user.
pub(crate) fn answer_sql_command(input: &mut String) -> Option<&'static str> {
    let (length, message) = find_command(input)?;
    input.truncate(length);
    Some(message)
}

/// Returns the length of the input to keep, and the message.
fn find_command(input: &str) -> Option<(usize, &'static str)> {
    let unit = units(input).last()?;
    if unit.is_complete || unit.kind != UnitKind::Statement {
        return None;
    }
    let start = unit.range.start;
    let text = input.get(start..)?;
    let (offsets, words): (Vec<usize>, Vec<&str>) = tokens(text)
        .filter(|token| token.kind != TokenKind::Comment)
        .filter_map(|token| Some((start + token.range.start, text.get(token.range)?)))
        .unzip();
    let [begin, rest @ .., ";"] = words.as_slice() else {
        return None;
    };
    if !is_among(begin, "BEGIN") {
        return None;
    }
    let opening = rest
        .iter()
        .position(|word| is_among(word, "TRANSACTION BATCH"))?;
    let (kind, body) = rest.get(opening..)?.split_first()?;
    let is_transaction = is_among(kind, "TRANSACTION");
    if is_transaction && body.is_empty() {
        return Some((*offsets.last()?, BEGUN));
    }
    // Only a whole command counts, because a column may be named `commit`.
    let command = match body.rsplit(|word| *word == ";").next()? {
        [end, condition, command @ ..] if is_among(end, "END") && is_among(condition, "IF") => {
            command
        }
        command => command,
    };
    let verb = match command {
        [verb] => verb,
        [verb, object] if is_among(object, "WORK TRANSACTION BATCH") => verb,
        _ => return None,
    };
    if is_among(verb, "ROLLBACK ABORT") {
        return Some((start, DISCARDED));
    }
    let command_start = *offsets.get(words.len() - 1 - command.len())?;
    let message = if is_transaction {
        OPEN_TRANSACTION
    } else {
        OPEN_BATCH
    };
    is_among(verb, "COMMIT APPLY END").then_some((command_start, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sql_commands_in_an_open_block_are_answered_and_removed() {
        for (input, kept, message) in [
            ("begin transaction;", "begin transaction", BEGUN),
            (
                "BEGIN TRANSACTION\nCOMMIT;",
                "BEGIN TRANSACTION\n",
                OPEN_TRANSACTION,
            ),
            (
                "BEGIN TRANSACTION IF a.v = 1 THEN DELETE; END IF commit work; -- done",
                "BEGIN TRANSACTION IF a.v = 1 THEN DELETE; END IF ",
                OPEN_TRANSACTION,
            ),
            (
                "BEGIN UNLOGGED BATCH DELETE; COMMIT;",
                "BEGIN UNLOGGED BATCH DELETE; ",
                OPEN_BATCH,
            ),
            (
                "USE shop; BEGIN TRANSACTION DELETE;\nROLLBACK;",
                "USE shop; ",
                DISCARDED,
            ),
        ] {
            let mut text = input.to_owned();
            assert_eq!(answer_sql_command(&mut text), Some(message), "{input}");
            assert_eq!(text, kept);
        }
    }

    #[test]
    fn other_input_is_unchanged() {
        for input in [
            "COMMIT;",
            "BEGIN TRANSACTION COMMIT",
            "BEGIN TRANSACTION SELECT a.commit;",
            "BEGIN TRANSACTION IF a.v = 1 THEN DELETE; END IF;",
            "BEGIN TRANSACTION SELECT a.v; COMMIT TRANSACTION;",
            "BEGIN BATCH INSERT INTO t (a) VALUES ('; ROLLBACK;",
        ] {
            assert_eq!(find_command(input), None, "{input}");
        }
    }
}
