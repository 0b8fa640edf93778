//! Writes the entries of a view again from its base table.
//!
//! A row and its entry have different replicas, so losing a disk can lose the only copy of an entry while the row
//! survives. Comparing the view's replicas cannot find that.

use super::ViewService;
use super::backfill::Cursor;
use super::read::dropped;
use crate::World;
use futures_util::{Stream, stream};
use quorate_cluster::TableSchema;
use quorate_query::view::ViewMapping;
use quorate_repair::RepairTotals;
use quorate_types::{RequestError, TableId, TokenRange};
use std::sync::Arc;

impl<W: World> ViewService<W> {
    /// Repairs the entries of those views that are among `tables` or have their base there. Returns the number of
    /// ranges, and a stream that repairs one range for each item.
    pub(crate) fn repair_views(
        self: &Arc<Self>,
        tables: &[Arc<TableSchema>],
    ) -> (
        u64,
        impl Stream<Item = RepairTotals> + Send + 'static + use<W>,
    ) {
        let metadata = self.context.current_metadata();
        let mut ranges = Vec::new();
        for (view, _) in metadata.keyspaces.directory().views() {
            let Some(mapping) = ViewMapping::of(&metadata, view.id) else {
                continue;
            };
            let ids = [view.id, mapping.base().id];
            if tables.iter().any(|table| ids.contains(&table.id)) {
                ranges.extend(metadata.ranges().into_iter().map(|range| (view.id, range)));
            }
        }
        let count = ranges.len() as u64;
        let start = (self.clone(), ranges.into_iter());
        let results = stream::unfold(start, async |(service, mut ranges)| {
            let (view, range) = ranges.next()?;
            let mut result = RepairTotals {
                ranges: 1,
                ..RepairTotals::default()
            };
            match service.repair_entries(view, range, false).await {
                Ok(true) => {}
                Ok(false) => result.incomplete = 1,
                Err(error) => {
                    tracing::warn!(%view, %error, "failed to repair the entries of a view");
                    result.failed = 1;
                }
            }
            Some((result, (service, ranges)))
        });
        (count, results)
    }

    /// Writes the entries for a range of the base table, among the live replicas. Returns whether those were all. In
    /// the background, it pauses for half of the time.
    pub(super) async fn repair_entries(
        &self,
        view: TableId,
        range: TokenRange,
        is_background: bool,
    ) -> Result<bool, RequestError> {
        let (context, metadata) = (&self.context, self.context.current_metadata());
        let mapping = ViewMapping::of(&metadata, view).ok_or_else(dropped)?;
        let absent = self.absent_replicas(&metadata, mapping.base());
        let mut cursor = Cursor::at_start_of(range);
        loop {
            let begun = context.now();
            let Some(next) = self.backfill_page(view, &cursor, &absent).await? else {
                return Ok(absent.is_empty());
            };
            cursor = next;
            if is_background {
                context.world.sleep(context.now().since(begun)).await;
            }
        }
    }
}
