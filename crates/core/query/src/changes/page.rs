//! Decides where a page of a change feed ends.
//!
//! The *weight* of an event is its stored size, plus an allowance for the keys, nulls and masks that its rows repeat. As a
//! gRPC message, an event is usually less than six times as large as its weight, and twelve times for the smallest cells.

use super::ChangeDecoder;
use super::raw::{RawImages, RawPartition, stored_bytes};
use bytes::Bytes;
use quorate_data::{DataReply, Entry, EntryKind, Position};
use std::collections::BTreeMap;

/// The weight at which a page ends.
const PAGE_WEIGHT: usize = 320 << 10;
/// The weight of an event without its key and rows.
const EVENT_WEIGHT: usize = 8;
/// The weight of a masked value, apart from the arguments of its mask.
const MASK_WEIGHT: usize = 16;
/// On request, a page has a current row above this stored size only once. Smaller ones are repeated, so that a consumer
/// that acts on each event seldom sees a row as missing.
const REPEATED_ROW_BYTES_MAX: usize = 4 << 10;

/// The result of adding a change to a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fit {
    /// The change was added.
    Whole,
    /// The change was added, with its current rows up to the one with this suffix.
    Until(Bytes),
    /// The change belongs to the next page.
    NextPage,
}

/// The place of a large current row in a page.
#[derive(Debug, Clone, Copy)]
struct Holder {
    /// The number of the row within the page. Its key cannot identify it to a consumer, who may see only a mask.
    id: u32,
    partition: usize,
    row: usize,
    weight: usize,
}

/// The data of the events of one page.
#[derive(Debug)]
pub struct PagePlan {
    partitions: Vec<RawPartition>,
    weight: usize,
    weight_max: usize,
    masks_weight: usize,
    nulls_weight: usize,
    has_rows_once: bool,
    /// The large current rows by partition key and suffix.
    holders: BTreeMap<(Bytes, Bytes), Holder>,
}

fn is_row(suffix: &[u8]) -> bool {
    suffix.first() == Some(&EntryKind::Row.byte())
}

impl PagePlan {
    /// Starts an empty page. With `has_rows_once`, it has a large current row only with its last change.
    pub fn new(decoder: &ChangeDecoder<'_>, has_rows_once: bool) -> Self {
        let columns = decoder.table.columns();
        let mut masks_weight = 0;
        if decoder.hides_values {
            for mask in columns.iter().filter_map(|column| column.mask.as_ref()) {
                let arguments: usize = mask.arguments.iter().flatten().map(Bytes::len).sum();
                masks_weight += MASK_WEIGHT + arguments;
            }
        }
        Self {
            partitions: Vec::new(),
            weight: 0,
            weight_max: PAGE_WEIGHT,
            masks_weight,
            nulls_weight: columns.len() / 2,
            has_rows_once,
            holders: BTreeMap::new(),
        }
    }

    /// Returns whether nothing has been added.
    pub const fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Estimates the number of further changes that fill the page, if they are like the earlier ones.
    pub fn room(&self) -> usize {
        match self.weight.checked_div(self.partitions.len()) {
            Some(mean) => self.weight_max.saturating_sub(self.weight) / mean.max(1) + 1,
            None => usize::MAX,
        }
    }

    fn written_weight(&self, entry: &Entry) -> usize {
        stored_bytes(entry) + self.masks_weight
    }

    /// A current row has no timestamps, so it grows less than a written one.
    fn current_weight(&self, key: &Bytes, row: &Entry) -> usize {
        self.whole_row_weight(key, stored_bytes(row))
    }

    fn whole_row_weight(&self, key: &Bytes, row_bytes: usize) -> usize {
        (key.len() + row_bytes) / 3 + self.nulls_weight + self.masks_weight
    }

    fn weight_without_current(&self, partition: &RawPartition) -> usize {
        let entries = partition.written.iter();
        let written: usize = entries.map(|entry| self.written_weight(entry)).sum();
        let images: usize = partition
            .images
            .iter()
            .flat_map(RawImages::sizes)
            .map(|bytes| self.whole_row_weight(&partition.key, bytes))
            .sum();
        EVENT_WEIGHT + partition.key.len() + written + images
    }

    /// Adds a change if it fits. The first one always does, but may lose some of its current rows.
    pub fn add_change(&mut self, mut change: RawPartition) -> Fit {
        let mut weight = self.weight_without_current(&change);
        let mut fit = Fit::Whole;
        if self.is_empty() {
            let weight_max = PAGE_WEIGHT.saturating_sub(weight).max(PAGE_WEIGHT / 2);
            fit = self.cut_current(&mut change, weight_max);
        }
        let mut large_rows = Vec::new();
        let mut next_id = self.holders.len() as u32;
        for (index, row) in change.current.iter().enumerate() {
            let row_weight = self.current_weight(&change.key, row);
            weight += row_weight;
            if self.has_rows_once && change.key.len() + stored_bytes(row) > REPEATED_ROW_BYTES_MAX {
                let name = (change.key.clone(), row.suffix.clone());
                let earlier = self.holders.get(&name);
                weight -= earlier.map_or(0, |earlier| earlier.weight.min(row_weight));
                let holder = Holder {
                    id: earlier.map_or(next_id, |earlier| earlier.id),
                    partition: self.partitions.len(),
                    row: index,
                    weight: row_weight,
                };
                next_id += u32::from(earlier.is_none());
                large_rows.push((name, holder));
            }
        }
        if self.is_empty() {
            // A busy row that fills a page must leave room for its other changes.
            self.weight_max = PAGE_WEIGHT.max(weight + PAGE_WEIGHT / 2);
        } else if self.weight + weight > self.weight_max {
            return Fit::NextPage;
        }
        // A mirror removes the row at the earlier change, and has it again before the page ends.
        for (name, holder) in large_rows {
            change.current_ids.push((name.1.clone(), holder.id));
            if let Some(earlier) = self.holders.insert(name, holder)
                && let Some(partition) = self.partitions.get_mut(earlier.partition)
                && let Some(row) = partition.current.get_mut(earlier.row)
            {
                row.fragment = Bytes::new();
            }
        }
        self.weight += weight;
        self.partitions.push(change);
        fit
    }

    fn cut_current(&self, change: &mut RawPartition, weight_max: usize) -> Fit {
        let mut weight = 0;
        let mut last_row = None;
        for (index, row) in change.current.iter().enumerate() {
            weight += self.current_weight(&change.key, row);
            if weight > weight_max
                && let Some(suffix) = last_row
            {
                change.current.truncate(index);
                return Fit::Until(suffix);
            }
            last_row = is_row(&row.suffix).then(|| row.suffix.clone());
        }
        Fit::Whole
    }

    /// Shortens the reply to a read from `after`, so that it fits as `Stored` events. At least one row remains.
    pub fn cut(&self, reply: &mut DataReply, after: Option<&Position>, has_current: bool) {
        // A rescan follows the changes of its page, and must advance even if they have filled it.
        let weight_max = PAGE_WEIGHT.saturating_sub(self.weight).max(PAGE_WEIGHT / 4);
        let mut weight = 0;
        // The numbers of partitions, and of entries in the last of them, after which the reply can end.
        let mut end: Option<(usize, usize)> = None;
        for (index, partition) in reply.partitions.iter().enumerate() {
            weight += EVENT_WEIGHT + partition.key.len();
            let is_resumed = after.is_some_and(|after| after.key == partition.key);
            for (count, entry) in (1..).zip(&partition.entries) {
                // Each page repeats the static row. If it counted, a large one would leave room for only one other.
                if is_resumed && !is_row(&entry.suffix) {
                    continue;
                }
                weight += self.written_weight(entry);
                if has_current {
                    weight += self.current_weight(&partition.key, entry);
                }
                if weight > weight_max
                    && let Some((partitions, entries)) = end
                {
                    return end_reply(reply, partitions, entries);
                }
                if is_row(&entry.suffix) || count == partition.entries.len() {
                    end = Some((index + 1, count));
                }
            }
        }
    }

    /// Adds a partition of a reply that has been [cut](Self::cut).
    pub fn add_stored(&mut self, partition: RawPartition) {
        self.weight += self.weight_without_current(&partition);
        for row in &partition.current {
            self.weight += self.current_weight(&partition.key, row);
        }
        self.partitions.push(partition);
    }

    /// Returns the data of the events, in the order in which they were added.
    pub fn finish(self) -> Vec<RawPartition> {
        self.partitions
    }
}

fn end_reply(reply: &mut DataReply, partitions: usize, entries: usize) {
    reply.partitions.truncate(partitions);
    let Some(last) = reply.partitions.last_mut() else {
        return;
    };
    let is_whole = entries == last.entries.len();
    last.entries.truncate(entries);
    let suffix = match last.entries.last() {
        Some(row) if !is_whole => row.suffix.clone(),
        _ => Position::END,
    };
    reply.stopped_at = Some(super::position_at(&last.key, &suffix));
}
