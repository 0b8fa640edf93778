//! Checks that lightweight transactions (LWTs) and serial reads are linearizable: some sequential order
//! respects real time and explains every response.
//!
//! This is Wing and Gong's search with Lowe's memoization (Lowe: Testing for linearizability, 2017). A
//! request with an unknown outcome may have taken effect at any time since it was sent, or never.

use super::Violation;
use crate::history::{Decision, History, Partition, Verdict};
use std::collections::BTreeSet;

/// The number of search states after which the search gives up.
const STATES_MAX: usize = 1_000_000;

/// The result of a search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SearchResult {
    Order,
    None,
    /// There are too many requests or states to search.
    Undecided,
}

/// Checks each partition separately.
pub fn check(history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (partition, decisions) in &history.decisions {
        let what = match search(*partition, decisions) {
            SearchResult::Order => continue,
            SearchResult::None => "can have happened in no order",
            SearchResult::Undecided => "have too many orders to check",
        };
        let decisions: Vec<String> = decisions
            .iter()
            .map(|one| format!("\n    {one:?}"))
            .collect();
        violations.push(Violation {
            guarantee: "linearizable",
            what: format!(
                "the requests of partition {partition} {what}:{}",
                decisions.concat()
            ),
        });
    }
    violations
}

fn search(partition: i64, decisions: &[Decision]) -> SearchResult {
    let happened = |one: &&Decision| one.verdict != Verdict::Never;
    let decisions: Vec<&Decision> = decisions.iter().filter(happened).collect();
    if decisions.len() > 64 {
        return SearchResult::Undecided;
    }
    let answered = decisions.iter().enumerate();
    let answered = answered.filter(|(_, one)| one.completed.is_some());
    let answered = answered.fold(0_u64, |all, (index, _)| all | 1 << index);
    let mut tried = BTreeSet::new();
    let mut left = vec![(0_u64, Partition::default())];
    while let Some((done, state)) = left.pop() {
        if done & answered == answered {
            return SearchResult::Order;
        }
        if !tried.insert((done, state.clone())) {
            continue;
        }
        if tried.len() > STATES_MAX {
            return SearchResult::Undecided;
        }
        let open = || {
            let all = decisions.iter().enumerate();
            all.filter(|(index, _)| done & 1 << index == 0)
        };
        // A request that began after another one completed must be ordered after it.
        let first_answer = open().filter_map(|(_, one)| one.completed).min();
        for (index, decision) in open() {
            if first_answer.is_some_and(|at| decision.invoked > at) {
                continue;
            }
            let next = match (
                decision.operation.apply(partition, &state),
                &decision.verdict,
            ) {
                (Ok(next), Verdict::Applied | Verdict::Unknown) => next,
                (Err(shown), Verdict::Shown(values)) if shown == *values => state.clone(),
                _ => continue,
            };
            left.push((done | 1 << index, next));
        }
    }
    SearchResult::None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::LwtOperation;

    fn decision(
        operation: LwtOperation,
        invoked: u64,
        completed: u64,
        verdict: Verdict,
    ) -> Decision {
        Decision {
            invoked,
            completed: (verdict != Verdict::Unknown).then_some(completed),
            operation,
            verdict,
            ticket: None,
        }
    }

    fn insert(value: i64) -> LwtOperation {
        LwtOperation::Insert { row: 0, value }
    }

    fn sees(value: i64) -> Verdict {
        Verdict::Shown(vec![0, value])
    }

    #[test]
    fn linearizable_history_is_accepted() {
        let replace = LwtOperation::Replace {
            row: 0,
            old: 7,
            value: 8,
        };
        let history = [
            decision(insert(7), 0, 10, Verdict::Applied),
            decision(insert(9), 5, 8, Verdict::Shown(vec![1, 0, 7])),
            decision(replace, 20, 0, Verdict::Unknown),
            decision(LwtOperation::Read, 30, 40, sees(7)),
            decision(LwtOperation::Read, 50, 60, sees(8)),
        ];
        assert_eq!(search(1, &history), SearchResult::Order);
    }

    #[test]
    fn corrupted_histories_are_caught() {
        let two_winners = [
            decision(insert(7), 0, 10, Verdict::Applied),
            decision(insert(9), 5, 8, Verdict::Applied),
        ];
        let stale = [
            decision(insert(7), 0, 10, Verdict::Applied),
            decision(LwtOperation::Read, 11, 12, Verdict::Shown(Vec::new())),
        ];
        let backwards = [
            decision(insert(7), 0, 0, Verdict::Unknown),
            decision(LwtOperation::Read, 1, 2, sees(7)),
            decision(LwtOperation::Read, 3, 4, Verdict::Shown(Vec::new())),
        ];
        let settled = [
            decision(insert(7), 0, 5, Verdict::Never),
            decision(LwtOperation::Read, 1, 2, sees(7)),
        ];
        let torn = [
            decision(insert(7), 0, 1, Verdict::Applied),
            decision(
                LwtOperation::Both {
                    row: 0,
                    old: 7,
                    value: 8,
                    other: 1,
                },
                2,
                0,
                Verdict::Unknown,
            ),
            decision(LwtOperation::Read, 3, 4, sees(8)),
        ];
        for history in [&two_winners[..], &stale, &backwards, &settled, &torn] {
            assert_eq!(search(1, history), SearchResult::None, "{history:?}");
        }
    }
}
