//! Answers the reads of a log table from the segments of its feed.
//!
//! Clients never return to a time window that they have read. A window is therefore answered only when the head of its
//! stream has reached its end, after which no change can enter it (**CF6**).
//!
//! Rows are computed in [runs](Run). The first run of a query fills one reply. Each later one is half as large as the
//! segments that were read for the one before, so that the cost of paging is proportional to the rows.

use super::consumer::lacks_epoch;
use super::log::{Log, Source};
use super::lookback::{Lookback, MEMORY_PER_BYTE, SEGMENT_COST_BYTES};
use super::runs::{Run, RunKey};
use crate::World;
use futures_util::future::select;
use quorate_cluster::TableSchema;
use quorate_data::{DataReply, Entry, ReadCommand};
use quorate_feed::{FeedError, Head, Record, Segment};
use quorate_query::changes::{
    ChangeDecoder, LogLayout, LogRows, PendingEffects, RawPartition, Window, WriteHistory,
};
use quorate_request::Reservation;
use quorate_types::sync::lock;
use quorate_types::{Deadline, Epoch, NowInSeconds, ProtocolBug, RequestError};
use std::collections::BTreeSet;
use std::iter::from_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How far in the future a window may end.
const AHEAD_MAX: Duration = Duration::from_secs(5);
/// The interval at which a waiting read repeats its request for a head.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The size of the segments that suffices for a reply. More would delay the thread's other requests.
const DECODED_BYTES_MAX: usize = 256 << 10;
/// The limit for the size of a run that exceeds a reply, for both its segments and its rows.
const RUN_BYTES_MAX: usize = 2 << 20;
/// The memory for each byte that a deletion repeats: the effect and its rows.
const MEMORY_PER_REPEATED_BYTE: usize = 2;
/// The factor between the numbers of changes in successive steps of a reversed run.
const STEP_GROWTH: usize = 4;

/// The rows of a run that is being computed, in reading order.
struct Progress {
    changes: Vec<LogRows>,
    rows: usize,
    bytes: usize,
    /// The size that the run should reach, even if a reply needs less.
    bytes_min: usize,
}

impl Progress {
    fn is_enough(&self, window: &Window<'_>) -> bool {
        !self.changes.is_empty()
            && self.bytes >= self.bytes_min
            && (self.rows > window.rows_max() || self.bytes >= window.bytes_max())
    }
}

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
        let status = &self.log.service.status;
        status.note(self.log.base.id, |activity| activity.expired_reads += 1);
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
        let key = RunKey {
            stream: self.log.stream_id(window.stream),
            epoch: self.log.metadata.epoch,
            hides_values: self.decoder.hides_values(),
        };
        let (next_time, passed_time) = if window.is_reversed() {
            (window.times.end.saturating_sub(1), window.times.end)
        } else {
            (window.times.start, window.times.start.saturating_sub(1))
        };
        let mut run = self.cached_run(&window, key, next_time);
        let is_cached = run.is_some();
        if !is_cached {
            let previous = self.cached_run(&window, key, passed_time);
            let bytes_min = previous.map_or(0, |run| RUN_BYTES_MAX.min(run.cost / 2));
            run = Box::pin(self.compute_run(&mut window, bytes_min, held)).await?;
        }
        if let Some(run) = run {
            if run.may_be_superseded {
                self.warn_of_superseded_values();
            }
            run.add_to(&mut window)?;
            if !is_cached && !window.times.is_empty() {
                let service = self.log.service;
                lock(&service.runs).insert(key, run, service.context.now());
            }
        }
        let reply = window.finish();
        held.resize(reply.bytes())?;
        Ok(reply)
    }

    /// Returns a run that covers a feed time. A new query gets none, because it must notice changes that have expired.
    fn cached_run(&self, window: &Window<'_>, key: RunKey, time: u64) -> Option<Arc<Run>> {
        if !window.is_resumed() || window.times.is_empty() {
            return None;
        }
        let service = self.log.service;
        lock(&service.runs).find(key, time, service.context.now())
    }

    /// Computes the next rows of a window: those for one reply, and at least `bytes_min` of them.
    async fn compute_run(
        &self,
        window: &mut Window<'_>,
        bytes_min: usize,
        held: &mut Reservation,
    ) -> Result<Option<Arc<Run>>, RequestError> {
        let segments = self.next_segments(window).await?;
        let segments = self
            .read_segments(window, segments, bytes_min, held)
            .await?;
        let (Some((first, _)), Some((last, _))) = (segments.first(), segments.last()) else {
            return Ok(None);
        };
        let (earlier, records) = split_records(window, &segments);
        let mut history = history_for(&records);
        let mut lookback = Lookback::new(self.log, window.stream);
        let mut may_be_superseded = false;
        if !history.is_empty() {
            let unread_time = lookback.fill(&mut history, first, held).await?;
            let oldest = history.oldest_timestamp();
            may_be_superseded = unread_time.is_some_and(|time| oldest < time.cast_signed());
        }
        for record in earlier {
            history.add(&record.change)?;
        }
        let mut progress = Progress {
            changes: Vec::new(),
            rows: 0,
            bytes: 0,
            bytes_min,
        };
        let mut times = window.times.clone();
        if first.start.offset > 0 {
            // Earlier changes may have expired, and another query must not pass them without a warning.
            times.start = times.start.max(first.start.time + 1);
        }
        if window.is_reversed() {
            self.apply_backward(window, &history, &records, &mut progress, held)?;
        } else {
            self.apply_forward(window, &mut history, &records, &mut progress, held)?;
        }
        let is_cut = progress.changes.len() < records.len();
        match (progress.changes.last(), window.is_reversed()) {
            (Some(rows), true) if is_cut => times.start = rows.time,
            (Some(rows), false) if is_cut => times.end = rows.time + 1,
            (_, true) => {}
            (_, false) => times.end = times.end.min(last.end.time + 1),
        }
        if window.is_reversed() {
            progress.changes.reverse();
        }
        let own_cost: usize = segments.iter().map(|(segment, _)| cost_of(segment)).sum();
        Ok(Some(Arc::new(Run {
            times,
            changes: progress.changes,
            may_be_superseded,
            cost: own_cost + lookback.cost,
        })))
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

    /// Returns the segments for a run from the oldest, each with all its changes. No TRUNCATE lies between them.
    async fn read_segments(
        &self,
        window: &Window<'_>,
        segments: Vec<Segment>,
        cost_min: usize,
        held: &mut Reservation,
    ) -> Result<Vec<(Segment, Vec<Record>)>, RequestError> {
        let mut ahead = segments.into_iter();
        let mut behind = Lookback::new(self.log, window.stream);
        let mut read: Vec<(Segment, Vec<Record>)> = Vec::new();
        let mut bytes = 0;
        let mut cost = 0;
        let mut changes = 0;
        let mut next = ahead.next();
        while let Some(segment) = next {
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
                held.resize_capped(MEMORY_PER_BYTE * bytes)?;
                records = self.read_records(window.stream, &segment).await?;
            }
            cost += cost_of(&segment);
            let (start, end) = (segment.start, segment.end);
            let ends_window = if window.is_reversed() {
                segment.reaches_back_to(window.times.start)
            } else {
                end.time + 1 >= window.times.end
            };
            read.push((segment, records));
            let fills_reply = bytes >= DECODED_BYTES_MAX || changes > window.rows_max();
            if ends_window || fills_reply && cost >= cost_min {
                break;
            }
            if window.is_reversed() {
                // The count of the changes does not bound the reads if the reply has no limit.
                if cost >= RUN_BYTES_MAX {
                    break;
                }
                next = behind.segment_at(start).await?;
                continue;
            }
            if ahead.as_slice().is_empty() && cost < cost_min {
                // After a failure or a hole, the next read finds the cause.
                let (time, source) = (end.time + 1, Source::Available);
                let later = self.log.segments_from(window.stream, time, source).await;
                ahead = later.unwrap_or_default().into_iter();
            }
            next = ahead.next().filter(|segment| segment.start == end); // CF5
        }
        if window.is_reversed() {
            read.reverse();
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
            Err(_) => Err(RequestError::Invalid(format!(
                "the change feed of {} has lost changes in this time range; scan the table, and continue from a later time",
                self.log.base.full_name()
            ))),
        }
    }

    fn warn_of_superseded_values(&self) {
        lock(&self.warnings).insert(format!(
            "The result may include overwritten values: some writes to {} have older timestamps than the earliest change with which they could be compared; compare writetime(), or use `quorate changes --rows`",
            self.log.base.full_name()
        ));
    }

    /// Adds a change to a history, and returns its effect.
    fn apply(
        &self,
        history: &mut WriteHistory,
        record: &Record,
    ) -> Result<Vec<Entry>, RequestError> {
        let now = NowInSeconds(u32::try_from(record.end.time / 1_000_000).unwrap_or(u32::MAX));
        history.apply(&record.change, self.log.base, now)
    }

    fn add_effect(
        &self,
        progress: &mut Progress,
        record: &Record,
        mut effect: RawPartition,
    ) -> Result<(), RequestError> {
        self.decoder.add_images(&mut effect, &record.change)?;
        let rows = self.layout.rows(&self.decoder, record.end.time, &effect)?;
        progress.rows += rows.count();
        progress.bytes += rows.bytes();
        progress.changes.push(rows);
        Ok(())
    }

    /// Computes the rows of the first changes. `held` already has the memory of the changes.
    fn apply_forward(
        &self,
        window: &Window<'_>,
        history: &mut WriteHistory,
        records: &[&Record],
        progress: &mut Progress,
        held: &mut Reservation,
    ) -> Result<(), RequestError> {
        let held_bytes = held.bytes();
        for record in records {
            if progress.is_enough(window) {
                break;
            }
            let effect = RawPartition::new(record.change.key.clone(), self.apply(history, record)?);
            self.add_effect(progress, record, effect)?;
            held.resize_capped(held_bytes + progress.bytes)?;
        }
        Ok(())
    }

    /// Computes the rows of the last changes, in steps of a growing size. A change that precedes a step is only added to
    /// the history, because its effect can repeat a whole partition.
    fn apply_backward(
        &self,
        window: &Window<'_>,
        before: &WriteHistory,
        mut records: &[&Record],
        progress: &mut Progress,
        held: &mut Reservation,
    ) -> Result<(), RequestError> {
        let held_bytes = held.bytes();
        let mut step_len = 1;
        while !records.is_empty() && !progress.is_enough(window) {
            let (earlier, step) = records.split_at(records.len().saturating_sub(step_len));
            let mut history = before.clone();
            for record in earlier {
                history.add(&record.change)?;
            }
            let mut pending = PendingEffects::new(window.bytes_max().max(progress.bytes_min));
            for record in step {
                let effect = self.apply(&mut history, record)?;
                pending.push(record.end.time, &record.change, effect);
                let repeated = MEMORY_PER_REPEATED_BYTE * pending.repeated_bytes();
                held.resize_capped(held_bytes + progress.bytes + repeated)?;
            }
            // The effects are those of the step's last changes.
            for (record, effect) in step.iter().rev().zip(from_fn(|| pending.pop())) {
                debug_assert_eq!(record.end.time, effect.time);
                let partition = RawPartition::new(effect.key, effect.entries);
                self.add_effect(progress, record, partition)?;
            }
            // A further step would leave a hole in the run.
            if pending.dropped_time().is_some() {
                break;
            }
            records = earlier;
            step_len *= STEP_GROWTH;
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

const fn cost_of(segment: &Segment) -> usize {
    segment.bytes as usize + SEGMENT_COST_BYTES
}

/// Returns the changes of some segments that precede a window, and those within it.
fn split_records<'r>(
    window: &Window<'_>,
    segments: &'r [(Segment, Vec<Record>)],
) -> (Vec<&'r Record>, Vec<&'r Record>) {
    segments
        .iter()
        .flat_map(|(_, records)| records)
        .filter(|record| record.end.time < window.times.end)
        .partition(|record| record.end.time < window.times.start)
}

fn history_for(records: &[&Record]) -> WriteHistory {
    WriteHistory::new(records.iter().map(|record| &record.change))
}
