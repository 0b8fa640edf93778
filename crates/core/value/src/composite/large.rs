//! Sorts a large set or map with scalar keys in its wire form, which takes less memory than a value for each part.

use super::{Parts, put_sized};
use crate::meter::Meter;
use crate::{CqlType, InvalidValue, Scalar};
use bytes::{BufMut, Bytes, BytesMut};

/// Smaller collections are not worth a second method.
const PARTS_MIN: usize = 1 << 10;
/// The memory of one entry, and of the sort's scratch space for it.
const ENTRY_BYTES: usize = 2 * size_of::<(&[u8], Option<&[u8]>)>();

/// Returns the canonical form of a set or map, given its parts. Returns `None` if the general method must be used.
pub(crate) fn sorted_large_collection(
    cql_type: &CqlType,
    wire: &Bytes,
    parts: &Parts<'_>,
    meter: &dyn Meter,
) -> Result<Option<Bytes>, InvalidValue> {
    let needs_sorting = |of: &CqlType| matches!(of, CqlType::Set(_) | CqlType::Map(..));
    let (key_type, is_map) = match cql_type.unfrozen() {
        CqlType::Set(element) => (element, false),
        CqlType::Map(key, value) if !value.any(&needs_sorting) => (key, true),
        _ => return Ok(None),
    };
    // Long numbers are too slow to compare in a sort that cannot be interrupted.
    let is_slow = matches!(
        key_type.scalar(),
        None | Some(Scalar::Decimal | Scalar::Varint)
    );
    if is_slow || parts.len() < PARTS_MIN || parts.clone().any(|(_, part)| part.is_none()) {
        return Ok(None);
    }
    let entries = || {
        let mut values = parts.clone().filter_map(|(_, part)| part);
        std::iter::from_fn(move || {
            let key = values.next()?;
            let value = if is_map { values.next() } else { None };
            Some((key, value))
        })
    };
    meter.read(wire.len())?;
    if entries().is_sorted_by(|a, b| key_type.compare(a.0, b.0).is_lt()) {
        return Ok(Some(wire.clone()));
    }
    let mark = meter.allocated();
    let count = parts.len() / (1 + usize::from(is_map));
    meter.allocate(count * ENTRY_BYTES + wire.len())?;
    let mut sorted = Vec::with_capacity(count);
    sorted.extend(entries());
    // Of equal keys, the last one wins.
    sorted.reverse();
    sorted.sort_by(|a, b| key_type.compare(a.0, b.0));
    sorted.dedup_by(|a, b| key_type.compare(a.0, b.0).is_eq());
    let mut out = BytesMut::with_capacity(wire.len());
    out.put_u32(sorted.len() as u32);
    for (key, value) in sorted {
        put_sized(&mut out, key);
        if let Some(value) = value {
            put_sized(&mut out, value);
        }
    }
    meter.free_to(mark + wire.len());
    Ok(Some(out.freeze()))
}

#[cfg(test)]
mod tests {
    use crate::{CqlType, Scalar, encode_elements, encode_entries};
    use std::collections::BTreeMap;

    #[test]
    fn large_sets_and_maps_are_sorted_and_the_last_duplicate_wins() {
        let given: Vec<(i32, i32)> = (0..3_000).map(|n| (n * 7 % 2_000 - 1_000, n)).collect();
        let sorted: BTreeMap<i32, i32> = given.iter().copied().collect();
        let sorted: Vec<(i32, i32)> = sorted.into_iter().collect();
        let set = |entries: &[(i32, i32)]| {
            let keys: Vec<_> = entries.iter().map(|(key, _)| key.to_be_bytes()).collect();
            encode_elements(&keys)
        };
        let map = |entries: &[(i32, i32)]| {
            let pairs: Vec<_> = entries
                .iter()
                .map(|(key, value)| (key.to_be_bytes(), value.to_be_bytes()))
                .collect();
            encode_entries(&pairs)
        };
        let set_type = CqlType::set(Scalar::Int);
        let map_type = CqlType::map(Scalar::Int, Scalar::Int);
        for entries in [&given, &sorted] {
            assert_eq!(set_type.canonical(&set(entries)).unwrap(), set(&sorted));
            assert_eq!(map_type.canonical(&map(entries)).unwrap(), map(&sorted));
        }
    }
}
