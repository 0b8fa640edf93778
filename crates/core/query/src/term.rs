//! Converts literals and bound values into serialized CQL values.

pub(crate) mod binding;
pub(crate) mod literal;

pub(crate) use binding::Bound;
pub use binding::BoundValue;
pub use binding::Context;
pub(crate) use binding::IdSource;
pub use binding::TimestampLimits;
pub(crate) use binding::bind_markers;
