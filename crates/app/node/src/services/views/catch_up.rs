//! The work of a replica that a view build has left out: it writes the entries for its own rows, some of which no other
//! replica may have. The entries that it lacks itself arrive by repair, as for any table on which a replica is behind.
//!
//! A handover and the late part of a restore also bring rows that a build has missed, to other replicas.

use super::ViewService;
use super::backfill::Cursor;
use super::read::dropped;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use futures_util::future::join_all;
use quorate_cluster::{BehindReason, Metadata, QuorumPolicy, TableSchema};
use quorate_coordinator::BlockFor;
use quorate_engine::prelude::*;
use quorate_query::view::ViewMapping;
use quorate_repair::first_part;
use quorate_types::{
    ConsistencyLevel, FailureReason, HostId, RequestError, TableId, Token, TokenRange,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// How often a page is repeated before the scan fails, and must begin again.
const PAGE_RETRIES: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl<W: World> ViewService<W> {
    /// Writes the entries of a view for all base rows that this node stores.
    pub(crate) async fn add_own_rows(&self, view: TableId) -> Result<(), RequestError> {
        let (context, metadata) = (&self.context, self.context.current_metadata());
        let mapping = ViewMapping::of(&metadata, view).ok_or_else(dropped)?;
        let mut absent = self.absent_peers(&metadata, mapping.base())?;
        self.drain_replicas(&metadata, vec![context.me()]).await?;
        let (mut cursor, mut failures) = (Cursor::at_start_of(TokenRange::FULL), 0);
        loop {
            self.check_running()?;
            match self.add_own_page(view, &cursor, &absent).await {
                Ok(None) => return Ok(()),
                Ok(Some(next)) => (cursor, failures) = (next, 0),
                Err(error) if failures == PAGE_RETRIES => return Err(error),
                Err(_) => {
                    failures += 1;
                    context.world.sleep(RETRY_PAUSE).await;
                    absent = self.absent_peers(&context.current_metadata(), mapping.base())?;
                }
            }
        }
    }

    /// Writes the entries of all views of a table for a range whose rows this node has just sent to a majority (**VN1**).
    ///
    /// The rows are read from the replicas, because this node may have sent other versions than it stores.
    pub(crate) async fn add_sent_rows(
        &self,
        base: TableId,
        range: TokenRange,
    ) -> Result<(), PeerFailure> {
        let metadata = self.context.current_metadata();
        let views = metadata.keyspaces.directory().views_of(base);
        let Some(base) = metadata.table_by_id(base).filter(|_| !views.is_empty()) else {
            return Ok(());
        };
        let failed = |error: RequestError| {
            let message = format!("failed to write the entries of a materialized view: {error}");
            PeerFailure::new(FailureReason::Unknown, &message)
        };
        let absent = self.absent_peers(&metadata, base).map_err(failed)?;
        for view in views {
            let mut left = Some(Cursor::at_start_of(range));
            while let Some(cursor) = left {
                left = self
                    .backfill_page(view.id, &cursor, &absent)
                    .await
                    .map_err(failed)?;
            }
        }
        Ok(())
    }

    async fn add_own_page(
        &self,
        view: TableId,
        cursor: &Cursor,
        absent: &BTreeSet<HostId>,
    ) -> Result<Option<Cursor>, RequestError> {
        let (context, metadata) = (&self.context, self.context.current_metadata());
        let mapping = ViewMapping::of(&metadata, view).ok_or_else(dropped)?;
        let base = mapping.base();
        let (part, _) = first_part(&metadata, base.id, cursor.left).ok_or_else(dropped)?;
        // Ranges that have moved away are read too, because their rows may have been streamed from here.
        let mut command = self.page_command(base, part, cursor.after.clone());
        command.epoch = metadata.epoch;
        let now = command.now;
        let page = context.engine().read(command).await;
        let page = page.map_err(|error| RequestError::Server(error.to_string()))?;
        let entries = self.entries_of(&metadata, mapping, &page, now)?;
        let sent = self.send_entries(&metadata, &entries, absent).await;
        sent.map_err(|error| self.describe(error))?;
        if !absent.is_empty() {
            // These nodes are not marked as behind, so they need hints. Repair delivers what cannot be hinted.
            let created_millis = context.clock.write_millis();
            let writes = entries
                .into_iter()
                .map(|mutation| self.writer.write_late(mutation, created_millis));
            join_all(writes).await;
        }
        Ok(cursor.next(part, page.stopped_at))
    }

    /// Returns the other replicas that cannot be written now. Fails unless reads at `QUORUM`, and at `LOCAL_QUORUM` in
    /// this datacenter, will find what the remaining ones hold.
    fn absent_peers(
        &self,
        metadata: &Metadata,
        base: &TableSchema,
    ) -> Result<BTreeSet<HostId>, RequestError> {
        let mut absent = self.absent_replicas(metadata, base);
        absent.remove(&self.context.me());
        let here = &self.context.identity().datacenter;
        let has = |host: HostId| !absent.contains(&host);
        let is_enough = metadata.ranges_of(base).iter().all(|(_, set)| {
            let mut local = set.all().filter(|one| one.datacenter == *here);
            set.has_majority(has)
                && (local.all(|one| has(one.host_id))
                    || set.intersects_write_quorums(Some(&**here), has))
        });
        if !is_enough {
            let refused = metadata
                .nodes
                .lacks_majority(BehindReason::ViewBuild, &absent);
            return Err(RequestError::Invalid(refused.to_string()));
        }
        Ok(absent)
    }

    /// Checks that a read of a view at `level` does not depend on rows that still lack their entries (**VN3**).
    pub(super) fn check_entries_cover(
        &self,
        metadata: &Metadata,
        mapping: ViewMapping<'_>,
        level: ConsistencyLevel,
    ) -> Result<(), RequestError> {
        let Some(records) = metadata.catch_up.tables.get(&mapping.table().id) else {
            return Ok(());
        };
        let (base, here) = (mapping.base(), &self.context.identity().datacenter);
        let needs_majority_at_most = match level {
            ConsistencyLevel::One | ConsistencyLevel::Quorum => true,
            ConsistencyLevel::LocalOne | ConsistencyLevel::LocalQuorum => metadata
                .present_nodes()
                .all(|node| *node.datacenter == **here),
            _ => false,
        };
        // A majority is never behind (CU1), so the usual reads need not look at every range.
        let any_range = metadata.replicas_in(base.id, Token::MAX);
        let has_no_policy = any_range.is_some_and(|set| set.policy == QuorumPolicy::default());
        if needs_majority_at_most && has_no_policy {
            return Ok(());
        }
        let is_missing = |host: HostId| {
            let record = records.get(&host);
            record.is_some_and(|behind| behind.reasons.contains(&BehindReason::ViewBuild))
        };
        let keyspace = metadata.keyspace(&base.keyspace).map_err(|_| dropped())?;
        for (_, set) in metadata.ranges_of(base) {
            if set.all().any(|one| is_missing(one.host_id)) {
                let covered = set.all().filter(|one| !is_missing(one.host_id));
                BlockFor::read(level, &keyspace.replication, &set, here)?
                    .check_available(covered.map(AsRef::as_ref))?;
            }
        }
        Ok(())
    }
}
