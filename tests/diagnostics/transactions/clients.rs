//! The result of a condition and the receipt, through each client interface.

use super::{open_bank, transfer};
use anyhow::{Context, ensure};
use quorate_client::ConsistencyLevel::Quorum;
use quorate_client::{Client, GuaranteeKind, Operation, PartitionRole, Query, Response};
use quorate_tests::native::{self, Native};
use quorate_tests::{Cluster, Setup, program, proto, until, with_cluster};
use serde_json::{Value, json};
use std::fmt::Write;
use std::time::Duration;
use tokio::process::Command;

const UNCONDITIONAL: &str =
    "BEGIN TRANSACTION UPDATE bank.accounts SET balance += 0 WHERE id = 1; COMMIT TRANSACTION";
const READ_ONLY: &str = "BEGIN TRANSACTION \
    LET a = (SELECT * FROM bank.accounts WHERE id = 1); LET b = (SELECT * FROM bank.accounts WHERE id = 2); \
    SELECT a.balance, b.balance; COMMIT TRANSACTION";
const PLAIN_WRITE: &str = "UPDATE bank.accounts SET balance = 1 WHERE id = 3";
const LWT: &str = "UPDATE bank.accounts SET balance = 1 WHERE id = 3 IF balance = 7";

/// Returns statements with the answer that each must give to whether its condition held.
fn cases() -> [(String, Option<bool>); 6] {
    [
        (transfer(1, 2, "1"), Some(true)),
        (transfer(1, 2, "1000"), Some(false)),
        (UNCONDITIONAL.to_owned(), Some(true)),
        (READ_ONLY.to_owned(), Some(true)),
        (PLAIN_WRITE.to_owned(), None),
        (LWT.to_owned(), None),
    ]
}

#[test]
fn every_interface_reports_the_condition_and_the_receipt() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = open_bank(cluster, 3).await?;
        check_driver(&client).await.context("driver")?;
        check_receipts(&client).await.context("receipts")?;
        check_grpc(cluster).await.context("gRPC")?;
        check_native(cluster, &client).await.context("native")?;
        check_explain(&client).await.context("EXPLAIN")?;
        check_shell(cluster).await.context("shell")?;
        check_copy(cluster, &client).await.context("COPY")
    })
}

async fn check_driver(client: &Client) -> anyhow::Result<()> {
    let cql = transfer(1, 2, "?");
    for text in [
        cql.as_str(),
        "UPDATE bank.accounts SET balance = ? WHERE id = ?",
    ] {
        let statement = client.prepare(text).await?;
        ensure!(
            statement.is_conditional() && !statement.is_idempotent(),
            "{text}"
        );
    }
    let key = Operation::new();
    let first = client
        .cql(&cql)
        .bind((30, 30, 30))
        .idempotency_key(key.clone());
    let response = first.execute().await?;
    assert_eq!((response.applied(), response.one()?), (true, (100,)));
    // A retry either repeats the answer, or states that the rows are lost.
    let retry = client.cql(&cql).bind((30, 30, 30)).idempotency_key(key);
    match retry.timeout(Duration::from_secs(30)).execute().await {
        Ok(response) => assert!(response.applied()),
        Err(failure) => ensure!(failure.to_string().contains("is applied"), "{failure}"),
    }
    let response = client.cql(&cql).bind((71, 71, 71)).execute().await?;
    assert_eq!((response.applied(), response.one()?), (false, (70,)));
    let balances: (i32, i32) = client.cql(READ_ONLY).page_size(1).fetch_one().await?;
    assert_eq!(balances, (70, 130));

    let mut batch = client.cql_batch();
    for id in [4, 5] {
        batch = batch.statement(
            "INSERT INTO bank.accounts (id, balance) VALUES (?, 1)",
            (id,),
        );
    }
    let response = batch.idempotency_key(Operation::new()).execute().await?;
    assert_eq!(
        (response.applied(), response.transaction_applied()),
        (true, None)
    );
    Ok(())
}

fn roles(response: &Response) -> anyhow::Result<Vec<Option<PartitionRole>>> {
    let receipt = response.receipt().context("no receipt")?;
    ensure!(
        receipt.has(GuaranteeKind::StrictlySerializable),
        "{receipt}"
    );
    let transaction = receipt.transaction().context("no transaction")?;
    let partitions = transaction.partitions();
    ensure!(transaction.attempts() >= 1, "{receipt}");
    ensure!(
        partitions.is_sorted_by_key(quorate_client::PartitionReceipt::token),
        "{receipt}"
    );
    ensure!(
        partitions
            .iter()
            .all(|partition| partition.table() == "bank.accounts"),
        "{receipt}"
    );
    Ok(partitions
        .iter()
        .map(quorate_client::PartitionReceipt::role)
        .collect())
}

async fn check_receipts(client: &Client) -> anyhow::Result<()> {
    use PartitionRole::{Primary, ReadLock, Snapshot, WriteLock};
    // Account 1 has the lower token, so account 2 is the primary.
    let copy = "BEGIN TRANSACTION LET a = (SELECT * FROM bank.accounts WHERE id = 1); \
        IF a IS NOT NULL THEN UPDATE bank.accounts SET balance += 0 WHERE id = 2; END IF COMMIT TRANSACTION";
    for (cql, expected) in [
        (transfer(1, 2, "1").as_str(), &[WriteLock, Primary][..]),
        (copy, &[ReadLock, Primary]),
        (UNCONDITIONAL, &[Primary]),
        (READ_ONLY, &[Snapshot, Snapshot]),
    ] {
        let response = client.cql(cql).with_receipt().execute().await?;
        let expected: Vec<_> = expected.iter().copied().map(Some).collect();
        assert_eq!(roles(&response)?, expected, "{cql}");
    }
    let refused = client.cql(transfer(1, 2, "1000")).with_receipt();
    let response = refused.execute().await?;
    let receipt = response.receipt().context("no receipt")?;
    let condition = receipt
        .transaction()
        .and_then(|details| details.false_condition());
    assert_eq!(condition, Some("payer.balance >= ?"));
    ensure!(
        receipt.guarantee.contains("nothing was written"),
        "{receipt}"
    );
    ensure!(!receipt.guarantee.contains("durable"), "{receipt}");
    Ok(())
}

async fn check_grpc(cluster: &Cluster) -> anyhow::Result<()> {
    let node = cluster.direct(2)?;
    for (cql, expected) in cases() {
        let response = node.execute_with(&cql, Vec::new(), proto::Options::default());
        let response = response.await?;
        assert_eq!(
            (response.applied, response.receipt),
            (expected, None),
            "{cql}"
        );
    }
    let series = r#"quorate_request_duration_seconds_count{operation="transaction"}"#;
    until(
        "the transactions are counted",
        Duration::from_secs(30),
        async || {
            ensure!(cluster.metric(2, series).await? >= 4.0);
            Ok(())
        },
    )
    .await
}

async fn check_native(cluster: &Cluster, client: &Client) -> anyhow::Result<()> {
    let mut connection = Native::open(&cluster.host(3)).await?;
    for (cql, expected) in cases() {
        let frame = connection
            .execute(&native::statement(&cql, Quorum, &[]))
            .await?;
        let applied = frame.custom_payload.get("quorate-applied");
        assert_eq!(
            applied.cloned(),
            expected.map(|applied| applied.to_string().into()),
            "{cql}"
        );
    }

    // The node and the driver each have their own implementation of the JSON.
    let cql = transfer(1, 2, "1000");
    let request = native::statement(&cql, Quorum, &[("quorate-receipt", b"")]);
    let frame = connection.execute(&request).await?;
    let payload = frame
        .custom_payload
        .get("quorate-receipt")
        .context("no receipt")?;
    let response = client.send(Query::new(&cql).with_receipt()).await?;
    let typed = response.receipt().context("no receipt")?.to_json();
    for text in [&payload[..], typed.as_bytes()] {
        let mut receipt: Value = serde_json::from_slice(text)?;
        for pointer in [
            "attempts",
            "partitions/0/lock_wait_micros",
            "partitions/1/lock_wait_micros",
        ] {
            let number = receipt.pointer_mut(&format!("/transaction/{pointer}"));
            let number = number.context(pointer)?;
            ensure!(number.take().is_u64(), "{pointer}");
        }
        let partition = |token, role| json!({"table": "bank.accounts", "token": token, "role": role, "lock_wait_micros": null});
        let expected = json!({
            "attempts": null,
            "partitions": [partition("-4069959284402364209", "write_lock"), partition("-3248873570005575792", "primary")],
            "false_condition": "payer.balance >= ?",
        });
        assert_eq!(receipt.get("transaction"), Some(&expected));
    }
    Ok(())
}

async fn check_explain(client: &Client) -> anyhow::Result<()> {
    let explained = format!("EXPLAIN CONSISTENCY {LWT}");
    ensure!(!client.cql(&explained).execute().await?.applied());
    let balances = async || client.cql(READ_ONLY).fetch_one::<(i32, i32)>().await;
    for (prefix, amount, moved, parts) in [
        ("EXPLAIN", "1", 0, &["bank.accounts"][..]),
        (
            "EXPLAIN CONSISTENCY",
            "1",
            1,
            &[
                "outcome: the transaction was committed",
                "attempts: ",
                ": write_lock",
                ": primary",
                "guarantees: strictly_serializable",
            ],
        ),
        (
            "EXPLAIN CONSISTENCY",
            "1000",
            0,
            &[
                "outcome: a condition was not met",
                "condition: payer.balance >= ? did not hold",
            ],
        ),
    ] {
        let (payer, payee) = balances().await?;
        let response = client
            .send(format!("{prefix} {}", transfer(1, 2, amount)))
            .await?;
        let mut text = String::new();
        for (name, value) in response.all::<(String, String)>()? {
            writeln!(text, "{name}: {value}")?;
        }
        ensure!(
            parts.iter().all(|part| text.contains(part)),
            "{parts:?}: {text}"
        );
        assert_eq!(
            balances().await?,
            (payer - moved, payee + moved),
            "{prefix}"
        );
    }
    Ok(())
}

/// Runs a script from standard input, and returns its standard output.
async fn shell(cluster: &Cluster, script: &str) -> anyhow::Result<String> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("script.cql");
    std::fs::write(&path, script)?;
    let output = Command::from(program()?)
        .args(["shell", "--host", &cluster.client_address(1)?])
        .args(["--request-timeout", "60", "--connect-timeout", "60"])
        .current_dir(&directory)
        .stdin(std::fs::File::open(&path)?)
        .output()
        .await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {errors}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}

async fn check_shell(cluster: &Cluster) -> anyhow::Result<()> {
    let (applied, refused) = (transfer(1, 2, "1"), transfer(1, 2, "1000"));
    let script =
        format!("{applied};\nRECEIPT ON\n{refused};\nRECEIPT OFF\nFORMAT json\n{refused};\n");
    let output = shell(cluster, &script).await?;
    let mut rest = output.as_str();
    for part in [
        "payer.balance",
        "Transaction applied.",
        "Transaction not applied",
        "condition    payer.balance >= ? did not hold",
        "{\"payer.balance\": ",
        "{\"[applied]\": false}",
    ] {
        (_, rest) = rest
            .split_once(part)
            .with_context(|| format!("{part}: {output}"))?;
    }
    Ok(())
}

/// Later rows have lower values, so that neither a tie of timestamps nor a reordering gives the right result.
async fn check_copy(cluster: &Cluster, client: &Client) -> anyhow::Result<()> {
    let mut script = "COPY bank.accounts (id, balance) FROM STDIN WITH TTL = 3600\n".to_owned();
    for balance in (0..20).rev() {
        for id in 10..13 {
            writeln!(script, "{id},{balance}")?;
        }
    }
    let output = shell(cluster, &(script + "\\.\n")).await?;
    ensure!(output.contains("60 rows imported"), "{output}");
    let select = "SELECT balance, ttl(balance) FROM bank.accounts WHERE id IN (10, 11, 12)";
    let rows: Vec<(i32, i32)> = client.cql(select).fetch_all().await?;
    let is_last = |(balance, ttl): &(i32, i32)| *balance == 0 && *ttl > 0;
    ensure!(rows.len() == 3 && rows.iter().all(is_last), "{rows:?}");
    Ok(())
}
