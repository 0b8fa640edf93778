//! An LWT that was left undecided does not outlive the tombstones that cover its row.

use anyhow::ensure;
use futures_util::future::join;
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Setup, preloading_program, until, with_cluster};
use std::fs::File;
use std::time::Duration;

/// A preloaded library that advances the wall clock by one second for each byte of the file `TRIGGER`.
const CLOCK_AHEAD: &str = r"
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    struct stat file;
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME && stat(TRIGGER, &file) == 0) time->tv_sec += file.st_size;
    return result;
}
";
/// Longer than the default `gc_grace_seconds`.
const ELEVEN_DAYS_SECS: u64 = 11 * 86_400;

/// Restarts the nodes 2 and 3 with this much reserved disk space.
async fn reserve_disk_space(cluster: &mut Cluster, bytes: u64) -> anyhow::Result<()> {
    for number in [2, 3] {
        cluster.stop(number).await?;
        cluster.set(number, &format!("disk_free_bytes_min={bytes}"))?;
        cluster.start(number)?;
    }
    Ok(())
}

/// Leaves inserts of the rows 1 and 2 that only node 1 has accepted, because the other disks are full.
async fn abandon_inserts(cluster: &mut Cluster) -> anyhow::Result<()> {
    reserve_disk_space(cluster, 1 << 50).await?;
    let node = cluster.direct(1)?;
    until("two disks are full", Duration::from_mins(1), async || {
        let nodes = node.status().await?.nodes;
        let full = nodes.iter().filter(|peer| peer.up && peer.full);
        ensure!(full.count() == 2, "{nodes:?}");
        Ok(())
    })
    .await?;
    let insert = async |key: u32| {
        let text = format!("INSERT INTO shop.t (k) VALUES ({key}) IF NOT EXISTS");
        let answer = node.execute(&text, Vec::new(), Consistency::Quorum).await;
        let is_unknown = matches!(&answer, Err(refusal) if refusal.message.contains("SETTLE"));
        ensure!(is_unknown, "{answer:?}");
        anyhow::Ok(())
    };
    let (first, second) = join(insert(1), insert(2)).await;
    first.and(second)?;
    reserve_disk_space(cluster, 16 << 20).await?;
    cluster.wait_until_ready().await
}

#[test]
fn a_serial_read_does_not_resurrect_the_deleted_row_of_an_undecided_lwt() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let ahead = directory.path().join("ahead");
    let program = preloading_program(directory.path(), &ahead, CLOCK_AHEAD)?;
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
            "CREATE TABLE shop.t (k int PRIMARY KEY)",
        ] {
            client.execute(statement, ()).await?;
        }
        abandon_inserts(cluster).await?;
        let delete = "DELETE FROM shop.t WHERE k = 1";
        cluster
            .direct(1)?
            .execute(delete, Vec::new(), Consistency::All)
            .await?;

        // The watermark of the first repair takes effect a minute later. A compaction stores it.
        for secs in [ELEVEN_DAYS_SECS, ELEVEN_DAYS_SECS + 120] {
            for number in 1..=3 {
                cluster.stop(number).await?;
            }
            File::create(&ahead)?.set_len(secs)?;
            for number in 1..=3 {
                cluster.install(number, Some(program.clone()))?;
                cluster.start(number)?;
            }
            cluster.wait_until_ready().await?;
            cluster.admin(1, &["repair", "shop.t"]).await?;
            for number in 1..=3 {
                cluster.admin(number, &["compact", "shop.t"]).await?;
            }
        }

        let node = cluster.direct(1)?;
        for (key, level, expected) in [(1, Consistency::Serial, 0), (2, Consistency::All, 1)] {
            let select = format!("SELECT k FROM shop.t WHERE k = {key}");
            let rows = node.read_all_pages(&select, level, 10).await?.len();
            ensure!(rows == expected, "{select} returned {rows} rows");
        }
        Ok(())
    })
}
