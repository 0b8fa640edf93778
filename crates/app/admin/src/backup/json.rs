//! Formats results as the JSON that the crate documentation specifies.

use super::outcome::{JobDetails, Outcome};
use quorate_cli::terminal::printable;
use quorate_client::proto;
use serde_json::{Value, json};

pub(super) fn of(outcome: &Outcome) -> String {
    let value = match outcome {
        Outcome::SnapshotCreated(created) => snapshot(created),
        Outcome::Snapshots(all) => json!({ "snapshots": array(all, snapshot) }),
        Outcome::SnapshotDropped(name) => json!({ "dropped": name }),
        Outcome::Initialized(repository, keys) => json!({ "repository": repository, "keys": keys }),
        Outcome::Backups(all, others) => json!({
            "backups": array(all, backup),
            "other_timelines": array(others, |other| json!({
                "id": other.id,
                "last_active_millis": other.last_active_millis,
            })),
        }),
        Outcome::Schedule(repository, answer) => json!({
            "repository": repository,
            "schedule": answer.schedule.as_ref().map(schedule),
            "last_backup_millis": answer.last_backup_millis,
            "failed": answer.failed,
        }),
        Outcome::Archive(archive) => json!({
            "is_on": archive.is_on,
            "keep_secs": archive.keep_secs,
            "nodes": array(&archive.nodes, |node| {
                json!({ "node": node.node, "archived_millis": node.archived_millis, "error": node.error })
            }),
        }),
        Outcome::PruneDryRun(plan) => {
            with_job(None, json!({ "kept": plan.kept, "removed": plan.removed }))
        }
        Outcome::RestoreDryRun(plan) => with_job(None, restore(plan)),
        Outcome::Jobs(all) => json!({ "jobs": array(all, job) }),
        Outcome::Job { job, details, .. } => {
            let details = match details {
                JobDetails::None => json!({}),
                JobDetails::Backup(id) => json!({ "backup": id }),
                JobDetails::Restore(plan) => restore(plan),
            };
            with_job(Some(job), details)
        }
    };
    printable(&value.to_string())
}

fn array<T>(items: &[T], convert: fn(&T) -> Value) -> Value {
    items.iter().map(convert).collect()
}

/// Adds the fields that all job commands print. A dry run has no job.
fn with_job(job: Option<&proto::Job>, mut details: Value) -> Value {
    if let Value::Object(fields) = &mut details {
        let (state, message) = job.map_or(("dry_run", ""), |job| (&job.state, &job.message));
        fields.insert("job".to_owned(), job.map(|job| job.id).into());
        fields.insert("state".to_owned(), state.into());
        fields.insert("message".to_owned(), message.into());
    }
    details
}

fn snapshot(snapshot: &proto::Snapshot) -> Value {
    json!({
        "name": snapshot.name,
        "state": snapshot.state,
        "cause": snapshot.cause,
        "created_millis": snapshot.created_millis,
        "expires_millis": snapshot.expires_millis,
        "bytes": snapshot.bytes,
        "tables": snapshot.tables,
    })
}

fn backup(backup: &proto::list_backups_response::Backup) -> Value {
    let manifest = backup.manifest.as_ref();
    json!({
        "id": backup.id,
        "error": backup.error,
        "state": backup.state,
        "damaged": backup.damaged,
        "started_millis": manifest.map(|manifest| manifest.started_millis),
        "ended_millis": manifest.map(|manifest| manifest.ended_millis),
        "restorable_until_millis": manifest.and_then(|manifest| manifest.restorable_until_millis),
        "bytes": manifest.map(|manifest| manifest.bytes),
        "tables": manifest.map(|manifest| &manifest.tables),
        "datacenters": manifest.map(|manifest| &manifest.datacenters),
        "all_replicas_answered": manifest.map(|manifest| manifest.all_replicas_answered),
        "omitted": manifest.map(|manifest| &manifest.omitted),
    })
}

fn schedule(schedule: &proto::BackupSchedule) -> Value {
    let selection = schedule.selection.clone().unwrap_or_default();
    let or_null = |name: String| (!name.is_empty()).then_some(name);
    json!({
        "every_secs": schedule.every_secs,
        "keyspace": or_null(selection.keyspace),
        "table": or_null(selection.table),
        "keep": schedule.keep,
        "deep": schedule.deep,
    })
}

fn restore(plan: &proto::RestoreResponse) -> Value {
    let tables = array(
        &plan.tables,
        |table| json!({ "keyspace": table.keyspace, "table": table.table, "bytes": table.bytes }),
    );
    json!({
        "source": plan.source,
        "tables": tables,
        "warnings": plan.warnings,
        "backups": array(&plan.backups, |backup| {
            json!({ "id": backup.id, "started_millis": backup.started_millis, "tables": backup.tables })
        }),
        // Many JSON parsers would round a token.
        "lost": array(&plan.lost, |range| {
            json!({ "table": range.table, "start": range.start.to_string(), "end": range.end.to_string() })
        }),
    })
}

fn job(job: &proto::Job) -> Value {
    json!({
        "id": job.id,
        "kind": job.kind,
        "subject": job.subject,
        "state": job.state,
        "message": job.message,
        "started_millis": job.started_millis,
        "ended_millis": job.ended_millis,
        "progress": job.progress.as_ref().map(|progress| json!({
            "step": progress.step,
            "fraction": progress.fraction,
            "bytes_per_second": progress.bytes_per_second,
            "secs_left": progress.secs_left,
            "obstacles": progress.obstacles,
        })),
    })
}
