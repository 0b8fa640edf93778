//! Quorate: a leaderless, replicated, wide-column database. One binary for everything.

mod budget;
mod dev;
mod limits;
mod missing;
mod monitor;
mod monitoring;
mod names;
mod notify;
mod operator;
mod private;
mod renew;
mod serve;
mod settings;
mod telemetry;
mod threads;
mod world;

use clap::Parser;
use clap::Subcommand;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// A leaderless, replicated, wide-column database that says what consistency it delivered.
#[derive(Parser)]
#[command(version, about)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs a node.
    Serve(serve::ServeArgs),
    /// Opens the CQL shell.
    Shell(quorate_shell::ShellArgs),
    /// Asks a node for its state, or tells it to do something.
    Admin(quorate_admin::AdminArgs),
    /// Runs a cluster of several nodes on this machine, for trying things out.
    Dev(dev::DevArgs),
}

/// How the line begins that says why the program failed; clap's begins so too.
const FAILURE: &str = "error: ";

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Serve(args) => serve::run(&args),
        Command::Shell(args) => run(quorate_shell::run(args)),
        Command::Admin(args) => run(quorate_admin::run(args)),
        Command::Dev(args) => run(dev::run(args)),
    };
    outcome.unwrap_or_else(|error| {
        eprintln!("{FAILURE}{error:#}");
        ExitCode::FAILURE
    })
}

fn run(program: impl Future<Output = anyhow::Result<ExitCode>>) -> anyhow::Result<ExitCode> {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime
        .worker_threads(1)
        .enable_all()
        .build()?
        .block_on(program)
}
