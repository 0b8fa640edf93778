//! Rule 2: an operation succeeds whenever the nodes that it needs can talk. Otherwise it fails at once, and names what
//! it needs. When the condition ends, the cluster converges by itself.

use super::{Breach, Violation};
use crate::history::{Exchange, History};
use crate::operation::{Needs, Profile, Schedule, Seen};
use crate::outcome::Failure;
use crate::topology::Topology;
use std::time::Duration;

/// The time within which a statement fails at once. It is less than any timeout of the nodes.
const STATEMENT_AT_ONCE: Duration = Duration::from_secs(3);
/// The same for a program, which also starts, logs in, and retries for the few seconds that its flags allow.
const PROGRAM_AT_ONCE: Duration = Duration::from_secs(15);
/// The same for a change of the cluster itself, which may first take 30 seconds to confirm that a node is lost.
const CLUSTER_AT_ONCE: Duration = Duration::from_mins(1);
/// The words with which an error says that it needs more replicas.
const NAMES_OF_NEEDS: [&str; 3] = ["majority", "quorum", "consistency level"];

/// What the rule requires of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expectation {
    Success,
    /// If it fails, it does so at once and names what it needs.
    PromptFailure,
    /// It may wait, because the nodes cannot know yet that one is missing, or an operator has paused what it needs.
    Nothing,
}

/// Returns what the rule requires of a cell's attempt through a node.
pub(crate) fn expectation(history: &History, topology: &Topology, coordinator: u8) -> Expectation {
    let profile = &history.profile;
    if profile.is_refused || history.is_held {
        Expectation::Nothing
    } else if history.is_healthy {
        // Any outage is then a part of the operation.
        Expectation::Success
    } else if !topology.meets(profile.needs, history.level, coordinator) {
        if topology.is_known() {
            Expectation::PromptFailure
        } else {
            Expectation::Nothing
        }
    } else if profile.is_program && !topology.hung.is_empty() {
        // A program has no timeout, and so may wait for the failure detector.
        Expectation::Nothing
    } else {
        Expectation::Success
    }
}

/// Returns the time within which a failure of an operation counts as immediate.
pub(crate) fn at_once(profile: Profile) -> Duration {
    match profile.schedule {
        Schedule::OwnCluster => CLUSTER_AT_ONCE,
        _ if profile.is_program => PROGRAM_AT_ONCE,
        _ => STATEMENT_AT_ONCE,
    }
}

/// Returns whether any attempt had to succeed.
pub(crate) fn expects_success(history: &History) -> bool {
    let mut exchanges = history.exchanges.iter();
    !is_invalid(history)
        && exchanges.any(|exchange| expectation_of(history, exchange) == Expectation::Success)
}

fn expectation_of(history: &History, exchange: &Exchange) -> Expectation {
    expectation(history, &exchange.topology, exchange.attempt.coordinator)
}

pub(super) fn check(history: &History, violations: &mut Vec<Violation>) {
    if !is_invalid(history) {
        for (index, exchange) in history.exchanges.iter().enumerate() {
            violations.extend(check_attempt(history, exchange, index > 0));
        }
    }
    for sighting in history.unfinished_work() {
        let detail = format!("{} is incomplete while the condition lasts", sighting.place);
        violations.push(Breach::WorkWaits.because(detail));
    }
    for sighting in &history.on_return {
        if matches!(sighting.seen, Seen::Times(0) | Seen::Wrong(_)) {
            violations.push(Breach::ServedStale.because(&sighting.place));
        }
    }
    if !history.has_converged() {
        let detail = format!("the replicas end with {:?}", history.final_replicas);
        violations.push(Breach::Diverged.because(detail));
    }
}

/// Returns whether the role, the data, the timestamp or the key makes the request invalid on any cluster.
fn is_invalid(history: &History) -> bool {
    history.exchanges.first().is_some_and(|first| {
        first.reply.failure.as_ref().is_some_and(|failure| {
            let blames_key = first.attempt.key.is_some() && failure.message.contains("idempotency");
            failure.is_refusal() && (history.may_be_invalid || blames_key)
        })
    })
}

fn check_attempt(history: &History, exchange: &Exchange, is_repeated: bool) -> Option<Violation> {
    let expectation = expectation_of(history, exchange);
    let Some(failure) = &exchange.reply.failure else {
        let must_refuse =
            history.profile.needs == Needs::Spare && expectation == Expectation::PromptFailure;
        return must_refuse.then(|| Breach::TookMajority.because("the command did not refuse"));
    };
    // The first attempt may have created or dropped the object.
    if is_repeated && failure.is_refusal() {
        return None;
    }
    // A refusal that comes late can be the result of a timeout within the cluster.
    let is_late = exchange.elapsed >= at_once(history.profile);
    let is_doubtful = failure.may_be_load() || is_late || history.follows_movement;
    let breach = match expectation {
        Expectation::Nothing => return None,
        Expectation::Success if is_doubtful => Breach::Stalled,
        Expectation::Success => Breach::Refused,
        Expectation::PromptFailure if is_late => Breach::FailedLate,
        Expectation::PromptFailure if names_need(history, exchange, failure) => return None,
        Expectation::PromptFailure => Breach::NeedUnnamed,
    };
    let (node, elapsed) = (exchange.attempt.coordinator, exchange.elapsed);
    Some(breach.because(format!(
        "node {node} after {elapsed:.1?}: {:.400}",
        failure.message
    )))
}

fn names_need(history: &History, exchange: &Exchange, failure: &Failure) -> bool {
    let says = |text: &str| failure.message.contains(text);
    let mut addresses = exchange.topology.down.values();
    addresses.any(|address| says(address))
        || (!matches!(history.profile.needs, Needs::EveryNode | Needs::EveryLink)
            && (failure.is_unavailable() || NAMES_OF_NEEDS.into_iter().any(says)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operation::Sighting;
    use crate::outcome::Outcome;
    use crate::request::{Attempt, Receipt, Reply};
    use quorate_tests::proto::Consistency::{self, All, EachQuorum, LocalQuorum, One, Quorum};

    const THREE: &[&str] = &["dc1"; 3];
    const UNAVAILABLE: Option<(u32, &str)> = Some((0x1000, "Cannot achieve consistency level"));
    const TIMEOUT: Option<(u32, &str)> = Some((0x1100, "Operation timed out"));
    const NO_MAJORITY: Option<(u32, &str)> = Some((0, "the metadata log has no majority"));
    const INVALID: Option<(u32, &str)> = Some((0x2200, "node host3 is down"));

    fn topology(datacenters: &[&'static str], down: &[u8]) -> Topology {
        let address = |node: &u8| (*node, format!("host{node}"));
        Topology {
            datacenters: (1..).zip(datacenters.iter().copied()).collect(),
            down: down.iter().map(address).collect(),
            ..Topology::default()
        }
    }

    fn exchange(topology: Topology, error: Option<(u32, &str)>) -> Exchange {
        let failed = |(code, message): (u32, &str)| {
            let (code, message) = (Some(code), message.to_owned());
            Reply::failed(Failure { code, message }, Receipt::default())
        };
        Exchange {
            attempt: Attempt {
                coordinator: 1,
                ..Attempt::default()
            },
            live_nodes: [1].into(),
            topology,
            elapsed: Duration::ZERO,
            reply: error.map_or_else(|| Reply::new(Outcome::Done), failed),
            acknowledged: Vec::new(),
        }
    }

    /// Returns the history of one attempt on three replicas.
    fn history(level: Option<Consistency>, down: &[u8], error: Option<(u32, &str)>) -> History {
        History {
            level,
            exchanges: vec![exchange(topology(THREE, down), error)],
            ..History::default()
        }
    }

    fn breaches(history: &History) -> Vec<Breach> {
        let mut violations = Vec::new();
        check(history, &mut violations);
        violations.iter().map(|found| found.breach).collect()
    }

    #[test]
    fn needs_follow_from_the_topology() {
        let mut halves = topology(&["dc1", "dc1", "dc2", "dc2"], &[3, 4]);
        assert!(halves.meets(Needs::Serial, Some(LocalQuorum), 1));
        assert!(!halves.meets(Needs::FeedLog, None, 1));
        halves.has_local_feeds = true;
        assert!(halves.meets(Needs::FeedLog, None, 1));
        assert!(!halves.meets(Needs::Level, Some(EachQuorum), 1));
        assert!(!halves.meets(Needs::Level, None, 1));

        let pair = topology(&["dc1"; 2], &[2]);
        assert!(pair.meets(Needs::Level, Some(One), 1) && !pair.meets(Needs::Serial, Some(One), 1));

        let mut cut = topology(THREE, &[]);
        cut.cuts = [(3, 1), (3, 2)].into();
        assert!(cut.meets(Needs::EveryNode, None, 1) && !cut.meets(Needs::Level, Some(Quorum), 3));
        assert!(!cut.meets(Needs::EveryLink, None, 1));

        assert!(topology(THREE, &[4]).meets(Needs::Level, None, 1));
        assert!(!topology(THREE, &[3, 4]).meets(Needs::Level, None, 1));
    }

    #[test]
    fn majority_must_be_enough() {
        let at_quorum = |error| breaches(&history(Some(Quorum), &[3], error));
        assert_eq!(at_quorum(None), []);
        assert_eq!(at_quorum(UNAVAILABLE), [Breach::Refused]);
        assert_eq!(at_quorum(INVALID), [Breach::Refused]);
        assert_eq!(at_quorum(TIMEOUT), [Breach::Stalled]);
        assert_eq!(
            breaches(&history(None, &[3], NO_MAJORITY)),
            [Breach::Stalled]
        );
    }

    #[test]
    fn late_refusal_needs_another_trial() {
        let mut late = history(Some(Quorum), &[3], UNAVAILABLE);
        late.exchanges[0].elapsed = STATEMENT_AT_ONCE;
        assert_eq!(breaches(&late), [Breach::Stalled]);
    }

    #[test]
    fn failure_without_enough_nodes_is_prompt_and_names_the_need() {
        assert_eq!(breaches(&history(Some(All), &[3], UNAVAILABLE)), []);
        assert_eq!(
            breaches(&history(Some(All), &[3], TIMEOUT)),
            [Breach::NeedUnnamed]
        );
        let mut change = history(None, &[2, 3], NO_MAJORITY);
        assert_eq!(breaches(&change), []);
        change.exchanges[0].elapsed = STATEMENT_AT_ONCE;
        assert_eq!(breaches(&change), [Breach::FailedLate]);
    }

    #[test]
    fn command_that_needs_every_node_names_the_missing_one() {
        for (error, expected) in [(INVALID, vec![]), (NO_MAJORITY, vec![Breach::NeedUnnamed])] {
            let mut command = history(None, &[3], error);
            command.profile.needs = Needs::EveryNode;
            assert_eq!(breaches(&command), expected);
        }
    }

    #[test]
    fn command_must_not_stop_a_node_that_the_majority_needs() {
        for (down, expected) in [(vec![], vec![]), (vec![3], vec![Breach::TookMajority])] {
            let mut drain = history(None, &down, None);
            drain.profile.needs = Needs::Spare;
            assert_eq!(breaches(&drain), expected);
        }
    }

    #[test]
    fn unnoticed_node_excuses_only_those_that_need_it_and_programs() {
        let mut hung = history(Some(Quorum), &[], TIMEOUT);
        hung.exchanges[0].topology.hung.insert(3);
        assert_eq!(breaches(&hung), [Breach::Stalled]);
        hung.level = Some(All);
        assert_eq!(breaches(&hung), []);
        (hung.level, hung.profile.is_program) = (Some(Quorum), true);
        assert_eq!(breaches(&hung), []);
    }

    #[test]
    fn invalid_request_is_excused_but_unavailable_is_not() {
        for (error, expected) in [(INVALID, vec![]), (UNAVAILABLE, vec![Breach::Refused])] {
            let mut first = history(Some(Quorum), &[3], error);
            first.may_be_invalid = true;
            assert_eq!(breaches(&first), expected);

            let mut second = history(Some(Quorum), &[3], None);
            second
                .exchanges
                .push(exchange(topology(THREE, &[3]), error));
            assert_eq!(breaches(&second), expected);
        }
    }

    #[test]
    fn work_completes_and_replicas_converge() {
        let with = |work, on_return, third| {
            breaches(&History {
                work: vec![Sighting::new("the view", work)],
                on_return: vec![Sighting::new("node 3", on_return)],
                final_replicas: [(1, vec![Seen::Times(1)]), (3, vec![third])].into(),
                ..history(None, &[3], None)
            })
        };
        assert_eq!(with(Seen::Times(1), Seen::Hidden, Seen::Times(1)), []);
        assert_eq!(
            with(Seen::Hidden, Seen::Times(0), Seen::Times(0)),
            [Breach::WorkWaits, Breach::ServedStale, Breach::Diverged]
        );
    }
}
