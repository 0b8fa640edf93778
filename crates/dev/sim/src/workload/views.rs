//! The view workload: clients move rows between the partitions of a materialized view, which is created while
//! they run.

use super::call::Call;
use super::{CLIENT_TIMEOUT, Client, execute, outcome_of, rows_of, summary};
use crate::checkers::receipts::Action;
use crate::cluster::Cluster;
use crate::history::{Move, ViewRead, WriteOutcome, integer};
use crate::plan::NodeIndex;
use crate::rng::Rng;
use crate::workload::schema;
use quorate_request::Options;
use quorate_types::ConsistencyLevel;
use quorate_types::sync::lock;
use std::time::Duration;

/// The index by which the receipt checker names the table.
pub(crate) const TABLE: usize = 22;
/// The CREATE statement of the base table.
pub(crate) const CREATE: &str =
    "CREATE TABLE IF NOT EXISTS ks.viewed (pk bigint PRIMARY KEY, g int, mark bigint)";
const CREATE_VIEW: &str = "CREATE MATERIALIZED VIEW IF NOT EXISTS ks.grouped AS SELECT * FROM ks.viewed \
    WHERE g IS NOT NULL AND pk IS NOT NULL PRIMARY KEY (g, pk)";
/// The number of rows that are overwritten repeatedly.
const ROWS: u64 = 6;
const GROUPS: u64 = 3;
/// The maximum time for deleting stale view entries when there are no faults.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);

impl Client {
    /// Moves a row, deletes it, inserts a row that is never overwritten, or reads a partition of the view.
    pub(super) async fn run_view_request(&mut self) {
        let (node, group) = (self.random_node(), self.rng.below(GROUPS) as i64);
        if self.rng.chance(0.4) {
            return read_group(&self.cluster, node, group).await;
        }
        self.values += 1;
        let mark = (self.values << 8 | self.number) as i64;
        let (timestamp, kind) = (self.client_clock(), self.rng.below(8));
        let row = if kind < 3 {
            mark
        } else {
            self.rng.below(ROWS) as i64
        };
        let insert = format!("INSERT INTO ks.viewed (pk, g, mark) VALUES ({row}, {group}, {mark})");
        let (text, group) = match kind {
            0 if self.cluster.plan().conditional_share > 0.0 => {
                (format!("{insert} IF NOT EXISTS"), Some(group))
            }
            7 => (
                format!("DELETE FROM ks.viewed USING TIMESTAMP {timestamp} WHERE pk = {row}"),
                None,
            ),
            _ => (format!("{insert} USING TIMESTAMP {timestamp}"), Some(group)),
        };
        let index = {
            let moves = &mut lock(self.cluster.history()).base_writes;
            moves.push(Move {
                row,
                group,
                mark,
                timestamp,
                invoked: self.now(),
                outcome: WriteOutcome::Unknown,
            });
            moves.len() - 1
        };
        let options = Options {
            serial_consistency: text.contains(" IF ").then_some(ConsistencyLevel::Serial),
            ..at(ConsistencyLevel::Quorum)
        };
        let call = Call::new(Action::change(TABLE, row), text.clone(), options);
        let (answer, _) = self.ask(node, call).await;
        let (client, result) = (self.number, summary(&answer));
        let executor = self.cluster.executor();
        executor.note(format_args!("c{client} n{node} {text}: {result}"));
        if let Some(one) = lock(self.cluster.history()).base_writes.get_mut(index) {
            one.outcome = outcome_of(&answer, self.now());
        }
    }
}

fn at(level: ConsistencyLevel) -> Options {
    Options {
        consistency: Some(level),
        ..Options::default()
    }
}

async fn select(
    cluster: &Cluster,
    node: NodeIndex,
    level: ConsistencyLevel,
    text: &str,
) -> Result<Vec<Vec<i64>>, String> {
    // A slow read of a view ends its page early.
    let all_pages = async {
        let (mut rows, mut options) = (Vec::new(), at(level));
        loop {
            let (text, sent) = (text.to_owned(), options.clone());
            let asked = |node| execute(node, false, text, Vec::new(), sent);
            let page = rows_of(cluster.request(node, CLIENT_TIMEOUT, asked).await)?;
            rows.extend(page.rows);
            options.paging_state = page.paging_state;
            if options.paging_state.is_none() {
                return Ok(rows);
            }
        }
    };
    let rows = all_pages.await.map(|rows| {
        let rows = rows.iter().map(|row| {
            row.iter()
                .flatten()
                .filter_map(|one| integer(one))
                .collect()
        });
        let mut rows: Vec<Vec<i64>> = rows.collect();
        rows.sort();
        rows
    });
    let executor = cluster.executor();
    executor.note(format_args!("n{node} {level:?} {text}: {rows:x?}"));
    rows
}

/// Reads a partition of the view, and records its rows if the read succeeds.
async fn read_group(cluster: &Cluster, node: NodeIndex, group: i64) {
    let text = format!("SELECT pk, mark FROM ks.grouped WHERE g = {group}");
    let invoked = cluster.executor().now_micros();
    if let Ok(rows) = select(cluster, node, ConsistencyLevel::Quorum, &text).await {
        let rows = rows.iter();
        let rows = rows.filter_map(|row| Some((*row.first()?, *row.get(1)?)));
        lock(cluster.history()).view_reads.push(ViewRead {
            group,
            invoked,
            completed: cluster.executor().now_micros(),
            rows: rows.collect(),
        });
    }
}

/// Creates the view at a random time during the workload, retrying until that is acknowledged.
pub(crate) async fn make_view(cluster: Cluster) {
    let mut rng = Rng::stream(cluster.plan().seed, "viewing", 0);
    let mut pause = rng.below(cluster.plan().fault_time.as_micros() as u64 / 2);
    loop {
        cluster.executor().sleep(Duration::from_micros(pause)).await;
        let (node, text) = (rng.index(cluster.plan().nodes), CREATE_VIEW.to_owned());
        let made = schema::statement(&cluster, node, schema::CLIENT_TIMEOUT, text);
        if let WriteOutcome::Acknowledged(_) = made.await {
            return;
        }
        pause = 200_000;
    }
}

/// Reads the view and its base table from all remaining replicas, through a running node. The view cannot
/// finish building if a replica is missing.
pub(crate) async fn read_view_finally(cluster: &Cluster, node: NodeIndex) -> Result<(), String> {
    let level = cluster.full_read_level();
    let base = select(cluster, node, level, "SELECT pk, g, mark FROM ks.viewed").await?;
    let view = match select(cluster, node, level, "SELECT pk, g, mark FROM ks.grouped").await {
        Err(why) if why.contains("being built") && level != ConsistencyLevel::All => return Ok(()),
        read => read?,
    };
    for group in 0..GROUPS as i64 {
        read_group(cluster, node, group).await;
    }
    // Let the cleanup finish, because the replicas are compared next.
    cluster.executor().sleep(CLEANUP_TIMEOUT).await;
    if level == ConsistencyLevel::All {
        lock(cluster.history()).view_and_base = Some((view, base));
    }
    Ok(())
}
