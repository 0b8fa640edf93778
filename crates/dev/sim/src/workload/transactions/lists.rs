//! The list workload: requests of every kind append their unique value to lists, and read lists.
//!
//! The column `last` repeats the last element of the list `l`, so that a condition can test the version of a list.

use super::contents::{self, list_in, value_in};
use super::request::{Kind, Reply, Request};
use super::{PAIR_PARTITIONS, PAIRS, ROWS, TABLES, TransactionClient, transaction_text};
use crate::history::transactions::{Observation, PlainRows, Reading, RowKey, Value};
use bytes::Bytes;
use quorate_types::ConsistencyLevel;
use std::collections::BTreeSet;

/// A list in each table.
pub(super) const FIRST_ROWS: [RowKey; 2] = [
    RowKey {
        table: 0,
        partition: 0,
        row: 0,
    },
    RowKey {
        table: 1,
        partition: 1,
        row: 0,
    },
];
/// The number of requests after which new partitions are used, so that the lists stay short.
const REQUESTS_PER_GENERATION: usize = 150;
/// The number of lists that one final transaction reads.
const FINAL_READS_AT_ONCE: usize = 16;
const APPEND: &str = "l = l + [#], last = ?";

/// A transaction on lists.
#[derive(Debug, Clone, Default)]
pub(crate) struct ListRequest {
    pub(crate) reads: Vec<RowKey>,
    pub(crate) appends: Vec<RowKey>,
    /// Whether the transaction also writes both partitions of the truncated table.
    pub(crate) inserts_pair: bool,
    /// Whether it writes only if the first of `reads` has the version that the clients last saw.
    pub(crate) is_conditional: bool,
}

impl ListRequest {
    pub(crate) fn appending(keys: &[RowKey]) -> Self {
        Self {
            appends: keys.to_vec(),
            ..Self::default()
        }
    }

    pub(crate) fn reading(keys: &[RowKey]) -> Self {
        Self {
            reads: keys.to_vec(),
            ..Self::default()
        }
    }
}

impl TransactionClient {
    pub(super) async fn run_list_request(&mut self) {
        let count = self
            .client
            .rng
            .pick(&[1, 2, 2, 2, 3, 3, 4, 6])
            .copied()
            .unwrap_or(1);
        let keys = self.random_lists(count);
        let Some(first) = keys.first().copied() else {
            return;
        };
        match self
            .client
            .rng
            .below(if self.expects_mode_changes { 8 } else { 16 })
        {
            0..=5 => {
                let request = self.random_transaction(&keys);
                self.run(&request).await;
            }
            6 | 7 => {
                self.run(&ListRequest::reading(&keys)).await;
            }
            8 => self.append_by_lwt(first).await,
            9 | 10 => self.read_serially(first).await,
            11 => self.append_plainly(vec![first]).await,
            12 => self.append_plainly(keys).await,
            13 => self.read_plainly(1, Some(first.partition)).await,
            14 => self.read_plainly(first.table, None).await,
            _ => self.read_pairs().await,
        }
    }

    fn random_lists(&mut self, count: usize) -> Vec<RowKey> {
        let generation =
            self.history(|history| history.transactions.len() / REQUESTS_PER_GENERATION) as i64;
        let partitions = generation * self.plan.partitions..(generation + 1) * self.plan.partitions;
        let rows = if self.client.rng.chance(0.2) { ROWS } else { 1 };
        let mut keys = Vec::new();
        for partition in partitions {
            for row in 0..rows {
                keys.extend((0..TABLES.len()).map(|table| RowKey {
                    table,
                    partition,
                    row,
                }));
            }
        }
        self.choose(keys, count)
    }

    fn random_transaction(&mut self, keys: &[RowKey]) -> ListRequest {
        let rng = &mut self.client.rng;
        let mut request = ListRequest {
            inserts_pair: rng.chance(if self.plan.truncations { 0.3 } else { 0.05 }),
            is_conditional: rng.chance(0.3),
            ..ListRequest::default()
        };
        for key in keys.iter().copied() {
            let appends = request.appends.is_empty() || rng.chance(0.6);
            if appends {
                request.appends.push(key);
            }
            if !appends || rng.chance(0.4) {
                request.reads.push(key);
            }
        }
        request.reads.reverse();
        request
    }

    /// Returns the value of the last transaction that is known to have appended to a list.
    fn expected_last(&self, key: RowKey) -> Option<Value> {
        self.history(|history| {
            let mut transactions = history.transactions.iter();
            transactions.rposition(|transaction| {
                transaction.outcome.has_written() && transaction.appends.contains(&key)
            })
        })
    }

    /// Runs a transaction, and returns whether it succeeded.
    pub(crate) async fn run(&mut self, request: &ListRequest) -> bool {
        let condition = match request.reads.first() {
            Some(key) if request.is_conditional => Some((*key, self.expected_last(*key))),
            _ => None,
        };
        let conditions = Vec::from_iter(condition.map(|(_, last)| match last {
            Some(last) => format!("r0.last = {last}"),
            None => "r0.last IS NULL".to_owned(),
        }));
        let mut writes: Vec<String> = request
            .appends
            .iter()
            .map(|key| key.update(APPEND))
            .collect();
        if request.inserts_pair {
            writes.extend(
                PAIR_PARTITIONS.map(|partition| {
                    format!("INSERT INTO ks.{PAIRS} (k, c) VALUES ({partition}, #)")
                }),
            );
        }
        let kind = if writes.is_empty() {
            Kind::Read(None)
        } else {
            Kind::Transaction
        };
        let text = transaction_text(&request.reads, &["l", "last"], &conditions, &writes);
        let submitted = self.submit(Request {
            appends: request.appends.clone(),
            inserts_pair: request.inserts_pair,
            condition,
            ..Request::new(kind, text)
        });
        let Some(reply) = submitted.await else {
            return false;
        };
        let cells = reply.rows.first().map_or_default(Vec::as_slice);
        if cells.len() != 2 * request.reads.len() {
            self.reject(&reply, "has the wrong number of columns");
        }
        let reads = request.reads.iter().zip(cells.chunks(2));
        let reads: Vec<_> = reads
            .map(|(key, cells)| (*key, self.observe(&reply, cells)))
            .collect();
        let holds = condition
            .is_none_or(|(_, last)| reads.first().is_some_and(|(_, list)| list.writer() == last));
        if kind == Kind::Transaction && holds != reply.is_applied {
            self.reject(&reply, "contradicts its condition");
        }
        self.update(reply.value, |transaction| transaction.reads = reads);
        true
    }

    /// Returns the list in the columns `l` and `last`, which must agree.
    fn observe(&self, reply: &Reply, cells: &[Option<Bytes>]) -> Observation {
        let list = list_in(cells, 0);
        if list.last().copied() != value_in(cells, 1) {
            self.reject(reply, "has a list that does not end with the column `last`");
        }
        Observation::List(list)
    }

    pub(super) fn reject(&self, reply: &Reply, problem: &str) {
        let transaction = self.history(|history| history.describe(reply.value));
        self.client.cluster.record_failure(format!(
            "the result of {transaction} {problem}: {:?}",
            reply.rows
        ));
    }

    async fn append_by_lwt(&mut self, key: RowKey) {
        let expected = self.expected_last(key);
        let literal = expected.map_or("null".to_owned(), |last| last.to_string());
        let submitted = self.submit(Request {
            appends: vec![key],
            condition: Some((key, expected)),
            ..Request::new(
                Kind::Lwt,
                format!("{} IF last = {literal}", key.update(APPEND)),
            )
        });
        if let Some(reply) = submitted.await
            && !reply.is_applied
        {
            let last = reply.rows.first().and_then(|cells| value_in(cells, 1));
            if last == expected {
                self.reject(&reply, "contradicts its condition");
            }
            self.update(reply.value, |transaction| {
                transaction.reads = vec![(key, Observation::Last(last))];
            });
        }
    }

    /// Reads one list without `BEGIN TRANSACTION`. In the mode `full`, a read at any level is serial.
    async fn read_serially(&mut self, key: RowKey) {
        let levels = [
            ConsistencyLevel::Serial,
            ConsistencyLevel::LocalSerial,
            ConsistencyLevel::One,
            ConsistencyLevel::Quorum,
        ];
        let choice = self
            .client
            .rng
            .index(if key.table == 0 { levels.len() } else { 2 });
        let text = format!(
            "SELECT l, last FROM ks.{} {}",
            key.table_name(),
            key.filter()
        );
        if let Some(reply) = self
            .submit(Request::new(Kind::Read(levels.get(choice).copied()), text))
            .await
        {
            let list = self.observe(&reply, reply.rows.first().map_or_default(Vec::as_slice));
            self.update(reply.value, |transaction| {
                transaction.reads = vec![(key, list)];
            });
        }
    }

    /// Appends with a plain `UPDATE`, or with a batch if there are several lists.
    async fn append_plainly(&mut self, appends: Vec<RowKey>) {
        let mut statements: Vec<String> = appends.iter().map(|key| key.update(APPEND)).collect();
        if statements.len() > 1 && self.client.rng.chance(0.5) {
            statements = vec![format!(
                "BEGIN BATCH {}; APPLY BATCH",
                statements.join("; ")
            )];
        }
        self.submit(Request {
            kind: Kind::Write,
            statements,
            appends,
            ..Request::default()
        })
        .await;
    }

    /// Reads a partition or a whole table at `QUORUM`.
    async fn read_plainly(&mut self, table: usize, partition: Option<i64>) {
        let node = self.random_node();
        let cluster = &self.client.cluster;
        let invoked = self.client.now();
        let text = contents::select("ks", table, partition);
        if let Ok(rows) = contents::query(cluster, node, &text, ConsistencyLevel::Quorum).await {
            let lists = contents::lists_in(table, &rows);
            let completed = self.client.now();
            let result = PlainRows {
                table,
                partition,
                lists,
            };
            self.history(|history| {
                history.plain_reads.push(Reading {
                    invoked,
                    completed,
                    text,
                    result,
                });
            });
        }
    }

    /// Reads both partitions of the truncated table in one transaction.
    pub(super) async fn read_pairs(&mut self) {
        let [one, other] = PAIR_PARTITIONS;
        let text = format!(
            "BEGIN TRANSACTION SELECT k, c FROM ks.{PAIRS} WHERE k IN ({one}, {other}); COMMIT TRANSACTION"
        );
        if let Some(reply) = self.submit(Request::new(Kind::Read(None), text)).await {
            let reading = reply.reading(contents::pairs_in(&reply.rows));
            self.history(|history| history.pairs.push(reading));
        }
    }

    /// Reads every list that a request has tried to append to.
    pub(super) async fn read_all_lists(&mut self) {
        let keys: BTreeSet<RowKey> = self.history(|history| {
            history
                .transactions
                .iter()
                .flat_map(|transaction| transaction.appends.clone())
                .collect()
        });
        for keys in Vec::from_iter(keys).chunks(FINAL_READS_AT_ONCE) {
            self.run(&ListRequest::reading(keys)).await;
        }
    }
}
