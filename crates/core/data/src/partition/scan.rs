//! A read under way: the partition it is in, what it has gathered, and when to stop.
//!
//! What goes into the reply is written into one buffer and cut into entries at the end, so that a
//! row costs no allocation of its own.

use super::Pair;
use super::PairCursor;
use super::Pairs;
use super::RangeTombstones;
use super::ReadError;
use super::choosing::Candidate;
use super::choosing::Choosing;
use crate::CorruptFragment;
use crate::DataReply;
use crate::Entry;
use crate::EntryKind;
use crate::FragmentView;
use crate::PartitionData;
use crate::Position;
use crate::ReadCommand;
use crate::Row;
use crate::Slice;
use crate::Tombstone;
use crate::key::after_partition;
use crate::key::header_suffix;
use crate::key::is_hidden;
use crate::key::range_tombstone_bounds;
use crate::key::range_tombstone_suffix;
use crate::key::split_range_tombstone;
use crate::key::static_suffix;
use crate::read::NearestRows;
use crate::read::Wanted;
use crate::read::window::Window;
use crate::reconcile::RowVerdict;
use crate::reconcile::normalize;
use bytes::Bytes;
use quorate_types::Token;
use quorate_value::CorruptKey;
use std::ops::Range;

/// Room for one row in the buffer, so that it need not grow for most of those that are looked up.
const ROW_BYTES_USUAL: usize = 256;

/// An entry as places in [`Scan::buffer`].
#[derive(Debug, Clone)]
struct Span {
    suffix: Range<usize>,
    fragment: Range<usize>,
}

/// The whole read.
#[derive(Debug)]
pub(super) struct Scan<'c> {
    pub(super) command: &'c ReadCommand,
    pub(super) stopped_at: Option<Position>,
    buffer: Vec<u8>,
    /// Of what the page before had too. They do not count, or a large static row would leave room for one row a page.
    repeated_bytes: usize,
    partitions: Vec<(Bytes, Vec<Span>)>,
    /// Of those that were picked, when some are.
    live_rows: u32,
    pub(super) tombstones: u32,
    /// Deletions of ranges that were stepped over, whether they matter or not.
    pub(super) ranges_read: u32,
    choosing: Option<Box<Choosing<'c>>>,
}

/// The partition that the read is in.
#[derive(Debug)]
pub(super) struct PartitionScan<'c, 'p> {
    token: Token,
    key: Bytes,
    pub(super) prefix: &'p [u8],
    window: Window<'c>,
    deletion: Option<Tombstone>,
    ranges: RangeTombstones,
    has_live_static: bool,
    live_rows: u32,
    spans: Vec<Span>,
    /// How many of `spans` come before the range tombstones.
    header_spans: usize,
    /// Where a limit stopped it: the suffix of the last row that was read.
    stopped_after: Option<Bytes>,
    /// Whether that limit was the partition's own, so that the read goes on behind it.
    has_all_its_rows: bool,
}

impl<'c> Scan<'c> {
    pub(super) fn new(command: &'c ReadCommand) -> Self {
        Self {
            command,
            stopped_at: None,
            buffer: Vec::with_capacity(ROW_BYTES_USUAL),
            repeated_bytes: 0,
            partitions: Vec::new(),
            live_rows: 0,
            tombstones: 0,
            ranges_read: 0,
            choosing: command
                .choice
                .as_ref()
                .map(|choice| Choosing::new(choice, command.now)),
        }
    }

    /// Whether rows are picked out, and this is told of them.
    pub(super) fn wants(&self, wanted: &Wanted) -> bool {
        let choosing = self.choosing.as_ref();
        choosing.is_some_and(|choosing| choosing.choice.wanted == *wanted)
    }

    /// An index names the rows from now on.
    pub(super) fn count_only_candidates(&mut self) {
        if let Some(choosing) = &mut self.choosing {
            choosing.is_by_index = true;
        }
    }

    /// The reply ends with the partition that it is in.
    pub(super) fn has_done_enough(&mut self) {
        if let Some(choosing) = &mut self.choosing {
            choosing.is_done = true;
        }
    }

    /// How many rows were candidates so far.
    pub(super) fn candidates(&self) -> u32 {
        self.choosing.as_ref().map_or(0, |it| it.candidates)
    }

    pub(super) fn lead_holds_of_partition(&self) -> bool {
        let choosing = self.choosing.as_ref();
        choosing.is_some_and(|choosing| choosing.lead_holds_of_partition() == Some(true))
    }

    pub(super) fn nearest(&self) -> Option<&NearestRows> {
        self.choosing.as_ref()?.nearest.as_ref()
    }

    /// Of the row that was looked up last, if it had a vector.
    pub(super) fn take_vector_hash(&mut self) -> Option<[u8; 8]> {
        self.choosing.as_mut()?.vector_hash.take()
    }

    fn has_enough_rows(&self) -> bool {
        self.live_rows >= self.command.limits.rows.max(1)
    }

    fn has_enough_bytes(&self) -> bool {
        self.buffer.len().saturating_sub(self.repeated_bytes)
            >= self.command.limits.reply_bytes as usize
    }

    /// What is left of an entry goes into the buffer.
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
            // As sweeps do.
            u32::MAX
        } else {
            self.command.purge_before_secs
        };
        let verdict = normalize(fragment, covering, now, purge, &mut self.buffer)?;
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

    /// A deletion of a whole partition or range.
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

    /// Ends a partition; the place where the read stops, when it does.
    pub(super) fn close<E>(
        &mut self,
        partition: PartitionScan<'_, '_>,
    ) -> Result<Option<Bytes>, ReadError<E>> {
        if self.choosing.is_some() {
            self.close_chosen(partition)
        } else {
            Ok(self.close_plain(partition))
        }
    }

    /// As [`Self::close`], of a partition of which only picked rows are told.
    fn close_chosen<E>(
        &mut self,
        mut partition: PartitionScan<'_, '_>,
    ) -> Result<Option<Bytes>, ReadError<E>> {
        let reversed = self.command.reversed;
        let stopped_after = partition
            .stopped_after
            .take()
            .filter(|place| !partition.window.is_done_after(reversed, place));
        let has_rows = partition.spans.len() > usize::from(partition.has_live_static);
        let is_static_only = partition.has_live_static
            && partition.live_rows == 0
            && partition.window.rows_seen == 0
            && stopped_after.is_none();
        let is_keys = self.wants(&Wanted::Keys);
        let is_named = is_keys && self.lead_holds_of_partition();
        let mut is_told = has_rows;
        if is_static_only
            && !is_keys
            && self
                .command
                .choice
                .as_ref()
                .is_some_and(|c| c.has_static_rows)
        {
            let is_picked = partition.picks(self, &static_suffix(), 0..0)?;
            self.live_rows = self.live_rows.saturating_add(u32::from(is_picked));
            is_told = is_picked;
        }
        if !is_told || self.wants(&Wanted::Count) {
            // Its static row is the last that was written.
            let start = partition.spans.first().map(|span| span.suffix.start);
            self.buffer.truncate(start.unwrap_or(self.buffer.len()));
            partition.spans.clear();
        }
        if is_named || !partition.spans.is_empty() {
            if is_keys {
                let statics = usize::from(partition.has_live_static && !is_named);
                partition.spans.drain(..statics);
                self.live_rows = self.live_rows.saturating_add(u32::from(is_named));
                // Keys are all that such a reply has: they count as its bytes.
                self.buffer.extend_from_slice(&partition.key);
            }
            self.partitions
                .push((partition.key.clone(), partition.spans));
        }
        let mut has_read_enough = false;
        if let Some(choosing) = &mut self.choosing {
            choosing.leave(partition.token, &partition.key);
            has_read_enough = choosing.has_read_enough();
        }
        let is_full = has_read_enough || self.has_enough_rows() || self.has_enough_bytes();
        let place = match stopped_after {
            Some(place) => place,
            None if is_full => Position::END,
            None => return Ok(None),
        };
        self.stopped_at = Some(Position {
            token: partition.token,
            key: partition.key,
            suffix: place.clone(),
            rows_seen: partition
                .window
                .rows_seen
                .saturating_add(partition.live_rows),
        });
        Ok(Some(place))
    }

    fn close_plain(&mut self, mut partition: PartitionScan<'_, '_>) -> Option<Bytes> {
        let reversed = self.command.reversed;
        let stopped_after = partition
            .stopped_after
            .take()
            .filter(|place| !partition.window.is_done_after(reversed, place));
        let window = partition.window.until(reversed, stopped_after.as_deref());
        let matters = |tombstone: &Tombstone| {
            !self.may_purge(*tombstone) && Some(*tombstone) > partition.deletion
        };
        let visible = partition.ranges.visible(&window, matters);
        let ranges: Vec<Span> = visible
            .into_iter()
            .map(|(slice, tombstone)| self.keep_deletion(&range_tombstone_suffix(slice), tombstone))
            .collect();
        let after_header = partition.header_spans..partition.header_spans;
        partition.spans.splice(after_header, ranges);
        let is_read_whole = stopped_after.is_none();
        let is_static_only = partition.has_live_static
            && partition.live_rows == 0
            && partition.window.rows_seen == 0
            && is_read_whole;
        if is_static_only {
            self.live_rows = self.live_rows.saturating_add(1);
        }
        let has_content = !partition.spans.is_empty();
        if has_content {
            self.partitions
                .push((partition.key.clone(), partition.spans));
        }
        let place = match stopped_after {
            Some(place) if !partition.has_all_its_rows => place,
            Some(_) if self.has_enough_rows() || self.has_enough_bytes() => Position::END,
            None if has_content && (self.has_enough_rows() || self.has_enough_bytes()) => {
                Position::END
            }
            Some(_) | None => return None,
        };
        self.stopped_at = Some(Position {
            token: partition.token,
            key: partition.key,
            suffix: place.clone(),
            rows_seen: partition
                .window
                .rows_seen
                .saturating_add(partition.live_rows),
        });
        Some(place)
    }

    pub(super) fn finish(self) -> DataReply {
        let buffer = Bytes::from(self.buffer);
        let entry = |span: Span| Entry {
            suffix: buffer.slice(span.suffix),
            fragment: buffer.slice(span.fragment),
        };
        let partition = |(key, spans): (Bytes, Vec<Span>)| PartitionData {
            key,
            entries: spans.into_iter().map(entry).collect(),
        };
        let mut partitions = self.partitions.into_iter().map(partition).collect();
        DataReply {
            chosen: self.choosing.map(|it| Box::new(it.finish(&mut partitions))),
            partitions,
            stopped_at: self.stopped_at,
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
            has_live_static: false,
            live_rows: 0,
            spans: Vec::new(),
            header_spans: 0,
            stopped_after: None,
            has_all_its_rows: false,
        }
    }

    pub(super) const fn has_live_static(&self) -> bool {
        self.has_live_static
    }

    /// Returns the size of the static row, if it is called right after [`Self::open`].
    pub(super) fn static_bytes(&self) -> usize {
        self.spans.first().map_or(0, |span| span.fragment.len())
    }

    /// Reads it without a cursor that others share: points are looked up, everything else is scanned.
    pub(super) fn read_alone<P: Pairs>(
        &mut self,
        pairs: &P,
        scan: &mut Scan<'_>,
    ) -> Result<(), ReadError<P::Error>> {
        let points = self.window.slices.iter().map(Slice::as_point);
        let Some(points) = points.collect::<Option<Vec<Bytes>>>() else {
            let mut cursor = pairs.cursor(self.prefix, Some(&after_partition(self.prefix)));
            cursor.seek(self.prefix);
            return self.scan(&mut cursor, scan);
        };
        if !self.open(pairs, scan, !points.is_empty())? {
            return Ok(());
        }
        let mut points = points.iter();
        while let Some(point) = if scan.command.reversed {
            points.next_back()
        } else {
            points.next()
        } {
            let storage_key = self.row_key(point);
            if self.look_up_row(pairs, scan, &storage_key)? {
                let suffix = Bytes::from(storage_key).slice(self.prefix.len()..);
                self.stop_after(suffix);
                break;
            }
        }
        Ok(())
    }

    /// Looks up what comes before the rows; gives back whether those are to be read. Range tombstones are looked for only when
    /// the header says that there are some.
    pub(super) fn open<P: Pairs>(
        &mut self,
        pairs: &P,
        scan: &mut Scan<'_>,
        reads_rows: bool,
    ) -> Result<bool, ReadError<P::Error>> {
        if pairs.holds_only_rows() {
            return self.enter(scan);
        }
        let get = |key: &[u8]| pairs.get(key).map_err(ReadError::Store);
        let static_key = self.storage_key(&static_suffix());
        if let Some(fragment) = get(&self.storage_key(&header_suffix()))?
            && self.take_header(scan, &fragment)?
            && reads_rows
        {
            let lower = self.storage_key(&[EntryKind::RangeTombstone.byte()]);
            let mut cursor = pairs.cursor(&lower, Some(&static_key));
            cursor.seek(&lower);
            self.scan_range_tombstones(&mut cursor, scan)?;
        }
        if let Some(fragment) = get(&static_key)? {
            self.take_static(scan, &fragment)?;
        }
        self.enter(scan)
    }

    /// Whether the row with this suffix lies in the window.
    pub(super) fn wants<E>(&self, suffix: &[u8]) -> Result<bool, ReadError<E>> {
        let kind = EntryKind::check_suffix(suffix).map_err(|it| self.corrupt_key(suffix, it))?;
        let (slices, clustering) = (&self.window.slices, suffix.get(1..).unwrap_or_default());
        let slice = slices.get(slices.partition_point(|slice| slice.end.0 < clustering));
        Ok(kind == EntryKind::Row && slice.is_some_and(|slice| slice.contains(clustering)))
    }

    /// Reads a row after [`Self::open`]; gives back whether a limit says to stop after it.
    pub(super) fn look_up_row<P: Pairs>(
        &mut self,
        pairs: &P,
        scan: &mut Scan<'_>,
        storage_key: &[u8],
    ) -> Result<bool, ReadError<P::Error>> {
        let Some(fragment) = pairs.get(storage_key).map_err(ReadError::Store)? else {
            return Ok(false);
        };
        let suffix = storage_key.get(self.prefix.len()..).unwrap_or_default();
        self.take_row(scan, suffix, &fragment)
    }

    /// No row is read after this place, or after an earlier one at which it has stopped.
    pub(super) fn stop_after(&mut self, place: Bytes) {
        self.stopped_after.get_or_insert(place);
    }

    /// Reads the partition from a cursor that stands at its first entry, or at the first of the
    /// next when it has none.
    pub(super) fn scan<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
    ) -> Result<(), ReadError<C::Error>> {
        if let Some((suffix, fragment)) = self.entry(cursor)?
            && suffix == &header_suffix()[..]
        {
            self.take_header(scan, fragment)?;
            cursor.next();
        }
        self.scan_range_tombstones(cursor, scan)?;
        if let Some((suffix, fragment)) = self.entry(cursor)? {
            let damaged = |source| self.corrupt_key(suffix, source);
            if EntryKind::check_suffix(suffix).map_err(damaged)? == EntryKind::Static {
                self.take_static(scan, fragment)?;
                cursor.next();
            }
        }
        if !self.enter(scan)? {
            return Ok(());
        }
        // The window is read from front to back or from back to front.
        let slices = std::mem::take(&mut self.window.slices);
        let result = if scan.command.reversed {
            self.scan_backward(cursor, scan, &slices)
        } else {
            self.scan_forward(cursor, scan, &slices)
        };
        self.window.slices = slices;
        result
    }

    fn scan_forward<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
        slices: &[Slice],
    ) -> Result<(), ReadError<C::Error>> {
        for slice in slices.iter().filter(|slice| !slice.is_empty()) {
            let from = self.row_key(&slice.start.0);
            let to = self.row_key(&slice.end.0);
            // Here all before the cursor has been read, so one that is past `from` already stands
            // at the first row of the slice.
            let here = cursor.item().map_err(ReadError::Store)?;
            if here.is_some_and(|(storage_key, _)| storage_key < &from[..]) {
                cursor.seek(&from);
            }
            while let Some((storage_key, fragment)) = cursor.item().map_err(ReadError::Store)? {
                if storage_key >= &to[..] {
                    break;
                }
                let suffix = self.suffix_of(storage_key)?;
                if self.take_row(scan, suffix, fragment)? {
                    self.stopped_after = Some(Bytes::copy_from_slice(suffix));
                    return Ok(());
                }
                cursor.next();
            }
        }
        Ok(())
    }

    fn scan_backward<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
        slices: &[Slice],
    ) -> Result<(), ReadError<C::Error>> {
        for slice in slices.iter().rev().filter(|slice| !slice.is_empty()) {
            let from = self.row_key(&slice.start.0);
            cursor.seek_for_prev(&self.row_key(&slice.end.0));
            while let Some((storage_key, fragment)) = cursor.item().map_err(ReadError::Store)? {
                if storage_key <= &from[..] {
                    break;
                }
                let suffix = self.suffix_of(storage_key)?;
                if self.take_row(scan, suffix, fragment)? {
                    self.stopped_after = Some(Bytes::copy_from_slice(suffix));
                    return Ok(());
                }
                cursor.prev();
            }
        }
        Ok(())
    }

    /// Reads the range tombstones that overlap the window, from a cursor before or at the first.
    fn scan_range_tombstones<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
    ) -> Result<(), ReadError<C::Error>> {
        let mut ranges = Vec::new();
        let window_end = self.window.slices.last().map(|slice| slice.end.clone());
        while let Some((suffix, fragment)) = self.entry(cursor)? {
            let damaged = |source| self.corrupt_key(suffix, source);
            match EntryKind::of_suffix(suffix) {
                Some(EntryKind::RangeTombstone) => {}
                Some(EntryKind::Static | EntryKind::Row | EntryKind::Register) => break,
                Some(EntryKind::Header) | None => {
                    let what = "an entry that comes after the header";
                    return Err(damaged(CorruptKey { offset: 0, what }));
                }
            }
            scan.ranges_read = scan.ranges_read.saturating_add(1);
            let (start, _) = range_tombstone_bounds(suffix).map_err(damaged)?;
            if window_end.as_ref().is_none_or(|end| start >= &end.0[..]) {
                // They ascend by their starts: no other reaches the window.
                cursor.seek(&self.storage_key(&static_suffix()));
                break;
            }
            let slice = split_range_tombstone(suffix).map_err(damaged)?;
            if self.window.slices.iter().any(|read| read.overlaps(&slice)) {
                let view = FragmentView::parse(fragment)
                    .map_err(|source| self.corrupt_fragment(suffix, source))?;
                if let Some(tombstone) = view.deletion() {
                    ranges.push((slice, tombstone));
                    if !scan.may_purge(tombstone) && Some(tombstone) > self.deletion {
                        scan.tombstones = scan.tombstones.saturating_add(1);
                        self.check_tombstones(scan)?;
                    }
                }
            }
            cursor.next();
        }
        self.ranges = RangeTombstones::new(ranges);
        Ok(())
    }

    /// The partition's deletion; gives back whether there are range tombstones.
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
            if scan.choosing.is_some() {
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
            Some(span) if scan.choosing.is_some() && !verdict.live => {
                scan.buffer.truncate(span.suffix.start);
            }
            span => self.spans.extend(span),
        }
        self.check_tombstones(scan)
    }

    /// After all that comes before the rows: whether those are to be read.
    fn enter<E>(&self, scan: &mut Scan<'_>) -> Result<bool, ReadError<E>> {
        let after = scan.command.after.as_ref();
        if after.is_some_and(|after| after.key == self.key) {
            scan.repeated_bytes = scan.buffer.len();
        }
        let Some(choosing) = &mut scan.choosing else {
            return Ok(true);
        };
        let statics = self
            .spans
            .first()
            .map_or(0..0, |span| span.fragment.clone());
        let entered = choosing.enter(&self.key, scan.buffer.get(statics).unwrap_or_default());
        entered.map_err(|source| self.corrupt_fragment(&static_suffix(), source))
    }

    /// Whether a live row is picked: the one whose fragment is there in the buffer.
    fn picks<E>(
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
        let Some(choosing) = &mut scan.choosing else {
            return Ok(true);
        };
        choosing
            .picks(row)
            .map_err(|source| self.corrupt_fragment(suffix, source))
    }

    /// As the end of [`Self::take_row`], where rows are picked.
    fn choose_row<E>(
        &mut self,
        scan: &mut Scan<'_>,
        suffix: &[u8],
        is_live: bool,
        span: Option<Span>,
    ) -> Result<bool, ReadError<E>> {
        self.check_tombstones(scan)?;
        let Some(span) = span else {
            return Ok(false);
        };
        let is_picked = is_live && self.picks(scan, suffix, span.fragment.clone())?;
        self.live_rows = self.live_rows.saturating_add(u32::from(is_live));
        scan.live_rows = scan.live_rows.saturating_add(u32::from(is_picked));
        if is_picked && scan.wants(&Wanted::Keys) {
            scan.buffer.truncate(span.suffix.end);
            let fragment = span.suffix.end..span.suffix.end;
            self.spans.push(Span { fragment, ..span });
        } else if is_picked && !scan.wants(&Wanted::Count) {
            self.spans.push(span);
        } else {
            scan.buffer.truncate(span.suffix.start);
        }
        let has_read_enough = scan
            .choosing
            .as_ref()
            .is_some_and(|choosing| choosing.has_read_enough());
        Ok(has_read_enough || scan.has_enough_rows() || scan.has_enough_bytes())
    }

    /// Gives back whether a limit says to stop after this row.
    fn take_row<E>(
        &mut self,
        scan: &mut Scan<'_>,
        suffix: &[u8],
        fragment: &[u8],
    ) -> Result<bool, ReadError<E>> {
        let clustering = suffix.get(1..).unwrap_or_default();
        let covering = self.deletion.max(self.ranges.covering(clustering));
        let (verdict, span) = scan
            .keep(suffix, fragment, covering)
            .map_err(|source| self.corrupt_fragment(suffix, source))?;
        if scan.choosing.is_some() {
            return self.choose_row(scan, suffix, verdict.live, span);
        }
        self.spans.extend(span);
        self.check_tombstones(scan)?;
        if verdict.live {
            scan.live_rows = scan.live_rows.saturating_add(1);
            self.live_rows = self.live_rows.saturating_add(1);
            let rows = self.window.rows_seen.saturating_add(self.live_rows);
            self.has_all_its_rows = rows >= scan.command.limits.rows_per_partition.max(1);
            if self.has_all_its_rows || scan.has_enough_rows() {
                return Ok(true);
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

    /// What the cursor stands at, when that belongs to the partition.
    fn entry<'k, C: PairCursor>(
        &self,
        cursor: &'k C,
    ) -> Result<Option<Pair<'k>>, ReadError<C::Error>> {
        let item = cursor.item().map_err(ReadError::Store)?;
        Ok(item.and_then(|(storage_key, fragment)| {
            let suffix = storage_key.strip_prefix(self.prefix)?;
            Some((suffix, fragment))
        }))
    }

    fn suffix_of<'k, E>(&self, storage_key: &'k [u8]) -> Result<&'k [u8], ReadError<E>> {
        let suffix = storage_key.strip_prefix(self.prefix).unwrap_or_default();
        EntryKind::check_suffix(suffix).map_err(|source| self.corrupt_key(suffix, source))?;
        Ok(suffix)
    }

    fn storage_key(&self, suffix: &[u8]) -> Vec<u8> {
        [self.prefix, suffix].concat()
    }

    fn row_key(&self, clustering_or_bound: &[u8]) -> Vec<u8> {
        [self.prefix, &[EntryKind::Row.byte()], clustering_or_bound].concat()
    }

    fn corrupt_fragment<E>(&self, suffix: &[u8], source: CorruptFragment) -> ReadError<E> {
        ReadError::CorruptFragment {
            key: Bytes::from(self.storage_key(suffix)),
            source,
        }
    }

    fn corrupt_key<E>(&self, suffix: &[u8], source: CorruptKey) -> ReadError<E> {
        ReadError::CorruptKey {
            key: Bytes::from(self.storage_key(suffix)),
            source,
        }
    }
}
