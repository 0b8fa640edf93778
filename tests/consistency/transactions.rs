//! Tests transactions across partitions on real nodes.
//!
//! Most tests run a [`load`] of transfers between the accounts of a [`bank`], disturb the cluster, and compare the
//! accounts with the answers that the clients received. [`history`] gives the answers to an outside checker.

mod bank;
mod crashes;
mod derived;
mod future_timestamps;
mod history;
mod load;
mod outcomes;
mod queue;
mod refusals;
mod results;
mod schema_changes;

use anyhow::{Context, bail, ensure};
use quorate_client::proto::value::Kind;
use quorate_client::proto::{Consistency, Value};
use quorate_tests::{Cluster, Direct, Refusal, rows_of, until};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_mins(1);

const UNAVAILABLE: u32 = 0x1000;
const OVERLOADED: u32 = 0x1001;
const BOOTSTRAPPING: u32 = 0x1002;
const WRITE_TIMEOUT: u32 = 0x1100;
const UNKNOWN_OUTCOME: u32 = 0x1700;
const INVALID: u32 = 0x2200;

type Rows = Vec<Vec<Value>>;

/// The outcome of a write, as far as its client knows.
#[derive(Debug, Clone)]
enum Outcome {
    /// The statement succeeded with these rows. Its condition may have been false.
    Answered(Rows),
    /// The writes are applied, but the rows were lost.
    Applied,
    /// Nothing was written, and nothing will be.
    Refused(Refusal),
    /// The writes may be applied now, later or never.
    Unknown(Refusal),
}

impl From<Result<Rows, Refusal>> for Outcome {
    fn from(result: Result<Rows, Refusal>) -> Self {
        let refusal = match result {
            Ok(rows) => return Self::Answered(rows),
            Err(refusal) => refusal,
        };
        let Some(error) = &refusal.detail else {
            return Self::Unknown(refusal);
        };
        match error.code {
            WRITE_TIMEOUT if error.applied => Self::Applied,
            // The timeout of an ordinary write has no count of contentions, and its outcome is unknown.
            WRITE_TIMEOUT if error.contentions.is_some() => Self::Refused(refusal),
            UNAVAILABLE | OVERLOADED | BOOTSTRAPPING | INVALID => Self::Refused(refusal),
            _ => Self::Unknown(refusal),
        }
    }
}

/// Executes a statement at QUORUM, and returns the first page of its rows.
async fn run(node: &Direct, cql: &str) -> Result<Rows, Refusal> {
    let response = node.execute(cql, Vec::new(), Consistency::Quorum).await;
    response.map(rows_of)
}

/// Executes schema changes through node 1, and waits until all nodes have them.
async fn change_schema(cluster: &mut Cluster, statements: &[&str]) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    for &statement in statements {
        let result = run(&node, statement).await;
        result.with_context(|| statement.to_owned())?;
    }
    cluster.wait_until_ready().await
}

/// Returns the value of an integer column.
fn number(value: &Value) -> anyhow::Result<i64> {
    match value.kind {
        Some(Kind::Integer(number)) => Ok(number),
        _ => bail!("expected an integer, got {value:?}"),
    }
}

/// Returns all rows of a SELECT of `N` integer columns, read at QUORUM.
async fn select<const N: usize>(node: &Direct, cql: &str) -> anyhow::Result<Vec<[i64; N]>> {
    let rows = node.read_all_pages(cql, Consistency::Quorum, 5_000).await?;
    let convert = |row: &Vec<Value>| {
        let numbers = row.iter().map(number).collect::<anyhow::Result<Vec<_>>>()?;
        let numbers = numbers.try_into().ok();
        numbers.with_context(|| format!("{cql} does not return {N} columns"))
    };
    rows.iter().map(convert).collect()
}

/// Returns the ticket for `SETTLE`, if the error has one.
fn ticket(refusal: &Refusal) -> Option<&str> {
    let error = refusal.detail.as_ref()?;
    (error.code == UNKNOWN_OUTCOME).then_some(error.ticket.as_str())
}

/// Returns whether the request with this ticket was applied.
async fn settle(node: &Direct, ticket: &str) -> anyhow::Result<bool> {
    let rows = run(node, &format!("SETTLE {ticket}")).await?;
    match rows.iter().flatten().next().map(|value| &value.kind) {
        Some(Some(Kind::Boolean(is_applied))) => Ok(*is_applied),
        _ => bail!("SETTLE returned {rows:?}"),
    }
}

/// Returns the partitions for which a node stores a lock or a commit record. It does not read those partitions.
async fn open_locks(cluster: &Cluster, number: u8) -> anyhow::Result<Rows> {
    let node = cluster.direct(number)?;
    let query = "SELECT * FROM system_views.transaction_locks";
    Ok(node.read_all_pages(query, Consistency::One, 5_000).await?)
}

async fn wait_until_unlocked(cluster: &Cluster, nodes: &[u8]) -> anyhow::Result<()> {
    until("no lock or commit record remains", TIMEOUT, async || {
        for &number in nodes {
            let locks = open_locks(cluster, number).await?;
            ensure!(locks.is_empty(), "node {number} has {locks:?}");
        }
        Ok(())
    })
    .await
}
