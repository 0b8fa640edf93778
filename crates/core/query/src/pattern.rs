//! Matches text against the regular expression of a constraint, in linear time and within the request's deadline.

mod dialect;

use crate::budget::Budget;
use crate::error::invalid;
use quorate_types::RequestError;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson;
use regex_automata::{Anchored, Input, MatchKind};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;

const COMPILED_BYTES_MAX: usize = 1 << 20;
/// The memory for the states that one pattern builds while it matches.
const STATE_BYTES: usize = 64 << 10;
/// The memory for the compiled patterns of one thread.
const THREAD_BYTES_MAX: usize = 16 << 20;

thread_local! {
    static COMPILED: RefCell<BTreeMap<String, (DFA, Cache)>> = RefCell::default();
}

/// Returns whether all of `text` matches. Fails if the pattern is invalid.
pub(crate) fn matches(
    pattern: &str,
    text: &[u8],
    budget: &Budget<'_>,
) -> Result<bool, RequestError> {
    COMPILED.with_borrow_mut(|compiled| {
        if let Some((dfa, states)) = compiled.get_mut(pattern) {
            return run(dfa, states, text, budget);
        }
        budget.work(COMPILED_BYTES_MAX)?;
        let dfa = compile(pattern)?;
        let sizes = compiled.values().map(|(dfa, states)| {
            dfa.get_nfa().memory_usage() + states.memory_usage().max(STATE_BYTES)
        });
        if sizes.sum::<usize>() > THREAD_BYTES_MAX {
            compiled.clear();
        }
        let states = dfa.create_cache();
        let (dfa, states) = compiled.entry(pattern.to_owned()).or_insert((dfa, states));
        run(dfa, states, text, budget)
    })
}

fn compile(pattern: &str) -> Result<DFA, RequestError> {
    DFA::builder()
        .configure(
            DFA::config()
                .match_kind(MatchKind::All)
                .cache_capacity(STATE_BYTES)
                .skip_cache_capacity_check(true),
        )
        .thompson(thompson::Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX)))
        .build(&dialect::from_java(pattern))
        .map_err(|error| {
            let mut cause: &dyn Error = &error;
            while let Some(source) = cause.source() {
                cause = source;
            }
            if cause.downcast_ref::<thompson::BuildError>().is_some_and(|cause| cause.size_limit().is_some()) { return invalid(format!("The regular expression '{pattern}' is too large; limit the length with LENGTH() instead of a counted repetition")); } let cause = cause.to_string();
            let cause = cause.rsplit("error: ").next().unwrap_or_default();
            invalid(format!(
                "String '{pattern}' is not a valid regular expression: {cause}"
            ))
        })
}

fn run(
    dfa: &DFA,
    states: &mut Cache,
    text: &[u8],
    budget: &Budget<'_>,
) -> Result<bool, RequestError> {
    let mut state = dfa
        .start_state_forward(states, &Input::new(text).anchored(Anchored::Yes))
        .map_err(failed)?;
    for chunk in text.chunks(64) {
        budget.work(chunk.len() * dfa.get_nfa().states().len())?;
        for byte in chunk {
            state = dfa.next_state(states, state, *byte).map_err(failed)?;
        }
        if state.is_dead() {
            return Ok(false);
        }
    }
    Ok(dfa
        .next_eoi_state(states, state)
        .map_err(failed)?
        .is_match())
}

fn failed(error: impl Error) -> RequestError {
    RequestError::Server(format!("failed to match a regular expression: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            ("(a{1000}){1000}", "too large"),
        ] {
            let message = compile(pattern).unwrap_err().to_string();
            assert!(message.contains(cause), "{message}");
        }
    }
}
