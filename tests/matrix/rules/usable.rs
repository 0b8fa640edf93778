//! Rule 3: what was accepted stays usable, in bounded memory. Anything else is refused when it is written, quickly and
//! with the name of the limit.
//!
//! The rule judges the errors that no load on the machine explains. Rule 2 gives the others further trials, and fails
//! the cell if they persist.

use super::{Breach, Violation};
use crate::history::{Exchange, History, Strain};
use crate::outcome::Failure;
use std::time::Duration;

const LIMITS: &str = include_str!("../../../docs/reference/limits.md");
/// The time within which a large write is refused.
const AT_ONCE: Duration = Duration::from_secs(3);

pub(super) fn check(history: &History, violations: &mut Vec<Violation>) {
    let Some(strain) = &history.strain else {
        return;
    };
    if let Some(loss) = &strain.lost_node {
        violations.push(Breach::OutOfMemory.because(loss));
    }
    for exchange in &history.exchanges {
        if let Some(failure) = &exchange.reply.failure
            && let Some(breach) = judge(history, strain, exchange, failure)
        {
            let detail = format!("after {:.1?}: {:.600}", exchange.elapsed, failure.message);
            violations.push(breach.because(detail));
        }
    }
    for failure in &strain.bystander {
        let breach = if failure.is_overloaded() {
            Breach::Starved
        } else if failure.is_server_error() {
            Breach::ServerError
        } else {
            Breach::Delayed
        };
        violations.push(breach.because(format!("another client's {:.600}", failure.message)));
    }
}

fn judge(
    history: &History,
    strain: &Strain,
    exchange: &Exchange,
    failure: &Failure,
) -> Option<Breach> {
    let is_invalid = history.profile.is_refused;
    if failure.is_server_error() {
        Some(Breach::ServerError)
    } else if !strain.is_large_write {
        // The request is small, so only stored data can have made a valid one fail.
        (failure.is_permanent() && !is_invalid).then_some(Breach::Unusable)
    } else if !failure.is_permanent() && !is_invalid {
        None
    } else if exchange.elapsed >= AT_ONCE {
        Some(Breach::RefusedLate)
    } else {
        let names_limit = errors_of_writes().any(|text| failure.message.contains(text));
        (!failure.is_refusal() || !names_limit).then_some(Breach::LimitUnnamed)
    }
}

/// Returns the identifying parts of the messages that the manual lists for the limits of writes.
fn errors_of_writes() -> impl Iterator<Item = &'static str> {
    let section = LIMITS
        .split("\n## ")
        .find(|section| section.starts_with("Writes\n"));
    section
        .unwrap_or_default()
        .lines()
        .filter_map(|row| row.strip_suffix(" |")?.rsplit(" | ").next())
        .flat_map(|errors| errors.split('`').skip(1).step_by(2))
        .filter(|text| text.contains(' '))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::{Attempt, Receipt, Reply};
    use crate::topology::Topology;
    use std::collections::BTreeSet;

    const OVERSIZED: &str = "Rejected an oversized mutation (17/16) for keyspace: m";

    fn failure(code: u32, message: &str) -> Failure {
        Failure {
            code: Some(code),
            message: message.to_owned(),
        }
    }

    fn history(is_large_write: bool, code: u32, message: &str) -> History {
        History {
            exchanges: vec![Exchange {
                attempt: Attempt::default(),
                live_nodes: BTreeSet::new(),
                topology: Topology::default(),
                elapsed: Duration::ZERO,
                reply: Reply::failed(failure(code, message), Receipt::default()),
                acknowledged: Vec::new(),
            }],
            strain: Some(Strain {
                is_large_write,
                ..Strain::default()
            }),
            ..History::default()
        }
    }

    fn breaches(history: &History) -> Vec<Breach> {
        let mut violations = Vec::new();
        check(history, &mut violations);
        violations.iter().map(|found| found.breach).collect()
    }

    #[test]
    fn stored_data_must_not_make_a_small_request_fail() {
        let of = |code: u32, message: &str| breaches(&history(false, code, message));
        assert_eq!(of(0x2200, OVERSIZED), [Breach::Unusable]);
        assert_eq!(of(0x1300, "READ_TOO_MANY_TOMBSTONES"), [Breach::Unusable]);
        assert_eq!(of(0, "read 105000 tombstones"), [Breach::ServerError]);
        assert_eq!(of(0x1100, "Operation timed out"), []);
    }

    #[test]
    fn refusal_of_a_large_write_is_quick_and_names_a_limit_of_the_manual() {
        let of = |code: u32, message: &str| breaches(&history(true, code, message));
        assert_eq!(of(0x2200, OVERSIZED), []);
        assert_eq!(of(0x2200, "Batch too large"), []);
        assert_eq!(of(0x2200, "Invalid request"), [Breach::LimitUnnamed]);

        let mut late = history(true, 0x2200, OVERSIZED);
        late.exchanges[0].elapsed = AT_ONCE;
        assert_eq!(breaches(&late), [Breach::RefusedLate]);
    }

    #[test]
    fn write_beyond_a_limit_must_not_get_an_error_that_invites_a_retry() {
        let mut overloaded = history(true, 0x1001, "retry later");
        assert_eq!(breaches(&overloaded), []);
        overloaded.profile.is_refused = true;
        assert_eq!(breaches(&overloaded), [Breach::LimitUnnamed]);
    }

    #[test]
    fn nodes_and_the_other_client_must_be_unharmed() {
        let harmful = History {
            strain: Some(Strain {
                lost_node: Some("node 2 reached 600 MiB".to_owned()),
                bystander: vec![failure(0x1001, "overloaded"), failure(0x1100, "timeout")],
                ..Strain::default()
            }),
            ..History::default()
        };
        assert_eq!(
            breaches(&harmful),
            [Breach::OutOfMemory, Breach::Starved, Breach::Delayed]
        );
    }
}
