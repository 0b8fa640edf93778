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
    let has_string =
        text.matches('\'').count() > 1 && text.trim_end_matches([')', ']', '}']).ends_with('\'');
    let has_syntax = has_string
        || is_python_value(text, brackets)
        || text.contains(brackets)
        || text.contains(['"', ','])
        || text.contains("\\'");
    !has_syntax || serde_json::from_str::<&serde_json::value::RawValue>(text).is_ok()
}

/// Returns whether unquoted text is a Python constructor, the start of one, or the numbers of a NumPy array.
fn is_python_value(text: &str, brackets: [char; 2]) -> bool {
    let is_list = brackets == ['[', ']'];
    let is_call = text.split_once('(').is_some_and(|(name, arguments)| {
        name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._".contains(&byte))
            // PostgreSQL does not quote `f(x)` between its braces.
            && (is_list || name.contains('.') || !arguments.contains(')'))
    });
    let is_scalar = |word: &str| {
        word.parse::<f64>().is_ok() || matches!(word, "True" | "False") || is_placeholder(word)
    };
    let mut words = text.split_whitespace();
    is_call || (is_list && words.clone().nth(1).is_some() && words.all(is_scalar))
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
