//! Derives the rows before and after a change from its stored [`Images`].

use super::capture::load;
use super::raw::{RawImages, RawPartition};
use super::{ChangeDecoder, corrupt};
use bytes::Bytes;
use quorate_data::change::{Change, Images};
use quorate_data::memory::MemoryTable;
use quorate_data::{Entry, EntryKind, Mutation, ReadCommand, ReadTarget, partition};
use quorate_types::{NowInSeconds, ProtocolBug, RequestError};
use std::collections::BTreeSet;

/// Returns the fragment of a row in a sorted list, or an empty one.
fn fragment_at(rows: &[Entry], suffix: &Bytes) -> Bytes {
    let index = rows.binary_search_by(|row| row.suffix.cmp(suffix)).ok();
    let row = index.and_then(|index| rows.get(index));
    row.map_or_default(|row| row.fragment.clone())
}

impl ChangeDecoder<'_> {
    /// Gives the event of a change those of its images that the table's options ask for.
    pub fn add_images(
        &self,
        event: &mut RawPartition,
        change: &Change,
    ) -> Result<(), RequestError> {
        if !self.table.options.cdc_images.is_enabled() {
            return Ok(());
        }
        event.lacks_images = true;
        if let Some(images) = &change.images.0
            && let Some(rows) = self.derive(change, images)?
        {
            event.images = rows;
            event.lacks_images = images.until.is_some();
        }
        Ok(())
    }

    /// Returns the images of the rows that a change writes, and of the live rows that it deletes.
    fn derive(
        &self,
        change: &Change,
        images: &Images,
    ) -> Result<Option<Vec<RawImages>>, RequestError> {
        let mut write = Mutation::new(self.table.id, change.epoch, change.key.clone());
        let covered = change
            .entries
            .iter()
            .filter(|entry| images.covers(&entry.suffix));
        write.entries = covered.cloned().collect();
        // Merging by timestamp, as a replica does, makes a write that has lost leave its row unchanged.
        let mut table = MemoryTable::default();
        load(&mut table, &write, images.before.clone());
        if ProtocolBug::BeforeImageHasWrite.is_injected() {
            table.apply(&write);
        }
        let before = self.live_rows_in(&table, &write, images.now)?;
        table.apply(&write);
        let after = self.live_rows_in(&table, &write, images.now)?;
        let Some((before, after)) = before.zip(after) else {
            return Ok(None);
        };
        let written = write.entries.iter().filter(|entry| {
            let kind = EntryKind::of_suffix(&entry.suffix);
            matches!(kind, Some(EntryKind::Static | EntryKind::Row))
        });
        let suffixes: BTreeSet<&Bytes> = written.chain(&before).map(|row| &row.suffix).collect();
        let options = self.table.options.cdc_images;
        let rows = suffixes.into_iter().map(|suffix| RawImages {
            suffix: suffix.clone(),
            before: options.has_before().then(|| fragment_at(&before, suffix)),
            after: options.postimage.then(|| fragment_at(&after, suffix)),
            now: images.now,
        });
        Ok(Some(rows.collect()))
    }

    /// Returns the live rows of the partition of `write`, unless they exceed the largest reply.
    fn live_rows_in(
        &self,
        table: &MemoryTable,
        write: &Mutation,
        now: NowInSeconds,
    ) -> Result<Option<Vec<Entry>>, RequestError> {
        let target = ReadTarget::Partition(write.key.clone());
        let command = ReadCommand::all_of((write.table, write.epoch), target, now, u32::MAX);
        let reply = partition::read(table, &command).map_err(corrupt)?;
        if reply.stopped_at.is_some() {
            return Ok(None);
        }
        let entries = reply
            .partitions
            .first()
            .map(|stored| stored.entries.as_slice());
        self.live_rows(entries.unwrap_or_default(), now).map(Some)
    }
}
