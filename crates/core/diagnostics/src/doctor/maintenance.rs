//! Checks of background work: hints, repair, range movements and backups.

use super::text::{listed, period, quoted, shortened};
use super::{ARCHIVE_LAG_SECS, BACKUP_INTERVALS, Findings, REPAIR_INTERVALS, measured};
use crate::Report;
use crate::report::Task;

const LOST_HINTS_REPORTED_SECS: u64 = 600;
/// No repair is overdue before this time, however short the repair interval is.
const REPAIR_AGE_SECS_MIN: u64 = 3_600;
const MOVEMENT_STALL_SECS: u64 = 900;
const JOB_KINDS: [&str; 5] = ["backup", "restore", "verify", "prune", "delete"];

pub(super) fn check(report: &Report, findings: &mut Findings) {
    hints(report, findings);
    losses(report, findings);
    repairs(report, findings);
    movements(report, findings);
    handovers(report, findings);
    backups(report, findings);
    blocked_jobs(&report.tasks, findings);
}

fn hints(report: &Report, findings: &mut Findings) {
    for (node, stats) in measured(report) {
        if let Some(secs) = stats
            .hints_lost_secs_ago
            .filter(|secs| *secs < LOST_HINTS_REPORTED_SECS)
        {
            let message = format!(
                "The node discarded hints {} ago, so only repair can deliver those writes.",
                period(secs)
            );
            let advice = "When the node that missed them accepts writes, repair it, or wait for automatic repair.";
            findings
                .warning("hints_expired", &node.address, message)
                .fix(advice, "quorate admin repair");
        }
    }
}

fn losses(report: &Report, findings: &mut Findings) {
    if measured(report).any(|(_, stats)| stats.tables_with_losses > 0) {
        let message = "Writes that were acknowledged at QUORUM may have been lost.";
        let advice = "List the affected tables. Restore or rewrite their data, and then repeat the command with --accept-loss.";
        findings
            .critical("data_lost", "cluster", message)
            .fix(advice, "quorate admin verify --repair");
    }
}

fn repairs(report: &Report, findings: &mut Findings) {
    let Some(interval) = measured(report)
        .filter_map(|(_, stats)| stats.repair_interval_secs)
        .max()
    else {
        return;
    };
    let limit = interval
        .saturating_mul(REPAIR_INTERVALS)
        .max(REPAIR_AGE_SECS_MIN);
    // A node that has just joined has ranges that are younger than their table.
    let uptime = measured(report)
        .map(|(_, stats)| stats.uptime_secs)
        .min()
        .unwrap_or(0);
    for table in report.tables.iter().filter(|table| table.ranges > 0) {
        let never = (table.ranges_never_repaired > 0).then_some(table.age_secs.min(uptime));
        if let Some(age) = table.repair_age_secs.max(never).filter(|age| *age > limit) {
            let name = format!("{}.{}", table.keyspace, table.table);
            let message = format!(
                "Some ranges have not been fully repaired for {}.",
                period(age)
            );
            let advice =
                "See what blocks the repair. Without --why, the command repairs the table.";
            let command = format!("quorate admin repair --why {}", quoted(&name));
            findings
                .warning("repair_overdue", &name, message)
                .fix(advice, command);
        }
    }
}

fn movements(report: &Report, findings: &mut Findings) {
    for change in report
        .cluster
        .iter()
        .flat_map(|cluster| &cluster.blocked_changes)
    {
        let message = format!(
            "A change of its {} was accepted, but has not taken effect: {}.",
            change.option, change.obstacle
        );
        let advice =
            "The change starts by itself once the cause is removed. To list the queued changes:";
        findings
            .warning("change_blocked", &change.subject, message)
            .fix(advice, "quorate admin movement");
    }
    for task in report
        .tasks
        .iter()
        .filter(|task| task.kind == "movement" && task.state != "paused")
    {
        if let Some(secs) = task
            .stalled_secs
            .filter(|secs| *secs >= MOVEMENT_STALL_SECS)
        {
            let message = format!(
                "A range movement ({}) has made no progress for {}.",
                shortened(&task.subject),
                period(secs)
            );
            let advice = "Start the nodes that it is waiting for, or abort it. To list them:";
            findings
                .warning("movement_stuck", "cluster", message)
                .fix(advice, "quorate admin movement");
        }
    }
}

fn handovers(report: &Report, findings: &mut Findings) {
    for owed in report.cluster.iter().flat_map(|cluster| &cluster.handovers) {
        let message = format!(
            "The node has yet to hand over its rows of {}, because it missed a range movement or a change of options. Until then, their tombstones \
             are not purged, and reads at ALL need the node.",
            listed(&owed.tables)
        );
        let advice = format!(
            "Start the node, which then hands them over by itself. If it is lost, run `quorate admin remove {}`, which \
             gives up the writes that only it has. To follow the handover:",
            quoted(&owed.host_id)
        );
        findings
            .warning("handover_owed", &owed.node, message)
            .fix(advice, "quorate admin movement");
    }
}

fn backups(report: &Report, findings: &mut Findings) {
    for repository in report
        .cluster
        .iter()
        .flat_map(|cluster| &cluster.repositories)
    {
        if let Some((age, interval)) = repository.age_secs.zip(repository.interval_secs)
            && age > interval.saturating_mul(BACKUP_INTERVALS)
        {
            let message = format!(
                "No backup has succeeded for {}, although one is due every {}.",
                period(age),
                period(interval)
            );
            let command = format!("quorate admin backup run {}", quoted(&repository.name));
            findings
                .warning("backup_overdue", &repository.name, message)
                .fix("Take a backup now.", command);
        }
        for kind in &repository.failed {
            if kind == "coverage" {
                let message = "The newest backup of a table is damaged or omits it.".to_owned();
                let command = format!("quorate admin backup run {}", quoted(&repository.name));
                findings
                    .warning("backup_failed", &repository.name, message)
                    .fix("Take a backup now.", command);
                continue;
            }
            let message = format!("The last {kind} job of this repository failed.");
            let advice = "Fix the cause, and repeat the job. To see the error:";
            findings
                .warning("backup_failed", &repository.name, message)
                .fix(advice, "quorate admin job list");
        }
    }
    for (node, stats) in
        measured(report).filter(|(_, stats)| stats.archive_lag_secs > ARCHIVE_LAG_SECS)
    {
        let message = format!(
            "The commit log archive is {} behind.",
            period(stats.archive_lag_secs)
        );
        let advice = "Read the node's log, and check its access to the repository.";
        findings
            .warning("archive_lagging", &node.address, message)
            .fix(advice, "sudo journalctl -u quorate -g archiv");
    }
}

fn blocked_jobs(tasks: &[Task], findings: &mut Findings) {
    for task in tasks {
        if JOB_KINDS.contains(&task.kind.as_str())
            && task.state == "running"
            && let Some(obstacle) = &task.message
        {
            let message = format!("A {} job cannot proceed: {obstacle}.", task.kind);
            let advice = "The job continues by itself once the cause is removed. To follow it:";
            findings
                .warning("job_blocked", &task.id, message)
                .fix(advice, "quorate admin job list");
        }
    }
}
