//! Counts the changes in the feed of a table, which has one stream.

use super::tables::{Table, has_key};
use crate::queries::{execute_at_quorum_once, read};
use crate::site::{STATE_TIMEOUT, Site};
use anyhow::Context;
use quorate_tests::proto::Consistency;
use quorate_tests::until;
use std::collections::BTreeSet;

/// Returns the times at which the changes of a partition were published, or `None` while some may be unpublished.
///
/// The first call with each `barrier` writes a partition of that name, which follows all earlier writes in the stream.
pub(super) async fn changes(
    site: &Site,
    table: &Table,
    key: &str,
    barrier: &str,
) -> anyhow::Result<Option<BTreeSet<String>>> {
    let name = &table.name;
    execute_at_quorum_once(
        site,
        &format!("INSERT INTO {name} (k, c) VALUES ('{barrier}', 0)"),
    )
    .await?;
    let select = format!("SELECT k, \"cdc$time\" FROM {name}_scylla_cdc_log");
    let log = read(site, site.any_live_node()?, Consistency::Quorum, &select).await?;
    let log = log.accepted()?;
    let times = log
        .iter()
        .filter(|row| has_key(row, key))
        .map(|row| format!("{:?}", row.get(1)));
    Ok(log
        .iter()
        .any(|row| has_key(row, barrier))
        .then(|| times.collect()))
}

/// Like [`changes`], but waits until all earlier writes are published.
pub(super) async fn wait_for_changes(
    site: &Site,
    table: &Table,
    key: &str,
    barrier: &str,
) -> anyhow::Result<BTreeSet<String>> {
    until("the feed has caught up", STATE_TIMEOUT, async || {
        let times = changes(site, table, key, barrier).await?;
        if times.is_none() {
            site.memo.forget_reads();
        }
        times.context("the barrier is unpublished")
    })
    .await
}
