//! Measures the cost of an operation from outside the nodes, without the work that idle nodes do.

use super::lab::Lab;
use super::workloads::Operation;
use anyhow::{Context, ensure};
use quorate_harness::INTERNODE_PORT;
use quorate_tests::Cluster;
use std::collections::HashMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// The names of the figures of a [`Cost`].
pub(super) const COUNTERS: [&str; 3] = ["CPU time", "bytes between nodes", "memory"];

const NODES: [u8; 3] = [1, 2, 3];
/// The unit of the times in `/proc/PID/stat`.
const TICK_MILLIS: f64 = 10.0;
/// The indexes of `utime` and `cutime` there, counted from the field after the name. `stime` and `cstime` follow them.
const OWN_TIME: usize = 11;
const TIME_OF_CHILDREN: usize = 13;

/// The resolution of each counter. Memory is coarse because the allocator reuses pages, and memtables grow in blocks.
const CPU_NOISE_MILLIS: f64 = 3.0 * TICK_MILLIS;
const TRAFFIC_NOISE_KIB: f64 = 4.0;
const MEMORY_NOISE_MIB: f64 = 8.0;

/// An operation is repeated until it has used this much CPU time, or has run for this long.
const CPU_AIM_MILLIS: f64 = 400.0;
const RUN_MAX: Duration = Duration::from_millis(1_500);
const CALIBRATION: Duration = Duration::from_secs(3);
/// The period in which the nodes must be idle before a measurement, and the number of periods to wait for one.
const QUIET: Duration = Duration::from_millis(250);
const QUIET_PERIODS_MAX: usize = 12;

#[derive(Debug, Clone, Copy, Default)]
struct Figure {
    value: f64,
    /// The value below which the counter cannot tell the operation from idle work.
    noise: f64,
}

/// The milliseconds of CPU time, the KiB between nodes and the MiB of memory that one execution takes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Cost([Figure; 3]);

impl Cost {
    pub(super) fn values(self) -> [f64; 3] {
        self.0.map(|figure| figure.value)
    }

    /// Divides each figure by that of a smaller size, or by its noise if that is more.
    pub(super) fn ratios_to(self, usual: Self) -> [f64; 3] {
        let mut ratios = self.values();
        for (ratio, figure) in ratios.iter_mut().zip(usual.0) {
            *ratio /= figure.value.max(figure.noise);
        }
        ratios
    }
}

/// The work of idle nodes in a second.
pub(super) struct Meter {
    idle_cpu_millis: f64,
    idle_traffic_kib: f64,
}

impl Meter {
    pub(super) async fn calibrate(cluster: &Cluster) -> anyhow::Result<Self> {
        let mut meter = Self {
            idle_cpu_millis: f64::INFINITY,
            idle_traffic_kib: f64::INFINITY,
        };
        // A burst of background work would be subtracted from every measurement, so the lower rate counts.
        for _ in 0..2 {
            let interval = Interval::begin(cluster)?;
            tokio::time::sleep(CALIBRATION).await;
            let work = interval.end(cluster)?;
            meter.idle_cpu_millis = meter.idle_cpu_millis.min(work.cpu_millis / work.seconds);
            meter.idle_traffic_kib = meter.idle_traffic_kib.min(work.traffic_kib / work.seconds);
        }
        Ok(meter)
    }

    /// Returns the cost of an operation. Its first execution gives the memory, and warms the caches for the others.
    pub(super) async fn measure(
        &self,
        lab: &mut Lab<'_>,
        operation: &Operation,
        size: usize,
    ) -> anyhow::Result<Cost> {
        self.wait_until_idle(lab.cluster).await?;
        let resident = reset_peaks(lab.cluster)?;
        let mut interval = Interval::begin(lab.cluster)?;
        lab.perform((operation.actions)(size, 0)).await?;
        let memory = Figure {
            value: peak_growth_mib(lab.cluster, &resident)?,
            noise: MEMORY_NOISE_MIB,
        };
        let mut executions = 1;
        if operation.is_repeatable {
            interval = Interval::begin(lab.cluster)?;
            loop {
                lab.perform((operation.actions)(size, executions)).await?;
                if cpu_millis(lab.cluster)? - interval.cpu_millis >= CPU_AIM_MILLIS
                    || interval.started_at.elapsed() >= RUN_MAX
                {
                    break;
                }
                executions += 1;
            }
        }
        let work = interval.end(lab.cluster)?;
        let figure = |total: f64, idle_rate: f64, resolution: f64| {
            let idle = idle_rate * work.seconds;
            Figure {
                value: (total - idle).max(0.0) / executions as f64,
                noise: (resolution + idle / 2.0) / executions as f64,
            }
        };
        Ok(Cost([
            figure(work.cpu_millis, self.idle_cpu_millis, CPU_NOISE_MILLIS),
            figure(work.traffic_kib, self.idle_traffic_kib, TRAFFIC_NOISE_KIB),
            memory,
        ]))
    }

    /// Waits until earlier work has ended and its memory has been returned. Work that goes on is a part of the cost.
    async fn wait_until_idle(&self, cluster: &Cluster) -> anyhow::Result<()> {
        let idle_millis = 2.0 * self.idle_cpu_millis * QUIET.as_secs_f64() + CPU_NOISE_MILLIS;
        for _ in 0..QUIET_PERIODS_MAX {
            let cpu = cpu_millis(cluster)?;
            let resident = resident_bytes(cluster)?;
            tokio::time::sleep(QUIET).await;
            let is_shrinking = resident_bytes(cluster)? + (1 << 20) < resident;
            if cpu_millis(cluster)? - cpu <= idle_millis && !is_shrinking {
                break;
            }
        }
        Ok(())
    }
}

/// The counters at the beginning of a measurement.
struct Interval {
    connections: HashMap<String, u64>,
    cpu_millis: f64,
    started_at: Instant,
}

struct Work {
    cpu_millis: f64,
    traffic_kib: f64,
    seconds: f64,
}

// The connections are read outside the interval, because `ss` is a child whose CPU time would count.
impl Interval {
    fn begin(cluster: &Cluster) -> anyhow::Result<Self> {
        let connections = connections(cluster)?;
        Ok(Self {
            connections,
            cpu_millis: cpu_millis(cluster)?,
            started_at: Instant::now(),
        })
    }

    fn end(self, cluster: &Cluster) -> anyhow::Result<Work> {
        let seconds = self.started_at.elapsed().as_secs_f64();
        let cpu_millis = cpu_millis(cluster)? - self.cpu_millis;
        let mut traffic = 0;
        for (ends, bytes) in connections(cluster)? {
            traffic += bytes.saturating_sub(self.connections.get(&ends).copied().unwrap_or(0));
        }
        Ok(Work {
            cpu_millis,
            traffic_kib: traffic as f64 / 1_024.0,
            seconds,
        })
    }
}

/// Returns the CPU time of the nodes, and of the tools that have ended.
fn cpu_millis(cluster: &Cluster) -> anyhow::Result<f64> {
    let mut total = ticks(Path::new("/proc/self"), TIME_OF_CHILDREN)?;
    for node in NODES {
        total += ticks(&cluster.process_directory(node)?, OWN_TIME)?;
    }
    Ok(total as f64 * TICK_MILLIS)
}

fn ticks(process: &Path, field: usize) -> anyhow::Result<u64> {
    let stat = fs::read_to_string(process.join("stat"))?;
    let (_, fields) = stat.rsplit_once(')').context("the name has no end")?;
    let mut total = 0;
    for time in fields.split_whitespace().skip(field).take(2) {
        total += time.parse::<u64>()?;
    }
    Ok(total)
}

/// Returns the bytes that each open connection between the nodes has carried, by its two addresses.
fn connections(cluster: &Cluster) -> anyhow::Result<HashMap<String, u64>> {
    let filter = format!("dst {}/24 and dport = :{INTERNODE_PORT}", cluster.host(0));
    let output = Command::new("ss")
        .args(["-HOtin", &filter])
        .output()
        .context("cannot run ss, which is in the package iproute2")?;
    let mut connections = HashMap::new();
    for line in String::from_utf8(output.stdout)?.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let ends = words.get(3..5).with_context(|| line.to_owned())?.join(" ");
        let mut bytes = 0;
        for word in words {
            if let Some(("bytes_acked" | "bytes_received", count)) = word.split_once(':') {
                bytes += count.parse::<u64>()?;
            }
        }
        connections.insert(ends, bytes);
    }
    ensure!(
        connections.values().any(|bytes| *bytes > 0),
        "ss shows no traffic between the nodes"
    );
    Ok(connections)
}

fn resident_bytes(cluster: &Cluster) -> anyhow::Result<u64> {
    NODES
        .into_iter()
        .map(|node| cluster.resident_bytes(node))
        .sum()
}

/// Sets the peak memory of each node to its present memory, and returns those.
fn reset_peaks(cluster: &Cluster) -> anyhow::Result<Vec<u64>> {
    let mut peaks = Vec::new();
    for node in NODES {
        fs::write(cluster.process_directory(node)?.join("clear_refs"), "5")?;
        peaks.push(cluster.peak_bytes(node)?);
    }
    Ok(peaks)
}

/// Returns the most by which the peak memory of a node has grown.
fn peak_growth_mib(cluster: &Cluster, earlier: &[u64]) -> anyhow::Result<f64> {
    let mut growth = 0_u64;
    for (node, earlier) in NODES.into_iter().zip(earlier) {
        growth = growth.max(cluster.peak_bytes(node)?.saturating_sub(*earlier));
    }
    Ok(growth as f64 / 1_048_576.0)
}

#[test]
fn ratio_divides_by_the_noise_if_the_usual_cost_is_below_it() {
    let cost = |values: [f64; 3]| Cost(values.map(|value| Figure { value, noise: 2.0 }));
    let ratios = cost([400.0, 20.0, 1.0]).ratios_to(cost([4.0, 0.0, 0.5]));
    assert_eq!(format!("{ratios:?}"), "[100.0, 10.0, 0.5]");
}
