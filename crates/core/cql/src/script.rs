//! Splits a script into statements without parsing them, for the shell. A semicolon inside a
//! string, a `$$` body, a comment, a batch or a transaction does not end a statement.

use crate::lexer::{Token, TokenKind, Unterminated, tokens};
use std::ops::Range;

/// A statement of a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScriptStatement {
    /// Its bytes in the script, without the semicolon and without comments around it.
    pub range: Range<usize>,
    /// The offset just after the semicolon, or the end of the script.
    pub end: usize,
    /// The terminator of the statement.
    pub ending: Ending,
}

/// The way in which a statement of a script ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    /// With a semicolon.
    Semicolon,
    /// At the end of the script, without a semicolon; more text could continue it.
    Open,
    /// At the end of the script, inside a batch or a transaction whose closing words are missing.
    OpenBatch,
    /// At the end of the script, inside a string, quoted name or comment.
    Inside(Unterminated),
}

/// Splits `text` into statements.
///
/// Only the last statement can lack its semicolon. A line editor keeps reading lines until it has
/// one.
pub fn split_statements(text: &str) -> Vec<ScriptStatement> {
    std::iter::successors(next_statement(text, 0), |previous| {
        next_statement(text, previous.end)
    })
    .collect()
}

/// Returns the first statement at or after the offset `start`, without reading beyond it.
pub fn next_statement(text: &str, start: usize) -> Option<ScriptStatement> {
    let mut current = StatementScanner::default();
    for mut token in tokens(text.get(start..)?) {
        token.range = start + token.range.start..start + token.range.end;
        let word = text.get(token.range.clone()).unwrap_or("");
        if token.kind != TokenKind::Symbol || word != ";" || current.in_batch() {
            current.take(&token, word);
        } else if let Some(range) = current.range.take() {
            return Some(ScriptStatement {
                range,
                end: token.range.end,
                ending: Ending::Semicolon,
            });
        }
    }
    Some(ScriptStatement {
        ending: current.ending()?,
        range: current.range.unwrap_or(text.len()..text.len()),
        end: text.len(),
    })
}

/// Returns a few words that can replace the first lines of a statement in the search for its end.
pub fn abbreviate(lines: &str) -> String {
    let mut scanner = StatementScanner::default();
    for token in tokens(lines) {
        scanner.take(&token, lines.get(token.range.clone()).unwrap_or(""));
    }
    let words = match scanner.batch {
        BatchState::Start if scanner.range.is_none() => "",
        BatchState::Start => "EXPLAIN",
        BatchState::Begin => "BEGIN",
        BatchState::Kind => "BEGIN UNLOGGED",
        BatchState::Inside => "BEGIN BATCH",
        BatchState::Apply => "BEGIN BATCH APPLY",
        BatchState::Transaction => "BEGIN TRANSACTION",
        BatchState::Commit => "BEGIN TRANSACTION COMMIT",
        BatchState::Done => "SELECT",
    };
    let opening = match scanner.open {
        None => "",
        Some(Unterminated::String) => "'",
        Some(Unterminated::DollarString) => "$$",
        Some(Unterminated::QuotedIdentifier) => "\"",
        Some(Unterminated::Comment) => "/*",
    };
    format!("{words} {opening}\n")
}

/// The statement that is being read.
#[derive(Default)]
struct StatementScanner {
    /// From its first to its last token that is no comment.
    range: Option<Range<usize>>,
    batch: BatchState,
    open: Option<Unterminated>,
}

/// The position of the scanner within `BEGIN … BATCH … APPLY BATCH` or `BEGIN TRANSACTION … COMMIT TRANSACTION`.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum BatchState {
    #[default]
    Start,
    Begin,
    Kind,
    Inside,
    Apply,
    Transaction,
    Commit,
    /// After the closing words, or in any other statement.
    Done,
}

impl StatementScanner {
    fn in_batch(&self) -> bool {
        matches!(
            self.batch,
            BatchState::Inside | BatchState::Apply | BatchState::Transaction | BatchState::Commit
        )
    }

    fn take(&mut self, token: &Token, word: &str) {
        match token.kind {
            TokenKind::Comment => return,
            TokenKind::Unterminated(kind) => {
                self.open = Some(kind);
                if kind == Unterminated::Comment {
                    return;
                }
            }
            _ => {}
        }
        match &mut self.range {
            Some(range) => range.end = token.range.end,
            None => self.range = Some(token.range.clone()),
        }
        let is = |keyword: &str| word.eq_ignore_ascii_case(keyword);
        self.batch = match self.batch {
            BatchState::Start if is("BEGIN") => BatchState::Begin,
            // EXPLAIN [CONSISTENCY] stands before a whole statement.
            BatchState::Start if is("EXPLAIN") || is("CONSISTENCY") => BatchState::Start,
            BatchState::Begin if is("UNLOGGED") || is("COUNTER") => BatchState::Kind,
            BatchState::Begin | BatchState::Kind if is("BATCH") => BatchState::Inside,
            BatchState::Inside | BatchState::Apply if is("APPLY") => BatchState::Apply,
            BatchState::Apply if is("BATCH") => BatchState::Done,
            BatchState::Inside | BatchState::Apply => BatchState::Inside,
            BatchState::Begin if is("TRANSACTION") => BatchState::Transaction,
            BatchState::Transaction | BatchState::Commit if is("COMMIT") || is("APPLY") => {
                BatchState::Commit
            }
            BatchState::Commit if is("TRANSACTION") => BatchState::Done,
            BatchState::Transaction | BatchState::Commit => BatchState::Transaction,
            BatchState::Start | BatchState::Begin | BatchState::Kind | BatchState::Done => {
                BatchState::Done
            }
        };
    }

    /// Returns how the statement ends if the script ends here, or `None` if no statement has begun.
    fn ending(&self) -> Option<Ending> {
        if let Some(kind) = self.open {
            return Some(Ending::Inside(kind));
        }
        self.range.as_ref()?;
        Some(if self.in_batch() {
            Ending::OpenBatch
        } else {
            Ending::Open
        })
    }
}

#[cfg(test)]
mod tests;
