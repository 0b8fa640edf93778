//! The statement statistics of the last day by hour, and of the last week by day.
//!
//! The history takes each window of [`Statements`] when that has closed, so it costs a request nothing.

use super::statements::WINDOW_SECS;
use super::{StatementStats, Statements};
use crate::Latency;
use quorate_types::Monotonic;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

const HOUR_SECS: u64 = 3_600;
const DAY_SECS: u64 = 86_400;
/// The periods that a window of a day, or of a week, can touch.
const HOURS_MAX: usize = 25;
const DAYS_MAX: usize = 8;
/// The number of statements of the current period. It is higher, so that a new statement can catch up.
const CURRENT_STATEMENTS_MAX: usize = 300;
/// The number of statements of a period that has ended.
const PAST_STATEMENTS_MAX: usize = 100;

/// The statements of one hour or day of UTC.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Period {
    /// The start of the first window that was added, in seconds since 1970.
    first_secs: u64,
    /// Most time-consuming first.
    statements: Vec<StatementStats>,
}

/// The statement history of one coordinator.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StatementHistory {
    hours: VecDeque<Period>,
    days: VecDeque<Period>,
    /// The window that was still open at the last update, and which the periods therefore lack.
    open: Period,
    /// The end of the last window that the periods have.
    #[serde(skip)]
    closed_at: Option<Monotonic>,
}

impl StatementHistory {
    /// Takes the new statistics. It must be called at least once a minute. `now_secs` is the wall clock time at `now`.
    pub fn update(&mut self, mut recent: Statements, now: Monotonic, now_secs: u64) {
        let (open_since, open) = recent.open_window(now);
        let first_secs = now_secs.saturating_sub(now.since(open_since).as_secs());
        if self.closed_at != Some(open_since)
            && let Some(statements) = recent.closed_window(now)
        {
            self.closed_at = Some(open_since);
            self.add(&Period {
                first_secs: first_secs.saturating_sub(WINDOW_SECS),
                statements,
            });
        }
        self.open = Period {
            first_secs,
            statements: sum(&open, CURRENT_STATEMENTS_MAX),
        };
    }

    fn add(&mut self, window: &Period) {
        if !window.statements.is_empty() {
            add_to(&mut self.hours, window, HOUR_SECS, HOURS_MAX);
            add_to(&mut self.days, window, DAY_SECS, DAYS_MAX);
        }
    }

    /// Returns the statements of all periods that the last `window_secs` touch, most time-consuming first.
    pub fn report(&self, window_secs: u32, now_secs: u64) -> Vec<StatementStats> {
        let window_secs = u64::from(window_secs);
        let (periods, length) = if window_secs <= DAY_SECS {
            (&self.hours, HOUR_SECS)
        } else {
            (&self.days, DAY_SECS)
        };
        let first = now_secs.saturating_sub(window_secs) / length;
        let selected = periods
            .iter()
            .chain([&self.open])
            .filter(|period| period.first_secs / length >= first && !period.statements.is_empty());
        let since = selected.clone().map(|period| period.first_secs).min();
        let secs = now_secs.saturating_sub(since.unwrap_or(now_secs)).max(1);
        let mut statements = sum(selected.flat_map(|period| &period.statements), usize::MAX);
        for stats in &mut statements {
            let buckets = std::mem::take(&mut stats.calls.buckets);
            stats.calls = Latency::new(buckets, stats.total_micros, secs as f64);
            stats.window_secs = secs;
        }
        statements
    }

    /// Returns the history as JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("the keys of all maps are strings")
    }

    /// Parses the history of an earlier run, and closes its open window.
    pub fn from_json(json: &[u8]) -> Result<Self, serde_json::Error> {
        let mut history: Self = serde_json::from_slice(json)?;
        let open = std::mem::take(&mut history.open);
        history.add(&open);
        Ok(history)
    }
}

fn add_to(periods: &mut VecDeque<Period>, window: &Period, length: u64, periods_max: usize) {
    let number = window.first_secs / length;
    // Any other number begins a period, so a clock that was once far ahead does not capture all later windows.
    let is_current = periods
        .back()
        .is_some_and(|last| last.first_secs / length == number);
    if !is_current {
        if let Some(ended) = periods.back_mut() {
            ended.statements.truncate(PAST_STATEMENTS_MAX);
            ended.statements.shrink_to_fit();
        }
        periods.push_back(Period {
            first_secs: window.first_secs,
            statements: Vec::new(),
        });
        periods.drain(..periods.len().saturating_sub(periods_max));
    }
    if let Some(current) = periods.back_mut() {
        let both = current.statements.iter().chain(&window.statements);
        current.statements = sum(both, CURRENT_STATEMENTS_MAX);
    }
}

/// Merges the entries of each statement, and returns the `limit` most time-consuming.
fn sum<'a>(
    entries: impl IntoIterator<Item = &'a StatementStats>,
    limit: usize,
) -> Vec<StatementStats> {
    let mut sums = BTreeMap::<_, StatementStats>::new();
    for stats in entries {
        sums.entry((&stats.keyspace, &stats.table, &stats.statement))
            .and_modify(|sum| sum.merge(stats))
            .or_insert_with(|| stats.clone());
    }
    let mut statements: Vec<_> = sums.into_values().collect();
    statements.sort_by_key(|stats| Reverse(stats.total_micros));
    statements.truncate(limit);
    statements
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::StatementSample;

    const START_SECS: u64 = 20_000 * DAY_SECS;
    const WEEK: u32 = 604_800;

    #[derive(Default)]
    struct Coordinator {
        recent: Statements,
        history: StatementHistory,
    }

    impl Coordinator {
        fn execute(&mut self, secs: u64, text: &str, micros: u64) {
            let sample = StatementSample {
                statement: text.into(),
                weight: 1,
                micros,
                ..StatementSample::default()
            };
            self.recent.record(Monotonic(secs * 1_000_000), sample);
        }

        fn update(&mut self, secs: u64) {
            let now = Monotonic(secs * 1_000_000);
            self.history
                .update(self.recent.clone(), now, START_SECS + secs);
        }
    }

    #[test]
    fn each_call_counts_once_across_windows_idle_times_and_a_restart() {
        let mut node = Coordinator::default();
        let mut calls = 0;
        for secs in (0..1_000).step_by(5) {
            if !(200..500).contains(&secs) {
                node.execute(secs, "a", 100);
                calls += 1;
            }
            node.update(secs);
            let report = node.history.report(3_600, START_SECS + secs);
            assert_eq!(report[0].calls.count, calls, "at {secs}");
        }
        let restored = StatementHistory::from_json(node.history.to_json().as_bytes()).unwrap();
        for window in [3_600, WEEK] {
            let stats = restored.report(window, START_SECS + 1_400).remove(0);
            assert_eq!((stats.calls.count, stats.window_secs), (calls, 1_400));
            assert_eq!(stats.calls.mean_micros, 100);
        }
        assert_eq!(restored.report(WEEK, START_SECS + 9 * DAY_SECS), []);
    }

    #[test]
    fn week_of_distinct_statements_is_bounded_and_keeps_the_expensive_one() {
        let mut node = Coordinator::default();
        let end = 10 * DAY_SECS;
        for secs in (0..end).step_by(4 * HOUR_SECS as usize) {
            node.execute(secs, "scan", 900_000);
            for number in 0..400 {
                node.execute(secs, &format!("{secs} {number}"), 100);
            }
            node.update(secs + 60);
        }
        let history = &node.history;
        assert_eq!(
            (history.hours.len(), history.days.len()),
            (HOURS_MAX, DAYS_MAX)
        );
        let week = history.report(WEEK, START_SECS + end);
        assert!(week.len() <= 6 * PAST_STATEMENTS_MAX + CURRENT_STATEMENTS_MAX);
        assert_eq!((&*week[0].statement, week[0].calls.count), ("scan", 42));
        assert_eq!(history.report(86_400, START_SECS + end)[0].calls.count, 6);
    }
}
