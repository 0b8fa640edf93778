//! Checks the receipts of writes.

use super::copies::{CellCopies, Source};
use super::{Action, Fact, Findings, ReceiptChecker, Record, node_name, node_names};
use crate::checkers::lww::{State, Version};
use crate::history::Register;
use quorate_coordinator::{Answer, Guarantee, Receipt, RequestOutcome};
use quorate_types::{ConsistencyLevel, HostId};
use std::collections::BTreeSet;

/// Less than the time after which a replica acknowledges a write without checking whether it is superseded.
const QUICK_MICROS: u64 = 50_000;

impl ReceiptChecker {
    /// Checks a successful write.
    pub(super) fn check_write(&self, id: usize, record: &Record, findings: &mut Findings) {
        self.check_unsynced(record, findings);
        if let Action::Increment(cell, _) | Action::Change(cell) = record.request.action {
            let since = if record.request.is_retry {
                0
            } else {
                record.invoked
            };
            self.check_holders(
                record,
                cell,
                &self.copies.stored_since(cell, since),
                findings,
            );
        }
        if let Action::Increment(cell, amount) = record.request.action {
            let version = Version {
                timestamp: 0,
                state: State::Value(amount),
            };
            let holders = record
                .receipt
                .as_ref()
                .map_or_default(Receipt::acknowledged_by);
            findings.facts.push((
                cell,
                Fact {
                    by: id,
                    version,
                    holders,
                },
            ));
        }
        let written = self.written(record);
        for (cell, version, copies) in &written {
            let stored = copies.holders(*version, &[Source::Disk, Source::Stored]);
            self.check_holders(record, *cell, &stored, findings);
            check_hints(record, *version, copies, findings);
            let holders = copies.holders(*version, &[Source::Disk]);
            findings.facts.push((
                *cell,
                Fact {
                    by: id,
                    version: *version,
                    holders,
                },
            ));
        }
        self.check_superseded(record, &written, findings);
    }

    /// Returns the cells of a write, each with the least version that it can have given them.
    fn written(&self, record: &Record) -> Vec<(Register, Version, CellCopies)> {
        let Action::Write(cells, stamp) = &record.request.action else {
            return Vec::new();
        };
        let addresses: Vec<Register> = cells.iter().map(|(cell, _)| *cell).collect();
        let both = cells.iter().zip(self.copies.of(&addresses));
        both.map(|(&(cell, value), copies)| {
            let stored = || self.copies.timestamp_of(cell, value?);
            let version = Version {
                timestamp: stamp.known().or_else(stored).unwrap_or(stamp.low),
                state: value.map_or(State::Deleted, State::Value),
            };
            (cell, version, copies)
        })
        .collect()
    }

    /// Checks the quorums, the levels and the listed replicas against the nodes that have stored a cell.
    fn check_holders(
        &self,
        record: &Record,
        cell: Register,
        holders: &[HostId],
        findings: &mut Findings,
    ) {
        let placement = self.placement(record, cell);
        let evidence = || {
            format!(
                "{cell:?} was stored by {} in {placement:?}",
                node_names(holders)
            )
        };
        for guarantee in &record.guarantees {
            if let Guarantee::QuorumCommitted(scope) = guarantee {
                let holds =
                    placement.holds(|layout| layout.is_write_quorum(scope.datacenter(), holders));
                findings.require(holds, || format!("{guarantee} is false: {}", evidence()));
                if placement.is_moving() {
                    findings.count("quorum_committed during a movement");
                }
                if placement.any(|layout| layout.options.read_quorum.is_some()) {
                    findings.count("quorum_committed with read_quorum");
                }
            }
        }
        if let Some(receipt) = record.complete_receipt() {
            let are_true = receipt
                .acknowledged_by()
                .iter()
                .all(|host| holders.contains(host));
            findings.require(are_true, || {
                format!("an acknowledgement is false: {}", evidence())
            });
        }
        // The condition of an LWT may have failed.
        if !matches!(record.request.action, Action::Change(_)) {
            let holds = placement.holds(|layout| {
                let mut levels = layout
                    .options
                    .min_write_level
                    .into_iter()
                    .chain([record.request.level]);
                levels.all(|level| layout.satisfies(level, false, holders))
            });
            findings.require(holds, || {
                format!(
                    "the level or the table's minimum is not met: {}",
                    evidence()
                )
            });
            if placement.any(|layout| layout.options.min_write_level.is_some()) {
                findings.count("min_write_level");
            }
        }
    }

    fn check_unsynced(&self, record: &Record, findings: &mut Findings) {
        if let Some(receipt) = &record.receipt
            && self.has_periodic_sync
            // The commit of an LWT includes Paxos state, which is synced in every mode.
            && receipt.decision.is_none()
            && !receipt.acknowledged_by().is_empty()
        {
            findings.count("unsynced");
            findings.require(receipt.flags.unsynced, || {
                "the flag unsynced is missing".to_owned()
            });
        }
    }

    /// Checks that the flag is set only if a replica had a higher timestamp, and always if a replica that
    /// acknowledged a single value had one before the write was sent.
    fn check_superseded(
        &self,
        record: &Record,
        written: &[(Register, Version, CellCopies)],
        findings: &mut Findings,
    ) {
        let (Some(receipt), Some((cell, version, copies))) = (&record.receipt, written.first())
        else {
            return;
        };
        if receipt.flags.superseded {
            findings.count("superseded");
            let has_lost = written.iter().any(|(_, version, copies)| {
                copies.0.iter().any(|(source, _, held)| {
                    *source != Source::Hinted && held.timestamp > version.timestamp
                })
            });
            findings.require(has_lost, || {
                format!("superseded is false for {version:?}{copies}")
            });
        } else if record.complete_receipt().is_some()
            && version.state != State::Deleted
            && !self.purges_tombstones
            && !self.has_losses()
        {
            let acknowledged = receipt.acknowledged_by();
            let winner = self.facts_of(*cell).find(|(fact, earlier)| {
                fact.version.timestamp > version.timestamp
                    && earlier.completed < Some(record.invoked)
                    && earlier.request.epoch == receipt.epoch
                    && fact.holders.iter().any(|host| acknowledged.contains(host))
            });
            // A replica cannot compare while it streams the range, or if it cannot read the row quickly.
            if let Some((_, earlier)) = winner
                && !self.placement(record, *cell).is_moving()
                && !self.copies.has_corruption()
                && record.completed < Some(record.invoked + QUICK_MICROS)
            {
                let claim =
                    format!("superseded is missing for {version:?}{copies}\n    winner: {earlier}");
                findings.false_claims.push(claim);
            }
        }
    }

    /// Describes each `failed` write that has had an effect, and each `atomic_batch` that lacks a part.
    pub(super) fn false_predictions(&self) -> Vec<String> {
        let values = |record: &Record| -> Vec<(Register, i64)> {
            let Action::Write(cells, _) = &record.request.action else {
                return Vec::new();
            };
            cells
                .iter()
                .filter_map(|(cell, value)| Some((*cell, (*value)?)))
                .collect()
        };
        let (failed, others): (Vec<&Record>, Vec<&Record>) = self
            .records
            .iter()
            .partition(|record| record.outcome == RequestOutcome::Failed);
        // A retry has the values of its first attempt.
        let allowed: BTreeSet<(Register, i64)> = others.iter().copied().flat_map(values).collect();
        let mut found = Vec::new();
        for record in failed {
            for (cell, value) in values(record) {
                if !allowed.contains(&(cell, value))
                    && self.copies.timestamp_of(cell, value).is_some()
                {
                    found.push(format!(
                        "failed is false: {value} was stored in {cell:?}\n    request: {record}"
                    ));
                }
            }
        }
        let hinted_batches = others.into_iter().filter(|record| {
            record.request.level == ConsistencyLevel::Any
                && record.guarantees.contains(&Guarantee::AtomicBatch)
                && self.losses.values().all(|last| *last < record.invoked)
        });
        // At other levels, `check_holders` has found every part on a replica.
        for record in hinted_batches {
            for (cell, version, copies) in self.written(record) {
                if copies
                    .holders(version, &[Source::Disk, Source::Stored])
                    .is_empty()
                {
                    found.push(format!("atomic_batch is false: {cell:?} never got {version:?}{copies}\n    request: {record}"));
                }
            }
        }
        found
    }
}

/// Checks that the hints in a receipt exist, and that a write that no replica has is reported as hinted.
fn check_hints(record: &Record, version: Version, copies: &CellCopies, findings: &mut Findings) {
    let hinted = copies.holders(version, &[Source::Hinted]);
    for one in record
        .complete_receipt()
        .iter()
        .flat_map(|receipt| &receipt.replicas)
    {
        let host = one.replica.host_id;
        findings.require(
            one.answer != Some(Answer::Hinted) || hinted.contains(&host),
            || {
                format!(
                    "no hint with {version:?} is stored for {}{copies}",
                    node_name(host)
                )
            },
        );
    }
    // An LWT that commits at ANY may exist only as Paxos state.
    if record.request.serial.is_none()
        && copies
            .holders(version, &[Source::Disk, Source::Stored])
            .is_empty()
    {
        let is_reported =
            record.receipt.is_none() || record.guarantees.contains(&Guarantee::Hinted);
        findings.require(is_reported && !hinted.is_empty(), || {
            format!("no replica has {version:?}{copies}")
        });
    }
}
