//! Syntax highlighting and tab completion for the line editor.

use crate::complete::complete;
use crate::connection::Connection;
use crate::format::{Style, printable};
use quorate_cql::{TokenKind, tokenize};
use rustyline::completion::{Completer, FilenameCompleter, Pair};
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};
use std::borrow::Cow;
use std::sync::Arc;

/// The shell's implementation of rustyline's callbacks.
pub(crate) struct ShellHelper {
    connection: Arc<Connection>,
    files: FilenameCompleter,
    color: bool,
    /// The earlier lines of the statement being entered.
    pub(crate) pending: String,
}

impl ShellHelper {
    pub(crate) fn new(connection: Arc<Connection>, color: bool) -> Self {
        Self {
            connection,
            files: FilenameCompleter::new(),
            color,
            pending: String::new(),
        }
    }
}

impl Helper for ShellHelper {}

impl Hinter for ShellHelper {
    type Hint = String;
}

impl Completer for ShellHelper {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _context: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let view = self.connection.view().unwrap_or_default();
        let keyspace = self.connection.keyspace();
        let before = self.pending.len();
        let text = format!("{}{line}", self.pending);
        let completion = complete(&text, before + position, &view, keyspace.as_deref());
        if completion.is_file {
            return self.files.complete_path(line, position);
        }
        // The editor echoes a completed name as it is, so names with control characters are left out.
        let pairs = completion
            .candidates
            .into_iter()
            .filter(|text| printable(text.clone()) == *text)
            .map(|text| {
                let blank = if text.ends_with(['.', '(', '{', '<']) {
                    ""
                } else {
                    " "
                };
                Pair {
                    replacement: format!("{text}{blank}"),
                    display: text,
                }
            });
        Ok((completion.start.saturating_sub(before), pairs.collect()))
    }
}

impl Validator for ShellHelper {}

impl Highlighter for ShellHelper {
    fn highlight<'l>(&self, line: &'l str, _position: usize) -> Cow<'l, str> {
        if !self.color {
            return Cow::Borrowed(line);
        }
        let mut painted = String::with_capacity(line.len() * 2);
        let mut end = 0;
        for token in tokenize(line) {
            painted.push_str(line.get(end..token.range.start).unwrap_or_default());
            let piece = line.get(token.range.clone()).unwrap_or_default();
            painted.push_str(&style_of(token.kind).paint(piece, true));
            end = token.range.end;
        }
        painted.push_str(line.get(end..).unwrap_or_default());
        Cow::Owned(painted)
    }

    fn highlight_char(&self, _line: &str, _position: usize, kind: CmdKind) -> bool {
        self.color && kind != CmdKind::MoveCursor
    }
}

const fn style_of(kind: TokenKind) -> Style {
    match kind {
        TokenKind::ReservedKeyword => Style::Keyword,
        TokenKind::String | TokenKind::Unterminated(_) => Style::Text,
        TokenKind::Integer
        | TokenKind::Float
        | TokenKind::Boolean
        | TokenKind::Uuid
        | TokenKind::Hex
        | TokenKind::Duration => Style::Number,
        TokenKind::Comment => Style::Null,
        TokenKind::Keyword
        | TokenKind::Identifier
        | TokenKind::QuotedIdentifier
        | TokenKind::Symbol
        | TokenKind::Unknown => Style::Plain,
    }
}
