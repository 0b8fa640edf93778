//! Raw scans for streaming: returns entries and Paxos state as stored, for transfer to another replica.
//!
//! # Invariants
//!
//! * **CY1** No page contains a row that another entry's tombstone covers. The source may have purged that tombstone
//!   when the other pages were read, so the receiver may never get it.

use super::{PairCursor, Pairs, ReadError, read};
use crate::key::{KeySplitter, header_suffix, partition_prefix, paxos_state_suffix, token_bounds};
use crate::paxos_state::is_purgeable;
use crate::{DataReply, Entry, EntryKind, PartitionData, Position, ReadCommand, ReadTarget};
use bytes::Bytes;
use quorate_types::{Token, TokenRange};
use std::ops::Range;

/// The number of entries to step over before seeking to a partition's Paxos state.
const STEPS_MAX: u32 = 8;

/// Returns a page of the entries in a token range, except Paxos state, up to the command's byte limit.
pub(super) fn copy<P: Pairs>(
    pairs: &P,
    command: &ReadCommand,
    range: TokenRange,
) -> Result<DataReply, ReadError<P::Error>> {
    if let Some(reply) = as_stored(pairs, command, range)? {
        return Ok(reply);
    }
    // CY1
    let normalized = ReadCommand {
        target: ReadTarget::Range(range),
        purge_before_secs: 0,
        ..command.clone()
    };
    read(pairs, &normalized)
}

/// Returns a page without decoding its fragments. Returns `None` if one of its partitions has a header, and may
/// therefore have tombstones that cover other entries.
fn as_stored<P: Pairs>(
    pairs: &P,
    command: &ReadCommand,
    range: TokenRange,
) -> Result<Option<DataReply>, ReadError<P::Error>> {
    let mut reply = ReplyBuilder::default();
    reply.buffer.reserve(command.reply_capacity());
    // Check the header before reading the rows: a sweep purges a header only after all data that it covers.
    if let Some(after) = &command.after {
        let header = [
            &partition_prefix(after.token, &after.key)[..],
            &header_suffix(),
        ]
        .concat();
        if pairs.get(&header).map_err(ReadError::Store)?.is_some() {
            return Ok(None);
        }
    }
    let Some(mut cursor) = cursor(pairs, command, range) else {
        return Ok(Some(reply.finish(None)));
    };
    while let Some((storage_key, fragment)) = cursor.item().map_err(ReadError::Store)? {
        let (token, key, suffix) = split_storage_key(&mut reply.keys, storage_key)?;
        match EntryKind::of_suffix(suffix) {
            Some(EntryKind::Header) => return Ok(None),
            Some(EntryKind::PaxosState) => {}
            _ => reply.take_selected(command, &key, suffix, fragment),
        }
        if reply.bytes >= command.limits.reply_bytes.bytes() {
            let suffix = Bytes::copy_from_slice(suffix);
            return Ok(Some(reply.finish(Some(Position {
                token,
                key,
                suffix,
                rows_seen: 0,
            }))));
        }
        cursor.next();
    }
    Ok(Some(reply.finish(None)))
}

/// Returns a page of the Paxos state in a token range. The command's row limit applies to the partitions visited.
pub(super) fn paxos_states<P: Pairs>(
    pairs: &P,
    command: &ReadCommand,
    range: TokenRange,
) -> Result<DataReply, ReadError<P::Error>> {
    let mut reply = ReplyBuilder::default();
    let Some(mut cursor) = cursor(pairs, command, range) else {
        return Ok(reply.finish(None));
    };
    let mut partitions = 0;
    while let Some((storage_key, _)) = cursor.item().map_err(ReadError::Store)? {
        let (token, key, suffix) = split_storage_key(&mut reply.keys, storage_key)?;
        let prefix = storage_key.get(..storage_key.len() - suffix.len());
        let paxos_state = [prefix.unwrap_or_default(), &paxos_state_suffix()].concat();
        let is_before = |cursor: &P::Cursor<'_>| {
            let item = cursor.item().map_err(ReadError::Store)?;
            Ok(item.is_some_and(|(storage_key, _)| storage_key < &paxos_state[..]))
        };
        for _ in 0..STEPS_MAX {
            if is_before(&cursor)? {
                cursor.next();
            }
        }
        if is_before(&cursor)? {
            cursor.seek(&paxos_state);
        }
        if let Some((storage_key, fragment)) = cursor.item().map_err(ReadError::Store)?
            && storage_key == &paxos_state[..]
        {
            // Repair would otherwise copy the state back to the replicas that have purged it.
            if !is_purgeable(fragment, command.purge_before_secs) {
                reply.take(&key, &paxos_state_suffix(), fragment);
            }
            cursor.next();
        }
        partitions += 1;
        let is_full = reply.bytes >= command.limits.reply_bytes.bytes();
        if is_full || partitions >= command.limits.rows {
            let last = Position::after_partition(token, key, 0);
            return Ok(reply.finish(Some(last)));
        }
    }
    Ok(reply.finish(None))
}

/// Returns a cursor at the first unread entry, or `None` if the remaining key range is empty.
fn cursor<'p, P: Pairs>(
    pairs: &'p P,
    command: &ReadCommand,
    range: TokenRange,
) -> Option<P::Cursor<'p>> {
    let (mut lower, upper) = token_bounds(range);
    if let Some(after) = &command.after {
        let mut resume_key = partition_prefix(after.token, &after.key);
        resume_key.extend_from_slice(&after.suffix);
        // The first key that can follow.
        resume_key.push(0);
        lower = lower.max(resume_key);
    }
    let is_nonempty = upper.as_ref().is_none_or(|upper| lower < *upper);
    is_nonempty.then(|| {
        let mut cursor = pairs.cursor(&lower, upper.as_deref());
        cursor.seek(&lower);
        cursor
    })
}

pub(super) fn split_storage_key<'k, E>(
    keys: &mut KeySplitter,
    storage_key: &'k [u8],
) -> Result<(Token, Bytes, &'k [u8]), ReadError<E>> {
    keys.split(storage_key)
        .map_err(|source| ReadError::CorruptKey {
            key: Bytes::copy_from_slice(storage_key),
            source,
        })
}

/// Collects the entries of a reply in a single buffer.
#[derive(Default)]
struct ReplyBuilder {
    keys: KeySplitter,
    buffer: Vec<u8>,
    partitions: Vec<(Bytes, Vec<[Range<usize>; 2]>)>,
    /// The approximate size of the reply.
    bytes: usize,
    is_partial: bool,
}

/// The assumed overhead of a partition or an entry, in addition to its data.
const OVERHEAD_BYTES: usize = 64;

impl ReplyBuilder {
    /// Adds the cells of an entry that the command selects. A quarantined entry is added whole.
    fn take_selected(&mut self, command: &ReadCommand, key: &Bytes, suffix: &[u8], stored: &[u8]) {
        if let Some(selection) = &command.cells
            && selection.applies_to(stored)
            && let Ok(selected) = selection.apply(stored, None, command.now)
        {
            self.is_partial = true;
            self.bytes += selection.charged_bytes(stored);
            self.take(key, suffix, &selected);
        } else {
            self.take(key, suffix, stored);
        }
    }

    fn take(&mut self, key: &Bytes, suffix: &[u8], fragment: &[u8]) {
        let start = self.buffer.len();
        self.buffer.extend_from_slice(suffix);
        let middle = self.buffer.len();
        self.buffer.extend_from_slice(fragment);
        let entry = [start..middle, middle..self.buffer.len()];
        match self.partitions.last_mut() {
            Some((last, entries)) if last == key => entries.push(entry),
            _ => {
                self.bytes += key.len() + OVERHEAD_BYTES;
                self.partitions.push((key.clone(), vec![entry]));
            }
        }
        self.bytes += suffix.len() + fragment.len() + OVERHEAD_BYTES;
    }

    fn finish(self, stopped_at: Option<Position>) -> DataReply {
        let buffer = Bytes::from(self.buffer);
        let entry = |[suffix, fragment]: [Range<usize>; 2]| Entry {
            suffix: buffer.slice(suffix),
            fragment: buffer.slice(fragment),
        };
        let partitions = self.partitions.into_iter();
        let partitions = partitions.map(|(key, entries)| PartitionData {
            key,
            entries: entries.into_iter().map(entry).collect(),
        });
        DataReply {
            partitions: partitions.collect(),
            stopped_at,
            is_partial: self.is_partial,
            ..DataReply::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::row_suffix;
    use crate::memory::MemoryTable;
    use crate::paxos_state::write_promise;
    use crate::{Limits, Mutation, ReadBudget, Row, Slice, Tombstone};
    use quorate_types::{Ballot, Epoch, HostId, NowInSeconds, TableId};
    use uuid::Uuid;

    fn mutation(key: u8) -> Mutation {
        let id = TableId(Uuid::from_u128(1));
        Mutation::new(id, Epoch(1), Bytes::from(vec![key]))
    }

    fn deleted(deleted_at: i64) -> Row {
        let deletion = Tombstone {
            deleted_at,
            local_deletion_secs: 100,
        };
        Row {
            deletion: Some(deletion),
            ..Row::default()
        }
    }

    /// Returns partitions of up to 20 rows, each with Paxos state and some with older tombstones.
    fn table() -> MemoryTable {
        let mut table = MemoryTable::default();
        for key in 0..20 {
            let mut one = mutation(key);
            if key % 3 == 1 {
                one.insert(header_suffix(), &deleted(3));
                one.insert_range_tombstone(&Slice::everything(), deleted(4).deletion.unwrap());
            }
            for clustering in 0..key {
                one.insert(row_suffix(&[0x40, clustering, 0x38]), &deleted(5));
            }
            let ballot = Ballot {
                micros: 9,
                proposer: HostId(Uuid::nil()),
            };
            write_promise(&mut one, None, ballot);
            table.apply(&one);
        }
        table
    }

    /// Reads all pages into a table.
    fn copied(table: &MemoryTable, target: ReadTarget, limits: Limits) -> (MemoryTable, u32) {
        let (mut copy, mut pages) = (MemoryTable::default(), 0);
        let mut command = ReadCommand {
            choice: None,
            table: TableId(Uuid::from_u128(1)),
            epoch: Epoch(1),
            now: NowInSeconds(0),
            purge_before_secs: 0,
            target,
            slices: vec![Slice::everything()],
            reversed: false,
            purpose: crate::ReadPurpose::Maintenance,
            limits,
            after: None,
            cells: None,
            omitted_rows_max: 0,
        };
        loop {
            let reply = read(table, &command).unwrap();
            let reply = DataReply::decode(reply.encode()).unwrap();
            pages += 1;
            for partition in reply.partitions {
                let id = TableId(Uuid::from_u128(1));
                let written = Mutation::of_copy(id, Epoch(1), partition).encode();
                // Round-trip the mutation, as commit log replay on the receiver would.
                copy.apply(&Mutation::decode(written).unwrap());
            }
            command.after = reply.stopped_at;
            if command.after.is_none() {
                return (copy, pages);
            }
        }
    }

    #[test]
    fn resumed_page_omits_rows_covered_by_partition_tombstone() {
        let (mut table, mut one) = (MemoryTable::default(), mutation(1));
        let [newer, older] = [1, 2].map(|clustering| row_suffix(&[0x40, clustering, 0x38]));
        one.insert(newer, &deleted(9));
        table.apply(&one);
        let target = ReadTarget::Copy(TokenRange::FULL);
        let mut command = ReadCommand::all_of((one.table, one.epoch), target, NowInSeconds(0), 1);
        command.after = read(&table, &command).unwrap().stopped_at;
        // Purged entries reappear, as after a power failure on the source.
        one.insert(header_suffix(), &deleted(5));
        one.insert(older.clone(), &deleted(1));
        table.apply(&one);
        let page = read(&table, &command).unwrap();
        let mut entries = page.partitions.iter().flat_map(|one| &one.entries);
        assert!(entries.all(|entry| entry.suffix != older), "CY1");
    }

    #[test]
    fn streamed_entries_and_paxos_state_cover_the_table() {
        let table = table();
        for (rows, reply_bytes) in [(3, 100), (u32::MAX, u32::MAX), (1, 1)] {
            let limits = Limits {
                rows,
                rows_per_partition: u32::MAX,
                reply_bytes: ReadBudget::new(reply_bytes),
                tombstones: u32::MAX,
            };
            let full = TokenRange::FULL;
            let (entries, pages) = copied(&table, ReadTarget::Copy(full), limits);
            let (paxos_states, _) = copied(&table, ReadTarget::PaxosStates(full), limits);
            assert_eq!(paxos_states.len(), 20);
            assert_eq!(entries.len() + paxos_states.len(), table.len());
            assert_eq!(pages == 1, reply_bytes == u32::MAX);
        }
    }
}
