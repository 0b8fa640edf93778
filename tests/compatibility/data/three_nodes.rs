//! Opens the three-node fixtures. In each, node 3 has missed schema changes and writes, node 1 holds hints for it,
//! and node 2 holds a logged batch that was never applied.

use super::fixture::Fixture;
use super::transcript::{SESSION, TIMEOUT};
use super::{blobs, upgrade};
use anyhow::{Context, ensure};
use bytes::Bytes;
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, until, with_cluster};
use uuid::Uuid;

/// Returns the epoch and the encoding of the metadata that a node has stored.
fn stored_metadata(cluster: &Cluster, number: u8) -> anyhow::Result<(u64, Bytes)> {
    let directory = cluster.data_directory(number)?;
    let load = |name: &str| {
        blobs::read(&directory, name).map_err(|error| quorate_node::BlobError::read(name, error))
    };
    let metadata = quorate_node::recorded_metadata(load).map_err(anyhow::Error::msg)?;
    Ok((metadata.epoch.0, metadata.encode()))
}

fn opens_and_upgrades(fixture: Fixture) -> anyhow::Result<()> {
    with_cluster(Fixture::setup(), async |cluster| {
        fixture.restore(cluster)?;
        let epoch = |number| stored_metadata(cluster, number).map(|(epoch, _)| epoch);
        ensure!(epoch(3)? < epoch(1)?, "node 3 of the fixture does not lag");
        fixture.open(cluster).await?;

        // The encoding includes the cluster id.
        until("all nodes have the same metadata", TIMEOUT, async || {
            let first = stored_metadata(cluster, 1)?;
            ensure!(stored_metadata(cluster, 2)? == first);
            ensure!(stored_metadata(cluster, 3)? == first);
            Ok(())
        })
        .await?;

        // Reads at ONE repair nothing.
        until("hints and the batch are delivered", TIMEOUT, async || {
            for number in 1..=3 {
                let is_batched = |query: &str| query.ends_with("shop.batched");
                let verified = fixture.verify_where(cluster, number, Consistency::One, is_batched);
                verified.await?;
                ensure!(cluster.direct(number)?.pending_hints().await? == 0);
            }
            let delivered = "quorate_hints_total{outcome=\"delivered\"}";
            ensure!(cluster.metric(1, delivered).await? > 0.0);
            Ok(())
        })
        .await?;

        // Node 3 alone must now have every row, except in the keyspace with one replica. It cannot serve the
        // session, whose token says that a quorum has the write.
        cluster.kill(1)?;
        cluster.kill(2)?;
        cluster.wait_until_ready().await?;
        let is_replicated =
            |query: &str| !query.contains("spread.rows") && !query.starts_with(SESSION);
        let verified = fixture.verify_where(cluster, 3, Consistency::One, is_replicated);
        verified.await?;
        cluster.start(1)?;
        cluster.start(2)?;
        cluster.wait_until_ready().await?;

        fixture.verify(cluster).await?;
        upgrade::complete(fixture, cluster).await
    })
}

#[test]
fn a_legacy_cluster_with_a_lagging_node_opens_and_upgrades() -> anyhow::Result<()> {
    opens_and_upgrades(Fixture::LEGACY.on_three_nodes())
}

#[test]
fn a_level_3_cluster_with_a_lagging_node_opens_and_upgrades() -> anyhow::Result<()> {
    opens_and_upgrades(Fixture::LEVEL_3.on_three_nodes())
}

#[test]
fn a_level_4_cluster_with_a_lagging_node_opens_and_upgrades() -> anyhow::Result<()> {
    opens_and_upgrades(Fixture::LEVEL_4.on_three_nodes())
}

#[test]
fn a_level_5_cluster_with_a_lagging_node_opens_and_upgrades() -> anyhow::Result<()> {
    opens_and_upgrades(Fixture::LEVEL_5.on_three_nodes())
}

/// A node that joins after the upgrade does not know when the legacy build truncated a table.
#[test]
fn a_batch_from_before_a_legacy_truncate_does_not_reach_a_replacement_node() -> anyhow::Result<()> {
    let fixture = Fixture::LEGACY.on_three_nodes();
    with_cluster(Fixture::setup(), async |cluster| {
        fixture.restore(cluster)?;
        cluster.start(1)?;
        cluster.start(2)?;
        cluster.wait_until_ready().await?;
        let node = cluster.direct(1)?;
        // Node 3 has the only replica of some of its rows.
        node.execute("DROP KEYSPACE spread", Vec::new(), Consistency::One)
            .await?;
        let status = node.status().await?;
        let dead = status
            .nodes
            .iter()
            .find(|node| !node.up)
            .context("no node is down")?;
        let id = Uuid::from_slice(&dead.host_id)?.to_string();
        let new = cluster.add_with(&["--replace", &id, "--set", &format!("rack={}", dead.rack)])?;
        cluster.wait_until_ready().await?;

        until("hints and the batch are delivered", TIMEOUT, async || {
            let is_batched = |query: &str| query.ends_with("shop.batched");
            fixture
                .verify_where(cluster, new, Consistency::All, is_batched)
                .await?;
            for number in [1, 2] {
                ensure!(cluster.direct(number)?.pending_hints().await? == 0);
            }
            Ok(())
        })
        .await?;
        let is_truncated = |query: &str| query.ends_with("shop.emptied");
        fixture
            .verify_where(cluster, new, Consistency::All, is_truncated)
            .await
    })
}
