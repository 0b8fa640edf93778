//! Values as they are written and sent: literals, what is bound to markers, and how a result column that
//! shows an expression is called.

pub(crate) mod bind;
pub(crate) mod literal;

pub(crate) use bind::Bound;
pub use bind::BoundValue;
pub use bind::Context;
pub(crate) use bind::IdSource;
pub use bind::TimestampLimits;
pub(crate) use bind::bind_markers;
