//! `quorate verify-backup`: checks a backup without a running cluster.

use crate::settings::Settings;
use anyhow::{Context, ensure};
use clap::Args;
use quorate_node::ArchiveReader;
use quorate_repository::Repository;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

/// The arguments of `quorate verify-backup`.
#[derive(Args)]
pub struct VerifyArgs {
    /// REPOSITORY/ID, or REPOSITORY for the newest backup of each table
    backup: String,
    /// Path of a configuration file that declares the repository
    #[arg(long, env = "QUORATE_CONFIG")]
    config: Option<PathBuf>,
    /// Also download, decrypt and decode all data, and the commit log that was archived since the backup
    #[arg(long)]
    deep: bool,
}

/// Checks the backup and prints the result.
pub fn run(args: &VerifyArgs) -> anyhow::Result<ExitCode> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?
        .block_on(verify(args))
}

async fn verify(args: &VerifyArgs) -> anyhow::Result<ExitCode> {
    let (name, id) = args.backup.split_once('/').unwrap_or((&args.backup, ""));
    let repositories =
        Settings::load(args.config.as_deref(), std::env::vars(), &[])?.repositories()?;
    let settings = repositories.get(name).with_context(|| format!("repository '{name}' is not configured; pass --config with a file that has a [repositories.{name}] section"))?;
    let repository = Repository::open(settings.open(name)?).await?;
    let ids = repository.backup_ids().await?;
    ensure!(
        ids.iter().any(|other| id.is_empty() || other == id),
        "there is no complete backup in '{}'",
        args.backup
    );
    for target in repository
        .verify_targets((!id.is_empty()).then_some(id))
        .await?
    {
        let id = &target.backup;
        let manifest = repository.manifest_to_verify(&target).await?;
        repository.scrub(&manifest, args.deep, |_| ()).await?;
        let archive = ArchiveReader::new(&repository)
            .verify(&manifest, args.deep)
            .await?;
        writeln!(
            std::io::stdout(),
            "Backup {name}/{id} of {} passed the verification{}{archive}",
            manifest.header.describe_scope(),
            manifest.header.describe_omitted()
        )?;
    }
    Ok(ExitCode::SUCCESS)
}
