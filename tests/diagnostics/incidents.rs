//! Stages the incidents of `docs/runbooks` on real nodes, and diagnoses them as those pages describe.

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use quorate_client::{Client, RequestOptions};
use quorate_diagnostics::Report;
use quorate_diagnostics::doctor::{self, Finding};
use quorate_node::metrics::catalogue::ALERTS;
use quorate_tests::proto::Consistency;
use quorate_tests::{
    Cluster, Setup, fails_with, preloading_program, program, until, until_count, with_cluster,
};
use std::fs;
use std::time::Duration;
use tempfile::TempDir;

const TWO_MINUTES: Duration = Duration::from_mins(2);

/// A preloaded library that delays each sync by 600 ms while the file `TRIGGER` exists.
const SLOW_DISK: &str = r"
#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int fd) {
    if (access(TRIGGER, F_OK) == 0) usleep(600000);
    return syscall(SYS_fdatasync, fd);
}
";

/// A preloaded library that adds two seconds to the wall clock while the file `TRIGGER` exists.
const SKEWED_CLOCK: &str = r"
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME && access(TRIGGER, F_OK) == 0) time->tv_sec += 2;
    return result;
}
";

pub(crate) async fn create_table(cluster: &mut Cluster, replicas: u8) -> anyhow::Result<Client> {
    let client = cluster.client().await?;
    let keyspace = format!(
        "CREATE KEYSPACE shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
    );
    client.execute(&keyspace, ()).await?;
    client
        .execute(
            "CREATE TABLE shop.events (k int, c int, v blob, PRIMARY KEY (k, c))",
            (),
        )
        .await?;
    cluster.wait_until_ready().await?;
    Ok(client)
}

/// Writes the rows with the given `k` and `c`, each with a value of `bytes` bytes.
async fn insert(
    client: &Client,
    rows: impl Iterator<Item = (i32, i32)>,
    bytes: usize,
) -> anyhow::Result<()> {
    let insert = client
        .prepare("INSERT INTO shop.events (k, c, v) VALUES (?, ?, ?)")
        .await?;
    for chunk in rows
        .collect::<Vec<_>>()
        .chunks(((1 << 20) / bytes).min(100))
    {
        let writes = chunk.iter().map(|&(k, c)| {
            client.execute_prepared(
                &insert,
                (k, c, vec![7_u8; bytes]),
                RequestOptions::default(),
            )
        });
        try_join_all(writes).await?;
    }
    Ok(())
}

/// Restarts node 3 with a preloaded library, whose fault lasts until the returned directory is dropped.
async fn inject(cluster: &mut Cluster, code: &str) -> anyhow::Result<TempDir> {
    let directory = tempfile::tempdir()?;
    let trigger = directory.path().join("trigger");
    cluster.stop(3).await?;
    cluster.install(
        3,
        Some(preloading_program(directory.path(), &trigger, code)?),
    )?;
    cluster.set(3, "disk_free_bytes_min=8388608")?;
    cluster.start(3)?;
    cluster.wait_until_ready().await?;
    fs::write(trigger, "")?;
    Ok(directory)
}

/// Returns a report as the console receives it.
pub(crate) async fn report(cluster: &Cluster, node: u8, name: &str) -> anyhow::Result<Report> {
    let (status, text) = cluster.page(node, &format!("/api/v1/{name}")).await?;
    ensure!(status == 200, "{text}");
    Ok(serde_json::from_str(&text)?)
}

/// Waits until the overview and `admin doctor` both report one fault, and nothing else.
async fn diagnose(
    cluster: &Cluster,
    node: u8,
    check: &str,
    subject: &str,
) -> anyhow::Result<Finding> {
    until(check, TWO_MINUTES, async || {
        let mut overview = report(cluster, node, "overview").await?;
        let is_found = matches!(&overview.findings[..], [only] if only.check == check && only.subject == subject);
        ensure!(is_found, "{:?}\n{:?}", overview.findings, overview.nodes);
        let finding = overview.findings.remove(0);
        let mut doctor = tokio::process::Command::from(program()?);
        let output = doctor.args(["admin", "doctor", "--host", &cluster.client_address(node)?]).output().await?;
        let text = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.code() == Some(3) && text.contains(subject) && text.contains(&finding.command), "{output:?}");
        Ok(finding)
    })
    .await
}

/// Runs the command that a finding suggests, until its output has the expected text.
async fn follow(cluster: &Cluster, finding: &Finding, expected: &str) -> anyhow::Result<()> {
    let verb = finding
        .command
        .strip_prefix("quorate admin ")
        .context("not an admin command")?;
    until(verb, TWO_MINUTES, async || {
        let output = cluster
            .admin(1, &verb.split(' ').collect::<Vec<_>>())
            .await?;
        ensure!(output.contains(expected), "{output}");
        Ok(())
    })
    .await
}

async fn until_healthy(cluster: &Cluster) -> anyhow::Result<()> {
    until("the fault has cleared", TWO_MINUTES, async || {
        let Report {
            findings, missing, ..
        } = report(cluster, 1, "doctor").await?;
        ensure!(
            findings.is_empty() && missing.is_empty(),
            "{findings:?} {missing:?}"
        );
        Ok(())
    })
    .await
}

/// Repeats `load` until `diagnosis` ends.
pub(crate) async fn during<T>(
    load: impl AsyncFn() -> anyhow::Result<()>,
    diagnosis: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let repeated = async {
        loop {
            if let Err(error) = load().await {
                return error;
            }
        }
    };
    tokio::select! {
        error = repeated => Err(error),
        result = diagnosis => result,
    }
}

#[test]
fn new_and_busy_cluster_has_no_findings() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        assert_eq!(report(cluster, 2, "doctor").await?.findings, []);
        let client = create_table(cluster, 3).await?;
        let watch = until_count("requests are reported", TWO_MINUTES, 10_000, async || {
            let overview = report(cluster, 1, "overview").await?;
            assert_eq!(overview.findings, []);
            let stats = overview.nodes.iter().filter_map(|node| node.stats.as_ref());
            Ok(stats.map(|stats| stats.total.requests).sum::<u64>())
        });
        during(
            async || insert(&client, (0..1_000).map(|k| (k, 0)), 100).await,
            watch,
        )
        .await
    })
}

#[test]
fn slow_disk_is_traced_to_its_node() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        create_table(cluster, 3).await?;
        let _fault = inject(cluster, SLOW_DISK).await?;
        let (coordinator, slow) = (cluster.direct(1)?, cluster.internode_address(3)?);
        let write = async || {
            let cql = "INSERT INTO shop.events (k, c) VALUES (1, 1)";
            coordinator
                .execute(cql, Vec::new(), Consistency::All)
                .await?;
            anyhow::Ok(())
        };
        during(write, diagnose(cluster, 1, "slow_disk", &slow)).await?;
        let queries = report(cluster, 1, "slow_queries").await?.slow_queries;
        let mut slowest = queries.iter().filter_map(|query| query.replicas.first());
        ensure!(
            slowest.any(|replica| replica.node == slow && replica.service_micros >= Some(500_000)),
            "{queries:?}"
        );
        Ok(())
    })
}

#[test]
fn skewed_clock_is_traced_to_its_node_from_every_node() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let fault = inject(cluster, SKEWED_CLOCK).await?;
        for node in 1..=3 {
            let finding =
                diagnose(cluster, node, "clock_skew", &cluster.internode_address(3)?).await?;
            ensure!(finding.message.contains("s ahead"), "{finding:?}");
        }
        drop(fault);
        until_healthy(cluster).await
    })
}

#[test]
fn huge_partition_is_found_without_a_flush_and_clears_when_deleted() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2).with_default_sizes(), async |cluster| {
        let client = create_table(cluster, 1).await?;
        insert(&client, (0..820).map(|c| (4_711, c)), 128 << 10).await?;
        let finding = diagnose(cluster, 1, "large_partition", "shop.events").await?;
        ensure!(finding.message.contains("k = 4711 holds 10"), "{finding:?}");
        follow(cluster, &finding, "k = 4711").await?;
        client
            .execute("DELETE FROM shop.events WHERE k = 4711", ())
            .await?;
        until_healthy(cluster).await
    })
}

#[test]
fn filtering_scan_is_traced_to_its_statement() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = create_table(cluster, 3).await?;
        insert(&client, (0..5_000).map(|k| (k, 0)), 8).await?;
        let scan = async || {
            client
                .execute(
                    "SELECT k FROM shop.events WHERE v = 0xc0ffee ALLOW FILTERING",
                    (),
                )
                .await?;
            anyhow::Ok(())
        };
        let diagnosis = async {
            let finding = diagnose(cluster, 1, "filtering_scan", "shop.events").await?;
            ensure!(
                finding.message.contains("WHERE v = ? ALLOW FILTERING"),
                "{finding:?}"
            );
            follow(cluster, &finding, "filtering").await
        };
        during(scan, diagnosis).await
    })
}

#[test]
fn paused_node_is_healthy_in_no_view_and_reports_its_pause() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).without_silence_detection(),
        async |cluster| {
            create_table(cluster, 3).await?;
            let paused = cluster.internode_address(3)?;
            cluster.pause(3)?;
            // No view may call the cluster healthy, however early it is asked.
            let overview = report(cluster, 1, "overview").await?;
            let checks: Vec<_> = overview
                .findings
                .iter()
                .map(|finding| finding.check.as_str())
                .collect();
            ensure!(checks == ["node_silent", "quorum_at_risk"], "{checks:?}");
            ensure!(overview.findings[0].subject == paused);
            ensure!(
                overview.cluster.context("no summary")?.keyspaces[0]
                    .quorum
                    .spare_nodes
                    == 0
            );
            let doctor = cluster.admin(2, &["doctor"]).await;
            fails_with(doctor, "[node_silent]")?;
            until("status marks the node", TWO_MINUTES, async || {
                let status = cluster.admin(1, &["status"]).await?;
                ensure!(
                    status.contains(&format!("?N  {paused}")) && status.contains("is silent"),
                    "{status}"
                );
                Ok(())
            })
            .await?;
            let cluster_view = cluster
                .admin(1, &["describecluster", "--output", "json"])
                .await?;
            ensure!(
                cluster_view.contains(&format!(r#""unreachable":["{paused}"]"#)),
                "{cluster_view}"
            );

            // Only a pause of five seconds is a fault.
            until("the pause is long", TWO_MINUTES, async || {
                let history = report(cluster, 1, "events").await?;
                let silent = history
                    .events
                    .iter()
                    .find(|event| event.kind == "silent" && event.subject == paused);
                ensure!(history.collected_millis > silent.context("no event")?.time_millis + 4_000);
                Ok(())
            })
            .await?;
            cluster.resume(3)?;
            let finding = diagnose(cluster, 1, "node_paused", &paused).await?;
            follow(cluster, &finding, "resumed after a pause of").await?;
            ensure!(cluster.log(3)?.contains("this node was paused"));
            Ok(())
        },
    )
}

/// A partition is hot only above a request rate, which a loaded machine may not reach.
mod real_time {
    use super::*;

    #[test]
    fn queue_with_tombstones_is_named_and_ranked_by_its_work() -> anyhow::Result<()> {
        with_cluster(Setup::nodes(1).set("slow_query_ms=1"), async |cluster| {
            let client = create_table(cluster, 1).await?;
            for start in (0..6_000).step_by(200) {
                let rows: Vec<_> = (start..start + 200).map(|c: i32| c.to_string()).collect();
                let delete = format!(
                    "DELETE FROM shop.events WHERE k = 0 AND c IN ({})",
                    rows.join(", ")
                );
                client.execute(&delete, ()).await?;
            }
            insert(&client, [(0, 6_000)].into_iter(), 8).await?;
            let poll = async || {
                client
                    .execute("SELECT c FROM shop.events WHERE k = 0 LIMIT 1", ())
                    .await?;
                // At 250 polls a second, the queue would be a hot partition too.
                tokio::time::sleep(Duration::from_millis(10)).await;
                anyhow::Ok(())
            };
            let diagnosis = async {
                let finding = diagnose(cluster, 1, "tombstone_scan", "shop.events").await?;
                ensure!(
                    finding.message.contains("up to 6000 tombstones"),
                    "{finding:?}"
                );
                follow(cluster, &finding, "6000").await
            };
            during(poll, diagnosis).await?;
            let queries = report(cluster, 1, "slow_queries").await?.slow_queries;
            ensure!(
                queries
                    .iter()
                    .any(|query| query.tombstones == 6_000 && query.waiting_micros == 0),
                "{queries:?}"
            );

            cluster
                .admin(1, &["settings", "set", "tombstone_warn_threshold", "6000"])
                .await?;
            until_healthy(cluster).await
        })
    }

    #[test]
    fn hot_key_is_named() -> anyhow::Result<()> {
        with_cluster(Setup::nodes(3), async |cluster| {
            let client = create_table(cluster, 3).await?;
            let rows = || (0..1_000).map(|k| (if k % 3 == 0 { k } else { 4_711 }, 0));
            let diagnosis = async {
                let finding = diagnose(cluster, 1, "hot_partition", "shop.events").await?;
                ensure!(finding.message.contains("k = 4711"), "{finding:?}");
                follow(cluster, &finding, "k = 4711").await
            };
            during(async || insert(&client, rows(), 8).await, diagnosis).await
        })
    }
}

#[test]
fn doctor_and_alerts_use_the_same_thresholds() {
    for (name, threshold) in [
        ("ClockSkew", format!("> {}", doctor::CLOCK_SKEW_SECS)),
        ("DiskFilling", format!("< {}", doctor::DISK_FREE_SHARE)),
        ("CertificateEnds", format!("< {}", doctor::CERTIFICATE_DAYS)),
        ("RepairOld", format!("({}", doctor::REPAIR_INTERVALS)),
        ("BackupOverdue", format!("> {}", doctor::BACKUP_INTERVALS)),
        ("ArchiveLagging", format!("> {}", doctor::ARCHIVE_LAG_SECS)),
        ("LockStuck", format!("> {}", doctor::LOCK_AGE_SECS)),
        ("FeedBacklog", format!("> {}", doctor::OUTBOX_AGE_SECS)),
        (
            "FeedConsumerLagging",
            format!("> {}", doctor::CONSUMER_LAG_SHARE),
        ),
        ("Refusing", format!("> {}", doctor::ERROR_SHARE)),
        ("ClientErrors", format!("> {}", doctor::ERROR_SHARE)),
    ] {
        let when = ALERTS.iter().find(|alert| alert.name == name).unwrap().when;
        assert!(
            format!("{when} ").contains(&format!("{threshold} ")),
            "{name}: {when}"
        );
    }
}
