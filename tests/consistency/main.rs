//! Consistency tests: a request either achieves its consistency level or fails, and replicas that missed
//! writes receive them later.

mod clients;
mod conditional;
mod counters;
mod freshness;
mod hints;
mod lag;
mod levels;
mod quorums;
mod read_repair;
mod receipts;
mod repair;
mod staleness;
mod transactions;
mod verify;
mod views;

use quorate_tests::{Cluster, Random};
use std::time::Duration;
use tokio::task::JoinSet;

/// A keyspace with replication factor 3.
const KEYSPACE: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";

/// Repeatedly kills or pauses one of three nodes at random, until all clients have finished.
async fn inject_faults(
    cluster: &mut Cluster,
    mut clients: JoinSet<()>,
    mut random: Random,
) -> anyhow::Result<()> {
    let watching = tokio::spawn(async move { while clients.join_next().await.is_some() {} });
    while !watching.is_finished() {
        let number = u8::try_from(random.below(3))? + 1;
        if random.one_in(2) {
            cluster.kill(number)?;
            tokio::time::sleep(Duration::from_millis(300)).await;
            cluster.start(number)?;
        } else {
            cluster.pause(number)?;
            tokio::time::sleep(Duration::from_millis(300)).await;
            cluster.resume(number)?;
        }
        cluster.wait_until_ready().await?;
        tokio::time::sleep(Duration::from_millis(400)).await;
    }
    Ok(watching.await?)
}
