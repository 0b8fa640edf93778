//! The operator of the tuned keyspace creates its tables, changes their options and runs `admin verify`.

use super::{KEYSPACE, ROWS_TABLE, SUMS_TABLE, VIEW, cell, delivery, select};
use crate::cluster::Cluster;
use crate::plan::{NodeIndex, TunedPlan, replication};
use crate::rng::Rng;
use crate::workload::call::Call;
use crate::workload::schema::{CLIENT_TIMEOUT, statement};
use crate::workload::{execute, summary};
use quorate_request::Options;
use quorate_types::ConsistencyLevel;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The mean time between the operator's commands.
const PAUSE_MICROS: f64 = 1_500_000.0;
/// The staleness bound that one replica must be able to meet after the faults.
const HEALTHY_BOUND: Duration = Duration::from_secs(4);
/// The number of seconds that this may take.
const RECOVERY_SECONDS: u32 = 60;

/// Returns the table option `consistency` with the plan's staleness settings and further entries.
pub(crate) fn consistency(tuned: &TunedPlan, mut entries: Vec<String>) -> String {
    entries.extend(
        tuned
            .max_staleness
            .map(|bound| format!("'max_staleness': '{}ms'", bound.as_millis())),
    );
    entries.extend(
        tuned
            .staleness_slo
            .map(|slo| format!("'target_latency': '5ms', 'staleness_slo': '{slo}%'")),
    );
    format!("consistency = {{{}}}", entries.join(", "))
}

/// Returns the option with random minimum levels and quorum sizes.
pub(crate) fn random_consistency(tuned: &TunedPlan, rng: &mut Rng) -> String {
    let mut entries = Vec::new();
    for (name, chance) in [("min_write_level", 0.4), ("min_read_level", 0.15)] {
        let levels = [
            "ONE",
            "TWO",
            "QUORUM",
            "QUORUM",
            "LOCAL_QUORUM",
            "LOCAL_QUORUM",
            "EACH_QUORUM",
        ];
        if let Some(level) = rng.pick(&levels)
            && rng.chance(chance)
        {
            entries.push(format!("'{name}': '{level}'"));
        }
    }
    if rng.chance(0.4) {
        entries.push(format!(
            "'read_quorum': {}",
            rng.between(1, tuned.least_factor)
        ));
    }
    consistency(tuned, entries)
}

/// Creates the keyspace and its tables, with the given `consistency` option.
pub(crate) async fn create(
    cluster: &Cluster,
    tuned: &TunedPlan,
    consistency: &str,
) -> Result<(), String> {
    let grace = cluster.plan().gc_grace.as_secs();
    let read_repair = if tuned.skips_read_repair {
        "NONE"
    } else {
        "BLOCKING"
    };
    let mut texts = vec![
        format!("CREATE KEYSPACE tuned WITH {}", tuned.replication),
        format!(
            "CREATE TABLE tuned.rows (pk int, ck int, v bigint, w bigint, PRIMARY KEY (pk, ck)) \
             WITH gc_grace_seconds = {grace} AND read_repair = '{read_repair}' AND {consistency}"
        ),
        format!("CREATE TABLE tuned.sums (pk int PRIMARY KEY, n counter) WITH {consistency}"),
        "CREATE INDEX ON tuned.rows (v) USING 'sai'".to_owned(),
    ];
    if tuned.has_view {
        texts.push(format!(
            "CREATE MATERIALIZED VIEW {VIEW} AS SELECT * FROM tuned.rows \
             WHERE ck IS NOT NULL AND pk IS NOT NULL PRIMARY KEY (ck, pk)"
        ));
    }
    for text in texts {
        let asked = |node| execute(node, false, text.clone(), Vec::new(), Options::default());
        let answer = cluster.request(0, CLIENT_TIMEOUT, asked).await;
        if !matches!(answer, Ok(Ok(_))) {
            return Err(format!(
                "without faults, '{text}' ended as {}",
                summary(&answer)
            ));
        }
    }
    cluster.check_receipts_of(KEYSPACE, &[(ROWS_TABLE, "rows"), (SUMS_TABLE, "sums")]);
    Ok(())
}

/// Runs random commands until `stopped`.
pub(crate) async fn operate(cluster: Cluster, tuned: TunedPlan, stopped: Arc<Mutex<bool>>) {
    let plan = cluster.plan();
    let mut rng = Rng::stream(plan.seed, "tuned operator", 0);
    loop {
        let pause = Duration::from_micros(rng.exponential(PAUSE_MICROS) as u64);
        cluster.executor().sleep(pause.min(HEALTHY_BOUND)).await;
        if *lock(&stopped) {
            return;
        }
        let node = rng.index(plan.nodes);
        let option = random_consistency(&tuned, &mut rng);
        let text = match rng.below(8) {
            0 | 1 => {
                // Faults may prevent a result, but must not falsify it.
                drop(
                    delivery::verify(&cluster, node, rng.chance(0.3), Duration::from_secs(1)).await,
                );
                continue;
            }
            _ if !tuned.changes => continue,
            2 if plan.datacenters == 1 => format!(
                "ALTER KEYSPACE tuned WITH {}",
                replication(rng.between(2, 3))
            ),
            3 => format!("ALTER TABLE tuned.sums WITH {option}"),
            _ => format!("ALTER TABLE tuned.rows WITH {option}"),
        };
        statement(&cluster, node, CLIENT_TIMEOUT, text).await;
    }
}

/// Checks that, after the faults, bounded reads need no extra replica and every range can be verified.
pub(crate) async fn check_recovery(cluster: &Cluster) -> Result<(), String> {
    // A member that has lost its disk holds every lag back until it is removed.
    if cluster.plan().tuned.is_none() || cluster.full_read_level() != ConsistencyLevel::All {
        return Ok(());
    }
    let members = cluster.members();
    let first = members.first().copied().unwrap_or_default();
    let metadata = cluster.newest_metadata().ok_or("no node runs")?;
    let table = metadata
        .table(KEYSPACE, "rows")
        .map_err(|error| error.to_string())?;
    let mut options = table.options.consistency;
    if options.min_read_level.take().is_some() {
        let text = format!(
            "ALTER TABLE tuned.rows WITH consistency = {:?}",
            options.to_map()
        );
        statement(cluster, first, CLIENT_TIMEOUT, text.replace('"', "'")).await;
    }
    until_one_replica_suffices(cluster, &members).await?;
    lock(cluster.receipts())
        .coverage
        .count("return to one replica");
    let unverified = delivery::verify(cluster, first, true, Duration::from_secs(30)).await?;
    match unverified.first() {
        Some(range) => Err(format!("without faults, verification ends as {range}")),
        None => Ok(()),
    }
}

/// Waits until a bounded read through each of `nodes` is answered by one replica.
pub(crate) async fn until_one_replica_suffices(
    cluster: &Cluster,
    nodes: &[NodeIndex],
) -> Result<(), String> {
    let options = Options {
        consistency: Some(ConsistencyLevel::One),
        max_staleness: Some(HEALTHY_BOUND),
        receipt: true,
        ..Options::default()
    };
    let mut seconds = 0;
    for node in nodes.iter().copied() {
        loop {
            let call = Call::read(select(cell(node as i64, 0)), options.clone());
            match call.send(cluster, node).await.0 {
                Ok(Ok(response))
                    if response
                        .receipt
                        .as_ref()
                        .is_some_and(|receipt| receipt.answered == 1) =>
                {
                    break;
                }
                answer if seconds == RECOVERY_SECONDS => {
                    let receipt = answer.map(|answer| answer.map(|response| response.receipt));
                    return Err(format!(
                        "without faults, a bounded read through node {node} still ends as {receipt:?}"
                    ));
                }
                _ => seconds += 1,
            }
            cluster.executor().sleep(Duration::from_secs(1)).await;
        }
    }
    Ok(())
}
