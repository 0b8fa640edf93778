//! The CQL shell. It runs CQL statements and cqlsh's commands from a terminal, a file or a pipe.
//!
//! The shell connects lazily, so the prompt appears at once. It parses CQL only to find statement
//! boundaries; the server interprets the statements.
//!
//! ```text
//!   interactive (lines, history, completion) ─┐
//!   lib (--execute, --file, a pipe) ──────────┴─▶ script ─▶ dispatch ─▶ execute, commands, copy
//!                                                                         └─▶ format ─▶ output
//! ```
//!
//! Exit codes: 0 on success, 1 if no node could be contacted or the shell itself failed, and 2 if a
//! statement failed.

mod args;
mod command;
mod commands;
mod complete;
mod connection;
mod copy;
mod describe;
mod dispatch;
mod editor;
mod errors;
mod execute;
mod format;
mod freshness;
mod help;
mod interactive;
mod output;
mod piped;
mod receipt_log;
mod script;
mod session;
mod terminal;
mod trace;
mod words;

#[cfg(test)]
mod mock;
#[cfg(test)]
mod tests;

pub use args::ShellArgs;

use errors::ShellError;
use output::Output;
use piped::STDIN_NAME;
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

async fn run_command(args: ShellArgs) -> anyhow::Result<ExitCode> {
    let output = Output::standard(!args.no_color);
    let has_script = args.execute.is_some() || args.file.is_some();
    let is_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let is_interactive = !has_script && is_terminal;
    let access = args.access.access()?;
    let mut session = Session::new(&args, access, output, is_interactive);
    if is_interactive {
        return interactive::run(session).await;
    }
    let result = match (&args.execute, &args.file) {
        (Some(text), _) => {
            // The last statement needs no semicolon here.
            let text = format!("{text}\n;");
            session.run_script(&text, STDIN_NAME).await
        }
        (None, Some(path)) if path != Path::new("-") => session.run_file(path).await,
        (None, _) => piped::run(&mut session).await,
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
