//! Rule 5: under each condition, `doctor` names that condition, and otherwise reports nothing.
//!
//! A cell makes one attempt, which is no sustained trouble. Each condition therefore gets a cluster of its own, on
//! which a client writes until the findings are the expected ones. Those follow from the topology and from the errors
//! that the client receives.

use crate::condition::{Condition, Plan};
use crate::conditions::nodes::ONE_DOWN;
use crate::queries::execute;
use crate::site::{KEYSPACE, Site};
use crate::topology::Topology;
use anyhow::{Context, ensure};
use futures_util::future::join_all;
use quorate_diagnostics::Report;
use quorate_diagnostics::doctor::Finding;
use quorate_tests::proto::{self, Consistency};
use quorate_tests::{until, with_owned_cluster};
use std::cell::Cell;
use std::time::Duration;

/// Long enough for the findings that the set-up may have caused to expire.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_mins(3);
/// The number of successful writes after which a cluster without findings counts as busy.
const BUSY_WRITES: usize = 500;

/// A finding that must exist.
#[derive(Debug)]
enum Expected {
    /// One of these checks has the node as its subject.
    Outage(&'static [&'static str], String),
    /// A finding mentions the text.
    Mention(String),
}

impl Expected {
    fn is_met_by(&self, finding: &Finding) -> bool {
        match self {
            Self::Outage(checks, node) => {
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
    let table = format!("CREATE TABLE IF NOT EXISTS {KEYSPACE}.probe (k int PRIMARY KEY)");
    execute(site, &table).await?;
    site.wait_until_quiet().await?;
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
            if 2 * failures >= attempts {
                expected.push(Expected::Mention(format!("{KEYSPACE}.probe")));
                expected.extend(site.plan.role.map(|role| Expected::Mention(role.into())));
            }
            ensure!(!expected.is_empty() || successes.get() >= BUSY_WRITES);
            compare(&expected, &findings(site).await?)
        },
    )
    .await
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
        expected.push(Expected::Outage(&["node_down"], address));
    }
    for node in &topology.hung {
        let address = cluster.internode_address(*node)?;
        expected.push(Expected::Outage(&["node_silent", "node_down"], address));
    }
    // The client writes across the first cut.
    if let Some((_, callee)) = topology.cuts.first() {
        expected.push(Expected::Mention(cluster.internode_address(*callee)?));
    }
    match condition.name {
        "slow_link" => expected.push(Expected::Mention(cluster.internode_address(3)?)),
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
    let writes = (first_key..first_key + site.plan.concurrency).map(async |key| {
        let insert = format!("INSERT INTO {KEYSPACE}.probe (k) VALUES ({key})");
        let options = proto::Options {
            consistency: level.into(),
            timestamp: Some(site.timestamp()),
            ..proto::Options::default()
        };
        client.execute_with(&insert, Vec::new(), options).await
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
    let expected = [Expected::Outage(&["node_down"], "c".to_owned())];
    compare(&expected, &[down("c")]).unwrap();
    for (expected, findings, error) in [
        (&expected[..], vec![], "is not among"),
        (&expected[..], vec![down("b")], "is not among"),
        (&[][..], vec![down("b")], "nothing is wrong"),
    ] {
        quorate_tests::fails_with(compare(expected, &findings), error).unwrap();
    }
}
