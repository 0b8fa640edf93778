//! Redaction: the text of a statement without its literals, for logs and statistics.
//!
//! The statement is printed, which removes comments and differences in spelling, and the printed text is
//! scanned again. Literals are recognized by their tokens, so a new clause of the grammar is redacted without a
//! change here.
//!
//! # Invariants
//!
//! * **RDC1** The result contains no literal, except the name of a user and the booleans of a role.
//! * **RDC2** The result is one line of at most [`REDACTED_BYTES_MAX`] bytes, without control characters.

use crate::ast::{RoleStatement, Statement, TransactionCondition};
use crate::lexer::{TokenKind, tokens};
use crate::parse_statement;

/// The maximum length of a redacted text. A longer one is cut, and ends with `...`.
pub const REDACTED_BYTES_MAX: usize = 1_024;
const ELLIPSIS: &str = "...";

/// Returns the redacted form of a statement, or `None` if it does not parse. No part of such a text is safe
/// to show, because a missing quote turns values into names.
pub fn redact(text: &str) -> Option<String> {
    Some(parse_statement(text).ok()?.redacted())
}

impl Statement {
    /// Returns the statement with `?` in place of each literal. Consecutive equal items of an `IN` list, a
    /// collection, a batch or a transaction appear once, so that the text does not depend on their number.
    pub fn redacted(&self) -> String {
        self.redacted_unless(|_| true)
    }

    /// Like [`Self::redacted`], but also replaces each name for which `is_known` is false, except that of a function or
    /// a marker. In a statement that was not planned, such a name may be a value with the wrong quotes.
    pub fn redacted_unless(&self, is_known: impl Fn(&str) -> bool) -> String {
        let redactor = Redactor {
            keeps_booleans: matches!(self, Self::Roles(_)),
            keeps_next_string: matches!(
                self,
                Self::Roles(
                    RoleStatement::CreateUser(_)
                        | RoleStatement::AlterUser(_)
                        | RoleStatement::DropUser(_)
                )
            ),
            keeps_strings: matches!(
                self,
                Self::Roles(
                    RoleStatement::AddIdentity(_)
                        | RoleStatement::DropIdentity(_)
                        | RoleStatement::CidrGroup(_)
                )
            ),
            ..Redactor::default()
        };
        redactor.run(&self.to_string(), is_known)
    }
}

impl TransactionCondition {
    /// Returns the condition with `?` in place of each literal.
    pub fn redacted(&self) -> String {
        Redactor::default().run(&self.to_string(), |_| true)
    }
}

#[derive(Default)]
struct Redactor {
    /// Set for role statements: an audit record must show `SUPERUSER = true`.
    keeps_booleans: bool,
    /// Set for user statements, whose first string is the name of the user.
    keeps_next_string: bool,
    /// Set for statements about identities and CIDR groups, whose strings are all names.
    keeps_strings: bool,
    output: String,
    /// The open brackets and the open batch, innermost last.
    lists: Vec<List>,
}

/// A list in the output. Its items are separated by two bytes: a comma or semicolon, and a space.
struct List {
    drops_repeats: bool,
    is_batch: bool,
    /// The offset of the previous item.
    previous: Option<usize>,
    /// The offset of the current item.
    current: usize,
}

const SEPARATOR_BYTES: usize = 2;

impl Redactor {
    fn run(mut self, printed: &str, is_known: impl Fn(&str) -> bool) -> String {
        let (mut end, mut last, mut is_batch) = (0, "", false);
        for token in tokens(printed) {
            // A repeated item at the end may still be dropped, which at most halves the output.
            if self.output.len() > 4 * REDACTED_BYTES_MAX {
                break;
            }
            let is_marker = last == ":" && token.range.start == end;
            if token.range.start > end {
                self.output.push(' ');
            }
            end = token.range.end;
            let text = printed.get(token.range).unwrap_or_default();
            match text {
                "BEGIN" => is_batch = true,
                "INSERT" | "UPDATE" | "DELETE" if is_batch && self.lists.is_empty() => {
                    self.open_list(true, true);
                }
                "," | ";" => self.end_item(text == ";"),
                ")" | "]" | "}" => {
                    self.end_item(false);
                    self.lists.pop();
                }
                _ => {}
            }
            let is_function = printed.as_bytes().get(end) == Some(&b'(');
            let name = match token.kind {
                TokenKind::Identifier => Some(text.to_owned()),
                TokenKind::QuotedIdentifier => text
                    .get(1..text.len() - 1)
                    .map(|name| name.replace("\"\"", "\"")),
                _ => None,
            };
            if name.is_some_and(|name| !is_function && !is_marker && !is_known(&name)) {
                self.output.push('?');
            } else {
                self.push(token.kind, text);
            }
            if matches!(text, "(" | "[" | "{") {
                self.open_list(text != "(" || last == "IN", false);
            }
            last = text;
        }
        shortened(self.output)
    }

    fn push(&mut self, kind: TokenKind, text: &str) {
        let is_kept = match kind {
            TokenKind::ReservedKeyword => !matches!(text, "NaN" | "Infinity"),
            TokenKind::Keyword
            | TokenKind::Identifier
            | TokenKind::QuotedIdentifier
            | TokenKind::Symbol => true,
            TokenKind::String => self.keeps_strings || std::mem::take(&mut self.keeps_next_string),
            TokenKind::Boolean => self.keeps_booleans,
            TokenKind::Integer
            | TokenKind::Float
            | TokenKind::Uuid
            | TokenKind::Hex
            | TokenKind::Duration
            | TokenKind::Comment
            | TokenKind::Unterminated(_)
            | TokenKind::Unknown => false,
        };
        if !is_kept {
            // A sign belongs to the literal. The operator for subtraction is printed with a space after it.
            if self.output.ends_with('-') {
                self.output.pop();
            }
            self.output.push('?');
            return;
        }
        for character in text.chars().take(REDACTED_BYTES_MAX) {
            if changes_layout(character) {
                self.output.extend(character.escape_default());
            } else {
                self.output.push(character);
            }
        }
    }

    fn open_list(&mut self, drops_repeats: bool, is_batch: bool) {
        self.lists.push(List {
            drops_repeats,
            is_batch,
            previous: None,
            current: self.output.len(),
        });
    }

    /// Ends the current item of the innermost list, and removes it if it repeats the previous one.
    fn end_item(&mut self, is_statement: bool) {
        let innermost = self.lists.last_mut();
        let Some(list) = innermost.filter(|it| it.drops_repeats && it.is_batch == is_statement)
        else {
            return;
        };
        let separator = list.current.saturating_sub(SEPARATOR_BYTES);
        let previous = list.previous.and_then(|at| self.output.get(at..separator));
        if previous.is_some() && previous == self.output.get(list.current..) {
            self.output.truncate(separator);
        } else {
            list.previous = Some(list.current);
        }
        list.current = self.output.len() + SEPARATOR_BYTES;
    }
}

/// Returns whether a character is a control character, a line separator or a bidirectional control.
fn changes_layout(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

fn shortened(mut text: String) -> String {
    if text.len() > REDACTED_BYTES_MAX {
        text.truncate(text.floor_char_boundary(REDACTED_BYTES_MAX - ELLIPSIS.len()));
        text.push_str(ELLIPSIS);
        text.shrink_to_fit();
    }
    text
}

#[cfg(test)]
mod tests;
