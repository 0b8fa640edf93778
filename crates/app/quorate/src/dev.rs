//! `quorate dev N`: a cluster of N nodes on this machine, each a process of its own, on
//! 127.0.0.1, 127.0.0.2 and so on.
//!
//! Somebody else may have such an address already, perhaps a cluster of the same name. So nobody is
//! asked over the network: a node is ready when its own process says so, on its standard output.

use crate::FAILURE;
use crate::serve::LISTENING;
use crate::serve::SERVING;
use crate::serve::told_to_stop;
use anyhow::Context;
use anyhow::anyhow;
use anyhow::ensure;
use clap::Args;
use futures_util::future::join_all;
use futures_util::future::try_join_all;
use nix::sys::signal::Signal;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use std::fs::File;
use std::fs::TryLockError;
use std::io::Read;
use std::io::Seek;
use std::io::SeekFrom;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::path::PathBuf;
use std::process::Child;
use std::process::Command;
use std::process::ExitCode;
use std::process::Stdio;
use std::thread;
use tokio::io::AsyncBufReadExt;
use tokio::io::BufReader;
use tokio::io::Lines;
use tokio::net::unix::pipe;
use tokio::signal::unix::SignalKind;
use tokio::signal::unix::signal;

/// The setting with the first node's address.
const ADDRESS: &str = "listen_address=";
/// How much of a log's end is searched for the reason of a failure.
const LOG_END_BYTES: u64 = 65_536;

/// What a local cluster is started with.
#[derive(Args)]
pub(crate) struct DevArgs {
    /// Number of nodes, from 1 to 20
    nodes: u8,
    /// Directory for the nodes' data and logs; existing data is reused
    #[arg(long, default_value = "quorate-dev")]
    data_directory: PathBuf,
    /// Delete the data directory first and start an empty cluster
    #[arg(long)]
    fresh: bool,
    /// Override a setting on every node, such as `page_size=100`; may be repeated. `listen_address`
    /// applies to the first node, and the others use consecutive addresses
    #[arg(long = "set", value_name = "NAME=VALUE")]
    settings: Vec<String>,
}

/// Runs the cluster until it is interrupted, a node does not start, or every node has ended.
pub(crate) async fn run(args: DevArgs) -> anyhow::Result<ExitCode> {
    ensure!(
        (1..=20).contains(&args.nodes),
        "expected 1 to 20 nodes, got {}",
        args.nodes
    );
    if args.fresh && args.data_directory.exists() {
        forget(&args.data_directory)?;
    }
    check_first_node(&args.data_directory)?;
    let mut nodes = Vec::new();
    let outcome = tokio::select! {
        // Ctrl-C in a terminal reaches the nodes too: their end is no news then.
        biased;
        () = told_to_stop() => Ok(ExitCode::SUCCESS),
        () = terminal_closed() => Ok(ExitCode::SUCCESS),
        outcome = run_nodes(&args, &mut nodes) => outcome,
    };
    stop(&mut nodes);
    outcome
}

/// Removes what an earlier cluster left, unless it still runs.
fn forget(directory: &Path) -> anyhow::Result<()> {
    let cannot = || format!("cannot remove {}", directory.display());
    for node in std::fs::read_dir(directory).with_context(cannot)? {
        let lock = node.with_context(cannot)?.path().join("commitlog/lock");
        let lock = File::open(lock).map(|lock| lock.try_lock());
        ensure!(
            !matches!(lock, Ok(Err(TryLockError::WouldBlock))),
            "a cluster is running in {}, so nothing was removed; stop it before using --fresh",
            directory.display()
        );
    }
    std::fs::remove_dir_all(directory).with_context(cannot)
}

/// The first node is the only seed: without what it knew it would found a second cluster.
fn check_first_node(directory: &Path) -> anyhow::Result<()> {
    let has_data = |number: u8| {
        let node = directory.join(format!("node{number}"));
        node.join("commitlog").exists()
    };
    ensure!(
        has_data(1) || !(2..=20).any(has_data),
        "{} has data for other nodes but not for node 1; restore its node1 directory, or start an empty cluster with --fresh",
        directory.display()
    );
    Ok(())
}

async fn run_nodes(args: &DevArgs, nodes: &mut Vec<Node>) -> anyhow::Result<ExitCode> {
    for number in 1..=args.nodes {
        nodes.push(Node::start(args, number)?);
        if let [seed] = nodes.as_mut_slice() {
            // The others will ask at its address for the cluster, and join whichever answers.
            seed.hear(LISTENING).await?;
        }
    }
    let places = try_join_all(nodes.iter_mut().map(Node::ready)).await?;
    let client = places
        .first()
        .and_then(|place| place.split(' ').next_back());
    eprintln!(
        "open a shell with: quorate shell --host {}    stop with Ctrl-C",
        client.unwrap_or_default()
    );
    join_all(nodes.iter_mut().map(Node::end)).await;
    Err(anyhow!("all nodes have exited"))
}

/// One node: a process that was started here.
struct Node {
    number: u8,
    process: Child,
    /// How far it is, by its own account; ends with the process.
    said: Lines<BufReader<pipe::Receiver>>,
    log: PathBuf,
    /// Where in the log this life begins.
    life_begins: u64,
}

impl Node {
    fn start(args: &DevArgs, number: u8) -> anyhow::Result<Self> {
        let directory = args.data_directory.join(format!("node{number}"));
        std::fs::create_dir_all(&directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
        let log = directory.join("log");
        let log_file = File::options().create(true).append(true).open(&log);
        let log_file = log_file.with_context(|| format!("cannot open {}", log.display()))?;
        let life_begins = log_file.metadata()?.len();
        let mut command =
            Command::new(std::env::current_exe().context("cannot locate the quorate executable")?);
        command.arg("serve").stdout(Stdio::piped()).stderr(log_file);
        for setting in settings(args, number)? {
            command.args(["--set", &setting]);
        }
        let mut process = command.spawn().context("cannot start a node process")?;
        let output = process
            .stdout
            .take()
            .context("cannot read the node's output")?;
        let output = pipe::Receiver::from_owned_fd(OwnedFd::from(output))?;
        Ok(Self {
            number,
            process,
            said: BufReader::new(output).lines(),
            log,
            life_begins,
        })
    }

    /// Waits until the node says that it has come so far, and gives what else it says.
    async fn hear(&mut self, stage: &str) -> anyhow::Result<String> {
        while let Some(line) = self.said.next_line().await? {
            if let Some(rest) = line.strip_prefix(stage) {
                return Ok(rest.to_owned());
            }
        }
        let (number, why) = (self.number, self.why_it_ended());
        Err(anyhow!("node {number} did not start: {why}"))
    }

    /// Waits until the node serves, and says where.
    async fn ready(&mut self) -> anyhow::Result<String> {
        let place = self.hear(SERVING).await?;
        let (number, log) = (self.number, self.log.display());
        eprintln!("node {number}: {place}, log in {log}");
        Ok(place)
    }

    /// Waits until the node has ended, and says why.
    async fn end(&mut self) {
        while let Ok(Some(_)) = self.said.next_line().await {}
        let (number, why) = (self.number, self.why_it_ended());
        eprintln!("node {number} exited: {why}");
    }

    /// The error that the process ended with, or its status. Its output has ended already.
    fn why_it_ended(&mut self) -> String {
        let status = match self.process.wait() {
            Ok(status) => status.to_string(),
            Err(error) => error.to_string(),
        };
        self.logged_failure()
            .unwrap_or_else(|| format!("{status}, log in {}", self.log.display()))
    }

    fn logged_failure(&self) -> Option<String> {
        let mut log = File::open(&self.log).ok()?;
        let end = log.metadata().ok()?.len();
        let from = end.saturating_sub(LOG_END_BYTES).max(self.life_begins);
        log.seek(SeekFrom::Start(from)).ok()?;
        let mut bytes = Vec::new();
        log.take(LOG_END_BYTES).read_to_end(&mut bytes).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        let failure = text
            .lines()
            .rev()
            .find_map(|line| line.strip_prefix(FAILURE));
        failure.map(str::to_owned)
    }
}

/// What node `number` is told: what suits a local cluster, what the user wants, what is its own.
fn settings(args: &DevArgs, number: u8) -> anyhow::Result<Vec<String>> {
    let mut wanted = args.settings.iter().rev();
    let first = wanted.find_map(|setting| setting.strip_prefix(ADDRESS));
    let first = first.unwrap_or("127.0.0.1");
    let address = first.parse::<Ipv4Addr>().ok();
    let address = address.and_then(|first| first.to_bits().checked_add(u32::from(number) - 1));
    let address = address
        .with_context(|| format!("listen_address is '{first}', expected an IPv4 address"))?;
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let mut settings = vec![
        format!("seeds={first}"),
        format!("rack=rack{number}"),
        // A local cluster notices a stopped node in seconds.
        "gossip_interval_ms=200".to_owned(),
        "hint_dispatch_interval_ms=1000".to_owned(),
        // The nodes share this machine.
        format!(
            "worker_threads={}",
            (cores / usize::from(args.nodes)).max(1)
        ),
        // A disk that is full of other things has room for a try.
        "disk_free_bytes_min=268435456".to_owned(),
        // Nobody sends clients to them but by hand.
        "stop_delay_ms=0".to_owned(),
        // Nobody else reaches these addresses.
        "authentication=false".to_owned(),
    ];
    settings.extend_from_slice(&args.settings);
    let directory = args.data_directory.join(format!("node{number}"));
    settings.push(format!("data_directory={}", directory.display()));
    settings.push(format!("{ADDRESS}{}", Ipv4Addr::from_bits(address)));
    Ok(settings)
}

/// Asks the nodes to end, and waits until they have.
fn stop(nodes: &mut [Node]) {
    for Node {
        number, process, ..
    } in nodes.iter_mut()
    {
        // One that has ended already gave its process id back.
        if !matches!(process.try_wait(), Ok(None)) {
            continue;
        }
        let id = Pid::from_raw(process.id() as i32);
        // One that somebody paused must go on to end.
        let told = kill(id, Signal::SIGTERM).and_then(|()| kill(id, Signal::SIGCONT));
        if let Err(error) = told {
            eprintln!("cannot send SIGTERM to node {number}: {error}");
        }
    }
    for Node {
        number, process, ..
    } in nodes
    {
        if let Err(error) = process.wait() {
            eprintln!("cannot wait for node {number} to exit: {error}");
        }
    }
}

/// Completes on SIGHUP, unless that is ignored as under `nohup`. Nodes survive the signal and must be stopped.
async fn terminal_closed() {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // The lowest bit of the mask stands for SIGHUP.
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    if ignored.is_none_or(|mask| mask & 1 == 0)
        && let Ok(mut hangups) = signal(SignalKind::hangup())
    {
        hangups.recv().await;
        return;
    }
    std::future::pending::<()>().await;
}
