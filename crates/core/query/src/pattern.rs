//! The regular expressions of constraints.
//!
//! A node compiles the [`Patterns`] of a schema before it publishes that schema, so a write only matches. The limits are
//! checked when a pattern is defined. The metadata log does not check them, so the patterns of earlier releases stay valid.

mod compile;
mod dialect;
mod folding;
mod matching;
mod registry;

pub(crate) use matching::matches;

use crate::error::invalid;
use compile::{Compiled, Limits};
use quorate_cluster::{Constraint, Metadata, Subject};
use quorate_types::RequestError;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// The memory for the distinct patterns of a schema.
const SCHEMA_BYTES_MAX: usize = 64 << 20;

/// The part of a pattern that an error quotes. Clients get 1,000 bytes of a message, and the cause comes last.
const QUOTED_BYTES_MAX: usize = 100;

/// Returns a pattern in quotes, or its beginning if it is long.
fn quoted(pattern: &str) -> String {
    let (start, rest) = pattern.split_at(pattern.floor_char_boundary(QUOTED_BYTES_MAX));
    let ellipsis = if rest.is_empty() { "" } else { "..." };
    format!("'{start}{ellipsis}'")
}

/// The patterns of a schema. Once compiled, they stay so while this value exists.
#[derive(Default)]
pub struct Patterns {
    texts: BTreeSet<String>,
    compiled: Vec<Arc<Compiled>>,
    /// The memory of `compiled`, or more than the limit if some patterns are left out.
    bytes: usize,
}

impl Patterns {
    /// Lists the patterns of a schema, without compiling them.
    pub fn of(metadata: &Metadata) -> Self {
        let constraints = metadata
            .keyspaces
            .values()
            .flat_map(|keyspace| keyspace.tables.values())
            .flat_map(|table| table.constrained_columns())
            .flat_map(|column| &column.constraints);
        Self {
            texts: texts_of(constraints)
                .into_iter()
                .map(str::to_owned)
                .collect(),
            ..Self::default()
        }
    }

    /// Returns whether both have the same patterns.
    pub fn is_same(&self, other: &Self) -> bool {
        self.texts == other.texts
    }

    /// Compiles the patterns that are not yet compiled in this process, which can take seconds. If the schema exceeds
    /// the limit on memory, as one from an earlier release can, the remaining patterns are compiled when they are used.
    #[must_use]
    pub fn compile(self) -> Self {
        self.compile_within(SCHEMA_BYTES_MAX)
    }

    fn compile_within(mut self, bytes_max: usize) -> Self {
        // A write reports the error of a pattern that does not compile.
        for compiled in self
            .texts
            .iter()
            .filter_map(|text| registry::get(text).ok())
        {
            self.bytes += compiled.bytes;
            if self.bytes > bytes_max {
                break;
            }
            self.compiled.push(compiled);
        }
        self
    }

    /// Checks that these patterns can be added. Calls `check_deadline` before it compiles each.
    pub(crate) fn check_new(
        self,
        texts: &BTreeSet<&str>,
        check_deadline: &mut dyn FnMut() -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        self.check_within(texts, SCHEMA_BYTES_MAX, check_deadline)
    }

    fn check_within(
        self,
        texts: &BTreeSet<&str>,
        bytes_max: usize,
        check_deadline: &mut dyn FnMut() -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        let existing = self.compile_within(bytes_max);
        let mut bytes = existing.bytes;
        for text in texts.iter().filter(|text| !existing.texts.contains(**text)) {
            check_deadline()?;
            bytes += registry::share(text, compile::compile(text, Limits::NEW)?).bytes;
            if bytes > bytes_max {
                return Err(invalid(format!(
                    "The regular expressions of all tables would compile to more than {bytes_max} bytes; equal expressions count once. Limit lengths with LENGTH() instead of counted repetitions"
                )));
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Patterns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Patterns")
            .field("compiled", &self.compiled.len())
            .field("bytes", &self.bytes)
            .finish_non_exhaustive()
    }
}

/// Returns the distinct patterns of these constraints.
pub(crate) fn texts_of<'a>(constraints: impl Iterator<Item = &'a Constraint>) -> BTreeSet<&'a str> {
    constraints
        .filter_map(|constraint| match constraint {
            Constraint::Compare {
                subject: Subject::Regexp,
                bound,
                ..
            } => Some(bound.as_str()),
            _ => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::Budget;

    fn schema_with(texts: &[&str]) -> Patterns {
        Patterns {
            texts: texts.iter().copied().map(str::to_owned).collect(),
            ..Patterns::default()
        }
    }

    fn check(existing: &[&str], new: &str, bytes_max: usize) -> Result<(), String> {
        schema_with(existing)
            .check_within(&BTreeSet::from([new]), bytes_max, &mut || Ok(()))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn the_whole_text_must_match() {
        let long = "a".repeat(100_000);
        for (pattern, text, expected) in [
            ("a|ab", "ab", true),
            ("a+?", "aa", true),
            ("a", "ab", false),
            ("b", "ab", false),
            ("", "", true),
            ("^a$", "a", true),
            (r"\w", "ä", false),
            (r"[\w.-]+", "a.b", true),
            (r"[^\d]", "ä", true),
            (r"\\d", r"\d", true),
            (r"\<\p{L}\>", "<ä>", true),
            ("(a*)*b", &long, false),
            (r"(?i)\w+", "Kate", true),
            (r"(?i)\w+", "\u{212a}ate", false),
            ("(?i)[a-z]+", "\u{17f}am", false),
            ("(?i)k+", "kK", true),
            ("(?i)k", "\u{212a}", false),
            ("(?i)[^k]", "K", false),
            ("(?i)[^k]", "\u{212a}", true),
            ("(?i:a)b", "AB", false),
            ("(?ix) [a b] \\  c", "B C", true),
            ("(?i)ä", "Ä", false),
            ("(?iu)ä", "Ä", true),
            (r"(?i)\x{212a}", "k", false),
            ("(?iu)k", "\u{212a}", true),
            ("(?i)[a-z&&[^k]]", "K", false),
            ("(?i)[a-z--k]", "J", true),
            ("(?i)[:alpha:]", "H", true),
            (r"(?i)\p{Lu}+", "aÄ", true),
            (r"(?i)\p{Lu}", "ä", false),
            (r"(?iu)\p{Lu}", "ä", true),
            (r"(?iu)\P{Ll}", "Ä", false),
            (r"(?ix)\pL # a letter", "ä", true),
            ("a.b", "a\rb", false),
            ("a[.]b", "a.b", true),
            ("(?s)a.b", "a\rb", true),
        ] {
            assert_eq!(
                matches(pattern, text.as_bytes(), &Budget::default()),
                Ok(expected),
                "{pattern}"
            );
        }
    }

    #[test]
    fn an_invalid_pattern_is_explained() {
        for (pattern, cause) in [
            ("(", "unclosed group"),
            ("(?=a)", "look-around"),
            (r"(?i)\p{Unknown}", "property value not found"),
            ("(a{1000}){1000}", "compiles to more than 2097152 bytes"),
        ] {
            let message = check(&[], pattern, SCHEMA_BYTES_MAX).unwrap_err();
            assert!(message.contains(cause), "{message}");
        }
    }

    #[test]
    fn the_error_for_a_long_pattern_has_room_for_its_cause() {
        for (end, cause) in [("(", "unclosed group"), ("(a{1000}){1000}", "compiles to")] {
            let pattern = format!("a{}{end}", "ä".repeat(1_000));
            let message = check(&[], &pattern, SCHEMA_BYTES_MAX).unwrap_err();
            assert!(message.contains(cause) && message.len() < 400, "{message}");
        }
    }

    #[test]
    fn a_thread_does_not_compile_the_patterns_of_the_schema_again() {
        let pattern = r"\p{L}{1,3}/shared";
        let patterns = schema_with(&[pattern]).compile();
        let allocations = allocation_counter::measure(|| {
            let is_match = matches(pattern, b"Ada/shared", &Budget::default());
            assert_eq!(is_match, Ok(true));
        });
        // Compiling allocates for each of about a thousand states.
        assert!(allocations.count_total < 200, "{allocations:?}");
        let shared = registry::get(pattern).unwrap();
        assert!(Arc::ptr_eq(&shared, &patterns.compiled[0]));
    }

    #[test]
    fn case_folding_is_limited_only_for_new_patterns() {
        let ascii = format!("(?i){}", r"\p{Any}".repeat(100));
        assert_eq!(check(&[], &ascii, SCHEMA_BYTES_MAX), Ok(()));
        let unicode = format!("(?iu){}", r"\p{Any}".repeat(110));
        let message = check(&[], &unicode, SCHEMA_BYTES_MAX).unwrap_err();
        assert!(
            message.contains("more than 1000000 characters"),
            "{message}"
        );
        let is_match = matches(&unicode, &[b'a'; 110], &Budget::default());
        assert_eq!(is_match, Ok(true));
    }

    #[test]
    fn a_schema_over_the_limit_keeps_its_patterns_but_gets_no_more() {
        let existing = ["a{1000}", "b{1000}"];
        let bytes = schema_with(&existing).compile().bytes;
        assert_eq!(check(&existing, "c", 2 * bytes), Ok(()));
        let message = check(&existing, "c", bytes).unwrap_err();
        assert!(message.contains("of all tables"), "{message}");
        assert_eq!(check(&existing, "b{1000}", bytes - 1), Ok(()));
        let kept = schema_with(&existing).compile_within(bytes - 1);
        assert_eq!(kept.compiled.len(), 1);
    }
}
