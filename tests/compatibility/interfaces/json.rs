//! Compares the JSON that involves a real node: rows in the shell, receipts, logs and `/version`.

use super::baseline;
use super::baseline::Facts;
use super::json_shape::shape;
use anyhow::{Context, ensure};
use quorate_client::ConsistencyLevel;
use quorate_tests::native::{self, Native};
use quorate_tests::{Cluster, Setup, program, until, with_cluster};
use std::time::Duration;
use tokio::process::Command;

const RECEIPT_KEY: &str = "quorate-receipt";

/// The name, type and value of one column for each CQL type.
const COLUMNS: &[(&str, &str, &str)] = &[
    ("an_ascii", "ascii", "'a'"),
    ("a_bigint", "bigint", "1"),
    ("a_blob", "blob", "0x01"),
    ("a_boolean", "boolean", "true"),
    ("a_date", "date", "'2024-02-29'"),
    ("a_decimal", "decimal", "1.5"),
    ("a_double", "double", "1.5"),
    ("a_duration", "duration", "1h"),
    ("a_float", "float", "1.5"),
    ("an_inet", "inet", "'127.0.0.1'"),
    ("a_list", "list<int>", "[1]"),
    ("a_map", "map<int, text>", "{1: 'a'}"),
    ("a_null", "text", "null"),
    ("a_set", "set<text>", "{'a'}"),
    ("a_smallint", "smallint", "1"),
    ("a_text", "text", "'a'"),
    ("a_time", "time", "'12:00:00'"),
    ("a_timestamp", "timestamp", "1000"),
    ("a_timeuuid", "timeuuid", "now()"),
    ("a_tinyint", "tinyint", "1"),
    ("a_tuple", "tuple<int, text>", "(1, 'a')"),
    ("a_user_type", "frozen<point>", "{x: 1}"),
    ("a_uuid", "uuid", "uuid()"),
    ("a_varint", "varint", "1"),
    ("a_vector", "vector<float, 2>", "[0.5, 1.5]"),
];

const READ: &str = "SELECT * FROM shop.items WHERE id = 1";
const WRITE: &str = "INSERT INTO shop.items (id) VALUES (2)";
const CONDITIONAL: &str = "INSERT INTO shop.items (id) VALUES (3) IF NOT EXISTS";
const PUBLISHED: &str = "INSERT INTO shop.orders (id) VALUES (1)";
const TRANSACTION: &str = "BEGIN TRANSACTION LET payer = (SELECT balance FROM shop.accounts WHERE id = 1); \
    IF payer.balance IS NULL THEN UPDATE shop.accounts SET balance = 1 WHERE id = 2; END IF COMMIT TRANSACTION";
const UNAPPLIED: &str = "BEGIN TRANSACTION LET payer = (SELECT balance FROM shop.accounts WHERE id = 1); \
    IF payer.balance > 0 THEN UPDATE shop.accounts SET balance = 1 WHERE id = 2; END IF COMMIT TRANSACTION";

async fn create_row(cluster: &mut Cluster) -> anyhow::Result<()> {
    let list = |part: fn(&(&str, &str, &str)) -> String| {
        COLUMNS.iter().map(part).collect::<Vec<_>>().join(", ")
    };
    let definitions = list(|(name, cql_type, _)| format!("{name} {cql_type}"));
    let names = list(|(name, _, _)| (*name).to_owned());
    let values = list(|(_, _, value)| (*value).to_owned());
    let client = cluster.client().await?;
    for statement in [
        "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 2}",
        "CREATE TYPE shop.point (x int)",
        &format!("CREATE TABLE shop.items (id int PRIMARY KEY, {definitions})"),
        &format!("INSERT INTO shop.items (id, {names}) VALUES (1, {values})"),
        "CREATE TABLE shop.orders (id int PRIMARY KEY) WITH cdc = true",
        "CREATE TABLE shop.accounts (id int PRIMARY KEY, balance int) WITH transactional_mode = 'full'",
    ] {
        client.execute(statement, ()).await?;
    }
    cluster.wait_until_ready().await
}

/// Runs a statement in the shell and returns its output, one JSON object on each line.
async fn shell(cluster: &Cluster, statement: &str) -> anyhow::Result<String> {
    let output = Command::from(program()?)
        .args([
            "shell",
            "--format",
            "json",
            "--request-timeout",
            "60",
            "--connect-timeout",
            "60",
        ])
        .args([
            "--host",
            &cluster.client_address(1)?,
            "--execute",
            statement,
        ])
        .output()
        .await?;
    ensure!(
        output.status.success(),
        "{statement}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}

/// Runs a statement over the native protocol and returns the receipt from the custom payload.
async fn native_receipt(cluster: &Cluster, statement: &str) -> anyhow::Result<String> {
    let request = native::statement(statement, ConsistencyLevel::All, &[(RECEIPT_KEY, b"")]);
    let mut connection = Native::open(&cluster.host(1)).await?;
    let response = connection.execute(&request).await?;
    let receipt = response
        .custom_payload
        .get(RECEIPT_KEY)
        .context("no receipt")?;
    Ok(String::from_utf8(receipt.to_vec())?)
}

#[test]
fn rows_receipts_logs_and_version_have_their_released_keys() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(2).set("num_tokens=1").set("log_format=json"),
        async |cluster| {
            create_row(cluster).await?;
            until(
                "the clocks are measured",
                Duration::from_mins(1),
                async || {
                    let receipt = shape("", &native_receipt(cluster, READ).await?)?;
                    ensure!(receipt.contains(": $.history.clock_error_micros integer"));
                    Ok(())
                },
            )
            .await?;
            let mut facts: Facts = shape("shell row", &shell(cluster, READ).await?)?;

            for (kind, statement) in [
                ("read", READ),
                ("write", WRITE),
                ("conditional write", CONDITIONAL),
                ("write with a feed", PUBLISHED),
                ("transaction", TRANSACTION),
                ("transaction whose condition is false", UNAPPLIED),
            ] {
                facts.extend(shape(
                    &format!("receipt of a {kind}"),
                    &native_receipt(cluster, statement).await?,
                )?);
                let source = format!("EXPLAIN CONSISTENCY of a {kind}");
                for line in shell(cluster, &format!("EXPLAIN CONSISTENCY {statement}"))
                    .await?
                    .lines()
                {
                    facts.extend(shape(&source, line)?);
                    let row: serde_json::Value = serde_json::from_str(line)?;
                    facts.extend(row.get("name").map(|name| format!("{source}: row {name}")));
                }
            }

            facts.extend(shape("/version", &cluster.page(1, "/version").await?.1)?);

            // The fields other than the message depend on the event.
            let log = cluster.log(1)?;
            let mut event = shape("log line", log.lines().next().context("the log is empty")?)?;
            event.retain(|fact| !fact.contains("$.fields.") || fact.contains("$.fields.message "));
            facts.extend(event);
            baseline::check("json", &facts)
        },
    )
}
