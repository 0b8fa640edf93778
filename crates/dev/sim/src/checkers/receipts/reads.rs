//! Checks the receipts of reads.

use super::copies::{CellCopies, Source};
use super::{Action, Fact, Findings, ReceiptChecker, Record, name_of, node_names};
use crate::checkers::lww::{State, Version};
use crate::history::{Register, Seen};
use quorate_coordinator::{Answer, Guarantee};
use quorate_types::HostId;

impl ReceiptChecker {
    /// Checks a successful read that returned `cells`.
    pub(super) fn check_read(
        &self,
        id: usize,
        record: &Record,
        cells: &[(Register, Option<Seen>)],
        findings: &mut Findings,
    ) {
        for demanded in record.demanded() {
            let is_met = record.guarantees.iter().any(|given| {
                given.name() == demanded.name() && given.max_staleness() <= demanded.max_staleness()
            });
            findings.require(is_met, || format!("the read succeeded without {demanded}"));
        }
        let addresses: Vec<Register> = cells.iter().map(|(cell, _)| *cell).collect();
        for (&(cell, seen), copies) in cells.iter().zip(self.copies.of(&addresses)) {
            let version = if self.copies.has_versions(cell) {
                self.check_cell(record, (cell, seen), &copies, findings)
            } else {
                let total = seen.map_or(0, |seen| seen.value);
                self.check_counter(record, cell, total, findings);
                Some(Version {
                    timestamp: 0,
                    state: State::Value(total),
                })
            };
            if let Some(version) = version {
                let holders = copies.holders(version, &[Source::Disk]);
                findings.facts.push((
                    cell,
                    Fact {
                        by: id,
                        version,
                        holders,
                    },
                ));
            }
        }
        self.check_replies(record, findings);
    }

    /// Checks one cell against each guarantee. Returns the least version that the read can have observed.
    fn check_cell(
        &self,
        record: &Record,
        (cell, seen): (Register, Option<Seen>),
        copies: &CellCopies,
        findings: &mut Findings,
    ) -> Option<Version> {
        let value = seen.map(Version::from);
        let shown = value.or_else(|| self.greatest_deletion(cell));
        let mut deletion = None;
        for guarantee in &record.guarantees {
            let obligations = self.obligations(record, guarantee, cell);
            let Some((floor, earlier)) = obligations.max_by_key(|(fact, _)| fact.version) else {
                continue;
            };
            deletion = deletion.max(Some(Version {
                state: State::Deleted,
                ..floor.version
            }));
            findings.require(shown >= Some(floor.version), || {
                format!(
                    "{guarantee} is false: {cell:?} is {seen:?}{}{copies}",
                    self.describe(floor, earlier)
                )
            });
            if copies
                .0
                .iter()
                .any(|(source, _, held)| *source == Source::Disk && *held < floor.version)
            {
                findings.count(format!("{} beside a stale replica", name_of(guarantee)));
            }
        }
        let observed = value.or(deletion)?;
        self.check_result_is_held(record, (cell, observed), copies, findings);
        Some(observed)
    }

    /// Checks `monotonic_quorum_reads` against the nodes that have stored the result.
    fn check_result_is_held(
        &self,
        record: &Record,
        (cell, version): (Register, Version),
        copies: &CellCopies,
        findings: &mut Findings,
    ) {
        for guarantee in &record.guarantees {
            let Guarantee::MonotonicQuorumReads(scope) = guarantee else {
                continue;
            };
            let mut holders = copies.holders(version, &[Source::Disk, Source::Stored]);
            if version.state == State::Deleted {
                // Only a replica with an older value can bring the cell back. The others may have purged the
                // tombstone, or have had no row that a filter would compare.
                holders.extend(self.copies.hosts().filter(|host| {
                    !copies.0.iter().any(|(source, at, held)| {
                        *source == Source::Disk && at == host && held.state != State::Deleted
                    })
                }));
            }
            let placement = self.placement(record, cell);
            let holds =
                placement.holds(|layout| layout.is_write_quorum(scope.datacenter(), &holders));
            findings.require(holds, || {
                format!("{guarantee} is false for {version:?} of {cell:?} in {placement:?}{copies}")
            });
        }
    }

    fn check_counter(&self, record: &Record, cell: Register, total: i64, findings: &mut Findings) {
        findings.count("counter read");
        let amounts = self.possible_attempts(cell).map(|action| match action {
            Action::Increment(_, amount) => *amount,
            _ => 0,
        });
        let most: i64 = amounts.sum();
        findings.require(total <= most, || {
            format!("{cell:?} is {total}, but the increments that have not failed add up to {most}")
        });
        for guarantee in &record.guarantees {
            let mut sum = 0;
            for (fact, earlier) in self.obligations(record, guarantee, cell) {
                let State::Value(mut least) = fact.version.state else {
                    continue;
                };
                if !earlier.is_read() {
                    sum += least;
                    least = sum;
                }
                findings.require(total >= least, || {
                    format!(
                        "{guarantee} is false: {cell:?} is {total}, not {least} or more{}",
                        self.describe(fact, earlier)
                    )
                });
            }
        }
    }

    /// Checks that the replicas that answered a read of one partition are enough, even if none was stale.
    fn check_replies(&self, record: &Record, findings: &mut Findings) {
        let (Action::Read(Some(cell)), Some(receipt)) =
            (&record.request.action, record.complete_receipt())
        else {
            return;
        };
        let replies = receipt.replicas.iter().filter(|one| {
            matches!(
                one.answer,
                Some(Answer::Data | Answer::Digest | Answer::Repaired)
            )
        });
        let hosts: Vec<HostId> = replies.map(|one| one.replica.host_id).collect();
        let placement = self.placement(record, *cell);
        let evidence = || format!("{} replied in {placement:?}", node_names(&hosts));
        for guarantee in &record.guarantees {
            match guarantee {
                Guarantee::ReadAfterWrite(scope) => findings.require(
                    placement
                        .holds(|layout| layout.meets_write_quorums(scope.datacenter(), &hosts)),
                    || format!("{guarantee} is not proven: {}", evidence()),
                ),
                Guarantee::BoundedStaleness(_) | Guarantee::ReadYourWrites if hosts.len() == 1 => {
                    findings.count(format!("{} from one replica", guarantee.name()));
                }
                _ => {}
            }
        }
        let holds = placement.holds(|layout| {
            let mut levels = layout
                .options
                .min_read_level
                .into_iter()
                .chain([record.request.level]);
            levels.all(|level| layout.satisfies(level, true, &hosts))
        });
        findings.require(holds, || {
            format!(
                "the level or the table's minimum is not met: {}",
                evidence()
            )
        });
        if placement.any(|layout| layout.options.min_read_level.is_some()) {
            findings.count("min_read_level");
        }
        if placement.any(|layout| layout.options.target_latency.is_some())
            && record
                .guarantees
                .iter()
                .all(|given| given.max_staleness().is_none())
        {
            findings.count("adaptive read that missed its bound");
        }
    }
}
