//! Deletes stale view entries: those that reads encounter, and once a week all others.
//!
//! An entry without a row may belong to a write in progress. It is therefore deleted only if, according to *all*
//! replicas of the row, one of these holds for every write that the deletion could affect (**VP2**):
//!
//! * The write loses: the row is deleted, or has a newer cell in the column that determines its view key.
//! * The write arrived long ago or never will, because replicas reject writes older than `gc_grace_seconds`.

use super::{ViewService, every_replica};
use crate::World;
use crate::coordinator::read_path::{Freshness, ReadRequest};
use crate::coordinator::recorder::Recorder;
use crate::services::views::read::{ROWS_AT_ONCE, dropped};
use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_cluster::{Metadata, ReadRepair, TableSchema};
use quorate_engine::ReadOrigin;
use quorate_query::view;
use quorate_query::view::{ViewEntry, ViewLookup, ViewMapping};
use quorate_types::{ConsistencyLevel, Deadline, RequestError, TableId, TokenRange};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of tasks that delete entries found by reads. Entries that are skipped are found again
/// later.
pub(crate) const CLEANERS_MAX: usize = 2;
/// A margin added to the age at which writes are rejected. Clocks differ, and an entry is slightly older than
/// its write.
const AGE_MARGIN: Duration = Duration::from_hours(1);
/// The interval at which a node checks whether a range is due.
const ROUND: Duration = Duration::from_hours(1);
/// Each range is due once in this many rounds. That is a week, less than the default lifetime of tombstones.
const ROUNDS: u64 = 7 * 24;

/// The result of checking an entry concurrently with others.
enum Check {
    /// The tombstone, if the entry can be deleted.
    Done(Option<ViewEntry>),
    /// The rows did not fit into memory together, so this entry must be checked alone.
    Refused(ViewEntry),
}

impl<W: World> ViewService<W> {
    /// Returns the tombstone for a stale entry, if deleting it is safe. Writes with timestamps up to `closed`
    /// lose against its row.
    pub(super) fn deleted(
        &self,
        mapping: ViewMapping<'_>,
        view_entry: &ViewEntry,
        closed: Option<i64>,
    ) -> Option<ViewEntry> {
        let grace = Duration::from_secs(self.replica.watermarks.grace_secs(mapping.base()).into());
        // While ranges move, the effective `gc_grace_seconds` is at least the hint window.
        let age = grace + self.context.config.hints.window + AGE_MARGIN;
        let age = i64::try_from(age.as_micros()).unwrap_or(i64::MAX);
        let now = self.context.clock.expiry_micros();
        let settled = now.saturating_sub(age);
        // A tombstone in the future could outlive that of the row, and hide the entries of writes that win
        // afterwards.
        let until = closed.map_or(settled, |closed| closed.max(settled).min(now));
        view_entry.deleted(until, self.context.clock.now_in_seconds())
    }

    /// Checks and deletes stale entries of one view in the background, while the read continues.
    pub(super) fn clean_later(self: &Arc<Self>, metadata: &Arc<Metadata>, stale: Vec<ViewEntry>) {
        let cleaners = &self.cleaners;
        if stale.is_empty() || cleaners.available_permits() == 0 {
            return;
        }
        let (service, metadata) = (self.clone(), Arc::clone(metadata));
        self.context.world.spawn(async move {
            if let Ok(_permit) = service.cleaners.try_acquire()
                && let Err(error) = service.clean(&metadata, stale).await
            {
                tracing::debug!(%error, "failed to delete stale materialized view entries");
            }
        });
    }

    /// Deletes those of these entries of one view that are safe to delete.
    async fn clean(
        &self,
        metadata: &Arc<Metadata>,
        view_entries: Vec<ViewEntry>,
    ) -> Result<(), RequestError> {
        let view = view_entries.first().map(|first| first.view);
        let Some(mapping) = view.and_then(|view| ViewMapping::of(metadata, view)) else {
            return Ok(());
        };
        let of_base = &self.read_of_all(metadata, mapping.base());
        let now = self.context.clock.expiry_time();
        let deletion = |view_entry: &ViewEntry, lookup: ViewLookup| match lookup {
            ViewLookup::Row(_) => None,
            ViewLookup::Stale(closed) => self.deleted(mapping, view_entry, closed),
        };
        let check = |view_entry: ViewEntry| async move {
            let lookup = self.look_up_base_row(mapping, of_base, &view_entry, now);
            match lookup.await {
                Ok((lookup, _)) => Ok(Check::Done(deletion(&view_entry, lookup))),
                Err(RequestError::Overloaded(_)) => Ok(Check::Refused(view_entry)),
                Err(error) => Err(error),
            }
        };
        let checks = stream::iter(view_entries).map(check).buffered(ROWS_AT_ONCE);
        let checks: Vec<Check> = checks.try_collect().await?;
        let mut deletions = Vec::new();
        for check in checks {
            match check {
                Check::Done(tombstone) => deletions.extend(tombstone),
                Check::Refused(view_entry) => {
                    let alone = self.read_of_all(metadata, mapping.base());
                    let lookup = self.look_up_base_row(mapping, &alone, &view_entry, now);
                    let (lookup, _) = lookup.await?;
                    deletions.extend(deletion(&view_entry, lookup));
                }
            }
        }
        let deletions = view::mutations(metadata, deletions);
        let deletions = deletions
            .into_iter()
            .flat_map(|one| self.context.split_mutation(one));
        // These writes are not planned again, because a `TRUNCATE` removes the rows that justified them.
        let request = self
            .writer
            .internal_write_request(metadata, ConsistencyLevel::One);
        let planned = self
            .writer
            .plan_writes(&request, deletions.collect())?
            .into_iter();
        join_all(planned.map(|one| self.writer.write_as_planned(&request, one))).await;
        Ok(())
    }

    /// Cleans the view ranges of which this node is the first live replica, until the node stops. The
    /// schedule follows the wall clock, so restarts do not change it.
    pub(crate) async fn clean_views(self: Arc<Self>) {
        let round_now = || u64::from(self.context.clock.now_in_seconds().0) / ROUND.as_secs();
        let mut round = round_now();
        while !self.context.requests.is_stopping() {
            if round >= round_now() {
                self.context.world.sleep(ROUND / 4).await;
                continue;
            }
            // A slow round does not cause later ones to be skipped.
            round = (round + 1).max(round_now().saturating_sub(ROUNDS));
            let metadata = self.context.current_metadata();
            let due_ranges = (round..).zip(metadata.ranges());
            let due_ranges = due_ranges
                .filter_map(|(position, range)| (position % ROUNDS == 0).then_some(range));
            let due_ranges: Vec<TokenRange> = due_ranges.collect();
            let views: Vec<_> = metadata
                .keyspaces
                .directory()
                .views()
                .map(|(table, _)| table)
                .collect();
            for table in views {
                for range in due_ranges.iter().copied() {
                    if self.context.peers.is_first_live_replica(table, range)
                        && let Err(error) = self.clean_range(table.id, range).await
                    {
                        let view = table.full_name();
                        tracing::info!(view, %error, "failed to delete stale materialized view entries; will retry later");
                    }
                }
            }
        }
    }

    /// Adds the missing entries for a range of the base table, and deletes the stale ones in that range of the view.
    async fn clean_range(&self, view: TableId, range: TokenRange) -> Result<(), RequestError> {
        let context = &self.context;
        if let Err(error) = self.repair_entries(view, range, true).await {
            tracing::info!(%view, %error, "postponing the repair of a view's entries");
        }
        let mut after = None;
        loop {
            let (begun, metadata) = (context.now(), context.current_metadata());
            let mapping = ViewMapping::of(&metadata, view).ok_or_else(dropped)?;
            self.check_running()?;
            let request = self.read_of_all(&metadata, mapping.table());
            let command = self.page_command(mapping.table(), range, after);
            let (page, _) = self.reader.read(&request, command).await?;
            let view_entries = mapping.found(&page, context.clock.now_in_seconds())?;
            self.clean(&metadata, view_entries).await?;
            after = page.stopped_at;
            if after.is_none() {
                return Ok(());
            }
            // Pause, so that client requests take priority.
            context.world.sleep(context.now().since(begun)).await;
        }
    }

    /// Returns the parameters of an internal read that starts now, contacts every replica and repairs them.
    fn read_of_all(&self, metadata: &Arc<Metadata>, table: &TableSchema) -> ReadRequest {
        let (started, mut table) = (self.context.now(), table.clone());
        table.options.read_repair = ReadRepair::Blocking;
        ReadRequest {
            metadata: Arc::clone(metadata),
            level: every_replica(metadata, &table),
            table: Arc::new(table),
            origin: ReadOrigin::Node,
            started,
            deadline: Deadline(started.after(self.context.config.range_timeout)),
            service_level: None,
            wants_receipt: false,
            nearest: None,
            recorder: Recorder::default(),
            freshness: Freshness::default(),
        }
    }
}
