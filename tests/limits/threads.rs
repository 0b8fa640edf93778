//! How many threads there are, and which of them give way.

use crate::MINUTE;
use crate::is_confined;
use crate::rows::Rows;
use anyhow::Context;
use anyhow::ensure;
use quorate_tests::Cluster;
use quorate_tests::Setup;
use quorate_tests::skipped;
use quorate_tests::until;
use quorate_tests::with_cluster;
use std::fs;

/// Name and niceness of each thread of the first node.
fn threads(cluster: &Cluster) -> anyhow::Result<Vec<(String, i32)>> {
    let tasks = fs::read_dir(cluster.process_directory(1)?.join("task"))?;
    // One may end meanwhile.
    let lines = tasks.filter_map(|task| fs::read_to_string(task.ok()?.path().join("stat")).ok());
    let threads = lines.map(|line| {
        let (name, numbers) = line.split_once('(')?.1.rsplit_once(") ")?;
        Some((name.to_owned(), numbers.split(' ').nth(16)?.parse().ok()?))
    });
    threads
        .collect::<Option<_>>()
        .context("the kernel tells something else")
}

#[test]
fn a_quota_of_one_core_makes_one_thread_for_requests() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(1).with_cores(1).set("worker_threads=0"),
        async |cluster| {
            if !is_confined(cluster)? {
                return skipped("threads by the quota", "no control group can be made here");
            }
            let threads = threads(cluster)?;
            // The first one is the program's own.
            ensure!(
                !threads.iter().any(|(name, _)| name.starts_with("core-")),
                "{threads:?}"
            );
            Ok(())
        },
    )
}

#[test]
fn compactions_give_way_to_everything_else() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let rows = Rows::of(cluster, "log", 8).await?;
        let usual = threads(cluster)?.first().context("it has threads")?.1;
        until("a thread has compacted", MINUTE, async || {
            rows.write(1).await?;
            cluster.admin(1, &["compact"]).await?;
            let mut nicer = threads(cluster)?;
            nicer.retain(|(_, niceness)| *niceness > usual);
            ensure!(!nicer.is_empty() || usual == 19);
            ensure!(
                nicer
                    .iter()
                    .all(|(name, _)| name.starts_with("rocksdb:low")),
                "{nicer:?}"
            );
            Ok(())
        })
        .await
    })
}
