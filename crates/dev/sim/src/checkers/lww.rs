//! The last-write-wins model: indexes writes by cell, and determines which version of a cell wins.

use crate::history::{History, Read, Register, Seen, Write, WriteOutcome};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A version of a cell. The greater version wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    pub(super) timestamp: i64,
    pub(super) state: State,
}

/// At equal timestamps a deletion wins over a value, and the greater value over the smaller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Value(i64),
    Deleted,
}

impl From<Seen> for Version {
    fn from(seen: Seen) -> Self {
        Self {
            timestamp: seen.timestamp,
            state: State::Value(seen.value),
        }
    }
}

/// All writes of a history, indexed by cell.
#[derive(Debug)]
pub struct Timeline<'a> {
    history: &'a History,
    cells: BTreeMap<Register, Vec<(&'a Write, Option<i64>)>>,
}

impl<'a> Timeline<'a> {
    /// Indexes a history's writes by cell.
    pub fn of(history: &'a History) -> Self {
        let mut cells: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for write in &history.writes {
            for (cell, value) in &write.cells {
                cells.entry(*cell).or_default().push((write, *value));
            }
        }
        Self { history, cells }
    }

    fn writes(&self, cell: Register) -> impl Iterator<Item = (&'a Write, Option<i64>)> {
        self.cells.get(&cell).into_iter().flatten().copied()
    }

    /// Returns the write of `value`, unless there is none or it was rejected.
    pub(super) fn writer_of(&self, cell: Register, value: i64) -> Option<&'a Write> {
        self.writes(cell)
            .filter(|(write, _)| write.outcome != WriteOutcome::Refused)
            .find(|(_, written)| *written == Some(value))
            .map(|(write, _)| write)
    }

    /// Returns the minimum version that `read` must see: the greatest one that was acknowledged before the
    /// read began, by enough replicas to overlap with the read's.
    pub(super) fn floor(&self, cell: Register, read: &Read) -> Option<Version> {
        self.writes(cell)
            .filter(|(write, _)| {
                let holders = self.history.replicas_at(write.level);
                self.history.must_overlap(holders, write.invoked, read)
                    && matches!(write.outcome, WriteOutcome::Acknowledged(at) if at < read.invoked)
            })
            .map(|(write, value)| Version {
                timestamp: write.stamp.low,
                state: value.map_or(State::Deleted, State::Value),
            })
            .max()
    }

    /// Returns the [`floor`](Self::floor), unless it is a deletion.
    pub(super) fn value_floor(&self, cell: Register, read: &Read) -> Option<Version> {
        let floor = self.floor(cell, read)?;
        (floor.state != State::Deleted).then_some(floor)
    }

    /// Returns true if a read must find a value in a cell, and every value that may have won lies in `range`.
    pub(super) fn must_lie_in(
        &self,
        cell: Register,
        read: &Read,
        range: &RangeInclusive<i64>,
    ) -> bool {
        self.floor(cell, read).is_some_and(|floor| {
            self.writes(cell).all(|(write, value)| {
                write.outcome == WriteOutcome::Refused
                    || write.invoked > read.completed
                    || write.stamp.high < floor.timestamp
                    || value.is_some_and(|value| range.contains(&value))
            })
        })
    }

    /// Returns true if `version` is a deletion, or a deletion that began by `before` may supersede it.
    pub(super) fn may_be_deleted(&self, cell: Register, version: Version, before: u64) -> bool {
        version.state == State::Deleted
            || self.writes(cell).any(|(write, value)| {
                value.is_none()
                    && write.outcome != WriteOutcome::Refused
                    && write.invoked <= before
                    && write.stamp.high >= version.timestamp
            })
    }
}
