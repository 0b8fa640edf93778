//! CQL types and values, and their encodings.
//!
//! This crate validates and compares values ([`Scalar`], [`CqlType`]), encodes them as bytes that
//! sort in value order ([`ordered`]), converts them to and from text ([`text`]), and implements
//! arithmetic, casts and aggregates. It does not depend on rows, schemas or a clock.
//!
//! Start with [`Scalar`], then [`Value`].

mod aggregate;
mod arithmetic;
mod cast;
mod composite;
mod cql_type;
mod decimal;
mod duration;
mod exponential;
mod floor;
mod name;
pub mod ordered;
mod partition_key;
mod scalar;
#[cfg(test)]
mod strategies;
pub mod text;
mod time;
mod value;
mod vint;

pub use aggregate::Average;
pub use aggregate::Extreme;
pub use aggregate::Gathered;
pub use aggregate::Sum;
pub use arithmetic::ArithmeticError;
pub use arithmetic::ArithmeticOp;
pub use arithmetic::arithmetic;
pub use arithmetic::arithmetic_type;
pub use arithmetic::negate;
pub use cast::can_cast;
pub use cast::cast;
pub use composite::Part;
pub use composite::compose;
pub use composite::encode_elements;
pub use composite::encode_entries;
pub use composite::encode_parts;
pub use composite::in_order;
pub use composite::parts;
pub use cql_type::CqlType;
pub use cql_type::UserType;
pub use duration::Duration;
pub use exponential::Exponential;
pub use exponential::exponential;
pub use floor::floor;
pub use name::quoted_name;
pub use ordered::CorruptKey;
pub use partition_key::partition_key;
pub use partition_key::partition_key_components;
pub use scalar::InvalidValue;
pub use scalar::Scalar;
pub use time::year_month_day;
pub use value::Value;
