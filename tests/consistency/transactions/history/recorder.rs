//! Clients that run random operations, and record when each began, when it ended and what it returned.

use super::operation::{Operation, Write, select};
use crate::transactions::{INVALID, Outcome, Rows, TIMEOUT, number, run, settle, ticket};
use anyhow::{Context, ensure};
use quorate_client::Access;
use quorate_client::proto::{Consistency, Options};
use quorate_harness::CLIENT_PORT;
use quorate_tests::{Cluster, Direct, Random, rows_of, until_count};
use quorate_types::sync::lock;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use uuid::Uuid;

/// How often a client tries to resolve an unknown outcome before it records an open operation.
const RESOLUTIONS_MAX: usize = 10;
const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// The way in which clients execute an operation.
#[derive(Debug, Clone, Copy)]
pub(super) enum Execution {
    /// As one statement, on transactional tables.
    Atomic,
    /// As one statement for each read and write, on tables without the mode.
    Separate,
}

/// The result of an operation.
enum Reply {
    Values(Vec<i64>),
    /// The condition held and the writes are applied, but the values are lost.
    Applied,
    /// The operation may take effect at any later time, or never.
    Open,
    /// The operation has no effect, so it is not part of the history.
    Failed,
}

struct Shared {
    nodes: Vec<Direct>,
    started_at: Instant,
    is_stopped: AtomicBool,
    history: Mutex<Vec<Value>>,
}

pub(super) struct Recorder {
    shared: Arc<Shared>,
    clients: JoinSet<anyhow::Result<()>>,
}

impl Recorder {
    /// Starts clients that choose their coordinators among nodes 1 to `nodes`, which need not exist yet.
    pub(super) fn start(
        cluster: &Cluster,
        nodes: u8,
        clients: u64,
        execution: Execution,
    ) -> anyhow::Result<Self> {
        let connect = |number| {
            let address = format!("{}:{CLIENT_PORT}", cluster.host(number));
            Direct::new(&address, Access::default())
        };
        let shared = Arc::new(Shared {
            nodes: (1..=nodes).map(connect).collect::<anyhow::Result<_>>()?,
            started_at: Instant::now(),
            is_stopped: AtomicBool::new(false),
            history: Mutex::default(),
        });
        let clients = (0..clients).map(|id| {
            let client = Client {
                id,
                shared: Arc::clone(&shared),
                random: Random::stream(Random::seed(), "history", id),
            };
            client.record(execution)
        });
        let clients = clients.collect();
        Ok(Self { shared, clients })
    }

    /// Waits until `count` more operations are recorded.
    pub(super) async fn wait_for(&mut self, count: usize) -> anyhow::Result<()> {
        let target = lock(&self.shared.history).len() + count;
        let mut ended = None;
        until_count("operations are recorded", 2 * TIMEOUT, target, async || {
            // A client ends early only with an error, which ends the wait at once.
            ended = self.clients.try_join_next();
            Ok(match ended {
                Some(_) => target,
                None => lock(&self.shared.history).len(),
            })
        })
        .await?;
        ended.unwrap_or(Ok(Ok(())))?
    }

    /// Stops the clients, and returns the history in the checker's format.
    pub(super) async fn stop(self) -> anyhow::Result<Vec<Value>> {
        self.shared.is_stopped.store(true, Ordering::SeqCst);
        for result in self.clients.join_all().await {
            result?;
        }
        Ok(std::mem::take(&mut *lock(&self.shared.history)))
    }
}

struct Client {
    id: u64,
    shared: Arc<Shared>,
    random: Random,
}

impl Client {
    async fn record(mut self, execution: Execution) -> anyhow::Result<()> {
        while !self.shared.is_stopped.load(Ordering::SeqCst) {
            let operation = Operation::random(&mut self.random);
            let node = self.choose_node().await?;
            let call = self.now();
            let reply = match execution {
                Execution::Atomic => self.execute(node, &operation).await,
                Execution::Separate => execute_separately(&node, &operation).await,
            };
            let end = self.now();
            let (result, values) = match reply.with_context(|| operation.cql())? {
                Reply::Values(values) => ("answered", values),
                Reply::Applied => ("applied", Vec::new()),
                Reply::Open => ("open", Vec::new()),
                Reply::Failed => {
                    tokio::time::sleep(ERROR_PAUSE).await;
                    continue;
                }
            };
            lock(&self.shared.history).push(json!({
                "client": self.id,
                "call": call,
                "return": end,
                "operation": operation.to_json(),
                "result": result,
                "values": values,
            }));
        }
        Ok(())
    }

    fn now(&self) -> u64 {
        self.shared.started_at.elapsed().as_nanos() as u64
    }

    /// Returns a node that has just answered. A request to a stopped node would become an open operation, and each
    /// of those multiplies the orders that the checker must try.
    async fn choose_node(&mut self) -> anyhow::Result<Direct> {
        let started_at = Instant::now();
        loop {
            let node = self.random.choice(&self.shared.nodes).context("no node")?;
            let probe = node.execute("SELECT key FROM system.local", Vec::new(), Consistency::One);
            if let Ok(Ok(_)) = tokio::time::timeout(Duration::from_secs(1), probe).await {
                return Ok(node.clone());
            }
            ensure!(started_at.elapsed() < TIMEOUT, "no node answers");
        }
    }

    /// Executes an operation as one statement. It resolves an unknown outcome with `SETTLE` if there is a ticket, and
    /// otherwise repeats the statement if that has an idempotency key. Half of the transactions have one.
    async fn execute(&mut self, node: Direct, operation: &Operation) -> anyhow::Result<Reply> {
        let cql = operation.cql();
        let writes = !operation.writes.is_empty();
        let has_key = writes && !operation.is_plain() && self.random.one_in(2);
        let mut options = Options {
            consistency: Consistency::Quorum.into(),
            ..Options::default()
        };
        if has_key {
            options.operation = Uuid::now_v1(&[1; 6]).as_bytes().to_vec().into();
        }
        let response = node.execute_with(&cql, Vec::new(), options.clone()).await;
        let unknown = match Outcome::from(response.map(rows_of)) {
            Outcome::Answered(rows) => return values(&rows),
            Outcome::Refused(refusal) if refusal.code() == Some(INVALID) => {
                return Err(refusal.into());
            }
            Outcome::Applied if writes => return Ok(Reply::Applied),
            Outcome::Unknown(refusal) if writes => refusal,
            _ => return Ok(Reply::Failed),
        };
        options.operation_repeated = true;
        for _ in 0..RESOLUTIONS_MAX {
            let node = self.choose_node().await?;
            if let Some(ticket) = ticket(&unknown) {
                match settle(&node, ticket).await {
                    Ok(true) => return Ok(Reply::Applied),
                    Ok(false) => return Ok(Reply::Failed),
                    Err(_) => {}
                }
            } else if has_key {
                let response = node.execute_with(&cql, Vec::new(), options.clone()).await;
                match Outcome::from(response.map(rows_of)) {
                    Outcome::Answered(rows) => return values(&rows),
                    Outcome::Applied => return Ok(Reply::Applied),
                    // The refusal of a retry says nothing about the first attempt.
                    Outcome::Refused(_) | Outcome::Unknown(_) => {}
                }
            } else {
                break;
            }
            tokio::time::sleep(ERROR_PAUSE).await;
        }
        Ok(Reply::Open)
    }
}

fn values(rows: &Rows) -> anyhow::Result<Reply> {
    let values = rows.iter().flatten().map(number);
    Ok(Reply::Values(values.collect::<anyhow::Result<_>>()?))
}

/// Executes an operation as an application without transactions would: it reads, computes and writes at QUORUM.
async fn execute_separately(node: &Direct, operation: &Operation) -> anyhow::Result<Reply> {
    let mut state = BTreeMap::new();
    for &key in &operation.reads {
        let rows = run(node, &select(key)).await?;
        let cell = rows.iter().flatten().next();
        state.insert(key, number(cell.context("a key has no row")?)?);
    }
    let stored = |key: u64| state.get(&key).copied().context("a key was not read");
    let holds = match operation.condition {
        Some(condition) => stored(condition.key)? >= condition.minimum,
        None => true,
    };
    if holds {
        for &Write { key, value, adds } in &operation.writes {
            let value = if adds { stored(key)? + value } else { value };
            run(node, &Write::set(key, value).cql()).await?;
        }
    }
    let values = operation.reads.iter().map(|&key| stored(key));
    Ok(Reply::Values(values.collect::<anyhow::Result<_>>()?))
}
