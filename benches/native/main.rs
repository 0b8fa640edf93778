//! Benchmarks real nodes over the CQL native protocol with latte, a load generator for Cassandra.
//! Reports server CPU time per prepared point write and read, client-side latency, and the cost of idle
//! native and gRPC connections. The section `pipelining` compares one busy connection with sixteen.
//! `overload` reports the goodput at three times the capacity, and `service levels` the latency of another
//! role at that load.
//!
//! Latte's rows and statements (`benches/latte/points.rn`) are those of the benchmark `cluster`, so
//! the two protocols can be compared.

mod connections;
mod overload;
mod pipelining;
mod service_levels;

use anyhow::Context;
use quorate_benches::latte::{Job, Latte, Length};
use quorate_benches::nodes::{Cluster, binary};
use quorate_benches::{Run, Table, micros, per_second};
use std::time::Duration;

/// The measurement time for each kind of request. `QUORATE_BENCH_SECONDS` overrides it.
const SECONDS: u64 = 5;
const WARM_UP: Duration = Duration::from_secs(1);
const IN_FLIGHT: [usize; 3] = [1, 16, 128];
/// Reads come first, as in the `cluster` benchmark, so that they see rows that were written once.
const KINDS: [&str; 3] = ["read", "write", "mixed"];

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("native") else {
        return Ok(());
    };
    eprintln!("    nodes run {}", binary()?.display());
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut table = Table::new(
            "Requests through the native protocol, rows of 300 bytes, latte as client",
            &[
                "request",
                "nodes",
                "in flight",
                "cluster CPU µs/op",
                "ops per server CPU-s",
                "client CPU µs/op",
                "ops/s",
                "p50 ms",
                "p99 ms",
            ],
        );
        for (section, nodes, levels) in [("one", 1, &["ONE"][..]), ("three", 3, &["ONE", "QUORUM"])]
        {
            if run.wants(section) {
                requests(&mut table, &run, section, nodes, levels).await?;
            }
        }
        table.print();
        if run.wants("connections") {
            connections::measure().await?.print();
        }
        if run.wants("pipelining") {
            pipelining::measure(&run).await?.print();
        }
        if run.wants("overload") {
            overload::measure(&run).await?;
        }
        if run.wants("service levels") {
            service_levels::measure(&run).await?.print();
        }
        Ok(())
    })
}

async fn requests(
    table: &mut Table,
    run: &Run,
    section: &str,
    nodes: u8,
    levels: &[&str],
) -> anyhow::Result<()> {
    let time = run.seconds(SECONDS)?;
    let cluster = Cluster::start(nodes, &[])?;
    cluster.wait_until_ready().await?;
    let latte = Latte::new(cluster.host(1), "points", &[("replicas", nodes.into())])?;
    latte.fill()?;
    cluster.flush()?;
    for kind in KINDS {
        for level in levels {
            for in_flight in IN_FLIGHT {
                let name = format!("{kind} {level}");
                if !run.wants(&format!("{section} {name} {in_flight}")) {
                    continue;
                }
                let drive = |time| {
                    let job = Job::new(kind, level, in_flight, Length::Time(time));
                    latte
                        .drive(|| cluster.cpu(), job)
                        .with_context(|| name.clone())
                };
                drive(WARM_UP)?;
                let driven = drive(time)?;
                table.row([
                    name,
                    nodes.to_string(),
                    in_flight.to_string(),
                    format!("{:.1}", micros(driven.server_cpu, driven.operations)),
                    per_second(driven.operations, driven.server_cpu),
                    format!("{:.1}", micros(driven.client_cpu, driven.operations)),
                    per_second(driven.operations, driven.elapsed),
                    format!("{:.2}", driven.p50_ms),
                    format!("{:.2}", driven.p99_ms),
                ]);
            }
        }
    }
    Ok(())
}
