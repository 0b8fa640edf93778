//! Counts the work of nodes from outside: file and network bytes, CPU time and disk space.

use crate::setup::wait_for;
use anyhow::{Context, ensure};
use quorate_benches::nodes::Cluster;
use quorate_harness::{INTERNODE_PORT, Process};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

/// An idle node reads and writes less than this in two seconds.
const IDLE_BYTES_MAX: u64 = 200_000;

/// The work of some processes. Reads from the page cache count.
#[derive(Default)]
pub(crate) struct Work {
    pub(crate) read: u64,
    pub(crate) written: u64,
    pub(crate) cpu: Duration,
}

impl Work {
    /// Returns the work of these nodes since they started.
    pub(crate) fn of(nodes: &[Process]) -> anyhow::Result<Self> {
        let mut work = Self::default();
        for node in nodes {
            let io = fs::read_to_string(format!("/proc/{}/io", node.id()?))?;
            work.read += number_after(&io, "rchar: ").context("no rchar")?;
            work.written += number_after(&io, "wchar: ").context("no wchar")?;
            work.cpu += quorate_benches::cpu::of_process(node.id()?)?;
        }
        Ok(work)
    }

    /// Returns the work of the same nodes since this reading.
    pub(crate) fn growth(&self, nodes: &[Process]) -> anyhow::Result<Self> {
        let now = Self::of(nodes)?;
        Ok(Self {
            read: now.read - self.read,
            written: now.written - self.written,
            cpu: now.cpu.saturating_sub(self.cpu),
        })
    }
}

/// Returns the work and the elapsed time of a job.
pub(crate) fn measure(
    cluster: &Cluster,
    job: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<(Work, Duration)> {
    let before = Work::of(cluster.nodes())?;
    let started_at = Instant::now();
    job()?;
    Ok((before.growth(cluster.nodes())?, started_at.elapsed()))
}

/// Returns the bytes that flushes and compactions have written. Subcompactions have short-lived threads, so this
/// subtracts the other threads from the process's total.
pub(crate) fn table_file_writes(cluster: &Cluster) -> anyhow::Result<u64> {
    let mut others = 0;
    let mut has_background_threads = false;
    for pid in cluster.pids() {
        for thread in fs::read_dir(format!("/proc/{pid}/task"))?.flatten() {
            // The thread may have ended meanwhile.
            let read =
                |name: &str| fs::read_to_string(thread.path().join(name)).unwrap_or_default();
            if read("comm").starts_with("rocksdb") {
                has_background_threads = true;
            } else {
                others += number_after(&read("io"), "wchar: ").unwrap_or(0);
            }
        }
    }
    ensure!(has_background_threads, "no thread is named after RocksDB");
    Ok(Work::of(cluster.nodes())?.written - others)
}

/// Waits until the nodes have no compaction backlog, and have nearly stopped using their files.
pub(crate) fn wait_until_quiet(cluster: &Cluster) -> anyhow::Result<()> {
    wait_for("the end of background work", || {
        let before = Work::of(cluster.nodes())?;
        thread::sleep(Duration::from_secs(2));
        let work = before.growth(cluster.nodes())?;
        Ok(
            work.read + work.written < IDLE_BYTES_MAX * cluster.nodes().len() as u64
                && metric(cluster, "quorate_compaction_pending_bytes")? == 0,
        )
    })
}

/// Returns the sum of an integer metric over all nodes.
pub(crate) fn metric(cluster: &Cluster, series: &str) -> anyhow::Result<u64> {
    Ok(cluster.total(series)? as u64)
}

/// Returns the number of rounds of background repair in which a node has repaired all of its ranges.
pub(crate) fn repair_rounds(node: &Process) -> u64 {
    node.log()
        .lines()
        .filter(|line| line.contains("finished a round of background repair"))
        .filter(|line| line.contains("incomplete_ranges=0 failed_ranges=0"))
        .count() as u64
}

/// Returns the size of a file or directory. Files that are deleted meanwhile count as empty.
pub(crate) fn disk_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flatten()
            .map(|entry| disk_bytes(&entry.path()))
            .sum(),
        Err(_) => fs::metadata(path).map_or(0, |metadata| metadata.len()),
    }
}

pub(crate) fn number_after(text: &str, label: &str) -> Option<u64> {
    let (_, rest) = text.split_once(label)?;
    rest.split(|letter: char| !letter.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

/// An open internode connection, with the bytes that its caller has sent and received.
pub(crate) struct Link {
    caller: u8,
    pub(crate) callee: u8,
    sent: u64,
    received: u64,
}

pub(crate) fn links(cluster: &Cluster) -> anyhow::Result<Vec<Link>> {
    let filter = format!("dst {}/24 and dport = :{INTERNODE_PORT}", cluster.host(0));
    let output = Command::new("ss")
        .args(["-HOtinp", &filter])
        .output()
        .context("cannot run ss, which is in the package iproute2")?;
    ensure!(output.status.success(), "ss failed");
    let nodes = || (1_u8..).zip(cluster.nodes());
    let parse = |line: &str| {
        let pid = number_after(line, "pid=")? as u32;
        let (host, _) = line.split_whitespace().nth(4)?.split_once(':')?;
        Some(Link {
            caller: nodes().find(|(_, node)| node.id().ok() == Some(pid))?.0,
            callee: nodes().find(|(_, node)| node.host == host)?.0,
            sent: number_after(line, "bytes_acked:").unwrap_or(0),
            received: number_after(line, "bytes_received:").unwrap_or(0),
        })
    };
    let links: Vec<Link> = String::from_utf8(output.stdout)?
        .lines()
        .filter_map(parse)
        .collect();
    ensure!(!links.is_empty(), "ss shows no internode connections");
    Ok(links)
}

/// Returns the bytes on the open internode connections, for the senders and receivers that `selects` accepts.
pub(crate) fn traffic(cluster: &Cluster, selects: impl Fn(u8, u8) -> bool) -> anyhow::Result<u64> {
    let mut bytes = 0;
    for link in links(cluster)? {
        if selects(link.caller, link.callee) {
            bytes += link.sent;
        }
        if selects(link.callee, link.caller) {
            bytes += link.received;
        }
    }
    Ok(bytes)
}

/// Returns the growth of [`traffic`] during a job.
pub(crate) fn traffic_during(
    cluster: &Cluster,
    selects: fn(u8, u8) -> bool,
    job: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<u64> {
    let before = traffic(cluster, selects)?;
    job()?;
    traffic(cluster, selects)?
        .checked_sub(before)
        .context("a connection was closed during the measurement")
}
