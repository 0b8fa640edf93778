//! Tests bounded reads and sessions on a replica that receives writes late, and after its crash.

use crate::KEYSPACE;
use anyhow::{Context, ensure};
use quorate_client::ConsistencyLevel::One;
use quorate_client::{Client, GuaranteeKind, HostId, Query, RequestOptions};
use quorate_tests::{Cluster, Setup, until, with_cluster};
use std::time::Duration;
use uuid::Uuid;

const TIMEOUT: Duration = Duration::from_mins(1);
const SCHEMA: [&str; 3] = [
    KEYSPACE,
    "CREATE TABLE shop.items (id int PRIMARY KEY, kind int) WITH consistency = {'min_write_level': 'QUORUM'}",
    "CREATE MATERIALIZED VIEW shop.by_kind AS SELECT * FROM shop.items \
     WHERE kind IS NOT NULL AND id IS NOT NULL PRIMARY KEY (kind, id)",
];

/// Returns a query at ONE with a receipt, coordinated by the given node.
async fn through(cluster: &Cluster, number: u8, cql: &str) -> anyhow::Result<Query> {
    let snapshot = cluster.direct(number)?.snapshot().await?;
    let options = RequestOptions {
        coordinator: Some(HostId(Uuid::from_slice(&snapshot.host_id)?)),
        ..RequestOptions::default()
    };
    Ok(Query::new(cql)
        .options(options)
        .consistency(One)
        .with_receipt())
}

/// Checks that a read finds one row with a guarantee, and returns the number of replicas that it used.
async fn find(client: &Client, query: Query, guarantee: GuaranteeKind) -> anyhow::Result<u32> {
    let response = client.send(query).await?;
    let receipt = response.receipt().context("no receipt")?;
    ensure!(
        response.rows.len() == 1 && receipt.has(guarantee),
        "{response:?}"
    );
    Ok(receipt.answered)
}

async fn wait_for_single_replica_reads(cluster: &Cluster, client: &Client) -> anyhow::Result<()> {
    let select = "SELECT id FROM shop.by_kind WHERE kind = 0 USING MAX_STALENESS 1s";
    until(
        "each node answers bounded reads alone",
        TIMEOUT,
        async || {
            for number in 1..=3 {
                let query = through(cluster, number, select).await?;
                let replicas = find(client, query, GuaranteeKind::BoundedStaleness).await?;
                ensure!(replicas == 1, "node {number} used {replicas} replicas");
            }
            Ok(())
        },
    )
    .await
}

#[test]
fn bounded_and_session_reads_find_writes_that_their_replica_lacks() -> anyhow::Result<()> {
    let setup = Setup::nodes(3).with_proxy(3).without_silence_detection();
    with_cluster(setup, async |cluster| {
        let client = cluster.client().await?;
        for statement in SCHEMA {
            client.send(statement).await?;
        }
        client
            .send("INSERT INTO shop.items (id, kind) VALUES (0, 0)")
            .await?;
        wait_for_single_replica_reads(cluster, &client).await?;

        // Node 3 receives none of these writes before the reads, however long they take.
        cluster.delay(3, Duration::from_hours(1))?;
        let session = client.session();
        for id in 1..=2 {
            let insert = format!("INSERT INTO shop.items (id, kind) VALUES ({id}, {id})");
            session.send(through(cluster, 1, &insert).await?).await?;
            let select = format!("SELECT id FROM shop.by_kind WHERE kind = {id}");
            let query = through(cluster, 3, &select).await?;
            if id == 1 {
                find(&session, query, GuaranteeKind::ReadYourWrites).await?;
            } else {
                // The guarantee covers only writes that are older than the bound.
                let bound = Duration::from_millis(5);
                tokio::time::sleep(2 * bound).await;
                find(
                    &client,
                    query.max_staleness(bound),
                    GuaranteeKind::BoundedStaleness,
                )
                .await?;
            }
        }
        cluster.delay(3, Duration::ZERO)?;

        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        let query = through(cluster, 2, "SELECT kind FROM shop.items WHERE id = 2").await?;
        find(
            &session,
            query.max_staleness(Duration::from_millis(1)),
            GuaranteeKind::ReadYourWrites,
        )
        .await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        wait_for_single_replica_reads(cluster, &client).await?;

        let response = client
            .send("ALTER TABLE shop.items WITH consistency = {'max_staleness': '1s'}")
            .await?;
        let warnings = response.warnings.join("\n");
        for expected in [
            "removes 'min_write_level': 'QUORUM'",
            "while one replica is down",
        ] {
            ensure!(warnings.contains(expected), "{warnings}");
        }
        Ok(())
    })
}
