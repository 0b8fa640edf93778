//! Checks the invariants that every transaction preserves, in transactional reads and in restored keyspaces.
//!
//! * The balances of the bank have a constant total, and none is negative.
//! * One member of each team is on duty, which write skew would violate. An ended shift does not reappear.
//! * The two partitions of the truncated table have the same rows, and `TRUNCATE` removes exactly the earlier ones.

use super::Violation;
use crate::history::WriteOutcome;
use crate::history::transactions::{Reading, TransactionHistory, Value};
use std::collections::BTreeSet;

/// The balance with which each account begins.
pub const OPENING_BALANCE: i64 = 20;

/// Checks the bank, the teams and the truncated table.
pub fn check(history: &TransactionHistory) -> Vec<Violation> {
    let mut found = Vec::new();
    for audit in &history.audits {
        let balances = &audit.result;
        let total: Option<i64> = balances.iter().copied().sum();
        let is_overdrawn = balances.iter().flatten().any(|balance| *balance < 0);
        if total != Some(OPENING_BALANCE * balances.len() as i64) || is_overdrawn {
            found.push(format!("{audit} shows the balances {balances:?}"));
        }
    }
    for roster in &history.rosters {
        let has_ended = |shift: &&i64| {
            history
                .ended_shifts
                .get(shift)
                .is_some_and(|at| *at < roster.invoked)
        };
        if roster.result == [None, None] {
            found.push(format!("{roster} shows nobody on duty"));
        } else if let Some(shift) = roster.result.iter().flatten().find(has_ended) {
            found.push(format!("{roster} shows the shift {shift}, which has ended"));
        }
    }
    for read in history.pairs.iter().chain(&history.restored_pairs) {
        let [one, other] = &read.result;
        if let Some(value) = one.symmetric_difference(other).next() {
            found.push(format!(
                "{read} shows one row of {}",
                history.describe(*value)
            ));
        }
    }
    found.extend(
        history
            .pairs
            .iter()
            .filter_map(|read| check_truncations(history, read)),
    );
    super::violations("transactions keep invariants", found)
}

fn check_truncations(
    history: &TransactionHistory,
    read: &Reading<[BTreeSet<Value>; 2]>,
) -> Option<String> {
    let [rows, _] = &read.result;
    history
        .transactions
        .iter()
        .enumerate()
        .find_map(|(value, transaction)| {
            let completed = transaction.outcome.completed();
            let mut truncations = history.truncations.iter();
            let problem = if rows.contains(&value) {
                let must_remove = |(invoked, outcome): &(u64, WriteOutcome)| {
                    completed.is_some_and(|at| at < *invoked)
                        && matches!(outcome, WriteOutcome::Acknowledged(at) if *at < read.invoked)
                };
                if transaction.inserts_pair && transaction.outcome.may_have_written() {
                    truncations
                        .any(must_remove)
                        .then_some("shows the truncated rows of")?
                } else {
                    "shows the aborted rows of"
                }
            } else {
                let may_remove = |(invoked, outcome): &(u64, WriteOutcome)| match outcome {
                    WriteOutcome::Acknowledged(at) => {
                        *invoked <= read.completed && *at >= transaction.invoked
                    }
                    WriteOutcome::Unknown => *invoked <= read.completed,
                    WriteOutcome::Refused => false,
                };
                let is_due = transaction.inserts_pair
                    && transaction.outcome.has_written()
                    && completed.is_some_and(|at| at < read.invoked);
                (is_due && !truncations.any(may_remove)).then_some("lacks the rows of")?
            };
            Some(format!("{read} {problem} {}", history.describe(value)))
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::samples::transactions::{append, history, reading};
    use crate::history::transactions::TransactionOutcome::Acknowledged;

    #[test]
    fn bank_must_keep_its_total_and_its_constraint() {
        let violations = |balances: [Option<i64>; 2]| {
            let mut history = history([]);
            history.audits.push(reading(0, 1, balances.to_vec()));
            check(&history).len()
        };
        assert_eq!(violations([Some(0), Some(40)]), 0);
        assert_eq!(violations([Some(15), Some(20)]), 1);
        assert_eq!(violations([Some(-1), Some(41)]), 1);
        assert_eq!(violations([None, Some(40)]), 1);
    }

    #[test]
    fn team_must_have_a_current_shift() {
        let violations = |invoked, shifts| {
            let mut history = history([]);
            history.ended_shifts.insert(7, 10);
            history.rosters.push(reading(invoked, 20, shifts));
            check(&history).len()
        };
        assert_eq!(violations(5, [Some(7), None]), 0);
        assert_eq!(violations(15, [Some(7), Some(8)]), 1);
        assert_eq!(violations(5, [None, None]), 1);
    }

    #[test]
    fn truncation_must_remove_both_rows_of_earlier_transactions_only() {
        let violations = |truncated: (u64, u64), rows: [&[Value]; 2]| {
            let mut insert = append(10, Acknowledged(20), &[]);
            insert.inserts_pair = true;
            let mut history = history([insert]);
            history
                .truncations
                .push((truncated.0, WriteOutcome::Acknowledged(truncated.1)));
            history.pairs.push(reading(
                50,
                60,
                rows.map(|rows| rows.iter().copied().collect()),
            ));
            check(&history).len()
        };
        assert_eq!(violations((15, 30), [&[0], &[0]]), 0);
        assert_eq!(violations((15, 30), [&[], &[]]), 0);
        assert_eq!(violations((15, 30), [&[0], &[]]), 1);
        assert_eq!(violations((25, 30), [&[0], &[0]]), 1);
        assert_eq!(violations((0, 5), [&[], &[]]), 1);
    }
}
