//! Sends one result to an external pager if it is taller than the terminal.
//!
//! The pipe to the pager limits how far ahead the shell fetches, so a large table is never held in memory.

use crate::external::{command_line, variable};
use std::io;
use std::io::Write;
use std::path::Path;
use std::process::{Child, Stdio};

/// The pagers to look for, in order of preference. Both display colours.
const KNOWN_PAGERS: [&str; 2] = ["less", "more"];

/// Returns `$PAGER`, or else a pager that is installed. An empty `$PAGER` selects none, as in psql.
pub(crate) fn default_pager() -> Option<String> {
    if std::env::var_os("PAGER").is_some() {
        return variable("PAGER");
    }
    if variable("TERM").is_none_or(|name| name == "dumb") || !Path::new("/bin/sh").exists() {
        return None;
    }
    let search_path = std::env::var_os("PATH")?;
    KNOWN_PAGERS
        .into_iter()
        .find(|name| {
            std::env::split_paths(&search_path).any(|directory| directory.join(name).is_file())
        })
        .map(str::to_owned)
}

/// The destination of one result. Writing fails with `BrokenPipe` once the user has left the pager.
pub(crate) struct Pager {
    command: String,
    /// The number of further lines that fit on the screen.
    lines_left: usize,
    /// The output, for as long as it fits.
    buffer: Vec<u8>,
    process: Option<Child>,
}

impl Pager {
    pub(crate) const fn new(command: String, height: usize) -> Self {
        Self {
            command,
            lines_left: height,
            buffer: Vec::new(),
            process: None,
        }
    }

    /// Returns whether the program is known to display colours.
    pub(crate) fn has_color(&self) -> bool {
        let program = self.command.split_whitespace().next();
        program.is_some_and(|program| KNOWN_PAGERS.contains(&program))
    }

    /// Waits for the user to leave the pager, or writes a short result to `terminal`. Returns a message if the pager
    /// failed.
    pub(crate) fn finish(self, terminal: &mut dyn Write) -> io::Result<Option<String>> {
        let Some(mut process) = self.process else {
            terminal.write_all(&self.buffer)?;
            return Ok(None);
        };
        let status = process.wait()?;
        // Higher codes report a signal, such as Ctrl-C.
        let has_failed = matches!(status.code(), Some(1..=127));
        Ok(has_failed.then(|| {
            format!(
                "the pager `{}` failed ({status}); use PAGER OFF or PAGER 'command'",
                self.command
            )
        }))
    }

    fn start(&mut self) -> io::Result<()> {
        // R shows colours. F and X keep the result on the screen afterwards.
        let options = format!("-R {}", variable("LESS").as_deref().unwrap_or("-FX"));
        let Ok(process) = command_line(&self.command)
            .env("LESS", options)
            .stdin(Stdio::piped())
            .spawn()
        else {
            // A minimal container has no `sh`. The buffered rows are still printed.
            self.buffer.extend(
                b"The result is incomplete, because the pager cannot be started; use PAGER OFF.\n",
            );
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        self.process = Some(process);
        let buffered = std::mem::take(&mut self.buffer);
        self.write_all(&buffered)
    }
}

impl Write for Pager {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(Child {
            stdin: Some(input), ..
        }) = &mut self.process
        {
            return input.write(bytes);
        }
        self.buffer.extend_from_slice(bytes);
        self.lines_left = self
            .lines_left
            .saturating_sub(bytes.split(|byte| *byte == b'\n').count() - 1);
        if self.lines_left == 0 {
            self.start()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
