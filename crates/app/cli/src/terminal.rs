//! Writes to standard output and standard error, and escapes untrusted text.
//!
//! [`print()`] escapes every control character except the line feed. A name that may contain a line feed must
//! also pass through [`printable`] or [`table`], or it could imitate a line of the output.

use crate::table::Alignment;
use quorate_diagnostics::logs::escape;
use std::borrow::Cow;
use std::io::{self, Write};

/// Prints the result of a command.
pub fn print(text: &str) -> io::Result<()> {
    match io::stdout().write_all(printable_lines(text.trim_end()).as_bytes()) {
        // The reader, such as `head`, closed the pipe early.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        outcome => outcome,
    }
}

/// Prints one escaped line to standard error, on a best-effort basis.
pub fn note(line: &str) {
    let _ = writeln!(io::stderr(), "{}", printable(line));
}

/// Escapes control characters and bidirectional controls as `\uXXXX`. This is JSON's notation, so it can also be
/// applied to compact JSON, in which `serde_json` escapes only the C0 controls.
pub fn printable(text: &str) -> String {
    escape(&text.replace('\n', r"\u000a")).into_owned()
}

/// Escapes each line, and ends it with a line feed.
pub fn printable_lines(text: &str) -> String {
    text.split_terminator('\n')
        .map(|line| printable(line) + "\n")
        .collect()
}

/// Formats a table with escaped cells, so that each row is one line.
pub fn table<const N: usize>(
    header: [(&str, Alignment); N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let rows = rows.into_iter().map(|row| row.map(|cell| printable(&cell)));
    crate::table::plain(header, rows)
}

/// Quotes an argument of a suggested command, if a shell would otherwise interpret it.
pub fn shell_word(text: &str) -> Cow<'_, str> {
    // Only NUL cannot be quoted, and no argument can contain it.
    shlex::try_quote(text).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_json_keeps_its_meaning() {
        let value = serde_json::json!("\\\n\u{1b}\u{7f}\u{9b}\u{202e}\u{2066}");
        let line = printable_lines(&value.to_string());
        assert!(
            line.trim_end()
                .chars()
                .all(|character| character.is_ascii_graphic()),
            "{line:?}"
        );
        assert_eq!(line.parse::<serde_json::Value>().unwrap(), value);
    }

    #[test]
    fn only_line_feeds_pass_unescaped() {
        assert_eq!(printable_lines("é\r\n\n\u{7}"), "é\\u000d\n\n\\u0007\n");
        assert_eq!(printable_lines(""), "");
    }
}
