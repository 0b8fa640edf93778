//! The program that `quorate changes --to kafka://…` runs in its place, with the same arguments.
//!
//! It is separate so that building the server does not compile a Kafka client (`docs/decisions/0119-kafka-sink.md`).

mod destination;
mod session;

use clap::Parser;
use destination::KafkaDestination;
use quorate_cli::terminal::printable_lines;
use quorate_shell::{ChangesArgs, KafkaOptions};
use quorate_sink::{Destination, SinkError};
use session::Settings;
use std::process::ExitCode;

/// Deliver the change feed of a table to Kafka, as `quorate changes --to kafka://HOST:PORT/TOPIC` does.
#[derive(Parser)]
#[command(version)]
struct Cli {
    #[command(flatten)]
    changes: ChangesArgs,
}

fn main() -> ExitCode {
    run(Cli::parse()).unwrap_or_else(|error| {
        // The error may quote a node or a broker.
        eprint!("{}", printable_lines(&format!("error: {error:#}")));
        ExitCode::FAILURE
    })
}

fn run(cli: Cli) -> anyhow::Result<ExitCode> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?
        .block_on(quorate_shell::run_changes_with_kafka(cli.changes, connect))
}

fn connect(options: KafkaOptions) -> Result<Box<dyn Destination>, SinkError> {
    let security = krafka::auth::AuthConfig::from_env()
        .map_err(|error| SinkError::Refused(format!("cannot use the KAFKA_ variables: {error}")))?;
    let settings = Settings { options, security };
    Ok(Box::new(KafkaDestination::new(settings)))
}
