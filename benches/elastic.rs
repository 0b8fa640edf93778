//! Benchmarks bootstrap and repair, with incompressible rows of 300 bytes. The sections are `join`,
//! `clients` and `repair`. `QUORATE_MOVED_MB` sets the amount of data streamed to the joining node.

use anyhow::anyhow;
use quorate_benches::bulk::{
    IN_FLIGHT, INSERT, SELECT, cpu_within, grow, key, loaded, moved_megabytes, row, rows_in,
};
use quorate_benches::native::{Connection, up_to};
use quorate_benches::nodes::{Cluster, Stop};
use quorate_benches::{Run, Table};
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use std::thread;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// The data size of the `repair` section, and the smaller size of `clients`.
const SMALL_MB: usize = 200;
/// The repair interval in the idle repair measurement, and the unit of the other waiting times.
const ROUND: Duration = Duration::from_secs(10);

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("elastic") else {
        return Ok(());
    };
    let runtime = Runtime::new()?;
    let mut table = Table::new("Nodes that come, and repair", &["what", "measured"]);
    let mut note = |what: &str, measured: String| table.row([what.to_owned(), measured]);
    if run.wants("join") {
        join(&runtime, &mut note)?;
    }
    if run.wants("clients") {
        for megabytes in [SMALL_MB, 10 * SMALL_MB] {
            clients(&runtime, megabytes, &mut note)?;
        }
    }
    if run.wants("repair") {
        repair(&runtime, &mut note)?;
        idle_repair(&runtime, &mut note)?;
    }
    table.print();
    Ok(())
}

/// Measures the bootstrap of a second node, which receives all data of the first.
fn join(runtime: &Runtime, note: &mut impl FnMut(&str, String)) -> anyhow::Result<()> {
    let megabytes = moved_megabytes()?;
    let mut cluster = loaded(runtime, 1, 0..rows_in(megabytes), Duration::ZERO, &[])?;
    let (copied, serves) = grow(&mut cluster)?;
    let rate = megabytes as f64 / copied.as_secs_f64();
    let memory = cluster.resident_mib()?;
    note(
        &format!("joining with {megabytes} MB"),
        format!("{serves:.1?}, copying {copied:.1?} at {rate:.0} MB/s; {memory:?} MiB of memory"),
    );
    Ok(())
}

/// Measures the bootstrap of a fourth node while the cluster serves requests at half its capacity.
fn clients(
    runtime: &Runtime,
    megabytes: usize,
    note: &mut impl FnMut(&str, String),
) -> anyhow::Result<()> {
    let mut cluster = loaded(runtime, 3, 0..rows_in(megabytes), Duration::ZERO, &[])?;
    let mut connection = Connection::open(&cluster.native_address(1), ConsistencyLevel::Quorum)?;
    let (insert, select) = (connection.prepare(INSERT)?, connection.prepare(SELECT)?);
    let mut random = Random::new(17);
    let mut next = || {
        let number = random.below(rows_in(megabytes) as u64);
        match random.below(2) {
            0 => insert.execute(row(number, &mut random)),
            _ => select.execute(vec![key(number)]),
        }
    };
    let most = connection.drive(IN_FLIGHT, up_to(100_000), &mut next)?;
    let rate = most.latencies.len() as f64 / most.elapsed.as_secs_f64() / 2.0;
    let before = connection.drive_open_loop(rate, 2 * ROUND, &mut next)?;
    note(
        "requests that failed before the join",
        format!("{} of {}", before.due - before.latencies.len(), before.due),
    );
    let before = before.latencies;
    let (mut meanwhile, mut due) = (before.clone(), 0);
    meanwhile.clear();
    let (_, serves) = thread::scope(|scope| {
        let grows = scope.spawn(|| grow(&mut cluster));
        while !grows.is_finished() {
            let drive_open_loop = connection.drive_open_loop(rate, ROUND, &mut next)?;
            meanwhile.add(drive_open_loop.latencies)?;
            due += drive_open_loop.due;
        }
        grows.join().map_err(|_| anyhow!("a thread panicked"))?
    })?;
    let failed = due - meanwhile.len();
    let [before, meanwhile] =
        [before, meanwhile].map(|seen| Duration::from_micros(seen.value_at_quantile(0.99)));
    note(
        &format!("joining with {megabytes} MB beside {rate:.0} requests a second"),
        format!(
            "{serves:.1?}; {failed} failed; p99 {before:.1?} before, {meanwhile:.1?} meanwhile"
        ),
    );
    let replanned = cluster.metric(1, "quorate_replanned_total")?;
    note("requests planned again", format!("{replanned} of {due}"));
    Ok(())
}

/// Returns the bytes sent over the loopback interface.
fn bytes_sent() -> anyhow::Result<u64> {
    let text = std::fs::read_to_string("/sys/class/net/lo/statistics/tx_bytes")?;
    Ok(text.trim().parse()?)
}

/// Measures repair of three replicas: when they are in sync, and after one has lost all rows.
fn repair(runtime: &Runtime, note: &mut impl FnMut(&str, String)) -> anyhow::Result<()> {
    // A fenced node waits for this timeout before it repairs itself.
    let settings = ["write_timeout_ms=5000"];
    let mut cluster = loaded(runtime, 3, 0..rows_in(SMALL_MB), Duration::ZERO, &settings)?;
    let before = cluster.cpu()?;
    cluster.admin(1, "repair")?;
    let each = cluster.cpu()?.saturating_sub(before) / 3;
    let per_gigabyte = each.mul_f64(1e3 / SMALL_MB as f64);
    note(
        "comparing 1 GB, CPU time of each replica",
        format!("{per_gigabyte:.2?}"),
    );
    cluster.stop(Stop::Clean)?;
    // Use the files of a node that never had the table.
    let mut empty = Cluster::start(1, &["stop_delay_ms=0"])?;
    runtime.block_on(empty.wait_until_ready())?;
    empty.stop(Stop::Clean)?;
    for folder in ["rocksdb", "commitlog"] {
        let lost = cluster.folder().join("node3/data").join(folder);
        std::fs::remove_dir_all(&lost)?;
        std::fs::rename(empty.folder().join("node1/data").join(folder), lost)?;
    }
    let (begun, before) = (Instant::now(), bytes_sent()?);
    runtime.block_on(cluster.start_again("SELECT key FROM system.local"))?;
    // The node is fenced, and counts as down until it has repaired itself.
    runtime.block_on(cluster.wait_until_ready())?;
    let (took, sent) = (begun.elapsed(), (bytes_sent()? - before) as f64);
    let of_rows = sent / (SMALL_MB as f64 * 1e6);
    anyhow::ensure!(of_rows >= 1.0, "the node is up without its rows");
    let of_files = sent / cluster.metric(2, "quorate_table_bytes")?;
    note(
        &format!("a node that lost {SMALL_MB} MB repairs itself"),
        format!("{took:.1?}; sent {of_rows:.2} times the values, {of_files:.2} times the files"),
    );
    Ok(())
}

/// Measures the CPU time that periodic repair adds to a cluster without writes.
fn idle_repair(runtime: &Runtime, note: &mut impl FnMut(&str, String)) -> anyhow::Result<()> {
    let quiet = loaded(runtime, 3, 0..rows_in(SMALL_MB / 10), Duration::ZERO, &[])?;
    let repaired = loaded(runtime, 3, 0..rows_in(SMALL_MB / 10), ROUND, &[])?;
    // Wait until the repair watermark covers all writes.
    thread::sleep(8 * ROUND);
    let before = quiet.cpu()?;
    let with = cpu_within(&repaired, 3 * ROUND)?;
    let added = with.saturating_sub(quiet.cpu()?.saturating_sub(before));
    note(
        "a round of repair without writes, CPU time of each node",
        format!("{:.1?}", added / 9),
    );
    Ok(())
}
