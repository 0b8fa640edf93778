//! Formats parse failures as syntax errors in Cassandra's wording, with passwords masked.

use super::{Failure, Parser, Reason};
use crate::error::SyntaxError;
use crate::lexer::{Token, TokenKind, Unterminated};
use std::ops::Range;

/// The text that replaces a secret in an error message.
const MASK: &str = "***";

impl Parser<'_> {
    /// Converts a failure to a `SyntaxError` with its message and position.
    pub(super) fn syntax_error(&self, failure: &Failure) -> SyntaxError {
        let token = self.tokens.get(failure.position);
        let input = match token {
            Some(token) => self.redacted(token.range.clone()),
            None => "<EOF>".to_owned(),
        };
        let open = match token.map(|token| token.kind) {
            Some(TokenKind::Unterminated(kind)) => Some(kind),
            _ => None,
        };
        let (message, after) = match (&failure.reason, token.map(|token| token.kind)) {
            (_, Some(TokenKind::Unknown)) => (
                format!("no viable alternative at character '{input}'"),
                None,
            ),
            (_, Some(TokenKind::Unterminated(_))) => {
                let wanted = closing_delimiter(open);
                (
                    format!("mismatched character '<EOF>' expecting {wanted}"),
                    None,
                )
            }
            (Reason::NoViableAlternative, _) => {
                (format!("no viable alternative at input '{input}'"), Some(0))
            }
            (Reason::Expected(wanted), _) => (
                format!("mismatched input '{input}' expecting {wanted}"),
                Some(2),
            ),
            (Reason::Rejected(message), _) => (message.clone(), None),
        };
        let Some(token) = token else {
            return SyntaxError::at_end(self.text, message);
        };
        let message = match after {
            Some(after) => format!("{message} ({})", self.snippet(token, after)),
            None => message,
        };
        SyntaxError::at(self.text, token.range.start, message)
    }

    /// Returns the text around `token`, with the token in brackets: up to ten pieces before it and
    /// `after` pieces after it. A piece is a token or a run of white space.
    fn snippet(&self, token: &Token, after: usize) -> String {
        let offending = token.range.clone();
        let mut start = offending.start;
        for _ in 0..SNIPPET_PIECES_BEFORE {
            start = self.piece_before(start);
        }
        let mut end = offending.end;
        for _ in 0..after {
            end = self.piece_after(end);
        }
        let lead = if start == 0 { "" } else { "..." };
        let tail = if end == self.text.len() { "" } else { "..." };
        let snippet = format!(
            "{lead}{}[{}]{}{tail}",
            self.redacted(start..offending.start),
            self.redacted(offending.clone()),
            self.redacted(offending.end..end),
        );
        snippet.replace(['\r', '\n'], "")
    }

    /// Returns the start of the token or white space that ends at `offset`.
    fn piece_before(&self, offset: usize) -> usize {
        let index = self
            .tokens
            .partition_point(|token| token.range.start < offset);
        match index
            .checked_sub(1)
            .and_then(|index| self.tokens.get(index))
        {
            Some(token) if token.range.end == offset => token.range.start,
            Some(token) => token.range.end,
            None => 0,
        }
    }

    /// Returns the end of the token or white space that begins at `offset`.
    fn piece_after(&self, offset: usize) -> usize {
        let index = self
            .tokens
            .partition_point(|token| token.range.start < offset);
        match self.tokens.get(index) {
            Some(token) if token.range.start == offset => token.range.end,
            Some(token) => token.range.start,
            None => self.text.len(),
        }
    }

    /// Returns the text of `range`, which must consist of whole tokens, with secrets masked.
    fn redacted(&self, range: Range<usize>) -> String {
        let text = |range: Range<usize>| self.text.get(range).unwrap_or("");
        if !self.may_have_secrets() {
            return text(range).to_owned();
        }
        let mut redacted = String::new();
        let mut from = range.start;
        for (index, token) in self.tokens.iter().enumerate() {
            if token.range.start >= from && token.range.end <= range.end && self.is_secret(index) {
                redacted += text(from..token.range.start);
                redacted += MASK;
                from = token.range.end;
            }
        }
        redacted + text(from..range.end)
    }

    /// Whether the statement may contain a password. Applications log errors and show them to
    /// users.
    fn may_have_secrets(&self) -> bool {
        let mentions = |word: &str| {
            let mut tokens = self.tokens.iter();
            tokens.any(|token| self.is_word(token, word))
        };
        mentions("password") && (mentions("role") || mentions("user"))
    }

    fn is_word(&self, token: &Token, word: &str) -> bool {
        let text = self.text.get(token.range.clone());
        text.is_some_and(|text| text.eq_ignore_ascii_case(word))
    }

    /// Whether the token at `index` must be masked: it is quoted, or in the position of a password.
    fn is_secret(&self, index: usize) -> bool {
        let token = |back: usize| index.checked_sub(back).and_then(|at| self.tokens.get(at));
        let is =
            |back: usize, word: &str| token(back).is_some_and(|token| self.is_word(token, word));
        let is_quoted = token(0).is_some_and(|token| {
            matches!(
                token.kind,
                TokenKind::String | TokenKind::QuotedIdentifier | TokenKind::Unterminated(_)
            )
        });
        let is_password_value = is(1, "password") || is(1, "=") && is(2, "password");
        is_quoted || is_password_value && !is(0, "=")
    }
}

/// Number of tokens and runs of white space that a snippet shows before the offending token.
const SNIPPET_PIECES_BEFORE: usize = 10;

/// Returns the closing delimiter of an unterminated token, quoted for the error message.
fn closing_delimiter(open: Option<Unterminated>) -> &'static str {
    match open {
        Some(Unterminated::String) | None => "'''",
        Some(Unterminated::DollarString) => "'$$'",
        Some(Unterminated::QuotedIdentifier) => "'\"'",
        Some(Unterminated::Comment) => "'*/'",
    }
}
