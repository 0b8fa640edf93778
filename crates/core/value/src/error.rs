//! The error for an invalid value.

/// The error for bytes or text that are not a valid value of a type. The message is Cassandra's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidValue(pub String);
