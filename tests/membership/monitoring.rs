//! Tests a node's HTTP monitoring endpoints, and the dashboard and alerts with a real Prometheus.

use crate::hold::{FEW_SCANS, add_paused_node};
use crate::load::Load;
use anyhow::{Context, ensure};
use quorate_client::proto::Consistency;
use quorate_node::metrics::catalogue::{ALERTS, CATALOGUE};
use quorate_tests::{
    CertificateDefect, Cluster, ReplyGate, SUPERUSER, SUPERUSER_PASSWORD, Setup, fails_with, until,
    with_cluster,
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const MINUTE: Duration = Duration::from_mins(1);
const DASHBOARD: &str = include_str!("../../deploy/monitoring/dashboard.json");

/// Metrics that this test cannot change, each with the reason.
const STATIC_METRICS: [(&str, &str); 17] = [
    ("quorate_audit_records_total", "see diagnostics/audit.rs"),
    ("quorate_guardrails_total", "see diagnostics/guardrails.rs"),
    ("quorate_condition", "see the tests of durability"),
    ("quorate_tables_with_losses", "see durability/forks.rs"),
    ("quorate_level", "see upgrade.rs"),
    (
        "quorate_feed_expired_reads_total",
        "see cql/log_tables/windows.rs",
    ),
    ("quorate_disk_writes_refused", "see the tests of limits"),
    (
        "quorate_write_stall_seconds_total",
        "see the engine's own tests",
    ),
    ("quorate_worker_queue", "it is empty but for moments"),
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

/// A metric that only a node with TLS exports.
const CERTIFICATE: &str = "quorate_certificate_expiry_timestamp_seconds";
/// The prefix of the metrics that need roles. `cql/service_levels.rs` checks them.
const SERVICE_LEVELS: &str = "quorate_service_level_";
/// The prefix of the metrics that need a named consumer. `cql/feed/named_consumers.rs` checks them.
const NAMED_CONSUMERS: &str = "quorate_feed_named_consumer_";

/// The values observed for each node and series. `None` records that the series was absent.
#[derive(Default)]
struct Observations(BTreeMap<(u8, String), BTreeSet<Option<String>>>);

impl Observations {
    /// Scrapes a node, records its values, and returns the page.
    async fn scrape(&mut self, cluster: &Cluster, number: u8) -> anyhow::Result<String> {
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
        // The node caches its metrics for one second.
        tokio::time::sleep(Duration::from_millis(1_100)).await;
        Ok(text)
    }

    /// Scrapes a node repeatedly until its metrics contain `line`.
    async fn until(&mut self, cluster: &Cluster, number: u8, line: &str) -> anyhow::Result<()> {
        let ends = Instant::now() + MINUTE;
        loop {
            // The node may not be listening yet.
            let text = self.scrape(cluster, number).await.unwrap_or_default();
            if text.contains(line) {
                return Ok(());
            }
            ensure!(Instant::now() < ends, "{line} is not said: {text}");
        }
    }

    fn has_changed(&self, name: &str) -> bool {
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
    let output = checking.wait_with_output()?;
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "{arguments:?}: {text}");
    Ok(())
}

/// Scrapes node 1 while it has a write in flight. Each write waits for a delayed replica, and the next follows at once.
async fn observe_request_in_flight(
    cluster: &Cluster,
    seen: &mut Observations,
) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    cluster.delay(3, Duration::from_millis(200))?;
    let writes = async {
        loop {
            let delete = "DELETE FROM shop.log WHERE k = -3";
            if let Err(refusal) = node.execute(delete, Vec::new(), Consistency::All).await {
                return refusal;
            }
        }
    };
    let observed = until("a request is seen in flight", MINUTE, async || {
        seen.scrape(cluster, 1).await?;
        ensure!(seen.has_changed("quorate_requests_in_flight"));
        Ok(())
    });
    tokio::select! {
        refusal = writes => return Err(refusal.into()),
        observed = observed => observed?,
    }
    cluster.delay(3, Duration::ZERO)
}

/// Truncates a table during writes through node 1, until one of the writes is replanned.
async fn force_replan(cluster: &Cluster) -> anyhow::Result<()> {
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

/// Reads a deleted row and writes while a replica is paused, to change the metrics for slow replicas.
async fn exercise_slow_replica(cluster: &Cluster) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    let ask = async |text: &str, level| node.execute(text, Vec::new(), level).await;
    ask(
        "CREATE TABLE shop.slow (k int PRIMARY KEY) WITH speculative_retry = '20ms'",
        Consistency::All,
    )
    .await?;
    ask("DELETE FROM shop.slow WHERE k = 1", Consistency::All).await?;
    for (series, statement, level) in [
        (
            "quorate_speculative_reads_total{won=\"true\"}",
            "SELECT * FROM shop.slow WHERE k = 1",
            Consistency::Quorum,
        ),
        (
            "quorate_dropped_total{reason=\"unanswered\"}",
            "DELETE FROM shop.slow WHERE k = 2",
            Consistency::All,
        ),
    ] {
        let mut slow = [2, 3].into_iter().cycle();
        until(series, MINUTE, async || {
            let slow = slow.next().context("they take turns")?;
            cluster.pause(slow)?;
            // The request may fail.
            drop(ask(statement, level).await);
            tokio::time::sleep(Duration::from_millis(1_100)).await;
            cluster.resume(slow)?;
            ensure!(cluster.metric(1, series).await? > 0.0);
            Ok(())
        })
        .await?;
    }
    let deletions = "quorate_tombstones_read_total{keyspace=\"shop\",table=\"slow\"}";
    ensure!(cluster.metric(1, deletions).await? > 0.0);
    Ok(())
}

/// Takes a snapshot, makes a backup wait for a node, fails a verification, and leaves a gap in the archive.
async fn exercise_backups(
    cluster: &mut Cluster,
    seen: &mut Observations,
    repository: &Path,
) -> anyhow::Result<()> {
    let admin = async |cluster: &Cluster, command: &str| {
        cluster
            .admin(1, &command.split(' ').collect::<Vec<_>>())
            .await
    };
    for statement in [
        "CREATE KEYSPACE single WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE single.t (k int PRIMARY KEY)",
    ] {
        cluster
            .direct(1)?
            .execute(statement, Vec::new(), Consistency::One)
            .await?;
    }
    for command in [
        "snapshot create all",
        "backup init main --no-encryption",
        "backup archive main --on",
        "backup run main",
    ] {
        admin(cluster, command).await?;
    }
    until(
        "one node measures the restorable time",
        MINUTE,
        async || {
            // That is the node with the lowest host ID, which may be the one that has joined.
            for number in 1..=4 {
                seen.scrape(cluster, number).await?;
            }
            ensure!(seen.has_changed("quorate_archive_restorable_age_seconds"));
            Ok(())
        },
    )
    .await?;
    std::fs::remove_dir_all(repository.join("data"))?;
    fails_with(admin(cluster, "backup verify main").await, "is missing")?;
    seen.until(
        cluster,
        1,
        "quorate_backup_failed{repository=\"main\",kind=\"verify\"} 1",
    )
    .await?;

    seen.scrape(cluster, 3).await?;
    cluster.kill(3)?;
    admin(cluster, "backup run main --detach").await?;
    admin(cluster, "backup schedule main --every 365d --keep 1").await?;
    seen.until(cluster, 1, "quorate_jobs_running 1").await?;
    std::fs::remove_dir_all(cluster.data_directory(3)?.join("commitlog"))?;
    cluster.start(3)?;
    until("the gap is counted", MINUTE, async || {
        seen.scrape(cluster, 3).await?;
        ensure!(seen.has_changed("quorate_archive_gaps_total"));
        Ok(())
    })
    .await?;
    seen.until(cluster, 1, "quorate_jobs_running 0").await
}

#[test]
#[ignore = "release tier: process"]
fn alerts_tell_clusters_apart() -> anyhow::Result<()> {
    let cases = concat!(env!("CARGO_MANIFEST_DIR"), "/membership/two_clusters.yaml");
    promtool(&["test", "rules", cases], "")
}

#[test]
#[ignore = "release tier: process"]
fn every_dashboard_panel_has_data() -> anyhow::Result<()> {
    let rules = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/monitoring/alerts.yaml");
    let rules = rules.to_str().context("a path is text")?;
    promtool(&["check", "rules", rules], "")?;
    let cases = concat!(env!("CARGO_MANIFEST_DIR"), "/membership/alerts.yaml");
    promtool(&["test", "rules", cases], "")?;
    let cases = std::fs::read_to_string(cases)?;
    for alert in ALERTS {
        ensure!(
            cases.contains(&format!("Quorate{}", alert.name)),
            "{} has no case",
            alert.name
        );
    }
    let backups = tempfile::tempdir()?;
    let repositories = format!(
        "repositories={{ main = {{ url = 'file://{}' }} }}",
        backups.path().display()
    );
    let gate = ReplyGate::default();
    with_cluster(
        Setup::nodes(3)
            .secured()
            // The gate cannot look into encrypted connections.
            .set("internode_tls_certificate=")
            .set("internode_tls_key=")
            .set("internode_tls_authority=")
            .with_gate(&gate, 1..=3)
            .set("metrics_login=true")
            .set(&repositories),
        async |cluster| {
            cluster
                .admin(1, &["backup", "init", "main", "--no-encryption"])
                .await?;
            cluster
                .admin(1, &["backup", "schedule", "main", "--every", "1d"])
                .await?;
            // Levels have series only once one has been created.
            cluster
                .direct(1)?
                .execute("CREATE SERVICE LEVEL team", Vec::new(), Consistency::One)
                .await?;
            let load = Load::begin(cluster).await?;
            cluster.admin(1, &["repair"]).await?;
            exercise_consistency(cluster).await?;
            create_feed(cluster).await?;
            // A named consumer has series from its first join, also after its member has left.
            let changes = cluster.client().await?.changes("shop", "followed");
            changes.join("search").await?.leave().await?;
            add_paused_node(cluster, &gate, FEW_SCANS).await?;
            gate.open();
            let directory = tempfile::tempdir()?;
            let nodes: Vec<String> = (1..=4)
                .map(|number| cluster.http_address(number))
                .collect::<Result<_, _>>()?;
            let authority = cluster.security()?.authority();
            let job = |name, login: &str| {
                format!(
                    "{{job_name: {name}, scheme: https, tls_config: {{ca_file: '{}'}}, {login} static_configs: [{{targets: {nodes:?}}}]}}",
                    authority.display()
                )
            };
            let login =
                |password| format!("basic_auth: {{username: {SUPERUSER}, password: {password}}},");
            let jobs = [
                job("quorate", &login(SUPERUSER_PASSWORD)),
                job(
                    "guessing",
                    &format!("scrape_interval: 5s, {}", login("wrong")),
                ),
                job("nobody", ""),
            ];
            let config = format!(
                "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: ['{rules}']\nscrape_configs: [{}]\n",
                jobs.join(", ")
            );
            let file = directory.path().join("prometheus.yml");
            std::fs::write(&file, config)?;
            // Use an address in the test's own network that no node has.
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
            let dashboard: Value = serde_json::from_str(DASHBOARD)?;
            let panels = dashboard["panels"].as_array().context("it has panels")?;
            for panel in panels {
                let Some(query) = panel["targets"][0]["expr"].as_str() else {
                    continue;
                };
                let query = query
                    .replace("$__rate_interval", "10s")
                    .replace("$job", "quorate")
                    .replace("$cluster", "");
                until_shown(&address, &query).await?;
            }
            until_shown(
                &address,
                "count(max_over_time(up{job!='quorate'}[1h]) == 0) == 8",
            )
            .await?;
            cluster.admin(2, &["movement", "resume"]).await?;
            cluster.wait_until_ready().await?;
            load.end().await?;
            // Use the expired certificate only on the internode port. Otherwise Prometheus would reject the
            // node.
            cluster.stop(1).await?;
            let security = cluster.security()?;
            security.issue("old", &cluster.host(1), CertificateDefect::Expired)?;
            for (setting, file) in [
                ("certificate", security.certificate("old")),
                ("key", security.key("old")),
                ("authority", security.authority()),
            ] {
                cluster.set(1, &format!("internode_tls_{setting}={}", file.display()))?;
            }
            cluster.start(1)?;
            until_shown(&address, &format!("count({CERTIFICATE} < time()) == 1")).await
        },
    )
}

async fn until_shown(address: &str, query: &str) -> anyhow::Result<()> {
    until(query, MINUTE, async || {
        let answer = ask(address, query).await?;
        let rows = answer.pointer("/data/result").and_then(Value::as_array);
        ensure!(rows.is_some_and(|rows| !rows.is_empty()), "{answer}");
        Ok(())
    })
    .await
}

#[test]
fn http_port_responds_while_the_storage_engine_opens() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        cluster.kill(1)?;
        // Reading from a FIFO blocks forever, which simulates a long replay.
        let endless = cluster.data_directory(1)?.join("truncations");
        ensure!(Command::new("mkfifo").arg(endless).status()?.success());
        cluster.start(1)?;
        until("it says what it does", MINUTE, async || {
            let (status, why) = cluster.page(1, "/ready").await?;
            ensure!(status == 503 && why.contains("replaying"), "{why}");
            Ok(())
        })
        .await?;
        for path in ["/live", "/version", "/metrics"] {
            ensure!(cluster.page(1, path).await?.0 == 200, "{path}");
        }
        Ok(())
    })
}

#[test]
fn read_repair_metric_counts_rows_sent_to_a_stale_replica() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("hinted_handoff=false"),
        async |cluster| {
            cluster.stop(3).await?;
            let written = Load::begin(cluster).await?.end().await?;
            cluster.start(3)?;
            cluster.wait_until_ready().await?;
            let series = "quorate_repair_rows_sent_total{keyspace=\"shop\",table=\"log\"}";
            until(series, MINUTE, async || {
                cluster
                    .direct(1)?
                    .read_all_pages("SELECT * FROM shop.log", Consistency::All, 1_000)
                    .await?;
                ensure!(cluster.metric(1, series).await? >= written as f64 / 2.0);
                Ok(())
            })
            .await
        },
    )
}

/// Sends a write that is superseded on arrival, and a read with a staleness bound.
async fn exercise_consistency(cluster: &Cluster) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    for statement in [
        "DELETE FROM shop.log WHERE k = -2",
        "INSERT INTO shop.log (k, v) VALUES (-2, -2) USING TIMESTAMP 1",
        "SELECT v FROM shop.log WHERE k = -2 USING MAX_STALENESS 10s",
    ] {
        node.execute(statement, Vec::new(), Consistency::All)
            .await?;
    }
    Ok(())
}

/// Makes the metrics of change feeds appear. `diagnostics/feeds.rs` tests their values.
async fn create_feed(cluster: &Cluster) -> anyhow::Result<()> {
    let create = "CREATE TABLE shop.followed (k int PRIMARY KEY) WITH cdc = true";
    cluster
        .direct(1)?
        .execute(create, Vec::new(), Consistency::All)
        .await?;
    Ok(())
}

/// Runs an instant query in Prometheus.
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

/// Requests to a paused node must time out, while all others must succeed within the same timeout.
#[cfg(test)]
mod real_time {
    use super::*;

    #[test]
    #[ignore = "release tier: process"]
    fn each_metric_changes_with_its_event() -> anyhow::Result<()> {
        let repository = tempfile::tempdir()?;
        let setting = format!(
            "repositories={{ main = {{ url = 'file://{}' }} }}",
            repository.path().display()
        );
        let gate = ReplyGate::default();
        let setup = Setup::nodes(3)
            .short_timeouts()
            .with_gate(&gate, 1..=3)
            .set(&setting);
        with_cluster(setup, async |cluster| {
            let mut seen = Observations::default();
            seen.scrape(cluster, 1).await?;
            let load = Load::begin(cluster).await?;
            load.wait_for_requests(300).await?;
            observe_request_in_flight(cluster, &mut seen).await?;
            force_replan(cluster).await?;
            cluster.admin(1, &["flush"]).await?;
            cluster.kill(3)?;
            let near = "quorate_ranges_one_failure_from_it{keyspace=\"shop\"} ";
            seen.until(cluster, 1, "quorate_peers{state=\"down\"} 1")
                .await?;
            load.wait_for_requests(300).await?;
            let text = seen.scrape(cluster, 1).await?;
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
            fails_with(refused, "Cannot achieve consistency level")?;
            let unavailable = "operation=\"write\",level=\"QUORUM\",result=\"unavailable\"} 1";
            seen.until(cluster, 1, unavailable).await?;
            for number in [2, 3] {
                cluster.start(number)?;
            }
            cluster.wait_until_ready().await?;
            for number in 1..=3 {
                until("it is ready", MINUTE, async || {
                    let (status, text) = cluster.page(number, "/ready").await?;
                    ensure!(status == 200, "{text}");
                    Ok(())
                })
                .await?;
            }
            until("the crashes have opened a gap", MINUTE, async || {
                seen.scrape(cluster, 1).await?;
                let gaps = "quorate_ranges_with_gap{keyspace=\"shop\",table=\"log\"}";
                ensure!(cluster.metric(1, gaps).await? > 0.0);
                Ok(())
            })
            .await?;
            cluster.admin(1, &["repair"]).await?;
            seen.until(cluster, 1, "quorate_repair_age_seconds{")
                .await?;
            exercise_consistency(cluster).await?;
            seen.until(cluster, 1, "quorate_bounded_reads_total{")
                .await?;
            exercise_slow_replica(cluster).await?;
            cluster.wait_until_ready().await?;
            let new = add_paused_node(cluster, &gate, FEW_SCANS).await?;
            gate.open();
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
            cluster.wait_until_ready().await?;
            exercise_backups(cluster, &mut seen, repository.path()).await?;
            create_feed(cluster).await?;
            seen.until(cluster, new, "quorate_feed_consumers{").await?;
            let text = seen.scrape(cluster, new).await?;
            seen.scrape(cluster, 1).await?;
            for metric in CATALOGUE {
                let name = metric.name;
                if name == CERTIFICATE
                    || name.starts_with(SERVICE_LEVELS)
                    || name.starts_with(NAMED_CONSUMERS)
                {
                    continue;
                }
                let is_there = seen.0.keys().any(|(_, series)| series.contains(name));
                let is_still = STATIC_METRICS.iter().any(|(still, _)| *still == name);
                ensure!(is_there, "nobody has seen {name}");
                ensure!(is_still || seen.has_changed(name), "{name} stands still");
            }
            let (_, served) = cluster.page(1, "/monitoring/dashboard.json").await?;
            ensure!(served == DASHBOARD);
            promtool(&["check", "metrics"], &text)
        })
    }
}
