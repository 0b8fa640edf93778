//! The accounts and the clients of the transaction benchmarks, for either database.

use crate::deployment::Deployment;
use crate::joined;
use anyhow::{Context, bail, ensure};
use hdrhistogram::Histogram;
use quorate_benches::native::{Connection, Statement, number, up_to};
use quorate_benches::nodes::Cluster;
use quorate_benches::{cpu, micros};
use quorate_frame::{ErrorBody, Response};
use quorate_types::ConsistencyLevel;
use std::time::{Duration, Instant};
use std::{fmt, thread};

/// The usual number of clients. Each has its own connection and accounts, and one request in flight.
pub(super) const CLIENTS: usize = 16;
/// The concurrency at which plain writes and LWTs are compared with Cassandra.
pub(super) const MANY_CLIENTS: usize = 128;
/// The accounts that the clients divide among them, and the two hot ones.
const ACCOUNTS: usize = 1_600 + 2;
/// No account can run out, so every condition holds.
const OPENING_BALANCE: u64 = 1_000_000_000;
/// The limit of background work after a round. The data is too small for long compactions.
const BUSY_MAX: Duration = Duration::from_mins(3);
const SCHEMA: [&str; 3] = [
    "CREATE KEYSPACE bank WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE bank.plain (id bigint PRIMARY KEY, balance bigint)",
    "CREATE TABLE bank.accounts (id bigint PRIMARY KEY, balance bigint) WITH transactional_mode = 'full'",
];

/// A kind of request.
#[derive(Debug, Clone, Copy)]
pub(super) enum Case {
    /// An applied LWT on a table without the mode.
    Lwt,
    /// One account pays one unit to each of the others, if it has enough.
    Transfer { partitions: usize },
    /// A read-only transaction on two accounts.
    ReadPair,
    /// All clients pay to the account with the lowest token, which each transfer must lock.
    HotSecondary,
    /// All clients pay to the account with the highest token, at which each transfer commits.
    HotPrimary,
    /// Each client repeats a transfer between the same two accounts.
    FixedPair,
}

impl Case {
    /// Returns the statement. Each bind marker is an account.
    fn cql(self) -> String {
        let payees = match self {
            Self::Lwt => {
                return "UPDATE bank.plain SET balance = 1 WHERE id = ? IF balance >= 0".to_owned();
            }
            Self::ReadPair => {
                return "BEGIN TRANSACTION \
                    LET a = (SELECT balance FROM bank.accounts WHERE id = ?); \
                    LET b = (SELECT balance FROM bank.accounts WHERE id = ?); \
                    SELECT a.balance, b.balance; COMMIT TRANSACTION"
                    .to_owned();
            }
            Self::Transfer { partitions } => partitions - 1,
            Self::HotSecondary | Self::HotPrimary | Self::FixedPair => 1,
        };
        let credits = "UPDATE bank.accounts SET balance += 1 WHERE id = ?; ".repeat(payees);
        format!(
            "BEGIN TRANSACTION LET payer = (SELECT balance FROM bank.accounts WHERE id = ?); \
             IF payer.balance >= {payees} THEN \
             UPDATE bank.accounts SET balance -= {payees} WHERE id = ?; {credits}\
             END IF COMMIT TRANSACTION"
        )
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lwt => f.write_str("Applied LWT"),
            Self::Transfer { partitions: 1 } => f.write_str("1 partition"),
            Self::Transfer { partitions } => write!(f, "{partitions} partitions"),
            Self::ReadPair => f.write_str("Read-only, 2 partitions"),
            Self::HotSecondary => f.write_str("Hot secondary"),
            Self::HotPrimary => f.write_str("Hot primary"),
            Self::FixedPair => f.write_str("Fixed pair"),
        }
    }
}

/// The figures of one round. All but `failures` describe the requests that succeeded.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stats {
    /// The CPU time of all nodes per request.
    pub(super) cpu_micros: f64,
    pub(super) rate: f64,
    pub(super) median_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) failures: usize,
}

/// A cluster with open accounts.
pub(super) struct Bank {
    pub(super) name: &'static str,
    deployment: Deployment,
    /// The IDs of all accounts, in token order.
    accounts: Vec<u64>,
}

impl Bank {
    pub(super) fn open(name: &'static str, deployment: Deployment) -> anyhow::Result<Self> {
        let accounts =
            open_accounts(&deployment.address()).inspect_err(|_| deployment.print_logs());
        Ok(Self {
            name,
            accounts: accounts.context(name)?,
            deployment,
        })
    }

    pub(super) fn cluster(&mut self) -> anyhow::Result<&mut Cluster> {
        match &mut self.deployment {
            Deployment::Quorate(cluster) => Ok(cluster),
            Deployment::Cassandra(_) => bail!("{} is not a Quorate cluster", self.name),
        }
    }

    /// Connects client number `client` of `clients` to a node.
    pub(super) fn teller(
        &self,
        address: &str,
        case: Case,
        client: usize,
        clients: usize,
    ) -> anyhow::Result<Teller> {
        let &[lowest, ref others @ .., highest] = self.accounts.as_slice() else {
            bail!("there are no accounts");
        };
        let mut own: Vec<u64> = others
            .iter()
            .copied()
            .skip(client)
            .step_by(clients.max(CLIENTS))
            .collect();
        // In the order of their IDs, the accounts of one request are spread over the ring.
        own.sort_unstable();
        let hot = match case {
            Case::HotSecondary => Some(lowest),
            Case::HotPrimary => Some(highest),
            _ => None,
        };
        let mut connection = Connection::open(address, ConsistencyLevel::Quorum)?;
        Ok(Teller {
            statement: connection.prepare(&case.cql())?,
            connection,
            case,
            own,
            hot,
        })
    }

    /// Runs clients, spread over all nodes, for as long as their results of `limit` allow.
    pub(super) fn measure<F: FnMut(Instant) -> bool + Send>(
        &self,
        case: Case,
        clients: usize,
        limit: impl Fn() -> F,
    ) -> anyhow::Result<Stats> {
        let addresses = self.deployment.addresses();
        let tellers = (0..clients)
            .zip(addresses.iter().cycle())
            .map(|(client, address)| self.teller(address, case, client, clients))
            .collect::<anyhow::Result<Vec<_>>>()?;
        let cpu_before = self.deployment.cpu()?;
        let started_at = Instant::now();
        let tallies = thread::scope(|scope| {
            let threads = tellers.into_iter().map(|teller| {
                let may_begin = limit();
                scope.spawn(move || teller.run(may_begin))
            });
            let threads: Vec<_> = threads.collect();
            threads
                .into_iter()
                .map(joined)
                .collect::<anyhow::Result<Vec<_>>>()
        })?;
        let elapsed = started_at.elapsed();
        let cpu = self.deployment.cpu()?.saturating_sub(cpu_before);
        // Background work must not slow down the next round.
        cpu::wait_until_idle_within(BUSY_MAX, || self.deployment.cpu())
            .inspect_err(|_| self.deployment.print_logs())
            .with_context(|| format!("{}, {case}", self.name))?;

        let mut latencies = Histogram::<u64>::new(3)?;
        let mut errors = Vec::new();
        for tally in tallies {
            latencies.add(tally.latencies)?;
            errors.extend(tally.errors);
        }
        if let Some(error) = errors.first() {
            let count = errors.len();
            eprintln!(
                "    {}, {case}: {count} failures such as: {}",
                self.name, error.message
            );
        }
        ensure!(
            !latencies.is_empty(),
            "{}, {case}: no request succeeded",
            self.name
        );
        let millis = |quantile| latencies.value_at_quantile(quantile) as f64 / 1e3;
        Ok(Stats {
            cpu_micros: micros(cpu, latencies.len()),
            rate: latencies.len() as f64 / elapsed.as_secs_f64(),
            median_ms: millis(0.5),
            p99_ms: millis(0.99),
            failures: errors.len(),
        })
    }

    /// Checks that money has moved, and that the total is unchanged.
    pub(super) fn check_total(&self) -> anyhow::Result<()> {
        let mut connection =
            Connection::open(&self.deployment.address(), ConsistencyLevel::Quorum)?;
        // A range scan of a transactional table times out in Cassandra.
        let mut balances = Vec::new();
        for id in &self.accounts {
            let select = format!("SELECT balance FROM bank.accounts WHERE id = {id}");
            let balance =
                numbers(&mut connection, &select).inspect_err(|_| self.deployment.print_logs());
            balances.extend(
                balance.with_context(|| format!("{}: cannot read account {id}", self.name))?,
            );
        }
        let total: u64 = balances.iter().sum();
        let expected = ACCOUNTS as u64 * OPENING_BALANCE;
        ensure!(
            total == expected,
            "{}: the total is {total}, not {expected}",
            self.name
        );
        let has_moved = balances.iter().any(|&balance| balance != OPENING_BALANCE);
        ensure!(has_moved, "{}: no balance has changed", self.name);
        Ok(())
    }
}

/// Creates the tables and the accounts. Returns the IDs in token order.
fn open_accounts(address: &str) -> anyhow::Result<Vec<u64>> {
    let mut connection = Connection::open(address, ConsistencyLevel::Quorum)?;
    for statement in SCHEMA {
        connection.query(statement)?;
    }
    for table in ["plain", "accounts"] {
        let insert =
            format!("INSERT INTO bank.{table} (id, balance) VALUES (?, {OPENING_BALANCE})");
        let insert = connection.prepare(&insert)?;
        let mut id = 0;
        connection.drive(4, up_to(ACCOUNTS), || {
            id += 1;
            insert.execute(vec![number(id)])
        })?;
    }
    numbers(&mut connection, "SELECT id FROM bank.plain")
}

/// Returns the values of a SELECT of one `bigint` column.
fn numbers(connection: &mut Connection, select: &str) -> anyhow::Result<Vec<u64>> {
    let values = connection.rows(select)?.into_iter().flatten();
    values
        .map(|value| {
            Ok(u64::from_be_bytes(
                value.context("a null")?.as_ref().try_into()?,
            ))
        })
        .collect()
}

/// One client.
pub(super) struct Teller {
    connection: Connection,
    statement: Statement,
    case: Case,
    /// The accounts that no other client uses, beginning with those of the next request.
    own: Vec<u64>,
    hot: Option<u64>,
}

/// The results of one client.
struct Tally {
    /// The latencies of successful requests, in microseconds.
    latencies: Histogram<u64>,
    errors: Vec<ErrorBody>,
}

impl Teller {
    /// Executes the next request. The outer error is a failed connection, and the inner one the server's answer.
    pub(super) fn execute(&mut self) -> anyhow::Result<Result<(), ErrorBody>> {
        let (count, is_payment) = match self.case {
            Case::Lwt => (1, false),
            Case::ReadPair => (2, false),
            Case::Transfer { partitions } => (partitions, true),
            Case::HotSecondary | Case::HotPrimary => (1, true),
            Case::FixedPair => (2, true),
        };
        // A payment names its payer twice: to read it and to write it.
        let payer = self.own.iter().take(is_payment.into());
        let accounts = payer.chain(self.own.iter().take(count)).chain(&self.hot);
        let values = accounts.copied().map(number).collect();
        if !matches!(self.case, Case::FixedPair) {
            self.own.rotate_left(count);
        }
        self.connection.send(self.statement.execute(values))?;
        Ok(match self.connection.answer()? {
            Response::Error(error) => Err(error),
            _ => Ok(()),
        })
    }

    fn run(mut self, mut may_begin: impl FnMut(Instant) -> bool) -> anyhow::Result<Tally> {
        let mut tally = Tally {
            latencies: Histogram::new(3)?,
            errors: Vec::new(),
        };
        while may_begin(Instant::now()) {
            let sent_at = Instant::now();
            match self.execute()? {
                Ok(()) => tally
                    .latencies
                    .record(sent_at.elapsed().as_micros() as u64)?,
                Err(error) => tally.errors.push(error),
            }
        }
        Ok(tally)
    }
}
