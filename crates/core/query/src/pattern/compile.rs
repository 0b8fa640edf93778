//! Compiles one pattern into a lazy DFA, within limits on memory and work.

use super::{dialect, quoted};
use crate::error::invalid;
use quorate_types::RequestError;
use regex_automata::MatchKind;
use regex_automata::hybrid::dfa::DFA;
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::syntax;
use std::error::Error;

/// The memory for the states that one pattern builds while it matches. When it is full, the states are discarded.
pub(super) const STATE_BYTES: usize = 2 << 20;
/// The scratch memory that matching needs for each state of the NFA.
const SCRATCH_BYTES_PER_NFA_STATE: usize = 20;
/// The parser's default limit, which applies to the pattern as it was written, plus the levels that `dialect` adds.
const REWRITTEN_DEPTH_MAX: u32 = 260;

/// The limits of one pattern.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    bytes: usize,
    folding_work: usize,
}

impl Limits {
    /// The limits of a pattern that is being defined. Release 0.5.0 allowed 1 MiB, but its `.` was a third smaller.
    pub(super) const NEW: Self = Self {
        bytes: 2 << 20,
        folding_work: 1_000_000,
    };
    /// The limits of a pattern of the schema. They admit all that release 0.5.0 accepted, which folded case differently.
    pub(super) const STORED: Self = Self {
        bytes: 8 << 20,
        folding_work: usize::MAX,
    };
}

/// A compiled pattern.
pub(super) struct Compiled {
    pub(super) dfa: DFA,
    /// Its memory, plus a byte for each folded character, so that a limit on the sum also limits the time to compile.
    pub(super) bytes: usize,
}

pub(super) fn compile(pattern: &str, limits: Limits) -> Result<Compiled, RequestError> {
    let too_large = |advice: String| {
        invalid(format!(
            "The regular expression {} is too large: {advice}",
            quoted(pattern)
        ))
    };
    let malformed = |cause: &str| {
        invalid(format!(
            "String {} is not a valid regular expression: {cause}",
            quoted(pattern)
        ))
    };
    let rewritten = match dialect::from_java(pattern, limits.folding_work) {
        Ok(rewritten) => rewritten,
        Err(dialect::Refusal::Syntax(cause)) => return Err(malformed(&cause)),
        Err(dialect::Refusal::TooMuchFolding) => {
            return Err(too_large(format!(
                "it ignores the case of more than {} characters; use (?i) only for the parts that need it",
                limits.folding_work
            )));
        }
    };
    let config = thompson::Config::new()
        .which_captures(WhichCaptures::None)
        .nfa_size_limit(Some(limits.bytes));
    let built = thompson::Compiler::new()
        .syntax(syntax::Config::new().nest_limit(REWRITTEN_DEPTH_MAX))
        .configure(config)
        .build(&rewritten.text);
    let nfa = match built {
        Ok(nfa) => nfa,
        Err(error) if error.size_limit().is_some() => {
            return Err(too_large(format!(
                "it compiles to more than {} bytes; limit the length with LENGTH() instead of a counted repetition",
                limits.bytes
            )));
        }
        Err(error) => return Err(malformed(&cause_of(&error))),
    };
    let bytes = size_of::<Compiled>() + pattern.len() + nfa.memory_usage() + rewritten.work;
    let config = DFA::config()
        .match_kind(MatchKind::All)
        .cache_capacity(STATE_BYTES + SCRATCH_BYTES_PER_NFA_STATE * nfa.states().len())
        .skip_cache_capacity_check(true);
    let dfa = DFA::builder()
        .configure(config)
        .build_from_nfa(nfa)
        .map_err(|error| malformed(&cause_of(&error)))?;
    Ok(Compiled { dfa, bytes })
}

/// Returns the message of the innermost error, without the copy of the rewritten pattern.
fn cause_of(mut error: &dyn Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    let message = error.to_string();
    let cause = message.rsplit("error: ").next().unwrap_or_default();
    cause.to_owned()
}
