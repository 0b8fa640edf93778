//! The schema workload: creates tables through several nodes at once, adds columns under load, drops tables,
//! and changes the replication factor.

use crate::cluster::Cluster;
use crate::executor::Group;
use crate::history::{SchemaAction, SchemaRequest, WriteOutcome};
use crate::plan::{NodeIndex, replication};
use crate::rng::Rng;
use crate::workload::{execute, summary};
use futures_util::future::join_all;
use quorate_request::Options;
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The client's timeout for a schema change.
pub(crate) const CLIENT_TIMEOUT: Duration = Duration::from_secs(15);
/// The mean time between changes.
const PAUSE_MICROS: f64 = 1_200_000.0;

/// Changes the schema until `stopped`.
pub(crate) async fn change_schema(cluster: Cluster, stopped: Arc<Mutex<bool>>) {
    let mut rng = Rng::stream(cluster.plan().seed, "schema", 0);
    let nodes = cluster.plan().nodes;
    let made: Arc<Mutex<Vec<String>>> = Arc::default();
    let mut number = 0;
    loop {
        let pause = Duration::from_micros(rng.exponential(PAUSE_MICROS) as u64);
        cluster.executor().sleep(pause).await;
        if *lock(&stopped) {
            return;
        }
        number += 1;
        match rng.below(5) {
            0 | 1 => {
                let table = format!("extra{number}");
                let hang_up_share = cluster.plan().hang_up_share;
                let asked = (0..rng.between(1, 3))
                    .map(|_| (rng.index(nodes), draw_timeout(&mut rng, hang_up_share)))
                    .collect();
                let executor = cluster.executor();
                executor.spawn(
                    Group::WORLD,
                    create_table(cluster.clone(), asked, table, made.clone()),
                );
            }
            2 => {
                let table = lock(&made).pop();
                if let Some(table) = table {
                    let node = rng.index(nodes);
                    let timeout = draw_timeout(&mut rng, cluster.plan().hang_up_share);
                    let action = SchemaAction::Drop;
                    let dropping = change_table(cluster.clone(), node, table, action, timeout);
                    cluster.executor().spawn(Group::WORLD, async move {
                        dropping.await;
                    });
                }
            }
            _ => {
                let table = rng
                    .pick(&cluster.plan().tables)
                    .map(|table| table.name.clone());
                let Some(table) = table else { continue };
                let text = if rng.chance(0.5)
                    || cluster.plan().late.is_none()
                    || cluster.plan().datacenters > 1
                {
                    format!("ALTER TABLE ks.{table} ADD more{number} text")
                } else {
                    // Keep at least two replicas and one spare node, because a node may die and another may
                    // leave meanwhile.
                    let known = cluster.newest_metadata();
                    let present = known.map_or(0, |metadata| metadata.present_nodes().count());
                    let factor = rng.between(2, (present as u64).max(4) - 1);
                    format!("ALTER KEYSPACE ks WITH {}", replication(factor))
                };
                let (cluster, node) = (cluster.clone(), rng.index(nodes));
                let timeout = draw_timeout(&mut rng, cluster.plan().hang_up_share);
                let executor = cluster.executor().clone();
                executor.spawn(Group::WORLD, async move {
                    statement(&cluster, node, timeout, text).await;
                });
            }
        }
    }
}

/// Returns the client's timeout. It is sometimes very short, to simulate a disconnect during the request.
fn draw_timeout(rng: &mut Rng, hang_up_share: f64) -> Duration {
    if rng.chance(4.0 * hang_up_share) {
        Duration::from_micros(rng.log_uniform(200.0, 100_000.0) as u64)
    } else {
        CLIENT_TIMEOUT
    }
}

/// Creates a table through several nodes at once. The table becomes a candidate for DROP only if no attempt
/// has an unknown outcome.
async fn create_table(
    cluster: Cluster,
    asked: Vec<(NodeIndex, Duration)>,
    table: String,
    made: Arc<Mutex<Vec<String>>>,
) {
    let asked = asked.into_iter().map(|(node, timeout)| {
        let (cluster, table) = (cluster.clone(), table.clone());
        change_table(cluster, node, table, SchemaAction::Create, timeout)
    });
    let outcomes = join_all(asked).await;
    if !outcomes.contains(&WriteOutcome::Unknown) {
        lock(&made).push(table);
    }
}

/// Sends a schema change and records its outcome.
async fn change_table(
    cluster: Cluster,
    node: NodeIndex,
    table: String,
    action: SchemaAction,
    timeout: Duration,
) -> WriteOutcome {
    let text = match action {
        SchemaAction::Create => format!("CREATE TABLE ks.{table} (pk int PRIMARY KEY, v int)"),
        SchemaAction::Drop => format!("DROP TABLE ks.{table}"),
    };
    let index = {
        let mut history = lock(cluster.history());
        history.schema.push(SchemaRequest {
            invoked: cluster.executor().now_micros(),
            table,
            action,
            outcome: WriteOutcome::Unknown,
        });
        history.schema.len() - 1
    };
    let outcome = statement(&cluster, node, timeout, text).await;
    if let Some(request) = lock(cluster.history()).schema.get_mut(index) {
        request.outcome = outcome;
    }
    outcome
}

/// Runs a schema statement on a node.
pub(crate) async fn statement(
    cluster: &Cluster,
    node: NodeIndex,
    timeout: Duration,
    text: String,
) -> WriteOutcome {
    let sent = text.clone();
    let asked = |node| execute(node, false, sent, Vec::new(), Options::default());
    let answer = cluster.request(node, timeout, asked).await;
    let executor = cluster.executor();
    executor.note(format_args!("ddl n{node} {text}: {}", summary(&answer)));
    match answer {
        Ok(Ok(_)) => WriteOutcome::Acknowledged(executor.now_micros()),
        Ok(Err(
            RequestError::AlreadyExists { .. }
            | RequestError::Invalid(_)
            | RequestError::Bootstrapping(_)
            | RequestError::Overloaded(_),
        ))
        | Err(crate::cluster::NoAnswer::NotConnected) => WriteOutcome::Refused,
        Ok(Err(_)) | Err(crate::cluster::NoAnswer::Lost) => WriteOutcome::Unknown,
    }
}
