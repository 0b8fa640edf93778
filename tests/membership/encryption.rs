//! Tests internode TLS: nodes authenticate each other by certificates, which can be replaced at run time.

use anyhow::{Context, ensure};
use quorate_client::Client;
use quorate_tests::{CertificateDefect, Cluster, Setup, until, until_count, with_cluster};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

/// Timeout for a message to appear in a log.
const WITHIN: Duration = Duration::from_secs(30);

pub(crate) async fn logged(cluster: &Cluster, number: u8, words: &[&str]) -> anyhow::Result<()> {
    let what = format!("node {number} says {words:?}");
    until(&what, WITHIN, async || {
        let log = cluster.log(number)?;
        let mut lines = log.lines();
        let output = lines.any(|line| words.iter().all(|word| line.contains(word)));
        output.then_some(()).context("not yet")
    })
    .await
}

async fn shop(client: &Client) -> anyhow::Result<()> {
    for statement in [
        "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE shop.carts (user int PRIMARY KEY, item text)",
    ] {
        client.execute(statement, ()).await?;
    }
    Ok(())
}

#[test]
fn node_with_an_invalid_certificate_is_rejected() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2).secured(), async |cluster| {
        shop(&cluster.client().await?).await?;
        for (flaw, output) in [
            (CertificateDefect::Untrusted, "UnknownIssuer"),
            (CertificateDefect::Expired, "expired"),
            (CertificateDefect::Misnamed, "not valid for name"),
        ] {
            cluster.stop(2).await?;
            cluster.reissue(2, flaw)?;
            cluster.start(2)?;
            // The peer rejects the certificate, also if it is valid but names another host.
            logged(cluster, 1, &["failed to connect to a peer", "TLS", output]).await?;
            if flaw != CertificateDefect::Misnamed {
                logged(cluster, 1, &["rejected a connection", output]).await?;
            }
            let seen = cluster.direct(1)?.status().await?;
            let host = cluster.internode_address(2)?;
            let other = seen.nodes.iter().find(|node| node.address == host);
            ensure!(other.is_some_and(|node| !node.up), "it came in: {seen:?}");
            // A valid certificate takes effect without a restart.
            cluster.reissue(2, CertificateDefect::None)?;
            cluster
                .wait_until_ready()
                .await
                .with_context(|| format!("after {flaw:?}"))?;
        }
        // A node without TLS is rejected too.
        cluster.stop(2).await?;
        for name in ["certificate", "key", "authority"] {
            cluster.set(2, &format!("internode_tls_{name}="))?;
        }
        cluster.start(2)?;
        logged(cluster, 1, &["rejected a connection", "does not use TLS"]).await?;
        logged(cluster, 1, &["failed to connect to a peer", "TLS"]).await?;
        logged(
            cluster,
            2,
            &["failed to connect to a peer", "TLS is required"],
        )
        .await
    })
}

#[test]
fn certificates_change_under_load_and_no_request_fails() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3).secured(), async |cluster| {
        let client = cluster.client().await?;
        shop(&client).await?;
        let ends = Arc::new(AtomicBool::new(false));
        let written = Arc::new(AtomicU32::new(0));
        let load = tokio::spawn(write_until(
            client.clone(),
            Arc::clone(&ends),
            Arc::clone(&written),
        ));
        let reloads = |number| {
            let log = cluster.log(number)?;
            anyhow::Ok(log.matches("reloaded the TLS certificates").count())
        };
        for _ in 0..5 {
            let mut expected = Vec::new();
            for number in 1..=3 {
                // The client port and the internode port each reload the files.
                expected.push((number, reloads(number)? + 2));
                cluster.reissue(number, CertificateDefect::None)?;
            }
            for (number, count) in expected {
                until_count("the files are reloaded", WITHIN, count, async || {
                    reloads(number)
                })
                .await?;
            }
            let target = written.load(Ordering::Relaxed) + 20;
            until_count("the load goes on", WITHIN, target, async || {
                Ok(written.load(Ordering::Relaxed))
            })
            .await?;
        }
        ends.store(true, Ordering::Relaxed);
        load.await??;
        // New connections use the new certificates.
        cluster.kill(2)?;
        cluster.start(2)?;
        cluster.wait_until_ready().await
    })
}

#[test]
fn sighup_reloads_certificates_and_does_not_stop_the_node() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).secured(), async |cluster| {
        cluster.reissue(1, CertificateDefect::None)?;
        cluster.hang_up(1)?;
        logged(cluster, 1, &["received SIGHUP"]).await?;
        logged(cluster, 1, &["reloaded the TLS certificates"]).await?;
        cluster.wait_until_ready().await
    })
}

async fn write_until(
    client: Client,
    ends: Arc<AtomicBool>,
    written: Arc<AtomicU32>,
) -> anyhow::Result<()> {
    let insert = "INSERT INTO shop.carts (user, item) VALUES (?, ?)";
    let insert = client.prepare(insert).await?;
    while !ends.load(Ordering::Relaxed) {
        let user = i32::try_from(written.fetch_add(1, Ordering::Relaxed))?;
        let done = client.execute_prepared(
            &insert,
            (user, "tea"),
            quorate_client::RequestOptions::default(),
        );
        done.await.with_context(|| format!("write {user}"))?;
    }
    Ok(())
}
