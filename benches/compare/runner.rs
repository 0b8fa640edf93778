//! Runs a [`Suite`]: starts and loads its servers, then measures each workload in alternating rounds.

use crate::deployment::Deployment;
use crate::suites::{Suite, Workload};
use crate::{ROUNDS, medians};
use anyhow::{Context, ensure};
use quorate_benches::cassandra::Cassandra;
use quorate_benches::latte::{Job, Latte, LatteResult, Length};
use quorate_benches::nodes::Cluster;
use quorate_benches::{Run, Table, cpu, micros, per_second, warm_up};
use std::time::Duration;
use tokio::runtime::Runtime;

/// The length of a round. `QUORATE_BENCH_SECONDS` overrides it.
const SECONDS: u64 = 8;
/// The cycle numbers reserved for each run of latte. The scripts derive keys from them, so each run
/// inserts new keys and reads a new random sequence.
const CYCLES_PER_RUN: u64 = 1_000_000_000;
/// The retries of a timed-out request while Cassandra is loaded or warmed up.
const COLD_RETRIES: u32 = 10;
const LOAD_IN_FLIGHT: usize = 128;
const KEYSPACE: &str = "latte";

/// A database under test and its client.
struct Target {
    name: &'static str,
    deployment: Deployment,
    latte: Latte,
}

/// Prints the results of a suite. If a workload fails, the others run before the error is returned.
pub(crate) fn measure(suite: &Suite, run: &Run, runtime: &Runtime) -> anyhow::Result<()> {
    let time = run.seconds(SECONDS)?;
    let targets = start(suite, run, runtime)?;
    load(suite, &targets)?;
    let mut table = Table::new(
        &format!("{}: medians of alternating rounds", suite.title),
        &[
            "request",
            "in flight",
            "server",
            "CPU µs",
            "Cassandra / Quorate",
            "requests/s",
            "p99 ms",
            "rows returned",
            "CPU µs, first 30 s",
        ],
    );
    let (mut cycle, mut failed) = (0, Vec::new());
    for workload in &suite.workloads {
        if !run.wants(&format!("{} {}", suite.name, workload.name)) {
            continue;
        }
        let results = rounds(suite, workload, &targets, time, &mut cycle).unwrap_or_else(|error| {
            eprintln!("    {} failed: {error:#}", workload.name);
            failed.push(workload.name);
            Vec::new()
        });
        eprintln!("    {}: {results:.1?}", workload.name);
        let mut cassandra_cpu: Option<f64> = None;
        for (target, ([cpu, rate, p99, rows], cold)) in targets.iter().zip(results) {
            table.row([
                workload.name.to_owned(),
                workload.in_flight.to_string(),
                target.name.to_owned(),
                format!("{cpu:.1}"),
                cassandra_cpu.map_or_else(String::new, |theirs| format!("{:.1}", theirs / cpu)),
                per_second(rate as u64, Duration::from_secs(1)),
                format!("{p99:.2}"),
                format!("{rows:.1}"),
                format!("{cold:.1}"),
            ]);
            if target.is_cassandra() {
                cassandra_cpu = Some(cpu);
            }
        }
    }
    table.print();
    ensure!(failed.is_empty(), "failed workloads: {failed:?}");
    Ok(())
}

/// Starts the servers and creates the tables. Cassandra is the first target, if it can run.
fn start(suite: &Suite, run: &Run, runtime: &Runtime) -> anyhow::Result<Vec<Target>> {
    let mut targets = Vec::new();
    match Cassandra::start_tuned(suite.nodes) {
        Ok(nodes) => targets.push(Target::new(
            suite,
            "Cassandra",
            Deployment::Cassandra(nodes),
        )?),
        Err(error) => eprintln!("    without Cassandra: {error:#}"),
    }
    // Variants after the first would lengthen the run by half, so they must be asked for.
    let variants = if run.names("small cache") {
        suite.variants.len()
    } else {
        1
    };
    for (name, settings) in suite.variants.iter().take(variants) {
        let cluster = Cluster::start(suite.nodes, settings)?;
        runtime.block_on(cluster.wait_until_ready())?;
        targets.push(Target::new(suite, name, Deployment::Quorate(cluster))?);
    }
    Ok(targets)
}

fn load(suite: &Suite, targets: &[Target]) -> anyhow::Result<()> {
    let mut table = Table::new(
        &format!(
            "{}: the load, including flushes and compactions",
            suite.title
        ),
        &["table", "rows", "server", "CPU µs per row", "files, MiB"],
    );
    for dataset in &suite.datasets {
        for target in targets {
            let deployment = &target.deployment;
            let before = deployment.cpu()?;
            let length = Length::Requests(dataset.rows);
            target.run_cold(Job::new(
                dataset.function,
                suite.level,
                LOAD_IN_FLIGHT,
                length,
            ))?;
            deployment.flush()?;
            let cpu = deployment.cpu()?.saturating_sub(before);
            let bytes = deployment.table_bytes(KEYSPACE, dataset.table)?;
            table.row([
                dataset.table.to_owned(),
                dataset.rows.to_string(),
                target.name.to_owned(),
                format!("{:.1}", micros(cpu, dataset.rows)),
                format!("{:.1}", bytes as f64 / f64::from(1 << 20)),
            ]);
        }
    }
    table.print();
    Ok(())
}

/// Warms up and measures a workload. Returns each target's medians of CPU microseconds per request,
/// requests per second, p99 latency in milliseconds, and rows per response, and its CPU
/// microseconds per request at the start of the warm-up.
fn rounds(
    suite: &Suite,
    workload: &Workload,
    targets: &[Target],
    time: Duration,
    cycle: &mut u64,
) -> anyhow::Result<Vec<([f64; 4], f64)>> {
    let mut next_job = |time| {
        *cycle += CYCLES_PER_RUN;
        Job {
            first_cycle: *cycle,
            rate: workload.rate,
            ..Job::new(
                workload.function,
                suite.level,
                workload.in_flight,
                Length::Time(time),
            )
        }
    };
    let mut cold = Vec::new();
    for target in targets {
        cold.push(warm_up::until_steady(target.name, |period| {
            let result = target.run_cold(next_job(period))?;
            Ok(micros(result.server_cpu, result.operations))
        })?);
    }
    let mut results = vec![Vec::new(); targets.len()];
    for _ in 0..ROUNDS {
        let job = next_job(time);
        for (target, stats) in targets.iter().zip(&mut results) {
            let result = target.run(job)?;
            let requests = result.operations as f64;
            stats.push([
                micros(result.server_cpu, result.operations),
                requests / result.elapsed.as_secs_f64(),
                result.p99_ms,
                result.rows as f64 / requests,
            ]);
        }
    }
    Ok(results
        .iter()
        .map(|stats| medians(stats))
        .zip(cold)
        .collect())
}

impl Target {
    fn new(suite: &Suite, name: &'static str, deployment: Deployment) -> anyhow::Result<Self> {
        let sizes: Vec<_> = suite
            .datasets
            .iter()
            .map(|dataset| (dataset.parameter, dataset.rows))
            .collect();
        let latte = Latte::new(deployment.address(), suite.name, &sizes)?;
        latte
            .create_schema()
            .inspect_err(|_| deployment.print_logs())
            .context(name)?;
        Ok(Self {
            name,
            deployment,
            latte,
        })
    }

    fn is_cassandra(&self) -> bool {
        matches!(self.deployment, Deployment::Cassandra(_))
    }

    /// Runs a job, then waits for background work to end so that it cannot slow down the next target.
    fn run(&self, job: Job) -> anyhow::Result<LatteResult> {
        let cpu = || self.deployment.cpu();
        let result = self
            .latte
            .drive(cpu, job)
            .inspect_err(|_| self.deployment.print_logs())
            .context(self.name)?;
        cpu::wait_until_idle(cpu)?;
        Ok(result)
    }

    /// Runs a load or a warm-up. Cassandra can time out until its code is compiled, so it gets retries.
    fn run_cold(&self, job: Job) -> anyhow::Result<LatteResult> {
        let retries = if self.is_cassandra() { COLD_RETRIES } else { 0 };
        self.run(Job { retries, ..job })
    }
}
