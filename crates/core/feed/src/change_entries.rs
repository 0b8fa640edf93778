//! Adds the entry for the outbox to the plain writes of a table that has a change feed, and keeps it up to date.

use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_data::change::{ChangeId, Images, TransactionTag};
use quorate_data::paxos_state::Commit;
use quorate_data::{EncodedMutation, Mutation};
use quorate_types::TableId;

/// An upper bound for the bytes of an entry in a mutation, without its partition key.
const ENTRY_OVERHEAD_BYTES: usize = 128;

/// Gives a new write its change ID. One that is planned again keeps its ID (**CF1**).
#[inline]
pub fn stamp(metadata: &Metadata, mutation: &mut Mutation, new_id: impl FnOnce() -> ChangeId) {
    if let Some(feed) = metadata.feed_of(mutation.table)
        && !mutation.has_changes()
    {
        feed.id.stamp(mutation, new_id());
    }
}

/// Returns whether the changes of a table have images.
#[inline]
pub fn has_images(metadata: &Metadata, table: TableId) -> bool {
    metadata.feed_of(table).is_some()
        && metadata
            .table_by_id(table)
            .is_some_and(|table| table.options.cdc_images.is_enabled())
}

/// Returns the bytes that the images of a request's writes may add to them. The writes share the limit of one mutation,
/// because the batch log stores them as one.
pub fn room_for_images(mutations: &[Mutation], mutation_bytes_max: usize) -> usize {
    let sizes = mutations
        .iter()
        .map(|mutation| mutation.encoded_len() + 2 * (mutation.key.len() + ENTRY_OVERHEAD_BYTES));
    mutation_bytes_max.saturating_sub(sizes.sum::<usize>() + ENTRY_OVERHEAD_BYTES)
}

/// Like [`stamp`], but gives the change as many of its images as fit into `room`. Returns the bytes that they have taken.
pub fn stamp_with_images(
    metadata: &Metadata,
    mutation: &mut Mutation,
    id: ChangeId,
    mut images: Images,
    room: usize,
) -> usize {
    let bytes_before = mutation.encoded_len();
    // The change needs a copy of the rows, and may need the longest suffix to say where its images end.
    let suffixes = images
        .before
        .iter()
        .map(|entry| &entry.suffix)
        .chain(&images.until);
    let fixed = bytes_before + suffixes.map(Bytes::len).max().unwrap_or(0) + ENTRY_OVERHEAD_BYTES;
    let Some((feed, room)) = metadata
        .feed_of(mutation.table)
        .zip(room.checked_sub(fixed))
    else {
        return 0;
    };
    images.limit(room);
    feed.id.stamp_copy(mutation, id, None);
    if let Some(entry) = mutation.entries.iter_mut().rfind(|entry| entry.is_change()) {
        images.attach_to(entry);
    }
    mutation.encoded_len() - bytes_before
}

/// Updates the entries of writes that were sent under earlier metadata.
pub fn replan(metadata: &Metadata, mutations: &mut [Mutation]) {
    for mutation in mutations {
        match (
            metadata.feed_of(mutation.table),
            metadata.table_by_id(mutation.table),
        ) {
            (Some(feed), Some(table)) => feed.id.replan(mutation, table.truncated),
            _ => mutation.remove_changes(),
        }
    }
}

/// Updates the entry of a late write that predates the table's feed, or whose change ID may have been deleted (**CF7**).
pub fn update_late(
    metadata: &Metadata,
    late: EncodedMutation,
    created_millis: u64,
    now_millis: u64,
) -> EncodedMutation {
    match metadata.feed_of(late.table) {
        Some(_)
            if metadata
                .feeds
                .precedes_id_watermark(late.table, created_millis, now_millis) =>
        {
            let mut mutation = Mutation::clone(&late);
            mutation.remove_changes();
            mutation.into()
        }
        Some(feed) if late.epoch < feed.id.epoch => {
            let mut mutation = Mutation::clone(&late);
            feed.id.adopt(&mut mutation);
            mutation.into()
        }
        _ => late,
    }
}

/// Tells the consumers of change feeds which writes belong to one transaction.
pub fn tag_changes(metadata: &Metadata, commit: &Commit, mutations: &mut [Mutation]) {
    if metadata.feeds.by_table.is_empty() {
        return;
    }
    let written = mutations
        .iter()
        .filter(|mutation| !mutation.entries.is_empty());
    let tables: Vec<_> = written.map(|mutation| mutation.table).collect();
    for mutation in mutations {
        if let Some(feed) = metadata.feed_of(mutation.table) {
            let changes = tables
                .iter()
                .filter(|table| **table == mutation.table)
                .count() as u32;
            feed.id.tag(
                mutation,
                TransactionTag {
                    id: commit.seed,
                    changes,
                },
            );
        }
    }
}

/// Returns the bytes by which a write's change can exceed the write. A leaving node sends it on as a mutation.
#[inline]
pub fn headroom(mutation: &Mutation) -> usize {
    if mutation.has_changes() {
        mutation.key.len() + 32
    } else {
        0
    }
}

/// Returns the most bytes that [`stamp`] adds to a mutation.
pub fn added_bytes_max(metadata: &Metadata, mutation: &Mutation) -> usize {
    let feed = metadata.feed_of(mutation.table);
    feed.map_or(0, |_| mutation.key.len() + ENTRY_OVERHEAD_BYTES)
}
