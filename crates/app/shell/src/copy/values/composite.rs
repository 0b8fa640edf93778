//! Reads collections, tuples, vectors and user-defined types.
//!
//! One parser accepts CQL literals (`['a', 'b']`), JSON (`["a", "b"]`), and PostgreSQL's arrays
//! (`{a,"b c"}`) and rows (`(a,,1)`). The column's type decides the meaning of the brackets. An
//! omitted component of a tuple or user-defined type is null, as cqlsh and PostgreSQL write it. Text
//! that is exactly none of these, such as some of the output of Python, is an error.
//!
//! Unquoted text that looks like the output of Python rejects the row: padded or equally long numbers without commas
//! (`[1 2 3]`, but not `[555 1234]`), constructors such as `Decimal('1')`, and words such as `None` and `nan`. In a
//! PostgreSQL array, or beside other unquoted text, those words only cause a warning.

use super::literal::{
    has_python_escapes, is_bare_element, is_numpy_array, is_placeholder, is_plain_text, split,
    split_entry, unquote,
};
use super::{Hint, Notation, Warning, excerpt, invalid};
use bytes::Bytes;
use quorate_client::CqlType;
use quorate_value::{UserType, compose};

/// The maximum number of elements in a value, at all depths together. That many integers fill a request.
const ELEMENTS_MAX: usize = 1 << 21;

const SQUARE: [char; 2] = ['[', ']'];
const CURLY: [char; 2] = ['{', '}'];
const ROUND: [char; 2] = ['(', ')'];

const STRING_HINT: Hint = "Separate elements with commas, and write strings like 'it''s' or as JSON. \
    From Python or DuckDB, export collections as JSON or Parquet.";

const LITERAL_BACKSLASHES: Warning = "is loaded with its backslashes, as in CQL. If they are escapes \
    that Python or DuckDB wrote, export the column as JSON or Parquet instead.";

const POSSIBLE_NULL: Warning =
    "has an element that is loaded as text, but may stand for a missing value.";

/// Reads a value that is not a scalar, and returns its wire encoding.
pub(super) fn read(
    notation: &Notation,
    cql_type: &CqlType,
    text: &str,
    warning: &mut Option<Warning>,
) -> Result<Bytes, String> {
    let mut parser = Parser {
        notation,
        warning,
        elements_left: ELEMENTS_MAX,
        has_bare_text: !text.starts_with('[') && !text.contains('\''),
    };
    parser.composite(cql_type, text)
}

/// Returns the brackets that a type can have, and an example.
fn syntax_of(cql_type: &CqlType) -> (&'static [[char; 2]], Hint) {
    match cql_type.unfrozen() {
        CqlType::Map(..) => (&[CURLY], "A map is written like {'a': 1, 'b': 2}."),
        CqlType::UserType(_) => (
            &[CURLY, ROUND],
            "The type is written like {field: 'a', other: 1}.",
        ),
        CqlType::Tuple(_) => (&[ROUND, SQUARE], "A tuple is written like ('a', 1)."),
        CqlType::Set(_) => (&[CURLY, SQUARE], "A set is written like {'a', 'b'}."),
        CqlType::Vector(..) => (
            &[SQUARE, CURLY],
            "A vector is written like [1, 2], with all elements.",
        ),
        _ => (&[SQUARE, CURLY], "A list is written like ['a', 'b']."),
    }
}

struct Parser<'p> {
    notation: &'p Notation,
    warning: &'p mut Option<Warning>,
    elements_left: usize,
    /// Whether the writer may leave the text `None` without quotes, as PostgreSQL and DuckDB do.
    has_bare_text: bool,
}

impl Parser<'_> {
    fn composite(&mut self, cql_type: &CqlType, text: &str) -> Result<Bytes, String> {
        let (pairs, hint) = syntax_of(cql_type);
        let malformed = || invalid(cql_type, text, hint);
        let (brackets, inner) = pairs
            .iter()
            .find_map(|pair @ [open, close]| {
                Some((
                    *pair,
                    text.strip_prefix(*open)?.strip_suffix(*close)?.trim(),
                ))
            })
            .ok_or_else(malformed)?;
        let entries = if inner.is_empty() {
            Vec::new()
        } else {
            split(inner, ',', self.elements_left).ok_or_else(malformed)?
        };
        if cql_type.part_type(0).is_some_and(Notation::is_text) && is_numpy_array(text) {
            return Err(invalid(cql_type, text, STRING_HINT));
        }
        self.has_bare_text |=
            brackets == SQUARE && entries.iter().any(|entry| is_plain_text(entry.trim()));
        let count = match cql_type.unfrozen() {
            CqlType::Map(..) => 2 * entries.len(),
            CqlType::UserType(user_type) => user_type.fields.len().max(entries.len()),
            _ => entries.len(),
        };
        self.elements_left = self
            .elements_left
            .checked_sub(count)
            .ok_or_else(|| format!("the value has more than {ELEMENTS_MAX} elements"))?;
        let is_nullable = matches!(
            cql_type.unfrozen(),
            CqlType::Tuple(_) | CqlType::UserType(_)
        );
        let mut part = |index: usize, text: &str| {
            let part_type = cql_type.part_type(index).ok_or_else(malformed)?;
            self.part(part_type, text.trim(), brackets, is_nullable)
        };
        let mut parts = Vec::with_capacity(count);
        for entry in entries {
            match cql_type.unfrozen() {
                CqlType::Map(..) => {
                    let (key, value) = split_entry(entry).ok_or_else(malformed)?;
                    // In DuckDB's `{opens=9:30}`, the colon is part of the value.
                    if key.contains('=')
                        && !key.trim_start().starts_with(['\'', '"', '(', '[', '{'])
                    {
                        return Err(malformed());
                    }
                    parts.extend([part(0, key)?, part(1, value)?]);
                }
                CqlType::UserType(user_type) if brackets == CURLY => {
                    let (name, value) = split_entry(entry).ok_or_else(malformed)?;
                    let name = name.trim();
                    let index = field_index(user_type, name).ok_or_else(|| {
                        format!("type {} has no field {}", user_type.name, excerpt(name))
                    })?;
                    parts.resize(user_type.fields.len(), None);
                    match parts.get_mut(index) {
                        Some(slot @ None) => *slot = part(index, value)?,
                        _ => return Err(format!("the field {} is given twice", excerpt(name))),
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

    fn part(
        &mut self,
        cql_type: &CqlType,
        text: &str,
        brackets: [char; 2],
        is_nullable: bool,
    ) -> Result<Option<Bytes>, String> {
        if text.is_empty()
            || text.eq_ignore_ascii_case("null")
            || (is_nullable && text == self.notation.null)
        {
            return if is_nullable {
                Ok(None)
            } else {
                Err("a collection cannot contain a null or missing element".to_owned())
            };
        }
        let content = unquote(text).ok_or_else(|| invalid(cql_type, text, STRING_HINT))?;
        let Some(scalar) = cql_type.scalar() else {
            return self.composite(cql_type, content.trim()).map(Some);
        };
        if Notation::is_text(cql_type) {
            self.check_text(cql_type, text, brackets)?;
        }
        let value = self
            .notation
            .scalar(scalar, &content, None, self.warning)
            .map_err(|hint| invalid(cql_type, &content, hint))?;
        value
            .to_wire(cql_type)
            .map_err(|_| invalid(cql_type, &content, ""))
    }

    /// Checks an element of a text type, which would otherwise accept the remains of any syntax.
    fn check_text(
        &mut self,
        cql_type: &CqlType,
        text: &str,
        brackets: [char; 2],
    ) -> Result<(), String> {
        if text.starts_with('\'') {
            if !self.notation.has_cql_strings && has_python_escapes(text) {
                *self.warning = Some(LITERAL_BACKSLASHES);
            }
        } else if is_placeholder(text) {
            if !self.has_bare_text {
                return Err(format!(
                    "the element {text} stands for a missing value. If it is text, put it in quotes."
                ));
            }
            *self.warning = Some(POSSIBLE_NULL);
        } else if !text.starts_with('"') && !is_bare_element(text, brackets) {
            return Err(invalid(cql_type, text, STRING_HINT));
        }
        Ok(())
    }
}

fn field_index(user_type: &UserType, name: &str) -> Option<usize> {
    let name = unquote(name)?;
    let find = |name: &str| user_type.fields.iter().position(|(field, _)| field == name);
    // In JSON, a case-sensitive name has a second pair of quotes.
    find(&name)
        .or_else(|| find(&unquote(&name)?))
        .or_else(|| find(&name.to_lowercase()))
}
