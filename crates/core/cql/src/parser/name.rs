//! Grammar rules for identifiers, qualified names, and string literals used as names.

use super::{Expected, Parsed, Parser};
use crate::ast::{NativeType, QualifiedName};
use crate::lexer::TokenKind;

/// Unquoted words that are names of columns but not of functions or user types.
pub(crate) const NO_FUNCTION_NAMES: [&str; 7] = [
    "cast",
    "distinct",
    "json",
    "key",
    "maxwritetime",
    "ttl",
    "writetime",
];

/// Words reserved as the names of future types.
pub(crate) const RESERVED_TYPE_NAMES: [&str; 7] = [
    "bitstring",
    "byte",
    "complex",
    "date",
    "enum",
    "interval",
    "macaddr",
];

impl Parser<'_> {
    /// Whether the token at lookahead `ahead` can be an identifier.
    pub(super) fn at_name(&self, ahead: usize) -> bool {
        match self.kind(ahead) {
            Some(TokenKind::Identifier | TokenKind::Keyword) => true,
            Some(TokenKind::QuotedIdentifier) => self.word(ahead) != "\"\"",
            _ => false,
        }
    }

    /// Whether the token at lookahead `ahead` can be a column name. Legacy tables may have a column
    /// named `""`.
    pub(super) fn at_column(&self, ahead: usize) -> bool {
        self.at_name(ahead) || self.kind(ahead) == Some(TokenKind::QuotedIdentifier)
    }

    /// Parses an identifier. An unquoted one is folded to lower case; a quoted one keeps its case.
    pub(super) fn identifier(&mut self) -> Parsed<String> {
        if !self.at_name(0) {
            self.note(0, || Expected::Name);
            return self.no_viable();
        }
        Ok(self.take_name())
    }

    /// The name of a column.
    pub(super) fn column(&mut self) -> Parsed<String> {
        if !self.at_column(0) {
            self.note(0, || Expected::Column);
            return self.no_viable();
        }
        Ok(self.take_name())
    }

    /// The name of an existing column in a schema statement, where it cannot be `""`.
    pub(super) fn defined_column(&mut self) -> Parsed<String> {
        self.note(0, || Expected::Column);
        self.identifier()
    }

    fn take_name(&mut self) -> String {
        let word = self.word(0);
        let quoted = self.kind(0) == Some(TokenKind::QuotedIdentifier);
        self.position += 1;
        if quoted {
            unquote(word, '"')
        } else {
            word.to_ascii_lowercase()
        }
    }

    /// Parses the name of a keyspace, table, index or similar object, and rejects a bind marker.
    pub(super) fn unbound_name(&mut self, kind: &str) -> Parsed<String> {
        if self.at("?") {
            let message = format!("Bind variables cannot be used for {kind} names");
            return Err(self.reject(message));
        }
        self.identifier()
    }

    /// `[keyspace.]name`.
    pub(super) fn qualified(&mut self, kind: &str) -> Parsed<QualifiedName> {
        if self.at_ahead(1, ".") {
            let keyspace = self.unbound_name("keyspace")?;
            self.expect(".")?;
            return Ok(QualifiedName::new(keyspace, self.unbound_name(kind)?));
        }
        Ok(QualifiedName::unqualified(self.unbound_name(kind)?))
    }

    pub(super) fn table_name(&mut self) -> Parsed<QualifiedName> {
        self.note_qualified(|| Expected::Table);
        self.qualified("table")
    }

    pub(super) fn keyspace_name(&mut self) -> Parsed<String> {
        self.note(0, || Expected::Keyspace);
        self.unbound_name("keyspace")
    }

    /// Parses `[keyspace.]name` of a user type. Native and reserved type names are rejected unless
    /// quoted.
    pub(super) fn user_type_name(&mut self) -> Parsed<QualifiedName> {
        self.note_qualified(|| Expected::UserType);
        let keyspace = if self.at_ahead(1, ".") {
            let keyspace = self.identifier()?;
            self.expect(".")?;
            Some(keyspace)
        } else {
            None
        };
        let unquoted = self.kind(0) != Some(TokenKind::QuotedIdentifier);
        let word = self.word(0).to_ascii_lowercase();
        let excluded = word != "key" && NO_FUNCTION_NAMES.contains(&word.as_str());
        if unquoted && (excluded || word == "count" || NativeType::from_name(&word).is_some()) {
            return self.no_viable();
        }
        if unquoted && RESERVED_TYPE_NAMES.contains(&word.as_str()) {
            let message = format!("Invalid (reserved) user type name {word}");
            return Err(self.reject(message));
        }
        Ok(QualifiedName {
            keyspace,
            name: self.identifier()?,
        })
    }

    /// If a function call begins at lookahead `ahead`, returns the number of tokens in its name.
    pub(super) fn at_call(&self, ahead: usize) -> Option<usize> {
        if self.at_function_word(ahead) && self.at_ahead(ahead + 1, "(") {
            return Some(1);
        }
        let qualified = self.at_name(ahead)
            && self.at_ahead(ahead + 1, ".")
            && self.at_function_word(ahead + 2)
            && self.at_ahead(ahead + 3, "(");
        qualified.then_some(3)
    }

    fn at_function_word(&self, ahead: usize) -> bool {
        if self.at_ahead(ahead, "TOKEN") {
            return true;
        }
        let quoted = self.kind(ahead) == Some(TokenKind::QuotedIdentifier);
        let word = self.word(ahead).to_ascii_lowercase();
        self.at_name(ahead) && (quoted || !NO_FUNCTION_NAMES.contains(&word.as_str()))
    }

    /// `[keyspace.]name` of a function or aggregate.
    pub(super) fn function_name(&mut self) -> Parsed<QualifiedName> {
        let keyspace = if self.at_ahead(1, ".") {
            let keyspace = self.keyspace_name()?;
            self.expect(".")?;
            Some(keyspace)
        } else {
            None
        };
        Ok(QualifiedName {
            keyspace,
            name: self.bare_function_name()?,
        })
    }

    /// The name of a function without its keyspace.
    pub(super) fn bare_function_name(&mut self) -> Parsed<String> {
        if !self.at_function_word(0) {
            self.note(0, || Expected::Name);
            return self.no_viable();
        }
        Ok(self.take_name())
    }

    /// A role: a name or a string.
    pub(super) fn role_name(&mut self) -> Parsed<String> {
        if self.kind(0) == Some(TokenKind::String) {
            return self.string();
        }
        self.unbound_name("role")
    }

    /// A user or identity: a word in the case it was written in, or a string.
    pub(super) fn user_name(&mut self) -> Parsed<String> {
        self.note(0, || Expected::Name);
        match self.kind(0) {
            Some(TokenKind::String) => self.string(),
            Some(TokenKind::Identifier) => {
                let name = self.word(0).to_owned();
                self.position += 1;
                Ok(name)
            }
            Some(TokenKind::QuotedIdentifier) => {
                let message = "Quoted strings are not supported for user names and identities";
                Err(self.reject(message))
            }
            _ => self.no_viable(),
        }
    }

    /// The content of a string literal.
    pub(super) fn string(&mut self) -> Parsed<String> {
        if self.kind(0) != Some(TokenKind::String) {
            self.note(0, || Expected::String);
            return Err(self.mismatch("STRING_LITERAL"));
        }
        let content = string_content(self.word(0));
        self.position += 1;
        Ok(content)
    }
}

/// Returns the content of a string literal, without quotes and escapes.
pub(super) fn string_content(literal: &str) -> String {
    let dollars = literal
        .strip_prefix("$$")
        .and_then(|rest| rest.strip_suffix("$$"));
    match dollars {
        Some(content) => content.to_owned(),
        None => unquote(literal, '\''),
    }
}

/// Removes the enclosing quotes and unescapes doubled quotes.
fn unquote(quoted: &str, quote: char) -> String {
    let inner = quoted.strip_prefix(quote).unwrap_or(quoted);
    let inner = inner.strip_suffix(quote).unwrap_or(inner);
    let doubled: String = [quote, quote].iter().collect();
    inner.replace(&doubled, quote.encode_utf8(&mut [0; 4]))
}
