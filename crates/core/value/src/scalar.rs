//! The scalar CQL types: their names and codes, and the validation and order of their values.

use crate::decimal::NUMBER_BYTES_MAX;
use crate::hex::Hex;
use crate::time::NANOS_PER_DAY;
use crate::uuid_order::{timeuuid_sort_key, uuid_sort_key};
use crate::{Duration, InvalidValue, decimal};
use std::cmp::Ordering;
use std::fmt;

const NUMBER_TOO_LONG: &str = "Expected at most 65535 bytes for a number";
const UUID_LENGTH: &str = "UUID should be 16 or 0 bytes";

/// A scalar CQL type: one that has no component types.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scalar {
    /// 7-bit text.
    Ascii,
    /// 64-bit integer.
    Bigint,
    /// Bytes.
    Blob,
    /// True or false.
    Boolean,
    /// A distributed counter (64-bit sum).
    Counter,
    /// Arbitrary precision decimal: 32-bit scale, then the unscaled varint.
    Decimal,
    /// IEEE 754 binary64.
    Double,
    /// IEEE 754 binary32.
    Float,
    /// 32-bit integer.
    Int,
    /// Milliseconds since 1970.
    Timestamp,
    /// Any UUID.
    Uuid,
    /// UTF-8 text (`varchar` is the same type).
    Text,
    /// Arbitrary precision integer, two's complement.
    Varint,
    /// A version 1 UUID, sorted by its time.
    Timeuuid,
    /// An IPv4 or IPv6 address.
    Inet,
    /// Days, 2^31 being 1970-01-01.
    Date,
    /// Nanoseconds since midnight.
    Time,
    /// 16-bit integer.
    Smallint,
    /// 8-bit integer.
    Tinyint,
    /// Months, days and nanoseconds; has no order.
    Duration,
}

/// The classification of wire bytes by their length alone. The variants are in sort order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Shape {
    /// No bytes.
    Empty,
    /// A valid length for the type.
    Value,
    /// An invalid length for the type.
    Invalid,
}

impl Scalar {
    /// Every scalar type.
    pub const EVERY: [Self; 20] = [
        Self::Ascii,
        Self::Bigint,
        Self::Blob,
        Self::Boolean,
        Self::Counter,
        Self::Decimal,
        Self::Double,
        Self::Float,
        Self::Int,
        Self::Timestamp,
        Self::Uuid,
        Self::Text,
        Self::Varint,
        Self::Timeuuid,
        Self::Inet,
        Self::Date,
        Self::Time,
        Self::Smallint,
        Self::Tinyint,
        Self::Duration,
    ];

    /// The CQL name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ascii => "ascii",
            Self::Bigint => "bigint",
            Self::Blob => "blob",
            Self::Boolean => "boolean",
            Self::Counter => "counter",
            Self::Decimal => "decimal",
            Self::Double => "double",
            Self::Float => "float",
            Self::Int => "int",
            Self::Timestamp => "timestamp",
            Self::Uuid => "uuid",
            Self::Text => "text",
            Self::Varint => "varint",
            Self::Timeuuid => "timeuuid",
            Self::Inet => "inet",
            Self::Date => "date",
            Self::Time => "time",
            Self::Smallint => "smallint",
            Self::Tinyint => "tinyint",
            Self::Duration => "duration",
        }
    }

    /// The native protocol's id. Also how the type is written in our own formats.
    pub const fn code(self) -> u16 {
        match self {
            Self::Ascii => 0x01,
            Self::Bigint => 0x02,
            Self::Blob => 0x03,
            Self::Boolean => 0x04,
            Self::Counter => 0x05,
            Self::Decimal => 0x06,
            Self::Double => 0x07,
            Self::Float => 0x08,
            Self::Int => 0x09,
            Self::Timestamp => 0x0B,
            Self::Uuid => 0x0C,
            Self::Text => 0x0D,
            Self::Varint => 0x0E,
            Self::Timeuuid => 0x0F,
            Self::Inet => 0x10,
            Self::Date => 0x11,
            Self::Time => 0x12,
            Self::Smallint => 0x13,
            Self::Tinyint => 0x14,
            Self::Duration => 0x15,
        }
    }

    /// Reads [`Self::code`].
    pub fn from_code(code: u16) -> Option<Self> {
        Self::EVERY
            .into_iter()
            .find(|cql_type| cql_type.code() == code)
    }

    /// Checks that the bytes are a valid value of the type. The empty value (no bytes) is valid for
    /// every type except tinyint, smallint, date, time and duration.
    #[inline]
    pub fn validate(self, wire: &[u8]) -> Result<(), InvalidValue> {
        let bytes = wire.len();
        let unless =
            |right: bool, expected: &str| (!right).then(|| format!("{expected} ({bytes})"));
        let problem = match self {
            Self::Blob => None,
            Self::Ascii => wire
                .iter()
                .find(|byte| !byte.is_ascii())
                .map(|byte| format!("Invalid byte for ascii: {}", byte.cast_signed())),
            Self::Text if wire.is_ascii() => None,
            Self::Text => std::str::from_utf8(wire)
                .err()
                .map(|_| "String didn't validate.".to_owned()),
            Self::Boolean => unless(bytes <= 1, "Expected 1 or 0 byte value"),
            Self::Tinyint => unless(bytes == 1, "Expected 1 byte for a tinyint"),
            Self::Smallint => unless(bytes == 2, "Expected 2 bytes for a smallint"),
            Self::Int => unless(matches!(bytes, 0 | 4), "Expected 4 or 0 byte int"),
            Self::Bigint | Self::Counter => {
                unless(matches!(bytes, 0 | 8), "Expected 8 or 0 byte long")
            }
            Self::Timestamp => unless(matches!(bytes, 0 | 8), "Expected 8 or 0 byte long for date"),
            Self::Float => unless(
                matches!(bytes, 0 | 4),
                "Expected 4 or 0 byte value for a float",
            ),
            Self::Double => unless(
                matches!(bytes, 0 | 8),
                "Expected 8 or 0 byte value for a double",
            ),
            Self::Varint => unless(bytes <= NUMBER_BYTES_MAX, NUMBER_TOO_LONG),
            Self::Decimal if matches!(bytes, 1..=3) => {
                unless(false, "Expected 0 or at least 4 bytes")
            }
            Self::Decimal => unless(bytes <= 4 + NUMBER_BYTES_MAX, NUMBER_TOO_LONG),
            Self::Uuid => unless(matches!(bytes, 0 | 16), UUID_LENGTH),
            Self::Timeuuid => validate_timeuuid(wire),
            Self::Inet => (!matches!(bytes, 0 | 4 | 16))
                .then(|| format!("Expected 4 or 16 byte inetaddress; got {}", Hex(wire))),
            Self::Date => unless(bytes == 4, "Expected 4 byte long for date"),
            Self::Time => validate_time(wire),
            Self::Duration => Duration::from_wire(wire).err().map(|invalid| invalid.0),
        };
        problem.map_or(Ok(()), |message| Err(InvalidValue(message)))
    }

    /// Compares two values in wire format; the empty value sorts first. The order is total: bytes
    /// of an invalid length sort after all values, except in types that compare bytewise.
    pub fn compare(self, a: &[u8], b: &[u8]) -> Ordering {
        if self.compares_as_bytes() {
            return a.cmp(b);
        }
        match (self.shape(a), self.shape(b)) {
            (Shape::Value, Shape::Value) => self.compare_values(a, b),
            (Shape::Invalid, Shape::Invalid) => a.cmp(b),
            (shape_a, shape_b) => shape_a.cmp(&shape_b),
        }
    }

    fn compare_values(self, a: &[u8], b: &[u8]) -> Ordering {
        match self {
            Self::Tinyint
            | Self::Smallint
            | Self::Int
            | Self::Bigint
            | Self::Counter
            | Self::Timestamp => compare_twos_complement(a, b),
            Self::Boolean => (a != [0]).cmp(&(b != [0])),
            Self::Float | Self::Double => float_of(a).total_cmp(&float_of(b)),
            Self::Varint => compare_varints(a, b),
            Self::Decimal => decimal::compare_wire(a, b),
            Self::Uuid => uuid_sort_key(a).cmp(&uuid_sort_key(b)),
            Self::Timeuuid => timeuuid_sort_key(a).cmp(&timeuuid_sort_key(b)),
            Self::Ascii
            | Self::Text
            | Self::Blob
            | Self::Inet
            | Self::Date
            | Self::Time
            | Self::Duration => a.cmp(b),
        }
    }

    /// Whether the type's values compare bytewise, regardless of their length.
    const fn compares_as_bytes(self) -> bool {
        matches!(
            self,
            Self::Ascii
                | Self::Text
                | Self::Blob
                | Self::Inet
                | Self::Date
                | Self::Time
                | Self::Duration
        )
    }

    /// Whether zero bytes are an ordinary value (an empty string or blob) rather than the empty
    /// value.
    pub(crate) const fn is_textual(self) -> bool {
        matches!(self, Self::Ascii | Self::Text | Self::Blob)
    }

    /// Returns the length of a value in bytes, for fixed-width types.
    pub(crate) const fn fixed_width(self) -> Option<usize> {
        match self {
            Self::Boolean | Self::Tinyint => Some(1),
            Self::Smallint => Some(2),
            Self::Int | Self::Float | Self::Date => Some(4),
            Self::Bigint | Self::Counter | Self::Timestamp | Self::Double | Self::Time => Some(8),
            Self::Uuid | Self::Timeuuid => Some(16),
            Self::Ascii
            | Self::Text
            | Self::Blob
            | Self::Inet
            | Self::Varint
            | Self::Decimal
            | Self::Duration => None,
        }
    }

    /// Classifies `wire` by its length, which is all that comparison and key encoding need to
    /// check.
    pub(crate) fn shape(self, wire: &[u8]) -> Shape {
        let right = match self {
            Self::Ascii | Self::Text | Self::Blob | Self::Inet => return Shape::Value,
            Self::Varint => wire.len() <= NUMBER_BYTES_MAX,
            Self::Decimal => (4..=4 + NUMBER_BYTES_MAX).contains(&wire.len()),
            _ => self.fixed_width() == Some(wire.len()),
        };
        if wire.is_empty() {
            Shape::Empty
        } else if right {
            Shape::Value
        } else {
            Shape::Invalid
        }
    }

    /// Whether the type can be a key, a set's element or be compared with `<`: all but duration.
    pub const fn is_orderable(self) -> bool {
        !matches!(self, Self::Duration)
    }

    /// Whether `+`, `sum` and `avg` take it.
    pub const fn is_numeric(self) -> bool {
        matches!(
            self,
            Self::Tinyint
                | Self::Smallint
                | Self::Int
                | Self::Bigint
                | Self::Counter
                | Self::Varint
                | Self::Decimal
                | Self::Float
                | Self::Double
        )
    }

    /// Reads a type's name, lower case; `varchar` is `text`.
    pub fn from_name(name: &str) -> Option<Self> {
        if name == "varchar" {
            return Some(Self::Text);
        }
        Self::EVERY
            .into_iter()
            .find(|cql_type| cql_type.name() == name)
    }
}

impl fmt::Display for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

fn validate_timeuuid(wire: &[u8]) -> Option<String> {
    if !matches!(wire.len(), 0 | 16) {
        return Some(format!("{UUID_LENGTH} ({})", wire.len()));
    }
    let version = wire.get(6)? >> 4;
    (version != 1).then(|| format!("Invalid UUID version {version} for timeuuid"))
}

fn validate_time(wire: &[u8]) -> Option<String> {
    let Ok(nanos) = wire.try_into().map(i64::from_be_bytes) else {
        return Some(format!("Expected 8 byte long for time ({})", wire.len()));
    };
    (!(0..NANOS_PER_DAY).contains(&nanos))
        .then(|| format!("Unable to make long (for time) from: '{nanos}'"))
}

/// Compares two's complement numbers of equal length.
fn compare_twos_complement(a: &[u8], b: &[u8]) -> Ordering {
    let sign = |wire: &[u8]| wire.first().map(|byte| byte.cast_signed());
    sign(a).cmp(&sign(b)).then_with(|| a.cmp(b))
}

/// Compares two's complement numbers of any length.
fn compare_varints(a: &[u8], b: &[u8]) -> Ordering {
    let negative = |wire: &[u8]| wire.first().is_some_and(|byte| *byte >= 0x80);
    match (negative(a), negative(b)) {
        (true, false) => Ordering::Less,
        (false, true) => Ordering::Greater,
        (is_negative, _) => {
            let (a, b) = (strip_sign(a), strip_sign(b));
            let by_length = a.len().cmp(&b.len());
            let by_length = if is_negative {
                by_length.reverse()
            } else {
                by_length
            };
            by_length.then_with(|| a.cmp(b))
        }
    }
}

/// Strips all leading sign-extension bytes (`00` or `FF`) from a two's complement number, even if
/// none remain.
pub(crate) fn strip_sign(wire: &[u8]) -> &[u8] {
    let padding = match wire.first() {
        Some(byte) if *byte >= 0x80 => 0xFF,
        _ => 0x00,
    };
    let start = wire
        .iter()
        .position(|byte| *byte != padding)
        .unwrap_or(wire.len());
    wire.get(start..).unwrap_or_default()
}

/// Decodes a float of either width, and maps all NaNs to one.
fn float_of(wire: &[u8]) -> f64 {
    let value = match (<[u8; 4]>::try_from(wire), <[u8; 8]>::try_from(wire)) {
        (Ok(single), _) => f64::from(f32::from_be_bytes(single)),
        (_, Ok(double)) => f64::from_be_bytes(double),
        _ => f64::NAN,
    };
    if value.is_nan() { f64::NAN } else { value }
}

#[cfg(test)]
mod tests;
