//! The wire format of composite values: collections, tuples, user types and vectors.
//!
//! A list, set or map is a 32-bit count followed by the elements, each a 32-bit length and its
//! bytes; the keys and values of a map alternate. A tuple or user type is the same without the
//! count; a negative length means null, and missing trailing components are null. A vector is the
//! concatenation of its elements, each prefixed with its length unless the element type has a fixed
//! width.

mod large;
mod reader;

pub(crate) use large::sorted_large_collection;
pub use reader::{Parts, iter_parts, nested_part_count, part_count};

use crate::meter::{Meter, Unmetered};
use crate::ordered::try_encode_component;
use crate::{CqlType, InvalidValue, Scalar, vint};
use bytes::{BufMut, Bytes, BytesMut};
use std::cmp::Ordering;

/// A component of a composite value: its type, and its bytes or `None` for null. Nulls occur in
/// tuples, in user types, and in lists that the server itself produces.
pub type Part<'a> = (&'a CqlType, Option<&'a [u8]>);

/// Encodes a list or set. The elements of a set must be sorted by their type and distinct.
pub fn encode_elements<T: AsRef<[u8]>>(elements: &[T]) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u32(elements.len() as u32);
    for element in elements {
        put_sized(&mut out, element.as_ref());
    }
    out.freeze()
}

/// Encodes a map. The entries must be sorted by key, and the keys distinct.
pub fn encode_entries<K: AsRef<[u8]>, V: AsRef<[u8]>>(entries: &[(K, V)]) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u32(entries.len() as u32);
    for (key, value) in entries {
        put_sized(&mut out, key.as_ref());
        put_sized(&mut out, value.as_ref());
    }
    out.freeze()
}

fn put_sized(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32(bytes.len() as u32);
    out.put_slice(bytes);
}

/// Encodes a composite value from its parts; the inverse of [`parts`]. Sets and maps must already
/// be sorted; see [`in_order`].
pub fn encode_parts(cql_type: &CqlType, parts: &[Option<Bytes>]) -> Bytes {
    let filled = parts.iter().flatten();
    let mut out = BytesMut::with_capacity(encoded_bytes(cql_type, parts));
    match cql_type.unfrozen() {
        CqlType::Vector(element, _) if width(element).is_some() => {
            filled.for_each(|part| out.put_slice(part));
        }
        CqlType::Vector(..) => {
            for part in filled {
                let mut length = Vec::new();
                vint::write_unsigned(part.len() as u64, &mut length);
                out.put_slice(&length);
                out.put_slice(part);
            }
        }
        other => {
            match other {
                CqlType::Tuple(_) | CqlType::UserType(_) => {}
                CqlType::Map(..) => out.put_u32((parts.len() / 2) as u32),
                _ => out.put_u32(parts.len() as u32),
            }
            for part in parts {
                match part {
                    Some(part) => put_sized(&mut out, part),
                    None => out.put_i32(-1),
                }
            }
        }
    }
    out.freeze()
}

/// Returns the capacity that [`encode_parts`] needs.
fn encoded_bytes(cql_type: &CqlType, parts: &[Option<Bytes>]) -> usize {
    let framing = match cql_type.unfrozen() {
        CqlType::Vector(element, _) if width(element).is_some() => 0,
        _ => 4 * (1 + parts.len()),
    };
    framing + parts.iter().flatten().map(Bytes::len).sum::<usize>()
}

/// Applies [`in_order`] and [`encode_parts`]. Only the result stays counted by the meter.
pub fn assemble(
    cql_type: &CqlType,
    parts: Vec<Option<Bytes>>,
    meter: &dyn Meter,
) -> Result<Bytes, InvalidValue> {
    let mark = meter.allocated();
    let parts = in_order_metered(cql_type, parts, meter)?;
    meter.free_to(mark);
    meter.allocate(encoded_bytes(cql_type, &parts))?;
    Ok(encode_parts(cql_type, &parts))
}

/// Sorts and deduplicates the parts of a set or map for [`encode_parts`]. Of equal elements or
/// keys, the last one wins. The parts of other types are returned unchanged.
pub fn in_order(cql_type: &CqlType, values: Vec<Option<Bytes>>) -> Vec<Option<Bytes>> {
    in_order_metered(cql_type, values, &Unmetered).expect("only a meter can fail")
}

fn in_order_metered(
    cql_type: &CqlType,
    values: Vec<Option<Bytes>>,
    meter: &dyn Meter,
) -> Result<Vec<Option<Bytes>>, InvalidValue> {
    /// The memory that sorting takes for each part, and again for each precomputed key.
    const SORT_BYTES: usize = 80;
    /// Longer numbers are too slow to decode for each comparison.
    const SHORT_NUMBER_BYTES: usize = 64;
    let (by, width) = match cql_type.unfrozen() {
        CqlType::Set(element) => (element, 1),
        CqlType::Map(key, _) => (key, 2),
        _ => return Ok(values),
    };
    meter.allocate(values.len() * SORT_BYTES)?;
    // Decimals allocate in each comparison, so even short ones are too slow for a sort that cannot be interrupted.
    let has_slow_numbers = **by == Scalar::Decimal
        || by.is_numeric()
            && values
                .iter()
                .step_by(width)
                .flatten()
                .any(|key| key.len() > SHORT_NUMBER_BYTES);
    let compare = |a: &[Option<Bytes>], b: &[Option<Bytes>]| match (a, b) {
        ([Some(a), ..], [Some(b), ..]) => by.compare(a, b),
        _ => Ordering::Equal,
    };
    let mut entries: Vec<&[Option<Bytes>]> = values.chunks(width).collect();
    entries.reverse();
    if by.scalar().is_some() && !has_slow_numbers {
        entries.sort_by(|a, b| compare(a, b));
        entries.dedup_by(|a, b| compare(a, b).is_eq());
        return Ok(entries.concat());
    }
    // Sort by precomputed keys: a direct comparison would parse both composite values each time,
    // and one long value may be compared with all the others.
    let mut keyed = Vec::with_capacity(entries.len());
    for entry in entries {
        let mut key = Vec::new();
        if let [Some(wire), ..] = entry {
            meter.allocate(SORT_BYTES + 3 * wire.len())?;
            try_encode_component(by, wire, false, &mut key, &|bytes| meter.read(bytes))?;
        }
        keyed.push((key, entry));
    }
    keyed.sort_by(|a, b| a.0.cmp(&b.0));
    keyed.dedup_by(|a, b| a.0 == b.0);
    Ok(keyed
        .into_iter()
        .flat_map(|(_, entry)| entry)
        .cloned()
        .collect())
}

/// Encodes and validates a composite value. The elements of a set or map may come in any order.
///
/// # Errors
/// Fails if the number of parts does not fit the type, if a collection contains null, or if
/// [`CqlType::validate`] rejects the result.
pub fn compose(cql_type: &CqlType, parts: Vec<Option<Bytes>>) -> Result<Bytes, InvalidValue> {
    compose_metered(cql_type, parts, &Unmetered)
}

/// Like [`compose`], within the limits of a meter.
pub fn compose_metered(
    cql_type: &CqlType,
    parts: Vec<Option<Bytes>>,
    meter: &dyn Meter,
) -> Result<Bytes, InvalidValue> {
    let invalid = |reason: &str| Err(InvalidValue(reason.to_owned()));
    match cql_type.unfrozen() {
        CqlType::Tuple(_) | CqlType::UserType(_) => {}
        CqlType::Scalar(_) => {
            return Err(InvalidValue(format!(
                "{cql_type} is not a collection, tuple or user-defined type"
            )));
        }
        _ if parts.contains(&None) => return invalid("null is not supported inside collections"),
        CqlType::Map(..) if !parts.len().is_multiple_of(2) => {
            return invalid("each key of a map needs a value");
        }
        _ => {}
    }
    if !parts.is_empty() && cql_type.part_type(parts.len() - 1).is_none() {
        return Err(InvalidValue(format!(
            "a value of type {cql_type} cannot have {} components",
            parts.len()
        )));
    }
    let wire = assemble(cql_type, parts, meter)?;
    cql_type.validate(&wire)?;
    Ok(wire)
}

/// Splits a composite value into its parts: the elements of a list, set or vector, the alternating
/// keys and values of a map, or the components present in a tuple or user type (the rest are null).
/// The parts themselves are not validated.
///
/// # Errors
/// Fails if the bytes are malformed or the type is not composite.
pub fn parts<'a>(cql_type: &'a CqlType, wire: &'a [u8]) -> Result<Vec<Part<'a>>, InvalidValue> {
    let mut reader = Parts::unchecked(cql_type, wire)?;
    let mut parts = Vec::with_capacity(reader.len());
    parts.extend(&mut reader);
    reader.finish()?;
    Ok(parts)
}

/// Returns the width of a vector element, if its type is stored without a length prefix. `tinyint`,
/// `smallint`, `date` and `time` do have a prefix.
fn width(element: &CqlType) -> Option<usize> {
    match element {
        CqlType::Scalar(scalar) => match scalar {
            Scalar::Boolean
            | Scalar::Int
            | Scalar::Float
            | Scalar::Bigint
            | Scalar::Double
            | Scalar::Timestamp
            | Scalar::Uuid
            | Scalar::Timeuuid => scalar.fixed_width(),
            _ => None,
        },
        CqlType::Vector(element, dimensions) => {
            width(element)?.checked_mul(usize::from(*dimensions))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strategies;
    use crate::text::format_literal;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn map_keys_are_sorted_and_last_duplicate_wins(
            (key_type, keys) in strategies::any_tree()
                .prop_filter("durations are no keys", |it| !it.to_string().contains("duration"))
                .prop_flat_map(|it| (Just(it.clone()), prop::collection::vec(strategies::of_tree(&it), 0..6))),
        ) {
            // Each key appears twice; its value is its position.
            let given: Vec<_> = keys.iter().chain(&keys).zip(0_u8..).collect();
            let mut expected = given.clone();
            expected.retain(|(key, at)| {
                !given.iter().any(|(other, later)| later > at && key_type.compare(key, other).is_eq())
            });
            expected.sort_by(|a, b| key_type.compare(a.0, b.0));
            let parts = |entries: Vec<(&Vec<u8>, u8)>| -> Vec<_> {
                let parts = entries.into_iter().flat_map(|(key, at)| [key.clone(), vec![at]]);
                parts.map(|part| Some(Bytes::from(part))).collect()
            };
            let map = CqlType::map(key_type.clone(), Scalar::Blob);
            prop_assert_eq!(in_order(&map, parts(given)), parts(expected));
        }
    }

    #[test]
    fn collections_are_read_as_they_were_written() {
        let (set_type, map_type) = (
            CqlType::set(Scalar::Text),
            CqlType::map(Scalar::Text, Scalar::Int),
        );
        let set = encode_elements(&["a", "it's"]);
        assert_eq!(set[..7], [0, 0, 0, 2, 0, 0, 0]);
        let text = CqlType::Scalar(Scalar::Text);
        let read = parts(&set_type, &set).unwrap();
        assert_eq!(read, [(&text, Some(&b"a"[..])), (&text, Some(b"it's"))]);
        assert_eq!(format_literal(&set_type, &set), "{'a', 'it''s'}");
        let map = encode_entries(&[("k", 7_i32.to_be_bytes())]);
        assert_eq!(format_literal(&map_type, &map), "{'k': 7}");
        let list = CqlType::list(set_type);
        assert_eq!(
            format_literal(&list, &encode_elements(&[&set])),
            "[{'a', 'it''s'}]"
        );
    }

    #[test]
    fn truncated_or_misdeclared_collection_is_rejected() {
        let (set_type, map_type) = (
            CqlType::set(Scalar::Text),
            CqlType::map(Scalar::Text, Scalar::Int),
        );
        let map = encode_entries(&[("k", 7_i32.to_be_bytes()), ("l", 8_i32.to_be_bytes())]);
        for length in 0..map.len() {
            assert!(map_type.validate(&map[..length]).is_err(), "{length}");
        }
        assert!(map_type.validate(&[&map[..], &[0]].concat()).is_err());
        assert!(set_type.validate(&[0xff; 4]).is_err());
        assert!(
            set_type
                .validate(&[0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff])
                .is_err()
        );
    }

    #[test]
    fn composite_errors_match_cassandra_wording() {
        let pair = CqlType::tuple([Scalar::Int.into(), Scalar::Text.into()]);
        let vector = CqlType::vector(Scalar::Float, 2);
        for (cql_type, wire, message) in [
            (
                &pair,
                &[0, 0][..],
                "Not enough bytes to read size of 0th component",
            ),
            (
                &pair,
                &[0, 0, 0, 9, 1],
                "Not enough bytes to read 0th component",
            ),
            (
                &pair,
                &[0xff; 9],
                "Invalid remaining data after end of tuple value",
            ),
            (&vector, &[], "Invalid empty vector value"),
            (
                &vector,
                &[0; 7],
                "Not enough bytes to read a vector<float, 2>",
            ),
            (
                &vector,
                &[0; 9],
                "Unexpected 1 extraneous bytes after vector<float, 2> value",
            ),
        ] {
            let refusal = cql_type.validate(wire).unwrap_err();
            assert_eq!(refusal.to_string(), message);
        }
    }
}
