//! Compares the storage engine with raw RocksDB in one process, using the same rows, options and batch
//! sizes.
//!
//! A raw write is one `WriteBatch` of merges, with or without RocksDB's own log (not synced). An engine
//! write decodes and validates the mutation, logs it, applies it and acknowledges it. A raw read is one
//! `get` of the row's key; an engine read executes a read command. Results are the medians of
//! interleaved repetitions, each in a fresh directory.

mod raw;

use anyhow::Context;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_benches::{Run, Table, cpu, micros, samples};
use quorate_data::{EncodedMutation, Mutation};
use quorate_engine::prelude::*;
use quorate_random::Random;
use quorate_storage::{DiskEngine, EngineConfig, SyncMode};
use raw::RawTable;
use std::path::Path;
use std::time::Duration;
use tokio::runtime::Runtime;

/// The number of rows written. Their tokens are in random order.
const ROWS: u64 = 50_000;
const READS: u64 = 100_000;
const IN_FLIGHT: [usize; 4] = [1, 16, 128, 512];
const REPETITIONS: usize = 3;
/// The number of synced writes at a concurrency of 1. They mostly wait for the disk, so fewer suffice.
const SYNCED_ONE_BY_ONE: usize = 5_000;

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("engine") else {
        return Ok(());
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    if run.wants("write") {
        writes(&runtime)?.print();
    }
    if run.wants("read") {
        reads(&runtime)?.print();
    }
    Ok(())
}

fn mutations() -> Vec<Mutation> {
    let mut random = Random::new(3);
    let mut mutation = |number| {
        let value = random.bytes(samples::VALUE_BYTES).into();
        samples::mutation(number, value, 1_700_000_000_000_000)
    };
    (0..ROWS).map(&mut mutation).collect()
}

fn writes(runtime: &Runtime) -> anyhow::Result<Table> {
    // There are two baselines. In one, RocksDB gets batches as large as the engine's concurrency, as if
    // one caller had all writes. In the other, it gets one call per write, as from independent callers.
    let mut table = Table::new(
        "Writes of 300 bytes: CPU µs per write, all threads",
        &[
            "in flight (= raw batch)",
            "raw, no log, batches",
            "raw, own log, batches",
            "raw, own log, a call each",
            "engine, periodic",
            "engine, group",
            "raw batches : periodic",
            "raw calls : periodic",
        ],
    );
    let mutations = mutations();
    let pairs: Vec<_> = mutations.iter().flat_map(raw::pairs).collect();
    let encoded: Vec<_> = mutations
        .iter()
        .cloned()
        .map(EncodedMutation::from)
        .collect();
    let interval = Duration::from_secs(10);
    for in_flight in IN_FLIGHT {
        let mut timings: [Vec<f64>; 5] = Default::default();
        let [bare, logged, calls, periodic, group] = &mut timings;
        for _ in 0..REPETITIONS {
            bare.push(raw_write(&pairs, in_flight, false)?);
            let mode = SyncMode::Periodic { interval };
            periodic.push(runtime.block_on(engine_write(&encoded, in_flight, mode))?);
            logged.push(raw_write(&pairs, in_flight, true)?);
            calls.push(raw_write(&pairs, 1, true)?);
            let some = if in_flight == 1 {
                encoded.get(..SYNCED_ONE_BY_ONE).unwrap_or_default()
            } else {
                &encoded
            };
            group.push(runtime.block_on(engine_write(some, in_flight, SyncMode::Group))?);
        }
        let [bare, logged, calls, periodic, group] = timings.map(median);
        table.row([
            in_flight.to_string(),
            format!("{bare:.2}"),
            format!("{logged:.2}"),
            format!("{calls:.2}"),
            format!("{periodic:.2}"),
            format!("{group:.2}"),
            format!("{:.0} %", 100.0 * logged / periodic),
            format!("{:.0} %", 100.0 * calls / periodic),
        ]);
    }
    Ok(table)
}

fn reads(runtime: &Runtime) -> anyhow::Result<Table> {
    let mut table = Table::new(
        "Point reads: CPU µs per read",
        &["rows lie in", "raw", "engine", "raw : engine"],
    );
    let mutations = mutations();
    let pairs: Vec<_> = mutations.iter().flat_map(raw::pairs).collect();
    let encoded: Vec<_> = mutations
        .iter()
        .cloned()
        .map(EncodedMutation::from)
        .collect();
    let directory = tempfile::tempdir()?;
    let bare = RawTable::open(&directory.path().join("raw"))?;
    bare.write(&pairs, 128, false)?;
    let engine = open(&directory.path().join("engine"), SyncMode::Group)?;
    runtime.block_on(write_all(&engine, &encoded, 128))?;
    for place in ["memtable", "one file, cached"] {
        if place != "memtable" {
            bare.flush_and_compact()?;
            runtime.block_on(engine.flush(None))?;
            runtime.block_on(engine.compact(samples::table_id()))?;
        }
        let (mut raw_timings, mut engine_timings) = (Vec::new(), Vec::new());
        // The first repetition warms the caches and is not counted.
        for repetition in 0..=REPETITIONS {
            let raw_time = raw_read(&bare, &pairs)?;
            let engine_time = runtime.block_on(engine_read(&engine))?;
            if repetition > 0 {
                raw_timings.push(raw_time);
                engine_timings.push(engine_time);
            }
        }
        let (raw_time, engine_time) = (median(raw_timings), median(engine_timings));
        table.row([
            place.to_owned(),
            format!("{raw_time:.2}"),
            format!("{engine_time:.2}"),
            format!("{:.0} %", 100.0 * raw_time / engine_time),
        ]);
    }
    Ok(table)
}

fn raw_write(pairs: &[raw::Pair], in_flight: usize, logged: bool) -> anyhow::Result<f64> {
    let directory = tempfile::tempdir()?;
    let table = RawTable::open(directory.path())?;
    let before = cpu::of_this_process()?;
    table.write(pairs, in_flight, logged)?;
    let spent = cpu::of_this_process()?.saturating_sub(before);
    Ok(micros(spent, pairs.len() as u64))
}

async fn engine_write(
    mutations: &[EncodedMutation],
    in_flight: usize,
    mode: SyncMode,
) -> anyhow::Result<f64> {
    let directory = tempfile::tempdir()?;
    let engine = open(directory.path(), mode)?;
    let before = cpu::of_this_process()?;
    write_all(&engine, mutations, in_flight).await?;
    let spent = cpu::of_this_process()?.saturating_sub(before);
    engine.close().await?;
    Ok(micros(spent, mutations.len() as u64))
}

fn open(directory: &Path, mode: SyncMode) -> anyhow::Result<DiskEngine> {
    let mut config = EngineConfig::new(directory);
    config.disk_free_bytes_min = Some(8 << 20);
    config.log.sync_mode = mode;
    let opened = DiskEngine::open(config, &[samples::table()?]);
    Ok(opened.context("the engine cannot be opened")?.0)
}

async fn write_all(
    engine: &DiskEngine,
    mutations: &[EncodedMutation],
    in_flight: usize,
) -> anyhow::Result<()> {
    let mut waiting = FuturesUnordered::new();
    for mutation in mutations {
        if waiting.len() >= in_flight
            && let Some(applied) = waiting.next().await
        {
            let applied: Result<(), _> = applied;
            applied?;
        }
        waiting.push(engine.apply(mutation.clone()));
    }
    while let Some(applied) = waiting.next().await {
        applied?;
    }
    Ok(())
}

fn raw_read(table: &RawTable, pairs: &[raw::Pair]) -> anyhow::Result<f64> {
    let mut random = Random::new(4);
    let before = cpu::of_this_process()?;
    for _ in 0..READS {
        let place = usize::try_from(random.below(ROWS))?;
        let (key, _) = pairs.get(place).context("no such row")?;
        anyhow::ensure!(table.read(key)?.is_some(), "a row is missing");
    }
    Ok(micros(
        cpu::of_this_process()?.saturating_sub(before),
        READS,
    ))
}

async fn engine_read(engine: &DiskEngine) -> anyhow::Result<f64> {
    let mut random = Random::new(4);
    let before = cpu::of_this_process()?;
    for _ in 0..READS {
        let reply = engine.read(samples::point_read(random.below(ROWS))).await?;
        anyhow::ensure!(reply.partitions.len() == 1, "a row is missing");
    }
    Ok(micros(
        cpu::of_this_process()?.saturating_sub(before),
        READS,
    ))
}

fn median(mut timings: Vec<f64>) -> f64 {
    timings.sort_by(f64::total_cmp);
    timings.get(timings.len() / 2).copied().unwrap_or_default()
}
