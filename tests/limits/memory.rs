//! Tests nodes in control groups, where the kernel kills a node that exceeds its memory limit.

use crate::rows::Rows;
use crate::{MINUTE, is_in_control_group};
use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use quorate_tests::{Cluster, Random, Setup, skipped, until, with_cluster};
use std::time::{Duration, Instant};

/// The duration of the load. `QUORATE_LOAD_SECONDS` overrides it (`make endurance` uses 600).
const LOAD_SECONDS: u64 = 30;
/// The value size and the number of clients for each table. The clients of a table share a connection.
const TABLES: [(usize, i64); 8] = [
    (256, 256),
    (1 << 10, 128),
    (16 << 10, 64),
    (128 << 10, 32),
    (512 << 10, 16),
    (1 << 20, 16),
    (2 << 20, 8),
    (4 << 20, 8),
];
/// The size at which a table stops growing and its rows are overwritten.
const TABLE_BYTES: i64 = 256 << 20;

/// The results of one client.
#[derive(Default)]
struct ClientStats {
    written: Vec<i64>,
    answered: u64,
    refused: u64,
}

/// Writes rows and reads earlier ones back, as fast as possible.
async fn work(
    rows: Rows,
    keys: impl Iterator<Item = i64>,
    ends: Instant,
) -> anyhow::Result<ClientStats> {
    let (mut done, mut random) = (ClientStats::default(), Random::new(Random::seed()));
    for key in keys.take_while(|_| Instant::now() < ends) {
        let written = rows.write(key).await.is_ok();
        done.written.extend(written.then_some(key));
        let earlier = random.choice(&done.written).unwrap_or(&key);
        let read = rows.has(*earlier).await.ok();
        ensure!(
            read != Some(false) || done.written.is_empty(),
            "row {earlier} is lost"
        );
        if random.one_in(100) {
            // This reads megabytes from each replica, and may be rejected.
            drop(
                rows.client
                    .execute("SELECT * FROM shop.of_16384 LIMIT 1000", ())
                    .await,
            );
        }
        let answered = u64::from(written) + u64::from(read.is_some());
        done.answered += answered;
        done.refused += 2 - answered;
        if answered < 2 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(done)
}

/// Returns a node's peak resident memory as the kernel reports it.
fn peak(cluster: &Cluster, number: u8) -> anyhow::Result<String> {
    let status = std::fs::read_to_string(cluster.process_directory(number)?.join("status"))?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    Ok(peak
        .with_context(|| format!("node {number} has ended"))?
        .trim()
        .to_owned())
}

#[test]
#[ignore = "release tier: stress"]
fn oversized_block_cache_stays_within_the_memory_limit() -> anyhow::Result<()> {
    let setup = Setup::nodes(1)
        .in_memory(256 << 20)
        .set("block_cache_bytes=4294967296");
    with_cluster(setup, async |cluster| {
        if !is_in_control_group(cluster)? {
            return skipped(
                "a cache that is too large",
                "no control group can be made here",
            );
        }
        let rows = Rows::of(cluster, "large", 32 << 10).await?;
        for key in 0..10_000 {
            until("it is written", MINUTE, async || rows.write(key).await).await?;
        }
        for key in 0..10_000 {
            until("it is read", MINUTE, async || rows.expect([key]).await).await?;
        }
        eprintln!("at most {}", peak(cluster, 1)?);
        until("writes are taken", MINUTE, async || rows.write(0).await).await
    })
}

/// This test overloads the nodes and requires a minimum rate of answers.
#[cfg(test)]
mod real_time {
    use super::*;

    #[test]
    #[ignore = "release tier: process"]
    fn three_nodes_of_512_mib_survive_overload() -> anyhow::Result<()> {
        let seconds = std::env::var("QUORATE_LOAD_SECONDS");
        let lasts =
            Duration::from_secs(seconds.map_or(Ok(LOAD_SECONDS), |seconds| seconds.parse())?);
        let setup = Setup::nodes(3)
            .with_default_sizes()
            .in_memory(512 << 20)
            .production_timing();
        with_cluster(setup, async |cluster| {
            if !is_in_control_group(cluster)? {
                return skipped("load in 512 MiB", "no control group can be made here");
            }
            let mut tables = Vec::new();
            for (bytes, _) in TABLES {
                tables.push(Rows::of(cluster, &format!("of_{bytes}"), bytes).await?);
            }
            let (ends, mut clients) = (Instant::now() + lasts, Vec::new());
            for (rows, (bytes, count)) in tables.iter().zip(TABLES) {
                let iterations = TABLE_BYTES / i64::try_from(bytes)? / count;
                clients.extend((0..count).map(|client| {
                    let keys = (0..iterations)
                        .map(move |iteration| iteration * count + client)
                        .cycle();
                    (rows, tokio::spawn(work(rows.clone(), keys, ends)))
                }));
            }
            // Requests for a paused node queue up on the other nodes, and arrive in one burst when it
            // resumes.
            tokio::time::sleep(lasts / 3).await;
            cluster.pause(3)?;
            tokio::time::sleep(Duration::from_secs(10)).await;
            cluster.resume(3)?;
            let done = clients
                .into_iter()
                .map(async |(rows, client)| anyhow::Ok((rows, client.await??)));
            let done = try_join_all(done).await?;
            let answered: u64 = done.iter().map(|(_, done)| done.answered).sum();
            let refused: u64 = done.iter().map(|(_, done)| done.refused).sum();
            eprintln!("{answered} requests answered, {refused} refused or timed out");
            for number in 1..=3 {
                let short = cluster
                    .log(number)?
                    .matches("memory is low: rejecting")
                    .count();
                eprintln!(
                    "node {number}: at most {}; said {short} times that memory is short",
                    peak(cluster, number)?
                );
            }
            ensure!(
                answered > 30 * lasts.as_secs(),
                "refusing everything is no way to stay small"
            );
            cluster.wait_until_ready().await?;
            for (rows, done) in done {
                let ends = [done.written.first(), done.written.last()]
                    .into_iter()
                    .flatten()
                    .copied();
                until("rows are there", MINUTE, async || {
                    rows.expect(ends.clone()).await
                })
                .await?;
            }
            Ok(())
        })
    }
}
