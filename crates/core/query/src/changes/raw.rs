//! The data of an event in its stored form. Decoded, it can be a hundred times as large.

use super::corrupt;
use bytes::Bytes;
use quorate_data::key::{row_suffix, split_range_tombstone};
use quorate_data::reconcile::merge_fragments;
use quorate_data::{Entry, EntryKind, FragmentView};
use quorate_types::{NowInSeconds, RequestError};
use std::ops::Range;

/// A [`super::PartitionChange`] before it is decoded and masked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawPartition {
    /// The partition key.
    pub key: Bytes,
    /// The deletions, and then the rows in storage order.
    pub written: Vec<Entry>,
    /// The live rows that these affect. An empty fragment stands for a row that a later event of the page has.
    pub current: Vec<Entry>,
    /// The sorted suffixes of the current rows that the page has only once, each with its number within the page.
    pub current_ids: Vec<(Bytes, u32)>,
    /// The time at which the current rows were read.
    pub now: NowInSeconds,
    /// The [images](super::ChangeDecoder::add_images) of the rows, in storage order.
    pub images: Vec<RawImages>,
    /// See [`super::PartitionChange::lacks_images`].
    pub lacks_images: bool,
}

/// The images of one row. An empty fragment stands for a row that does not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawImages {
    pub(super) suffix: Bytes,
    pub(super) before: Option<Bytes>,
    pub(super) after: Option<Bytes>,
    /// The time of the write, at which expiry is evaluated.
    pub(super) now: NowInSeconds,
}

impl RawImages {
    /// Returns the stored size of each image that the row has.
    pub(super) fn sizes(&self) -> impl Iterator<Item = usize> {
        let fragments = self.before.iter().chain(&self.after);
        fragments.map(|fragment| self.suffix.len() + fragment.len())
    }
}

/// One row of a [`RawPartition`]. It has at least one entry, or images.
#[derive(Debug, Clone, Copy)]
pub struct RawRow<'a> {
    pub(super) written: Option<&'a Entry>,
    pub(super) current: Option<&'a Entry>,
    pub(super) current_id: Option<u32>,
    pub(super) images: Option<&'a RawImages>,
    pub(super) now: NowInSeconds,
}

/// The iterator of [`RawPartition::rows`].
#[derive(Debug)]
pub struct RawRows<'a> {
    written: &'a [Entry],
    current: &'a [Entry],
    current_ids: &'a [(Bytes, u32)],
    images: &'a [RawImages],
    now: NowInSeconds,
}

pub(super) fn stored_bytes(entry: &Entry) -> usize {
    entry.suffix.len() + entry.fragment.len()
}

pub(super) fn deleted_at(entry: &Entry) -> Result<Option<i64>, RequestError> {
    let view = FragmentView::parse(&entry.fragment).map_err(corrupt)?;
    Ok(view.deletion().map(|tombstone| tombstone.deleted_at))
}

impl RawPartition {
    /// Returns a write without current rows.
    pub const fn new(key: Bytes, written: Vec<Entry>) -> Self {
        Self {
            key,
            written,
            current: Vec::new(),
            current_ids: Vec::new(),
            now: NowInSeconds(0),
            images: Vec::new(),
            lacks_images: false,
        }
    }

    /// Adds those of the partition's [live rows](super::ChangeDecoder::live_rows) that the write sets or deletes.
    #[must_use]
    pub fn with_current(mut self, live: &[Entry], now: NowInSeconds) -> Self {
        let mut spans: Vec<Range<usize>> = self
            .written
            .iter()
            .filter_map(|entry| affected_by(entry, live))
            .filter(|span| !span.is_empty())
            .collect();
        spans.sort_unstable_by_key(|span| span.start);
        let mut next = 0;
        for span in spans {
            let rows = live.get(span.start.max(next)..span.end);
            self.current.extend_from_slice(rows.unwrap_or_default());
            next = next.max(span.end);
        }
        self.now = now;
        self
    }

    fn written_of(&self, first: EntryKind, last: EntryKind) -> &[Entry] {
        let start = self
            .written
            .partition_point(|entry| entry.suffix.first() < Some(&first.byte()));
        let end = self
            .written
            .partition_point(|entry| entry.suffix.first() <= Some(&last.byte()));
        self.written.get(start..end).unwrap_or_default()
    }

    /// Returns the timestamp of a deletion of the partition.
    pub fn deleted_at(&self) -> Result<Option<i64>, RequestError> {
        self.written_of(EntryKind::Header, EntryKind::Header)
            .first()
            .map_or(Ok(None), deleted_at)
    }

    /// Returns the range tombstones.
    pub fn ranges(&self) -> &[Entry] {
        self.written_of(EntryKind::RangeTombstone, EntryKind::RangeTombstone)
    }

    /// Returns the static row, and then the others in clustering order.
    pub fn rows(&self) -> RawRows<'_> {
        RawRows {
            written: self.written_of(EntryKind::Static, EntryKind::Row),
            current: &self.current,
            current_ids: &self.current_ids,
            images: &self.images,
            now: self.now,
        }
    }

    /// Returns whether it has neither deletions nor rows.
    pub fn is_empty(&self) -> bool {
        self.ranges().is_empty()
            && self.rows().next().is_none()
            && matches!(self.deleted_at(), Ok(None))
    }
}

/// Returns the indexes of the live rows that an entry writes or deletes.
fn affected_by(entry: &Entry, live: &[Entry]) -> Option<Range<usize>> {
    let index_of = |suffix: &Bytes| live.partition_point(|row| row.suffix < *suffix);
    match EntryKind::of_suffix(&entry.suffix)? {
        EntryKind::Header => deleted_at(entry).ok()?.map(|_| 0..live.len()),
        EntryKind::RangeTombstone => {
            let slice = split_range_tombstone(&entry.suffix).ok()?;
            Some(index_of(&row_suffix(&slice.start.0))..index_of(&row_suffix(&slice.end.0)))
        }
        EntryKind::Static | EntryKind::Row => {
            let index = index_of(&entry.suffix);
            let is_live = live.get(index)?.suffix == entry.suffix;
            Some(index..index + usize::from(is_live))
        }
        EntryKind::Change | EntryKind::PaxosState => None,
    }
}

impl RawRow<'_> {
    /// Returns the stored size.
    pub fn bytes(self) -> usize {
        self.written
            .into_iter()
            .chain(self.current)
            .map(stored_bytes)
            .chain(self.images.into_iter().flat_map(RawImages::sizes))
            .sum()
    }
}

impl<'a> Iterator for RawRows<'a> {
    type Item = RawRow<'a>;

    fn next(&mut self) -> Option<RawRow<'a>> {
        let firsts = self.written.first().into_iter().chain(self.current.first());
        let imaged = self.images.first().map(|images| &images.suffix);
        let suffix: &'a Bytes = firsts.map(|entry| &entry.suffix).chain(imaged).min()?;
        let images = if imaged == Some(suffix) {
            self.images.split_off_first()
        } else {
            None
        };
        let current_id = match self.current_ids {
            [(first, id), rest @ ..] if first == suffix => {
                self.current_ids = rest;
                Some(*id)
            }
            _ => None,
        };
        Some(RawRow {
            current_id,
            images,
            written: take_if_at(&mut self.written, suffix),
            current: take_if_at(&mut self.current, suffix),
            now: self.now,
        })
    }
}

fn take_if_at<'a>(entries: &mut &'a [Entry], suffix: &Bytes) -> Option<&'a Entry> {
    if entries.first()?.suffix == *suffix {
        entries.split_off_first()
    } else {
        None
    }
}

/// Sorts the entries of several writes to one partition, and merges those with the same suffix.
pub fn merged_entries(mut entries: Vec<Entry>) -> Result<Vec<Entry>, RequestError> {
    entries.sort_by(|a, b| a.suffix.cmp(&b.suffix));
    let mut merged = Vec::new();
    for versions in entries.chunk_by(|a, b| a.suffix == b.suffix) {
        merged.extend(merge_halves(versions)?);
    }
    Ok(merged)
}

/// Merging one version at a time would copy a growing collection once for each of its elements.
fn merge_halves(versions: &[Entry]) -> Result<Option<Entry>, RequestError> {
    if versions.len() < 2 {
        return Ok(versions.first().cloned());
    }
    let (left, right) = versions.split_at(versions.len() / 2);
    let Some((left, right)) = merge_halves(left)?.zip(merge_halves(right)?) else {
        return Ok(None);
    };
    let mut fragment = Vec::new();
    merge_fragments(&left.fragment, &right.fragment, &mut fragment).map_err(corrupt)?;
    Ok(Some(Entry {
        suffix: left.suffix,
        fragment: fragment.into(),
    }))
}
