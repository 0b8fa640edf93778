//! The counter workload: clients increment and read counters.

use super::call::Call;
use super::{CLIENT_TIMEOUT, Client, execute, outcome_of, rows_of, summary};
use crate::checkers::receipts::Action;
use crate::cluster::Cluster;
use crate::history::{Read, Register, Seen, Stamp, Write, WriteOutcome, integer};
use crate::plan::NodeIndex;
use quorate_query::BoundValue;
use quorate_request::{Operation, Options};
use quorate_types::ConsistencyLevel;
use quorate_types::sync::lock;
use std::time::Duration;
use uuid::{Timestamp, Uuid};

/// The index by which the receipt checker names the table.
pub(crate) const TABLE: usize = usize::MAX;
/// The CREATE statement of the counter table.
pub(crate) const CREATE: &str =
    "CREATE TABLE IF NOT EXISTS ks.counts (pk int PRIMARY KEY, n counter)";
/// The number of counters.
pub(super) const COUNTERS: i64 = 3;
/// The maximum number of attempts for an increment with an idempotency key.
const ATTEMPTS: u32 = 4;
const SELECT: &str = "SELECT pk, n FROM ks.counts";

pub(super) const fn cell_address(counter: i64) -> Register {
    Register {
        table: TABLE,
        partition: counter,
        row: 0,
        column: 0,
    }
}

impl Client {
    /// Increments or reads a random counter.
    pub(super) async fn run_counter_request(&mut self) {
        let counter = self.rng.below(COUNTERS as u64) as i64;
        if self.rng.chance(0.7) {
            self.add_to(counter).await;
        } else {
            let levels = &self.cluster.plan().read_levels;
            let level = self.rng.pick(levels).copied();
            let level = level.unwrap_or(ConsistencyLevel::Quorum);
            let node = self.random_node();
            if read(&self.cluster, node, level, Some(counter))
                .await
                .is_err()
            {
                lock(self.cluster.history()).errors += 1;
            }
        }
    }

    async fn add_to(&mut self, counter: i64) {
        let delta = self.rng.between(1, 9) as i64;
        let levels = &self.cluster.plan().write_levels;
        let level = self.rng.pick(levels).copied();
        let level = level.unwrap_or(ConsistencyLevel::Quorum);
        let text = format!("UPDATE ks.counts SET n = n + {delta} WHERE pk = {counter}");
        let index = {
            let mut history = lock(self.cluster.history());
            history.increments.push(Write {
                invoked: self.now(),
                outcome: WriteOutcome::Unknown,
                level,
                // The timestamp is unused, because a counter shard keeps the one from its creation.
                stamp: Stamp::exactly(0),
                cells: vec![(cell_address(counter), Some(delta))],
                text: text.clone(),
            });
            history.increments.len() - 1
        };
        let mut operation = self.rng.chance(0.5).then(|| Operation {
            id: self.new_idempotency_key(),
            is_repeated: false,
            may_repeat_silently: false,
            is_first: true,
        });
        for _ in 0..ATTEMPTS {
            let options = Options {
                consistency: Some(level),
                operation,
                ..Options::default()
            };
            let node = self.random_node();
            let call = Call::new(
                Action::Increment(cell_address(counter), delta),
                text.clone(),
                options,
            );
            let (answer, _) = self.ask(node, call).await;
            let (client, result) = (self.number, summary(&answer));
            let executor = self.cluster.executor();
            let again = operation.filter(|operation| operation.is_repeated);
            let again = again.map_or("", |_| " again");
            executor.note(format_args!(
                "c{client} n{node} {level:?} {text}{again}: {result}"
            ));
            let mut outcome = outcome_of(&answer, self.now());
            if outcome == WriteOutcome::Refused && !again.is_empty() {
                // A rejected retry does not determine the outcome of earlier attempts.
                outcome = WriteOutcome::Unknown;
            }
            if let Some(increment) = lock(self.cluster.history()).increments.get_mut(index) {
                increment.outcome = outcome;
            }
            let Some(unknown) = operation
                .as_mut()
                .filter(|_| outcome == WriteOutcome::Unknown)
            else {
                return;
            };
            unknown.is_repeated = true;
            let pause = Duration::from_millis(self.rng.between(1, 3_000));
            executor.sleep(pause).await;
        }
    }

    /// Returns an idempotency key: a time UUID from the client's clock.
    pub(super) fn new_idempotency_key(&mut self) -> Uuid {
        let micros = self.client_clock() as u64;
        let nanos = micros % 1_000_000 * 1_000;
        let counter = self.rng.below(1 << 14) as u16;
        let time = Timestamp::from_unix_time(micros / 1_000_000, nanos as u32, counter.into(), 14);
        Uuid::new_v1(
            time,
            &(self.number << 16)
                .to_be_bytes()
                .last_chunk()
                .copied()
                .unwrap_or_default(),
        )
    }
}

/// Reads one counter and records the result. With `None`, performs the final read of all counters.
async fn read(
    cluster: &Cluster,
    node: NodeIndex,
    level: ConsistencyLevel,
    counter: Option<i64>,
) -> Result<(), String> {
    let (text, values) = match counter {
        Some(counter) => (
            format!("{SELECT} WHERE pk = ?"),
            vec![BoundValue::Integer(counter)],
        ),
        None => (SELECT.to_owned(), Vec::new()),
    };
    let options = Options {
        consistency: Some(level),
        ..Options::default()
    };
    let invoked = cluster.executor().now_micros();
    let sent = text.clone();
    let asked = |node| execute(node, false, sent, values, options);
    let page = rows_of(cluster.request(node, CLIENT_TIMEOUT, asked).await)?;
    let counts: Vec<(i64, i64)> = page
        .rows
        .iter()
        .filter_map(|row| {
            let value = |at: usize| integer(row.get(at)?.as_deref()?);
            value(0).zip(value(1))
        })
        .collect();
    let executor = cluster.executor();
    executor.note(format_args!("n{node} {level:?} {text}: {counts:?}"));
    let wanted = counter.map_or(0..COUNTERS, |counter| counter..counter + 1);
    let cells = wanted.map(|counter| {
        let shown = counts.iter().find(|(key, _)| *key == counter);
        let seen = shown.map(|(_, value)| Seen {
            value: *value,
            timestamp: 0,
        });
        (cell_address(counter), seen)
    });
    lock(cluster.history()).counted.push(Read {
        invoked,
        completed: executor.now_micros(),
        level,
        cells: cells.collect(),
        is_final: counter.is_none(),
        text,
    });
    Ok(())
}

/// Reads all counters from all remaining replicas, through a running node.
pub(crate) async fn read_counters_finally(
    cluster: &Cluster,
    node: NodeIndex,
) -> Result<(), String> {
    read(cluster, node, cluster.full_read_level(), None).await
}
