//! Change feeds, read with `quorate changes` and the Rust driver.

mod access;
mod command;
mod driver;
mod edges;
mod images;
mod mirror;
mod named_consumers;
mod outages;
mod replication;
mod sinks;
mod times;

use anyhow::{Context, ensure};
use quorate_client::{Change, ChangeError, ChangeEvent, ChangeStream, Changes, Client};
use quorate_tests::{Cluster, program};
use serde_json::Value;
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

const WITHIN: Duration = Duration::from_secs(90);
const NOTES: &str =
    "CREATE TABLE shop.notes (k int, c int, v text, PRIMARY KEY (k, c)) WITH cdc = true";

/// Creates the keyspace `shop`, and runs statements.
async fn shop(cluster: &mut Cluster, replicas: u8, statements: &[&str]) -> anyhow::Result<Client> {
    let client = cluster.client().await?;
    let keyspace = format!(
        "CREATE KEYSPACE shop WITH replication = {{'class': 'NetworkTopologyStrategy', 'dc1': {replicas}}}"
    );
    run(&client, &[&keyspace]).await?;
    run(&client, statements).await?;
    Ok(client)
}

async fn run(client: &Client, statements: &[&str]) -> anyhow::Result<()> {
    for statement in statements {
        client
            .execute(statement, ())
            .await
            .with_context(|| (*statement).to_owned())?;
    }
    Ok(())
}

async fn add_note(client: &Client, k: i32, c: i32, v: &str) -> anyhow::Result<()> {
    let insert = client.cql("INSERT INTO shop.notes (k, c, v) VALUES (?, ?, ?)");
    insert.bind((k, c, v)).execute().await?;
    Ok(())
}

/// Reads a feed to its end, and returns the events and the last cursor.
async fn read_to_end(changes: Changes) -> anyhow::Result<(Vec<ChangeEvent>, String)> {
    let reading = async {
        let mut feed = changes.stop_at_end().open().await?;
        let mut events = Vec::new();
        let mut cursor = String::new();
        while let Some(page) = feed.try_next().await? {
            events.extend(page.events);
            cursor = page.cursor;
        }
        Ok((events, cursor))
    };
    timeout(WITHIN, reading)
        .await
        .context("the feed did not end")?
}

/// Reads pages until they have had at least `count` changes.
async fn next_changes(feed: &mut ChangeStream, count: usize) -> anyhow::Result<Vec<Change>> {
    let reading = async {
        let mut changes = Vec::new();
        while changes.len() < count {
            changes.extend(changes_in(
                feed.try_next().await?.context("the feed ended")?.events,
            ));
        }
        Ok(changes)
    };
    timeout(WITHIN, reading)
        .await
        .context("too few changes arrived")?
}

/// Returns the error of a feed that must have no further change.
async fn next_error(feed: &mut ChangeStream) -> anyhow::Result<ChangeError> {
    next_changes(feed, 1)
        .await
        .err()
        .context("a change arrived")?
        .downcast()
}

fn changes_in(events: Vec<ChangeEvent>) -> Vec<Change> {
    let change = |event| match event {
        ChangeEvent::Change(change) => Some(change),
        _ => None,
    };
    events.into_iter().filter_map(change).collect()
}

/// Returns a `quorate` command that contacts node 1.
fn quorate(cluster: &Cluster, arguments: &str) -> anyhow::Result<Command> {
    let mut command = program()?;
    command
        .args(arguments.split_whitespace())
        .args(["--host", &cluster.client_address(1)?]);
    cluster.authorize(&mut command);
    let mut command = Command::from(command);
    command.kill_on_drop(true);
    Ok(command)
}

/// Runs a command to its end, and parses its output. An error has the exit status and the message.
async fn lines_of(command: &mut Command) -> anyhow::Result<Vec<Value>> {
    let output = timeout(WITHIN, command.output())
        .await
        .context("the command did not end")??;
    succeeded(&output)?;
    String::from_utf8(output.stdout)?
        .lines()
        .map(|line| serde_json::from_str(line).with_context(|| line.to_owned()))
        .collect()
}

fn succeeded(output: &Output) -> anyhow::Result<()> {
    ensure!(
        output.status.success(),
        "{}: {}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

async fn printed(cluster: &Cluster, arguments: &str) -> anyhow::Result<Vec<Value>> {
    lines_of(&mut quorate(
        cluster,
        &format!("changes --stop-at-end {arguments}"),
    )?)
    .await
}

/// A running `quorate changes --print-cursors`.
struct Consumer {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
    cursor: String,
}

impl Consumer {
    /// Starts the command, and waits for its first cursor.
    async fn start(cluster: &Cluster, arguments: &str) -> anyhow::Result<Self> {
        let mut child = quorate(cluster, &format!("changes --print-cursors {arguments}"))?
            .stdout(Stdio::piped())
            .spawn()?;
        let lines = BufReader::new(child.stdout.take().context("no pipe")?).lines();
        let mut consumer = Self {
            child,
            lines,
            cursor: String::new(),
        };
        ensure!(consumer.page().await?.is_empty());
        Ok(consumer)
    }

    /// Returns the events before the next cursor.
    async fn page(&mut self) -> anyhow::Result<Vec<Value>> {
        let mut events = Vec::new();
        loop {
            let line = timeout(WITHIN, self.lines.next_line())
                .await
                .context("no page arrived")??;
            let event: Value = serde_json::from_str(&line.context("the consumer ended")?)?;
            if let Some(cursor) = event.get("cursor").and_then(Value::as_str) {
                cursor.clone_into(&mut self.cursor);
                return Ok(events);
            }
            events.push(event);
        }
    }

    /// Sends a signal, and returns the exit code.
    async fn stop(mut self, signal: &str) -> anyhow::Result<Option<i32>> {
        quorate_tests::signal(self.child.id().context("the consumer has ended")?, signal)?;
        Ok(timeout(WITHIN, self.child.wait()).await??.code())
    }
}
