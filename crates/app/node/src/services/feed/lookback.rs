//! Finds the earlier changes of a stream that can supersede those that a log table is about to show.
//!
//! A node caches a summary of each segment, so that it reads an earlier one again only if that has a write that can
//! conflict with one of the rows.

use super::heads::StreamId;
use super::log::{Log, Source};
use crate::World;
use quorate_feed::{FeedError, Place, Record, Segment};
use quorate_query::changes::{WriteHistory, WriteSummary};
use quorate_request::Reservation;
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The size of the earlier changes that are considered in one stream, and in all streams of a feed together.
const STREAM_BYTES: usize = 8 << 20;
const FEED_BYTES: usize = 64 << 20;
/// The size that each segment adds to that of its changes, which limits the number of reads.
pub(super) const SEGMENT_COST_BYTES: usize = 4 << 10;
/// The memory of the summaries of all feeds, and that of one summary beyond its hashes.
const CACHE_BYTES: usize = 16 << 20;
const SUMMARY_OVERHEAD_BYTES: usize = 256;
/// The memory for each byte of a segment: the compressed body, the changes and their rows.
pub(super) const MEMORY_PER_BYTE: usize = 3;

/// A segment without its changes.
struct Summary {
    start: Place,
    bytes: usize,
    writes: WriteSummary,
}

/// A stream, and the feed time at which one of its segments ends.
type Key = (StreamId, u64);

/// The latest summaries that this node has made.
#[derive(Default)]
pub(super) struct SummaryCache {
    summaries: BTreeMap<Key, Arc<Summary>>,
    /// The keys in the order of their insertion, each with the memory of its summary.
    order: VecDeque<(Key, usize)>,
    bytes: usize,
}

impl SummaryCache {
    fn insert(&mut self, key: Key, summary: Arc<Summary>) {
        let bytes = SUMMARY_OVERHEAD_BYTES + summary.writes.bytes();
        if self.summaries.insert(key, summary).is_none() {
            self.order.push_back((key, bytes));
            self.bytes += bytes;
        }
        while self.bytes > CACHE_BYTES
            && let Some((oldest, freed)) = self.order.pop_front()
        {
            self.summaries.remove(&oldest);
            self.bytes -= freed;
        }
    }
}

/// Reads one stream backward.
pub(super) struct Lookback<'a, W: World> {
    log: &'a Log<'a, W>,
    stream: u8,
    /// The segments that have been read and not used, from the oldest.
    segments: Vec<Segment>,
    /// The cost of the segments that [`Self::fill`] had to read, in bytes.
    pub(super) cost: usize,
}

impl<'a, W: World> Lookback<'a, W> {
    pub(super) const fn new(log: &'a Log<'a, W>, stream: u8) -> Self {
        Self {
            log,
            stream,
            segments: Vec::new(),
            cost: 0,
        }
    }

    /// Caches the summary of a segment, given all its changes.
    pub(super) fn remember(&self, segment: &Segment, records: &[Record]) {
        self.summarize(segment, records);
    }

    fn summarize(&self, segment: &Segment, records: &[Record]) -> Arc<Summary> {
        let summary = Arc::new(Summary {
            start: segment.start,
            bytes: segment.bytes as usize,
            writes: WriteSummary::of(records.iter().map(|record| &record.change)),
        });
        let key = (self.log.stream_id(self.stream), segment.end.time);
        lock(&self.log.service.summaries).insert(key, summary.clone());
        summary
    }

    fn cached(&self, end: Place) -> Option<Arc<Summary>> {
        let key = (self.log.stream_id(self.stream), end.time);
        lock(&self.log.service.summaries)
            .summaries
            .get(&key)
            .cloned()
    }

    /// Adds the changes before a segment to a history, as far back as the last TRUNCATE. If some have expired or are beyond
    /// the limit, returns the feed time of the last of those.
    pub(super) async fn fill(
        &mut self,
        history: &mut WriteHistory,
        next: &Segment,
        held: &mut Reservation,
    ) -> Result<Option<u64>, RequestError> {
        let log = self.log;
        let expired_before = log.retention().expired_before(log.service.now_micros());
        let held_bytes = held.bytes();
        let mut bytes_left = STREAM_BYTES.min(FEED_BYTES / usize::from(log.feed.id.streams));
        let mut place = next.start;
        while place.offset > 0 && place.time >= next.truncation.time {
            if bytes_left == 0 || place.time < expired_before {
                return Ok(Some(place.time));
            }
            let summary = match self.cached(place) {
                Some(summary) if !history.needs(&summary.writes) => summary,
                _ => {
                    let Some(segment) = self.segment_at(place).await? else {
                        return Ok(Some(place.time));
                    };
                    self.cost += segment.bytes as usize + SEGMENT_COST_BYTES;
                    held.resize_capped(
                        held_bytes + history.bytes() + MEMORY_PER_BYTE * segment.bytes as usize,
                    )?;
                    let records = match log.records(&segment, segment.start.offset).await {
                        Ok(records) => records,
                        Err(FeedError::Request(error)) => return Err(error),
                        Err(_) => return Ok(Some(place.time)),
                    };
                    for record in &records {
                        history.add(&record.change)?;
                    }
                    self.summarize(&segment, &records)
                }
            };
            bytes_left = bytes_left.saturating_sub(summary.bytes + SEGMENT_COST_BYTES);
            place = summary.start;
        }
        Ok(None)
    }

    /// Returns the segment that ends at a position, unless it has expired.
    pub(super) async fn segment_at(&mut self, end: Place) -> Result<Option<Segment>, RequestError> {
        self.segments
            .retain(|segment| segment.end.offset <= end.offset);
        for source in [Source::Available, Source::Serial] {
            if self
                .segments
                .last()
                .is_some_and(|segment| segment.end == end)
            {
                break;
            }
            match self.log.segments_until(self.stream, end.time, source).await {
                Ok(segments) => self.segments = segments,
                Err(_) if source == Source::Available => {}
                Err(error) => return Err(error),
            }
        }
        Ok(self.segments.pop_if(|segment| segment.end == end))
    }
}
