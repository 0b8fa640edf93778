//! Translates guarantees into timelines: for each class of operations and each clock, the times at which such
//! operations ended, and the times up to which reads must include them.

use crate::{Kind, Operation, RowRecord};
use std::collections::{BTreeMap, BTreeSet};

/// Assigns numbers to datacenters, sessions and clocks. No name gets 0.
#[derive(Debug, Default)]
pub(super) struct Names(BTreeMap<String, u32>);

impl Names {
    fn number(&mut self, name: &str) -> u32 {
        if let Some(number) = self.0.get(name) {
            return *number;
        }
        let next = self.0.len() as u32 + 1;
        self.0.insert(name.to_owned(), next);
        next
    }
}

/// The scope that is the whole cluster, and the clock that all nodes share to within their clock errors.
const CLUSTER: u32 = 0;

/// A class of operations that a read may have to include. A number is a scope.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    QuorumWrites(u32),
    QuorumReads(u32),
    DurableWrites,
    SessionWrites,
    SessionReads,
    /// No guarantee covers these. A read that misses one is stale.
    AllWrites,
}

impl Class {
    /// Returns the guarantee that a read breaks if it misses an operation of this class.
    pub(super) const fn guarantee(self) -> Option<&'static str> {
        match self {
            Self::QuorumWrites(_) => Some("read_after_write"),
            Self::QuorumReads(_) => Some("monotonic_quorum_reads"),
            Self::DurableWrites => Some("bounded_staleness"),
            Self::SessionWrites => Some("read_your_writes"),
            Self::SessionReads => Some("monotonic_reads"),
            Self::AllWrites => None,
        }
    }
}

/// An operation's part in a timeline. `Requires` sorts first, so that equal times imply no order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Requires,
    Ended,
}

/// A point on a timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Mark {
    clock: u32,
    pub(super) time: i64,
    pub(super) role: Role,
    /// The index of the operation among those of its row.
    pub(super) event: usize,
}

/// A successful single-row operation.
#[derive(Debug)]
pub(super) struct Event {
    pub(super) id: u64,
    pub(super) record: RowRecord,
    clock: u32,
    /// The session, and its counter before and after the operation.
    session: Option<(u32, i64, i64)>,
    staleness_micros: u64,
    roles: Box<[(Class, Role)]>,
}

impl Event {
    /// Returns `None` if the operation has no record.
    pub(super) fn new(id: u64, operation: &Operation, names: &mut Names) -> Option<Self> {
        let record = operation.history.clone()?;
        let mut roles = match record.kind {
            Kind::Read => vec![
                (Class::AllWrites, Role::Requires),
                (Class::SessionReads, Role::Ended),
            ],
            Kind::Write => [Class::AllWrites, Class::DurableWrites, Class::SessionWrites]
                .map(|class| (class, Role::Ended))
                .to_vec(),
        };
        let mut staleness_micros = u64::MAX;
        for claim in &operation.guarantees {
            let scope = claim
                .datacenter
                .as_deref()
                .map_or(CLUSTER, |name| names.number(name));
            match (record.kind, claim.name.as_str()) {
                (Kind::Write, "quorum_committed") => {
                    roles.push((Class::QuorumWrites(scope), Role::Ended));
                }
                (Kind::Read, "monotonic_quorum_reads") => {
                    roles.push((Class::QuorumReads(scope), Role::Ended));
                }
                (Kind::Read, "read_after_write") => {
                    roles.push((Class::QuorumWrites(scope), Role::Requires));
                    roles.push((Class::QuorumReads(scope), Role::Requires));
                }
                (Kind::Read, "bounded_staleness") => {
                    staleness_micros = claim.staleness_micros.unwrap_or(u64::MAX);
                    roles.push((Class::DurableWrites, Role::Requires));
                }
                (Kind::Read, "read_your_writes") => {
                    roles.push((Class::SessionWrites, Role::Requires));
                }
                (Kind::Read, "monotonic_reads") => {
                    roles.push((Class::SessionReads, Role::Requires));
                }
                _ => {}
            }
        }
        // A power failure can undo an unsynced write, and the tombstone that superseded a write can be purged at any time.
        if record.transient || operation.has_flag("unsynced") || operation.has_flag("superseded") {
            roles.retain(|(class, role)| *role == Role::Requires || *class == Class::AllWrites);
        }
        let session = operation.session.as_ref().map(|order| {
            (
                names.number(&order.id),
                order.sent,
                order.received.unwrap_or(i64::MAX),
            )
        });
        Some(Self {
            id,
            clock: names.number(&String::from(record.clock)),
            record,
            session,
            staleness_micros,
            roles: roles.into(),
        })
    }

    /// Returns the clocks that order this operation within a class, each with the earliest time at which the operation
    /// may have begun and the latest at which it may have ended (**VF2**).
    fn intervals(&self, class: Class) -> [Option<(u32, i64, i64)>; 2] {
        let (start, end) = (self.record.start_micros, self.record.end_micros);
        let start = match class {
            Class::SessionWrites | Class::SessionReads => return [self.session, None],
            Class::DurableWrites => start.saturating_sub_unsigned(self.staleness_micros),
            _ => start,
        };
        let widened = |error| {
            (
                CLUSTER,
                start.saturating_sub_unsigned(error),
                end.saturating_add_unsigned(error),
            )
        };
        [
            Some((self.clock, start, end)),
            self.record.clock_error_micros.map(widened),
        ]
    }
}

/// Calls `visit` with each timeline of one row's operations, in order of time.
pub(super) fn for_each(events: &[Event], mut visit: impl FnMut(Class, &[Mark])) {
    let mut required = BTreeSet::new();
    for event in events {
        required.extend(
            event
                .roles
                .iter()
                .filter(|it| it.1 == Role::Requires)
                .map(|it| it.0),
        );
    }
    let mut marks = Vec::new();
    for class in required {
        marks.clear();
        for (index, event) in events.iter().enumerate() {
            for &(_, role) in event.roles.iter().filter(|it| it.0 == class) {
                for (clock, start, end) in event.intervals(class).into_iter().flatten() {
                    let time = if role == Role::Requires { start } else { end };
                    marks.push(Mark {
                        clock,
                        time,
                        role,
                        event: index,
                    });
                }
            }
        }
        marks.sort_unstable();
        for timeline in marks.chunk_by(|a, b| a.clock == b.clock) {
            // Operations that ended after the last read began are irrelevant.
            let last = timeline
                .iter()
                .rposition(|mark| mark.role == Role::Requires);
            if let Some(timeline) = last.and_then(|last| timeline.get(..=last)) {
                visit(class, timeline);
            }
        }
    }
}
