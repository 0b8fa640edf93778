//! Fills one page with events, and moves the cursor past them.

use super::round::{Added, Round};
use super::{MEMORY_POLL_INTERVAL, MEMORY_WAIT, lacks_epoch};
use crate::World;
use crate::services::feed::base_reads::BaseReads;
use crate::services::feed::log::Log;
use crate::services::feed::repairs;
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesOrdered;
use quorate_data::{DataReply, Entry, PartitionData, Position};
use quorate_feed::{Cursor, FeedError, Follower, Next, Record, Resume, Segment};
use quorate_query::changes::{
    ChangeDecoder, Fit, Lookup, PagePlan, RawPartition, clipped_to_page, position_at,
};
use quorate_request::{
    ChangeEvent, ChangePage, LoggedChange, Reservation, RowLookups, Share, Subscription,
};
use quorate_types::{RequestError, Token};
use std::time::Duration;

/// The stored size of the changes that are read for a page. [`PagePlan`] decides how many of them it has.
const SEGMENTS_BYTES: usize = 300 << 10;
/// The memory for each stored byte: the data, and its compressed form or a collection that is built from it.
const MEMORY_PER_BYTE: usize = 2;
/// The memory of a change or a partition beyond its bytes, and that of each of its entries.
const EVENT_BYTES: usize = 512;
const ENTRY_BYTES: usize = 2 * size_of::<Entry>();
/// The time, and the size of the replies, after which a page reads no further current rows.
const LOOKUP_TIME: Duration = Duration::from_millis(500);
const LOOKUP_BYTES: usize = 1 << 20;

/// The current rows of the next changes to one partition.
struct LiveRows {
    rows: Vec<Entry>,
    stopped_at: Option<Position>,
    /// The number of changes that they can still serve.
    changes: usize,
    may_lack_change: bool,
}

pub(super) struct PageBuilder<'a, W: World> {
    log: &'a Log<'a, W>,
    reads: BaseReads<'a, W>,
    decoder: ChangeDecoder<'a>,
    wants_rows: bool,
    /// The events, whose data is in `plan`.
    events: Vec<ChangeEvent<()>>,
    plan: PagePlan,
    /// The memory that the page needs. `held` has less for a page that exceeds its share.
    bytes: usize,
    held: Reservation,
    /// The size of the replies with current rows.
    lookup_bytes: usize,
}

impl<'a, W: World> PageBuilder<'a, W> {
    pub(super) fn new(log: &'a Log<'a, W>, subscription: &Subscription) -> Self {
        let options = &subscription.options;
        let actor = options.login.as_ref().map(|login| &*login.role);
        let decoder = ChangeDecoder::new(log.metadata, log.base, actor);
        Self {
            log,
            reads: BaseReads::new(log),
            plan: PagePlan::new(&decoder, subscription.wants_rows_once),
            decoder,
            wants_rows: subscription.wants_rows,
            events: Vec::new(),
            bytes: 0,
            held: options.share.as_ref().map_or_default(Share::feed_page),
            lookup_bytes: 0,
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Returns the page, as one that others follow.
    pub(super) fn finish(self, cursor: Cursor) -> ChangePage {
        let mut partitions = self.plan.finish().into_iter();
        let events: Result<Vec<_>, ()> = self
            .events
            .iter()
            .map(|event| event.try_map(|()| partitions.next().ok_or(())))
            .collect();
        ChangePage {
            table: self.log.base.clone(),
            hides_values: self.decoder.hides_values(),
            events: events.expect("the plan has the data of each event"),
            cursor,
            is_caught_up: false,
            is_last: false,
            resolved_micros: None,
            held: self.held,
        }
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), RequestError> {
        self.held.resize_capped(self.bytes + bytes)?;
        self.bytes += bytes;
        Ok(())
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
        let stopped_at = self.add_stored(reply, resume.after.as_ref())?;
        cursor.scan = if stopped_at.is_some() {
            Some(Resume {
                after: stopped_at,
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
        let mut reply = self.reads.rescan(rescan).await?;
        self.admit(&mut reply, rescan.after.as_ref())?;
        if reply.stopped_at.is_none() {
            repairs::check_limit(self.log, follower.cursor.watermark_max_secs.0).await?;
        }
        for stored in &reply.partitions {
            // A sink already has rows, so it needs the deletions that only the absent replica had.
            let partition = if self.wants_rows {
                let (after, stopped_at) = (rescan.after.as_ref(), reply.stopped_at.as_ref());
                let clipped = clipped_to_page(self.log.base, stored, after, stopped_at);
                let live = self.decoder.live_rows(&stored.entries, self.reads.now)?;
                RawPartition::new(stored.key.clone(), clipped).with_current(&live, self.reads.now)
            } else {
                RawPartition::new(stored.key.clone(), stored.entries.clone())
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

    /// Reserves the memory of a reply to a read from `after`, and cuts it to the size of the page.
    fn admit(
        &mut self,
        reply: &mut DataReply,
        after: Option<&Position>,
    ) -> Result<(), RequestError> {
        self.reserve(memory_of(reply))?;
        self.plan.cut(reply, after, self.wants_rows);
        reply.stopped_at = stop_of(reply);
        Ok(())
    }

    fn push_stored(&mut self, partition: RawPartition) {
        if !partition.is_empty() {
            self.plan.add_stored(partition);
            self.events.push(ChangeEvent::Stored(()));
        }
    }

    /// Adds as much as fits of the reply to a read from `after`. Returns the position at which the read continues.
    fn add_stored(
        &mut self,
        mut reply: DataReply,
        after: Option<&Position>,
    ) -> Result<Option<Position>, RequestError> {
        self.admit(&mut reply, after)?;
        for PartitionData { key, entries } in reply.partitions {
            let partition = if self.wants_rows {
                // Each page of a partition repeats its tombstones, and a sink would delete the rows of earlier pages.
                let live = self.decoder.live_rows(&entries, self.reads.now)?;
                RawPartition::new(key, live.clone()).with_current(&live, self.reads.now)
            } else {
                RawPartition::new(key, entries)
            };
            self.push_stored(partition);
        }
        Ok(reply.stopped_at)
    }

    /// Adds the next events from the log.
    pub(super) async fn add_next(
        &mut self,
        follower: &mut Follower,
        lookups: &mut RowLookups,
    ) -> Result<(), FeedError> {
        self.add_metadata_events(&mut follower.cursor);
        let segments = match follower.next(SEGMENTS_BYTES) {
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
        if let Some(resume) = follower.cursor.lookup.clone() {
            return Box::pin(self.add_more_rows(follower, lookups, resume, &segments)).await;
        }
        let records = self.read_records(&follower.cursor, &segments).await?;
        let earlier_events = self.events.len();
        if self.wants_rows {
            self.add_with_rows(follower, lookups, &records).await?;
        } else {
            for (stream, record) in &records {
                if self.plan.add_change(written_by(&self.decoder, record)?) == Fit::NextPage {
                    break;
                }
                self.push_change(follower, *stream, record, None);
            }
        }
        service.status.note(self.log.base.id, |activity| {
            activity.delivered += (self.events.len() - earlier_events) as u64;
        });
        Ok(())
    }

    async fn read_records(
        &mut self,
        cursor: &Cursor,
        segments: &[(u8, Segment)],
    ) -> Result<Vec<(u8, Record)>, FeedError> {
        let mut bytes = 0;
        for (_, segment) in segments {
            let changes = (segment.end.offset - segment.start.offset) as usize;
            bytes += MEMORY_PER_BYTE * segment.bytes as usize + EVENT_BYTES * changes;
        }
        // Many consumers can wake at once, and their pages are soon sent.
        let context = &self.log.service.context;
        let started_at = context.now();
        while let Err(error) = self.reserve(bytes) {
            if context.now().since(started_at) >= MEMORY_WAIT {
                return Err(error.into());
            }
            context.world.sleep(MEMORY_POLL_INTERVAL).await;
        }
        let mut reads = Vec::new();
        for (stream, segment) in segments {
            reads.push(
                self.log
                    .records(segment, cursor.place_of(*stream).unwrap_or_default().offset),
            );
        }
        let bodies = try_join_all(reads).await?.into_iter().zip(segments);
        let records: Vec<(u8, Record)> = bodies
            .flat_map(|(records, (stream, _))| records.into_iter().map(|record| (*stream, record)))
            .collect();
        let counts = records
            .iter()
            .map(|(_, record)| record.change.entries.len());
        let images = records.iter().map(|(_, record)| memory_of_images(record));
        self.reserve(ENTRY_BYTES * counts.sum::<usize>() + images.sum::<usize>())?;
        Ok(records)
    }

    /// Adds the event of a change that the plan has taken. Moves the cursor past the change, or into it if its current
    /// rows stop early.
    fn push_change(
        &mut self,
        follower: &mut Follower,
        stream: u8,
        record: &Record,
        stopped_at: Option<Position>,
    ) {
        self.events.push(ChangeEvent::Change(LoggedChange {
            id: record.id,
            stream,
            end: record.end,
            transaction: record.change.transaction,
            partition: (),
            has_more_rows: stopped_at.is_some(),
        }));
        if stopped_at.is_some() {
            follower.cursor.lookup = Some(Resume {
                stream,
                after: stopped_at,
            });
        } else {
            follower.advance(stream, record.end);
        }
    }

    /// Adds the next current rows of the change within which the cursor has stopped.
    async fn add_more_rows(
        &mut self,
        follower: &mut Follower,
        lookups: &mut RowLookups,
        resume: Resume,
        segments: &[(u8, Segment)],
    ) -> Result<(), FeedError> {
        // Reading the change again for each page of its rows would take quadratic time.
        let (lookup, end) = if let Some((lookup, end, held)) = lookups.unfinished.take() {
            self.held.absorb(held);
            (lookup, end)
        } else {
            let first = segments.get(..1).unwrap_or_default();
            let records = self.read_records(&follower.cursor, first).await?;
            let Some((_, record)) = records.first() else {
                return Ok(());
            };
            let lookup = Lookup::new(&record.change.key, &record.change.entries);
            (lookup, record.end)
        };
        self.bytes = 0;
        self.reserve(lookup.bytes())?;
        let reply = self.reads.look_up(&lookup, resume.after.clone()).await?;
        let after = self.add_stored(reply, resume.after.as_ref())?;
        if after.is_some() {
            follower.cursor.lookup = Some(Resume { after, ..resume });
            self.bytes -= lookup.bytes();
            lookups.unfinished = Some((lookup, end, self.held.split_off(self.bytes)));
        } else {
            follower.cursor.lookup = None;
            follower.advance(resume.stream, end);
        }
        Ok(())
    }

    /// Adds as many changes with their current rows as fit.
    async fn add_with_rows(
        &mut self,
        follower: &mut Follower,
        lookups: &mut RowLookups,
        mut records: &[(u8, Record)],
    ) -> Result<(), RequestError> {
        let context = &self.log.service.context;
        let started_at = context.now();
        let mut added = Added::default();
        while !records.is_empty() && context.now().since(started_at) < LOOKUP_TIME {
            let round = Round::new(records, lookups, self.plan.room());
            let mut rows = self.read_round(&round).await?;
            let (delivered, is_full) = self.add_round(follower, records, &round, &mut rows)?;
            round.adapt(lookups, &mut added, delivered, is_full);
            if is_full {
                break;
            }
            records = records.split_at(delivered).1;
        }
        Ok(())
    }

    /// Returns the current rows for the first groups of a round, as far as the page can hold them.
    async fn read_round(&mut self, round: &Round<'_>) -> Result<Vec<LiveRows>, RequestError> {
        let mut reads = FuturesOrdered::new();
        for group in &round.groups {
            reads.push_back(self.reads.current_rows(group.first, &group.later));
        }
        let is_crowded = |error: &RequestError| {
            round.groups.len() > 1 && matches!(error, RequestError::Overloaded(_))
        };
        let mut all = Vec::new();
        while self.lookup_bytes < LOOKUP_BYTES
            && let Some(current) = reads.next().await
        {
            let admitted = current.and_then(|current| {
                let bytes = self.bytes + memory_of(&current.reply);
                self.held.resize_capped(bytes)?;
                self.bytes = bytes;
                Ok(current)
            });
            let current = match admitted {
                Ok(current) => current,
                Err(error) if all.is_empty() && self.plan.is_empty() && !is_crowded(&error) => {
                    return Err(error);
                }
                // A new attempt would read the same rows together, and might lack memory again.
                Err(_) => {
                    self.lookup_bytes = LOOKUP_BYTES;
                    break;
                }
            };
            self.lookup_bytes += current.reply.bytes();
            let stored = current.reply.partitions.first();
            let entries = stored.map(|stored| stored.entries.as_slice());
            all.push(LiveRows {
                rows: self
                    .decoder
                    .live_rows(entries.unwrap_or_default(), self.reads.now)?,
                stopped_at: stop_of(&current.reply),
                changes: current.changes,
                may_lack_change: current.may_lack_change,
            });
        }
        Ok(all)
    }

    /// Adds the first changes of a round, as far as their rows have been read. Returns their number, and whether the page
    /// is full.
    fn add_round(
        &mut self,
        follower: &mut Follower,
        records: &[(u8, Record)],
        round: &Round<'_>,
        rows: &mut [LiveRows],
    ) -> Result<(usize, bool), RequestError> {
        let mut delivered = 0;
        for ((stream, record), group) in records.iter().zip(&round.members) {
            let Some(live) = rows.get_mut(*group).filter(|live| live.changes > 0) else {
                break;
            };
            live.changes -= 1;
            let change =
                written_by(&self.decoder, record)?.with_current(&live.rows, self.reads.now);
            let stopped_at = match self.plan.add_change(change) {
                Fit::Whole => live.stopped_at.clone(),
                Fit::Until(suffix) => Some(position_at(&record.change.key, &suffix)),
                Fit::NextPage => return Ok((delivered, true)),
            };
            if live.may_lack_change {
                let token = Token::of_key(&record.change.key);
                follower.cursor.rescan_partition(*stream, token);
            }
            self.push_change(follower, *stream, record, stopped_at);
            delivered += 1;
            if follower.cursor.lookup.is_some() {
                return Ok((delivered, true));
            }
        }
        Ok((delivered, self.lookup_bytes >= LOOKUP_BYTES))
    }
}

fn written_by(decoder: &ChangeDecoder<'_>, record: &Record) -> Result<RawPartition, RequestError> {
    let mut event = RawPartition::new(record.change.key.clone(), record.change.entries.clone());
    decoder.add_images(&mut event, &record.change)?;
    Ok(event)
}

/// Returns the memory of the rows that are derived from a change's images: those before it, and those after it.
fn memory_of_images(record: &Record) -> usize {
    let Some(images) = &record.change.images.0 else {
        return 0;
    };
    let entries = images.before.iter().chain(&record.change.entries);
    let sizes = entries.map(|entry| ENTRY_BYTES + entry.suffix.len() + entry.fragment.len());
    2 * sizes.sum::<usize>()
}

fn memory_of(reply: &DataReply) -> usize {
    let of_entries = |stored: &PartitionData| EVENT_BYTES + ENTRY_BYTES * stored.entries.len();
    MEMORY_PER_BYTE * reply.bytes() + reply.partitions.iter().map(of_entries).sum::<usize>()
}

/// Returns a copy of the position at which a reply has stopped. The original would keep the reply in memory.
fn stop_of(reply: &DataReply) -> Option<Position> {
    let stop = reply.stopped_at.as_ref()?;
    Some(Position {
        token: stop.token,
        rows_seen: stop.rows_seen,
        ..position_at(&stop.key, &stop.suffix)
    })
}
