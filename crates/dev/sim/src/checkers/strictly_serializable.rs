//! Checks that transactions, LWTs, serial reads and plain writes on transactional tables are strictly serializable.
//!
//! Each request appends its unique value to some lists and reads others, so the longest read of a list gives the
//! order of its versions. The requests are the nodes of a graph whose edges say which one must come first:
//!
//! * *write*: the second appends the next value;
//! * *read*: the second reads the version that the first wrote;
//! * *anti-dependency*: the second replaces the version that the first read;
//! * *real time*: the second began after the first had completed.
//!
//! A serial order exists if the graph has no cycle. The method is that of Kingsbury and Alvaro's Elle.

mod graph;

use super::Violation;
use crate::history::transactions::{
    Lists, Observation, RowKey, TransactionHistory, TransactionOutcome, Value,
};
use graph::{Dependency, Graph};
use std::collections::{BTreeMap, BTreeSet};

/// Checks the lists. The graph is examined only if the reads agree on the versions.
pub fn check(history: &TransactionHistory) -> Vec<Violation> {
    let orders = version_orders(history);
    let written = writers(history);
    let mut found = divergent_reads(history, &orders);
    for (key, order) in &orders {
        found.extend(invalid_element(history, *key, order));
    }
    if history.has_final_reads {
        found.extend(lost_appends(history, &orders, &written));
    }
    if found.is_empty() {
        found.extend(cycle(history, &orders, &written));
    }
    super::violations("strictly serializable", found)
}

/// Returns the longest version of each list that was read.
pub(super) fn version_orders(history: &TransactionHistory) -> Lists {
    let mut orders = Lists::new();
    for (key, observation) in history
        .transactions
        .iter()
        .flat_map(|transaction| &transaction.reads)
    {
        let order = orders.entry(*key).or_default();
        if let Observation::List(values) = observation
            && values.len() > order.len()
        {
            order.clone_from(values);
        }
    }
    orders
}

/// Describes the first element of a list that is repeated, or that no committed transaction can have appended.
pub(super) fn invalid_element(
    history: &TransactionHistory,
    key: RowKey,
    list: &[Value],
) -> Option<String> {
    let mut elements = BTreeSet::new();
    list.iter().find_map(|value| {
        let problem = match history.transactions.get(*value) {
            _ if !elements.insert(value) => "a duplicate of",
            Some(writer) if !writer.outcome.may_have_written() => "the aborted value of",
            Some(writer) if writer.appends.contains(&key) => return None,
            _ => "the misplaced value of",
        };
        Some(format!(
            "{key:?} = {list:?} has {problem} {}",
            history.describe(*value)
        ))
    })
}

/// Returns the transactions that have written, according to their client or to a read.
fn writers(history: &TransactionHistory) -> BTreeSet<Value> {
    let mut writers = BTreeSet::new();
    for (value, transaction) in history.transactions.iter().enumerate() {
        if transaction.outcome.has_written() {
            writers.insert(value);
        }
        for (_, observation) in &transaction.reads {
            match observation {
                Observation::List(values) => writers.extend(values),
                Observation::Last(last) if transaction.outcome.completed().is_some() => {
                    writers.extend(last);
                }
                Observation::Last(_) => {}
            }
        }
    }
    writers
}

fn divergent_reads(history: &TransactionHistory, orders: &Lists) -> Vec<String> {
    let mut found = Vec::new();
    for (reader, transaction) in history.transactions.iter().enumerate() {
        for (key, observation) in &transaction.reads {
            let order = orders.get(key).map_or_default(Vec::as_slice);
            let is_version = match observation {
                Observation::List(values) => order.starts_with(values),
                Observation::Last(Some(last)) if history.has_final_reads => {
                    order.contains(last) || transaction.outcome.completed().is_none()
                }
                Observation::Last(_) => true,
            };
            if !is_version {
                let reader = history.describe(reader);
                found.push(format!(
                    "{reader} read {key:?} as {observation:?}, which is not a version of {order:?}"
                ));
            }
        }
    }
    found
}

/// Finds the transactions that have written, but whose value is missing from one of their lists in the end.
fn lost_appends(
    history: &TransactionHistory,
    orders: &Lists,
    writers: &BTreeSet<Value>,
) -> Vec<String> {
    let mut found = Vec::new();
    for (value, transaction) in history.transactions.iter().enumerate() {
        if writers.contains(&value) && transaction.outcome.may_have_written() {
            let is_missing =
                |key: &&RowKey| !orders.get(key).is_some_and(|order| order.contains(&value));
            if let Some(key) = transaction.appends.iter().find(is_missing) {
                found.push(format!(
                    "{key:?} has lost the value of {}",
                    history.describe(value)
                ));
            }
        }
    }
    found
}

/// Describes a cycle of dependencies, if there is one.
fn cycle(
    history: &TransactionHistory,
    orders: &Lists,
    writers: &BTreeSet<Value>,
) -> Option<String> {
    let mut graph = Graph::new(history.transactions.len());
    let mut successors = BTreeMap::new();
    for (key, order) in orders {
        let mut previous = None;
        for value in order.iter().copied() {
            successors.insert((*key, previous), value);
            if let Some(previous) = previous {
                graph.add(previous, value, Dependency::Write(*key));
            }
            previous = Some(value);
        }
    }
    let mut intervals = Vec::new();
    for (reader, transaction) in history.transactions.iter().enumerate() {
        let has_happened = match transaction.outcome {
            TransactionOutcome::Aborted => false,
            TransactionOutcome::Unknown => writers.contains(&reader),
            _ => true,
        };
        if !has_happened {
            continue;
        }
        intervals.push((reader, transaction.invoked, transaction.outcome.completed()));
        for (key, observation) in &transaction.reads {
            if let Some(writer) = observation.writer() {
                graph.add(writer, reader, Dependency::Read(*key));
            }
            match successors.get(&(*key, observation.writer())) {
                Some(next) if *next != reader => graph.add(reader, *next, Dependency::Anti(*key)),
                _ => {}
            }
        }
    }
    graph.add_real_time(&intervals);
    let steps = graph.cycle()?.into_iter();
    let steps: Vec<_> = steps
        .map(|(value, edge)| format!("{} --{edge:?}-->", history.describe(value)))
        .collect();
    Some(format!("a cycle: {}", steps.join("\n    ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::samples::transactions::{X, Y, append, history, read};
    use TransactionOutcome::{Aborted, Acknowledged, Committed, Unchanged, Unknown};

    #[track_caller]
    fn assert_finds(history: &TransactionHistory, parts: &[&str]) {
        let violations = check(history);
        let has_parts =
            |violation: &Violation| parts.iter().all(|part| violation.what.contains(part));
        assert!(violations.iter().any(has_parts), "{violations:?}");
    }

    #[test]
    fn serial_history_passes() {
        let history = history([
            append(0, Acknowledged(10), &[X, Y]),
            append(20, Unknown, &[X]).reading(Y, &[0]),
            append(20, Unknown, &[Y]),
            append(20, Aborted, &[X]),
            read(25, 30).reading(X, &[0]),
            read(90, 99).reading(X, &[0, 1]).reading(Y, &[0]),
        ]);
        assert_eq!(check(&history), []);
    }

    #[test]
    fn stale_read_is_a_cycle_only_after_the_write_has_completed() {
        let with_read_at = |invoked| {
            history([
                append(0, Committed(10), &[X]),
                read(invoked, 20).reading(X, &[]),
                read(90, 99).reading(X, &[0]),
            ])
        };
        assert_eq!(check(&with_read_at(10)), []);
        assert_finds(&with_read_at(11), &["a cycle", "RealTime", "Anti"]);
    }

    #[test]
    fn read_of_half_a_transaction_is_a_cycle() {
        let history = history([
            append(0, Unknown, &[X, Y]),
            read(0, 20).reading(X, &[0]).reading(Y, &[]),
            read(90, 99).reading(X, &[0]).reading(Y, &[0]),
        ]);
        assert_finds(&history, &["a cycle", "Read(t0", "Anti(t1"]);
    }

    #[test]
    fn write_skew_is_a_cycle() {
        let history = history([
            append(0, Acknowledged(10), &[X]).reading(Y, &[]),
            append(0, Acknowledged(10), &[Y]).reading(X, &[]),
            read(90, 99).reading(X, &[0]).reading(Y, &[1]),
        ]);
        assert_finds(&history, &["a cycle", "Anti(t0", "Anti(t1"]);
    }

    #[test]
    fn opposite_orders_of_appends_are_a_cycle() {
        let history = history([
            append(0, Acknowledged(10), &[X, Y]),
            append(0, Acknowledged(10), &[X, Y]),
            read(90, 99).reading(X, &[0, 1]).reading(Y, &[1, 0]),
        ]);
        assert_finds(&history, &["a cycle", "Write(t0", "Write(t1"]);
    }

    #[test]
    fn condition_of_an_unknown_transaction_counts_once_its_value_is_seen() {
        let ending_with = |list: &[Value]| {
            let mut conditional = append(0, Unknown, &[X]);
            conditional.reads.push((X, Observation::Last(None)));
            history([
                append(0, Acknowledged(10), &[X]),
                conditional,
                read(90, 99).reading(X, list),
            ])
        };
        assert_eq!(check(&ending_with(&[0])), []);
        assert_finds(&ending_with(&[0, 1]), &["a cycle"]);
    }

    #[test]
    fn read_of_its_own_write_is_a_cycle() {
        assert_finds(
            &history([append(0, Acknowledged(10), &[X]).reading(X, &[0])]),
            &["a cycle"],
        );
    }

    #[test]
    fn value_of_a_transaction_that_wrote_nothing_is_flagged() {
        for outcome in [Aborted, Unchanged(10)] {
            let history = history([append(0, outcome, &[X]), read(90, 99).reading(X, &[0])]);
            assert_finds(&history, &["aborted value"]);
        }
    }

    #[test]
    fn lost_append_is_flagged() {
        assert_finds(
            &history([append(0, Committed(10), &[X]), read(90, 99).reading(X, &[])]),
            &["has lost"],
        );
        let half = history([
            append(0, Unknown, &[X, Y]),
            read(90, 99).reading(X, &[0]).reading(Y, &[]),
        ]);
        assert_finds(&half, &["t1/0/0 has lost"]);
    }

    #[test]
    fn duplicated_misplaced_and_reordered_values_are_flagged() {
        let writes = || [append(0, Unknown, &[X]), append(0, Unknown, &[X])];
        let with_reads = |reads: Vec<_>| history(writes().into_iter().chain(reads));
        assert_finds(
            &with_reads(vec![read(5, 9).reading(X, &[0, 0])]),
            &["duplicate"],
        );
        assert_finds(
            &with_reads(vec![read(5, 9).reading(Y, &[0])]),
            &["misplaced"],
        );
        let reordered = vec![read(5, 9).reading(X, &[1]), read(5, 9).reading(X, &[0, 1])];
        assert_finds(&with_reads(reordered), &["not a version"]);
    }
}
