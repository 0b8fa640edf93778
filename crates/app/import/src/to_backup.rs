//! `--to-backup`: writes the source as a backup in a directory repository, without a target cluster.
//!
//! The finished parts in the repository serve as the checkpoint. The manifest is written last, so an incomplete backup
//! cannot be restored.

mod sink;

use crate::args::BackupArgs;
use crate::checkpoint::open_lock_file;
use crate::context::Context;
use crate::copy::{TableReport, copy_table};
use anyhow::{Context as _, bail};
use jiff::Timestamp;
use quorate_backup::{Header, Manifest, TableBackup, import_cluster_id};
use quorate_backup_stores::RepositorySettings;
use quorate_cluster::Selection;
use quorate_repository::{Parts, Repository, Store};
use quorate_types::{ClusterId, murmur3_h1};
use sink::BackupSink;
use std::fs::{DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use uuid::Uuid;

/// A backup that is being written.
struct Backup {
    repository: Repository,
    store: Arc<dyn Store>,
    /// The repository's owner. It is derived from the source's name, so the repository of a cluster is never written to.
    owner: ClusterId,
    id: String,
    started: Timestamp,
    _lock: File,
}

/// Completes the newest backup in `directory` if it is incomplete, or else writes a new one.
pub(crate) async fn run(
    cx: &Context,
    directory: &Path,
    args: &BackupArgs,
    restart: bool,
) -> anyhow::Result<Vec<TableReport>> {
    let failure = || format!("cannot write a backup to {}", directory.display());
    let backup = Backup::open(cx, directory, args, restart)
        .await
        .with_context(failure)?;
    let boundary = cx.now().await?;
    let (mut parts, mut tables, mut reports) = (Parts::default(), Vec::new(), Vec::new());
    backup.refresh(&mut parts).await?;
    for table in &cx.schema.tables {
        let sink = BackupSink::new(cx, &backup, table, &parts.coverage).await?;
        reports.push(Box::pin(copy_table(cx, table, cx.rules(boundary), &sink, None)).await?);
        backup.refresh(&mut parts).await?;
        tables.push(sink.finish(&parts.coverage)?);
    }
    backup.commit(cx, tables).await.with_context(failure)?;
    let roles = if cx.schema.role_steps.is_empty() {
        ""
    } else {
        " --roles"
    };
    cx.progress.note(&format!(
        "Wrote the backup {} to {}. Configure this directory as a repository on every node, and run: quorate admin restore REPOSITORY{roles}",
        backup.id,
        directory.display()
    ));
    Ok(reports)
}

impl Backup {
    async fn open(
        cx: &Context,
        directory: &Path,
        args: &BackupArgs,
        restart: bool,
    ) -> anyhow::Result<Self> {
        let lock = lock_directory(directory)?;
        let path = directory.canonicalize()?;
        let path = path.to_str().context("the path is not valid UTF-8")?;
        let access = RepositorySettings::directory(path, args.backup_key.iter().cloned().collect())
            .open(path)?;
        let (store, owner) = (
            Arc::clone(&access.store),
            import_cluster_id(&cx.source.cluster().name),
        );
        let repository = if directory.join("repository.json").exists() {
            Repository::open(access)
                .await
                .context("every run needs the same --backup-key")?
        } else {
            Repository::init(access, owner, args.backup_key.is_some(), false).await?
        };
        if repository.check_owner(owner).is_err() {
            bail!("it holds the backups of another cluster; use an empty directory");
        }
        let (id, started) = match incomplete_backup(&repository, &*store).await? {
            Some((id, started)) if !restart => {
                cx.progress.note(&format!("Resuming the backup begun at {started}. If the source has changed since then, use --restart."));
                (id, started)
            }
            _ => {
                let now = Timestamp::now();
                (
                    format!(
                        "{}-{:08x}",
                        now.strftime("%Y%m%dT%H%M%SZ"),
                        now.subsec_nanosecond()
                    ),
                    now,
                )
            }
        };
        repository.begin(&id).await?;
        Ok(Self {
            repository,
            store,
            owner,
            id,
            started,
            _lock: lock,
        })
    }

    async fn refresh(&self, parts: &mut Parts) -> anyhow::Result<()> {
        let refreshed = self.repository.refresh_parts(&self.id, parts).await;
        refreshed.context("cannot read the progress of the backup; --restart begins a new one")
    }

    /// Checks that all objects exist, and writes the manifest.
    async fn commit(&self, cx: &Context, tables: Vec<TableBackup>) -> anyhow::Result<()> {
        let mut catalog = cx.schema.metadata.catalog(&Selection::default(), |_| true);
        catalog.cluster_id = self.owner;
        let only_keyspace = catalog
            .keyspaces
            .keys()
            .next()
            .filter(|_| catalog.keyspaces.len() == 1);
        let header = Header {
            cluster_name: cx.source.cluster().name.clone(),
            scope: only_keyspace.cloned().unwrap_or_default(),
            started_secs: self.started.as_second().try_into()?,
            ended_secs: Timestamp::now().as_second().try_into()?,
            catalog: catalog.encode(),
            ..Header::default()
        };
        let manifest = Manifest { header, tables };
        let verified = self.repository.verify(&manifest, false, |_| ()).await;
        verified.context("the backup failed its verification; --restart begins a new one")?;
        Ok(self.repository.commit(&self.id, &manifest).await?)
    }
}

/// Creates and locks the directory. A new one is private, because a backup can contain password hashes.
fn lock_directory(directory: &Path) -> anyhow::Result<File> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)?;
    let lock = open_lock_file(&directory.join("import.lock"))?;
    match lock.try_lock() {
        Err(TryLockError::WouldBlock) => bail!("another import is using the directory"),
        locked => locked?,
    }
    Ok(lock)
}

/// Returns the ID and the start time of the newest backup, if it has no manifest.
async fn incomplete_backup(
    repository: &Repository,
    store: &dyn Store,
) -> anyhow::Result<Option<(String, Timestamp)>> {
    let (names, complete) = (store.list("parts/").await?, repository.backup_ids().await?);
    let begun = names.iter().filter_map(|name| {
        let id = name.split('/').nth(1)?;
        Some((
            id.to_owned(),
            id.split_once('-')?.0.parse::<Timestamp>().ok()?,
        ))
    });
    Ok(begun.max().filter(|(id, _)| complete.last() < Some(id)))
}

fn digest(text: &str) -> Uuid {
    Uuid::from_u64_pair(murmur3_h1(text.as_bytes()) as u64, text.len() as u64)
}
