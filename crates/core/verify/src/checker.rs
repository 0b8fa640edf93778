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
use quorate_types::history::{Report, StaleReads, Violation};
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
                count(&mut report, event.record.kind, found);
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

/// Adds the verdict on one operation to a report.
fn count(report: &mut Report, kind: Kind, found: Findings) {
    let most = &mut report.stale_reads.max_versions_missed;
    *most = found.versions_missed.max(*most);
    if kind == Kind::Write {
        report.writes += 1;
    } else if let Some(violation) = found.violation {
        report.violations += 1;
        let position = report
            .examples
            .partition_point(|it| it.read < violation.read);
        report.examples.insert(position, *violation);
        report.examples.truncate(EXAMPLES_MAX);
    } else if found.age_micros.is_some() {
        report.stale += 1;
    } else if found.missed_purgeable {
        report.purgeable += 1;
    } else if found.was_compared {
        report.ok += 1;
    } else {
        report.unordered += 1;
    }
}

#[cfg(test)]
mod tests;
