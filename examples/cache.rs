//! A cache of prices that is read at ONE. No answer misses a write that is more than 200 ms old.
//!
//! The table's `max_staleness` lets one replica answer only if it can prove that it is recent enough. Otherwise the
//! read contacts more replicas. With `min_write_level`, two of three are always enough, so one may be down.
//!
//! The naive variant has neither option, so a replica that missed a write answers with the old price.

use anyhow::Result;
use quorate_client::ConsistencyLevel::One;
use quorate_examples::{Example, run};
use std::process::ExitCode;
use std::time::Duration;

const TABLE: &str =
    "CREATE TABLE prices (item text PRIMARY KEY, cents int) WITH default_time_to_live = 3600";
const OPTIONS: &str = "AND consistency = {'max_staleness': '200ms', 'min_write_level': 'QUORUM'}";
const GET: &str = "SELECT cents FROM prices WHERE item = 'tea'";
const BOUND: Duration = Duration::from_millis(200);

/// Sets the price, and waits until every read must include it.
async fn set_price(cache: &Example, cents: i32) -> Result<()> {
    let update = cache.cql("UPDATE prices SET cents = ? WHERE item = 'tea'");
    run("set price", update.bind((cents,))).await?;
    tokio::time::sleep(BOUND).await;
    Ok(())
}

/// Reads the price through each live node, and returns the violations of the bound.
async fn check_price(cache: &Example, expected: i32) -> Result<Vec<String>> {
    let mut violations = Vec::new();
    for node in cache.client.cluster().nodes.iter().filter(|node| node.up) {
        // An application would let the driver choose the node.
        let read = cache.cql(GET).consistency(One).coordinator(node.host_id);
        let address = &node.address;
        let price = run(&format!("get from {address}"), read).await?;
        if price.optional()? != Some((expected,)) {
            violations.push(format!("{address} returned a stale price, not {expected}"));
        }
    }
    Ok(violations)
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let mut cache = Example::start(&[]).await?;
    let options = if cache.is_naive { "" } else { OPTIONS };
    cache.cql(format!("{TABLE} {options}")).execute().await?;

    set_price(&cache, 300).await?;
    let mut violations = check_price(&cache, 300).await?;
    cache.pause("Kill a node")?;
    cache.reconnect().await?;
    set_price(&cache, 350).await?;
    violations.extend(check_price(&cache, 350).await?);
    // The node comes back with the old price.
    cache.pause("Start the node again")?;
    cache.reconnect().await?;
    violations.extend(check_price(&cache, 350).await?);
    cache
        .finish(
            "no answer was stale (--pause lets you create a stale replica)",
            &violations,
        )
        .await
}
