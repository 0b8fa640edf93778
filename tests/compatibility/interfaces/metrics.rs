//! Compares the names, types and labels of metrics, and the names of alerts.

use super::baseline;
use super::baseline::Facts;
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, Setup, until, with_cluster};
use serde_json::Value;
use std::time::Duration;

/// Labels whose values depend on the deployment. The values of other labels are compared.
const OPEN_LABELS: [&str; 6] = ["datacenter", "keyspace", "le", "table", "version", "worker"];

/// Returns the facts of a page in the Prometheus text format.
fn scraped_facts(page: &str) -> Facts {
    let mut facts = Facts::new();
    let mut family = "";
    for line in page.lines() {
        if let Some((name, kind)) = line
            .strip_prefix("# TYPE ")
            .and_then(|rest| rest.split_once(' '))
        {
            family = name;
            facts.insert(format!("{name}: scraped as {kind}"));
        } else if !line.starts_with('#')
            && let Some((_, labels)) = line.split_once('{')
            && let Some((labels, _)) = labels.rsplit_once("\"}")
        {
            for (label, value) in labels
                .split("\",")
                .filter_map(|pair| pair.split_once("=\""))
            {
                let value = if OPEN_LABELS.contains(&label) {
                    "*"
                } else {
                    value
                };
                facts.insert(format!("{family}: scraped with {label}={value}"));
            }
        }
    }
    facts
}

/// Returns the facts of the dashboard, which a node generates from its catalogue of metrics.
///
/// This covers metrics that have no series in an idle cluster, such as those of a movement.
fn declared_facts(dashboard: &str) -> anyhow::Result<Facts> {
    let dashboard: Value = serde_json::from_str(dashboard)?;
    let mut facts = Facts::new();
    for panel in dashboard
        .get("panels")
        .and_then(Value::as_array)
        .context("no panels")?
    {
        let text = |pointer| panel.pointer(pointer).and_then(Value::as_str);
        let (Some(query), Some(legend)) =
            (text("/targets/0/expr"), text("/targets/0/legendFormat"))
        else {
            continue;
        };
        let mut words = query.split(|c: char| !c.is_alphanumeric() && c != '_');
        let series =
            words.find(|word| word.starts_with("quorate_") || word.starts_with("process_"));
        let series = series.with_context(|| format!("no metric in {query}"))?;
        let (name, kind) = match series.strip_suffix("_bucket") {
            Some(name) => (name, "histogram"),
            None if query.contains("rate(") => (series, "counter"),
            None => (series, "gauge"),
        };
        facts.insert(format!("{name}: declared as {kind}"));
        let labels = legend
            .split("{{")
            .filter_map(|part| Some(part.split_once("}}")?.0));
        facts.extend(
            labels
                .filter(|label| *label != "instance")
                .map(|label| format!("{name}: declared with {label}")),
        );
    }
    Ok(facts)
}

async fn current_facts(cluster: &Cluster) -> anyhow::Result<Facts> {
    let mut facts = scraped_facts(&cluster.page(1, "/metrics").await?.1);
    facts.extend(declared_facts(
        &cluster.page(1, "/monitoring/dashboard.json").await?.1,
    )?);
    let (_, rules) = cluster.page(1, "/monitoring/alerts.yaml").await?;
    let alerts = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "));
    facts.extend(alerts.map(|name| format!("alert {name}")));
    Ok(facts)
}

#[test]
fn released_metrics_keep_their_types_and_labels() -> anyhow::Result<()> {
    // Some metrics exist only with a peer or a table, or after a request or a repair.
    with_cluster(Setup::nodes(2).set("num_tokens=1"), async |cluster| {
        let node = cluster.direct(1)?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 2}",
            "CREATE TABLE shop.items (id int PRIMARY KEY)",
            "INSERT INTO shop.items (id) VALUES (1)",
            "INSERT INTO shop.items (id) VALUES (2) IF NOT EXISTS",
            "SELECT * FROM shop.items WHERE id = 1",
            "SELECT * FROM shop.items",
            "CREATE TABLE shop.accounts (id int PRIMARY KEY) WITH transactional_mode = 'full' AND cdc = true",
            "BEGIN TRANSACTION INSERT INTO shop.accounts (id) VALUES (1); \
             INSERT INTO shop.accounts (id) VALUES (2); COMMIT TRANSACTION",
        ] {
            node.execute(
                statement,
                Vec::new(),
                quorate_tests::proto::Consistency::Quorum,
            )
            .await?;
        }
        cluster.admin(1, &["repair", "shop"]).await?;
        until(
            "all released metrics appear",
            Duration::from_secs(30),
            async || baseline::check("metrics", &current_facts(cluster).await?),
        )
        .await
    })
}

#[test]
fn changed_metrics_are_breaks_and_additions_are_not() -> anyhow::Result<()> {
    const PAGE: &str = "# HELP quorate_reads Reads.\n# TYPE quorate_reads counter\nquorate_reads{table=\"a\",result=\"ok\"} 1\n";
    const DASHBOARD: &str = r#"{"panels": [{"targets": [{"expr": "sum(rate(quorate_moves[1m]))", "legendFormat": "{{step}}"}]}]}"#;
    let facts = |from: &str, to: &str| {
        let mut facts = scraped_facts(&PAGE.replace(from, to));
        facts.extend(declared_facts(&DASHBOARD.replace(from, to))?);
        anyhow::Ok(facts)
    };
    let released = facts("", "")?;
    for (from, to, is_break) in [
        ("quorate_reads", "quorate_reads_total", true),
        ("counter", "gauge", true),
        ("table=", "name=", true),
        ("\"ok\"", "\"success\"", true),
        ("quorate_moves", "quorate_steps", true),
        ("rate(", "abs(", true),
        ("{{step}}", "{{phase}}", true),
        ("Reads.", "Number of reads.", false),
        ("\"a\"", "\"b\"", false),
        ("{table", "{keyspace=\"k\",table", false),
    ] {
        let missing = baseline::missing(&released, &facts(from, to)?);
        ensure!(
            missing.is_empty() != is_break,
            "{from} -> {to}: {missing:?}"
        );
    }
    Ok(())
}
