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
    reports: TempDir,
}

/// The result of a run.
#[derive(Debug)]
pub struct LatteResult {
    /// The number of completed requests.
    pub operations: u64,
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
    /// Locates latte, compiling it if it is not cached.
    ///
    /// # Errors
    /// Latte cannot be built.
    pub fn new(host: String) -> anyhow::Result<Self> {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let made = Command::new(here.join("../scripts/latte.sh")).output()?;
        ensure!(
            made.status.success(),
            "latte cannot be had: {}",
            String::from_utf8_lossy(&made.stderr)
        );
        Ok(Self {
            program: String::from_utf8(made.stdout)?.trim().into(),
            script: here.join("latte/points.rn"),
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
            .args(arguments)
            .current_dir(self.reports.path())
            .output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "latte {verb}: {stderr}");
        Ok(())
    }

    /// Creates the table with this replication factor and fills it.
    ///
    /// # Errors
    /// Latte fails.
    pub fn fill(&self, replicas: u8) -> anyhow::Result<()> {
        self.run("schema", &["-P", &format!("replicas={replicas}")])?;
        self.run("load", &["--quiet", "--consistency", "ALL"])
    }

    /// Keeps `in_flight` requests running for `time`. `cpu` reads the servers' CPU time.
    ///
    /// # Errors
    /// Latte fails, or any request fails.
    pub fn drive(
        &self,
        cpu: impl Fn() -> anyhow::Result<Duration>,
        kind: &str,
        level: &str,
        in_flight: usize,
        time: Duration,
    ) -> anyhow::Result<LatteResult> {
        let report = self.reports.path().join("report.json");
        let (report_name, in_flight) = (report.display().to_string(), in_flight.to_string());
        // Warm up with a separate run, before the CPU time is read.
        let run = |time: &str| {
            self.run(
                "run",
                &[
                    "--quiet",
                    "-f",
                    kind,
                    "--consistency",
                    level,
                    "-p",
                    &in_flight,
                    "-d",
                    time,
                    "-o",
                    &report_name,
                ],
            )
        };
        run("1s")?;
        std::fs::remove_file(&report)?;
        let before = cpu()?;
        run(&format!("{}s", time.as_secs()))?;
        let server_cpu = cpu()?.saturating_sub(before);
        let report: Report = serde_json::from_slice(&std::fs::read(&report)?)?;
        let result = &report.result;
        ensure!(result.error_count == 0, "errors: {:?}", result.errors);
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
            elapsed: Duration::from_secs_f64(result.elapsed_time_s),
            server_cpu,
            client_cpu: Duration::from_secs_f64(result.cpu_time_s),
            p50_ms: percentile(50.0).context("no median")?,
            p99_ms: percentile(99.0).context("no 99th percentile")?,
        })
    }
}
