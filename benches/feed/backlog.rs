//! The rates at which a backlog is published and read.

use crate::setup::{Bench, keyspace};
use anyhow::{Context, ensure};
use quorate_benches::native::{Connection, until, up_to};
use quorate_benches::{Run, Table, cpu, micros, nodes, per_second};
use quorate_types::ConsistencyLevel::{Quorum, Three};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Instant;

/// Three nodes are no majority of this replication factor, so all three outboxes fill and nothing is published.
const STALLING_FACTOR: u8 = 6;

pub(crate) fn measure(run: &Run) -> anyhow::Result<()> {
    let rows = run.rows(400_000)?;
    let mut bench = Bench::start(&[])?;
    let mut table = Table::new(
        &format!("A backlog of {rows} changes"),
        &["Step", "Changes/s", "Nodes: µs of CPU", "Remark"],
    );

    let mut writer = bench.table("bench.feed", "true", Quorum)?;
    let peak = bench.cost(|| writer.saturate(until(run.seconds(5)?)))?;
    table.row([
        "Peak writes with a feed".to_owned(),
        format!("{:.0}", peak.per_second),
        format!("{:.1}", peak.cpu_micros),
        String::new(),
    ]);

    let published = bench.total("published")?;
    bench
        .connection
        .query(&format!("CREATE {}", keyspace("stalled", STALLING_FACTOR)))?;
    bench
        .table("stalled.feed", "true", Three)?
        .saturate(up_to(rows.try_into()?))?;
    bench.cluster.flush()?;
    ensure!(
        bench.total("published")? == published,
        "the feed did not stall"
    );
    let mut connection = Connection::open(&bench.cluster.native_address(1), Quorum)?;
    // Publication can begin before the statement returns.
    let alter =
        thread::spawn(move || connection.query(&format!("ALTER {}", keyspace("stalled", 3))));
    let started_at = bench.wait_for("published", |total| total > published);
    let cpu_before = bench.cluster.cpu()?;
    let remaining = (published + rows).saturating_sub(bench.total("published")?);
    let elapsed = started_at
        .and_then(|started_at| bench.wait_until_published().map(|()| started_at.elapsed()));
    let cpu = bench.cluster.cpu()?.saturating_sub(cpu_before);
    alter.join().ok().context("ALTER KEYSPACE panicked")??;
    let elapsed = elapsed?;
    let ratio = rows as f64 / elapsed.as_secs_f64() / peak.per_second;
    table.row([
        "Publishing".to_owned(),
        per_second(rows, elapsed),
        format!("{:.1}", micros(cpu, remaining)),
        format!("{ratio:.1} times the peak (target: 2)"),
    ]);

    cpu::wait_until_idle(|| bench.cluster.cpu())?;
    let cpu_before = bench.cluster.cpu()?;
    let client_before = cpu::of_exited_children()?;
    let started_at = Instant::now();
    let changes = count_changes(&bench)?;
    let elapsed = started_at.elapsed();
    ensure!(
        changes == rows,
        "the feed has {changes} changes, not {rows}"
    );
    let client = micros(
        cpu::of_exited_children()?.saturating_sub(client_before),
        rows,
    );
    table.row([
        "Reading (target: 100k)".to_owned(),
        per_second(rows, elapsed),
        format!(
            "{:.1}",
            micros(bench.cluster.cpu()?.saturating_sub(cpu_before), rows)
        ),
        format!("The client needs {client:.1} µs of CPU"),
    ]);
    table.print();
    Ok(())
}

/// Reads the whole feed with `quorate changes`, and counts the lines that are changes.
fn count_changes(bench: &Bench) -> anyhow::Result<u64> {
    let mut reader = Command::new(nodes::binary()?)
        .args([
            "changes",
            "stalled.feed",
            "--from",
            "oldest",
            "--stop-at-end",
        ])
        .args(["--host", &bench.cluster.address(1)])
        .stdout(Stdio::piped())
        .spawn()?;
    let counted = Command::new("grep")
        .args(["-cF", r#""offset":"#])
        .env("LC_ALL", "C")
        .stdin(reader.stdout.take().context("the command has no output")?)
        .output();
    ensure!(reader.wait()?.success(), "quorate changes failed");
    Ok(String::from_utf8(counted?.stdout)?.trim().parse()?)
}
