//! Controls programs that write and read back at QUORUM, each with its own driver, until they are stopped or
//! a request fails.

use crate::ordinary_role::LOGIN;
use anyhow::{Context, bail, ensure};
use quorate_client::proto::Consistency;
use quorate_client::proto::value::Kind;
use quorate_tests::{Cluster, until};
use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};

/// The schema that the programs use.
pub(crate) const SCHEMA: [&str; 2] = [
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE shop.steady (who text, n int, v text, PRIMARY KEY ((who, n)))",
];

/// A running program that sends requests until it is stopped.
pub(crate) struct SteadyWorkload {
    child: Child,
    input: ChildStdin,
    lines_read: Lines<BufReader<ChildStdout>>,
}

impl SteadyWorkload {
    pub(crate) async fn begin(command: Command) -> anyhow::Result<Self> {
        let mut child = tokio::process::Command::from(command)
            .envs(LOGIN)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let input = child.stdin.take().context("it has no input")?;
        let output = child.stdout.take().context("it has no output")?;
        let lines_read = BufReader::new(output).lines();
        let mut steady = Self {
            child,
            input,
            lines_read,
        };
        ensure!(steady.line().await? == "going");
        Ok(steady)
    }

    async fn line(&mut self) -> anyhow::Result<String> {
        let line = self.lines_read.next_line().await?;
        line.context("it has ended: what failed stands above")
    }

    /// Prints the program's statistics since the last call, and returns its p99 latency in milliseconds.
    pub(crate) async fn ask(&mut self, word: &str) -> anyhow::Result<f64> {
        self.input.write_all(format!("{word}\n").as_bytes()).await?;
        let line = self.line().await?;
        eprintln!("{line}");
        Ok(line
            .rsplit(' ')
            .nth(1)
            .context("it tells a time")?
            .parse()?)
    }

    /// Stops the program. Fails if any of its requests failed.
    pub(crate) async fn end(mut self) -> anyhow::Result<()> {
        self.ask("end").await?;
        ensure!(self.line().await? == "done");
        ensure!(self.child.wait().await?.success());
        Ok(())
    }
}

/// Waits until `drivers` different drivers send requests to a node.
pub(crate) async fn until_used(
    cluster: &Cluster,
    number: u8,
    drivers: usize,
) -> anyhow::Result<()> {
    let busy = "SELECT driver_name FROM system_views.clients WHERE request_count > 50 AND protocol_version > 2 ALLOW FILTERING";
    let node = cluster.direct(number)?;
    until("all use the node", Duration::from_mins(1), async || {
        let rows = node.read_all_pages(busy, Consistency::One, 100).await?;
        let names: BTreeSet<String> = rows.iter().map(|row| format!("{row:?}")).collect();
        ensure!(names.len() == drivers, "{names:?}");
        Ok(())
    })
    .await
}

/// Waits until `drivers` different drivers have each sent 50 further requests to a node.
pub(crate) async fn until_used_again(
    cluster: &Cluster,
    number: u8,
    drivers: usize,
) -> anyhow::Result<()> {
    let select = "SELECT driver_name, port, request_count FROM system_views.clients WHERE protocol_version > 2 ALLOW FILTERING";
    let node = cluster.direct(number)?;
    let requests_by_connection = async || {
        let mut requests = BTreeMap::new();
        for row in node.read_all_pages(select, Consistency::One, 100).await? {
            let [driver, port, count] = row.as_slice() else {
                bail!("unexpected row {row:?}");
            };
            let Some(Kind::Integer(count)) = count.kind else {
                bail!("unexpected count {count:?}");
            };
            requests.insert((format!("{driver:?}"), format!("{port:?}")), count);
        }
        Ok(requests)
    };
    let before = requests_by_connection().await?;
    until("all use it again", Duration::from_mins(1), async || {
        let now = requests_by_connection().await?;
        let names: BTreeSet<_> = now
            .iter()
            .filter(|&(connection, count)| *count > before.get(connection).unwrap_or(&0) + 50)
            .map(|((name, _), _)| name)
            .collect();
        ensure!(names.len() == drivers, "{names:?}");
        Ok(())
    })
    .await
}
