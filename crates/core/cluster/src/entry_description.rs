//! Describes applied metadata entries for a node's log and its event history.
//!
//! Descriptions contain names only, never password hashes or function bodies.

use crate::{
    BackupChange, Change, JobOutcome, LoginChange, MovementChange, NodeChange, RoleChange,
    SchemaChange, Setting, TableChange, Transformation, TypeChange,
};

/// Returns the kind of event for an entry, or `None` if it only records the progress of background work.
pub fn event_kind(request: Option<&Transformation>, change: &Change) -> Option<&'static str> {
    match (request, change) {
        (Some(Transformation::Movement(MovementChange::Report { .. })), _)
        | (
            _,
            Change::None
            | Change::Backups
            | Change::JobStarted(_)
            | Change::ViewBuilt
            | Change::Drain(_)
            | Change::Feeds
            | Change::TruncatePrepared(_)
            | Change::TruncateCancelled(_),
        ) => None,
        (Some(Transformation::Nodes(_) | Transformation::Movement(_)), _)
        | (_, Change::Nodes | Change::CaughtUp) => Some("topology"),
        (_, Change::Roles) => Some("role"),
        (_, Change::Settings) => Some("setting"),
        _ => Some("schema"),
    }
}

/// Joins the items with commas.
fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(", ")
}

/// Describes an applied entry. Uses its request where the resulting [`Change`] does not name the node, role or index.
pub fn describe_entry(request: Option<&Transformation>, change: &Change) -> String {
    match request {
        Some(Transformation::Nodes(nodes)) => describe_nodes(nodes),
        Some(Transformation::Movement(movement)) => describe_movement(movement),
        Some(Transformation::Role(roles)) => describe_roles(roles),
        Some(Transformation::Login(login)) => describe_login(login),
        Some(Transformation::CreateFirstSuperuser { name, .. }) => {
            format!("created the initial superuser {name}")
        }
        Some(Transformation::Schema(SchemaChange::CreateIndex { definition, .. })) => format!(
            "created an index on {}.{} ({})",
            definition.keyspace, definition.table, definition.column
        ),
        Some(Transformation::Schema(SchemaChange::DropIndex { keyspace, name, .. })) => {
            format!("dropped index {keyspace}.{name}")
        }
        Some(Transformation::Schema(schema)) if *change != Change::None => {
            let summary = describe_change(change, "table");
            match describe_alteration(schema) {
                Some(details) => format!("{summary}: {details}"),
                None => summary,
            }
        }
        Some(Transformation::Backup(backup)) if *change != Change::Restored => {
            describe_backup(backup)
        }
        Some(Transformation::ChangeSetting { name, value }) => {
            match (value, Setting::named(name)) {
                (Some(new), Some(setting)) => {
                    format!("set {name} to {}", setting.format(new.value))
                }
                (Some(_), None) => format!("set {name}, which this build does not have"),
                (None, _) => format!("reset {name}"),
            }
        }
        Some(Transformation::CaughtUp { host, .. }) => {
            format!("node {host} caught up on tables on which it was behind")
        }
        Some(Transformation::Drain(drain)) => drain.describe().to_owned(),
        Some(Transformation::Feed(feed)) => feed.describe(),
        Some(Transformation::View(_)) => describe_change(change, "materialized view"),
        Some(Transformation::Dated { undated, .. }) => describe_entry(Some(&*undated.0), change),
        Some(
            Transformation::Schema(_) | Transformation::Backup(_) | Transformation::Authored { .. },
        )
        | None => describe_change(change, "table"),
    }
}

/// `table` is the noun for a changed table: materialized views are reported as tables.
fn describe_change(change: &Change, table: &str) -> String {
    match change {
        Change::None => "no change".to_owned(),
        Change::Nodes => "changed the cluster's nodes".to_owned(),
        Change::Roles => "changed roles or permissions".to_owned(),
        Change::Settings => "changed a setting".to_owned(),
        Change::CaughtUp => "recorded that a node has caught up".to_owned(),
        Change::Feeds => "updated the change feeds".to_owned(),
        Change::Drain(_) => "paused or resumed transactions".to_owned(),
        Change::KeyspaceCreated(name) => format!("created keyspace {name}"),
        Change::KeyspaceAltered(name) => format!("altered keyspace {name}"),
        Change::KeyspaceDropped { name, .. } => format!("dropped keyspace {name}"),
        Change::TableCreated { keyspace, name, .. } => format!("created {table} {keyspace}.{name}"),
        Change::TableAltered { keyspace, name, .. } => format!("altered {table} {keyspace}.{name}"),
        Change::TableDropped { keyspace, name, .. } => format!("dropped {table} {keyspace}.{name}"),
        Change::TruncatePrepared(id) => {
            format!("paused writes to table {id} in order to truncate it")
        }
        Change::TruncateCancelled(id) => format!("cancelled the truncation of table {id}"),
        Change::TableTruncated { keyspace, name, .. } => {
            format!("truncated {table} {keyspace}.{name}")
        }
        Change::RoutineCreated(kind, name) => format!("created {} {name}", kind.name()),
        Change::RoutineReplaced(kind, name) => format!("replaced {} {name}", kind.name()),
        Change::RoutineDropped(kind, name) => format!("dropped {} {name}", kind.name()),
        Change::Backups | Change::JobStarted(_) => "changed snapshots or jobs".to_owned(),
        Change::Restored => "published the restored tables".to_owned(),
        Change::ViewBuilt => "recorded the build progress of a materialized view".to_owned(),
        Change::TypeCreated { keyspace, name } => format!("created type {keyspace}.{name}"),
        Change::TypeAltered { keyspace, name } => format!("altered type {keyspace}.{name}"),
        Change::TypeDropped { keyspace, name } => format!("dropped type {keyspace}.{name}"),
    }
}

/// Says what an `ALTER` statement changes. The values of table options, masks and constraints can be data, so it has
/// only their names.
fn describe_alteration(schema: &SchemaChange) -> Option<String> {
    let renamed = |renames: &[(String, String)]| {
        let pairs = renames.iter().map(|(from, to)| format!("{from} to {to}"));
        format!("renamed {}", list(pairs))
    };
    Some(match schema {
        SchemaChange::AlterTable { change, .. } => match change {
            TableChange::AddColumns { columns, .. } => {
                format!("added {}", list(columns.iter().map(|column| &column.name)))
            }
            TableChange::DropColumns { names, .. } => format!("dropped {}", list(names)),
            TableChange::RenameColumns { renames, .. } => renamed(renames),
            TableChange::SetOptions(options) => format!("set {}", list(options.keys())),
            TableChange::MaskColumn { name, mask, .. } => {
                let verb = if mask.is_some() { "set" } else { "dropped" };
                format!("{verb} the mask of {name}")
            }
            TableChange::ConstrainColumn {
                name, constraints, ..
            } => {
                let verb = if constraints.is_empty() {
                    "dropped"
                } else {
                    "set"
                };
                format!("{verb} the constraints of {name}")
            }
        },
        SchemaChange::AlterType { change, .. } => match change {
            TypeChange::AddField { name, .. } => format!("added {name}"),
            TypeChange::RenameFields { renames, .. } => renamed(renames),
        },
        SchemaChange::AlterKeyspace {
            replication,
            durable_writes,
            ..
        } => {
            let replication = replication
                .iter()
                .flatten()
                .map(|(name, value)| format!("{name} = {value}"));
            let durability = durable_writes.map(|value| format!("durable_writes = {value}"));
            format!("set {}", list(replication.chain(durability)))
        }
        _ => return None,
    })
}

fn describe_backup(change: &BackupChange) -> String {
    match change {
        BackupChange::CreateSnapshot { name, .. } => format!("created snapshot {name}"),
        BackupChange::DateSnapshots { .. } => {
            "recorded the creation times of automatic snapshots".to_owned()
        }
        BackupChange::DropSnapshots { .. } => "dropped snapshots".to_owned(),
        BackupChange::StartJob {
            failure: Some(failure),
            ..
        } => format!("a scheduled backup failed: {failure}"),
        BackupChange::StartJob { job, .. } => format!("started a {} job", job.task.kind()),
        BackupChange::PauseJob {
            job,
            is_paused: true,
        } => format!("paused job {job}"),
        BackupChange::PauseJob { job, .. } => format!("resumed job {job}"),
        BackupChange::FinishJob {
            job,
            outcome,
            message,
            ..
        } => match outcome {
            JobOutcome::Succeeded if message.is_empty() => format!("job {job} succeeded"),
            JobOutcome::Succeeded => format!("job {job} succeeded: {message}"),
            JobOutcome::Failed => format!("job {job} failed: {message}"),
            JobOutcome::Cancelled => format!("cancelled job {job}"),
        },
        BackupChange::ReportRestore { report } => {
            format!("node {} finished a step of the restore", report.host)
        }
        BackupChange::RestartRestore { .. } => {
            "restarted the restore because a node lost data".to_owned()
        }
        BackupChange::LeaveOut { absent, .. } => {
            format!("continued the restore without nodes {}", list(absent))
        }
        BackupChange::BeginTimeline { timeline } => {
            format!("began backup timeline {}", timeline.id)
        }
        BackupChange::CloseGap { .. } => {
            "started a backup to close a gap in the commit log archive".to_owned()
        }
        BackupChange::SetArchive { repository, .. } => {
            format!("changed the commit log archive of repository {repository}")
        }
        BackupChange::SetCoverage { repository, .. } => {
            format!("changed the coverage alert of repository {repository}")
        }
        BackupChange::SetSchedule { repository, .. } => {
            format!("changed the backup schedule of repository {repository}")
        }
    }
}

fn describe_nodes(change: &NodeChange) -> String {
    match change {
        NodeChange::Initialize { cluster_name, .. } => format!("created cluster '{cluster_name}'"),
        NodeChange::Join { node, .. } => {
            format!("added node {} at {}", node.host_id, node.internode)
        }
        NodeChange::Replace { node, dead } => format!(
            "added node {} at {} to replace node {dead}",
            node.host_id, node.internode
        ),
        NodeChange::Relieve { absent, by } => {
            format!("made node {by} a metadata replica in place of node {absent}")
        }
        NodeChange::Finalize { level } => format!("finalized the upgrade to format level {level}"),
        NodeChange::Update {
            host_id,
            internode,
            build,
            ..
        } => format!("updated node {host_id}: address {internode}, version {build}"),
    }
}

fn describe_movement(change: &MovementChange) -> String {
    match change {
        MovementChange::Start { leaving, .. } if leaving.is_empty() => {
            "started a range movement to bootstrap joining nodes".to_owned()
        }
        MovementChange::Start { leaving, .. } => {
            format!("started a range movement to remove nodes {}", list(leaving))
        }
        MovementChange::Reposition { .. } => {
            "started a range movement to change racks or tokens".to_owned()
        }
        MovementChange::Report {
            movement,
            step,
            host,
        } => format!(
            "node {host} finished step '{}' of range movement {movement}",
            step.name()
        ),
        MovementChange::Pause {
            movement,
            is_paused,
        } => {
            let verb = if *is_paused { "paused" } else { "resumed" };
            format!("{verb} range movement {movement}")
        }
        MovementChange::Abort { movement } => format!("aborted range movement {movement}"),
        MovementChange::Postpone { movement } => {
            format!(
                "aborted range movement {movement} automatically, and queued any schema change that it had"
            )
        }
        MovementChange::StartQueued { change } => {
            format!("started a queued change of {}", change.option())
        }
        MovementChange::CancelQueued { .. } => "cancelled the queued schema changes".to_owned(),
        MovementChange::Excuse { movement, host, .. } => {
            format!("let range movement {movement} go on without node {host}")
        }
        MovementChange::HandedOver { host, .. } => {
            format!("node {host} handed over the ranges that moved while it was absent")
        }
    }
}

fn describe_roles(change: &RoleChange) -> String {
    match change {
        RoleChange::Create { name, .. } => format!("created role {name}"),
        RoleChange::Alter { name, .. } => format!("altered role {name}"),
        RoleChange::Drop { name, .. } => format!("dropped role {name}"),
        RoleChange::GrantRole { role, grantee } => format!("granted role {role} to {grantee}"),
        RoleChange::RevokeRole { role, grantee } => format!("revoked role {role} from {grantee}"),
        RoleChange::ServiceLevel(change) => change.describe(),
        RoleChange::GrantPermissions {
            role,
            resource,
            permissions,
        } => format!("granted {} on {resource} to {role}", list(permissions)),
        RoleChange::RevokePermissions {
            role,
            resource,
            permissions,
        } => format!("revoked {} on {resource} from {role}", list(permissions)),
    }
}

fn describe_login(change: &LoginChange) -> String {
    match change {
        LoginChange::DefineRole { change, .. } => describe_roles(change),
        LoginChange::AddIdentity { identity, role, .. } => {
            format!("added identity {identity} to role {role}")
        }
        LoginChange::DropIdentity { identity, .. } => format!("dropped identity {identity}"),
        LoginChange::CreateCidrGroup { name, .. } => format!("created CIDR group {name}"),
        LoginChange::AlterCidrGroup { name, .. } => format!("altered CIDR group {name}"),
        LoginChange::DropCidrGroup { name, .. } => format!("dropped CIDR group {name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn description_names_the_changed_object() {
        let request = Transformation::Role(RoleChange::Drop {
            name: "ada".to_owned(),
            if_exists: false,
        });
        assert_eq!(
            describe_entry(Some(&request), &Change::Roles),
            "dropped role ada"
        );
        let created = Change::KeyspaceCreated("shop".to_owned());
        assert_eq!(describe_entry(None, &created), "created keyspace shop");
    }

    #[test]
    fn alteration_names_what_it_changes() {
        let request = Transformation::Schema(SchemaChange::AlterTable {
            keyspace: "shop".to_owned(),
            table: "orders".to_owned(),
            change: TableChange::DropColumns {
                names: vec!["note".to_owned(), "total".to_owned()],
                if_exists: false,
                at_micros: 0,
            },
            if_exists: false,
        });
        let altered = Change::TableAltered {
            keyspace: "shop".to_owned(),
            name: "orders".to_owned(),
            id: quorate_types::TableId(uuid::Uuid::nil()),
        };
        assert_eq!(
            describe_entry(Some(&request), &altered),
            "altered table shop.orders: dropped note, total"
        );
    }
}
