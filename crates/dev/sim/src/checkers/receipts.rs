//! Checks the outcome, the guarantees and the flags of every receipt against the engines' data and the true time.
//!
//! Unlike the other checkers, this one runs at the moment of each response, because a receipt describes the replicas
//! at that moment. A successful request leaves one *fact* for each cell that it wrote or read. Each guarantee of a
//! read selects some earlier facts, and the read must include them all.
//!
//! | Module | Job |
//! |---|---|
//! | `copies` | The data that each engine holds or has held |
//! | `quorums` | Quorum arithmetic, written independently of the coordinator's |
//! | `writes`, `reads` | The claims of one receipt |
//! | `obligations` | The facts that a read or a replica must include, and the losses that excuse it |
//! | `offline` | Comparison with the product's own history checker |

mod copies;
mod coverage;
mod obligations;
mod offline;
mod quorums;
mod reads;
mod writes;

use super::Violation;
use super::lww::Version;
use crate::history::{Register, Seen, Stamp};
use crate::plan::{NodeIndex, Plan};
use copies::Copies;
pub use coverage::Coverage;
use quorate_cluster::Metadata;
use quorate_coordinator::{Guarantee, Receipt, RequestOutcome, Scope};
use quorate_types::{ConsistencyLevel, Epoch, HostId, RequestError};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The number of violations that a run reports. One bug usually causes many.
const VIOLATIONS_MAX: usize = 4;

/// The effect of a request.
#[derive(Debug, Clone)]
pub(crate) enum Action {
    /// Writes a unique value, or a deletion, to each cell.
    Write(Vec<(Register, Option<i64>)>, Stamp),
    /// Adds a positive amount to a counter.
    Increment(Register, i64),
    /// May change the partition of this cell. Another checker follows its contents.
    Change(Register),
    /// Reads cells. The partition is given if the request reads only that one.
    Read(Option<Register>),
}

impl Action {
    /// Returns a [`Action::Change`] of a partition.
    pub(crate) const fn change(table: usize, partition: i64) -> Self {
        Self::Change(Register {
            table,
            partition,
            row: 0,
            column: 0,
        })
    }
}

/// A request, as its client knows it.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) action: Action,
    pub(crate) node: NodeIndex,
    /// The coordinator's epoch when the request was sent.
    pub(crate) epoch: Epoch,
    pub(crate) level: ConsistencyLevel,
    /// The serial level of an LWT or a serial read.
    pub(crate) serial: Option<ConsistencyLevel>,
    pub(crate) session: Option<u64>,
    /// The staleness bound that a read must meet.
    pub(crate) bound: Option<Duration>,
    /// Whether an earlier attempt with the same idempotency key may have done the work.
    pub(crate) is_retry: bool,
    pub(crate) wants_receipt: bool,
    pub(crate) text: String,
}

/// A request and its result so far.
struct Record {
    request: Request,
    invoked: u64,
    completed: Option<u64>,
    outcome: RequestOutcome,
    /// The guarantees of the receipt or, without one, those that the request demanded.
    guarantees: Vec<Guarantee>,
    receipt: Option<Receipt>,
}

/// A version of a cell that a successful request wrote or read.
struct Fact {
    /// The index of the request.
    by: usize,
    /// For a counter, the value is the amount that was added or the total that was read.
    version: Version,
    /// The nodes whose disks had this version, or a greater one, at the response.
    holders: Vec<HostId>,
}

/// The results of examining one request.
#[derive(Default)]
struct Findings {
    facts: Vec<(Register, Fact)>,
    false_claims: Vec<String>,
    counts: Vec<String>,
}

/// The state of the checker.
#[derive(Default)]
pub(crate) struct ReceiptChecker {
    pub(crate) copies: Copies,
    pub(crate) coverage: Coverage,
    epochs: BTreeMap<Epoch, Arc<Metadata>>,
    records: Vec<Record>,
    facts: BTreeMap<Register, Vec<Fact>>,
    /// The requests that delete each cell, or add to it if it is a counter, whatever their outcome.
    attempts: BTreeMap<Register, Vec<usize>>,
    /// The time at which each node last lost data that it had acknowledged.
    losses: BTreeMap<HostId, u64>,
    has_periodic_sync: bool,
    purges_tombstones: bool,
    datacenters: usize,
    violations: Vec<Violation>,
}

impl ReceiptChecker {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            has_periodic_sync: plan.periodic_sync,
            purges_tombstones: plan.gc_grace < Duration::from_hours(1),
            datacenters: plan.datacenters,
            ..Self::default()
        }
    }

    /// Records a state of the metadata.
    pub(crate) fn note_metadata(&mut self, metadata: &Arc<Metadata>) {
        self.epochs.insert(metadata.epoch, metadata.clone());
    }

    /// Records that a node may have lost writes that it acknowledged up to the time `until`.
    pub(crate) fn note_loss(&mut self, host: HostId, until: u64) {
        let last = self.losses.entry(host).or_default();
        *last = until.max(*last);
    }

    /// Returns whether any node has lost acknowledged writes.
    pub(crate) fn has_losses(&self) -> bool {
        !self.losses.is_empty()
    }

    /// Returns whether a node has lost data at or after a time.
    pub(crate) fn has_lost_since(&self, host: HostId, since: u64) -> bool {
        self.losses.get(&host).is_some_and(|last| *last >= since)
    }

    /// Records a request that is about to be sent, and returns its index.
    pub(crate) fn begin(&mut self, request: Request, now: u64) -> usize {
        let id = self.records.len();
        match &request.action {
            Action::Write(cells, _) => {
                for (cell, _) in cells.iter().filter(|(_, value)| value.is_none()) {
                    self.attempts.entry(*cell).or_default().push(id);
                }
            }
            Action::Increment(cell, _) => self.attempts.entry(*cell).or_default().push(id),
            Action::Change(_) | Action::Read(_) => {}
        }
        self.records.push(Record {
            request,
            invoked: now,
            completed: None,
            outcome: RequestOutcome::Indeterminate,
            guarantees: Vec::new(),
            receipt: None,
        });
        id
    }

    /// Records that a request reached no node.
    pub(crate) fn not_sent(&mut self, id: usize) {
        if let Some(record) = self.records.get_mut(id) {
            record.outcome = RequestOutcome::Failed;
        }
    }

    /// Checks a response. `result` has the cells that a read returned, or the error.
    pub(crate) fn complete(
        &mut self,
        id: usize,
        now: u64,
        receipt: Option<&Receipt>,
        result: Result<&[(Register, Option<Seen>)], &RequestError>,
    ) {
        if let Some(record) = self.records.get_mut(id) {
            record.complete(now, receipt, result.is_ok());
        }
        let Some(record) = self.records.get(id) else {
            return;
        };
        let mut findings = Findings::default();
        self.check_form(record, result.err(), &mut findings);
        match (result, &record.request.action) {
            (Err(_), _) => {}
            (Ok(cells), Action::Read(_)) => self.check_read(id, record, cells, &mut findings),
            (Ok(_), _) => self.check_write(id, record, &mut findings),
        }
        if let Some(claim) = findings.false_claims.first() {
            let what = format!("{claim}\n    request #{id}: {record}");
            self.report("receipts are true", what);
        }
        for name in findings.counts {
            self.coverage.count(name);
        }
        for (cell, fact) in findings.facts {
            self.facts.entry(cell).or_default().push(fact);
        }
    }

    /// Checks the rules that need no knowledge of the data.
    fn check_form(&self, record: &Record, error: Option<&RequestError>, findings: &mut Findings) {
        let request = &record.request;
        let Some(receipt) = &record.receipt else {
            return findings.require(!request.wants_receipt, || {
                format!("the response has no receipt; its error is {error:?}")
            });
        };
        let kind = if record.is_read() { "read" } else { "write" };
        findings.count(format!("{kind} {}", receipt.outcome.name()));
        findings.require(
            (receipt.outcome == RequestOutcome::Ok) == error.is_none()
                && receipt.guarantees.is_empty() == error.is_some(),
            || format!("the outcome or the guarantees contradict the error {error:?}"),
        );
        let is_indeterminate = receipt.outcome == RequestOutcome::Indeterminate;
        match error {
            Some(RequestError::ConditionalUnknown { ticket, .. }) => findings.require(
                is_indeterminate && receipt.settle_ticket.as_ref() == Some(ticket),
                || "an unknown LWT is not indeterminate, or lacks its ticket".to_owned(),
            ),
            Some(RequestError::ConditionalTimeout {
                is_applied: true, ..
            }) => {
                findings.require(receipt.outcome == RequestOutcome::Applied, || {
                    "an applied LWT has another outcome".to_owned()
                });
            }
            _ => {}
        }
        for guarantee in &record.guarantees {
            findings.count(name_of(guarantee));
            if let Guarantee::Linearizable(scope) = guarantee {
                let is_local = request.serial == Some(ConsistencyLevel::LocalSerial);
                let here = format!("dc{}", request.node % self.datacenters + 1);
                let is_in_scope = self.datacenters == 1
                    || scope.datacenter() == is_local.then_some(here.as_str());
                findings.require(request.serial.is_some() && is_in_scope, || {
                    format!("{guarantee} is claimed at {:?}", request.serial)
                });
            }
        }
    }

    /// Records a violation.
    pub(crate) fn report(&mut self, guarantee: &'static str, what: String) {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(Violation { guarantee, what });
        }
    }

    /// Checks the claims about the future, and takes all violations. No write may still be in progress.
    pub(crate) fn finish(&mut self) -> Vec<Violation> {
        for what in self.false_predictions() {
            self.report("receipts are true", what);
        }
        if self.violations.is_empty() {
            self.compare_with_offline_checker();
        }
        std::mem::take(&mut self.violations)
    }
}

impl Findings {
    fn require(&mut self, holds: bool, claim: impl FnOnce() -> String) {
        if !holds {
            self.false_claims.push(claim());
        }
    }

    /// Counts an event, at most once for each request.
    fn count(&mut self, name: impl Into<String>) {
        let name = name.into();
        if !self.counts.contains(&name) {
            self.counts.push(name);
        }
    }
}

impl Record {
    const fn is_read(&self) -> bool {
        matches!(self.request.action, Action::Read(_))
    }

    fn complete(&mut self, now: u64, receipt: Option<&Receipt>, is_ok: bool) {
        self.completed = Some(now);
        self.receipt = receipt.cloned();
        if let Some(receipt) = receipt {
            self.outcome = receipt.outcome;
            self.guarantees = receipt.guarantees.to_vec();
            // The timestamp in the receipt of an LWT is that of its round.
            if let (Action::Write(_, stamp), Some(timestamp), None) = (
                &mut self.request.action,
                receipt.timestamp,
                self.request.serial,
            ) && stamp.known().is_none()
            {
                *stamp = Stamp::exactly(timestamp.micros());
            }
        } else if is_ok {
            self.outcome = RequestOutcome::Ok;
            self.guarantees = self.demanded();
        }
    }

    /// Returns the guarantees without which the request must not succeed.
    fn demanded(&self) -> Vec<Guarantee> {
        let mut demanded = Vec::new();
        if self.is_read() && self.request.serial.is_none() {
            demanded.extend(self.request.bound.map(Guarantee::BoundedStaleness));
            if self.request.session.is_some() {
                demanded.extend([Guarantee::ReadYourWrites, Guarantee::MonotonicReads]);
            }
        }
        demanded
    }

    /// Returns the receipt if it lists all replicas that took part, and the epoch that they used.
    fn complete_receipt(&self) -> Option<&Receipt> {
        let receipt = self.receipt.as_ref()?;
        let is_forwarded = matches!(self.request.action, Action::Increment(..));
        (receipt.parts == 1 && receipt.decision.is_none() && !is_forwarded).then_some(receipt)
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Request {
            node,
            level,
            session,
            text,
            ..
        } = &self.request;
        write!(
            f,
            "{text} at {level} through n{node}, session {session:?}, time {}..{:?}: {} {:?}",
            self.invoked,
            self.completed,
            self.outcome.name(),
            self.guarantees
        )?;
        if let Some(receipt) = &self.receipt {
            let flags = receipt.flags.names();
            write!(
                f,
                " {flags:?}, epoch {}, {} parts",
                receipt.epoch, receipt.parts
            )?;
            for one in &receipt.replicas {
                write!(f, ", {} {:?}", node_name(one.replica.host_id), one.answer)?;
            }
        }
        Ok(())
    }
}

/// Returns the name under which a guarantee is counted.
fn name_of(guarantee: &Guarantee) -> String {
    match guarantee.scope() {
        Some(Scope::Datacenter(_)) => format!("{} in a datacenter", guarantee.name()),
        _ => guarantee.name().to_owned(),
    }
}

/// Returns the name that a node has in the trace.
fn node_name(host: HostId) -> String {
    format!("n{}", crate::cluster::index_of(host))
}

fn node_names(hosts: &[HostId]) -> String {
    let names: Vec<String> = hosts.iter().copied().map(node_name).collect();
    format!("[{}]", names.join(" "))
}
