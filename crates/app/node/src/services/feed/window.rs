//! Answers the reads of a log table from the segments of its feed.
//!
//! Clients never return to a time window that they have read. A window is therefore answered only when the head of its
//! stream has reached its end, after which no change can enter it (**CF6**).

use super::consumer::lacks_epoch;
use super::log::Log;
use super::lookback::{Lookback, MEMORY_PER_BYTE};
use super::replicas::Source;
use crate::World;
use futures_util::future::select;
use quorate_cluster::TableSchema;
use quorate_data::{DataReply, ReadCommand};
use quorate_feed::{FeedError, Head, Record, Segment};
use quorate_query::changes::{ChangeDecoder, LogLayout, PendingEffects, Window, WriteHistory};
use quorate_request::Reservation;
use quorate_types::sync::lock;
use quorate_types::{Deadline, Epoch, NowInSeconds, ProtocolBug, RequestError};
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

/// How far in the future a window may end.
const AHEAD_MAX: Duration = Duration::from_secs(5);
/// The interval at which a waiting read repeats its request for a head.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A reply ends after segments of this size, so that decoding does not delay the thread's other requests.
const DECODED_BYTES_MAX: usize = 256 << 10;
/// The memory for each byte that a deletion repeats: the effect and its rows.
const MEMORY_PER_REPEATED_BYTE: usize = 2;

/// Reads a log table for one role.
pub(crate) struct WindowReader<'a, W: World> {
    log: &'a Log<'a, W>,
    decoder: ChangeDecoder<'a>,
    layout: LogLayout<'a>,
    deadline: Deadline,
    warnings: Mutex<BTreeSet<String>>,
}

impl<'a, W: World> WindowReader<'a, W> {
    pub(crate) fn new(
        log: &'a Log<'a, W>,
        table: &'a TableSchema,
        actor: Option<&str>,
        deadline: Deadline,
    ) -> Self {
        Self {
            log,
            decoder: ChangeDecoder::new(log.metadata, log.base, actor),
            layout: LogLayout::new(log.base, table),
            deadline,
            warnings: Mutex::default(),
        }
    }

    /// Returns the warnings for the client from the reads so far.
    pub(crate) fn take_warnings(&self) -> BTreeSet<String> {
        std::mem::take(&mut *lock(&self.warnings))
    }

    /// Warns that a read has skipped expired changes, the last of which had this feed time.
    fn warn_of_expiry(&self, time: u64) {
        lock(&self.warnings).insert(format!(
            "The result may be incomplete: changes after the start of this time range have expired, because the change feed of {} kept them for {} seconds",
            self.log.base.full_name(),
            self.log.retention().shortest_since(time)
        ));
    }

    /// Warns if a window has a lower bound that precedes the feed. An error would stop ScyllaDB's libraries for good,
    /// because they begin at the cluster's generation.
    fn check_start(&self, window: &Window<'_>) {
        let began = self.log.feed.id.began_micros.unwrap_or(0);
        if (1..began).contains(&window.times.start) {
            lock(&self.warnings).insert(format!(
                "The result may be incomplete: the change feed of {} began after the start of this time range",
                self.log.base.full_name()
            ));
        }
    }

    /// Returns the next rows of a read. `held` then has the memory of the reply.
    pub(crate) async fn read(
        &self,
        command: &ReadCommand,
        held: &mut Reservation,
    ) -> Result<DataReply, RequestError> {
        let result = Box::pin(self.read_window(command, held)).await;
        result.map_err(|error| self.log.explain(error))
    }

    async fn read_window(
        &self,
        command: &ReadCommand,
        held: &mut Reservation,
    ) -> Result<DataReply, RequestError> {
        let Some(mut window) = Window::next(command, self.log.feed.id.streams) else {
            return Ok(DataReply::default());
        };
        self.check_start(&window);
        let head = match Window::last_time(command, window.stream) {
            Some(time) => self.wait_for_head(&window, time).await?,
            None => self.log.read_head(window.stream).await?.head,
        };
        window.end_at(head.end.time);
        if head.end.offset == 0 {
            window.pass(head.end.time);
        }
        let segments = self.next_segments(&mut window).await?;
        let segments = self.read_segments(&window, segments, held).await?;
        let mut history = Box::pin(self.read_history(&window, &segments, held)).await?;
        for (segment, records) in &segments {
            self.add_segment(&mut window, &mut history, segment, records, held)?;
            if window.is_full() {
                break;
            }
        }
        let reply = window.finish();
        held.resize(reply.bytes())?;
        Ok(reply)
    }

    /// Returns a head of the window's stream that has reached a feed time.
    async fn wait_for_head(&self, window: &Window<'_>, time: u64) -> Result<Head, RequestError> {
        let log = self.log;
        let context = &log.service.context;
        let heads = &log.service.heads;
        let ahead = Duration::from_micros(time.saturating_sub(log.service.now_micros()));
        if ahead > AHEAD_MAX {
            return Err(RequestError::Invalid(format!(
                "The range of \"cdc$time\" ends {} seconds in the future, but may end at most {} seconds ahead; check the client's clock, or omit the upper bound to read all published changes",
                ahead.as_secs_f64().ceil(),
                AHEAD_MAX.as_secs()
            )));
        }
        let deadline = Deadline(self.deadline.0.after(ahead));
        loop {
            let advanced = pin!(heads.advanced.notified());
            let recent = heads.recent(log.stream_id(window.stream), context.now());
            let head = match recent {
                Some(head) => head,
                None => log.read_head(window.stream).await?.head,
            };
            if head.time >= time || ProtocolBug::WindowBeyondHead.is_injected() {
                return Ok(head);
            }
            let remaining = deadline.remaining(context.now());
            if remaining.is_zero() {
                return Err(RequestError::Overloaded(format!(
                    "stream {} of the change feed of {} has not been published up to the end of the time range, because {}; retry later",
                    window.stream,
                    log.base.full_name(),
                    log.missing_nodes()
                )));
            }
            // One pass then serves all streams of a scan.
            for stream in window.later_streams.iter().chain([&window.stream]) {
                heads.request(log.stream_id(*stream), time, context.now());
            }
            select(
                advanced,
                pin!(context.world.sleep(remaining.min(POLL_INTERVAL))),
            )
            .await;
        }
    }

    /// Returns the next segments of a window in reading order, without a hole (**CF5**). Skips what has expired.
    async fn next_segments(&self, window: &mut Window<'_>) -> Result<Vec<Segment>, RequestError> {
        if window.times.is_empty() {
            return Ok(Vec::new());
        }
        let time = if window.is_reversed() {
            window.times.end - 1
        } else {
            window.times.start
        };
        let continues = |segments: &[Segment]| {
            segments
                .first()
                .is_some_and(|first| first.reaches_back_to(time))
        };
        let mut segments = match self
            .log
            .segments_from(window.stream, time, Source::Available)
            .await
        {
            Ok(segments) if continues(&segments) => segments,
            _ => {
                self.log
                    .segments_from(window.stream, time, Source::Serial)
                    .await?
            }
        };
        if !continues(&segments) {
            self.warn_of_expiry(segments.first().map_or(time, |next| next.start.time));
            if window.is_reversed() {
                window.pass(0);
                segments.clear();
            } else if segments.is_empty() {
                window.pass(u64::MAX);
            }
        }
        let mut chains = segments.chunk_by(|a, b| a.end == b.start && !window.is_reversed());
        let chained = chains.next().map_or(0, <[Segment]>::len);
        segments.truncate(chained);
        Ok(segments)
    }

    /// Returns the first segments that can fill a reply, each with all its changes. No TRUNCATE lies between them.
    async fn read_segments(
        &self,
        window: &Window<'_>,
        segments: Vec<Segment>,
        held: &mut Reservation,
    ) -> Result<Vec<(Segment, Vec<Record>)>, RequestError> {
        let mut read: Vec<(Segment, Vec<Record>)> = Vec::new();
        let mut bytes = 0;
        let mut changes = 0;
        for segment in segments {
            if read
                .first()
                .is_some_and(|(first, _)| first.truncation != segment.truncation)
            {
                break;
            }
            let offsets = segment.place_before(window.times.start).offset
                ..segment.place_before(window.times.end).offset;
            let mut records = Vec::new();
            if !offsets.is_empty() {
                changes += (offsets.end - offsets.start) as usize;
                bytes += segment.bytes as usize;
                held.resize(MEMORY_PER_BYTE * bytes)?;
                records = self.read_records(window.stream, &segment).await?;
            }
            let ends_window = segment.end.time + 1 >= window.times.end;
            read.push((segment, records));
            if ends_window || bytes >= DECODED_BYTES_MAX || changes > window.rows_max() {
                break;
            }
        }
        Ok(read)
    }

    /// Returns the changes of a segment, or none if they have expired.
    async fn read_records(
        &self,
        stream: u8,
        segment: &Segment,
    ) -> Result<Vec<Record>, RequestError> {
        self.check_schema(segment.epoch).await?;
        match self.log.records(segment, segment.start.offset).await {
            Ok(records) => {
                Lookback::new(self.log, stream).remember(segment, &records);
                Ok(records)
            }
            Err(FeedError::Expired { .. }) => {
                self.warn_of_expiry(segment.end.time);
                Ok(Vec::new())
            }
            Err(FeedError::Request(error)) => Err(error),
            Err(_) => Err(RequestError::Server(format!(
                "the change feed of {} has lost changes in this time range",
                self.log.base.full_name()
            ))),
        }
    }

    /// Returns the writes that precede some segments, and can conflict with their changes in the window.
    async fn read_history(
        &self,
        window: &Window<'_>,
        segments: &[(Segment, Vec<Record>)],
        held: &mut Reservation,
    ) -> Result<WriteHistory, RequestError> {
        let mut history = WriteHistory::new(
            segments
                .iter()
                .flat_map(|(_, records)| records)
                .filter(|record| window.times.contains(&record.end.time))
                .map(|record| &record.change),
        );
        let oldest = history.oldest_timestamp();
        if let Some((first, _)) = segments.first()
            && !history.is_empty()
        {
            let mut lookback = Lookback::new(self.log, window.stream);
            let unread_time = lookback.fill(&mut history, first, held).await?;
            if unread_time.is_some_and(|time| oldest < time.cast_signed()) {
                lock(&self.warnings).insert(format!(
                    "The result may include overwritten values: some writes to {} have older timestamps than the earliest change with which they could be compared; compare writetime(), or use `quorate changes --rows`",
                    self.log.base.full_name()
                ));
            }
        }
        Ok(history)
    }

    /// Adds the effects of a segment's changes, as far as they fit. `held` already has the memory of the changes.
    fn add_segment(
        &self,
        window: &mut Window<'_>,
        history: &mut WriteHistory,
        segment: &Segment,
        records: &[Record],
        held: &mut Reservation,
    ) -> Result<(), RequestError> {
        let held_bytes = held.bytes();
        let mut pending = PendingEffects::new(window.bytes_max());
        for Record { end, change, .. } in records {
            if end.time < window.times.start {
                history.add(change)?;
            } else if end.time < window.times.end {
                let now = NowInSeconds(u32::try_from(end.time / 1_000_000).unwrap_or(u32::MAX));
                pending.push(end.time, change, history.apply(change, self.log.base, now)?);
                held.resize(
                    held_bytes
                        + window.bytes()
                        + MEMORY_PER_REPEATED_BYTE * pending.repeated_bytes(),
                )?;
                if !window.is_reversed() {
                    self.add_effects(window, &mut pending)?;
                    if window.is_full() {
                        return Ok(());
                    }
                }
            }
        }
        self.add_effects(window, &mut pending)?;
        if window.is_full() {
            return Ok(());
        }
        held.resize(held_bytes)?;
        window.pass(match pending.dropped_time() {
            _ if !window.is_reversed() => segment.end.time,
            Some(time) => time + 1,
            None if segment.start.offset == 0 => 0,
            None => segment.start.time + 1,
        });
        Ok(())
    }

    /// Adds effects from the newest, until the window is full.
    fn add_effects(
        &self,
        window: &mut Window<'_>,
        pending: &mut PendingEffects,
    ) -> Result<(), RequestError> {
        while !window.is_full()
            && let Some(effect) = pending.pop()
        {
            let change = self.decoder.decode(&effect.key, &effect.entries)?;
            window.add(&self.layout, effect.time, &change)?;
        }
        Ok(())
    }

    /// Checks that the statement was planned with all columns of an epoch. It would omit a newer one like a dropped one.
    async fn check_schema(&self, epoch: Epoch) -> Result<(), RequestError> {
        let Log {
            service,
            metadata,
            base,
            ..
        } = self.log;
        if epoch <= metadata.epoch {
            return Ok(());
        }
        if service.context.epoch() < epoch {
            service.metadata_service.catch_up().await;
        }
        let current = service.context.current_metadata();
        match current.table_by_id(base.id) {
            _ if current.epoch < epoch => Err(lacks_epoch(epoch)),
            Some(table) if table.columns() == base.columns() => Ok(()),
            _ => Err(RequestError::Overloaded(format!(
                "table {} was altered while its change feed was being read; retry",
                base.full_name()
            ))),
        }
    }
}
