//! The delay from sending a write until a gRPC consumer has its change.

use crate::setup::Bench;
use anyhow::{Context, bail, ensure};
use hdrhistogram::Histogram;
use quorate_benches::{Run, Table};
use quorate_client::proto::change_event::Event;
use quorate_client::proto::changes_request::Start;
use quorate_client::proto::quorate_client::QuorateClient;
use quorate_client::proto::value::Kind;
use quorate_client::proto::{self};
use quorate_types::ConsistencyLevel::Quorum;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const WRITES_PER_SECOND: f64 = 1_000.0;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) fn measure(run: &Run) -> anyhow::Result<()> {
    let time = run.seconds(15)?;
    let runtime = Runtime::new()?;
    let mut bench = Bench::start(&[])?;
    let mut table = Table::new(
        "Delay to a gRPC consumer",
        &[
            "Case",
            "Changes",
            "Median, ms",
            "p99, ms",
            "Maximum, ms",
            "Target",
        ],
    );
    // With 16 streams, the killed node is almost certainly the sequencer of one.
    for (case, streams, victim, target) in [
        ("Healthy", 8, None, "p99 < 500"),
        ("One node killed", 16, Some(3), "maximum < 3000"),
    ] {
        let name = format!("t{streams}");
        let cdc = format!("{{'enabled': true, 'streams': {streams}}}");
        let mut writer = bench.table(&format!("bench.{name}"), &cdc, Quorum)?;
        let origin = Instant::now();
        let total = Arc::new(OnceLock::new());
        let consumer = runtime.spawn(consume(
            bench.cluster.address(1),
            name,
            origin,
            total.clone(),
        ));
        let load = runtime.spawn_blocking(move || {
            writer.pace(WRITES_PER_SECOND, time, |_| {
                origin.elapsed().as_nanos() as u64
            })
        });
        if let Some(victim) = victim {
            std::thread::sleep(time / 3);
            bench.cluster.node(victim)?.kill()?;
        }
        let writes = runtime.block_on(load)??;
        total.get_or_init(|| writes);
        let delays = runtime
            .block_on(async { tokio::time::timeout(TIMEOUT, consumer).await })
            .context("the consumer lacks changes")???;
        let millis = |quantile| delays.value_at_quantile(quantile).to_string();
        table.row([
            case.to_owned(),
            writes.to_string(),
            millis(0.5),
            millis(0.99),
            millis(1.0),
            target.to_owned(),
        ]);
    }
    table.print();
    Ok(())
}

/// Reads `total` different changes, and returns their delays in milliseconds.
async fn consume(
    address: String,
    table: String,
    origin: Instant,
    total: Arc<OnceLock<u64>>,
) -> anyhow::Result<Histogram<u64>> {
    let mut client = QuorateClient::connect(format!("http://{address}"))
        .await?
        .max_decoding_message_size(usize::MAX);
    let mut request = proto::ChangesRequest {
        keyspace: "bench".to_owned(),
        table,
        start: Some(Start::Oldest(proto::Void {})),
        wire_values: true,
        ..Default::default()
    };
    let mut delays = Histogram::new(3)?;
    let mut sent_times = BTreeSet::new();
    loop {
        let mut pages = client.changes(request.clone()).await?.into_inner();
        while let Ok(Some(page)) = pages
            .message()
            .await
            .inspect_err(|status| eprintln!("    resuming after: {}", status.message()))
        {
            let received = origin.elapsed();
            for event in page.events {
                if let Some(Event::Change(change)) = event.event {
                    let sent = sent_time(&change)?;
                    ensure!(sent_times.insert(sent), "a change was repeated: {change:?}");
                    delays.record(received.saturating_sub(sent).as_millis() as u64)?;
                }
            }
            if total.get() == Some(&delays.len()) {
                return Ok(delays);
            }
            request.start = Some(Start::Cursor(page.cursor));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Returns the time at which a write was sent, which is its key.
fn sent_time(change: &proto::Change) -> anyhow::Result<Duration> {
    match change
        .partition
        .as_ref()
        .and_then(|partition| partition.key.first()?.kind.as_ref())
    {
        Some(Kind::Wire(key)) => Ok(Duration::from_nanos(u64::from_be_bytes(
            key.as_ref().try_into()?,
        ))),
        other => bail!("unexpected key {other:?}"),
    }
}
