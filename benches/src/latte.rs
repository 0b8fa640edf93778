//! Latte, a load generator written for Cassandra: runs it and reads its report.

use anyhow::{Context, ensure};
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// The latte program and the node that it targets.
#[derive(Debug)]
pub struct Latte {
    program: PathBuf,
    script: PathBuf,
    host: String,
    /// The script's parameters, as command-line arguments.
    parameters: Vec<String>,
    reports: TempDir,
}

/// The options of one run.
#[derive(Debug, Clone, Copy)]
pub struct Job<'a> {
    /// The script's function that sends a request.
    pub function: &'a str,
    /// The consistency level.
    pub level: &'a str,
    /// The maximum number of concurrent requests.
    pub in_flight: usize,
    /// The length of the run.
    pub length: Length,
    /// The requests per second, if they are limited.
    pub rate: Option<u32>,
    /// The cycle number that the first call of the function receives.
    pub first_cycle: u64,
    /// The number of retries after a timeout or an overload error.
    pub retries: u32,
}

impl<'a> Job<'a> {
    /// Creates a job that starts at cycle 0, without a rate limit or retries.
    pub const fn new(function: &'a str, level: &'a str, in_flight: usize, length: Length) -> Self {
        Self {
            function,
            level,
            in_flight,
            length,
            rate: None,
            first_cycle: 0,
            retries: 0,
        }
    }

    fn arguments(&self) -> Vec<String> {
        let mut arguments = vec![
            format!("-f={}", self.function),
            format!("--consistency={}", self.level),
            format!("--concurrency={}", self.in_flight),
            format!("--start-cycle={}", self.first_cycle),
            format!("--retries={}", self.retries),
            match self.length {
                Length::Time(time) => format!("--duration={}s", time.as_secs()),
                Length::Requests(count) => format!("--duration={count}"),
            },
        ];
        arguments.extend(self.rate.map(|rate| format!("--rate={rate}")));
        arguments
    }
}

/// The length of a run.
#[derive(Debug, Clone, Copy)]
pub enum Length {
    /// A time in whole seconds.
    Time(Duration),
    /// A number of requests.
    Requests(u64),
}

/// The result of a run.
#[derive(Debug)]
pub struct LatteResult {
    /// The number of completed requests.
    pub operations: u64,
    /// The number of rows in all responses.
    pub rows: u64,
    /// Wall time.
    pub elapsed: Duration,
    /// CPU time of the servers.
    pub server_cpu: Duration,
    /// CPU time of latte.
    pub client_cpu: Duration,
    /// The median latency in milliseconds.
    pub p50_ms: f64,
    /// The 99th percentile latency in milliseconds.
    pub p99_ms: f64,
}

/// The fields of latte's JSON report that are used here.
#[derive(Deserialize)]
struct Report {
    percentiles: Vec<f64>,
    result: Outcome,
}

#[derive(Deserialize)]
struct Outcome {
    elapsed_time_s: f64,
    cpu_time_s: f64,
    request_count: u64,
    row_count: u64,
    error_count: u64,
    errors: Vec<String>,
    cycle_latency: Latency,
}

#[derive(Deserialize)]
struct Latency {
    /// Latencies in milliseconds, in the order of the report's `percentiles`.
    percentiles: Vec<Mean>,
}

#[derive(Deserialize)]
struct Mean {
    value: f64,
}

impl Latte {
    /// Locates latte, compiling it if it is not cached. `script` names a file in `benches/latte`,
    /// without its extension.
    ///
    /// # Errors
    /// Latte cannot be built.
    pub fn new(host: String, script: &str, parameters: &[(&str, u64)]) -> anyhow::Result<Self> {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let made = Command::new(here.join("../scripts/latte.sh")).output()?;
        ensure!(
            made.status.success(),
            "latte cannot be had: {}",
            String::from_utf8_lossy(&made.stderr)
        );
        Ok(Self {
            program: String::from_utf8(made.stdout)?.trim().into(),
            script: here.join(format!("latte/{script}.rn")),
            parameters: parameters
                .iter()
                .map(|(name, value)| format!("-P{name}={value}"))
                .collect(),
            host,
            reports: TempDir::new()?,
        })
    }

    fn run(&self, verb: &str, arguments: &[&str]) -> anyhow::Result<()> {
        let output = Command::new(&self.program)
            .args(["--log-dir", "."])
            .arg(verb)
            .arg(&self.script)
            .arg(&self.host)
            .args(&self.parameters)
            .args(arguments)
            .current_dir(self.reports.path())
            .output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "latte {verb}: {stderr}");
        Ok(())
    }

    /// Creates the script's keyspace and tables.
    ///
    /// # Errors
    /// Latte fails.
    pub fn create_schema(&self) -> anyhow::Result<()> {
        self.run("schema", &["--request-timeout=60s"])
    }

    /// Creates the script's tables and fills them with its `load` function.
    ///
    /// # Errors
    /// Latte fails.
    pub fn fill(&self) -> anyhow::Result<()> {
        self.create_schema()?;
        self.run("load", &["--quiet", "--consistency", "ALL"])
    }

    /// Runs a job without a warm-up. `cpu` reads the servers' CPU time.
    ///
    /// # Errors
    /// Latte fails, or any request fails.
    pub fn drive(
        &self,
        cpu: impl Fn() -> anyhow::Result<Duration>,
        job: Job,
    ) -> anyhow::Result<LatteResult> {
        const REPORT: &str = "report.json";
        let (report, options) = (self.reports.path().join(REPORT), job.arguments());
        let mut arguments = vec!["--quiet", "--warmup=0", "-o", REPORT];
        arguments.extend(options.iter().map(String::as_str));
        let before = cpu()?;
        self.run("run", &arguments)?;
        let server_cpu = cpu()?.saturating_sub(before);
        let report: Report = serde_json::from_slice(&std::fs::read(&report)?)?;
        let result = &report.result;
        ensure!(
            result.error_count == 0,
            "{} of {} requests failed: {:?}",
            result.error_count,
            result.request_count,
            result.errors
        );
        let percentile = |wanted: f64| {
            let known = report
                .percentiles
                .iter()
                .zip(&result.cycle_latency.percentiles);
            let mut known = known.filter(|(percentile, _)| (**percentile - wanted).abs() < 1e-9);
            known.next().map(|(_, latency)| latency.value)
        };
        Ok(LatteResult {
            operations: result.request_count,
            rows: result.row_count,
            elapsed: Duration::from_secs_f64(result.elapsed_time_s),
            server_cpu,
            client_cpu: Duration::from_secs_f64(result.cpu_time_s),
            p50_ms: percentile(50.0).context("no median")?,
            p99_ms: percentile(99.0).context("no 99th percentile")?,
        })
    }
}
