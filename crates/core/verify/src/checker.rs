//! The history checker: gives each read a verdict, in O(n log n) time and in any order of input.
//!
//! Every guarantee has the same form: a read must include the operations of some class that ended before some time. For
//! each row, `timeline.rs` puts those ends and times in order, and `frontier.rs` accumulates the cells that a read must
//! include.
//!
//! # Invariants
//!
//! * **VF1** A violation is proven by two receipts alone, so missing or repeated receipts cannot cause one.
//! * **VF2** One operation precedes another only by the same clock, or by more than both clock errors.

mod frontier;
mod timeline;

use crate::{Kind, Operation};
use frontier::Frontier;
use std::time::Duration;
use timeline::{Class, Event, Mark, Names, Role};

/// The number of violations that a report describes.
const EXAMPLES_MAX: usize = 10;

/// Collects the operations of a history.
#[derive(Debug, Default)]
pub struct Checker {
    events: Vec<Event>,
    names: Names,
    report: Report,
}

/// The result of checking a history. Each operation is counted in `operations` and in one other number.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// All operations.
    pub operations: u64,
    /// Acknowledged single-row writes.
    pub writes: u64,
    /// Reads that included every earlier operation that they were compared with.
    pub ok: u64,
    /// Reads that missed an earlier write, as their guarantees allowed.
    pub stale: u64,
    /// Reads that broke a guarantee.
    pub violations: u64,
    /// Unchecked: requests whose outcome is not `ok`.
    pub unsuccessful: u64,
    /// Unchecked: requests without a record, such as scans and counter updates.
    pub unrecorded: u64,
    /// Unchecked: reads that no operation on their row is known to precede.
    pub unordered: u64,
    /// Unchecked: reads that missed only data that a purged tombstone may have deleted.
    pub purgeable: u64,
    /// Some of the violations, in the order of the reads' IDs.
    pub examples: Vec<Violation>,
    /// The statistics of the reads that missed a write.
    pub stale_reads: StaleReads,
}

/// A read that lacks data which its guarantee covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Violation {
    /// The ID of the write, or of the earlier read that saw the data.
    pub earlier: u64,
    /// The ID of the read.
    pub read: u64,
    /// The name of the broken guarantee.
    pub guarantee: &'static str,
    /// The timestamp of the missing cell.
    pub expected: i64,
    /// The timestamp that the read saw for this cell, if any.
    pub found: Option<i64>,
}

/// The statistics of stale reads. Ages and versions are lower bounds, because the history may be incomplete.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StaleReads {
    /// The reads that were checked.
    pub reads: u64,
    /// The reads that missed an acknowledged write, whether or not that was allowed.
    pub stale: u64,
    /// The median time from the acknowledgement of the first missed write to the read.
    pub median_age: Duration,
    /// The largest such time.
    pub max_age: Duration,
    /// The most versions of a cell that one read missed.
    pub max_versions_missed: u64,
}

/// The results of all comparisons of one read.
#[derive(Debug, Clone, Default)]
struct Findings {
    was_compared: bool,
    missed_purgeable: bool,
    age_micros: Option<u64>,
    versions_missed: u64,
    violation: Option<Box<Violation>>,
}

impl Checker {
    /// Adds an operation. Violations refer to it by `id`.
    pub fn add(&mut self, id: u64, operation: &Operation) {
        self.report.operations += 1;
        if operation.outcome != "ok" {
            self.report.unsuccessful += 1;
        } else if let Some(event) = Event::new(id, operation, &mut self.names) {
            self.events.push(event);
        } else {
            self.report.unrecorded += 1;
        }
    }

    /// Judges every read.
    pub fn finish(mut self) -> Report {
        self.events
            .sort_unstable_by_key(|event| (event.record.row, event.id));
        let (mut report, mut ages) = (self.report, Vec::new());
        for events in self.events.chunk_by(|a, b| a.record.row == b.record.row) {
            let mut findings = vec![Findings::default(); events.len()];
            timeline::for_each(events, |class, marks| {
                compare(events, class, marks, &mut findings);
            });
            for (event, found) in events.iter().zip(findings) {
                ages.extend(found.age_micros);
                report.count(event.record.kind, found);
            }
        }
        ages.sort_unstable();
        let age = |micros: Option<&u64>| Duration::from_micros(micros.copied().unwrap_or(0));
        report.stale_reads = StaleReads {
            reads: report.checked(),
            stale: ages.len() as u64,
            median_age: age(ages.get(ages.len() / 2)),
            max_age: age(ages.last()),
            ..report.stale_reads
        };
        report
    }
}

/// Compares each read on one timeline with the operations that ended before it.
fn compare(events: &[Event], class: Class, marks: &[Mark], findings: &mut [Findings]) {
    let mut frontier = Frontier::default();
    for mark in marks {
        let (Some(event), Some(found)) = (events.get(mark.event), findings.get_mut(mark.event))
        else {
            continue;
        };
        if mark.role == Role::Ended {
            frontier.add(event, mark.time);
            continue;
        }
        found.was_compared |= !frontier.is_empty();
        for miss in frontier.missed_by(&event.record.cells) {
            if miss
                .source
                .record
                .may_be_purged(miss.expected, event.record.purge_horizon_micros)
            {
                found.missed_purgeable = true;
            } else if let Some(guarantee) = class.guarantee() {
                found.violation.get_or_insert_with(|| {
                    Box::new(Violation {
                        earlier: miss.source.id,
                        read: event.id,
                        guarantee,
                        expected: miss.expected,
                        found: miss.found,
                    })
                });
            } else {
                found.age_micros = found.age_micros.max(Some(mark.time.abs_diff(miss.since)));
                found.versions_missed = found.versions_missed.max(miss.versions);
            }
        }
    }
}

impl Report {
    /// Returns the number of reads that got a verdict.
    pub const fn checked(&self) -> u64 {
        self.ok + self.stale + self.violations
    }

    /// Returns the number of operations that are neither recorded writes nor reads with a verdict.
    pub const fn unchecked(&self) -> u64 {
        self.unsuccessful + self.unrecorded + self.unordered + self.purgeable
    }

    fn count(&mut self, kind: Kind, found: Findings) {
        let most = &mut self.stale_reads.max_versions_missed;
        *most = found.versions_missed.max(*most);
        if kind == Kind::Write {
            self.writes += 1;
        } else if let Some(violation) = found.violation {
            self.violations += 1;
            let position = self.examples.partition_point(|it| it.read < violation.read);
            self.examples.insert(position, *violation);
            self.examples.truncate(EXAMPLES_MAX);
        } else if found.age_micros.is_some() {
            self.stale += 1;
        } else if found.missed_purgeable {
            self.purgeable += 1;
        } else if found.was_compared {
            self.ok += 1;
        } else {
            self.unordered += 1;
        }
    }
}

#[cfg(test)]
mod tests;
