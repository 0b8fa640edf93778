//! `quorate dev`: a cluster on this machine, for development and tests. Each node is a child process.
//!
//! A run claims the data directory and the ports, starts the nodes, waits until they are ready, runs the initial
//! scripts, and announces the cluster. It ends on a signal, or when the user's command exits.

mod child;
mod cluster;
mod command;
mod control;
mod directory;
mod init;
mod messages;
mod node;
mod node_files;
mod plan;
mod ports;
mod report;
mod signals;
mod temporary;

use anyhow::{bail, ensure};
use clap::{Args, ValueEnum};
use cluster::Cluster;
use control::{Action, Listener};
use messages::say;
use plan::Plan;
use report::Description;
use signals::Signals;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use temporary::TemporaryDirectory;

const NODES_MAX: u8 = 20;
const DEFAULT_DIRECTORY: &str = "quorate-dev";

/// The arguments of `quorate dev`.
#[derive(Args)]
#[command(subcommand_value_name = "ACTION")]
pub(crate) struct DevArgs {
    #[command(subcommand)]
    action: Option<Action>,
    /// Number of nodes, from 1 to 20. By default, a new cluster has one node, and an existing one keeps its size
    nodes: Option<u8>,
    /// Directory for the nodes' data and logs; existing data is reused [default: quorate-dev]
    #[arg(long, global = true)]
    data_directory: Option<PathBuf>,
    /// Delete the nodes' data and logs first, and start an empty cluster. Other files are kept
    #[arg(long)]
    fresh: bool,
    /// Use a new temporary directory, and delete it at the end. DROP and TRUNCATE take no snapshots
    #[arg(long, conflicts_with = "data_directory")]
    temporary: bool,
    /// Use free ports, so that several clusters can run at once
    #[arg(long)]
    free_ports: bool,
    /// Run a CQL script before announcing the cluster, once for each data directory; may be repeated
    #[arg(long, value_name = "FILE")]
    init: Vec<PathBuf>,
    /// How to announce the cluster
    #[arg(long, value_enum, value_name = "FORMAT", default_value_t = Output::Text)]
    output: Output,
    /// Override a setting on every node, such as `page_size=100`; may be repeated. `listen_address`
    /// applies to the first node, and the others use consecutive addresses
    #[arg(long = "set", value_name = "NAME=VALUE")]
    settings: Vec<String>,
    /// Run this command with the cluster's addresses in its environment, then stop the cluster and exit with the
    /// command's status
    #[arg(last = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    helper: HelperArgs,
}

// The arguments with which `quorate dev` starts its own helper processes.
#[derive(Args)]
struct HelperArgs {
    /// Execute the command so that it receives a signal when the parent exits
    #[arg(long, hide = true, num_args = 2, value_names = ["PARENT", "SIGNAL"])]
    internal_child: Vec<i32>,
    /// Delete the nodes in this directory when standard input ends
    #[arg(long, hide = true)]
    internal_cleanup: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    /// Sentences on standard error
    Text,
    /// Also one line of JSON on standard output
    Json,
}

/// Runs `quorate dev`. The process must not have started a thread yet.
pub(crate) fn run(args: &DevArgs) -> anyhow::Result<ExitCode> {
    if let [parent, signal] = *args.helper.internal_child.as_slice() {
        return child::execute(parent, signal, &args.command);
    }
    if let Some(directory) = &args.helper.internal_cleanup {
        return temporary::clean_up(directory).map(|()| ExitCode::SUCCESS);
    }
    // The signal mask and the parent-death signals of the children belong to a thread, so all tasks run on this one.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let Some(action) = args.action else {
        return runtime.block_on(run_cluster(args));
    };
    let directory = args
        .data_directory
        .clone()
        .or_else(|| std::env::var_os(command::DIRECTORY_VARIABLE).map(PathBuf::from))
        .unwrap_or_else(|| DEFAULT_DIRECTORY.into());
    say(runtime.block_on(control::send(&directory, action))?);
    Ok(ExitCode::SUCCESS)
}

async fn run_cluster(args: &DevArgs) -> anyhow::Result<ExitCode> {
    check_arguments(args)?;
    let signals = Signals::block()?;
    let temporary = args
        .temporary
        .then(TemporaryDirectory::create)
        .transpose()?;
    let directory = match (&temporary, &args.data_directory) {
        (Some(temporary), _) => temporary.path(),
        (None, Some(directory)) => directory.as_path(),
        (None, None) => Path::new(DEFAULT_DIRECTORY),
    };
    // The settings are checked first, so that --fresh deletes nothing if they are wrong.
    let plan = Plan::new(args, directory)?;
    let listener = directory::claim(directory, plan.nodes.len(), args.fresh)?;
    for warning in plan.first()?.settings.security_warnings() {
        say(format_args!("warning: {warning}"));
    }
    let cluster = Cluster::new(&plan);
    let outcome = start_and_supervise(args, &plan, &cluster, &listener, &signals).await;
    cluster.stop(&signals).await;
    outcome
}

fn check_arguments(args: &DevArgs) -> anyhow::Result<()> {
    if let Some(nodes) = args.nodes {
        ensure!(
            (1..=NODES_MAX).contains(&nodes),
            "expected 1 to {NODES_MAX} nodes, got {nodes}"
        );
    }
    ensure!(
        args.output == Output::Text || args.command.is_empty(),
        "--output json cannot be used with a command, which owns standard output; the command finds the JSON in QUORATE_DEV_JSON"
    );
    init::check_readable(&args.init)
}

async fn start_and_supervise(
    args: &DevArgs,
    plan: &Plan,
    cluster: &Cluster<'_>,
    listener: &Listener,
    signals: &Signals,
) -> anyhow::Result<ExitCode> {
    let description = tokio::select! {
        biased;
        signal = signals.next() => {
            let signal = signal?.signal;
            // A command that never ran must not appear to have succeeded.
            let code = if args.command.is_empty() { 0 } else { 128 + signal as u8 };
            return Ok(ExitCode::from(code));
        }
        description = start(args, plan, cluster) => description?,
    };
    description.announce(args)?;
    let end = async {
        if !args.command.is_empty() {
            return command::run(&args.command, plan, &description, signals).await;
        }
        tokio::select! {
            biased;
            signal = signals.next() => signal.map(|_| ExitCode::SUCCESS),
            () = cluster.all_exited() => bail!("all nodes have exited"),
        }
    };
    tokio::select! {
        biased;
        outcome = end => outcome,
        Err(error) = cluster.supervise(listener) => Err(error),
    }
}

async fn start(args: &DevArgs, plan: &Plan, cluster: &Cluster<'_>) -> anyhow::Result<Description> {
    let runs_scripts = init::is_due(&args.init, &plan.directory)?;
    let description = cluster.start().await?;
    if runs_scripts {
        init::run(&args.init, plan, &description).await?;
        // Every node must know the new schema.
        cluster.wait_until_ready().await?;
    }
    Ok(description)
}
