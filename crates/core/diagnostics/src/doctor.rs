//! The health checks behind `quorate admin doctor` and the console's overview.
//!
//! A check reports a fault, never advice, so a healthy cluster has no findings even if it is new, small or busy. An
//! uncertain measurement causes no finding, but a node that could not be examined does. A finding quotes a partition
//! key if the report has it, so keys must be hidden before the checks run.

mod clients;
mod cluster;
mod contention;
mod disk_usage;
mod errors;
mod feeds;
mod links;
mod locks;
mod maintenance;
mod nodes;
mod outages;
mod runbooks;
mod slowness;
mod text;
mod workload;

#[cfg(test)]
mod tests;

pub use crate::finding::{CONSUMER_LAG_SHARE, Finding, Severity};
use crate::{NodeReport, NodeStats, Report, Section};

/// The sections that the checks examine. Any other section is empty in the report that they get.
pub const SECTIONS: [Section; 14] = [
    Section::Cluster,
    Section::Nodes,
    Section::Tables,
    Section::HotPartitions,
    Section::LargePartitions,
    Section::Statements,
    Section::Errors,
    Section::Locks,
    Section::SlowSteps,
    Section::Contention,
    Section::Links,
    Section::Feeds,
    Section::Tasks,
    Section::Settings,
];

/// The clock offset above which a node is reported, as in the alert `ClockSkew`.
pub const CLOCK_SKEW_SECS: f64 = 0.5;
/// The free share of a disk below which it may be reported, as in `DiskFilling`.
pub const DISK_FREE_SHARE: f64 = 0.2;
/// The remaining validity below which a certificate is reported, as in `CertificateEnds`.
pub const CERTIFICATE_DAYS: u64 = 14;
/// The number of repair intervals after which a repair is overdue, as in `RepairOld`.
pub const REPAIR_INTERVALS: u64 = 3;
/// The number of scheduled intervals after which a backup is overdue, as in `BackupOverdue`.
pub const BACKUP_INTERVALS: u64 = 2;
/// The lag above which the commit log archive is reported, as in `ArchiveLagging`.
pub const ARCHIVE_LAG_SECS: u64 = 300;
/// The share of failed requests above which a node is reported, as in `Refusing`.
pub const ERROR_SHARE: f64 = 0.01;
/// The age from which a transaction's lock is reported, as in `LockStuck`.
pub const LOCK_AGE_SECS: u64 = 10;
/// The age above which the outbox of a change feed is reported, as in `FeedBacklog`.
pub const OUTBOX_AGE_SECS: u64 = 60;
/// The size from which a partition is reported.
pub const LARGE_PARTITION_BYTES: u64 = 100 << 20;
/// The number of tombstones from which a partition is reported.
pub const LARGE_PARTITION_TOMBSTONES: u64 = 100_000;

/// The number of findings of one check and severity. One more finding counts the rest.
const FINDINGS_PER_CHECK: usize = 10;

/// Runs all checks, and returns the findings with the critical ones first.
pub fn examine(report: &Report) -> Vec<Finding> {
    let mut findings = Findings::default();
    cluster::check(report, &mut findings);
    outages::check(report, &mut findings);
    nodes::check(report, &mut findings);
    clients::check(report, &mut findings);
    errors::check(report, &mut findings);
    workload::check(report, &mut findings);
    locks::check(report, &mut findings);
    contention::check(report, &mut findings);
    links::check(report, &mut findings);
    feeds::check(report, &mut findings);
    maintenance::check(report, &mut findings);
    slowness::check(report, &mut findings);
    findings.finish()
}

/// The findings so far.
#[derive(Default)]
struct Findings(Vec<Finding>);

/// A finding that still lacks its remedy.
#[must_use]
struct Fault<'a> {
    findings: &'a mut Findings,
    finding: Finding,
}

impl Findings {
    fn warning(&mut self, check: &str, subject: &str, message: impl Into<String>) -> Fault<'_> {
        let runbook = runbooks::path(check);
        debug_assert!(runbook.is_some(), "the check {check} has no runbook");
        let finding = Finding {
            check: check.to_owned(),
            runbook: runbook.unwrap_or_default(),
            subject: subject.to_owned(),
            message: message.into(),
            ..Finding::default()
        };
        Fault {
            findings: self,
            finding,
        }
    }

    fn critical(&mut self, check: &str, subject: &str, message: impl Into<String>) -> Fault<'_> {
        let mut fault = self.warning(check, subject, message);
        fault.finding.severity = Severity::Critical;
        fault
    }

    fn finish(mut self) -> Vec<Finding> {
        // A node that is down or silent often causes the other warnings.
        self.0.sort_by_cached_key(|finding| {
            let is_outage = matches!(finding.check.as_str(), "node_down" | "node_silent");
            (finding.severity, !is_outage, finding.check.clone())
        });
        let mut kept = Vec::new();
        for group in self
            .0
            .chunk_by(|one, other| one.severity == other.severity && one.check == other.check)
        {
            kept.extend(group.iter().take(FINDINGS_PER_CHECK).cloned());
            if let Some(next) = group.get(FINDINGS_PER_CHECK) {
                kept.push(Finding {
                    subject: "cluster".to_owned(),
                    message: format!(
                        "The check {} found {} more.",
                        next.check,
                        group.len() - FINDINGS_PER_CHECK
                    ),
                    advice: "Fix the faults above, and run the checks again.".to_owned(),
                    command: "quorate admin doctor".to_owned(),
                    ..next.clone()
                });
            }
        }
        kept
    }
}

impl Fault<'_> {
    fn fix(self, advice: impl Into<String>, command: impl Into<String>) {
        self.findings.0.push(Finding {
            advice: advice.into(),
            command: command.into(),
            ..self.finding
        });
    }
}

/// Returns the nodes that replied, with their measurements.
fn measured(report: &Report) -> impl Iterator<Item = (&NodeReport, &NodeStats)> {
    report
        .nodes
        .iter()
        .filter_map(|node| Some((node, node.stats.as_ref()?)))
}

fn has_condition(node: &NodeReport, name: &str) -> bool {
    node.conditions.iter().any(|condition| condition == name)
}

/// Returns the value of a setting on the reporting node.
fn setting<'a>(report: &'a Report, name: &str) -> Option<&'a str> {
    let setting = report
        .settings
        .iter()
        .find(|setting| setting.name == name)?;
    Some(&setting.value)
}
