//! A consumer's reads of the base table: the initial scan, and the current rows of changes.
//!
//! A replica that does not answer may be the only one with a write for which the consumer will get no further change. The
//! reads then go on at a quorum, and the cursor lists their rows for a *rescan* of all replicas. The same holds for a node that
//! reads do not ask because of a range movement.

use super::log::Log;
use crate::World;
use crate::services::views::every_replica;
use futures_util::future::try_join_all;
use quorate_cluster::{Level, ReadRepair, TableSchema};
use quorate_coordinator::is_past_gc_grace;
use quorate_data::reconcile::oldest_timestamp;
use quorate_data::{DataReply, Mutation, Position, ReadCommand, ReadTarget, Slice};
use quorate_feed::{Cursor, Record, Rescan, Resume};
use quorate_query::changes::{Lookup, lacks, merged_entries};
use quorate_types::{
    ConsistencyLevel, Epoch, NowInSeconds, ProtocolBug, RequestError, Token, TokenRange,
};
use std::sync::Arc;

/// The size of one reply.
const REPLY_BYTES: u32 = 256 << 10;
/// The number of replies that are read to find one change. A deletion can cover any number of surviving rows.
const REPLIES_MAX: usize = 128;

/// The current rows of some changes to one partition. Only those of a single change can be incomplete.
pub(super) struct CurrentRows {
    pub(super) reply: DataReply,
    /// The number of changes.
    pub(super) changes: usize,
    /// Whether the change may be only on a replica that has not been read.
    pub(super) may_lack_change: bool,
}

/// The result of bringing a change to a quorum.
enum Presence {
    /// A quorum already had it, and this is the first page of its rows.
    Found(DataReply),
    /// A quorum now has it, unless no replica has.
    Restored,
    /// A replica that has not been read may have it, and it is too old to be written again.
    Unknown,
}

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

    /// Returns whether every node can decode a cursor with rescans.
    fn can_rescan(&self) -> bool {
        self.log.metadata.level >= Level::FEED_RESCANS
    }

    /// Returns whether a range movement makes a rescan necessary, even if a read of all replicas has succeeded.
    pub(super) fn must_rescan_after_movement(&self) -> bool {
        self.can_rescan() && self.log.has_unread_holder()
    }

    /// Waits until the replicas that answer know the feed and have applied the writes that predate it. Returns whether those
    /// are all replicas.
    pub(super) async fn pass_barrier(&self) -> Result<bool, RequestError> {
        let service = self.log.service;
        let mut hosts = self.log.replicas();
        let replica_count = hosts.len();
        if self.can_rescan() {
            let is_up = service.context.liveness_for(self.table.id);
            hosts.retain(|host| is_up(*host));
        }
        let has_all = hosts.len() == replica_count;
        let has_aborted = self.log.metadata.layout.aborted != Epoch::NONE;
        if has_all && (has_aborted || !self.log.feed.losses.is_empty()) {
            // Any node can hold hints and logged batches.
            let members = self.log.metadata.present_nodes().map(|node| node.host_id);
            hosts.extend(members.filter(|host| service.context.is_peer_up(*host)));
        }
        let replies = hosts.into_iter().map(|host| async move {
            let mut request = service.peers.barrier_request(self.table.id);
            // Hints for a replica that is down cannot be delivered. The barrier of the rescan waits for them instead.
            request.precedes_scan = has_all;
            match service.peers.ask(host, request).await {
                Ok(_) => Ok(true),
                Err(_) if self.can_rescan() && !self.log.answers(self.table.id, host) => Ok(false),
                Err(failure) => Err(RequestError::Overloaded(format!(
                    "an initial scan needs node {}, which is not ready: {}",
                    service.context.cluster.named(host),
                    failure.message
                ))),
            }
        });
        let answers = try_join_all(replies).await?;
        Ok(has_all && !answers.contains(&false))
    }

    async fn read(
        &self,
        level: ConsistencyLevel,
        command: ReadCommand,
    ) -> Result<DataReply, RequestError> {
        self.log
            .service
            .read(self.log.metadata, &self.table, level, command)
            .await
    }

    async fn read_all_replicas(&self, command: ReadCommand) -> Result<DataReply, RequestError> {
        self.read(every_replica(self.log.metadata, &self.table), command)
            .await
    }

    fn scan_of(&self, range: TokenRange, after: Option<Position>) -> ReadCommand {
        self.command(ReadTarget::Range(range), vec![Slice::everything()], after)
    }

    /// Reads the page of a cursor's initial scan that follows `resume`. It asks all replicas if it can, because a write that
    /// only one of them has may have been published before the scan began.
    pub(super) async fn scan(
        &self,
        cursor: &mut Cursor,
        resume: &Resume,
    ) -> Result<DataReply, RequestError> {
        let range = self.log.feed.id.tokens_of(resume.stream);
        let command = self.scan_of(range, resume.after.clone());
        let has_rescan = !cursor.rescans.0.is_empty();
        if !has_rescan || self.log.absent_replicas().is_empty() {
            let result = self.read_all_replicas(command.clone()).await;
            if !has_rescan {
                let lacks_replica =
                    result.is_err() && self.can_rescan() && !self.log.absent_replicas().is_empty();
                if !lacks_replica && !self.must_rescan_after_movement() {
                    return result;
                }
                cursor.rescan_rest_of_scan();
            }
            if result.is_ok() {
                return result;
            }
        }
        self.read(self.log.scan_level(range), command).await
    }

    /// Reads the next page of a rescan.
    pub(super) async fn rescan(&self, rescan: &Rescan) -> Result<DataReply, RequestError> {
        let range = match rescan.token {
            Some(token) => TokenRange::only(Token::new(token)),
            None => self.log.feed.id.tokens_of(rescan.stream),
        };
        self.read_all_replicas(self.scan_of(range, rescan.after.clone()))
            .await
    }

    fn lookup_of(&self, lookup: &Lookup, after: Option<Position>) -> ReadCommand {
        self.command(
            ReadTarget::Partition(lookup.key.clone()),
            lookup.slices_after(after.as_ref()),
            after,
        )
    }

    /// Reads a page of the rows that some changes affect.
    pub(super) async fn look_up(
        &self,
        lookup: &Lookup,
        after: Option<Position>,
    ) -> Result<DataReply, RequestError> {
        let level = match self.table.options.consistency.min_read_level {
            Some(level @ (ConsistencyLevel::All | ConsistencyLevel::EachQuorum)) => level,
            _ => self.log.quorum_level(),
        };
        self.look_up_at(level, lookup, after).await
    }

    async fn look_up_at(
        &self,
        level: ConsistencyLevel,
        lookup: &Lookup,
        after: Option<Position>,
    ) -> Result<DataReply, RequestError> {
        let command = self.lookup_of(lookup, after.clone());
        let mut reply = self.read(level, command).await?;
        lookup.continue_reply(after.as_ref(), &mut reply);
        Ok(reply)
    }

    fn write_of(&self, record: &Record) -> Mutation {
        Mutation {
            table: self.table.id,
            // An earlier epoch would make the write a new change.
            epoch: record.change.epoch.max(self.log.feed.id.epoch),
            key: record.change.key.clone(),
            entries: record.change.entries.clone(),
        }
    }

    /// Returns the current rows for the first of some changes to one partition, and for as many of the later ones as one
    /// read can serve. The rows reflect those changes and all earlier ones, unless one of them is marked.
    pub(super) async fn current_rows(
        &self,
        first: &Record,
        mut later: &[&Record],
    ) -> Result<CurrentRows, RequestError> {
        while !later.is_empty() {
            if let Some(reply) = self.read_together(first, later).await? {
                return Ok(CurrentRows {
                    reply,
                    changes: 1 + later.len(),
                    may_lack_change: false,
                });
            }
            later = later.split_at(later.len() / 2).0;
        }
        let lookup = Lookup::new(&first.change.key, &first.change.entries);
        let presence = self.bring_to_quorum(first, &lookup).await?;
        let may_lack_change = matches!(presence, Presence::Unknown);
        let reply = match presence {
            Presence::Found(reply) => reply,
            Presence::Restored | Presence::Unknown => self.look_up(&lookup, None).await?,
        };
        Ok(CurrentRows {
            reply,
            changes: 1,
            may_lack_change,
        })
    }

    /// Reads the rows of several changes, if they fit into one reply and a quorum has all the changes.
    async fn read_together(
        &self,
        first: &Record,
        later: &[&Record],
    ) -> Result<Option<DataReply>, RequestError> {
        let mut write = self.write_of(first);
        for record in later {
            write.entries.extend_from_slice(&record.change.entries);
        }
        write.entries = merged_entries(write.entries)?;
        let lookup = Lookup::new(&write.key, &write.entries);
        let reply = self.look_up(&lookup, None).await?;
        let is_usable = reply.stopped_at.is_none()
            && (self.are_truncated(first, later)
                || !lacks(&self.lookup_of(&lookup, None), &reply, &write));
        Ok(is_usable.then_some(reply))
    }

    fn are_truncated(&self, first: &Record, later: &[&Record]) -> bool {
        let epochs = later.iter().map(|record| record.change.epoch);
        let epoch = epochs.fold(first.change.epoch, Ord::max);
        epoch.max(self.log.feed.id.epoch) < self.table.truncated
    }

    /// Returns whether a quorum is known to have the write of a change, given the first page of its rows.
    async fn has_write(
        &self,
        lookup: &Lookup,
        write: &Mutation,
        first: &DataReply,
    ) -> Result<bool, RequestError> {
        if lacks(&self.lookup_of(lookup, None), first, write) {
            return Ok(false);
        }
        let mut after = first.stopped_at.clone();
        for _ in 1..REPLIES_MAX {
            if after.is_none() {
                break;
            }
            let reply = self.look_up(lookup, after.clone()).await?;
            if lacks(&self.lookup_of(lookup, after), &reply, write) {
                return Ok(false);
            }
            after = reply.stopped_at;
        }
        Ok(after.is_none())
    }

    /// Reads the rows of a change from all replicas, which repairs them. Returns whether it has reached their end.
    async fn repair(&self, lookup: &Lookup) -> Result<bool, RequestError> {
        let level = every_replica(self.log.metadata, &self.table);
        let mut after = None;
        for _ in 0..REPLIES_MAX {
            after = self.look_up_at(level, lookup, after).await?.stopped_at;
            if after.is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Brings a change to a quorum, unless it is there. No further change would correct a sink that got the older rows.
    async fn bring_to_quorum(
        &self,
        record: &Record,
        lookup: &Lookup,
    ) -> Result<Presence, RequestError> {
        let service = self.log.service;
        let reply = self.look_up(lookup, None).await?;
        let write = self.write_of(record);
        if write.epoch < self.table.truncated
            || self.has_write(lookup, &write, &reply).await?
            || ProtocolBug::RowsWithoutWriteBack.is_injected()
        {
            return Ok(Presence::Found(reply));
        }
        drop(reply);
        // The change may be absent because it was purged together with its tombstone. Read repair copies it only if a
        // replica still has it.
        let repaired = if self.can_rescan() && !self.log.absent_replicas().is_empty() {
            Ok(false)
        } else {
            self.repair(lookup).await
        };
        let metadata = self.log.metadata;
        let may_be_elsewhere = metadata.movement.is_some()
            || metadata.layout.changed > write.epoch
            || self
                .log
                .feed
                .losses
                .values()
                .any(|epoch| *epoch > write.epoch);
        if !may_be_elsewhere && matches!(repaired, Ok(true)) {
            return Ok(Presence::Restored);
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
        if !is_past_gc_grace(
            created_millis,
            service.replica.watermarks.grace_secs(&self.table),
            service.context.clock.unix_millis(),
        ) {
            service
                .late_writes
                .send(&write, created_millis, self.log.datacenter())
                .await?;
        } else if self.must_rescan_after_movement() || !repaired? && self.can_rescan() {
            return Ok(Presence::Unknown);
        }
        Ok(Presence::Restored)
    }
}
