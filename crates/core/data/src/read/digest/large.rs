//! Digests and compares large rows item by item, because a copy of their content would be as large as they are.

use super::{put_content, put_head, put_item};
use crate::fragment::codec::{self, FragmentWriter};
use crate::fragment::reader::{put_sized, put_varint};
use crate::{CorruptFragment, DataReply, Entry, FragmentView, RowDigest};
use quorate_types::NowInSeconds;
use std::io::{self, Read};
use std::iter;

/// The size above which a fragment is large.
pub(crate) const LARGE_BYTES: usize = 1 << 20;
/// The size after which a chunk of content ends.
const CHUNK_BYTES: usize = 64 << 10;

pub(super) fn has_large_row(reply: &DataReply) -> bool {
    let mut entries = reply.partitions.iter().flat_map(|one| &one.entries);
    entries.any(|entry| entry.fragment.len() > LARGE_BYTES)
}

/// Returns the digest of an unfiltered reply.
pub(super) fn digest(reply: &DataReply, now: NowInSeconds) -> RowDigest {
    let mut start = Vec::new();
    put_varint(reply.partitions.len() as u64, &mut start);
    let partitions = reply.partitions.iter().flat_map(|partition| {
        let mut head = Vec::new();
        put_sized(&partition.key, &mut head);
        put_varint(partition.entries.len() as u64, &mut head);
        let entries = partition.entries.iter();
        iter::once(head).chain(entries.flat_map(move |entry| chunks_of(entry, now)))
    });
    let mut end = Vec::new();
    if let Some(position) = &reply.stopped_at {
        position.put(&mut end);
    }
    reply.omitted.put(&mut end);
    let mut content = Chunks {
        current: io::Cursor::new(start),
        rest: partitions.chain(iter::once(end)),
    };
    let hash = murmur3::murmur3_x64_128(&mut content, 0);
    RowDigest(hash.expect("reading from memory cannot fail"))
}

/// Returns the content of an entry in chunks.
fn chunks_of(entry: &Entry, now: NowInSeconds) -> impl Iterator<Item = Vec<u8>> {
    let fragment = &*entry.fragment;
    let mut first = Vec::new();
    put_sized(&entry.suffix, &mut first);
    let mut items = None;
    if fragment.len() > LARGE_BYTES
        && FragmentView::parse(fragment).is_ok()
        && let Ok((head, rest)) = codec::open(fragment)
    {
        put_head(&head, &mut first);
        items = Some(rest);
    } else {
        put_content(fragment, now, &mut first);
    }
    let rest = iter::from_fn(move || {
        let mut chunk = Vec::new();
        while chunk.len() < CHUNK_BYTES {
            let Ok(Some(item)) = items.as_mut()?.next() else {
                items = None;
                chunk.push(0);
                break;
            };
            put_item(&item, now, &mut chunk);
        }
        Some(chunk)
    });
    iter::once(first).chain(rest)
}

/// Reads the concatenation of some chunks.
struct Chunks<I> {
    current: io::Cursor<Vec<u8>>,
    rest: I,
}

impl<I: Iterator<Item = Vec<u8>>> Read for Chunks<I> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.current.read(out)?;
            if count > 0 || out.is_empty() {
                return Ok(count);
            }
            let Some(next) = self.rest.next() else {
                return Ok(0);
            };
            self.current = io::Cursor::new(next);
        }
    }
}

/// Returns a fragment with the marker and deletion of `merged`, and with those of its items whose content `own` lacks.
/// Returns `None` if `own` lacks nothing. `merged` must be the merge of `own` and other versions of the row.
pub(crate) fn lacking_items(
    own: &[u8],
    merged: &[u8],
    now: NowInSeconds,
) -> Result<Option<Vec<u8>>, CorruptFragment> {
    let (own_head, mut own_items) = codec::open(own)?;
    let (head, mut items) = codec::open(merged)?;
    let own_deleted_at = own_head.deletion.map(|deletion| deletion.deleted_at);
    let mut is_lacking = head.liveness.is_some() && head.liveness != own_head.liveness
        || head
            .deletion
            .is_some_and(|deletion| Some(deletion.deleted_at) != own_deleted_at);
    let mut out = Vec::new();
    let mut writer = FragmentWriter::new(&head, &mut out);
    let content = |item: &codec::ItemRef<'_>| {
        let mut content = Vec::new();
        put_item(item, now, &mut content);
        content
    };
    let mut candidate = own_items.next()?;
    while let Some(item) = items.next()? {
        while candidate.is_some_and(|candidate| candidate.key() < item.key()) {
            candidate = own_items.next()?;
        }
        let is_known = candidate.is_some_and(|own| {
            own == item || own.key() == item.key() && content(&own) == content(&item)
        });
        if !is_known {
            is_lacking = true;
            writer.item(&item);
        }
    }
    Ok(is_lacking.then_some(out))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::row_suffix;
    use crate::read::digest::murmur3;
    use crate::read::merge_replies;
    use crate::{Cell, CellState, ColumnId, PartitionData, ReadCommand, ReadTarget, Row};
    use bytes::Bytes;
    use quorate_types::{Epoch, TableId};
    use uuid::Uuid;

    const KEY: Bytes = Bytes::from_static(b"k");

    fn row(columns: impl IntoIterator<Item = u16>) -> Bytes {
        let cell = |column| Cell {
            column: ColumnId(column),
            path: None,
            timestamp: 1,
            state: CellState::Live(vec![7; 50_001].into()),
        };
        let row = Row {
            cells: columns.into_iter().map(cell).collect(),
            ..Row::default()
        };
        row.encode()
    }

    fn reply(fragment: Bytes) -> DataReply {
        let suffix = row_suffix(&[0x38]);
        let entries = vec![Entry { suffix, fragment }];
        DataReply {
            partitions: vec![PartitionData { key: KEY, entries }],
            ..DataReply::default()
        }
    }

    fn command() -> ReadCommand {
        let plan = (TableId(Uuid::nil()), Epoch(1));
        ReadCommand::all_of(plan, ReadTarget::Partition(KEY), NowInSeconds(0), 1)
    }

    #[test]
    fn digest_of_a_large_row_is_that_of_its_content() {
        let fragment = row(0..22);
        assert!(fragment.len() > LARGE_BYTES);
        let mut content = vec![1, 1, b'k', 1];
        put_sized(&row_suffix(&[0x38]), &mut content);
        put_content(&fragment, NowInSeconds(0), &mut content);
        assert_eq!(reply(fragment).digest(&command()).0, murmur3(&content));
    }

    #[test]
    fn repair_of_a_large_row_has_only_the_cells_that_a_replica_lacks() {
        let replies = [row(0..22), row(1..23), row(0..23)].map(reply);
        let merged = merge_replies(&command(), &replies).unwrap();
        let repairs = merged.repairs.iter().map(|repairs| {
            let entries = repairs.iter().flat_map(|(_, entries)| entries);
            entries.map(|entry| entry.fragment.clone()).collect()
        });
        let repairs: Vec<Vec<Bytes>> = repairs.collect();
        assert!(repairs == [vec![row([22])], vec![row([0])], vec![]]);
    }
}
