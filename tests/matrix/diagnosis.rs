//! Rule 5: under each condition, `doctor` names that condition, and otherwise reports nothing.
//!
//! A cell makes one attempt, which is no sustained trouble. Each condition therefore gets a cluster of its own, on
//! which a client writes until the findings are the expected ones. It repeats its writes and reads an unusual row if
//! the condition has either. The findings follow from the topology and from the errors that the client receives.

use crate::condition::{Condition, Data, Plan};
use crate::conditions::nodes::ONE_DOWN;
use crate::queries::execute;
use crate::shape::SHARED;
use crate::site::{KEYSPACE, Site};
use crate::topology::Topology;
use crate::watch;
use anyhow::{Context, ensure};
use futures_util::future::join_all;
use quorate_diagnostics::Report;
use quorate_diagnostics::doctor::Finding;
use quorate_tests::proto::{self, Consistency};
use quorate_tests::{until, with_owned_cluster};
use std::cell::Cell;
use std::fmt::Write;
use std::time::Duration;

/// Long enough for the findings that the set-up may have caused to expire.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_mins(3);
/// The number of successful writes after which a cluster without findings counts as busy.
const BUSY_WRITES: usize = 500;
/// The fewest concurrent writes. They are small, even if the condition has cells take turns.
const CONCURRENCY_MIN: usize = 16;

/// A finding that must exist.
#[derive(Debug)]
enum Expected {
    /// One of these checks has the node as its subject.
    OfNode(&'static [&'static str], String),
    /// A finding mentions the text.
    Mention(String),
}

impl Expected {
    fn is_met_by(&self, finding: &Finding) -> bool {
        match self {
            Self::OfNode(checks, node) => {
                checks.contains(&finding.check.as_str()) && finding.subject == *node
            }
            Self::Mention(text) => finding.subject == *text || finding.message.contains(text),
        }
    }
}

/// Checks the findings under each condition of a group.
pub(crate) fn run(group: &[Condition]) -> anyhow::Result<()> {
    group.iter().try_for_each(|&condition| {
        let plan = Plan::new(&[condition]);
        let files = tempfile::tempdir()?;
        with_owned_cluster(plan.setup.clone(), async |cluster| {
            let site = Site::new(cluster, plan, files);
            Box::pin(diagnose(&site, condition)).await
        })
        .with_context(|| format!("doctor does not name {}", condition.name))
    })
}

async fn diagnose(site: &Site, condition: Condition) -> anyhow::Result<()> {
    let replication = site.plan.replication();
    let keyspace =
        format!("CREATE KEYSPACE IF NOT EXISTS {KEYSPACE} WITH replication = {replication}");
    execute(site, &keyspace).await?;
    let table = format!("{KEYSPACE}.probe");
    Box::pin(create_probe(site, &table)).await?;
    (condition.begin)(site).await?;
    // This step revokes the permissions, but in other conditions it ends the fault.
    if site.plan.role.is_some() {
        (condition.after_attempts)(site).await?;
    }
    let topology = site.topology();
    let successes = Cell::new(0);
    until(
        "the findings are as expected",
        DIAGNOSIS_TIMEOUT,
        async || {
            let (attempts, failures) = write_round(site, &topology, successes.get()).await?;
            successes.set(successes.get() + attempts - failures);
            let mut expected = expected_findings(site, condition, &topology).await?;
            let is_unusual = has_unusual_row(&site.plan.data);
            if 2 * failures >= attempts || (is_unusual && !can_read_row(site, &table).await?) {
                expected.push(Expected::Mention(table.clone()));
                expected.extend(site.plan.role.map(|role| Expected::Mention(role.into())));
            }
            ensure!(!expected.is_empty() || successes.get() >= BUSY_WRITES);
            let mut findings = findings(site).await?;
            if is_unusual && expected.is_empty() {
                // A row that is large, or slow to read, may be reported before it makes a request fail.
                let of_row = Expected::Mention(table.clone());
                findings.retain(|finding| !of_row.is_met_by(finding));
            }
            compare(&expected, &findings)
        },
    )
    .await
}

/// Creates the client's table, with a row of the condition's shape.
async fn create_probe(site: &Site, table: &str) -> anyhow::Result<()> {
    let data = &site.plan.data;
    let mut columns = "k text, c int, w int, b text, s set<int>".to_owned();
    for number in 0..data.extra_columns {
        write!(columns, ", x{number} int")?;
    }
    let create = format!("CREATE TABLE IF NOT EXISTS {table} ({columns}, PRIMARY KEY (k, c))");
    execute(site, &create).await?;
    site.wait_until_quiet().await?;
    let key = data.key(SHARED);
    if let Some(ballast) = data.ballast {
        for write in ballast(table, &key) {
            execute(site, &write).await?;
        }
    }
    if let Some(shape) = data.shape {
        // The shape of expired cells waits on the bystander's table.
        watch::prepare(site).await?;
        shape.store(site, Consistency::All, table, &key).await?;
    }
    Ok(())
}

const fn has_unusual_row(data: &Data) -> bool {
    data.ballast.is_some() || data.shape.is_some() || data.extra_columns > 0 || data.key_bytes > 0
}

async fn can_read_row(site: &Site, table: &str) -> anyhow::Result<bool> {
    let key = site.plan.data.key(SHARED);
    let select = format!("SELECT * FROM {table} WHERE k = '{key}'");
    let client = site.client(site.plan.coordinator, site.plan.role)?;
    let result = client
        .execute(&select, Vec::new(), Consistency::Quorum)
        .await;
    Ok(result.is_ok())
}

/// Returns the findings that the condition must cause, whatever happens to the client's writes.
async fn expected_findings(
    site: &Site,
    condition: Condition,
    topology: &Topology,
) -> anyhow::Result<Vec<Expected>> {
    let cluster = site.cluster().await;
    let mut expected = Vec::new();
    for node in topology.down.keys() {
        let address = cluster.internode_address(*node)?;
        expected.push(Expected::OfNode(&["node_down"], address));
    }
    for node in &topology.hung {
        let address = cluster.internode_address(*node)?;
        expected.push(Expected::OfNode(&["node_silent", "node_down"], address));
    }
    // The client writes across the first cut.
    if let Some((_, callee)) = topology.cuts.first() {
        expected.push(Expected::Mention(cluster.internode_address(*callee)?));
    }
    match condition.name {
        "slow_link" => {
            let address = cluster.internode_address(3)?;
            expected.push(Expected::OfNode(&["slow_link"], address));
        }
        name if name.starts_with("timestamps_") => {
            expected.push(Expected::Mention("with timestamps that are".to_owned()));
        }
        "overload" | "three_times_capacity" => {
            expected.push(Expected::Mention("Overloaded".to_owned()));
        }
        _ => {}
    }
    Ok(expected)
}

/// Sends concurrent writes, and returns their number and that of the failures. Across a cut, they need all replicas.
async fn write_round(
    site: &Site,
    topology: &Topology,
    first_key: usize,
) -> anyhow::Result<(usize, usize)> {
    let (node, level) = match topology.cuts.first() {
        Some((caller, _)) => (*caller, Consistency::All),
        None => (site.plan.coordinator, Consistency::Quorum),
    };
    let client = site.client(node, site.plan.role)?;
    let live_nodes = site.live_nodes();
    let retry = match site.plan.retry {
        Some(retry) if live_nodes.contains(&retry.coordinator) => {
            Some((retry, site.client(retry.coordinator, site.plan.role)?))
        }
        _ => None,
    };
    let count = site.plan.concurrency.max(CONCURRENCY_MIN);
    let writes = (first_key..first_key + count).map(async |number| {
        let key = site.plan.data.key(&number.to_string());
        let insert = format!("INSERT INTO {KEYSPACE}.probe (k, c) VALUES ('{key}', 1)");
        let mut options = proto::Options {
            consistency: level.into(),
            timestamp: Some(site.timestamp()),
            ..proto::Options::default()
        };
        let Some((retry, other)) = &retry else {
            return client.execute_with(&insert, Vec::new(), options).await;
        };
        if retry.has_key {
            options.operation = site.idempotency_key().to_vec().into();
            options.operation_first = retry.is_marked;
        }
        client
            .execute_with(&insert, Vec::new(), options.clone())
            .await?;
        options.operation_repeated = std::mem::take(&mut options.operation_first);
        other.execute_with(&insert, Vec::new(), options).await
    });
    let results = join_all(writes).await;
    let failures = results.iter().filter(|result| result.is_err()).count();
    Ok((results.len(), failures))
}

async fn findings(site: &Site) -> anyhow::Result<Vec<Finding>> {
    let verb = ["doctor", "--output", "json"];
    let doctor = site
        .cluster()
        .await
        .begin_admin(site.plan.coordinator, &verb)?;
    // The command fails if it has findings, and the error then quotes its output.
    let output = doctor.await.unwrap_or_else(|error| error.to_string());
    let start = output.find('{').with_context(|| output.clone())?;
    let (_, json) = output.split_at(start);
    let mut reports = serde_json::Deserializer::from_str(json).into_iter::<Report>();
    Ok(reports.next().context("no report")??.findings)
}

fn compare(expected: &[Expected], findings: &[Finding]) -> anyhow::Result<()> {
    // These describe the machine that runs the tests.
    let of_machine = ["cpu_starved", "slow_disk", "node_paused", "disk_space"];
    let findings: Vec<_> = findings
        .iter()
        .filter(|finding| !of_machine.contains(&finding.check.as_str()))
        .collect();
    ensure!(
        !expected.is_empty() || findings.is_empty(),
        "nothing is wrong, but doctor reports {findings:?}"
    );
    for expected in expected {
        ensure!(
            findings.iter().any(|finding| expected.is_met_by(finding)),
            "{expected:?} is not among {findings:?}"
        );
    }
    Ok(())
}

#[test]
fn doctor_names_a_node_that_is_down() -> anyhow::Result<()> {
    run(&[ONE_DOWN])
}

#[test]
fn missing_misdirected_and_false_findings_are_caught() {
    let down = |node: &str| Finding {
        check: "node_down".to_owned(),
        subject: node.to_owned(),
        ..Finding::default()
    };
    let expected = [Expected::OfNode(&["node_down"], "c".to_owned())];
    compare(&expected, &[down("c")]).unwrap();
    for (expected, findings, error) in [
        (&expected[..], vec![], "is not among"),
        (&expected[..], vec![down("b")], "is not among"),
        (&[][..], vec![down("b")], "nothing is wrong"),
    ] {
        quorate_tests::fails_with(compare(expected, &findings), error).unwrap();
    }
}
