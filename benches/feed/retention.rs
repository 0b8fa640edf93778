//! Disk space, memory and CPU time over ten retention periods.

use crate::setup::Bench;
use anyhow::Context;
use quorate_benches::{Run, Table};
use quorate_types::ConsistencyLevel::Quorum;
use std::num::NonZeroU32;

const TTL_SECS: u64 = 60;
const PERIODS: usize = 10;
const WRITES_PER_SECOND: u32 = 2_000;
/// The rows are overwritten, so that only the feed can grow.
const ROWS: u64 = 10_000;
/// Small caches and a small commit log are full after the first periods.
const SETTINGS: &[&str] = &[
    "block_cache_bytes=16MiB",
    "write_buffer_bytes=16MiB",
    "commit_log_segment_bytes=4MiB",
    "commit_log_bytes_max=32MiB",
];
const MIB: f64 = 1_048_576.0;

pub(crate) fn measure(run: &Run) -> anyhow::Result<()> {
    let period = run.seconds(TTL_SECS)?;
    let rate = std::env::var("QUORATE_BENCH_RATE")
        .map_or(Ok(WRITES_PER_SECOND), |text| {
            text.parse().map(NonZeroU32::get)
        })
        .context("QUORATE_BENCH_RATE must be a positive number")?;
    let mut bench = Bench::start(SETTINGS)?;
    let cdc = format!("{{'enabled': true, 'ttl': {TTL_SECS}}}");
    let mut writer = bench.table("bench.feed", &cdc, Quorum)?;
    let columns = [
        "Period",
        "Log, MiB",
        "Table and outboxes, MiB",
        "Commit log, MiB",
        "Memory, MiB",
        "µs of CPU per change",
    ];
    let mut table = Table::new(
        "Ten retention periods, all nodes together (target: no growth)",
        &columns,
    );
    let mut samples = Vec::new();
    for number in 1..=PERIODS {
        let cost = bench.cost(|| writer.pace(rate.into(), period, |serial| serial % ROWS))?;
        let cluster = &bench.cluster;
        let sample = [
            cluster.table_bytes("bench", "feed_scylla_cdc_log")? as f64 / MIB,
            cluster.table_bytes("bench", "feed")? as f64 / MIB,
            cluster.total("quorate_commit_log_bytes")? / MIB,
            cluster.resident_bytes()? as f64 / MIB,
            cost.cpu_micros,
        ];
        table.row(
            [number.to_string()]
                .into_iter()
                .chain(sample.map(|value| format!("{value:.0}"))),
        );
        samples.push(sample);
    }
    let three_from = |first: usize, column: usize| -> f64 {
        samples
            .iter()
            .skip(first - 1)
            .take(3)
            .filter_map(|sample| sample.get(column))
            .sum()
    };
    let ratios = (0..columns.len() - 1)
        .map(|column| format!("{:.2}", three_from(8, column) / three_from(5, column)));
    table.row(
        ["8–10 relative to 5–7".to_owned()]
            .into_iter()
            .chain(ratios),
    );
    table.print();
    Ok(())
}
