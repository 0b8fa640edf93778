//! Writes the view entries for rows that are already stored, one page at a time. The build, the catch-up and the repair
//! of a view share this.
//!
//! The rows of each replica are taken as they are, without merging them. A read can return any of their versions, and
//! an entry for a version that has lost only costs time.

use super::ViewService;
use super::read::dropped;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::view_entries::ENTRIES_AT_ONCE;
use crate::replica::batch_record::batch_tombstone;
use bytes::Bytes;
use futures_util::future::join_all;
use quorate_cluster::{Metadata, TableSchema};
use quorate_data::read::live_rows;
use quorate_data::{DataReply, Mutation, Position, ReadBudget, ReadCommand, ReadTarget, Slice};
use quorate_query::view;
use quorate_query::view::{RowKey, ViewMapping};
use quorate_repair::first_part;
use quorate_types::sync::lock;
use quorate_types::{Deadline, HostId, NowInSeconds, RequestError, TableId, TokenRange};
use std::collections::BTreeSet;

/// The maximum size of a page in bytes.
pub(super) const PAGE_BYTES: u32 = 1 << 20;

/// The part of a scan that remains.
#[derive(Debug, Clone)]
pub(super) struct Cursor {
    /// The tokens that are not finished.
    pub(super) left: TokenRange,
    /// The exact position, if the first of these tokens is partly finished.
    pub(super) after: Option<Position>,
}

impl Cursor {
    pub(super) const fn at_start_of(left: TokenRange) -> Self {
        Self { left, after: None }
    }

    /// Returns the cursor after a page of `part`, the first ring range that is left, or `None` at the end.
    pub(super) fn next(&self, part: TokenRange, stopped_at: Option<Position>) -> Option<Self> {
        // Other partitions may have the token at which the page stopped.
        let finished = stopped_at
            .as_ref()
            .map_or(part.end().value(), |at| at.token.value() - 1);
        Some(Self {
            left: TokenRange::new(finished, self.left.end())?,
            after: stopped_at,
        })
    }
}

/// The reason why a page was not finished.
#[derive(Debug)]
pub(super) enum PageError {
    Replica(HostId, PeerFailure),
    Other(RequestError),
}

impl From<RequestError> for PageError {
    fn from(error: RequestError) -> Self {
        Self::Other(error)
    }
}

/// Returns the current and pending replicas of a table.
pub(super) fn replicas_of(metadata: &Metadata, table: &TableSchema) -> BTreeSet<HostId> {
    let ranges = metadata.ranges_of(table);
    let replicas = ranges.iter().flat_map(|(_, set)| set.all());
    replicas.map(|one| one.host_id).collect()
}

impl<W: World> ViewService<W> {
    /// Returns the replicas of a base table that cannot take part now.
    pub(super) fn absent_replicas(
        &self,
        metadata: &Metadata,
        base: &TableSchema,
    ) -> BTreeSet<HostId> {
        let (context, is_up) = (&self.context, self.context.liveness_for(base.id));
        let mut hosts = replicas_of(metadata, base);
        hosts.retain(|host| {
            !is_up(*host) || context.silence.is_hung(*host) || context.health.is_impaired(*host)
        });
        hosts
    }

    /// Makes each node catch up with `metadata` and then pass a write through its commit log. Every write admitted at
    /// an earlier epoch precedes that one, and so is readable afterwards (**VN1**).
    pub(super) async fn drain_replicas(
        &self,
        metadata: &Metadata,
        hosts: Vec<HostId>,
    ) -> Result<(), RequestError> {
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

    /// Reads one page from every replica of the base table, and writes its entries to every replica of the view, except
    /// for the `absent` nodes. Returns the next cursor.
    pub(super) async fn backfill_page(
        &self,
        view: TableId,
        cursor: &Cursor,
        absent: &BTreeSet<HostId>,
    ) -> Result<Option<Cursor>, RequestError> {
        loop {
            self.check_running()?;
            let metadata = self.context.current_metadata();
            let error = match self.try_page(&metadata, view, cursor, absent).await {
                Ok(next) => return Ok(next),
                Err(error) => error,
            };
            if let PageError::Replica(host, failure) = &error
                && failure.is_stale
            {
                let next = metadata.epoch.next();
                self.metadata_service.catch_up_to(*host, next).await;
            }
            if self.context.epoch() == metadata.epoch {
                return Err(self.describe(error));
            }
        }
    }

    async fn try_page(
        &self,
        metadata: &Metadata,
        view: TableId,
        cursor: &Cursor,
        absent: &BTreeSet<HostId>,
    ) -> Result<Option<Cursor>, PageError> {
        let mapping = ViewMapping::of(metadata, view).ok_or_else(dropped)?;
        let (part, set) =
            first_part(metadata, mapping.base().id, cursor.left).ok_or_else(dropped)?;
        let mut command = self.page_command(mapping.base(), part, cursor.after.clone());
        command.epoch = metadata.epoch;
        // Pending replicas count too. A write that timed out may have reached only such a replica.
        let mut hosts: Vec<HostId> = set.all().map(|one| one.host_id).collect();
        hosts.retain(|host| !absent.contains(host));
        let (started_at, used) = (self.context.now(), *lock(&self.page_window));
        let deadline = Deadline(started_at.after(self.context.config.range_timeout));
        let reads = hosts
            .iter()
            .map(|host| self.replica.read_from(*host, &command, deadline));
        let replies = join_all(reads).await;
        let now = self.context.now();
        if replies.iter().all(Result::is_ok) {
            lock(&self.page_window).on_reply(&used, used.size(), now.since(started_at));
        } else if deadline.has_passed(now) {
            lock(&self.page_window).on_overload(&used);
        }
        let mut pages: Vec<DataReply> = Vec::new();
        for (host, reply) in hosts.into_iter().zip(replies) {
            let page = reply.map_err(|failure| PageError::Replica(host, failure))?;
            if !pages.contains(&page) {
                pages.push(page);
            }
        }
        for page in &pages {
            let entries = self.entries_of(metadata, mapping, page, command.now)?;
            self.send_entries(metadata, &entries, absent).await?;
        }
        let first_stop = pages.into_iter().filter_map(|page| page.stopped_at).min();
        Ok(cursor.next(part, first_stop))
    }

    /// Returns the mutations that give the rows of a page their entries.
    pub(super) fn entries_of(
        &self,
        metadata: &Metadata,
        mapping: ViewMapping<'_>,
        page: &DataReply,
        now: NowInSeconds,
    ) -> Result<Vec<Mutation>, RequestError> {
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
        let mutations = view::mutations(metadata, view_entries).into_iter();
        let pieces = mutations.flat_map(|one| self.context.split_mutation(one));
        Ok(pieces.collect())
    }

    /// Writes entries to all of their replicas except the `absent` ones, which no consistency level can express.
    pub(super) async fn send_entries(
        &self,
        metadata: &Metadata,
        entries: &[Mutation],
        absent: &BTreeSet<HostId>,
    ) -> Result<(), PageError> {
        let planned = (self.context.clock.write_millis(), metadata.epoch);
        let deadline = Deadline(self.context.now().after(self.context.config.write_timeout));
        let (mut hosts, mut sends) = (Vec::new(), Vec::new());
        for mutation in entries {
            let set = metadata.replicas_in(mutation.table, mutation.token());
            let (set, bytes) = (set.ok_or_else(dropped)?, mutation.encode());
            for host in set.all().map(|one| one.host_id) {
                if !absent.contains(&host) {
                    hosts.push(host);
                    sends.push(
                        self.writer
                            .send_late(host, bytes.clone(), planned, deadline),
                    );
                }
            }
        }
        let outcomes = join_all(sends).await;
        for (host, outcome) in hosts.into_iter().zip(outcomes) {
            outcome.map_err(|failure| PageError::Replica(host, failure))?;
        }
        Ok(())
    }

    /// Converts the error of a page into one that names the node.
    pub(super) fn describe(&self, error: PageError) -> RequestError {
        match error {
            PageError::Replica(host, failure) => {
                RequestError::Server(self.context.calls.name_peer_in(host, failure).message)
            }
            PageError::Other(error) => error,
        }
    }

    pub(super) fn check_running(&self) -> Result<(), RequestError> {
        if self.context.requests.is_stopping() {
            let message = "the node is shutting down".to_owned();
            return Err(RequestError::Bootstrapping(message));
        }
        Ok(())
    }

    pub(super) fn page_command(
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
        command.limits.reply_bytes = ReadBudget::new(lock(&self.page_window).size() as u32);
        command
    }
}
