//! A consumer's reads of the base table: the initial scan, and the current rows of changes.

use super::log::Log;
use super::outboxes::barrier_request;
use crate::World;
use crate::services::views::every_replica;
use futures_util::future::try_join_all;
use quorate_cluster::{ReadRepair, TableSchema};
use quorate_coordinator::is_past_gc_grace;
use quorate_data::reconcile::oldest_timestamp;
use quorate_data::{DataReply, Mutation, Position, ReadCommand, ReadTarget, Slice};
use quorate_feed::{Record, Resume};
use quorate_query::changes::{lacks, touched_slices};
use quorate_types::{ConsistencyLevel, HostId, NowInSeconds, ProtocolBug, RequestError};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The size of one reply.
const REPLY_BYTES: u32 = 256 << 10;

/// Reads the base table for one page.
pub(super) struct BaseReads<'a, W: World> {
    log: &'a Log<'a, W>,
    /// The base table with blocking read repair, without which a later read could return an older row.
    table: Arc<TableSchema>,
    pub(super) now: NowInSeconds,
}

impl<'a, W: World> BaseReads<'a, W> {
    pub(super) fn new(log: &'a Log<'a, W>) -> Self {
        let mut table = log.base.clone();
        if table.options.read_repair != ReadRepair::Blocking {
            Arc::make_mut(&mut table).options.read_repair = ReadRepair::Blocking;
        }
        Self {
            log,
            table,
            now: log.service.context.clock.now_in_seconds(),
        }
    }

    fn command(
        &self,
        target: ReadTarget,
        slices: Vec<Slice>,
        after: Option<Position>,
    ) -> ReadCommand {
        ReadCommand {
            slices,
            after,
            now: self.now,
            ..self
                .log
                .service
                .command(self.log.metadata, &self.table, target, REPLY_BYTES)
        }
    }

    /// Waits until every replica knows the feed and has applied the writes that predate it.
    pub(super) async fn pass_barrier(&self) -> Result<(), RequestError> {
        let service = self.log.service;
        let ranges = self.log.metadata.ranges_of(&self.table);
        let mut hosts: BTreeSet<HostId> = ranges
            .iter()
            .flat_map(|(_, set)| set.all())
            .map(|replica| replica.host_id)
            .collect();
        if !self.log.feed.losses.is_empty() {
            // Any node can hold hints and logged batches.
            let members = self.log.metadata.present_nodes().map(|node| node.host_id);
            hosts.extend(members.filter(|host| service.context.is_peer_up(*host)));
        }
        let replies = hosts.into_iter().map(|host| async move {
            let mut request = barrier_request(service, self.table.id);
            request.precedes_scan = true;
            service.ask(host, request).await.map_err(|failure| {
                let name = service.context.cluster.named(host);
                RequestError::Overloaded(format!(
                    "an initial scan needs every replica, but node {name} is not ready: {}",
                    failure.message
                ))
            })
        });
        try_join_all(replies).await.map(drop)
    }

    /// Reads a page of the initial scan. A write that only one replica has may have been published before the scan began.
    pub(super) async fn scan(&self, resume: &Resume) -> Result<DataReply, RequestError> {
        let target = ReadTarget::Range(self.log.feed.id.tokens_of(resume.stream));
        let command = self.command(target, vec![Slice::everything()], resume.after.clone());
        let level = every_replica(self.log.metadata, &self.table);
        self.log
            .service
            .read(self.log.metadata, &self.table, level, command)
            .await
    }

    fn lookup_of(&self, record: &Record, after: Option<Position>) -> ReadCommand {
        self.command(
            ReadTarget::Partition(record.change.key.clone()),
            touched_slices(&record.change.entries),
            after,
        )
    }

    /// Reads a page of the rows that a change affects.
    pub(super) async fn look_up(
        &self,
        record: &Record,
        after: Option<Position>,
    ) -> Result<DataReply, RequestError> {
        let level = match self.table.options.consistency.min_read_level {
            Some(level @ (ConsistencyLevel::All | ConsistencyLevel::EachQuorum)) => level,
            _ => ConsistencyLevel::Quorum,
        };
        self.log
            .service
            .read(
                self.log.metadata,
                &self.table,
                level,
                self.lookup_of(record, after),
            )
            .await
    }

    /// Returns the first page of current rows for each of some changes. Each reflects its change and all earlier ones.
    pub(super) async fn current_rows(
        &self,
        records: &[(u8, Record)],
    ) -> Result<Vec<DataReply>, RequestError> {
        let mut checks = Vec::new();
        for (_, record) in records {
            checks.push(self.bring_to_quorum(record));
        }
        let mut keys = BTreeSet::new();
        let mut reads = Vec::new();
        for (reply, (_, record)) in try_join_all(checks).await?.into_iter().zip(records) {
            let is_first = keys.insert(&record.change.key);
            reads.push(async move {
                match reply {
                    Some(reply) if is_first => Ok(reply),
                    // An earlier change to the partition may have reached a quorum only after that read.
                    _ => self.look_up(record, None).await,
                }
            });
        }
        try_join_all(reads).await
    }

    /// Returns the rows of a change if a quorum has it, and otherwise brings it there. No further change would correct a
    /// sink that got the older rows.
    async fn bring_to_quorum(&self, record: &Record) -> Result<Option<DataReply>, RequestError> {
        let service = self.log.service;
        let reply = self.look_up(record, None).await?;
        let write = Mutation {
            table: self.table.id,
            // An earlier epoch would make the write a new change.
            epoch: record.change.epoch.max(self.log.feed.id.epoch),
            key: record.change.key.clone(),
            entries: record.change.entries.clone(),
        };
        let command = self.lookup_of(record, None);
        if write.epoch < self.table.truncated
            || !lacks(&command, &reply, &write)
            || ProtocolBug::RowsWithoutWriteBack.is_injected()
        {
            return Ok(Some(reply));
        }
        // The change may be absent because it was purged together with its tombstone. Read repair copies it only if a
        // replica still has it.
        let metadata = self.log.metadata;
        let repaired = service
            .read(
                metadata,
                &self.table,
                every_replica(metadata, &self.table),
                command,
            )
            .await;
        let may_be_elsewhere = metadata.movement.is_some()
            || metadata.layout.changed > write.epoch
            || self
                .log
                .feed
                .losses
                .values()
                .any(|epoch| *epoch > write.epoch);
        if !may_be_elsewhere
            && repaired
                .as_ref()
                .is_ok_and(|reply| reply.stopped_at.is_none())
        {
            return Ok(None);
        }
        // A tombstone that covers the write is at least as recent as its oldest timestamp.
        let timestamps = write
            .entries
            .iter()
            .filter_map(|entry| oldest_timestamp(&entry.fragment).ok());
        let created_micros = timestamps
            .map(|micros| u64::try_from(micros).unwrap_or(0))
            .fold(record.id.micros.min(record.end.time), u64::min);
        let created_millis = created_micros / 1_000;
        if is_past_gc_grace(
            created_millis,
            service.replica.grace_secs(&self.table),
            service.context.clock.unix_millis(),
        ) {
            repaired?;
        } else {
            service.write_late(&write, created_millis).await?;
        }
        Ok(None)
    }
}
