//! Compares the JSON that a node composes for operators: reports and audit records.

use super::baseline::{self, Facts};
use super::json_shape::shape;
use anyhow::{Context, bail, ensure};
use quorate_client::Token;
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, Setup, program, rows_of, until, with_cluster};
use std::time::Duration;
use tokio::process::Command;

/// The admin verbs whose output comes from a report.
pub(super) const VERBS: &[&str] = &[
    "bundle",
    "doctor",
    "events",
    "info",
    "log-level",
    "settings list",
    "settings reset read_timeout_ms",
    "tablehistograms",
    "tasks",
    "top",
    "toppartitions",
    "tpstats",
];

/// The sections that have entries after the test's workload.
const SECTIONS: &str = "cluster,ring,nodes,tables,hot_partitions,statements,slow_queries,clients,tasks,settings,findings,log_filters,logs,metrics,schema,events,feeds,locks";

/// Returns the top-level keys of each verb's output. The contents of the sections are compared once, over HTTP.
async fn verb_facts(cluster: &Cluster) -> anyhow::Result<Facts> {
    let directory = tempfile::tempdir()?;
    let mut facts = Facts::new();
    for verb in VERBS {
        let output = Command::from(program()?)
            .args([
                "admin",
                "--output=json",
                "--host",
                &cluster.client_address(1)?,
            ])
            .args(verb.split(' '))
            .current_dir(&directory)
            .output()
            .await?;
        // `doctor` exits with 3 if it has findings.
        ensure!(
            matches!(output.status.code(), Some(0 | 3)),
            "{verb}: {output:?}"
        );
        facts.extend(shape(verb, str::from_utf8(&output.stdout)?)?);
    }
    facts.retain(|fact| fact.matches('.').count() == 1 && !fact.contains("[]"));
    Ok(facts)
}

async fn node_facts(cluster: &Cluster) -> anyhow::Result<Facts> {
    let (_, text) = cluster.page(1, &format!("/api/v1/{SECTIONS}")).await?;
    // The address of the dead node is a key.
    let mut facts = shape("report", &text.replace(&cluster.internode_address(2)?, "*"))?;
    for section in SECTIONS.split(',') {
        let has_entry = |fact: &String| {
            fact.strip_prefix(&format!("report: $.{section}"))
                .is_some_and(|rest| rest.starts_with(['.', '[']))
        };
        ensure!(facts.iter().any(has_entry), "{section} is empty");
    }
    let audit = std::fs::read_to_string(cluster.data_directory(1)?.join("audit"))?;
    let record = audit.lines().find(|line| line.contains("CREATE TABLE"));
    facts.extend(shape("audit record", record.context("no audit record")?)?);
    // Whether an optional measurement has a value depends on timing and on the machine.
    facts.retain(|fact| !fact.ends_with(" null") && !fact.contains(".cpu_wait_share "));
    Ok(facts)
}

/// Kills node 2 during a transaction whose primary partition it has. The lock on node 1 then stays.
async fn kill_primary(cluster: &mut Cluster) -> anyhow::Result<()> {
    let view = cluster.client().await?.cluster();
    let token = |id: &i32| Token::of_key(&id.to_be_bytes());
    let accounts_of = |number| {
        let address = cluster.client_address(number)?;
        let is_there = |id: &i32| {
            view.replicas("bank", token(id))
                .any(|node| node.address == address)
        };
        anyhow::Ok((0..1_000).filter(is_there).collect::<Vec<_>>())
    };
    // The primary is the partition with the highest token.
    let locked = accounts_of(1)?
        .into_iter()
        .min_by_key(token)
        .context("no account")?;
    let primary = accounts_of(2)?
        .into_iter()
        .max_by_key(token)
        .context("no account")?;
    ensure!(token(&locked) < token(&primary));
    let transaction = format!(
        "BEGIN TRANSACTION INSERT INTO bank.accounts (id) VALUES ({locked}); \
         INSERT INTO bank.accounts (id) VALUES ({primary}); COMMIT TRANSACTION"
    );
    let node = cluster.direct(1)?;
    cluster.pause(2)?;
    let is_locked = until("node 1 has the lock", Duration::from_mins(1), async || {
        let query = "SELECT * FROM system_views.transaction_locks";
        ensure!(!rows_of(node.execute(query, Vec::new(), Consistency::One).await?).is_empty());
        Ok(())
    });
    tokio::select! {
        Ok(_) = node.execute(&transaction, Vec::new(), Consistency::Quorum) => bail!("the primary has answered"),
        outcome = is_locked => outcome?,
    }
    cluster.kill(2)
}

#[test]
fn reports_and_audit_records_have_their_released_keys() -> anyhow::Result<()> {
    let setup = Setup::nodes(2)
        .with_proxy(2)
        .set("num_tokens=1")
        .set("audit_log=audit")
        .set("slow_query_ms=1")
        .set("statement_sample_rate=1");
    with_cluster(setup, async |cluster| {
        let node = cluster.direct(1)?;
        let execute = async |cql: &str, level| node.execute(cql, Vec::new(), level).await;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 2}",
            "CREATE TABLE shop.items (id int PRIMARY KEY)",
            "INSERT INTO shop.items (id) VALUES (1)",
            "CREATE TABLE shop.orders (id int PRIMARY KEY) WITH cdc = true",
            "CREATE KEYSPACE bank WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
            "CREATE TABLE bank.accounts (id int PRIMARY KEY) WITH transactional_mode = 'full'",
        ] {
            execute(statement, Consistency::All).await?;
        }
        let verbs = verb_facts(cluster).await?;

        // A slow replica yields a slow query. A dead one yields a finding, a lock, and a task that delivers its hints.
        let read = "SELECT * FROM shop.items WHERE id = 1";
        cluster.delay(2, Duration::from_millis(20))?;
        execute(read, Consistency::All).await?;
        kill_primary(cluster).await?;
        cluster.wait_until_ready().await?;
        execute("INSERT INTO shop.items (id) VALUES (1)", Consistency::One).await?;
        until(
            "the report has all released keys",
            Duration::from_mins(1),
            async || {
                execute(read, Consistency::One).await?;
                let mut facts = node_facts(cluster).await?;
                facts.extend(verbs.iter().cloned());
                baseline::check("reports", &facts)
            },
        )
        .await
    })
}
