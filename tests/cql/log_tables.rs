//! Tests the CQL log tables of change feeds. `tests/drivers/scylla_cdc.rs` runs ScyllaDB's libraries on them.

mod images;
mod rows;
mod schema;
mod windows;

use anyhow::{Context, bail, ensure};
use quorate_tests::proto::Consistency::Quorum;
use quorate_tests::proto::value::Kind;
use quorate_tests::{Cluster, Direct, until};
use serde_json::{Map, Value};
use std::time::Duration;

const LOG: &str = "ks.t_scylla_cdc_log";
const ONE_STREAM: &str = "cdc = {'enabled': true, 'streams': 1}";
const FIRST_STREAM: &str = r#""cdc$stream_id" = 0x00000000000000000000000000000001"#;
const WITHIN: Duration = Duration::from_mins(1);

/// The columns of a row that are not null. Their names lack the prefix `cdc$`.
type Row = Map<String, Value>;

async fn execute(node: &Direct, script: &str) -> anyhow::Result<()> {
    for statement in script.split(';') {
        node.execute(statement, Vec::new(), Quorum)
            .await
            .with_context(|| statement.to_owned())?;
    }
    Ok(())
}

/// Creates the keyspace `ks` with a replica on each node, and runs a script.
async fn create_schema(cluster: &mut Cluster, nodes: u8, script: &str) -> anyhow::Result<Direct> {
    let node = cluster.direct(1)?;
    execute(&node, &format!("CREATE KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {nodes}}}; {script}")).await?;
    cluster.wait_until_ready().await?;
    Ok(node)
}

/// Returns the last column of each row, which must be a text.
async fn texts(node: &Direct, query: &str, page_size: u32) -> anyhow::Result<Vec<String>> {
    let rows = node
        .read_all_pages(query, Quorum, page_size)
        .await
        .with_context(|| query.to_owned())?;
    rows.into_iter()
        .map(|mut row| match row.pop().and_then(|value| value.kind) {
            Some(Kind::Text(text)) => Ok(text),
            other => bail!("{query} returned {other:?}"),
        })
        .collect()
}

/// Runs a query, given without the word `SELECT`.
async fn select_paged(node: &Direct, query: &str, page_size: u32) -> anyhow::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for text in texts(node, &format!("SELECT JSON {query}"), page_size).await? {
        let columns = serde_json::from_str::<Row>(&text)?
            .into_iter()
            .filter(|(_, value)| !value.is_null())
            .map(|(name, value)| (name.trim_matches('"').replace("cdc$", ""), value));
        rows.push(columns.collect());
    }
    Ok(rows)
}

async fn select(node: &Direct, query: &str) -> anyhow::Result<Vec<Row>> {
    select_paged(node, query, 5_000).await
}

/// Waits until the log has a number of changes, and returns its rows.
async fn published(node: &Direct, changes: usize) -> anyhow::Result<Vec<Row>> {
    until("the changes are published", WITHIN, async || {
        let rows = select(node, &format!("* FROM {LOG}")).await?;
        let count = rows
            .iter()
            .filter(|row| row.contains_key("end_of_batch"))
            .count();
        ensure!(count == changes, "the log has {count} of {changes} changes");
        Ok(rows)
    })
    .await
}

/// Returns a column as a CQL literal, or an empty string if it is null. A text gets no quotes.
fn literal(row: &Row, column: &str) -> String {
    row.get(column)
        .map_or_default(|value| value.to_string().replace('"', ""))
}
