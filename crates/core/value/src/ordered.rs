//! The order-preserving (byte-comparable) encoding of values, used in keys.
//!
//! A component is a separator followed by an encoding. The separators of components and the
//! terminators of bounds and keys all lie between `10` and `ef`, and no encoding starts with
//! another encoding followed by such a byte. Sequences of components therefore sort by their first
//! difference.
//!
//! | byte | means |
//! |---|---|
//! | `40` | an encoding follows |
//! | `3f` | the empty value, nothing follows; first in ascending order |
//! | `41` | the same, in descending order |
//! | `42` | bytes that are not a valid value; decoding rejects them |
//!
//! In descending order, every byte of the encoding is inverted, but not the separator. The encoding
//! of a composite value is itself a sequence of components.
//!
//! # Invariants
//!
//! * **O1** For values of one type, encodings compare as [`Scalar::compare`] does, reversed when
//!   descending.
//! * **O2** Decoding accepts exactly the bytes that encoding writes for a value.

mod number;
mod sequence;

use crate::composite::iter_parts;
use crate::scalar::Shape;
use crate::uuid_order::{
    timeuuid_from_sort_key, timeuuid_sort_key, uuid_from_sort_key, uuid_sort_key,
};
use crate::{CqlType, Scalar};
use bytes::Bytes;
use std::convert::Infallible;

const SEPARATOR: u8 = 0x40;
const SEPARATOR_EMPTY: u8 = 0x3F;
const SEPARATOR_EMPTY_DESCENDING: u8 = 0x41;
const SEPARATOR_INVALID: u8 = 0x42;

/// Ends an escaped value, or begins a run of zeros.
const ESCAPE: u8 = 0x00;
/// One more zero of a run.
const ESCAPED_ZERO: u8 = 0xFE;
/// Ends a run of zeros within a value.
const ESCAPE_ENDS: u8 = 0xFF;

/// The error for bytes that are not a valid key encoding for the type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("key is corrupt at byte {offset}: expected {what}")]
pub struct CorruptKey {
    /// The offset in the input at which decoding stopped.
    pub offset: usize,
    /// A description of the expected input.
    pub what: &'static str,
}

/// Appends a key component: the separator, then the order-preserving encoding of the value. The
/// separator is `40`, except for the empty value of a type whose encoding would have no bytes: then
/// it is `3f`, or `41` in descending order.
///
/// `wire` must have passed [`CqlType::validate`]. Durations have no CQL order and sort by their
/// bytes.
#[inline]
pub fn encode_component(cql_type: &CqlType, wire: &[u8], descending: bool, out: &mut Vec<u8>) {
    let Ok(()) = try_encode_component(
        cql_type,
        wire,
        descending,
        out,
        &|_| Ok::<_, Infallible>(()),
    );
}

/// Like [`encode_component`], but first passes the length of each decimal to `on_decimal`, which can end the encoding.
/// A long decimal takes milliseconds, and one value can contain hundreds.
#[inline]
pub fn try_encode_component<E>(
    cql_type: &CqlType,
    wire: &[u8],
    descending: bool,
    out: &mut Vec<u8>,
    on_decimal: &impl Fn(usize) -> Result<(), E>,
) -> Result<(), E> {
    let start = out.len();
    match cql_type {
        CqlType::Scalar(scalar) => match shape_of(*scalar, wire) {
            Shape::Value => {
                if *scalar == Scalar::Decimal {
                    on_decimal(wire.len())?;
                }
                out.push(SEPARATOR);
                encode_value(*scalar, wire, out);
            }
            Shape::Empty if descending => out.push(SEPARATOR_EMPTY_DESCENDING),
            Shape::Empty => out.push(SEPARATOR_EMPTY),
            Shape::Invalid => encode_invalid(wire, out),
        },
        composite => match iter_parts(composite, wire) {
            Ok(parts) => {
                out.push(SEPARATOR);
                sequence::encode(parts, out, on_decimal)?;
            }
            Err(_) => encode_invalid(wire, out),
        },
    }
    if descending {
        for byte in out.iter_mut().skip(start + 1) {
            *byte = !*byte;
        }
    }
    Ok(())
}

/// Returns whether encoding and decoding may change the bytes of a value. The encoding drops the scale of a decimal,
/// the padding of a varint, the payload of a NaN, the bits of a boolean and the trailing nulls of a tuple.
///
/// The result is true for all decimals, because an exact answer would cost as much as [`normal_form`].
#[inline]
pub fn may_lose_bytes(cql_type: &CqlType, wire: &[u8]) -> bool {
    match cql_type {
        CqlType::Scalar(Scalar::Decimal) => true,
        CqlType::Scalar(Scalar::Varint) => {
            matches!(wire, [0, ..0x80, ..] | [0xFF, 0x80..=0xFF, ..])
        }
        CqlType::Scalar(Scalar::Boolean) => matches!(wire, [2..=0xFF]),
        CqlType::Scalar(Scalar::Float) => wire
            .try_into()
            .map(f32::from_be_bytes)
            .is_ok_and(f32::is_nan),
        CqlType::Scalar(Scalar::Double) => wire
            .try_into()
            .map(f64::from_be_bytes)
            .is_ok_and(f64::is_nan),
        CqlType::Scalar(_) => false,
        composite => sequence::may_lose_bytes(composite, wire),
    }
}

/// Returns a value as it is decoded from a key, such as 1.5 for 1.50. Invalid bytes are returned unchanged.
pub fn normal_form(cql_type: &CqlType, wire: &Bytes) -> Bytes {
    if !may_lose_bytes(cql_type, wire) {
        return wire.clone();
    }
    let mut component = Vec::new();
    encode_component(cql_type, wire, false, &mut component);
    decode_component(cql_type, false, &mut &component[..]).unwrap_or_else(|_| wire.clone())
}

/// As [`Scalar::shape`]; durations are of any length.
#[inline]
fn shape_of(scalar: Scalar, wire: &[u8]) -> Shape {
    match scalar {
        Scalar::Duration if !wire.is_empty() => Shape::Value,
        _ => scalar.shape(wire),
    }
}

fn encode_invalid(wire: &[u8], out: &mut Vec<u8>) {
    out.push(SEPARATOR_INVALID);
    encode_blob_escaped(wire, out);
}

/// Appends the encoding of `wire`, which must have a valid length for the type.
fn encode_value(cql_type: Scalar, wire: &[u8], out: &mut Vec<u8>) {
    match cql_type {
        Scalar::Ascii | Scalar::Text | Scalar::Blob | Scalar::Inet | Scalar::Duration => {
            encode_blob_escaped(wire, out);
        }
        Scalar::Tinyint | Scalar::Smallint | Scalar::Int | Scalar::Timestamp => {
            flip_sign(wire, out);
        }
        Scalar::Bigint | Scalar::Counter => {
            number::encode_bigint(i64::from_be_bytes(array(wire)), out);
        }
        Scalar::Float | Scalar::Double => number::encode_float(wire, out),
        Scalar::Boolean => out.push(u8::from(wire != [0])),
        Scalar::Date | Scalar::Time => out.extend_from_slice(wire),
        Scalar::Uuid => out.extend(uuid_sort_key(wire).to_be_bytes()),
        Scalar::Timeuuid => out.extend(timeuuid_sort_key(wire).to_be_bytes()),
        Scalar::Varint => number::encode_varint(wire, out),
        Scalar::Decimal => number::encode_decimal(wire, out),
    }
}

/// Decodes a component written by [`encode_component`], including its separator, and advances
/// `input` past it. Returns wire bytes in canonical form, so equal values have equal bytes.
///
/// On an error, `input` is unchanged.
pub fn decode_component(
    cql_type: &CqlType,
    descending: bool,
    input: &mut &[u8],
) -> Result<Bytes, CorruptKey> {
    let mut reader = Reader::new(input, descending);
    let separator = match reader.separator()? {
        SEPARATOR_EMPTY if descending => SEPARATOR_INVALID,
        SEPARATOR_EMPTY_DESCENDING if descending => SEPARATOR_EMPTY,
        other => other,
    };
    let wire = match (cql_type, separator) {
        (CqlType::Scalar(scalar), SEPARATOR) => decode_scalar(*scalar, &mut reader)?,
        _ => decode_part(cql_type, separator, &mut reader)?,
    };
    *input = reader.rest;
    Ok(wire)
}

/// Like [`decode_component`], but appends the value to `out`. The most common key types need no allocation.
#[inline]
pub fn append_decoded(
    cql_type: &CqlType,
    descending: bool,
    input: &mut &[u8],
    out: &mut Vec<u8>,
) -> Result<(), CorruptKey> {
    let mut reader = Reader::new(input, descending);
    match (cql_type, reader.separator()?) {
        (CqlType::Scalar(Scalar::Bigint), SEPARATOR) => {
            out.extend_from_slice(&number::decode_bigint(&mut reader)?.to_be_bytes());
        }
        (CqlType::Scalar(Scalar::Int), SEPARATOR) => flip_sign(&reader.take::<4>()?, out),
        (CqlType::Scalar(Scalar::Timestamp), SEPARATOR) => flip_sign(&reader.take::<8>()?, out),
        (CqlType::Scalar(Scalar::Text), SEPARATOR) => {
            let start = out.len();
            decode_escaped_into(&mut reader, out)?;
            let text = out.split_at(start).1;
            if !text.is_ascii() && Scalar::Text.validate(text).is_err() {
                return Err(reader.corrupt("a value of the column's type"));
            }
        }
        _ => {
            out.extend_from_slice(&decode_component(cql_type, descending, input)?);
            return Ok(());
        }
    }
    *input = reader.rest;
    Ok(())
}

/// Decodes and validates a scalar that follows the separator `40`.
#[inline]
fn decode_scalar(scalar: Scalar, reader: &mut Reader<'_>) -> Result<Bytes, CorruptKey> {
    let wire = decode_value(scalar, reader)?;
    // Validation accepts an empty varint or decimal, so their length is also checked by shape.
    let is_number = matches!(scalar, Scalar::Varint | Scalar::Decimal);
    if (is_number && scalar.shape(&wire) == Shape::Invalid) || scalar.validate(&wire).is_err() {
        return Err(reader.corrupt("a value of the column's type"));
    }
    Ok(wire)
}

/// Reads what follows a separator in ascending order.
fn decode_part(
    cql_type: &CqlType,
    separator: u8,
    reader: &mut Reader<'_>,
) -> Result<Bytes, CorruptKey> {
    match (separator, cql_type) {
        (SEPARATOR, CqlType::Scalar(scalar)) => decode_scalar(*scalar, reader),
        (SEPARATOR, composite) => sequence::decode(composite, reader),
        (SEPARATOR_EMPTY, CqlType::Scalar(scalar))
            if scalar.shape(&[]) == Shape::Empty && scalar.validate(&[]).is_ok() =>
        {
            Ok(Bytes::new())
        }
        _ => Err(CorruptKey {
            offset: reader.offset() - 1,
            what: "a component's separator",
        }),
    }
}

#[inline]
fn decode_value(cql_type: Scalar, reader: &mut Reader<'_>) -> Result<Bytes, CorruptKey> {
    Ok(match cql_type {
        Scalar::Ascii | Scalar::Text | Scalar::Blob | Scalar::Inet | Scalar::Duration => {
            decode_escaped(reader)?
        }
        Scalar::Tinyint => unflip_sign(reader.take::<1>()?),
        Scalar::Smallint => unflip_sign(reader.take::<2>()?),
        Scalar::Int => unflip_sign(reader.take::<4>()?),
        Scalar::Timestamp => unflip_sign(reader.take::<8>()?),
        Scalar::Bigint | Scalar::Counter => owned(&number::decode_bigint(reader)?.to_be_bytes()),
        Scalar::Float => number::decode_float(reader.take::<4>()?, reader)?,
        Scalar::Double => number::decode_float(reader.take::<8>()?, reader)?,
        Scalar::Boolean => match reader.take::<1>()? {
            [byte @ (0 | 1)] => owned(&[byte]),
            _ => return Err(reader.corrupt("00 or 01 for a boolean")),
        },
        Scalar::Date => owned(&reader.take::<4>()?),
        Scalar::Time => owned(&reader.take::<8>()?),
        Scalar::Uuid => owned(&uuid_from_sort_key(u128::from_be_bytes(reader.take()?))),
        Scalar::Timeuuid => owned(&timeuuid_from_sort_key(u128::from_be_bytes(reader.take()?))),
        Scalar::Varint => number::decode_varint(reader)?,
        Scalar::Decimal => number::decode_decimal(reader)?,
    })
}

/// Appends a self-delimiting encoding of `bytes` that preserves their order, with a prefix first.
pub fn encode_blob_escaped(bytes: &[u8], out: &mut Vec<u8>) {
    out.reserve(bytes.len() + 1);
    if !bytes.contains(&0) {
        out.extend_from_slice(bytes);
        return out.push(ESCAPE);
    }
    let mut in_zeros = false;
    for byte in bytes {
        match (in_zeros, *byte) {
            (false, 0) => out.push(ESCAPE),
            (true, 0) => out.push(ESCAPED_ZERO),
            (false, byte) => out.push(byte),
            (true, byte) => out.extend([ESCAPE_ENDS, byte]),
        }
        in_zeros = *byte == 0;
    }
    out.push(if in_zeros { ESCAPED_ZERO } else { ESCAPE });
}

/// Decodes the output of [`encode_blob_escaped`] and advances `input` past it. On an error, `input`
/// is unchanged.
/// The result replaces the contents of `out`.
pub fn decode_blob_escaped(input: &mut &[u8], out: &mut Vec<u8>) -> Result<(), CorruptKey> {
    let mut reader = Reader::new(input, false);
    out.clear();
    decode_escaped_into(&mut reader, out)?;
    *input = reader.rest;
    Ok(())
}

fn decode_escaped(reader: &mut Reader<'_>) -> Result<Bytes, CorruptKey> {
    let mut out = Vec::new();
    decode_escaped_into(reader, &mut out)?;
    Ok(out.into())
}

#[inline]
fn decode_escaped_into(reader: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), CorruptKey> {
    // Fast path: copy up to the first zero, which is nearly always the terminator.
    let zero = ESCAPE ^ reader.inversion;
    let plain = reader.rest.iter().position(|byte| *byte == zero);
    let plain = plain.unwrap_or(reader.rest.len());
    let (plain, rest) = reader.rest.split_at(plain);
    if out.capacity() == 0 {
        out.reserve_exact(plain.len());
    }
    out.extend(plain.iter().map(|byte| byte ^ reader.inversion));
    reader.rest = rest;
    loop {
        match reader.next()? {
            ESCAPE => {}
            byte => {
                out.push(byte);
                continue;
            }
        }
        let mut zeros = 0;
        while reader.peek() == Some(ESCAPED_ZERO) {
            reader.next()?;
            zeros += 1;
        }
        if reader.peek() != Some(ESCAPE_ENDS) {
            // The last `FE` is the terminator; if there is none, the `00` is.
            out.resize(out.len() + zeros, 0);
            return Ok(());
        }
        reader.next()?;
        out.resize(out.len() + zeros + 1, 0);
        if matches!(reader.peek(), None | Some(ESCAPE)) {
            return Err(reader.corrupt("a byte other than zero after zeros"));
        }
    }
}

fn flip_sign(wire: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(wire);
    if let Some(first) = out.get_mut(start) {
        *first ^= 0x80;
    }
}

fn unflip_sign<const N: usize>(mut bytes: [u8; N]) -> Bytes {
    if let Some(first) = bytes.first_mut() {
        *first ^= 0x80;
    }
    owned(&bytes)
}

fn owned(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

/// Converts bytes whose length [`Scalar::shape`] has checked to an array.
fn array<const N: usize>(wire: &[u8]) -> [u8; N] {
    wire.try_into().expect("the length was checked")
}

/// A cursor over encoded bytes. It undoes the inversion of descending components.
#[derive(Clone, Copy)]
struct Reader<'a> {
    rest: &'a [u8],
    bytes_total: usize,
    inversion: u8,
}

impl<'a> Reader<'a> {
    fn new(input: &&'a [u8], descending: bool) -> Self {
        Self {
            rest: input,
            bytes_total: input.len(),
            inversion: if descending { 0xFF } else { 0x00 },
        }
    }

    fn corrupt(&self, what: &'static str) -> CorruptKey {
        CorruptKey {
            offset: self.offset(),
            what,
        }
    }

    const fn offset(&self) -> usize {
        self.bytes_total - self.rest.len()
    }

    /// The byte before the encoding, which is never inverted.
    fn separator(&mut self) -> Result<u8, CorruptKey> {
        Ok(self.next()? ^ self.inversion)
    }

    fn peek(&self) -> Option<u8> {
        self.rest.first().map(|byte| byte ^ self.inversion)
    }

    fn next(&mut self) -> Result<u8, CorruptKey> {
        let Some((byte, rest)) = self.rest.split_first() else {
            return Err(self.corrupt("more bytes"));
        };
        self.rest = rest;
        Ok(byte ^ self.inversion)
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], CorruptKey> {
        let Some((bytes, rest)) = self.rest.split_first_chunk::<N>() else {
            return Err(self.corrupt("more bytes"));
        };
        self.rest = rest;
        Ok(bytes.map(|byte| byte ^ self.inversion))
    }
}

#[cfg(test)]
mod tests;
