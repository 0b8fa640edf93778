//! Checks that `doctor` explains the errors that clients and nodes get.

use crate::incidents::{create_table, during, report};
use anyhow::{Context, ensure};
use quorate_tests::proto::Consistency;
use quorate_tests::{CertificateDefect, Setup, fails_with, until, with_cluster};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const TWO_MINUTES: Duration = Duration::from_mins(2);
/// The pause between the requests of a client.
const THINK_TIME: Duration = Duration::from_millis(20);

#[test]
fn application_that_writes_a_dropped_column_is_reported() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |cluster| {
        let client = create_table(cluster, 2).await?;
        client.execute("ALTER TABLE shop.events DROP v", ()).await?;
        cluster.wait_until_ready().await?;
        let direct = cluster.direct(2)?;
        let write = async || {
            tokio::time::sleep(THINK_TIME).await;
            let insert = "INSERT INTO shop.events (k, c, v) VALUES (1, 1, 0xc0ffee)";
            let result = direct.execute(insert, Vec::new(), Consistency::One).await;
            fails_with(result, "Undefined column name")
        };
        let diagnosis = until("the errors are a finding", TWO_MINUTES, async || {
            let report = report(cluster, 1, "doctor,errors,statements,nodes").await?;
            let mut findings = report.findings.iter();
            let is_found = findings.any(|finding| {
                finding.check == "failing_statement"
                    && finding.subject == "shop.events"
                    && finding.message.contains("Undefined column name v")
            });
            ensure!(is_found, "{:?}", report.findings);
            Ok(report)
        });
        let report = during(write, diagnosis).await?;
        ensure!(!report.to_json().contains("c0ffee"), "{report:?}");
        let errors = report.errors.first().context("no errors are listed")?;
        assert_eq!(errors.kind, "InvalidRequest");
        assert_eq!(errors.nodes, [cluster.internode_address(2)?]);
        ensure!(report.statements.iter().any(|stats| stats.errors > 0));
        let mut stats = report.nodes.iter().filter_map(|node| node.stats.as_ref());
        ensure!(stats.any(|stats| stats.total.refusals > 0));
        Ok(())
    })
}

#[test]
fn frame_that_is_refused_before_the_executor_is_counted() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let mut socket = TcpStream::connect((cluster.host(1), 9042)).await?;
        // A QUERY of version 4 without a body, before any STARTUP.
        socket.write_all(&[4, 0, 0, 1, 7, 0, 0, 0, 0]).await?;
        let mut header = [0; 9];
        socket.read_exact(&mut header).await?;
        assert_eq!(header[4], 0, "the opcode of ERROR");
        until("the error is listed", TWO_MINUTES, async || {
            let errors = report(cluster, 1, "errors").await?.errors;
            let is_listed = errors
                .iter()
                .any(|stats| stats.kind == "ProtocolException" && stats.count == 1);
            ensure!(is_listed, "{errors:?}");
            Ok(())
        })
        .await
    })
}

#[test]
fn failed_call_about_a_named_consumer_is_counted_once_with_its_cause() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = create_table(cluster, 1).await?;
        client
            .execute("ALTER TABLE shop.events WITH cdc = true", ())
            .await?;
        let remove = ["consumers", "drop", "shop.events", "search"];
        fails_with(cluster.admin(1, &remove).await, "no consumer named search")?;
        until("the error is listed", TWO_MINUTES, async || {
            let errors = report(cluster, 1, "errors").await?.errors;
            let is_listed = errors
                .iter()
                .any(|stats| stats.cause == "A named consumer does not exist" && stats.count == 1);
            ensure!(is_listed, "{errors:?}");
            Ok(())
        })
        .await
    })
}

#[test]
fn grpc_client_without_tls_is_counted() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).secured(), async |cluster| {
        let refusals = async || {
            let mut curl = tokio::process::Command::new("curl");
            curl.args(["--fail", "--noproxy", "*", "--max-time", "20", "--cacert"])
                .arg(cluster.security()?.authority())
                .arg(format!("https://{}/metrics", cluster.http_address(1)?));
            let output = curl.output().await?;
            ensure!(output.status.success(), "{output:?}");
            let page = String::from_utf8(output.stdout)?;
            let counts = page
                .lines()
                .filter(|line| line.starts_with("quorate_requests_total{"))
                .filter(|line| line.contains("\"unplanned\"") && line.contains("\"refused\""))
                .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
            let sum: u64 = counts.sum();
            anyhow::Ok(sum)
        };
        let before = refusals().await?;
        let address = (cluster.host(1), quorate_harness::CLIENT_PORT);
        let mut socket = TcpStream::connect(address).await?;
        socket
            .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            .await?;
        until("the client is counted", TWO_MINUTES, async || {
            ensure!(refusals().await? > before);
            Ok(())
        })
        .await
    })
}

#[test]
fn node_with_an_expired_certificate_is_not_reported_as_stopped() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2).secured(), async |cluster| {
        cluster.stop(2).await?;
        cluster.reissue(2, CertificateDefect::Expired)?;
        cluster.start(2)?;
        until("doctor quotes the TLS error", TWO_MINUTES, async || {
            let output = cluster.admin(1, &["doctor"]).await;
            let output = output.unwrap_or_else(|error| error.to_string());
            // The tool may wrap its lines.
            let text = output.split_whitespace().collect::<Vec<_>>().join(" ");
            let has_cause = text.contains("cannot connect to it: TLS") && text.contains("expired");
            ensure!(has_cause && !text.contains("Start it again"), "{output}");
            Ok(())
        })
        .await
    })
}
