//! Tests `quorate admin verify`, on a cluster and on a file of receipts, and the reporting of superseded writes.

use crate::KEYSPACE;
use anyhow::{Context, ensure};
use quorate_client::proto::Consistency;
use quorate_client::{Client, Flag, Query};
use quorate_tests::{Cluster, Setup, program, rows_of, with_cluster};
use quorate_types::ConsistencyLevel::{All, One, Quorum};
use serde_json::{Value, json};

const TABLE: &str = "CREATE TABLE shop.carts (user int PRIMARY KEY, count int, tags set<int>)";

async fn create_table(cluster: &mut Cluster) -> anyhow::Result<Client> {
    let client = cluster.client().await?;
    client.execute(KEYSPACE, ()).await?;
    client.execute(TABLE, ()).await?;
    Ok(client)
}

/// Runs the command, and checks its exit code and the values at some JSON pointers.
async fn expect(arguments: &[&str], code: i32, values: Value) -> anyhow::Result<()> {
    let mut command = tokio::process::Command::from(program()?);
    command
        .args(["admin", "verify", "--output", "json"])
        .args(arguments);
    let output = command.kill_on_drop(true).output().await?;
    ensure!(
        output.status.code() == Some(code),
        "{arguments:?}: {output:?}"
    );
    let report: Value = serde_json::from_slice(&output.stdout)?;
    for (pointer, value) in values.as_object().context("an object")? {
        ensure!(
            report.pointer(pointer) == Some(value),
            "{pointer} is not {value} in {report}"
        );
    }
    Ok(())
}

#[test]
fn ranges_are_unverified_after_a_crash_until_they_are_repaired() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("history_sample_rate=1"),
        async |cluster| {
            create_table(cluster).await?;
            let (first, host) = (
                cluster.direct(1)?,
                format!("--host={}", cluster.client_address(2)?),
            );
            expect(
                &[&host],
                0,
                json!({"/tables/0/spans/0/status": "delivered"}),
            )
            .await?;

            cluster.kill(3)?;
            cluster.wait_until_ready().await?;
            for user in 0..20 {
                let insert = format!("INSERT INTO shop.carts (user, count) VALUES ({user}, 1)");
                let select = format!("SELECT * FROM shop.carts WHERE user = {user}");
                for cql in [insert, select] {
                    first.execute(&cql, Vec::new(), Consistency::Quorum).await?;
                }
            }
            let down = json!({"/tables/0/spans/0/reason": "node_down", "/tables/0/spans/0/node": cluster.internode_address(3)?});
            expect(&[&host, "--repair"], 3, down).await?;

            cluster.start(3)?;
            cluster.wait_until_ready().await?;
            expect(
                &[&host, "shop.carts"],
                3,
                json!({"/tables/0/spans/0/reason": "gap_open"}),
            )
            .await?;
            let repaired = json!({"/tables/0/spans/0/status": "repaired", "/history/ok": 20, "/partitions_read": 20, "/lost_writes": 0});
            expect(&[&host, "--repair"], 0, repaired).await?;
            expect(&[&host], 0, json!({"/tables/0/repaired": 0})).await?;
            Ok(())
        },
    )
}

#[test]
fn receipts_of_the_driver_pass_offline_and_a_dropped_write_does_not() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let session = create_table(cluster).await?.session();
        let mut lines = Vec::new();
        for (write, level) in [
            (
                "INSERT INTO shop.carts (user, count, tags) VALUES (1, 1, {1, 2})",
                Quorum,
            ),
            (
                "UPDATE shop.carts SET tags = {3}, count = null WHERE user = 1",
                One,
            ),
            ("DELETE FROM shop.carts WHERE user = 1", Quorum),
            (
                "UPDATE shop.carts USING TTL 600 SET count = 2 WHERE user = 1",
                One,
            ),
        ] {
            for cql in [write, "SELECT count FROM shop.carts WHERE user = 1"] {
                let response = session
                    .send(Query::new(cql).consistency(level).with_receipt())
                    .await?;
                lines.push(response.receipt().context("a receipt")?.to_json());
            }
        }
        cluster.kill_all()?;
        let file = tempfile::NamedTempFile::new()?;
        let argument = format!("--receipts={}", file.path().display());
        std::fs::write(&file, lines.join("\n"))?;
        let kept = json!({"/history/writes": 4, "/history/ok": 4});
        expect(&[&argument], 0, kept)
            .await
            .with_context(|| lines.join("\n"))?;

        let mut last: Value = lines.pop().context("a read")?.parse()?;
        *last.pointer_mut("/history/cells").context("a record")? = json!([]);
        lines.push(last.to_string());
        std::fs::write(&file, lines.join("\n"))?;
        let broken = json!({"/history/violations": 1, "/history/examples/0/read/receipt": last});
        expect(&[&argument], 3, broken).await?;
        Ok(())
    })
}

#[test]
fn superseded_write_is_reported_but_a_retry_is_not() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |cluster| {
        let client = cluster.client().await?;
        client.execute(&KEYSPACE.replace('3', "1"), ()).await?;
        client.execute(TABLE, ()).await?;
        let insert = |timestamp: i64| {
            format!(
                "INSERT INTO shop.carts (user, tags) VALUES (1, {{1}}) USING TIMESTAMP {timestamp}"
            )
        };
        let delete = |timestamp: i64| {
            format!("DELETE FROM shop.carts USING TIMESTAMP {timestamp} WHERE user = 1")
        };
        for (cql, is_superseded, warnings) in [
            (insert(5_000_000), false, 0),
            (insert(5_000_000), false, 0),
            (insert(4_999_990), true, 0),
            (insert(10), true, 1),
            (delete(20), true, 1),
            (delete(9_000_000), false, 0),
            (insert(6_000_000), true, 1),
        ] {
            let response = client
                .send(Query::new(cql.as_str()).consistency(All).with_receipt())
                .await?;
            let flags = response.receipt().context("a receipt")?.flags();
            assert_eq!(
                (flags.contains(&Flag::Superseded), response.warnings.len()),
                (is_superseded, warnings),
                "{cql}"
            );
        }
        // Without a receipt, through the replica and through the other node.
        for number in 1..=2 {
            let response = cluster
                .direct(number)?
                .execute(&insert(number.into()), Vec::new(), Consistency::One)
                .await?;
            assert!(
                response.warnings.concat().contains("timestamp 9000000"),
                "{response:?}"
            );
        }
        let (mut listed, mut counted) = (0, 0);
        for number in 1..=2 {
            let cql = "SELECT * FROM system_views.superseded_writes WHERE keyspace_name = 'shop'";
            listed += rows_of(
                cluster
                    .direct(number)?
                    .execute(cql, Vec::new(), Consistency::One)
                    .await?,
            )
            .len();
            let series = r#"quorate_superseded_writes_total{keyspace="shop",table="carts"}"#;
            counted += cluster.metric(number, series).await.unwrap_or_default() as u64;
        }
        assert_eq!((listed, counted), (6, 6));
        Ok(())
    })
}
