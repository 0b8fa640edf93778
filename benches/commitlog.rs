//! Benchmarks the commit log: appends of 300 bytes in each sync mode, from 1 to 256 writers that each
//! wait for an acknowledgement before the next append.

use anyhow::Context;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_benches::{Run, Table, cpu, micros, per_second};
use quorate_commitlog::{
    Applied, CommitLog, LogConfig, LogError, LogPosition, LogWriter, Sink, SyncMode, WriterConfig,
    spawn_writer,
};
use quorate_random::Random;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

const WRITERS: [usize; 5] = [1, 4, 16, 64, 256];
const TIME: Duration = Duration::from_secs(1);
/// The size of each record.
const RECORD_BYTES: usize = 300;

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("commitlog") else {
        return Ok(());
    };
    let mut table = Table::new(
        "Commit log, records of 300 bytes",
        &[
            "mode",
            "writers",
            "appends/s",
            "CPU µs/append",
            "syncs/append",
        ],
    );
    let interval = Duration::from_secs(10);
    let modes = [
        ("group", SyncMode::Group),
        ("periodic", SyncMode::Periodic { interval }),
        ("batch", SyncMode::Batch),
    ];
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    for (name, mode) in modes {
        for writers in WRITERS {
            if run.wants(name) {
                let stats = runtime.block_on(append(mode, writers))?;
                let syncs = stats.syncs as f64 / stats.appends.max(1) as f64;
                table.row([
                    name.to_owned(),
                    writers.to_string(),
                    per_second(stats.appends, stats.elapsed),
                    format!("{:.1}", micros(stats.cpu, stats.appends)),
                    format!("{syncs:.3}"),
                ]);
            }
        }
    }
    table.print();
    Ok(())
}

/// The totals of one run of concurrent appends.
struct AppendStats {
    appends: u64,
    syncs: u64,
    elapsed: Duration,
    cpu: Duration,
}

async fn append(mode: SyncMode, writers: usize) -> anyhow::Result<AppendStats> {
    let directory = tempfile::tempdir()?;
    let mut config = LogConfig::new(directory.path().join("log"));
    config.sync_mode = mode;
    let (log, _) = CommitLog::open(config).context("the log cannot be opened")?;
    let batches = Arc::new(AtomicU64::new(0));
    let sink = AckSink {
        batches: Arc::clone(&batches),
        segment: 0,
    };
    let writer = spawn_writer(log, sink, WriterConfig::default());
    let payload = Bytes::from(Random::new(2).bytes(RECORD_BYTES));
    // Warm up, so that preparing the first segments is not measured.
    drive(&writer, &payload, writers, TIME / 4).await?;

    let batches_before = batches.load(Relaxed);
    let (begun, cpu_before) = (Instant::now(), cpu::of_this_process()?);
    let appends = drive(&writer, &payload, writers, TIME).await?;
    let (elapsed, cpu) = (
        begun.elapsed(),
        cpu::of_this_process()?.saturating_sub(cpu_before),
    );
    let batches = batches.load(Relaxed) - batches_before;
    writer.shutdown();
    writer.join().context("the log failed")?;
    Ok(AppendStats {
        appends,
        // Outside the periodic mode each batch has one sync.
        syncs: match mode {
            SyncMode::Group | SyncMode::Batch => batches,
            SyncMode::Periodic { .. } => 0,
        },
        elapsed,
        cpu,
    })
}

/// Keeps `writers` appends in flight for `time`, and returns the number that completed.
async fn drive(
    writer: &LogWriter<AckSink>,
    payload: &Bytes,
    writers: usize,
    time: Duration,
) -> anyhow::Result<u64> {
    let submit = || {
        let (done, answered) = oneshot::channel();
        let record = Record {
            payload: payload.clone(),
            done,
        };
        let taken = writer.submit(record);
        taken.map(|()| answered).ok().context("the queue is full")
    };
    let ends = Instant::now() + time;
    let mut waiting = FuturesUnordered::new();
    for _ in 0..writers {
        waiting.push(submit()?);
    }
    let mut answered = 0;
    while let Some(answer) = waiting.next().await {
        anyhow::ensure!(
            answer.context("an append got no answer")?,
            "an append failed"
        );
        answered += 1;
        if Instant::now() < ends {
            waiting.push(submit()?);
        }
    }
    Ok(answered)
}

struct Record {
    payload: Bytes,
    done: oneshot::Sender<bool>,
}

/// A sink that acknowledges every record and stores nothing.
struct AckSink {
    batches: Arc<AtomicU64>,
    /// The last segment seen.
    segment: u64,
}

impl Sink for AckSink {
    type Item = Record;
    type Part = Bytes;

    fn payload(item: &Record) -> Option<&[Bytes]> {
        Some(std::slice::from_ref(&item.payload))
    }

    fn apply(
        &mut self,
        log: &mut CommitLog,
        items: Vec<Record>,
        _positions: &[LogPosition],
        outcome: Result<(), &LogError>,
        _may_wait: bool,
    ) -> Applied {
        self.acknowledge(items, outcome.is_ok());
        // Release full segments for reuse, as a flush would.
        if log.end().segment != self.segment {
            self.segment = log.end().segment;
            let discarded = log.discard_before(log.end());
            discarded.expect("the log was written a moment ago");
        }
        Applied::Now
    }

    fn apply_pipelined(&mut self, items: Vec<Record>, _: &[LogPosition], _: LogPosition) {
        self.acknowledge(items, true);
    }
}

impl AckSink {
    fn acknowledge(&self, items: Vec<Record>, is_logged: bool) {
        self.batches.fetch_add(1, Relaxed);
        for item in items {
            // Sending fails only if the writer no longer waits.
            let _ = item.done.send(is_logged);
        }
    }
}
