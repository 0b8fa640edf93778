//! The audit log on standard output and in rsyslog, also while they are slow or absent.

use crate::audit::{expect, json_lines};
use anyhow::{Context, ensure};
use quorate_diagnostics::Report;
use quorate_tests::proto::Consistency;
use quorate_tests::{
    Cluster, Direct, Refusal, Setup, binary, fails_with, signal, until, with_cluster,
};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(30);
const KEYSPACE: &str = "CREATE KEYSPACE IF NOT EXISTS shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
const AUDITED: &str = "SELECT * FROM shop.orders WHERE id = 7";
const REFUSED: &str = "cannot write its audit log";
/// A name that imitates another message, a template of rsyslog, a format string and a terminal command.
const ODD_NAME: &str = "é表\n<0>su[1]: %msg% %s \u{1b}[2J";

async fn run(node: &Direct, cql: &str) -> Result<(), Refusal> {
    node.execute(cql, Vec::new(), Consistency::One)
        .await
        .map(drop)
}

async fn create_tables(node: &Direct) -> anyhow::Result<()> {
    for statement in [
        KEYSPACE,
        "CREATE TABLE IF NOT EXISTS shop.orders (id int PRIMARY KEY)",
        "CREATE TABLE IF NOT EXISTS shop.items (id int PRIMARY KEY)",
    ] {
        run(node, statement).await.context(statement)?;
    }
    Ok(())
}

/// Reads the audited table until the node refuses that. Returns the number of reads that succeeded.
async fn read_until_refused(cluster: &Cluster, setting: &str) -> anyhow::Result<usize> {
    let node = cluster.direct(1)?;
    let mut reads = 0;
    let reading = async {
        loop {
            match run(&node, AUDITED).await {
                Ok(()) => reads += 1,
                refused => return fails_with(refused, REFUSED),
            }
        }
    };
    tokio::time::timeout(4 * WITHIN, reading)
        .await
        .context("no read was refused")??;
    let message = format!("failed to write {setting}; will retry");
    until("the node reports the failure", WITHIN, async || {
        ensure!(cluster.log(1)?.contains(&message));
        Ok(())
    })
    .await?;
    // Other requests do not depend on the destination.
    run(&node, "SELECT * FROM shop.items").await?;
    Ok(reads)
}

/// Waits until one read of the audited table has succeeded.
async fn read_again(node: &Direct) -> anyhow::Result<()> {
    until("the read is accepted", WITHIN, async || {
        Ok(run(node, AUDITED).await?)
    })
    .await
}

/// Waits until `doctor` names the syslog socket as failing, or no longer does.
async fn expect_finding(cluster: &Cluster, is_expected: bool) -> anyhow::Result<()> {
    until("doctor shows the socket's state", WITHIN, async || {
        let (status, json) = cluster.page(1, "/api/v1/doctor").await?;
        ensure!(status == 200, "{json}");
        let report = Report::from_json(json.as_bytes())?;
        let is_named = report
            .findings
            .iter()
            .any(|finding| finding.check == "audit_failing" && finding.message.contains("/socket"));
        ensure!(is_named == is_expected, "{json}");
        Ok(())
    })
    .await
}

/// Checks that the records have no gap, and that `reads` of them are reads of the audited table.
fn expect_complete(records: &[Value], reads: usize) -> anyhow::Result<()> {
    let numbers = records.iter().map(|record| record["sequence"].as_u64());
    let mut numbers: Vec<u64> = numbers.collect::<Option<_>>().context("no sequence")?;
    numbers.sort_unstable();
    ensure!(
        numbers.iter().copied().eq(1..=records.len() as u64),
        "{numbers:?}"
    );
    let fields = json!({"operation": "SELECT", "resources": ["data/shop/orders"], "outcome": "ok"});
    expect(records, reads, &fields)
}

/// An rsyslog daemon with a socket and files of its own. It writes only the messages of Quorate at `authpriv.info`.
struct Rsyslog(tokio::process::Child);

impl Rsyslog {
    async fn start(directory: &Path) -> anyhow::Result<Self> {
        let path = directory.display();
        // Without the first line, the daemon would send its own messages to the machine's syslog.
        let configuration = format!(
            r#"global(processInternalMessages="on")
module(load="imuxsock" SysSock.Use="off")
input(type="imuxsock" Socket="{path}/socket")
template(name="record" type="string" string="%msg%\n")
if $programname == "quorate" and $pri == 86 then action(type="omfile" file="{path}/records" template="record")
else if $programname != "rsyslogd" then action(type="omfile" file="{path}/others")
"#
        );
        fs::write(directory.join("rsyslog.conf"), configuration)?;
        let search_path = format!("{}:/usr/sbin", std::env::var("PATH")?);
        let child = tokio::process::Command::new("rsyslogd")
            .env("PATH", search_path)
            .args(["-n", "-iNONE", "-f"])
            .arg(directory.join("rsyslog.conf"))
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .context("cannot start rsyslogd; run `make setup-test`")?;
        until("rsyslog listens", WITHIN, async || {
            ensure!(directory.join("socket").exists());
            Ok(())
        })
        .await?;
        Ok(Self(child))
    }

    fn signal(&self, name: &str) -> anyhow::Result<()> {
        signal(self.0.id().context("rsyslog has ended")?, name)
    }

    async fn stop(mut self) -> anyhow::Result<()> {
        self.signal("TERM")?;
        tokio::time::timeout(WITHIN, self.0.wait()).await??;
        Ok(())
    }
}

#[test]
fn rsyslog_gets_every_record_although_it_starts_late_hangs_and_restarts() -> anyhow::Result<()> {
    let temporary = tempfile::tempdir()?;
    let directory = temporary.path();
    let setup = Setup::nodes(1)
        .set(&format!("audit_syslog={}/socket", directory.display()))
        .set("audit_tables=shop.orders");
    let expect_reads = async |reads: usize| {
        until("rsyslog has the records", WITHIN, async || {
            let records = json_lines(&directory.join("records"))?;
            expect_complete(&records, reads)?;
            Ok(records)
        })
        .await
    };
    with_cluster(setup, async |cluster| {
        let node = cluster.direct(1)?;
        // The node has started without the daemon, and keeps this record for it.
        run(&node, KEYSPACE).await?;
        until("the node reports the failure", WITHIN, async || {
            ensure!(cluster.log(1)?.contains("failed to write audit_syslog"));
            Ok(())
        })
        .await?;
        fails_with(create_tables(&node).await, REFUSED)?;
        let rsyslog = Rsyslog::start(directory).await?;
        until("the schema is accepted", WITHIN, async || {
            create_tables(&node).await
        })
        .await?;
        run(
            &node,
            &format!("SELECT id AS \"{ODD_NAME}\" FROM shop.orders"),
        )
        .await?;
        let mut reads = 1;

        rsyslog.signal("STOP")?;
        reads += read_until_refused(cluster, "audit_syslog").await?;
        expect_finding(cluster, true).await?;
        rsyslog.signal("CONT")?;
        read_again(&node).await?;
        reads += 1;
        expect_reads(reads).await?;

        expect_finding(cluster, false).await?;
        rsyslog.stop().await?;
        // No write has failed yet.
        expect_finding(cluster, true).await?;
        reads += read_until_refused(cluster, "audit_syslog").await?;
        let _rsyslog = Rsyslog::start(directory).await?;
        read_again(&node).await?;
        cluster.stop(1).await?;
        let records = expect_reads(reads + 1).await?;

        let mut texts = records.iter().filter_map(|record| record["text"].as_str());
        ensure!(texts.any(|text| text.contains("é表\\n<0>su[1]: %msg% %s")));
        ensure!(!fs::read_to_string(directory.join("records"))?.contains('\u{1b}'));
        ensure!(!directory.join("others").exists());
        Ok(())
    })
}

/// Returns a setup whose node writes its audit log to a named pipe, and the path of the pipe.
fn piped_node(directory: &Path) -> anyhow::Result<(Setup, PathBuf)> {
    let pipe = directory.join("pipe");
    ensure!(Command::new("mkfifo").arg(&pipe).status()?.success());
    let program = directory.join("quorate");
    // Opened for reading too, the pipe needs no reader at first.
    let script = format!(
        "#!/bin/sh\nexec '{}' \"$@\" 1<>'{}'\n",
        binary()?.display(),
        pipe.display()
    );
    fs::write(&program, script)?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o700))?;
    let setup = Setup::nodes(1)
        .running(program)
        .set("disk_free_bytes_min=8388608")
        .set("audit_stdout=true")
        .set("audit_tables=shop.orders");
    Ok((setup, pipe))
}

/// Reads a pipe until its writer has ended, and parses its lines.
async fn read_records(mut pipe: File) -> anyhow::Result<Vec<Value>> {
    let reading = tokio::task::spawn_blocking(move || {
        let mut text = String::new();
        pipe.read_to_string(&mut text).map(|_| text)
    });
    let text = reading.await??;
    text.lines()
        .map(|line| serde_json::from_str(line).with_context(|| line.to_owned()))
        .collect()
}

#[test]
fn standard_output_has_only_records_and_loses_none_while_it_is_not_read() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let (setup, pipe) = piped_node(directory.path())?;
    with_cluster(setup, async |cluster| {
        let node = cluster.direct(1)?;
        create_tables(&node).await?;
        let reads = read_until_refused(cluster, "audit_stdout").await?;
        let reader = tokio::spawn(read_records(File::open(&pipe)?));
        read_again(&node).await?;
        cluster.stop(1).await?;
        expect_complete(&reader.await??, reads + 1)
    })
}

#[test]
fn node_stops_and_counts_the_lost_records_if_standard_output_is_not_read() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let (setup, pipe) = piped_node(directory.path())?;
    with_cluster(setup, async |cluster| {
        let pipe = File::open(&pipe)?;
        create_tables(&cluster.direct(1)?).await?;
        let reads = read_until_refused(cluster, "audit_stdout").await?;
        cluster.stop(1).await?;
        let records = read_records(pipe).await?;
        let written = records
            .iter()
            .filter(|record| record["operation"] == "SELECT");
        let lost = format!("lost={}", reads - written.count());
        let log = cluster.log(1)?;
        let mut lines = log.lines();
        ensure!(
            lines.any(|line| line.contains("records are lost") && line.ends_with(&lost)),
            "expected {lost}"
        );
        Ok(())
    })
}

#[test]
fn node_does_not_start_with_its_audit_log_in_dev_null() -> anyhow::Result<()> {
    // The harness discards the standard output of its nodes.
    with_cluster(Setup::nodes(0).set("audit_stdout=true"), async |cluster| {
        let number = cluster.add()?;
        let status = cluster.wait_for_exit(number, WITHIN).await?;
        let log = cluster.log(number)?;
        ensure!(
            !status.success() && log.contains("all records would be lost"),
            "{status}: {log}"
        );
        Ok(())
    })
}
