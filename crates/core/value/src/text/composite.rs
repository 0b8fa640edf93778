//! Parses the literals of composite values.

use super::{invalid, parse_text};
use crate::composite::{encode_parts, in_order};
use crate::name::quoted_name;
use crate::{CqlType, InvalidValue};
use bytes::Bytes;

/// Reads `[1, 2]`, `{'a': 1}`, `(1, null)`.
pub(super) fn parse_composite(cql_type: &CqlType, text: &str) -> Result<Bytes, InvalidValue> {
    let invalid_literal = || invalid(&format!("Unable to make {cql_type} from '%s'"), text);
    let brackets = match cql_type.unfrozen() {
        CqlType::List(_) | CqlType::Vector(..) => ('[', ']'),
        CqlType::Set(_) | CqlType::Map(..) | CqlType::UserType(_) => ('{', '}'),
        CqlType::Tuple(_) => ('(', ')'),
        CqlType::Scalar(_) | CqlType::Frozen(_) => return Err(invalid_literal()),
    };
    let inner = text.trim().strip_prefix(brackets.0);
    let inner = inner.and_then(|rest| rest.strip_suffix(brackets.1));
    let inner = inner.ok_or_else(invalid_literal)?.trim();
    let entries = if inner.is_empty() {
        Vec::new()
    } else {
        split(inner, ',')
    };
    let mut values = Vec::with_capacity(entries.len());
    if let CqlType::UserType(user_type) = cql_type.unfrozen() {
        values.resize(user_type.fields.len(), None);
    }
    for (index, entry) in entries.iter().enumerate() {
        match cql_type.unfrozen() {
            CqlType::Map(key_type, value_type) => {
                let key = split(entry, ':').first().copied().unwrap_or_default();
                let value = entry.get(key.len() + 1..).ok_or_else(invalid_literal)?;
                values.push(Some(part(key_type, key)?));
                values.push(Some(part(value_type, value)?));
            }
            CqlType::Tuple(components) => {
                let component = components.get(index).ok_or_else(invalid_literal)?;
                values.push(part_or_null(component, entry)?);
            }
            CqlType::UserType(user_type) => {
                let name = split(entry, ':').first().copied().unwrap_or_default();
                let value = entry.get(name.len() + 1..).ok_or_else(invalid_literal)?;
                let mut fields = user_type.fields.iter().zip(&mut values);
                let found = fields.find(|((field, _), _)| quoted_name(field) == name.trim());
                let ((_, field_type), slot) = found.ok_or_else(invalid_literal)?;
                *slot = part_or_null(field_type, value)?;
            }
            CqlType::Vector(_, dimensions) if entries.len() != usize::from(*dimensions) => {
                return Err(invalid_literal());
            }
            CqlType::List(element) | CqlType::Set(element) | CqlType::Vector(element, _) => {
                values.push(Some(part(element, entry)?));
            }
            CqlType::Scalar(_) | CqlType::Frozen(_) => return Err(invalid_literal()),
        }
    }
    if matches!(cql_type.unfrozen(), CqlType::Vector(..)) && values.is_empty() {
        return Err(invalid_literal());
    }
    Ok(encode_parts(cql_type, &in_order(cql_type, values)))
}

fn part_or_null(cql_type: &CqlType, text: &str) -> Result<Option<Bytes>, InvalidValue> {
    if text.trim().eq_ignore_ascii_case("null") {
        return Ok(None);
    }
    part(cql_type, text).map(Some)
}

/// Parses one component, which may be quoted.
fn part(cql_type: &CqlType, text: &str) -> Result<Bytes, InvalidValue> {
    let text = text.trim();
    let quoted = text
        .strip_prefix('\'')
        .and_then(|rest| rest.strip_suffix('\''));
    match quoted {
        Some(content) => parse_text(cql_type, &content.replace("''", "'")),
        None if text.is_empty() => Err(invalid("A value is missing in '%s'", text)),
        None => parse_text(cql_type, text),
    }
}

/// Splits `text` at each `separator` that is outside quotes and brackets.
fn split(text: &str, separator: char) -> Vec<&str> {
    let (mut quote, mut depth) = (None, 0_i32);
    text.split(|char| {
        match (quote, char) {
            (None, '\'' | '"') => quote = Some(char),
            (Some(open), _) if open == char => quote = None,
            (None, '[' | '{' | '(') => depth += 1,
            (None, ']' | '}' | ')') => depth -= 1,
            _ => {}
        }
        char == separator && quote.is_none() && depth == 0
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::super::format_literal;
    use super::*;
    use crate::{Scalar, UserType};
    use std::sync::Arc;

    fn read(type_name: &str, text: &str) -> Result<String, String> {
        let address = Arc::new(UserType {
            keyspace: "k".to_owned(),
            name: "address".to_owned(),
            fields: vec![
                ("street".to_owned(), Scalar::Text.into()),
                ("No: 1".to_owned(), Scalar::Int.into()),
            ],
        });
        let user_type = |name: &str| (name == "address").then(|| Arc::clone(&address));
        let cql_type = CqlType::from_name_with(type_name, &user_type).unwrap();
        let wire = parse_composite(&cql_type, text).map_err(|error| error.to_string())?;
        cql_type.validate(&wire).unwrap();
        Ok(format_literal(&cql_type, &wire))
    }

    #[test]
    fn composite_literals_round_trip() {
        for (type_name, text, expected) in [
            ("frozen<list<int>>", "[1, 2]", "[1, 2]"),
            ("frozen<list<int>>", " [ ] ", "[]"),
            (
                "frozen<set<text>>",
                "{'b','a','it''s, {x}','b'}",
                "{'a', 'b', 'it''s, {x}'}",
            ),
            (
                "frozen<map<text, int>>",
                "{'b:c': 1, 'a': 2}",
                "{'a': 2, 'b:c': 1}",
            ),
            (
                "frozen<map<int, frozen<list<int>>>>",
                "{2: [1, 2], 1: []}",
                "{1: [], 2: [1, 2]}",
            ),
            ("tuple<int, text>", "(null, 'x')", "(null, 'x')"),
            ("tuple<int, text>", "(5)", "(5, null)"),
            ("vector<float, 2>", "[1, -2.5]", "[1.0, -2.5]"),
            (
                "frozen<address>",
                "{\"No: 1\": 5, street: 'a: b'}",
                "{street: 'a: b', \"No: 1\": 5}",
            ),
            ("address", "{street: 'x'}", "{street: 'x', \"No: 1\": null}"),
            (
                "frozen<list<timestamp>>",
                "['2024-02-29 10:00:00Z']",
                "['2024-02-29T10:00:00.000Z']",
            ),
        ] {
            assert_eq!(
                read(type_name, text).as_deref(),
                Ok(expected),
                "{type_name} {text}"
            );
        }
    }

    #[test]
    fn malformed_composite_literals_are_rejected() {
        for (type_name, text) in [
            ("frozen<list<int>>", "1, 2"),
            ("frozen<list<int>>", "[1,,2]"),
            ("frozen<list<int>>", "[null]"),
            ("frozen<list<int>>", "[1"),
            ("frozen<map<int, int>>", "{1}"),
            ("frozen<map<int, int>>", "{1: 'x'}"),
            ("vector<int, 2>", "[1]"),
            ("vector<int, 2>", "[]"),
            ("tuple<int>", "(1, 2)"),
            ("address", "{city: 'x'}"),
            ("address", "{street}"),
        ] {
            assert!(read(type_name, text).is_err(), "{type_name} {text}");
        }
    }
}
