//! Measures how background work grows with the data and the cluster. Each section runs at two sizes that are ten
//! times apart, and fails if the rows are wrong afterwards. `README.md` describes the methods and the options.

mod data;
mod mixed;
mod network;
mod repair;
mod setup;
mod storage;
mod streaming;
mod usage;

use anyhow::{Context, ensure};
use quorate_benches::{Run, Table};
use std::num::NonZeroU64;

/// The labelled results of a section at one size.
type Figures = Vec<(&'static str, String)>;

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("scale") else {
        return Ok(());
    };
    // Each size consists of whole partitions, and has a row in its thousandth part.
    let rows = run.rows(1_000_000)?.next_multiple_of(10_000);
    let nodes = option("QUORATE_BENCH_NODES", 30)?.next_multiple_of(10);
    let series_time = run.seconds(90)?;
    let mut failed = Vec::new();
    let mut section = |name, size, unit, measure: &dyn Fn(u64) -> anyhow::Result<Figures>| {
        if run.wants(name)
            && let Err(error) = at_two_sizes(name, size, unit, measure)
        {
            eprintln!("{name} failed: {error:#}");
            failed.push(name);
        }
    };
    section("corruption", rows, "rows", &repair::corruption);
    section("gc", rows, "rows", &storage::gc);
    section("ttl", rows, "rows", &|rows| storage::ttl(rows, series_time));
    section("incremental", rows, "rows", &repair::incremental);
    section("crash", rows, "rows", &repair::crash);
    section("scans", rows, "rows", &storage::scans);
    section("regions", rows / 10, "rows", &network::regions);
    section("sources", rows, "rows", &streaming::sources);
    section("delay", rows, "rows", &streaming::delay);
    section("peers", nodes, "nodes", &network::peers);
    section("hints", rows / 4, "hints", &network::hints);
    section("memtables", rows, "rows", &storage::memtables);
    section("sizing", rows, "rows", &streaming::sizing);
    if run.names("mixed") {
        mixed::run(run.seconds(3_600)?, option("QUORATE_BENCH_RATE", 1_000)?)?;
    }
    ensure!(failed.is_empty(), "failed sections: {}", failed.join(", "));
    Ok(())
}

fn option(name: &str, default: u64) -> anyhow::Result<u64> {
    std::env::var(name)
        .map_or(Ok(default), |text| text.parse().map(NonZeroU64::get))
        .with_context(|| format!("{name} must be a positive number"))
}

/// Prints the figures for a tenth of `size` beside those for `size`.
fn at_two_sizes(
    name: &str,
    size: u64,
    unit: &str,
    measure: &dyn Fn(u64) -> anyhow::Result<Figures>,
) -> anyhow::Result<()> {
    let column = |size: u64| {
        let heading: &'static str = format!("{size} {unit}").leak();
        eprintln!("{name}: {heading}");
        measure(size).map(|figures| (heading, figures))
    };
    let (small_heading, small) = column(size / 10)?;
    let (large_heading, large) = column(size)?;
    let mut table = Table::new(name, &["", small_heading, large_heading]);
    for ((label, small), (_, large)) in small.into_iter().zip(large) {
        table.row([label.to_owned(), small, large]);
    }
    table.print_for_manual();
    Ok(())
}

fn megabytes(bytes: u64) -> String {
    format!("{:.2} MB", bytes as f64 / 1e6)
}

fn percent(part: u64, whole: u64) -> String {
    format!("{:.1}%", 100.0 * part as f64 / whole as f64)
}

fn ratio(value: u64, base: u64) -> String {
    format!("{:.2}", value as f64 / base as f64)
}

fn seconds(time: std::time::Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}
