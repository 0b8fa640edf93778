//! The event history, and what remains known of a node that is down.

use crate::incidents::{create_table, report};
use anyhow::{Context, ensure};
use quorate_diagnostics::Report;
use quorate_diagnostics::events::Event;
use quorate_tests::{Cluster, Setup, until, with_cluster};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_mins(1);

/// Waits until node 1 lists an event of this kind whose message contains `text`.
async fn event(cluster: &Cluster, kind: &str, text: &str) -> anyhow::Result<Event> {
    until(text, TIMEOUT, async || {
        let json = cluster.admin(1, &["events", "--output", "json"]).await?;
        let mut events = Report::from_json(json.as_bytes())?.events.into_iter();
        events
            .find(|event| event.kind == kind && event.message.contains(text))
            .context(json)
    })
    .await
}

#[test]
fn history_lists_changes_and_outages_and_survives_restarts() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |cluster| {
        let client = create_table(cluster, 1).await?;
        let alter = "ALTER KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}";
        client.execute(alter, ()).await?;
        cluster
            .admin(2, &["settings", "set", "slow_query_ms", "70"])
            .await?;
        event(cluster, "topology", "added node").await?;
        event(cluster, "topology", "finished range movement").await?;
        event(cluster, "setting", "set slow_query_ms to 70").await?;
        event(cluster, "schema", "replication_factor = 2").await?;
        let created = event(cluster, "schema", "created table shop.events").await?;
        let text = cluster.admin(1, &["events"]).await?;
        ensure!(text.matches("created table").count() == 1, "{text}");

        let second = cluster.internode_address(2)?;
        cluster.kill(2)?;
        ensure!(event(cluster, "down", "marked down").await?.subject == second);
        cluster.start(2)?;
        ensure!(event(cluster, "up", "up again").await?.subject == second);
        ensure!(event(cluster, "started", "after a crash").await?.subject == second);
        cluster.wait_until_ready().await?;

        cluster.stop(2).await?;
        cluster.stop(1).await?;
        // An unreadable history must not keep a node from starting.
        std::fs::write(cluster.data_directory(2)?.join("blobs/events"), "damaged")?;
        cluster.start(1)?;
        cluster.start(2)?;
        cluster.wait_until_ready().await?;
        ensure!(cluster.log(2)?.contains("failed to read the event history"));
        event(cluster, "stopped", "shut down").await?;
        event(cluster, "down", "marked down").await?;
        let stored = event(cluster, "schema", "created table shop.events").await?;
        ensure!(
            stored.epoch == created.epoch && stored.observers == [cluster.internode_address(1)?],
            "{stored:?}"
        );
        let text = cluster.admin(1, &["events"]).await?;
        ensure!(!text.contains("after a crash"), "{text}");
        Ok(())
    })
}

async fn wait_for_uptime(cluster: &Cluster, secs: u64) -> anyhow::Result<()> {
    until("both nodes have run long enough", TIMEOUT, async || {
        let nodes = report(cluster, 1, "nodes").await?.nodes;
        let stats = nodes.iter().filter_map(|node| node.stats.as_ref());
        ensure!(stats.filter(|stats| stats.uptime_secs >= secs).count() == 2);
        Ok(())
    })
    .await
}

/// Checks that node 1 shows a sample from its copy of the history of node 2, which must not reply itself.
async fn expect_copied_sample(cluster: &Cluster) -> anyhow::Result<()> {
    let second = cluster.internode_address(2)?;
    let path = format!("history?series=memory&node={second}");
    let history = report(cluster, 1, &path).await?.history;
    let history = history.context("no history")?;
    let mut values = history.series.iter().flat_map(|series| &series.values);
    ensure!(
        history.copied == [second] && values.any(Option::is_some),
        "{history:?}"
    );
    Ok(())
}

#[test]
fn down_node_keeps_its_charts_and_shows_its_downtime_and_hints() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |cluster| {
        create_table(cluster, 2).await?;
        let second = cluster.internode_address(2)?;
        // The second round of copies is the first that finds a sample, and a busy node may miss rounds. A copy is
        // shown only while its node does not reply.
        for secs in (12..60).step_by(10) {
            wait_for_uptime(cluster, secs).await?;
            cluster.pause(2)?;
            if expect_copied_sample(cluster).await.is_ok() {
                break;
            }
            cluster.resume(2)?;
        }
        cluster.kill(2)?;
        cluster.wait_until_ready().await?;
        let insert = "INSERT INTO shop.events (k, c) VALUES (1, 1)";
        cluster
            .direct(1)?
            .execute(insert, Vec::new(), quorate_tests::proto::Consistency::One)
            .await?;
        until("the node is described", TIMEOUT, async || {
            let nodes = report(cluster, 1, "nodes").await?.nodes;
            let down = nodes
                .iter()
                .find(|node| node.address == second)
                .context("no such node")?;
            ensure!(
                down.down_secs.is_some() && down.hint_window_secs == Some(10_800),
                "{down:?}"
            );
            let mut hints = nodes
                .iter()
                .filter_map(|node| node.stats.as_ref())
                .flat_map(|stats| &stats.hints);
            ensure!(hints.any(|backlog| backlog.target == second), "{nodes:?}");
            Ok(())
        })
        .await?;
        expect_copied_sample(cluster).await
    })
}

#[test]
fn reports_have_the_schema_of_a_table_and_a_description_of_each_setting() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = create_table(cluster, 1).await?;
        client
            .execute("CREATE INDEX by_v ON shop.events (v)", ())
            .await?;
        let report = report(cluster, 1, "tables,settings,nodes?table=shop.events").await?;
        let schema = &report.tables[0].schema;
        ensure!(
            schema[0].starts_with("CREATE TABLE shop.events") && schema[1].contains("by_v"),
            "{schema:?}"
        );
        let undescribed = report
            .settings
            .iter()
            .find(|setting| setting.description.is_empty());
        ensure!(undescribed.is_none(), "{undescribed:?}");
        let stats = report.nodes[0].stats.as_ref().context("no statistics")?;
        let is_measurable = std::path::Path::new("/proc/self/schedstat").exists();
        ensure!(
            stats.total.cpu_wait_share.is_some() == is_measurable,
            "{stats:?}"
        );
        Ok(())
    })
}
