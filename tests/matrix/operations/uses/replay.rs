//! The uses that replay an extreme write from a log: hinted handoff, and a point-in-time restore.

use super::{Route, Stage, further_node, is_stored_on, plain_table};
use crate::condition::NODES;
use crate::operations::admin::REPOSITORY;
use crate::operations::procedure::{Move, perform};
use crate::operations::tables::Table;
use crate::queries::execute;
use crate::shape::{self, Shape};
use crate::site::{KEYSPACE, STATE_TIMEOUT};
use anyhow::ensure;
use quorate_tests::proto::Consistency;
use quorate_tests::until;

/// The replica that misses the writes.
const TARGET: u8 = 3;

/// Writes a row while a replica is down, and reads it there after the delivery of the hints.
///
/// `hinted_handoff` changes only with a restart, and the bystander needs nodes 1 and 2. So a fourth node coordinates
/// the writes, and only that node stores hints.
pub(super) async fn deliver_hints(stage: Stage<'_>) -> anyhow::Result<()> {
    let site = stage.site;
    let coordinator = further_node(site).await?;
    let keyspace = stage.cell.object();
    // Every node is a replica, so the target is one whatever the token of the row.
    let create = format!(
        "CREATE KEYSPACE IF NOT EXISTS {keyspace} WITH replication = {{'class': 'NetworkTopologyStrategy', 'dc1': {}}}",
        NODES + 1
    );
    execute(site, &create).await?;
    let table = plain_table(format!("{keyspace}.t"));
    Box::pin(table.create(site)).await?;

    restart(stage, coordinator, "--set hinted_handoff=true").await?;
    let result = Box::pin(write_through_hints(stage, coordinator, &table)).await;
    // Later uses need all nodes, no hints, and no keyspace that keeps the fourth node from leaving.
    site.revive(TARGET).await?;
    site.wait_for_live_nodes().await?;
    restart(stage, coordinator, "--set hinted_handoff=false").await?;
    execute(site, &format!("DROP KEYSPACE IF EXISTS {keyspace}")).await?;
    result
}

async fn restart(stage: Stage<'_>, node: u8, flags: &'static str) -> anyhow::Result<()> {
    let moves = [
        Move::Kill(node),
        Move::Settle,
        Move::Start(node, flags),
        Move::Settle,
    ];
    Box::pin(perform(stage.site, stage.cell, &moves)).await
}

async fn write_through_hints(
    stage: Stage<'_>,
    coordinator: u8,
    table: &Table,
) -> anyhow::Result<()> {
    let Stage { site, shape, .. } = stage;
    let key = stage.key(table);
    let mut writes = vec![(table.first_write(&key), Vec::new())];
    writes.extend(shape.writes(&table.name, &key));
    let hints_min = u64::try_from(writes.len())?;
    // The keys differ, so the target is a replica of about three quarters of these rows.
    let further_tables = if shape == Shape::Tables {
        shape::TABLES
    } else {
        0
    };
    let further_rows: Vec<(String, usize)> = (0..further_tables)
        .map(|number| {
            let name = shape::further_table(KEYSPACE, number);
            (name, shape::TABLES + number)
        })
        .collect();
    for (name, key) in &further_rows {
        writes.push((format!("INSERT INTO {name} (k) VALUES ({key})"), Vec::new()));
    }

    site.kill(TARGET).await?;
    site.wait_for_live_nodes().await?;
    let client = site.client(coordinator, None)?;
    for (cql, values) in writes {
        client.execute(&cql, values, Consistency::Quorum).await?;
    }
    // A hint may reach the disk after the client has its response.
    until("the hints are stored", STATE_TIMEOUT, async || {
        let hints = client.pending_hints().await?;
        ensure!(hints >= hints_min, "node {coordinator} has {hints} hints");
        Ok(())
    })
    .await?;

    site.revive(TARGET).await?;
    site.wait_for_live_nodes().await?;
    until("the hints are delivered", STATE_TIMEOUT, async || {
        let hints = client.pending_hints().await?;
        ensure!(hints == 0, "node {coordinator} has {hints} hints");
        Ok(())
    })
    .await?;

    // A read at a higher level would repair the target.
    let route = Route::only(TARGET);
    // The target prefers other replicas until gossip tells it that no hints wait for it.
    until("the target reads its own rows", STATE_TIMEOUT, async || {
        site.memo.forget_reads();
        let is_stored = is_stored_on(stage, TARGET, table).await?;
        ensure!(is_stored, "node {TARGET} asks another");
        Ok(())
    })
    .await?;
    stage.expect_row(route, &stage.shared_row(table)).await?;
    for (name, key) in &further_rows {
        let select = format!("SELECT k FROM {name} WHERE k = {key}");
        let rows = stage.ask(route, &select).await?;
        ensure!(rows.len() == 1, "node {TARGET} lacks the row of {name}");
    }
    Ok(())
}

/// Writes a row after the backup of its empty table, deletes it, and restores it from the commit log archive.
pub(super) async fn restore_point_in_time(stage: Stage<'_>) -> anyhow::Result<()> {
    Box::pin(stage.own_table().create(stage.site)).await?;
    Box::pin(perform(stage.site, stage.cell, REPOSITORY)).await?;
    stage.run("admin backup archive $o --on").await?;
    let result = Box::pin(restore_from_archive(stage)).await;
    // The archive would otherwise upload the writes of all later uses.
    let stopped = stage.run("admin backup archive $o --off").await;
    result.and(stopped.map(drop))
}

async fn restore_from_archive(stage: Stage<'_>) -> anyhow::Result<()> {
    let site = stage.site;
    stage.run("admin backup run $o m.$o").await?;
    let table = Box::pin(stage.fill_own_table()).await?;
    let time = next_second().await?;
    execute(site, &format!("DELETE FROM {}", stage.shared_row(&table))).await?;

    let restore = format!("admin restore $o m.$o --at {time} --as $o_before");
    stage.run(&restore).await?;
    let restored = plain_table(format!("{}_before", table.name));
    stage.expect_shared_row(&restored).await?;
    // Later uses move and back up the whole keyspace.
    for name in [&table.name, &restored.name] {
        execute(site, &format!("DROP TABLE {name}")).await?;
    }
    Ok(())
}

/// Waits for the next second, and returns it. It lies after all earlier writes and before all later ones.
async fn next_second() -> anyhow::Result<jiff::Timestamp> {
    let next = jiff::Timestamp::from_second(jiff::Timestamp::now().as_second() + 1)?;
    until("the next second begins", STATE_TIMEOUT, async || {
        ensure!(jiff::Timestamp::now() >= next);
        Ok(next)
    })
    .await
}
