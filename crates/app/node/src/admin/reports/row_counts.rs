//! Counts the rows of the one table that a report names, which the storage engine's estimate overstates.

use super::ReportService;
use crate::World;
use futures_util::future::{Either, select};
use quorate_diagnostics::{ReportQuery, Section};
use std::pin::pin;
use std::time::Duration;

/// The time after which the report does with the engine's estimate, so that a slow disk does not make the node missing.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(1);

impl<W: World> ReportService<W> {
    /// Returns the number of rows by a sample, if the query asks for the statistics of one table.
    pub(super) async fn sampled_rows(&self, query: &ReportQuery) -> Option<u64> {
        if !query.sections.contains(&Section::Tables) {
            return None;
        }
        let metadata = self.context.current_metadata();
        let table = metadata
            .table(query.keyspace.as_ref()?, query.table.as_ref()?)
            .ok()?;
        let sample = pin!(self.system_tables.estimate_partitions(table));
        let timeout = pin!(self.context.world.sleep(SAMPLE_TIMEOUT));
        match select(sample, timeout).await {
            Either::Left((estimate, _)) => Some(estimate.rows),
            Either::Right(_) => None,
        }
    }
}
