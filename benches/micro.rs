//! CPU time of the pure parts: reconcile, row codec, key codec, mutation, digest, statements.
//!
//! One thread; each result is the median of five samples of at least 120 ms of CPU time.

use bytes::Bytes;
use quorate_benches::{Run, Table, cpu, samples};
use quorate_cluster::Metadata;
use quorate_coordinator::{Coverage, DigestVerdict};
use quorate_data::key::{partition_prefix, row_suffix};
use quorate_data::reconcile::{Merger, merge_fragments, normalize};
use quorate_data::{DataReply, Entry, FragmentView, Mutation, PartitionData, ReadCommand, Row};
use quorate_node::metrics::{Answered, Metrics, Operation};
use quorate_query::{BoundValue, Context, Found, Plan, RowPlan, TimestampLimits, prepare};
use quorate_random::Random;
use quorate_types::{ConsistencyLevel, HostId, NowInSeconds, TableId, Token, WriteTimestamp};
use quorate_value::ordered::{decode_component, encode_component};
use quorate_value::{CqlType, Scalar};
use std::hint::black_box;
use std::time::{Duration, Instant};
use uuid::Uuid;

const SAMPLES: usize = 5;
const SAMPLE_CPU_MIN: Duration = Duration::from_millis(120);
const MICROS: i64 = 1_700_000_000_000_000;

fn main() -> anyhow::Result<()> {
    let Some(run) = Run::begin("micro") else {
        return Ok(());
    };
    let mut bench = Bench {
        run,
        table: Table::new("CPU time of the pure parts", &["operation", "ns"]),
    };
    reconcile(&mut bench)?;
    row_codec(&mut bench)?;
    key_codec(&mut bench)?;
    messages(&mut bench)?;
    statements(&mut bench)?;
    metrics(&mut bench)?;
    bench.table.print();
    Ok(())
}

struct Bench {
    run: Run,
    table: Table,
}

impl Bench {
    fn measure<T>(&mut self, name: &str, mut operation: impl FnMut() -> T) -> anyhow::Result<()> {
        if !self.run.wants(name) {
            return Ok(());
        }
        let mut count = 4_u64;
        while nanos(&mut operation, count)?.0 < SAMPLE_CPU_MIN {
            count *= 2;
        }
        let mut each = Vec::with_capacity(SAMPLES);
        for _ in 0..SAMPLES {
            each.push(nanos(&mut operation, count)?.1);
        }
        each.sort_by(f64::total_cmp);
        let median = each.get(SAMPLES / 2).copied().unwrap_or_default();
        self.table.row([name.to_owned(), format!("{median:.0}")]);
        Ok(())
    }
}

/// Returns the CPU time of `count` operations, and the nanoseconds per operation.
fn nanos<T>(operation: &mut impl FnMut() -> T, count: u64) -> anyhow::Result<(Duration, f64)> {
    let before = cpu::of_this_thread()?;
    for _ in 0..count {
        black_box(operation());
    }
    let spent = cpu::of_this_thread()?.saturating_sub(before);
    Ok((spent, spent.as_nanos() as f64 / count as f64))
}

fn reconcile(bench: &mut Bench) -> anyhow::Result<()> {
    let ten = samples::wide_row(1, 10, MICROS).encode();
    let other_ten = samples::wide_row(1, 10, MICROS + 1).encode();
    let one = samples::wide_row(4, 1, MICROS + 1).encode();
    let mut out = Vec::new();
    let mut merge = |a: &[u8], b: &[u8]| {
        out.clear();
        merge_fragments(black_box(a), black_box(b), &mut out)
    };
    bench.measure("merge fragments, 10 + 1 cells", || merge(&ten, &one))?;
    bench.measure("merge fragments, 10 + 10 cells", || merge(&ten, &other_ten))?;
    let singles: Vec<Bytes> = (0..10)
        .map(|index| samples::wide_row(1 + index, 1, MICROS).encode())
        .collect();
    let mut merger = Merger::new();
    bench.measure("merge 10 operands of 1 cell", || {
        merger.clear();
        let pushed = singles.iter().try_for_each(|single| merger.push(single));
        pushed.map(|()| merger.finish().len())
    })?;
    bench.measure("normalize for a read, 10 cells", || {
        out.clear();
        let now = NowInSeconds(1_700_000_000);
        normalize(black_box(&ten), None, now, 0, &mut out)
    })
}

fn row_codec(bench: &mut Bench) -> anyhow::Result<()> {
    let row = samples::wide_row(1, 10, MICROS);
    let bytes = row.encode();
    let mut out = Vec::new();
    bench.measure("encode a row, 10 cells", || {
        out.clear();
        black_box(&row).encode_into(&mut out);
    })?;
    bench.measure("parse a row in place, 10 cells", || {
        FragmentView::parse(black_box(&bytes)).map(|view| view.cells().count())
    })?;
    bench.measure("decode a row, 10 cells", || {
        Row::decode_shared(black_box(&bytes))
    })
}

fn key_codec(bench: &mut Bench) -> anyhow::Result<()> {
    let number = 123_456_i32.to_be_bytes();
    let text = b"a clustering of 24 bytes";
    let moment = 1_700_000_000_123_i64.to_be_bytes();
    let (int, string, timestamp) = (
        CqlType::Scalar(Scalar::Int),
        CqlType::Scalar(Scalar::Text),
        CqlType::Scalar(Scalar::Timestamp),
    );
    let mut out = Vec::with_capacity(128);
    bench.measure("encode a key: int", || {
        out.clear();
        encode_component(&int, black_box(&number), false, &mut out);
    })?;
    bench.measure("encode a key: text, 24 bytes", || {
        out.clear();
        encode_component(&string, black_box(text), false, &mut out);
    })?;
    let composite = |out: &mut Vec<u8>| {
        out.clear();
        encode_component(&int, black_box(&number), false, out);
        encode_component(&string, black_box(text), false, out);
        encode_component(&timestamp, black_box(&moment), true, out);
    };
    bench.measure("encode a key: int, text, timestamp DESC", || {
        composite(&mut out);
    })?;
    composite(&mut out);
    bench.measure("decode a key: int, text, timestamp DESC", || {
        let mut input = black_box(&out[..]);
        let first = decode_component(&int, false, &mut input);
        let second = decode_component(&string, false, &mut input);
        let third = decode_component(&timestamp, true, &mut input);
        (first, second, third)
    })?;
    let key = samples::key(42);
    bench.measure("token of a key, 8 bytes", || Token::of_key(black_box(&key)))?;
    let token = Token::of_key(&key);
    bench.measure("storage prefix of a partition, 8 bytes", || {
        partition_prefix(token, black_box(&key))
    })
}

fn messages(bench: &mut Bench) -> anyhow::Result<()> {
    let value = Bytes::from(Random::new(1).bytes(samples::VALUE_BYTES));
    let mutation = samples::mutation(1 << 60, value, MICROS);
    let encoded = mutation.encode();
    let size = encoded.len();
    bench.measure(&format!("encode a mutation, {size} bytes"), || {
        black_box(&mutation).encode()
    })?;
    bench.measure(
        &format!("decode and check a mutation, {size} bytes"),
        || Mutation::decode(black_box(encoded.clone())),
    )?;
    let command = samples::point_read(7);
    let sent = command.encode();
    bench.measure("encode a read command", || black_box(&command).encode())?;
    bench.measure("decode a read command", || {
        ReadCommand::decode(black_box(sent.clone()))
    })?;
    let reply = DataReply {
        scanned: quorate_data::ScanCounts::NONE,
        charge: quorate_data::read::Charge::default(),
        chosen: None,
        partitions: vec![PartitionData {
            key: samples::key(7),
            entries: vec![Entry {
                suffix: row_suffix(samples::NO_CLUSTERING),
                fragment: samples::wide_row(1, 10, MICROS).encode(),
            }],
        }],
        stopped_at: None,
        is_partial: false,
        omitted: quorate_data::read::OmittedRows::NONE,
    };
    let sent = reply.encode();
    bench.measure("encode a reply of one row, 10 cells", || {
        black_box(&reply).encode()
    })?;
    bench.measure("decode a reply of one row, 10 cells", || {
        DataReply::decode(black_box(sent.clone()))
    })?;
    bench.measure("digest of one row, 10 cells", || {
        black_box(&reply).digest(&command)
    })
}

/// Measures preparing statements, binding values and building result rows.
fn statements(bench: &mut Bench) -> anyhow::Result<()> {
    const INSERT: &str = "INSERT INTO bench.flights (day, number, origin, carrier, delay, distance, tail, cancelled, \
                          airtime, note) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)";
    const SELECT: &str = "SELECT number, origin, carrier, delay, distance, cast(airtime AS text), abs(delay + 3) AS d \
                          FROM bench.flights WHERE day = ? AND number > ? AND number <= 900 LIMIT 100";
    let metadata = flights()?;
    bench.measure("prepare an INSERT of 10 columns", || {
        prepare(black_box(INSERT), &metadata, None)
    })?;
    bench.measure("prepare a SELECT of 7 expressions", || {
        prepare(black_box(SELECT), &metadata, None)
    })?;
    let nested = format!("{}delay{}, ", "abs(1 + ".repeat(8), ")".repeat(8));
    for (name, before, repeated, after) in [
        (
            "nested calls",
            "SELECT ",
            &*nested,
            "day FROM bench.flights",
        ),
        (
            "an IN",
            "SELECT * FROM bench.flights WHERE day IN (",
            "1, ",
            "1)",
        ),
        (
            "a batch",
            "BEGIN BATCH ",
            "DELETE FROM bench.flights WHERE day = ?; ",
            "APPLY BATCH",
        ),
    ] {
        let text = [before, &repeated.repeat((64 << 10) / repeated.len()), after].concat();
        prepare(&text, &metadata, None)?;
        bench.measure(&format!("prepare 64 KiB of {name}"), || {
            prepare(black_box(&text), &metadata, None)
        })?;
    }
    let (Plan::Rows(RowPlan::Modify(insert)), Plan::Rows(RowPlan::Select(select))) = (
        prepare(INSERT, &metadata, None)?.plan,
        prepare(SELECT, &metadata, None)?.plan,
    ) else {
        anyhow::bail!("other plans than an INSERT's and a SELECT's");
    };
    let found = Found::default();
    let mut mutations = Vec::new();
    for number in 0..100 {
        let values = flight(number);
        mutations.extend(in_context(&values, |context| insert.bind(context, &found))?.mutations);
    }
    let values = flight(7);
    bench.measure("bind an INSERT of 10 columns", || {
        in_context(black_box(&values), |context| insert.bind(context, &found))
    })?;
    let reply = DataReply {
        scanned: quorate_data::ScanCounts::NONE,
        charge: quorate_data::read::Charge::default(),
        chosen: None,
        partitions: vec![PartitionData {
            key: mutations.first().map_or_default(|first| first.key.clone()),
            entries: mutations
                .into_iter()
                .flat_map(|mutation| mutation.entries)
                .collect(),
        }],
        stopped_at: None,
        is_partial: false,
        omitted: quorate_data::read::OmittedRows::NONE,
    };
    let bounds = values.get(..2).unwrap_or_default();
    bench.measure("bind a SELECT, shape 100 rows of 7 expressions", || {
        let bind = |context: &mut Context<'_>| select.bind(&metadata, context, None, None);
        let mut execution = in_context(bounds, bind)?;
        while !execution.next_reads().is_empty() {
            execution.feed(vec![reply.clone()])?;
        }
        execution.finish()
    })
}

/// Returns the metadata of a one-node cluster with the table `bench.flights`.
fn flights() -> anyhow::Result<Metadata> {
    const TABLE: &str = "CREATE TABLE bench.flights (day int, number int, origin text, carrier text, delay int, \
                         distance double, tail text, cancelled boolean, airtime bigint, note text, \
                         PRIMARY KEY (day, number))";
    const KEYSPACE: &str = "CREATE KEYSPACE bench WITH replication = \
                            {'class': 'SimpleStrategy', 'replication_factor': 1}";
    let mut metadata = samples::one_node()?;
    for text in [KEYSPACE, TABLE] {
        let Plan::Schema(plan) = prepare(text, &metadata, None)?.plan else {
            anyhow::bail!("no change of the schema: {text}");
        };
        let change = plan.transformation(Uuid::from_u128(1), MICROS);
        metadata = metadata.apply(&change)?.0;
    }
    Ok(metadata)
}

fn flight(number: i32) -> [BoundValue; 10] {
    let wire = |bytes: &[u8]| BoundValue::Wire(Bytes::copy_from_slice(bytes));
    [
        wire(&7_i32.to_be_bytes()),
        wire(&number.to_be_bytes()),
        wire(b"JFK"),
        wire(b"AA"),
        wire(&(number % 60).to_be_bytes()),
        wire(&f64::from(number * 10).to_be_bytes()),
        wire(b"N14228"),
        wire(&[0]),
        wire(&i64::from(number + 100).to_be_bytes()),
        wire(b"on time"),
    ]
}

fn in_context<R>(values: &[BoundValue], call: impl FnOnce(&mut Context<'_>) -> R) -> R {
    let mut uuid = || Uuid::from_u128(1);
    let mut time_uuid = || Uuid::from_u128(2);
    call(&mut Context {
        values,
        names: None,
        actor: None,
        format_level: quorate_cluster::Level::NEWEST,
        now: NowInSeconds(1_700_000_000),
        timestamp: WriteTimestamp::new(MICROS).unwrap_or(WriteTimestamp::MAX),
        timestamps: TimestampLimits::NONE,
        uuids: &mut uuid,
        time_uuids: &mut time_uuid,
        now_millis: MICROS / 1000,
        budget: &quorate_query::Budget::default(),
        result_bytes_max: usize::MAX,
        page_bytes_max: usize::MAX,
    })
}

/// Measures all metrics that a coordinator records for a request to one of 16 tables, including the one
/// clock read that only metrics need.
fn metrics(bench: &mut Bench) -> anyhow::Result<()> {
    let (metrics, begun, mut number) = (Metrics::default(), Instant::now(), 0);
    let mut answered = |operation| {
        number = (number + 1) % 16;
        let request = Answered {
            table: Some(TableId(Uuid::from_u128(number))),
            operation,
            level: ConsistencyLevel::Quorum,
            took: begun.elapsed(),
        };
        metrics.answered(black_box(request), None);
    };
    bench.measure("metrics: a write", || {
        metrics.wrote(black_box(Coverage::Majority));
        answered(Operation::Write);
    })?;
    bench.measure("metrics: a read at QUORUM", || {
        metrics.record_peer_latency(
            black_box(HostId(Uuid::max())),
            black_box(Duration::from_micros(300)),
        );
        metrics.read(black_box(Coverage::Majority), DigestVerdict::Agreed);
        answered(Operation::Read);
    })?;
    bench.measure("metrics: of these, the clock", || begun.elapsed())
}
