//! Reads collections, tuples, vectors and user-defined types.
//!
//! One parser accepts CQL literals (`['a', 'b']`), JSON (`["a", "b"]`), and PostgreSQL's arrays
//! (`{a,"b c"}`) and rows (`(a,,1)`). The column's type decides the meaning of the brackets. An
//! omitted component of a tuple or user-defined type is null, as cqlsh and PostgreSQL write it.

use super::{Notation, Warning, excerpt, invalid};
use bytes::Bytes;
use quorate_client::CqlType;
use quorate_value::{UserType, compose};
use std::borrow::Cow;

/// Reads a value that is not a scalar, and returns its wire encoding.
pub(super) fn read(
    notation: &Notation,
    cql_type: &CqlType,
    text: &str,
    warning: &mut Option<Warning>,
) -> Result<Bytes, String> {
    let (brackets, hint): (&[&str], _) = match cql_type.unfrozen() {
        CqlType::Map(..) => (&["{}"], "A map is written like {'a': 1, 'b': 2}."),
        CqlType::UserType(_) => (
            &["{}", "()"],
            "The type is written like {field: 'a', other: 1}.",
        ),
        CqlType::Tuple(_) => (&["()", "[]"], "A tuple is written like ('a', 1)."),
        CqlType::Set(_) => (&["{}", "[]"], "A set is written like {'a', 'b'}."),
        CqlType::Vector(..) => (
            &["[]", "{}"],
            "A vector is written like [1, 2], with all elements.",
        ),
        _ => (&["[]", "{}"], "A list is written like ['a', 'b']."),
    };
    let malformed = || invalid(cql_type, text, hint);
    let inner = brackets.iter().find_map(|pair| {
        let (open, close) = pair.split_at(1);
        text.strip_prefix(open)?.strip_suffix(close)
    });
    let inner = inner.ok_or_else(malformed)?.trim();
    let entries = if inner.is_empty() {
        Vec::new()
    } else {
        split(inner, ',').ok_or_else(malformed)?
    };
    let mut part = |index: usize, text: &str| {
        let part_type = cql_type.part_type(index).ok_or_else(malformed)?;
        let is_nullable = matches!(
            cql_type.unfrozen(),
            CqlType::Tuple(_) | CqlType::UserType(_)
        );
        read_part(notation, part_type, text.trim(), is_nullable, warning)
    };
    let mut parts = Vec::with_capacity(entries.len());
    for entry in entries {
        match cql_type.unfrozen() {
            CqlType::Map(..) => {
                let (key, value) = split_entry(entry).ok_or_else(malformed)?;
                parts.extend([part(0, key)?, part(1, value)?]);
            }
            CqlType::UserType(user_type) if text.starts_with('{') => {
                let (name, value) = split_entry(entry).ok_or_else(malformed)?;
                let index = field_index(user_type, name.trim()).ok_or_else(|| {
                    format!(
                        "type {} has no field {}",
                        user_type.name,
                        excerpt(name.trim())
                    )
                })?;
                parts.resize(user_type.fields.len(), None);
                if let Some(slot) = parts.get_mut(index) {
                    *slot = part(index, value)?;
                }
            }
            _ => parts.push(part(parts.len(), entry)?),
        }
    }
    match cql_type.unfrozen() {
        CqlType::UserType(user_type) => parts.resize(user_type.fields.len(), None),
        CqlType::Vector(_, dimensions) if parts.len() != usize::from(*dimensions) => {
            return Err(malformed());
        }
        _ => {}
    }
    compose(cql_type, parts).map_err(|_| malformed())
}

fn read_part(
    notation: &Notation,
    cql_type: &CqlType,
    text: &str,
    is_nullable: bool,
    warning: &mut Option<Warning>,
) -> Result<Option<Bytes>, String> {
    if text.is_empty()
        || text.eq_ignore_ascii_case("null")
        || (is_nullable && text == notation.null)
    {
        return if is_nullable {
            Ok(None)
        } else {
            Err("a collection cannot contain a null or missing element".to_owned())
        };
    }
    let content = unquote(text);
    let Some(scalar) = cql_type.scalar() else {
        return read(notation, cql_type, content.trim(), warning).map(Some);
    };
    let value = notation
        .scalar(scalar, &content, None, warning)
        .map_err(|hint| invalid(cql_type, &content, hint))?;
    value
        .to_wire(cql_type)
        .map_err(|_| invalid(cql_type, &content, ""))
}

fn field_index(user_type: &UserType, name: &str) -> Option<usize> {
    let name = unquote(name);
    // In JSON, a case-sensitive name has a second pair of quotes.
    let inner = unquote(&name);
    let find = |name: &str| user_type.fields.iter().position(|(field, _)| field == name);
    find(&name)
        .or_else(|| find(&inner))
        .or_else(|| find(&name.to_lowercase()))
}

/// Removes the quotes and escapes of a CQL, JSON or PostgreSQL string.
fn unquote(text: &str) -> Cow<'_, str> {
    let inside = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    if let Some(content) = inside('\'') {
        return Cow::Owned(content.replace("''", "'"));
    }
    let Some(content) = inside('"') else {
        return Cow::Borrowed(text);
    };
    Cow::Owned(serde_json::from_str(text).unwrap_or_else(|_| {
        let mut unescaped = String::new();
        let mut characters = content.chars();
        while let Some(character) = characters.next() {
            let escaped = matches!(character, '\\' | '"').then(|| characters.next());
            unescaped.push(escaped.flatten().unwrap_or(character));
        }
        unescaped
    }))
}

/// Splits `key: value`.
fn split_entry(entry: &str) -> Option<(&str, &str)> {
    let key = *split(entry, ':')?.first()?;
    Some((key, entry.get(key.len() + 1..)?))
}

/// Splits at each separator outside of quotes and brackets, or returns `None` if those are
/// unbalanced. They open only at the start of an element, because PostgreSQL does not quote `it's`.
fn split(text: &str, separator: char) -> Option<Vec<&str>> {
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
