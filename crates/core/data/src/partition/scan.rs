//! The state of a read in progress. `Scan` holds the reply and checks the limits; `PartitionScan` reads the current
//! partition.
//!
//! The reply is written into one buffer and sliced into entries at the end, so that a row needs no allocation of its
//! own.

mod dead_rows;
mod ranges;
mod single_rows;
mod walk;

use super::filter::{Candidate, FilterState};
use super::{PairCursor, Pairs, RangeTombstones, ReadError};
use crate::key::{
    ONLY_ROW_SUFFIX, after_partition, header_suffix, is_hidden, range_tombstone_suffix,
    static_suffix,
};
use crate::read::window::Window;
use crate::read::{Charge, NearestRows, OmittedRows, ReadOutput};
use crate::reconcile::{RowVerdict, SweepVerdict, normalize, sweep};
use crate::skip_index::DeadRows;
use crate::{
    CorruptFragment, DataReply, Entry, EntryKind, FragmentView, PartitionData, Position,
    ReadCommand, Row, ScanCounts, Tombstone,
};
use bytes::Bytes;
use dead_rows::Omission;
use quorate_types::{NowInSeconds, Token};
use quorate_value::CorruptKey;
use ranges::RangeProgress;
use smallvec::SmallVec;
use std::ops::Range;

/// The part of a partition key that does not count against the byte limit. For keys of a usual size, replies thus end
/// where those of format level 5 do, and have the same digests.
const FREE_KEY_BYTES: usize = 128;

/// The number of rows from which the size of a short slice is estimated.
const SAMPLE_ROWS: u32 = 8;
/// The largest size for which room is made in advance. The slice may end before its limit.
const ESTIMATED_BYTES_MAX: usize = 16 << 10;

/// The byte ranges of an entry in [`Scan::buffer`].
#[derive(Debug, Clone)]
struct Span {
    suffix: Range<usize>,
    fragment: Range<usize>,
}

/// The result of processing a row.
#[derive(Debug, Clone, Copy)]
enum RowOutcome {
    /// A partition or range tombstone covers all of it.
    Shadowed,
    /// It is dead, and the reply leaves it out.
    Omitted(DeadRows),
    Read,
    /// A limit stops the read after it.
    Last,
}

/// The state of the whole read.
#[derive(Debug)]
pub(super) struct Scan<'c> {
    pub(super) command: &'c ReadCommand,
    pub(super) stopped_at: Option<Position>,
    buffer: Vec<u8>,
    /// The size of the data that the previous page also contained. It does not count against the byte limit; otherwise
    /// a large static row would reduce every page to one row.
    repeated_bytes: usize,
    /// The size of the partition keys beyond [`FREE_KEY_BYTES`] each, and of the omitted rows.
    unbuffered_bytes: usize,
    /// The bytes for which the rows count that the command's selection was applied to. They add to the buffer's size.
    selected_bytes: usize,
    /// The key of each finished partition, and its number of `spans`.
    partitions: SmallVec<(Bytes, usize), 1>,
    spans: Vec<Span>,
    /// The number of live rows in the reply. With a filter, only matching rows count.
    live_rows: u32,
    pub(super) tombstones: u32,
    /// The number of dead cells and rows that a filtered read has visited, including purgeable ones.
    dead_read: u32,
    /// The number of range tombstones stepped over, whether relevant or not.
    pub(super) ranges_read: u32,
    filter_state: Option<Box<FilterState<'c>>>,
    omission: Option<Box<Omission>>,
}

/// The state of the read within the current partition.
#[derive(Debug)]
pub(super) struct PartitionScan<'c, 'p> {
    token: Token,
    key: Bytes,
    pub(super) prefix: &'p [u8],
    window: Window<'c>,
    deletion: Option<Tombstone>,
    ranges: RangeTombstones,
    range_progress: RangeProgress,
    has_live_static: bool,
    live_rows: u32,
    spans: Vec<Span>,
    /// How many of `spans` come before the range tombstones.
    header_spans: usize,
    /// The position at which a limit stopped the read of this partition: usually the suffix of the last row read.
    stopped_after: Option<Bytes>,
    /// Whether the per-partition limit was reached, in which case the read continues with the next partition.
    is_at_partition_limit: bool,
}

impl<'c> Scan<'c> {
    pub(super) fn new(command: &'c ReadCommand) -> Self {
        Self {
            command,
            stopped_at: None,
            buffer: Vec::with_capacity(command.reply_capacity()),
            repeated_bytes: 0,
            unbuffered_bytes: 0,
            selected_bytes: 0,
            partitions: SmallVec::new(),
            spans: Vec::new(),
            live_rows: 0,
            tombstones: 0,
            ranges_read: 0,
            dead_read: 0,
            filter_state: command
                .choice
                .as_ref()
                .map(|choice| FilterState::new(choice, command.now)),
            omission: None,
        }
    }

    /// Returns whether the read has a filter with this kind of output.
    pub(super) fn wants(&self, wanted: &ReadOutput) -> bool {
        let filter_state = self.filter_state.as_ref();
        filter_state.is_some_and(|filter_state| filter_state.choice.wanted == *wanted)
    }

    /// Records that an index supplies the rows from now on.
    pub(super) fn count_only_candidates(&mut self) {
        if let Some(filter_state) = &mut self.filter_state {
            filter_state.is_by_index = true;
        }
    }

    /// Ends the reply in the current partition.
    pub(super) fn end_reply(&mut self) {
        if let Some(filter_state) = &mut self.filter_state {
            filter_state.is_done = true;
        }
    }

    /// See [`FilterState::is_search_too_slow`].
    pub(super) fn is_search_too_slow(&self) -> bool {
        self.filter_state
            .as_ref()
            .is_some_and(|state| state.is_search_too_slow())
    }

    /// Ends a filtered scan once `dead` has reached a fifth of the tombstone limit, and returns whether it has. Such a
    /// reply contains no tombstones, so its byte limit would never end it.
    fn end_before_tombstone_limit(&mut self, dead: u32) -> bool {
        let ends = dead > self.command.limits.tombstones / 5
            && self
                .filter_state
                .as_ref()
                .is_some_and(|state| !state.is_by_index);
        if ends {
            self.end_reply();
        }
        ends
    }

    /// Returns the number of candidate rows so far.
    pub(super) fn candidates(&self) -> u32 {
        self.filter_state.as_ref().map_or(0, |it| it.candidates)
    }

    pub(super) fn partition_matches_lead(&self) -> bool {
        let filter_state = self.filter_state.as_ref();
        filter_state.is_some_and(|filter_state| filter_state.partition_matches_lead() == Some(true))
    }

    pub(super) fn nearest(&self) -> Option<&NearestRows> {
        self.filter_state.as_ref()?.nearest.as_ref()
    }

    /// Takes the hash of the vector in the row that was looked up last, if it had one.
    pub(super) fn take_vector_hash(&mut self) -> Option<[u8; 8]> {
        self.filter_state.as_mut()?.vector_hash.take()
    }

    fn has_enough_rows(&self) -> bool {
        self.live_rows >= self.command.limits.rows.max(1)
    }

    /// Returns the size that counts against the byte limit.
    fn used_bytes(&self) -> usize {
        (self.buffer.len() + self.selected_bytes).saturating_sub(self.repeated_bytes)
            + self.unbuffered_bytes
    }

    fn has_enough_bytes(&self) -> bool {
        self.used_bytes() >= self.command.limits.reply_bytes.bytes()
    }

    /// Appends the surviving part of an entry to the buffer.
    #[inline]
    fn keep(
        &mut self,
        suffix: &[u8],
        fragment: &[u8],
        covering: Option<Tombstone>,
    ) -> Result<(RowVerdict, Option<Span>), CorruptFragment> {
        let start = self.buffer.len();
        self.buffer.extend_from_slice(suffix);
        let middle = self.buffer.len();
        let now = self.command.now;
        let purge = if is_hidden(suffix) {
            // Expired hidden rows are purged immediately, as in a sweep.
            u32::MAX
        } else {
            self.command.purge_before_secs
        };
        let verdict = match self.command.cells.as_deref() {
            Some(selection) if selection.applies_to(fragment) => {
                self.selected_bytes += selection.charged_bytes(fragment);
                let selected = selection.apply(fragment, covering, now)?;
                normalize(&selected, covering, now, purge, &mut self.buffer)?
            }
            _ => normalize(fragment, covering, now, purge, &mut self.buffer)?,
        };
        self.tombstones = self.tombstones.saturating_add(verdict.tombstones);
        if verdict.empty {
            self.buffer.truncate(start);
            return Ok((verdict, None));
        }
        let span = Span {
            suffix: start..middle,
            fragment: middle..self.buffer.len(),
        };
        Ok((verdict, Some(span)))
    }

    /// Appends a partition or range tombstone to the buffer.
    fn keep_deletion(&mut self, suffix: &[u8], deletion: Tombstone) -> Span {
        let start = self.buffer.len();
        self.buffer.extend_from_slice(suffix);
        let middle = self.buffer.len();
        let row = Row {
            deletion: Some(deletion),
            ..Row::default()
        };
        row.encode_into(&mut self.buffer);
        Span {
            suffix: start..middle,
            fragment: middle..self.buffer.len(),
        }
    }

    const fn may_purge(&self, tombstone: Tombstone) -> bool {
        tombstone.local_deletion_secs < self.command.purge_before_secs
    }

    /// Finishes a partition. Returns the suffix at which the read stops, if it stops here.
    pub(super) fn close<E>(
        &mut self,
        partition: PartitionScan<'_, '_>,
    ) -> Result<Option<Bytes>, ReadError<E>> {
        let key_len = partition.key.len();
        let count = self.partitions.len();
        let stop = if self.filter_state.is_some() {
            self.close_filtered(partition)?
        } else {
            self.close_unfiltered(partition)
        };
        if self.partitions.len() > count {
            self.unbuffered_bytes += key_len.saturating_sub(FREE_KEY_BYTES);
        }
        Ok(stop)
    }

    /// Implements [`Self::close`] for a filtered read.
    fn close_filtered<E>(
        &mut self,
        mut partition: PartitionScan<'_, '_>,
    ) -> Result<Option<Bytes>, ReadError<E>> {
        let reversed = self.command.reversed;
        let stopped_after = partition
            .stopped_after
            .take()
            .filter(|stop| !partition.window.is_done_after(reversed, stop));
        let has_rows = partition.spans.len() > usize::from(partition.has_live_static);
        let is_static_only = partition.has_live_static
            && partition.live_rows == 0
            && partition.window.rows_seen == 0
            && stopped_after.is_none();
        let is_keys = self.wants(&ReadOutput::Keys);
        let is_candidate_partition = is_keys && self.partition_matches_lead();
        let mut is_included = has_rows;
        if is_static_only
            && !is_keys
            && self
                .command
                .choice
                .as_ref()
                .is_some_and(|c| c.has_static_rows)
        {
            let is_selected = partition.selects(self, &static_suffix(), 0..0)?;
            self.live_rows = self.live_rows.saturating_add(u32::from(is_selected));
            is_included = is_selected;
        }
        if !is_included || self.wants(&ReadOutput::Count) {
            // Drop the partition's entries, which are at the end of the buffer.
            let start = partition.spans.first().map(|span| span.suffix.start);
            self.buffer.truncate(start.unwrap_or(self.buffer.len()));
            partition.spans.clear();
        }
        if is_candidate_partition || !partition.spans.is_empty() {
            if is_keys {
                let statics = usize::from(partition.has_live_static && !is_candidate_partition);
                partition.spans.drain(..statics);
                self.live_rows = self
                    .live_rows
                    .saturating_add(u32::from(is_candidate_partition));
                // Such a reply contains only keys, so they count against its byte limit.
                self.buffer.extend_from_slice(&partition.key);
            }
            self.add_partition(partition.key.clone(), partition.spans);
        }
        self.end_before_tombstone_limit(self.tombstones);
        let mut has_read_enough = false;
        if let Some(filter_state) = &mut self.filter_state {
            filter_state.leave(partition.token, &partition.key);
            has_read_enough = filter_state.has_read_enough();
        }
        let is_full = has_read_enough || self.has_enough_rows() || self.has_enough_bytes();
        let stop = match stopped_after {
            Some(stop) => stop,
            None if is_full => Position::END,
            None => return Ok(None),
        };
        self.stopped_at = Some(Position {
            token: partition.token,
            key: partition.key,
            suffix: stop.clone(),
            rows_seen: partition
                .window
                .rows_seen
                .saturating_add(partition.live_rows),
        });
        Ok(Some(stop))
    }

    fn close_unfiltered(&mut self, mut partition: PartitionScan<'_, '_>) -> Option<Bytes> {
        let reversed = self.command.reversed;
        let stopped_after = partition
            .stopped_after
            .take()
            .filter(|stop| !partition.window.is_done_after(reversed, stop));
        if !partition.ranges.is_empty() {
            if let Some(stop) = &stopped_after {
                let unused = partition.ranges_counted_after(self, stop);
                self.tombstones = self.tombstones.saturating_sub(unused);
            }
            let window = partition.window.until(reversed, stopped_after.as_deref());
            let matters = |tombstone: &Tombstone| partition.needs_range(self, *tombstone);
            let visible = partition.ranges.visible(&window, matters);
            let ranges: Vec<Span> = visible
                .into_iter()
                .map(|(slice, tombstone)| {
                    self.keep_deletion(&range_tombstone_suffix(slice), tombstone)
                })
                .collect();
            let after_header = partition.header_spans..partition.header_spans;
            partition.spans.splice(after_header, ranges);
        }
        let is_read_whole = stopped_after.is_none();
        let is_static_only = partition.has_live_static
            && partition.live_rows == 0
            && partition.window.rows_seen == 0
            && is_read_whole;
        if is_static_only {
            self.live_rows = self.live_rows.saturating_add(1);
        }
        let has_content = !partition.spans.is_empty();
        let is_full = self.has_enough_rows() || self.has_enough_bytes();
        let stop = match stopped_after {
            Some(stop) if !partition.is_at_partition_limit => Some(stop),
            stop => (is_full && (has_content || stop.is_some())).then_some(Position::END),
        };
        if let Some(stop) = &stop {
            self.stopped_at = Some(Position {
                token: partition.token,
                key: partition.key.clone(),
                suffix: stop.clone(),
                rows_seen: partition
                    .window
                    .rows_seen
                    .saturating_add(partition.live_rows),
            });
        }
        if has_content {
            self.add_partition(partition.key, partition.spans);
        }
        stop
    }

    fn add_partition(&mut self, key: Bytes, spans: Vec<Span>) {
        self.partitions.push((key, spans.len()));
        if self.spans.is_empty() {
            self.spans = spans;
        } else {
            self.spans.extend(spans);
        }
    }

    pub(super) fn finish(self) -> DataReply {
        let buffer = Bytes::from(self.buffer);
        let entry = |span: Span| Entry {
            suffix: if buffer.get(span.suffix.clone()) == Some(&ONLY_ROW_SUFFIX) {
                Bytes::from_static(&ONLY_ROW_SUFFIX)
            } else {
                buffer.slice(span.suffix)
            },
            fragment: buffer.slice(span.fragment),
        };
        let mut all = self.spans.into_iter().map(entry);
        let partition = |(key, count)| {
            let mut entries = Vec::with_capacity(count);
            entries.extend(all.by_ref().take(count));
            PartitionData { key, entries }
        };
        let mut partitions = self.partitions.into_iter().map(partition).collect();
        DataReply {
            scanned: ScanCounts {
                rows: self
                    .filter_state
                    .as_ref()
                    .map_or(self.live_rows, |it| it.rows_examined()),
                tombstones: self.tombstones,
            },
            chosen: self
                .filter_state
                .map(|it| Box::new(it.finish(&mut partitions))),
            partitions,
            stopped_at: self.stopped_at,
            charge: Charge::default(),
            is_partial: self.selected_bytes > 0,
            omitted: self.omission.map_or(OmittedRows::NONE, |it| it.omitted),
        }
    }
}

impl<'c, 'p> PartitionScan<'c, 'p> {
    pub(super) fn new(token: Token, key: Bytes, prefix: &'p [u8], window: Window<'c>) -> Self {
        Self {
            token,
            key,
            prefix,
            window,
            deletion: None,
            ranges: RangeTombstones::default(),
            range_progress: RangeProgress::default(),
            has_live_static: false,
            live_rows: 0,
            spans: Vec::new(),
            header_spans: 0,
            stopped_after: None,
            is_at_partition_limit: false,
        }
    }

    pub(super) const fn has_live_static(&self) -> bool {
        self.has_live_static
    }

    /// Returns the size of the static row, if it is called right after [`Self::open`].
    pub(super) fn static_bytes(&self) -> usize {
        self.spans.first().map_or(0, |span| span.fragment.len())
    }

    /// Reads the partition without a shared cursor. Single rows are looked up; everything else is scanned.
    pub(super) fn read_alone<P: Pairs>(
        &mut self,
        pairs: &P,
        scan: &mut Scan<'_>,
    ) -> Result<(), ReadError<P::Error>> {
        let points = self
            .window
            .slices
            .iter()
            .map(|slice| slice.point_key(self.prefix));
        let Some(points) = points.collect::<Option<SmallVec<_, 1>>>() else {
            let mut cursor = pairs.cursor(self.prefix, Some(&after_partition(self.prefix)));
            match self.window.slices.first() {
                Some(first) if pairs.holds_only_rows() && !scan.command.reversed => {
                    cursor.seek(&self.row_key(&first.start.0));
                }
                _ => {
                    cursor.seek(self.prefix);
                    self.scan_to_rows(&mut cursor, scan)?;
                }
            }
            return self.scan_rows(&mut cursor, scan).map(drop);
        };
        if !self.open(pairs, scan, !points.is_empty())? {
            return Ok(());
        }
        let mut points = points.into_iter();
        while let Some(storage_key) = if scan.command.reversed {
            points.next_back()
        } else {
            points.next()
        } {
            if self.look_up_row(pairs, scan, &storage_key)? {
                let suffix = Bytes::from(storage_key).slice(self.prefix.len()..);
                self.stop_after(suffix);
                break;
            }
        }
        Ok(())
    }

    /// Reads the header and static row, and returns whether the rows must be read. If the header announces range
    /// tombstones, they are loaded now if `loads_ranges` is set, and otherwise as rows are looked up.
    pub(super) fn open<P: Pairs>(
        &mut self,
        pairs: &P,
        scan: &mut Scan<'_>,
        loads_ranges: bool,
    ) -> Result<bool, ReadError<P::Error>> {
        if pairs.holds_only_rows() {
            return self.enter(scan);
        }
        let get = |key: &[u8]| pairs.get(key).map_err(ReadError::Store);
        if let Some(fragment) = get(&self.storage_key(&header_suffix()))?
            && self.take_header(scan, &fragment)?
        {
            if loads_ranges {
                self.load_all_ranges(pairs, scan)?;
            } else {
                self.range_progress.until = Some(Bytes::new());
            }
        }
        if pairs.may_hold_static_rows() {
            let key = self.storage_key(&static_suffix());
            let taken = pairs.visit_row(&key, |fragment| {
                self.take_static::<P::Error>(scan, fragment)
            });
            taken.map_err(ReadError::Store)?.transpose()?;
        }
        self.enter(scan)
    }

    /// Returns whether the row with this suffix lies in the window.
    pub(super) fn wants<E>(&self, suffix: &[u8]) -> Result<bool, ReadError<E>> {
        let kind = EntryKind::check_suffix(suffix).map_err(|it| self.corrupt_key(suffix, it))?;
        let (slices, clustering) = (&self.window.slices, suffix.get(1..).unwrap_or_default());
        let slice = slices.get(slices.partition_point(|slice| slice.end.0 < clustering));
        Ok(kind == EntryKind::Row && slice.is_some_and(|slice| slice.contains(clustering)))
    }

    /// Reads one row after [`Self::open`]. Returns whether a limit stops the read after it.
    pub(super) fn look_up_row<P: Pairs>(
        &mut self,
        pairs: &P,
        scan: &mut Scan<'_>,
        storage_key: &[u8],
    ) -> Result<bool, ReadError<P::Error>> {
        let suffix = storage_key.get(self.prefix.len()..).unwrap_or_default();
        let take = |fragment: &[u8]| -> Result<bool, ReadError<P::Error>> {
            self.load_ranges_for_row(pairs, scan, suffix)?;
            let outcome = self.take_row::<P::Error>(scan, suffix, fragment)?;
            Ok(matches!(outcome, RowOutcome::Last))
        };
        let taken = pairs
            .visit_row(storage_key, take)
            .map_err(ReadError::Store)?;
        taken.unwrap_or(Ok(false))
    }

    /// Stops the read after this suffix, unless it has already stopped.
    pub(super) fn stop_after(&mut self, stop: Bytes) {
        self.stopped_after.get_or_insert(stop);
    }

    /// Processes the partition header. Returns whether the partition has range tombstones.
    fn take_header<E>(
        &mut self,
        scan: &mut Scan<'_>,
        fragment: &[u8],
    ) -> Result<bool, ReadError<E>> {
        let suffix = header_suffix();
        let view = FragmentView::parse(fragment)
            .map_err(|source| self.corrupt_fragment(&suffix, source))?;
        self.deletion = view.deletion();
        if let Some(deletion) = self.deletion.filter(|deletion| !scan.may_purge(*deletion)) {
            scan.tombstones = scan.tombstones.saturating_add(1);
            if scan.filter_state.is_some() {
                return Ok(view.has_range_tombstones());
            }
            self.spans.push(scan.keep_deletion(&suffix, deletion));
            self.header_spans = 1;
        }
        Ok(view.has_range_tombstones())
    }

    fn take_static<E>(&mut self, scan: &mut Scan<'_>, fragment: &[u8]) -> Result<(), ReadError<E>> {
        let suffix = static_suffix();
        let (verdict, span) = scan
            .keep(&suffix, fragment, self.deletion)
            .map_err(|source| self.corrupt_fragment(&suffix, source))?;
        self.has_live_static = verdict.live;
        match span {
            Some(span) if scan.filter_state.is_some() && !verdict.live => {
                scan.buffer.truncate(span.suffix.start);
            }
            span => self.spans.extend(span),
        }
        self.check_tombstones(scan)
    }

    /// Returns whether the rows must be read. Called after the header, range tombstones and static row.
    fn enter<E>(&self, scan: &mut Scan<'_>) -> Result<bool, ReadError<E>> {
        let after = scan.command.after.as_ref();
        if after.is_some_and(|after| after.key == self.key) {
            scan.repeated_bytes = scan.buffer.len() + scan.selected_bytes;
        }
        let Some(filter_state) = &mut scan.filter_state else {
            return Ok(true);
        };
        let statics = self
            .spans
            .first()
            .map_or(0..0, |span| span.fragment.clone());
        let entered = filter_state.enter(&self.key, scan.buffer.get(statics).unwrap_or_default());
        entered.map_err(|source| self.corrupt_fragment(&static_suffix(), source))
    }

    /// Returns whether the filter selects a live row. `fragment` is the row's range in the buffer.
    fn selects<E>(
        &self,
        scan: &mut Scan<'_>,
        suffix: &[u8],
        fragment: Range<usize>,
    ) -> Result<bool, ReadError<E>> {
        let statics = self.spans.first().filter(|_| self.has_live_static);
        let of = |span: Range<usize>| scan.buffer.get(span).unwrap_or_default();
        let row = Candidate {
            key: &self.key,
            statics: statics.map_or(&[], |span| of(span.fragment.clone())),
            suffix,
            fragment: of(fragment),
        };
        let Some(filter_state) = &mut scan.filter_state else {
            return Ok(true);
        };
        filter_state
            .selects(row)
            .map_err(|source| self.corrupt_fragment(suffix, source))
    }

    /// Completes [`Self::take_row`] for a filtered read.
    #[inline(never)]
    fn filter_row<E>(
        &mut self,
        scan: &mut Scan<'_>,
        suffix: &[u8],
        verdict: RowVerdict,
        span: Option<Span>,
    ) -> Result<bool, ReadError<E>> {
        self.check_tombstones(scan)?;
        let is_live = verdict.live;
        scan.dead_read = scan
            .dead_read
            .saturating_add(verdict.tombstones.max(u32::from(!is_live)));
        let has_ended = scan.end_before_tombstone_limit(scan.dead_read);
        let Some(span) = span else {
            return Ok(has_ended);
        };
        let is_selected = is_live && self.selects(scan, suffix, span.fragment.clone())?;
        self.live_rows = self.live_rows.saturating_add(u32::from(is_live));
        scan.live_rows = scan.live_rows.saturating_add(u32::from(is_selected));
        if is_selected && scan.wants(&ReadOutput::Keys) {
            scan.buffer.truncate(span.suffix.end);
            let fragment = span.suffix.end..span.suffix.end;
            self.spans.push(Span { fragment, ..span });
        } else if is_selected && !scan.wants(&ReadOutput::Count) {
            self.spans.push(span);
        } else {
            scan.buffer.truncate(span.suffix.start);
        }
        let has_read_enough = scan
            .filter_state
            .as_ref()
            .is_some_and(|filter_state| filter_state.has_read_enough());
        Ok(has_read_enough || scan.has_enough_rows() || scan.has_enough_bytes())
    }

    /// Returns the greatest partition or range tombstone over a row.
    #[inline]
    fn covering(&self, suffix: &[u8]) -> Option<Tombstone> {
        if self.ranges.is_empty() {
            return self.deletion;
        }
        let clustering = suffix.get(1..).unwrap_or_default();
        self.deletion.max(self.ranges.covering(clustering))
    }

    #[inline]
    fn take_row<E>(
        &mut self,
        scan: &mut Scan<'_>,
        suffix: &[u8],
        fragment: &[u8],
    ) -> Result<RowOutcome, ReadError<E>> {
        let covering = self.covering(suffix);
        let (verdict, span) = scan
            .keep(suffix, fragment, covering)
            .map_err(|source| self.corrupt_fragment(suffix, source))?;
        // At time zero, nothing has expired and no tombstone is purgeable.
        if verdict.empty
            && covering.is_some()
            && sweep(fragment, covering, NowInSeconds(0), 0) == Ok(SweepVerdict::Drop)
        {
            return Ok(RowOutcome::Shadowed);
        }
        if !verdict.live && scan.command.omits_dead_rows() {
            return self.take_dead_row(scan, (suffix, fragment), verdict, span);
        }
        let is_last = if scan.filter_state.is_some() {
            self.filter_row(scan, suffix, verdict, span)?
        } else {
            self.count_row(scan, verdict, span)?
        };
        Ok(if is_last {
            RowOutcome::Last
        } else {
            RowOutcome::Read
        })
    }

    /// Makes room for the rest of a slice with a small limit, which would otherwise be copied at each doubling.
    #[cold]
    fn reserve_rows(&mut self, scan: &mut Scan<'_>) {
        let limits = &scan.command.limits;
        let rows = limits.rows.min(limits.rows_per_partition) as usize;
        let row_bytes = scan.buffer.len().div_ceil(SAMPLE_ROWS as usize);
        let bytes = rows.saturating_mul(row_bytes);
        if self.live_rows == SAMPLE_ROWS && bytes <= ESTIMATED_BYTES_MAX {
            let rows_left = rows.saturating_sub(SAMPLE_ROWS as usize);
            // Later rows may be a little longer.
            scan.buffer.reserve(rows_left * row_bytes / 8 * 9);
            self.spans.reserve(rows_left);
        }
    }

    /// Completes [`Self::take_row`] for an unfiltered read. Returns whether a limit is reached.
    #[inline]
    fn count_row<E>(
        &mut self,
        scan: &mut Scan<'_>,
        verdict: RowVerdict,
        span: Option<Span>,
    ) -> Result<bool, ReadError<E>> {
        if let Some(span) = span {
            self.spans.push(span);
        }
        self.check_tombstones(scan)?;
        if verdict.live {
            scan.live_rows = scan.live_rows.saturating_add(1);
            self.live_rows = self.live_rows.saturating_add(1);
            let rows = self.window.rows_seen.saturating_add(self.live_rows);
            self.is_at_partition_limit = rows >= scan.command.limits.rows_per_partition.max(1);
            if self.is_at_partition_limit || scan.has_enough_rows() {
                return Ok(true);
            }
            if scan.live_rows == SAMPLE_ROWS {
                self.reserve_rows(scan);
            }
        }
        Ok(!verdict.empty && scan.has_enough_bytes())
    }

    fn check_tombstones<E>(&self, scan: &Scan<'_>) -> Result<(), ReadError<E>> {
        if scan.tombstones <= scan.command.limits.tombstones {
            return Ok(());
        }
        Err(ReadError::TooManyTombstones {
            tombstones: scan.tombstones,
            live_rows: scan.live_rows,
            token: self.token,
            partition: self.key.clone(),
        })
    }

    fn storage_key(&self, suffix: &[u8]) -> Vec<u8> {
        [self.prefix, suffix].concat()
    }

    fn row_key(&self, clustering_or_bound: &[u8]) -> Vec<u8> {
        [self.prefix, &[EntryKind::Row.byte()], clustering_or_bound].concat()
    }

    #[cold]
    fn corrupt_fragment<E>(&self, suffix: &[u8], source: CorruptFragment) -> ReadError<E> {
        ReadError::CorruptFragment {
            key: Bytes::from(self.storage_key(suffix)),
            source,
        }
    }

    #[cold]
    fn corrupt_key<E>(&self, suffix: &[u8], source: CorruptKey) -> ReadError<E> {
        ReadError::CorruptKey {
            key: Bytes::from(self.storage_key(suffix)),
            source,
        }
    }
}
