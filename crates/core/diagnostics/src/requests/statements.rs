//! Statistics of sampled requests, grouped by their table and redacted text.

use super::windows::Windows;
use crate::Latency;
use quorate_types::{Monotonic, TableId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of statements in one window.
const STATEMENTS_MAX: usize = 1_000;
pub(super) const WINDOW_SECS: u64 = 60;

/// The executions of a statement in the last one to two minutes. All counts but `samples` are estimated totals.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StatementStats {
    /// The redacted text.
    pub statement: String,
    /// The keyspace of `table`.
    pub keyspace: String,
    /// The first table that the statement reads or writes, or an empty string.
    pub table: String,
    /// The length of the period.
    pub window_secs: u64,
    /// The number of requests that were sampled.
    pub samples: u64,
    /// The number, rate and latency of the calls. Each page of a result is one call.
    pub calls: Latency,
    /// The sum of their durations.
    pub total_micros: u64,
    /// The estimated part of it that was spent waiting for other requests, disks or the network.
    pub waiting_micros: u64,
    /// The calls that failed.
    pub errors: u64,
    /// The live rows that were examined. A row counts once, however many replicas read it.
    pub rows_scanned: u64,
    /// The rows in the responses.
    pub rows_returned: u64,
    /// The tombstones that were read.
    pub tombstones: u64,
    /// The most tombstones that one call read.
    pub tombstones_max: u64,
    /// Whether the statement needs `ALLOW FILTERING`.
    pub filtering: bool,
    /// The calls that sent the text instead of a prepared statement's id.
    pub unprepared: u64,
    /// The calls for one partition whose coordinator was not a replica of it.
    pub not_token_aware: u64,
}

impl StatementStats {
    /// Adds the statistics of the same statement on another node.
    pub fn merge(&mut self, other: &Self) {
        self.window_secs = self.window_secs.max(other.window_secs);
        self.samples += other.samples;
        self.calls.merge(&other.calls);
        self.total_micros += other.total_micros;
        self.waiting_micros += other.waiting_micros;
        self.tombstones_max = self.tombstones_max.max(other.tombstones_max);
        self.errors += other.errors;
        self.rows_scanned += other.rows_scanned;
        self.rows_returned += other.rows_returned;
        self.tombstones += other.tombstones;
        self.filtering |= other.filtering;
        self.unprepared += other.unprepared;
        self.not_token_aware += other.not_token_aware;
    }

    /// Returns the time that the calls did not spend waiting.
    pub const fn work_micros(&self) -> u64 {
        self.total_micros.saturating_sub(self.waiting_micros)
    }

    /// Returns the inefficiencies that apply to more than a tenth of the calls.
    pub fn notes(&self) -> Vec<&'static str> {
        let is_common = |calls: u64| calls > self.calls.count / 10;
        let notes = [
            self.filtering.then_some("filtering"),
            is_common(self.unprepared).then_some("unprepared"),
            is_common(self.not_token_aware).then_some("not token-aware"),
        ];
        notes.into_iter().flatten().collect()
    }
}

/// One sampled request. The fields correspond to those of [`StatementStats`].
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct StatementSample<'a> {
    /// The redacted text.
    pub statement: Arc<str>,
    /// The id, keyspace and name of the table.
    pub table: Option<(TableId, &'a str, &'a str)>,
    /// The number of requests that it represents.
    pub weight: u64,
    /// Its duration.
    pub micros: u64,
    /// The part of it that was spent waiting.
    pub waiting_micros: u64,
    /// The live rows that were examined.
    pub rows_scanned: u64,
    /// The rows in the response.
    pub rows_returned: u64,
    /// The tombstones that were read.
    pub tombstones: u64,
    /// Whether it returned an error.
    pub failed: bool,
    /// Whether it needs `ALLOW FILTERING`.
    pub filtering: bool,
    /// Whether it sent the statement's text.
    pub unprepared: bool,
    /// Whether its coordinator was not a replica of its only partition.
    pub not_token_aware: bool,
}

type Key = (Option<TableId>, Arc<str>);

/// The statement statistics of one coordinator. A clone shares the entries until they change.
#[derive(Debug, Clone, Default)]
pub struct Statements(Windows<BTreeMap<Key, Arc<StatementStats>>, WINDOW_SECS>);

impl Statements {
    /// Adds a sample. A full window evicts the eighth of its statements that took the least time.
    pub fn record(&mut self, now: Monotonic, sample: StatementSample<'_>) {
        let window = self.0.current(now);
        let key = (sample.table.map(|(id, ..)| id), sample.statement);
        if window.len() >= STATEMENTS_MAX && !window.contains_key(&key) {
            let mut totals: Vec<u64> = window.values().map(|stats| stats.total_micros).collect();
            let cutoff = *totals.select_nth_unstable(STATEMENTS_MAX / 8).1;
            window.retain(|_, stats| stats.total_micros > cutoff);
        }
        let stats = Arc::make_mut(window.entry(key).or_insert_with(|| {
            let (keyspace, table) = sample
                .table
                .map_or(("", ""), |(_, keyspace, name)| (keyspace, name));
            Arc::new(StatementStats {
                keyspace: keyspace.to_owned(),
                table: table.to_owned(),
                ..StatementStats::default()
            })
        }));
        let weight = sample.weight;
        stats.samples += 1;
        stats.total_micros += weight * sample.micros;
        stats.waiting_micros += weight * sample.waiting_micros;
        stats.tombstones_max = stats.tombstones_max.max(sample.tombstones);
        stats.errors += weight * u64::from(sample.failed);
        stats.rows_scanned += weight * sample.rows_scanned;
        stats.rows_returned += weight * sample.rows_returned;
        stats.tombstones += weight * sample.tombstones;
        stats.filtering |= sample.filtering;
        stats.unprepared += weight * u64::from(sample.unprepared);
        stats.not_token_aware += weight * u64::from(sample.not_token_aware);
        let (buckets, bound) = (&mut stats.calls.buckets, bucket_bound(sample.micros));
        let index = buckets.partition_point(|(other, _)| *other < bound);
        match buckets.get_mut(index) {
            Some((other, count)) if *other == bound => *count += weight,
            _ => buckets.insert(index, (bound, weight)),
        }
    }

    /// Returns the statistics, most time-consuming first.
    pub fn into_report(mut self, now: Monotonic) -> Vec<StatementStats> {
        let (windows, secs) = self.0.recent(now);
        let mut sums = BTreeMap::<&Key, StatementStats>::new();
        for (key, stats) in windows.flatten() {
            let stats = StatementStats {
                statement: key.1.to_string(),
                window_secs: secs.round() as u64,
                calls: Latency::new(stats.calls.buckets.clone(), stats.total_micros, secs),
                ..StatementStats::clone(stats)
            };
            sums.entry(key)
                .and_modify(|sum| sum.merge(&stats))
                .or_insert(stats);
        }
        let mut all: Vec<_> = sums.into_values().collect();
        all.sort_by_key(|stats| std::cmp::Reverse(stats.total_micros));
        all.truncate(STATEMENTS_MAX);
        all
    }

    /// Returns the start and the statistics of the current window.
    pub(super) fn open_window(&mut self, now: Monotonic) -> (Monotonic, Vec<StatementStats>) {
        let (start, _, current) = self.0.split(now);
        (start, entries_of(current))
    }

    /// Returns the statistics of the window before the current one, unless that had no requests.
    pub(super) fn closed_window(&mut self, now: Monotonic) -> Option<Vec<StatementStats>> {
        let (_, previous, _) = self.0.split(now);
        previous.map(entries_of)
    }
}

fn entries_of(window: &BTreeMap<Key, Arc<StatementStats>>) -> Vec<StatementStats> {
    let entries = window.iter().map(|((_, text), stats)| StatementStats {
        statement: text.to_string(),
        calls: Latency::new(stats.calls.buckets.clone(), stats.total_micros, 0.0),
        ..StatementStats::clone(stats)
    });
    entries.collect()
}

/// Rounds a duration up to one of four bounds per power of two.
fn bucket_bound(micros: u64) -> u64 {
    let micros = micros.max(16);
    micros.next_multiple_of(1 << (micros.ilog2() - 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(text: &str, weight: u64, micros: u64) -> StatementSample<'static> {
        StatementSample {
            statement: text.into(),
            weight,
            micros,
            rows_scanned: 3,
            ..StatementSample::default()
        }
    }

    #[test]
    fn samples_of_both_windows_count_by_their_weight() {
        let mut statements = Statements::default();
        statements.record(
            Monotonic(0),
            StatementSample {
                unprepared: true,
                ..sample("a", 199, 1_000)
            },
        );
        let outlier = StatementSample {
            failed: true,
            not_token_aware: true,
            ..sample("a", 1, 1 << 20)
        };
        statements.record(Monotonic(70_000_000), outlier);
        let stats = statements
            .clone()
            .into_report(Monotonic(100_000_000))
            .remove(0);
        assert_eq!(
            (
                stats.samples,
                stats.calls.count,
                stats.errors,
                stats.rows_scanned
            ),
            (2, 200, 1, 600)
        );
        assert_eq!(
            (stats.calls.p99_micros, stats.calls.max_micros),
            (1_024, 1 << 20)
        );
        assert!((stats.calls.per_second - 2.0).abs() < 1e-9, "{stats:?}");
        assert_eq!(stats.notes(), ["unprepared"]);
        assert!(statements.into_report(Monotonic(180_000_000)).is_empty());
    }

    #[test]
    fn many_distinct_statements_do_not_evict_an_expensive_one() {
        let (mut statements, now) = (Statements::default(), Monotonic(0));
        statements.record(now, sample("scan", 1, 900_000));
        for number in 0..5_000_u64 {
            statements.record(now, sample(&number.to_string(), 1, number % 100));
            assert!(statements.0.current(now).len() <= STATEMENTS_MAX);
        }
        assert_eq!(statements.into_report(now)[0].statement, "scan");
    }

    #[test]
    fn bucket_overstates_a_duration_by_at_most_a_quarter() {
        for micros in 16..100_000 {
            assert!(
                (micros..=micros + micros / 4).contains(&bucket_bound(micros)),
                "{micros}"
            );
        }
    }
}
