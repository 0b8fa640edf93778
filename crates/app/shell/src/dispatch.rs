//! Runs scripts in a session, and dispatches each statement or command.
//!
//! ```text
//!   text ──script::units──▶ Unit ──┬─ Statement ──▶ execute ──▶ Printer ──▶ Output
//!                                  └─ Command ──▶ commands (copy, describe, settings, …)
//! ```

use crate::command::{Command, is_command_word, parse_command};
use crate::copy::discard_inline_data;
use crate::errors::ShellError;
use crate::format::escape_controls;
use crate::habits::{first_word, split_at_backslash, translate};
use crate::piped::STDIN_NAME;
use crate::script::{
    COMMAND_BYTES_MAX, SCRIPT_BYTES_MAX, Unit, UnitKind, check_comment, incomplete_statement,
    line_of, read_script, units,
};
use crate::session::{Flow, Session};
use crate::variables::substitute;
use quorate_client::{ClientError, REQUEST_BYTES_MAX};
use std::io::{ErrorKind, Read};
use std::path::Path;
use std::pin::Pin;

/// The maximum nesting depth of SOURCE, which stops files that include each other.
const SOURCE_DEPTH_MAX: usize = 16;

impl Session {
    /// Runs one unit of a text.
    pub(crate) async fn run_unit(&mut self, text: &str, unit: &Unit) -> Result<Flow, ShellError> {
        self.running_cql = None;
        self.error_explanation = None;
        self.error_causes.clear();
        self.request_time = None;
        self.is_watching = false;
        self.expands_once = false;
        self.variable_prefix = None;
        let (body, kind) = self.expand_unit(text, unit)?;
        let outcome = self.run_body(&body, kind).await;
        let outcome = match outcome {
            // The user has left the pager before the end of the result.
            Err(ShellError::Output(error))
                if self.output.has_pager() && error.kind() == ErrorKind::BrokenPipe =>
            {
                Ok(Flow::Continue)
            }
            outcome => outcome,
        };
        self.output.close_pager()?;
        if matches!(
            outcome,
            Err(ShellError::Request(ClientError::NoHostAvailable { .. }))
        ) && (self.is_interactive || self.continue_on_error)
            && let Some(node) = self.connection.follow_contact_point().await
        {
            self.output.note(&escape_controls(&format!(
                "The contact point now leads to {node}, which coordinates the next statements."
            )))?;
        }
        let flow = outcome?;
        self.print_timing()?;
        self.output.flush()?;
        Ok(flow)
    }

    /// Returns the text and kind of a unit, with its variables substituted and other shells' commands translated.
    pub(crate) fn expand_unit(
        &self,
        text: &str,
        unit: &Unit,
    ) -> Result<(String, UnitKind), ShellError> {
        if unit.kind == UnitKind::Statement && !unit.is_complete {
            let rest = text.get(unit.range.start..).unwrap_or_default();
            return Err(ShellError::Command(incomplete_statement(rest)));
        }
        check_comment(text, unit).map_err(ShellError::Command)?;
        let body = text.get(unit.range.clone()).unwrap_or_default();
        let body = substitute(body, &self.variables).map_err(ShellError::Command)?;
        let is_for_person = self.output.terminal().is_some() && !self.output.is_machine_readable;
        let translated = match unit.kind {
            UnitKind::Statement if body.len() > REQUEST_BYTES_MAX => {
                return Err(too_long("statement", REQUEST_BYTES_MAX));
            }
            UnitKind::Command if body.len() > COMMAND_BYTES_MAX => {
                return Err(too_long("command", COMMAND_BYTES_MAX));
            }
            UnitKind::Statement => None,
            UnitKind::Command => translate(
                &body,
                self.settings.expand,
                self.settings.timing,
                is_for_person,
            )
            .map_err(ShellError::Command)?,
        };
        Ok(match translated {
            Some(body) if is_command_word(first_word(&body).0) => (body, UnitKind::Command),
            Some(body) => (body, UnitKind::Statement),
            None => (body.into_owned(), unit.kind),
        })
    }

    async fn run_body(&mut self, mut body: &str, kind: UnitKind) -> Result<Flow, ShellError> {
        if let Some((statement, ending @ ("\\g" | "\\G"))) = split_at_backslash(body) {
            self.expands_once = ending == "\\G";
            body = statement;
        }
        if kind == UnitKind::Statement {
            if let Some((statement, ending)) = split_at_backslash(body)
                && let ("\\gset", prefix) = first_word(ending)
            {
                self.variable_prefix = Some(prefix.to_owned());
                body = statement;
            }
            body.clone_into(&mut self.last_statement);
            self.open_pager();
            return self.run_statement(body).await.map(|()| Flow::Continue);
        }
        let command = parse_command(body).map_err(|why| {
            if self.is_piped {
                discard_inline_data(body);
            }
            ShellError::Command(why)
        })?;
        if matches!(
            command,
            Command::Describe(_) | Command::Help(_) | Command::Sizes(_) | Command::Summary(_)
        ) {
            self.open_pager();
        }
        self.run_command(command).await
    }

    /// Returns whether the user has typed the current unit.
    pub(crate) const fn is_at_prompt(&self) -> bool {
        self.is_interactive && self.source_depth == 0
    }

    fn open_pager(&mut self) {
        if self.is_at_prompt()
            && let Some(command) = &self.settings.pager
        {
            self.output.open_pager(command);
        }
    }

    /// Runs the scripts of `--execute`, in order.
    pub(crate) async fn run_arguments(&mut self, scripts: &[String]) -> Result<Flow, ShellError> {
        for (index, script) in scripts.iter().enumerate() {
            let name = match scripts {
                [_] if self.has_readable_errors => "<-e>".to_owned(),
                // Programs match the name that cqlsh prints.
                [_] => STDIN_NAME.to_owned(),
                _ => format!("<-e {}>", index + 1),
            };
            // The last statement needs no semicolon here.
            if self.run_script(&format!("{script}\n;"), &name).await? == Flow::Exit {
                return Ok(Flow::Exit);
            }
        }
        Ok(Flow::Continue)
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
                    let message = self.format_error(&error, line);
                    self.output.error(&format!("{name}:{line}:{message}"))?;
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
