//! Repeats each kind of schema change on a new node, and fails if the node's CPU time, memory or files keep growing.
//!
//! `--count=N` sets the number of cycles, and other arguments select kinds by name. The cycles run in five rounds, and
//! the last is compared with the first. Automatic snapshots stay on.
//!
//! The speed of a shared machine drifts, so the first round's CPU time is measured again on a second new node, whose
//! cycles alternate with those of the last round.

mod kinds;
mod usage;

use anyhow::{Context, bail, ensure};
use kinds::{KINDS, Kind, SETUP, expand};
use quorate_benches::native::Connection;
use quorate_benches::nodes::Cluster;
use quorate_benches::{Run, Table};
use quorate_frame::Response;
use quorate_types::ConsistencyLevel;
use std::time::Duration;
use tokio::runtime::Runtime;
use usage::Usage;

const CYCLES: u32 = 5_000;
const ROUNDS: u32 = 5;
/// Small caches and log segments, which fill early and so cannot hide other growth.
const SETTINGS: &[&str] = &[
    "user_functions=true",
    "prepared_statements_max=1000",
    "block_cache_bytes=1048576",
    "commit_log_segment_bytes=4194304",
];

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("churn") else {
        return Ok(());
    };
    let cycles = cycles()?;
    ensure!(
        KINDS.iter().any(|kind| run.wants(kind.name)),
        "no such kind; the kinds are {:?}",
        KINDS.iter().map(|kind| kind.name).collect::<Vec<_>>()
    );
    let mut table = Table::new(
        &format!("{cycles} cycles of each schema change, in {ROUNDS} rounds"),
        &[
            "kind",
            "CPU ms per cycle",
            "last / new node",
            "memory MiB",
            "files",
            "disk MiB",
            "snapshot files",
        ],
    );
    let mut failures = Vec::new();
    for kind in KINDS.iter().filter(|kind| run.wants(kind.name)) {
        let (rounds, new_node_cpu) = measure(kind, cycles / ROUNDS).context(kind.name)?;
        let (first, last) = rounds.first().zip(rounds.last()).context("no rounds")?;
        let series = |cell: &dyn Fn(&Usage) -> String| {
            rounds.iter().map(cell).collect::<Vec<_>>().join(", ")
        };
        table.row([
            kind.name.to_owned(),
            series(&|round| {
                format!(
                    "{:.1}",
                    round.cpu.as_secs_f64() * 1e3 / f64::from(cycles / ROUNDS)
                )
            }),
            format!("{:.2}", last.cpu.div_duration_f64(new_node_cpu)),
            series(&|round| (round.resident_bytes >> 20).to_string()),
            format!("{} to {}", first.files, last.files),
            format!("{} to {}", first.disk_bytes >> 20, last.disk_bytes >> 20),
            format!("{} to {}", first.snapshot_files, last.snapshot_files),
        ]);
        failures.extend(
            last.excesses(first, new_node_cpu)
                .map(|resource| format!("{resource} of `{}`", kind.name)),
        );
    }
    table.print();
    ensure!(
        failures.is_empty(),
        "too much growth: {}",
        failures.join(", ")
    );
    Ok(())
}

fn cycles() -> anyhow::Result<u32> {
    let Some(argument) = std::env::args().find(|argument| argument.starts_with("--count")) else {
        return Ok(CYCLES);
    };
    match argument.strip_prefix("--count=").map(str::parse::<u32>) {
        Some(Ok(count @ 1..)) if count.is_multiple_of(ROUNDS) => Ok(count),
        _ => bail!("expected --count=N, where N is a positive multiple of {ROUNDS}"),
    }
}

fn start(kind: &Kind) -> anyhow::Result<(Cluster, Connection)> {
    let cluster = Cluster::start(1, SETTINGS)?;
    Runtime::new()?.block_on(cluster.wait_until_ready())?;
    let mut connection = Connection::open(&cluster.native_address(1), ConsistencyLevel::One)?;
    execute(&mut connection, &[SETUP, kind.setup].concat(), 0)?;
    Ok((cluster, connection))
}

/// Returns a node's usage in each round, and the CPU time of a new node during the last.
fn measure(kind: &Kind, cycles_per_round: u32) -> anyhow::Result<(Vec<Usage>, Duration)> {
    let (node, mut connection) = start(kind)?;
    let (new_node, mut new_connection) = start(kind)?;
    let mut new_cpu_before = Duration::ZERO;
    let mut rounds = Vec::new();
    for round in 0..ROUNDS {
        let cpu_before = node.cpu()?;
        new_cpu_before = new_node.cpu()?;
        for cycle in 1..=cycles_per_round {
            execute(
                &mut connection,
                kind.cycle,
                round * cycles_per_round + cycle,
            )?;
            if round + 1 == ROUNDS {
                execute(&mut new_connection, kind.cycle, cycle)?;
            }
        }
        rounds.push(Usage::of(&node, cpu_before)?);
    }
    Ok((rounds, new_node.cpu()?.saturating_sub(new_cpu_before)))
}

/// Executes statements. Reads and writes are prepared, because a cached plan retains its version of the schema.
fn execute(
    connection: &mut Connection,
    templates: &[&'static str],
    cycle: u32,
) -> anyhow::Result<()> {
    for &template in templates {
        let text = expand(template, cycle)?;
        if text.starts_with("INSERT") || text.starts_with("SELECT") {
            let statement = connection.prepare(&text).context(template)?;
            connection.send(statement.execute(Vec::new()))?;
            if let Response::Error(error) = connection.answer()? {
                bail!("{text}: {error:?}");
            }
        } else {
            connection.query(&text).context(template)?;
        }
    }
    Ok(())
}
