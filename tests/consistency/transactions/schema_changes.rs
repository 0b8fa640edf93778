//! TRUNCATE, DROP and changes of `transactional_mode` succeed under load, and split no transaction.

use super::bank::Transfer;
use super::load::{Load, Outcomes};
use super::{INVALID, Outcome, WRITE_TIMEOUT, bank, change_schema, select, wait_until_unlocked};
use crate::KEYSPACE;
use anyhow::{bail, ensure};
use quorate_tests::{Direct, Setup, with_cluster};
use std::collections::BTreeMap;

const NODES: [u8; 3] = [1, 2, 3];
/// The number of transactions that must succeed between two changes.
const ANSWERS: usize = 15;
const COPIES: i64 = 3;

/// Returns a transaction that writes its number to three of five partitions.
fn write_copies(number: i64) -> String {
    let inserts = (number..number + COPIES).map(|copy| {
        let key = copy % 5;
        format!("INSERT INTO shop.copies (k, number) VALUES ({key}, {number});")
    });
    let inserts = inserts.collect::<Vec<_>>().join(" ");
    format!("BEGIN TRANSACTION {inserts} COMMIT TRANSACTION")
}

/// Returns the number of copies of each transaction that has any.
async fn count_copies(node: &Direct) -> anyhow::Result<BTreeMap<i64, i64>> {
    let mut counts = BTreeMap::new();
    for [number] in select(node, "SELECT number FROM shop.copies").await? {
        *counts.entry(number).or_default() += 1;
    }
    Ok(counts)
}

fn is_invalid(outcome: &Outcome, text: &str) -> bool {
    matches!(outcome, Outcome::Refused(refusal)
        if refusal.code() == Some(INVALID) && refusal.message.contains(text))
}

#[test]
fn truncate_under_load_removes_whole_transactions() -> anyhow::Result<()> {
    truncate(1)
}

#[test]
#[ignore = "release tier: process"]
fn each_of_twenty_truncates_under_load_removes_whole_transactions() -> anyhow::Result<()> {
    truncate(20)
}

fn truncate(times: usize) -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let create = "CREATE TABLE shop.copies (k int, number int, PRIMARY KEY (k, number)) \
            WITH transactional_mode = 'full'";
        change_schema(cluster, &[KEYSPACE, create]).await?;
        let mut outcomes = Outcomes::new();
        for _ in 0..times {
            let load = Load::resume(cluster, &NODES, write_copies, outcomes)?;
            load.wait_for_answers(ANSWERS).await?;
            let ended_before = load.outcomes();
            change_schema(cluster, &["TRUNCATE shop.copies"]).await?;
            let first_after = load.next_number();
            load.wait_for_answers(ANSWERS).await?;
            outcomes = load.stop().await;
            wait_until_unlocked(cluster, &NODES).await?;

            let counts = count_copies(&cluster.direct(1)?).await?;
            for (number, outcome) in &outcomes {
                let count = counts.get(number).copied().unwrap_or_default();
                let is_correct = match outcome {
                    Outcome::Refused(_) => count == 0,
                    Outcome::Unknown(_) => count == 0 || count == COPIES,
                    _ if ended_before.contains_key(number) => count == 0,
                    _ if *number >= first_after => count == COPIES,
                    _ => count == 0 || count == COPIES,
                };
                ensure!(
                    is_correct,
                    "transaction {number} ended with {outcome:?} and has {count} copies; \
                     {first_after} is the first after TRUNCATE"
                );
            }
        }
        Ok(())
    })
}

/// Returns a transfer that also writes to a second table, whose partition is the primary of some transfers.
fn logged_transfer(number: i64) -> String {
    Transfer::new(number).statement(&format!("INSERT INTO shop.log (k) VALUES ({number});"))
}

#[test]
fn dropping_one_table_of_running_transfers_keeps_the_other_whole() -> anyhow::Result<()> {
    drop_log(1)
}

#[test]
#[ignore = "release tier: process"]
fn each_of_ten_drops_during_transfers_keeps_the_other_table_whole() -> anyhow::Result<()> {
    drop_log(10)
}

fn drop_log(times: usize) -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        bank::open(cluster).await?;
        let create = "CREATE TABLE shop.log (k int PRIMARY KEY) WITH transactional_mode = 'full'";
        let mut outcomes = Outcomes::new();
        for _ in 0..times {
            change_schema(cluster, &[create]).await?;
            let load = Load::resume(cluster, &NODES, logged_transfer, outcomes)?;
            load.wait_for_answers(ANSWERS).await?;
            change_schema(cluster, &["DROP TABLE shop.log"]).await?;
            load.wait_for(3, |outcome| is_invalid(outcome, "log"))
                .await?;
            outcomes = load.stop().await;
            wait_until_unlocked(cluster, &NODES).await?;
            bank::check(&cluster.direct(1)?, &outcomes).await?;
        }
        Ok(())
    })
}

/// Returns a plain write that adds an entry of zero to an account. Its number is apart from those of transfers.
fn plain_write(number: i64) -> String {
    let (id, entry) = (number % 4, -2 - number);
    format!("INSERT INTO shop.accounts (id, transfer, amount) VALUES ({id}, {entry}, 0)")
}

#[test]
fn turning_the_mode_off_and_on_under_load_loses_no_write() -> anyhow::Result<()> {
    change_mode(&["full"])
}

#[test]
#[ignore = "release tier: process"]
fn turning_the_mode_off_and_on_six_times_under_load_loses_no_write() -> anyhow::Result<()> {
    change_mode(&["mixed_reads", "full"].repeat(3))
}

/// Turns the mode off before each of the `modes`, while transfers and plain writes run.
fn change_mode(modes: &[&str]) -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3).set("num_tokens=2"), async |cluster| {
        bank::open(cluster).await?;
        let node = cluster.direct(1)?;
        let alter = |mode| format!("ALTER TABLE shop.accounts WITH transactional_mode = '{mode}'");
        let transfers = Load::start(cluster, &NODES, bank::transfer)?;
        let writes = Load::start(cluster, &[2], plain_write)?;
        transfers.wait_for_answers(ANSWERS).await?;
        for mode in modes {
            change_schema(cluster, &[&alter("off")]).await?;
            let is_refused = |outcome: &Outcome| is_invalid(outcome, "transactional_mode");
            transfers.wait_for(3, is_refused).await?;
            // Nothing finishes a transaction on a table without the mode.
            bank::check(&node, &transfers.outcomes()).await?;

            change_schema(cluster, &[&alter(mode)]).await?;
            transfers.wait_for_answers(ANSWERS).await?;
        }
        let (transfers, writes) = tokio::join!(transfers.stop(), writes.stop());
        wait_until_unlocked(cluster, &NODES).await?;
        bank::check(&node, &transfers).await?;

        let entries = select(&node, "SELECT transfer FROM shop.accounts").await?;
        let mut timeouts = 0;
        for (number, outcome) in writes {
            match outcome {
                Outcome::Answered(_) => ensure!(
                    entries.contains(&[-2 - number]),
                    "plain write {number} is lost"
                ),
                Outcome::Unknown(refusal) if refusal.code() == Some(WRITE_TIMEOUT) => timeouts += 1,
                _ => bail!("plain write {number} ended with {outcome:?}"),
            }
        }
        // Replicas refuse the one write that is in flight when the mode takes effect.
        ensure!(timeouts <= modes.len(), "{timeouts} plain writes timed out");
        Ok(())
    })
}
