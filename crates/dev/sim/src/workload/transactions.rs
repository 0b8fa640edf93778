//! The transaction workloads: list appends, bank transfers, teams on duty and a queue, over the same partitions of two
//! transactional tables. Some transactions also write a third table, which may be truncated.

mod bank;
pub(crate) mod contents;
mod lists;
mod queue;
pub(super) mod request;
mod teams;

pub(crate) use lists::ListRequest;

use super::Client;
use super::schema::{CLIENT_TIMEOUT, statement};
use crate::cluster::Cluster;
use crate::history::WriteOutcome;
use crate::history::transactions::{RowKey, TransactionHistory};
use crate::plan::{NodeIndex, TransactionPlan};
use crate::rng::Rng;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The number of lists in a partition.
const ROWS: i64 = 2;

/// The tables with the lists, accounts and shifts. Their modes are [`MODES`].
pub(crate) const TABLES: [&str; 2] = ["tx_full", "tx_mixed"];
pub(crate) const MODES: [&str; 2] = ["full", "mixed_reads"];
/// The table that is truncated.
pub(crate) const PAIRS: &str = "tx_pairs";
/// Its partitions. Their tokens lie between those of the others, so that each is the primary of some transactions.
pub(crate) const PAIR_PARTITIONS: [i64; 2] = [2, 4];
/// The mean time between truncations.
const TRUNCATION_PAUSE_MICROS: f64 = 2_500_000.0;
/// The number of random requests that must succeed after the faults.
const REQUESTS_AFTER_HEALING: usize = 12;

impl RowKey {
    fn table_name(self) -> &'static str {
        TABLES.get(self.table).copied().unwrap_or(PAIRS)
    }

    /// Returns the `WHERE` clause that selects the row.
    fn filter(self) -> String {
        format!("WHERE k = {} AND c = {}", self.partition, self.row)
    }

    /// Returns the `LET` statement that reads the row as `r{number}`.
    fn binding(self, number: usize) -> String {
        format!(
            "LET r{number} = (SELECT * FROM ks.{} {});",
            self.table_name(),
            self.filter()
        )
    }

    fn delete(self) -> String {
        format!("DELETE FROM ks.{} {}", self.table_name(), self.filter())
    }

    fn update(self, assignments: &str) -> String {
        format!(
            "UPDATE ks.{} SET {assignments} {}",
            self.table_name(),
            self.filter()
        )
    }
}

/// Returns a transaction that reads `columns` of the `rows`, and executes `writes` if all `conditions` hold.
fn transaction_text(
    rows: &[RowKey],
    columns: &[&str],
    conditions: &[String],
    writes: &[String],
) -> String {
    let mut parts = vec!["BEGIN TRANSACTION".to_owned()];
    parts.extend(
        rows.iter()
            .enumerate()
            .map(|(number, row)| row.binding(number)),
    );
    let references: Vec<String> = (0..rows.len())
        .flat_map(|number| {
            columns
                .iter()
                .map(move |column| format!("r{number}.{column}"))
        })
        .collect();
    if !references.is_empty() {
        parts.push(format!("SELECT {};", references.join(", ")));
    }
    if !conditions.is_empty() {
        parts.push(format!("IF {} THEN", conditions.join(" AND ")));
    }
    parts.extend(writes.iter().map(|write| format!("{write};")));
    if !conditions.is_empty() {
        parts.push("END IF".to_owned());
    }
    parts.push("COMMIT TRANSACTION".to_owned());
    parts.join(" ")
}

/// Creates the tables in the keyspace `ks` with the given modes, and inserts the accounts and the first shifts.
pub(crate) async fn create(cluster: &Cluster, modes: [&str; 2]) -> Result<(), String> {
    let grace_secs = cluster.plan().gc_grace.as_secs();
    let columns = "l list<bigint>, last bigint, balance bigint CHECK balance >= 0, shift bigint,";
    let tables = TABLES
        .into_iter()
        .zip(modes)
        .map(|(name, mode)| (name, columns, mode));
    let tables = tables
        .chain([(PAIRS, "", "full")])
        .map(|(name, columns, mode)| {
            format!(
                "CREATE TABLE ks.{name} (k int, c int, {columns} PRIMARY KEY (k, c)) \
             WITH transactional_mode = '{mode}' AND gc_grace_seconds = {grace_secs}"
            )
        });
    for text in tables
        .chain(bank::opening_writes())
        .chain(teams::opening_writes())
        .chain(queue::opening_writes())
    {
        let outcome = statement(cluster, 0, CLIENT_TIMEOUT, text.clone()).await;
        if !matches!(outcome, WriteOutcome::Acknowledged(_)) {
            return Err(format!("without faults, '{text}' ended as {outcome:?}"));
        }
    }
    Ok(())
}

/// A client of the transaction workloads.
pub(crate) struct TransactionClient {
    client: Client,
    plan: TransactionPlan,
    /// The coordinators of a client that always uses `QUORUM` and waits for the response. `None` for a client that
    /// uses any node and level, and may disconnect.
    coordinators: Option<Vec<NodeIndex>>,
    /// Whether the tables may lack their mode, so that only `BEGIN TRANSACTION` is either serializable or refused.
    expects_mode_changes: bool,
}

impl TransactionClient {
    /// Returns the client with the given number. It runs until `stopped` is set.
    pub(crate) fn new(
        cluster: &Cluster,
        plan: TransactionPlan,
        number: u64,
        stopped: Arc<Mutex<bool>>,
    ) -> Self {
        Self {
            client: Client::new(cluster.clone(), 200 + number, stopped),
            plan,
            coordinators: None,
            expects_mode_changes: false,
        }
    }

    /// Makes the client use only these nodes and `QUORUM`, and wait for each response.
    pub(crate) fn through(mut self, coordinators: Vec<NodeIndex>) -> Self {
        self.coordinators = Some(coordinators);
        self
    }

    pub(crate) const fn expecting_mode_changes(mut self) -> Self {
        self.expects_mode_changes = true;
        self
    }

    /// Sends random requests until the client is stopped.
    pub(crate) async fn work(mut self) {
        let mean = self.plan.think_time.as_micros() as f64;
        while !*lock(&self.client.stopped) {
            let pause = Duration::from_micros(1 + self.client.rng.exponential(mean) as u64);
            self.client.cluster.executor().sleep(pause).await;
            self.run_random_request().await;
        }
    }

    async fn run_random_request(&mut self) {
        match self.client.rng.below(24) {
            0..=3 => self.transfer().await,
            4 => self.audit().await,
            5..=7 => self.change_shift().await,
            8..=9 => self.change_queue().await,
            10..=11 => self.poll_queue().await,
            _ => self.run_list_request().await,
        }
    }

    fn history<T>(&self, access: impl FnOnce(&mut TransactionHistory) -> T) -> T {
        access(&mut lock(self.client.cluster.history()).transactions)
    }

    fn random_node(&mut self) -> NodeIndex {
        match &self.coordinators {
            Some(nodes) => self.client.rng.pick(nodes).copied().unwrap_or_default(),
            None => self.client.random_node(),
        }
    }

    /// Draws up to `count` different elements.
    fn choose<T>(&mut self, mut elements: Vec<T>, count: usize) -> Vec<T> {
        (0..count.min(elements.len()))
            .map(|_| elements.swap_remove(self.client.rng.index(elements.len())))
            .collect()
    }
}

/// Truncates the table of the pairs until `stopped`.
pub(crate) async fn truncate_repeatedly(cluster: Cluster, stopped: Arc<Mutex<bool>>) {
    let mut rng = Rng::stream(cluster.plan().seed, "transaction truncations", 0);
    loop {
        let pause = Duration::from_micros(rng.exponential(TRUNCATION_PAUSE_MICROS) as u64);
        cluster.executor().sleep(pause).await;
        if *lock(&stopped) {
            return;
        }
        truncate(&cluster, rng.index(cluster.plan().nodes)).await;
    }
}

/// Truncates the table of the pairs, and records the outcome.
pub(crate) async fn truncate(cluster: &Cluster, node: NodeIndex) -> WriteOutcome {
    let invoked = cluster.executor().now_micros();
    let outcome = statement(
        cluster,
        node,
        CLIENT_TIMEOUT,
        format!("TRUNCATE ks.{PAIRS}"),
    )
    .await;
    lock(cluster.history())
        .transactions
        .truncations
        .push((invoked, outcome));
    outcome
}

/// Runs after the faults. Every lock and record must disappear without a client's help, and all further requests must
/// succeed. Ends with reads of everything.
pub(crate) async fn finish(cluster: &Cluster, plan: TransactionPlan) -> Result<(), String> {
    contents::wait_until_unlocked(cluster).await?;
    let mut client =
        TransactionClient::new(cluster, plan, 99, Arc::default()).through(cluster.members());
    client.settle_finally().await?;
    let first = client.history(|history| history.transactions.len());
    for _ in 0..REQUESTS_AFTER_HEALING {
        client.run_random_request().await;
    }
    client
        .run(&ListRequest::appending(&[
            lists::FIRST_ROWS[0],
            lists::FIRST_ROWS[1],
        ]))
        .await;
    client.audit().await;
    client.read_pairs().await;
    client.read_all_lists().await;
    client.history(|history| {
        let mut requests = history.transactions.iter().skip(first);
        match requests.find_map(|request| Some((&request.text, request.error.as_ref()?))) {
            Some((text, error)) => Err(format!("without faults, '{text}' ended as {error}")),
            None => Ok(()),
        }
    })?;
    client.history(|history| history.has_final_reads = true);
    // The first scan repairs the replicas, and the second must agree.
    for _ in 0..2 {
        contents::record_live(cluster, client.random_node(), cluster.full_read_level()).await?;
    }
    contents::wait_until_unlocked(cluster).await
}
