//! A recursive-descent parser from tokens to a syntax tree.
//!
//! This file holds the helpers that all grammar rules share: lookahead, bind markers, depth limits
//! and errors. The rules are in the submodules, by kind of statement. A rule is a method that
//! either consumes its tokens and returns a node, or fails. Only parenthesised types and names are
//! ever read twice, so parsing takes time linear in the text.
//!
//! # Invariants
//!
//! * **PA1** No rule nests deeper than [`NESTING_MAX`], no expression has more than
//!   [`OPERATORS_MAX`] operators: a tree's height is at most their sum plus a small constant. No
//!   text has more than [`TOKENS_MAX`] tokens, because the tree for a text of short tokens takes
//!   many times the memory of the text.
//! * **PA2** Bind markers are numbered in the order of their tokens.
//! * **PA3** A failure is a position and a reason; its message is formatted once, at the end.

mod access;
mod check;
mod describe;
mod diagnostics;
mod expected;
mod expression;
mod modify;
mod name;
mod schema;
mod select;
mod service_level;
mod statement;
mod table;
mod transaction;
mod types;

pub use expected::{Expected, expected_after};
pub(crate) use name::{NO_FUNCTION_NAMES, RESERVED_TYPE_NAMES};

use crate::ast::{BindMarker, Statement, TypeName};
use crate::error::SyntaxError;
use crate::lexer::{Token, TokenKind, tokens};
use std::cell::RefCell;

/// Maximum nesting depth of types, literals, terms and parentheses.
pub const NESTING_MAX: u32 = 64;

/// Maximum number of operators, field and element accesses in one expression, subexpressions
/// included.
pub const OPERATORS_MAX: u32 = 128;

/// Maximum number of tokens in a text. A comment counts as one token.
pub const TOKENS_MAX: usize = 300_000;

/// Returns the number of tokens that parsing `text` reads, which is at most [`TOKENS_MAX`] + 1.
pub fn count_tokens(text: &str) -> usize {
    tokens_read(text).count()
}

fn tokens_read(text: &str) -> impl Iterator<Item = Token> {
    tokens(text).take(TOKENS_MAX + 1)
}

/// Parses exactly one statement; semicolons may follow it.
pub fn parse_statement(text: &str) -> Result<Statement, SyntaxError> {
    parse(text, |parser| {
        let statement = parser.statement()?;
        while parser.accept(";") {}
        Ok(statement)
    })
}

/// Parses the name of a type, such as `map<text, frozen<list<int>>>`.
pub fn parse_type(text: &str) -> Result<TypeName, SyntaxError> {
    parse(text, Parser::type_name)
}

fn parse<'a, T>(
    text: &'a str,
    rule: impl FnOnce(&mut Parser<'a>) -> Parsed<T>,
) -> Result<T, SyntaxError> {
    let mut parser = Parser::new(text);
    if parser.tokens.len() > TOKENS_MAX {
        let message = format!(
            "the statement has more than {TOKENS_MAX} lexical tokens: split it, or prepare it and bind long lists as values"
        );
        parser.position = TOKENS_MAX;
        return Err(parser.syntax_error(&parser.reject(message)));
    }
    parser.tokens.retain(|it| it.kind != TokenKind::Comment);
    let parsed = rule(&mut parser).and_then(|node| {
        if parser.position < parser.tokens.len() {
            return Err(parser.mismatch("EOF"));
        }
        Ok(node)
    });
    parsed.map_err(|failure| parser.syntax_error(&failure))
}

/// The result of a grammar rule.
type Parsed<T> = Result<T, Failure>;

/// A failed grammar rule: the index of the offending token, and the reason.
#[derive(Debug)]
struct Failure {
    position: usize,
    reason: Reason,
}

#[derive(Debug)]
enum Reason {
    /// The token matches none of several alternatives.
    NoViableAlternative,
    /// A specific token was expected; holds its name for the error message.
    Expected(String),
    /// The input matches the grammar but is rejected with this message.
    Rejected(String),
}

struct Parser<'a> {
    text: &'a str,
    /// The tokens. Comments are removed after the token limit has been checked.
    tokens: Vec<Token>,
    position: usize,
    depth: u32,
    /// Number of operators so far in the outermost expression being parsed.
    operators: u32,
    /// Whether bare names mean columns in the expression that is being read.
    reads_columns: bool,
    /// Whether a transaction is being read.
    in_transaction: bool,
    /// Whether `row.column` is a reference in the expression that is being read.
    reads_references: bool,
    markers: usize,
    /// The continuations at the end of the text. Only [`expected_after`] records them.
    expected: Option<Box<RefCell<Vec<Expected>>>>,
}

/// Lookahead and token consumption.
impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Self {
        let tokens = tokens_read(text).collect();
        let (position, depth, operators, markers) = (0, 0, 0, 0);
        Self {
            text,
            tokens,
            position,
            depth,
            operators,
            reads_columns: false,
            in_transaction: false,
            reads_references: false,
            markers,
            expected: None,
        }
    }

    /// Returns the kind of the token at lookahead `ahead`.
    fn kind(&self, ahead: usize) -> Option<TokenKind> {
        self.tokens
            .get(self.position + ahead)
            .map(|token| token.kind)
    }

    /// Returns the text of the token at lookahead `ahead`, or an empty string past the end.
    fn word(&self, ahead: usize) -> &'a str {
        let range = self
            .tokens
            .get(self.position + ahead)
            .map(|token| token.range.clone());
        range.and_then(|range| self.text.get(range)).unwrap_or("")
    }

    /// Whether the token at lookahead `ahead` is this keyword (upper case) or symbol.
    fn at_ahead(&self, ahead: usize, wanted: &str) -> bool {
        match self.kind(ahead) {
            Some(TokenKind::Symbol) => self.word(ahead) == wanted,
            Some(TokenKind::ReservedKeyword | TokenKind::Keyword | TokenKind::Identifier) => {
                self.word(ahead).eq_ignore_ascii_case(wanted)
            }
            None if ahead == 0 => {
                self.note_words(0, wanted);
                false
            }
            _ => false,
        }
    }

    fn at(&self, wanted: &str) -> bool {
        self.at_ahead(0, wanted)
    }

    /// Whether these keywords and symbols come next.
    fn at_all(&self, wanted: &[&str]) -> bool {
        wanted.iter().enumerate().all(|(ahead, word)| {
            if ahead > 0 {
                self.note_words(ahead, word);
            }
            self.at_ahead(ahead, word)
        })
    }

    fn accept(&mut self, wanted: &str) -> bool {
        let found = self.at(wanted);
        self.position += usize::from(found);
        found
    }

    /// Consumes the whole sequence if it comes next, and nothing otherwise.
    fn accept_all(&mut self, wanted: &[&str]) -> bool {
        let found = self.at_all(wanted);
        self.position += if found { wanted.len() } else { 0 };
        found
    }

    fn expect(&mut self, wanted: &str) -> Parsed<()> {
        if self.accept(wanted) {
            Ok(())
        } else {
            Err(self.mismatch(wanted))
        }
    }

    fn expect_all(&mut self, wanted: &[&str]) -> Parsed<()> {
        wanted.iter().try_for_each(|word| self.expect(word))
    }

    /// Whether the token just ahead begins where the current one ends.
    fn adjacent(&self) -> bool {
        let end = self.tokens.get(self.position).map(|token| token.range.end);
        let start = self
            .tokens
            .get(self.position + 1)
            .map(|token| token.range.start);
        end.is_some() && end == start
    }

    /// `rule, rule, …`, at least one.
    fn list<T>(&mut self, mut rule: impl FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = vec![rule(self)?];
        while self.accept(",") {
            items.push(rule(self)?);
        }
        Ok(items)
    }

    /// `(rule, rule, …)`, at least one.
    fn parenthesised<T>(&mut self, rule: impl FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        self.expect("(")?;
        let items = self.list(rule)?;
        self.expect(")")?;
        Ok(items)
    }

    /// `open rule, rule, … close`, possibly empty.
    fn enclosed<T>(
        &mut self,
        open: &str,
        close: &str,
        rule: impl FnMut(&mut Self) -> Parsed<T>,
    ) -> Parsed<Vec<T>> {
        self.expect(open)?;
        if self.accept(close) {
            return Ok(Vec::new());
        }
        let items = self.list(rule)?;
        self.expect(close)?;
        Ok(items)
    }

    /// `rule AND rule …`, at least one.
    fn conjunction<T>(&mut self, mut rule: impl FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = vec![rule(self)?];
        while self.accept("AND") {
            items.push(rule(self)?);
        }
        Ok(items)
    }

    fn if_exists(&mut self) -> Parsed<bool> {
        if !self.accept("IF") {
            return Ok(false);
        }
        self.expect("EXISTS").map(|()| true)
    }

    fn if_not_exists(&mut self) -> Parsed<bool> {
        if !self.accept("IF") {
            return Ok(false);
        }
        self.expect_all(&["NOT", "EXISTS"]).map(|()| true)
    }

    /// `?` or `:name`, when one comes next.
    fn marker(&mut self) -> Parsed<Option<BindMarker>> {
        let name = if self.accept(":") {
            Some(self.identifier()?)
        } else if self.accept("?") {
            None
        } else {
            return Ok(None);
        };
        let index = self.markers;
        self.markers += 1;
        Ok(Some(BindMarker { index, name }))
    }
}

/// Limits and error construction.
impl Parser<'_> {
    /// Runs a rule one level deeper.
    fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if self.depth == 0 {
            self.operators = 0;
        }
        if self.depth >= NESTING_MAX {
            return Err(self.reject(format!("nested deeper than {NESTING_MAX} levels")));
        }
        self.depth += 1;
        let parsed = rule(self);
        self.depth -= 1;
        parsed
    }

    /// Counts an operator of the expression that is being read.
    fn count_operator(&mut self) -> Parsed<()> {
        self.operators += 1;
        if self.operators > OPERATORS_MAX {
            let message = format!("more than {OPERATORS_MAX} operators in one expression");
            return Err(self.reject(message));
        }
        Ok(())
    }

    fn no_viable<T>(&self) -> Parsed<T> {
        Err(Failure {
            position: self.position,
            reason: Reason::NoViableAlternative,
        })
    }

    /// Builds the failure for a missing `wanted`, which is a keyword, a symbol or a kind of token.
    fn mismatch(&self, wanted: &str) -> Failure {
        let expected = match wanted {
            "TABLE" => "K_COLUMNFAMILY".to_owned(),
            "EOF" | "STRING_LITERAL" | "INTEGER" | "BOOLEAN" | "IDENT" => wanted.to_owned(),
            word if word.starts_with(|first: char| first.is_ascii_alphabetic()) => {
                format!("K_{word}")
            }
            symbol => format!("'{symbol}'"),
        };
        Failure {
            position: self.position,
            reason: Reason::Expected(expected),
        }
    }

    fn reject(&self, message: impl Into<String>) -> Failure {
        Self::reject_at(self.position, message)
    }

    fn reject_at(position: usize, message: impl Into<String>) -> Failure {
        Failure {
            position,
            reason: Reason::Rejected(message.into()),
        }
    }
}

#[cfg(test)]
mod tests;
