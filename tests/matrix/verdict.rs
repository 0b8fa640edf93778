//! Compares the violations of a run with the exceptions, and describes every difference.

use crate::cell::{Cell, matches};
use crate::condition::{Condition, name_of};
use crate::exceptions::EXCEPTIONS;
use crate::history::History;
use crate::rules::{self, Breach, Violation};
use crate::trial::Trial;

/// The cells that break a rule for one reason. Each list holds patterns, in which `*` stands for any text. A pattern
/// that begins with `!` excludes its matches.
pub(crate) struct Exception {
    pub(crate) kind: Kind,
    pub(crate) breaches: &'static [Breach],
    pub(crate) conditions: &'static [&'static str],
    pub(crate) operations: &'static [&'static str],
    pub(crate) levels: &'static [&'static str],
    pub(crate) reason: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// No reasonable design avoids the violation.
    Limit,
    /// The product is wrong. A release has no such entry.
    KnownFault,
}

impl Exception {
    fn covers(&self, conditions: &[Condition], cell: &Cell) -> bool {
        let any = |patterns: &[&str], name: &str| {
            let mut excluded = patterns
                .iter()
                .filter_map(|pattern| pattern.strip_prefix('!'));
            patterns.iter().any(|pattern| matches(pattern, name))
                && !excluded.any(|pattern| matches(pattern, name))
        };
        let is_under = conditions
            .iter()
            .any(|condition| any(self.conditions, condition.name))
            || any(self.conditions, &name_of(conditions));
        is_under
            && any(self.operations, &cell.operation.name())
            && any(self.levels, cell.level_name())
    }
}

/// Returns the violations of a cell that no exception covers.
fn unexcused(conditions: &[Condition], cell: &Cell, history: &History) -> Vec<Violation> {
    let mut violations = rules::check(history);
    violations.retain(|violation| {
        !EXCEPTIONS.iter().any(|exception| {
            exception.breaches.contains(&violation.breach) && exception.covers(conditions, cell)
        })
    });
    violations
}

fn is_proven(violation: &Violation, history: &History) -> bool {
    !violation.breach.may_be_load() || history.trial == Trial::Last
}

/// Returns the violation for which a cell needs another trial.
pub(crate) fn doubt(conditions: &[Condition], cell: &Cell, history: &History) -> Option<Violation> {
    let mut violations = unexcused(conditions, cell, history).into_iter();
    violations.find(|violation| !is_proven(violation, history))
}

/// Returns a message for each proven violation without an exception, and for each exception without a
/// violation. `is_complete` states whether these are all cells of the condition.
pub(crate) fn problems(
    conditions: &[Condition],
    cells: &[Cell],
    histories: &[History],
    is_complete: bool,
) -> Vec<String> {
    let condition = name_of(conditions);
    let mut problems = Vec::new();
    let mut report = |cell: &Cell, history: &History, problem: String| {
        let name = format!("{condition}/{}", cell.name());
        problems.push(format!(
            "{name}: {problem}\n    {history}\n    repeat: {}",
            command(&name)
        ));
    };
    for (cell, history) in cells.iter().zip(histories) {
        if let Some(violation) = unexcused(conditions, cell, history)
            .iter()
            .find(|violation| is_proven(violation, history))
        {
            report(
                cell,
                history,
                format!("{:?}: {}", violation.breach, violation.detail),
            );
        }
    }
    // In a pair, one condition can prevent a fault of the other. A later trial has only some of the cells.
    if conditions.len() > 1
        || histories
            .iter()
            .any(|history| history.trial != Trial::First)
    {
        return problems;
    }
    for exception in EXCEPTIONS {
        let covered = cells
            .iter()
            .zip(histories)
            .filter(|(cell, _)| exception.covers(conditions, cell))
            .filter(|(cell, history)| doubt(conditions, cell, history).is_none());
        let (failed, passed): (Vec<_>, Vec<_>) = covered.partition(|(_, history)| {
            rules::check(history)
                .iter()
                .any(|violation| exception.breaches.contains(&violation.breach))
        });
        // An error can hide the fault in one cell. A fix that turns the fault into an error shows in all of them.
        let is_gone = is_complete && failed.is_empty() && passed.len() >= CELLS_AS_EVIDENCE;
        for (cell, history) in passed {
            let mut breaches = exception.breaches.iter();
            let could_fail = breaches.any(|breach| breach.could_show_in(history));
            if is_gone || (could_fail && !history.is_inconclusive()) {
                let Exception { kind, reason, .. } = exception;
                report(
                    cell,
                    history,
                    format!("passes, but is listed as {kind:?}: {reason}"),
                );
            }
        }
    }
    problems
}

/// The number of inconclusive cells that together show an exception to be obsolete.
const CELLS_AS_EVIDENCE: usize = 16;

/// Returns the command that runs the cells that match a pattern.
pub(crate) fn command(pattern: &str) -> String {
    format!(
        "QUORATE_CELLS='{pattern}' scripts/mirror.sh cargo test-programs --test matrix -- --ignored --nocapture chosen"
    )
}
