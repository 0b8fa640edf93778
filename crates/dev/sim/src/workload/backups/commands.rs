//! The operator's commands for snapshots, backups and restores, sent to one node.

use crate::cluster::Cluster;
use crate::cluster::convergence::until;
use crate::history::feeds::FeedTable;
use crate::plan::NodeIndex;
use crate::store::REPOSITORY;
use crate::workload::restore_source::Source;
use crate::workload::transactions::PAIRS;
use crate::world::SimWorld;
use quorate_cluster::{RestoreOptions, Selection};
use quorate_node::{BackupError, BackupService, RestoreFrom, RestoreRequest};
use quorate_types::Epoch;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

/// The operator's timeout for a command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
/// The time within which jobs must end if there are no faults.
const JOB_TIMEOUT: Duration = Duration::from_mins(3);

/// An operator's connection to a node.
#[derive(Clone, Copy)]
pub(crate) struct Admin<'a>(pub(crate) &'a Cluster, pub(crate) NodeIndex);

fn selection(keyspace: &str, table: &str) -> Selection {
    Selection {
        keyspace: keyspace.to_owned(),
        table: table.to_owned(),
    }
}

fn restore_request(from: RestoreFrom, keyspace: &str, table: &str) -> RestoreRequest {
    let options = RestoreOptions {
        selection: selection("ks", table),
        rename_to: Some(selection(keyspace, table)),
        replication: None,
        replaces: false,
        adds_roles: false,
    };
    RestoreRequest {
        from,
        options,
        is_dry_run: false,
    }
}

impl Admin<'_> {
    async fn send<T, F>(
        self,
        what: &str,
        command: impl FnOnce(Arc<BackupService<SimWorld>>) -> F,
    ) -> Result<T, String>
    where
        T: Debug + Send + 'static,
        F: Future<Output = Result<T, BackupError>> + Send + 'static,
    {
        let Self(cluster, node) = self;
        let answer = match cluster
            .request(node, COMMAND_TIMEOUT, |node| {
                command(node.backups().clone())
            })
            .await
        {
            Ok(answer) => answer.map_err(|error| error.to_string()),
            Err(why) => Err(format!("{why:?}")),
        };
        cluster
            .executor()
            .note(format_args!("operator n{node} {what}: {answer:?}"));
        answer.map_err(|why| format!("'{what}' ended as {why}"))
    }

    pub(crate) async fn init_repository(self) -> Result<(), String> {
        self.send("backup init", |service| async move {
            service
                .init_repository(REPOSITORY, false, false)
                .await
                .map(drop)
        })
        .await
    }

    pub(crate) async fn start_archive(self) -> Result<(), String> {
        self.send("backup archive --on", |service| async move {
            service.start_archive(REPOSITORY, None).await
        })
        .await
    }

    pub(crate) async fn create_snapshot(self, name: String) -> Result<(), String> {
        self.send(&format!("snapshot create {name}"), |service| async move {
            service
                .create_snapshot(name, selection("ks", ""), None)
                .await
        })
        .await
    }

    /// Starts a backup, and returns the IDs of the job and of the backup.
    pub(crate) async fn start_backup(self) -> Result<(Epoch, String), String> {
        self.send("backup run", |service| async move {
            service.start_backup(REPOSITORY, selection("ks", "")).await
        })
        .await
    }

    /// Starts a backup of any keyspace, and returns the ID of the job.
    pub(crate) async fn start_backup_of(self, keyspace: &str) -> Result<Epoch, String> {
        let selection = selection(keyspace, "");
        self.send("backup run", |service| async move {
            Ok(service.start_backup(REPOSITORY, selection).await?.0)
        })
        .await
    }

    /// Takes a snapshot of any keyspace, and names it after the keyspace.
    pub(crate) async fn create_snapshot_of(self, keyspace: &str) -> Result<(), String> {
        let (name, selection) = (keyspace.to_owned(), selection(keyspace, ""));
        self.send("snapshot create", |service| async move {
            service.create_snapshot(name, selection, None).await
        })
        .await
    }

    /// Starts to restore a table into `target`, from the snapshot of [`Self::create_snapshot_of`]. Without a target, it
    /// undrops the table.
    pub(crate) async fn restore_table(
        self,
        keyspace: &str,
        table: &str,
        target: Option<&str>,
    ) -> Result<(), String> {
        let from = RestoreFrom::Snapshot {
            name: target.map(|_| keyspace.to_owned()),
            allows_partial: false,
        };
        let mut request = restore_request(from, keyspace, table);
        request.options.selection = selection(keyspace, table);
        request.options.rename_to = target.map(|target| selection(target, table));
        self.send("restore", |service| async move {
            service.restore(request).await.map(drop)
        })
        .await
    }

    pub(crate) async fn pause_job(self, job: Epoch, is_paused: bool) -> Result<(), String> {
        let command = if is_paused { "job pause" } else { "job resume" };
        self.send(command, |service| async move {
            service.pause_job(job, is_paused).await
        })
        .await
    }

    /// Returns the IDs of the complete backups, oldest first.
    pub(super) async fn list_backups(self) -> Result<Vec<String>, String> {
        self.send("backup list", |service| async move {
            Ok(service.open(REPOSITORY).await?.backup_ids().await?)
        })
        .await
    }

    pub(super) async fn start_verify(self, backup: String) -> Result<Epoch, String> {
        self.send("backup verify", |service| async move {
            service.start_verify(REPOSITORY, Some(backup), true).await
        })
        .await
    }

    /// Starts to delete all backups but the newest.
    pub(super) async fn start_prune(self) -> Result<Epoch, String> {
        let keep = "1d".parse().map_err(|_| "invalid retention policy")?;
        self.send("backup prune", |service| async move {
            service.start_prune(REPOSITORY, &keep).await
        })
        .await
    }

    /// Prunes as a job would in the far future, which deletes the objects that an earlier job found unreferenced.
    pub(super) async fn prune_after_grace(self) -> Result<usize, String> {
        let keep = "1d".parse().map_err(|_| "invalid retention policy")?;
        self.send("backup prune, much later", |service| async move {
            let repository = service.open(REPOSITORY).await?;
            Ok(repository
                .prune(&keep, None, u32::MAX, false)
                .await?
                .objects_deleted)
        })
        .await
    }

    /// Returns the snapshot that an undrop of the truncated table chooses. Restoring it by name lets the checker
    /// know the snapshot even if the response is lost.
    pub(super) async fn preview_undrop(self) -> Result<Source, String> {
        let from = RestoreFrom::Snapshot {
            name: None,
            allows_partial: true,
        };
        let request = RestoreRequest {
            is_dry_run: true,
            ..restore_request(from, "preview", "emptied")
        };
        let source = self
            .send("undrop --dry-run", |service| async move {
                Ok(service.restore(request).await?.source)
            })
            .await?;
        Ok(Source::Truncation(
            source.trim_start_matches("snapshot ").to_owned(),
        ))
    }

    /// Starts a restore into a new keyspace. It accepts a backup during which a workload truncated its table.
    pub(crate) async fn start_restore(
        self,
        source: &Source,
        keyspace: &str,
    ) -> Result<Option<Epoch>, String> {
        match self.request_restore(source, keyspace, false).await {
            Err(error)
                if ["emptied", PAIRS, FeedTable::PREFIX]
                    .iter()
                    .any(|table| error.contains(&format!("omitted ks.{table}"))) =>
            {
                self.request_restore(source, keyspace, true).await
            }
            result => result,
        }
    }

    async fn request_restore(
        self,
        source: &Source,
        keyspace: &str,
        allows_partial: bool,
    ) -> Result<Option<Epoch>, String> {
        let from = match source.clone() {
            Source::Snapshot(name) | Source::Truncation(name) => RestoreFrom::Snapshot {
                name: Some(name),
                allows_partial: false,
            },
            Source::Backup(id) => RestoreFrom::Backup {
                repository: REPOSITORY.to_owned(),
                backup: Some(id),
                allows_partial,
                shifts_ttl: false,
                at_secs: None,
                datacenters: Vec::new(),
            },
            Source::PointInTime(id, secs) => RestoreFrom::Backup {
                repository: REPOSITORY.to_owned(),
                backup: Some(id),
                allows_partial,
                shifts_ttl: false,
                at_secs: Some(secs),
                datacenters: Vec::new(),
            },
        };
        let table = if matches!(source, Source::Truncation(_)) {
            "emptied"
        } else {
            ""
        };
        let request = restore_request(from, keyspace, table);
        self.send(
            &format!("restore {source:?} as {keyspace}"),
            |service| async move { Ok(service.restore(request).await?.job) },
        )
        .await
    }
}

/// Waits until no member knows of a running job.
pub(crate) async fn wait_for_jobs(cluster: &Cluster) -> Result<(), String> {
    let has_no_jobs = |cluster: &Cluster| {
        for node in cluster
            .members()
            .into_iter()
            .filter_map(|index| cluster.node(index))
        {
            if let Some((id, job)) = node.current_metadata().backups.jobs.first_key_value() {
                return Err(format!(
                    "job {id}, {} of {}",
                    job.task.kind(),
                    job.task.subject()
                ));
            }
        }
        Ok(())
    };
    until(cluster, JOB_TIMEOUT, "a job does not end", has_no_jobs).await
}
