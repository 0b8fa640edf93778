//! Values for tests.

use crate::{ReplicaState, WatermarkReport};
use bytes::Bytes;
use quorate_data::key::row_suffix;
use quorate_data::paxos_state::{LwtOutcome, Proposal, RequestId};
use quorate_data::{Cell, CellState, ColumnId, Mutation, Row};
use quorate_engine::WriteMark;
use quorate_types::{Ballot, Epoch, HostId, TableId, Token, TokenRange};
use uuid::Uuid;

pub(crate) const TABLE: TableId = TableId(Uuid::from_u128(7));

pub(crate) fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

pub(crate) fn range(start: i64, end: i64) -> TokenRange {
    TokenRange::new(start, Token::new(end)).unwrap()
}

/// Returns a proposal whose requests each write one cell of the same row. All times are in seconds.
pub(crate) fn proposal(ballot_secs: u16, request_secs: &[u16]) -> Proposal {
    let mut rows = Mutation::new(TABLE, Epoch::NONE, Bytes::from_static(b"key"));
    let mut evaluated = Vec::new();
    for &secs in request_secs {
        let cell = Cell {
            column: ColumnId(secs),
            path: None,
            timestamp: i64::from(secs) * 1_000_000,
            state: CellState::Live(Bytes::from_static(b"value")),
        };
        let row = Row {
            cells: vec![cell],
            ..Row::default()
        };
        rows.insert(row_suffix(b"8"), &row);
        let id = RequestId {
            micros: u64::from(secs) * 1_000_000,
            unique: Uuid::nil(),
        };
        evaluated.push((id, LwtOutcome::Applied));
    }
    Proposal {
        ballot: Ballot {
            micros: u64::from(ballot_secs) * 1_000_000,
            proposer: host(1),
        },
        datacenter: None,
        evaluated,
        reproposed: Vec::new(),
        rows,
        transactions: None,
    }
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
