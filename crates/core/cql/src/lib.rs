//! The CQL lexer, parser and printer. They convert between text and syntax trees, without a schema.
//!
//! ```text
//!   text ──tokenize──▶ Token* ──parse_statement──▶ Statement ──Display──▶ text
//!     └──split_statements──▶ ScriptStatement*              └──bind_markers──▶ BindMarker*
//! ```
//!
//! The parser accepts all of CQL 3.4.7, including statements that Quorate does not execute, so that
//! those can be rejected by [`name`](ast::Statement::name), and the transactions of Cassandra 6.
//! `EXPLAIN [CONSISTENCY] statement` and `SETTLE ticket` are Quorate extensions.
//!
//! ```
//! use quorate_cql::ast::Statement;
//! use quorate_cql::parse_statement;
//!
//! let statement = parse_statement("select * from Flights where id=? limit 10;")?;
//! assert_eq!(statement.to_string(), "SELECT * FROM flights WHERE id = ? LIMIT 10");
//! assert_eq!(statement.bind_markers().len(), 1);
//!
//! let error = parse_statement("SELEC 1").unwrap_err();
//! assert_eq!(error.to_string(), "line 1:0 no viable alternative at input 'SELEC' ([SELEC]...)");
//! # Ok::<(), quorate_cql::SyntaxError>(())
//! ```
//!
//! **Invariant:** no text, however malformed, makes this crate panic, recurse deeply or take
//! more than linear time.

pub mod ast;
mod error;
mod keywords;
mod lexer;
mod markers;
mod names;
mod parser;
mod printer;
mod quote;
mod redact;
mod script;

pub use error::SyntaxError;
pub use keywords::{KEYWORDS, RESERVED_KEYWORDS};
pub use lexer::{Token, TokenKind, Unterminated, tokenize, tokens};
pub use names::Names;
pub use parser::{
    Expected, NESTING_MAX, OPERATORS_MAX, TOKENS_MAX, count_tokens, expected_after,
    parse_statement, parse_type,
};
pub use quote::{quote_identifier, quote_string};
pub use redact::{REDACTED_BYTES_MAX, redact};
pub use script::{Ending, ScriptStatement, abbreviate, next_statement, split_statements};
