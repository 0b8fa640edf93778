//! What nodes show at their port for monitoring, and what Prometheus makes of it.

use crate::load::Load;
use anyhow::Context;
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_node::metrics::catalogue::CATALOGUE;
use quorate_tests::Cluster;
use quorate_tests::Setup;
use quorate_tests::until;
use quorate_tests::with_cluster;
use serde_json::Value;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::process::Stdio;
use std::time::Duration;
use std::time::Instant;
use tokio::io::AsyncReadExt;
use tokio::io::AsyncWriteExt;

const MINUTE: Duration = Duration::from_mins(1);

/// What nothing here can move, and why.
const STILL: [(&str, &str); 8] = [
    ("quorate_repair_interval_seconds", "it is a setting"),
    ("quorate_build_info", "a process is one build"),
    ("quorate_panics_total", "nothing here panics"),
    (
        "quorate_compaction_pending_bytes",
        "there is too little to be behind",
    ),
    ("quorate_memory_limit_bytes", "the machine stays"),
    ("quorate_disk_size_bytes", "the machine stays"),
    ("process_max_fds", "the machine stays"),
    ("process_start_time_seconds", "it is started once"),
];

/// What was seen of each series; nothing, too, when it was not there.
#[derive(Default)]
struct Seen(BTreeMap<(u8, String), BTreeSet<Option<String>>>);

impl Seen {
    /// Takes note of all numbers of a node.
    async fn look(&mut self, cluster: &Cluster, number: u8) -> anyhow::Result<String> {
        let (status, text) = cluster.page(number, "/metrics").await?;
        ensure!(status == 200, "{text}");
        let is_first = !self.0.keys().any(|(node, _)| *node == number);
        let mut now = BTreeMap::new();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (series, value) = line.rsplit_once(' ').context("a line without a value")?;
            now.insert(series, value.to_owned());
            let known = self.0.entry((number, series.to_owned()));
            known.or_insert_with(|| (!is_first).then_some(None).into_iter().collect());
        }
        for ((node, series), values) in &mut self.0 {
            if *node == number {
                values.insert(now.get(series.as_str()).cloned());
            }
        }
        // Nobody gets newer ones sooner.
        tokio::time::sleep(Duration::from_millis(1_100)).await;
        Ok(text)
    }

    /// Looks again and again until a line is there.
    async fn until(&mut self, cluster: &Cluster, number: u8, line: &str) -> anyhow::Result<()> {
        let ends = Instant::now() + MINUTE;
        loop {
            // Nobody may answer yet.
            let text = self.look(cluster, number).await.unwrap_or_default();
            if text.contains(line) {
                return Ok(());
            }
            ensure!(Instant::now() < ends, "{line} is not said: {text}");
        }
    }

    fn has_moved(&self, name: &str) -> bool {
        let mut of_metric = self.0.iter().filter(|((_, series), _)| {
            let rest = series.strip_prefix(name);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['{', '_']))
        });
        of_metric.any(|(_, values)| values.len() > 1)
    }
}

fn promtool(arguments: &[&str], input: &str) -> anyhow::Result<()> {
    let mut command = Command::new("promtool");
    let command = command.args(arguments).stdin(Stdio::piped());
    let mut checking = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let mut stdin = checking.stdin.take().context("it has an input")?;
    stdin.write_all(input.as_bytes())?;
    drop(stdin);
    let said = checking.wait_with_output()?;
    let text = String::from_utf8_lossy(&said.stderr).into_owned();
    ensure!(said.status.success(), "{arguments:?}: {text}");
    Ok(())
}

/// Empties a table while the first node writes to it, until one of these writes was planned again.
async fn plan_again(cluster: &Cluster) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    let ask = |text| node.execute(text, Vec::new(), Consistency::All);
    ask("CREATE TABLE shop.notes (k int PRIMARY KEY)").await?;
    until("a write is planned again", MINUTE, async || {
        let writes = async { while ask("INSERT INTO shop.notes (k) VALUES (1)").await.is_ok() {} };
        tokio::select! {
            emptied = ask("TRUNCATE shop.notes") => drop(emptied?),
            () = writes => {}
        }
        let (_, text) = cluster.page(1, "/metrics").await?;
        ensure!(!text.contains("quorate_replanned_total 0\n"));
        Ok(())
    })
    .await
}

#[test]
fn each_metric_moves_when_it_should() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let mut seen = Seen::default();
        seen.look(cluster, 1).await?;
        let load = Load::begin(cluster).await?;
        load.some_more(300).await?;
        until("a request is seen in flight", MINUTE, async || {
            seen.look(cluster, 1).await?;
            ensure!(seen.has_moved("quorate_requests_in_flight"));
            Ok(())
        })
        .await?;
        plan_again(cluster).await?;
        cluster.admin(1, &["flush"]).await?;
        cluster.kill(3)?;
        let near = "quorate_ranges_one_failure_from_it{keyspace=\"shop\"} ";
        seen.until(cluster, 1, "quorate_peers{state=\"down\"} 1")
            .await?;
        load.some_more(300).await?;
        let text = seen.look(cluster, 1).await?;
        ensure!(
            text.contains(near) && !text.contains(&format!("{near}0\n")),
            "{text}"
        );
        load.end().await?;
        cluster.kill(2)?;
        seen.until(cluster, 1, "quorate_metadata_majority 0")
            .await?;
        let node = cluster.direct(1)?;
        let write = "INSERT INTO shop.log (k, v) VALUES (-1, -1)";
        let refused = node.execute(write, Vec::new(), Consistency::Quorum).await;
        ensure!(refused.is_err(), "two of three replicas are down");
        let unavailable = "operation=\"write\",level=\"QUORUM\",result=\"unavailable\"} 1";
        seen.until(cluster, 1, unavailable).await?;
        for number in [2, 3] {
            cluster.start(number)?;
        }
        cluster.settle().await?;
        for number in 1..=3 {
            until("it is ready", MINUTE, async || {
                let (status, text) = cluster.page(number, "/ready").await?;
                ensure!(status == 200, "{text}");
                Ok(())
            })
            .await?;
        }
        cluster.admin(1, &["repair"]).await?;
        seen.until(cluster, 1, "quorate_repair_age_seconds{")
            .await?;
        Load::fill(cluster).await?;
        let new = cluster.add()?;
        while cluster.admin(2, &["movement", "pause"]).await.is_err() {}
        until("it says what it waits for", MINUTE, async || {
            let (status, why) = cluster.page(new, "/ready").await?;
            ensure!(status == 503 && why.contains("movement"), "{why}");
            Ok(())
        })
        .await?;
        ensure!(cluster.page(new, "/live").await?.0 == 200);
        seen.until(cluster, new, "quorate_movement_step{").await?;
        cluster.admin(2, &["movement", "resume"]).await?;
        seen.until(cluster, new, "quorate_node_state{state=\"Normal\"}")
            .await?;
        cluster.settle().await?;
        let text = seen.look(cluster, new).await?;
        seen.look(cluster, 1).await?;
        for metric in CATALOGUE {
            let name = metric.name;
            let is_there = seen.0.keys().any(|(_, series)| series.contains(name));
            let is_still = STILL.iter().any(|(still, _)| *still == name);
            ensure!(is_there, "nobody has seen {name}");
            ensure!(is_still || seen.has_moved(name), "{name} stands still");
        }
        promtool(&["check", "metrics"], &text)
    })
}

#[test]
fn every_panel_shows_something() -> anyhow::Result<()> {
    let rules = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/monitoring/alerts.yaml");
    let rules = rules.to_str().context("a path is text")?;
    promtool(&["check", "rules", rules], "")?;
    with_cluster(Setup::nodes(3), async |cluster| {
        let load = Load::begin(cluster).await?;
        cluster.admin(1, &["repair"]).await?;
        Load::fill(cluster).await?;
        cluster.add()?;
        while cluster.admin(2, &["movement", "pause"]).await.is_err() {}
        let directory = tempfile::tempdir()?;
        let nodes: Vec<String> = (1..=4)
            .map(|number| cluster.http_address(number))
            .collect::<Result<_, _>>()?;
        let config = format!(
            "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: ['{rules}']\nscrape_configs: [{{job_name: quorate, static_configs: [{{targets: {nodes:?}}}]}}]\n"
        );
        let file = directory.path().join("prometheus.yml");
        std::fs::write(&file, config)?;
        // An address of the test's own network, which no node has.
        let address = nodes[0].replace(".1:9180", ".250:9090");
        let mut prometheus = tokio::process::Command::new("prometheus");
        prometheus.arg(format!("--config.file={}", file.display()));
        prometheus.arg(format!(
            "--storage.tsdb.path={}",
            directory.path().display()
        ));
        prometheus.arg(format!("--web.listen-address={address}"));
        let log = std::fs::File::create(directory.path().join("log"))?;
        let _prometheus = prometheus.stderr(log).kill_on_drop(true).spawn()?;
        let (status, dashboard) = cluster.page(1, "/monitoring/dashboard.json").await?;
        ensure!(status == 200);
        let dashboard: Value = serde_json::from_str(&dashboard)?;
        let panels = dashboard["panels"].as_array().context("it has panels")?;
        for panel in panels {
            let Some(query) = panel["targets"][0]["expr"].as_str() else {
                continue;
            };
            let query = query.replace("$__rate_interval", "10s");
            until(&query, MINUTE, async || {
                let answer = ask(&address, &query).await?;
                let rows = answer["data"]["result"].as_array();
                ensure!(rows.is_some_and(|rows| !rows.is_empty()), "{answer}");
                Ok(())
            })
            .await?;
        }
        cluster.admin(2, &["movement", "resume"]).await?;
        cluster.settle().await?;
        load.end().await?;
        Ok(())
    })
}

/// Asks Prometheus for what a query gives now.
async fn ask(address: &str, query: &str) -> anyhow::Result<Value> {
    let encoded = query.bytes().map(|byte| format!("%{byte:02X}"));
    let encoded: String = encoded.collect();
    let mut stream = tokio::net::TcpStream::connect(address).await?;
    let request = format!("GET /api/v1/query?query={encoded} HTTP/1.0\r\nhost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    let (_, text) = answer.split_once("\r\n\r\n").context("no answer")?;
    Ok(serde_json::from_str(text)?)
}
