//! The arguments of the diagnostic commands.

use crate::Tables;
use crate::backup::parse_seconds;
use clap::{Args, Subcommand, ValueEnum};
use std::path::PathBuf;

/// The commands for health checks, activity, tasks, settings and logs.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(rename_all = "lower")]
pub enum DiagnosticsVerb {
    /// Check the cluster, and print each fault with its fix; exits with 3 if there is one
    Doctor,
    /// List recent restarts, outages, pauses, and changes of schema, topology and settings
    Events {
        /// Maximum number of events
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=1_000))]
        limit: u16,
    },
    /// Show the busiest nodes, statements, partitions and clients, updated every 2 seconds
    Top(TopArgs),
    /// List the background work of all nodes, or cancel a task
    #[command(visible_alias = "compactionstats")]
    Tasks {
        /// The action, if it is not to list the tasks
        #[command(subcommand)]
        action: Option<TasksAction>,
    },
    /// Show the settings, or change a live one for the whole cluster
    Settings {
        /// The action, if it is not to list the live settings
        #[command(subcommand)]
        action: Option<SettingsAction>,
    },
    /// Show the node's log filter, or change it for a limited time
    #[command(name = "log-level")]
    LogLevel {
        /// New filter, such as `debug` or `info,quorate_storage=debug`
        filter: Option<String>,
        /// Restore the configured filter now
        #[arg(long, conflicts_with_all = ["filter", "duration"])]
        reset: bool,
        /// Show or change the filter of every node
        #[arg(long)]
        all: bool,
        /// Time after which the configured filter is restored, at most 7d
        #[arg(long = "for", default_value = "1h", requires = "filter", value_parser = parse_seconds)]
        duration: u32,
    },
    /// Archive the reports, metrics and logs of all nodes, without secrets, keys or values
    Bundle {
        /// Archive to create, or - for standard output (default: quorate-bundle-TIME.tar.zst)
        file: Option<PathBuf>,
    },
    /// Show the node's identity, uptime, memory, disk and cache
    Info,
    /// Show the node's worker threads, requests in flight and dropped messages
    TpStats,
    /// Show the coordinator's latency percentiles by table
    TableHistograms {
        /// KEYSPACE or KEYSPACE.TABLE (default: all tables)
        tables: Option<Tables>,
    },
    /// Show the hottest and the largest partitions in the cluster
    TopPartitions {
        /// KEYSPACE or KEYSPACE.TABLE (default: all tables)
        tables: Option<Tables>,
    },
}

/// The arguments of `top`.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct TopArgs {
    /// Show only this view
    #[arg(value_enum)]
    pub(super) view: Option<View>,
    /// Print once and exit, as with JSON output or without a terminal
    #[arg(long)]
    pub(super) once: bool,
    /// Maximum number of entries in each list (default: 20, or as many as fit on the screen)
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub(super) limit: Option<u16>,
}

/// A view of `top`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum View {
    /// Load, latency and resources of each node
    Nodes,
    /// Load, latency and size of each table
    Tables,
    /// The statements that do the most work
    Statements,
    /// Hot and large partitions
    Partitions,
    /// The slow-query log, with the time of each step and replica
    Slow,
    /// The requests in progress
    Running,
    /// The client connections with the most requests
    Clients,
}

/// An action on a task.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
pub enum TasksAction {
    /// List the tasks (the default)
    List,
    /// Stop a task that an operator started
    Cancel {
        /// Task ID, as shown by `tasks`
        id: String,
    },
}

/// An action on the settings.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
pub enum SettingsAction {
    /// List the live settings and their sources
    List {
        /// Include the settings that need a restart
        #[arg(long)]
        all: bool,
    },
    /// Override a live setting on all nodes
    Set {
        /// Name of the setting
        name: String,
        /// New value, such as 200, 2s, 5KiB or false
        #[arg(allow_negative_numbers = true)]
        value: String,
    },
    /// Remove an override, so that each node uses its own configuration
    Reset {
        /// Name of the setting
        name: String,
    },
}
