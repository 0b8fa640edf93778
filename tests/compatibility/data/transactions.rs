//! Opens the nodes that a release left during two transactions, of which one must commit and the other must abort.
//!
//! `examples/write_fixtures/transactions.rs` shows the state of each node.

use super::fixture::{Fixture, read_transcript};
use super::locks::{self, LOCK};
use super::upgrade;
use quorate_tests::with_cluster;

fn resolves_transactions(fixture: Fixture) -> anyhow::Result<()> {
    with_cluster(Fixture::setup(), async |cluster| {
        fixture.restore(cluster)?;
        cluster.start(1)?;
        cluster.start(2)?;
        cluster.wait_until_ready().await?;
        // Node 2 aborts the transaction that has locked node 1. Only node 3 knows the outcome of the other.
        locks::wait_for(&cluster.client_address(1)?, &[]).await?;
        locks::wait_for(&cluster.client_address(2)?, &[LOCK]).await?;

        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        for number in 1..=3 {
            locks::wait_for(&cluster.client_address(number)?, &[]).await?;
        }
        fixture.verify(cluster).await?;

        upgrade::finalize(cluster).await?;
        upgrade::restart(fixture, cluster).await?;
        fixture.verify(cluster).await?;

        // A new transaction can lock all the accounts.
        let mut updates = Vec::new();
        for (query, _) in read_transcript(&fixture.files().transcript)? {
            let account = query.split_once(" WHERE ").map(|(_, account)| account);
            updates.extend(
                account.map(|account| {
                    format!("UPDATE bank.accounts SET balance += 1 WHERE {account};")
                }),
            );
        }
        let transaction = format!("BEGIN TRANSACTION {} COMMIT TRANSACTION", updates.join(" "));
        upgrade::run(cluster, &transaction).await?;
        upgrade::expect(cluster, "SELECT sum(balance) FROM bank.accounts", &["606"]).await
    })
}

#[test]
fn level_5_transactions_are_finished_or_aborted_as_a_whole() -> anyhow::Result<()> {
    resolves_transactions(Fixture::LEVEL_5.with_undecided_transactions())
}
