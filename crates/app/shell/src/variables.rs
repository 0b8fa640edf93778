//! The variables of DEFINE and `\gset`, and their substitution into statements and commands.

use crate::vocabulary::is_among;
use quorate_client::{REQUEST_BYTES_MAX, Row};
use quorate_cql::{TokenKind, quote_string, tokens};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The name and the value of a variable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) value: String,
}

impl Definition {
    /// Validates the name.
    pub(crate) fn new(name: &str, value: &str) -> Result<Self, String> {
        let is_valid = name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if !is_valid {
            return Err(format!(
                "'{name}' is not a variable name; use a letter, followed by letters, digits or underscores"
            ));
        }
        Ok(Self {
            name: name.to_owned(),
            value: value.to_owned(),
        })
    }

    /// Parses the arguments of DEFINE: `name [=] value`. A value that is one string loses its quotes, as in psql.
    pub(crate) fn from_command(text: &str) -> Result<Self, String> {
        let end = text.find(|next: char| next == '=' || next.is_whitespace());
        let (name, rest) = text.split_at(end.ok_or("expected DEFINE name = value")?);
        let rest = rest.trim();
        let value = rest.strip_prefix('=').unwrap_or(rest).trim();
        if value.starts_with('\'') && tokens(value).count() == 1 {
            return Self::new(name, &crate::words::unquoted(value, '\''));
        }
        Self::new(name, value)
    }
}

/// Stores each value of the only row in the variable that is named after its column. A null removes the variable. After
/// an error, no variable has changed.
pub(crate) fn assign_row(
    variables: &mut BTreeMap<String, String>,
    prefix: &str,
    rows: &[Row],
) -> Result<(), String> {
    let row = match rows {
        [row] => row,
        [] => return Err("\\gset needs one row, but the statement returned none".to_owned()),
        _ => return Err("\\gset needs one row, but the statement returned several".to_owned()),
    };
    let mut assignments = Vec::new();
    for (column, value) in row.columns().iter().zip(row.values()) {
        // The result of a lightweight transaction has the column `[applied]`, which cannot be renamed.
        let name = format!("{prefix}{}", column.name.trim_matches(['[', ']']));
        let variable = Definition::new(&name, "")
            .map_err(|error| format!("{error}. Rename the column with AS."))?;
        assignments.push((variable.name, value.to_text(&column.cql_type)));
    }
    for (name, value) in assignments {
        match value {
            Some(value) => variables.insert(name, value),
            None => variables.remove(&name),
        };
    }
    Ok(())
}

/// Replaces `:name` with a variable's value, `:'name'` with the value as a string, and `:"name"` with the value as a
/// quoted identifier. Undefined names stay, because they may be bind markers.
pub(crate) fn substitute<'t>(
    text: &'t str,
    variables: &BTreeMap<String, String>,
) -> Result<Cow<'t, str>, String> {
    if variables.is_empty() {
        return Ok(Cow::Borrowed(text));
    }
    let mut result = String::new();
    let mut copied = 0;
    let mut braces = 0_usize;
    let mut previous = "";
    let mut colon_end = None;
    for token in tokens(text).filter(|token| token.kind != TokenKind::Comment) {
        let word = text.get(token.range.clone()).unwrap_or_default();
        if colon_end == Some(token.range.start)
            && let Some(value) = variables.get(word.trim_matches(['\'', '"']))
        {
            result.push_str(text.get(copied..token.range.start - 1).unwrap_or_default());
            match token.kind {
                TokenKind::String => result.push_str(&quote_string(value)),
                TokenKind::QuotedIdentifier => {
                    result.extend(["\"", &value.replace('"', "\"\""), "\""]);
                }
                // Two adjacent minus signs would turn the rest of the line into a comment.
                _ if result.ends_with('-') && value.starts_with('-') => result.extend([" ", value]),
                _ => result.push_str(value),
            }
            copied = token.range.end;
            if result.len() > REQUEST_BYTES_MAX {
                return Err(format!(
                    "with its variables, the statement is longer than {} MiB",
                    REQUEST_BYTES_MAX >> 20
                ));
            }
        }
        match word {
            "{" => braces += 1,
            "}" => braces = braces.saturating_sub(1),
            // In a map, the colon after a key is a separator.
            ":" if braces == 0 || is_among(previous, "{ [ ( , : + - * / %") => {
                colon_end = Some(token.range.end);
            }
            _ => {}
        }
        previous = word;
    }
    result.push_str(text.get(copied..).unwrap_or_default());
    Ok(Cow::Owned(result))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_references_to_defined_variables_are_replaced() {
        let definitions =
            ["a = 'it''s'", "n -1"].map(|text| Definition::from_command(text).unwrap());
        let variables = definitions
            .map(|Definition { name, value }| (name, value))
            .into();
        for (text, expected) in [
            ("k=:n AND :\"a\" = :'a'", "k=-1 AND \"it's\" = 'it''s'"),
            ("':n' :other : n -- :n", "':n' :other : n -- :n"),
            ("{'k':'a', :'n'::n}", "{'k':'a', '-1':-1}"),
            ("c-:n WHERE", "c- -1 WHERE"),
        ] {
            assert_eq!(substitute(text, &variables).unwrap(), expected);
        }
    }
}
