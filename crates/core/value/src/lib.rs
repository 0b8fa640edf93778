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
mod error;
mod exponential;
mod floor;
mod hex;
mod meter;
mod name;
pub mod ordered;
mod partition_key;
mod scalar;
#[cfg(test)]
mod strategies;
pub mod text;
mod time;
mod uuid_order;
mod value;
mod vint;

pub use aggregate::{Average, Extreme, Resumable, Sum};
pub use arithmetic::{ArithmeticError, ArithmeticOp, arithmetic, arithmetic_type, negate};
pub use cast::{can_cast, cast};
pub use composite::{
    Part, Parts, assemble, compose, compose_metered, encode_elements, encode_entries, encode_parts,
    in_order, iter_parts, nested_part_count, part_count, parts,
};
pub use cql_type::{CqlType, UserType};
pub use duration::Duration;
pub use error::InvalidValue;
pub use exponential::{Exponential, exponential};
pub use floor::floor;
pub use meter::{Meter, Unmetered};
pub use name::quoted_name;
pub use ordered::CorruptKey;
pub use partition_key::{partition_key, partition_key_components};
pub use scalar::Scalar;
pub use time::year_month_day;
pub use value::Value;
