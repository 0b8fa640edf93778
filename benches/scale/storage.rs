//! The sections that measure the storage engine of one node.

use crate::data::{Data, PARTITION_ROWS};
use crate::setup::{self, connect};
use crate::usage::{self, measure, metric};
use crate::{Figures, megabytes, percent, ratio};
use anyhow::{anyhow, ensure};
use quorate_benches::native::{up_to, value};
use quorate_benches::nodes::Cluster;
use quorate_types::ConsistencyLevel::One;
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

const SWEEPS_PER_TTL: u32 = 30;
const SCANS: usize = 32;
const READ_SAMPLES: u64 = 1_000;
/// A node caches its metrics page for this long.
const METRICS_AGE_MAX: Duration = Duration::from_secs(1);

pub(crate) fn gc(rows: u64) -> anyhow::Result<Figures> {
    let mut cluster = setup::start(&[1], "'dc1': 1", &[])?;
    let mut data = Data::loaded(&cluster, "t", "WITH gc_grace_seconds = 0", rows)?;
    let size = data.file_bytes(&cluster)?;
    let mut figures = vec![("Files", megabytes(size))];
    for (label, per_thousand) in [
        ("Read / written without garbage", 0),
        ("Read / written with 0.1% expired", 1),
        ("Read / written with 50% expired", 500),
    ] {
        let expired = (0..rows).filter(|row| row % 1_000 < per_thousand);
        restart(&mut cluster, "sweep_interval_ms=1h")?;
        data.write(
            &mut connect(&cluster, 1, One)?,
            "USING TTL 1",
            expired.clone(),
        )?;
        for row in expired {
            data.remove(row);
        }
        cluster.flush()?;
        usage::wait_until_quiet(&cluster)?;
        restart(&mut cluster, "sweep_interval_ms=5s")?;
        let (work, _) = measure(&cluster, || {
            thread::sleep(Duration::from_secs(6));
            // GC pauses between spans, so a quiet node may not have finished.
            setup::wait_for("GC to free the expired half", || {
                Ok(per_thousand < 500 || data.file_bytes(&cluster)? < size * 7 / 10)
            })?;
            usage::wait_until_quiet(&cluster)
        })?;
        figures.push((
            label,
            format!(
                "{} / {}",
                percent(work.read, size),
                percent(work.written, size)
            ),
        ));
    }
    figures.push(("Files afterwards", megabytes(data.file_bytes(&cluster)?)));
    data.verify(&cluster)?;
    Ok(figures)
}

fn restart(cluster: &mut Cluster, setting: &str) -> anyhow::Result<()> {
    setup::stop(cluster, 1, "TERM")?;
    cluster.node(1)?.settings.push(setting.to_owned());
    setup::start_again(cluster, 1)
}

/// Appends to a time series at a fixed rate for three TTLs.
pub(crate) fn ttl(rows: u64, time: Duration) -> anyhow::Result<Figures> {
    let ttl = Duration::from_secs(time.as_secs().div_ceil(3));
    let interval = ttl / SWEEPS_PER_TTL;
    let setting = format!("sweep_interval_ms={}", interval.as_millis());
    let cluster = setup::start(&[1], "'dc1': 1", &[&setting])?;
    let options = format!(
        "WITH gc_grace_seconds = 0 AND default_time_to_live = {}",
        ttl.as_secs()
    );
    let mut data = Data::create(&cluster, "t", &options)?;
    let mut connection = connect(&cluster, 1, One)?;
    let insert = data.prepare_insert(&mut connection, "")?;
    let mut sizes = Vec::new();
    let steps = 3 * SWEEPS_PER_TTL;
    let (work, elapsed) = measure(&cluster, || {
        let started_at = Instant::now();
        for step in 1..=steps {
            thread::sleep((interval * step).saturating_sub(started_at.elapsed()));
            let due = rows * u64::from(step) / u64::from(steps) - data.rows();
            connection.drive(8, up_to((due / PARTITION_ROWS) as usize), || {
                data.append_partition(&insert)
            })?;
            // With a realistic TTL, rows reach the files long before they expire.
            cluster.flush()?;
            sizes.push(data.file_bytes(&cluster)?);
        }
        Ok(())
    })?;
    let written = usage::table_file_writes(&cluster)?;
    data.verify_series(&cluster)?;
    ensure!(
        elapsed < ttl.mul_f64(3.3),
        "the inserts took {elapsed:?}; raise QUORATE_BENCH_SECONDS"
    );
    ensure!(data.swept_entries(&cluster, 1)? > 0, "GC removed nothing");
    let inserted = data.inserted_bytes();
    let mut figures = vec![("Inserted in each TTL", megabytes(inserted / 3))];
    let labels = [
        "Peak size in the first TTL",
        "Peak size in the second TTL",
        "Peak size in the third TTL",
    ];
    for (label, sizes) in labels
        .into_iter()
        .zip(sizes.chunks(SWEEPS_PER_TTL as usize))
    {
        figures.push((label, megabytes(sizes.iter().copied().max().unwrap_or(0))));
    }
    figures.push(("Bytes read per byte inserted", ratio(work.read, inserted)));
    figures.push(("Bytes written per byte inserted", ratio(written, inserted)));
    Ok(figures)
}

pub(crate) fn scans(rows: u64) -> anyhow::Result<Figures> {
    let mut cluster = setup::start(&[1], "'dc1': 1", &[])?;
    let scanned = Data::loaded(&cluster, "t", "", rows)?;
    let points = Data::loaded(&cluster, "points", "", 2 * READ_SAMPLES * PARTITION_ROWS)?;
    // The restart empties the block cache.
    setup::stop(&mut cluster, 1, "TERM")?;
    setup::start_again(&mut cluster, 1)?;
    let mut figures = vec![
        (
            "First read alone, p50 / p99",
            point_reads(&cluster, 0..READ_SAMPLES)?,
        ),
        (
            "Repeated read alone",
            point_reads(&cluster, 0..READ_SAMPLES)?,
        ),
    ];
    let mut connection = connect(&cluster, 1, One)?;
    let scan = connection.prepare("SELECT k FROM scale.t WHERE v = ? ALLOW FILTERING")?;
    thread::scope(|scope| {
        let reader = scope.spawn(|| {
            for label in [
                "First read beside 32 scans",
                "Repeated read beside 32 scans",
            ] {
                figures.push((
                    label,
                    point_reads(&cluster, READ_SAMPLES..2 * READ_SAMPLES)?,
                ));
            }
            anyhow::Ok(())
        });
        connection.drive(
            SCANS,
            |_| !reader.is_finished(),
            || scan.execute(vec![value(b"absent")]),
        )?;
        reader.join().map_err(|_| anyhow!("the reader panicked"))?
    })?;
    scanned.verify(&cluster)?;
    points.verify(&cluster)?;
    Ok(figures)
}

/// Reads one row of each partition, and describes the latency.
fn point_reads(cluster: &Cluster, partitions: Range<u64>) -> anyhow::Result<String> {
    let misses = || {
        thread::sleep(METRICS_AGE_MAX);
        metric(cluster, r#"quorate_cache_total{result="miss"}"#)
    };
    let misses_before = misses()?;
    let mut connection = connect(cluster, 1, One)?;
    let mut micros = hdrhistogram::Histogram::<u64>::new(3)?;
    for partition in partitions {
        thread::sleep(Duration::from_millis(5));
        let row = partition * PARTITION_ROWS;
        let query = format!("SELECT v FROM scale.points WHERE k = {partition} AND c = {row}");
        let started_at = Instant::now();
        ensure!(connection.rows(&query)?.len() == 1, "row {row} is missing");
        micros.record(started_at.elapsed().as_micros() as u64)?;
    }
    Ok(format!(
        "{} / {} ms, {} misses",
        ratio(micros.value_at_quantile(0.5), 1_000),
        ratio(micros.value_at_quantile(0.99), 1_000),
        percent(misses()? - misses_before, micros.len())
    ))
}

pub(crate) fn memtables(rows: u64) -> anyhow::Result<Figures> {
    Ok(vec![
        (
            "Bytes written per byte inserted, 1 table",
            write_amplification(rows, 1)?,
        ),
        (
            "Bytes written per byte inserted, 32 tables",
            write_amplification(rows, 32)?,
        ),
    ])
}

/// Divides the rows among tables that are written in turn.
fn write_amplification(rows: u64, table_count: usize) -> anyhow::Result<String> {
    let cluster = setup::start(&[1], "'dc1': 1", &[])?;
    let mut connection = connect(&cluster, 1, One)?;
    let mut tables = std::collections::VecDeque::new();
    for table in 0..table_count {
        let mut data = Data::create(&cluster, &format!("t{table}"), "")?;
        data.row_bytes = 3_000;
        tables.push_back((data.prepare_insert(&mut connection, "")?, data));
    }
    // While compactions are behind, a table rejects the writes that exceed its small share of the queue.
    connection.drive(2, up_to((rows / PARTITION_ROWS) as usize), || {
        tables.rotate_left(1);
        let (insert, data) = tables.front_mut().expect("there is a table");
        data.append_partition(insert)
    })?;
    cluster.flush()?;
    usage::wait_until_quiet(&cluster)?;
    let written = usage::table_file_writes(&cluster)?;
    let mut inserted = 0;
    for (_, data) in &tables {
        data.verify(&cluster)?;
        inserted += data.inserted_bytes();
    }
    Ok(ratio(written, inserted))
}
