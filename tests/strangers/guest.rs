//! A node under siege, and the guest who must not notice.

use crate::native::Native;
use crate::native::RESULT;
use crate::native::query;
use anyhow::Context;
use anyhow::ensure;
use quorate_client::Access;
use quorate_client::proto::Consistency;
use quorate_tests::Cluster;
use quorate_tests::Direct;
use quorate_tests::SUPERUSER;
use quorate_tests::SUPERUSER_PASSWORD;
use quorate_tests::Setup;
use quorate_tests::integer;
use quorate_tests::rows_of;
use quorate_tests::until;
use quorate_tests::with_cluster;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinHandle;

pub(crate) const MIB: u64 = 1 << 20;
/// All that the node may have.
const MEMORY_BYTES: u64 = 512 * MIB;
/// What a node may keep of what it had: caches, and what its allocator has not given back yet.
const KEPT_BYTES: u64 = 128 * MIB;
/// How long that takes.
const BACK_WITHIN: Duration = Duration::from_secs(90);
/// Between two requests of the guest.
const PAUSE: Duration = Duration::from_millis(20);
/// How long the guest waits for an answer.
const PATIENCE: Duration = Duration::from_secs(15);
/// Requests that the guest makes while the siege lasts, at least.
const SERVED_MIN: u32 = 20;

/// Somebody who has an account and no rights.
pub(crate) const EVE: &str = "eve";
pub(crate) const EVES_PASSWORD: &str = "an apple";

/// Runs `siege` on a node of little memory. What it gives back is kept while the guest is watched, and is
/// gone when the memory has to be back.
pub(crate) fn besieged<H>(
    setup: Setup,
    siege: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<H>,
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
            let guest = Guest::arrive(cluster)?;
            let besiegers = siege(cluster).await?;
            guest.is_served().await?;
            let held = cluster.resident_bytes(1)?;
            drop(besiegers);
            until("the memory is back", BACK_WITHIN, async || {
                let now = cluster.resident_bytes(1)?;
                ensure!(
                    now <= before + KEPT_BYTES,
                    "{} MiB before, {} MiB under siege, {} MiB now",
                    before / MIB,
                    held / MIB,
                    now / MIB
                );
                Ok(())
            })
            .await?;
            guest.leave().await
        },
    )
}

/// Writes and reads all the time, over both protocols, and logs in anew now and then.
struct Guest {
    served: Arc<AtomicU32>,
    leaves: Arc<AtomicBool>,
    stay: JoinHandle<anyhow::Result<()>>,
}

impl Guest {
    fn arrive(cluster: &Cluster) -> anyhow::Result<Self> {
        let access = Access::default().credentials(SUPERUSER, SUPERUSER_PASSWORD)?;
        let node = Direct::new(&cluster.client_address(1)?, access)?;
        let host = cluster.host(1);
        let (served, leaves): (Arc<AtomicU32>, Arc<AtomicBool>) = Default::default();
        let (counts, ends) = (Arc::clone(&served), Arc::clone(&leaves));
        let stay = tokio::spawn(async move {
            while !ends.load(Ordering::Relaxed) {
                let number = counts.load(Ordering::Relaxed);
                tokio::time::timeout(PATIENCE, write_and_read(&node, i32::try_from(number)?))
                    .await
                    .unwrap_or_else(|late| Err(late.into()))
                    .with_context(|| format!("request {number} of the guest"))?;
                if number % 10 == 0 {
                    drive_by(&host)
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
            leaves,
            stay,
        })
    }

    /// Waits until some more requests were answered.
    async fn is_served(&self) -> anyhow::Result<()> {
        let wanted = self.served.load(Ordering::Relaxed) + SERVED_MIN;
        until("the guest is served", BACK_WITHIN, async || {
            let served = self.served.load(Ordering::Relaxed);
            ensure!(
                served >= wanted || self.stay.is_finished(),
                "{served} requests of {wanted}"
            );
            Ok(())
        })
        .await
    }

    async fn leave(self) -> anyhow::Result<()> {
        self.leaves.store(true, Ordering::Relaxed);
        self.stay.await?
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

/// A new connection of a driver.
async fn drive_by(host: &str) -> anyhow::Result<()> {
    let mut native = Native::log_in(host, SUPERUSER, SUPERUSER_PASSWORD).await?;
    let answer = native
        .ask(&query(1, "SELECT v FROM city.guests WHERE k = 0"))
        .await?;
    ensure!(answer.opcode == RESULT, "{answer:?}");
    Ok(())
}
