//! Lists the continuations of an unfinished statement, for completion and for hints on syntax errors.
//!
//! The ordinary parser runs on the text and records everything that it looks for at the end, so there is no second
//! grammar to maintain. A rule that dispatches without [`Parser::at`] lists its keywords with [`Parser::note_words`].

use super::{Parsed, Parser, TOKENS_MAX};
use crate::lexer::TokenKind;
use std::cell::RefCell;

/// An element that can continue a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expected {
    /// A keyword, in upper case.
    Keyword(String),
    /// Punctuation or an operator.
    Symbol(String),
    /// The name of a keyspace.
    Keyspace,
    /// The name of a table or view.
    Table,
    /// The name of an existing column.
    Column,
    /// A built-in type.
    Type,
    /// The name of a user-defined type.
    UserType,
    /// The name of an option after WITH.
    Property,
    /// Any name. It accompanies most of the specific kinds of name.
    Name,
    /// A literal, a bind marker or a function call.
    Term,
    /// A literal.
    Literal,
    /// A string literal.
    String,
    /// An integer literal.
    Integer,
    /// The end of the statement.
    End,
}

/// Returns the elements that can follow `text`, in the order of the grammar. The list is empty if `text` has an error.
pub fn expected_after(text: &str) -> Vec<Expected> {
    let mut parser = Parser::new(text);
    if parser.tokens.len() > TOKENS_MAX {
        return Vec::new();
    }
    parser
        .tokens
        .retain(|token| token.kind != TokenKind::Comment);
    parser.expected = Some(Box::default());
    if parser.statement().is_ok() {
        parser.note(0, || Expected::End);
    }
    parser.expected.as_deref().map_or_default(RefCell::take)
}

impl Parser<'_> {
    /// Returns whether continuations are being recorded, and the text ends at lookahead `ahead`.
    #[inline]
    pub(super) fn records_at(&self, ahead: usize) -> bool {
        self.expected.is_some() && self.position + ahead == self.tokens.len()
    }

    /// Records that an element is valid at lookahead `ahead`, if the text ends there.
    #[inline]
    pub(super) fn note(&self, ahead: usize, element: impl FnOnce() -> Expected) {
        if self.records_at(ahead) {
            self.record(element());
        }
    }

    /// Like [`Self::note`], for a name that may follow `keyspace.`.
    #[inline]
    pub(super) fn note_qualified(&self, element: impl FnOnce() -> Expected) {
        if self.records_at(0) || self.records_at(2) && self.at_ahead(1, ".") {
            self.record(element());
        }
    }

    /// Like [`Self::note`], for alternative keywords or symbols that are separated by spaces.
    #[inline]
    pub(super) fn note_words(&self, ahead: usize, words: &str) {
        if self.records_at(ahead) {
            self.record_words(words);
        }
    }

    /// Fails because none of the keywords, which are separated by spaces, comes next.
    pub(super) fn none_of<T>(&self, keywords: &str) -> Parsed<T> {
        self.note_words(0, keywords);
        self.no_viable()
    }

    #[cold]
    fn record_words(&self, words: &str) {
        for word in words.split(' ') {
            self.record(if word.starts_with(char::is_alphabetic) {
                Expected::Keyword(word.to_ascii_uppercase())
            } else {
                Expected::Symbol(word.to_owned())
            });
        }
    }

    #[cold]
    fn record(&self, element: Expected) {
        if let Some(expected) = &self.expected
            && !expected.borrow().contains(&element)
        {
            expected.borrow_mut().push(element);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lexer::tokens;

    /// Fails if a rule dispatches on a keyword without recording it.
    #[test]
    fn every_keyword_of_the_sample_statements_is_expected() {
        const NOT_OFFERED: [&str; 4] = ["COLUMNFAMILY", "SCHEMA", "DESC", "BYPASS"];
        // Only the words after these show whether a keyword in them is used as a name.
        const AMBIGUOUS: [&str; 5] = [
            "SELECT json ",
            "distinct AS x ",
            "(v) PER ",
            "GRANT unmask ",
            "(ascii)as as ",
        ];
        let statements = include_str!("statements.txt").lines();
        let mut missing = Vec::new();
        for statement in statements.filter(|line| !line.starts_with(['#', ' '])) {
            for token in tokens(statement) {
                let before = &statement[..token.range.start];
                let word = statement[token.range].to_ascii_uppercase();
                let is_keyword =
                    matches!(token.kind, TokenKind::Keyword | TokenKind::ReservedKeyword);
                if !is_keyword || NOT_OFFERED.contains(&word.as_str()) {
                    continue;
                }
                let is_expected = expected_after(before).iter().any(|element| match element {
                    Expected::Keyword(keyword) => *keyword == word,
                    Expected::Symbol(_) | Expected::End => false,
                    _ => token.kind == TokenKind::Keyword || word == "SET",
                });
                if !is_expected && !AMBIGUOUS.iter().any(|words| before.contains(words)) {
                    missing.push(format!("{before}[{word}]"));
                }
            }
        }
        assert!(missing.is_empty(), "{missing:#?}");
    }

    #[test]
    fn only_valid_continuations_are_expected() {
        assert_eq!(
            expected_after("SELECT *"),
            [Expected::Keyword("FROM".to_owned())]
        );
        assert_eq!(
            expected_after("SELECT * FROM t USING MAX_STALENESS 1s AND TIMEOUT 1s"),
            [Expected::End]
        );
        assert_eq!(expected_after("SELECT * FORM t"), []);
    }
}
