//! Explains a syntax error: the elements that the grammar expected, and the likely mistake.

use super::Diagnosis;
use crate::command::COMMAND_WORDS;
use crate::habits::sql_hint;
use crate::vocabulary::{closest, is_among, keywords};
use crate::words::may_have_password;
use quorate_cql::{
    Expected, SyntaxError, TOKENS_MAX, Token, TokenKind, expected_after, parse_statement, tokens,
};
use std::ops::Range;

pub(super) fn explain(cql: &str, error: &SyntaxError) -> Diagnosis {
    let all: Vec<Token> = tokens(cql)
        .take(TOKENS_MAX)
        .filter(|token| token.kind != TokenKind::Comment)
        .collect();
    let index = all.partition_point(|token| token.range.start < error.offset);
    let range = all
        .get(index)
        .map_or(error.offset..error.offset, |token| token.range.clone());
    if !["no viable", "mismatched"]
        .iter()
        .any(|start| error.message.starts_with(start))
    {
        // The parser has a specific reason.
        return Diagnosis {
            message: format!("SyntaxException: {}", error.message),
            range: Some(range),
            hint: None,
        };
    }
    let words: Vec<&str> = all
        .iter()
        .map(|token| slice(cql, token.range.clone()))
        .collect();
    let (before, rest) = words.split_at(index);
    if let Some(hint) = sql_hint(before, rest) {
        return unexpected(cql, range, Some(hint.to_owned()));
    }
    // The parser may have taken a misspelled keyword for a name, or have rejected a pair of keywords at the first.
    let nearby = [index, index.saturating_sub(1), index + 1];
    for token in nearby.into_iter().filter_map(|index| all.get(index)) {
        if let Some(keyword) = intended_keyword(cql, token, error.offset) {
            return unexpected(
                cql,
                token.range.clone(),
                Some(format!("Did you mean {keyword}?")),
            );
        }
    }
    let hint = punctuation_hint(cql, all.get(index), before.last().copied());
    unexpected(cql, range, hint)
}

fn slice(cql: &str, range: Range<usize>) -> &str {
    cql.get(range).unwrap_or_default()
}

fn unexpected(cql: &str, range: Range<usize>, hint: Option<String>) -> Diagnosis {
    let found = match slice(cql, range.clone()) {
        "" => "end of the statement".to_owned(),
        _ if may_have_password(cql) => format!(
            "input at character {}",
            slice(cql, 0..range.start).chars().count() + 1
        ),
        word if word.starts_with(['\'', '"']) => format!("{word:.40}"),
        word => format!("\"{word:.40}\""),
    };
    let alternatives = if range.start == 0 {
        vec!["a statement or a shell command".to_owned()]
    } else {
        alternatives(&expected_after(slice(cql, 0..range.start)))
    };
    let expected = match alternatives.as_slice() {
        [] => String::new(),
        [only] => format!("; expected {only}"),
        [others @ .., last] => format!("; expected {} or {last}", others.join(", ")),
    };
    Diagnosis {
        message: format!("SyntaxException: unexpected {found}{expected}"),
        range: Some(range),
        hint,
    }
}

/// Names the expected elements. Arithmetic operators and the many ways to begin a term are left out.
fn alternatives(expected: &[Expected]) -> Vec<String> {
    let has = |element: Expected| expected.contains(&element);
    let mut names: Vec<String> = keywords(expected).map(str::to_owned).collect();
    let keyword_count = names.len();
    for element in expected {
        let name = match element {
            Expected::Symbol(symbol)
                if symbol == "(" && (has(Expected::Term) || has(Expected::Column)) =>
            {
                continue;
            }
            Expected::Symbol(symbol)
                if expected.len() == 1 || is_among(symbol, ", ( ) ] } = < >") =>
            {
                &format!("\"{symbol}\"")
            }
            Expected::Keyspace => "a keyspace name",
            Expected::Table => "a table name",
            Expected::Column => "a column name",
            Expected::Type => "a type",
            Expected::Property => "an option",
            Expected::Name
                if names
                    .iter()
                    .skip(keyword_count)
                    .all(|name| name.starts_with('"')) =>
            {
                "a name"
            }
            Expected::Term | Expected::Literal => "a value",
            Expected::String => "a string in single quotes",
            Expected::Integer => "an integer",
            Expected::End => "\";\"",
            _ => continue,
        };
        names.push(name.to_owned());
    }
    names
}

/// Returns a keyword that resembles `token`, and with which the parser gets past the error.
fn intended_keyword(cql: &str, token: &Token, error_offset: usize) -> Option<String> {
    let word = slice(cql, token.range.clone());
    let before = slice(cql, 0..token.range.start);
    let expected = expected_after(before);
    let Some(keyword) = closest(word, keywords(&expected)) else {
        return if before.is_empty() {
            closest(word, COMMAND_WORDS).map(str::to_owned)
        } else {
            None
        };
    };
    let corrected = [before, keyword, slice(cql, token.range.end..cql.len())].concat();
    let is_better = match parse_statement(&corrected) {
        Ok(_) => true,
        Err(next) => {
            corrected.len() - next.offset < cql.len() - error_offset.max(token.range.start)
        }
    };
    is_better.then(|| keyword.to_owned())
}

fn punctuation_hint(cql: &str, token: Option<&Token>, previous: Option<&str>) -> Option<String> {
    let token = token?;
    let word = slice(cql, token.range.clone());
    let expected = expected_after(slice(cql, 0..token.range.start));
    let has = |element: Expected| expected.contains(&element);
    let takes_text = has(Expected::Term) || has(Expected::Literal) || has(Expected::String);
    let hint = match token.kind {
        _ if previous == Some(",") && is_among(word, "FROM WHERE ) ] }") => {
            "Remove the comma before it."
        }
        _ if has(Expected::End)
            && is_among(
                word,
                "SELECT INSERT UPDATE DELETE CREATE ALTER DROP USE DESCRIBE",
            ) =>
        {
            "End the previous statement with a semicolon."
        }
        TokenKind::Identifier | TokenKind::Keyword | TokenKind::QuotedIdentifier if takes_text => {
            "Write text in single quotes. Double quotes are for names."
        }
        TokenKind::ReservedKeyword
            if (has(Expected::Name) || has(Expected::Column)) && !has(Expected::Type) =>
        {
            return Some(format!(
                "{} is a reserved word. To use it as a name, write \"{}\".",
                word.to_ascii_uppercase(),
                word.to_ascii_lowercase()
            ));
        }
        _ => return None,
    };
    Some(hint.to_owned())
}
