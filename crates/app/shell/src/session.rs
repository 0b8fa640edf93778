//! The shell session. It holds the settings and dispatches each statement or command.
//!
//! ```text
//!   text ──script::units──▶ Unit ──┬─ Statement ──▶ execute ──▶ Printer ──▶ Output
//!                                  └─ Command ──▶ commands (copy, describe, settings, …)
//! ```

use crate::args::ShellArgs;
use crate::command::parse_command;
use crate::connection::Connection;
use crate::copy::discard_inline_data;
use crate::errors::ShellError;
use crate::format::OutputFormat;
use crate::output::Output;
use crate::script::{Unit, UnitKind, incomplete_statement, line_of, read_script, units};
use quorate_client::{Access, Client, ConsistencyLevel, Receipt, RequestOptions};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// The maximum nesting depth of SOURCE, which stops files that include each other.
const SOURCE_DEPTH_MAX: usize = 16;

/// The default page size in an interactive session.
const PAGE_ROWS: u32 = 100;

/// Whether the session continues after a statement or command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flow {
    Continue,
    Exit,
}

/// The settings that shell commands change.
#[derive(Debug, Clone)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is the switch of one command"
)]
pub(crate) struct Settings {
    /// `None` selects the server's default.
    pub(crate) consistency: Option<ConsistencyLevel>,
    pub(crate) serial_consistency: Option<ConsistencyLevel>,
    pub(crate) tracing: bool,
    pub(crate) receipt: bool,
    pub(crate) expand: bool,
    /// Whether to stop after each page.
    pub(crate) paging: bool,
    /// `None` selects the server's default.
    pub(crate) page_rows: Option<u32>,
    pub(crate) format: OutputFormat,
    pub(crate) request_timeout: Duration,
}

/// The state of a shell session: its connection, output and settings.
pub(crate) struct Session {
    pub(crate) connection: Arc<Connection>,
    pub(crate) output: Output,
    pub(crate) settings: Settings,
    /// The receipts of the last statement that had any, for SHOW SESSION.
    pub(crate) last_receipts: Vec<Receipt>,
    /// The ticket of the last statement whose outcome was unknown, and the statement, for SETTLE.
    pub(crate) last_unknown: Option<(String, String)>,
    /// Whether the script comes from standard input.
    pub(crate) is_piped: bool,
    continue_on_error: bool,
    has_failed: bool,
    source_depth: usize,
}

impl Session {
    /// Creates a session. An interactive session starts with paging enabled.
    pub(crate) fn new(
        args: &ShellArgs,
        access: Access,
        output: Output,
        is_interactive: bool,
    ) -> Self {
        let mut session = Self {
            connection: Arc::new(Connection::new(args, access)),
            output,
            settings: Settings {
                consistency: args.consistency,
                serial_consistency: None,
                tracing: false,
                receipt: false,
                expand: false,
                paging: is_interactive,
                page_rows: is_interactive.then_some(PAGE_ROWS),
                format: args.format,
                request_timeout: args.request_timeout,
            },
            last_receipts: Vec::new(),
            last_unknown: None,
            is_piped: false,
            continue_on_error: args.continue_on_error,
            has_failed: false,
            source_depth: 0,
        };
        session.output.is_machine_readable = args.format.is_machine_readable();
        session
    }

    /// Returns whether any statement of a script has failed.
    pub(crate) const fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Returns the effective output format, taking EXPAND into account.
    pub(crate) const fn format(&self) -> OutputFormat {
        match self.settings.format {
            OutputFormat::Table if self.settings.expand => OutputFormat::Expanded,
            format => format,
        }
    }

    /// Returns the client, connecting if necessary. The future does not borrow the session, because the
    /// output is not `Sync`.
    pub(crate) fn client(&self) -> impl Future<Output = Result<Client, ShellError>> + Send + use<> {
        let connection = Arc::clone(&self.connection);
        async move { connection.client().await.map_err(ShellError::Connection) }
    }

    /// Returns the request options for the session's current settings.
    pub(crate) fn request_options(&self) -> RequestOptions {
        RequestOptions {
            consistency: self.settings.consistency,
            serial_consistency: self.settings.serial_consistency,
            page_size: self.settings.page_rows,
            receipt: self.settings.receipt || self.settings.tracing,
            coordinator: self.connection.node(),
            timeout: Some(self.settings.request_timeout),
            ..RequestOptions::default()
        }
    }

    /// Runs one unit of a text.
    pub(crate) async fn run_unit(&mut self, text: &str, unit: &Unit) -> Result<Flow, ShellError> {
        let body = text.get(unit.range.clone()).unwrap_or_default();
        let flow = match unit.kind {
            UnitKind::Statement if !unit.is_complete => {
                let rest = text.get(unit.range.start..).unwrap_or_default();
                return Err(ShellError::Command(incomplete_statement(rest)));
            }
            UnitKind::Statement => self.run_statement(body).await.map(|()| Flow::Continue)?,
            UnitKind::Command => {
                let command = parse_command(body).map_err(|why| {
                    if self.is_piped {
                        discard_inline_data(body);
                    }
                    ShellError::Command(why)
                })?;
                self.run_command(command).await?
            }
        };
        self.output.flush()?;
        Ok(flow)
    }

    /// Runs a script. An error is printed with its line number and ends the script, unless
    /// `--continue-on-error` is set.
    ///
    /// # Errors
    /// [`ShellError::Reported`] after an error was printed, or [`ShellError::Output`] if output fails.
    pub(crate) async fn run_script(&mut self, text: &str, name: &str) -> Result<Flow, ShellError> {
        self.run_part(text, name, 0).await
    }

    /// Like [`Self::run_script`], for a part of a script that follows `lines_before` lines.
    pub(crate) async fn run_part(
        &mut self,
        text: &str,
        name: &str,
        lines_before: usize,
    ) -> Result<Flow, ShellError> {
        for unit in units(text) {
            let error = match self.run_unit(text, &unit).await {
                Ok(Flow::Continue) => continue,
                Ok(Flow::Exit) => return Ok(Flow::Exit),
                Err(error) => error,
            };
            self.has_failed = true;
            match &error {
                ShellError::Reported(_) => {}
                ShellError::Connection(_) => self.output.error(&error.to_string())?,
                // The output has failed, so the error may not be printable.
                ShellError::Output(_) => return Err(error),
                ShellError::Request(_) | ShellError::Command(_) => {
                    let line = lines_before + line_of(text, unit.range.start);
                    self.output.error(&format!("{name}:{line}:{error}"))?;
                }
            }
            if error.is_fatal() || !self.continue_on_error {
                return Err(ShellError::Reported(error.exit_code()));
            }
        }
        Ok(Flow::Continue)
    }

    /// Runs a script file. The future is boxed because SOURCE makes this function recursive.
    pub(crate) fn run_file<'s>(
        &'s mut self,
        path: &'s Path,
    ) -> Pin<Box<dyn Future<Output = Result<Flow, ShellError>> + Send + 's>> {
        Box::pin(async move {
            if self.source_depth == SOURCE_DEPTH_MAX {
                return Err(ShellError::command(format!(
                    "SOURCE commands are nested {SOURCE_DEPTH_MAX} deep; check whether the files include each other"
                )));
            }
            let file = std::fs::File::open(path).map_err(|error| {
                ShellError::command(format!("Could not open '{}': {error}", path.display()))
            })?;
            let name = path.display().to_string();
            let text = read_script(Box::new(file), &name, &mut self.output)?;
            self.source_depth += 1;
            let result = self.run_script(&text, &name).await;
            self.source_depth -= 1;
            result
        })
    }
}
