//! Runs one Apache Cassandra node, fetched from Maven Central, on a loopback address.

use anyhow::{Context, bail, ensure};
use quorate_harness::NATIVE_PORT;
use std::fs::File;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The listen address, which no other benchmark uses.
const HOST: &str = "127.0.249.1";
const START_MAX: Duration = Duration::from_mins(3);
/// The Maven goal that copies dependencies to a directory.
const COPY: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies";
/// The heap size. On a machine with 24 GB, Cassandra's own scripts would choose 6 GB.
const HEAP: &str = "2G";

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
    folder: TempDir,
}

impl Cassandra {
    /// Starts Cassandra with its defaults, under `launcher` if that is not empty, and waits until it
    /// accepts connections.
    ///
    /// # Errors
    /// Java or Maven is missing, or Cassandra does not start.
    pub fn start(launcher: &[String]) -> anyhow::Result<Self> {
        let jars = jars()?;
        let folder = tempfile::Builder::new()
            .prefix("cassandra-bench-")
            .tempdir()?;
        let here = folder.path();
        let configuration = here.join("cassandra.yaml");
        std::fs::write(&configuration, yaml(here))?;
        let logging = here.join("logback.xml");
        std::fs::write(&logging, LOGBACK)?;
        // Latte's keyspace is replicated to this datacenter.
        std::fs::write(
            here.join("cassandra-rackdc.properties"),
            "dc=dc1\nrack=rack1\n",
        )?;
        let log = File::create(here.join("log"))?;
        let begun = Instant::now();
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
        for module in OPENED {
            command.args(["--add-opens", &format!("{module}=ALL-UNNAMED")]);
            command.args(["--add-exports", &format!("{module}=ALL-UNNAMED")]);
        }
        let process = command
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
        let mut cassandra = Self {
            process,
            started_after: Duration::ZERO,
            folder,
        };
        while TcpStream::connect((HOST, NATIVE_PORT)).is_err() {
            let ended = cassandra.process.try_wait()?;
            if ended.is_some() || begun.elapsed() > START_MAX {
                let log = cassandra.folder.path().join("log");
                bail!(
                    "Cassandra does not start: {}",
                    std::fs::read_to_string(log)?
                );
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        cassandra.started_after = begun.elapsed();
        Ok(cassandra)
    }

    /// Returns the native protocol address.
    pub fn address() -> String {
        format!("{HOST}:{NATIVE_PORT}")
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
fn yaml(folder: &Path) -> String {
    let at = |name: &str| folder.join(name).display().to_string();
    format!(
        "cluster_name: comparison
num_tokens: 16
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
endpoint_snitch: GossipingPropertyFileSnitch
commitlog_sync: periodic
commitlog_sync_period: 10000ms
data_file_directories: [{}]
commitlog_directory: {}
saved_caches_directory: {}
hints_directory: {}
listen_address: {HOST}
rpc_address: {HOST}
seed_provider:
  - class_name: org.apache.cassandra.locator.SimpleSeedProvider
    parameters: [{{seeds: \"{HOST}\"}}]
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
