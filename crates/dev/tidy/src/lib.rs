//! Repository checks that the compiler and clippy cannot perform.
//!
//! | Module | Reports |
//! |---|---|
//! | [`dependencies`] | a dependency on a higher layer, RocksDB outside its crate, a crate without the shared lints |
//! | [`bugs`] | a `ProtocolBug` that no test turns on |
//! | [`features`] | a Cargo feature that could change the server |
//! | [`layers`] | a module of a large crate that imports from a higher layer |
//! | [`cycles`] | a new import cycle among the modules of a crate |
//! | [`methods`] | too many methods on a type, or a `Deref` to the node's context |
//! | [`mentions`] | a further file of the node that names change feeds or transactions |
//! | [`sources`] | a file without `//!`, leftover debugging code, tasks without an issue, machine-specific paths |
//! | [`invariants`] | a duplicate or undefined invariant id, an invariant that no assertion or test checks |
//! | [`documents`] | dead relative links, oversized files |
//! | [`words`] | a guide, a runbook or a whole manual with too many words |
//! | [`limits`] | an error message that the reference of limits quotes, but the source lacks |
//! | [`steps`] | (notes only) steps of the write and read paths that differ between code and document |
//! | [`lengths`] | (notes only) the longest functions and files |
//!
//! Every check is a function from text to [`Finding`]s and performs no I/O. [`repository`] reads the tree and calls
//! them, so start reading there. The binary prints the findings, and the test `tests/repository.rs` runs the same
//! checks, so `cargo test` and `cargo run -p quorate-tidy` always agree.

pub mod bugs;
pub mod cycles;
pub mod dependencies;
pub mod documents;
pub mod features;
pub mod invariants;
pub mod layers;
pub mod lengths;
pub mod limits;
pub mod mentions;
pub mod methods;
mod modules;
pub mod repository;
pub mod sources;
pub mod steps;
mod tokens;
pub mod words;

use std::fmt;

/// A problem to fix, and its location.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The file or crate, relative to the top of the repository.
    pub place: String,
    /// The line, counted from one; absent when the whole file is meant.
    pub line: Option<usize>,
    /// The problem and how to fix it.
    pub message: String,
}

impl Finding {
    /// A finding about a whole file or crate.
    pub fn whole(place: &str, message: impl Into<String>) -> Self {
        Self {
            place: place.to_owned(),
            line: None,
            message: message.into(),
        }
    }

    /// A finding about one line, counted from one.
    pub fn at(place: &str, line: usize, message: impl Into<String>) -> Self {
        Self {
            place: place.to_owned(),
            line: Some(line),
            message: message.into(),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "{}:{line}: {}", self.place, self.message),
            None => write!(f, "{}: {}", self.place, self.message),
        }
    }
}

/// Whether `text[at..at + len]` stands alone, not inside a longer word.
fn is_whole_word(text: &str, at: usize, len: usize) -> bool {
    let word = |c: char| c.is_alphanumeric() || c == '_';
    let before = text.get(..at).and_then(|t| t.chars().next_back());
    let after = text.get(at + len..).and_then(|t| t.chars().next());
    !before.is_some_and(word) && !after.is_some_and(word)
}
