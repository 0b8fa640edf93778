//! The syntax of collection literals in CQL, JSON and PostgreSQL: elements, strings and bare words.

use std::borrow::Cow;

/// Removes the quotes and escapes of a string. Returns `None` if the text begins with a quote but is not
/// exactly one string. Other text is returned as it is.
pub(super) fn unquote(text: &str) -> Option<Cow<'_, str>> {
    let Some(quote @ ('\'' | '"')) = text.chars().next() else {
        return Some(Cow::Borrowed(text));
    };
    if quote == '"'
        && let Ok(content) = serde_json::from_str(text)
    {
        return Some(Cow::Owned(content));
    }
    let mut characters = text.strip_prefix(quote)?.strip_suffix(quote)?.chars();
    let mut content = String::with_capacity(text.len());
    while let Some(mut character) = characters.next() {
        // PostgreSQL escapes only quotes and backslashes, and CQL has no backslash escapes.
        if character == quote || (character == '\\' && quote == '"') {
            character = characters
                .next()
                .filter(|next| *next == quote || *next == character)?;
        }
        content.push(character);
    }
    Some(Cow::Owned(content))
}

/// Returns whether a string has backslashes, all of which could be escapes that Python wrote.
pub(super) fn has_python_escapes(content: &str) -> bool {
    let mut characters = content.chars();
    while characters.any(|character| character == '\\') {
        let is_escape = match characters.next() {
            Some('\\' | 'n' | 'r' | 't') => true,
            Some('x' | 'u' | 'U') => characters
                .next()
                .is_some_and(|digit| digit.is_ascii_hexdigit()),
            _ => false,
        };
        if !is_escape {
            return false;
        }
    }
    content.contains('\\')
}

/// Returns whether Python writes this word for a missing value, or NumPy for omitted elements.
pub(super) fn is_placeholder(word: &str) -> bool {
    matches!(word, "None" | "nan" | "NaN" | "NaT" | "<NA>" | "...")
}

/// Returns whether unquoted text between these brackets is one element, and not a piece of another
/// syntax such as `b'x'` or `Decimal('1')`. A nested JSON value is one element.
pub(super) fn is_bare_element(text: &str, brackets: [char; 2]) -> bool {
    let has_syntax = if text.starts_with(['(', '[', '{']) {
        text.contains(brackets) || text.contains('"') || before_final_string(text, '\'').is_some()
    } else {
        is_python_value(text) || !is_balanced(text, brackets)
    };
    !(has_syntax || text.contains(',') || text.contains("\\'"))
        || serde_json::from_str::<&serde_json::value::RawValue>(text).is_ok()
}

/// Returns the text before the first quote, if the text ends with a string.
fn before_final_string(text: &str, quote: char) -> Option<&str> {
    let (before, rest) = text.split_once(quote)?;
    rest.trim_end_matches([')', ']', '}'])
        .ends_with(quote)
        .then_some(before)
}

fn is_balanced(text: &str, [open, close]: [char; 2]) -> bool {
    let depth = text.chars().try_fold(0_usize, |depth, character| {
        (depth + usize::from(character == open)).checked_sub(usize::from(character == close))
    });
    depth == Some(0)
}

/// Returns whether unquoted text is a Python constructor, the start of one, or a string with a prefix.
fn is_python_value(text: &str) -> bool {
    let is_call = text.split_once('(').is_some_and(|(name, arguments)| {
        let is_standard = matches!(
            name.split('.').next(),
            Some("np" | "numpy" | "datetime" | "array" | "set" | "frozenset")
        );
        name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"._".contains(&byte))
            && (is_standard || !arguments.contains(')'))
    });
    is_call
        || ['\'', '"']
            .into_iter()
            .filter_map(|quote| before_final_string(text, quote))
            .any(|before| !before.ends_with(' ') || before.split_whitespace().all(is_python_scalar))
}

fn is_python_scalar(word: &str) -> bool {
    word.parse::<f64>().is_ok() || matches!(word, "True" | "False") || is_placeholder(word)
}

/// Returns whether an element is unquoted text, which Python never writes.
pub(super) fn is_plain_text(element: &str) -> bool {
    element.starts_with(char::is_alphabetic)
        && !element.contains(['\'', '"', '('])
        && !is_python_scalar(element)
}

/// Returns whether a literal is an array of numbers as NumPy writes it. NumPy pads them to one width, so
/// `[555 1234]` is not such an array.
pub(super) fn is_numpy_array(literal: &str) -> bool {
    let Some(inner) = literal
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    else {
        return false;
    };
    let words = || inner.split_whitespace();
    words().all(is_python_scalar)
        && words().nth(1).is_some_and(|second| {
            inner.split([' ', '\n']).any(str::is_empty)
                || words().all(|word| word.len() == second.len())
                || words().any(is_placeholder)
        })
}

/// Splits `key: value`.
pub(super) fn split_entry(entry: &str) -> Option<(&str, &str)> {
    let key = *split(entry, ':', 1)?.first()?;
    Some((key, entry.get(key.len() + 1..)?))
}

/// Splits at each separator outside of quotes and brackets, or returns `None` if those are
/// unbalanced. They open only at the start of an element, because PostgreSQL does not quote `it's`.
/// After `limit` separators, the rest is one piece.
pub(super) fn split(text: &str, separator: char, limit: usize) -> Option<Vec<&str>> {
    let mut pieces = Vec::new();
    let (mut start, mut depth, mut is_element_start) = (0, 0_usize, true);
    let mut characters = text.char_indices().peekable();
    while let Some((index, character)) = characters.next() {
        match character {
            '\'' | '"' if is_element_start => loop {
                let (_, inside) = characters.next()?;
                if inside == '\\' && character == '"' {
                    characters.next();
                } else if inside == character
                    && characters.next_if(|(_, next)| *next == character).is_none()
                {
                    break;
                }
            },
            '[' | '{' | '(' if is_element_start || depth > 0 => depth += 1,
            ']' | '}' | ')' => depth = depth.saturating_sub(1),
            _ if character == separator && depth == 0 => {
                pieces.push(text.get(start..index)?);
                start = index + 1;
                if pieces.len() >= limit {
                    break;
                }
            }
            _ => {}
        }
        if !character.is_whitespace() {
            is_element_start = matches!(character, ',' | ':')
                || (depth > 0 && matches!(character, '[' | '{' | '('));
        }
    }
    pieces.push(text.get(start..)?);
    (depth == 0).then_some(pieces)
}
