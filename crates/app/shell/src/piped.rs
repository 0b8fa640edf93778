//! Runs a script from standard input. Each statement runs as soon as it is complete. The data of COPY
//! FROM STDIN follows the command, as in other database shells.

use crate::copy::needs_decoding;
use crate::errors::ShellError;
use crate::script::{UnitKind, normalize, units, utf8};
use crate::session::{Flow, Session};
use quorate_cql::abbreviate;
use std::io;
use std::io::{BufRead, Read};

/// The file name in error messages for statements from `--execute` or a pipe.
pub(crate) const STDIN_NAME: &str = "<stdin>";

/// The maximum size of the lines that wait to be run.
const PENDING_BYTES_MAX: usize = 64 << 20;
/// A longer command is parsed again only after a line that can complete it.
const SHORT_COMMAND_BYTES: usize = 1 << 10;
/// The maximum size of the text that is parsed again in the search for the end of one command.
const REPARSED_BYTES_MAX: usize = 8 << 20;

/// Runs the script on standard input.
pub(crate) async fn run(session: &mut Session) -> Result<Flow, ShellError> {
    session.is_piped = true;
    let is_encoded =
        tokio::task::spawn_blocking(|| io::stdin().lock().fill_buf().map(needs_decoding));
    if is_encoded.await.map_err(io::Error::other)?? {
        return session.run_encoded(Box::new(io::stdin()), STDIN_NAME).await;
    }
    let mut script = Script::default();
    loop {
        let line = tokio::task::spawn_blocking(next_line)
            .await
            .map_err(io::Error::other)??;
        let Some(line) = line else {
            break;
        };
        if script.pending.text.len() + line.len() >= PENDING_BYTES_MAX {
            return Err(ShellError::command(format!(
                "{STDIN_NAME}:{}:the line or statement is longer than {} MiB",
                script.pending.line + 1,
                PENDING_BYTES_MAX >> 20
            )));
        }
        if script.reparsed_bytes > REPARSED_BYTES_MAX {
            return Err(ShellError::command(format!(
                "{STDIN_NAME}:{}:the command has too many lines; check for an unclosed quote or comment",
                script.pending.line + 1
            )));
        }
        let line = utf8(line, STDIN_NAME, script.lines)?;
        for text in script.add(&line) {
            if run_text(session, &text).await? == Flow::Exit {
                return Ok(Flow::Exit);
            }
        }
    }
    run_text(session, &script.rest()).await
}

async fn run_text(session: &mut Session, text: &Text) -> Result<Flow, ShellError> {
    session.run_part(&text.text, STDIN_NAME, text.line).await
}

fn next_line() -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let count = io::stdin()
        .lock()
        .take(PENDING_BYTES_MAX as u64)
        .read_until(b'\n', &mut line)?;
    Ok((count > 0).then_some(line))
}

/// A part of a script that is ready to run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Text {
    text: String,
    /// The number of preceding lines.
    line: usize,
}

/// Buffers lines until they form complete statements.
#[derive(Debug, Default)]
struct Script {
    pending: Text,
    /// Whether `pending` is complete, unless the next line continues it.
    is_ready: bool,
    lines: usize,
    /// The end of `pending` that the next line may continue: a command, or an abbreviated statement.
    tail: String,
    /// The sum of the sizes that `tail` had when it was parsed, since the last unit other than a command.
    reparsed_bytes: usize,
}

impl Script {
    /// Adds a line and returns the parts that are now ready to run.
    fn add(&mut self, line: &str) -> Vec<Text> {
        let mut ready = Vec::new();
        if self.is_ready && !is_continuation(line) {
            ready.push(self.take());
        }
        self.lines += 1;
        let start = self.tail.len();
        self.tail.push_str(line);
        if start > SHORT_COMMAND_BYTES && is_plain(line) {
            self.pending.text.push_str(line);
            self.is_ready = false;
            return ready;
        }
        // The line may continue a string, so it is normalized together with the tail.
        let mut tail = normalize(std::mem::take(&mut self.tail));
        self.pending
            .text
            .push_str(tail.get(start..).unwrap_or_default());
        let last = units(&tail).last();
        self.is_ready = last.as_ref().is_none_or(|last| last.is_complete);
        match last {
            Some(last) if !last.is_complete || may_continue(&tail) => {
                self.tail = tail.split_off(last.range.start);
                self.reparsed_bytes += start;
                if last.kind == UnitKind::Statement {
                    self.tail = abbreviate(&self.tail);
                    self.reparsed_bytes = 0;
                }
            }
            _ => ready.push(self.take()),
        }
        ready
    }

    fn take(&mut self) -> Text {
        self.is_ready = false;
        self.tail.clear();
        self.reparsed_bytes = 0;
        let line = self.lines;
        let next = Text {
            text: String::new(),
            line,
        };
        std::mem::replace(&mut self.pending, next)
    }

    fn rest(mut self) -> Text {
        self.take()
    }
}

/// Returns whether a line needs no normalization, and has neither a semicolon nor the source or target of a COPY.
fn is_plain(line: &str) -> bool {
    let line = line.trim_end_matches("\r\n").to_ascii_uppercase();
    !(line.contains([';', '\'', '\r', '\u{feff}', '\u{a0}'])
        || line.contains("STDIN")
        || line.contains("STDOUT"))
}

/// Returns whether a line begins with WITH or AND, and so continues a preceding COPY.
fn is_continuation(line: &str) -> bool {
    let word = line.split_whitespace().next();
    word.is_some_and(|word| word.eq_ignore_ascii_case("WITH") || word.eq_ignore_ascii_case("AND"))
}

/// Returns whether the text ends with a COPY whose options may follow on the next line. This is false
/// for COPY FROM STDIN, where the next line is data.
fn may_continue(text: &str) -> bool {
    let last = units(text).last();
    let Some(body) = last.and_then(|last| {
        let after = text.get(last.range.end..).unwrap_or_default();
        text.get(last.range).filter(|_| !after.contains(';'))
    }) else {
        return false;
    };
    let mut words = body.split_whitespace();
    words
        .next()
        .is_some_and(|word| word.eq_ignore_ascii_case("COPY"))
        && !words.any(|word| word.eq_ignore_ascii_case("STDIN"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(lines: &[&str]) -> Vec<(usize, String)> {
        let mut script = Script::default();
        let mut texts: Vec<Text> = lines.iter().flat_map(|line| script.add(line)).collect();
        texts.push(script.rest());
        texts
            .into_iter()
            .filter(|text| !text.text.trim().is_empty())
            .map(|text| (text.line, text.text))
            .collect()
    }

    #[test]
    fn piped_statement_runs_at_its_semicolon() {
        assert_eq!(
            run(&["SELECT 1\n", "FROM t;\n", "HELP\n", "\n", "SELECT 2"]),
            [
                (0, "SELECT 1\nFROM t;\n".to_owned()),
                (2, "HELP\n".to_owned()),
                (4, "SELECT 2".to_owned()),
            ]
        );
    }

    #[test]
    fn piped_script_may_have_a_bom_and_cr_line_ends() {
        assert_eq!(
            run(&["\u{feff}-- load\rSELECT 1;\r"]),
            [(0, "   -- load\nSELECT 1;\n".to_owned())]
        );
    }

    #[test]
    fn the_data_of_copy_is_not_read_as_its_options() {
        let mut script = Script::default();
        assert_eq!(script.add("COPY t FROM STDIN\n").len(), 1, "at once");
        assert_eq!(
            run(&["COPY t FROM 'x'\n", "WITH HEADER = TRUE\n", "SELECT 1;\n"]),
            [
                (0, "COPY t FROM 'x'\nWITH HEADER = TRUE\n".to_owned()),
                (2, "SELECT 1;\n".to_owned()),
            ]
        );
        assert_eq!(run(&["COPY t\n", "FROM 'x';\n", "AND"]).len(), 2);
    }

    #[test]
    fn long_statement_or_command_is_not_parsed_again_for_each_line() {
        for (first, middle, last) in [
            ("BEGIN BATCH\n", "DELETE;\n", "APPLY BATCH;\n"),
            ("BEGIN TRANSACTION\n", "DELETE;\n", "COMMIT TRANSACTION;\n"),
            ("SELECT '\n", ";\u{a0}''\n", "';\n"),
            ("SELECT $$\n", "';\n", "$$;\n"),
            ("/*\n", ";\n", "*/ HELP\n"),
            ("COPY t (\n", "a_long_column_name,\n", "z) FROM STDIN\n"),
        ] {
            let mut script = Script::default();
            assert!(script.add(first).is_empty());
            for _ in 0..10_000 {
                assert!(script.add(middle).is_empty(), "{first}");
            }
            assert!(script.reparsed_bytes < 100_000, "{first}");
            let text = [first, &middle.repeat(10_000), last].concat();
            assert_eq!(script.add(last), [Text { text, line: 0 }]);
        }
    }
}
