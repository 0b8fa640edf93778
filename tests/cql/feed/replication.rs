//! Mirrors stay equal to their table while nodes and consumers fail and the ring changes.

use super::mirror::{Mirror, check_once, items};
use super::{Consumer, WITHIN, printed, quorate, run, shop};
use anyhow::{Context, ensure};
use quorate_client::Client;
use quorate_tests::{Cluster, Random, Setup, until, with_cluster};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::time::Duration;
use tempfile::TempDir;
use tokio::process::Child;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A type and a literal for each column. `#` stands for the number of the write.
const COLUMNS: [(&str, &str); 28] = [
    ("list<int>", "[#, 1, #]"),
    ("set<text>", "{'x', '#'}"),
    (
        "map<int, frozen<place>>",
        "{1: {zip: #}, 2: {city: 'Oslo'}}",
    ),
    ("place", "{city: 'Bern', zip: #}"),
    ("frozen<map<text, list<decimal>>>", "{'a': [#.50]}"),
    ("frozen<place>", "{zip: #}"),
    ("tuple<int, text>", "(#, null)"),
    ("vector<float, 2>", "[#.5, -1]"),
    ("ascii", "'a#'"),
    ("bigint", "-9007199254740#"),
    ("blob", "0x00ff"),
    ("boolean", "true"),
    ("date", "'2026-05-04'"),
    ("decimal", "#.250"),
    ("double", "#.125"),
    ("duration", "1mo2d#s"),
    ("float", "#.1"),
    ("inet", "'::1'"),
    ("int", "blobAsInt(0x)"),
    ("smallint", "-300"),
    ("text", "'\"é\\\n\u{1b}#,'"),
    ("time", "'13:30:00.000000001'"),
    ("timestamp", "#000"),
    ("timeuuid", "now()"),
    ("tinyint", "-7"),
    ("uuid", "uuid()"),
    ("varint", "123456789012#"),
    ("double", "NaN"),
];
const MIRROR: &str = "shop.items --initial-scan --rows";
const ACCOUNTS: &str = "CREATE TABLE shop.accounts (k int PRIMARY KEY, n int) WITH transactional_mode = 'full' AND cdc = true";

fn for_columns(format: impl Fn(usize, &str, &str) -> String) -> String {
    let parts = COLUMNS
        .iter()
        .enumerate()
        .map(|(index, (name, literal))| format(index, name, literal));
    parts.collect::<Vec<_>>().join(", ")
}

/// Returns a write. Those that must appear in a feed set the column `n` to their number, and refused LWTs would set it to -1.
fn statement(n: i64, random: &mut Random) -> String {
    // Later writes move on to other partitions, so that they do not hide an earlier mistake.
    let p = n / 40 + random.below(3) as i64;
    let (a, b) = (random.below(4), random.below(2));
    let partition = format!("WHERE p = {p} AND q = 'q'");
    let row = format!("{partition} AND a = {a} AND b = {b}");
    let update = "UPDATE shop.items SET";
    let text = match n % 16 {
        0 => format!("{update} n = #, s = 's#' {row}"),
        1 => format!("{update} n = #, v0 = [#] + v0, v1 = v1 - {{'x'}}, v2[#] = {{zip: 1}}, v3.city = null {row}"),
        2 => format!("DELETE FROM shop.items {row}"),
        3 => format!("DELETE FROM shop.items {partition} AND a > {a} AND a <= {}", a + 1),
        4 => format!("DELETE FROM shop.items {partition} AND a = {a} AND b < 1"),
        5 if n % 5 == 0 => format!("DELETE FROM shop.items {partition}"),
        5 => format!("DELETE FROM shop.items USING TIMESTAMP 1 {partition}"),
        6 => format!("{update} s = {} {partition}", if b == 0 { "null" } else { "'#'" }),
        7 => format!("{update} n = # {row} IF n != -1"),
        8 => format!("{update} n = -1 {row} IF n = -1"),
        9 => format!("BEGIN BATCH {update} n = # {row}; {update} s = '#' WHERE p = # AND q = 'r'; APPLY BATCH"),
        10 => "BEGIN TRANSACTION UPDATE shop.accounts SET n = # WHERE k = #; UPDATE shop.accounts SET n = # WHERE k = 0; COMMIT TRANSACTION".to_owned(),
        11 => format!("INSERT INTO shop.items (p, q, a, b) VALUES ({p}, 'q', {a}, {b}) USING TTL 86400"),
        _ => format!("{update} n = #, {} {row}", for_columns(|index, _, literal| format!("v{index} = {literal}"))),
    };
    text.replace('#', &n.to_string())
}

/// Writes until the receiver is dropped, and returns the acknowledged values of `n`.
async fn write(
    client: Client,
    mut random: Random,
    first: i64,
    progress: watch::Sender<u32>,
) -> BTreeSet<i64> {
    let mut acknowledged = BTreeSet::new();
    for n in (first..i64::MAX).take_while(|_| !progress.is_closed()) {
        let cql = statement(n, &mut random);
        // A killed coordinator leaves the outcome unknown.
        if client.execute(&cql, ()).await.is_ok() {
            progress.send_modify(|count| *count += 1);
            if cql.contains(&format!("SET n = {n}")) {
                acknowledged.insert(n);
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    acknowledged
}

/// A writer and two consumers. The test stores the cursor of one with its events, and the other has a cursor file.
struct Pipeline {
    client: Client,
    writer: JoinHandle<BTreeSet<i64>>,
    progress: watch::Receiver<u32>,
    consumer: Consumer,
    events: Vec<Value>,
    directory: TempDir,
    appender: Child,
}

fn append(cluster: &Cluster, directory: &TempDir, flags: &str) -> anyhow::Result<Child> {
    let output = File::options()
        .append(true)
        .create(true)
        .open(directory.path().join("events"))?;
    let mut command = quorate(cluster, &format!("changes {MIRROR} {flags}"))?;
    Ok(command
        .arg("--cursor-file")
        .arg(directory.path().join("cursor"))
        .stdout(output)
        .spawn()?)
}

impl Pipeline {
    /// Fills the table before it has a feed, and kills the consumers during the initial scan.
    async fn start(cluster: &mut Cluster) -> anyhow::Result<Self> {
        let table = format!(
            "CREATE TABLE shop.items (p int, q text, a int, b int, s text STATIC, n int, {}, PRIMARY KEY ((p, q), a, b))
             WITH CLUSTERING ORDER BY (a DESC, b ASC)",
            for_columns(|index, name, _| format!("v{index} {name}"))
        );
        let client = shop(
            cluster,
            3,
            &[
                "CREATE TYPE shop.place (city text, zip int)",
                &table,
                ACCOUNTS,
            ],
        )
        .await?;
        let mut random = Random::new(7);
        for n in 0..96 {
            run(&client, &[&statement(n, &mut random)]).await?;
        }
        run(&client, &["ALTER TABLE shop.items WITH cdc = true"]).await?;
        let directory = tempfile::tempdir()?;
        let (progress_tx, progress) = watch::channel(0);
        let mut pipeline = Self {
            appender: append(cluster, &directory, "")?,
            consumer: Consumer::start(cluster, MIRROR).await?,
            writer: tokio::spawn(write(client.clone(), random, 96, progress_tx)),
            events: Vec::new(),
            client,
            progress,
            directory,
        };
        while pipeline.events.is_empty() {
            pipeline.events = pipeline.consumer.page().await?;
        }
        ensure!(
            pipeline
                .events
                .iter()
                .all(|event| event["type"] == "stored")
        );
        pipeline.kill_consumers(cluster).await?;
        pipeline.advance().await?;
        Ok(pipeline)
    }

    async fn kill_consumers(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        for child in [&mut self.consumer.child, &mut self.appender] {
            ensure!(child.try_wait()?.is_none(), "a consumer has ended");
            child.kill().await?;
        }
        self.appender = append(cluster, &self.directory, "")?;
        self.consumer = Consumer::start(
            cluster,
            &format!("{MIRROR} --cursor {}", self.consumer.cursor),
        )
        .await?;
        Ok(())
    }

    /// Waits for a round of writes, and then reads until a later write arrives.
    async fn advance(&mut self) -> anyhow::Result<()> {
        let target = *self.progress.borrow() + 16;
        let advancing = async {
            self.progress.wait_for(|count| *count >= target).await?;
            let marker = format!("marker {target}");
            run(
                &self.client,
                &[&format!(
                    "UPDATE shop.items SET s = '' WHERE p = 0 AND q = '{marker}'"
                )],
            )
            .await?;
            while !self.events.iter().any(|event| event["key"]["q"] == marker) {
                self.events.extend(self.consumer.page().await?);
            }
            Ok(())
        };
        tokio::time::timeout(WITHIN, advancing)
            .await
            .context("the writes or the feed have stalled")?
    }

    async fn check(mut self, cluster: &Cluster) -> anyhow::Result<()> {
        drop(self.progress);
        let mut missing = self.writer.await?;
        self.consumer.child.kill().await?;
        self.appender.kill().await?;
        // A write with an unknown outcome may still take effect.
        let (events, accounts) = until("the mirrors equal their tables", WITHIN, async || {
            let mut events = self.events.clone();
            events.extend(
                printed(
                    cluster,
                    &format!("{MIRROR} --cursor {}", self.consumer.cursor),
                )
                .await?,
            );
            Mirror::of(&events).check(cluster, "shop.items").await?;

            ensure!(
                append(cluster, &self.directory, "--stop-at-end")?
                    .wait()
                    .await?
                    .success()
            );
            let text = fs::read(self.directory.path().join("events"))?;
            let lines = text.split(|byte| *byte == b'\n');
            // A kill can leave an incomplete line.
            let appended: Vec<Value> = lines
                .filter_map(|line| serde_json::from_slice(line).ok())
                .collect();
            Mirror::of(&appended).check(cluster, "shop.items").await?;

            let accounts = printed(cluster, "shop.accounts --from oldest --rows").await?;
            Mirror::of(&accounts)
                .check(cluster, "shop.accounts")
                .await?;
            check_transactions(&accounts)?;
            Ok((events, accounts))
        })
        .await?;
        check_once(&events)?;
        check_once(&accounts)?;
        ensure!(
            events
                .iter()
                .filter(|event| event["type"] == "scan_finished")
                .count()
                == 1
        );
        ensure!(events.iter().all(|event| event["type"] != "replica_lost"));
        for change in events
            .iter()
            .chain(&accounts)
            .filter(|event| event["type"] == "change")
        {
            for n in items(&change["rows"]).filter_map(|row| row["cells"]["n"]["value"].as_i64()) {
                ensure!(n >= 0, "a refused LWT is in the feed: {change}");
                missing.remove(&n);
            }
        }
        ensure!(missing.is_empty(), "the feeds lack the writes {missing:?}");
        Ok(())
    }
}

fn check_transactions(events: &[Value]) -> anyhow::Result<()> {
    let mut values = BTreeMap::<_, Vec<_>>::new();
    for change in events.iter().filter(|event| event["type"] == "change") {
        ensure!(change["transaction"]["changes"] == 2, "{change}");
        let id = change["transaction"]["id"].as_str();
        values
            .entry(id)
            .or_default()
            .push(&change["rows"][0]["cells"]["n"]["value"]);
    }
    ensure!(
        values
            .values()
            .all(|pair| matches!(pair[..], [a, b] if a == b)),
        "{values:?}"
    );
    Ok(())
}

/// Kills a node while its peers store hints for it, and waits until it has received them.
async fn crash(cluster: &mut Cluster, pipeline: &mut Pipeline, node: u8) -> anyhow::Result<()> {
    cluster.kill(node)?;
    pipeline.advance().await?;
    let hints = async |cluster: &Cluster| {
        let mut count = 0;
        for peer in (1..=3).filter(|peer| *peer != node) {
            count += cluster.direct(peer)?.pending_hints().await?;
        }
        anyhow::Ok(count)
    };
    until("hints are stored", WITHIN, async || {
        ensure!(hints(cluster).await? > 0);
        Ok(())
    })
    .await?;
    cluster.start(node)?;
    cluster.wait_until_ready().await?;
    until("the hints are delivered", WITHIN, async || {
        ensure!(hints(cluster).await? == 0);
        Ok(())
    })
    .await
}

#[test]
fn mirror_equals_its_table_after_a_node_and_the_consumer_are_killed() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let mut pipeline = Pipeline::start(cluster).await?;
        crash(cluster, &mut pipeline, 1).await?;
        pipeline.kill_consumers(cluster).await?;
        pipeline.advance().await?;
        pipeline.check(cluster).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn mirror_equals_its_table_after_kills_a_join_and_a_decommission() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let mut pipeline = Pipeline::start(cluster).await?;
        for node in 1..=3 {
            crash(cluster, &mut pipeline, node).await?;
        }
        cluster.kill_all()?;
        (1..=3).try_for_each(|node| cluster.start(node))?;
        cluster.wait_until_ready().await?;
        pipeline.advance().await?;
        cluster.add()?;
        pipeline.kill_consumers(cluster).await?;
        cluster.wait_until_ready().await?;
        pipeline.advance().await?;
        cluster.admin(2, &["leave"]).await?;
        cluster.stop(2).await?;
        cluster.wait_until_ready().await?;
        pipeline.advance().await?;
        pipeline.check(cluster).await
    })
}
