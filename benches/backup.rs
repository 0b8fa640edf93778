//! Benchmarks snapshots, backups and restores on three nodes at replication factor 3, with an encrypted repository on the
//! same disk. The sections are `undrop`, `jobs`, `latency`, `clients` and `archive`.
//! `QUORATE_MOVED_MB` sets the size of the table.

use anyhow::{Context, anyhow};
use quorate_benches::bulk::{
    IN_FLIGHT, INSERT, SELECT, grow, key, loaded, moved_megabytes, row, rows_in, wait_until_idle,
};
use quorate_benches::native::{Connection, up_to};
use quorate_benches::nodes::Cluster;
use quorate_benches::{Run, Table};
use quorate_harness::bucket::Bucket;
use quorate_random::Random;
use quorate_types::{ConsistencyLevel, Token};
use rustix::fs::{Advice, fadvise};
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};
use tokio::runtime::Runtime;

/// The length of one sample of client latencies.
const ROUND: Duration = Duration::from_secs(10);
/// The time that the section `latency` adds to each request to its bucket.
const STORE_DELAY: Duration = Duration::from_millis(20);
const CLIENT_ROUNDS: u32 = 7;
const CACHE_METRIC: &str = r#"quorate_memory_bytes{use="cache"}"#;

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("backup") else {
        return Ok(());
    };
    let (runtime, directory, megabytes) =
        (Runtime::new()?, tempfile::tempdir()?, moved_megabytes()?);
    fs::write(
        directory.path().join("key"),
        "a key that protects nothing of value",
    )?;
    let bucket = Bucket::start()?;
    let setting = format!(
        "repositories={{ main = {{ url = 'file://{0}', key_files = ['{0}/key'] }}, s3 = {{ {1}, key_files = ['{0}/key'] }} }}",
        directory.path().display(),
        bucket.keys()
    );
    // Loading in token order saves most of the compaction.
    let mut keys: Vec<usize> = (0..rows_in(megabytes)).collect();
    keys.sort_by_cached_key(|key| Token::of_key(&(*key as u64).to_be_bytes()));
    let mut cluster = loaded(
        &runtime,
        1,
        keys.into_iter(),
        Duration::ZERO,
        &[&setting, "worker_threads=1"],
    )?;
    cluster.admin(1, "backup init main")?;
    let mut table = Table::new(&format!("Backups of {megabytes} MB"), &["what", "measured"]);
    let mut note = |what: &str, measured: String| table.row([what.to_owned(), measured]);
    for node in ["second", "third"] {
        let (copied, serves) = grow(&mut cluster)?;
        note(
            &format!("bootstrap of the {node} node"),
            format!(
                "{serves:.1?}, streaming {copied:.1?}; {:?} MiB of memory",
                cluster.resident_mib()?
            ),
        );
        runtime.block_on(cluster.wait_until_ready())?;
    }
    let data = directory.path().join("data");
    if run.wants("undrop") {
        note("undrop", undrop(&cluster)?);
    }
    if run.wants("jobs") {
        jobs(&cluster, &data, rows_in(megabytes), &mut note)?;
    }
    if run.wants("latency") {
        latency(&cluster, &bucket, &mut note)?;
    }
    if run.wants("clients") {
        note(
            "backup beside clients",
            clients(&cluster, &data, rows_in(megabytes))?,
        );
    }
    if run.wants("archive") {
        note("CPU time per write", archive(&cluster)?);
    }
    table.print();
    Ok(())
}

fn connect(cluster: &Cluster) -> anyhow::Result<Connection> {
    Connection::open(&cluster.native_address(1), ConsistencyLevel::Quorum)
}

/// The cost of an admin command.
struct Cost {
    elapsed: Duration,
    /// The CPU time of all nodes.
    cpu: Duration,
    /// The largest growth of a node's memory, and the most memory that a node had.
    growth_mib: u64,
    peak_mib: u64,
}

/// Runs an admin command, and describes its cost.
fn measure(cluster: &Cluster, command: &str) -> anyhow::Result<String> {
    let cost = cost_of(cluster, command)?;
    Ok(format!(
        "{:.1?}; {:.1?} of CPU; {} MiB more memory",
        cost.elapsed, cost.cpu, cost.growth_mib
    ))
}

fn cost_of(cluster: &Cluster, command: &str) -> anyhow::Result<Cost> {
    wait_until_idle(cluster)?;
    let cpu = cluster.cpu()?;
    let before = cluster.resident_mib()?;
    let mut growth = 0;
    let mut peak_mib = 0;
    let elapsed = thread::scope(|scope| {
        let running = scope.spawn(|| {
            let started_at = Instant::now();
            cluster.admin(1, command).map(|()| started_at.elapsed())
        });
        while !running.is_finished() {
            for (now, before) in cluster.resident_mib()?.into_iter().zip(&before) {
                growth = now.saturating_sub(*before).max(growth);
                peak_mib = now.max(peak_mib);
            }
            thread::sleep(Duration::from_millis(20));
        }
        running.join().map_err(|_| anyhow!("a thread panicked"))?
    })?;
    Ok(Cost {
        elapsed,
        cpu: cluster.cpu()?.saturating_sub(cpu),
        growth_mib: growth,
        peak_mib,
    })
}

/// Runs each job against a bucket in memory, without and with a delay on every request.
fn latency(
    cluster: &Cluster,
    bucket: &Bucket,
    note: &mut impl FnMut(&str, String),
) -> anyhow::Result<()> {
    // Each has its number of runs, whose median is reported. A verification of sizes takes less than a second.
    const JOBS: [(&str, &str, usize); 5] = [
        ("first backup", "backup run s3", 1),
        ("unchanged backup", "backup run s3", 1),
        ("verification", "backup verify s3", 5),
        ("deep verification", "backup verify s3 --deep", 1),
        ("restore", "restore s3", 1),
    ];
    connect(cluster)?.query("ALTER TABLE elastic.kv WITH allow_auto_snapshot = false")?;
    let round = |delay| {
        bucket.state().objects.clear();
        bucket.state().delay = delay;
        cluster.admin(1, "backup init s3")?;
        let mut costs = Vec::new();
        for (job, command, runs) in JOBS {
            if job == "restore" {
                connect(cluster)?.query("DROP TABLE elastic.kv")?;
            }
            bucket.state().requests.clear();
            let mut samples = (0..runs)
                .map(|_| cost_of(cluster, command))
                .collect::<anyhow::Result<Vec<_>>>()?;
            samples.sort_by_key(|cost| cost.elapsed);
            let requests = bucket.state().requests.len() / runs;
            costs.push((job, samples.swap_remove(runs / 2), requests));
        }
        anyhow::Ok(costs)
    };
    for ((job, fast, _), (_, slow, requests)) in
        round(Duration::ZERO)?.into_iter().zip(round(STORE_DELAY)?)
    {
        note(
            &format!("{job}, {STORE_DELAY:?} per request"),
            format!(
                "{:.2} times as long ({:.2?} / {:.2?}); {requests} requests; {} MiB more memory, peak {} MiB",
                slow.elapsed.div_duration_f64(fast.elapsed),
                slow.elapsed,
                fast.elapsed,
                slow.growth_mib.max(fast.growth_mib),
                slow.peak_mib.max(fast.peak_mib)
            ),
        );
    }
    Ok(())
}

fn stored_bytes(data: &Path) -> anyhow::Result<f64> {
    fs::create_dir_all(data)?;
    // An upload may rename a file meanwhile.
    let files = fs::read_dir(data)?.filter_map(|file| file.ok()?.metadata().ok());
    Ok(files.map(|file| file.len() as f64).sum())
}

/// Measures an undrop from disk. A small table would otherwise be read from the page cache, and a large one would not.
fn undrop(cluster: &Cluster) -> anyhow::Result<String> {
    connect(cluster)?.query("DROP TABLE elastic.kv")?;
    wait_until_idle(cluster)?;
    for node in 1..=3 {
        evict_from_page_cache(&cluster.folder().join(format!("node{node}/data/snapshots")))?;
    }
    let cache_mib = || {
        (1..=3)
            .map(|node| Ok(cluster.metric(node, CACHE_METRIC)? as u64 >> 20))
            .collect::<anyhow::Result<Vec<_>>>()
    };
    let before = (cluster.resident_mib()?, cache_mib()?);
    let measured = measure(cluster, "undrop elastic.kv")?;
    let after = (cluster.resident_mib()?, cache_mib()?);
    let mut exports = fs::read_dir(cluster.folder().join("node1/data/snapshots"))?.flatten();
    let epoch: u64 = exports
        .find_map(|export| export.file_name().to_str()?.parse().ok())
        .context("there is no snapshot")?;
    cluster.admin(1, &format!("snapshot drop auto-{epoch}"))?;
    Ok(format!(
        "{measured}; memory and block cache of each node: {before:?} MiB before, {after:?} after"
    ))
}

fn evict_from_page_cache(path: &Path) -> anyhow::Result<()> {
    if path.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| evict_from_page_cache(&entry?.path()));
    }
    Ok(fadvise(fs::File::open(path)?, 0, None, Advice::DontNeed)?)
}

fn jobs(
    cluster: &Cluster,
    data: &Path,
    rows: usize,
    note: &mut impl FnMut(&str, String),
) -> anyhow::Result<()> {
    let mut connection = connect(cluster)?;
    note("snapshot", measure(cluster, "snapshot create all")?);
    cluster.admin(1, "snapshot drop all")?;
    note("first backup", measure(cluster, "backup run main")?);
    let (full, insert, mut random) = (
        stored_bytes(data)?,
        connection.prepare(INSERT)?,
        Random::new(18),
    );
    connection.drive(IN_FLIGHT, up_to(rows / 1_000), || {
        insert.execute(row(random.below(rows as u64), &mut random))
    })?;
    let measured = measure(cluster, "backup run main")?;
    note(
        "backup after 0.1% of the rows changed",
        format!(
            "{measured}; {:.1}% of {:.0} MB uploaded",
            (stored_bytes(data)? / full - 1.0) * 100.0,
            full / 1e6
        ),
    );
    // Free the disk space for the restore.
    connection.query("ALTER TABLE elastic.kv WITH allow_auto_snapshot = false")?;
    connection.query("DROP TABLE elastic.kv")?;
    note("restore", measure(cluster, "restore main")?);
    Ok(())
}

/// Measures the latency of clients that use a quarter of the cluster's peak throughput. The backup is alternately running
/// and cancelled, so that both samples include the compactions that the clients cause.
fn clients(cluster: &Cluster, data: &Path, rows: usize) -> anyhow::Result<String> {
    let (mut connection, mut random) = (connect(cluster)?, Random::new(17));
    let (insert, select) = (connection.prepare(INSERT)?, connection.prepare(SELECT)?);
    let mut next = || match (random.below(2), random.below(rows as u64)) {
        (0, number) => insert.execute(row(number, &mut random)),
        (_, number) => select.execute(vec![key(number)]),
    };
    let most = connection.drive(IN_FLIGHT, up_to(100_000), &mut next)?;
    let rate = most.latencies.len() as f64 / most.elapsed.as_secs_f64() / 4.0;
    connection.drive_open_loop(rate, ROUND, &mut next)?;
    let (mut samples, mut failed) = ([Vec::new(), Vec::new()], 0);
    let before = stored_bytes(data)?;
    for _ in 0..CLIENT_ROUNDS {
        for (backs_up, sample) in [false, true].into_iter().zip(&mut samples) {
            if backs_up {
                cluster.admin(1, "backup run main --detach")?;
            }
            let round = connection.drive_open_loop(rate, ROUND, &mut next)?;
            failed += round.due - round.latencies.len();
            sample.push(Duration::from_micros(
                round.latencies.value_at_quantile(0.99),
            ));
        }
        // A job's ID is the epoch at which it started.
        cluster.admin(
            1,
            &format!(
                "job cancel {}",
                cluster.metric(1, "quorate_metadata_epoch")?
            ),
        )?;
    }
    let uploaded = (stored_bytes(data)? - before) / 1e6 / (ROUND * CLIENT_ROUNDS).as_secs_f64();
    let [without, with] = samples.map(|mut rounds| {
        rounds.sort_unstable();
        rounds
    });
    Ok(format!(
        "{rate:.0} requests a second, {failed} failed; p99 of each round {without:.1?} without a backup, {with:.1?} with one at {uploaded:.1} MB/s"
    ))
}

/// Writes to an empty table with the archive alternately off and on.
fn archive(cluster: &Cluster) -> anyhow::Result<String> {
    const WRITES: u32 = 100_000;
    const ROUNDS: u32 = 3;
    let (mut connection, mut random) = (connect(cluster)?, Random::new(19));
    let (insert, mut cpu) = (connection.prepare(INSERT)?, [Duration::ZERO; 2]);
    for _ in 0..ROUNDS {
        for (switch, cpu) in ["--off", "--on"].into_iter().zip(&mut cpu) {
            connection.query("TRUNCATE elastic.kv")?;
            cluster.admin(1, &format!("backup archive main {switch}"))?;
            let before = cluster.cpu()?;
            connection.drive(IN_FLIGHT, up_to(WRITES as usize), || {
                insert.execute(row(random.below(1 << 60), &mut random))
            })?;
            cluster.admin(1, "backup archive main --off")?;
            cluster.flush()?;
            *cpu += cluster.cpu()?.saturating_sub(before);
        }
    }
    let [off, on] = cpu.map(|total| total / (ROUNDS * WRITES));
    Ok(format!("{off:.1?} without the archive, {on:.1?} with it"))
}
