//! Checks the transactions that plain reads and restores show.
//!
//! A plain quorum read may show part of a concurrent transaction, but shows all of an acknowledged one and nothing of
//! an aborted one. A restored keyspace has each transaction whole or not at all, and those that it depends on.

use super::Violation;
use super::strictly_serializable::{invalid_element, version_orders};
use crate::history::transactions::{Lists, PlainRows, Reading, RowKey, TransactionHistory, Value};
use std::collections::BTreeSet;

/// Checks every plain read and every copy of the lists.
pub fn check(history: &TransactionHistory) -> Vec<Violation> {
    let orders = version_orders(history);
    let reads = history.plain_reads.iter().filter_map(|read| {
        let problem = check_plain_read(history, &orders, read)?;
        Some(format!("{read}: {problem}"))
    });
    let copies = history.copies.iter().filter_map(|copy| {
        let problem = check_copy(history, &orders, copy)?;
        Some(format!("{copy}: {problem}"))
    });
    super::violations("transactions are whole", reads.chain(copies))
}

fn list_of<'a>(lists: &'a Lists, key: &RowKey) -> &'a [Value] {
    lists.get(key).map_or_default(Vec::as_slice)
}

fn check_plain_read(
    history: &TransactionHistory,
    orders: &Lists,
    read: &Reading<PlainRows>,
) -> Option<String> {
    let PlainRows {
        table,
        partition,
        lists,
    } = &read.result;
    for (key, list) in lists {
        if let Some(problem) = invalid_element(history, *key, list) {
            return Some(problem);
        }
        // A replica may have a later append without an earlier one that is still being delivered.
        let order = list_of(orders, key);
        let mut remaining = order.iter();
        if history.has_final_reads
            && !list
                .iter()
                .all(|value| remaining.any(|other| other == value))
        {
            return Some(format!(
                "{key:?} = {list:?} is not a subsequence of {order:?}"
            ));
        }
    }
    let is_covered =
        |key: &&RowKey| key.table == *table && partition.is_none_or(|read| read == key.partition);
    history
        .transactions
        .iter()
        .enumerate()
        .find_map(|(value, transaction)| {
            if !transaction.outcome.is_acknowledged_before(read.invoked) {
                return None;
            }
            let mut keys = transaction.appends.iter().filter(is_covered);
            let key = keys.find(|key| !list_of(lists, key).contains(&value))?;
            Some(format!("{key:?} lacks {}", history.describe(value)))
        })
}

fn check_copy(
    history: &TransactionHistory,
    orders: &Lists,
    copy: &Reading<Lists>,
) -> Option<String> {
    let lists = &copy.result;
    for (key, list) in lists {
        if let Some(problem) = invalid_element(history, *key, list) {
            return Some(problem);
        }
        let order = list_of(orders, key);
        if history.has_final_reads && !order.starts_with(list) {
            return Some(format!("{key:?} = {list:?} is not a version of {order:?}"));
        }
    }
    let present: BTreeSet<Value> = lists.values().flatten().copied().collect();
    history
        .transactions
        .iter()
        .enumerate()
        .find_map(|(value, transaction)| {
            let problem = if !present.contains(&value) {
                let is_due = !transaction.appends.is_empty()
                    && transaction.outcome.is_acknowledged_before(copy.invoked);
                is_due.then(|| "is missing".to_owned())?
            } else if transaction.invoked > copy.completed {
                "is present, but began later".to_owned()
            } else if let Some(key) = transaction
                .appends
                .iter()
                .find(|key| !list_of(lists, key).contains(&value))
            {
                format!("is present, but not in {key:?}")
            } else {
                let mut sources = transaction
                    .reads
                    .iter()
                    .filter_map(|(_, observation)| observation.writer());
                let source = sources.find(|source| !present.contains(source))?;
                format!("is present without T{source}, whose write it read")
            };
            Some(format!("{} {problem}", history.describe(value)))
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::samples::transactions::{X, Y, append, history, read, reading};
    use crate::history::transactions::TransactionOutcome::{Aborted, Acknowledged, Committed};

    fn sample() -> TransactionHistory {
        history([
            append(0, Acknowledged(10), &[X, Y]),
            append(20, Committed(30), &[X]),
            append(40, Acknowledged(50), &[Y]).reading(X, &[0, 1]),
            append(40, Aborted, &[X]),
            read(90, 99).reading(X, &[0, 1]).reading(Y, &[0, 2]),
        ])
    }

    fn problems(history: &TransactionHistory) -> String {
        check(history)
            .into_iter()
            .map(|violation| violation.what)
            .collect()
    }

    #[test]
    fn plain_read_must_show_acknowledged_transactions_only() {
        let scan = |invoked, list: &[Value]| {
            let mut history = sample();
            let rows = PlainRows {
                table: X.table,
                partition: None,
                lists: Lists::from([(X, list.to_vec())]),
            };
            history.plain_reads.push(reading(invoked, 80, rows));
            problems(&history)
        };
        assert_eq!(scan(5, &[]), "");
        assert_eq!(scan(60, &[0]), "", "T1 may be unfinished");
        assert!(scan(15, &[]).contains("lacks T0"));
        assert!(scan(60, &[0, 3]).contains("aborted"));
        assert!(scan(60, &[1, 0]).contains("not a subsequence"));
    }

    #[test]
    fn restore_must_be_a_consistent_cut() {
        let restore = |(began, ended), x: &[Value], y: &[Value]| {
            let mut history = sample();
            history.copies.push(reading(
                began,
                ended,
                Lists::from([(X, x.to_vec()), (Y, y.to_vec())]),
            ));
            problems(&history)
        };
        assert_eq!(restore((5, 45), &[], &[]), "");
        assert_eq!(restore((5, 45), &[0, 1], &[0, 2]), "");
        assert!(restore((5, 45), &[0], &[]).contains("present, but not in"));
        assert!(restore((15, 45), &[], &[]).contains("is missing"));
        assert!(restore((5, 15), &[0, 1], &[0]).contains("began later"));
        assert!(restore((5, 45), &[0], &[0, 2]).contains("without T1"));
        assert!(restore((5, 45), &[1], &[]).contains("not a version"));
    }
}
