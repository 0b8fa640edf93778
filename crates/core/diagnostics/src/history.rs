//! The time series that a node keeps: one hour at intervals of 5 seconds, one day at one minute, and one week at
//! 30 minutes. `stored.rs` carries them over a restart.
//!
//! Samples carry monotonic times, and a query places them on the reporting node's time axis by their age. The lines
//! of all nodes therefore align even if their wall clocks differ.
//!
//! A node also keeps shorter series of its busy tables (`tables.rs`), and copies of the series of two peers
//! (`copies.rs`).

pub use copies::{COPY_INTERVAL, HistoryCopies, keepers};
pub use stored::StoredHistory;
pub use tables::{TABLE_SERIES, TableHistories};

use crate::{Activity, History, Latency, ReportQuery, Series};
use quorate_types::Monotonic;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

const SAMPLE_MILLIS: u64 = 5_000;
/// The interval between two samples.
pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(SAMPLE_MILLIS);
/// The longest period that a query can cover.
pub const RETENTION_SECS: u32 = 604_800;
const FINE_SAMPLES: usize = 720;
const COARSE_SAMPLES: usize = 1_440;
const WEEKLY_SAMPLES: usize = 336;
/// The shortest period from which a trend is computed.
const TREND_MILLIS_MIN: i64 = 300_000;
const HOUR_MILLIS: i64 = 3_600_000;
const POINTS_MAX: u64 = 180;
/// The age at which every running node has sampled a moment. A newer point would lack some nodes in its sum.
const COMPLETE_MILLIS: u64 = SAMPLE_MILLIS + 1_000;
/// The unit of durations, of which the highest value matters rather than the sum or the mean.
pub(crate) const MILLISECONDS: &str = "ms";

/// The measurements from which one sample is taken.
#[derive(Debug, Clone, Default)]
pub struct Measurements {
    /// The activity since the previous sample.
    pub activity: Activity,
    /// The replica lag, if known.
    pub replica_lag: Option<Duration>,
    /// The resident memory.
    pub resident_bytes: u64,
    /// The size of the undelivered hints.
    pub hint_bytes: u64,
    /// The size of the data.
    pub data_bytes: u64,
    /// The free disk space.
    pub disk_free_bytes: u64,
    /// The compaction backlog.
    pub compaction_pending_bytes: u64,
    /// The number of client connections.
    pub connections: u64,
}

/// The definition of a series.
#[derive(Debug, Clone, Copy)]
pub struct SeriesDefinition {
    /// The name by which a query selects the series.
    pub name: &'static str,
    /// The Prometheus query for the same measurement.
    pub promql: &'static str,
    unit: &'static str,
    value: fn(&Measurements) -> Option<f64>,
}

macro_rules! percentile {
    ($name:literal, $quantile:literal, $buckets:literal, $latency:ident . $field:ident) => {
        SeriesDefinition {
            name: $name,
            unit: MILLISECONDS,
            promql: concat!(
                "1000 * max(histogram_quantile(",
                $quantile,
                ", sum by (instance, le) (rate(",
                $buckets,
                "[1m]))))"
            ),
            value: |now| millis(&now.activity.$latency, now.activity.$latency.$field),
        }
    };
}

// These follow the macro, which they use.
mod copies;
mod stored;
mod tables;

fn millis(latency: &Latency, micros: u64) -> Option<f64> {
    (latency.count > 0).then(|| micros as f64 / 1e3)
}

const fn series(
    name: &'static str,
    unit: &'static str,
    promql: &'static str,
    value: fn(&Measurements) -> Option<f64>,
) -> SeriesDefinition {
    SeriesDefinition {
        name,
        promql,
        unit,
        value,
    }
}

/// All series.
pub const SERIES: [SeriesDefinition; 19] = [
    series(
        "requests",
        "per_second",
        "sum(rate(quorate_requests_total[1m]))",
        |now| Some(now.activity.per_second(now.activity.requests)),
    ),
    series(
        "reads",
        "per_second",
        r#"sum(rate(quorate_requests_total{operation="read"}[1m]))"#,
        |now| Some(now.activity.reads.per_second),
    ),
    series(
        "writes",
        "per_second",
        r#"sum(rate(quorate_requests_total{operation=~"write|conditional"}[1m]))"#,
        |now| Some(now.activity.writes.per_second),
    ),
    series(
        "errors",
        "per_second",
        r#"sum(rate(quorate_requests_total{result=~"overloaded|timeout|failed|unavailable|refused"}[1m]))"#,
        |now| {
            let activity = &now.activity;
            Some(activity.per_second(activity.errors + activity.refusals))
        },
    ),
    percentile!(
        "read_p50",
        "0.5",
        r#"quorate_request_duration_seconds_bucket{operation="read"}"#,
        reads.p50_micros
    ),
    percentile!(
        "read_p99",
        "0.99",
        r#"quorate_request_duration_seconds_bucket{operation="read"}"#,
        reads.p99_micros
    ),
    percentile!(
        "write_p50",
        "0.5",
        r#"quorate_request_duration_seconds_bucket{operation=~"write|conditional"}"#,
        writes.p50_micros
    ),
    percentile!(
        "write_p99",
        "0.99",
        r#"quorate_request_duration_seconds_bucket{operation=~"write|conditional"}"#,
        writes.p99_micros
    ),
    percentile!(
        "replica_read_p99",
        "0.99",
        r#"quorate_replica_duration_seconds_bucket{operation="read"}"#,
        replica_reads.p99_micros
    ),
    percentile!(
        "replica_write_p99",
        "0.99",
        r#"quorate_replica_duration_seconds_bucket{operation="write"}"#,
        replica_writes.p99_micros
    ),
    percentile!(
        "sync_p99",
        "0.99",
        "quorate_log_sync_duration_seconds_bucket",
        log_syncs.p99_micros
    ),
    series(
        "replica_lag",
        MILLISECONDS,
        "1000 * max(quorate_replica_lag_seconds)",
        |now| now.replica_lag.map(|lag| lag.as_secs_f64() * 1e3),
    ),
    series(
        "cpu",
        "cores",
        r#"sum(rate(process_cpu_seconds_total{job="quorate"}[1m]))"#,
        |now| Some(now.activity.cpu_cores),
    ),
    series(
        "memory",
        "bytes",
        r#"sum(process_resident_memory_bytes{job="quorate"})"#,
        |now| Some(now.resident_bytes as f64),
    ),
    series(
        "hints",
        "bytes",
        "sum(quorate_hints_waiting_bytes)",
        |now| Some(now.hint_bytes as f64),
    ),
    series(
        "data",
        "bytes",
        r#"sum(quorate_table_bytes) + sum(quorate_memory_bytes{use="memtables"})"#,
        |now| Some(now.data_bytes as f64),
    ),
    series(
        "disk_free",
        "bytes",
        "sum(quorate_disk_free_bytes)",
        |now| Some(now.disk_free_bytes as f64),
    ),
    series(
        "compaction_pending",
        "bytes",
        "sum(quorate_compaction_pending_bytes)",
        |now| Some(now.compaction_pending_bytes as f64),
    ),
    series("connections", "count", "sum(quorate_connections)", |now| {
        Some(now.connections as f64)
    }),
];

type Values = Box<[Option<f32>]>;

/// The series of a store, and the numbers and lengths of the samples that it keeps.
#[derive(Debug)]
struct Layout {
    series: &'static [SeriesDefinition],
    fine_samples: usize,
    coarse_samples: usize,
    coarse_millis: i64,
    weekly_samples: usize,
    weekly_millis: i64,
}

static NODE_LAYOUT: Layout = Layout {
    series: &SERIES,
    fine_samples: FINE_SAMPLES,
    coarse_samples: COARSE_SAMPLES,
    coarse_millis: 60_000,
    weekly_samples: WEEKLY_SAMPLES,
    weekly_millis: HOUR_MILLIS / 2,
};

/// The values of all series during an interval, in milliseconds of the monotonic clock.
#[derive(Debug)]
struct Sample {
    start: i64,
    end: i64,
    values: Values,
}

/// The recorded samples of one node or table.
#[derive(Debug)]
pub struct HistoryStore {
    layout: &'static Layout,
    fine: VecDeque<Sample>,
    coarse: VecDeque<Sample>,
    weekly: VecDeque<Sample>,
}

impl Default for HistoryStore {
    fn default() -> Self {
        Self::new(&NODE_LAYOUT)
    }
}

impl HistoryStore {
    const fn new(layout: &'static Layout) -> Self {
        Self {
            layout,
            fine: VecDeque::new(),
            coarse: VecDeque::new(),
            weekly: VecDeque::new(),
        }
    }

    /// Records the measurements of the interval from `start` to `end`.
    pub fn record(&mut self, start: Monotonic, end: Monotonic, measurements: &Measurements) {
        let values = self
            .layout
            .series
            .iter()
            .map(|series| (series.value)(measurements).map(|value| value as f32));
        self.add(Sample {
            start: millis_of(start),
            end: millis_of(end),
            values: values.collect(),
        });
    }

    fn add(&mut self, sample: Sample) {
        let layout = self.layout;
        if let Some(coarse) = summarize(
            layout,
            &self.fine,
            &self.coarse,
            layout.coarse_millis,
            &sample,
        ) {
            if let Some(weekly) = summarize(
                layout,
                &self.coarse,
                &self.weekly,
                layout.weekly_millis,
                &coarse,
            ) {
                push(&mut self.weekly, weekly, layout.weekly_samples);
            }
            push(&mut self.coarse, coarse, layout.coarse_samples);
        }
        push(&mut self.fine, sample, layout.fine_samples);
    }

    /// Returns the change of a series per hour, over up to the last hour.
    pub fn trend_per_hour(&self, name: &str) -> Option<f64> {
        let index = self
            .layout
            .series
            .iter()
            .position(|series| series.name == name)?;
        let last = self.fine.back()?;
        let first = self
            .fine
            .iter()
            .find(|sample| last.end - sample.end <= HOUR_MILLIS)?;
        let millis = last.end - first.end;
        let change = (*last.values.get(index)?)? - (*first.values.get(index)?)?;
        (millis >= TREND_MILLIS_MIN).then(|| f64::from(change) * HOUR_MILLIS as f64 / millis as f64)
    }

    /// Returns the series that a query selects, for the node at `address`. `now_millis` is the time of the
    /// reporting node's wall clock at `now`.
    pub fn query(
        &self,
        query: &ReportQuery,
        address: &str,
        now: Monotonic,
        now_millis: u64,
    ) -> History {
        let window = u64::from(query.window_secs.clamp(1, RETENTION_SECS)) * 1_000;
        let step = window.div_ceil(POINTS_MAX).next_multiple_of(SAMPLE_MILLIS);
        let count = window.div_ceil(step);
        let last = now_millis.saturating_sub(COMPLETE_MILLIS) / step;
        let start_millis = last.saturating_sub(count - 1) * step;
        let first = millis_of(now) - (now_millis - start_millis) as i64;
        let points: Vec<Values> = (0..count)
            .map(|point| self.point(first + (point * step) as i64, step as i64))
            .collect();
        let selected =
            self.layout.series.iter().enumerate().filter(|(_, series)| {
                query.series.is_empty() || query.series.contains(series.name)
            });
        let series = selected.map(|(index, series)| {
            let values: Vec<_> = points.iter().map(|point| *point.get(index)?).collect();
            let mut nodes = BTreeMap::new();
            nodes.extend(query.per_node.then(|| (address.to_owned(), values.clone())));
            Series {
                name: series.name.to_owned(),
                unit: series.unit.to_owned(),
                promql: series.promql.to_owned(),
                values,
                nodes,
            }
        });
        History {
            start_millis,
            step_millis: step,
            series: series.collect(),
            copied: Vec::new(),
        }
    }

    /// Computes a point from the finest samples that reach back to its start, or that no others precede.
    fn point(&self, start: i64, length: i64) -> Values {
        let oldest =
            |samples: &VecDeque<Sample>| samples.front().map_or(i64::MAX, |sample| sample.start);
        let mut samples = &self.fine;
        for longer in [&self.coarse, &self.weekly] {
            if start < oldest(samples) && oldest(longer) < oldest(samples) {
                samples = longer;
            }
        }
        aggregate(self.layout, samples, start, start + length)
    }
}

/// Combines the `samples` that `summaries` lacks, if `next` starts at least `millis` after the first of them.
///
/// Summaries therefore start at least `millis` apart, so frequent restarts do not shorten the time that they cover, and
/// none spans a long downtime.
fn summarize(
    layout: &Layout,
    samples: &VecDeque<Sample>,
    summaries: &VecDeque<Sample>,
    millis: i64,
    next: &Sample,
) -> Option<Sample> {
    let summarized_until = summaries.back().map_or(i64::MIN, |summary| summary.end);
    let first = samples.partition_point(|sample| sample.start < summarized_until);
    let start = samples.get(first)?.start;
    let end = samples.back()?.end;
    (next.start - start >= millis).then(|| Sample {
        start,
        end,
        values: aggregate(layout, samples, start, end),
    })
}

fn millis_of(time: Monotonic) -> i64 {
    time.since(Monotonic::default()).as_millis() as i64
}

fn push(samples: &mut VecDeque<Sample>, sample: Sample, capacity: usize) {
    if samples.len() == capacity {
        samples.pop_front();
    }
    samples.push_back(sample);
}

/// Combines the samples that overlap an interval: durations by their maximum, other values by their mean over time.
fn aggregate(layout: &Layout, samples: &VecDeque<Sample>, start: i64, end: i64) -> Values {
    let first = samples.partition_point(|sample| sample.end <= start);
    let values = layout.series.iter().enumerate().map(|(index, series)| {
        let (mut sum, mut weight, mut highest) = (0.0, 0.0, 0.0_f32);
        for sample in samples
            .range(first..)
            .take_while(|sample| sample.start < end)
        {
            if let Some(Some(value)) = sample.values.get(index) {
                let overlap = (sample.end.min(end) - sample.start.max(start)) as f64;
                sum += f64::from(*value) * overlap;
                weight += overlap;
                highest = highest.max(*value);
            }
        }
        let is_duration = series.unit == MILLISECONDS;
        (weight > 0.0).then(|| {
            if is_duration {
                highest
            } else {
                (sum / weight) as f32
            }
        })
    });
    values.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(secs: u64) -> Monotonic {
        Monotonic::default().after(Duration::from_secs(secs))
    }

    /// Returns a store with `count` samples from `first_secs` on, whose connections and lag `value` gives.
    fn store(first_secs: u64, count: u64, value: fn(u64) -> u64) -> HistoryStore {
        let mut store = HistoryStore::default();
        for number in 0..count {
            let measurements = Measurements {
                connections: value(number),
                replica_lag: Some(Duration::from_secs(value(number))),
                ..Measurements::default()
            };
            let start = first_secs + 5 * number;
            store.record(at(start), at(start + 5), &measurements);
        }
        store
    }

    fn values(store: &HistoryStore, series: &str, window: &str, now_secs: u64) -> Vec<Option<f32>> {
        let query =
            ReportQuery::parse("history", [("series", series), ("window", window)]).unwrap();
        store
            .query(&query, "a", at(now_secs), 864_000_000)
            .series
            .remove(0)
            .values
    }

    #[test]
    fn samples_are_placed_by_their_age() {
        for first_secs in [0, 1_234] {
            let store = store(first_secs, 4, |number| number);
            assert_eq!(
                values(&store, "connections", "30", first_secs + 20),
                [None, None, None, Some(0.0), Some(1.0), Some(2.0)]
            );
            assert_eq!(values(&store, "read_p99", "30", first_secs + 20), [None; 6]);
        }
    }

    #[test]
    fn a_week_is_kept_in_bounded_space() {
        let store = store(0, 125_000, |_| 2);
        assert_eq!(store.weekly.len(), WEEKLY_SAMPLES);
        assert_eq!(
            values(&store, "connections", "604800", 625_000)[1..],
            [Some(2.0); 179]
        );
    }

    #[test]
    fn trend_needs_five_minutes_of_samples() {
        let trend = |count| store(0, count, |number| number).trend_per_hour("connections");
        assert_eq!(trend(60), None);
        assert_eq!(trend(61), Some(720.0));
        assert_eq!(trend(2_000), Some(720.0));
    }

    #[test]
    fn a_day_is_kept_in_bounded_space_with_its_latency_spikes() {
        let store = store(0, 20_160, |number| if number % 12 == 3 { 24 } else { 0 });
        assert_eq!(
            (store.fine.len(), store.coarse.len()),
            (FINE_SAMPLES, COARSE_SAMPLES)
        );
        assert_eq!(
            values(&store, "connections", "86400", 100_800),
            [Some(2.0); 180]
        );
        assert_eq!(
            values(&store, "replica_lag", "86400", 100_800),
            [Some(24_000.0); 180]
        );
    }
}
