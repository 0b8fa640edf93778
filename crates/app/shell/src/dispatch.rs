//! Runs scripts in a session, and dispatches each statement or command.
//!
//! ```text
//!   text ──script::units──▶ Unit ──┬─ Statement ──▶ execute ──▶ Printer ──▶ Output
//!                                  └─ Command ──▶ commands (copy, describe, settings, …)
//! ```

use crate::command::parse_command;
use crate::copy::discard_inline_data;
use crate::errors::ShellError;
use crate::script::{
    COMMAND_BYTES_MAX, SCRIPT_BYTES_MAX, Unit, UnitKind, incomplete_statement, line_of,
    read_script, units,
};
use crate::session::{Flow, Session};
use quorate_client::REQUEST_BYTES_MAX;
use std::io::Read;
use std::path::Path;
use std::pin::Pin;

/// The maximum nesting depth of SOURCE, which stops files that include each other.
const SOURCE_DEPTH_MAX: usize = 16;

impl Session {
    /// Runs one unit of a text.
    pub(crate) async fn run_unit(&mut self, text: &str, unit: &Unit) -> Result<Flow, ShellError> {
        let body = text.get(unit.range.clone()).unwrap_or_default();
        let flow = match unit.kind {
            UnitKind::Statement if !unit.is_complete => {
                let rest = text.get(unit.range.start..).unwrap_or_default();
                return Err(ShellError::Command(incomplete_statement(rest)));
            }
            UnitKind::Statement if body.len() > REQUEST_BYTES_MAX => {
                return Err(too_long("statement", REQUEST_BYTES_MAX));
            }
            UnitKind::Command if body.len() > COMMAND_BYTES_MAX => {
                return Err(too_long("command", COMMAND_BYTES_MAX));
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

    /// Decodes a whole script, so that a corrupt one has no effect, and runs it.
    pub(crate) async fn run_encoded(
        &mut self,
        source: Box<dyn Read + Send>,
        name: &str,
    ) -> Result<Flow, ShellError> {
        let limit = SCRIPT_BYTES_MAX.saturating_sub(self.script_bytes);
        let text = read_script(source, name, limit, &mut self.output)?;
        self.script_bytes += text.len();
        let result = self.run_script(&text, name).await;
        self.script_bytes -= text.len();
        result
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
            self.source_depth += 1;
            let result = self.run_encoded(Box::new(file), &name).await;
            self.source_depth -= 1;
            result
        })
    }
}

fn too_long(subject: &str, limit: usize) -> ShellError {
    ShellError::command(format!("the {subject} is longer than {} MiB", limit >> 20))
}
