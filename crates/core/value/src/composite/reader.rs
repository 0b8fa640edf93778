//! Reads the parts of a composite value one at a time. A list of all parts can be six times as large as the value.

use super::{Part, width};
use crate::{CqlType, InvalidValue, vint};

/// An iterator over the parts of a well-formed composite value; see [`iter_parts`].
#[derive(Debug, Clone)]
pub struct Parts<'a> {
    cql_type: &'a CqlType,
    rest: &'a [u8],
    index: usize,
    /// The number of parts. A tuple or user type may end earlier.
    count: usize,
    /// The width of a vector's elements, if they have no length prefix.
    width: Option<usize>,
}

/// Like [`parts`](super::parts), but allocates nothing.
pub fn iter_parts<'a>(cql_type: &'a CqlType, wire: &'a [u8]) -> Result<Parts<'a>, InvalidValue> {
    let mut parts = Parts::unchecked(cql_type, wire)?;
    if parts.width.and_then(|width| width.checked_mul(parts.count)) != Some(wire.len()) {
        let mut trial = parts.clone();
        while trial.next().is_some() {}
        trial.finish()?;
        parts.count = trial.index;
    }
    Ok(parts)
}

/// Returns an upper bound of the number of parts of a value, without reading them. A scalar has none.
pub fn part_count(cql_type: &CqlType, wire: &[u8]) -> usize {
    if cql_type.scalar().is_some() {
        return 0;
    }
    Parts::unchecked(cql_type, wire).map_or(0, |parts| parts.count)
}

/// Returns the number of parts of a value at all depths.
pub fn nested_part_count(cql_type: &CqlType, wire: &[u8]) -> usize {
    if cql_type.scalar().is_some() {
        return 0;
    }
    Parts::unchecked(cql_type, wire)
        .into_iter()
        .flatten()
        .map(|(part_type, part)| 1 + part.map_or(0, |part| nested_part_count(part_type, part)))
        .sum()
}

impl<'a> Parts<'a> {
    /// Returns an iterator that stops at malformed bytes, which [`Self::finish`] then reports.
    pub(super) fn unchecked(cql_type: &'a CqlType, wire: &'a [u8]) -> Result<Self, InvalidValue> {
        let mut parts = Self {
            cql_type: cql_type.unfrozen(),
            rest: wire,
            index: 0,
            count: 0,
            width: None,
        };
        parts.count = match parts.cql_type {
            CqlType::List(_) | CqlType::Set(_) => {
                parts.read_count(1).ok_or_else(|| parts.too_short())?
            }
            CqlType::Map(..) => parts.read_count(2).ok_or_else(|| parts.too_short())?,
            CqlType::Tuple(components) => components.len().min(wire.len().div_ceil(4)),
            CqlType::UserType(user_type) => user_type.fields.len().min(wire.len().div_ceil(4)),
            CqlType::Vector(..) if wire.is_empty() => {
                return Err(InvalidValue("Invalid empty vector value".to_owned()));
            }
            CqlType::Vector(element, dimensions) => {
                parts.width = width(element);
                usize::from(*dimensions)
            }
            CqlType::Scalar(_) | CqlType::Frozen(_) => {
                return Err(InvalidValue(format!("{cql_type} is not a collection")));
            }
        };
        Ok(parts)
    }

    fn read_count(&mut self, parts_per_entry: usize) -> Option<usize> {
        let (entries, rest) = self.rest.split_first_chunk::<4>()?;
        let count = usize::try_from(i32::from_be_bytes(*entries))
            .ok()?
            .checked_mul(parts_per_entry)?;
        self.rest = rest;
        // Each part takes at least four bytes, so a false count is rejected before anything is allocated for it.
        (count <= rest.len() / 4).then_some(count)
    }

    /// Checks that the iterator has stopped at the end of a well-formed value.
    #[inline]
    pub(super) fn finish(&self) -> Result<(), InvalidValue> {
        let has_fields = matches!(self.cql_type, CqlType::Tuple(_) | CqlType::UserType(_));
        if self.rest.is_empty() && (has_fields || self.index == self.count) {
            return Ok(());
        }
        if self.index < self.count {
            return Err(self.too_short());
        }
        let name = self.name();
        Err(InvalidValue(match self.cql_type {
            CqlType::Vector(..) => format!(
                "Unexpected {} extraneous bytes after {name} value",
                self.rest.len()
            ),
            _ if has_fields => format!("Invalid remaining data after end of {name} value"),
            _ => format!("Unexpected extraneous bytes after {name} value"),
        }))
    }

    fn too_short(&self) -> InvalidValue {
        let index = self.index;
        let field = match self.cql_type {
            CqlType::Tuple(_) => "component",
            CqlType::UserType(user_type) => {
                user_type.fields.get(index).map_or("", |(name, _)| name)
            }
            _ => return InvalidValue(format!("Not enough bytes to read a {}", self.name())),
        };
        let what = if self.rest.len() < 4 { "size of " } else { "" };
        InvalidValue(format!("Not enough bytes to read {what}{index}th {field}"))
    }

    fn name(&self) -> String {
        match self.cql_type {
            CqlType::List(_) => "list".to_owned(),
            CqlType::Set(_) => "set".to_owned(),
            CqlType::Map(..) => "map".to_owned(),
            CqlType::Tuple(_) => "tuple".to_owned(),
            CqlType::UserType(_) => "UDT".to_owned(),
            vector => vector.to_string(),
        }
    }
}

impl<'a> Iterator for Parts<'a> {
    type Item = Part<'a>;

    #[inline]
    fn next(&mut self) -> Option<Part<'a>> {
        if self.index == self.count {
            return None;
        }
        let mut rest = self.rest;
        let (part_type, length) = match self.cql_type {
            CqlType::Vector(element, _) if self.width.is_some() => (&**element, self.width),
            CqlType::Vector(element, _) => {
                let length = vint::read_unsigned(&mut || rest.split_off_first().copied())?;
                (&**element, Some(usize::try_from(length).ok()?))
            }
            other => {
                let (length, after) = rest.split_first_chunk::<4>()?;
                rest = after;
                (
                    other.part_type(self.index)?,
                    usize::try_from(i32::from_be_bytes(*length)).ok(),
                )
            }
        };
        let part = match length {
            Some(length) => Some(rest.split_off(..length)?),
            None => None,
        };
        self.rest = rest;
        self.index += 1;
        Some((part_type, part))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = self.count - self.index;
        (left, Some(left))
    }
}

impl ExactSizeIterator for Parts<'_> {}
