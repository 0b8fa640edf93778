//! Writes to standard output and standard error, and escapes untrusted text.

use std::fmt::Write as _;
use std::io::{self, Write};

/// Prints the result of a command.
pub(crate) fn print(text: &str) -> io::Result<()> {
    match writeln!(io::stdout().lock(), "{}", text.trim_end()) {
        // The reader, such as `head`, closed the pipe early.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        outcome => outcome,
    }
}

/// Prints one escaped line to standard error, on a best-effort basis.
pub(crate) fn note(line: &str) {
    let _ = writeln!(io::stderr(), "{}", printable(line));
}

/// Escapes control characters in JSON's notation, so that it can also be applied to compact JSON, in
/// which `serde_json` leaves DEL and the C1 controls unescaped.
pub(crate) fn printable(text: &str) -> String {
    let mut output = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() {
            let _ = write!(output, "\\u{:04x}", u32::from(character));
        } else {
            output.push(character);
        }
    }
    output
}
