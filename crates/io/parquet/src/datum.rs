//! [`Datum`], a decoded value that needs no type to be interpreted.

use quorate_value::text::format_literal;
use quorate_value::{CqlType, InvalidValue, Value, parts};
use std::sync::Arc;

/// The maximum number of values in a row, including lists and structs. That many integers fill a request.
pub(crate) const ROW_VALUES_MAX: usize = 1 << 21;

/// A value in Parquet's data model.
#[derive(Debug, Clone, PartialEq)]
pub enum Datum {
    /// An absent value.
    Null,
    /// A scalar, in a CQL type that can hold it.
    Scalar(Value),
    /// An integer whose unit is in the metadata of Arrow or pandas.
    Count(i64, Unit),
    /// A list. A map is a list of entries, each a list or struct of a key and a value.
    List(Vec<Datum>),
    /// Named fields.
    Struct(Vec<(Arc<str>, Datum)>),
}

/// The meaning of an integer that has no logical type in Parquet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// A length of time.
    Duration {
        /// The nanoseconds in one unit.
        nanos: i64,
    },
    /// The time since midnight.
    Time {
        /// The nanoseconds in one unit.
        nanos: i64,
    },
    /// The time since 1970.
    Timestamp {
        /// The nanoseconds in one unit.
        nanos: i64,
    },
    /// Days since 1970.
    Day,
    /// Months since 1970.
    Month,
    /// Quarters since 1970.
    Quarter,
    /// Years since 1970.
    Year,
    /// Periods of another frequency, such as weeks or business days.
    OtherPeriod,
}

impl Datum {
    /// Decodes a CQL value. The empty value of a type such as `int` becomes the text of its literal.
    pub fn decode(cql_type: &CqlType, wire: Option<&[u8]>) -> Result<Self, InvalidValue> {
        let Some(wire) = wire else {
            return Ok(Self::Null);
        };
        if let Some(scalar) = cql_type.scalar() {
            let literal = || Value::Text(format_literal(cql_type, wire));
            return Ok(Self::Scalar(
                Value::decode(scalar, wire)?.unwrap_or_else(literal),
            ));
        }
        let parts = parts(cql_type, wire)?.into_iter();
        let parts = parts.map(|(part_type, part)| Self::decode(part_type, part));
        let mut parts = parts.collect::<Result<Vec<_>, _>>()?.into_iter();
        let count = parts.len();
        let mut next = || parts.next().unwrap_or(Self::Null);
        Ok(match cql_type.unfrozen() {
            CqlType::UserType(user_type) => {
                let fields = user_type.fields.iter();
                Self::Struct(
                    fields
                        .map(|(name, _)| (name.as_str().into(), next()))
                        .collect(),
                )
            }
            CqlType::Tuple(components) => Self::List(components.iter().map(|_| next()).collect()),
            CqlType::Map(..) => Self::List(
                (0..count / 2)
                    .map(|_| Self::List(vec![next(), next()]))
                    .collect(),
            ),
            _ => Self::List(parts.collect()),
        })
    }

    /// Returns the key and value, if this has the form of a map entry.
    pub fn as_entry(&self) -> Option<(&Self, &Self)> {
        match self {
            Self::List(items) => items.as_array().map(|[key, value]| (key, value)),
            Self::Struct(fields) => {
                let [(first_name, first), (second_name, second)] = fields.as_array()?;
                let is_reversed = first_name.eq_ignore_ascii_case("value")
                    || second_name.eq_ignore_ascii_case("key");
                Some(if is_reversed {
                    (second, first)
                } else {
                    (first, second)
                })
            }
            Self::Null | Self::Scalar(_) | Self::Count(..) => None,
        }
    }
}
