//! Values for tests.

use crate::{ReplicaState, WatermarkReport};
use quorate_engine::WriteMark;
use quorate_types::{HostId, TableId, Token, TokenRange};
use uuid::Uuid;

pub(crate) const TABLE: TableId = TableId(Uuid::from_u128(7));

pub(crate) fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

pub(crate) fn range(start: i64, end: i64) -> TokenRange {
    TokenRange::new(start, Token::new(end)).unwrap()
}

/// Returns the write position after `write` writes in the engine incarnation `incarnation`.
pub(crate) const fn mark(incarnation: u64, write: u64) -> WriteMark {
    WriteMark { incarnation, write }
}

/// Returns the state of a replica that has this watermark and clock, and has not been written.
pub(crate) const fn state(purge_before_secs: u32, age_secs: u32, clock_secs: u32) -> ReplicaState {
    ReplicaState {
        watermark_boundary: None,
        watermark: WatermarkReport {
            purge_before_secs,
            age_secs,
            clock_secs,
        },
        mark: mark(1, 0),
        is_recovering: false,
    }
}
