//! Bound values and the other inputs of one execution: the time and new UUIDs.
//!
//! Converts each value that a client sent into bytes of its marker's type, or rejects it. No clock is read
//! here: [`Context`] holds everything that differs between two executions of a plan.

use super::literal;
use crate::budget::Budget;
use crate::error::{invalid, of_value};
use crate::sizes::{VALUE_BYTES, parsed_text_bytes};
use crate::spec::ColumnSpec;
use bytes::Bytes;
use quorate_cluster::Level;
use quorate_cql::ast::LiteralKind;
use quorate_types::{NowInSeconds, RequestError, WriteTimestamp};
use quorate_value::text::parse_text;
use quorate_value::{CqlType, Scalar, compose_metered};
use std::collections::BTreeMap;
use uuid::Uuid;

/// A value for a bind marker, in the form in which the client's protocol sent it.
#[derive(Debug, Clone, PartialEq)]
pub enum BoundValue {
    /// CQL's null.
    Null,
    /// Not set: the column stays as it is.
    Unset,
    /// CQL wire bytes of the marker's type.
    Wire(Bytes),
    /// The text form of a value of the marker's type.
    Text(String),
    /// An integer, converted to the marker's type or refused.
    Integer(i64),
    /// A floating point number, converted to the marker's type or refused.
    Floating(f64),
    /// A boolean; refused for markers of any other type.
    Boolean(bool),
    /// The parts of a collection, tuple or user-defined type, each in any form. A map's keys and values
    /// alternate.
    Parts(Vec<Self>),
}

impl BoundValue {
    /// Returns the size of the value's content.
    #[inline]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Wire(bytes) => bytes.len(),
            Self::Text(text) => text.len(),
            Self::Parts(parts) => parts.iter().map(Self::bytes).sum(),
            _ => 0,
        }
    }
}

/// The inputs of one execution of a plan.
pub struct Context<'a> {
    /// One per marker, in the markers' order, or in the order of `names`.
    pub values: &'a [BoundValue],
    /// The marker name of each value; `None` if values are bound by position.
    pub names: Option<&'a [String]>,
    /// The requesting role; `None` if authentication is disabled.
    pub actor: Option<&'a str>,
    /// The cluster's format level, which limits what mutations may contain.
    pub format_level: Level,
    /// The current time for evaluating expiry and computing TTLs.
    pub now: NowInSeconds,
    /// The timestamp for writes without USING TIMESTAMP: the client's default or the coordinator's clock.
    pub timestamp: WriteTimestamp,
    /// Limits for write timestamps from any source. A write far in the future would shadow all later writes.
    pub timestamps: TimestampLimits,
    /// Generates random (version 4) UUIDs.
    pub uuids: &'a mut dyn FnMut() -> Uuid,
    /// Generates unique time (version 1) UUIDs for the current time.
    pub time_uuids: &'a mut dyn FnMut() -> Uuid,
    /// The coordinator's clock in milliseconds since 1970, as returned by `current_timestamp()`.
    pub now_millis: i64,
    /// The memory and time for building values.
    pub budget: &'a Budget<'a>,
    /// The memory limit for the rows of a result. A statement that exceeds it fails.
    pub result_bytes_max: usize,
    /// A page ends after the row with which it reaches this size, regardless of the page size in rows.
    pub page_bytes_max: usize,
}

/// Upper limits for write timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampLimits {
    /// A later timestamp causes a warning.
    pub usual_max: WriteTimestamp,
    /// A later timestamp is rejected.
    pub max: WriteTimestamp,
}

impl TimestampLimits {
    /// Accepts every timestamp.
    pub const NONE: Self = Self {
        usual_max: WriteTimestamp::MAX,
        max: WriteTimestamp::MAX,
    };
}

/// The source of UUIDs for `uuid()` and `now()`.
pub(crate) trait IdSource {
    fn uuid(&mut self) -> Uuid;
    fn time_uuid(&mut self) -> Uuid;
}

impl IdSource for Context<'_> {
    fn uuid(&mut self) -> Uuid {
        (self.uuids)()
    }

    fn time_uuid(&mut self) -> Uuid {
        (self.time_uuids)()
    }
}

impl std::fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context")
            .field("values", &self.values)
            .field("names", &self.names)
            .field("now", &self.now)
            .field("timestamp", &self.timestamp)
            .field("now_millis", &self.now_millis)
            .finish_non_exhaustive()
    }
}

/// A computed value. Unset comes only from markers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Bound {
    Unset,
    Null,
    Value(Bytes),
}

impl From<Option<Bytes>> for Bound {
    fn from(value: Option<Bytes>) -> Self {
        value.map_or(Self::Null, Self::Value)
    }
}

impl From<&Bound> for BoundValue {
    fn from(bound: &Bound) -> Self {
        match bound {
            Bound::Unset => Self::Unset,
            Bound::Null => Self::Null,
            Bound::Value(bytes) => Self::Wire(bytes.clone()),
        }
    }
}

/// Converts and validates the values of all markers.
pub(crate) fn bind_markers(
    markers: &[ColumnSpec],
    context: &Context<'_>,
) -> Result<Vec<Bound>, RequestError> {
    let budget = context.budget;
    // The request's own reservation stands for the copies that every write makes. Charging them again would refuse
    // the largest values on a small node.
    budget.allow(2 * context.values.iter().map(BoundValue::bytes).sum::<usize>());
    let Some(names) = context.names else {
        if context.values.len() != markers.len() {
            return Err(invalid("Invalid amount of bind variables"));
        }
        let mut bound = Vec::with_capacity(markers.len());
        for (marker, value) in markers.iter().zip(context.values) {
            bound.push(convert(value, &marker.name, &marker.cql_type, budget)?);
        }
        return Ok(bound);
    };
    if names.len() != context.values.len() {
        return Err(invalid("Invalid amount of bind variables"));
    }
    // If a name is given twice, its first value is used.
    let given = names.iter().map(String::as_str).zip(context.values);
    let by_name: BTreeMap<&str, &BoundValue> = given.rev().collect();
    markers
        .iter()
        .map(|marker| match by_name.get(marker.name.as_str()) {
            Some(value) => {
                // One value can serve thousands of markers, and is copied for each when they are hashed or forwarded.
                budget.charge(value.bytes())?;
                convert(value, &marker.name, &marker.cql_type, budget)
            }
            None => Err(invalid("Invalid amount of bind variables")),
        })
        .collect()
}

/// Converts a value for the marker `name`, or a part of such a value, to `cql_type`.
pub(crate) fn convert(
    value: &BoundValue,
    name: &str,
    cql_type: &CqlType,
    budget: &Budget<'_>,
) -> Result<Bound, RequestError> {
    let bytes = match value {
        BoundValue::Null => return Ok(Bound::Null),
        BoundValue::Unset => return Ok(Bound::Unset),
        BoundValue::Wire(bytes) => match cql_type {
            CqlType::Scalar(scalar) => {
                scalar.validate(bytes).map_err(of_value)?;
                bytes.clone()
            }
            composite => {
                composite.validate(bytes).map_err(of_value)?;
                composite
                    .canonical_metered(bytes, budget)
                    .map_err(|error| budget.error(error))?
            }
        },
        BoundValue::Text(text) if *cql_type == Scalar::Text => {
            budget.charge(text.len())?;
            Bytes::copy_from_slice(text.as_bytes())
        }
        BoundValue::Text(text) => {
            let mark = budget.used();
            budget.charge(parsed_text_bytes(cql_type, text))?;
            let value = parse_text(cql_type, text).map_err(of_value)?;
            budget.keep(mark, value.len())?;
            value
        }
        BoundValue::Integer(number) => integer(*number, name, cql_type)?,
        BoundValue::Floating(number) => floating(*number, name, cql_type)?,
        BoundValue::Boolean(value) => match cql_type.scalar() {
            Some(Scalar::Boolean) => Bytes::from_static(if *value { &[1] } else { &[0] }),
            _ => literal::value(LiteralKind::Boolean, &value.to_string(), name, cql_type)?,
        },
        BoundValue::Parts(parts) => {
            let mark = budget.used();
            budget.charge_each(parts.len(), VALUE_BYTES)?;
            let value =
                compose_metered(cql_type, converted(parts, name, cql_type, budget)?, budget)
                    .map_err(|error| budget.error(error))?;
            budget.keep(mark, value.len())?;
            value
        }
    };
    Ok(Bound::Value(bytes))
}

fn converted(
    parts: &[BoundValue],
    name: &str,
    cql_type: &CqlType,
    budget: &Budget<'_>,
) -> Result<Vec<Option<Bytes>>, RequestError> {
    let parts = parts.iter().enumerate().map(|(index, part)| {
        let Some(part_type) = cql_type.part_type(index) else {
            return Err(invalid(format!(
                "{name} is of type {cql_type}, which has no component {}",
                index + 1
            )));
        };
        match convert(part, name, part_type, budget)? {
            Bound::Value(bytes) => Ok(Some(bytes)),
            Bound::Null => Ok(None),
            Bound::Unset => Err(invalid(format!("Invalid unset value in {name}"))),
        }
    });
    parts.collect()
}

/// Converts an integer. Fixed-width types are the common case and are converted directly; other types go
/// through the text form.
fn integer(number: i64, name: &str, cql_type: &CqlType) -> Result<Bytes, RequestError> {
    let narrow = match cql_type.scalar() {
        Some(Scalar::Bigint | Scalar::Counter | Scalar::Timestamp) => {
            Some(Bytes::copy_from_slice(&number.to_be_bytes()))
        }
        Some(Scalar::Int) => i32::try_from(number)
            .ok()
            .map(|number| Bytes::copy_from_slice(&number.to_be_bytes())),
        Some(Scalar::Smallint) => i16::try_from(number)
            .ok()
            .map(|number| Bytes::copy_from_slice(&number.to_be_bytes())),
        Some(Scalar::Tinyint) => i8::try_from(number)
            .ok()
            .map(|number| Bytes::copy_from_slice(&number.to_be_bytes())),
        Some(Scalar::Double) => Some(Bytes::copy_from_slice(&(number as f64).to_be_bytes())),
        Some(Scalar::Float) => Some(Bytes::copy_from_slice(&(number as f32).to_be_bytes())),
        _ => None,
    };
    match narrow {
        Some(bytes) => Ok(bytes),
        None => literal::value(LiteralKind::Integer, &number.to_string(), name, cql_type),
    }
}

fn floating(number: f64, name: &str, cql_type: &CqlType) -> Result<Bytes, RequestError> {
    match cql_type.scalar() {
        Some(Scalar::Double) => Ok(Bytes::copy_from_slice(&number.to_be_bytes())),
        Some(Scalar::Float) => Ok(Bytes::copy_from_slice(&(number as f32).to_be_bytes())),
        _ => literal::value(LiteralKind::Float, &format!("{number:?}"), name, cql_type),
    }
}
