//! The program that `quorate changes --to kafka://…` runs in its place, with the same arguments.
//!
//! It is separate so that building the server does not compile a Kafka client (`docs/decisions/0119-kafka-sink.md`).

mod config;
mod errors;
mod session;

use clap::Parser;
use quorate_cli::terminal::printable_lines;
use quorate_kafka::{CursorSlot, KafkaDestination};
use quorate_shell::{ChangesArgs, KafkaOptions};
use quorate_sink::Destination;
use session::Kafka;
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
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let result = runtime.block_on(quorate_shell::run_changes_with_kafka(cli.changes, connect));
    // A call that was abandoned may still wait for a broker.
    runtime.shutdown_background();
    result
}

fn connect(options: KafkaOptions) -> Box<dyn Destination> {
    let slot = CursorSlot::of(&options);
    let kafka = Kafka::new(options, slot.clone());
    Box::new(KafkaDestination::new(kafka, slot))
}
