//! Matches text against a pattern, with bounded work and within the request's deadline.

use super::compile::{Compiled, STATE_BYTES};
use super::{quoted, registry};
use crate::budget::Budget;
use crate::error::invalid;
use quorate_types::RequestError;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::{Anchored, Input};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Weak};

/// The memory for the matchers of one thread.
const THREAD_BYTES_MAX: usize = 16 << 20;
/// The number of times that one value may fill [`STATE_BYTES`]. A known state costs nanoseconds for each byte of the
/// value, and a new one up to a hundred microseconds.
const REFILLS_MAX: usize = 64;

thread_local! {
    static MATCHERS: RefCell<Matchers> = RefCell::default();
}

/// The DFA states that one thread has built. They are cheap to build again, unlike the compiled patterns.
#[derive(Default)]
struct Matchers {
    by_text: BTreeMap<String, Matcher>,
    bytes: usize,
}

struct Matcher {
    compiled: Weak<Compiled>,
    states: Cache,
    /// The most memory that the matcher has used. A cache keeps its allocations when it is cleared.
    bytes: usize,
}

/// Returns whether all of `text` matches. Fails if the pattern is invalid.
pub(crate) fn matches(
    pattern: &str,
    text: &[u8],
    budget: &Budget<'_>,
) -> Result<bool, RequestError> {
    MATCHERS.with_borrow_mut(|matchers| {
        let result = matchers.matches(pattern, text, budget);
        while matchers.bytes > THREAD_BYTES_MAX
            && let Some((_, evicted)) = matchers.by_text.pop_first()
        {
            matchers.bytes -= evicted.bytes;
        }
        result
    })
}

impl Matchers {
    fn matches(
        &mut self,
        pattern: &str,
        text: &[u8],
        budget: &Budget<'_>,
    ) -> Result<bool, RequestError> {
        if let Some(matcher) = self.by_text.get_mut(pattern)
            && let Some(compiled) = matcher.compiled.upgrade()
        {
            let result = run(pattern, &compiled.dfa, &mut matcher.states, text, budget);
            self.bytes += matcher.measure_growth(pattern);
            return result;
        }
        let compiled = registry::get(pattern)?;
        budget.work(compiled.bytes)?;
        let mut matcher = Matcher {
            compiled: Arc::downgrade(&compiled),
            states: compiled.dfa.create_cache(),
            bytes: 0,
        };
        let result = run(pattern, &compiled.dfa, &mut matcher.states, text, budget);
        self.bytes += matcher.measure_growth(pattern);
        if let Some(outdated) = self.by_text.insert(pattern.to_owned(), matcher) {
            self.bytes -= outdated.bytes;
        }
        result
    }
}

impl Matcher {
    /// Updates `bytes`, and returns the increase.
    fn measure_growth(&mut self, pattern: &str) -> usize {
        let mut bytes = size_of::<Compiled>() + pattern.len() + self.states.memory_usage();
        if self.states.clear_count() > 0 {
            bytes = bytes.max(STATE_BYTES);
        }
        let growth = bytes.saturating_sub(self.bytes);
        self.bytes += growth;
        growth
    }
}

fn run(
    pattern: &str,
    dfa: &DFA,
    states: &mut Cache,
    text: &[u8],
    budget: &Budget<'_>,
) -> Result<bool, RequestError> {
    let earlier_refills = states.clear_count();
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
        if states.clear_count() - earlier_refills > REFILLS_MAX {
            return Err(invalid(format!(
                "Matching a value of {} bytes against the regular expression {} builds more than {} bytes of states: use a shorter value or a simpler expression",
                text.len(),
                quoted(pattern),
                REFILLS_MAX * STATE_BYTES
            )));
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
    fn a_value_that_keeps_building_states_is_refused() {
        // The smallest cache holds only a few states, so a short value is enough.
        let config = DFA::config()
            .cache_capacity(0)
            .skip_cache_capacity_check(true);
        let pattern = "[01]*1[01]{12}";
        let dfa = DFA::builder().configure(config).build(pattern).unwrap();
        let check = |text: &[u8]| {
            run(
                pattern,
                &dfa,
                &mut dfa.create_cache(),
                text,
                &Budget::default(),
            )
        };
        assert_eq!(check(&b"0".repeat(50_000)), Ok(false));
        let varied: Vec<u8> = (0..4_096)
            .flat_map(|number| format!("{number:012b}").into_bytes())
            .collect();
        let message = check(&varied).unwrap_err().to_string();
        assert!(message.contains("134217728 bytes of states"), "{message}");
    }
}
