//! The `quorate admin` commands. Each sends a request to one node and prints the response as text or
//! JSON.
//!
//! This crate only formats results; all values come from the connected node. Start with [`run`].
//! `rpc.rs` sends the requests, `report.rs` defines the results, and `text.rs` formats them.
//! `backup/` does the same for snapshots, backups and jobs, `staleness/` for measurements and predictions, and
//! `diagnostics/` for `doctor`, `top` and related commands. All output goes through [`terminal`], which escapes it.
//!
//! # JSON
//!
//! With `--output json` each verb prints one object on one line, with these fields. Fields may be
//! added, none is renamed or removed. Tokens are strings, since most readers of JSON round
//! integers of 64 bits; ids are uuids; shares (`owns`) go from 0 to 1; times are milliseconds
//! since 1970.
//!
//! | verb | object |
//! |---|---|
//! | `status`, `accept-data-loss` | `cluster`, `epoch`, `level` (of the cluster), `build_level` (of the asked node), `keyspace` (null without one), `nodes`: `up`, `state`, `address`, `client_address`, `load_bytes`, `tokens`, `owns`, `host_id`, `datacenter`, `rack`, `build`, `full` (its disk), `conditions` (a list of `fenced`, `forked`, `disk_stalled`, `corrupt_file`, `clock_ahead`, `clock_behind`, `silent`) |
//! | `ring` | `tokens`: `token`, `address`, `host_id`, `datacenter`, `rack`, `up`, `state`, `owns` |
//! | `describecluster`, `recover` | `name`, `partitioner`, `epoch`, `schema_version`, `metadata_replicas`, `epochs`: (`epoch`, `addresses`), `unreachable`, `keyspaces`: name to replication |
//! | `gossipinfo` | `endpoints`: `host_id`, `generation`, `heartbeat`, `up`, `phi`, `states`: name to value |
//! | `getendpoints` | `token`, `endpoints`: `address`, `host_id` |
//! | `tablestats` | `tables`: `keyspace`, `table`, `keys_estimated` (partitions), `rows_estimated`, `bytes_on_disk`, `memtable_bytes`, `files`, `reads`, `writes`, `sweeps`, `swept_entries`, `indexes`: `name`, `column`, `is_built`, `building` (0 to 1; null when it is not), `entries_written` |
//! | `flush` | `tables`: how many |
//! | `compact` | `tables`, `entries_read`, `entries_purged`, `bytes_before`, `bytes_after` |
//! | `drain` | `drained`: true |
//! | `restart` | `restarted`: client addresses |
//! | `finalize` | `level` |
//! | `repair` | `tables`, `ranges`, `incomplete`, `failed`, `partitions` |
//! | `repair --why` | `tables`: `keyspace`, `table`, `ranges`, `unproved`, `oldest_secs` (null when there is no repair watermark), `why`: texts |
//! | `remove`, `apply remove` | `removed`: host ids |
//! | `plan` | `epoch`, `ranges`, `moving`, `nodes`: `address` (null for one that would join), `gained`, `lost`, `free` (null when it is not known): bytes; `partial_snapshots`: names |
//! | `movement`, `leave`, `apply` | `id` (null when nothing moves), `step`, `joining`, `leaving`, `placed` (gets another rack, or other cuts of the ring), `waits_for`, `down`: addresses, `keyspaces`, `tables`, `state` of the asked node, `is_paused`, `progress`: `address`, `bytes`, `bytes_total`, `bytes_per_second`; if there are any, `pending_modes`: `table`, `repair` (1, 2, or null after an abort) |
//! | `listpendinghints` | `targets`: `host_id`, `address`, `up`, `files`, `hints`, `bytes`, `oldest_millis` (null without hints) |
//! | `doctor`, `events`, `top`, `tasks`, `settings`, `log-level`, `bundle`, `info`, `tpstats`, `tablehistograms`, `toppartitions` | see `docs/operate/diagnostics.md` |
//! | `consumers list` | `consumers`: `name`, `state` (`running`, `scanning`, `stopped` or `expired`), `members`: (`id`, `streams`), `pending` (changes), `lag_secs`, `retention_secs` |
//! | `consumers reset`, `consumers retain`, `consumers drop` | `consumer`, `result` (`reset`, `altered` or `dropped`) |
//! | `runbook` | `name`, `text`; without a name, `runbooks`: names |
//! | `staleness`, `whatif`, `verify` | see `docs/reference/staleness.md` |
//! | `snapshot create` | `name`, `state` (`restorable`, `unknown` or `partial`), `cause`, `created_millis`, `expires_millis` (null without a TTL), `bytes`, `tables` |
//! | `snapshot list` | `snapshots`: as for `snapshot create` |
//! | `snapshot drop` | `dropped`: the name |
//! | `backup init` | `repository`, `keys` |
//! | `backup list` | `backups`: `id`, `state` (`restorable`, `incomplete`, `damaged` or `unreadable`), `damaged`, `error` (null if the manifest and the archive are readable), `started_millis`, `ended_millis`, `restorable_until_millis` (null without an archive), `bytes`, `tables`, `all_replicas_answered`, `datacenters` (empty for all), `omitted` |
//! | `backup archive` | `is_on`, `keep_secs`, `nodes`: `node`, `archived_millis`, `error` |
//! | `backup schedule` | `repository`, `last_backup_millis`, `failed`: job kinds, `schedule` (null without one): `every_secs`, `keyspace`, `table`, `keep`, `deep` |
//! | `backup verify`, `backup prune`, `backup delete`, `job wait`, `job pause`, `job resume`, `job cancel` | `job`, `state` (`running`, `paused`, `succeeded`, `failed` or `cancelled`), `message` |
//! | `backup run` | `job`, `state`, `message`, `backup` |
//! | `backup prune --dry-run` | `job`: null, `state`: `dry_run`, `message`, `kept`, `removed`: backup ids |
//! | `restore`, `undrop` | `job`, `state` (null and `dry_run` for a dry run), `message`, `source`, `warnings`, `tables`: `keyspace`, `table`, `bytes`; `backups`: `id`, `started_millis`, `tables`; `lost`: `table`, `start`, `end` (tokens as strings) |
//! | `job list` | `jobs`: `id`, `kind`, `subject`, `state`, `message`, `started_millis`, `ended_millis`, `progress` (null once it has ended): `step`, `fraction`, `bytes_per_second`, `secs_left`, `obstacles` |
//!
//! # Exit codes
//!
//! 0 if the command succeeded, and 2 if the node rejected it (the reason goes to standard error). If
//! the node is unreachable, [`run`] returns an error. A command that follows a job exits with 2 if the
//! job fails or is cancelled, and with 130 on Ctrl-C. `verify` exits with 3 if it finds a violation or an
//! unverified range, and `doctor` if it finds a fault.

mod backup;
mod channel;
mod connection;
mod consumers;
mod data_loss;
mod diagnostics;
mod help;
mod member;
mod nodetool;
mod report;
mod restart;
mod rpc;
mod runbook;
mod staleness;
mod text;
mod verify;

#[cfg(test)]
mod tests;

pub use backup::BackupVerb;
pub use consumers::{ConsumerName, ConsumerPosition, ConsumersVerb};
pub use diagnostics::DiagnosticsVerb;
pub use nodetool::{nodetool_equivalent, nodetool_syntax};
pub use staleness::{ReportArgs, StalenessArgs, WhatIfArgs};
pub use verify::VerifyArgs;

use anyhow::Context;
use clap::{Args, Subcommand, ValueEnum};
use quorate_cli::access::AccessArgs;
use quorate_cli::terminal;
use quorate_client::Access;
use std::pin::Pin;
use std::process::ExitCode;
use uuid::Uuid;

/// The exit code of `repair` if a range has failed.
const NOT_REPAIRED: u8 = 3;

/// The exit code when the node rejects a command.
const REFUSED: u8 = 2;

/// The arguments of `quorate admin`: the node, the command and the output format.
#[derive(Debug, Clone, Args)]
#[command(help_template = help::template())]
pub struct AdminArgs {
    /// Node to connect to, as HOST or HOST:PORT
    #[arg(
        long,
        global = true,
        env = "QUORATE_HOST",
        default_value = "127.0.0.1:9160"
    )]
    pub host: String,
    /// As whom to ask, and how to encrypt
    #[command(flatten)]
    pub access: AccessArgs,
    /// Output format
    #[arg(long, global = true, value_enum, default_value_t)]
    pub output: Output,
    /// What to ask
    #[command(subcommand)]
    pub verb: Verb,
}

/// For whom an answer is printed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable text
    #[default]
    Text,
    /// One JSON object on a single line
    Json,
}

/// The title and the commands of each group in `--help`.
const GROUPS: [(&str, &str); 7] = [
    (
        "Health and activity",
        "status doctor runbook events top tasks bundle",
    ),
    (
        "Statistics",
        "info tpstats tablestats tablehistograms toppartitions",
    ),
    (
        "Topology",
        "ring describecluster gossipinfo getendpoints plan apply movement leave remove",
    ),
    (
        "Consistency",
        "repair verify staleness whatif listpendinghints",
    ),
    (
        "Maintenance",
        "settings log-level flush compact drain restart finalize consumers",
    ),
    ("Backup and restore", "snapshot undrop backup restore job"),
    ("Disaster recovery", "recover accept-data-loss"),
];

/// The operator's verbs.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(rename_all = "lower")]
pub enum Verb {
    /// Show the state, load and ownership of every node
    Status {
        /// Show ownership under this keyspace's replication
        keyspace: Option<String>,
    },
    /// Print the steps for an alert or a finding, without connecting
    Runbook {
        /// Name or path of the runbook (default: list the names)
        name: Option<String>,
    },
    /// A command for health checks, activity, tasks, settings or logs
    #[command(flatten)]
    Diagnostics(DiagnosticsVerb),
    /// List every token in the ring
    Ring,
    /// Show the cluster name, schema version, metadata replicas and each node's epoch
    DescribeCluster,
    /// Show the gossip state of every node
    GossipInfo,
    /// List the replicas of a partition
    GetEndpoints {
        /// Keyspace name
        keyspace: String,
        /// Table name
        table: String,
        /// Partition key; separate the components of a composite key with ':'
        key: String,
    },
    /// Show table statistics and index build progress on the node
    TableStats {
        /// KEYSPACE or KEYSPACE.TABLE (default: all tables)
        tables: Option<Tables>,
    },
    /// Flush the node's memtables to disk
    Flush {
        /// KEYSPACE or KEYSPACE.TABLE (default: all tables)
        tables: Option<Tables>,
    },
    /// Remove purgeable tombstones and expired cells on the node, then compact its files
    Compact {
        /// KEYSPACE or KEYSPACE.TABLE (default: all tables)
        tables: Option<Tables>,
    },
    /// Stop serving requests and flush the memtables, so that the node can be stopped
    ///
    /// The command refuses if another node has failed and a quorum depends on this one. If the
    /// other nodes were drained or stopped on purpose, it only warns.
    Drain {
        /// Drain the node even if a quorum depends on it
        #[arg(long)]
        force: bool,
    },
    /// Restart the node and wait until it is ready
    ///
    /// The node exits, and its supervisor (such as systemd or Kubernetes) must start it again. The
    /// command refuses if other nodes are down and a quorum depends on this one.
    Restart {
        /// Restart every running node, one at a time
        #[arg(long)]
        rolling: bool,
        /// Restart the node even if requests will fail
        #[arg(long, conflicts_with = "rolling")]
        force: bool,
    },
    /// Complete an upgrade by switching to the new formats; you cannot roll back afterwards
    Finalize,
    /// List, reset or drop the named consumers of a change feed
    Consumers {
        /// The action
        #[command(subcommand)]
        verb: ConsumersVerb,
    },
    /// List the hints that the node stores
    ListPendingHints,
    /// Run anti-entropy repair now, on all ranges in the cluster
    Repair {
        /// KEYSPACE or KEYSPACE.TABLE (default: all tables)
        tables: Option<Tables>,
        /// Only show the last full repair of the node's ranges, and what blocks repair
        #[arg(long)]
        why: bool,
    },
    /// Show how long replicas lack acknowledged writes, and how likely a read is to be stale
    Staleness(StalenessArgs),
    /// Predict availability, latency and staleness after a change or a failure (changes nothing)
    WhatIf(WhatIfArgs),
    /// Check that all acknowledged writes reached their replicas, or check a file of receipts
    Verify(VerifyArgs),
    /// Decommission the node, and wait until it has left
    #[command(visible_alias = "decommission")]
    Leave,
    /// Remove dead nodes from the cluster
    ///
    /// The command waits until their ranges have been streamed from the remaining replicas. Data
    /// that only the dead nodes had is lost.
    #[command(visible_alias = "removenode")]
    Remove {
        /// Host IDs of the dead nodes, as shown by `status`
        #[arg(required = true)]
        host_ids: Vec<Uuid>,
    },
    /// Show how much data a topology or replication change would move (dry run)
    Plan {
        /// The change
        #[command(subcommand)]
        change: LayoutChange,
    },
    /// Start a topology or replication change and wait until it completes
    Apply {
        /// The change
        #[command(subcommand)]
        change: LayoutChange,
        /// Fail if replica placement has changed since this epoch, as printed by `plan`
        #[arg(long, global = true)]
        epoch: Option<u64>,
    },
    /// Force a new metadata quorum after most metadata replicas are permanently lost
    ///
    /// List every node that is down, then remove or replace those nodes. This is unsafe if any of
    /// them is still running, because the cluster would split in two. The most recent schema or
    /// topology change may be lost.
    Recover {
        /// Host IDs of the lost nodes, as shown by `status`
        #[arg(required = true)]
        host_ids: Vec<Uuid>,
    },
    /// Let fenced nodes and corrupt tables recover without the data that they are waiting for
    ///
    /// Acknowledged writes that only the lost nodes or the corrupt blocks hold are missing afterwards, even at
    /// QUORUM. The command applies to the recoveries that are in progress on all running nodes.
    #[command(name = "accept-data-loss")]
    AcceptDataLoss {
        /// Host IDs of the lost nodes, as shown by `status`
        #[arg(required_unless_present = "corrupt_rows")]
        host_ids: Vec<Uuid>,
        /// Rebuild corrupt tables even where several replicas cannot read the same rows
        #[arg(long = "corrupt-rows")]
        corrupt_rows: bool,
    },
    /// Show, pause, resume or abort the current range movement (streaming)
    #[command(visible_alias = "netstats")]
    Movement {
        /// Action to take (default: show the progress)
        #[arg(value_enum)]
        action: Option<MovementAction>,
    },
    /// A command for snapshots, backups or jobs
    #[command(flatten)]
    Backup(BackupVerb),
}

impl Verb {
    /// Returns the node that a layout change names, and whether it may have left already.
    fn named_node(&self) -> Option<(&str, bool)> {
        let (Self::Plan { change } | Self::Apply { change, .. }) = self else {
            return None;
        };
        match change {
            LayoutChange::Leave { node, if_member } => Some((node.as_deref()?, *if_member)),
            LayoutChange::Rack { node, .. } => Some((node.as_deref()?, false)),
            _ => None,
        }
    }

    /// Returns whether the command concerns only the node that answers, which its result does not name.
    const fn is_local(&self) -> bool {
        matches!(
            self,
            Self::TableStats { .. }
                | Self::Flush { .. }
                | Self::Compact { .. }
                | Self::Drain { .. }
                | Self::Restart { rolling: false, .. }
                | Self::ListPendingHints
                | Self::Repair { why: true, .. }
                | Self::Leave
                | Self::Apply {
                    change: LayoutChange::Leave { node: None, .. }
                        | LayoutChange::Rack { node: None, .. },
                    ..
                }
        )
    }
}

/// A change to the placement of replicas.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(rename_all = "lower")]
pub enum LayoutChange {
    /// Add a node (for `plan` only)
    Join {
        /// Rack of the new node; if empty, the rack of the node given by --host
        #[arg(long, default_value = "")]
        rack: String,
    },
    /// Decommission a live node
    Leave {
        /// Address, hostname or pod name of the node (default: the node given by --host)
        node: Option<String>,
        /// Succeed if no member has that name
        #[arg(long = "if-member", requires = "node")]
        if_member: bool,
    },
    /// Remove dead nodes
    Remove {
        /// Host IDs of the dead nodes, as shown by `status`
        #[arg(required = true)]
        host_ids: Vec<Uuid>,
    },
    /// Move the node to another rack; update its `rack` setting before its next start
    Rack {
        /// Name of the new rack
        rack: String,
        /// Address, hostname or pod name of the node (default: the node given by --host)
        #[arg(long)]
        node: Option<String>,
    },
    /// Move tokens to even out ownership
    Rebalance,
    /// Change the replication factors of a keyspace
    Replication {
        /// Keyspace name
        keyspace: String,
        /// Replication factor for each datacenter, as DATACENTER=REPLICAS
        #[arg(required = true)]
        factors: Vec<Factor>,
    },
}

/// The replication factor for one datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Factor {
    /// The datacenter name.
    pub datacenter: String,
    /// The number of replicas.
    pub replicas: u32,
}

impl std::str::FromStr for Factor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.rsplit_once('=').filter(|(name, _)| !name.is_empty());
        let factor = parts.and_then(|(datacenter, replicas)| {
            Some(Self {
                datacenter: datacenter.to_owned(),
                replicas: replicas.parse().ok()?,
            })
        });
        factor.ok_or_else(|| format!("expected DATACENTER=REPLICAS, got '{text}'"))
    }
}

impl std::fmt::Display for LayoutChange {
    /// Formats the change as the arguments of `apply`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Join { .. } => f.write_str("join"),
            Self::Leave { node, .. } => {
                f.write_str("leave")?;
                node.iter()
                    .try_for_each(|node| write!(f, " {}", terminal::shell_word(node)))
            }
            Self::Remove { host_ids } => {
                f.write_str("remove")?;
                host_ids.iter().try_for_each(|id| write!(f, " {id}"))
            }
            Self::Rack { rack, node } => {
                write!(f, "rack {}", terminal::shell_word(rack))?;
                node.iter()
                    .try_for_each(|node| write!(f, " --node {}", terminal::shell_word(node)))
            }
            Self::Rebalance => f.write_str("rebalance"),
            Self::Replication { keyspace, factors } => {
                write!(f, "replication {}", terminal::shell_word(keyspace))?;
                let mut factors = factors.iter();
                factors.try_for_each(|one| {
                    write!(
                        f,
                        " {}={}",
                        terminal::shell_word(&one.datacenter),
                        one.replicas
                    )
                })
            }
        }
    }
}

/// An action on the current movement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum MovementAction {
    /// Pause the movement
    Pause,
    /// Resume a paused movement
    Resume,
    /// Roll back the movement: nodes keep their previous ranges, and joining nodes are removed. Without a movement, cancel the queued changes
    Abort,
}

/// A keyspace, or one table of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tables {
    /// The keyspace.
    pub keyspace: String,
    /// The table; empty for all of the keyspace.
    pub table: String,
}

impl std::str::FromStr for Tables {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (keyspace, table) = text.split_once('.').unwrap_or((text, ""));
        let is_half = text.contains('.') && table.is_empty();
        if keyspace.is_empty() || is_half || table.contains('.') {
            return Err(format!("expected KEYSPACE or KEYSPACE.TABLE, got '{text}'"));
        }
        Ok(Self {
            keyspace: keyspace.to_owned(),
            table: table.to_owned(),
        })
    }
}

/// Runs an admin command and prints its result.
///
/// # Errors
/// The node is unreachable, or the result cannot be printed.
pub fn run(args: AdminArgs) -> Pin<Box<dyn Future<Output = anyhow::Result<ExitCode>>>> {
    // A boxed future is compiled in this crate instead of the caller's.
    Box::pin(run_command(args))
}

async fn run_command(args: AdminArgs) -> anyhow::Result<ExitCode> {
    // A runbook is needed when no node answers, so this must not even ask for a password.
    if let Verb::Runbook { name } = &args.verb {
        return runbook::run(name.as_deref(), args.output);
    }
    let access = args.access.access()?;
    let (host, output) = (&args.host, args.output);
    match args.verb {
        Verb::Backup(verb) => backup::run(verb, host, &access, output).await,
        Verb::Consumers { verb } => consumers::run(verb, host, &access, output).await,
        Verb::Diagnostics(verb) => diagnostics::run(verb, host, &access, output).await,
        Verb::Staleness(verb) => staleness::measure(verb, host, &access, output).await,
        Verb::WhatIf(verb) => staleness::predict(verb, host, &access, output).await,
        Verb::Verify(verb) => verify::run(verb, host, &access, output).await,
        _ => run_general(args, access).await,
    }
}

/// Runs a command of the `Admin` service.
async fn run_general(args: AdminArgs, access: Access) -> anyhow::Result<ExitCode> {
    let mut service = connection::connect(&args.host, access.clone())
        .await
        .with_context(|| format!("cannot reach {}", args.host))?;
    if args.verb.is_local()
        && args.output == Output::Text
        && let Some(node) = member::answering(&mut service).await
        && ![
            args.host.clone(),
            format!("{}:{}", args.host, connection::PORT),
        ]
        .contains(&node.client_address)
    {
        terminal::note(&format!("{} leads to the node {}", args.host, node.address));
    }
    let answer = match args.verb {
        Verb::AcceptDataLoss {
            ref host_ids,
            corrupt_rows,
        } => data_loss::accept(&mut service, &args.host, &access, host_ids, corrupt_rows).await,
        Verb::Restart { rolling: true, .. } => {
            restart::restart_all(&mut service, &args.host, &access).await
        }
        Verb::Restart { force, .. } => {
            restart::restart(&mut service, &args.host, &access, force).await
        }
        _ => match args.verb.named_node() {
            Some((name, if_member)) => {
                rpc::execute_on_node(
                    &mut service,
                    &args.host,
                    &access,
                    name,
                    if_member,
                    &args.verb,
                )
                .await
            }
            None => rpc::execute(&mut service, &args.host, &args.verb).await,
        },
    };
    let report = match answer {
        Ok(report) => report,
        Err(status) => return rpc::report_failure(&status, &args.host, &access),
    };
    terminal::print(&match args.output {
        Output::Text => text::of(&report),
        Output::Json => serde_json::to_string(&report)?,
    })?;
    Ok(match report {
        report::Report::Repaired { failed: 1.., .. } => ExitCode::from(NOT_REPAIRED),
        _ => ExitCode::SUCCESS,
    })
}
