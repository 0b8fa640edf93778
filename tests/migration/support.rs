//! Starts a source and a target cluster, runs the importer, and compares query results.

use anyhow::{Context, ensure};
use quorate_harness::NATIVE_PORT;
use quorate_tests::{Cluster, Setup, program, proto, until, with_cluster};
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

/// Timeout for a state that a test waits for, and for one run of the importer.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(10);

/// Runs a test with a source and a target of one node each.
pub(crate) fn with_pair(
    test: impl AsyncFnOnce(&mut Cluster, &mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    with_clusters(Setup::nodes(1), Setup::nodes(1), test)
}

/// Runs a test with a source and a target cluster.
pub(crate) fn with_clusters(
    source: Setup,
    target: Setup,
    test: impl AsyncFnOnce(&mut Cluster, &mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    with_cluster(target, async |target| {
        let mut source = Cluster::launch(source.set("cluster_name=source")).await?;
        until("the source accepts connections", TIMEOUT, async || {
            Ok(TcpStream::connect(native_address(&source)).await?)
        })
        .await?;
        test(&mut source, target).await
    })
}

/// Returns the native protocol address of node 1.
pub(crate) fn native_address(cluster: &Cluster) -> String {
    format!("{}:{NATIVE_PORT}", cluster.host(1))
}

/// Executes statements at QUORUM. A semicolon at the end of a line separates two statements.
pub(crate) async fn execute(cluster: &Cluster, script: &str) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    for cql in script.split(";\n").filter(|cql| !cql.trim().is_empty()) {
        let result = node.execute(cql, Vec::new(), proto::Consistency::Quorum);
        result.await.with_context(|| format!("{cql:.300}"))?;
    }
    Ok(())
}

/// Returns all rows of a query at QUORUM.
pub(crate) async fn rows(cluster: &Cluster, cql: &str) -> anyhow::Result<Vec<Vec<proto::Value>>> {
    let node = cluster.direct(1)?;
    let rows = node.read_all_pages(cql, proto::Consistency::Quorum, 5_000);
    rows.await.with_context(|| cql.to_owned())
}

/// Checks that a query returns the same rows from both clusters, and returns their number.
pub(crate) async fn same_rows(
    source: &Cluster,
    target: &Cluster,
    cql: &str,
) -> anyhow::Result<usize> {
    let (expected, actual) = (rows(source, cql).await?, rows(target, cql).await?);
    for index in 0..expected.len().max(actual.len()) {
        let (expected, actual) = (expected.get(index), actual.get(index));
        ensure!(
            expected == actual,
            "{cql}: row {index} is {expected:?} in the source and {actual:?} in the target"
        );
    }
    Ok(expected.len())
}

/// Runs `quorate import cassandra` in a temporary directory, which keeps the checkpoint between runs.
pub(crate) struct Importer {
    arguments: Vec<String>,
    environment: Vec<(OsString, OsString)>,
    directory: TempDir,
}

impl Importer {
    /// Returns an importer from node 1 of `source` to `target`.
    pub(crate) fn new(source: &Cluster, target: &Cluster) -> anyhow::Result<Self> {
        Self::from_address(&native_address(source), Some(target))
    }

    /// Returns an importer from any address. It logs in to the target as the superuser.
    pub(crate) fn from_address(source: &str, target: Option<&Cluster>) -> anyhow::Result<Self> {
        let mut arguments = vec![format!("--from={source}")];
        let mut login = program()?;
        if let Some(target) = target {
            arguments.push(format!("--host={}", target.client_address(1)?));
            target.authorize(&mut login);
        }
        let environment = login
            .get_envs()
            .filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
        Ok(Self {
            arguments,
            environment: environment.collect(),
            directory: TempDir::new()?,
        })
    }

    /// Adds arguments to every run.
    pub(crate) fn with(mut self, arguments: &[&str]) -> Self {
        self.arguments
            .extend(arguments.iter().map(|&argument| argument.to_owned()));
        self
    }

    /// Returns the path of a file in the working directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns the command for one run, with piped output. Dropping its child kills the process.
    pub(crate) fn command(&self, arguments: &[&str]) -> anyhow::Result<Command> {
        let mut command = Command::from(program()?);
        command
            .args(["import", "cassandra"])
            .args(&self.arguments)
            .args(arguments)
            .envs(self.environment.iter().cloned())
            .current_dir(&self.directory)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        Ok(command)
    }

    /// Runs the importer, and checks that it exits with `code`.
    pub(crate) async fn run(&self, arguments: &[&str], code: i32) -> anyhow::Result<Output> {
        let output = finish(self.command(arguments)?.spawn()?, code).await;
        output.with_context(|| format!("import {arguments:?}"))
    }
}

/// Waits for a process with piped output, and checks that it exits with `code`.
pub(crate) async fn finish(child: Child, code: i32) -> anyhow::Result<Output> {
    let output = tokio::time::timeout(TIMEOUT, child.wait_with_output()).await??;
    let (stdout, stderr) = (
        String::from_utf8(output.stdout)?,
        String::from_utf8(output.stderr)?,
    );
    ensure!(
        output.status.code() == Some(code),
        "{}, expected {code}\n{stdout}{stderr}",
        output.status
    );
    Ok(Output { stdout, stderr })
}

/// The output of a process.
#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Output {
    /// Checks that each text appears in the standard output or the standard error.
    pub(crate) fn mentions(&self, texts: &[&str]) -> anyhow::Result<()> {
        let all = format!("{}{}", self.stdout, self.stderr);
        for text in texts {
            ensure!(all.contains(text), "{text:?} is missing from:\n{all}");
        }
        Ok(())
    }

    /// Returns the value at a JSON pointer, such as `/copy/rows`, in the output of `--json`.
    pub(crate) fn json(&self, pointer: &str) -> anyhow::Result<serde_json::Value> {
        let report: serde_json::Value = serde_json::from_str(&self.stdout)?;
        let value = report.pointer(pointer).cloned();
        value.with_context(|| format!("{pointer} is missing from {report}"))
    }
}
