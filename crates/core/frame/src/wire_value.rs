//! The `[value]` notation of the protocol, which distinguishes null from unset.

use bytes::Bytes;

/// A bound value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WireValue {
    /// Null; writing it creates a tombstone.
    Null,
    /// Not set; the existing value is left unchanged. Not in version 3.
    Unset,
    /// A value of the marker's type; a slice of the message.
    Bytes(Bytes),
}
