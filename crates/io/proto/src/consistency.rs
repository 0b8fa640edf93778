//! Converts consistency levels to and from protobuf.

use crate::v1::Consistency;
use quorate_types::ConsistencyLevel;

impl From<ConsistencyLevel> for Consistency {
    fn from(level: ConsistencyLevel) -> Self {
        match level {
            ConsistencyLevel::Any => Self::Any,
            ConsistencyLevel::One => Self::One,
            ConsistencyLevel::Two => Self::Two,
            ConsistencyLevel::Three => Self::Three,
            ConsistencyLevel::Quorum => Self::Quorum,
            ConsistencyLevel::All => Self::All,
            ConsistencyLevel::LocalQuorum => Self::LocalQuorum,
            ConsistencyLevel::EachQuorum => Self::EachQuorum,
            ConsistencyLevel::Serial => Self::Serial,
            ConsistencyLevel::LocalSerial => Self::LocalSerial,
            ConsistencyLevel::LocalOne => Self::LocalOne,
        }
    }
}

impl Consistency {
    /// Returns the level, or `None` for the node's default.
    pub const fn level(self) -> Option<ConsistencyLevel> {
        Some(match self {
            Self::Unspecified => return None,
            Self::Any => ConsistencyLevel::Any,
            Self::One => ConsistencyLevel::One,
            Self::Two => ConsistencyLevel::Two,
            Self::Three => ConsistencyLevel::Three,
            Self::Quorum => ConsistencyLevel::Quorum,
            Self::All => ConsistencyLevel::All,
            Self::LocalQuorum => ConsistencyLevel::LocalQuorum,
            Self::EachQuorum => ConsistencyLevel::EachQuorum,
            Self::Serial => ConsistencyLevel::Serial,
            Self::LocalSerial => ConsistencyLevel::LocalSerial,
            Self::LocalOne => ConsistencyLevel::LocalOne,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consistency_levels_round_trip() {
        for level in ConsistencyLevel::EVERY {
            assert_eq!(Consistency::from(level).level(), Some(level));
        }
        assert_eq!(Consistency::Unspecified.level(), None);
    }
}
