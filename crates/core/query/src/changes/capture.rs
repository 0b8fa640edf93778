//! Captures the rows from before a write, which its change stores as [`Images`] (decision 115).
//!
//! A write never fails for the size of its images. They end early instead, and the consumer is told.

use super::corrupt;
use super::lookup::Lookup;
use super::raw::{deleted_at, merged_entries};
use bytes::Bytes;
use quorate_data::change::{Change, Images};
use quorate_data::field::Field;
use quorate_data::key::header_suffix;
use quorate_data::memory::MemoryTable;
use quorate_data::read::CellSelection;
use quorate_data::{
    DataReply, Entry, EntryKind, FragmentView, Limits, Mutation, PartitionData, Position,
    ReadCommand, ReadTarget, partition,
};
use quorate_types::{NowInSeconds, RequestError};

/// The maximum size of the images of one change.
const IMAGES_BYTES_MAX: usize = 1 << 20;
/// The maximum size of the images of one Paxos round. Its writes can all repeat the same row.
const ROUND_BYTES_MAX: usize = 2 * IMAGES_BYTES_MAX;
/// The size of one reply.
const REPLY_BYTES: u32 = 256 << 10;
/// The number of replies for one write. A deletion can cover any number of dead rows.
const REPLIES_MAX: usize = 16;

/// The paged read of the rows that a write sets or deletes.
#[derive(Debug)]
pub struct ImageRead<'w> {
    write: &'w Mutation,
    lookup: Lookup,
    images: Images,
    /// The position after the last reply, unless that was complete.
    after: Option<Position>,
    replies: usize,
}

impl<'w> ImageRead<'w> {
    /// Starts the read.
    pub fn new(write: &'w Mutation, now: NowInSeconds) -> Self {
        Self {
            write,
            lookup: Lookup::new(&write.key, &write.entries),
            images: Images {
                now,
                before: Vec::new(),
                until: None,
            },
            after: None,
            replies: 0,
        }
    }

    /// Returns the next command, or `None` if the read has ended.
    pub fn next_command(&self) -> Option<ReadCommand> {
        if self.replies > 0 && self.after.is_none()
            || self.replies >= REPLIES_MAX
            || self.images.bytes() > IMAGES_BYTES_MAX
        {
            return None;
        }
        let mut command = self.command();
        command.slices = self.lookup.slices_after(self.after.as_ref());
        command.after.clone_from(&self.after);
        command.limits.rows = Limits::ROWS_MAX;
        // A row can be far larger than any image, and each write to it would otherwise transfer it.
        command.cells = Some(CellSelection::empty_part(IMAGES_BYTES_MAX));
        Some(command)
    }

    fn command(&self) -> ReadCommand {
        ReadCommand::all_of(
            (self.write.table, self.write.epoch),
            ReadTarget::Partition(self.write.key.clone()),
            self.images.now,
            REPLY_BYTES,
        )
        .for_client(u32::MAX)
    }

    /// Adds the reply to that command.
    pub fn add(&mut self, mut reply: DataReply) -> Result<(), RequestError> {
        if reply.is_partial {
            // The reply does not say which of its rows lacks its cells.
            let last = self.after.take().map(|stop| stop.suffix);
            self.images.end_at(&last.unwrap_or_default());
            self.replies += 1;
            return Ok(());
        }
        self.lookup.continue_reply(self.after.as_ref(), &mut reply);
        self.after = reply.stopped_at.filter(|stop| stop.suffix != Position::END);
        self.replies += 1;
        let mut before = std::mem::take(&mut self.images.before);
        for entry in reply
            .partitions
            .into_iter()
            .flat_map(|stored| stored.entries)
        {
            if self.needs(&entry)? {
                before.push(entry);
            }
        }
        // Each reply repeats the tombstones and the static row.
        self.images.before = merged_entries(before)?;
        Ok(())
    }

    fn written(&self, suffix: &Bytes) -> Option<&Entry> {
        let entries = &self.write.entries;
        let index = entries.binary_search_by(|entry| entry.suffix.cmp(suffix));
        entries.get(index.ok()?)
    }

    /// Returns whether a stored entry is a part of an image, or may hide a part of the write.
    fn needs(&self, entry: &Entry) -> Result<bool, RequestError> {
        Ok(match EntryKind::of_suffix(&entry.suffix) {
            Some(EntryKind::Header | EntryKind::RangeTombstone) => true,
            Some(EntryKind::Static | EntryKind::Row) if self.written(&entry.suffix).is_some() => {
                true
            }
            // A reply has the static row whatever its slices are.
            Some(EntryKind::Static) => {
                let header = self.written(&header_suffix());
                header.map_or(Ok(None), deleted_at)?.is_some()
            }
            Some(EntryKind::Row) => {
                let row = FragmentView::parse(&entry.fragment).map_err(corrupt)?;
                let now = self.images.now;
                let has_marker = row.liveness().is_some_and(|marker| {
                    marker
                        .expiring
                        .is_none_or(|expiring| !expiring.has_expired(now))
                });
                has_marker || row.cells().any(|cell| cell.state.live_value(now).is_some())
            }
            _ => false,
        })
    }

    /// Returns the images, as far as they have been read and fit into one change.
    pub fn finish(mut self) -> Images {
        if let Some(stop) = &self.after {
            self.images.end_at(&stop.suffix);
        }
        self.images.limit(IMAGES_BYTES_MAX);
        self.images
    }

    /// Reads all replies from a table in memory.
    fn run(mut self, table: &MemoryTable) -> Result<Images, RequestError> {
        while let Some(mut command) = self.next_command() {
            // No replica lowers this here, and a tombstone may hide a part of the write.
            command.purge_before_secs = 0;
            self.add(partition::read(table, &command).map_err(corrupt)?)?;
        }
        Ok(self.finish())
    }
}

/// Merges entries into the partition of `write` in a table.
pub(super) fn load(table: &mut MemoryTable, write: &Mutation, entries: Vec<Entry>) {
    let key = write.key.clone();
    table.apply(&Mutation::of_copy(
        write.table,
        write.epoch,
        PartitionData { key, entries },
    ));
}

/// The result of [`add_round_images`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum RoundImages {
    /// Each change has the images that it would have in a round of its own.
    Added,
    /// The round has several changes, whose images are too large together. It must be repeated with fewer requests.
    TooLarge,
}

/// Gives images to the changes of a Paxos round. Each sees the writes of those before it.
///
/// `rows` has the merged writes with their changes, and `stored` is the result of its [`ImageRead`]. `undecided` are the
/// entries of the earlier proposal that the round re-proposes. All images together get at most `room` bytes.
pub fn add_round_images(
    rows: &mut Mutation,
    mut stored: Images,
    undecided: &[Entry],
    room: usize,
) -> Result<RoundImages, RequestError> {
    let is_shared = rows.change_ids().nth(1).is_some();
    let mut room = room.min(ROUND_BYTES_MAX);
    let mut write = Mutation::new(rows.table, rows.epoch, rows.key.clone());
    let mut table = MemoryTable::default();
    load(&mut table, &write, std::mem::take(&mut stored.before));
    load(&mut table, &write, undecided.to_vec());
    // The entries are sorted by change ID, which is the order in which a consumer gets them.
    for entry in rows.entries.iter_mut().filter(|entry| entry.is_change()) {
        let change = Change::parse(&entry.fragment);
        write.entries = change.ok_or_else(|| corrupt("it has no rows"))?.entries;
        let mut images = ImageRead::new(&write, stored.now).run(&table)?;
        if let Some(until) = &stored.until {
            images.end_at(until);
        }
        images.limit(room);
        if is_shared && images.until.is_some() {
            return Ok(RoundImages::TooLarge);
        }
        room -= images.bytes();
        images.attach_to(entry);
        if is_shared {
            table.apply(&write);
        }
    }
    Ok(RoundImages::Added)
}
