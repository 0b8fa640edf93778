//! Sends one result to an external pager if it is taller than the terminal.
//!
//! The pipe to the pager limits how far ahead the shell fetches, so a large table is never held in memory.

use crate::external::{SYSTEM_SHELL, command_line, variable};
use std::io;
use std::io::Write;
use std::path::Path;
use std::process::{Child, Stdio};

/// The pagers to look for, in order of preference. Both display colours.
const KNOWN_PAGERS: [&str; 2] = ["less", "more"];

/// Returns whether any pager can be started. A minimal container has no `sh`.
pub(crate) fn can_start_pager() -> bool {
    Path::new(SYSTEM_SHELL).exists()
}

/// Returns `$PAGER` or, if that is not installed, a pager that is. An empty `$PAGER` selects none, as in psql.
pub(crate) fn default_pager() -> Option<String> {
    let preferred = variable("PAGER");
    let is_declined = preferred.is_none()
        && (std::env::var_os("PAGER").is_some()
            || variable("TERM").is_none_or(|name| name == "dumb"));
    if is_declined {
        return None;
    }
    find_pager(preferred)
}

/// Returns a pager that is installed, whatever the environment prefers.
pub(crate) fn installed_pager() -> Option<String> {
    find_pager(None)
}

fn find_pager(preferred: Option<String>) -> Option<String> {
    if !can_start_pager() {
        return None;
    }
    let Some(search_path) = std::env::var_os("PATH") else {
        return preferred;
    };
    choose(preferred, |program| {
        std::env::split_paths(&search_path).any(|directory| directory.join(program).is_file())
    })
}

fn choose(preferred: Option<String>, is_installed: impl Fn(&str) -> bool) -> Option<String> {
    let may_run = |command: &String| {
        // Only `sh` can tell which program a command with its syntax runs.
        let is_plain = command
            .chars()
            .all(|letter| letter.is_alphanumeric() || " +-./_".contains(letter));
        !is_plain || command.split_whitespace().next().is_some_and(&is_installed)
    };
    preferred
        .into_iter()
        .chain(KNOWN_PAGERS.map(str::to_owned))
        .find(may_run)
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
            // The buffered rows are still printed.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_pager_gives_way_to_an_installed_one_or_to_none() {
        for (preferred, installed, expected) in [
            (None, "less", Some("less")),
            (None, "cat", None),
            (Some("most -s"), "most", Some("most -s")),
            (Some("less -S"), "more", Some("more")),
            (Some("less"), "cat", None),
            (Some("LESS=S less"), "cat", Some("LESS=S less")),
        ] {
            let chosen = choose(preferred.map(str::to_owned), |program| program == installed);
            assert_eq!(
                chosen.as_deref(),
                expected,
                "{preferred:?} with {installed}"
            );
        }
    }
}
