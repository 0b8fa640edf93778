//! Prints a syntax tree as CQL: `Display` for every node, in one canonical spelling.
//!
//! Keywords are upper case, functions and types are lower case, names are quoted only if necessary,
//! and optional words without effect are omitted. `{:#}` uses the multi-line layout of DESCRIBE. A
//! tree that the parser cannot produce still prints as text with the same meaning, except that an
//! empty list where the grammar requires an item prints as text that does not parse.
//!
//! # Invariants
//!
//! * **PR1** A parsed tree prints to text that parses to an equal tree.
//! * **PR2** Markers print in the order of their numbers, so they are numbered the same again.

mod access;
mod expression;
mod modify;
mod schema;
mod select;
mod service_level;
mod statement;
mod transaction;

use crate::ast::{Expression, QualifiedName};
use crate::quote::quote_identifier;
use std::fmt;
use std::fmt::{Display, Formatter};

/// Writes `items` with `separator` between them.
fn separated<T: Display>(f: &mut Formatter<'_>, items: &[T], separator: &str) -> fmt::Result {
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            f.write_str(separator)?;
        }
        write!(f, "{item}")?;
    }
    Ok(())
}

/// `open a, b close`.
fn enclosed<T: Display>(
    f: &mut Formatter<'_>,
    open: &str,
    items: &[T],
    close: &str,
) -> fmt::Result {
    f.write_str(open)?;
    separated(f, items, ", ")?;
    f.write_str(close)
}

/// Writes a USING clause with a leading space, unless no option has a value.
fn using(f: &mut Formatter<'_>, options: &[(&str, Option<&Expression>)]) -> fmt::Result {
    let marker_index = |term: &Expression| match term {
        Expression::Marker(marker) => Some(marker.index),
        _ => None,
    };
    let mut present: Vec<(&str, &Expression)> = options
        .iter()
        .filter_map(|(word, term)| Some((*word, (*term)?)))
        .collect();
    // PR2: markers keep the order they were written in.
    let markers = present.iter().filter_map(|(_, term)| marker_index(term));
    if !markers.is_sorted() {
        present.sort_by_key(|(_, term)| marker_index(term));
    }
    for (position, (word, term)) in present.into_iter().enumerate() {
        let keyword = if position == 0 { "USING" } else { "AND" };
        write!(f, " {keyword} {word} {term}")?;
    }
    Ok(())
}

/// An identifier that is quoted when displayed, if necessary.
struct Name<'a>(&'a str);

impl Display for Name<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&quote_identifier(self.0))
    }
}

/// Wraps each identifier in a `Name`.
fn names(names: &[String]) -> Vec<Name<'_>> {
    names.iter().map(|name| Name(name)).collect()
}

/// Displays two values with a separator between them.
struct Pair<'a, A, B>(&'a A, &'static str, &'a B);

impl<A: Display, B: Display> Display for Pair<'_, A, B> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}", self.0, self.1, self.2)
    }
}

/// `k: v` pairs.
fn entries<A, B>(pairs: &[(A, B)]) -> Vec<Pair<'_, A, B>> {
    pairs
        .iter()
        .map(|(key, value)| Pair(key, ": ", value))
        .collect()
}

/// Returns `words` if `present`, and an empty string otherwise.
fn optional(present: bool, words: &'static str) -> &'static str {
    if present { words } else { "" }
}

/// A qualified name whose last part is quoted by `quote`.
fn qualified(
    f: &mut Formatter<'_>,
    name: &QualifiedName,
    quote: fn(&str) -> String,
) -> fmt::Result {
    if let Some(keyspace) = &name.keyspace {
        write!(f, "{}.", Name(keyspace))?;
    }
    f.write_str(&quote(&name.name))
}

impl Display for QualifiedName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        qualified(f, self, quote_identifier)
    }
}

#[cfg(test)]
mod tests;
