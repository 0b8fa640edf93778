//! The `verify` command.
//!
//! `cluster.rs` formats the verification of a cluster. `receipts.rs` checks a file of receipts, which `lines.rs` reads.
//! Both report a history, which `history.rs` formats.

mod cluster;
mod history;
mod lines;
mod receipts;

#[cfg(test)]
mod tests;

use crate::{Output, Tables, connection, rpc};
use clap::Args;
use quorate_cli::terminal;
use quorate_client::{Access, proto};
use std::path::PathBuf;
use std::process::ExitCode;

/// The exit code for a violation, a lost write, an unverified range, or nothing to check.
const NOT_VERIFIED: u8 = 3;

/// The arguments of `quorate admin verify`.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct VerifyArgs {
    /// KEYSPACE or KEYSPACE.TABLE (default: all tables)
    tables: Option<Tables>,
    /// Repair the ranges that only a repair can verify
    #[arg(long)]
    repair: bool,
    /// Accept the recorded data losses of these tables, and stop reporting them
    #[arg(long)]
    accept_loss: bool,
    /// How long to wait for pending writes and hints
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=86_400))]
    wait: u32,
    /// Check a file with one JSON receipt per line, without a server; - is standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["tables", "repair", "accept_loss", "wait"])]
    receipts: Option<PathBuf>,
}

/// The result of the command in both formats.
#[derive(Debug)]
struct Outcome {
    is_verified: bool,
    lines: Vec<String>,
    json: serde_json::Value,
}

/// Runs the command and prints its result.
pub(crate) async fn run(
    args: VerifyArgs,
    host: &str,
    access: &Access,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let outcome = if let Some(path) = &args.receipts {
        receipts::check_file(path)?
    } else {
        let Tables { keyspace, table } = args.tables.unwrap_or_default();
        let is_file = PathBuf::from(format!("{keyspace}.{table}")).is_file();
        let request = proto::VerifyRequest {
            keyspace,
            table,
            repair: args.repair,
            accept_loss: args.accept_loss,
            wait_secs: args.wait,
        };
        match connection::connect_consistency(host, access)
            .await?
            .verify(request)
            .await
        {
            Ok(response) => cluster::outcome(response.get_ref(), args.accept_loss),
            Err(status) => {
                if is_file {
                    terminal::note("to check a file of receipts, use `verify --receipts FILE`");
                }
                return rpc::report_failure(&status, host, access);
            }
        }
    };
    let lines = match output {
        Output::Text => outcome.lines,
        Output::Json => vec![outcome.json.to_string()],
    };
    let lines: Vec<_> = lines.iter().map(|line| terminal::printable(line)).collect();
    terminal::print(&lines.join("\n"))?;
    Ok(ExitCode::from(if outcome.is_verified {
        0
    } else {
        NOT_VERIFIED
    }))
}
