//! Read digests, by which the coordinator compares the replies of replicas.
//!
//! Replicas may legitimately differ in a tombstone's local deletion time, and in whether a sweep has already converted
//! an expired cell into a tombstone. The digest covers a reply's *content*, which excludes these differences.

mod large;

pub(crate) use large::{LARGE_BYTES, lacking_items};

use crate::fragment::codec::{Head, ItemRef};
use crate::fragment::reader::{put_sized, put_varint};
use crate::fragment::{CellStateRef, codec};
use crate::{DataReply, ReadCommand, RowDigest};
use quorate_types::NowInSeconds;

const LIVENESS: u8 = 1;
const DELETION: u8 = 2;
const COLUMN_DELETION: u8 = 3;
const DEAD: u8 = 4;
const LIVE: u8 = 5;
const EXPIRING: u8 = 6;
const UNREADABLE: u8 = 7;
const WITH_PATH: u8 = 0x80;

impl DataReply {
    /// Returns the digest of the reply. Replies to `command` with the same content have the same digest.
    #[inline]
    pub fn digest(&self, command: &ReadCommand) -> RowDigest {
        self.digest_at(command.now)
    }

    /// Like [`Self::digest`], for a command with this time.
    pub fn digest_at(&self, now: NowInSeconds) -> RowDigest {
        let capacity = self.capacity_hint();
        if capacity > LARGE_BYTES && self.chosen.is_none() && large::has_large_row(self) {
            return large::digest(self, now);
        }
        let mut content = Vec::with_capacity(if self.chosen.is_some() { 64 } else { capacity });
        if let Some(chosen) = &self.chosen {
            content.extend_from_slice(&chosen.candidates.encode());
            if let Some(position) = &self.stopped_at {
                // `rows_seen` is excluded, because only candidates must agree.
                put_sized(&position.key, &mut content);
                put_sized(&position.suffix, &mut content);
            }
            return hash(&content);
        }
        put_varint(self.partitions.len() as u64, &mut content);
        for partition in &self.partitions {
            put_sized(&partition.key, &mut content);
            put_varint(partition.entries.len() as u64, &mut content);
            for entry in &partition.entries {
                put_sized(&entry.suffix, &mut content);
                put_content(&entry.fragment, now, &mut content);
            }
        }
        if let Some(position) = &self.stopped_at {
            position.put(&mut content);
        }
        self.omitted.put(&mut content);
        hash(&content)
    }
}

fn hash(content: &[u8]) -> RowDigest {
    RowDigest(murmur3(content))
}

/// A reader for the hash function, which asks for 16 bytes at a time. A slice would call `memcpy` for each block.
struct Blocks<'a>(&'a [u8]);

impl std::io::Read for Blocks<'_> {
    #[inline]
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        let (Some((block, rest)), Some(target)) =
            (self.0.split_first_chunk::<16>(), out.first_chunk_mut())
        else {
            return self.0.read(out);
        };
        (*target, self.0) = (*block, rest);
        Ok(16)
    }
}

/// 128 bits of Murmur3.
pub(crate) fn murmur3(content: &[u8]) -> u128 {
    let hash = murmur3::murmur3_x64_128(&mut Blocks(content), 0);
    hash.expect("reading from memory cannot fail")
}

/// Returns whether two fragments have the same content for a read at `now`.
pub(crate) fn has_same_content(a: &[u8], b: &[u8], now: NowInSeconds) -> bool {
    if a == b {
        return true;
    }
    let content = |fragment| {
        let mut content = Vec::new();
        put_content(fragment, now, &mut content);
        content
    };
    content(a) == content(b)
}

/// Appends the content of a fragment in self-delimiting form: each item starts with its kind, and a zero follows the
/// last. An empty row appends nothing.
pub(crate) fn put_content(fragment: &[u8], now: NowInSeconds, out: &mut Vec<u8>) {
    let start = out.len();
    if put_items(fragment, now, out).is_none() {
        out.truncate(start);
        out.push(UNREADABLE);
        put_sized(fragment, out);
    }
    if out.len() > start {
        out.push(0);
    }
}

fn put_items(fragment: &[u8], now: NowInSeconds, out: &mut Vec<u8>) -> Option<()> {
    let (head, mut items) = codec::open(fragment).ok()?;
    put_head(&head, out);
    while let Some(item) = items.next().ok()? {
        put_item(&item, now, out);
    }
    Some(())
}

#[inline]
fn put_head(head: &Head, out: &mut Vec<u8>) {
    if let Some(liveness) = head.liveness {
        out.push(LIVENESS);
        put_timestamp(liveness.timestamp, out);
        let expiring = liveness.expiring;
        let (ttl, expiry) = expiring.map_or((0, 0), |expiring| (expiring.ttl, expiring.expiry));
        put_varint(u64::from(ttl), out);
        put_varint(u64::from(expiry), out);
    }
    if let Some(deletion) = head.deletion {
        out.push(DELETION);
        put_timestamp(deletion.deleted_at, out);
    }
}

#[inline]
fn put_item(item: &ItemRef<'_>, now: NowInSeconds, out: &mut Vec<u8>) {
    match *item {
        ItemRef::ColumnDeletion(column, tombstone) => {
            out.push(COLUMN_DELETION);
            put_varint(u64::from(column.0), out);
            put_timestamp(tombstone.deleted_at, out);
        }
        ItemRef::Cell(cell) => {
            let kind = match cell.state {
                CellStateRef::Live(_) => LIVE,
                CellStateRef::Expiring(_, expiring) if !expiring.has_expired(now) => EXPIRING,
                CellStateRef::Expiring(..) | CellStateRef::Tombstone { .. } => DEAD,
            };
            let path_flag = if cell.path.is_some() { WITH_PATH } else { 0 };
            out.push(kind | path_flag);
            put_varint(u64::from(cell.column.0), out);
            put_timestamp(cell.timestamp, out);
            if let Some(path) = cell.path {
                put_sized(path, out);
            }
            match cell.state {
                CellStateRef::Expiring(value, expiring) if kind == EXPIRING => {
                    put_varint(u64::from(expiring.ttl), out);
                    put_varint(u64::from(expiring.expiry), out);
                    put_sized(value, out);
                }
                CellStateRef::Live(value) => put_sized(value, out),
                CellStateRef::Expiring(..) | CellStateRef::Tombstone { .. } => {}
            }
        }
    }
}

fn put_timestamp(timestamp: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(&timestamp.to_be_bytes());
}
