//! `Value` and its conversions from and to Rust types.
//!
//! A [`Value`] is typed more loosely than a column, as in the protocol: an integer can be bound to any
//! numeric marker, and text to a marker of any type. [`Value::to_wire`] produces the exact encoding,
//! which routing needs because a token is a hash of those bytes.

mod composite;
#[cfg(any(feature = "bigdecimal", feature = "num-bigint"))]
mod numbers;
mod temporal;
mod to_value;
mod wire;

pub use temporal::CqlDuration;
pub use to_value::ToValue;

use bytes::Bytes;
use quorate_value::text::{format_text, parse_text};
use quorate_value::{CqlType, InvalidValue, Scalar, compose};
use std::any::type_name;
use std::net::IpAddr;
use uuid::Uuid;

/// A CQL value in a request or a result.
///
/// ```
/// use quorate_client::Value;
/// use uuid::Uuid;
///
/// assert_eq!(Value::from(7_i32), Value::Integer(7));
/// assert_eq!(Value::from(None::<i32>), Value::Null);
/// assert!(matches!(Value::from(Uuid::nil()), Value::Wire(bytes) if bytes.len() == 16));
/// ```
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    /// CQL's null.
    Null,
    /// Requests only: the column stays as it is.
    Unset,
    /// boolean.
    Boolean(bool),
    /// tinyint to bigint and counter; timestamp (milliseconds since 1970), time (nanoseconds).
    Integer(i64),
    /// float and double.
    Floating(f64),
    /// ascii and text; in requests, the text form of a value of any type.
    Text(String),
    /// Every other type without parts, in CQL's wire encoding; in requests, that of any type.
    Wire(Bytes),
    /// The elements of a list, set, map, vector, tuple or user-defined type. A map alternates keys and
    /// values.
    Parts(Vec<Self>),
}

impl Value {
    /// Returns whether the value is null.
    pub const fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Encodes the value as `cql_type`. Returns `None` for null and unset.
    ///
    /// # Errors
    /// The value is not valid for that type.
    pub fn to_wire(&self, cql_type: &CqlType) -> Result<Option<Bytes>, InvalidValue> {
        let bytes = match self {
            Self::Null | Self::Unset => return Ok(None),
            Self::Boolean(value) if *cql_type == Scalar::Boolean => {
                Bytes::from_static(if *value { &[1] } else { &[0] })
            }
            Self::Boolean(value) => return Err(mismatch(&value.to_string(), cql_type)),
            Self::Integer(number) => integer(*number, cql_type)?,
            Self::Floating(number) => match cql_type.scalar() {
                Some(Scalar::Double) => Bytes::copy_from_slice(&number.to_be_bytes()),
                Some(Scalar::Float) => Bytes::copy_from_slice(&(*number as f32).to_be_bytes()),
                _ => return Err(mismatch(&number.to_string(), cql_type)),
            },
            Self::Text(text) => match cql_type.scalar() {
                Some(Scalar::Text) => Bytes::copy_from_slice(text.as_bytes()),
                _ => parse_text(cql_type, text)?,
            },
            Self::Wire(bytes) => {
                cql_type.validate(bytes)?;
                bytes.clone()
            }
            Self::Parts(parts) => {
                let parts = parts.iter().enumerate().map(|(index, part)| {
                    let part_type = cql_type.part_type(index);
                    part.to_wire(part_type.ok_or_else(|| mismatch("this", cql_type))?)
                });
                compose(cql_type, parts.collect::<Result<_, _>>()?)?
            }
        };
        Ok(Some(bytes))
    }

    /// Returns the value as the shell prints it, or `None` for null and unset.
    pub fn to_text(&self, cql_type: &CqlType) -> Option<String> {
        match self.to_wire(cql_type) {
            Ok(bytes) => Some(format_text(cql_type, &bytes?)),
            // The server sent bytes that are invalid for the type. Print them as a blob.
            Err(_) => match self {
                Self::Wire(bytes) => Some(format_text(&Scalar::Blob.into(), bytes)),
                other => Some(format!("{other:?}")),
            },
        }
    }
}

fn mismatch(text: &str, cql_type: &CqlType) -> InvalidValue {
    InvalidValue(format!("{text} is not a valid value of type {cql_type}"))
}

fn integer(number: i64, cql_type: &CqlType) -> Result<Bytes, InvalidValue> {
    let refused = |_| mismatch(&number.to_string(), cql_type);
    let owned = Bytes::copy_from_slice;
    let Some(scalar) = cql_type.scalar() else {
        return Err(mismatch(&number.to_string(), cql_type));
    };
    Ok(match scalar {
        Scalar::Bigint | Scalar::Counter | Scalar::Timestamp | Scalar::Time => {
            owned(&number.to_be_bytes())
        }
        Scalar::Int => owned(&i32::try_from(number).map_err(refused)?.to_be_bytes()),
        Scalar::Smallint => owned(&i16::try_from(number).map_err(refused)?.to_be_bytes()),
        Scalar::Tinyint => owned(&i8::try_from(number).map_err(refused)?.to_be_bytes()),
        Scalar::Double => owned(&(number as f64).to_be_bytes()),
        Scalar::Float => owned(&(number as f32).to_be_bytes()),
        Scalar::Varint | Scalar::Decimal => parse_text(cql_type, &number.to_string())?,
        _ => return Err(mismatch(&number.to_string(), cql_type)),
    })
}

macro_rules! from_integers {
    ($($from:ty),*) => {$(
        impl From<$from> for Value {
            fn from(number: $from) -> Self {
                Self::Integer(i64::from(number))
            }
        }
    )*};
}
// `u8` is omitted, because `Vec<u8>` converts to a blob.
from_integers!(i8, i16, i32, i64, u16, u32);

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::Boolean(value)
    }
}

impl From<f32> for Value {
    fn from(number: f32) -> Self {
        Self::Floating(f64::from(number))
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Self {
        Self::Floating(number)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<&String> for Value {
    fn from(text: &String) -> Self {
        Self::Text(text.clone())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<Uuid> for Value {
    fn from(uuid: Uuid) -> Self {
        Self::Wire(Bytes::copy_from_slice(uuid.as_bytes()))
    }
}

impl From<IpAddr> for Value {
    fn from(address: IpAddr) -> Self {
        Self::Wire(match address {
            IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
            IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
        })
    }
}

impl From<Bytes> for Value {
    fn from(bytes: Bytes) -> Self {
        Self::Wire(bytes)
    }
}

impl From<Vec<u8>> for Value {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Wire(bytes.into())
    }
}

impl From<&[u8]> for Value {
    fn from(bytes: &[u8]) -> Self {
        Self::Wire(Bytes::copy_from_slice(bytes))
    }
}

impl From<quorate_value::Value> for Value {
    fn from(value: quorate_value::Value) -> Self {
        Self::Wire(value.encode())
    }
}

impl<T: Into<Self>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

/// A Rust type that a column's value can be read as.
///
/// Null is refused unless the type is an [`Option`] or [`Value`] itself.
pub trait FromValue: Sized {
    /// Converts a value of `cql_type`. The error message names the expected type.
    ///
    /// # Errors
    /// The value is null, or of another type.
    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String>;

    /// Converts a value in CQL's wire encoding, where `None` is null. Override this only to make it faster.
    ///
    /// # Errors
    /// As [`Self::from_value`].
    fn from_cql_bytes(bytes: Option<&[u8]>, cql_type: &CqlType) -> Result<Self, String> {
        wire::convert(bytes, cql_type)
    }

    /// Checks that some value of `cql_type` other than null can be converted. The driver calls this for a result
    /// without rows. The default accepts every type.
    ///
    /// # Errors
    /// The message names the expected type.
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        let _ = cql_type;
        Ok(())
    }
}

/// The types whose values are [`Value::Integer`].
const INTEGER_TYPES: &[Scalar] = &[
    Scalar::Tinyint,
    Scalar::Smallint,
    Scalar::Int,
    Scalar::Bigint,
    Scalar::Counter,
    Scalar::Timestamp,
    Scalar::Time,
];

/// The types whose values are [`Value::Wire`].
const WIRE_TYPES: &[Scalar] = &[
    Scalar::Blob,
    Scalar::Date,
    Scalar::Decimal,
    Scalar::Duration,
    Scalar::Inet,
    Scalar::Timeuuid,
    Scalar::Uuid,
    Scalar::Varint,
];

/// Implements [`FromValue::check_cql_type`] for a Rust type that reads these scalar types.
fn check_scalar(cql_type: &CqlType, accepted: &[Scalar], what: &str) -> Result<(), String> {
    match cql_type.scalar() {
        Some(scalar) if accepted.contains(&scalar) => Ok(()),
        _ => Err(format!("expected {what}")),
    }
}

/// Removes the module paths from the name of a Rust type.
fn short_name(name: &str) -> String {
    name.split_inclusive(['<', '(', '[', '&', ' '])
        .filter_map(|path| path.rsplit("::").next())
        .collect()
}

pub(crate) fn cannot_bind<T: ?Sized>(cql_type: &CqlType) -> String {
    format!("cannot bind {} to {cql_type}", short_name(type_name::<T>()))
}

pub(crate) fn cannot_read<T>(cql_type: &CqlType, reason: &str) -> String {
    format!(
        "cannot read {cql_type} as {}: {reason}",
        short_name(type_name::<T>())
    )
}

pub(crate) fn type_error<T>(what: &str, value: &Value, cql_type: &CqlType) -> Result<T, String> {
    Err(match value {
        Value::Null | Value::Unset => format!("expected {what}, got null"),
        _ => format!("expected {what}, got a value of type {cql_type}"),
    })
}

impl FromValue for Value {
    #[inline]
    fn from_cql_bytes(bytes: Option<&[u8]>, cql_type: &CqlType) -> Result<Self, String> {
        Ok(wire::decode(bytes, cql_type))
    }

    fn from_value(value: &Value, _cql_type: &CqlType) -> Result<Self, String> {
        Ok(value.clone())
    }
}

impl<T: FromValue> FromValue for Option<T> {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        T::check_cql_type(cql_type)
    }

    #[inline]
    fn from_cql_bytes(bytes: Option<&[u8]>, cql_type: &CqlType) -> Result<Self, String> {
        bytes
            .map(|bytes| T::from_cql_bytes(Some(bytes), cql_type))
            .transpose()
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        match value {
            Value::Null | Value::Unset => Ok(None),
            value => T::from_value(value, cql_type).map(Some),
        }
    }
}

macro_rules! integers_from_value {
    ($($to:ty),*) => {$(
        impl FromValue for $to {
            fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
                check_scalar(cql_type, INTEGER_TYPES, "an integer")
            }

            #[inline]
            fn from_cql_bytes(bytes: Option<&[u8]>, cql_type: &CqlType) -> Result<Self, String> {
                match wire::integer(bytes, cql_type).map(Self::try_from) {
                    Some(Ok(number)) => Ok(number),
                    _ => wire::convert(bytes, cql_type),
                }
            }

            fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
                let Value::Integer(number) = value else {
                    return type_error("an integer", value, cql_type);
                };
                Self::try_from(*number)
                    .map_err(|_| format!("{number} is out of range for {}", stringify!($to)))
            }
        }
    )*};
}
integers_from_value!(i8, i16, i32, i64, u16, u32, u64);

impl FromValue for f64 {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_scalar(
            cql_type,
            &[Scalar::Float, Scalar::Double],
            "a floating point number",
        )
    }

    #[inline]
    fn from_cql_bytes(bytes: Option<&[u8]>, cql_type: &CqlType) -> Result<Self, String> {
        if let (Some(bytes), CqlType::Scalar(Scalar::Double)) = (bytes, cql_type)
            && let Ok(array) = bytes.try_into()
        {
            return Ok(Self::from_be_bytes(array));
        }
        wire::convert(bytes, cql_type)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        match value {
            Value::Floating(number) => Ok(*number),
            _ => type_error("a floating point number", value, cql_type),
        }
    }
}

impl FromValue for f32 {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        f64::check_cql_type(cql_type)
    }

    #[inline]
    fn from_cql_bytes(bytes: Option<&[u8]>, cql_type: &CqlType) -> Result<Self, String> {
        if let (Some(bytes), CqlType::Scalar(Scalar::Float)) = (bytes, cql_type)
            && let Ok(array) = bytes.try_into()
        {
            return Ok(Self::from_be_bytes(array));
        }
        wire::convert(bytes, cql_type)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        f64::from_value(value, cql_type).map(|number| number as Self)
    }
}

impl FromValue for bool {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_scalar(cql_type, &[Scalar::Boolean], "a boolean")
    }

    #[inline]
    fn from_cql_bytes(bytes: Option<&[u8]>, cql_type: &CqlType) -> Result<Self, String> {
        if let (Some([byte]), CqlType::Scalar(Scalar::Boolean)) = (bytes, cql_type) {
            return Ok(*byte != 0);
        }
        wire::convert(bytes, cql_type)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        match value {
            Value::Boolean(value) => Ok(*value),
            _ => type_error("a boolean", value, cql_type),
        }
    }
}

impl FromValue for String {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_scalar(cql_type, &[Scalar::Text, Scalar::Ascii], "text")
    }

    #[inline]
    fn from_cql_bytes(bytes: Option<&[u8]>, cql_type: &CqlType) -> Result<Self, String> {
        if let (Some(bytes), CqlType::Scalar(Scalar::Text | Scalar::Ascii)) = (bytes, cql_type)
            && let Ok(text) = str::from_utf8(bytes)
        {
            return Ok(text.to_owned());
        }
        wire::convert(bytes, cql_type)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        match value {
            Value::Text(text) => Ok(text.clone()),
            _ => type_error("text", value, cql_type),
        }
    }
}

impl FromValue for Bytes {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_scalar(cql_type, WIRE_TYPES, "bytes")
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        match value {
            Value::Wire(bytes) => Ok(bytes.clone()),
            _ => type_error("bytes", value, cql_type),
        }
    }
}

impl FromValue for Vec<u8> {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        Bytes::check_cql_type(cql_type)
    }

    #[inline]
    fn from_cql_bytes(bytes: Option<&[u8]>, cql_type: &CqlType) -> Result<Self, String> {
        if let (Some(bytes), CqlType::Scalar(Scalar::Blob)) = (bytes, cql_type) {
            return Ok(bytes.to_vec());
        }
        wire::convert(bytes, cql_type)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        Bytes::from_value(value, cql_type).map(Into::into)
    }
}

impl FromValue for Uuid {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_scalar(cql_type, &[Scalar::Uuid, Scalar::Timeuuid], "a uuid")
    }

    #[inline]
    fn from_cql_bytes(bytes: Option<&[u8]>, cql_type: &CqlType) -> Result<Self, String> {
        if let (Some(bytes), CqlType::Scalar(Scalar::Uuid | Scalar::Timeuuid)) = (bytes, cql_type)
            && let Ok(array) = bytes.try_into()
        {
            return Ok(Self::from_bytes(array));
        }
        wire::convert(bytes, cql_type)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        match (value, cql_type.scalar()) {
            (Value::Wire(bytes), Some(Scalar::Uuid | Scalar::Timeuuid)) => {
                Self::from_slice(bytes).or_else(|_| type_error("a uuid", value, cql_type))
            }
            _ => type_error("a uuid", value, cql_type),
        }
    }
}

impl FromValue for IpAddr {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_scalar(cql_type, &[Scalar::Inet], "an IP address")
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        match quorate_value::Value::from_value(value, cql_type)? {
            quorate_value::Value::Inet(address) => Ok(address),
            _ => type_error("an IP address", value, cql_type),
        }
    }
}

/// Decodes a scalar as exactly the column's type.
impl FromValue for quorate_value::Value {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        match cql_type.scalar() {
            Some(_) => Ok(()),
            None => Err("expected a scalar value".to_owned()),
        }
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        let wire = value.to_wire(cql_type).map_err(|error| error.to_string())?;
        let (Some(wire), Some(scalar)) = (wire, cql_type.scalar()) else {
            return type_error("a scalar value", value, cql_type);
        };
        Self::decode(scalar, &wire)
            .map_err(|error| error.to_string())?
            .ok_or_else(|| "expected a value, got an empty (zero-length) value".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_integer_has_the_bytes_of_its_markers_type() {
        let of = |value: Value, scalar: Scalar| value.to_wire(&scalar.into());
        let wire = |scalar| of(Value::Integer(5), scalar).unwrap().unwrap();
        assert_eq!(wire(Scalar::Int).as_ref(), [0, 0, 0, 5]);
        assert_eq!(wire(Scalar::Bigint).as_ref(), [0, 0, 0, 0, 0, 0, 0, 5]);
        assert_eq!(wire(Scalar::Tinyint).as_ref(), [5]);
        assert_eq!(wire(Scalar::Varint).as_ref(), [5]);
        assert!(of(Value::Integer(300), Scalar::Tinyint).is_err());
        assert!(of(Value::Integer(5), Scalar::Text).is_err());
    }

    #[test]
    fn text_is_read_as_the_markers_type() {
        let value = Value::from("10.0.0.1");
        assert_eq!(
            value
                .to_wire(&Scalar::Inet.into())
                .unwrap()
                .unwrap()
                .as_ref(),
            [10, 0, 0, 1]
        );
        assert!(value.to_wire(&Scalar::Int.into()).is_err());
    }

    #[test]
    fn null_is_read_only_as_an_option() {
        assert_eq!(
            Option::<i32>::from_value(&Value::Null, &Scalar::Int.into()),
            Ok(None)
        );
        assert_eq!(
            i32::from_value(&Value::Null, &Scalar::Int.into()),
            Err("expected an integer, got null".to_owned())
        );
    }

    #[test]
    fn a_number_that_does_not_fit_is_refused() {
        assert_eq!(
            i8::from_value(&Value::Integer(300), &Scalar::Int.into()),
            Err("300 is out of range for i8".to_owned())
        );
    }

    proptest! {
        #[test]
        fn uuids_and_addresses_round_trip(uuid: u128, octets: [u8; 16], short: [u8; 4]) {
            let uuid = Uuid::from_u128(uuid);
            prop_assert_eq!(Uuid::from_value(&uuid.into(), &Scalar::Uuid.into()), Ok(uuid));
            for address in [IpAddr::from(octets), IpAddr::from(short)] {
                prop_assert_eq!(IpAddr::from_value(&address.into(), &Scalar::Inet.into()), Ok(address));
            }
        }
    }
}
