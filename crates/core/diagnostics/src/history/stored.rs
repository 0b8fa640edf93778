//! The form in which time series outlast a restart.
//!
//! The monotonic clock starts again with each run. A stored sample therefore has its age at the time of saving, and the
//! wall clock gives only the length of the downtime.

use super::{HistoryStore, RETENTION_SECS, Sample, TableHistories, millis_of, push};
use quorate_types::{Monotonic, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The number of samples in [`StoredHistory::recent`], which span a quarter of an hour.
const RECENT_SAMPLES: usize = 180;

/// The milliseconds since the end of a sample, its length in milliseconds, and its values.
#[derive(Debug, Serialize, Deserialize)]
struct StoredSample(u32, u32, Vec<Option<f32>>);

/// The samples of one node or table, each list with the oldest first.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredSeries {
    /// The names of the values, so that another release may have other series.
    names: Vec<String>,
    fine: Vec<StoredSample>,
    coarse: Vec<StoredSample>,
    weekly: Vec<StoredSample>,
}

/// The time series of a node at one time.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredHistory {
    /// That time, in milliseconds since 1970.
    saved_millis: u64,
    node: StoredSeries,
    /// The series of the tables, by table ID.
    tables: BTreeMap<String, StoredSeries>,
}

impl StoredHistory {
    /// Copies all samples. `now_millis` is the wall clock time at `now`.
    pub fn all(
        node: &HistoryStore,
        tables: &TableHistories,
        now: Monotonic,
        now_millis: u64,
    ) -> Self {
        let tables = tables
            .stores()
            .map(|(table, store)| (table.to_string(), StoredSeries::of(store, now)));
        Self {
            saved_millis: now_millis,
            node: StoredSeries::of(node, now),
            tables: tables.collect(),
        }
    }

    /// Copies only the newest samples of the node, which are small enough to be written often.
    pub fn recent(node: &HistoryStore, now: Monotonic, now_millis: u64) -> Self {
        let skipped = node.fine.len().saturating_sub(RECENT_SAMPLES);
        Self {
            saved_millis: now_millis,
            node: StoredSeries {
                names: names_of(node),
                fine: store_samples(node.fine.range(skipped..), now),
                ..StoredSeries::default()
            },
            tables: BTreeMap::new(),
        }
    }

    /// Adds the samples that are newer than those of the stores. The present run began at `opened`, which was
    /// `opened_millis` by the wall clock, and must not have recorded a sample yet.
    pub fn restore(
        &self,
        node: &mut HistoryStore,
        tables: &mut TableHistories,
        opened: Monotonic,
        opened_millis: u64,
    ) {
        // If the clock has been set back, the earlier run is taken to have ended just now.
        let downtime = opened_millis.saturating_sub(self.saved_millis);
        if downtime > u64::from(RETENTION_SECS) * 1_000 {
            return;
        }
        let saved = millis_of(opened) - downtime as i64;
        self.node.restore(node, saved);
        for (id, series) in &self.tables {
            if let Ok(id) = id.parse()
                && let Some(store) = tables.idle_store(TableId(id))
            {
                series.restore(store, saved);
            }
        }
    }

    /// Returns the samples as JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("the keys of all maps are strings")
    }

    /// Parses stored samples.
    pub fn from_json(json: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(json)
    }
}

impl StoredSeries {
    fn of(store: &HistoryStore, now: Monotonic) -> Self {
        Self {
            names: names_of(store),
            fine: store_samples(store.fine.iter(), now),
            coarse: store_samples(store.coarse.iter(), now),
            weekly: store_samples(store.weekly.iter(), now),
        }
    }

    /// `saved` is the time of saving on the present monotonic clock, where it may be negative.
    fn restore(&self, store: &mut HistoryStore, saved: i64) {
        let layout = store.layout;
        let columns: Vec<Option<usize>> = layout
            .series
            .iter()
            .map(|series| self.names.iter().position(|name| name == series.name))
            .collect();
        // Returns the sample unless `samples` already has its middle. Two files differ slightly in their times.
        let next = |samples: &VecDeque<Sample>, stored: &StoredSample| {
            let StoredSample(age, length, values) = stored;
            let end = saved - i64::from(*age);
            let start = end - i64::from(*length);
            let known_until = samples.back().map_or(i64::MIN, |sample| sample.end);
            (start.midpoint(end) > known_until).then(|| Sample {
                start: start.max(known_until),
                end,
                values: columns
                    .iter()
                    .map(|column| *values.get((*column)?)?)
                    .collect(),
            })
        };
        for (samples, stored, capacity) in [
            (&mut store.weekly, &self.weekly, layout.weekly_samples),
            (&mut store.coarse, &self.coarse, layout.coarse_samples),
        ] {
            for stored in stored {
                if let Some(sample) = next(samples, stored) {
                    push(samples, sample, capacity);
                }
            }
        }
        for stored in &self.fine {
            if let Some(sample) = next(&store.fine, stored) {
                store.add(sample);
            }
        }
    }
}

fn names_of(store: &HistoryStore) -> Vec<String> {
    let series = store.layout.series.iter();
    series.map(|series| series.name.to_owned()).collect()
}

fn store_samples<'a>(
    samples: impl Iterator<Item = &'a Sample>,
    now: Monotonic,
) -> Vec<StoredSample> {
    let stored = samples.filter_map(|sample| {
        Some(StoredSample(
            u32::try_from(millis_of(now) - sample.end).ok()?,
            u32::try_from(sample.end - sample.start).ok()?,
            sample.values.to_vec(),
        ))
    });
    stored.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Measurements;
    use crate::{Latency, ReportQuery};
    use uuid::Uuid;

    const TABLE: TableId = TableId(Uuid::from_u128(7));
    /// The wall clock time at which the first run starts.
    const FIRST_MILLIS: u64 = 3_360_000 * 1_000;

    fn at(secs: u64) -> Monotonic {
        Monotonic(secs * 1_000_000)
    }

    #[derive(Default)]
    struct Run {
        node: HistoryStore,
        tables: TableHistories,
    }

    impl Run {
        fn record(&mut self, secs: std::ops::Range<u64>) {
            let mut measurements = Measurements {
                connections: 3,
                ..Measurements::default()
            };
            measurements.activity.reads = Latency::new(vec![(128, 5)], 500, 5.0);
            for start in secs.step_by(5) {
                self.node.record(at(start), at(start + 5), &measurements);
                self.tables
                    .record(TABLE, at(start), at(start + 5), &measurements);
            }
        }

        fn save(&self, secs: u64) -> String {
            let now_millis = FIRST_MILLIS + secs * 1_000;
            StoredHistory::all(&self.node, &self.tables, at(secs), now_millis).to_json()
        }

        fn restore(&mut self, json: &str, opened_millis: u64) {
            let stored = StoredHistory::from_json(json.as_bytes()).unwrap();
            stored.restore(&mut self.node, &mut self.tables, at(0), opened_millis);
        }

        /// Returns the reads of the node and of the table.
        fn reads(&self, window: &str, secs: u64, now_millis: u64) -> [Vec<Option<f32>>; 2] {
            let query =
                ReportQuery::parse("history", [("series", "reads"), ("window", window)]).unwrap();
            [
                self.node.query(&query, "a", at(secs), now_millis),
                self.tables.query(TABLE, &query, "a", at(secs), now_millis),
            ]
            .map(|mut history| history.series.remove(0).values)
        }
    }

    #[test]
    fn week_survives_a_restart_and_the_downtime_stays_a_gap() {
        let mut first = Run::default();
        first.record(0..336_000);
        let opened_millis = FIRST_MILLIS + 504_000 * 1_000;
        let mut second = Run::default();
        second.restore(&first.save(336_000), opened_millis);
        second.record(0..100_800);
        for values in second.reads("604800", 100_800, opened_millis + 100_800 * 1_000) {
            assert_eq!(values[..100], [Some(1.0); 100]);
            assert_eq!(values[101..150], [None; 49]);
            assert_eq!(values[150..], [Some(1.0); 30]);
        }
    }

    #[test]
    fn recent_samples_extend_an_older_file_once() {
        let mut first = Run::default();
        first.record(0..600);
        let all = first.save(600);
        first.record(600..900);
        let recent = StoredHistory::recent(&first.node, at(900), FIRST_MILLIS + 900_003).to_json();
        let mut second = Run::default();
        for json in [&all, &recent] {
            second.restore(json, FIRST_MILLIS + 910_000);
        }
        assert_eq!(second.node.fine.len(), 180);
    }

    #[test]
    fn wrong_clock_puts_no_sample_into_the_present_run() {
        let mut first = Run::default();
        first.record(0..60);
        for (opened_millis, last_end) in [(0, Some(0)), (u64::MAX, None)] {
            let mut second = Run::default();
            second.restore(&first.save(60), opened_millis);
            assert_eq!(second.node.fine.back().map(|sample| sample.end), last_end);
        }
    }

    #[test]
    fn values_are_matched_to_series_by_name() {
        let json = r#"{"node": {"names": ["future", "requests"], "fine": [[0, 5000, [1, 2]]]}}"#;
        let mut run = Run::default();
        run.restore(json, 0);
        assert_eq!(run.node.fine[0].values[..2], [Some(2.0), None]);
    }
}
