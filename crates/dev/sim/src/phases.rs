//! The phases of a run: the cluster forms, serves a workload under faults, heals, and is checked.
//!
//! ```text
//!   form ──▶ work under faults ──▶ heal: faults stop, everything must converge in bounded time
//!        ──▶ read everything at ALL ──▶ compare the replicas ──▶ hold one fault steady, and try every operation
//! ```

use crate::bugs::InjectedBug;
use crate::checkers::replicas_equal_after_healing::{
    Holdings, PartitionName, clear_deletion_times, with_late_parts,
};
use crate::checkers::{
    Violation, full_scan, only_replicas_hold, replicas_equal_after_healing, stored_hints_arrive,
};
use crate::cluster::convergence::{check_converged, until};
use crate::cluster::{Cluster, DiskCopy};
use crate::disasters;
use crate::disk_profile::DiskProfile;
use crate::engine::loses_unsynced_writes;
use crate::executor::Group;
use crate::faults::Nemesis;
use crate::history::WriteOutcome;
use crate::plan::{NodeIndex, replication};
use crate::rng::Rng;
use crate::statements::Statements;
use crate::workload::backups::Operator;
use crate::workload::schema::{CLIENT_TIMEOUT, change_schema, statement};
use crate::workload::topology::{change_topology, disrupt_movements};
use crate::workload::transactions::{self, TransactionClient};
use crate::workload::tuned::{self, TunedClient, delivery};
use crate::workload::{
    Client, counters, execute, feeds, full_selections, indexes, lwt, read_finally, steady, summary,
    truncation, views,
};
use crate::world::WALL_BEGIN_MICROS;
use quorate_cluster::Metadata;
use quorate_data::{EncodedMutation, partition};
use quorate_engine::prelude::*;
use quorate_query::BoundValue;
use quorate_request::{Frontend, Options};
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, Epoch, HostId, ProtocolBug, Token};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Timeout for the cluster to form.
const FORMATION_TIMEOUT: Duration = Duration::from_mins(1);
/// Timeout for the cluster to converge after faults have stopped.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_mins(3);
/// The same timeout for runs in which a movement may wait for a dead node.
const MOVEMENT_TIMEOUT: Duration = Duration::from_mins(45);
/// The delay between the workload and the final reads. It covers the replay of logged batches and several
/// rounds of hint delivery after that.
const HINT_DELIVERY_WAIT: Duration = Duration::from_secs(25);
/// The shortest repair interval after convergence. Several repairs still fit into [`HINT_DELIVERY_WAIT`].
const QUIET_REPAIR_INTERVAL: Duration = Duration::from_secs(6);
/// The number of tables that are created concurrently at the end.
const TABLES_AT_ONCE: usize = 20;
/// The time for which clients continue after faults have stopped. It exceeds the delays that faults cause.
const WORKLOAD_AFTER_FAULTS: Duration = Duration::from_secs(4);

/// Runs the plan, and returns the violations found in the replicas' data.
pub(crate) async fn run(cluster: Cluster, injected: Option<InjectedBug>) -> Vec<Violation> {
    let mut violations = Vec::new();
    if let Err(failure) = run_phases(&cluster, injected, &mut violations).await {
        cluster.record_failure(failure);
    }
    violations
}

async fn run_phases(
    cluster: &Cluster,
    injected: Option<InjectedBug>,
    violations: &mut Vec<Violation>,
) -> Result<(), String> {
    form_cluster(cluster, injected).await?;
    let copy = disasters::prepare(cluster).await?;
    let mut operator = Operator::prepare(cluster).await?;
    let stopped = Arc::new(Mutex::new(false));
    let operating = async {
        if let Some(operator) = &mut operator {
            operator.work(&stopped).await;
        }
    };
    let consuming = async {
        match cluster.plan().feeds {
            Some(plan) => feeds::work(cluster, plan, &stopped).await,
            None => Vec::new(),
        }
    };
    let working = work_under_faults(cluster, copy, stopped.clone());
    let ((), (), consumers) = futures_util::future::join3(working, operating, consuming).await;
    converge(cluster, operator.as_mut()).await?;
    violations.extend(check_hints(cluster));
    delivery::check_all_lags(cluster);
    if cluster.plan().has_general_workload() {
        final_reads(cluster).await?;
    }
    record_final_tables(cluster);
    if let Some(plan) = cluster.plan().transactions {
        transactions::finish(cluster, plan).await?;
    }
    if let Some(plan) = cluster.plan().feeds {
        violations.extend(feeds::finish(cluster, plan, consumers).await?);
    }
    violations.extend(compare_replicas(cluster, "ks"));
    if let Some(operator) = &mut operator {
        violations.extend(
            operator
                .keyspaces()
                .flat_map(|name| compare_replicas(cluster, name)),
        );
        operator.record_results().await?;
    }
    // Each of the other bugs must be found by the checker that it is meant to test.
    if injected.is_none_or(|bug| bug == InjectedBug::Protocol(ProtocolBug::KeepUsualLeader)) {
        Box::pin(steady::run(cluster, violations)).await?;
    }
    Ok(())
}

/// Checks that every stored hint has reached its target.
fn check_hints(cluster: &Cluster) -> Vec<Violation> {
    let held = cluster.indices().filter_map(|index| {
        let disk = cluster.disk(index)?;
        let disk = lock(&disk);
        Some((
            cluster.host(index),
            (disk.tables.clone(), disk.truncated.clone()),
        ))
    });
    let held: BTreeMap<_, _> = held.collect();
    let now_millis = wall_seconds(cluster) * 1_000;
    let mut hints = cluster.stored_hints();
    // The rows of older hints may have been deleted, and their tombstones purged.
    let grace_millis = cluster.plan().gc_grace.as_millis() as u64;
    hints.retain(|(_, hint)| hint.created_millis + grace_millis > now_millis);
    if let Some(metadata) = cluster.newest_metadata() {
        // Hints for nodes that are no longer replicas were forwarded to the new replicas.
        hints.retain(|(target, hint)| {
            let mutation = EncodedMutation::decode(hint.mutation.clone());
            mutation.map_or(true, |mutation| {
                let replicas = metadata.replicas_in(mutation.table, mutation.token());
                // With periodic sync, a target may have lost a hint that it had acknowledged.
                let may_be_lost = cluster.plan().periodic_sync
                    && metadata
                        .table_by_id(mutation.table)
                        .is_some_and(|table| loses_unsynced_writes(table));
                !may_be_lost && replicas.is_none_or(|set| set.is_natural(*target))
            })
        });
    }
    stored_hints_arrive::check(&hints, now_millis, |host, id| {
        let (tables, truncated) = held.get(&host)?;
        Some((
            tables.get(&id)?,
            truncated.get(&id).copied().unwrap_or_default(),
        ))
    })
}

/// Returns the true time in seconds since 1970.
fn wall_seconds(cluster: &Cluster) -> u64 {
    (WALL_BEGIN_MICROS as u64 + cluster.executor().now_micros()) / 1_000_000
}

async fn form_cluster(cluster: &Cluster, injected: Option<InjectedBug>) -> Result<(), String> {
    let mut rng = Rng::stream(cluster.plan().seed, "forming", 0);
    let mut order: Vec<NodeIndex> = (0..cluster.plan().initial_nodes()).collect();
    while !order.is_empty() {
        let node = order.swap_remove(rng.index(order.len()));
        cluster.start(node, false);
        let pause = Duration::from_micros(rng.below(500_000));
        cluster.executor().sleep(pause).await;
    }
    for _ in 0..cluster.plan().crashes_while_forming {
        let node = rng.index(cluster.plan().initial_nodes());
        cluster.crash(node);
        let executor = cluster.executor();
        executor
            .sleep(Duration::from_micros(rng.below(300_000)))
            .await;
        cluster.start(node, false);
        executor
            .sleep(Duration::from_micros(rng.below(600_000)))
            .await;
    }
    until(
        cluster,
        FORMATION_TIMEOUT,
        "the cluster does not form",
        check_converged,
    )
    .await?;
    let replication = cluster.plan().replication();
    let keyspace = format!("CREATE KEYSPACE IF NOT EXISTS ks WITH {replication}");
    execute_on_all_nodes(cluster, &keyspace).await?;
    if cluster.plan().has_general_workload() {
        create_tables(cluster, injected).await?;
    }
    if let Some(plan) = &cluster.plan().tuned {
        let consistency = tuned::operator::random_consistency(plan, &mut rng);
        tuned::operator::create(cluster, plan, &consistency).await?;
    }
    if cluster.plan().transactions.is_some() {
        // The opening writes must succeed, and a disk's latency spike can exceed their timeout.
        let set_disks = |profile| {
            for node in cluster.indices() {
                cluster.set_disk_profile(node, profile);
            }
        };
        set_disks(DiskProfile::HEALTHY);
        let nodes = cluster.indices().filter_map(|index| cluster.node(index));
        let busy = nodes.map(|node| node.engine().sync_time_left()).max();
        if let Some(spike) = busy.filter(|left| *left > cluster.plan().request_timeout / 10) {
            cluster.executor().sleep(spike).await;
        }
        transactions::create(cluster, transactions::MODES).await?;
        set_disks(cluster.plan().disk);
    }
    if let Some(plan) = cluster.plan().feeds {
        feeds::create(cluster, plan).await?;
    }
    let formed = cluster.node(0).map(|node| node.current_metadata());
    lock(cluster.history()).formed = formed;
    Ok(())
}

/// Creates the tables of `ks` that have no transactional mode.
async fn create_tables(cluster: &Cluster, injected: Option<InjectedBug>) -> Result<(), String> {
    let read_repair = if injected == Some(InjectedBug::SkipReadRepair) {
        "NONE"
    } else {
        "BLOCKING"
    };
    let statements = Statements::new(cluster.plan());
    for table in &cluster.plan().tables {
        execute_on_all_nodes(cluster, &statements.create_table(table, read_repair)).await?;
        for index in indexes::create_indexes(table) {
            execute_on_all_nodes(cluster, &index).await?;
        }
    }
    execute_on_all_nodes(cluster, &statements.create_ledger()).await?;
    execute_on_all_nodes(cluster, counters::CREATE).await?;
    let grace_secs = cluster.plan().gc_grace.as_secs();
    let create = format!("{} WITH gc_grace_seconds = {grace_secs}", lwt::CREATE);
    execute_on_all_nodes(cluster, &create).await?;
    execute_on_all_nodes(cluster, truncation::CREATE).await?;
    if cluster.plan().view_share > 0.0 {
        execute_on_all_nodes(cluster, views::CREATE).await?;
    }
    truncate_all(cluster).await;
    check_receipts(cluster);
    Ok(())
}

/// Makes the receipt checker follow the tables of `ks`.
fn check_receipts(cluster: &Cluster) {
    let plain = cluster
        .plan()
        .tables
        .iter()
        .map(|table| table.name.as_str());
    let mut tables: Vec<(usize, &str)> = plain.chain(["ledger"]).enumerate().collect();
    tables.extend([
        (counters::TABLE, "counts"),
        (lwt::TABLE, "decided"),
        (truncation::TABLE, "emptied"),
        (views::TABLE, "viewed"),
    ]);
    cluster.check_receipts_of("ks", &tables);
}

/// Truncates every table before the workload. No later event may repeat this truncation, even for writes
/// whose timestamps are older because of a slow clock.
async fn truncate_all(cluster: &Cluster) {
    for table in &cluster.plan().tables {
        let text = format!("TRUNCATE ks.{}", table.name);
        statement(cluster, 0, CLIENT_TIMEOUT, text).await;
    }
}

/// Runs an idempotent schema statement on all nodes at once. It must succeed on each.
async fn execute_on_all_nodes(cluster: &Cluster, text: &str) -> Result<(), String> {
    let asked = cluster.members().into_iter();
    let asked = asked.map(|node| statement(cluster, node, CLIENT_TIMEOUT, text.to_owned()));
    let outcomes = futures_util::future::join_all(asked).await;
    let done = |outcome: &WriteOutcome| matches!(outcome, WriteOutcome::Acknowledged(_));
    if outcomes.iter().all(done) {
        Ok(())
    } else {
        Err(format!("without faults, '{text}' ended as {outcomes:?}"))
    }
}

async fn work_under_faults(cluster: &Cluster, copy: Option<DiskCopy>, stopped: Arc<Mutex<bool>>) {
    let executor = cluster.executor();
    let clients = 0..cluster.plan().clients as u64;
    let working = clients.map(|number| Client::new(cluster.clone(), number, stopped.clone()));
    let mut working: Vec<_> = working
        .map(|client| joined(cluster, client.work()))
        .collect();
    if let Some(plan) = &cluster.plan().tuned {
        for (number, uses_sessions) in [(100, false), (101, true), (102, true)] {
            let client = Client::new(cluster.clone(), number, stopped.clone());
            working.push(joined(
                cluster,
                TunedClient::new(client, plan.clone()).work(uses_sessions),
            ));
        }
        working.push(joined(
            cluster,
            tuned::operator::operate(cluster.clone(), plan.clone(), stopped.clone()),
        ));
    }
    if let Some(plan) = cluster.plan().transactions {
        for number in 0..plan.clients {
            let client = TransactionClient::new(cluster, plan, number, stopped.clone());
            working.push(joined(cluster, client.work()));
        }
        if plan.truncations {
            working.push(joined(
                cluster,
                transactions::truncate_repeatedly(cluster.clone(), stopped.clone()),
            ));
        }
    }
    executor.spawn(
        Group::WORLD,
        delivery::watch_lags(cluster.clone(), stopped.clone()),
    );
    if cluster.plan().schema_changes {
        executor.spawn(
            Group::WORLD,
            change_schema(cluster.clone(), stopped.clone()),
        );
    }
    if cluster.plan().truncations {
        executor.spawn(
            Group::WORLD,
            truncation::truncate_repeatedly(cluster.clone(), stopped.clone()),
        );
    }
    if cluster.plan().view_share > 0.0 {
        executor.spawn(Group::WORLD, views::make_view(cluster.clone()));
    }
    let moving = cluster.plan().late;
    let moving = moving.map(|_| {
        let changed = change_topology(cluster.clone(), stopped.clone());
        let struck = disrupt_movements(cluster.clone(), stopped.clone());
        joined(cluster, async move {
            futures_util::future::join(changed, struck).await;
        })
    });
    let disaster = joined(cluster, disasters::inject(cluster.clone(), copy));
    let clocks = joined(cluster, disasters::set_wrong_clocks(cluster.clone()));
    let nemesis = Nemesis::new(cluster.clone());
    executor.spawn(Group::WORLD, nemesis.clone().run());
    cluster.store().set_faulty(true);
    executor.sleep(cluster.plan().fault_time).await;
    cluster.store().set_faulty(false);
    nemesis.heal();
    drop(disaster.await);
    drop(clocks.await);
    executor.sleep(WORKLOAD_AFTER_FAULTS).await;
    *lock(&stopped) = true;
    for client in working {
        drop(client.await);
    }
    executor.note(format_args!("clients are done"));
    if let Some(moving) = moving {
        drop(moving.await);
    }
}

/// Spawns a task, and returns a channel that signals its completion.
pub(crate) fn joined(
    cluster: &Cluster,
    task: impl Future<Output = ()> + Send + 'static,
) -> tokio::sync::oneshot::Receiver<()> {
    let (done, ended) = tokio::sync::oneshot::channel();
    cluster.executor().spawn(Group::WORLD, async move {
        task.await;
        // The receiver may have been dropped.
        let _ = done.send(());
    });
    ended
}

/// Returns true if the replication factor exceeds the number of remaining nodes, so that requests at ALL must
/// fail.
fn lacks_nodes(metadata: &Metadata) -> bool {
    let keyspace = metadata.keyspace("ks");
    let factor = keyspace.map_or(0, |keyspace| keyspace.replication.total_factor());
    factor as usize > metadata.present_nodes().count()
}

/// Like [`check_converged`], but also checks that the metadata has each member's address, and that no hint is
/// pending for a member.
fn check_quiescent(cluster: &Cluster) -> Result<(), String> {
    check_converged(cluster)?;
    let members = cluster.members();
    for node in members.iter().filter_map(|index| cluster.node(*index)) {
        let (metadata, me) = (node.current_metadata(), node.identity());
        let registered = metadata.nodes.get(&me.host_id).map(|node| &node.internode);
        if registered != Some(&me.internode) {
            return Err(format!(
                "the node at {} is registered at {registered:?}",
                me.internode
            ));
        }
        if let Some(table) = metadata.truncating.keys().next() {
            return Err(format!("table {table} is still paused for a TRUNCATE"));
        }
        // No operator removes the former identity of a node that has lost its disk.
        let is_lost = |host| {
            let mut lost = cluster.indices().filter(|index| !cluster.is_member(*index));
            lost.any(|index| crate::cluster::host_id(index, 0) == host)
        };
        let mut handovers = metadata.absences.handovers.iter();
        if let Some(owed) = handovers.find(|owed| !is_lost(owed.host)) {
            return Err(format!("node {} still owes a handover", owed.host));
        }
        if !node.movements().has_cleaned_up() {
            return Err(format!(
                "the node at {} keeps its former ranges",
                me.internode
            ));
        }
    }
    let hosts: Vec<HostId> = members.iter().map(|index| cluster.host(*index)).collect();
    for index in cluster.indices() {
        let node = cluster.node(index);
        let mut hints = node.map_or_default(|node| node.engine().hint_summary());
        hints.retain(|backlog| hosts.contains(&backlog.target));
        if !hints.is_empty() {
            return Err(format!("node {index} keeps hints: {hints:?}"));
        }
    }
    Ok(())
}

/// Checks that the faults have no more effect on requests. Members hold back metadata changes for a while if they restart
/// without a lost node, and one whose links have recovered can give up on its peers until they answer its probes.
fn check_unhindered(cluster: &Cluster) -> Result<(), String> {
    let members = cluster.members();
    for index in &members {
        let Some(node) = cluster.node(*index) else {
            continue;
        };
        if node.holds_metadata_changes() {
            return Err(format!("node {index} holds back metadata changes"));
        }
        let is_silent = |other: &&NodeIndex| !node.is_peer_responsive(cluster.host(**other));
        if let Some(other) = members.iter().find(is_silent) {
            return Err(format!("node {other} is silent for node {index}"));
        }
    }
    Ok(())
}

async fn converge(cluster: &Cluster, operator: Option<&mut Operator>) -> Result<(), String> {
    let what = "the cluster does not converge";
    let limit = match cluster.plan().late {
        Some(_) => MOVEMENT_TIMEOUT,
        None => CONVERGENCE_TIMEOUT,
    };
    until(cluster, limit, what, check_converged).await?;
    until(cluster, CONVERGENCE_TIMEOUT, what, check_unhindered).await?;
    if cluster
        .newest_metadata()
        .is_some_and(|known| lacks_nodes(&known))
    {
        let first = cluster.members().first().copied().unwrap_or_default();
        let text = format!("ALTER KEYSPACE ks WITH {}", replication(2));
        statement(cluster, first, CLIENT_TIMEOUT, text).await;
        until(cluster, limit, what, check_converged).await?;
    }
    cluster.executor().note(format_args!("all are together"));
    slow_down_repair(cluster).await?;
    if cluster.members().len() < cluster.plan().nodes {
        restart_one_by_one(cluster).await?;
        // A node whose connection the last restarted node refused retries after a moment.
        cluster.executor().sleep(Duration::from_secs(1)).await;
    }
    if let Some(operator) = operator {
        operator
            .finish()
            .await
            .map_err(|why| format!("without faults, {why}"))?;
    }
    new_table_works(cluster).await?;
    // Creating the table also commits any metadata change that a crashed node left unfinished. That change
    // can start a range movement, so wait again.
    until(cluster, limit, what, check_converged).await?;
    if cluster.plan().has_general_workload() {
        let hints_delivered = cluster.executor().sleep(HINT_DELIVERY_WAIT);
        tuned::operator::check_recovery(cluster).await?;
        hints_delivered.await;
        many_tables_at_once(cluster).await?;
    } else {
        // A restarted replica delays its promises for this long, which exceeds the timeout of some plans.
        cluster.executor().sleep(Duration::from_secs(2)).await;
    }
    until(cluster, CONVERGENCE_TIMEOUT, what, check_quiescent).await?;
    cluster.executor().note(format_args!("all is quiet"));
    Ok(())
}

/// Lengthens a short repair interval. The rest of the run would otherwise consist of repairs of equal replicas.
async fn slow_down_repair(cluster: &Cluster) -> Result<(), String> {
    if cluster
        .plan()
        .repair_interval
        .is_none_or(|interval| interval >= QUIET_REPAIR_INTERVAL)
    {
        return Ok(());
    }
    let first = cluster.members().first().copied().unwrap_or_default();
    let millis = QUIET_REPAIR_INTERVAL.as_millis().to_string();
    let request = cluster.request(first, CLIENT_TIMEOUT, |node| async move {
        node.reports()
            .change_setting("repair_interval_ms", Some(&millis), None)
            .await
            .map(drop)
    });
    match request.await {
        Ok(Ok(())) => Ok(()),
        other => Err(format!(
            "without faults, a change of a setting ended as {other:?}"
        )),
    }
}

/// Restarts each member, to reveal any damage that a non-member has done to its stored metadata.
async fn restart_one_by_one(cluster: &Cluster) -> Result<(), String> {
    for index in cluster.members() {
        cluster.crash(index);
        cluster.start(index, false);
        let what = format!("the cluster does not take node {index} back");
        until(cluster, CONVERGENCE_TIMEOUT, &what, check_converged).await?;
    }
    Ok(())
}

/// Checks that, without faults, a table created through one node immediately accepts writes through every
/// node.
async fn new_table_works(cluster: &Cluster) -> Result<(), String> {
    let text = "CREATE TABLE ks.afterwards (pk int PRIMARY KEY, v int)".to_owned();
    let members = cluster.members();
    let first = members.first().copied().unwrap_or_default();
    let epoch = || cluster.newest_metadata().map(|metadata| metadata.epoch);
    let before = epoch();
    let outcome = statement(cluster, first, CLIENT_TIMEOUT, text).await;
    if !matches!(outcome, WriteOutcome::Acknowledged(_)) {
        return Err("without faults, a table cannot be made".to_owned());
    }
    // The statement has also committed an entry that a crashed node left unfinished. If that of a clone registers
    // other addresses, the original is fenced until it has repaired itself.
    if cluster.plan().disaster.is_some() && epoch() > before.map(Epoch::next) {
        let what = "the cluster does not converge after a late metadata change";
        until(cluster, MOVEMENT_TIMEOUT, what, check_converged).await?;
    }
    for index in members {
        let text = "INSERT INTO ks.afterwards (pk, v) VALUES (?, ?)".to_owned();
        let values = vec![BoundValue::Integer(index as i64), BoundValue::Integer(1)];
        let options = Options {
            consistency: Some(cluster.full_read_level()),
            ..Options::default()
        };
        let asked = |node| execute(node, true, text, values, options);
        let answer = cluster.request(index, Duration::from_secs(10), asked).await;
        if !matches!(answer, Ok(Ok(_))) {
            let summary_text = summary(&answer);
            return Err(format!(
                "without faults, a write through node {index} ended as {summary_text}"
            ));
        }
    }
    Ok(())
}

/// Checks that, without faults, no concurrent schema change starves, even if slow disks make Paxos rounds
/// longer.
async fn many_tables_at_once(cluster: &Cluster) -> Result<(), String> {
    let members = cluster.members();
    // With more replicas, scheduled repairs of these empty tables would take much of the time of a run.
    let text = format!("CREATE KEYSPACE many WITH {}", replication(1));
    statement(
        cluster,
        members.first().copied().unwrap_or_default(),
        CLIENT_TIMEOUT,
        text,
    )
    .await;
    let slow = DiskProfile {
        sync_micros: 20_000.0,
        ..DiskProfile::HEALTHY
    };
    for node in &members {
        cluster.set_disk_profile(*node, slow);
    }
    let asked = members.iter().cycle().take(TABLES_AT_ONCE).enumerate();
    let asked = asked.map(|(number, node)| {
        let text = format!("CREATE TABLE many.at_once{number} (pk int PRIMARY KEY)");
        statement(cluster, *node, CLIENT_TIMEOUT, text)
    });
    let outcomes = futures_util::future::join_all(asked).await;
    for node in members {
        cluster.set_disk_profile(node, DiskProfile::HEALTHY);
    }
    let made = |outcome: &&WriteOutcome| matches!(outcome, WriteOutcome::Acknowledged(_));
    let made = outcomes.iter().filter(made).count();
    if made < TABLES_AT_ONCE {
        return Err(format!(
            "without faults, {made} of {TABLES_AT_ONCE} tables were made at once"
        ));
    }
    Ok(())
}

/// Performs the final reads of every table from all remaining replicas. Each is done twice, through random
/// nodes: the first read repairs, and the second must agree.
async fn final_reads(cluster: &Cluster) -> Result<(), String> {
    let mut rng = Rng::stream(cluster.plan().seed, "looking", 0);
    let members = cluster.members();
    for selection in full_selections(cluster) {
        for _ in 0..2 {
            let node = rng.pick(&members).copied().unwrap_or_default();
            read_finally(cluster, node, selection.clone())
                .await
                .map_err(|why| format!("without faults, a read ended as {why}"))?;
        }
    }
    for _ in 0..2 {
        let node = rng.pick(&members).copied().unwrap_or_default();
        let read = counters::read_counters_finally(cluster, node).await;
        read.map_err(|why| format!("without faults, counters were read as {why}"))?;
    }
    for _ in 0..2 {
        let node = rng.pick(&members).copied().unwrap_or_default();
        let read = truncation::read_rows_finally(cluster, node).await;
        read.map_err(|why| format!("without faults, a truncated table was read as {why}"))?;
    }
    if cluster.plan().view_share > 0.0 {
        let node = rng.pick(&members).copied().unwrap_or_default();
        let read = views::read_view_finally(cluster, node).await;
        read.map_err(|why| format!("without faults, a view was read as {why}"))?;
    }
    let mut random_node = || rng.pick(&members).copied().unwrap_or_default();
    let settled = lwt::settle_finally(cluster, &mut random_node).await;
    settled.map_err(|why| format!("without faults, an outcome was not settled: {why}"))
}

fn record_final_tables(cluster: &Cluster) {
    let tables: Vec<Vec<String>> = cluster
        .members()
        .into_iter()
        .map(|index| {
            cluster
                .node(index)
                .map_or_default(|node| known_tables(&node))
        })
        .collect();
    lock(cluster.history()).final_tables = tables;
}

fn known_tables(node: &impl Frontend) -> Vec<String> {
    let metadata = node.metadata();
    let keyspace = metadata.keyspace("ks").ok();
    let tables = keyspace
        .into_iter()
        .flat_map(|keyspace| keyspace.tables.keys());
    tables.cloned().collect()
}

/// Compares the data of the replicas of each partition of a keyspace.
fn compare_replicas(cluster: &Cluster, name: &str) -> Vec<Violation> {
    let members = cluster.members();
    let first = members.first().and_then(|index| cluster.node(*index));
    let Some(metadata) = first.map(|node| node.metadata()) else {
        return Vec::new();
    };
    let Ok(keyspace) = metadata.keyspace(name) else {
        return Vec::new();
    };
    let now = wall_seconds(cluster) as u32;
    let mut replicas: BTreeMap<HostId, Holdings> = BTreeMap::new();
    let mut violations = Vec::new();
    for index in members {
        let Some(disk) = cluster.disk(index) else {
            continue;
        };
        let holdings = replicas.entry(cluster.host(index)).or_default();
        for schema in keyspace.tables.values() {
            let command = full_scan(schema.id, now, cluster.plan().gc_grace);
            let disk = lock(&disk);
            let Some(table) = disk.tables.get(&schema.id) else {
                continue;
            };
            match partition::read(table, &command) {
                Ok(reply) => {
                    let partitions = reply.partitions.into_iter();
                    holdings.extend(partitions.map(|mut partition| {
                        if schema.view.is_some() {
                            clear_deletion_times(&mut partition.entries);
                        }
                        let name = (schema.name.clone(), partition.key.to_vec());
                        (name, partition.entries)
                    }));
                }
                Err(error) => violations.push(Violation {
                    guarantee: "replicas equal after healing",
                    what: format!(
                        "node {index} cannot read its table {}: {error}",
                        schema.name
                    ),
                }),
            }
        }
    }
    let late_nodes = lock(cluster.history()).restored.late_nodes.clone();
    let placement = |partition: &PartitionName| {
        let (table, key) = partition;
        // A view cannot be read until it is built, so the final reads have not repaired it. They accept that
        // only if a replica is missing, which stops the build. Restored views are rebuilt by ordinary writes, and
        // are not read either.
        let schema = keyspace.tables.get(table);
        let view = schema.and_then(|schema| schema.view.as_ref());
        if view.is_some_and(|view| view.unbuilt().is_some() || name != "ks") {
            return Vec::new();
        }
        let natural = metadata.replicas(keyspace, Token::of_key(key)).natural;
        let hosts = natural.iter().map(|replica| replica.host_id);
        let left: Vec<HostId> = hosts.filter(|host| replicas.contains_key(host)).collect();
        // Compare only if the final reads have contacted, and so repaired, every remaining replica.
        let asked = match cluster.full_read_level() {
            ConsistencyLevel::All => natural.len(),
            _ => natural.len() / 2 + 1,
        };
        match schema.and_then(|schema| late_nodes.get(&schema.id)) {
            _ if left.len() != asked => Vec::new(),
            Some(late) => with_late_parts(&replicas, partition, left, late),
            None => left,
        }
    };
    violations.extend(replicas_equal_after_healing::check(&replicas, placement));
    violations.extend(only_replicas_hold::check(&replicas, |host, (_, key)| {
        metadata
            .replicas(keyspace, Token::of_key(key))
            .is_natural(host)
    }));
    for violation in &mut violations {
        violation.what = format!("in {name}, {}", violation.what);
    }
    violations
}
