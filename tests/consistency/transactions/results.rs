//! The result of a transaction: after a retry, with `[applied]`, and if it cannot be computed.

use super::outcomes::with_new_key;
use super::{INVALID, change_schema, run, select};
use crate::KEYSPACE;
use anyhow::{Context, ensure};
use quorate_client::proto::Options;
use quorate_client::{Client, Operation, Outcome};
use quorate_tests::{Cluster, Direct, Setup, rows_of, with_cluster};

/// Opens the accounts 0 and 1, each with a balance of 100 and a note of 10 kB.
async fn open_accounts(cluster: &mut Cluster) -> anyhow::Result<Direct> {
    let table = "CREATE TABLE shop.t (id int PRIMARY KEY, balance int, note text, big bigint) WITH transactional_mode = 'full'";
    change_schema(cluster, &[KEYSPACE, table]).await?;
    let (node, note) = (cluster.direct(1)?, "n".repeat(10_000));
    run(
        &node,
        &format!("UPDATE shop.t SET balance = 100, note = '{note}' WHERE id IN (0, 1)"),
    )
    .await?;
    Ok(node)
}

/// Returns a transfer of 60 that begins with `head`.
fn transfer(head: &str) -> String {
    format!(
        "BEGIN TRANSACTION {head} IF payer.balance >= 60 THEN UPDATE shop.t SET balance -= 60 WHERE id = 0; \
         UPDATE shop.t SET balance += 60 WHERE id = 1; END IF COMMIT TRANSACTION"
    )
}

const PAYER: &str = "LET payer = (SELECT balance FROM shop.t WHERE id = 0);";

async fn expect_payer(node: &Direct, expected: i64) -> anyhow::Result<()> {
    let balance = select(node, "SELECT balance FROM shop.t WHERE id = 0").await?;
    ensure!(balance == [[expected]], "the payer has {balance:?}");
    Ok(())
}

#[test]
fn retry_of_a_committed_transaction_returns_its_rows() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let node = open_accounts(cluster).await?;
        let transfer = transfer(&format!(
            "{PAYER} SELECT id, balance * 2 FROM shop.t WHERE id IN (0, 1);"
        ));
        let key = with_new_key();
        let first = rows_of(
            node.execute_with(&transfer, Vec::new(), key.clone())
                .await?,
        );
        ensure!(first.len() == 2);
        run(&node, "UPDATE shop.t SET balance = 70 WHERE id IN (0, 1)").await?;

        cluster.kill(1)?;
        cluster.wait_until_ready().await?;
        for (number, operation_repeated) in [(2, false), (3, true)] {
            let (node, options) = (
                cluster.direct(number)?,
                Options {
                    operation_repeated,
                    ..key.clone()
                },
            );
            let retry = node.execute_with(&transfer, Vec::new(), options).await?;
            ensure!(retry.applied == Some(true) && rows_of(retry) == first);
            expect_payer(&node, 70).await?;
        }
        Ok(())
    })
}

#[test]
fn committed_transaction_without_its_rows_is_reported_as_applied() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let node = open_accounts(cluster).await?;
        let client = Client::connect(&cluster.client_address(1)?).await?;
        let transfer = transfer(&format!("{PAYER} SELECT note FROM shop.t WHERE id = 0;"));
        let key = Operation::new();
        // The first attempt returns rows, but not of this type.
        let converted = client
            .cql(&transfer)
            .idempotency_key(key.clone())
            .fetch_all::<(i32,)>()
            .await;
        let lost = client
            .cql(&transfer)
            .idempotency_key(key)
            .fetch_all::<(String,)>()
            .await;
        for failure in [converted.err(), lost.err()] {
            let failure = failure.context("the request returned rows")?;
            ensure!(failure.outcome() == Outcome::Applied, "{failure:?}");
        }
        expect_payer(&node, 40).await
    })
}

#[test]
fn returning_applied_puts_the_verdict_into_the_first_column() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let node = open_accounts(cluster).await?;
        let client = Client::connect(&cluster.client_address(1)?).await?;
        let with = |select: &str| transfer(&format!("RETURNING APPLIED {PAYER} {select}"));
        for (select, expected) in [
            ("SELECT payer.balance;", (true, Some(100))),
            ("SELECT payer.balance;", (false, Some(40))),
            ("SELECT balance FROM shop.t WHERE id = 7;", (false, None)),
        ] {
            let row: (bool, Option<i32>) = client.cql(with(select)).fetch_one().await?;
            ensure!(row == expected, "{select} returned {row:?}");
        }
        ensure!(client.cql(with("")).fetch_one::<(bool,)>().await? == (false,));
        expect_payer(&node, 40).await
    })
}

#[test]
fn transaction_whose_values_cannot_be_computed_writes_nothing() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let node = open_accounts(cluster).await?;
        let selecting =
            |value: &str| transfer(&format!("{PAYER} SELECT {value} FROM shop.t WHERE id = 1;"));
        let widening = format!(
            "BEGIN TRANSACTION {PAYER} UPDATE shop.t SET big = payer.balance + payer.balance WHERE id = 0; COMMIT TRANSACTION"
        );
        for (cql, cause) in [
            (selecting("balance / 0"), "zero"),
            (selecting("balance * 2000000000"), "overflows"),
            (widening.clone(), "has type int, but bigint is required"),
        ] {
            let refusal = run(&node, &cql).await.err().with_context(|| cql.clone())?;
            ensure!(
                refusal.code() == Some(INVALID) && refusal.message.contains(cause),
                "{refusal}"
            );
        }
        run(
            &node,
            &widening.replace("= payer.balance", "= CAST(payer.balance AS bigint)"),
        )
        .await?;
        expect_payer(&node, 100).await
    })
}
