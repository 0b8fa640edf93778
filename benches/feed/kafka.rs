//! The rate at which the Kafka sink delivers a backlog, against the rate at which the cluster has written it.

use crate::setup::Bench;
use anyhow::{Context, ensure};
use quorate_benches::native::up_to;
use quorate_benches::{Run, Table, cpu, micros, nodes, per_second};
use quorate_types::ConsistencyLevel::Quorum;
use std::process::Command;
use std::time::Instant;

/// The name of each case, its table, the table's `cdc` option, and the flags of the sink.
const CASES: [(&str, &str, &str, &[&str]); 2] = [
    ("Current rows", "bench.current", "true", &[]),
    (
        "Images",
        "bench.images",
        "{'enabled': true, 'postimage': true}",
        &["--images"],
    ),
];

pub(crate) fn measure(run: &Run) -> anyhow::Result<()> {
    let brokers = std::env::var("QUORATE_BENCH_KAFKA")
        .context("QUORATE_BENCH_KAFKA must name a broker; tests/kafka/run.sh COMMAND starts one")?;
    let rows = run.rows(400_000)?;
    let count = usize::try_from(rows)?;
    let mut bench = Bench::start(&[])?;
    let mut table = Table::new(
        &format!("A backlog of {rows} changes to Kafka (target: a ratio of at least 1)"),
        &[
            "Case",
            "Writes/s",
            "Records/s",
            "Ratio",
            "Nodes: µs of CPU",
            "Sink: µs of CPU",
        ],
    );
    for (case, name, cdc, flags) in CASES {
        let mut writer = bench.table(name, cdc, Quorum)?;
        let address = format!("kafka://{brokers}/{name}-{}", std::process::id());
        // The first run creates the topics, and lets the broker load its transaction log.
        deliver(&bench, name, &address, flags)?;
        let writes = bench.cost(|| writer.saturate(up_to(count)))?;
        cpu::wait_until_idle(|| bench.cluster.cpu())?;

        let nodes_before = bench.cluster.cpu()?;
        let sink_before = cpu::of_exited_children()?;
        let started_at = Instant::now();
        let records = deliver(&bench, name, &address, flags)?;
        let elapsed = started_at.elapsed();
        ensure!(
            records == rows,
            "the sink delivered {records} records, not {rows}"
        );
        let nodes_cpu = bench.cluster.cpu()?.saturating_sub(nodes_before);
        let sink_cpu = cpu::of_exited_children()?.saturating_sub(sink_before);
        table.row([
            case.to_owned(),
            format!("{:.0}", writes.per_second),
            per_second(rows, elapsed),
            format!(
                "{:.2}",
                rows as f64 / elapsed.as_secs_f64() / writes.per_second
            ),
            format!("{:.1}", micros(nodes_cpu, rows)),
            format!("{:.1}", micros(sink_cpu, rows)),
        ]);
    }
    table.print();
    Ok(())
}

/// Runs the sink to the end of the feed, and returns the number of its records.
fn deliver(bench: &Bench, table: &str, address: &str, flags: &[&str]) -> anyhow::Result<u64> {
    let output = Command::new(nodes::binary()?)
        .args([
            "changes",
            table,
            "--from",
            "oldest",
            "--stop-at-end",
            "--to",
            address,
        ])
        .args(flags)
        .args(["--host", &bench.cluster.address(1)])
        .output()?;
    let notes = String::from_utf8(output.stderr)?;
    ensure!(output.status.success(), "the sink failed: {notes}");
    let count = notes
        .lines()
        .find_map(|line| line.strip_prefix("delivered ")?.strip_suffix(" records"));
    Ok(count
        .context("the sink did not report its records")?
        .parse()?)
}
