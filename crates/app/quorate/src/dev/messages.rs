//! The lines that `quorate dev` prints on standard error.

use std::fmt::Display;
use std::io;
use std::io::Write;

/// Prefix of a progress line.
pub(super) const WAITING: &str = "waiting for ";

/// Prints a line on standard error, which its reader may have closed.
pub(super) fn say(line: impl Display) {
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}
