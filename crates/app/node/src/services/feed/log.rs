//! Reads and appends to the log of one stream.
//!
//! `replicas.rs` chooses consistency levels from the replicas that answer, `large_changes.rs` bounds the memory of an
//! append, and `consumers.rs` has the rows of named consumers.

mod consumers;
mod large_changes;
mod replicas;

pub(super) use consumers::ConsumerRows;
pub(super) use replicas::Source;

use super::FeedService;
use super::heads::StreamId;
use crate::World;
use crate::coordinator::recorder::Recorder;
use crate::services::lwt::{Outcome, ROUND_READ_BYTES, SerialRequest};
use bytes::Bytes;
use quorate_cluster::{Feed, Level, Metadata, Retention, Setting, TableSchema};
use quorate_data::field::Field;
use quorate_data::paxos_state::RequestKind;
use quorate_data::{DataReply, Entry, Mutation, ReadCommand, ReadTarget, Slice};
use quorate_feed::log::{RowName, stream_key, values_in};
use quorate_feed::{
    Append, AppendContext, Appender, Batch, ChangeId, FeedError, Head, Record, Segment,
};
use quorate_types::{ConsistencyLevel, Epoch, RequestError, TableId};
use std::sync::Arc;
use std::time::Duration;

/// The size of one reply from the log.
const REPLY_BYTES: u32 = 1 << 20;
/// The number of segments, and their size with inline bodies, that a consumer reads ahead in all streams together.
const READ_AHEAD_SEGMENTS: u32 = 1_024;
const READ_AHEAD_BYTES: usize = 256 << 10;
/// The number of earlier segments that are read at once.
const READ_BACK_SEGMENTS: u32 = 32;

/// A decided head that has been read from the log.
pub(super) struct StoredHead {
    pub(super) head: Head,
    /// Whether a majority has confirmed that it is the latest.
    pub(super) is_current: bool,
}

/// The log of a feed, under one snapshot of the metadata.
pub(crate) struct Log<'a, W: World> {
    pub(super) service: &'a Arc<FeedService<W>>,
    pub(crate) metadata: &'a Arc<Metadata>,
    pub(crate) base: &'a Arc<TableSchema>,
    pub(crate) feed: &'a Feed,
    table: &'a Arc<TableSchema>,
}

impl<'a, W: World> Log<'a, W> {
    /// Returns the log of a base table, if that has a feed.
    pub(crate) fn of(
        service: &'a Arc<FeedService<W>>,
        metadata: &'a Arc<Metadata>,
        base: TableId,
    ) -> Option<Self> {
        let feed = metadata.feed_of(base)?;
        Some(Self {
            service,
            metadata,
            base: metadata.table_by_id(base)?,
            feed,
            table: metadata.table_by_id(feed.log)?,
        })
    }

    pub(crate) const fn stream_id(&self, stream: u8) -> StreamId {
        (self.feed.log, stream)
    }

    pub(super) fn retention(&self) -> Retention<'a> {
        self.feed.retention(self.base)
    }

    /// Returns the start of the retention period, in microseconds since 1970.
    pub(crate) fn oldest_micros(&self) -> u64 {
        self.retention().oldest_micros(self.service.now_micros())
    }

    /// Returns the epoch of the last TRUNCATE since the feed was enabled.
    pub(super) fn truncated(&self) -> Epoch {
        if self.base.truncated > self.feed.id.epoch {
            self.base.truncated
        } else {
            Epoch::NONE
        }
    }

    /// Returns whether all replicas of some of a stream's partitions are down, and with them all copies of their outboxes.
    pub(super) fn has_range_down(&self, stream: u8) -> bool {
        let is_up = self.service.context.liveness_for(self.base.id);
        let mut sets = self
            .metadata
            .placements
            .parts_of(self.feed.id.tokens_of(stream))
            .filter_map(|part| self.metadata.replicas_in(self.base.id, part.end()));
        self.metadata
            .present_nodes()
            .any(|node| !is_up(node.host_id))
            && sets.any(|set| set.all().all(|replica| !is_up(replica.host_id)))
    }

    /// Returns the error for changes that have expired, and whose feed times are before `gap_end`.
    pub(super) fn expired(&self, gap_end: u64) -> FeedError {
        FeedError::Expired {
            ttl_secs: self.retention().shortest_since(gap_end.saturating_sub(1)),
            oldest_micros: self.oldest_micros().max(gap_end),
        }
    }

    fn corrupt(&self) -> RequestError {
        RequestError::Server(format!(
            "the change feed of {} has a corrupt entry",
            self.base.full_name()
        ))
    }

    /// Returns a request for the Paxos instance of a partition. `level` is that of its commit.
    fn serial_request(
        &self,
        key: &Bytes,
        level: ConsistencyLevel,
        timeout: Setting,
    ) -> SerialRequest {
        SerialRequest {
            metadata: self.metadata.clone(),
            instance: self.instance_of(key.clone()),
            serial_level: self.level_of(Source::Serial, key),
            level,
            started: self.service.context.now(),
            compiled_after: Duration::ZERO,
            deadline: self.service.deadline(timeout),
            wants_receipt: false,
            recorder: Recorder::default(),
        }
    }

    /// Executes a command that reads the partition with this key.
    async fn read(
        &self,
        key: &Bytes,
        source: Source,
        mut command: ReadCommand,
    ) -> Result<DataReply, RequestError> {
        let level = self.level_of(source, key);
        if level != ConsistencyLevel::LocalSerial {
            return self
                .service
                .read(self.metadata, self.table, level, command)
                .await;
        }
        // An ordinary read would use the Paxos instance of this node's datacenter, which may not be the feed's.
        let request = self.serial_request(key, ConsistencyLevel::One, Setting::ReadTimeout);
        command.read_at_once(ROUND_READ_BYTES);
        let kind = RequestKind::Read(command.encode());
        match Box::pin(self.service.lwt.decide_serially(&request, None, kind, &[])).await? {
            (Outcome::Rows(rows, _), _) => Ok(rows),
            (Outcome::Applied(_), _) => Err(self.corrupt()),
        }
    }

    /// Returns the values of the first `rows_max` rows in some slices.
    async fn values(
        &self,
        key: Bytes,
        slices: Vec<Slice>,
        rows_max: u32,
        source: Source,
    ) -> Result<Vec<Bytes>, RequestError> {
        let mut command = self.service.command(
            self.metadata,
            self.table,
            ReadTarget::Partition(key.clone()),
            REPLY_BYTES,
        );
        command.slices = slices;
        command.limits.rows = rows_max;
        let mut values = Vec::new();
        loop {
            let reply = self.read(&key, source, command.clone()).await?;
            values.extend(values_in(&reply).ok_or_else(|| self.corrupt())?);
            if reply.stopped_at.is_none() || values.len() >= rows_max as usize {
                return Ok(values);
            }
            command.after = reply.stopped_at;
        }
    }

    async fn stored_head(&self, stream: u8, source: Source) -> Result<Head, RequestError> {
        let slices = vec![RowName::Head.through(RowName::Head)];
        let values = self
            .values(stream_key(self.table.id, stream), slices, 1, source)
            .await?;
        values.first().map_or(Ok(Head::default()), |value| {
            Head::parse(value).ok_or_else(|| self.corrupt())
        })
    }

    /// Reads the head of a stream for a consumer. Without a majority, it is the latest that the other replicas have.
    pub(super) async fn read_head(&self, stream: u8) -> Result<StoredHead, RequestError> {
        let is_current = self.has_majority(&stream_key(self.table.id, stream));
        let source = if is_current {
            Source::Serial
        } else {
            Source::Available
        };
        let head = self
            .stored_head(stream, source)
            .await?
            .as_of(self.service.now_micros());
        self.service
            .heads
            .note(self.stream_id(stream), head, self.service.context.now());
        Ok(StoredHead { head, is_current })
    }

    /// Reads the first segments that end at or after a feed time. Unless the read is serial, there can be holes between them.
    pub(super) async fn segments_from(
        &self,
        stream: u8,
        time: u64,
        source: Source,
    ) -> Result<Vec<Segment>, RequestError> {
        let slices = vec![RowName::Segment(time).through(RowName::Segment(u64::MAX))];
        let streams = self.feed.id.streams;
        let values = self
            .values(
                stream_key(self.table.id, stream),
                slices,
                READ_AHEAD_SEGMENTS / u32::from(streams),
                source,
            )
            .await?;
        let mut segments = Vec::new();
        let mut bytes = 0;
        for value in values {
            // The copy keeps a waiting segment from holding the whole reply.
            segments.push(
                Segment::parse(&Bytes::copy_from_slice(&value)).ok_or_else(|| self.corrupt())?,
            );
            bytes += value.len();
            if bytes >= READ_AHEAD_BYTES / usize::from(streams) {
                break;
            }
        }
        Ok(segments)
    }

    /// Reads the last segments that end at or before a feed time, and returns them from the oldest.
    pub(super) async fn segments_until(
        &self,
        stream: u8,
        time: u64,
        source: Source,
    ) -> Result<Vec<Segment>, RequestError> {
        let key = stream_key(self.table.id, stream);
        let target = ReadTarget::Partition(key.clone());
        let mut command = self
            .service
            .command(self.metadata, self.table, target, REPLY_BYTES);
        command.slices = vec![RowName::Segment(0).through(RowName::Segment(time))];
        command.reversed = true;
        command.limits.rows = READ_BACK_SEGMENTS;
        let reply = self.read(&key, source, command).await?;
        let segments: Option<Vec<Segment>> =
            values_in(&reply).and_then(|values| values.iter().map(Segment::parse).collect());
        let mut segments = segments.ok_or_else(|| self.corrupt())?;
        segments.sort_unstable_by_key(|segment| segment.end.offset);
        Ok(segments)
    }

    /// Reads the changes of a segment from an offset on.
    pub(crate) async fn records(
        &self,
        segment: &Segment,
        from_offset: u64,
    ) -> Result<Vec<Record>, FeedError> {
        let decode = |body: &[u8]| {
            Ok(segment
                .records(body, from_offset)
                .ok_or_else(|| self.corrupt())?)
        };
        let Some(last) = segment.parts.checked_sub(1) else {
            return decode(&segment.body);
        };
        for source in [Source::Available, Source::Quorum, Source::All] {
            let slices = vec![RowName::Part(0).through(RowName::Part(last))];
            match self
                .values(segment.body.clone(), slices, segment.parts, source)
                .await
            {
                Ok(parts) if parts.len() == segment.parts as usize => {
                    let body = parts.concat();
                    drop(parts);
                    return decode(&body);
                }
                _ if source == Source::Available => {}
                Ok(_)
                    if self
                        .retention()
                        .may_have_expired(segment.end.time, self.service.now_micros()) =>
                {
                    return Err(self.expired(segment.end.time + 1));
                }
                result => drop(result?),
            }
        }
        Err(FeedError::Diverged)
    }

    /// Appends the changes of a batch that the log lacks. Returns the new head, if there is one.
    pub(super) async fn publish(
        &self,
        stream: u8,
        appender: &mut Appender,
        batch: &mut Batch,
    ) -> Result<Option<Head>, RequestError> {
        let context = &self.service.context;
        let _permit = large_changes::admit(self, batch).await?;
        if appender.head().is_none() {
            let head = self.stored_head(stream, Source::Serial).await?;
            appender.on_head(head);
            // The stream becomes idle only when this node knows that it has passed the last TRUNCATE.
            self.service.heads.note(
                self.stream_id(stream),
                head.as_of(self.service.now_micros()),
                context.now(),
            );
        }
        let ids_of = |second| {
            RowName::Ids { second, time: 0 }.through(RowName::Ids {
                second,
                time: u64::MAX,
            })
        };
        let slices: Vec<Slice> = appender
            .missing_seconds(batch)
            .into_iter()
            .map(ids_of)
            .collect();
        if !slices.is_empty() {
            let values = self
                .values(
                    stream_key(self.table.id, stream),
                    slices,
                    u32::MAX,
                    Source::Serial,
                )
                .await?;
            appender.on_ids(
                values
                    .iter()
                    .flat_map(|value| ChangeId::decode_all(value))
                    .collect(),
            );
        }
        Box::pin(large_changes::fetch(self, stream, appender, batch)).await?;
        let now_micros = self.service.now_micros();
        // A wrong clock may have raised the watermark too far, and its tombstone must not delete a change within its `ttl`.
        let id_watermark = self
            .feed
            .id_watermark
            .min(self.retention().expired_before(now_micros));
        let circumstances = AppendContext {
            now_micros,
            epoch: self.metadata.epoch,
            truncated: self.truncated(),
            ttl_secs: self.retention().ttl_secs,
            id_watermark: (self.metadata.level >= Level::FEED_TIMES).then_some(id_watermark),
            part_bytes: (REPLY_BYTES as usize).min(context.config.mutation_bytes_max / 2),
        };
        let Some(append) = appender.plan(batch, circumstances) else {
            return Ok(None);
        };
        for parts in append.body_groups() {
            Box::pin(self.write_parts(parts)).await?;
            appender.on_stored(parts, circumstances);
        }
        Box::pin(self.swap(stream, &append)).await?;
        self.service.status.note(self.base.id, |activity| {
            activity.published += append.ids.len() as u64;
        });
        appender.on_applied(append);
        Ok(appender.head())
    }

    async fn write_parts(&self, parts: &[(Bytes, Entry)]) -> Result<(), RequestError> {
        let FeedService { writer, limits, .. } = &**self.service;
        let bytes = parts.iter().map(|(_, part)| part.fragment.len()).sum();
        let _permit = limits.parts.enter(bytes).await;
        let mutations: Vec<Mutation> = parts
            .iter()
            .map(|(key, part)| Mutation {
                entries: vec![part.clone()],
                ..Mutation::new(self.table.id, self.metadata.epoch, key.clone())
            })
            .collect();
        let request = writer.internal_write_request(self.metadata, self.quorum_level());
        writer.write(&request, mutations).await.map(drop)
    }

    async fn swap(&self, stream: u8, append: &Append) -> Result<(), RequestError> {
        let lwt = &self.service.lwt;
        let key = stream_key(self.table.id, stream);
        let request = self.serial_request(&key, self.quorum_level(), Setting::WriteTimeout);
        let swap = RequestKind::Swap(Box::new(append.swap.clone()));
        match lwt.decide_serially(&request, None, swap, &[]).await? {
            (Outcome::Applied(_), _) => Ok(()),
            (Outcome::Rows(_, _), _) => Err(RequestError::Overloaded(
                "another node has appended to the stream".to_owned(),
            )),
        }
    }
}
