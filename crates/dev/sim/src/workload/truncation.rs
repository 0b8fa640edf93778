//! The truncation workload: clients use a table that is truncated repeatedly.

use super::call::Call;
use super::{CLIENT_TIMEOUT, Client, execute, outcome_of, rows_of, summary};
use crate::checkers::receipts::Action;
use crate::cluster::Cluster;
use crate::history::{FilledRow, Read, Register, Seen, WriteOutcome, integer};
use crate::plan::NodeIndex;
use crate::rng::Rng;
use crate::workload::schema;
use quorate_request::Options;
use quorate_types::ConsistencyLevel;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The index by which the receipt checker names the table.
pub(crate) const TABLE: usize = 21;
/// The CREATE statement of the table.
pub(crate) const CREATE: &str =
    "CREATE TABLE IF NOT EXISTS ks.emptied (pk int, c bigint, PRIMARY KEY (pk, c))";
pub(super) const PARTITIONS: u64 = 2;
/// The mean time between truncations.
const PAUSE_MICROS: f64 = 1_500_000.0;

pub(super) const fn cell_address(partition: i64, row: i64) -> Register {
    Register {
        table: usize::MAX,
        partition,
        row,
        column: 0,
    }
}

impl Client {
    /// Inserts a unique row, or reads a partition.
    pub(super) async fn fill(&mut self) {
        let partition = self.rng.below(PARTITIONS) as i64;
        let node = self.random_node();
        if self.rng.chance(0.4) {
            let read = read(&self.cluster, node, ConsistencyLevel::Quorum, partition);
            let is_answered = read.await.is_ok();
            lock(self.cluster.history()).errors += u64::from(!is_answered);
            return;
        }
        self.values += 1;
        let row = (self.values << 8 | self.number) as i64;
        let index = {
            let mut history = lock(self.cluster.history());
            history.filled.push(FilledRow {
                partition,
                row,
                invoked: self.now(),
                ended: None,
                outcome: WriteOutcome::Unknown,
            });
            history.filled.len() - 1
        };
        let text = format!("INSERT INTO ks.emptied (pk, c) VALUES ({partition}, {row})");
        let options = Options {
            consistency: Some(ConsistencyLevel::Quorum),
            ..Options::default()
        };
        let call = Call::new(Action::change(TABLE, partition), text.clone(), options);
        let (answer, _) = self.ask(node, call).await;
        let (client, now) = (self.number, self.now());
        let executor = self.cluster.executor();
        executor.note(format_args!(
            "c{client} n{node} {text}: {}",
            summary(&answer)
        ));
        if let Some(filled) = lock(self.cluster.history()).filled.get_mut(index) {
            filled.outcome = outcome_of(&answer, now);
            filled.ended = answer.is_ok().then_some(now);
        }
    }
}

/// Reads a partition and records its rows.
async fn read(
    cluster: &Cluster,
    node: NodeIndex,
    level: ConsistencyLevel,
    partition: i64,
) -> Result<(), String> {
    let text = format!("SELECT c FROM ks.emptied WHERE pk = {partition}");
    let options = Options {
        consistency: Some(level),
        ..Options::default()
    };
    let invoked = cluster.executor().now_micros();
    let sent = text.clone();
    let asked = |node| execute(node, false, sent, Vec::new(), options);
    let page = rows_of(cluster.request(node, CLIENT_TIMEOUT, asked).await)?;
    let rows = page.rows.iter();
    let rows: Vec<i64> = rows
        .filter_map(|row| integer(row.first()?.as_deref()?))
        .collect();
    let executor = cluster.executor();
    executor.note(format_args!("n{node} {level:?} {text}: {rows:x?}"));
    let seen = |row: i64| Seen {
        value: row,
        timestamp: 0,
    };
    let cells = rows
        .into_iter()
        .map(|row| (cell_address(partition, row), Some(seen(row))));
    // This extra cell identifies the partition even if the result is empty.
    let cells = cells.chain([(cell_address(partition, 0), None)]);
    lock(cluster.history()).refilled.push(Read {
        invoked,
        completed: executor.now_micros(),
        level,
        cells: cells.collect(),
        is_final: false,
        text,
    });
    Ok(())
}

/// Reads all partitions from all remaining replicas, through a running node.
pub(crate) async fn read_rows_finally(cluster: &Cluster, node: NodeIndex) -> Result<(), String> {
    for partition in 0..PARTITIONS as i64 {
        read(cluster, node, cluster.full_read_level(), partition).await?;
    }
    Ok(())
}

/// Truncates the table until `stopped`.
pub(crate) async fn truncate_repeatedly(cluster: Cluster, stopped: Arc<Mutex<bool>>) {
    let mut rng = Rng::stream(cluster.plan().seed, "emptying", 0);
    let executor = cluster.executor();
    loop {
        let pause = Duration::from_micros(rng.exponential(PAUSE_MICROS) as u64);
        executor.sleep(pause).await;
        if *lock(&stopped) {
            return;
        }
        let (node, invoked) = (rng.index(cluster.plan().nodes), executor.now_micros());
        let text = "TRUNCATE ks.emptied".to_owned();
        let truncated = schema::statement(&cluster, node, schema::CLIENT_TIMEOUT, text);
        if let WriteOutcome::Acknowledged(at) = truncated.await {
            lock(cluster.history()).truncated.push((invoked, at));
        }
    }
}
