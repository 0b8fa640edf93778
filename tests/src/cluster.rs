//! A test cluster of `quorate serve` processes.
//!
//! [`Setup`] describes the cluster and [`with_cluster`] runs a test on it. [`Cluster`] starts, stops, kills
//! and pauses nodes, and connects clients to them.

use crate::{
    CertificateDefect, Direct, SUPERUSER, SUPERUSER_PASSWORD, Security, failure, http, until,
};
use anyhow::{Context, anyhow, ensure};
use quorate_client::{Access, Client, ConsistencyLevel, Speculation};
use quorate_harness::{
    CLIENT_PORT, Delay, DelayProxy, HTTP_PORT, INTERNODE_PORT, Limits, Network, Process, ReplyGate,
    program,
};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;
use tempfile::TempDir;

/// Timeout for the nodes to see each other as up. It is generous because other tests run in parallel.
const READY_TIMEOUT: Duration = Duration::from_secs(40);
/// The same timeout after nodes were added. It is longer because streaming yields to client requests.
const JOIN_TIMEOUT: Duration = Duration::from_mins(4);
/// Timeout for a node to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum number of seeds in each node's configuration.
const SEEDS_MAX: u8 = 3;

/// Settings of every node, unless the test overrides them.
///
/// Gossip runs ten times as often as by default, so that clusters form quickly. The failure detector
/// scales with the gossip interval: a threshold of 50 marks a silent node down after 11 s (18 s by
/// default). Several clusters share the processors and the disk, so one fsync can take longer than the
/// default write timeout.
const SETTINGS: [&str; 8] = [
    "stop_delay_ms=0",
    "gossip_interval_ms=100",
    "phi_threshold=50",
    "write_timeout_ms=8000",
    "hint_dispatch_interval_ms=200",
    "worker_threads=2",
    "read_threads=2",
    "log_filter=info",
];
/// Small log, cache and buffer sizes, because many nodes share one machine.
const SMALL: [&str; 4] = [
    "commit_log_segment_bytes=4194304",
    "commit_log_bytes_max=33554432",
    "block_cache_bytes=8388608",
    "write_buffer_bytes=8388608",
];

/// The configuration of a test cluster.
#[derive(Debug, Clone)]
pub struct Setup {
    nodes: u8,
    settings: Vec<String>,
    sizes: &'static [&'static str],
    has_roles: bool,
    is_encrypted: bool,
    limits: Limits,
    program: Option<PathBuf>,
    proxied: Vec<u8>,
    gate: Option<ReplyGate>,
    datacenters: &'static [&'static str],
}

impl Setup {
    /// Returns the setup of a cluster with `nodes` nodes.
    pub const fn nodes(nodes: u8) -> Self {
        Self {
            nodes,
            settings: Vec::new(),
            sizes: &SMALL,
            has_roles: false,
            is_encrypted: false,
            limits: Limits {
                memory_bytes: None,
                files: None,
                cores: None,
            },
            program: None,
            proxied: Vec::new(),
            gate: None,
            datacenters: &[],
        }
    }

    /// Names the datacenter of each node, in the order of their numbers. Further nodes have the default one.
    #[must_use]
    pub const fn in_datacenters(mut self, datacenters: &'static [&'static str]) -> Self {
        self.datacenters = datacenters;
        self
    }

    /// Uses the default sizes of the write buffers, cache and commit log, for tests with gigabytes of data.
    #[must_use]
    pub const fn with_default_sizes(mut self) -> Self {
        self.sizes = &[];
        self
    }

    /// Limits the memory of each node. A node that exceeds the limit is terminated.
    #[must_use]
    pub const fn in_memory(mut self, bytes: u64) -> Self {
        self.limits.memory_bytes = Some(bytes);
        self
    }

    /// Limits each node to the CPU time of `count` cores, if a control group can be created.
    #[must_use]
    pub const fn with_cores(mut self, count: u32) -> Self {
        self.limits.cores = Some(count);
        self
    }

    /// Makes new nodes run `program` instead of the binary under test.
    #[must_use]
    pub fn running(mut self, program: PathBuf) -> Self {
        self.program = Some(program);
        self
    }

    /// Limits the open files of each node, including sockets.
    #[must_use]
    pub const fn with_files(mut self, count: u32) -> Self {
        self.limits.files = Some(count);
        self
    }

    /// Enables authentication, with [`SUPERUSER`] as the initial role.
    #[must_use]
    pub const fn with_roles(mut self) -> Self {
        self.has_roles = true;
        self
    }

    /// Enables authentication, and TLS for client and internode connections.
    #[must_use]
    pub const fn secured(mut self) -> Self {
        self.is_encrypted = true;
        self.with_roles()
    }

    /// Uses the default write timeout (2 s) and marks a silent node down after about 2 s.
    ///
    /// For tests that pause a node and need timeouts to expire, and for tests of availability. The
    /// latter must run alone, in a module named `real_time`.
    #[must_use]
    pub fn short_timeouts(self) -> Self {
        self.set("write_timeout_ms=2000").set("phi_threshold=8")
    }

    /// Uses the default write timeout, gossip interval and failure detector threshold.
    #[must_use]
    pub fn production_timing(self) -> Self {
        self.short_timeouts().set("gossip_interval_ms=1000")
    }

    /// Runs a node behind a [`DelayProxy`], at first without a delay.
    #[must_use]
    pub fn with_proxy(mut self, number: u8) -> Self {
        self.proxied.push(number);
        self
    }

    /// Runs some nodes behind proxies, and passes their replies to other nodes through `gate`. The nodes may be added
    /// later.
    #[must_use]
    pub fn with_gate(mut self, gate: &ReplyGate, numbers: impl IntoIterator<Item = u8>) -> Self {
        self.proxied.extend(numbers);
        self.gate = Some(gate.clone());
        self
    }

    /// Never marks a node down for its silence, so that a paused node holds up whatever waits for it. A node that has
    /// exited is still detected.
    #[must_use]
    pub fn without_silence_detection(self) -> Self {
        self.set("phi_threshold=10000")
    }

    /// Encrypts the files of every node, with a key from a command.
    #[must_use]
    pub fn encrypted_at_rest(self) -> Self {
        self.set("encryption_key_command=echo,this-key-is-public-and-only-for-tests")
    }

    /// Adds a setting for every node, such as `page_size=100`.
    #[must_use]
    pub fn set(mut self, setting: &str) -> Self {
        self.settings.push(setting.to_owned());
        self
    }
}

/// A running test cluster. Nodes are numbered from 1, and each has its own loopback address and rack.
#[derive(Debug)]
pub struct Cluster {
    // Declared before `directory`, so that the processes are killed before their files are removed.
    nodes: Vec<Process>,
    proxies: BTreeMap<u8, DelayProxy>,
    network: Network,
    settings: Vec<String>,
    /// The addresses of the first nodes. The cluster is created once all of them are running.
    seeds: Vec<String>,
    datacenters: &'static [&'static str],
    security: Option<Security>,
    access: Access,
    has_roles: bool,
    limits: Limits,
    program: Option<PathBuf>,
    directory: TempDir,
}

/// Starts a cluster, waits until its nodes see each other as up, and runs a test on it.
///
/// # Errors
/// Returns the test's error, after printing and saving the nodes' logs.
pub fn with_cluster(
    setup: Setup,
    test: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    run_test(async {
        let _permit = crate::admission::admit().await?;
        let mut cluster = Cluster::launch(setup).await?;
        test(&mut cluster).await
    })
}

/// Like [`with_cluster`], for a test that keeps the cluster in a structure of its own.
///
/// # Errors
/// Returns the test's error, after printing and saving the nodes' logs.
pub fn with_owned_cluster(
    setup: Setup,
    test: impl AsyncFnOnce(Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    run_test(async {
        let _permit = crate::admission::admit().await?;
        test(Cluster::launch(setup).await?).await
    })
}

fn run_test(test: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    let outcome = runtime.block_on(test);
    match &outcome {
        Ok(()) => failure::discard_logs(),
        Err(error) => failure::report(&format!("{error:#}")),
    }
    outcome
}

impl Cluster {
    /// Starts another cluster inside a test, and waits until its nodes see each other as up.
    ///
    /// # Errors
    /// If a node does not start.
    pub async fn launch(setup: Setup) -> anyhow::Result<Self> {
        let mut cluster = Self::start_all(setup)?;
        cluster.wait_until_ready().await?;
        Ok(cluster)
    }

    /// Passes the CA certificate and the superuser's login, if the cluster needs them, to a `quorate` command.
    pub fn authorize(&self, command: &mut std::process::Command) {
        if let Some(security) = &self.security {
            command.env("QUORATE_TLS_AUTHORITY", security.authority());
        }
        if self.has_roles {
            command.envs([
                ("QUORATE_USERNAME", SUPERUSER),
                ("QUORATE_PASSWORD", SUPERUSER_PASSWORD),
            ]);
        }
    }

    fn start_all(setup: Setup) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("quorate-test-").tempdir()?;
        let security = setup
            .is_encrypted
            .then(|| Security::new(directory.path().join("security")))
            .transpose()?;
        let access = match &security {
            Some(security) => security.access()?,
            None if setup.has_roles => {
                Access::default().credentials(SUPERUSER, SUPERUSER_PASSWORD)?
            }
            None => Access::default(),
        };
        let roles = if setup.has_roles {
            vec![
                "authentication=true".to_owned(),
                format!("initial_superuser={SUPERUSER}"),
            ]
        } else {
            vec!["authentication=false".to_owned()]
        };
        let sizes = setup.sizes.iter().map(|size| (*size).to_owned()).collect();
        let network = Network::claim()?;
        let seeds = (1..=setup.nodes.clamp(1, SEEDS_MAX)).map(|number| network.host(number));
        let mut proxies = BTreeMap::new();
        for number in setup.proxied {
            let proxy = DelayProxy::start_with_gate(&network, number, setup.gate.as_ref())?;
            proxies.insert(number, proxy);
        }
        let mut cluster = Self {
            nodes: Vec::new(),
            proxies,
            seeds: seeds.collect(),
            datacenters: setup.datacenters,
            network,
            settings: [sizes, roles, setup.settings].concat(),
            security,
            access,
            has_roles: setup.has_roles,
            limits: setup.limits,
            program: setup.program,
            directory,
        };
        for _ in 0..setup.nodes {
            cluster.add()?;
        }
        Ok(cluster)
    }

    /// Starts an additional node, which tries to join the cluster. Returns its number.
    ///
    /// # Errors
    /// If the process cannot be spawned.
    pub fn add(&mut self) -> anyhow::Result<u8> {
        self.add_with(&[])
    }

    /// Like [`Self::add`], but passes `flags` to `quorate serve` on the first start.
    ///
    /// # Errors
    /// If the process cannot be spawned.
    pub fn add_with(&mut self, flags: &[&str]) -> anyhow::Result<u8> {
        let number = u8::try_from(self.nodes.len() + 1)?;
        let host = self.network.host(number);
        let directory = self.directory.path().join(format!("node{number}"));
        let encrypted = self.security.as_ref();
        let encrypted = encrypted
            .map(|security| security.settings(&host))
            .transpose()?;
        let own = [
            format!("data_directory={}", directory.join("data").display()),
            format!("listen_address={host}"),
            format!("seeds={}", self.seeds.join(",")),
            format!("rack=rack{number}"),
        ];
        let general = SETTINGS.iter().map(|setting| (*setting).to_owned());
        let datacenter = self.datacenters.get(self.nodes.len());
        let settings = own
            .into_iter()
            .chain(datacenter.map(|name| format!("datacenter={name}")))
            .chain(encrypted.into_iter().flatten())
            .chain(general)
            .chain(
                self.proxies
                    .get(&number)
                    .into_iter()
                    .flat_map(DelayProxy::settings),
            )
            .chain(self.settings.clone());
        let mut process = Process::new(host, directory, settings.collect(), self.limits);
        process.program.clone_from(&self.program);
        process.start(flags)?;
        self.nodes.push(process);
        Ok(number)
    }

    /// Waits until every running node responds, sees exactly the running nodes as up, and has the latest
    /// epoch.
    ///
    /// # Errors
    /// If a node exits, or the timeout expires. The error names the last unmet condition.
    pub async fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        let has_grown = self.nodes.len() > self.seeds.len();
        let within = if has_grown {
            JOIN_TIMEOUT
        } else {
            READY_TIMEOUT
        };
        until("the running nodes see each other", within, async || {
            for (number, process) in (1_u8..).zip(&mut self.nodes) {
                if let Some(status) = process.exit_status()? {
                    // The inner error ends the wait at once.
                    return Ok(Err(anyhow!("node {number} ended: {status}")));
                }
            }
            self.check_ready().await.map(Ok)
        })
        .await?
    }

    async fn check_ready(&mut self) -> anyhow::Result<()> {
        let mut running = Vec::new();
        for (number, process) in (1_u8..).zip(&mut self.nodes) {
            if process.is_running() {
                running.push(number);
            }
        }
        let mut wanted = Vec::new();
        for number in &running {
            wanted.push(self.internode_address(*number)?);
        }
        let mut epochs = BTreeSet::new();
        for number in &running {
            let status = self.direct(*number)?.status().await?;
            epochs.insert(status.epoch);
            let up = status.nodes.iter();
            let up = up.filter(|node| node.up && node.ready && node.state == "Normal");
            let up: Vec<&String> = up.map(|node| &node.address).collect();
            ensure!(
                up.len() == wanted.len() && wanted.iter().all(|node| up.contains(&node)),
                "node {number} sees {up:?} as up, expected {wanted:?}"
            );
        }
        ensure!(epochs.len() <= 1, "the nodes have the epochs {epochs:?}");
        Ok(())
    }

    /// Runs `quorate admin` against a node and returns its output. Dropping the future kills the command.
    ///
    /// # Errors
    /// If the command fails.
    pub async fn admin(&self, number: u8, verb: &[&str]) -> anyhow::Result<String> {
        self.begin_admin(number, verb)?.await
    }

    /// Like `admin`, but the future does not borrow the cluster, so the test can change the cluster
    /// meanwhile.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn begin_admin(
        &self,
        number: u8,
        verb: &[&str],
    ) -> anyhow::Result<impl Future<Output = anyhow::Result<String>> + Send + use<>> {
        let mut command = program()?;
        command.arg("admin").args(verb);
        command.args(["--host", &self.client_address(number)?]);
        self.authorize(&mut command);
        let mut command = tokio::process::Command::from(command);
        let verb = format!("{verb:?}");
        Ok(async move {
            let output = command.kill_on_drop(true).output().await?;
            let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
            let failed = String::from_utf8_lossy(&output.stderr);
            ensure!(output.status.success(), "{verb}: {stdout}{failed}");
            Ok(stdout)
        })
    }

    /// Restarts the nodes that have exited on their own, as a supervisor would. Returns their number.
    ///
    /// # Errors
    /// If a node exited with a failure.
    pub fn restart_exited(&mut self) -> anyhow::Result<usize> {
        let mut started = 0;
        for node in &mut self.nodes {
            if let Some(status) = node.ended()? {
                ensure!(status.success(), "{} ended with {status}", node.host);
                node.start(&[])?;
                started += 1;
            }
        }
        Ok(started)
    }

    /// Requests `path` from a node's HTTP port, and returns the status code and the body.
    ///
    /// # Errors
    /// If the node does not respond.
    pub async fn page(&self, number: u8, path: &str) -> anyhow::Result<(u16, String)> {
        let response = http::get(&self.http_address(number)?, path, &[]).await?;
        Ok((response.status, response.body))
    }

    /// Returns the address of a node's HTTP port.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn http_address(&self, number: u8) -> anyhow::Result<String> {
        Ok(format!("{}:{HTTP_PORT}", self.node(number)?.host))
    }

    /// Sends SIGKILL to a node and waits for it to exit.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn kill(&mut self, number: u8) -> anyhow::Result<()> {
        let node = self.node_mut(number)?;
        node.kill()?;
        node.reap()
    }

    /// Sends SIGKILL to all nodes at once and waits for them to exit.
    ///
    /// # Errors
    /// If a node cannot be killed.
    pub fn kill_all(&mut self) -> anyhow::Result<()> {
        self.nodes.iter_mut().try_for_each(Process::kill)?;
        self.nodes.iter_mut().try_for_each(Process::reap)
    }

    /// Sends SIGTERM to a node without waiting for it to exit.
    ///
    /// # Errors
    /// If the node is not running.
    pub fn send_sigterm(&self, number: u8) -> anyhow::Result<()> {
        self.node(number)?.signal("TERM")
    }

    /// Sends SIGTERM to a node and waits for it to exit.
    ///
    /// # Errors
    /// If the node does not exit in time, or exits with a failure.
    pub async fn stop(&mut self, number: u8) -> anyhow::Result<()> {
        self.node(number)?.signal("TERM")?;
        let status = self.wait_for_exit(number, STOP_TIMEOUT).await?;
        ensure!(
            status.success(),
            "node {number} ended with {status} when it was told to stop"
        );
        Ok(())
    }

    /// Waits until a node has exited on its own, and returns its exit status.
    ///
    /// # Errors
    /// If the node is still running after `within`.
    pub async fn wait_for_exit(
        &mut self,
        number: u8,
        within: Duration,
    ) -> anyhow::Result<ExitStatus> {
        let node = self.node_mut(number)?;
        until("the node's process has ended", within, async || {
            node.ended()?.context("it still runs")
        })
        .await
    }

    /// Starts a stopped node with its existing data.
    ///
    /// # Errors
    /// If the node is already running or cannot be started.
    pub fn start(&mut self, number: u8) -> anyhow::Result<()> {
        self.node_mut(number)?.start(&[])
    }

    /// Starts a stopped node, passing `flags` to `quorate serve`.
    ///
    /// # Errors
    /// If the node is already running or cannot be started.
    pub fn start_with(&mut self, number: u8, flags: &[&str]) -> anyhow::Result<()> {
        self.node_mut(number)?.start(flags)
    }

    /// Suspends a node with SIGSTOP. Its connections stay open.
    ///
    /// # Errors
    /// If the node is not running.
    pub fn pause(&self, number: u8) -> anyhow::Result<()> {
        self.node(number)?.signal("STOP")
    }

    /// Delays the requests that other nodes send to a node.
    ///
    /// # Errors
    /// If the node does not run [behind a proxy](Setup::with_proxy).
    pub fn delay(&self, number: u8, delay: Duration) -> anyhow::Result<()> {
        self.delay_of(number)?.set(delay);
        Ok(())
    }

    /// Returns a handle that changes a node's delay without borrowing the cluster.
    ///
    /// # Errors
    /// If the node does not run [behind a proxy](Setup::with_proxy).
    pub fn delay_of(&self, number: u8) -> anyhow::Result<Delay> {
        let delay = self.proxies.get(&number).map(DelayProxy::delay);
        delay.with_context(|| format!("node {number} has no proxy"))
    }

    /// Sends SIGHUP to a node.
    ///
    /// # Errors
    /// If the node is not running.
    pub fn hang_up(&self, number: u8) -> anyhow::Result<()> {
        self.node(number)?.signal("HUP")
    }

    /// Resumes a suspended node with SIGCONT.
    ///
    /// # Errors
    /// If the node is not running.
    pub fn resume(&self, number: u8) -> anyhow::Result<()> {
        self.node(number)?.signal("CONT")
    }

    /// Changes the open file limit of a running node. Files that are already open stay open.
    ///
    /// # Errors
    /// If the node is not running.
    pub fn limit_files(&self, number: u8, count: u32) -> anyhow::Result<()> {
        self.node(number)?.limit_files(count)
    }

    /// Assigns a new address to a stopped node, effective from its next start.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn move_to_another_address(&mut self, number: u8) -> anyhow::Result<()> {
        let host = self.network.host(number + 100);
        let node = self.node_mut(number)?;
        node.settings.push(format!("listen_address={host}"));
        node.host = host;
        Ok(())
    }

    /// Adds a setting for a node's next start. It overrides any earlier value.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn set(&mut self, number: u8, setting: &str) -> anyhow::Result<()> {
        self.node_mut(number)?.settings.push(setting.to_owned());
        Ok(())
    }

    /// Sets the binary that a node runs from its next start. `None` selects the binary under test.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn install(&mut self, number: u8, program: Option<PathBuf>) -> anyhow::Result<()> {
        self.node_mut(number)?.program = program;
        Ok(())
    }

    /// Returns the `/proc` directory of a node's process.
    ///
    /// # Errors
    /// If the node is not running.
    pub fn process_directory(&self, number: u8) -> anyhow::Result<PathBuf> {
        Ok(PathBuf::from(format!("/proc/{}", self.node(number)?.id()?)))
    }

    /// Returns the value of a metric series such as `quorate_peers{state="up"}`. It may be one second old.
    ///
    /// # Errors
    /// If the series does not exist.
    pub async fn metric(&self, number: u8, series: &str) -> anyhow::Result<f64> {
        let (_, text) = self.page(number, "/metrics").await?;
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        Ok(value
            .with_context(|| format!("there is no {series}"))?
            .parse()?)
    }

    /// Returns a driver at consistency level QUORUM, with all running nodes as contact points.
    ///
    /// # Errors
    /// If no node responds.
    pub async fn client(&mut self) -> anyhow::Result<Client> {
        let running = self.nodes.iter_mut().filter_map(|node| {
            node.is_running()
                .then(|| format!("{}:{CLIENT_PORT}", node.host))
        });
        let points: Vec<String> = running.collect();
        let client = Client::builder()
            .contact_points(points)
            .access(self.access.clone())
            .consistency(ConsistencyLevel::Quorum)
            // Tests count writes and hints, and a node on a busy machine can seem silent.
            .speculation(Speculation::off())
            .build();
        Ok(client.await?)
    }

    /// Returns a gRPC client for one node that bypasses the driver.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn direct(&self, number: u8) -> anyhow::Result<Direct> {
        Direct::new(&self.client_address(number)?, self.access.clone())
    }

    /// Returns the certificates of a [`secured`](Setup::secured) cluster.
    ///
    /// # Errors
    /// If the cluster does not use TLS.
    pub fn security(&self) -> anyhow::Result<&Security> {
        self.security.as_ref().context("nothing is encrypted")
    }

    /// Replaces the certificate of a running or stopped node.
    ///
    /// # Errors
    /// If the cluster does not use TLS, or the node does not exist.
    pub fn reissue(&self, number: u8, flaw: CertificateDefect) -> anyhow::Result<()> {
        let host = &self.node(number)?.host;
        self.security()?.issue(host, host, flaw)
    }

    /// Returns a node's gRPC client address as `host:port`.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn client_address(&self, number: u8) -> anyhow::Result<String> {
        Ok(format!("{}:{CLIENT_PORT}", self.node(number)?.host))
    }

    /// Returns a node's internode address as `host:port`.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn internode_address(&self, number: u8) -> anyhow::Result<String> {
        Ok(format!("{}:{INTERNODE_PORT}", self.node(number)?.host))
    }

    /// Returns a node's data directory.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn data_directory(&self, number: u8) -> anyhow::Result<PathBuf> {
        Ok(self.node(number)?.data_directory())
    }

    /// Returns the resident memory of a node's process, in bytes.
    ///
    /// # Errors
    /// If the node does not exist or is not running.
    pub fn resident_bytes(&self, number: u8) -> anyhow::Result<u64> {
        self.node(number)?.resident_bytes()
    }

    /// Returns the highest resident memory of a node's process, in bytes and without the pages of the binary.
    ///
    /// # Errors
    /// If the node does not exist or is not running.
    pub fn peak_bytes(&self, number: u8) -> anyhow::Result<u64> {
        self.node(number)?.peak_bytes()
    }

    /// Returns the exit status of a node that has ended although the test has neither stopped nor killed it.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn exit_status(&mut self, number: u8) -> anyhow::Result<Option<ExitStatus>> {
        self.node_mut(number)?.exit_status()
    }

    /// Returns whether a node runs in a control group of the test. Creating one needs root.
    ///
    /// # Errors
    /// If the node is not running.
    pub fn is_in_control_group(&self, number: u8) -> anyhow::Result<bool> {
        let groups = std::fs::read_to_string(self.process_directory(number)?.join("cgroup"))?;
        Ok(groups.contains("quorate-test-"))
    }

    /// Returns the IP address for a node number, whether or not that node exists.
    pub fn host(&self, number: u8) -> String {
        self.network.host(number)
    }

    /// Returns a node's log since its last start.
    ///
    /// # Errors
    /// If the node does not exist.
    pub fn log(&self, number: u8) -> anyhow::Result<String> {
        Ok(self.node(number)?.log_since_start())
    }

    fn node(&self, number: u8) -> anyhow::Result<&Process> {
        let index = usize::from(number).checked_sub(1);
        index
            .and_then(|index| self.nodes.get(index))
            .with_context(|| format!("there is no node {number}"))
    }

    fn node_mut(&mut self, number: u8) -> anyhow::Result<&mut Process> {
        let index = usize::from(number).checked_sub(1);
        index
            .and_then(|index| self.nodes.get_mut(index))
            .with_context(|| format!("there is no node {number}"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &self.nodes {
            failure::record_log(node.host.clone(), node.log());
        }
        if std::thread::panicking() {
            failure::report("the test panicked");
        }
    }
}
