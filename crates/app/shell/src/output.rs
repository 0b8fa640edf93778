//! Directs results, messages and errors to standard output, standard error, the pager or the CAPTURE file.
//!
//! Results are buffered, so callers must flush before they wait for a statement or for input.

use crate::format::{Screen, Style, escape_controls};
use crate::pager::{Pager, can_start_pager};
use crate::terminal::Terminal;
use std::fs::{File, OpenOptions};
use std::io;
use std::io::{BufWriter, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The shell's output.
pub(crate) struct Output {
    results: Box<dyn Write + Send>,
    errors: Box<dyn Write + Send>,
    capture: Option<Capture>,
    pager: Option<Pager>,
    terminal: Option<Arc<Terminal>>,
    color: bool,
    error_color: bool,
    /// Whether the format is machine-readable. If so, messages go to standard error.
    pub(crate) is_machine_readable: bool,
}

/// CAPTURE's file.
struct Capture {
    path: PathBuf,
    file: BufWriter<File>,
}

impl Output {
    /// Creates an output for standard output and standard error.
    pub(crate) fn standard(color: bool) -> Self {
        let is_terminal = io::stdout().is_terminal();
        let color = color && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        Self {
            results: Box::new(BufWriter::with_capacity(64 << 10, io::stdout())),
            errors: Box::new(io::stderr()),
            capture: None,
            pager: None,
            terminal: is_terminal.then(|| Arc::new(Terminal::default())),
            color: color && is_terminal,
            error_color: color && io::stderr().is_terminal(),
            is_machine_readable: false,
        }
    }

    /// Creates an output for these writers, without colours.
    #[cfg(test)]
    pub(crate) fn into_writers(
        results: Box<dyn Write + Send>,
        errors: Box<dyn Write + Send>,
    ) -> Self {
        Self {
            results,
            errors,
            capture: None,
            pager: None,
            terminal: None,
            color: false,
            error_color: false,
            is_machine_readable: false,
        }
    }

    /// Returns the writer for results: the CAPTURE file, the pager or standard output.
    pub(crate) fn results(&mut self) -> &mut dyn Write {
        match (&mut self.capture, &mut self.pager) {
            (Some(capture), _) => &mut capture.file,
            (None, Some(pager)) => pager,
            (None, None) => &mut *self.results,
        }
    }

    /// Sends results and messages through a pager until [`Self::close_pager`], if they are for a person at a terminal.
    pub(crate) fn open_pager(&mut self, command: &str) {
        if !self.is_machine_readable
            && can_start_pager()
            && let Some(height) = self.terminal().and_then(|terminal| terminal.height())
        {
            self.pager = Some(Pager::new(command.to_owned(), height));
        }
    }

    pub(crate) const fn has_pager(&self) -> bool {
        self.pager.is_some()
    }

    /// Waits until the user has left the pager, if there is one.
    pub(crate) fn close_pager(&mut self) -> io::Result<()> {
        if let Some(pager) = self.pager.take()
            && let Some(failure) = pager.finish(&mut self.results)?
        {
            self.error(&failure)?;
        }
        Ok(())
    }

    /// Returns standard output even during CAPTURE, for COPY TO STDOUT.
    pub(crate) fn stdout(&mut self) -> &mut dyn Write {
        &mut *self.results
    }

    /// Prints a status message, to standard error if the format is machine-readable.
    pub(crate) fn message(&mut self, text: &str) -> io::Result<()> {
        let text = escape_controls(text);
        if self.is_machine_readable {
            return self.note(&text);
        }
        if let Some(pager) = &mut self.pager {
            return writeln!(pager, "{text}");
        }
        writeln!(self.results, "{text}")?;
        self.results.flush()
    }

    /// Prints a note to standard error.
    pub(crate) fn note(&mut self, text: &str) -> io::Result<()> {
        self.flush()?;
        writeln!(self.errors, "{text}")
    }

    /// Prints an error to standard error.
    pub(crate) fn error(&mut self, text: &str) -> io::Result<()> {
        self.flush()?;
        let text = Style::Error.paint(&escape_controls(text), self.error_color);
        writeln!(self.errors, "{text}")
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        if let Some(capture) = &mut self.capture {
            capture.file.flush()?;
        }
        self.results.flush()
    }

    /// Returns the properties of the device that receives the results.
    pub(crate) fn screen(&self, is_paged: bool) -> Screen {
        if self.capture.is_some() {
            return Screen::default();
        }
        Screen {
            color: self.color && self.pager.as_ref().is_none_or(Pager::has_color),
            columns: self.terminal.as_ref().and_then(|t| t.columns()),
            is_paged,
            is_terminal: self.is_terminal(),
        }
    }

    /// Returns whether standard output is a terminal.
    pub(crate) const fn is_terminal(&self) -> bool {
        self.terminal.is_some()
    }

    pub(crate) const fn color(&self) -> bool {
        self.color
    }

    /// Returns the terminal that shows the results, unless they are captured.
    pub(crate) fn terminal(&self) -> Option<Arc<Terminal>> {
        self.terminal.clone().filter(|_| self.capture.is_none())
    }

    /// Returns the terminal for a question, which CAPTURE does not redirect.
    pub(crate) fn prompt_terminal(&self) -> Option<Arc<Terminal>> {
        self.terminal.clone()
    }

    pub(crate) fn captures(&self) -> Option<&Path> {
        self.capture.as_ref().map(|capture| capture.path.as_path())
    }

    /// Starts appending results to a file, or stops capturing if `path` is `None`.
    pub(crate) fn capture(&mut self, path: Option<&Path>) -> io::Result<()> {
        self.flush()?;
        self.capture = match path {
            Some(path) => {
                let file = OpenOptions::new().create(true).append(true).open(path)?;
                Some(Capture {
                    path: path.to_owned(),
                    file: BufWriter::new(file),
                })
            }
            None => None,
        };
        Ok(())
    }
}
