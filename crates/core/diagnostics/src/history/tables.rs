//! The time series of the most recently used tables: 15 minutes at intervals of 5 seconds, one day at 5 minutes, and
//! one week at an hour.

use super::{HistoryStore, Layout, MILLISECONDS, Measurements, SeriesDefinition, millis, series};
use crate::{History, ReportQuery};
use quorate_types::{Monotonic, TableId};
use std::collections::BTreeMap;

/// The number of tables for which a node keeps series.
const TABLES_MAX: usize = 100;

/// The series of a table. In their queries, `$table` stands for its labels.
pub const TABLE_SERIES: [SeriesDefinition; 4] = [
    series(
        "reads",
        "per_second",
        r#"sum(rate(quorate_table_duration_seconds_count{$table,operation="read"}[1m]))"#,
        |now| Some(now.activity.reads.per_second),
    ),
    series(
        "writes",
        "per_second",
        r#"sum(rate(quorate_table_duration_seconds_count{$table,operation="write"}[1m]))"#,
        |now| Some(now.activity.writes.per_second),
    ),
    percentile!(
        "read_p99",
        "0.99",
        r#"quorate_table_duration_seconds_bucket{$table,operation="read"}"#,
        reads.p99_micros
    ),
    percentile!(
        "write_p99",
        "0.99",
        r#"quorate_table_duration_seconds_bucket{$table,operation="write"}"#,
        writes.p99_micros
    ),
];

static LAYOUT: Layout = Layout {
    series: &TABLE_SERIES,
    fine_samples: 180,
    coarse_samples: 288,
    coarse_millis: 300_000,
    weekly_samples: 168,
    weekly_millis: 3_600_000,
};

#[derive(Debug)]
struct TableHistory {
    store: HistoryStore,
    last_used: Monotonic,
}

/// The series of the tables whose requests one node has coordinated.
#[derive(Debug, Default)]
pub struct TableHistories(BTreeMap<TableId, TableHistory>);

impl TableHistories {
    /// Records a table's interval from `start` to `end`. If there are too many tables, a used one replaces the one
    /// that has been idle for the longest time.
    pub fn record(
        &mut self,
        table: TableId,
        start: Monotonic,
        end: Monotonic,
        measurements: &Measurements,
    ) {
        let activity = &measurements.activity;
        let is_used = activity.reads.count + activity.writes.count > 0;
        let has_entry = self.0.contains_key(&table) || is_used && self.make_space(start);
        if !has_entry {
            return;
        }
        let history = self.0.entry(table).or_insert(TableHistory {
            store: HistoryStore::new(&LAYOUT),
            last_used: end,
        });
        history.store.record(start, end, measurements);
        if is_used {
            history.last_used = end;
        }
    }

    pub(super) fn stores(&self) -> impl Iterator<Item = (TableId, &HistoryStore)> {
        self.0
            .iter()
            .map(|(table, history)| (*table, &history.store))
    }

    /// Returns the store of a table that this run has not used yet, unless there are too many tables.
    pub(super) fn idle_store(&mut self, table: TableId) -> Option<&mut HistoryStore> {
        if self.0.len() >= TABLES_MAX {
            return None;
        }
        let history = self.0.entry(table).or_insert(TableHistory {
            store: HistoryStore::new(&LAYOUT),
            last_used: Monotonic::default(),
        });
        Some(&mut history.store)
    }

    /// Returns whether another table fits, if necessary in place of one that was last used before `start`.
    fn make_space(&mut self, start: Monotonic) -> bool {
        if self.0.len() < TABLES_MAX {
            return true;
        }
        let idlest = self
            .0
            .iter()
            .map(|(table, history)| (history.last_used, *table))
            .min();
        match idlest {
            Some((last_used, table)) if last_used < start => self.0.remove(&table).is_some(),
            _ => false,
        }
    }

    /// Like [`HistoryStore::query`], for the table that the query names.
    pub fn query(
        &self,
        table: TableId,
        query: &ReportQuery,
        address: &str,
        now: Monotonic,
        now_millis: u64,
    ) -> History {
        let empty = HistoryStore::new(&LAYOUT);
        let store = self.0.get(&table).map_or(&empty, |history| &history.store);
        let mut history = store.query(query, address, now, now_millis);
        let labels = format!(
            "keyspace={:?},table={:?}",
            query.keyspace.as_deref().unwrap_or_default(),
            query.table.as_deref().unwrap_or_default()
        );
        for series in &mut history.series {
            series.promql = series.promql.replace("$table", &labels);
        }
        history
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Latency;
    use uuid::Uuid;

    #[test]
    fn used_table_replaces_only_an_idle_one() {
        let table = |number| TableId(Uuid::from_u128(number));
        let mut used = Measurements::default();
        used.activity.reads = Latency::new(vec![(128, 5)], 500, 5.0);
        let mut histories = TableHistories::default();
        for (start, numbers) in [(0, 0..150), (5, 1..150), (10, 1..150)] {
            for number in numbers {
                histories.record(table(number), Monotonic(start), Monotonic(start + 5), &used);
            }
        }
        assert!(histories.0.keys().copied().eq((1..=100).map(table)));
    }
}
