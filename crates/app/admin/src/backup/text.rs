//! Formats results as text. Names and messages may come from a repository, so all of them are escaped.

use super::outcome::{JobDetails, Outcome};
use quorate_cli::table::Alignment;
use quorate_cli::terminal::{self, printable};
use quorate_cli::units::{Age, Percent, Seconds, Size};
use quorate_client::proto;

/// The number of table names that a cell shows before it counts the rest.
const NAMES_MAX: usize = 3;

pub(super) fn of(outcome: &Outcome, now_millis: u64) -> String {
    match outcome {
        Outcome::SnapshotCreated(snapshot) => printable(&format!(
            "Created snapshot {} of {}",
            snapshot.name,
            names(&snapshot.tables)
        )),
        Outcome::Snapshots(all) if all.is_empty() => "No snapshots".to_owned(),
        Outcome::Snapshots(all) => snapshots(all, now_millis),
        Outcome::SnapshotDropped(name) => printable(&format!("Dropped snapshot {name}")),
        Outcome::Initialized(name, keys) => {
            let encryption = match keys {
                0 => "is not encrypted".to_owned(),
                1 => "only the key in key_files opens it".to_owned(),
                _ => format!("each of the {keys} keys in key_files opens it"),
            };
            printable(&format!(
                "Repository {name} belongs to this cluster, and {encryption}"
            ))
        }
        Outcome::Backups(all, others) if all.is_empty() => {
            "No backups".to_owned() + &other_timelines(others)
        }
        Outcome::Backups(all, others) => backups(all, now_millis) + &other_timelines(others),
        Outcome::Schedule(repository, answer) => schedule(repository, answer, now_millis),
        Outcome::Archive(answer) => archive(answer),
        Outcome::PruneDryRun(plan) => prune_plan(plan),
        Outcome::RestoreDryRun(plan) => restore_plan(plan),
        Outcome::Jobs(all) if all.is_empty() => "No jobs".to_owned(),
        Outcome::Jobs(all) => jobs(all, now_millis),
        Outcome::Job { job, details, .. } if job.state == "running" => format!(
            "Job {} is running{}\n{}",
            job.id,
            subject(details),
            job_advice(job.id)
        ),
        Outcome::Job { job, .. } => job_summary(job),
    }
}

/// Returns a warning if a new snapshot is not known to be restorable.
pub(super) fn warning(outcome: &Outcome) -> Option<&'static str> {
    let Outcome::SnapshotCreated(snapshot) = outcome else {
        return None;
    };
    match snapshot.state.as_str() {
        "restorable" => None,
        "partial" => Some(
            "Warning: the snapshot is partial, because too few replicas took it; see the nodes' logs",
        ),
        _ => Some(
            "Warning: the snapshot may not be restorable, because some nodes did not reply; check `quorate admin snapshot list` when they are up",
        ),
    }
}

/// Returns a note if a restore leaves out archived writes.
pub(super) fn archive_note(plan: &proto::RestoreResponse) -> Option<String> {
    Some(format!(
        "Note: writes since the backup are not restored. To include them, add --at {}",
        time(plan.archived_until_millis?)
    ))
}

/// Returns a line for each backup of a restore, and for each range that is lost.
pub(super) fn provenance(plan: &proto::RestoreResponse, now_millis: u64) -> Vec<String> {
    let backups = plan.backups.iter().map(|backup| {
        format!(
            "Backup {}, started {}: {}",
            backup.id,
            age(backup.started_millis, now_millis),
            names(&backup.tables)
        )
    });
    let lost = plan.lost.iter().map(|range| {
        format!(
            "Lost: {}, token > {} and <= {}",
            range.table, range.start, range.end
        )
    });
    backups.chain(lost).map(|line| printable(&line)).collect()
}

pub(super) fn job_heading(id: u64, details: &JobDetails) -> String {
    format!("Waiting for job {id}{}", subject(details))
}

pub(super) fn job_advice(id: u64) -> String {
    format!(
        "Follow it with `quorate admin job wait {id}`, or stop it with `quorate admin job cancel {id}`"
    )
}

/// Returns one line with the state of a job and its progress or result.
pub(super) fn job_summary(job: &proto::Job) -> String {
    let status = job_status(job);
    let separator = if status.is_empty() { "" } else { ": " };
    printable(&format!("Job {} {}{separator}{status}", job.id, job.state))
}

fn subject(details: &JobDetails) -> String {
    printable(&match details {
        JobDetails::None => String::new(),
        JobDetails::Backup(id) => format!(": backup {id}"),
        JobDetails::Restore(plan) => format!(": restore from {}", plan.source),
    })
}

fn job_status(job: &proto::Job) -> String {
    let Some(progress) = &job.progress else {
        return job.message.clone();
    };
    let rate = progress.bytes_per_second;
    let parts = [
        (!progress.step.is_empty()).then(|| progress.step.clone()),
        Some(Percent(progress.fraction).to_string()),
        (rate > 0).then(|| format!("{}/s", Size(rate))),
        progress
            .secs_left
            .filter(|secs| *secs > 0)
            .map(|secs| format!("{} left", Seconds(secs))),
    ];
    let mut clauses = vec![parts.into_iter().flatten().collect::<Vec<_>>().join(", ")];
    clauses.extend_from_slice(&progress.obstacles);
    clauses.join("; ")
}

fn table<const N: usize>(titles: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let header = titles.map(|title| match title {
        "Size" => (title, Alignment::Right),
        _ => (title, Alignment::Left),
    });
    terminal::table(header, rows)
}

fn age(millis: u64, now_millis: u64) -> String {
    let secs = now_millis.saturating_sub(millis) / 1_000;
    Age { secs }.to_string()
}

fn names(tables: &[String]) -> String {
    match tables.split_at(tables.len().min(NAMES_MAX)) {
        ([], _) => "no tables".to_owned(),
        (shown, []) => shown.join(", "),
        (shown, rest) => format!("{} and {} more", shown.join(", "), rest.len()),
    }
}

fn snapshots(all: &[proto::Snapshot], now_millis: u64) -> String {
    let rows = all.iter().map(|snapshot| {
        let expires = match snapshot.expires_millis {
            Some(millis) => format!("in {}", Seconds(millis.saturating_sub(now_millis) / 1_000)),
            None => "never".to_owned(),
        };
        [
            snapshot.name.clone(),
            snapshot.state.clone(),
            snapshot.cause.replace('_', " "),
            age(snapshot.created_millis, now_millis),
            expires,
            Size(snapshot.bytes).to_string(),
            names(&snapshot.tables),
        ]
    });
    table(
        [
            "Name", "State", "Cause", "Created", "Expires", "Size", "Tables",
        ],
        rows,
    )
}

fn backups(all: &[proto::list_backups_response::Backup], now_millis: u64) -> String {
    let rows = all.iter().map(|backup| {
        let Some(manifest) = &backup.manifest else {
            let error = format!("unreadable: {}", backup.error());
            return [backup.id.as_str(), "unreadable", "?", "?", "?", &error].map(str::to_owned);
        };
        let mut tables = names(&manifest.tables);
        if !manifest.omitted.is_empty() {
            tables = format!("{tables}; omitted: {}", manifest.omitted.join(", "));
        }
        if !backup.damaged.is_empty() {
            tables = format!("{tables}; damaged: {}", names(&backup.damaged));
        }
        let replicas = if manifest.all_replicas_answered {
            "all".to_owned()
        } else if manifest.datacenters.is_empty() {
            "majority".to_owned()
        } else {
            format!("only in {}", manifest.datacenters.join(", "))
        };
        [
            backup.id.clone(),
            backup.state.clone(),
            age(manifest.started_millis, now_millis),
            Size(manifest.bytes).to_string(),
            replicas,
            tables,
        ]
    });
    table(
        ["ID", "State", "Started", "Size", "Replicas read", "Tables"],
        rows,
    ) + &restorable_times(all)
}

/// Lists the times that `restore --at` accepts. Adjacent spans of backups with the same tables are joined.
fn restorable_times(all: &[proto::list_backups_response::Backup]) -> String {
    let (mut spans, mut lines) = (Vec::new(), Vec::new());
    for backup in all {
        let Some(manifest) = &backup.manifest else {
            continue;
        };
        let from = manifest.ended_millis + 1_000;
        match (spans.last_mut(), manifest.restorable_until_millis) {
            (_, None) => lines.extend(
                backup
                    .error
                    .iter()
                    .map(|error| format!("The commit log archive is unreadable: {error}")),
            ),
            (Some((_, last, tables)), Some(until))
                if from <= *last && *tables == &manifest.tables =>
            {
                *last = until.max(*last);
            }
            (_, Some(until)) => spans.push((from, until, &manifest.tables)),
        }
    }
    lines.dedup();
    lines.extend(spans.into_iter().map(|(from, until, tables)| {
        format!(
            "Point-in-time restore: {} to {} ({})",
            time(from),
            time(until),
            names(tables)
        )
    }));
    lines
        .iter()
        .map(|line| "\n".to_owned() + &printable(line))
        .collect()
}

fn other_timelines(all: &[proto::list_backups_response::Timeline]) -> String {
    let lines: Vec<_> = all.iter().map(|other| {
        format!(
            "\nAnother copy of the cluster wrote here until {}. Add @{} to the repository's name to see its backups; pruning keeps them until you use --drop-timeline.",
            time(other.last_active_millis),
            printable(&other.id)
        )
    }).collect();
    lines.concat()
}

fn time(millis: u64) -> String {
    jiff::Timestamp::from_millisecond(millis.cast_signed())
        .unwrap_or_default()
        .to_string()
}

fn archive(answer: &proto::ArchiveResponse) -> String {
    if !answer.is_on && answer.nodes.is_empty() {
        return "The commit log is not archived to this repository".to_owned();
    }
    let rows = answer.nodes.iter().map(|node| {
        [
            node.node.clone(),
            node.archived_millis.map_or_else(|| "?".to_owned(), time),
            node.error().to_owned(),
        ]
    });
    let nodes = table(["Node", "Archived up to", "Error"], rows);
    if !answer.is_on {
        return format!(
            "The archive is off. Warning: these nodes could not upload their last writes.\n{nodes}"
        );
    }
    format!(
        "The commit log is archived, with a window of {}. A restore also needs a backup that started while the archive was on.\n{}",
        Seconds(answer.keep_secs().into()),
        nodes
    )
}

fn jobs(all: &[proto::Job], now_millis: u64) -> String {
    let rows = all.iter().map(|job| {
        [
            job.id.to_string(),
            job.kind.clone(),
            job.subject.clone(),
            job.state.clone(),
            age(job.started_millis, now_millis),
            job_status(job),
        ]
    });
    table(
        ["ID", "Kind", "Subject", "State", "Started", "Details"],
        rows,
    )
}

fn schedule(repository: &str, answer: &proto::ScheduleResponse, now_millis: u64) -> String {
    let mut lines = vec![format!("Repository: {repository}")];
    if let Some(schedule) = &answer.schedule {
        let selection = schedule.selection.clone().unwrap_or_default();
        let tables = match (selection.keyspace.as_str(), selection.table.as_str()) {
            ("", _) => "all keyspaces".to_owned(),
            (keyspace, "") => keyspace.to_owned(),
            (keyspace, table) => format!("{keyspace}.{table}"),
        };
        let every = Seconds(schedule.every_secs.into());
        let keep = schedule.keep.as_deref().unwrap_or("all backups");
        let verification = if schedule.deep {
            "deep"
        } else {
            "presence and size"
        };
        lines.extend([
            format!("Schedule: {tables}, every {every}"),
            format!("Keep: {keep}"),
            format!("Verification: {verification}"),
        ]);
    } else {
        lines.push("Schedule: none".to_owned());
    }
    if let Some(millis) = answer.last_backup_millis {
        lines.push(format!("Last backup: {}", age(millis, now_millis)));
    }
    for kind in &answer.failed {
        lines.push(if kind == "coverage" {
            "The newest backup of a table is damaged or omits it; take a new one".to_owned()
        } else {
            format!("The last {kind} job failed; see `quorate admin job list`")
        });
    }
    lines.iter().map(|line| printable(line) + "\n").collect()
}

fn prune_plan(plan: &proto::PruneBackupsResponse) -> String {
    let removed = plan.removed.iter().map(|id| [id.as_str(), "delete"]);
    let kept = plan.kept.iter().map(|id| [id.as_str(), "keep"]);
    let mut rows: Vec<_> = removed.chain(kept).collect();
    rows.sort_unstable();
    let rows = rows.into_iter().map(|row| row.map(str::to_owned));
    table(["Backup", "Action"], rows) + "\nDry run: nothing was deleted"
}

fn restore_plan(plan: &proto::RestoreResponse) -> String {
    let rows = plan.tables.iter().map(|table| {
        [
            format!("{}.{}", table.keyspace, table.table),
            Size(table.bytes).to_string(),
        ]
    });
    format!(
        "Source: {}\n{}\nDry run: the checks passed, and nothing was restored",
        printable(&plan.source),
        table(["Table", "Size"], rows)
    )
}
