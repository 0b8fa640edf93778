//! Runs Apache Cassandra with production JVM options, and controls it with nodetool. Transactions are measured on
//! version 6.0, and everything else on 5.0.

use anyhow::{Context, ensure};
use quorate_harness::NATIVE_PORT;
use quorate_harness::cassandra::{Config, Node, START_MAX, Version};
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

/// The network of the nodes, which no other benchmark uses.
const NETWORK: &str = "127.0.249";
/// The address on which Cassandra serves local JMX connections.
const JMX_HOST: &str = "127.0.0.1";
const COMPACTION_MAX: Duration = Duration::from_mins(30);
/// The options of the JVM. On a machine with 24 GB, Cassandra's own scripts would choose a heap of 6 GB.
const JAVA_OPTIONS: [&str; 8] = [
    "-Xms2G",
    "-Xmx2G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=300",
    "-XX:+AlwaysPreTouch",
    "-XX:+ParallelRefProcEnabled",
    "-XX:+PerfDisableSharedMem",
    "-Xss256k",
];

/// The fastest storage settings of Cassandra 5.0, which are not its defaults.
const FAST_STORAGE: &str = "storage_compatibility_mode: NONE
memtable_allocation_type: offheap_objects
memtable:
  configurations:
    default: {class_name: TrieMemtable}
sstable:
  selected_format: bti
default_compaction:
  class_name: UnifiedCompactionStrategy
  parameters: {scaling_parameters: T4}
";

/// Skips the startup waits that protect an existing cluster from a joining node.
const FAST_START: [&str; 2] = [
    "-Dcassandra.skip_wait_for_gossip_to_settle=0",
    "-Dcassandra.allow_unsafe_join=true",
];

/// The tokens of a node without peers.
const RANDOM_TOKENS: &str = "num_tokens: 16\n";

/// Returns the settings that give one of `count` nodes an equal share of the ring.
fn even_token(number: u8, count: u8) -> String {
    let token = (u64::MAX / u64::from(count) * u64::from(number)) as i64;
    format!("num_tokens: 1\ninitial_token: '{token}'\nauto_bootstrap: false\n")
}

/// A Cassandra process and its temporary directory. Dropping it kills the process and removes the
/// directory.
#[derive(Debug)]
pub struct Cassandra {
    node: Node,
    /// The time from process start until it accepted connections.
    pub started_after: Duration,
    jmx_port: Option<u16>,
}

impl Cassandra {
    /// Starts Cassandra with its defaults, under `launcher` if that is not empty, and waits until it
    /// accepts connections.
    ///
    /// # Errors
    /// Java or Maven is missing, or Cassandra does not start.
    pub fn start(launcher: &[String]) -> anyhow::Result<Self> {
        let mut node = Self::spawn(Version::V5_0, launcher, 1, RANDOM_TOKENS, &[])?;
        node.wait_until_listening()?;
        Ok(node)
    }

    /// Starts `count` nodes with the fastest storage settings and with JMX, and waits until each sees
    /// all as up.
    ///
    /// # Errors
    /// Java or Maven is missing, or a node does not start.
    pub fn start_tuned(count: u8) -> anyhow::Result<Vec<Self>> {
        let mut nodes = Vec::new();
        for number in 1..=count {
            let tokens = if count == 1 {
                RANDOM_TOKENS.to_owned()
            } else {
                even_token(number, count)
            };
            let port = TcpListener::bind((JMX_HOST, 0))?.local_addr()?.port();
            let jmx = format!("-Dcassandra.jmx.local.port={port}");
            let properties = [FAST_START.as_slice(), &[&jmx]].concat();
            let settings = tokens + FAST_STORAGE;
            let mut node = Self::spawn(Version::V5_0, &[], number, &settings, &properties)?;
            node.jmx_port = Some(port);
            nodes.push(node);
        }
        nodes.iter_mut().try_for_each(Self::wait_until_listening)?;
        for node in &nodes {
            node.poll("status", START_MAX, |output| {
                output.matches("\nUN ").count() == nodes.len()
            })?;
        }
        Ok(nodes)
    }

    /// Starts `count` nodes of Cassandra 6.0 with transactions enabled, and waits until each accepts connections.
    ///
    /// # Errors
    /// Java or Maven is missing, or a node does not start.
    pub fn start_transactional(count: u8) -> anyhow::Result<Vec<Self>> {
        // The nodes start in turn, because each joins through the metadata log of the first.
        let start = |number| {
            let settings = even_token(number, count) + "accord:\n  enabled: true\n";
            let mut node = Self::spawn(Version::V6_0, &[], number, &settings, &FAST_START)?;
            node.wait_until_listening()?;
            Ok(node)
        };
        (1..=count).map(start).collect()
    }

    /// Starts a process with additional lines of `cassandra.yaml` and additional system properties.
    fn spawn(
        version: Version,
        launcher: &[String],
        number: u8,
        settings: &str,
        properties: &[&str],
    ) -> anyhow::Result<Self> {
        let node = Node::spawn(&Config {
            version,
            host: &format!("{NETWORK}.{number}"),
            seed: &format!("{NETWORK}.1"),
            settings,
            java_options: &[JAVA_OPTIONS.as_slice(), properties].concat(),
            launcher: Some(launcher),
        })?;
        Ok(Self {
            node,
            started_after: Duration::ZERO,
            jmx_port: None,
        })
    }

    fn wait_until_listening(&mut self) -> anyhow::Result<()> {
        self.started_after = self.node.wait_until_listening()?;
        Ok(())
    }

    /// Flushes all memtables.
    ///
    /// # Errors
    /// The node has no JMX port, or nodetool fails.
    pub fn flush(&self) -> anyhow::Result<()> {
        self.nodetool("flush").map(drop)
    }

    /// Waits until no compaction is pending or running.
    ///
    /// # Errors
    /// The node has no JMX port, nodetool fails, or the wait times out.
    pub fn wait_for_compactions(&self) -> anyhow::Result<()> {
        self.poll("compactionstats", COMPACTION_MAX, |output| {
            output
                .lines()
                .any(|line| line.split_whitespace().eq(["pending", "tasks", "0"]))
        })
    }

    /// Repeats a nodetool command until `is_done` accepts its output.
    fn poll(
        &self,
        command: &str,
        timeout: Duration,
        is_done: impl Fn(&str) -> bool,
    ) -> anyhow::Result<()> {
        let begun = Instant::now();
        loop {
            let output = self.nodetool(command)?;
            if is_done(&output) {
                return Ok(());
            }
            ensure!(
                begun.elapsed() < timeout,
                "after {timeout:?}, nodetool {command} still prints:\n{output}"
            );
            std::thread::sleep(Duration::from_secs(3));
        }
    }

    fn nodetool(&self, command: &str) -> anyhow::Result<String> {
        let port = self.jmx_port.context("the node was started without JMX")?;
        let output = Version::V5_0
            .java(&[], self.folder())?
            // Nodetool writes its history to the home directory.
            .arg(format!("-Duser.home={}", self.folder().display()))
            .args(["-Xmx128m", "-XX:TieredStopAtLevel=1"])
            .arg("org.apache.cassandra.tools.NodeTool")
            .args(["-h", JMX_HOST, "-p", &port.to_string(), command])
            .output()?;
        let stdout = String::from_utf8(output.stdout)?;
        ensure!(
            output.status.success(),
            "nodetool {command} failed: {stdout}{}\n{}",
            String::from_utf8_lossy(&output.stderr),
            self.log_tail()
        );
        Ok(stdout)
    }

    /// Returns the size of all components of a table's SSTables.
    ///
    /// # Errors
    /// The keyspace's directory cannot be read.
    pub fn table_bytes(&self, keyspace: &str, table: &str) -> anyhow::Result<u64> {
        let (prefix, mut bytes) = (format!("{table}-"), 0);
        for directory in self.folder().join("data").join(keyspace).read_dir()? {
            let directory = directory?;
            if directory.file_name().to_string_lossy().starts_with(&prefix) {
                for file in directory.path().read_dir()? {
                    bytes += file?.metadata()?.len();
                }
            }
        }
        Ok(bytes)
    }

    /// Returns the last lines of the log, each cut to 300 characters.
    pub fn log_tail(&self) -> String {
        self.node.log_tail()
    }

    /// Returns the native protocol address of the first node.
    pub fn address() -> String {
        Self::address_of(1)
    }

    /// Returns the native protocol address of a node, numbered from 1.
    pub fn address_of(number: u8) -> String {
        format!("{NETWORK}.{number}:{NATIVE_PORT}")
    }

    /// Returns the process ID.
    pub fn process(&self) -> u32 {
        self.node.id()
    }

    /// Returns the data directory.
    pub fn folder(&self) -> &Path {
        self.node.folder()
    }
}
