//! Builds the *extract* of a [`RoundRead`]: its live, selected data, with the newest timestamp and a digest of all that
//! was read. The rows are read in pages, so the memory follows the extract and not the stored data.
//!
//! An extract lacks tombstones, and its row markers can stand for omitted cells. It must therefore never be merged with
//! other replies, or stored. Replicas whose digests differ are compared page by page instead.

use super::digest::murmur3;
use super::{Chosen, ReadBudget, RoundRead, Selection};
use crate::reconcile::newest_timestamp;
use crate::{
    CorruptFragment, DataReply, Entry, EntryKind, PartitionData, Position, ReadCommand, RowDigest,
};
use bytes::Bytes;

/// The size after which a page ends. It is that of a plain SELECT, whose tombstone limit also applies to each page.
const PAGE_BYTES: u32 = 1 << 20;
/// Whole rows are preferred if an extract would save at most this much. They can be merged without another round trip.
const SAVING_MIN_BYTES: usize = 2 << 10;

/// The facts about all the data from which an extract was built.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExtractSummary {
    /// The newest timestamp, or zero if there is no positive one.
    pub newest: i64,
    /// The digest of the whole rows and their tombstones. It is zero for a probe.
    pub digest: RowDigest,
    /// The rows that count against the limit of the command.
    pub live_rows: u32,
}

impl ExtractSummary {
    /// Returns the summary of a reply to a [`RoundRead`], or `None` if the reply has whole rows.
    pub fn of(reply: &DataReply) -> Option<Self> {
        // These reads have no replica-side filter, so an extract is encoded as a filtered reply.
        reply.chosen.as_ref().map(|chosen| Self {
            newest: chosen.count.cast_signed(),
            digest: chosen.candidates,
            live_rows: chosen.rows_read,
        })
    }

    /// Returns the reply to a probe.
    pub fn probe_reply(newest: i64) -> DataReply {
        let summary = Self {
            newest,
            digest: RowDigest(0),
            live_rows: 0,
        };
        summary.with_rows(Vec::new(), None)
    }

    fn with_rows(self, partitions: Vec<PartitionData>, stopped_at: Option<Position>) -> DataReply {
        let chosen = Chosen {
            count: self.newest.max(0).unsigned_abs(),
            candidates: self.digest,
            rows_read: self.live_rows,
            read_to: None,
            is_whole: true,
            is_keys: false,
        };
        DataReply {
            partitions,
            stopped_at,
            chosen: Some(Box::new(chosen)),
            ..DataReply::default()
        }
    }
}

/// The state of an extract. The caller passes the reply to each [`Self::next_page`] to [`Self::add`].
#[derive(Debug)]
pub struct Extractor<'r> {
    read: &'r RoundRead,
    next: Option<ReadCommand>,
    summary: ExtractSummary,
    partition: PartitionData,
    /// The size of the entries in `partition`.
    bytes: usize,
    stopped_at: Option<Position>,
}

impl<'r> Extractor<'r> {
    /// Starts an extract. The tombstone limit is left to the caller.
    pub fn new(read: &'r RoundRead) -> Self {
        let mut first = read.command.clone();
        first.limits.reply_bytes = ReadBudget::new(first.limits.reply_bytes.get().min(PAGE_BYTES));
        first.limits.tombstones = u32::MAX;
        Self {
            read,
            next: Some(first),
            summary: ExtractSummary {
                newest: 0,
                digest: RowDigest(0),
                live_rows: 0,
            },
            partition: PartitionData {
                key: Bytes::new(),
                entries: Vec::new(),
            },
            bytes: 0,
            stopped_at: None,
        }
    }

    /// Returns the read of the next page, or `None` if the extract is complete.
    pub const fn next_page(&self) -> Option<&ReadCommand> {
        self.next.as_ref()
    }

    /// Returns the newest timestamp in the pages so far.
    pub const fn newest(&self) -> i64 {
        self.summary.newest
    }

    /// Like [`Self::add`], but returns `true` if the page answers the read and is hardly larger than its extract. The
    /// caller then uses the page instead.
    pub fn prefers_whole(&mut self, page: &DataReply) -> Result<bool, CorruptFragment> {
        let may_be_whole = matches!(self.read.selection, Selection::Columns(_))
            && self.next.as_ref().is_some_and(|next| next.after.is_none());
        if may_be_whole && page.stopped_at.is_none() && page.bytes() <= SAVING_MIN_BYTES {
            return Ok(true);
        }
        self.add(page)?;
        Ok(may_be_whole && self.next.is_none() && page.bytes() <= self.bytes + SAVING_MIN_BYTES)
    }

    /// Adds the reply to [`Self::next_page`].
    pub fn add(&mut self, page: &DataReply) -> Result<(), CorruptFragment> {
        let Some(mut command) = self.next.take() else {
            return Ok(());
        };
        for partition in &page.partitions {
            self.partition.key = Bytes::copy_from_slice(&partition.key);
            for entry in &partition.entries {
                self.add_entry(entry, &command)?;
            }
        }
        if self.read.selection != Selection::Timestamp {
            let digests = [self.summary.digest.encode(), page.digest(&command).encode()];
            self.summary.digest = RowDigest(murmur3(digests.as_flattened()));
        }
        let limits = self.read.command.limits;
        let rows_left = limits.rows.max(1).saturating_sub(self.summary.live_rows);
        if rows_left == 0 || self.bytes >= limits.reply_bytes.bytes() {
            self.stopped_at.clone_from(&page.stopped_at);
        } else if page.stopped_at.is_some() {
            command.after.clone_from(&page.stopped_at);
            command.limits.rows = rows_left;
            self.next = Some(command);
        }
        Ok(())
    }

    fn add_entry(&mut self, entry: &Entry, page: &ReadCommand) -> Result<(), CorruptFragment> {
        self.summary.newest = self.summary.newest.max(newest_timestamp(&entry.fragment)?);
        let Selection::Columns(filter) = &self.read.selection else {
            return Ok(());
        };
        let is_row = match EntryKind::of_suffix(&entry.suffix) {
            Some(EntryKind::Row) => true,
            // Every page repeats the static row.
            Some(EntryKind::Static) if page.after.is_none() => false,
            _ => return Ok(()),
        };
        let row = filter.apply(&entry.fragment, page.now)?;
        self.summary.live_rows += u32::from(is_row && row.is_live);
        if let Some(fragment) = row.fragment {
            self.bytes += entry.suffix.len() + fragment.len();
            self.partition.entries.push(Entry {
                // A share would keep the whole page in memory.
                suffix: Bytes::copy_from_slice(&entry.suffix),
                fragment,
            });
        }
        Ok(())
    }

    /// Returns the extract.
    pub fn finish(self) -> DataReply {
        let mut partitions = vec![self.partition];
        partitions.retain(|partition| !partition.entries.is_empty());
        self.summary.with_rows(partitions, self.stopped_at)
    }
}

#[cfg(test)]
mod tests;
