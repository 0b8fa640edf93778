//! Consistency tests: a request either achieves its consistency level or fails, and replicas that missed
//! writes receive them later.

mod clients;
mod conditional;
mod counters;
mod freshness;
mod hints;
mod lag;
mod levels;
mod outcome_codes;
mod partial_partitions;
mod quorums;
mod read_repair;
mod receipts;
mod repair;
mod staleness;
mod transactions;
mod verify;
mod views;

use quorate_tests::{Cluster, Random, until_count};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

/// A keyspace with replication factor 3.
const KEYSPACE: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";

/// The duration of a pause, and the least time for which a killed node stays down.
const FAULT_DURATION: Duration = Duration::from_millis(300);
/// The number of requests that must be answered between two faults.
const ANSWERS_BETWEEN_FAULTS: u64 = 200;
/// The least number of faults, however fast the nodes answer.
const FAULTS_MIN: u32 = 10;

/// The state that the clients of [`inject_faults`] share with it.
#[derive(Debug, Default)]
struct Workload {
    /// The number of requests whose outcome their client knows.
    answered: AtomicU64,
    is_stopped: AtomicBool,
}

/// Alternately kills and pauses a random one of three nodes, until `answers` requests have been answered. Then stops
/// the clients.
async fn inject_faults(
    cluster: &mut Cluster,
    workload: &Workload,
    answers: u64,
    clients: JoinSet<()>,
    mut random: Random,
) -> anyhow::Result<()> {
    let answered = || workload.answered.load(Ordering::Relaxed);
    let mut faults = 0;
    while answered() < answers || faults < FAULTS_MIN {
        faults += 1;
        let number = u8::try_from(random.below(3))? + 1;
        if faults % 2 == 1 {
            cluster.kill(number)?;
            tokio::time::sleep(FAULT_DURATION).await;
            cluster.start(number)?;
        } else {
            cluster.pause(number)?;
            tokio::time::sleep(FAULT_DURATION).await;
            cluster.resume(number)?;
        }
        cluster.wait_until_ready().await?;
        let target = answered() + ANSWERS_BETWEEN_FAULTS;
        let stall = Duration::from_mins(1);
        until_count("requests are answered", stall, target, async || {
            Ok(answered())
        })
        .await?;
    }
    workload.is_stopped.store(true, Ordering::Relaxed);
    clients.join_all().await;
    Ok(())
}
