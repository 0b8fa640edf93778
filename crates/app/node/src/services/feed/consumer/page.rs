//! Fills one page with events, and moves the cursor past them.

use super::lacks_epoch;
use crate::World;
use crate::services::feed::base_reads::{BaseReads, CurrentRows};
use crate::services::feed::log::Log;
use crate::services::feed::repairs;
use futures_util::future::try_join_all;
use quorate_data::{DataReply, PartitionData, Position};
use quorate_feed::{Cursor, FeedError, Follower, Next, Record, Resume, Segment};
use quorate_query::changes::{ChangeDecoder, PartitionChange, clipped_to_page};
use quorate_request::{ChangeEvent, LoggedChange, Reservation, Share, Subscription};
use quorate_types::{RequestError, Token};
use std::time::Duration;

/// The encoded size of the changes in a page. As a gRPC message, it is up to six times as large.
const PAGE_BYTES: usize = 300 << 10;
/// The memory of decoded events for each encoded byte. Beyond a page's usual size, the bytes are mostly large values.
const MEMORY_PER_BYTE: usize = 12;
/// The number of changes whose current rows are read at once.
const LOOKUPS_AT_ONCE: usize = 64;
/// The time after which a page reads no further current rows.
const LOOKUP_TIME: Duration = Duration::from_millis(500);

pub(super) struct PageBuilder<'a, W: World> {
    log: &'a Log<'a, W>,
    reads: BaseReads<'a, W>,
    decoder: ChangeDecoder<'a>,
    wants_rows: bool,
    pub(super) events: Vec<ChangeEvent>,
    pub(super) held: Reservation,
}

impl<'a, W: World> PageBuilder<'a, W> {
    pub(super) fn new(log: &'a Log<'a, W>, subscription: &Subscription) -> Self {
        let options = &subscription.options;
        Self {
            log,
            reads: BaseReads::new(log),
            decoder: ChangeDecoder::new(
                log.metadata,
                log.base,
                options.login.as_ref().map(|login| &*login.role),
            ),
            wants_rows: subscription.wants_rows,
            events: Vec::new(),
            held: options
                .share
                .as_ref()
                .map(Share::nothing)
                .unwrap_or_default(),
        }
    }

    fn reserve(&mut self, encoded_bytes: usize) -> Result<(), RequestError> {
        let bytes = 2 * encoded_bytes + MEMORY_PER_BYTE * encoded_bytes.min(PAGE_BYTES);
        Ok(self.held.resize(self.held.bytes() + bytes)?)
    }

    /// Adds the events that the metadata has gained since the cursor.
    fn add_metadata_events(&mut self, cursor: &mut Cursor) {
        if self.log.base.epoch > cursor.epoch {
            self.events.push(ChangeEvent::Schema);
        }
        let losses = self
            .log
            .feed
            .losses
            .iter()
            .filter(|(_, epoch)| **epoch > cursor.epoch);
        self.events
            .extend(losses.map(|(host, _)| ChangeEvent::ReplicaLost(*host)));
        cursor.epoch = self.log.metadata.epoch;
    }

    /// Adds the next page of the initial scan.
    pub(super) async fn add_scan(&mut self, cursor: &mut Cursor) -> Result<(), RequestError> {
        self.add_metadata_events(cursor);
        let Some(resume) = cursor.scan.clone() else {
            return Ok(());
        };
        let reply = self.reads.scan(cursor, &resume).await?;
        self.add_stored(&reply)?;
        cursor.scan = if reply.stopped_at.is_some() {
            Some(Resume {
                after: reply.stopped_at,
                ..resume
            })
        } else {
            let next = cursor
                .streams
                .iter()
                .find(|(stream, _)| *stream > resume.stream);
            next.map(|(stream, _)| Resume {
                stream: *stream,
                after: None,
            })
        };
        if cursor.scan.is_none() {
            self.events.push(ChangeEvent::ScanFinished);
        }
        Ok(())
    }

    /// Adds the next page of the rows that were read without some replica.
    pub(super) async fn add_rescan(&mut self, follower: &mut Follower) -> Result<(), FeedError> {
        // A failure makes the next attempt begin with the barrier.
        let has_passed_barrier = std::mem::take(&mut follower.is_rescanning);
        let rescans = &mut follower.cursor.rescans.0;
        // The stored rows after a change with more rows belong to that change.
        if follower.cursor.lookup.is_some()
            || !has_passed_barrier && !self.reads.pass_barrier().await?
        {
            return Ok(());
        }
        let Some(rescan) = rescans.first_mut() else {
            return Ok(());
        };
        let reply = self.reads.rescan(rescan).await?;
        if reply.stopped_at.is_none() {
            repairs::check_limit(self.log, follower.cursor.watermark_max_secs.0).await?;
        }
        self.reserve(reply.bytes())?;
        for stored in &reply.partitions {
            // A sink already has rows, so it needs the deletions that only the absent replica had.
            let partition = if self.wants_rows {
                let (after, stopped_at) = (rescan.after.as_ref(), reply.stopped_at.as_ref());
                let clipped = clipped_to_page(self.log.base, stored, after, stopped_at);
                let mut partition = self.decoder.decode(&stored.key, &clipped)?;
                self.decoder
                    .add_current(&mut partition, &stored.entries, self.reads.now)?;
                partition
            } else {
                self.decoder.decode(&stored.key, &stored.entries)?
            };
            self.push_stored(partition);
        }
        rescan.after = reply.stopped_at;
        if rescan.after.is_none() {
            rescans.remove(0);
        }
        follower.is_rescanning = !rescans.is_empty();
        Ok(())
    }

    fn push_stored(&mut self, partition: PartitionChange) {
        if partition.deleted_at.is_some()
            || !partition.ranges.is_empty()
            || !partition.rows.is_empty()
        {
            self.events.push(ChangeEvent::Stored(partition));
        }
    }

    fn add_stored(&mut self, reply: &DataReply) -> Result<(), RequestError> {
        self.reserve(reply.bytes())?;
        for PartitionData { key, entries } in &reply.partitions {
            let mut partition = self.decoder.decode(key, entries)?;
            if self.wants_rows {
                self.decoder
                    .add_current(&mut partition, entries, self.reads.now)?;
                // Each page of a partition repeats its tombstones, and a sink would delete the rows of earlier pages.
                partition.deleted_at = None;
                partition.ranges.clear();
                partition.rows.retain(|row| row.current.is_some());
            }
            self.push_stored(partition);
        }
        Ok(())
    }

    /// Adds the next events from the log.
    pub(super) async fn add_next(&mut self, follower: &mut Follower) -> Result<(), FeedError> {
        self.add_metadata_events(&mut follower.cursor);
        let segments = match follower.next(PAGE_BYTES) {
            Next::Segments(segments) => segments,
            Next::Truncate(epoch) => {
                follower.cursor.truncated = epoch;
                // The rows that an absent replica had are gone too.
                follower.cursor.rescans.0.clear();
                self.events.push(ChangeEvent::Truncate);
                return Ok(());
            }
        };
        let service = self.log.service;
        // A column that this node does not know yet would be omitted like a dropped one.
        let epoch = segments
            .iter()
            .map(|(_, segment)| segment.epoch)
            .max()
            .unwrap_or_default();
        if epoch > self.log.metadata.epoch {
            service.metadata_service.catch_up().await;
            return if service.context.epoch() >= epoch {
                Ok(())
            } else {
                Err(lacks_epoch(epoch).into())
            };
        }
        let records = self.read_records(&follower.cursor, &segments).await?;
        let earlier_events = self.events.len();
        if let (Some(lookup), Some((stream, record))) = (&follower.cursor.lookup, records.first()) {
            let reply = self.reads.look_up(record, lookup.after.clone()).await?;
            self.add_stored(&reply)?;
            pass(follower, *stream, record, reply.stopped_at);
            return Ok(());
        } else if self.wants_rows {
            self.add_with_rows(follower, &records).await?;
        } else {
            self.events.reserve(records.len());
            for (stream, record) in &records {
                self.events
                    .push(ChangeEvent::Change(self.decode(*stream, record)?));
                follower.advance(*stream, record.end);
            }
        }
        service.note(self.log.base.id, |activity| {
            activity.delivered += (self.events.len() - earlier_events) as u64;
        });
        Ok(())
    }

    async fn read_records(
        &mut self,
        cursor: &Cursor,
        segments: &[(u8, Segment)],
    ) -> Result<Vec<(u8, Record)>, FeedError> {
        self.reserve(
            segments
                .iter()
                .map(|(_, segment)| segment.bytes as usize)
                .sum(),
        )?;
        let mut reads = Vec::new();
        for (stream, segment) in segments {
            reads.push(
                self.log
                    .records(segment, cursor.place_of(*stream).unwrap_or_default().offset),
            );
        }
        let bodies = try_join_all(reads).await?.into_iter().zip(segments);
        Ok(bodies
            .flat_map(|(records, (stream, _))| records.into_iter().map(|record| (*stream, record)))
            .collect())
    }

    fn decode(&self, stream: u8, record: &Record) -> Result<LoggedChange, RequestError> {
        Ok(LoggedChange {
            id: record.id,
            stream,
            end: record.end,
            transaction: record.change.transaction,
            partition: self
                .decoder
                .decode(&record.change.key, &record.change.entries)?,
            has_more_rows: false,
        })
    }

    /// Adds as many changes with their current rows as fit.
    async fn add_with_rows(
        &mut self,
        follower: &mut Follower,
        mut records: &[(u8, Record)],
    ) -> Result<(), RequestError> {
        let context = &self.log.service.context;
        let started_at = context.now();
        let mut bytes = 0;
        // The groups grow, so that few large rows are read in vain.
        let mut group_len = 4;
        while !records.is_empty() && context.now().since(started_at) < LOOKUP_TIME {
            let group;
            (group, records) = records.split_at(group_len.min(records.len()));
            group_len = LOOKUPS_AT_ONCE.min(2 * group_len);
            for (
                CurrentRows {
                    reply,
                    may_lack_change,
                },
                (stream, record),
            ) in self.reads.current_rows(group).await?.into_iter().zip(group)
            {
                self.reserve(reply.bytes())?;
                bytes += reply.bytes();
                let mut change = self.decode(*stream, record)?;
                for stored in &reply.partitions {
                    self.decoder.add_current(
                        &mut change.partition,
                        &stored.entries,
                        self.reads.now,
                    )?;
                }
                change.has_more_rows = reply.stopped_at.is_some();
                self.events.push(ChangeEvent::Change(change));
                if may_lack_change {
                    let token = Token::of_key(&record.change.key);
                    follower.cursor.rescan_partition(*stream, token);
                }
                pass(follower, *stream, record, reply.stopped_at);
                if follower.cursor.lookup.is_some() || bytes >= PAGE_BYTES {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// Moves the cursor past a change, or into it if the read of its current rows has stopped early.
fn pass(follower: &mut Follower, stream: u8, record: &Record, stopped_at: Option<Position>) {
    follower.cursor.lookup = stopped_at.map(|position| Resume {
        stream,
        after: Some(position),
    });
    if follower.cursor.lookup.is_none() {
        follower.advance(stream, record.end);
    }
}
