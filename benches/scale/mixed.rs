//! Runs a mixed load at a fixed rate beside scheduled repair, tombstone GC and backups, and checks that the use of
//! resources has stopped growing in the second half.

use crate::data::{Data, PARTITION_ROWS, key};
use crate::setup::{self, connect};
use crate::usage::{self, disk_bytes, repair_rounds};
use anyhow::{Context, ensure};
use hdrhistogram::Histogram;
use quorate_benches::native::{Connection, Statement, number, up_to};
use quorate_benches::nodes::Cluster;
use quorate_benches::{Table, micros};
use quorate_frame::Request;
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use serde_json::Value;
use std::thread;
use std::time::{Duration, Instant};

/// The limits of the last quarter, relative to the third. Steady growth from zero gives 1.4.
const SIZE_GROWTH_MAX: f64 = 1.1;
const CPU_GROWTH_MAX: f64 = 1.2;
const TICK: Duration = Duration::from_millis(20);
/// The most requests that are sent at once.
const BURST_MAX: u64 = 200;
/// The number of samples of disk and memory in a quarter.
const SAMPLES: u32 = 50;

/// The prepared statements of one connection.
struct Statements {
    append: Statement,
    put: Statement,
    delete: Statement,
    claim: Statement,
    get: Statement,
    slice: Statement,
}

struct Workload {
    /// A time series with a TTL.
    events: Data,
    /// A fixed set of rows that are overwritten and deleted.
    items: Data,
    random: Random,
}

impl Workload {
    fn connect(&self, cluster: &Cluster, node: u8) -> anyhow::Result<(Statements, Connection)> {
        let mut connection = connect(cluster, node, ConsistencyLevel::Quorum)?;
        let statements = Statements {
            append: self.events.prepare_insert(&mut connection, "")?,
            put: self.items.prepare_insert(&mut connection, "")?,
            delete: connection.prepare("DELETE FROM scale.items WHERE k = ? AND c = ?")?,
            claim: connection
                .prepare("INSERT INTO scale.leases (k, c) VALUES (?, 0) IF NOT EXISTS")?,
            get: connection.prepare("SELECT v FROM scale.items WHERE k = ? AND c = ?")?,
            slice: connection.prepare("SELECT v FROM scale.events WHERE k = ? LIMIT 10")?,
        };
        Ok((statements, connection))
    }

    /// Sends `count` requests at once, and returns their latencies.
    fn burst(
        &mut self,
        (statements, connection): &mut (Statements, Connection),
        count: u64,
    ) -> anyhow::Result<Histogram<u64>> {
        // Concurrent writes to one row have no defined order, so each request has its own part of the table.
        let part_rows = self.items.rows() / count.max(1);
        let mut part = 0;
        let result = connection.drive(count as usize, up_to(count as usize), || {
            let row = part * part_rows + self.random.below(part_rows);
            part += 1;
            self.request(statements, row)
        })?;
        Ok(result.latencies)
    }

    fn request(&mut self, statements: &Statements, row: u64) -> Request {
        match self.random.below(100) {
            0..35 => statements.append.execute(self.events.append()),
            35..50 => statements.put.execute(self.items.put(row)),
            50..55 => {
                self.items.remove(row);
                statements.delete.execute(key(row))
            }
            55 => statements.claim.execute(vec![number(row / PARTITION_ROWS)]),
            56..90 => statements.get.execute(key(row)),
            _ => {
                let newest = self.events.rows() / PARTITION_ROWS;
                let partition = newest.saturating_sub(self.random.below(20));
                statements.slice.execute(vec![number(partition)])
            }
        }
    }
}

/// The measurements of a quarter of the run. Sizes are means, in MB for all nodes.
#[derive(Debug, Default)]
struct Quarter {
    rate: f64,
    p99_millis: f64,
    cpu_micros: f64,
    disk: f64,
    series: f64,
    memory: f64,
    /// The totals since the start of the run, for each node.
    repair_rounds: Vec<u64>,
    swept_entries: Vec<u64>,
    /// The IDs of the successful backups that `job list` shows.
    backups: Vec<u64>,
}

pub(crate) fn run(time: Duration, rate: u64) -> anyhow::Result<()> {
    // A quarter has five periods, so the phase of the jobs does not affect its means.
    let period = (time.as_secs() / 20).max(1);
    let (_repository, cluster) = setup::with_repository(&[
        &format!("repair_interval_ms={period}s"),
        &format!("sweep_interval_ms={period}s"),
        // Tombstones are kept for at least the hint window.
        &format!("hint_window_ms={}s", period.div_ceil(3)),
        // These must fill in the first half, or filling them would count as growth.
        "block_cache_bytes=16MiB",
        "write_buffer_bytes=16MiB",
        "commit_log_segment_bytes=4MiB",
        "commit_log_bytes_max=32MiB",
    ])?;
    let grace = "WITH gc_grace_seconds = 0";
    let expiring = format!("{grace} AND default_time_to_live = {period}");
    let rows = (rate * period / 2)
        .next_multiple_of(BURST_MAX)
        .max(BURST_MAX);
    Data::create(&cluster, "leases", &expiring)?;
    let mut workload = Workload {
        events: Data::create(&cluster, "events", &expiring)?,
        items: Data::loaded(&cluster, "items", grace, rows)?,
        random: Random::new(0),
    };
    cluster.admin(
        1,
        &format!("backup schedule main --every {}s --keep 2", period.max(60)),
    )?;
    let mut table = Table::new(
        &format!("mixed, {} s", time.as_secs()),
        &[
            "Quarter",
            "Requests/s",
            "p99, ms",
            "CPU per request, µs",
            "Disk, MB",
            "Time series, MB",
            "Memory, MB",
            "Repair rounds so far",
            "Entries purged so far",
            "Backups so far",
        ],
    );
    let mut backups = std::collections::BTreeSet::new();
    let mut next_quarter = |name: &str| {
        let quarter = run_quarter(&cluster, &mut workload, time / 4, rate)?;
        backups.extend(quarter.backups.iter().copied());
        let means = [
            quarter.rate,
            quarter.p99_millis,
            quarter.cpu_micros,
            quarter.disk,
            quarter.series,
            quarter.memory,
        ];
        let totals: [u64; 3] = [
            quarter.repair_rounds.iter().sum(),
            quarter.swept_entries.iter().sum(),
            backups.len() as u64,
        ];
        let mut cells = vec![name.to_owned()];
        cells.extend(means.map(|mean| format!("{mean:.1}")));
        cells.extend(totals.map(|total| total.to_string()));
        table.row(cells);
        anyhow::Ok(quarter)
    };
    next_quarter("1")?;
    let second = next_quarter("2")?;
    let third = next_quarter("3")?;
    let fourth = next_quarter("4")?;
    table.print_for_manual();

    // A run takes long, so it reports every check that failed.
    let checks = [
        workload.events.verify_series(&cluster),
        verify_items(&cluster, &workload.items),
        check_progress(&second, &third, rate).context("in the third quarter"),
        check_progress(&third, &fourth, rate).context("in the fourth quarter"),
        check_growth("disk space", third.disk, fourth.disk, SIZE_GROWTH_MAX),
        check_growth(
            "the time series",
            third.series,
            fourth.series,
            SIZE_GROWTH_MAX,
        ),
        check_growth("memory", third.memory, fourth.memory, SIZE_GROWTH_MAX),
        check_growth(
            "CPU time per request",
            third.cpu_micros,
            fourth.cpu_micros,
            CPU_GROWTH_MAX,
        ),
    ];
    let failures: Vec<String> = checks
        .into_iter()
        .filter_map(Result::err)
        .map(|error| format!("{error:#}"))
        .collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn verify_items(cluster: &Cluster, items: &Data) -> anyhow::Result<()> {
    items.verify(cluster)?;
    cluster.admin(1, "backup schedule main --off")?;
    setup::wait_for("the last job", || {
        Ok(usage::metric(cluster, "quorate_jobs_running")? == 0)
    })?;
    cluster.admin(1, "backup run main")?;
    items.verify_backup(cluster)
}

fn check_growth(resource: &str, before: f64, after: f64, limit: f64) -> anyhow::Result<()> {
    let is_flat = after <= before * limit;
    ensure!(
        is_flat,
        "{resource} grew from {before:.1} to {after:.1}, by a factor of more than {limit}"
    );
    Ok(())
}

fn run_quarter(
    cluster: &Cluster,
    workload: &mut Workload,
    time: Duration,
    rate: u64,
) -> anyhow::Result<Quarter> {
    let mut clients = (1..=3)
        .map(|node| workload.connect(cluster, node))
        .collect::<anyhow::Result<Vec<_>>>()?;
    let mut quarter = Quarter::default();
    let mut latencies = Histogram::<u64>::new(3)?;
    let share = |bytes: u64| bytes as f64 / 1e6 / f64::from(SAMPLES);
    let cpu_before = cluster.cpu()?;
    let started_at = Instant::now();
    for sample in 1..=SAMPLES {
        while started_at.elapsed() < time * sample / SAMPLES {
            for client in &mut clients {
                let next_at = Duration::from_secs_f64(latencies.len() as f64 / rate as f64) + TICK;
                thread::sleep(next_at.saturating_sub(started_at.elapsed()));
                let due = (started_at.elapsed().as_secs_f64() * rate as f64).ceil() as u64;
                let count = (due - latencies.len()).min(BURST_MAX);
                latencies.add(workload.burst(client, count)?)?;
            }
        }
        for node in cluster.nodes() {
            quarter.disk += share(disk_bytes(&node.data_directory()));
        }
        quarter.series += share(workload.events.file_bytes(cluster)?);
        quarter.memory += share(cluster.resident_bytes()?);
    }
    quarter.rate = latencies.len() as f64 / started_at.elapsed().as_secs_f64();
    quarter.p99_millis = latencies.value_at_quantile(0.99) as f64 / 1e3;
    quarter.cpu_micros = micros(cluster.cpu()?.saturating_sub(cpu_before), latencies.len());
    for (number, node) in (1..).zip(cluster.nodes()) {
        quarter.repair_rounds.push(repair_rounds(node));
        quarter
            .swept_entries
            .push(workload.events.swept_entries(cluster, number)?);
    }
    let list = cluster.admin_json(1, "job list")?;
    for job in list
        .get("jobs")
        .and_then(Value::as_array)
        .context("no list of jobs")?
    {
        let field = |name: &str| job.get(name).and_then(Value::as_str);
        ensure!(field("state") != Some("failed"), "a job failed: {job}");
        if field("kind") == Some("backup") && field("state") == Some("succeeded") {
            quarter
                .backups
                .extend(job.get("id").and_then(Value::as_u64));
        }
    }
    Ok(quarter)
}

/// Checks that the load kept its rate, and that each kind of job ran.
fn check_progress(previous: &Quarter, quarter: &Quarter, rate: u64) -> anyhow::Result<()> {
    let all_grew = |before: &[u64], after: &[u64]| {
        before
            .iter()
            .zip(after)
            .all(|(before, after)| after > before)
    };
    ensure!(
        quarter.rate >= 0.95 * rate as f64,
        "the load fell behind its rate"
    );
    ensure!(
        all_grew(&previous.repair_rounds, &quarter.repair_rounds),
        "a node finished no round of repair"
    );
    ensure!(
        all_grew(&previous.swept_entries, &quarter.swept_entries),
        "tombstone GC removed nothing on a node"
    );
    ensure!(
        quarter.backups.iter().max() > previous.backups.iter().max(),
        "no backup succeeded"
    );
    Ok(())
}
