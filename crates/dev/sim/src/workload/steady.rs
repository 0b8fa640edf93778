//! The last phase of a run: one fault is held steady, and every kind of operation is tried under it.
//!
//! The phase has its own random stream and its own keyspace, and begins after the other workloads have been checked.

mod fault;
mod jobs;
mod requests;

use super::schema::CLIENT_TIMEOUT;
use super::{Answer, execute, rows_of, summary};
use crate::checkers::Violation;
use crate::checkers::availability::{Attempt, check_steady};
use crate::cluster::convergence::until;
use crate::cluster::{Cluster, index_of};
use crate::history::integer;
use crate::plan::{NodeIndex, replication};
use crate::rng::Rng;
use fault::SteadyFault;
use jobs::Job;
use quorate_cluster::Metadata;
use quorate_request::Options;
use quorate_types::ConsistencyLevel::{self, Quorum, Serial};
use requests::Requests;
use std::sync::Arc;
use std::time::Duration;

const KEYSPACE: &str = "steady";
/// The time within which probes find a node silent. Gossip then needs one round to publish that.
const SILENCE_DELAY: Duration = Duration::from_millis(1_500);
/// The number of gossip rounds within which nodes must mark each other down.
const CONVICTION_ROUNDS_MAX: u32 = 120;
/// The share of runs that wait for that, although it takes long.
const CONVICTION_CHANCE: f64 = 1.0 / 3.0;
/// The time within which a request fails if too few replicas are up.
const REFUSAL_TIME_MAX: Duration = Duration::from_millis(250);
/// The time within which a job must finish.
const JOB_TIMEOUT: Duration = Duration::from_mins(3);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the phase, and adds the violations that it finds.
pub(crate) async fn run(cluster: &Cluster, violations: &mut Vec<Violation>) -> Result<(), String> {
    let (plan, members) = (cluster.plan(), cluster.members());
    let present = metadata_of(cluster)?.present_nodes().count();
    if members.len() < present {
        return Ok(());
    }
    let mut rng = Rng::stream(plan.seed, "steady fault", 0);
    let first = Coordinator(cluster, members.first().copied().unwrap_or_default());
    let fault = SteadyFault::draw(&mut rng, &members, plan.nodes);
    let job =
        (rng.chance(CONVICTION_CHANCE) || fault.is_crash()).then(|| Job::draw(&mut rng, plan));
    let mut requests = Requests::new(cluster, &fault, rng.chance(0.5));
    let prepared = async {
        let replication = if plan.datacenters > 1 {
            plan.replication()
        } else {
            replication(u64::from(plan.replication_factor.max(3)).min(present as u64))
        };
        first
            .run(
                &format!("CREATE KEYSPACE {KEYSPACE} WITH {replication}"),
                Quorum,
            )
            .await?;
        requests.create_tables(first).await?;
        match job {
            Some(job) => job.prepare(first).await,
            None => Ok(()),
        }
    };
    prepared
        .await
        .map_err(|why| format!("without faults, {why}"))?;

    let metadata = metadata_of(cluster)?;
    fault.begin(cluster);
    cluster
        .executor()
        .sleep(SILENCE_DELAY + plan.gossip_interval)
        .await;
    let timeout = plan.request_timeout * 2 + Duration::from_secs(1);
    let mut attempts = requests.send(&metadata, timeout).await;
    attempts.extend(change_schema(cluster, &fault, &metadata, &mut rng).await);
    if let Some(job) = job {
        let limit = plan.gossip_interval * CONVICTION_ROUNDS_MAX;
        let what = format!("while {fault}, the nodes do not detect that");
        until(cluster, limit, &what, |cluster| {
            fault.check_detected(cluster)
        })
        .await?;
        attempts.extend(requests.send(&metadata, REFUSAL_TIME_MAX).await);
        let group = fault.largest_group(|group| job.is_possible(plan, &metadata, group));
        if let Some(node) = rng.pick(&group).copied() {
            let coordinator = Coordinator(cluster, node);
            let work = Box::pin(job.run(coordinator));
            attempts.push(coordinator.attempt(format!("{job:?}"), None, work).await);
        }
    }
    violations.extend(check_steady(&fault.to_string(), &attempts));
    fault.end(cluster);
    violations.extend(requests.check_effects(first).await?);
    Ok(())
}

fn metadata_of(cluster: &Cluster) -> Result<Arc<Metadata>, String> {
    cluster
        .newest_metadata()
        .ok_or_else(|| "no node is running".to_owned())
}

fn metadata_replicas(metadata: &Metadata) -> Vec<NodeIndex> {
    let hosts = metadata.metadata_replicas.iter().copied();
    hosts.map(index_of).collect()
}

/// Changes the schema through a node that can talk with a majority of the metadata replicas, if there is one.
async fn change_schema(
    cluster: &Cluster,
    fault: &SteadyFault,
    metadata: &Metadata,
    rng: &mut Rng,
) -> Option<Attempt> {
    let (mut nodes, replicas) = (fault.running(), metadata_replicas(metadata));
    nodes.retain(|node| fault.reaches_majority(*node, &replicas));
    let coordinator = Coordinator(cluster, *rng.pick(&nodes)?);
    let text = "ALTER TABLE steady.plain WITH comment = 'changed'";
    let work = coordinator.run(text, Quorum);
    Some(coordinator.attempt(text.to_owned(), None, work).await)
}

/// A client's connection to a node.
#[derive(Clone, Copy)]
struct Coordinator<'a>(&'a Cluster, NodeIndex);

impl Coordinator<'_> {
    fn now(self) -> Duration {
        Duration::from_micros(self.0.executor().now_micros())
    }

    async fn send(self, text: &str, level: ConsistencyLevel) -> Answer {
        let Self(cluster, index) = self;
        let options = Options {
            consistency: Some(level),
            serial_consistency: Some(Serial),
            ..Options::default()
        };
        let sent = text.to_owned();
        let asked = |node| execute(node, false, sent, Vec::new(), options);
        let answer = cluster.request(index, CLIENT_TIMEOUT, asked).await;
        cluster
            .executor()
            .note(format_args!("steady n{index} {text}: {}", summary(&answer)));
        answer
    }

    async fn run(self, text: &str, level: ConsistencyLevel) -> Result<(), String> {
        match self.send(text, level).await {
            Ok(Ok(_)) => Ok(()),
            failed => Err(format!("'{text}' ended as {}", summary(&failed))),
        }
    }

    /// Returns the first column of each row.
    async fn select(self, text: &str, level: ConsistencyLevel) -> Result<Vec<i64>, String> {
        let page = rows_of(self.send(text, level).await)
            .map_err(|why| format!("'{text}' ended as {why}"))?;
        let rows = page.rows.iter();
        Ok(rows
            .filter_map(|row| integer(row.first()?.as_deref()?))
            .collect())
    }

    /// Repeats a query until it succeeds.
    async fn select_eventually(
        self,
        text: &str,
        level: ConsistencyLevel,
    ) -> Result<Vec<i64>, String> {
        let ends = self.now() + JOB_TIMEOUT;
        loop {
            let rows = self.select(text, level).await;
            if rows.is_ok() || self.now() > ends {
                return rows;
            }
            self.0.executor().sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs an operation, and records its outcome for the checker.
    async fn attempt(
        self,
        operation: String,
        may_fail_within: Option<Duration>,
        work: impl Future<Output = Result<(), String>>,
    ) -> Attempt {
        let began = self.now();
        let error = work.await.err();
        Attempt {
            operation,
            coordinator: self.1,
            may_fail_within,
            took: self.now().saturating_sub(began),
            error,
        }
    }
}
