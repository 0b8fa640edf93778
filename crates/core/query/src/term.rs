//! Converts literals and bound values into serialized CQL values.

pub(crate) mod binding;
pub(crate) mod literal;

pub(crate) use binding::{Bound, IdSource, bind_markers, convert};
pub use binding::{BoundValue, Context, TimestampLimits};
