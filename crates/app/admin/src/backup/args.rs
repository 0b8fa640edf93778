//! The command-line syntax of the snapshot, backup and job commands.

use super::values::{BackupId, BackupName, Replication, parse_seconds, parse_time};
use crate::Tables;
use clap::{Args, Subcommand};

/// The commands for snapshots, backups and jobs.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
pub enum BackupVerb {
    /// Manage snapshots, which keep table files on the nodes' own disks
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Bring back a dropped or truncated keyspace or table from its newest automatic snapshot
    Undrop {
        /// KEYSPACE or KEYSPACE.TABLE
        tables: Tables,
        /// The options shared with `restore`
        #[command(flatten)]
        options: RestoreOptions,
    },
    /// Manage the backups in a repository
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Restore keyspaces or a table from a backup or a snapshot
    ///
    /// The tables appear only when they are complete. Rows are never merged into a live table.
    Restore(RestoreArgs),
    /// Manage backup, verify, prune, delete and restore jobs
    #[command(subcommand)]
    Job(JobCommand),
}

#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
pub enum SnapshotCommand {
    /// Take a snapshot on all nodes
    Create {
        /// Name of the new snapshot
        name: String,
        /// KEYSPACE or KEYSPACE.TABLE (default: all tables)
        tables: Option<Tables>,
        /// Drop the snapshot after this time, such as 12h or 7d (default: keep it)
        #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
        ttl: Option<u32>,
    },
    /// List the snapshots, and whether each can be restored
    List,
    /// Delete a snapshot on all nodes
    Drop {
        /// Snapshot name, as shown by `snapshot list`
        name: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
pub enum BackupCommand {
    /// Create a repository, or update its keys
    Init {
        /// Repository name, as configured on the nodes
        repository: String,
        /// Store backups, including password hashes, without encryption
        #[arg(long)]
        no_encryption: bool,
        /// Take the repository from another cluster, which can then no longer write to it
        #[arg(long)]
        adopt: bool,
    },
    /// Take a backup now
    Run {
        /// Repository name
        repository: String,
        /// KEYSPACE or KEYSPACE.TABLE (default: all tables)
        tables: Option<Tables>,
        /// Read only the replicas in this datacenter (repeatable); writes that have not reached it are missing
        #[arg(long = "datacenter", value_name = "NAME")]
        datacenters: Vec<String>,
        /// Read and upload all rows, without reusing an earlier backup
        #[arg(long)]
        full: bool,
        #[command(flatten)]
        job: JobOptions,
    },
    /// Show, set or remove the backup schedule of a repository
    Schedule(ScheduleArgs),
    /// Show the commit log archive, or turn it on or off; `restore --at` needs it
    Archive(ArchiveArgs),
    /// List the finished backups in a repository, and whether each can be restored
    List {
        /// Repository name, or NAME@TIMELINE for another copy of the cluster
        repository: String,
        /// Show the times that a restore with this --datacenter accepts; may be repeated
        #[arg(long = "datacenter", value_name = "NAME")]
        datacenters: Vec<String>,
    },
    /// Check that every object of a backup can be read and has the right size
    Verify {
        /// REPOSITORY/ID, or REPOSITORY for the newest backup of each table
        backup: BackupName,
        /// Also download, decrypt and decode all data
        #[arg(long)]
        deep: bool,
        #[command(flatten)]
        job: JobOptions,
    },
    /// Delete the backups that a retention policy does not keep
    Prune {
        /// Repository name
        repository: String,
        /// Backups to keep: a count, or one per hour, day, week, month or year, as in 24h,7d,4w,12m,2y; the newest is always kept
        #[arg(long, value_name = "POLICY")]
        keep: String,
        /// Also delete the backups and the log of the other copy of the cluster that `backup list` shows on this timeline
        #[arg(long, value_name = "ID", conflicts_with = "dry_run")]
        drop_timeline: Option<String>,
        /// Only show which backups would be deleted
        #[arg(long, conflicts_with = "detach")]
        dry_run: bool,
        #[command(flatten)]
        job: JobOptions,
    },
    /// Delete one backup, even if its manifest is unreadable
    Delete {
        /// REPOSITORY/ID, with an ID that `backup list` or an error of pruning shows
        backup: BackupId,
        #[command(flatten)]
        job: JobOptions,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct ScheduleArgs {
    /// Repository name
    pub repository: String,
    /// KEYSPACE or KEYSPACE.TABLE (default: all tables)
    #[arg(requires = "every")]
    pub tables: Option<Tables>,
    /// Take and verify a backup at this interval, such as 24h; replaces the current schedule
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    pub every: Option<u32>,
    /// Backups to keep: a count, or one per hour, day, week, month or year, as in 24h,7d,4w,12m,2y (default: all backups)
    #[arg(long, value_name = "POLICY", requires = "every")]
    pub keep: Option<String>,
    /// Verify all data of each backup
    #[arg(long, requires = "every")]
    pub deep: bool,
    /// Remove the schedule
    #[arg(long, conflicts_with_all = ["tables", "every", "keep", "deep"])]
    pub off: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct ArchiveArgs {
    /// Repository name
    pub repository: String,
    /// Upload the commit log of every node to this repository
    #[arg(long)]
    pub on: bool,
    /// How far back a restore can go (default: the current value, or 7d)
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds, requires = "on")]
    pub window: Option<u32>,
    /// Stop uploading the commit log
    #[arg(long, conflicts_with_all = ["on", "window"])]
    pub off: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct RestoreArgs {
    /// REPOSITORY/ID, or REPOSITORY for the newest backup of each table; omit it with --snapshot
    // With --snapshot, the parser puts the tables here, because they are the first positional argument.
    #[arg(value_name = "BACKUP", required_unless_present = "snapshot")]
    pub first: Option<String>,
    /// KEYSPACE or KEYSPACE.TABLE (default: all tables)
    pub tables: Option<Tables>,
    /// Restore from this snapshot instead of a backup
    #[arg(long, value_name = "NAME")]
    pub snapshot: Option<String>,
    /// Restore the writes before this time, such as 2026-05-04T13:30:00Z, from the commit log archive
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "snapshot")]
    pub at: Option<u64>,
    /// With --at, require only the writes that were acknowledged in this datacenter; may be repeated
    #[arg(long = "datacenter", value_name = "NAME", requires = "at")]
    pub datacenters: Vec<String>,
    /// Create missing roles, with their passwords and grants (backups only)
    #[arg(long, conflicts_with = "snapshot")]
    pub roles: bool,
    /// Postpone every expiry time by the age of the backup (backups only)
    #[arg(long, conflicts_with = "snapshot")]
    pub shift_ttl: bool,
    #[command(flatten)]
    pub options: RestoreOptions,
}

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct RestoreOptions {
    /// New name: KEYSPACE for a keyspace; TABLE or KEYSPACE.TABLE for a table
    #[arg(long = "as", value_name = "NAME")]
    pub rename_to: Option<Tables>,
    /// Replace live tables that have the same names
    #[arg(long)]
    pub replace: bool,
    /// CQL replication map for the keyspaces that are created (default: their original replication)
    #[arg(long, value_name = "MAP")]
    pub replication: Option<Replication>,
    /// Restore what remains of a partial snapshot, or of a damaged or incomplete backup; rows may be missing or outdated
    #[arg(long)]
    pub allow_partial: bool,
    /// Only run the checks and list the tables
    #[arg(long, conflicts_with = "detach")]
    pub dry_run: bool,
    #[command(flatten)]
    pub job: JobOptions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Args)]
pub struct JobOptions {
    /// Print the job's ID and do not wait
    #[arg(long)]
    pub detach: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Subcommand)]
pub enum JobCommand {
    /// List the running and the recently finished jobs
    List,
    /// Show the progress of a job until it ends; fail unless it succeeds
    Wait {
        /// Job ID, as shown by `job list`
        id: u64,
    },
    /// Pause a job
    Pause {
        /// Job ID, as shown by `job list`
        id: u64,
    },
    /// Resume a paused job
    Resume {
        /// Job ID, as shown by `job list`
        id: u64,
    },
    /// Cancel a job; a cancelled restore leaves no tables behind
    Cancel {
        /// Job ID, as shown by `job list`
        id: u64,
    },
}
