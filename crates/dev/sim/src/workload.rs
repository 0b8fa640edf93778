//! The client workload. Each client sends random requests to random nodes, one at a time, and records them
//! with their results in the history.

pub(crate) mod backups;
pub(crate) mod call;
pub(crate) mod counters;
pub(crate) mod feeds;
pub(crate) mod indexes;
pub(crate) mod lwt;
pub(crate) mod restore_source;
pub(crate) mod schema;
pub(crate) mod steady;
pub(crate) mod topology;
pub(crate) mod transactions;
pub(crate) mod truncation;
pub(crate) mod tuned;
pub(crate) mod views;

use crate::cluster::{Cluster, NoAnswer};
use crate::history::{Read, Seen, Stamp, Write, WriteOutcome, integer};
use crate::plan::{NodeIndex, Plan};
use crate::rng::Rng;
use crate::statements::{Modification, Selection, Statements};
use crate::world::{CLOCK_ERROR_MAX, SimWorld, WALL_BEGIN_MICROS};
use bytes::Bytes;
use call::Call;
use quorate_coordinator::DigestVerdict;
use quorate_node::Node;
use quorate_query::{BatchKind, BoundValue, ResultSet};
use quorate_request::{Execute, Frontend, Options, Outcome, Response, Statement};
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, RequestError, WriteTimestamp};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The client's timeout for a request.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(6);

pub(crate) type Answer = Result<Result<Response, RequestError>, NoAnswer>;

/// One client.
pub(crate) struct Client {
    cluster: Cluster,
    number: u64,
    rng: Rng,
    values: u64,
    /// The ledger rows that this client has inserted and not deleted.
    ledger: Vec<i64>,
    stopped: Arc<Mutex<bool>>,
}

impl Client {
    /// Returns the client with the given number. It runs until `stopped` is set.
    pub(crate) fn new(cluster: Cluster, number: u64, stopped: Arc<Mutex<bool>>) -> Self {
        let rng = Rng::stream(cluster.plan().seed, "client", number);
        Self {
            cluster,
            number,
            rng,
            values: 0,
            ledger: Vec::new(),
            stopped,
        }
    }

    /// Sends random requests until the client is stopped.
    pub(crate) async fn work(mut self) {
        let mean = self.cluster.plan().think_time.as_micros() as f64;
        while !*lock(&self.stopped) {
            let pause = 1 + self.rng.exponential(mean) as u64;
            let executor = self.cluster.executor();
            executor.sleep(Duration::from_micros(pause)).await;
            let view_share = self.cluster.plan().view_share;
            if view_share > 0.0 && self.rng.chance(view_share) {
                self.run_view_request().await;
            } else if self.rng.chance(self.cluster.plan().conditional_share) {
                self.run_lwt().await;
            } else if self.cluster.plan().truncations && self.rng.chance(0.25) {
                self.fill().await;
            } else if self.rng.chance(self.cluster.plan().counter_share) {
                self.run_counter_request().await;
            } else if self.rng.chance(self.cluster.plan().write_share) {
                self.write().await;
            } else if self.rng.chance(0.25) {
                self.search().await;
            } else {
                self.read().await;
            }
        }
    }

    fn random_node(&mut self) -> NodeIndex {
        self.rng.index(self.cluster.plan().nodes)
    }

    fn now(&self) -> u64 {
        self.cluster.executor().now_micros()
    }

    async fn write(&mut self) {
        let cluster = self.cluster.clone();
        let plan = cluster.plan();
        let is_batch = self.rng.chance(plan.batch_share);
        let count = if is_batch { self.rng.between(2, 4) } else { 1 };
        let mut modifications = Vec::new();
        for _ in 0..count {
            modifications.extend(self.modification(plan));
        }
        let level = self.rng.pick(&plan.write_levels).copied();
        let level = level.unwrap_or(ConsistencyLevel::Quorum);
        let wall = self.client_clock();
        let given = self.rng.chance(plan.client_timestamp_share);
        let timestamp = given.then(|| WriteTimestamp::saturating(wall));
        let options = Options {
            consistency: Some(level),
            timestamp,
            receipt: true,
            ..Options::default()
        };
        let invoked = self.now();
        let text = modifications.iter().map(|one| one.text.as_str());
        let text = text.collect::<Vec<_>>().join("; ");
        let cells = modifications.iter().flat_map(|one| one.cells.clone());
        let write = Write {
            invoked,
            outcome: WriteOutcome::Unknown,
            level,
            stamp: timestamp.map_or(self.unknown_stamp(), |given| Stamp::exactly(given.micros())),
            cells: cells.collect(),
            text: text.clone(),
        };
        let mut call = Call::write(modifications, write.stamp, options);
        if self.rng.chance(0.5) {
            call.batch = BatchKind::Logged;
        }
        let index = {
            let mut history = lock(cluster.history());
            history.writes.push(write);
            history.writes.len() - 1
        };
        let node = self.random_node();
        let (answer, _) = self.ask(node, call).await;
        self.record(index, &answer, count > 1);
        let client = self.number;
        cluster.executor().note(format_args!(
            "c{client} n{node} {level:?} {text}: {}",
            summary(&answer)
        ));
    }

    fn modification(&mut self, plan: &Plan) -> Option<Modification> {
        let statements = Statements::new(plan);
        let (number, values) = (self.number, &mut self.values);
        let mut fresh = || {
            *values += 1;
            // Values are positive, so that their numeric order equals their byte order.
            (*values << 8 | number) as i64
        };
        let deletes = self.rng.chance(plan.delete_share);
        if self.rng.chance(plan.ledger_share) {
            if deletes && !self.ledger.is_empty() {
                let key = self.ledger.swap_remove(self.rng.index(self.ledger.len()));
                return Some(statements.delete_from_ledger(key));
            }
            let key = fresh();
            self.ledger.push(key);
            return Some(statements.put_in_ledger(key));
        }
        if deletes {
            return statements.delete(&mut self.rng);
        }
        statements.put(&mut self.rng, fresh)
    }

    /// Returns a client timestamp with as much error as the nodes' clocks. It is sometimes rounded, so that
    /// timestamps collide.
    fn client_clock(&mut self) -> i64 {
        let error = CLOCK_ERROR_MAX.as_micros() as u64;
        let wall = WALL_BEGIN_MICROS + self.now() as i64 - error as i64;
        let wall = wall + self.rng.between(0, 2 * error) as i64;
        if self.rng.chance(0.2) {
            wall / 100_000 * 100_000
        } else {
            wall
        }
    }

    /// Returns the bounds of a timestamp that the coordinator assigns. Its clock is behind by at most the
    /// maximum error, and it may handle the request arbitrarily late.
    fn unknown_stamp(&self) -> Stamp {
        let behind = CLOCK_ERROR_MAX.as_micros() as i64;
        Stamp {
            low: WALL_BEGIN_MICROS + self.now() as i64 - behind - 1_000_000,
            high: i64::MAX,
        }
    }

    fn record(&self, index: usize, answer: &Answer, several: bool) {
        let now = self.now();
        let mut history = lock(self.cluster.history());
        let history = &mut *history;
        let Some(write) = history.writes.get_mut(index) else {
            return;
        };
        history.errors += u64::from(matches!(answer, Ok(Err(_))));
        // After an error, some of a batch's mutations may still have been sent.
        if !(several && matches!(answer, Ok(Err(_)))) {
            write.outcome = outcome_of(answer, now);
        }
        if let Ok(Ok(response)) = answer {
            let receipt = response.receipt.as_ref();
            if let Some(timestamp) = receipt.and_then(|receipt| receipt.timestamp) {
                write.stamp = Stamp::exactly(timestamp.micros());
            }
        }
    }

    async fn read(&mut self) {
        let cluster = self.cluster.clone();
        let plan = cluster.plan();
        let Some(selection) = Statements::new(plan).select(&mut self.rng) else {
            return;
        };
        let level = self.rng.pick(&plan.read_levels).copied();
        let level = level.unwrap_or(ConsistencyLevel::Quorum);
        let page_size = self.rng.chance(0.3).then(|| self.rng.between(1, 3) as u32);
        let invoked = self.now();
        let text = selection.text.clone();
        let seen = self.read_pages(selection, level, page_size).await;
        let client = self.number;
        match seen {
            Ok(cells) => {
                let shown: Vec<_> = cells
                    .iter()
                    .map(|(_, seen)| seen.map(|seen| seen.value))
                    .collect();
                cluster
                    .executor()
                    .note(format_args!("c{client} {level:?} {text}: {shown:?}"));
                lock(cluster.history()).reads.push(Read {
                    invoked,
                    completed: self.now(),
                    level,
                    cells,
                    is_final: false,
                    text: format!("{text} at {level:?}, page size {page_size:?}"),
                });
            }
            Err(error) => {
                cluster
                    .executor()
                    .note(format_args!("c{client} {level:?} {text}: {error}"));
                lock(cluster.history()).errors += 1;
            }
        }
    }

    /// Reads all pages of a query, each through a random node.
    async fn read_pages(
        &mut self,
        selection: Selection,
        level: ConsistencyLevel,
        page_size: Option<u32>,
    ) -> Result<Vec<(crate::history::Register, Option<Seen>)>, String> {
        let mut rows = Vec::new();
        let mut paging_state = None;
        loop {
            let options = Options {
                consistency: Some(level),
                page_size,
                paging_state: paging_state.take(),
                receipt: true,
                ..Options::default()
            };
            let node = self.random_node();
            let (answer, _) = self.ask(node, Call::read(selection.clone(), options)).await;
            lock(self.cluster.history()).read_repairs += u64::from(has_repaired(&answer));
            let page = rows_of(answer)?;
            rows.extend(page.rows);
            match page.paging_state {
                Some(state) => paging_state = Some(state),
                None => return show(&selection, &rows),
            }
        }
    }

    /// Sends a request, usually with a receipt. Returns the result of [`Call::send`].
    async fn ask(&mut self, node: NodeIndex, mut call: Call) -> (Answer, bool) {
        call.options.receipt |= self.rng.chance(0.75);
        self.vary(call).send(&self.cluster, node).await
    }

    /// Chooses whether a request is prepared, and its timeout.
    fn vary(&mut self, mut call: Call) -> Call {
        call.is_prepared = self.rng.chance(0.5);
        call.timeout = self.timeout();
        call
    }

    /// Returns the client's timeout. It is sometimes very short, to simulate a disconnect during the request.
    fn timeout(&mut self) -> Duration {
        if self.rng.chance(self.cluster.plan().hang_up_share) {
            Duration::from_micros(self.rng.log_uniform(100.0, 1_000_000.0) as u64)
        } else {
            CLIENT_TIMEOUT
        }
    }
}

/// Executes a statement on a node, optionally preparing it there first.
pub(crate) async fn execute(
    node: Node<SimWorld>,
    prepared: bool,
    text: String,
    values: Vec<BoundValue>,
    options: Options,
) -> Result<Response, RequestError> {
    let statement = if prepared {
        Statement::Prepared(node.prepare(text, Options::default()).await?.id)
    } else {
        Statement::Text(text)
    };
    let request = Execute {
        statement,
        values,
        names: None,
        options,
    };
    node.execute(request).await
}

/// Returns scans of the plain tables and of the ledger, which may hold any cell that a write tried to insert.
pub(crate) fn full_selections(cluster: &Cluster) -> Vec<Selection> {
    let statements = Statements::new(cluster.plan());
    let history = lock(cluster.history());
    let cells = history.writes.iter().flat_map(|write| &write.cells);
    let put = cells.filter(|(cell, value)| cell.table == statements.ledger() && value.is_some());
    let ledger = Statements::select_ledger(put.map(|(cell, _)| *cell).collect());
    let tables = (0..statements.ledger()).filter_map(|table| statements.select_all(table));
    tables.chain([ledger]).collect()
}

/// Performs a final read of a whole table from all remaining replicas, through a running node.
pub(crate) async fn read_finally(
    cluster: &Cluster,
    node: NodeIndex,
    selection: Selection,
) -> Result<(), String> {
    let level = cluster.full_read_level();
    let invoked = cluster.executor().now_micros();
    let options = Options {
        consistency: Some(level),
        ..Options::default()
    };
    let (text, values) = (selection.text.clone(), selection.values.clone());
    let asked = |node| execute(node, false, text, values, options);
    let page = rows_of(cluster.request(node, CLIENT_TIMEOUT, asked).await)?;
    let cells = show(&selection, &page.rows)?;
    let shown: Vec<_> = cells
        .iter()
        .map(|(_, seen)| seen.map(|seen| seen.value))
        .collect();
    cluster.executor().note(format_args!(
        "finally n{node} {}: {shown:?}",
        selection.text
    ));
    lock(cluster.history()).reads.push(Read {
        invoked,
        completed: cluster.executor().now_micros(),
        level,
        cells,
        is_final: true,
        text: format!("{} at {level:?}, in the end", selection.text),
    });
    Ok(())
}

/// Returns the outcome of a single-mutation write that completed at `now`.
fn outcome_of(answer: &Answer, now: u64) -> WriteOutcome {
    match answer {
        Ok(Ok(_)) => WriteOutcome::Acknowledged(now),
        Ok(Err(error)) if is_refusal(error) => WriteOutcome::Refused,
        Err(NoAnswer::NotConnected) => WriteOutcome::Refused,
        Ok(Err(_)) | Err(NoAnswer::Lost) => WriteOutcome::Unknown,
    }
}

/// Returns true if the error means that the request had no effect.
const fn is_refusal(error: &RequestError) -> bool {
    match error {
        RequestError::Unavailable { .. }
        | RequestError::Overloaded(_)
        | RequestError::Bootstrapping(_)
        | RequestError::Protocol(_)
        | RequestError::Authentication(_)
        | RequestError::Syntax(_)
        | RequestError::Unauthorized(_)
        | RequestError::Invalid(_)
        | RequestError::Config(_)
        | RequestError::Unprepared(_)
        | RequestError::FunctionFailure { .. }
        | RequestError::AlreadyExists { .. } => true,
        RequestError::Server(_)
        | RequestError::Truncate(_)
        | RequestError::WriteTimeout { .. }
        | RequestError::ConditionalTimeout { .. }
        | RequestError::ConditionalUnknown { .. }
        | RequestError::ReadTimeout { .. }
        | RequestError::ReadFailure { .. }
        | RequestError::WriteFailure { .. } => false,
    }
}

/// Returns a short description of a response, for the trace.
pub(crate) fn summary(answer: &Answer) -> String {
    match answer {
        Ok(Ok(_)) => "ok".to_owned(),
        Ok(Err(error)) => format!("{}: {error}", error.name()),
        Err(why) => format!("{why:?}"),
    }
}

/// Returns true if the receipt reports a read repair.
fn has_repaired(answer: &Answer) -> bool {
    let Ok(Ok(response)) = answer else {
        return false;
    };
    let digests = response
        .receipt
        .as_ref()
        .and_then(|receipt| receipt.digests);
    matches!(digests, Some(DigestVerdict::Repaired { .. }))
}

fn rows_of(answer: Answer) -> Result<ResultSet, String> {
    match answer {
        Ok(Ok(Response {
            outcome: Outcome::Rows(rows),
            ..
        })) => Ok(rows),
        Ok(Ok(_)) => Err("no rows in the answer".to_owned()),
        other => Err(summary(&other)),
    }
}

/// Returns the value that `rows` contain for each requested cell.
fn show(
    selection: &Selection,
    rows: &[Vec<Option<Bytes>>],
) -> Result<Vec<(crate::history::Register, Option<Seen>)>, String> {
    let clustered = selection.is_clustered;
    let first_column = if clustered { 2 } else { 1 };
    let mut cells: Vec<_> = selection.cells.iter().map(|cell| (*cell, None)).collect();
    for row in rows {
        let value = |at: usize| integer(row.get(at)?.as_deref()?);
        let key = value(0);
        let clustering = if clustered { value(1) } else { Some(0) };
        let mut found = false;
        for (cell, seen) in &mut cells {
            if (Some(cell.partition), Some(cell.row)) != (key, clustering) {
                continue;
            }
            found = true;
            let at = first_column + 2 * cell.column;
            if seen.is_some() {
                return Err(format!("the row {key:?}, {clustering:?} came twice"));
            }
            *seen = value(at)
                .zip(value(at + 1))
                .map(|(value, timestamp)| Seen { value, timestamp });
        }
        if !found {
            return Err(format!("the row {key:?}, {clustering:?} was not asked for"));
        }
    }
    Ok(cells)
}
