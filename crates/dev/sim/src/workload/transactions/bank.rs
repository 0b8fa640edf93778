//! The bank workload: transfers between accounts in both tables, and audits of all balances.

use super::request::{Kind, Request};
use super::{TransactionClient, transaction_text};
use crate::checkers::transactions_keep_invariants::OPENING_BALANCE;
use crate::history::transactions::RowKey;

pub(super) const ACCOUNTS: [RowKey; 5] = [
    account(0, 0),
    account(1, 0),
    account(0, 1),
    account(1, 2),
    account(0, 3),
];

const fn account(table: usize, partition: i64) -> RowKey {
    RowKey {
        table,
        partition,
        row: 10,
    }
}

pub(super) fn opening_writes() -> [String; ACCOUNTS.len()] {
    ACCOUNTS.map(|account| account.update(&format!("balance = {OPENING_BALANCE}")))
}

impl TransactionClient {
    /// Moves money to one or two accounts. Either a condition or the constraint prevents an overdraft.
    pub(super) async fn transfer(&mut self) {
        let count = if self.client.rng.chance(0.7) { 2 } else { 3 };
        let accounts = self.choose(ACCOUNTS.to_vec(), count);
        let Some((payer, payees)) = accounts.split_first() else {
            return;
        };
        let amount = self.client.rng.between(1, 10);
        let total = amount * payees.len() as u64;
        let credit = format!("balance += {amount}");
        let mut writes: Vec<String> = payees.iter().map(|payee| payee.update(&credit)).collect();
        let text = if self.client.rng.chance(0.5) {
            writes.push(payer.update(&format!("balance = r0.balance - {total}")));
            transaction_text(&[*payer], &[], &[format!("r0.balance >= {total}")], &writes)
        } else {
            writes.push(payer.update(&format!("balance -= {total}")));
            transaction_text(&[], &[], &[], &writes)
        };
        self.submit(Request::new(Kind::Transaction, text)).await;
    }

    /// Reads all balances in one transaction.
    pub(super) async fn audit(&mut self) {
        let text = transaction_text(&ACCOUNTS, &["balance"], &[], &[]);
        if let Some(reply) = self.submit(Request::new(Kind::Read(None), text)).await {
            let audit = reply.reading(
                (0..ACCOUNTS.len())
                    .map(|column| reply.integer(column))
                    .collect(),
            );
            self.history(|history| history.audits.push(audit));
        }
    }
}
