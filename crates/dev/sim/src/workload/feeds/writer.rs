//! The clients that write to tables with change feeds.

use super::has_feed;
use crate::checkers::receipts::Action;
use crate::cluster::Cluster;
use crate::history::feeds::{FeedTable, FeedWrite, WriteKind};
use crate::history::transactions::TransactionOutcome;
use crate::plan::{FeedPlan, NodeIndex};
use crate::workload::call::Call;
use crate::workload::transactions::request::{Kind, outcome_of};
use crate::workload::{Client, summary};
use quorate_query::BatchKind;
use quorate_request::{Operation, Options};
use quorate_types::ConsistencyLevel;
use quorate_types::sync::lock;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A size that does not fit into the row of a segment.
pub(crate) const LARGE_BYTES: usize = 3_000;

pub(crate) struct FeedWriter(Client);

impl FeedWriter {
    pub(crate) fn new(cluster: &Cluster, number: u64, stopped: Arc<Mutex<bool>>) -> Self {
        Self(Client::new(cluster.clone(), 300 + number, stopped))
    }

    /// Sends random writes until the client is stopped.
    pub(super) async fn work(mut self, plan: FeedPlan) {
        while !*lock(&self.0.stopped) {
            // A write that directly follows another tests their order.
            let mean = if self.0.rng.chance(0.2) {
                100
            } else {
                plan.think_time.as_micros()
            };
            let pause = Duration::from_micros(1 + self.0.rng.exponential(mean as f64) as u64);
            self.0.cluster.executor().sleep(pause).await;
            let write = self.random_write(plan);
            let attempts = if write.uses_paxos() && self.0.rng.chance(0.5) {
                3
            } else {
                1
            };
            let coordinators: Vec<_> = (0..attempts).map(|_| self.0.random_node()).collect();
            let changes_other_rows = self.0.rng.chance(0.4);
            self.send(write, &coordinators, changes_other_rows).await;
        }
    }

    fn random_write(&mut self, plan: FeedPlan) -> FeedWrite {
        use FeedTable::{Plain, Transactional};
        let Client { rng, cluster, .. } = &mut self.0;
        let (table, kind, partitions) = match rng.below(20) {
            0..=6 => (Plain, WriteKind::Unlogged, 1),
            7 => (Plain, WriteKind::Unlogged, 3),
            8..=9 => (Plain, WriteKind::Logged, 3),
            10..=12 => (Plain, WriteKind::Lwt, 1),
            13 => (Plain, WriteKind::RefusedLwt, 1),
            14 => (Transactional, WriteKind::Unlogged, 1),
            15 => (Transactional, WriteKind::Lwt, 1),
            16 => (Transactional, WriteKind::RefusedTransaction, 2),
            _ => (Transactional, WriteKind::Transaction, 3),
        };
        let partitions: BTreeSet<i64> = (0..partitions)
            .map(|_| rng.below(plan.partitions) as i64)
            .collect();
        let level = rng.pick(&cluster.plan().write_levels).copied();
        FeedWrite {
            table,
            partitions: partitions.into_iter().collect(),
            filler_bytes: if rng.chance(plan.large_share) {
                LARGE_BYTES
            } else {
                0
            },
            ..FeedWrite::new(kind, 0, level.unwrap_or(ConsistencyLevel::Quorum))
        }
    }

    /// Sends a write and records it. While its outcome is unknown, it is retried through the next coordinator, with an
    /// idempotency key.
    pub(crate) async fn send(
        &mut self,
        mut write: FeedWrite,
        coordinators: &[NodeIndex],
        changes_other_rows: bool,
    ) -> TransactionOutcome {
        let cluster = self.0.cluster.clone();
        let first = coordinators.first().and_then(|node| cluster.node(*node));
        write.invoked = self.0.now();
        write.follows_enabling =
            first.is_some_and(|node| has_feed(&node.current_metadata(), write.table));
        let number = lock(cluster.history()).feeds.writes.len();
        lock(cluster.history()).feeds.writes.push(write.clone());
        let (mut call, kind) = self.call(&write, number, changes_other_rows);
        let key = (coordinators.len() > 1).then(|| self.0.new_idempotency_key());
        for (attempt, node) in coordinators.iter().enumerate() {
            call.options.operation = key.map(|id| Operation {
                id,
                is_repeated: attempt > 0,
                may_repeat_silently: false,
                is_first: true,
            });
            cluster
                .executor()
                .note(format_args!("W{number} through n{node}: {write:?}"));
            let answer = cluster
                .request(*node, self.0.timeout(), |node| call.clone().execute(node))
                .await;
            write.outcome = outcome_of(&answer, kind, attempt > 0, self.0.now());
            // After an error, some of a batch's mutations may still have been sent.
            if !write.uses_paxos() && write.partitions.len() > 1 && matches!(answer, Ok(Err(_))) {
                write.outcome = TransactionOutcome::Unknown;
            }
            let answer = summary(&answer.map(|answer| answer.map_err(|failure| failure.error)));
            cluster
                .executor()
                .note(format_args!("W{number} is {:?}: {answer}", write.outcome));
            if write.outcome != TransactionOutcome::Unknown {
                break;
            }
        }
        if let Some(recorded) = lock(cluster.history()).feeds.writes.get_mut(number) {
            recorded.outcome = write.outcome;
        }
        write.outcome
    }

    fn call(&mut self, write: &FeedWrite, number: usize, changes_other_rows: bool) -> (Call, Kind) {
        let table = format!("ks.{}", write.table.name());
        let filler: String = (0..write.filler_bytes)
            .map(|_| char::from(b'a' + self.0.rng.below(26) as u8))
            .collect();
        let condition = if write.kind == WriteKind::Lwt {
            " IF NOT EXISTS"
        } else {
            ""
        };
        let mut statements = Vec::new();
        for k in &write.partitions {
            statements.push(format!("INSERT INTO {table} (k, c, amount, filler) VALUES ({k}, {number}, {number}, '{filler}'){condition}"));
            if write.kind == WriteKind::RefusedLwt {
                statements.push(format!(
                    "UPDATE {table} SET amount = 0 WHERE k = {k} AND c = -9 IF EXISTS"
                ));
            } else if changes_other_rows {
                statements.push(self.other_statement(&table, *k, number));
            }
        }
        let kind = match write.kind {
            WriteKind::Unlogged | WriteKind::Logged => Kind::Write,
            WriteKind::Lwt | WriteKind::RefusedLwt => Kind::Lwt,
            WriteKind::Transaction | WriteKind::RefusedTransaction => {
                let not = if write.kind == WriteKind::Transaction {
                    ""
                } else {
                    "NOT "
                };
                statements = vec![format!(
                    "BEGIN TRANSACTION LET r = (SELECT * FROM {table} WHERE k = {} AND c = -9); \
                     IF r IS {not}NULL THEN {}; END IF COMMIT TRANSACTION",
                    number % 3,
                    statements.join("; ")
                )];
                Kind::Transaction
            }
        };
        let options = Options {
            consistency: Some(write.level),
            receipt: self.0.rng.chance(0.5),
            ..Options::default()
        };
        let mut call = Call::new(Action::Read(None), String::new(), options);
        call.statements = statements
            .into_iter()
            .map(|text| (text, Vec::new()))
            .collect();
        if write.kind == WriteKind::Logged {
            call.batch = BatchKind::Logged;
        }
        (call, kind)
    }

    /// Returns a statement that overwrites a shared row, or deletes the rows of other writes.
    fn other_statement(&mut self, table: &str, k: i64, number: usize) -> String {
        let shared = -1 - self.0.rng.below(2) as i64;
        match self.0.rng.below(40) {
            0 => format!("DELETE FROM {table} WHERE k = {k}"),
            1..=6 => format!(
                "DELETE FROM {table} WHERE k = {k} AND c >= {} AND c < {number}",
                number as i64 - 8
            ),
            7..=14 => format!("DELETE FROM {table} WHERE k = {k} AND c = {shared}"),
            _ => format!("UPDATE {table} SET amount = {number} WHERE k = {k} AND c = {shared}"),
        }
    }
}
