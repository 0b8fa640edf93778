//! Quorate: a leaderless, replicated, wide-column database. One binary for everything.

mod dev;
mod manual;
#[cfg(test)]
mod reference;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser, Subcommand};
use quorate_cluster::Level;
use quorate_server::{check_config, serve, verify_backup};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::LazyLock;

/// The text that `--version` prints after the program's name.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    format!(
        "{} (commit {}, format level {})",
        env!("CARGO_PKG_VERSION"),
        env!("BUILD_COMMIT"),
        Level::NEWEST
    )
});

/// A leaderless, replicated, wide-column database.
#[derive(Parser)]
#[command(version = VERSION.as_str(), about)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a node
    Serve(serve::ServeArgs),
    /// Check a node's settings, certificates and directories, without starting or disturbing it
    CheckConfig(check_config::CheckArgs),
    /// Open the CQL shell
    Shell(Box<quorate_shell::ShellArgs>),
    /// Print the change feed of a table as JSON Lines
    Changes(Box<quorate_shell::ChangesArgs>),
    /// Inspect and manage a cluster (the equivalent of nodetool)
    Admin(Box<quorate_admin::AdminArgs>),
    /// Import data from another database
    Import(Box<quorate_import::ImportArgs>),
    /// Run a local cluster for development and testing
    Dev(dev::DevArgs),
    /// Check a backup without a running cluster
    VerifyBackup(verify_backup::VerifyArgs),
    /// Print a completion script for a shell
    Completions {
        /// The shell that will read the script
        shell: clap_complete::Shell,
    },
    /// Write the man pages of all commands
    Man {
        /// Directory for the pages, such as /usr/local/share/man/man1
        directory: PathBuf,
    },
}

/// Prefix of the line that reports a fatal error. It matches clap's.
const FAILURE: &str = "error: ";

fn main() -> ExitCode {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => return refuse(&error),
    };
    let outcome = match cli.command {
        Command::Serve(args) => serve::run(&args),
        Command::CheckConfig(args) => check_config::run(&args),
        Command::Shell(args) => run(quorate_shell::run(*args)),
        Command::Changes(args) => run(quorate_shell::run_changes(*args)),
        Command::Admin(args) => run(quorate_admin::run(*args)),
        Command::Import(args) => run(quorate_import::run(*args)),
        Command::Dev(args) => dev::run(&args),
        Command::VerifyBackup(args) => verify_backup::run(&args),
        Command::Completions { shell } => manual::print_completions(shell),
        Command::Man { directory } => manual::write_man_pages(&directory),
    };
    outcome.unwrap_or_else(|error| {
        // The error may quote a node or a file.
        let message = quorate_cli::terminal::printable_lines(&format!("{FAILURE}{error:#}"));
        eprint!("{message}");
        ExitCode::FAILURE
    })
}

/// Reports a command line that was not parsed. This includes `--help` and `--version`.
fn refuse(error: &clap::Error) -> ExitCode {
    let words: Vec<String> = std::env::args_os()
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    let command = words.get(1).map_or("", String::as_str);
    if command == "admin"
        && let Some(message) = quorate_admin::nodetool_equivalent(error)
            .or_else(|| quorate_admin::nodetool_syntax(error, &words))
    {
        eprintln!("{FAILURE}{message}");
        return ExitCode::FAILURE;
    }
    if command == "shell"
        && let Some(message) = quorate_shell::option_equivalent(error, &words)
    {
        eprintln!("{FAILURE}{message}");
        return ExitCode::from(2);
    }
    if error.kind() == ErrorKind::InvalidSubcommand && is_admin_command(command) {
        eprintln!("{FAILURE}there is no `quorate {command}`; run `quorate admin {command}`");
        return ExitCode::from(2);
    }
    error.exit()
}

fn is_admin_command(word: &str) -> bool {
    let cli = Cli::command();
    let admin = cli.find_subcommand("admin");
    admin.is_some_and(|admin| admin.find_subcommand(word).is_some())
}

fn run(program: impl Future<Output = anyhow::Result<ExitCode>>) -> anyhow::Result<ExitCode> {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime
        .worker_threads(1)
        .enable_all()
        .build()?
        .block_on(program)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admin_commands_are_recognized_outside_admin() {
        assert!(is_admin_command("status"));
        assert!(!is_admin_command("serv"));
    }
}
