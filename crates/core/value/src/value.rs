//! [`Value`], the decoded form of a scalar that arithmetic, casts and aggregates work on.
//!
//! Wire bytes are in the native protocol's format. A value of a type that is not text may also be
//! *empty*: zero bytes, which is neither null nor any number. Operations propagate the empty value.

use crate::decimal::Decimal;
use crate::{Duration, InvalidValue, Scalar};
use bytes::Bytes;
use num_bigint::BigInt;
use std::net::IpAddr;
use uuid::Uuid;

/// A value, one variant per [`Scalar`].
#[derive(Debug, Clone, PartialEq)]
#[expect(missing_docs, reason = "each variant is the CQL type of its name")]
pub enum Value {
    Ascii(String),
    Bigint(i64),
    Blob(Bytes),
    Boolean(bool),
    Counter(i64),
    /// `unscaled` times ten to the power of `-scale`.
    Decimal {
        scale: i32,
        unscaled: BigInt,
    },
    Double(f64),
    Float(f32),
    Int(i32),
    /// Milliseconds since 1970.
    Timestamp(i64),
    Uuid(Uuid),
    Text(String),
    Varint(BigInt),
    Timeuuid(Uuid),
    Inet(IpAddr),
    /// Days, 2^31 being 1970-01-01.
    Date(u32),
    /// Nanoseconds since midnight.
    Time(i64),
    Smallint(i16),
    Tinyint(i8),
    Duration(Duration),
}

/// Converts bytes whose length has been validated to an array.
fn array<const N: usize>(wire: &[u8]) -> [u8; N] {
    wire.try_into().expect("validation checked the length")
}

fn string(wire: &[u8]) -> String {
    String::from_utf8_lossy(wire).into_owned()
}

impl Value {
    /// Reads wire bytes; `None` is the empty value (a text or blob without bytes is a value).
    pub fn decode(scalar: Scalar, wire: &[u8]) -> Result<Option<Self>, InvalidValue> {
        scalar.validate(wire)?;
        if wire.is_empty() && !scalar.is_textual() {
            return Ok(None);
        }
        Ok(Some(match scalar {
            Scalar::Ascii => Self::Ascii(string(wire)),
            Scalar::Bigint => Self::Bigint(i64::from_be_bytes(array(wire))),
            Scalar::Blob => Self::Blob(Bytes::copy_from_slice(wire)),
            Scalar::Boolean => Self::Boolean(wire != [0]),
            Scalar::Counter => Self::Counter(i64::from_be_bytes(array(wire))),
            Scalar::Decimal => {
                let decimal = Decimal::from_wire(wire).unwrap_or_else(Decimal::zero);
                decimal.into()
            }
            Scalar::Double => Self::Double(f64::from_be_bytes(array(wire))),
            Scalar::Float => Self::Float(f32::from_be_bytes(array(wire))),
            Scalar::Int => Self::Int(i32::from_be_bytes(array(wire))),
            Scalar::Timestamp => Self::Timestamp(i64::from_be_bytes(array(wire))),
            Scalar::Uuid => Self::Uuid(Uuid::from_bytes(array(wire))),
            Scalar::Text => Self::Text(string(wire)),
            Scalar::Varint => Self::Varint(BigInt::from_signed_bytes_be(wire)),
            Scalar::Timeuuid => Self::Timeuuid(Uuid::from_bytes(array(wire))),
            Scalar::Inet => Self::Inet(match <[u8; 4]>::try_from(wire) {
                Ok(short) => short.into(),
                Err(_) => array::<16>(wire).into(),
            }),
            Scalar::Date => Self::Date(u32::from_be_bytes(array(wire))),
            Scalar::Time => Self::Time(i64::from_be_bytes(array(wire))),
            Scalar::Smallint => Self::Smallint(i16::from_be_bytes(array(wire))),
            Scalar::Tinyint => Self::Tinyint(i8::from_be_bytes(array(wire))),
            Scalar::Duration => Self::Duration(Duration::from_wire(wire)?),
        }))
    }

    /// The wire bytes.
    pub fn encode(&self) -> Bytes {
        let owned = Bytes::copy_from_slice;
        match self {
            Self::Ascii(text) | Self::Text(text) => owned(text.as_bytes()),
            Self::Bigint(number) | Self::Counter(number) => owned(&number.to_be_bytes()),
            Self::Timestamp(millis) => owned(&millis.to_be_bytes()),
            Self::Time(nanos) => owned(&nanos.to_be_bytes()),
            Self::Blob(bytes) => bytes.clone(),
            Self::Boolean(boolean) => owned(&[u8::from(*boolean)]),
            Self::Decimal { scale, unscaled } => {
                let mut out = scale.to_be_bytes().to_vec();
                out.extend(unscaled.to_signed_bytes_be());
                out.into()
            }
            Self::Double(number) => owned(&number.to_be_bytes()),
            Self::Float(number) => owned(&number.to_be_bytes()),
            Self::Int(number) => owned(&number.to_be_bytes()),
            Self::Smallint(number) => owned(&number.to_be_bytes()),
            Self::Tinyint(number) => owned(&number.to_be_bytes()),
            Self::Uuid(uuid) | Self::Timeuuid(uuid) => owned(uuid.as_bytes()),
            Self::Varint(number) => number.to_signed_bytes_be().into(),
            Self::Inet(IpAddr::V4(address)) => owned(&address.octets()),
            Self::Inet(IpAddr::V6(address)) => owned(&address.octets()),
            Self::Date(days) => owned(&days.to_be_bytes()),
            Self::Duration(duration) => duration.to_wire(),
        }
    }

    /// The value's type.
    pub const fn scalar(&self) -> Scalar {
        match self {
            Self::Ascii(_) => Scalar::Ascii,
            Self::Bigint(_) => Scalar::Bigint,
            Self::Blob(_) => Scalar::Blob,
            Self::Boolean(_) => Scalar::Boolean,
            Self::Counter(_) => Scalar::Counter,
            Self::Decimal { .. } => Scalar::Decimal,
            Self::Double(_) => Scalar::Double,
            Self::Float(_) => Scalar::Float,
            Self::Int(_) => Scalar::Int,
            Self::Timestamp(_) => Scalar::Timestamp,
            Self::Uuid(_) => Scalar::Uuid,
            Self::Text(_) => Scalar::Text,
            Self::Varint(_) => Scalar::Varint,
            Self::Timeuuid(_) => Scalar::Timeuuid,
            Self::Inet(_) => Scalar::Inet,
            Self::Date(_) => Scalar::Date,
            Self::Time(_) => Scalar::Time,
            Self::Smallint(_) => Scalar::Smallint,
            Self::Tinyint(_) => Scalar::Tinyint,
            Self::Duration(_) => Scalar::Duration,
        }
    }

    /// The number of an integer type of fixed width.
    pub(crate) fn as_integer(&self) -> Option<i64> {
        match self {
            Self::Tinyint(number) => Some((*number).into()),
            Self::Smallint(number) => Some((*number).into()),
            Self::Int(number) => Some((*number).into()),
            Self::Bigint(number) | Self::Counter(number) => Some(*number),
            _ => None,
        }
    }
}

impl From<Decimal> for Value {
    fn from(decimal: Decimal) -> Self {
        Self::Decimal {
            scale: decimal.scale,
            unscaled: decimal.unscaled,
        }
    }
}

#[cfg(test)]
mod tests;
