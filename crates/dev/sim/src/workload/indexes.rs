//! The index workload: clients query rows by value. The simulated engines have no indexes and scan instead,
//! which gives the same results.

use super::Client;
use crate::history::{Read, Search};
use crate::plan::{COLUMNS, TablePlan};
use crate::statements::Statements;
use quorate_types::ConsistencyLevel;
use quorate_types::sync::lock;

/// Returns the statements that create an index on each column of a table.
pub(crate) fn create_indexes(table: &TablePlan) -> [String; COLUMNS.len()] {
    let name = &table.name;
    COLUMNS.map(|column| format!("CREATE INDEX IF NOT EXISTS ON ks.{name} ({column}) USING 'sai'"))
}

impl Client {
    /// Queries the rows whose values in one or both columns are above or below a threshold. Values grow over
    /// time, so this selects newer or older writes.
    pub(super) async fn search(&mut self) {
        let cluster = self.cluster.clone();
        let plan = cluster.plan();
        let Some(mut selection) =
            Statements::new(plan).select_all(self.rng.index(plan.tables.len()))
        else {
            return;
        };
        let untested = self.rng.index(2 * COLUMNS.len() + 1);
        let wanted = std::array::from_fn(|column| {
            let border = (self.rng.between(self.values / 2, self.values) << 8) as i64;
            let is_newer = self.rng.chance(0.7);
            (column != untested).then_some(if is_newer {
                border..=i64::MAX
            } else {
                0..=border
            })
        });
        let tests = COLUMNS.iter().zip(&wanted).filter_map(|(name, wanted)| {
            let (from, to) = wanted.clone()?.into_inner();
            Some(format!("{name} >= {from} AND {name} <= {to}"))
        });
        let tests = tests.collect::<Vec<_>>().join(" AND ");
        selection.text = format!("{} WHERE {tests}", selection.text);
        selection.is_filtered = true;
        let level = self.rng.pick(&plan.read_levels).copied();
        let level = level.unwrap_or(ConsistencyLevel::Quorum);
        let page_size = self.rng.chance(0.3).then(|| self.rng.between(1, 3) as u32);
        let text = format!("{} at {level:?}, page size {page_size:?}", selection.text);
        let invoked = self.now();
        let seen = self.read_pages(selection, level, page_size).await;
        let client = self.number;
        let executor = cluster.executor();
        executor.note(format_args!("c{client} {text}: {seen:?}"));
        let mut history = lock(cluster.history());
        let Ok(cells) = seen else {
            history.errors += 1;
            return;
        };
        let read = Read {
            invoked,
            completed: self.now(),
            level,
            cells,
            is_final: false,
            text,
        };
        let search = Search { read, wanted };
        let shown = search.rows().filter(|row| search.shows(row));
        history.reads.push(Read {
            cells: shown.flatten().copied().collect(),
            ..search.read.clone()
        });
        history.searches.push(search);
    }
}
