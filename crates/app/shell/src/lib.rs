//! The CQL shell. It runs CQL statements and cqlsh's commands from a terminal, a file or a pipe.
//!
//! The shell connects lazily, so the prompt appears at once. It parses CQL only to find statement
//! boundaries, to complete words and to explain errors; the server interprets the statements.
//!
//! ```text
//!   interactive (lines, history, completion) ─┐
//!   lib (--execute, --file, a pipe) ──────────┴─▶ script ─▶ dispatch ─▶ execute, commands, copy
//!                                                                         └─▶ format ─▶ output
//! ```
//!
//! Exit codes: 0 on success, 1 if no node could be contacted or the shell itself failed, 2 if a
//! statement failed, and 130 after Ctrl-C in a script.
//!
//! The crate also has `quorate changes`, which shares the shell's JSON format for values.

mod args;
mod changes;
mod command;
mod commands;
mod complete;
mod config;
mod confirmation;
mod connection;
mod copy;
mod describe;
mod diagnosis;
mod dispatch;
mod editor;
mod errors;
mod execute;
mod external;
mod format;
mod freshness;
mod habits;
mod help;
mod interactive;
mod interrupt;
mod open_block;
mod output;
mod pager;
mod piped;
mod receipt_log;
mod script;
mod session;
mod table_sizes;
mod terminal;
mod trace;
mod variables;
mod vocabulary;
mod watch;
mod words;

#[cfg(test)]
mod mock;
#[cfg(test)]
mod tests;

pub use args::ShellArgs;
pub use changes::{ChangesArgs, KafkaConnector, KafkaOptions, run_changes, run_changes_with_kafka};
pub use habits::option_equivalent;

use errors::ShellError;
use output::Output;
use session::Session;
use std::io::IsTerminal;
use std::path::Path;
use std::pin::Pin;
use std::process::ExitCode;

/// Runs the shell until its input ends.
///
/// # Errors
/// The terminal cannot be used, or the login or TLS arguments are invalid. Errors of statements and
/// commands are printed and reflected in the exit code instead.
pub fn run(args: ShellArgs) -> Pin<Box<dyn Future<Output = anyhow::Result<ExitCode>>>> {
    // A boxed future is compiled in this crate instead of the caller's.
    Box::pin(run_command(args))
}

async fn run_command(mut args: ShellArgs) -> anyhow::Result<ExitCode> {
    let has_script = !args.execute.is_empty() || args.file.is_some();
    let is_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let is_interactive = !has_script && is_terminal;
    let preferences = config::apply(&mut args, is_interactive)?;
    let output = Output::standard(!args.no_color && preferences.color != Some(false));
    if args.errors.is_none() && std::io::stderr().is_terminal() {
        args.errors = Some(args::ErrorStyle::Readable);
    }
    let access = args.access.access()?;
    let mut session = Session::new(&args, access, output, is_interactive);
    if is_interactive {
        return interactive::run(session, preferences).await;
    }
    session.reports_interrupts = std::io::stderr().is_terminal();
    let result = match &args.file {
        Some(path) if path != Path::new("-") => session.run_file(path).await,
        _ if args.execute.is_empty() => piped::run(&mut session).await,
        _ => session.run_arguments(&args.execute).await,
    };
    let flushed = session.output.flush().map_err(ShellError::Output);
    let code = match result.and_then(|flow| flushed.map(|()| flow)) {
        Ok(_) if session.has_failed => 2,
        Ok(_) => 0,
        Err(error) => {
            let is_printed = matches!(error, ShellError::Reported(_));
            if !is_printed && error.exit_code() != 0 {
                // The exit code is the same even if the error cannot be printed.
                let _ = session.output.error(&error.to_string());
            }
            error.exit_code()
        }
    };
    Ok(ExitCode::from(code))
}
