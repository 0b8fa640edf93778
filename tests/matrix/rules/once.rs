//! Rule 1: a success means that the request took effect once, at its level. A failure says whether it may have taken
//! effect.

use super::{Breach, Violation};
use crate::history::{Exchange, History};
use crate::operation::{Repetition, Seen};
use crate::outcome::{Failure, Outcome};
use crate::topology::{is_majority, satisfies};
use std::collections::BTreeSet;

pub(super) fn check(history: &History, violations: &mut Vec<Violation>) {
    check_answers(history, violations);
    check_upper_bound(history, violations);
    if history.is_overwritten {
        return;
    }
    check_result(history, violations);
    if let Some(last) = history.exchanges.last()
        && last.reply.outcome == Outcome::Done
    {
        let holders = holders(history);
        check_level(history, last, &holders, violations);
        check_receipt(history, last, &holders, violations);
    }
}

fn check_answers(history: &History, violations: &mut Vec<Violation>) {
    for exchange in &history.exchanges {
        if let Some(answer) = &exchange.reply.wrong_answer {
            violations.push(Breach::WrongResult.because(answer));
        }
    }
    if let Some(first) = history.exchanges.first()
        && history.is_healthy
    {
        let failure = first.reply.failure.as_ref();
        if history.profile.is_refused && failure.is_none() {
            violations.push(Breach::WrongAdmission.because("an invalid action was accepted"));
        } else if !history.profile.is_refused && failure.is_some_and(Failure::is_refusal) {
            violations.push(Breach::WrongAdmission.because("a valid action was refused"));
        }
    }
}

/// Returns how often the replies allow the action to have taken effect.
fn applications_max(history: &History) -> usize {
    let outcomes = history
        .exchanges
        .iter()
        .map(|exchange| exchange.reply.outcome);
    let possible = outcomes
        .filter(|outcome| !matches!(outcome, Outcome::Failed | Outcome::NotApplied))
        .count();
    match history.exchanges.last() {
        // An error describes one attempt, but a false condition is the answer for all attempts with the key.
        Some(last) if last.attempt.key.is_some() && last.reply.outcome == Outcome::NotApplied => 0,
        Some(last) if last.attempt.key.is_some() => possible.min(1),
        _ if history.profile.repetition == Repetition::Idempotent => possible.min(1),
        _ => possible,
    }
}

fn check_upper_bound(history: &History, violations: &mut Vec<Violation>) {
    let allowed = applications_max(history);
    let undone = usize::from(history.is_overwritten);
    let on_replicas = history
        .replicas
        .values()
        .flatten()
        .map(|seen| ("a replica", seen));
    let at_end = history
        .result
        .iter()
        .map(|sighting| (sighting.place.as_str(), &sighting.seen));
    for (place, seen) in on_replicas.chain(at_end) {
        match seen {
            Seen::Times(times) if times + undone > allowed => {
                let breach = if allowed == 0 {
                    Breach::FailureTookEffect
                } else {
                    Breach::AppliedTooOften
                };
                let detail = format!(
                    "{place} shows {} applications of at most {allowed}",
                    times + undone
                );
                violations.push(breach.because(detail));
            }
            Seen::Wrong(state) => {
                violations.push(Breach::WrongResult.because(format!("{place} has {state}")));
            }
            _ => {}
        }
    }
}

fn check_result(history: &History, violations: &mut Vec<Violation>) {
    let is_promised = history.has_outcome(Outcome::Done) || history.has_outcome(Outcome::Applied);
    for sighting in &history.result {
        let place = &sighting.place;
        match sighting.seen {
            Seen::Times(0) if is_promised => {
                violations.push(Breach::EffectLost.because(format!("{place} lacks the effect")));
            }
            Seen::Pending => {
                violations.push(Breach::EffectLost.because(format!("{place} did not catch up")));
            }
            _ => {}
        }
    }
}

/// Returns, for each part of the effect, the replicas that may have had it when the last attempt succeeded.
///
/// A node that was down or hung during all attempts cannot have had it. For a read, which has no parts, these are the
/// replicas that can have answered.
fn holders(history: &History) -> Vec<BTreeSet<u8>> {
    let was_live = |node: &u8| {
        history
            .exchanges
            .iter()
            .any(|exchange| exchange.live_nodes.contains(node))
    };
    let parts = history
        .replicas
        .values()
        .map(Vec::len)
        .max()
        .unwrap_or(0)
        .max(1);
    let holders_of = |part: usize| {
        let seen = |node: &u8| history.replicas.get(node).and_then(|parts| parts.get(part));
        let nodes = history.datacenters.keys().copied();
        nodes
            .filter(|node| was_live(node) && seen(node) != Some(&Seen::Times(0)))
            .collect()
    };
    (0..parts).map(holders_of).collect()
}

fn check_level(
    history: &History,
    last: &Exchange,
    holders: &[BTreeSet<u8>],
    violations: &mut Vec<Violation>,
) {
    let coordinator = last.attempt.coordinator;
    for nodes in holders {
        let is_met = match history.level {
            None => nodes.contains(&coordinator),
            Some(level) => satisfies(&history.datacenters, nodes, level, coordinator),
        };
        if !is_met {
            violations.push(
                Breach::LevelNotMet
                    .because(format!("only the nodes {nodes:?} can have taken part")),
            );
        }
    }
}

fn check_receipt(
    history: &History,
    last: &Exchange,
    holders: &[BTreeSet<u8>],
    violations: &mut Vec<Violation>,
) {
    for scope in &last.reply.receipt.quorums {
        if !holders
            .iter()
            .all(|nodes| is_majority(&history.datacenters, nodes, scope.as_deref()))
        {
            let scope = scope.as_deref().unwrap_or("the cluster");
            violations.push(
                Breach::ReceiptOverstates.because(format!("no quorum of {scope} has the effect")),
            );
        }
    }
    // The list describes one of the parts. A joining node may be in it, but cannot be read.
    for node in &last.acknowledged {
        if history.datacenters.contains_key(node)
            && !holders.iter().any(|nodes| nodes.contains(node))
        {
            violations.push(
                Breach::ReceiptOverstates
                    .because(format!("node {node} lacks what it acknowledged")),
            );
        }
    }
}
