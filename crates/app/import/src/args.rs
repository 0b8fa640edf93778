//! The command line of `quorate import`.

mod schema;
mod source;

pub(crate) use schema::SchemaArgs;

use anyhow::{Context, ensure};
use clap::{Args, Subcommand, value_parser};
use quorate_cli::access::{AccessArgs, HostArgs};
use quorate_client::{Access, Client, ConsistencyLevel};
use quorate_cluster::units::{DURATION_UNITS, SIZE_UNITS, quantity};
use source::SourceArgs;
use std::path::PathBuf;
use std::time::Duration;

const TARGET_TIMEOUT: Duration = Duration::from_secs(30);

/// The arguments of `quorate import`.
#[derive(Args)]
pub struct ImportArgs {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Copy keyspaces from a running Cassandra cluster, with their write times and TTLs
    ///
    /// Without a mode option, the command checks the source, creates the schema, copies the rows and verifies them.
    /// Running it again resumes the copy.
    Cassandra(CassandraArgs),
}

#[derive(Args)]
pub(crate) struct CassandraArgs {
    #[command(flatten, next_help_heading = "Source")]
    pub(crate) source: SourceArgs,
    #[command(flatten, next_help_heading = "Target")]
    pub(crate) target: TargetArgs,
    #[command(flatten, next_help_heading = "Schema")]
    pub(crate) schema: SchemaArgs,
    #[command(flatten, next_help_heading = "Mode")]
    pub(crate) mode: ModeArgs,
    #[command(flatten)]
    pub(crate) backup: BackupArgs,
    #[command(flatten, next_help_heading = "Copy and verification")]
    pub(crate) copy: CopyArgs,
    #[command(flatten)]
    pub(crate) verification: VerifyArgs,

    /// Print the result as one JSON object
    #[arg(long, help_heading = "Output")]
    pub(crate) json: bool,
}

#[derive(Args)]
pub(crate) struct TargetArgs {
    #[command(flatten)]
    nodes: HostArgs,

    #[command(flatten)]
    pub(crate) access: AccessArgs,

    /// The consistency level in Quorate
    #[arg(long, default_value = "LOCAL_QUORUM", value_parser = target_level, value_name = "LEVEL")]
    pub(crate) consistency: ConsistencyLevel,
}

#[derive(Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a command-line flag")]
pub(crate) struct ModeArgs {
    /// List blockers, approximations and tables that need a write pause, and change nothing
    #[arg(long, group = "mode")]
    pub(crate) check: bool,

    /// Create the schema and the roles, but copy no rows
    #[arg(long, group = "mode")]
    pub(crate) schema_only: bool,

    /// Compare the rows of both clusters, and exit with 3 if they differ
    #[arg(long, group = "mode")]
    pub(crate) verify: bool,

    /// With --verify, change and delete rows in Quorate so that they match the source
    // clap does not enforce `requires` when the required flag conflicts with one that is present.
    #[arg(long, requires = "verify", conflicts_with_all = ["check", "schema_only", "no_verify", "to_backup", "restart"])]
    pub(crate) fix: bool,

    /// Skip the verification after the copy
    #[arg(long, group = "mode")]
    pub(crate) no_verify: bool,

    /// Write a Quorate backup to this directory instead of loading a cluster. The source must take no writes
    #[arg(long, group = "mode", value_name = "DIR")]
    pub(crate) to_backup: Option<PathBuf>,
}

#[derive(Args)]
pub(crate) struct CopyArgs {
    /// The most bytes to read from the source per second; 0 means no limit
    #[arg(long, default_value = "50MB", value_parser = rate, value_name = "SIZE")]
    pub(crate) rate: u64,

    /// The number of token ranges to read at a time
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u16).range(1..=256), value_name = "RANGES")]
    pub(crate) concurrency: u16,

    /// The most rows to read in one request. Pages are smaller if rows are large or the source times out
    #[arg(long, default_value_t = 5_000, value_parser = value_parser!(u32).range(1..=100_000), value_name = "ROWS")]
    pub(crate) page_size: u32,

    /// How long to retry a failing request to either cluster
    #[arg(long, default_value_t = 120, value_name = "SECONDS")]
    retry_for: u32,

    /// Stop when more than this many rows have been rejected in one run
    #[arg(long, default_value_t = 1_000, value_name = "ROWS")]
    pub(crate) max_rejected: u64,

    /// Load rows as if UPDATE had written them, so that a row disappears when its last cell is deleted
    #[arg(long)]
    pub(crate) no_row_markers: bool,

    /// The file that records the progress. Rejected rows are listed in FILE.rejected.jsonl
    #[arg(long, default_value = "quorate-import.json", value_name = "FILE")]
    pub(crate) checkpoint: PathBuf,

    /// Copy the selected tables from the beginning, and give counters the source's values
    #[arg(long, conflicts_with_all = ["check", "schema_only", "verify"])]
    pub(crate) restart: bool,

    /// Let --fix, --restart or an unfinished copy proceed although Quorate has writes that are newer than the source's last
    #[arg(long, conflicts_with_all = ["check", "schema_only", "to_backup"])]
    pub(crate) overwrite_newer: bool,
}

/// The options of `--to-backup`.
#[derive(Debug, Clone, Args)]
pub(crate) struct BackupArgs {
    /// With --to-backup, encrypt the backup with the key in this file
    #[arg(long, requires = "to_backup", conflicts_with_all = ["check", "schema_only", "verify"], value_name = "FILE")]
    pub(crate) backup_key: Option<PathBuf>,
}

/// The options of the verification.
#[derive(Debug, Clone, Args)]
pub(crate) struct VerifyArgs {
    /// How long a difference must last to be reported or fixed. It must exceed the time that a dual write can take
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_delay)]
    pub(crate) recheck_delay: Duration,
    /// Stop verifying a table after this many differences that were not fixed
    #[arg(long, value_name = "ROWS", default_value_t = 10_000, value_parser = value_parser!(u64).range(1..))]
    pub(crate) max_differences: u64,
}

impl TargetArgs {
    pub(crate) async fn connect(&self, access: Access) -> anyhow::Result<Client> {
        Client::builder()
            .contact_points(self.nodes.host.iter().cloned())
            .access(access)
            .consistency(self.consistency)
            .request_timeout(TARGET_TIMEOUT)
            .build()
            .await
            .context("cannot connect to Quorate")
    }
}

impl CopyArgs {
    pub(crate) fn retry_for(&self) -> Duration {
        Duration::from_secs(self.retry_for.into())
    }
}

fn rate(text: &str) -> anyhow::Result<u64> {
    quantity(text.trim_end_matches("/s"), SIZE_UNITS)
        .and_then(|bytes| u64::try_from(bytes).ok())
        .filter(|bytes| !(1..1_000).contains(bytes))
        .context("expected a size of at least 1kB, such as 50MB, or 0 for no limit")
}

fn parse_delay(text: &str) -> Result<Duration, &'static str> {
    let has_unit = text == "0" || text.ends_with(char::is_alphabetic);
    let millis = quantity(text, DURATION_UNITS)
        .filter(|millis| has_unit && (0..=3_600_000).contains(millis));
    millis
        .map(|millis| Duration::from_millis(millis as u64))
        .ok_or("expected at most 1h, with a unit, such as 500ms or 5s")
}

fn target_level(name: &str) -> anyhow::Result<ConsistencyLevel> {
    let level: ConsistencyLevel = name.parse()?;
    ensure!(
        !level.is_serial() && level != ConsistencyLevel::Any,
        "{level} is not valid for both reads and writes"
    );
    Ok(level)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepts(options: &str) -> bool {
        let line = format!("import cassandra --from db --keyspace ks {options}");
        let command = ImportArgs::augment_args(clap::Command::new("import"));
        command
            .try_get_matches_from(line.split_whitespace())
            .is_ok()
    }

    #[test]
    fn conflicting_modes_and_invalid_values_are_rejected() {
        for options in [
            "",
            "--verify --fix",
            "--verify --fix --overwrite-newer",
            "--no-verify --restart",
            "--rate 0",
            "--rate 1.5MiB/s",
        ] {
            assert!(accepts(options), "{options}");
        }
        for options in [
            "--fix",
            "--check --fix",
            "--restart --fix",
            "--check --verify",
            "--verify --no-verify",
            "--verify --restart",
            "--rate fast",
            "--rate 20",
            "--rate=-1",
            "--concurrency 0",
            "--page-size 0",
            "--consistency ANY",
        ] {
            assert!(!accepts(options), "{options}");
        }
    }
}
