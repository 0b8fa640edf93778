//! Parses the COPY command.

use super::options::{CopyOptions, Direction};
use crate::script::COMMAND_BYTES_MAX;
use crate::words::{Word, unquoted, words};
use quorate_cql::{Token, TokenKind, tokenize};
use std::path::PathBuf;

/// A COPY command.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct CopyCommand {
    pub(crate) keyspace: Option<String>,
    pub(crate) table: String,
    /// The column list. Without one, the header's columns or all columns are used.
    pub(crate) columns: Option<Vec<String>>,
    pub(crate) direction: Direction,
    /// The file, or `None` for STDIN and STDOUT.
    pub(crate) file: Option<PathBuf>,
    pub(crate) options: CopyOptions,
}

impl CopyCommand {
    /// Parses a command.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        parse(text).map_err(|error| match error {
            ParseError::Incomplete(expected) => format!("expected {expected} at the end of COPY"),
            ParseError::Invalid(message) => message,
        })
    }
}

/// Returns whether a COPY command needs no more input. An invalid command counts as complete.
pub(crate) fn is_complete_command(text: &str) -> bool {
    // The lines after COPY FROM STDIN are data.
    text.len() > COMMAND_BYTES_MAX
        || !matches!(parse(text), Err(ParseError::Incomplete(_)))
        || reads_stdin(text)
}

/// Returns whether the text is a COPY FROM STDIN command, valid or not.
pub(super) fn reads_stdin(text: &str) -> bool {
    let words = words(text);
    let is =
        |word: &Word, wanted: &str| word.quote.is_none() && word.text.eq_ignore_ascii_case(wanted);
    let mut pairs = words.windows(2);
    words.first().is_some_and(|first| is(first, "COPY"))
        && pairs.any(|pair| matches!(pair, [one, next] if is(one, "FROM") && is(next, "STDIN")))
}

/// A syntax error in a COPY command.
#[derive(Debug, PartialEq, Eq)]
enum ParseError {
    /// The command ends where this element is expected.
    Incomplete(&'static str),
    Invalid(String),
}

struct Parser<'t> {
    text: &'t str,
    tokens: std::iter::Peekable<std::vec::IntoIter<Token>>,
}

fn parse(text: &str) -> Result<CopyCommand, ParseError> {
    let tokens: Vec<Token> = tokenize(text)
        .into_iter()
        .filter(|token| token.kind != TokenKind::Comment)
        .collect();
    let mut parser = Parser {
        text,
        tokens: tokens.into_iter().peekable(),
    };
    parser.expect("COPY")?;
    let first = parser.name("a table")?;
    let (keyspace, table) = if parser.accept(".") {
        (Some(first), parser.name("a table")?)
    } else {
        (None, first)
    };
    let columns = if parser.accept("(") {
        Some(parser.columns()?)
    } else {
        None
    };
    let direction = parser.direction()?;
    let file = parser.file(direction)?;
    let options = parser.options()?;
    if let Some((_, piece)) = parser.next() {
        return Err(ParseError::Invalid(format!(
            "expected the end of COPY, got '{piece}'"
        )));
    }
    let mut options = CopyOptions::new(direction, &options).map_err(ParseError::Invalid)?;
    options
        .choose_format(direction, file.as_deref())
        .map_err(ParseError::Invalid)?;
    Ok(CopyCommand {
        keyspace,
        table,
        columns,
        direction,
        file,
        options,
    })
}

impl Parser<'_> {
    fn next(&mut self) -> Option<(Token, String)> {
        let token = self.tokens.next()?;
        let piece = self.text.get(token.range.clone()).unwrap_or_default();
        Some((token, piece.to_owned()))
    }

    fn accept(&mut self, word: &str) -> bool {
        let text = self.text;
        let is_it = |token: &Token| {
            let piece = text.get(token.range.clone()).unwrap_or_default();
            piece.eq_ignore_ascii_case(word)
        };
        self.tokens.next_if(is_it).is_some()
    }

    fn expect(&mut self, word: &'static str) -> Result<(), ParseError> {
        if self.accept(word) {
            return Ok(());
        }
        Err(self.unexpected(word))
    }

    fn unexpected(&mut self, expected: &'static str) -> ParseError {
        match self.next() {
            Some((token, piece)) if !is_open(&token) => {
                ParseError::Invalid(format!("expected {expected}, got '{piece}'"))
            }
            Some(_) | None => ParseError::Incomplete(expected),
        }
    }

    fn name(&mut self, what: &'static str) -> Result<String, ParseError> {
        let is_name = |token: &Token| {
            matches!(
                token.kind,
                TokenKind::Identifier | TokenKind::Keyword | TokenKind::QuotedIdentifier
            )
        };
        match self.tokens.next_if(is_name) {
            Some(token) => {
                let piece = self.text.get(token.range).unwrap_or_default();
                Ok(match token.kind {
                    TokenKind::QuotedIdentifier => unquoted(piece, '"'),
                    _ => piece.to_lowercase(),
                })
            }
            None => Err(self.unexpected(what)),
        }
    }

    fn columns(&mut self) -> Result<Vec<String>, ParseError> {
        let mut columns = vec![self.name("a column")?];
        while self.accept(",") {
            columns.push(self.name("a column")?);
        }
        self.expect(")")?;
        Ok(columns)
    }

    fn direction(&mut self) -> Result<Direction, ParseError> {
        if self.accept("FROM") {
            return Ok(Direction::From);
        }
        if self.accept("TO") {
            return Ok(Direction::To);
        }
        Err(self.unexpected("FROM or TO"))
    }

    fn file(&mut self, direction: Direction) -> Result<Option<PathBuf>, ParseError> {
        let (expected, standard) = match direction {
            Direction::From => ("a file name in quotes, or STDIN", "STDIN"),
            Direction::To => ("a file name in quotes, or STDOUT", "STDOUT"),
        };
        if self.accept(standard) {
            return Ok(None);
        }
        let is_string = |token: &Token| token.kind == TokenKind::String;
        match self.tokens.next_if(is_string) {
            Some(token) => {
                let piece = self.text.get(token.range).unwrap_or_default();
                Ok(Some(PathBuf::from(unquoted(piece, '\''))))
            }
            None => Err(self.unexpected(expected)),
        }
    }

    fn options(&mut self) -> Result<Vec<(String, String)>, ParseError> {
        let mut options = Vec::new();
        if !self.accept("WITH") {
            return Ok(options);
        }
        loop {
            let Some((token, name)) = self.next() else {
                return Err(ParseError::Incomplete("an option"));
            };
            // Keywords are accepted, because NULL is the name of an option.
            if !name.chars().all(|c| c.is_ascii_alphabetic() || c == '_') || is_open(&token) {
                return Err(ParseError::Invalid(format!(
                    "expected an option, got '{name}'"
                )));
            }
            self.expect("=")?;
            options.push((name.to_ascii_uppercase(), self.value()?));
            if !self.accept("AND") {
                return Ok(options);
            }
        }
    }

    /// Parses an option value: a string, a word, or a number with an optional minus sign.
    fn value(&mut self) -> Result<String, ParseError> {
        let sign = if self.accept("-") { "-" } else { "" };
        match self.next() {
            None => Err(ParseError::Incomplete("a value")),
            Some((token, _)) if is_open(&token) => Err(ParseError::Incomplete("a value")),
            Some((token, piece)) => match token.kind {
                TokenKind::String => Ok(unquoted(&piece, '\'')),
                TokenKind::Symbol | TokenKind::Unknown => Err(ParseError::Invalid(format!(
                    "expected a value, got '{piece}'"
                ))),
                _ => Ok(format!("{sign}{piece}")),
            },
        }
    }
}

const fn is_open(token: &Token) -> bool {
    matches!(token.kind, TokenKind::Unterminated(_))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_names_and_options() {
        let command = CopyCommand::parse(
            "copy Shop.\"Carts\" (user, \"Item\") from '/tmp/it''s.csv' \
             with header = true and null='NA' and MAXROWS = -1 and delimiter='\\t'",
        )
        .unwrap();
        assert_eq!(command.keyspace.as_deref(), Some("shop"));
        assert_eq!(command.table, "Carts");
        assert_eq!(
            command.columns,
            Some(vec!["user".to_owned(), "Item".to_owned()])
        );
        assert_eq!(command.direction, Direction::From);
        assert_eq!(command.file, Some("/tmp/it's.csv".into()));
        let options = command.options;
        assert_eq!(options.header, Some(true));
        assert_eq!(
            (options.null.as_str(), options.delimiter),
            ("NA", Some(b'\t'))
        );
        assert_eq!(options.max_rows, None);
        let plain = CopyCommand::parse("COPY t TO STDOUT").unwrap();
        assert_eq!(
            (plain.keyspace, plain.columns, plain.file),
            (None, None, None)
        );
    }

    #[test]
    fn incomplete_commands_need_more_input() {
        for open in [
            "COPY",
            "COPY t",
            "COPY t (a,",
            "COPY t (a) FROM",
            "COPY t FROM 'fil",
            "COPY t TO 'x' WITH",
            "COPY t TO 'x' WITH NULL",
            "COPY t TO 'x' WITH NULL =",
            "COPY t TO 'x' WITH NULL = '' AND",
        ] {
            assert!(!is_complete_command(open), "{open}");
        }
        for whole in [
            "COPY t FROM STDIN",
            "COPY t FROM STDIN WITH HEADER",
            "COPY t FORM 'x'",
            "COPY t TO 'x' WITH A = 1",
        ] {
            assert!(is_complete_command(whole), "{whole}");
        }
    }

    #[test]
    fn syntax_errors_name_the_expected_token() {
        for (text, expected) in [
            ("COPY t", "expected FROM or TO at the end of COPY"),
            ("COPY t FORM 'x'", "expected FROM or TO, got 'FORM'"),
            (
                "COPY t FROM STDOUT",
                "expected a file name in quotes, or STDIN, got 'STDOUT'",
            ),
            ("COPY t TO 'x' 'y'", "expected the end of COPY, got ''y''"),
            (
                "COPY t TO 'x' WITH SPEED = 'high'",
                "Unrecognized COPY TO options: SPEED",
            ),
            (
                "COPY t TO 'x' WITH SKIPROWS = 1",
                "Unrecognized COPY TO options: SKIPROWS",
            ),
        ] {
            assert_eq!(CopyCommand::parse(text), Err(expected.to_owned()), "{text}");
        }
    }
}
