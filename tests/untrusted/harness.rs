//! Runs an abusive workload against a node, while a well-behaved client checks that it is still served.

use anyhow::{Context, ensure};
use quorate_client::Access;
use quorate_client::proto::Consistency;
use quorate_tests::native::{Native, RESULT, query};
use quorate_tests::{
    Cluster, Direct, SUPERUSER, SUPERUSER_PASSWORD, Setup, integer, rows_of, until, with_cluster,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;

pub(crate) const MIB: u64 = 1 << 20;
/// The node's memory limit.
const MEMORY_BYTES: u64 = 512 * MIB;
/// The memory that a node may retain after the abuse: caches, and pages that the allocator has not released.
const RETAINED_BYTES: u64 = 128 * MIB;
/// Timeout for the node to release its memory, and for the probe to make progress.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);
/// The delay between two requests of the probe.
const PAUSE: Duration = Duration::from_millis(20);
/// Timeout for a request of the probe.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The minimum number of probe requests that must succeed while the abusive connections are held.
const SERVED_MIN: u32 = 20;

/// A role that can log in but has no permissions.
pub(crate) const EVE: &str = "eve";
pub(crate) const EVES_PASSWORD: &str = "an apple";

/// Runs `abuse` against a node with little memory. Its result, usually open connections, is kept while the
/// probe is checked. It is then dropped, and the node must release its memory.
pub(crate) fn with_abuse<H>(
    setup: Setup,
    abuse: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<H>,
) -> anyhow::Result<()> {
    with_cluster(
        setup.short_timeouts().with_roles().in_memory(MEMORY_BYTES),
        async |cluster| {
            let node = cluster.direct(1)?;
            for statement in [
            "CREATE KEYSPACE city WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}".to_owned(),
            "CREATE TABLE city.guests (k int PRIMARY KEY, v int)".to_owned(),
            format!("CREATE ROLE {EVE} WITH PASSWORD = '{EVES_PASSWORD}' AND LOGIN = true"),
        ] {
            node.execute(&statement, Vec::new(), Consistency::One).await?;
        }
            let before = cluster.resident_bytes(1)?;
            let probe = Probe::start(cluster)?;
            let abusers = abuse(cluster).await?;
            probe.wait_for_progress().await?;
            let held = cluster.resident_bytes(1)?;
            drop(abusers);
            until("the memory is back", RECOVERY_TIMEOUT, async || {
                let now = cluster.resident_bytes(1)?;
                ensure!(
                    now <= before + RETAINED_BYTES,
                    "{} MiB before, {} MiB under siege, {} MiB now",
                    before / MIB,
                    held / MIB,
                    now / MIB
                );
                Ok(())
            })
            .await?;
            probe.stop().await
        },
    )
}

/// A well-behaved client that continuously writes and reads over gRPC, and periodically logs in and reads
/// over a new native protocol connection.
struct Probe {
    served: Arc<AtomicU32>,
    stop_flag: Arc<AtomicBool>,
    task: JoinHandle<anyhow::Result<()>>,
}

impl Probe {
    fn start(cluster: &Cluster) -> anyhow::Result<Self> {
        let access = Access::default().credentials(SUPERUSER, SUPERUSER_PASSWORD)?;
        let node = Direct::new(&cluster.client_address(1)?, access)?;
        let host = cluster.host(1);
        let (served, stop_flag): (Arc<AtomicU32>, Arc<AtomicBool>) = Default::default();
        let (counts, ends) = (Arc::clone(&served), Arc::clone(&stop_flag));
        let task = tokio::spawn(async move {
            while !ends.load(Ordering::Relaxed) {
                let number = counts.load(Ordering::Relaxed);
                tokio::time::timeout(
                    REQUEST_TIMEOUT,
                    write_and_read(&node, i32::try_from(number)?),
                )
                .await
                .unwrap_or_else(|late| Err(late.into()))
                .with_context(|| format!("request {number} of the guest"))?;
                if number % 10 == 0 {
                    query_on_new_connection(&host)
                        .await
                        .with_context(|| format!("visit {number} of the guest"))?;
                }
                counts.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(PAUSE).await;
            }
            Ok(())
        });
        Ok(Self {
            served,
            stop_flag,
            task,
        })
    }

    /// Waits until `SERVED_MIN` more requests have succeeded, or the probe has failed.
    async fn wait_for_progress(&self) -> anyhow::Result<()> {
        let wanted = self.served.load(Ordering::Relaxed) + SERVED_MIN;
        until("the guest is served", RECOVERY_TIMEOUT, async || {
            let served = self.served.load(Ordering::Relaxed);
            ensure!(
                served >= wanted || self.task.is_finished(),
                "{served} requests of {wanted}"
            );
            Ok(())
        })
        .await
    }

    async fn stop(self) -> anyhow::Result<()> {
        self.stop_flag.store(true, Ordering::Relaxed);
        self.task.await?
    }
}

async fn write_and_read(node: &Direct, number: i32) -> anyhow::Result<()> {
    let values = vec![integer(number), integer(7)];
    let insert = "INSERT INTO city.guests (k, v) VALUES (?, ?)";
    node.execute(insert, values, Consistency::One).await?;
    let select = "SELECT v FROM city.guests WHERE k = ?";
    let key = vec![integer(number)];
    let rows = rows_of(node.execute(select, key, Consistency::One).await?);
    ensure!(rows.len() == 1, "{} rows", rows.len());
    Ok(())
}

/// Opens a native protocol connection, logs in and runs a query.
async fn query_on_new_connection(host: &str) -> anyhow::Result<()> {
    let mut native = Native::log_in(host, SUPERUSER, SUPERUSER_PASSWORD).await?;
    let answer = native
        .ask(&query(1, "SELECT v FROM city.guests WHERE k = 0"))
        .await?;
    ensure!(answer.opcode == RESULT, "{answer:?}");
    Ok(())
}
