//! Small histories of transactions for the checkers' tests.

use crate::history::transactions::{
    Observation, Reading, RowKey, Transaction, TransactionHistory, TransactionOutcome, Value,
};

pub(crate) const X: RowKey = RowKey {
    table: 0,
    partition: 0,
    row: 0,
};
pub(crate) const Y: RowKey = RowKey { table: 1, ..X };

/// Returns a complete history. The value of each transaction is its position.
pub(crate) fn history(transactions: impl IntoIterator<Item = Transaction>) -> TransactionHistory {
    TransactionHistory {
        transactions: transactions.into_iter().collect(),
        has_final_reads: true,
        ..TransactionHistory::default()
    }
}

pub(crate) fn append(invoked: u64, outcome: TransactionOutcome, keys: &[RowKey]) -> Transaction {
    Transaction {
        invoked,
        outcome,
        appends: keys.to_vec(),
        reads: Vec::new(),
        inserts_pair: false,
        error: None,
        ticket: None,
        text: String::new(),
    }
}

pub(crate) fn read(invoked: u64, completed: u64) -> Transaction {
    append(invoked, TransactionOutcome::Unchanged(completed), &[])
}

pub(crate) const fn reading<T>(invoked: u64, completed: u64, result: T) -> Reading<T> {
    Reading {
        invoked,
        completed,
        text: String::new(),
        result,
    }
}

impl Transaction {
    pub(crate) fn reading(mut self, key: RowKey, list: &[Value]) -> Self {
        self.reads.push((key, Observation::List(list.to_vec())));
        self
    }
}
