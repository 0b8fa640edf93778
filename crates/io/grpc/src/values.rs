//! Converts values between CQL's wire encoding and the `Value` message.

use crate::proto;
use bytes::Bytes;
use proto::value::Kind;
use quorate_query::{BoundValue, ResultSet};
use quorate_types::RequestError;
use quorate_value::text::format_text;
use quorate_value::{CqlType, Value, nested_part_count, parts, year_month_day};

const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// Protobuf libraries decode at most 100 nested messages, and each level of a value takes two.
pub(crate) const DEPTH_MAX: usize = 45;

/// The representation of the types that protobuf has no scalar for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueFormat {
    /// CQL's wire encoding.
    Wire,
    /// A kind for each type, so that a client needs no CQL codec.
    Typed,
    /// CQL's wire encoding for all types, in one buffer for the page.
    Packed,
}

impl ValueFormat {
    /// Returns the format that a request asks for.
    pub(crate) fn of(options: Option<&proto::Options>) -> Self {
        match options {
            Some(options) if options.packed_rows => Self::Packed,
            Some(options) if options.typed_values => Self::Typed,
            _ => Self::Wire,
        }
    }
}

/// Converts the values of a request. They are checked against their markers' types when they are bound.
pub(crate) fn from_proto(values: Vec<proto::Value>) -> Result<Vec<BoundValue>, RequestError> {
    values.into_iter().map(bound_value).collect()
}

/// Returns the memory that decoded values take in addition to their encoded size.
pub(crate) fn decoded_bytes(values: &[proto::Value]) -> usize {
    let parts = values.iter().map(|value| match &value.kind {
        Some(Kind::Parts(composite)) => decoded_bytes(&composite.parts),
        _ => 0,
    });
    size_of_val(values) + parts.sum::<usize>()
}

/// Returns the memory that the parts of a result's values take as messages.
pub(crate) fn parts_bytes(result: &ResultSet) -> usize {
    let mut parts = 0;
    for (index, column) in result.columns.iter().enumerate() {
        if column.cql_type.scalar().is_none() {
            for wire in result
                .rows
                .iter()
                .filter_map(|row| row.get(index)?.as_ref())
            {
                parts += nested_part_count(&column.cql_type, wire);
            }
        }
    }
    parts * size_of::<proto::Value>()
}

fn bound_value(value: proto::Value) -> Result<BoundValue, RequestError> {
    let Some(kind) = value.kind else {
        return Ok(BoundValue::Null);
    };
    Ok(match kind {
        Kind::Boolean(value) => BoundValue::Boolean(value),
        Kind::Integer(value) => BoundValue::Integer(value),
        Kind::Floating(value) => BoundValue::Floating(value),
        Kind::Text(text)
        | Kind::Decimal(text)
        | Kind::Varint(text)
        | Kind::Uuid(text)
        | Kind::Inet(text) => BoundValue::Text(text),
        Kind::Date(date) => BoundValue::Text(date.to_string()),
        Kind::Time(time) => BoundValue::Text(time.to_string()),
        Kind::Duration(duration) => BoundValue::Text(duration_text(duration)?),
        Kind::Wire(bytes) => BoundValue::Wire(bytes),
        Kind::Unset(_) => BoundValue::Unset,
        Kind::Parts(composite) => BoundValue::Parts(from_proto(composite.parts)?),
    })
}

fn duration_text(duration: proto::Duration) -> Result<String, RequestError> {
    let (months, days, nanos) = (duration.months, duration.days, duration.nanoseconds);
    if (months > 0 || days > 0 || nanos > 0) && (months < 0 || days < 0 || nanos < 0) {
        return Err(RequestError::Invalid(format!(
            "The duration months, days and nanoseconds must be all of the same sign \
             ({months}, {days}, {nanos})"
        )));
    }
    Ok(duration.to_string())
}

/// Converts a cell, or a part of one. Blobs, empty values and corrupt values stay wire bytes.
pub(crate) fn to_proto(
    cql_type: &CqlType,
    cell: Option<Bytes>,
    format: ValueFormat,
) -> proto::Value {
    nested_value(cql_type, cell, format, DEPTH_MAX)
}

/// Converts a value. Parts that lie more than `depth_left` levels inside it stay wire bytes.
pub(crate) fn nested_value(
    cql_type: &CqlType,
    cell: Option<Bytes>,
    format: ValueFormat,
    depth_left: usize,
) -> proto::Value {
    proto::Value {
        kind: cell.map(|bytes| kind_of(cql_type, bytes, format, depth_left)),
    }
}

fn kind_of(cql_type: &CqlType, bytes: Bytes, format: ValueFormat, depth_left: usize) -> Kind {
    let Some(scalar) = cql_type.scalar() else {
        return composite_kind(cql_type, &bytes, format, depth_left).unwrap_or(Kind::Wire(bytes));
    };
    let Ok(Some(value)) = Value::decode(scalar, &bytes) else {
        return Kind::Wire(bytes);
    };
    let is_typed = format == ValueFormat::Typed;
    match value {
        Value::Decimal { .. } if is_typed => Kind::Decimal(format_text(cql_type, &bytes)),
        Value::Varint(number) if is_typed => Kind::Varint(number.to_string()),
        Value::Uuid(uuid) | Value::Timeuuid(uuid) if is_typed => Kind::Uuid(uuid.to_string()),
        Value::Inet(address) if is_typed => Kind::Inet(address.to_string()),
        Value::Date(date) if is_typed => {
            let (year, month, day) = year_month_day(date);
            Kind::Date(proto::Date { year, month, day })
        }
        Value::Time(nanos) if is_typed => Kind::Time(time_of_day(nanos)),
        Value::Duration(duration) if is_typed => Kind::Duration(proto::Duration {
            months: duration.months,
            days: duration.days,
            nanoseconds: duration.nanos,
        }),
        Value::Boolean(value) => Kind::Boolean(value),
        Value::Tinyint(value) => Kind::Integer(i64::from(value)),
        Value::Smallint(value) => Kind::Integer(i64::from(value)),
        Value::Int(value) => Kind::Integer(i64::from(value)),
        Value::Bigint(value)
        | Value::Counter(value)
        | Value::Timestamp(value)
        | Value::Time(value) => Kind::Integer(value),
        Value::Float(value) => Kind::Floating(f64::from(value)),
        Value::Double(value) => Kind::Floating(value),
        Value::Text(text) | Value::Ascii(text) => Kind::Text(text),
        _ => Kind::Wire(bytes),
    }
}

fn composite_kind(
    cql_type: &CqlType,
    bytes: &Bytes,
    format: ValueFormat,
    depth_left: usize,
) -> Option<Kind> {
    let depth_left = depth_left.checked_sub(1)?;
    let converted = parts(cql_type, bytes)
        .ok()?
        .into_iter()
        .map(|(part_type, part)| {
            nested_value(
                part_type,
                part.map(|part| bytes.slice_ref(part)),
                format,
                depth_left,
            )
        });
    Some(Kind::Parts(proto::Parts {
        parts: converted.collect(),
    }))
}

const fn time_of_day(nanos: i64) -> proto::Time {
    let seconds = (nanos / NANOS_PER_SECOND) as u32;
    proto::Time {
        hour: seconds / 3_600,
        minute: seconds / 60 % 60,
        second: seconds % 60,
        nanosecond: (nanos % NANOS_PER_SECOND) as u32,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_value::text::parse_text;

    fn date(year: i32, month: u32, day: u32) -> Kind {
        Kind::Date(proto::Date { year, month, day })
    }

    fn time(hour: u32, minute: u32, second: u32, nanosecond: u32) -> Kind {
        Kind::Time(proto::Time {
            hour,
            minute,
            second,
            nanosecond,
        })
    }

    fn duration(months: i32, days: i32, nanoseconds: i64) -> Kind {
        Kind::Duration(proto::Duration {
            months,
            days,
            nanoseconds,
        })
    }

    /// Returns the wire bytes that a typed value is bound as, or `None` if it is refused.
    fn bound(type_name: &str, kind: Kind) -> Option<Bytes> {
        let value = bound_value(proto::Value { kind: Some(kind) }).ok()?;
        let BoundValue::Text(text) = value else {
            panic!("{value:?} is not text");
        };
        parse_text(&CqlType::from_name(type_name).unwrap(), &text).ok()
    }

    #[test]
    fn typed_values_are_returned_on_request_and_bind_to_the_same_bytes() {
        let id = "123e4567-e89b-12d3-a456-426614174000";
        let large = "-123456789012345678901234567890";
        for (type_name, literal, kind) in [
            ("decimal", "12.50", Kind::Decimal("12.50".to_owned())),
            ("decimal", "15e29", Kind::Decimal("1.5E+30".to_owned())),
            ("varint", large, Kind::Varint(large.to_owned())),
            ("uuid", id, Kind::Uuid(id.to_owned())),
            ("timeuuid", id, Kind::Uuid(id.to_owned())),
            ("inet", "10.0.0.1", Kind::Inet("10.0.0.1".to_owned())),
            (
                "inet",
                "2001:db8:0:0:0:0:0:1",
                Kind::Inet("2001:db8::1".to_owned()),
            ),
            ("date", "2024-02-29", date(2024, 2, 29)),
            ("date", "-0001-12-31", date(-1, 12, 31)),
            ("date", "+10000-01-01", date(10_000, 1, 1)),
            ("time", "23:59:58.000000007", time(23, 59, 58, 7)),
            ("duration", "1y2d3s", duration(12, 2, 3_000_000_000)),
            ("duration", "-2d", duration(0, -2, 0)),
        ] {
            let cql_type = CqlType::from_name(type_name).unwrap();
            let wire = parse_text(&cql_type, literal).unwrap();
            let typed = kind_of(&cql_type, wire.clone(), ValueFormat::Typed, 1);
            assert_eq!(typed, kind, "{literal}");
            assert_eq!(bound(type_name, kind), Some(wire.clone()), "{literal}");
            let plain = match type_name {
                "time" => Kind::Integer(86_398_000_000_007),
                _ => Kind::Wire(wire.clone()),
            };
            assert_eq!(kind_of(&cql_type, wire, ValueFormat::Wire, 1), plain);
        }
    }

    #[test]
    fn typed_values_are_returned_inside_collections_but_not_for_empty_values() {
        let list = CqlType::from_name("list<date>").unwrap();
        let wire = parse_text(&list, "['1970-01-01']").unwrap();
        let element = proto::Value {
            kind: Some(date(1970, 1, 1)),
        };
        let expected = Kind::Parts(proto::Parts {
            parts: vec![element],
        });
        assert_eq!(kind_of(&list, wire, ValueFormat::Typed, 1), expected);
        let uuid = CqlType::from_name("uuid").unwrap();
        let empty = kind_of(&uuid, Bytes::new(), ValueFormat::Typed, 1);
        assert_eq!(empty, Kind::Wire(Bytes::new()));
    }

    #[test]
    fn invalid_typed_values_are_refused() {
        for (type_name, kind) in [
            ("date", date(2023, 2, 29)),
            ("date", date(0, 0, 0)),
            ("time", time(24, 0, 0, 0)),
            ("time", time(0, 0, 0, 1_000_000_000)),
            ("duration", duration(-1, 2, 0)),
            ("int", date(2024, 1, 1)),
        ] {
            assert_eq!(bound(type_name, kind.clone()), None, "{kind:?}");
        }
    }
}
