//! The promise: a consistency level is delivered or refused, and replicas that missed something
//! get it.

mod conditional;
mod counters;
mod hints;
mod levels;
mod read_repair;
mod repair;
mod views;

use quorate_tests::Cluster;
use quorate_tests::Random;
use std::time::Duration;
use tokio::task::JoinSet;

/// Three replicas of everything.
const KEYSPACE: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";

/// Kills and stops one node of three after the other, until all clients are through.
async fn disturb(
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
        cluster.settle().await?;
        tokio::time::sleep(Duration::from_millis(400)).await;
    }
    Ok(watching.await?)
}
