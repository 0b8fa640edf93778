//! Builds a view by writing the entries for the existing rows of its base table.
//!
//! ```text
//!   every replica knows the view and has applied earlier writes ──▶ read rows from all replicas, in ring order
//!     ──▶ write their entries to all replicas ──▶ periodically record the token reached in the metadata log
//! ```
//!
//! The first live node performs the build. A successor continues from the recorded token, and two concurrent builders
//! are harmless. All replicas are read, because a write that only one has acknowledged must be found too.

use super::{ViewService, every_replica};
use crate::World;
use crate::context::links::leads_jobs;
use crate::coordinator::read_path::{Freshness, ReadRequest};
use crate::coordinator::recorder::Recorder;
use crate::coordinator::view_entries::ENTRIES_AT_ONCE;
use crate::replica::batch_record::batch_tombstone;
use crate::services::views::read::dropped;
use bytes::Bytes;
use futures_util::future::{join_all, select};
use quorate_cluster::{Metadata, NodeState, ReadRepair, TableSchema, Transformation, ViewChange};
use quorate_data::read::live_rows;
use quorate_data::{DataReply, Mutation, Position, ReadCommand, ReadTarget, Slice};
use quorate_engine::ReadOrigin;
use quorate_query::view::{RowKey, ViewMapping};
use quorate_types::{
    Deadline, Epoch, HostId, NowInSeconds, RequestError, TableId, Token, TokenRange,
};
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The pause before an interrupted build continues.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The interval at which the progress of a build is committed.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);
/// The maximum size of a page in bytes.
const PAGE_BYTES: u32 = 1 << 20;

/// The exact position of a build, which its node keeps in memory across interruptions.
#[derive(Debug, Default)]
struct Progress {
    /// The epoch that created the view. Table ids can be reused.
    created: Option<Epoch>,
    after: Option<Position>,
}

impl<W: World> ViewService<W> {
    /// Builds unbuilt views whenever this node is the first live one, until it stops.
    pub(crate) async fn build_views(self: Arc<Self>) {
        let mut progress = Progress::default();
        while !self.context.requests.is_stopping() {
            let seen = self.context.last_change();
            let metadata = self.context.current_metadata();
            let unbuilt = metadata.views().filter(|(_, of)| of.unbuilt().is_some());
            let unbuilt: Vec<_> = unbuilt.map(|(table, _)| Arc::clone(table)).collect();
            if unbuilt.is_empty() {
                self.context.change_after(seen).await;
                continue;
            }
            for table in unbuilt.iter().filter(|_| self.builds(&metadata)) {
                let view = table.full_name();
                match self.build(table.id, &mut progress).await {
                    Ok(()) => tracing::info!(view, "finished building a materialized view"),
                    Err(error) => {
                        tracing::warn!(view, %error, "failed to continue building a materialized view; will retry");
                    }
                }
            }
            let pause = pin!(self.context.world.sleep(RETRY_PAUSE));
            select(pin!(self.context.change_after(seen)), pause).await;
        }
    }

    fn builds(&self, metadata: &Metadata) -> bool {
        let nodes = metadata.present_nodes();
        let normal = nodes.filter(|one| one.state == NodeState::Normal);
        leads_jobs(&self.context, metadata, normal.map(|one| one.host_id))
    }

    async fn build(&self, view: TableId, progress: &mut Progress) -> Result<(), RequestError> {
        let metadata = self.context.current_metadata();
        let mapping = ViewMapping::of(&metadata, view).ok_or_else(dropped)?;
        let Some(left) = mapping.view().unbuilt() else {
            return Ok(());
        };
        self.drain_replicas(&metadata, mapping.base()).await?;
        self.build_from_pending_replicas(&metadata, mapping, left)
            .await?;
        let created = mapping.view().created;
        let is_own = progress.created.replace(created) == Some(created);
        progress
            .after
            .take_if(|at| !is_own || !left.contains(at.token));
        let note = |through| {
            self.metadata_service
                .commit(Transformation::View(ViewChange::Built {
                    view,
                    created,
                    through,
                }))
        };
        let mut noted = self.context.now();
        while let Some(reached) = self.build_page(view, left, progress.after.clone()).await? {
            // Other partitions may have the same token.
            let through = reached.token.value() - 1;
            progress.after = Some(reached);
            if self.context.now().since(noted) >= NOTE_INTERVAL && through > left.start() {
                note(Token::new(through)).await?;
                noted = self.context.now();
            }
        }
        note(Token::MAX).await?;
        Ok(())
    }

    /// Makes each replica of a table catch up with `metadata` and then pass a write through its commit log.
    /// Every write admitted at an earlier epoch precedes that one, and so is readable afterwards (**VN1**).
    async fn drain_replicas(
        &self,
        metadata: &Metadata,
        table: &TableSchema,
    ) -> Result<(), RequestError> {
        let ranges = metadata.ranges_of(table);
        let replicas = ranges.iter().flat_map(|(_, set)| set.all());
        let hosts: BTreeSet<HostId> = replicas.map(|one| one.host_id).collect();
        let hosts: Vec<HostId> = hosts.into_iter().collect();
        let nothing = Mutation {
            epoch: metadata.epoch,
            ..batch_tombstone(
                &Bytes::from_static(b"-"),
                0,
                self.context.clock.now_in_seconds().0,
            )
        };
        let deadline = Deadline(self.context.now().after(self.context.config.write_timeout));
        let nothing = nothing.into();
        let sent = hosts
            .iter()
            .map(|host| self.writer.send_batch(*host, &nothing, deadline));
        let passed = join_all(sent).await;
        match hosts.iter().zip(passed).find(|(_, has)| !has) {
            None => Ok(()),
            Some((host, _)) => Err(RequestError::Server(format!(
                "node {} is not responding",
                self.context.cluster.named(*host)
            ))),
        }
    }

    /// Writes the entries for the rows of pending replicas, which reads do not ask. A write that timed out may have
    /// reached only such a replica, and becomes visible when the movement ends.
    pub(super) async fn build_from_pending_replicas(
        &self,
        metadata: &Arc<Metadata>,
        mapping: ViewMapping<'_>,
        unbuilt: TokenRange,
    ) -> Result<(), RequestError> {
        for (range, set) in metadata.ranges_of(mapping.base()) {
            let Some(range) = range.intersection(unbuilt) else {
                continue;
            };
            let hosts = set.all().map(|replica| replica.host_id);
            let pending: Vec<HostId> = hosts.filter(|host| !set.is_natural(*host)).collect();
            for host in pending {
                let mut command = self.page_command(mapping.base(), range, None);
                command.epoch = metadata.epoch;
                loop {
                    let deadline =
                        Deadline(self.context.now().after(self.context.config.range_timeout));
                    let page = self.replica.read_from(host, &command, deadline).await;
                    let page = page.map_err(|failure| {
                        RequestError::Server(self.context.name_peer_in(host, failure).message)
                    })?;
                    self.write_entries(metadata, mapping, &page, command.now)
                        .await?;
                    command.after = page.stopped_at;
                    if command.after.is_none() {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Writes the entries for one page of the base table, and returns the position of the next page.
    pub(super) async fn build_page(
        &self,
        view: TableId,
        range: TokenRange,
        after: Option<Position>,
    ) -> Result<Option<Position>, RequestError> {
        let metadata = self.context.current_metadata();
        let mapping = ViewMapping::of(&metadata, view).ok_or_else(dropped)?;
        let now = self.context.clock.expiry_time();
        let page = self
            .page_of(&metadata, mapping.base(), range, after)
            .await?;
        self.write_entries(&metadata, mapping, &page, now).await?;
        Ok(page.stopped_at)
    }

    /// Writes the entries for a page of the base table to all replicas of the view.
    async fn write_entries(
        &self,
        metadata: &Arc<Metadata>,
        mapping: ViewMapping<'_>,
        page: &DataReply,
        now: NowInSeconds,
    ) -> Result<(), RequestError> {
        let (clock, mut view_entries) = (self.context.clock.next_timestamp().micros(), Vec::new());
        for partition in &page.partitions {
            let live = live_rows(partition, now);
            let live = live.map_err(|corruption| RequestError::Server(corruption.to_string()))?;
            for (clustering, row) in live.rows {
                let key = partition.key.clone();
                match mapping.view_entry(RowKey { key, clustering }, &row, clock) {
                    Ok(view_entry) => view_entries.extend(view_entry),
                    Err(why) => {
                        tracing::warn!(%why, "skipping a row that cannot be stored in the materialized view");
                    }
                }
            }
        }
        let level = every_replica(metadata, mapping.table());
        self.writer
            .write_view_entries(metadata, view_entries, level)
            .await
    }

    /// Reads the next page of a range, merged from all replicas.
    pub(super) async fn page_of(
        &self,
        metadata: &Arc<Metadata>,
        table: &TableSchema,
        range: TokenRange,
        after: Option<Position>,
    ) -> Result<DataReply, RequestError> {
        if self.context.requests.is_stopping() {
            return Err(RequestError::Bootstrapping(
                "the node is shutting down".to_owned(),
            ));
        }
        let command = self.page_command(table, range, after);
        let request = self.read_of_all(metadata, table);
        Ok(self.reader.read(&request, command).await?.0)
    }

    fn page_command(
        &self,
        table: &TableSchema,
        range: TokenRange,
        after: Option<Position>,
    ) -> ReadCommand {
        let (target, now) = (ReadTarget::Range(range), self.context.clock.expiry_time());
        let mut command = ReadCommand {
            slices: vec![Slice::everything()],
            after,
            ..ReadCommand::all_of((table.id, table.epoch), target, now, PAGE_BYTES)
        };
        command.limits.rows = ENTRIES_AT_ONCE as u32;
        command
    }

    /// Returns the parameters of an internal read that starts now, contacts every replica and repairs them.
    pub(super) fn read_of_all(&self, metadata: &Arc<Metadata>, table: &TableSchema) -> ReadRequest {
        let (started, mut table) = (self.context.now(), table.clone());
        table.options.read_repair = ReadRepair::Blocking;
        ReadRequest {
            metadata: Arc::clone(metadata),
            level: every_replica(metadata, &table),
            table: Arc::new(table),
            origin: ReadOrigin::Node,
            started,
            deadline: Deadline(started.after(self.context.config.range_timeout)),
            wants_receipt: false,
            nearest: None,
            recorder: Recorder::default(),
            freshness: Freshness::default(),
        }
    }
}
