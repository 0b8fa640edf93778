//! The messages about replica lag, and the state that a node saves when it stops.

use crate::GapCause;
use crate::wire::{Wire, wire_as, wire_fields};
use bytes::{Buf, BufMut};
use quorate_types::{Epoch, HostId, Monotonic, TableId, TokenRange};
use std::fmt;
use std::time::Duration;

/// A replica's bound on its own staleness.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicaLag {
    /// The replica holds every write that was begun longer ago than this. `None` if it knows no bound.
    pub lag: Option<Duration>,
    /// The node with the oldest delivery watermark, or the node that caused a gap.
    pub held_back_by: Option<HostId>,
    /// A number that changes whenever the replica restarts or is fenced.
    pub run: u64,
}

/// The reason why a barrier did not advance a delivery watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backlog {
    /// The coordinator is down or did not reply.
    Unreachable,
    /// The coordinator still waits for earlier writes.
    Writes,
    /// The coordinator has hints for the replica.
    Hints,
    /// The coordinator is starting, stopping or fenced.
    NotReady,
}

impl Backlog {
    /// Returns the wire code.
    pub const fn code(self) -> u8 {
        self as u8
    }

    /// Reads the result of [`Backlog::code`].
    pub fn from_code(code: u8) -> Option<Self> {
        [Self::Unreachable, Self::Writes, Self::Hints, Self::NotReady]
            .into_iter()
            .find(|one| one.code() == code)
    }
}

impl fmt::Display for Backlog {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Unreachable => "the node is unreachable",
            Self::Writes => "writes are pending",
            Self::Hints => "hints are pending",
            Self::NotReady => "the node is starting, stopping or fenced",
        })
    }
}

/// A position in a coordinator's [`LossLog`](crate::LossLog).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LossCursor {
    pub(crate) incarnation: u64,
    pub(crate) sequence: u64,
}

/// The writes that a coordinator will never deliver to a replica. Each entry starts with its sequence number.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LossReport {
    pub(crate) cursor: LossCursor,
    /// Any write that was planned up to this epoch.
    pub(crate) unknown: Option<(u64, Epoch)>,
    pub(crate) ranges: Vec<(u64, (TableId, TokenRange))>,
}

impl LossReport {
    /// Returns whether no loss is reported.
    pub const fn is_empty(&self) -> bool {
        self.unknown.is_none() && self.ranges.is_empty()
    }
}

/// A replica's request that a coordinator confirm the delivery of all writes that it has begun.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Barrier {
    /// The losses for which the sender has opened gaps.
    pub acknowledged: LossCursor,
    /// Whether hints for the sender should be delivered at once.
    pub is_urgent: bool,
    /// The smallest staleness bound that the sender's clients have recently requested.
    pub bound: Option<Duration>,
    /// Tables on which the sender's clients use bounded reads or sessions.
    pub tables: Vec<TableId>,
}

/// The reply to a [`Barrier`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BarrierReply {
    /// `None` if every earlier write was acknowledged or is listed in `losses`.
    pub backlog: Option<Backlog>,
    /// The losses that the replica has not acknowledged.
    pub losses: LossReport,
    /// The coordinator's epoch.
    pub epoch: Epoch,
    /// The coordinator's own lag as a replica of each requested table.
    pub lags: Vec<(TableId, Option<Duration>)>,
    /// The coordinator's [`ReplicaLag::run`].
    pub run: u64,
    /// The coordinator's monotonic time when it replied.
    pub monotonic: Monotonic,
    /// The coordinator's wall clock when the barrier arrived and when it replied, in microseconds since 1970.
    pub wall_micros: (i64, i64),
}

/// Identifies the gaps that a replica had in a range when a repair began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GapMark {
    pub(crate) run: u64,
    pub(crate) sequence: u64,
    /// The age of the newest of those gaps.
    pub age: Duration,
}

/// A reading of the monotonic clock of a run, from which the age of a session entry follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunClock {
    /// The [`ReplicaLag::run`].
    pub run: u64,
    /// The time that the clock had reached.
    pub time: Monotonic,
    /// A lower bound on the time that has passed since.
    pub age: Duration,
}

/// A request about replica lag. `Mark`, `CatchUp` and `Close` are the steps by which a repair closes gaps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LagRequest {
    /// The reply is a [`BarrierReply`].
    Barrier(Barrier),
    /// Begins a repair that was planned at this epoch. The reply is an optional [`GapMark`].
    Mark((TableId, TokenRange), Epoch),
    /// Asks the replica to get watermarks that are younger than this. The reply is whether it has them.
    CatchUp(Duration),
    /// Reports that all replicas of a range were repaired. The reply is empty.
    Close((TableId, TokenRange), GapMark),
    /// The reply lists a [`RunClock`] for every run that the node knows.
    Clocks,
}

impl Wire for LagRequest {
    fn write_to(&self, out: &mut impl BufMut) {
        match self {
            Self::Barrier(barrier) => {
                out.put_u8(1);
                barrier.write_to(out);
            }
            Self::Mark(range, epoch) => (2_u8, (*range, *epoch)).write_to(out),
            Self::CatchUp(age) => (3_u8, *age).write_to(out),
            Self::Close(range, mark) => (4_u8, (*range, *mark)).write_to(out),
            Self::Clocks => out.put_u8(5),
        }
    }

    fn read_from(input: &mut impl Buf) -> Option<Self> {
        Some(match u8::read_from(input)? {
            1 => Self::Barrier(Wire::read_from(input)?),
            2 => Self::Mark(Wire::read_from(input)?, Wire::read_from(input)?),
            3 => Self::CatchUp(Wire::read_from(input)?),
            4 => Self::Close(Wire::read_from(input)?, Wire::read_from(input)?),
            5 => Self::Clocks,
            _ => return None,
        })
    }
}

/// The state that a node saves at a clean stop. A node that starts without it assumes that any write was lost.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SavedState {
    /// The node's epoch. The state is invalid at any other.
    pub epoch: Epoch,
    /// The tables with an open gap.
    pub gaps: Vec<(TableId, GapCause)>,
    /// The losses that each replica has not acknowledged.
    pub losses: Vec<(HostId, LossReport)>,
    /// The number of hints stored for each replica.
    pub hints: Vec<(HostId, u64)>,
}

wire_as! { Backlog, u8, Backlog::code, Backlog::from_code }
wire_as! { GapCause, u8, GapCause::code, GapCause::from_code }
wire_fields!(ReplicaLag: lag, held_back_by, run);
wire_fields!(LossCursor: incarnation, sequence);
wire_fields!(LossReport: cursor, unknown, ranges);
wire_fields!(Barrier: acknowledged, is_urgent, bound, tables);
wire_fields!(BarrierReply: backlog, losses, epoch, lags, run, monotonic, wall_micros);
wire_fields!(RunClock: run, time, age);
wire_fields!(GapMark: run, sequence, age);
wire_fields!(SavedState: epoch, gaps, losses, hints);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{host, range, table};

    fn check<T: Wire + PartialEq + fmt::Debug>(value: T) {
        let bytes = value.encode();
        for length in 0..bytes.len() {
            assert_eq!(T::decode(&bytes[..length]), None, "{length} bytes");
        }
        assert_eq!(T::decode(&[&bytes[..], &[0]].concat()), None);
        assert_eq!(T::decode(&bytes), Some(value));
    }

    #[test]
    fn messages_round_trip_and_other_lengths_are_rejected() {
        let (age, part) = (Duration::from_micros(9), (table(1), range(i64::MIN, -4)));
        let cursor = LossCursor {
            incarnation: 1,
            sequence: 2,
        };
        check(LagRequest::Barrier(Barrier {
            acknowledged: cursor,
            is_urgent: true,
            bound: Some(age),
            tables: vec![table(1), table(2)],
        }));
        check(LagRequest::Mark(part, Epoch(3)));
        check(LagRequest::CatchUp(age));
        check(LagRequest::Clocks);
        check(vec![RunClock {
            run: 1,
            time: Monotonic(2),
            age,
        }]);
        check(LagRequest::Close(
            part,
            GapMark {
                run: 1,
                sequence: 2,
                age,
            },
        ));
        check(BarrierReply {
            backlog: Some(Backlog::NotReady),
            losses: LossReport {
                cursor,
                unknown: Some((1, Epoch(4))),
                ranges: vec![(2, part)],
            },
            epoch: Epoch(5),
            lags: vec![(table(1), None), (table(2), Some(age))],
            run: 6,
            monotonic: Monotonic(7),
            wall_micros: (-8, 9),
        });
        check(SavedState {
            epoch: Epoch(1),
            gaps: vec![(table(1), GapCause::Restored)],
            losses: vec![(host(2), LossReport::default())],
            hints: vec![(host(3), 4)],
        });
    }

    #[test]
    fn declared_count_is_not_allocated() {
        assert_eq!(Vec::<TableId>::decode(&[0x7f; 40]), None);
    }
}
