//! Tests that drivers in three languages see no error at QUORUM while nodes join and leave.

use crate::clients::{host, wait_for_native_port};
use crate::ordinary_role::with_ordinary_role;
use crate::steady::{SCHEMA, SteadyWorkload, until_used};
use crate::{go, native_python, node};
use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::RequestOptions;
use quorate_tests::{Cluster, Setup, until};
use std::time::{Duration, Instant};

/// Megabytes of 1 KB rows to load before a node joins. `QUORATE_MOVED_MB` overrides this for measurements. It
/// also enables the latency check, so use it only on an otherwise idle machine.
const MOVED_MB: i64 = 20;
/// The duration of the baseline measurement, per megabyte loaded.
const QUIET_PER_MB: Duration = Duration::from_millis(30);

async fn fill(cluster: &mut Cluster, megabytes: i64) -> anyhow::Result<()> {
    let client = cluster.client().await?;
    let big = "CREATE TABLE shop.big (k bigint PRIMARY KEY, v blob)";
    for statement in SCHEMA.into_iter().chain([big]) {
        client.execute(statement, ()).await?;
    }
    let insert = "INSERT INTO shop.big (k, v) VALUES (?, ?)";
    let insert = client.prepare(insert).await?;
    let written = stream::iter(0..megabytes * 1_000).map(|k| {
        let (client, insert) = (client.clone(), insert.clone());
        async move {
            // The values must not compress well.
            let words =
                (0..125_u64).map(|word| quorate_random::fibonacci_hash(k as u64 ^ word << 32));
            let value: Vec<u8> = words
                .flat_map(|word| (word ^ word >> 29).to_be_bytes())
                .collect();
            let written = client.execute_prepared(&insert, (k, value), RequestOptions::default());
            written.await.map(drop)
        }
    });
    written.buffer_unordered(64).try_collect::<()>().await?;
    Ok(())
}

#[test]
#[ignore = "release tier: drivers"]
fn drivers_of_three_languages_see_no_errors_while_nodes_join_and_leave() -> anyhow::Result<()> {
    let programs = [
        (
            "Cassandra's Python driver",
            native_python::program("steady.py")?,
        ),
        ("the Go driver", go::steady()?),
        ("the Node.js driver", node::program("steady.js")?),
    ];
    let measured = std::env::var("QUORATE_MOVED_MB").ok();
    let megabytes = measured.as_deref().map_or(Ok(MOVED_MB), str::parse)?;
    let quiet = QUIET_PER_MB * u32::try_from(megabytes)?;
    with_ordinary_role(Setup::nodes(3).with_default_sizes(), async |cluster| {
        wait_for_native_port(cluster, 3).await?;
        fill(cluster, megabytes).await?;
        let mut all = Vec::new();
        for (driver, mut command) in programs {
            command.arg(host(cluster, 1)?);
            all.push(SteadyWorkload::begin(command).await.context(driver)?);
        }
        let ask = async |all: &mut Vec<SteadyWorkload>, word: &str| -> anyhow::Result<Vec<f64>> {
            try_join_all(all.iter_mut().map(|steady| steady.ask(word))).await
        };
        tokio::time::sleep(quiet).await;
        ask(&mut all, "while what was loaded is compacted").await?;
        tokio::time::sleep(quiet).await;
        let before = ask(&mut all, "while nothing moves").await?;
        let begun = Instant::now();
        let new = cluster.add()?;
        // Poll the log, because status requests would add load.
        until(
            "it serves",
            Duration::from_mins(2) + 20 * quiet,
            async || {
                ensure!(cluster.log(new)?.contains("serving"));
                Ok(())
            },
        )
        .await?;
        eprintln!("a node has joined within {:?}", begun.elapsed());
        let meanwhile = ask(&mut all, "while a node joined").await?;
        cluster.wait_until_ready().await?;
        until_used(cluster, new, all.len()).await?;
        cluster.admin(2, &["leave"]).await?;
        cluster.stop(2).await?;
        ask(&mut all, "while a node left").await?;
        for steady in all {
            steady.end().await?;
        }
        let mut both = before.iter().zip(&meanwhile);
        ensure!(
            measured.is_none() || both.all(|(before, meanwhile)| *meanwhile <= 2.0 * before),
            "p99 has more than doubled: {before:?} ms before, {meanwhile:?} meanwhile"
        );
        Ok(())
    })
}
