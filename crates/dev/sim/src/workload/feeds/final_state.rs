//! Collects the tables and their feeds after the faults, and passes them to the checker.

use super::member::Member;
use super::{Consumer, define, enabling_statement};
use crate::checkers::feeds::FeedCheck;
use crate::checkers::{Violation, full_scan};
use crate::cluster::convergence::until;
use crate::cluster::{Cluster, index_of};
use crate::history::feeds::{AMOUNT, Contents, FeedTable, integer_at};
use crate::plan::{FeedPlan, NodeIndex};
use crate::rng::Rng;
use crate::workload::transactions::contents::wait_until_unlocked;
use crate::workload::{CLIENT_TIMEOUT, execute, rows_of};
use quorate_cluster::batches_table_id;
use quorate_data::{Mutation, partition};
use quorate_feed::Start;
use quorate_request::Options;
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, Epoch};
use std::collections::BTreeSet;
use std::time::Duration;

/// Covers the replay of logged batches, and the 30 seconds for which a change with a future ID waits.
const PUBLICATION_TIMEOUT: Duration = Duration::from_secs(90);
/// A node postpones a rescan while it still takes a replica for silent.
const RESCAN_ATTEMPTS: u32 = 5;

/// Waits until no write is in a batch log, a hint or an outbox, and until the nodes that have left may be stopped.
pub(crate) async fn wait_until_published(cluster: &Cluster) -> Result<(), String> {
    let is_published = |cluster: &Cluster| {
        let members = cluster.members();
        for index in cluster.indices().filter(|index| cluster.has_left(*index)) {
            if cluster
                .node(index)
                .is_some_and(|node| !node.movements().has_retired())
            {
                check_disk(cluster, index, &members)?;
            }
        }
        for node in members.iter().filter_map(|index| cluster.node(*index)) {
            let metadata = node.current_metadata();
            if let Some(host) = metadata
                .feeds
                .departed
                .iter()
                .find(|host| cluster.node(index_of(**host)).is_none())
            {
                return Err(format!("the loss of node {host} is not recorded"));
            }
        }
        members
            .iter()
            .try_for_each(|index| check_disk(cluster, *index, &members))
    };
    until(
        cluster,
        PUBLICATION_TIMEOUT,
        "changes are not published",
        is_published,
    )
    .await
}

fn check_disk(cluster: &Cluster, index: NodeIndex, members: &[NodeIndex]) -> Result<(), String> {
    let disk = cluster.disk(index).ok_or("no such node")?;
    let disk = lock(&disk);
    if let Some(outbox) = disk
        .tables
        .values()
        .find_map(|table| table.outboxes.summaries().pop())
    {
        return Err(format!("node {index} has {outbox:?}"));
    }
    let targets = cluster
        .indices()
        .filter(|target| members.contains(target) || cluster.has_left(*target));
    if targets
        .filter_map(|target| disk.hints.get(&cluster.host(target)))
        .any(|queue| !queue.hints.is_empty())
    {
        return Err(format!("node {index} has hints"));
    }
    let id = batches_table_id();
    let batches = disk
        .tables
        .get(&id)
        .and_then(|table| partition::read(table, &full_scan(id, 0, Duration::ZERO)).ok());
    let mut batches = batches.into_iter().flat_map(|reply| reply.partitions);
    if batches.any(|batch| !Mutation::of_copy(id, Epoch::NONE, batch).only_deletes()) {
        return Err(format!("node {index} has a logged batch"));
    }
    Ok(())
}

/// Reads a whole table. A serial read cannot scan, so it visits each partition that a client has tried to write.
async fn read_table(
    cluster: &Cluster,
    node: NodeIndex,
    table: FeedTable,
    level: ConsistencyLevel,
) -> Result<Contents, String> {
    let partitions: BTreeSet<i64> = lock(cluster.history())
        .feeds
        .writes
        .iter()
        .flat_map(|write| write.partitions.clone())
        .collect();
    let mut contents = Contents::new();
    let filters = if level.is_serial() {
        partitions
            .iter()
            .map(|k| format!(" WHERE k = {k}"))
            .collect()
    } else {
        vec![String::new()]
    };
    for filter in filters {
        let text = format!("SELECT k, c, amount FROM ks.{}{filter}", table.name());
        let mut options = Options {
            consistency: Some(level),
            ..Options::default()
        };
        loop {
            let ask = |node| execute(node, false, text.clone(), Vec::new(), options.clone());
            let page = rows_of(cluster.request(node, CLIENT_TIMEOUT, ask).await)
                .map_err(|why| format!("without faults, '{text}' ended as {why}"))?;
            contents.extend(page.rows.iter().filter_map(|row| {
                Some((
                    (integer_at(row, 0)?, integer_at(row, 1)?),
                    integer_at(row, AMOUNT)?,
                ))
            }));
            options.paging_state = page.paging_state;
            if options.paging_state.is_none() {
                break;
            }
        }
    }
    Ok(contents)
}

/// Runs after the faults. The outboxes must become empty, and every consumer must reach the end of its feed.
pub(crate) async fn finish(
    cluster: &Cluster,
    plan: FeedPlan,
    mut consumers: Vec<Consumer>,
) -> Result<Vec<Violation>, String> {
    let mut rng = Rng::stream(cluster.plan().seed, "feed ends", 0);
    let mut random_node = || rng.pick(&cluster.members()).copied().unwrap_or_default();
    if let Some(table) = plan.enabled_late {
        define(cluster, enabling_statement(plan, table)).await?;
    }
    for table in FeedTable::EVERY {
        // This decides the open proposals.
        read_table(cluster, random_node(), table, ConsistencyLevel::Serial).await?;
    }
    wait_until_unlocked(cluster).await?;
    wait_until_published(cluster).await?;
    // A lease from a wrong clock can last for hours.
    if plan.members > 0 && !cluster.plan().has_wrong_clocks {
        let last = Member::new(cluster, plan, plan.members);
        last.take_over(random_node()).await?;
    }
    let level = cluster.full_read_level();
    let lacks_replica = level != ConsistencyLevel::All;
    consumers.retain(|consumer| !(lacks_replica && consumer.is_scanning()));
    let metadata = cluster.newest_metadata().ok_or("no node is running")?;
    let mut violations = Vec::new();
    for table in FeedTable::EVERY {
        let last = Consumer::new(cluster, "ks", table, Start::Oldest, false);
        let mut deliveries = Vec::new();
        for consumer in consumers
            .iter()
            .filter(|consumer| consumer.table == table)
            .chain([&last])
        {
            consumer.catch_up(random_node()).await?;
            for _ in 0..RESCAN_ATTEMPTS {
                if !lacks_replica && consumer.awaits_rescan() {
                    cluster.executor().sleep(Duration::from_secs(1)).await;
                    consumer.catch_up(random_node()).await?;
                }
            }
            deliveries.push(consumer.delivery());
        }
        let contents = read_table(cluster, random_node(), table, level).await?;
        let log = last.delivery();
        let history = &mut lock(cluster.history()).feeds;
        history.published += log.changes().count();
        let check = FeedCheck {
            plan: cluster.plan(),
            feeds: plan,
            history,
            losses: &lock(cluster.receipts()),
            lacks_replica,
            table,
            schema: metadata
                .table("ks", table.name())
                .map_err(|error| error.to_string())?,
            contents: &contents,
            log: &log,
            deliveries: &deliveries,
        };
        violations.extend(check.violations());
    }
    Ok(violations)
}

/// Checks that each table of a restored keyspace has a new, empty feed, if it had one.
pub(crate) async fn check_restored(
    cluster: &Cluster,
    plan: FeedPlan,
    node: NodeIndex,
    keyspace: &str,
) -> Result<(), String> {
    let metadata = cluster.newest_metadata().ok_or("no node is running")?;
    for table in FeedTable::EVERY {
        let has_feed = metadata
            .table(keyspace, table.name())
            .is_ok_and(|table| table.options.cdc.is_some());
        // A backup may omit a table that was truncated meanwhile.
        if has_feed || ![plan.enabled_late, plan.truncated].contains(&Some(table)) {
            let consumer = Consumer::new(cluster, keyspace, table, Start::Oldest, false);
            consumer.catch_up(node).await?;
            if let Some((_, change)) = consumer.delivery().changes().next() {
                return Err(format!(
                    "the feed of {keyspace}.{} has the change {}",
                    table.name(),
                    change.id
                ));
            }
        }
    }
    Ok(())
}
