//! The causes of a replica's failure for which Cassandra has no code.

/// The cause that a node sends to clients in place of [`FailureReason::Unknown`](crate::FailureReason::Unknown).
///
/// These are not variants of `FailureReason`, because programs match that type exhaustively. It reads each of their
/// codes and names as `Unknown`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[repr(u16)]
pub enum FailureCause {
    /// The replica had no capacity for the request, so a retry can succeed.
    Overloaded = 0x101,
    /// The replica's data is corrupt.
    CorruptData = 0x102,
    /// The replica has met another error, such as one of its disk.
    ReplicaError = 0x103,
}

impl FailureCause {
    /// Returns the name in messages and in gRPC.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Overloaded => "OVERLOADED",
            Self::CorruptData => "CORRUPT_DATA",
            Self::ReplicaError => "REPLICA_ERROR",
        }
    }

    /// Returns the cause with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Overloaded, Self::CorruptData, Self::ReplicaError]
            .into_iter()
            .find(|cause| cause.name() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::FailureCause::{self, CorruptData, Overloaded, ReplicaError};
    use crate::FailureReason;

    #[test]
    fn no_cause_is_mistaken_for_a_reason() {
        for cause in [Overloaded, CorruptData, ReplicaError] {
            let reason = FailureReason::from_code(cause as u16);
            assert_eq!(reason, FailureReason::Unknown);
            assert_eq!(FailureReason::from_name(cause.name()), None);
            assert_eq!(FailureCause::from_name(cause.name()), Some(cause));
        }
    }
}
