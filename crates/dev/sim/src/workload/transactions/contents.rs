//! Reads the transactional tables without transactions: their rows by scans, and their locks and records from the disks.

use super::bank::ACCOUNTS;
use super::request::{Rows, integer_in};
use super::teams::TEAMS;
use super::{PAIR_PARTITIONS, PAIRS, ROWS, TABLES};
use crate::checkers::full_scan;
use crate::cluster::Cluster;
use crate::cluster::convergence::until;
use crate::history::integer;
use crate::history::transactions::{Lists, Reading, RowKey, Value};
use crate::plan::NodeIndex;
use crate::workload::restore_source::Source;
use crate::workload::{CLIENT_TIMEOUT, execute, rows_of};
use bytes::Bytes;
use quorate_data::paxos_state::{PaxosState, TransactionState};
use quorate_data::{ReadCommand, ReadTarget, partition};
use quorate_request::Options;
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, TableId, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time within which a healthy cluster must finish or abort every transaction.
const RESOLUTION_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest time by which a point-in-time restore cuts transactional tables before the requested time. The cut
/// is five seconds earlier, and ballots can be two seconds ahead of the clocks after a restart.
const CUT_PRECEDES_BY: Duration = Duration::from_secs(7);
/// The columns of [`select`].
const COLUMNS: &str = "k, c, l, balance, shift";

/// Returns a query for a partition or for a whole table.
pub(super) fn select(keyspace: &str, table: usize, partition: Option<i64>) -> String {
    let filter = partition.map_or_default(|partition| format!(" WHERE k = {partition}"));
    format!(
        "SELECT {COLUMNS} FROM {keyspace}.{}{filter}",
        TABLES.get(table).unwrap_or(&PAIRS)
    )
}

/// Returns the rows of all pages of a query.
pub(super) async fn query(
    cluster: &Cluster,
    node: NodeIndex,
    text: &str,
    level: ConsistencyLevel,
) -> Result<Rows, String> {
    let mut rows = Vec::new();
    let mut paging_state = None;
    loop {
        let options = Options {
            consistency: Some(level),
            paging_state,
            ..Options::default()
        };
        let read = |node| execute(node, false, text.to_owned(), Vec::new(), options);
        let page = rows_of(cluster.request(node, CLIENT_TIMEOUT, read).await)
            .map_err(|why| format!("'{text}' ended as {why}"))?;
        rows.extend(page.rows);
        paging_state = page.paging_state;
        if paging_state.is_none() {
            return Ok(rows);
        }
    }
}

pub(super) fn value_in(cells: &[Option<Bytes>], column: usize) -> Option<Value> {
    integer_in(cells, column).map(|value| value as Value)
}

/// Decodes a `list<bigint>`: the number of elements in four bytes, then each element after its length in four bytes.
pub(super) fn list_in(cells: &[Option<Bytes>], column: usize) -> Vec<Value> {
    let elements = cells
        .get(column)
        .and_then(|cell| cell.as_deref()?.get(4..))
        .unwrap_or_default();
    elements
        .chunks(12)
        .filter_map(|element| Some(integer(element.get(4..)?)? as Value))
        .collect()
}

fn key_of(table: usize, cells: &[Option<Bytes>]) -> Option<RowKey> {
    Some(RowKey {
        table,
        partition: integer_in(cells, 0)?,
        row: integer_in(cells, 1)?,
    })
}

/// Returns the lists in the result of a [`select`].
pub(super) fn lists_in(table: usize, rows: &Rows) -> Lists {
    let lists = rows
        .iter()
        .filter_map(|cells| Some((key_of(table, cells)?, list_in(cells, 2))));
    lists.filter(|(key, _)| key.row < ROWS).collect()
}

/// Returns the values in each partition of the truncated table.
pub(super) fn pairs_in(rows: &Rows) -> [BTreeSet<Value>; 2] {
    PAIR_PARTITIONS.map(|partition| {
        let rows = rows
            .iter()
            .filter(|cells| integer_in(cells, 0) == Some(partition));
        rows.filter_map(|cells| value_in(cells, 1)).collect()
    })
}

/// Records the contents of `ks`, which no transaction may be writing.
pub(crate) async fn record_live(
    cluster: &Cluster,
    node: NodeIndex,
    level: ConsistencyLevel,
) -> Result<(), String> {
    let now = cluster.executor().now_micros();
    record(cluster, node, "ks", level, (now, now)).await
}

/// Records the contents of a restored keyspace. It reads at ONE, because every replica must be complete without read
/// repair. The last argument is the start and the end of the snapshot or backup.
pub(crate) async fn record_restored(
    cluster: &Cluster,
    node: NodeIndex,
    keyspace: &str,
    source: &Source,
    (mut began, ended): (u64, u64),
) -> Result<(), String> {
    if matches!(source, Source::PointInTime(..)) {
        began = began.saturating_sub(CUT_PRECEDES_BY.as_micros() as u64);
    }
    record(
        cluster,
        node,
        keyspace,
        ConsistencyLevel::One,
        (began, ended),
    )
    .await
}

async fn record(
    cluster: &Cluster,
    node: NodeIndex,
    keyspace: &str,
    level: ConsistencyLevel,
    period: (u64, u64),
) -> Result<(), String> {
    let mut lists = Lists::new();
    let mut rows = BTreeMap::new();
    for table in 0..TABLES.len() {
        let result = query(cluster, node, &select(keyspace, table, None), level).await?;
        lists.extend(lists_in(table, &result));
        rows.extend(
            result
                .into_iter()
                .filter_map(|cells| Some((key_of(table, &cells)?, cells))),
        );
    }
    let pairs = query(
        cluster,
        node,
        &format!("SELECT k, c FROM {keyspace}.{PAIRS}"),
        level,
    )
    .await?;
    let cell = |key: RowKey, column| integer_in(rows.get(&key)?, column);
    let history = &mut lock(cluster.history()).transactions;
    history.copies.push(reading(keyspace, period, lists));
    history.audits.push(reading(
        keyspace,
        period,
        ACCOUNTS.map(|account| cell(account, 3)).to_vec(),
    ));
    history
        .rosters
        .extend(TEAMS.map(|team| reading(keyspace, period, team.map(|member| cell(member, 4)))));
    history
        .restored_pairs
        .push(reading(keyspace, period, pairs_in(&pairs)));
    Ok(())
}

fn reading<T>(keyspace: &str, (invoked, completed): (u64, u64), result: T) -> Reading<T> {
    Reading {
        invoked,
        completed,
        text: format!("the keyspace {keyspace}"),
        result,
    }
}

/// Returns the transaction state that a node has stored for each partition key of a table.
pub(crate) fn stored_states(
    cluster: &Cluster,
    node: NodeIndex,
    table: TableId,
) -> Vec<(Bytes, TransactionState)> {
    let command = ReadCommand {
        target: ReadTarget::PaxosStates(TokenRange::FULL),
        ..full_scan(table, 0, Duration::ZERO)
    };
    let reply = cluster
        .disk(node)
        .and_then(|disk| partition::read(lock(&disk).tables.get(&table)?, &command).ok());
    let partitions = reply.into_iter().flat_map(|reply| reply.partitions);
    let states = partitions.filter_map(|partition| {
        let state = PaxosState::read(&partition.entries.last()?.fragment, None).ok()?;
        Some((partition.key, *state.accepted?.transactions?))
    });
    states.collect()
}

/// Waits until no member has a marker or a drain, or stores a lock or a record in any table.
pub(crate) async fn wait_until_unlocked(cluster: &Cluster) -> Result<(), String> {
    let is_unlocked = |cluster: &Cluster| {
        for index in cluster.members() {
            let Some(node) = cluster.node(index) else {
                continue;
            };
            if let Some(marker) = node.consistency().unfinished_partitions().first() {
                return Err(format!("node {index} has a marker for {marker:?}"));
            }
            let metadata = node.current_metadata();
            if let Some(drain) = metadata.transactions.drains.values().next() {
                return Err(format!("node {index} pauses transactions for {drain:?}"));
            }
            for table in metadata
                .keyspaces
                .values()
                .flat_map(|keyspace| keyspace.tables.values())
            {
                let mut states = stored_states(cluster, index, table.id).into_iter();
                if let Some(open) =
                    states.find(|(_, state)| state.lock.is_some() || !state.records.is_empty())
                {
                    return Err(format!(
                        "node {index} has no marker for {open:?} in {}",
                        table.full_name()
                    ));
                }
            }
        }
        Ok(())
    };
    until(
        cluster,
        RESOLUTION_TIMEOUT,
        "a transaction does not end",
        is_unlocked,
    )
    .await
}
