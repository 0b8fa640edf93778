//! Stages slow requests and a used disk on real nodes, and checks that the reports name the key, link or files.

use crate::incidents::{create_table, during, report};
use anyhow::{Context, ensure};
use futures_util::future::join_all;
use quorate_diagnostics::doctor::Finding;
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, Direct, Setup, until, with_cluster};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_mins(2);

/// Waits until node 1 reports a finding of this check whose message contains `text`.
async fn finding(cluster: &Cluster, check: &str, text: &str) -> anyhow::Result<Finding> {
    until(check, TIMEOUT, async || {
        let findings = report(cluster, 1, "doctor").await?.findings;
        let is_expected =
            |finding: &&Finding| finding.check == check && finding.message.contains(text);
        let expected = findings.iter().find(is_expected).cloned();
        expected.with_context(|| format!("{findings:?}"))
    })
    .await
}

/// Returns whether the transfer succeeded. Its timeouts are part of the incident.
async fn pay_the_house(node: &Direct, payer: u32) -> bool {
    let cql = format!(
        "BEGIN TRANSACTION UPDATE shop.accounts SET balance = 1 WHERE name = 'u{payer}'; \
         UPDATE shop.accounts SET balance += 1 WHERE name = 'house'; COMMIT TRANSACTION"
    );
    node.execute(&cql, Vec::new(), Consistency::Quorum)
        .await
        .is_ok()
}

#[test]
fn queue_for_a_lock_is_traced_to_its_key_unless_keys_are_hidden() -> anyhow::Result<()> {
    let setup = Setup::nodes(3).set("slow_query_ms=20");
    with_cluster(setup, async |cluster| {
        let client = create_table(cluster, 3).await?;
        client
            .send("CREATE TABLE shop.accounts (name text PRIMARY KEY, balance int) WITH transactional_mode = 'full'")
            .await?;
        cluster.wait_until_ready().await?;
        let node = cluster.direct(1)?;
        let load = async || {
            join_all((0..32).map(|payer| pay_the_house(&node, payer))).await;
            anyhow::Ok(())
        };
        let diagnosis = async {
            let queue = finding(cluster, "contention", "name = 'house'").await?;
            ensure!(queue.subject == "shop.accounts", "{queue:?}");
            let sections = "doctor,contention,slow_steps,slow_queries";
            let shown = report(cluster, 2, sections).await?;
            let mut awaited = shown.slow_queries.iter().flat_map(|query| &query.contended);
            ensure!(awaited.any(|partition| partition.key.as_deref() == Some("name = 'house'")));
            ensure!(shown.slow_steps.iter().any(|sum| sum.table == "accounts"));
            let hidden = report(cluster, 2, &format!("{sections}?hide_keys=true")).await?;
            ensure!(!hidden.contention.is_empty());
            let json = hidden.to_json();
            ensure!(!json.contains("'house'"), "{json}");
            anyhow::Ok(())
        };
        during(load, diagnosis).await?;
        ensure!(!cluster.log(1)?.contains("'house'"));
        Ok(())
    })
}

#[test]
fn slow_link_is_traced_to_its_node_with_its_effect_and_clears() -> anyhow::Result<()> {
    let setup = Setup::nodes(3).with_proxy(3).set("slow_query_ms=100");
    with_cluster(setup, async |cluster| {
        create_table(cluster, 3).await?;
        let slow = cluster.internode_address(3)?;
        cluster.delay(3, Duration::from_millis(200))?;
        let node = cluster.direct(1)?;
        let write = async || {
            let cql = "INSERT INTO shop.events (k, c) VALUES (1, 1)";
            node.execute(cql, Vec::new(), Consistency::All).await?;
            anyhow::Ok(())
        };
        let link = during(write, finding(cluster, "slow_link", "requests were slow")).await?;
        ensure!(link.subject == slow, "{link:?}");
        let links = report(cluster, 2, "links").await?.links;
        let inbound = links.iter().filter(|link| link.to == slow);
        ensure!(
            links.len() == 6 && inbound.filter(|link| link.p50_micros >= 150_000).count() == 2,
            "{links:?}"
        );

        cluster.delay(3, Duration::ZERO)?;
        until("the link is quick again", TIMEOUT, async || {
            let findings = report(cluster, 1, "doctor").await?.findings;
            let is_reported = findings.iter().any(|finding| finding.check == "slow_link");
            ensure!(!is_reported, "{findings:?}");
            Ok(())
        })
        .await
    })
}

#[test]
fn node_reports_the_space_of_its_files() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let usage = until("the disk is measured", TIMEOUT, async || {
            let stats = report(cluster, 1, "nodes").await?.nodes.remove(0).stats;
            let usage = stats.and_then(|stats| stats.storage.usage);
            usage.context("no measurement")
        })
        .await?;
        ensure!(usage.tables_bytes > 0 && usage.state_bytes > 0, "{usage:?}");
        ensure!(usage.snapshots_bytes < usage.tables_bytes, "{usage:?}");
        Ok(())
    })
}

#[test]
fn row_count_excludes_paxos_state_and_overwritten_rows() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = create_table(cluster, 1).await?;
        client
            .send("CREATE TABLE shop.accounts (id int PRIMARY KEY, balance int) WITH transactional_mode = 'full'")
            .await?;
        cluster.wait_until_ready().await?;
        for number in 0..100 {
            let id = number % 5;
            client
                .send(format!(
                    "UPDATE shop.accounts SET balance = {number} WHERE id = {id}"
                ))
                .await?;
        }
        until("the rows are counted", TIMEOUT, async || {
            let tables = report(cluster, 1, "tables?table=shop.accounts")
                .await?
                .tables;
            ensure!(tables[0].rows_estimated == 5, "{tables:?}");
            let arguments = ["tablestats", "shop.accounts", "--output", "json"];
            let json = cluster.admin(1, &arguments).await?;
            ensure!(json.contains(r#""rows_estimated":5,"#), "{json}");
            Ok(())
        })
        .await
    })
}
