//! Runs Apache Cassandra, fetched from Maven Central, on a loopback address.

use crate::NATIVE_PORT;
use crate::process::death_signal;
use crate::tools::{cache, run, with_cache_lock};
use anyhow::{Context, bail, ensure};
use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const LOG_TAIL_LINES: usize = 30;
/// The timeout for a node to start.
pub const START_MAX: Duration = Duration::from_mins(3);
/// The Maven goal that copies dependencies to a directory.
const COPY: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies";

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

/// The logging configuration. It omits debug logging, which costs time.
const LOGBACK: &str = "<configuration>
  <appender name=\"OUT\" class=\"ch.qos.logback.core.ConsoleAppender\"><encoder><pattern>%-5level %msg%n</pattern></encoder></appender>
  <root level=\"INFO\"><appender-ref ref=\"OUT\"/></root>
</configuration>
";

/// A release series of Cassandra.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Version {
    /// Cassandra 3.11, on Java 8.
    V3_11,
    /// Cassandra 4.1, on Java 8.
    V4_1,
    /// Cassandra 5.0, on Java 17.
    V5_0,
    /// Cassandra 6.0, which has transactions, on Java 17.
    V6_0,
}

impl Version {
    /// Returns the release that represents the series.
    pub const fn release(self) -> &'static str {
        match self {
            Self::V3_11 => "3.11.19",
            Self::V4_1 => "4.1.10",
            Self::V5_0 => "5.0.9",
            Self::V6_0 => "6.0-alpha2",
        }
    }

    /// Returns a `java` command under the prefix `launcher`, with `folder` and Cassandra on its class path.
    pub fn java(self, launcher: &[String], folder: &Path) -> anyhow::Result<Command> {
        let jars = self.jars()?.display().to_string();
        let mut words = launcher.to_vec();
        if matches!(self, Self::V5_0 | Self::V6_0) {
            words.push(installed_java(17, "cassandra")?);
            words.extend(OPENED.into_iter().flat_map(|package| {
                ["opens", "exports"].map(|access| format!("--add-{access}={package}=ALL-UNNAMED"))
            }));
        } else {
            let jamm = if self == Self::V3_11 {
                "0.3.0"
            } else {
                "0.3.2"
            };
            words.extend([
                installed_java(8, "migration")?,
                format!("-javaagent:{jars}/jamm-{jamm}.jar"),
            ]);
        }
        let mut command = Command::new(words.remove(0));
        command
            .args(words)
            .args(["-cp", &format!("{}:{jars}/*", folder.display())]);
        Ok(command)
    }

    /// Returns the directory with the jars of Cassandra and its dependencies, fetching them on first use.
    fn jars(self) -> anyhow::Result<PathBuf> {
        with_cache_lock(&format!("cassandra-{}", self.release()), |jars| {
            if !jars.is_dir() {
                let partial = jars.with_extension("partial");
                run(Command::new("mvn")
                    .args(["-q", "-B", COPY])
                    .arg(format!("-Dcassandra.version={}", self.release()))
                    .arg(format!("-DoutputDirectory={}", partial.display()))
                    .current_dir(env!("CARGO_MANIFEST_DIR"))
                    // Maven prints its errors to standard output.
                    .stdout(std::io::stderr()))?;
                std::fs::rename(partial, jars)?;
            }
            Ok(jars.to_owned())
        })
    }
}

/// Returns the path of the `java` that `scripts/setup.sh` installs for `job`. The system's is too new for Cassandra.
fn installed_java(release: u8, job: &str) -> anyhow::Result<String> {
    let java = cache()?.join(format!("java{release}/bin/java"));
    ensure!(
        java.is_file(),
        "Java {release} is missing: run scripts/setup.sh {job}"
    );
    Ok(java.display().to_string())
}

/// The configuration of a Cassandra node in datacenter `dc1`.
#[derive(Debug)]
pub struct Config<'a> {
    /// The release series.
    pub version: Version,
    /// The IP address of the node.
    pub host: &'a str,
    /// The IP address of the cluster's first node.
    pub seed: &'a str,
    /// Additional lines of `cassandra.yaml`.
    pub settings: &'a str,
    /// Additional options of the JVM.
    pub java_options: &'a [&'a str],
    /// A command prefix, which may be empty. With `None`, the node is killed when the calling thread exits.
    pub launcher: Option<&'a [String]>,
}

impl Config<'_> {
    /// Returns the text of `cassandra.yaml`, with setting names that all versions accept.
    fn yaml(&self) -> String {
        let Self {
            host,
            seed,
            settings,
            ..
        } = self;
        format!(
            "cluster_name: cassandra
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
endpoint_snitch: GossipingPropertyFileSnitch
commitlog_sync: periodic
commitlog_sync_period_in_ms: 10000
start_native_transport: true
listen_address: {host}
rpc_address: {host}
seed_provider:
  - class_name: org.apache.cassandra.locator.SimpleSeedProvider
    parameters: [{{seeds: \"{seed}\"}}]
{settings}"
        )
    }
}

/// A Cassandra process and its temporary directory. Dropping it kills the process and removes the directory.
#[derive(Debug)]
pub struct Node {
    command: Command,
    process: Child,
    spawned_at: Instant,
    host: String,
    folder: TempDir,
}

impl Node {
    /// Starts a node without waiting until it accepts connections.
    pub fn spawn(config: &Config<'_>) -> anyhow::Result<Self> {
        let host = config.host.to_owned();
        // Another server would otherwise be mistaken for this one.
        TcpListener::bind((config.host, NATIVE_PORT))
            .with_context(|| format!("cannot listen on {host}:{NATIVE_PORT}"))?;
        let folder = tempfile::Builder::new().prefix("cassandra-").tempdir()?;
        let here = folder.path();
        // Cassandra finds these files on its class path.
        std::fs::write(here.join("cassandra.yaml"), config.yaml())?;
        std::fs::write(here.join("logback.xml"), LOGBACK)?;
        std::fs::write(
            here.join("cassandra-rackdc.properties"),
            "dc=dc1\nrack=rack1\n",
        )?;
        let log = File::create(here.join("log"))?;
        let mut command = config
            .version
            .java(config.launcher.unwrap_or(&death_signal("KILL")), here)?;
        command
            .args(config.java_options)
            .args([
                "-Djdk.attach.allowAttachSelf=true",
                "-Dio.netty.tryReflectionSetAccessible=true",
                "-Dcassandra-foreground=yes",
            ])
            .arg(format!("-Dcassandra.storagedir={}", here.display()))
            .arg("org.apache.cassandra.service.CassandraDaemon")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        Ok(Self {
            spawned_at: Instant::now(),
            process: command.spawn().context("java cannot be started")?,
            command,
            host,
            folder,
        })
    }

    /// Waits until the node accepts connections, and returns the time since its process started.
    pub fn wait_until_listening(&mut self) -> anyhow::Result<Duration> {
        while TcpStream::connect((self.host.as_str(), NATIVE_PORT)).is_err() {
            if self.process.try_wait()?.is_some() || self.spawned_at.elapsed() > START_MAX {
                bail!("Cassandra did not start:\n{}", self.log_tail());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(self.spawned_at.elapsed())
    }

    /// Stops the node with SIGTERM, and waits until it has exited.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        crate::signal(self.id(), "TERM")?;
        self.process.wait()?;
        Ok(())
    }

    /// Starts the node again after [`Self::stop`], with the same data, and waits until it accepts connections.
    pub fn start(&mut self) -> anyhow::Result<()> {
        self.spawned_at = Instant::now();
        self.process = self.command.spawn()?;
        self.wait_until_listening().map(drop)
    }

    /// Returns the last lines of the log, each cut to 300 characters.
    pub fn log_tail(&self) -> String {
        let log = std::fs::read_to_string(self.folder().join("log"));
        let log = log.unwrap_or_else(|error| format!("cannot read the log: {error}"));
        let skipped = log.lines().count().saturating_sub(LOG_TAIL_LINES);
        let tail = log.lines().skip(skipped).map(|line| format!("{line:.300}"));
        tail.collect::<Vec<_>>().join("\n")
    }

    /// Returns the process ID.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Returns the data directory.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // An error only means that the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
