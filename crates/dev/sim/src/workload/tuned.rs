//! The tuned workload: bounded and adaptive reads and sessions, mostly at ONE, on tables with minimum levels and
//! quorum sizes. Only the receipt checker sees these requests.

pub(crate) mod delivery;
pub(crate) mod operator;

use super::call::Call;
use super::{Answer, Client, rows_of};
use crate::checkers::receipts::Action;
use crate::cluster::Cluster;
use crate::history::{Register, Stamp};
use crate::plan::{NodeIndex, Plan, TablePlan, TunedPlan};
use crate::statements::{Modification, Selection, Statements};
use quorate_query::BatchKind;
use quorate_request::Options;
use quorate_types::ConsistencyLevel::{
    All, Any, EachQuorum, LocalOne, LocalQuorum, LocalSerial, One, Quorum, Serial, Two,
};
use quorate_types::session::SessionState;
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, WriteTimestamp};
use std::time::Duration;

/// The name of the keyspace.
pub(crate) const KEYSPACE: &str = "tuned";
pub(crate) const VIEW: &str = "tuned.by_row";
/// The indexes by which cells name the tables `rows` and `sums`.
pub(crate) const ROWS_TABLE: usize = 10;
const SUMS_TABLE: usize = 11;
/// The number of rows in a partition, and of counters.
const ROWS: i64 = 3;
/// The beginning of every query of the rows.
const SELECT: &str = "SELECT pk, ck, v, writetime(v), w, writetime(w) FROM";

const WRITE_LEVELS: [ConsistencyLevel; 12] = [
    One,
    One,
    One,
    One,
    LocalOne,
    Any,
    Two,
    Quorum,
    Quorum,
    LocalQuorum,
    EachQuorum,
    All,
];
const READ_LEVELS: [ConsistencyLevel; 10] = [
    One,
    One,
    One,
    One,
    One,
    LocalOne,
    Two,
    Quorum,
    LocalQuorum,
    EachQuorum,
];

/// A session, which keeps its token as the Rust driver does.
pub(crate) struct Session {
    id: u64,
    state: SessionState,
}

impl Session {
    pub(crate) fn new(id: u64) -> Self {
        Self {
            id,
            state: SessionState::default(),
        }
    }

    /// Sends a request. Odd sessions send the whole token, as the drivers for Cassandra must.
    pub(crate) async fn send(
        &mut self,
        cluster: &Cluster,
        node: NodeIndex,
        mut call: Call,
    ) -> Answer {
        let cell = call.routing_cell().filter(|_| self.id.is_multiple_of(2));
        let partition = cell.and_then(|cell| lock(cluster.receipts()).copies.locate(cell));
        let sent = self.state.token_for(partition.map(|(_, token)| token));
        call.options.session_token = Some(sent.clone());
        call.session = Some(self.id);
        let (answer, _) = call.send(cluster, node).await;
        if let Ok(Ok(response)) = &answer
            && let Some(returned) = &response.session_token
            && let Err(error) = self.state.merge(&sent, returned)
        {
            cluster.record_failure(format!(
                "node {node} returned a bad session token: {error:?}"
            ));
        }
        answer
    }
}

/// Returns the column `v` of a row.
pub(crate) const fn cell(partition: i64, row: i64) -> Register {
    Register {
        table: ROWS_TABLE,
        partition,
        row,
        column: 0,
    }
}

/// Returns a write of one [`cell`].
pub(crate) fn update(cell: Register, value: i64) -> Modification {
    let Register { partition, row, .. } = cell;
    Modification {
        text: format!("UPDATE tuned.rows SET v = {value} WHERE pk = {partition} AND ck = {row}"),
        values: Vec::new(),
        cells: vec![(cell, Some(value))],
    }
}

/// Returns a read of one [`cell`].
pub(crate) fn select(cell: Register) -> Selection {
    let Register { partition, row, .. } = cell;
    let text = format!("{SELECT} tuned.rows WHERE pk = {partition} AND ck = {row}");
    Selection::new(text, vec![cell], true)
}

/// A client of the tuned workload.
pub(crate) struct TunedClient {
    client: Client,
    tuned: TunedPlan,
    /// The plan of the run, with the shape of the tuned table.
    plan: Plan,
    session: Option<Session>,
}

impl TunedClient {
    pub(crate) fn new(client: Client, tuned: TunedPlan) -> Self {
        let table = TablePlan {
            name: "rows".to_owned(),
            clustered: true,
            descending: false,
        };
        let plan = Plan {
            tables: vec![table],
            partitions: tuned.partitions,
            rows: ROWS,
            ..client.cluster.plan().clone()
        };
        Self {
            client,
            tuned,
            plan,
            session: None,
        }
    }

    /// Sends random requests until the client is stopped.
    pub(crate) async fn work(mut self, uses_sessions: bool) {
        while !*lock(&self.client.stopped) {
            // A scan makes a session use quorums, so sessions are short unless they are to overflow.
            if uses_sessions
                && (self.session.is_none() || !self.is_large() && self.client.rng.chance(0.04))
            {
                self.session = Some(Session::new(self.client.rng.draw()));
            }
            // Half of the requests follow their predecessor so closely that its messages are still in flight.
            let mean = if self.client.rng.chance(0.5) {
                100.0
            } else {
                200_000.0
            };
            let pause = Duration::from_micros(1 + self.client.rng.exponential(mean) as u64);
            self.client.cluster.executor().sleep(pause).await;
            match self.client.rng.below(20) {
                0 | 1 if self.plan.conditional_share > 0.0 => self.run_serial().await,
                2 | 3 => self.run_counter().await,
                4..=10 => self.write().await,
                _ => {
                    if let Some(selection) = self.selection() {
                        self.read(selection).await;
                    }
                }
            }
        }
    }

    const fn is_large(&self) -> bool {
        self.tuned.partitions > 64
    }

    fn options(&mut self, levels: &[ConsistencyLevel]) -> Options {
        Options {
            consistency: self.client.rng.pick(levels).copied(),
            // Bounds and sessions must also work without a receipt.
            receipt: self.client.rng.chance(0.85),
            ..Options::default()
        }
    }

    fn random_cell(&mut self) -> Register {
        let rng = &mut self.client.rng;
        cell(
            rng.below(self.tuned.partitions as u64) as i64,
            rng.below(ROWS as u64) as i64,
        )
    }

    fn fresh_value(&mut self) -> i64 {
        self.client.values += 1;
        (self.client.values << 8 | self.client.number) as i64
    }

    async fn send(&mut self, node: NodeIndex, call: Call) -> Answer {
        let call = self.client.vary(call);
        let cluster = &self.client.cluster;
        match &mut self.session {
            Some(session) => session.send(cluster, node, call).await,
            None => call.send(cluster, node).await.0,
        }
    }

    async fn send_anywhere(&mut self, call: Call) -> Answer {
        let node = self.client.random_node();
        self.send(node, call).await
    }

    async fn write(&mut self) {
        let count = if self.client.rng.chance(0.15) { 3 } else { 1 };
        let deletes = self.client.rng.chance(0.15);
        let mut modifications = Vec::new();
        for _ in 0..count {
            let mut values = [self.fresh_value(), self.fresh_value()].into_iter();
            let statements = Statements::new(&self.plan).in_keyspace(KEYSPACE, ROWS_TABLE);
            modifications.extend(if deletes {
                statements.delete(&mut self.client.rng)
            } else {
                statements.put(&mut self.client.rng, || values.next().unwrap_or_default())
            });
        }
        let mut options = self.options(&WRITE_LEVELS);
        let mut stamp = self.client.unknown_stamp();
        // A deletion with an unknown timestamp could explain every later empty result.
        if deletes || !options.receipt || self.client.rng.chance(0.3) {
            stamp = Stamp::exactly(self.client.client_clock());
            options.timestamp = Some(WriteTimestamp::saturating(stamp.low));
        }
        let mut call = Call::write(modifications, stamp, options);
        if self.client.rng.chance(0.5) {
            call.batch = BatchKind::Logged;
        }
        if stamp.known().is_some() && self.client.rng.chance(0.2) {
            // Drivers repeat an idempotent write with the same timestamp.
            drop(self.send_anywhere(call.clone()).await);
        }
        let written = call.routing_cell();
        drop(self.send_anywhere(call).await);
        if let Some(written) = written
            && self.client.rng.chance(0.3)
        {
            self.read(select(written)).await;
        }
    }

    /// Returns a read of a row, a slice or a partition, or now and then of several partitions.
    fn selection(&mut self) -> Option<Selection> {
        let (one, other) = (self.random_cell(), self.random_cell());
        let statements = Statements::new(&self.plan).in_keyspace(KEYSPACE, ROWS_TABLE);
        let kind = if self.is_large() {
            u64::MAX
        } else {
            self.client.rng.below(20)
        };
        if kind > 4 {
            let selection = statements.select(&mut self.client.rng)?;
            let is_scan = selection.values.is_empty();
            return Some(if is_scan { select(one) } else { selection });
        }
        let mut all = statements.select_all(0)?;
        match kind {
            0 => {}
            1 => {
                // Every value matches, so a row that is left out has none.
                all.text.push_str(" WHERE v >= 0");
                all.cells.retain(|cell| cell.column == 0);
            }
            2 | 3 if self.tuned.has_view => {
                all.text = format!("{SELECT} {VIEW} WHERE ck = {}", one.row);
                all.cells.retain(|cell| cell.row == one.row);
            }
            _ => {
                all.text = format!(
                    "{} WHERE pk IN ({}, {})",
                    all.text, one.partition, other.partition
                );
                all.cells
                    .retain(|cell| [one.partition, other.partition].contains(&cell.partition));
            }
        }
        Some(all)
    }

    async fn read(&mut self, mut selection: Selection) {
        let mut options = self.options(&READ_LEVELS);
        let rng = &mut self.client.rng;
        options.page_size = rng.chance(0.1).then_some(2);
        let mut bound = self
            .tuned
            .max_staleness
            .filter(|_| self.tuned.staleness_slo.is_none());
        if rng.chance(if self.session.is_some() { 0.1 } else { 0.7 }) {
            let pace = self.plan.barrier_interval_min.as_millis() as f64;
            let millis = rng.log_uniform(pace / 2.0, pace * 8.0) as u64;
            bound = Some(Duration::from_millis(millis));
            if rng.chance(0.5) {
                options.max_staleness = bound;
            } else {
                selection.text = format!("{} USING MAX_STALENESS {millis}ms", selection.text);
            }
        }
        let mut call = Call::read(selection, options);
        call.bound = bound;
        while let Ok(page) = rows_of(self.send_anywhere(call.clone()).await)
            && page.paging_state.is_some()
        {
            call.options.paging_state = page.paging_state;
        }
    }

    /// Runs a serial read, or an LWT whose condition always holds.
    async fn run_serial(&mut self) {
        let (cell, node) = (self.random_cell(), self.client.random_node());
        // Each partition has one serial scope, because different scopes are not ordered.
        let (serial, node) = match cell.partition % 2 {
            0 => (Serial, node),
            _ => (LocalSerial, node - node % self.plan.datacenters),
        };
        let call = if self.client.rng.chance(0.5) {
            Call::read(select(cell), self.options(&[serial]))
        } else {
            let mut write = update(cell, self.fresh_value());
            write.text.push_str(" IF w != -1");
            let options = Options {
                serial_consistency: Some(serial),
                ..self.options(&WRITE_LEVELS)
            };
            Call::write(vec![write], self.client.unknown_stamp(), options)
        };
        drop(self.send(node, call).await);
    }

    async fn run_counter(&mut self) {
        let key = self.random_cell().row;
        let counter = Register {
            table: SUMS_TABLE,
            ..cell(key, 0)
        };
        if self.client.rng.chance(0.5) {
            let text = format!("UPDATE tuned.sums SET n = n + 1 WHERE pk = {key}");
            let call = Call::new(
                Action::Increment(counter, 1),
                text,
                self.options(&WRITE_LEVELS),
            );
            drop(self.send_anywhere(call).await);
        }
        // The second `n` takes the place of the timestamp.
        let text = format!("SELECT pk, n, n FROM tuned.sums WHERE pk = {key}");
        self.read(Selection::new(text, vec![counter], false)).await;
    }
}
