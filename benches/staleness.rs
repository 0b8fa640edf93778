//! Checks `admin staleness` and `admin whatif` against what clients observe, with a proxy that delays one of three
//! replicas by 300 ms. It fails if a figure is outside its tolerance.
//!
//! If `QUORATE_BENCH_PICTURES` names a directory, the plots of the manual are written there.

use anyhow::{Context, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_benches::nodes::{Cluster, binary};
use quorate_benches::{Run, Table};
use quorate_client::proto;
use quorate_client::proto::Consistency::{self, All, One, Quorum};
use quorate_client::proto::quorate_client::QuorateClient;
use quorate_harness::{Delay, until};
use serde_json::Value;
use std::cell::Cell;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use tokio::time::sleep;
use tonic::transport::{Channel, Endpoint};

const DELAY: Duration = Duration::from_millis(300);
/// The time between a write's answer and the read of its row.
const READ_AFTER: Duration = Duration::from_millis(100);
/// The number of rows that a workload writes and reads.
const ROWS: usize = 192;
const CLIENTS: usize = 24;
const MEASUREMENT_TOLERANCE: f64 = 0.1;
const PREDICTION_TOLERANCE: f64 = 0.2;

/// The results of a workload, as its clients observed them.
struct Observed {
    write_millis: f64,
    read_millis: f64,
    stale_percent: f64,
}

/// A figure that the product reported, and the value that it should have.
struct Comparison {
    name: &'static str,
    reported: f64,
    observed: f64,
    tolerance: f64,
}

struct Bench {
    cluster: Cluster,
    /// The delay of the third node.
    delay: Delay,
    nodes: Vec<QuorateClient<Channel>>,
    next_key: Cell<usize>,
}

fn replication(factor: u32) -> String {
    format!("replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}")
}

fn median_millis(mut durations: Vec<Duration>) -> f64 {
    durations.sort_unstable();
    durations
        .get(durations.len() / 2)
        .map_or(0.0, |median| median.as_secs_f64() * 1e3)
}

impl Bench {
    async fn start() -> anyhow::Result<Self> {
        let mut cluster = Cluster::start(2, &["history_sample_rate=1"])?;
        let delay = cluster.add_behind_proxy()?;
        let client = cluster.wait_until_ready().await?;
        for (keyspace, factor) in [("shop", 3), ("growing", 2)] {
            client
                .execute(
                    &format!("CREATE KEYSPACE {keyspace} WITH {}", replication(factor)),
                    (),
                )
                .await?;
        }
        for table in ["shop.items", "shop.changed", "growing.items"] {
            client
                .execute(&format!("CREATE TABLE {table} (id int PRIMARY KEY)"), ())
                .await?;
        }
        let mut nodes = Vec::new();
        for number in 1..=3 {
            let endpoint = Endpoint::from_shared(format!("http://{}", cluster.address(number)))?;
            nodes.push(QuorateClient::new(endpoint.connect().await?));
        }
        let bench = Self {
            cluster,
            delay,
            nodes,
            next_key: Cell::new(0),
        };
        // Open all connections, because a handshake through the proxy would add a second delay.
        bench.workload("shop.changed", All, All).await?;
        bench.delay.set(DELAY);
        Ok(bench)
    }

    /// Runs a statement on the node with this index, and returns whether it found a row.
    async fn execute(&self, node: usize, cql: String, level: Consistency) -> anyhow::Result<bool> {
        let request = proto::ExecuteRequest {
            statement: Some(proto::execute_request::Statement::Cql(cql)),
            options: Some(proto::Options {
                consistency: level.into(),
                ..proto::Options::default()
            }),
            ..proto::ExecuteRequest::default()
        };
        let mut service = self.nodes.get(node).context("no such node")?.clone();
        let result = service.execute(request).await?.into_inner().result;
        Ok(
            matches!(result, Some(proto::execute_response::Result::Rows(rows)) if !rows.rows.is_empty()),
        )
    }

    /// Writes a new row through one of the two nodes without a delay, and returns its key.
    async fn write(&self, table: &str, level: Consistency) -> anyhow::Result<usize> {
        let key = self.next_key.replace(self.next_key.get() + 1);
        self.execute(
            key % 2,
            format!("INSERT INTO {table} (id) VALUES ({key})"),
            level,
        )
        .await?;
        Ok(key)
    }

    async fn read(
        &self,
        node: usize,
        table: &str,
        key: usize,
        level: Consistency,
    ) -> anyhow::Result<bool> {
        self.execute(
            node,
            format!("SELECT id FROM {table} WHERE id = {key}"),
            level,
        )
        .await
    }

    /// Writes rows, and reads each a little later through one of the three nodes.
    async fn workload(
        &self,
        table: &str,
        write: Consistency,
        read: Consistency,
    ) -> anyhow::Result<Observed> {
        let requests = stream::iter(0..ROWS).map(|_| async move {
            let started = Instant::now();
            let key = self.write(table, write).await?;
            let write_time = started.elapsed();
            sleep(READ_AFTER).await;
            let started = Instant::now();
            let is_found = self.read(key % 3, table, key, read).await?;
            anyhow::Ok((write_time, started.elapsed(), is_found))
        });
        let results: Vec<_> = requests.buffer_unordered(CLIENTS).try_collect().await?;
        // A write is sampled when its last replica has replied.
        sleep(DELAY).await;
        Ok(Observed {
            write_millis: median_millis(results.iter().map(|(write, _, _)| *write).collect()),
            read_millis: median_millis(results.iter().map(|(_, read, _)| *read).collect()),
            stale_percent: results.iter().filter(|(_, _, is_found)| !is_found).count() as f64
                * 100.0
                / ROWS as f64,
        })
    }

    /// Polls the delayed replica after each of several writes, and returns the median time until the row appears.
    async fn poll_staleness(&self) -> anyhow::Result<f64> {
        let mut times = Vec::new();
        for _ in 0..7 {
            let key = self.write("shop.changed", One).await?;
            let answered = Instant::now();
            while !self.read(2, "shop.changed", key, One).await? {
                ensure!(answered.elapsed() < 10 * DELAY, "a write did not arrive");
                sleep(Duration::from_millis(1)).await;
            }
            times.push(answered.elapsed());
        }
        Ok(median_millis(times))
    }

    fn admin(&self, command: &str, picture: Option<PathBuf>) -> anyhow::Result<String> {
        let mut admin = Command::new(binary()?);
        admin
            .args(["admin", "--host", &self.cluster.address(1)])
            .args(command.split(' '));
        if let Some(path) = picture {
            admin.arg("--svg").arg(path);
        }
        let output = admin.output()?;
        ensure!(
            output.status.success(),
            "{command}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Returns a number from the JSON report of a command.
    fn reported(&self, command: &str, path: &str) -> anyhow::Result<Option<f64>> {
        let report: Value =
            serde_json::from_str(&self.admin(&format!("{command} --output json"), None)?)?;
        Ok(report.pointer(path).and_then(Value::as_f64))
    }

    fn predicted(&self, change: &str, figure: &str) -> anyhow::Result<f64> {
        let value = self.reported(
            &format!("whatif {change}"),
            &format!("/after/figures/{figure}/value"),
        )?;
        value.with_context(|| format!("whatif {change} has no {figure}"))
    }

    /// Shows the two reports of the manual on standard error, and writes their plots.
    fn show_reports(&self) -> anyhow::Result<()> {
        let directory = std::env::var_os("QUORATE_BENCH_PICTURES").map(PathBuf::from);
        for (command, file) in [
            ("staleness shop.items", "staleness.svg"),
            (
                "whatif shop.items --write QUORUM --read QUORUM",
                "whatif.svg",
            ),
        ] {
            let report = self.admin(
                command,
                directory.as_ref().map(|directory| directory.join(file)),
            )?;
            eprintln!("$ quorate admin {command}\n{report}");
        }
        Ok(())
    }

    async fn measurements(&self) -> anyhow::Result<Vec<Comparison>> {
        self.workload("shop.items", One, One).await?;
        self.show_reports()?;
        let median = self.reported("staleness shop.items", "/tables/0/staleness/p50_micros")?;
        let reported = median.context("no staleness was measured")? / 1e3;
        let compare = |name, observed| Comparison {
            name,
            reported,
            observed,
            tolerance: MEASUREMENT_TOLERANCE,
        };
        Ok(vec![
            compare(
                "median staleness against the proxy's delay, ms",
                DELAY.as_secs_f64() * 1e3,
            ),
            compare(
                "median staleness against a polling client, ms",
                self.poll_staleness().await?,
            ),
        ])
    }

    /// Compares predictions from the samples of `shop.items` with the same workload on another table.
    async fn level_predictions(&self) -> anyhow::Result<Vec<Comparison>> {
        let compare = |name, reported, observed| Comparison {
            name,
            reported,
            observed,
            tolerance: PREDICTION_TOLERANCE,
        };
        let changed = |write, read| self.workload("shop.changed", write, read);
        Ok(vec![
            compare(
                "`--write ALL`: median write latency, ms",
                self.predicted("shop.items --write ALL", "write_p50_micros")? / 1e3,
                changed(All, One).await?.write_millis,
            ),
            compare(
                "`--read ALL`: median read latency, ms",
                self.predicted("shop.items --read ALL", "read_p50_micros")? / 1e3,
                changed(One, All).await?.read_millis,
            ),
            compare(
                "`--write QUORUM`: stale after 100 ms, %",
                self.predicted("shop.items --write QUORUM", "stale_after_100ms")? * 100.0,
                changed(Quorum, One).await?.stale_percent,
            ),
            compare(
                "`--read QUORUM`: stale after 100 ms, %",
                self.predicted("shop.items --read QUORUM", "stale_after_100ms")? * 100.0,
                changed(One, Quorum).await?.stale_percent,
            ),
        ])
    }

    async fn replication_prediction(&self) -> anyhow::Result<Comparison> {
        self.workload("growing.items", One, One).await?;
        let reported = self.predicted("growing.items --rf 3", "stale_after_100ms")? * 100.0;
        self.delay.set(Duration::ZERO);
        self.execute(
            0,
            format!("ALTER KEYSPACE growing WITH {}", replication(3)),
            One,
        )
        .await?;
        until(
            "the replication has changed",
            Duration::from_mins(1),
            async || {
                ensure!(
                    self.reported("movement", "/id")?.is_none(),
                    "ranges are moving"
                );
                Ok(())
            },
        )
        .await?;
        self.delay.set(DELAY);
        Ok(Comparison {
            name: "`--rf 3`, from 2: stale after 100 ms, %",
            reported,
            observed: self
                .workload("growing.items", One, One)
                .await?
                .stale_percent,
            tolerance: PREDICTION_TOLERANCE,
        })
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    if Run::begin("staleness").is_none() {
        return Ok(());
    }
    let bench = Bench::start().await?;
    let mut comparisons = bench.measurements().await?;
    comparisons.extend(bench.level_predictions().await?);
    comparisons.push(bench.replication_prediction().await?);
    let mut table = Table::new(
        "One of three replicas delayed by 300 ms",
        &["figure", "reported", "observed"],
    );
    let mut inaccurate = Vec::new();
    for Comparison {
        name,
        reported,
        observed,
        tolerance,
    } in comparisons
    {
        table.row([
            name.to_owned(),
            format!("{reported:.1}"),
            format!("{observed:.1}"),
        ]);
        // A share near zero may differ by 0.1 percentage points.
        if (reported - observed).abs() > (observed * tolerance).max(0.1) {
            inaccurate.push(name);
        }
    }
    table.print();
    ensure!(
        inaccurate.is_empty(),
        "outside the tolerance: {inaccurate:?}"
    );
    Ok(())
}
