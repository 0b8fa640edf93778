//! A bank in which each account is a partition, with its balance and one entry for each of its transfers.

use super::load::Outcomes;
use super::{Outcome, change_schema, number, run, select};
use crate::KEYSPACE;
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, Direct, Random};
use std::collections::BTreeMap;

const ACCOUNTS: i64 = 8;
/// The opening balance is low, so that some transfers find too little money.
const OPENING_BALANCE: i64 = 50;
const AMOUNT_MAX: u64 = 20;
/// The transfer number of the entries that open the accounts.
const OPENING: i64 = -1;
const TABLE: &str = "CREATE TABLE shop.accounts (id int, transfer int, balance int STATIC, amount int, \
    PRIMARY KEY (id, transfer)) WITH transactional_mode = 'full'";

/// The amounts that a transfer adds, by account.
type Entries = BTreeMap<i64, i64>;

/// A payment from one account to one or two others. Transactions with two and with three partitions take their
/// locks differently.
pub(super) struct Transfer {
    number: i64,
    payer: i64,
    cost: i64,
    entries: Entries,
}

impl Transfer {
    /// Derives a transfer from its number and the seed, so that a check can derive it again.
    pub(super) fn new(number: i64) -> Self {
        let mut random = Random::stream(Random::seed(), "transfer", number as u64);
        let payer = random.below(ACCOUNTS as u64) as i64;
        let mut entries = Entries::new();
        for _ in 0..=random.below(2) {
            let payee = (payer + 1 + random.below(ACCOUNTS as u64 - 1) as i64) % ACCOUNTS;
            entries.insert(payee, 1 + random.below(AMOUNT_MAX) as i64);
        }
        let cost: i64 = entries.values().sum();
        entries.insert(payer, -cost);
        Self {
            number,
            payer,
            cost,
            entries,
        }
    }

    /// Returns the transaction, which also makes the writes in `extra` and selects the payer's earlier balance.
    pub(super) fn statement(&self, extra: &str) -> String {
        let Self {
            number,
            payer,
            cost,
            ..
        } = self;
        let writes = self.entries.iter().map(|(id, amount)| {
            format!(
                "UPDATE shop.accounts SET balance += {amount} WHERE id = {id}; \
                 INSERT INTO shop.accounts (id, transfer, amount) VALUES ({id}, {number}, {amount});"
            )
        });
        let writes = writes.collect::<Vec<_>>().join(" ");
        format!(
            "BEGIN TRANSACTION \
             LET payer = (SELECT balance FROM shop.accounts WHERE id = {payer} LIMIT 1); \
             SELECT payer.balance; \
             IF payer.balance >= {cost} THEN {writes} {extra} END IF \
             COMMIT TRANSACTION"
        )
    }

    /// Returns whether the client was told that the transfer happened, or `None` if it could not find out.
    fn is_applied(&self, outcome: &Outcome) -> anyhow::Result<Option<bool>> {
        Ok(match outcome {
            Outcome::Answered(rows) => {
                let balance = rows.iter().flatten().next().context("no balance")?;
                Some(number(balance)? >= self.cost)
            }
            Outcome::Applied => Some(true),
            Outcome::Refused(_) => Some(false),
            Outcome::Unknown(_) => None,
        })
    }
}

/// Returns the statement of a transfer.
pub(super) fn transfer(number: i64) -> String {
    Transfer::new(number).statement("")
}

/// Returns a read-only transaction that selects the balances of all accounts.
pub(super) fn audit(_: i64) -> String {
    let reads = (0..ACCOUNTS).map(|id| {
        format!("LET a{id} = (SELECT balance FROM shop.accounts WHERE id = {id} LIMIT 1);")
    });
    let columns = (0..ACCOUNTS).map(|id| format!("a{id}.balance"));
    format!(
        "BEGIN TRANSACTION {} SELECT {}; COMMIT TRANSACTION",
        reads.collect::<Vec<_>>().join(" "),
        columns.collect::<Vec<_>>().join(", ")
    )
}

/// Creates the keyspace and the accounts.
pub(super) async fn open(cluster: &mut Cluster) -> anyhow::Result<()> {
    change_schema(cluster, &[KEYSPACE, TABLE]).await?;
    let node = cluster.direct(1)?;
    for id in 0..ACCOUNTS {
        let insert = format!(
            "INSERT INTO shop.accounts (id, transfer, balance, amount) \
             VALUES ({id}, {OPENING}, {OPENING_BALANCE}, {OPENING_BALANCE})"
        );
        run(&node, &insert).await?;
    }
    Ok(())
}

/// Checks that every [`audit`] that was answered saw the opening total.
pub(super) fn check_audits(audits: &Outcomes) -> anyhow::Result<()> {
    for outcome in audits.values() {
        if let Outcome::Answered(rows) = outcome {
            let balances = rows.iter().flatten().map(number);
            let total = balances.sum::<anyhow::Result<i64>>()?;
            ensure!(total == ACCOUNTS * OPENING_BALANCE, "an audit saw {rows:?}");
        }
    }
    Ok(())
}

/// Checks the accounts against the outcomes of all transfers, and returns the numbers of those that happened. It
/// reads with a plain scan, which finishes no transaction.
pub(super) async fn check(node: &Direct, transfers: &Outcomes) -> anyhow::Result<Vec<i64>> {
    let scan = "SELECT id, transfer, balance, amount FROM shop.accounts";
    let mut balances = BTreeMap::new();
    let mut sums: BTreeMap<i64, i64> = BTreeMap::new();
    let mut stored: BTreeMap<i64, Entries> = BTreeMap::new();
    for [id, transfer, balance, amount] in select(node, scan).await? {
        ensure!(balance >= 0, "account {id} is overdrawn: {balance}");
        balances.insert(id, balance);
        *sums.entry(id).or_default() += amount;
        stored.entry(transfer).or_default().insert(id, amount);
    }
    let total: i64 = balances.values().sum();
    ensure!(
        total == ACCOUNTS * OPENING_BALANCE,
        "the total is {total}: {balances:?}"
    );
    ensure!(
        balances == sums,
        "the balances are {balances:?}, but the entries add up to {sums:?}"
    );
    let mut applied = Vec::new();
    for (&number, outcome) in transfers {
        let transfer = Transfer::new(number);
        let entries = stored.get(&number);
        ensure!(
            entries.is_none_or(|entries| *entries == transfer.entries),
            "transfer {number} has the entries {entries:?} instead of {:?}",
            transfer.entries
        );
        let is_applied = transfer.is_applied(outcome)?;
        ensure!(
            is_applied.is_none_or(|is_applied| is_applied == entries.is_some()),
            "transfer {number} ended with {outcome:?}, but has the entries {entries:?}"
        );
        applied.extend(entries.map(|_| number));
    }
    ensure!(!applied.is_empty(), "no transfer was applied");
    Ok(applied)
}
