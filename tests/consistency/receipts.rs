//! Tests the outcomes, guarantees and flags of receipts on real nodes.

use crate::KEYSPACE;
use anyhow::{Context, ensure};
use quorate_client::{ConsistencyLevel, Flag, GuaranteeKind, Outcome, Query};
use quorate_tests::{Setup, with_cluster};

const INSERT: &str = "INSERT INTO shop.carts (user, count) VALUES (1, 1)";
const INCREMENT: &str = "UPDATE shop.visits SET count = count + 1 WHERE user = 1";

fn at_all(text: &str) -> Query {
    Query::new(text)
        .consistency(ConsistencyLevel::All)
        .with_receipt()
}

#[test]
fn receipts_follow_a_replica_that_stops_and_returns_with_a_periodic_log() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        for statement in [
            KEYSPACE,
            "CREATE TABLE shop.carts (user int PRIMARY KEY, count int)",
            "CREATE TABLE shop.visits (user int PRIMARY KEY, count counter)",
        ] {
            client.execute(statement, ()).await?;
        }
        for text in [INSERT, INCREMENT] {
            let response = client.send(at_all(text)).await?;
            let receipt = response.receipt().context("no receipt")?;
            ensure!(receipt.has(GuaranteeKind::QuorumCommitted), "{receipt}");
            ensure!(
                receipt.flags().is_empty() && receipt.replicas.len() == 3,
                "{receipt}"
            );
        }

        cluster.stop(3).await?;
        cluster.wait_until_ready().await?;
        let client = cluster.client().await?;
        let failure = client
            .send(at_all(INSERT))
            .await
            .err()
            .context("a write at ALL succeeded")?;
        let receipt = failure.receipt().context("the error has no receipt")?;
        ensure!(receipt.outcome() == Outcome::Failed, "{failure}\n{receipt}");
        ensure!(
            receipt.guarantees().is_empty() && receipt.replicas.len() == 3,
            "{receipt}"
        );

        cluster.set(3, "commit_log_sync=periodic")?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        // Statements without a routing key rotate over the coordinators.
        for _ in 0..3 {
            let response = client.send(at_all(INSERT)).await?;
            let receipt = response.receipt().context("no receipt")?;
            ensure!(receipt.flags().contains(&Flag::Unsynced), "{receipt}");
            ensure!(!receipt.guarantee.contains("durable"), "{receipt}");
        }
        Ok(())
    })
}
