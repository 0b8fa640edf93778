//! Runs clusters of real processes on loopback addresses, and reads their CPU time and memory. It stops
//! only processes that it started.

use crate::cpu;
use anyhow::{Context, bail, ensure};
use quorate_client::{Access, Client};
use quorate_harness::{
    CLIENT_PORT, Delay, DelayProxy, HTTP_PORT, INTERNODE_PORT, Limits, NATIVE_PORT, Network,
    Process, SUPERUSER, SUPERUSER_PASSWORD, until,
};
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The third octets of the networks 127.0.250.0 to 127.0.253.0, which only benchmarks use.
const NETWORKS: [u8; 4] = [250, 251, 252, 253];
const READY_TIMEOUT: Duration = Duration::from_mins(1);

/// The setting that turns on encryption at rest.
pub const ENCRYPTED: &str =
    "encryption_key_command=echo,this-key-is-public-and-only-for-benchmarks";

/// Returns the directory of this program's cargo profile, such as `target/release`.
///
/// # Errors
/// When cargo has not built it there.
pub fn profile_directory() -> anyhow::Result<PathBuf> {
    // This program is PROFILE/build/PACKAGE/HASH/out/NAME.
    let program = std::env::current_exe()?;
    Ok(program
        .ancestors()
        .nth(5)
        .context("no build folder")?
        .into())
}

/// Returns the release binary: `QUORATE_BENCH_BIN`, or the one in this build directory, or
/// `QUORATE_BIN`.
///
/// # Errors
/// When there is none.
pub fn binary() -> anyhow::Result<PathBuf> {
    let beside = Some(profile_directory()?.join("quorate"));
    let candidates = [
        std::env::var_os("QUORATE_BENCH_BIN").map(PathBuf::from),
        beside,
        std::env::var_os("QUORATE_BIN").map(PathBuf::from),
    ];
    let mut found = candidates.into_iter().flatten();
    found
        .find(|path| path.is_file())
        .context("there is no release binary: run `make build`, or set QUORATE_BENCH_BIN")
}

/// A cluster of node processes, numbered from 1, with a temporary directory that is removed on drop.
#[derive(Debug)]
pub struct Cluster {
    // Declared before the directory, so that the processes end before it is removed.
    nodes: Vec<Process>,
    proxies: Vec<DelayProxy>,
    /// The command prefix for starting a node; empty to run the binary directly.
    launcher: Vec<String>,
    binary: PathBuf,
    settings: Vec<String>,
    /// The number of worker threads per node.
    threads_each: usize,
    directory: TempDir,
    network: Network,
}

impl Cluster {
    /// Starts the processes, without waiting until they are ready.
    ///
    /// # Errors
    /// When they cannot be started.
    pub fn start(count: u8, settings: &[&str]) -> anyhow::Result<Self> {
        Self::start_with(&[], &std::env::temp_dir(), count, settings)
    }

    /// Like [`Cluster::start`], but runs each process under `launcher`, such as a profiler, and keeps
    /// the data in `parent`.
    ///
    /// # Errors
    /// When they cannot be started.
    pub fn start_with(
        launcher: &[String],
        parent: &Path,
        count: u8,
        settings: &[&str],
    ) -> anyhow::Result<Self> {
        let network = Network::claim_among(NETWORKS)?;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let mut cluster = Self {
            nodes: Vec::new(),
            proxies: Vec::new(),
            launcher: launcher.to_vec(),
            binary: binary()?,
            network,
            settings: settings.iter().map(|&setting| setting.to_owned()).collect(),
            threads_each: (cores / usize::from(count.max(1))).max(1),
            directory: tempfile::Builder::new()
                .prefix("quorate-bench-")
                .tempdir_in(parent)?,
        };
        for _ in 0..count {
            cluster.add()?;
        }
        Ok(cluster)
    }

    /// Sets the launcher, such as a profiler, for later starts of the nodes.
    pub fn launch_with(&mut self, launcher: Vec<String>) {
        self.launcher = launcher;
    }

    /// Starts one more node, which joins the cluster, and returns its number.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn add(&mut self) -> anyhow::Result<u8> {
        self.add_with(&[])
    }

    /// Starts one more node behind a [`DelayProxy`], and returns the handle of its delay.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn add_behind_proxy(&mut self) -> anyhow::Result<Delay> {
        let proxy = DelayProxy::start(&self.network, u8::try_from(self.nodes.len() + 1)?)?;
        self.add_with(&proxy.settings())?;
        let delay = proxy.delay();
        self.proxies.push(proxy);
        Ok(delay)
    }

    /// Like [`Cluster::add`], with settings for this node only.
    pub fn add_with(&mut self, overrides: &[String]) -> anyhow::Result<u8> {
        let number = u8::try_from(self.nodes.len() + 1)?;
        let folder = self.directory.path().join(format!("node{number}"));
        let own = [
            format!("data_directory={}", folder.join("data").display()),
            format!("listen_address={}", self.host(number)),
            "authentication=false".to_owned(),
            format!("seeds={}:{INTERNODE_PORT}", self.host(1)),
            format!("rack=rack{number}"),
            "cluster_name=bench".to_owned(),
            "disk_free_bytes_min=8388608".to_owned(),
            // The nodes share this machine's cores.
            format!("worker_threads={}", self.threads_each),
        ];
        let settings = [own.as_slice(), self.settings.as_slice(), overrides].concat();
        let mut node = Process::new(self.host(number), folder, settings, Limits::default());
        node.program = Some(self.binary.clone());
        // Not `Process::start`: a benchmark may add a node from a thread that exits before the node does.
        node.start_under(&self.launcher, &[])?;
        self.nodes.push(node);
        Ok(number)
    }

    /// Returns the processes of the nodes, in the order of their numbers.
    pub fn nodes(&self) -> &[Process] {
        &self.nodes
    }

    /// Returns the process of a node, to stop or start it alone.
    pub fn node(&mut self, number: u8) -> anyhow::Result<&mut Process> {
        let index = usize::from(number).checked_sub(1);
        index
            .and_then(|index| self.nodes.get_mut(index))
            .with_context(|| format!("there is no node {number}"))
    }

    /// Returns a node's IP address.
    pub fn host(&self, number: u8) -> String {
        self.network.host(number)
    }

    /// Returns a node's gRPC address.
    pub fn address(&self, number: u8) -> String {
        format!("{}:{CLIENT_PORT}", self.host(number))
    }

    /// Returns a node's native protocol address.
    pub fn native_address(&self, number: u8) -> String {
        format!("{}:{NATIVE_PORT}", self.host(number))
    }

    /// Returns the directory that contains the nodes' data.
    pub fn folder(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the process IDs of the running nodes.
    pub fn pids(&self) -> Vec<u32> {
        self.nodes
            .iter()
            .filter_map(|node| node.id().ok())
            .collect()
    }

    /// Returns the total CPU time of all nodes.
    ///
    /// # Errors
    /// A node has exited.
    pub fn cpu(&self) -> anyhow::Result<Duration> {
        self.pids().into_iter().map(cpu::of_process).sum()
    }

    /// Returns the total resident memory of all nodes.
    ///
    /// # Errors
    /// A node has exited.
    pub fn resident_bytes(&self) -> anyhow::Result<u64> {
        self.pids().into_iter().map(cpu::resident_bytes).sum()
    }

    /// Returns the resident memory of each node in MiB.
    ///
    /// # Errors
    /// A node has exited.
    pub fn resident_mib(&self) -> anyhow::Result<Vec<u64>> {
        let bytes = self.pids().into_iter().map(cpu::resident_bytes);
        bytes.map(|bytes| Ok(bytes? >> 20)).collect()
    }

    /// Waits until every node responds and sees all nodes as up. Returns a client connected through the
    /// last node.
    ///
    /// # Errors
    /// The wait times out. The nodes' logs are then printed.
    pub async fn wait_until_ready(&self) -> anyhow::Result<Client> {
        let mut last_client = None;
        for (number, _) in (1_u8..).zip(&self.nodes) {
            let client = until("the nodes see each other", READY_TIMEOUT, async || {
                self.sees_all(number).await
            })
            .await;
            last_client = Some(client.inspect_err(|_| self.print_logs())?);
        }
        last_client.context("a cluster without nodes")
    }

    async fn sees_all(&self, number: u8) -> anyhow::Result<Client> {
        let mut access = Access::default();
        if self
            .settings
            .contains(&format!("initial_superuser={SUPERUSER}"))
        {
            access = access.credentials(SUPERUSER, SUPERUSER_PASSWORD)?;
        }
        let builder = Client::builder().contact_points([self.address(number)]);
        let client = builder.access(access).build().await?;
        let view = client.cluster();
        let up = view.nodes.iter().filter(|node| node.up).count();
        ensure!(
            up == self.nodes.len(),
            "node {number} does not see its cluster"
        );
        Ok(client)
    }

    /// Flushes the memtables of all nodes with `quorate admin flush`.
    ///
    /// # Errors
    /// The command fails on a node.
    pub fn flush(&self) -> anyhow::Result<()> {
        let mut nodes = (1_u8..).zip(&self.nodes);
        nodes.try_for_each(|(number, _)| self.admin(number, "flush"))
    }

    /// Runs a `quorate admin` command on a node and waits for it to finish.
    ///
    /// # Errors
    /// The command fails.
    pub fn admin(&self, number: u8, verb: &str) -> anyhow::Result<()> {
        self.admin_output(number, verb).map(drop)
    }

    /// Like [`Cluster::admin`], but returns the command's JSON output.
    pub fn admin_json(&self, number: u8, verb: &str) -> anyhow::Result<serde_json::Value> {
        let output = self.admin_output(number, &format!("--output json {verb}"))?;
        Ok(serde_json::from_slice(&output)?)
    }

    fn admin_output(&self, number: u8, verb: &str) -> anyhow::Result<Vec<u8>> {
        let output = Command::new(&self.binary)
            .args(["admin", "--host", &self.address(number)])
            .args(verb.split(' '))
            .stderr(Stdio::inherit())
            .output()?;
        ensure!(output.status.success(), "node {number} does not {verb}");
        Ok(output.stdout)
    }

    /// Returns the body of a page of a node's HTTP port.
    ///
    /// # Errors
    /// The node does not respond with status 200.
    pub fn page(&self, number: u8, path: &str) -> anyhow::Result<String> {
        let mut stream = TcpStream::connect((self.host(number), HTTP_PORT))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\nhost: localhost\r\n\r\n").as_bytes())?;
        let response = std::io::read_to_string(stream)?;
        let (head, body) = response.split_once("\r\n\r\n").context("no response")?;
        ensure!(head.split(' ').nth(1) == Some("200"), "{path}: {response}");
        Ok(body.to_owned())
    }

    /// Returns the sum of all series of a node's metric.
    ///
    /// # Errors
    /// The node does not respond.
    pub fn metric(&self, number: u8, name: &str) -> anyhow::Result<f64> {
        let page = self.page(number, "/metrics")?;
        let lines = page.lines().filter(|line| line.starts_with(name));
        let values = lines.filter_map(|line| line.rsplit(' ').next());
        Ok(values.map(str::parse::<f64>).sum::<Result<_, _>>()?)
    }

    /// Returns the sum of a metric over all nodes.
    pub fn total(&self, name: &str) -> anyhow::Result<f64> {
        let nodes = (1_u8..).zip(&self.nodes);
        nodes.map(|(number, _)| self.metric(number, name)).sum()
    }

    /// Returns the size of a table's files on all nodes.
    ///
    /// # Errors
    /// A node does not respond.
    pub fn table_bytes(&self, keyspace: &str, table: &str) -> anyhow::Result<u64> {
        let series = format!(r#"quorate_table_bytes{{keyspace="{keyspace}",table="{table}"}}"#);
        Ok(self.total(&series)? as u64)
    }

    /// Stops every node and waits until it has exited.
    ///
    /// # Errors
    /// A node cannot be signalled.
    pub fn stop(&mut self, how: Stop) -> anyhow::Result<()> {
        for node in self.nodes.iter_mut().filter(|node| node.id().is_ok()) {
            match how {
                Stop::Kill => node.kill()?,
                Stop::Clean => node.signal("TERM")?,
            }
            node.reap()?;
        }
        Ok(())
    }

    /// Restarts all nodes, and measures the time until node 1 has executed `cql`.
    ///
    /// # Errors
    /// A node cannot be started, or the wait times out.
    pub async fn start_again(&mut self, cql: &str) -> anyhow::Result<Started> {
        let begun = Instant::now();
        for node in &mut self.nodes {
            node.start_under(&self.launcher, &[])?;
        }
        self.first_answer(begun, cql).await
    }

    /// Measures the time from `begun` until node 1 has executed `cql`.
    ///
    /// # Errors
    /// The wait times out.
    pub async fn first_answer(&self, begun: Instant, cql: &str) -> anyhow::Result<Started> {
        while begun.elapsed() < READY_TIMEOUT {
            if let Ok(client) = Client::connect(&self.address(1)).await {
                match client.execute(cql, ()).await {
                    Ok(_) => {
                        return Ok(Started {
                            after: begun.elapsed(),
                            cpu: self.cpu()?,
                        });
                    }
                    Err(error) => eprintln!("    not yet: {error}"),
                }
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        self.print_logs();
        bail!("no answer to {cql}")
    }

    /// Prints the nodes' logs, to help diagnose a failure.
    pub fn print_logs(&self) {
        for (number, node) in (1_u8..).zip(&self.nodes) {
            eprintln!("node {number}:\n{}", node.log());
        }
    }
}

/// The method of stopping nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// `kill -9`.
    Kill,
    /// SIGTERM.
    Clean,
}

/// The cost of a startup.
#[derive(Debug, Clone, Copy)]
pub struct Started {
    /// The time from process start to the first response.
    pub after: Duration,
    /// The CPU time used until then.
    pub cpu: Duration,
}
