//! Runs transfers through each `execute_once` function of the manual while nodes are killed.
//!
//! Each driver has a small program that executes the lines of its input concurrently. Fields are separated by tabs. A
//! request has a client number, a statement and integer values. Its answer has the client number and an [`Answer`].

use super::{blocks, path_of, tutorial_schema};
use crate::clients::wait_for_native_port;
use crate::ordinary_role::{LOGIN, with_ordinary_role};
use crate::{java, native_python, node};
use anyhow::{Context, bail, ensure};
use quorate_harness::tools::{cassandra_python, run};
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, Setup, integer, program, rows_of, until, with_cluster};
use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};

/// The number of concurrent clients. Each has two accounts, and always has one request in flight.
const CLIENTS: usize = 12;
/// The initial balance of each paying account.
const BALANCE: usize = 1_000_000;
/// The timeout of a test. It exceeds the minute for which the functions retry.
const TIMEOUT: Duration = Duration::from_mins(4);
/// The native protocol's error code.
const UNAVAILABLE: u32 = 0x1000;

const SCHEMA: [&str; 4] = [
    "CREATE KEYSPACE bank WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE bank.accounts (id int PRIMARY KEY, balance int) WITH transactional_mode = 'full'",
    "CREATE TABLE bank.secrets (id int PRIMARY KEY, divisor int MASKED WITH mask_default(), uses int) \
     WITH transactional_mode = 'full'",
    "INSERT INTO bank.secrets (id, divisor, uses) VALUES (1, 0, 0)",
];
/// gocql sends the values of a transaction only if its last word is `batch`.
const TRANSFER: &str = "BEGIN TRANSACTION RETURNING APPLIED \
    LET payer = (SELECT balance FROM bank.accounts WHERE id = ?); \
    SELECT payer.balance; \
    IF payer.balance >= ? THEN \
    UPDATE bank.accounts SET balance -= ? WHERE id = ?; \
    UPDATE bank.accounts SET balance += ? WHERE id = ?; \
    END IF COMMIT TRANSACTION -- batch";
/// Commits and then times out, because the select list of a masked column is evaluated after the commit.
const LOSES_RESULT: &str = "BEGIN TRANSACTION RETURNING APPLIED \
    SELECT id / divisor FROM bank.secrets WHERE id = ?; \
    UPDATE bank.secrets SET uses += 1 WHERE id = ?; \
    COMMIT TRANSACTION -- batch";
const LWT: &str = "UPDATE bank.secrets SET uses = 0 WHERE id = ? IF EXISTS";

/// What `execute_once` has reported to its caller.
#[derive(Debug)]
struct Answer {
    /// `true` or `false` from the driver's own test of the result, or else the outcome of the error.
    outcome: String,
    /// Whether the result is that of a retry.
    is_retried: bool,
    /// The last column of the result, or the message of the error.
    detail: String,
}

/// A running driver program.
struct Driver {
    _child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Driver {
    fn start(command: Command, host: &str) -> anyhow::Result<Self> {
        let mut child = tokio::process::Command::from(command)
            .arg(host)
            .envs(LOGIN)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let input = child.stdin.take().context("the program has no input")?;
        let output = child.stdout.take().context("the program has no output")?;
        Ok(Self {
            _child: child,
            input,
            output: BufReader::new(output).lines(),
        })
    }

    async fn send(&mut self, client: usize, cql: &str, values: &[usize]) -> anyhow::Result<()> {
        let values: Vec<_> = values.iter().map(usize::to_string).collect();
        let line = format!("{client}\t{cql}\t{}\n", values.join("\t"));
        Ok(self.input.write_all(line.as_bytes()).await?)
    }

    /// Returns the next answer, and the client that it is for.
    async fn receive(&mut self) -> anyhow::Result<(usize, Answer)> {
        let line = self.output.next_line().await?;
        let line = line.context("the program has ended")?;
        let fields: Vec<_> = line.splitn(4, '\t').collect();
        let [client, outcome, is_retried, detail] = *fields.as_slice() else {
            bail!("unexpected line: {line}");
        };
        let answer = Answer {
            outcome: outcome.to_owned(),
            is_retried: is_retried.parse()?,
            detail: detail.to_owned(),
        };
        Ok((client.parse()?, answer))
    }

    /// Checks that the driver shows the name and the outcome code of a statement's error.
    async fn expect_error(
        &mut self,
        cql: &str,
        values: &[usize],
        name: &str,
        outcome: &str,
    ) -> anyhow::Result<()> {
        self.send(0, cql, values).await?;
        let (_, answer) = self.receive().await?;
        ensure!(
            answer.outcome == outcome
                && answer.detail.contains(&format!("{name}: "))
                && answer.detail.contains(&format!("[outcome={outcome}]")),
            "expected {name} with the outcome {outcome}, got {answer:?}"
        );
        Ok(())
    }
}

/// One client's own record of its transfers.
#[derive(Debug, Default, Clone, Copy)]
struct Ledger {
    sent: usize,
    /// The acknowledged transfers, each of 1.
    paid: usize,
    /// The transfers whose condition was false.
    refused: usize,
    /// The results that a retry has returned.
    retried: usize,
}

impl Ledger {
    /// Returns the amount of the last transfer. Every fourth one exceeds the balance.
    const fn amount(&self) -> usize {
        if self.sent.is_multiple_of(4) {
            BALANCE + 1
        } else {
            1
        }
    }

    fn record(&mut self, answer: &Answer) -> anyhow::Result<()> {
        // A transfer that was lost or paid twice changes the balance that the next one reads.
        let has_balance = answer.detail == (BALANCE - self.paid).to_string();
        match (answer.outcome.as_str(), self.amount()) {
            ("true", 1) if has_balance => self.paid += 1,
            ("false", 2..) if has_balance => self.refused += 1,
            ("applied", 1) => self.paid += 1,
            ("failed", _) => eprintln!("{answer:?}"),
            (_, amount) => bail!("a transfer of {amount} got {answer:?} after {self:?}"),
        }
        self.retried += usize::from(answer.is_retried);
        Ok(())
    }
}

/// The clients that transfer money through one driver.
struct Workload {
    driver: Driver,
    ledgers: [Ledger; CLIENTS],
}

impl Workload {
    async fn send(&mut self, client: usize) -> anyhow::Result<()> {
        let ledger = self.ledgers.get_mut(client).context("unknown client")?;
        ledger.sent += 1;
        let amount = ledger.amount();
        let (payer, payee) = (client, CLIENTS + client);
        let values = [payer, amount, amount, payer, amount, payee];
        self.driver.send(client, TRANSFER, &values).await
    }

    /// Records the next answer, and returns its client.
    async fn receive(&mut self) -> anyhow::Result<usize> {
        let (client, answer) = self.driver.receive().await?;
        let ledger = self.ledgers.get_mut(client).context("unknown client")?;
        ledger.record(&answer)?;
        Ok(client)
    }

    /// Follows each answer with that client's next transfer, until the ledgers satisfy `is_done`.
    async fn run_until(&mut self, is_done: impl Fn(&[Ledger]) -> bool) -> anyhow::Result<()> {
        while !is_done(&self.ledgers) {
            let client = self.receive().await?;
            self.send(client).await?;
        }
        Ok(())
    }

    /// Runs until each client has paid three more times.
    async fn advance(&mut self) -> anyhow::Result<()> {
        let before = self.ledgers;
        self.run_until(|ledgers| {
            let mut pairs = ledgers.iter().zip(&before);
            pairs.all(|(ledger, earlier)| ledger.paid >= earlier.paid + 3)
        })
        .await
    }

    /// Kills a node and restarts it, with requests in flight throughout.
    async fn survive_crash(&mut self, cluster: &mut Cluster, number: u8) -> anyhow::Result<()> {
        self.advance().await?;
        cluster.kill(number)?;
        self.advance().await?;
        cluster.start(number)?;
        let is_ready = Cell::new(false);
        let restart = async {
            cluster.wait_until_ready().await?;
            is_ready.set(true);
            anyhow::Ok(())
        };
        tokio::try_join!(restart, self.run_until(|_| is_ready.get()))?;
        Ok(())
    }
}

async fn create_accounts(cluster: &mut Cluster) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    for statement in SCHEMA {
        node.execute(statement, Vec::new(), Consistency::Quorum)
            .await?;
    }
    for id in 0..2 * CLIENTS {
        let balance = if id < CLIENTS { BALANCE } else { 0 };
        let insert = format!("INSERT INTO bank.accounts (id, balance) VALUES ({id}, {balance})");
        node.execute(&insert, Vec::new(), Consistency::Quorum)
            .await?;
    }
    cluster.wait_until_ready().await
}

async fn expect_value(cluster: &Cluster, select: &str, expected: usize) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    let response = node.execute(select, Vec::new(), Consistency::Quorum);
    let rows = rows_of(response.await?);
    ensure!(
        rows == [[integer(i64::try_from(expected)?)]],
        "{select}: expected {expected}, got {rows:?}"
    );
    Ok(())
}

async fn check_transfers(cluster: &mut Cluster, workload: &mut Workload) -> anyhow::Result<()> {
    for client in 0..CLIENTS {
        workload.send(client).await?;
    }
    for number in [2, 3, 2] {
        workload.survive_crash(cluster, number).await?;
    }
    for _ in 0..CLIENTS {
        workload.receive().await?;
    }
    let ledgers = workload.ledgers;
    for (client, ledger) in ledgers.iter().enumerate() {
        let accounts = [
            (client, BALANCE - ledger.paid),
            (CLIENTS + client, ledger.paid),
        ];
        for (id, balance) in accounts {
            let select = format!("SELECT balance FROM bank.accounts WHERE id = {id}");
            expect_value(cluster, &select, balance).await?;
        }
    }
    ensure!(
        ledgers.iter().any(|ledger| ledger.refused > 0),
        "no condition was false: {ledgers:?}"
    );
    ensure!(
        ledgers.iter().any(|ledger| ledger.retried > 0),
        "no retry returned a result: {ledgers:?}"
    );
    Ok(())
}

/// Provokes the errors whose messages some drivers discard.
async fn check_errors(cluster: &mut Cluster, driver: &mut Driver) -> anyhow::Result<()> {
    driver
        .expect_error(LOSES_RESULT, &[1, 1], "WriteTimeout", "applied")
        .await?;
    expect_value(cluster, "SELECT uses FROM bank.secrets WHERE id = 1", 1).await?;

    cluster.kill(2)?;
    cluster.kill(3)?;
    // Node 1 must see both as down, or the outcome would be unknown.
    let node = cluster.direct(1)?;
    until("LWTs are unavailable", Duration::from_mins(1), async || {
        let result = node
            .execute(LWT, vec![integer(2)], Consistency::Quorum)
            .await;
        let code = result.err().and_then(|refusal| refusal.code());
        ensure!(code == Some(UNAVAILABLE), "the error code is {code:?}");
        Ok(())
    })
    .await?;
    driver
        .expect_error(LWT, &[2], "Unavailable", "failed")
        .await
}

/// Runs all checks with the program of one driver.
fn check(command: Command) -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(3), async |cluster| {
        wait_for_native_port(cluster, 3).await?;
        create_accounts(cluster).await?;
        let mut workload = Workload {
            driver: Driver::start(command, &cluster.host(1))?,
            ledgers: [Ledger::default(); CLIENTS],
        };
        let checks = async {
            check_transfers(cluster, &mut workload).await?;
            check_errors(cluster, &mut workload.driver).await
        };
        let result = tokio::time::timeout(TIMEOUT, checks).await;
        result.with_context(|| format!("not within {TIMEOUT:?}: {:?}", workload.ledgers))?
    })
}

/// Copies a file of `examples/drivers` into a new directory.
fn save_function(folder: &str, file: &str) -> anyhow::Result<tempfile::TempDir> {
    let directory = tempfile::tempdir()?;
    let function = path_of(&format!("examples/drivers/{folder}/{file}"));
    std::fs::copy(function, directory.path().join(file))?;
    Ok(directory)
}

/// Returns the path of a file below `tests/drivers`.
fn source(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("drivers")
        .join(file)
}

#[test]
#[ignore = "release tier: drivers"]
fn python_transfers_are_paid_once_across_crashes() -> anyhow::Result<()> {
    let directory = save_function("python", "execute_once.py")?;
    let mut command = native_python::program("retries.py")?;
    command.env("PYTHONPATH", directory.path());
    check(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn java_transfers_are_paid_once_across_crashes() -> anyhow::Result<()> {
    let directory = save_function("java", "Once.java")?;
    let class_path = format!("{}:{}", directory.path().display(), java::class_path()?);
    run(Command::new("javac")
        .args(["-proc:none", "-cp", &class_path, "-d"])
        .arg(directory.path())
        .arg(directory.path().join("Once.java"))
        .arg(source("java/retries/Retries.java")))?;
    let mut command = Command::new("java");
    command.args(["-Xmx256m", "-cp", &class_path, "Retries"]);
    check(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn go_transfers_are_paid_once_across_crashes() -> anyhow::Result<()> {
    let directory = save_function("go", "once.go")?;
    let module = directory.path();
    for (file, name) in [
        ("go/go.mod", "go.mod"),
        ("go/go.sum", "go.sum"),
        ("go/retries/main.go", "main.go"),
    ] {
        std::fs::copy(source(file), module.join(name))?;
    }
    let link = "package main\n\nfunc init() { fromManual = executeOnce }\n";
    std::fs::write(module.join("link.go"), link)?;
    let binary =
        quorate_tests::go::build(&module.to_string_lossy(), Path::new("."), "manual-retries")?;
    check(Command::new(binary))
}

#[test]
#[ignore = "release tier: drivers"]
fn node_transfers_are_paid_once_across_crashes() -> anyhow::Result<()> {
    let directory = save_function("node", "execute-once.js")?;
    let modules = std::env::join_paths([node::modules()?, directory.path().to_owned()])?;
    let mut command = node::program("retries.js")?;
    command.env("NODE_PATH", modules);
    check(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn example_of_the_transactions_page_runs() -> anyhow::Result<()> {
    let python = cassandra_python()?;
    let directory = save_function("python", "execute_once.py")?;
    let example = directory.path().join("example.py");
    with_cluster(Setup::nodes(3), async |cluster| {
        wait_for_native_port(cluster, 3).await?;
        let blocks = blocks("docs/develop/transactions.md", cluster)?;
        let [schema, transfer, ..] = blocks.as_slice() else {
            bail!("the page has no example");
        };
        let schema = format!("{}\n{}", tutorial_schema(cluster)?, schema.text);
        run(program()?.args(["shell", "--host", &cluster.host(1), "-e", &schema]))?;
        std::fs::write(&example, &transfer.text)?;
        for balance in [100, 70] {
            let output = String::from_utf8(run(Command::new(&python).arg(&example))?.stdout)?;
            ensure!(
                output == format!("paid with a balance of {balance}\n"),
                "{output}"
            );
        }
        Ok(())
    })
}
