//! Reports the time series of this node, of a table, or of a peer whose series this node copies.

use super::LocalReporter;
use crate::World;
use quorate_diagnostics::history::HistoryCopies;
use quorate_diagnostics::{History, PartRequest};
use quorate_types::sync::lock;
use std::sync::MutexGuard;

impl<W: World> LocalReporter<W> {
    pub(crate) fn history_copies(&self) -> MutexGuard<'_, HistoryCopies> {
        lock(&self.history_copies)
    }

    pub(super) fn history(&self, request: &PartRequest, address: &str) -> Option<History> {
        let PartRequest {
            query, now_millis, ..
        } = request;
        let Some(host_id) = &request.copy_of else {
            return Some(self.sampled().history.query(
                query,
                address,
                self.context.now(),
                *now_millis,
            ));
        };
        let address = |host| self.shown_address(host);
        self.history_copies()
            .query(host_id, address, query, self.context.now(), *now_millis)
    }

    pub(super) fn table_history(&self, request: &PartRequest, address: &str) -> Option<History> {
        let PartRequest {
            query, now_millis, ..
        } = request;
        let metadata = self.context.current_metadata();
        let table = metadata
            .table(query.keyspace.as_ref()?, query.table.as_ref()?)
            .ok()?;
        Some(self.sampled().table_histories.query(
            table.id,
            query,
            address,
            self.context.now(),
            *now_millis,
        ))
    }
}
