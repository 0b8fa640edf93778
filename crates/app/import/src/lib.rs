//! `quorate import`: copies a live Cassandra cluster into Quorate, and verifies the copy.
//!
//! Start with `steps.rs`. `scan.rs` reads the source, `copy.rs` passes its pages to a sink, and `verify.rs` compares them
//! with the target. `cut_over.rs` refuses to undo newer writes. The rules for translating schemas and rows are in
//! `quorate-import-rules`.
//!
//! A run is a single task that polls its concurrent requests, so shared state needs no locks, and a signal cancels the run
//! by dropping it.

mod args;
mod check;
mod checkpoint;
mod context;
mod copy;
mod cut_over;
mod load;
mod output;
mod progress;
mod rejects;
mod retry;
mod scan;
mod schema;
mod sink;
mod source_rows;
mod steps;
mod target;
mod throttle;
mod to_backup;
mod to_cluster;
mod verify;
mod windows;

pub use args::ImportArgs;
use futures_util::future::LocalBoxFuture;
use std::process::ExitCode;

/// Runs the command and prints its result. The future is boxed so that its code is generated in this crate.
pub fn run(args: ImportArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    let args::Command::Cassandra(args) = args.command;
    Box::pin(async move {
        let mut output = output::Output::new(args.json);
        let result = Box::pin(steps::run(&args, &mut output)).await;
        output.finish(result)
    })
}
