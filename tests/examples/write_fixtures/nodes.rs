//! Runs the nodes of a release at fixed loopback addresses.
//!
//! The test harness is not used: it passes settings that old releases reject, and its addresses would be stored
//! in the fixtures, where they could later belong to another test's cluster.

use crate::transcript;
use crate::transcript::TIMEOUT;
use anyhow::{Context, ensure};
use quorate_tests::{Direct, SUPERUSER, SUPERUSER_PASSWORD, old_release, proto, signal, until};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// A network that neither test clusters nor benchmarks use.
const NETWORK: &str = "127.0.247";
/// The write time of the first statement, in microseconds. Each statement advances it by one.
const FIRST_TIMESTAMP: i64 = 1_700_000_000_000_000;
/// Settings that every release accepts.
const SETTINGS: [&str; 8] = [
    "num_tokens=4",
    "gossip_interval_ms=100",
    "phi_threshold=200",
    "hint_dispatch_interval_ms=200",
    "metadata_timeout_ms=60000",
    "commit_log_segment_bytes=1048576",
    "block_cache_bytes=8388608",
    "write_buffer_bytes=8388608",
];

/// The nodes of one cluster, numbered from 1. They are killed when this is dropped.
pub(crate) struct Nodes {
    program: PathBuf,
    has_functions: bool,
    running: BTreeMap<u8, Child>,
    /// A logged batch is replayed after twice this time.
    write_timeout_ms: u32,
    timestamp: i64,
    directory: TempDir,
}

impl Nodes {
    pub(crate) fn new(release: &str) -> anyhow::Result<Self> {
        Ok(Self {
            program: old_release(release)?,
            has_functions: !matches!(release, "before-levels" | "0.1.0" | "0.2.0"),
            running: BTreeMap::new(),
            write_timeout_ms: 600_000,
            timestamp: FIRST_TIMESTAMP,
            directory: TempDir::new()?,
        })
    }

    /// Returns the binary of the release.
    pub(crate) fn program(&self) -> &Path {
        &self.program
    }

    /// Returns the directory that contains `node1`, `node2` and so on.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns a node's address for clients.
    pub(crate) fn address(number: u8) -> String {
        format!("{NETWORK}.{number}:9160")
    }

    /// Connects to a running node as the superuser.
    pub(crate) fn direct(&self, number: u8) -> anyhow::Result<Direct> {
        ensure!(self.running.contains_key(&number), "the node is down");
        Ok(transcript::connect(&Self::address(number), "")?.0)
    }

    /// Makes nodes that start from now on replay abandoned batches within seconds.
    pub(crate) const fn replay_batches_soon(&mut self) {
        self.write_timeout_ms = 5_000;
    }

    pub(crate) fn start(&mut self, number: u8) -> anyhow::Result<()> {
        let own = [
            format!("data_directory=node{number}"),
            format!("listen_address={NETWORK}.{number}"),
            format!("seeds={NETWORK}.1:7000"),
            format!("rack=rack{number}"),
            format!("initial_superuser={SUPERUSER}"),
            format!("write_timeout_ms={}", self.write_timeout_ms),
        ];
        let settings = own.iter().map(String::as_str).chain(SETTINGS);
        let settings = settings.chain(self.has_functions.then_some("user_functions=true"));
        let log = self.directory().join(format!("log{number}"));
        let child = Command::new(&self.program)
            .arg("serve")
            .args(settings.flat_map(|setting| ["--set", setting]))
            .env_clear()
            .env("QUORATE_INITIAL_SUPERUSER_PASSWORD", SUPERUSER_PASSWORD)
            .current_dir(self.directory())
            .stdout(Stdio::null())
            .stderr(File::options().create(true).append(true).open(log)?)
            .spawn()?;
        self.running.insert(number, child);
        Ok(())
    }

    /// Waits until all running nodes serve, see exactly each other as up, and have the same epoch.
    pub(crate) async fn wait_until_ready(&self) -> anyhow::Result<()> {
        until("the nodes are ready", TIMEOUT, async || {
            let mut epochs = BTreeSet::new();
            for number in self.running.keys() {
                let node = self.direct(*number)?;
                let status = node.status().await?;
                let up = status.nodes.iter().filter(|node| node.up);
                ensure!(up.count() == self.running.len(), "{status:?}");
                epochs.insert(status.epoch);
                let query = "SELECT key FROM system.local";
                node.execute(query, Vec::new(), proto::Consistency::One)
                    .await?;
            }
            ensure!(epochs.len() == 1, "the nodes have the epochs {epochs:?}");
            Ok(())
        })
        .await
    }

    /// Runs statements on node 1, in order.
    pub(crate) async fn run_all(
        &mut self,
        lines: &[String],
        consistency: proto::Consistency,
    ) -> anyhow::Result<()> {
        for line in lines {
            if line.starts_with("admin ") {
                self.run_command(line)?;
                continue;
            }
            let (node, statement) = transcript::connect(&Self::address(1), line)?;
            self.timestamp += 1;
            let options = proto::Options {
                consistency: consistency.into(),
                timestamp: Some(self.timestamp),
                ..proto::Options::default()
            };
            let outcome = node.execute_with(statement, Vec::new(), options).await;
            outcome.with_context(|| statement.to_owned())?;
            if statement.starts_with("ALTER") && statement.contains("transactional_mode") {
                self.wait_for_movement().await?;
            }
        }
        Ok(())
    }

    /// Waits for the repairs that follow the enabling of a transactional mode.
    async fn wait_for_movement(&self) -> anyhow::Result<()> {
        let mut admin = self.direct(1)?.admin;
        until("no movement is running", TIMEOUT, async || {
            let movement = admin.movement(proto::MovementRequest {}).await?;
            ensure!(movement.get_ref().id == 0, "{movement:?}");
            Ok(())
        })
        .await
    }

    fn run_command(&self, line: &str) -> anyhow::Result<()> {
        let output = Command::new(&self.program)
            .args(line.split(' '))
            .args(["--host", &Self::address(1), "--username", SUPERUSER])
            .env_clear()
            .env("QUORATE_PASSWORD", SUPERUSER_PASSWORD)
            .output()?;
        ensure!(output.status.success(), "{line}: {output:?}");
        Ok(())
    }

    pub(crate) fn pause(&self, number: u8) -> anyhow::Result<()> {
        let child = self.running.get(&number).context("the node is down")?;
        signal(child.id(), "STOP")
    }

    pub(crate) fn resume(&self, number: u8) -> anyhow::Result<()> {
        let child = self.running.get(&number).context("the node is down")?;
        signal(child.id(), "CONT")
    }

    /// Sends SIGKILL to a node, if it is running, so that it flushes nothing.
    pub(crate) fn kill(&mut self, number: u8) -> anyhow::Result<()> {
        if let Some(mut child) = self.running.remove(&number) {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    pub(crate) fn kill_all(&mut self) -> anyhow::Result<()> {
        (1..=3).try_for_each(|number| self.kill(number))
    }

    pub(crate) fn print_logs(&self) {
        for number in 1..=3 {
            if let Ok(log) = std::fs::read_to_string(self.directory().join(format!("log{number}")))
            {
                eprintln!("== log of node {number} ==\n{log}");
            }
        }
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        // An error means that the process has already ended.
        let _ = self.kill_all();
    }
}
