//! Drivers of three languages write and read at QUORUM while nodes come and go: none of them sees an error.

use crate::clients::host;
use crate::clients::listening;
use crate::clients::skipped;
use crate::go;
use crate::native_python;
use crate::node;
use anyhow::Context;
use anyhow::ensure;
use futures_util::StreamExt;
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;
use futures_util::stream;
use quorate_client::RequestOptions;
use quorate_client::proto::Consistency;
use quorate_tests::Cluster;
use quorate_tests::Setup;
use quorate_tests::until;
use quorate_tests::with_cluster;
use std::collections::BTreeSet;
use std::process::Command;
use std::process::Stdio;
use std::time::Duration;
use std::time::Instant;
use tokio::io::AsyncBufReadExt;
use tokio::io::AsyncWriteExt;
use tokio::io::BufReader;
use tokio::io::Lines;
use tokio::process::Child;
use tokio::process::ChildStdin;
use tokio::process::ChildStdout;

/// Megabytes in rows of a kilobyte that are there when nodes come; `QUORATE_MOVED_MB` says another number, to measure with:
/// on a machine that does nothing else, for then latencies are judged too.
const MOVED_MB: i64 = 20;
/// How long requests are counted while nothing moves, for each of them.
const QUIET_PER_MB: Duration = Duration::from_millis(30);

/// A program that makes requests until it is told to end.
struct Steady {
    child: Child,
    input: ChildStdin,
    said: Lines<BufReader<ChildStdout>>,
}

impl Steady {
    async fn begin(command: Command) -> anyhow::Result<Self> {
        let mut child = tokio::process::Command::from(command)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let input = child.stdin.take().context("it has no input")?;
        let output = child.stdout.take().context("it has no output")?;
        let said = BufReader::new(output).lines();
        let mut steady = Self { child, input, said };
        ensure!(steady.line().await? == "going");
        Ok(steady)
    }

    async fn line(&mut self) -> anyhow::Result<String> {
        let line = self.said.next_line().await?;
        line.context("it has ended: what failed stands above")
    }

    /// Prints what it has done since it was asked last; gives how long the slowest of a hundred requests took, milliseconds.
    async fn ask(&mut self, word: &str) -> anyhow::Result<f64> {
        self.input.write_all(format!("{word}\n").as_bytes()).await?;
        let line = self.line().await?;
        eprintln!("{line}");
        Ok(line
            .rsplit(' ')
            .nth(1)
            .context("it tells a time")?
            .parse()?)
    }
}

/// Waits until so many drivers send their requests to a node.
async fn until_used(cluster: &Cluster, number: u8, drivers: usize) -> anyhow::Result<()> {
    let busy = "SELECT driver_name FROM system_views.clients WHERE request_count > 50 AND protocol_version > 2 ALLOW FILTERING";
    let node = cluster.direct(number)?;
    until("all use the new node", Duration::from_mins(1), async || {
        let rows = node.every_row(busy, Consistency::One, 100).await?;
        let names: BTreeSet<String> = rows.iter().map(|row| format!("{row:?}")).collect();
        ensure!(names.len() == drivers, "{names:?}");
        Ok(())
    })
    .await
}

async fn fill(cluster: &mut Cluster, megabytes: i64) -> anyhow::Result<()> {
    let client = cluster.client().await?;
    for statement in [
        "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE shop.steady (who text, n int, v text, PRIMARY KEY ((who, n)))",
        "CREATE TABLE shop.big (k bigint PRIMARY KEY, v blob)",
    ] {
        client.execute(statement, ()).await?;
    }
    let insert = "INSERT INTO shop.big (k, v) VALUES (?, ?)";
    let insert = client.prepare(insert).await?;
    let written = stream::iter(0..megabytes * 1_000).map(|k| {
        let (client, insert) = (client.clone(), insert.clone());
        async move {
            // Nothing that compresses well.
            let words = (0..125_u64)
                .map(|word| (k as u64 ^ word << 32).wrapping_mul(0x9e37_79b9_7f4a_7c15));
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
fn drivers_of_three_languages_see_no_error_while_nodes_come_and_go() -> anyhow::Result<()> {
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
    with_cluster(Setup::nodes(3).of_usual_size(), async |cluster| {
        listening(cluster, 3).await?;
        fill(cluster, megabytes).await?;
        let mut all = Vec::new();
        for (driver, program) in programs {
            match program {
                Ok(mut command) => {
                    command.arg(host(cluster, 1)?);
                    all.push(Steady::begin(command).await.context(driver)?);
                }
                Err(reason) => skipped(driver, &reason)?,
            }
        }
        let ask = async |all: &mut Vec<Steady>, word: &str| -> anyhow::Result<Vec<f64>> {
            try_join_all(all.iter_mut().map(|steady| steady.ask(word))).await
        };
        tokio::time::sleep(quiet).await;
        ask(&mut all, "while what was loaded is compacted").await?;
        tokio::time::sleep(quiet).await;
        let before = ask(&mut all, "while nothing moves").await?;
        let begun = Instant::now();
        let new = cluster.add()?;
        // Asking the nodes all the time would be load too.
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
        cluster.settle().await?;
        until_used(cluster, new, all.len()).await?;
        cluster.admin(2, &["leave"]).await?;
        cluster.stop(2).await?;
        ask(&mut all, "while a node left").await?;
        for steady in &mut all {
            steady.ask("end").await?;
            ensure!(steady.line().await? == "done");
            ensure!(steady.child.wait().await?.success());
        }
        let mut both = before.iter().zip(&meanwhile);
        ensure!(
            measured.is_none() || both.all(|(before, meanwhile)| *meanwhile <= 2.0 * before),
            "p99 has more than doubled: {before:?} ms before, {meanwhile:?} meanwhile"
        );
        Ok(())
    })
}
