//! The operator's verbs: asks one node and prints what it answers, for people or for programs.
//!
//! Decides how answers look. Knows no cluster of its own: every number is the asked node's. Start
//! with [`run`]; `report.rs` has a type for each answer.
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
//! | `status` | `cluster`, `epoch`, `level` (of the cluster), `build_level` (of the asked node), `keyspace` (null without one), `nodes`: `up`, `state`, `address`, `client_address`, `load_bytes`, `tokens`, `owns`, `host_id`, `datacenter`, `rack`, `build`, `full` (its disk), `conditions` (a list of `fenced`, `disk_stalled`, `corrupt_file`, `clock_ahead`) |
//! | `ring` | `tokens`: `token`, `address`, `host_id`, `datacenter`, `rack`, `up`, `state`, `owns` |
//! | `describecluster`, `recover` | `name`, `partitioner`, `epoch`, `schema_version`, `metadata_replicas`, `epochs`: (`epoch`, `addresses`), `unreachable`, `keyspaces`: name to replication |
//! | `gossipinfo` | `endpoints`: `host_id`, `generation`, `heartbeat`, `up`, `phi`, `states`: name to value |
//! | `getendpoints` | `token`, `endpoints`: `address`, `host_id` |
//! | `tablestats` | `tables`: `keyspace`, `table`, `keys_estimated`, `bytes_on_disk`, `memtable_bytes`, `files`, `reads`, `writes`, `sweeps`, `swept_entries`, `indexes`: `name`, `column`, `is_built`, `building` (0 to 1; null when it is not), `entries_written` |
//! | `flush` | `tables`: how many |
//! | `compact` | `tables`, `entries_read`, `entries_purged`, `bytes_before`, `bytes_after` |
//! | `drain` | `drained`: true |
//! | `restart` | `restarted`: client addresses |
//! | `finalize` | `level` |
//! | `repair` | `tables`, `ranges`, `incomplete`, `failed`, `partitions` |
//! | `repair --why` | `tables`: `keyspace`, `table`, `ranges`, `unproved`, `oldest_secs` (null when nothing was ever proved), `why`: texts |
//! | `remove`, `apply remove` | `removed`: host ids |
//! | `plan` | `epoch`, `ranges`, `moving`, `nodes`: `address` (null for one that would join), `gained`, `lost`, `free` (null when it is not known): bytes |
//! | `movement`, `leave`, `apply` | `id` (null when nothing moves), `step`, `joining`, `leaving`, `placed` (gets another rack, or other cuts of the ring), `waits_for`, `down`: addresses, `keyspaces`, `state` of the asked node, `is_paused`, `progress`: `address`, `bytes`, `bytes_total`, `bytes_per_second` |
//! | `listpendinghints` | `targets`: `host_id`, `address`, `up`, `files`, `hints`, `bytes`, `oldest_millis` (null without hints) |
//!
//! # Exit codes
//!
//! 0 when the node answered, 2 when it refused (the reason goes to the standard error). That it
//! could not be reached is the error of [`run`].

mod ask;
mod layout;
mod report;
mod restart;
mod text;

#[cfg(test)]
mod tests;

use anyhow::Context;
use clap::Args;
use clap::Subcommand;
use clap::ValueEnum;
use quorate_access::AccessArgs;
use std::io::Write;
use std::process::ExitCode;
use uuid::Uuid;

/// What the node refuses ends with this code.
const REFUSED: u8 = 2;

/// Which node to ask, what, and how to print it.
#[derive(Debug, Clone, Args)]
pub struct AdminArgs {
    /// The node to ask, HOST or HOST:PORT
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
    /// How to print the answer
    #[arg(long, global = true, value_enum, default_value_t)]
    pub output: Output,
    /// What to ask
    #[command(subcommand)]
    pub verb: Verb,
}

/// For whom an answer is printed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Aligned columns, for people
    #[default]
    Text,
    /// One object on one line, for programs
    Json,
}

/// The operator's verbs.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(rename_all = "lower")]
pub enum Verb {
    /// Every node: up or down, state, load, share of the ring
    Status {
        /// Whose replication the shares count; without, the bare ring's
        keyspace: Option<String>,
    },
    /// Every token of the ring
    Ring,
    /// Name, epoch, schema, who decides the metadata, who lags behind
    DescribeCluster,
    /// What gossip knows of each node
    GossipInfo,
    /// The replicas of a partition
    GetEndpoints {
        /// The keyspace
        keyspace: String,
        /// The table
        table: String,
        /// The partition key as text, its components separated by ':'
        key: String,
    },
    /// Sizes and counts of tables on the asked node, and how far their indexes are built
    TableStats {
        /// KEYSPACE or KEYSPACE.TABLE; without, every table
        tables: Option<Tables>,
    },
    /// Writes what is in memory to files
    Flush {
        /// KEYSPACE or KEYSPACE.TABLE; without, every table
        tables: Option<Tables>,
    },
    /// Purges what may go, then compacts
    Compact {
        /// KEYSPACE or KEYSPACE.TABLE; without, every table
        tables: Option<Tables>,
    },
    /// Sends clients elsewhere and flushes: the node can be stopped then
    Drain,
    /// Has the asked node end, and waits until whatever runs it (systemd, Kubernetes) has started it again and it is ready
    Restart {
        /// Every node of the cluster, one after the other
        #[arg(long)]
        rolling: bool,
    },
    /// Ends an upgrade: the new formats are written from now on, and there is no way back to the old build
    Finalize,
    /// Hints that wait on the asked node for others
    ListPendingHints,
    /// Compares all replicas with one another, and gives each what it lacks
    Repair {
        /// KEYSPACE or KEYSPACE.TABLE; without, every table
        tables: Option<Tables>,
        /// Only say since when the replicas of the asked node's ranges are known to be equal, and what keeps them from it
        #[arg(long)]
        why: bool,
    },
    /// Hands the asked node's rows to the others and takes it out of the cluster; waits for the end
    #[command(alias = "decommission")]
    Leave,
    /// Takes dead nodes out of the cluster; waits for the end. What they alone had is lost
    #[command(alias = "removenode")]
    Remove {
        /// The dead nodes' host ids, as `status` shows them
        #[arg(required = true)]
        host_ids: Vec<Uuid>,
    },
    /// Says what a change of nodes or replication would move, and how to begin it
    Plan {
        /// The change
        #[command(subcommand)]
        change: LayoutChange,
    },
    /// Begins a change of nodes or replication, and waits for its end
    Apply {
        /// The change
        #[command(subcommand)]
        change: LayoutChange,
        /// Refuse it when who replicates what has changed since this epoch, which `plan` names
        #[arg(long, global = true)]
        epoch: Option<u64>,
    },
    /// Has others decide about nodes and schema when most of those that did are lost for good
    Recover {
        /// The lost nodes' host ids, as `status` shows them
        #[arg(required = true)]
        host_ids: Vec<Uuid>,
    },
    /// What moves between the nodes, how far it is and who is waited for
    #[command(alias = "netstats")]
    Movement {
        /// What to do about it
        #[arg(value_enum)]
        action: Option<MovementAction>,
    },
    /// Verbs that only nodetool has
    #[command(
        name = "assassinate",
        hide = true,
        aliases = [
            "bootstrap", "cleanup", "clearsnapshot", "compactionstats",
            "garbagecollect", "info", "listsnapshots", "move", "proxyhistograms", "rebuild",
            "scrub", "snapshot", "tablehistograms", "tpstats", "upgradesstables", "version",
        ]
    )]
    OfNodetool {
        /// What goes with it there
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        rest: Vec<String>,
    },
}

/// A change of who replicates what.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(rename_all = "lower")]
pub enum LayoutChange {
    /// One more node. It joins when it is started: this can only be planned
    Join {
        /// Its rack; without, that of the asked node
        #[arg(long, default_value = "")]
        rack: String,
    },
    /// A node leaves
    Leave {
        /// Its address, its name, or the first part of that (a pod's name); without, the asked node
        node: Option<String>,
    },
    /// Dead nodes are taken out
    Remove {
        /// Their host ids, as `status` shows them
        #[arg(required = true)]
        host_ids: Vec<Uuid>,
    },
    /// The asked node stands in another rack: set that in its configuration too, before it is started again
    Rack {
        /// Which
        rack: String,
    },
    /// Every node owns about as much as it should, also after others have left
    Rebalance,
    /// A keyspace has so many replicas in each datacenter
    Replication {
        /// Which
        keyspace: String,
        /// DATACENTER=REPLICAS, each
        #[arg(required = true)]
        factors: Vec<Factor>,
    },
}

/// So many replicas in a datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Factor {
    /// Its name.
    pub datacenter: String,
    /// How many.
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
    /// As it is written after `apply`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Join { .. } => f.write_str("join"),
            Self::Leave { .. } => f.write_str("leave"),
            Self::Remove { host_ids } => {
                f.write_str("remove")?;
                host_ids.iter().try_for_each(|id| write!(f, " {id}"))
            }
            Self::Rack { rack } => write!(f, "rack {rack}"),
            Self::Rebalance => f.write_str("rebalance"),
            Self::Replication { keyspace, factors } => {
                write!(f, "replication {keyspace}")?;
                let mut factors = factors.iter();
                factors.try_for_each(|one| write!(f, " {}={}", one.datacenter, one.replicas))
            }
        }
    }
}

/// What is done about a movement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum MovementAction {
    /// Has it wait
    Pause,
    /// Has it go on
    Resume,
    /// Takes it back: everybody keeps what they had, and nodes that were to join are out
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

/// Asks and prints.
///
/// # Errors
/// The node cannot be reached, or the answer cannot be printed.
pub async fn run(args: AdminArgs) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(
        !matches!(args.verb, Verb::OfNodetool { .. }),
        "that verb of nodetool is not needed here, or not there yet: docs/reference/cassandra.md says what stands for it"
    );
    let access = args.access.access()?;
    let mut service = ask::connect(&args.host, access.clone())
        .await
        .with_context(|| format!("cannot reach {}", args.host))?;
    let answer = match args.verb {
        Verb::Restart { rolling } => {
            restart::restart(&mut service, &args.host, &access, rolling).await
        }
        Verb::Plan {
            change: LayoutChange::Leave {
                node: Some(ref name),
            },
        }
        | Verb::Apply {
            change: LayoutChange::Leave {
                node: Some(ref name),
            },
            ..
        } => ask::ask_named(&mut service, &access, name, &args.verb).await,
        _ => ask::ask(&mut service, &args.host, &args.verb).await,
    };
    let report = match answer {
        Ok(report) => report,
        Err(status) if ask::is_refusal(&status) => {
            let mut stderr = std::io::stderr().lock();
            writeln!(stderr, "{}", status.message())?;
            return Ok(ExitCode::from(REFUSED));
        }
        Err(status) => {
            let reason = access.reason_of(&status);
            return Err(anyhow::anyhow!("{} did not answer: {reason}", args.host));
        }
    };
    let printed = match args.output {
        Output::Text => text::of(&report),
        Output::Json => serde_json::to_string(&report)?,
    };
    match writeln!(std::io::stdout().lock(), "{}", printed.trim_end()) {
        // Whoever reads had enough.
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => {}
        outcome => outcome?,
    }
    Ok(ExitCode::SUCCESS)
}
