//! Runs Apache Cassandra nodes, fetched from Maven Central, on loopback addresses.

use anyhow::{Context, bail, ensure};
use quorate_harness::NATIVE_PORT;
use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The network of the nodes, which no other benchmark uses.
const NETWORK: &str = "127.0.249";
/// The address on which Cassandra serves local JMX connections.
const JMX_HOST: &str = "127.0.0.1";
const LOG_TAIL_LINES: usize = 30;
const COMPACTION_MAX: Duration = Duration::from_mins(30);
const START_MAX: Duration = Duration::from_mins(3);
/// The Maven goal that copies dependencies to a directory.
const COPY: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies";
/// The heap size. On a machine with 24 GB, Cassandra's own scripts would choose 6 GB.
const HEAP: &str = "2G";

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

/// The internal packages that Java 17 must open to Cassandra.
const OPENED: [&str; 25] = [
    "java.base/java.io",
    "java.base/java.lang",
    "java.base/java.lang.module",
    "java.base/java.lang.ref",
    "java.base/java.lang.reflect",
    "java.base/java.math",
    "java.base/java.nio",
    "java.base/java.util",
    "java.base/java.util.concurrent",
    "java.base/java.util.concurrent.atomic",
    "java.base/jdk.internal.loader",
    "java.base/jdk.internal.math",
    "java.base/jdk.internal.misc",
    "java.base/jdk.internal.module",
    "java.base/jdk.internal.ref",
    "java.base/jdk.internal.reflect",
    "java.base/jdk.internal.util",
    "java.base/jdk.internal.util.jar",
    "java.base/sun.nio.ch",
    "java.management.rmi/com.sun.jmx.remote.internal.rmi",
    "java.rmi/sun.rmi.registry",
    "java.rmi/sun.rmi.server",
    "java.sql/java.sql",
    "jdk.management/com.sun.management.internal",
    "jdk.unsupported/sun.misc",
];

/// A Cassandra process and its temporary directory. Dropping it kills the process and removes the
/// directory.
#[derive(Debug)]
pub struct Cassandra {
    process: Child,
    /// The time from process start until it accepted connections.
    pub started_after: Duration,
    spawned_at: Instant,
    host: String,
    jmx_port: Option<u16>,
    folder: TempDir,
}

impl Cassandra {
    /// Starts Cassandra with its defaults, under `launcher` if that is not empty, and waits until it
    /// accepts connections.
    ///
    /// # Errors
    /// Java or Maven is missing, or Cassandra does not start.
    pub fn start(launcher: &[String]) -> anyhow::Result<Self> {
        let mut node = Self::spawn(launcher, 1, RANDOM_TOKENS, &[])?;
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
                let token = (u64::MAX / u64::from(count) * u64::from(number)) as i64;
                format!("num_tokens: 1\ninitial_token: '{token}'\nauto_bootstrap: false\n")
            };
            let port = TcpListener::bind((JMX_HOST, 0))?.local_addr()?.port();
            let jmx = format!("-Dcassandra.jmx.local.port={port}");
            let properties = [FAST_START.as_slice(), &[&jmx]].concat();
            let mut node = Self::spawn(&[], number, &(tokens + FAST_STORAGE), &properties)?;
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

    /// Starts a process with additional lines of `cassandra.yaml` and additional system properties.
    fn spawn(
        launcher: &[String],
        number: u8,
        settings: &str,
        properties: &[&str],
    ) -> anyhow::Result<Self> {
        let (jars, host) = (jars()?, format!("{NETWORK}.{number}"));
        // Another benchmark's node would otherwise be mistaken for this one.
        TcpListener::bind((host.as_str(), NATIVE_PORT))
            .with_context(|| format!("cannot listen on {host}:{NATIVE_PORT}"))?;
        let folder = tempfile::Builder::new()
            .prefix("cassandra-bench-")
            .tempdir()?;
        let here = folder.path();
        let configuration = here.join("cassandra.yaml");
        std::fs::write(&configuration, yaml(here, &host) + settings)?;
        let logging = here.join("logback.xml");
        std::fs::write(&logging, LOGBACK)?;
        // Latte's keyspace is replicated to this datacenter.
        std::fs::write(
            here.join("cassandra-rackdc.properties"),
            "dc=dc1\nrack=rack1\n",
        )?;
        let log = File::create(here.join("log"))?;
        let spawned_at = Instant::now();
        let mut words = launcher.iter().map(String::as_str).chain(["java"]);
        let mut command = Command::new(words.next().unwrap_or_default());
        command
            .args(words)
            .args([format!("-Xms{HEAP}"), format!("-Xmx{HEAP}")])
            .args([
                "-XX:+UseG1GC",
                "-XX:MaxGCPauseMillis=300",
                "-XX:+AlwaysPreTouch",
            ])
            .args([
                "-XX:+ParallelRefProcEnabled",
                "-XX:+PerfDisableSharedMem",
                "-Xss256k",
            ]);
        let process = command
            .args(module_options())
            .args(properties)
            .args([
                "-Djdk.attach.allowAttachSelf=true",
                "-Dio.netty.tryReflectionSetAccessible=true",
            ])
            .arg(format!(
                "-Dcassandra.config=file://{}",
                configuration.display()
            ))
            .arg(format!("-Dcassandra.storagedir={}", here.display()))
            .arg(format!("-Dlogback.configurationFile={}", logging.display()))
            .args(["-Dcassandra-foreground=yes", "-cp"])
            .arg(format!("{}:{}/*", here.display(), jars.display()))
            .arg("org.apache.cassandra.service.CassandraDaemon")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .context("java cannot be started")?;
        Ok(Self {
            process,
            started_after: Duration::ZERO,
            spawned_at,
            host,
            jmx_port: None,
            folder,
        })
    }

    fn wait_until_listening(&mut self) -> anyhow::Result<()> {
        while TcpStream::connect((self.host.as_str(), NATIVE_PORT)).is_err() {
            if self.process.try_wait()?.is_some() || self.spawned_at.elapsed() > START_MAX {
                bail!("Cassandra did not start:\n{}", self.log_tail());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        self.started_after = self.spawned_at.elapsed();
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
        let output = Command::new("java")
            .args(module_options())
            // Nodetool writes its history to the home directory.
            .arg(format!("-Duser.home={}", self.folder().display()))
            .args(["-Xmx128m", "-XX:TieredStopAtLevel=1", "-cp"])
            .arg(format!(
                "{}:{}/*",
                self.folder().display(),
                jars()?.display()
            ))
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
        let log = std::fs::read_to_string(self.folder().join("log"));
        let log = log.unwrap_or_else(|error| format!("cannot read the log: {error}"));
        let skipped = log.lines().count().saturating_sub(LOG_TAIL_LINES);
        let tail = log.lines().skip(skipped).map(|line| format!("{line:.300}"));
        tail.collect::<Vec<_>>().join("\n")
    }

    /// Returns the native protocol address of the first node.
    pub fn address() -> String {
        format!("{NETWORK}.1:{NATIVE_PORT}")
    }

    /// Returns the process ID.
    pub fn process(&self) -> u32 {
        self.process.id()
    }

    /// Returns the data directory.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }
}

impl Drop for Cassandra {
    fn drop(&mut self) {
        // An error only means that the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns the JVM options that give Cassandra access to the packages in [`OPENED`].
fn module_options() -> impl Iterator<Item = String> {
    OPENED.into_iter().flat_map(|package| {
        ["opens", "exports"].map(|access| format!("--add-{access}={package}=ALL-UNNAMED"))
    })
}

/// Returns the directory with the jars of Cassandra and its dependencies, fetching them if they are not
/// cached.
fn jars() -> anyhow::Result<PathBuf> {
    let cache = std::env::var_os("QUORATE_CACHE").context("run this through scripts/env.sh")?;
    let project = Path::new(env!("CARGO_MANIFEST_DIR")).join("compare");
    let (jars, partial) = (
        Path::new(&cache).join("cassandra"),
        Path::new(&cache).join("cassandra.partial"),
    );
    if jars.is_dir() {
        return Ok(jars);
    }
    let fetched = Command::new("mvn")
        .args(["-q", "-B", COPY])
        .arg(format!("-DoutputDirectory={}", partial.display()))
        .current_dir(project)
        // Maven prints terminal escape codes even when quiet, and callers parse our standard output.
        .stdout(std::io::stderr())
        .status()
        .context("Maven is needed to fetch Cassandra")?;
    ensure!(fetched.success(), "Cassandra cannot be fetched");
    std::fs::rename(partial, &jars)?;
    Ok(jars)
}

/// Returns a `cassandra.yaml` with the stock defaults and this node's paths and addresses.
fn yaml(folder: &Path, host: &str) -> String {
    let at = |name: &str| folder.join(name).display().to_string();
    format!(
        "cluster_name: comparison
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
endpoint_snitch: GossipingPropertyFileSnitch
commitlog_sync: periodic
commitlog_sync_period: 10000ms
data_file_directories: [{}]
commitlog_directory: {}
saved_caches_directory: {}
hints_directory: {}
listen_address: {host}
rpc_address: {host}
seed_provider:
  - class_name: org.apache.cassandra.locator.SimpleSeedProvider
    parameters: [{{seeds: \"{NETWORK}.1\"}}]
",
        at("data"),
        at("commitlog"),
        at("caches"),
        at("hints"),
    )
}

/// The logging configuration. It omits debug logging, which costs time.
const LOGBACK: &str = "<configuration>
  <appender name=\"OUT\" class=\"ch.qos.logback.core.ConsoleAppender\"><encoder><pattern>%-5level %msg%n</pattern></encoder></appender>
  <root level=\"INFO\"><appender-ref ref=\"OUT\"/></root>
</configuration>
";
