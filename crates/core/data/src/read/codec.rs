//! The wire encoding of read commands, replies and positions (`docs/formats/read-reply.md`).

use super::{CellSelection, Chosen, OmittedRows, Point, ReplicaFilter};
use crate::fragment::reader::{ByteReader, DecodeError, put_sized, put_varint, read_bool};
use crate::{
    Bound, DataReply, Entry, EntryKind, Limits, PartitionData, Position, ReadBudget, ReadCommand,
    ReadPurpose, ReadTarget, RowDigest, Slice,
};
use bytes::Bytes;
use quorate_types::{Epoch, NowInSeconds, TableId, Token, TokenRange};
use std::sync::Arc;
use uuid::Uuid;

/// The encoded tombstone limit that marks [`ReadPurpose::Maintenance`].
const TOMBSTONES_OF_MAINTENANCE: u32 = u32::MAX;
/// The encoded tombstone limit of a client's read that has none.
const TOMBSTONES_UNLIMITED: u32 = u32::MAX - 1;
/// The format version that is written.
const VERSION: u8 = 1;
/// The version byte of filtered commands and their replies.
const VERSION_FILTERED: u8 = 2;
/// The version byte of replies that contain candidate keys.
const VERSION_KEYS: u8 = 3;
/// The bit of the version byte that marks a command with a selection of cells, and a reply to which it was applied.
const HAS_SELECTION: u8 = 0x40;
/// The bit of the version byte that marks a command that may omit dead rows, and a reply that omits some.
const HAS_OMISSION: u8 = 0x20;

const TARGET_PARTITION: u8 = 0;
const TARGET_RANGE: u8 = 1;
const TARGET_ENTRIES: u8 = 2;
const TARGET_COPY: u8 = 3;
const TARGET_PAXOS_STATES: u8 = 4;
const TARGET_POINTS: u8 = 5;
const TARGET_GROWTH: u8 = 0x20;

/// The maximum capacity that is preallocated for a count received from a peer.
const RESERVED_MAX: usize = 1024;
/// The initial buffer capacity, enough for a point read with a key of typical length.
const COMMAND_BYTES_USUAL: usize = 192;

/// The error for bytes that are not a valid read command, reply, position or digest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("read message is corrupt at byte {offset}: expected {what}")]
pub struct CorruptReadMessage {
    /// The byte offset at which decoding failed.
    pub offset: usize,
    /// A description of the expected content.
    pub what: &'static str,
}

impl From<DecodeError> for CorruptReadMessage {
    fn from(error: DecodeError) -> Self {
        Self {
            offset: error.offset,
            what: error.what,
        }
    }
}

impl ReadCommand {
    /// Returns the wire encoding. Empty slices are omitted.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(COMMAND_BYTES_USUAL);
        out.push(
            version_with(self.choice.is_some())
                | selection_bit(self.cells.is_some())
                | omission_bit(self.omitted_rows_max),
        );
        out.extend_from_slice(self.table.0.as_bytes());
        put_varint(self.epoch.0, &mut out);
        out.extend_from_slice(&self.now.0.to_be_bytes());
        out.extend_from_slice(&self.purge_before_secs.to_be_bytes());
        match &self.target {
            ReadTarget::Partition(key) => {
                out.push(TARGET_PARTITION);
                put_sized(key, &mut out);
            }
            ReadTarget::Range(range) => put_range(TARGET_RANGE, *range, &mut out),
            ReadTarget::Copy(range) => put_range(TARGET_COPY, *range, &mut out),
            ReadTarget::PaxosStates(range) => put_range(TARGET_PAXOS_STATES, *range, &mut out),
            ReadTarget::Points(range, points) => {
                put_range(TARGET_POINTS, *range, &mut out);
                put_varint(points.len() as u64, &mut out);
                for point in points {
                    put_sized(&point.key, &mut out);
                    put_slices(&point.slices, &mut out);
                }
            }
            ReadTarget::Entries(key, suffixes) => {
                out.push(TARGET_ENTRIES);
                put_sized(key, &mut out);
                put_varint(suffixes.len() as u64, &mut out);
                for suffix in suffixes {
                    put_sized(suffix, &mut out);
                }
            }
            ReadTarget::Growth(key, entries) => {
                out.push(TARGET_GROWTH);
                put_sized(key, &mut out);
                put_varint(entries.len() as u64, &mut out);
                for entry in entries {
                    put_sized(&entry.suffix, &mut out);
                    put_sized(&entry.fragment, &mut out);
                }
            }
        }
        put_slices(&self.slices, &mut out);
        out.push(u8::from(self.reversed));
        let limits = self.limits;
        let tombstones = match self.purpose {
            ReadPurpose::Client => limits.tombstones.min(TOMBSTONES_UNLIMITED),
            ReadPurpose::Maintenance => TOMBSTONES_OF_MAINTENANCE,
        };
        for limit in [
            limits.rows,
            limits.rows_per_partition,
            limits.reply_bytes.get(),
            tombstones,
        ] {
            put_varint(u64::from(limit), &mut out);
        }
        put_position(self.after.as_ref(), &mut out);
        if let Some(choice) = &self.choice {
            choice.put(&mut out);
        }
        if let Some(selection) = &self.cells {
            selection.put(&mut out);
        }
        if self.omitted_rows_max > 0 {
            put_varint(u64::from(self.omitted_rows_max), &mut out);
        }
        Bytes::from(out)
    }

    /// Reads [`ReadCommand::encode`]; slices must be in order and not overlap.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "the command keeps shares of the bytes"
    )]
    pub fn decode(bytes: Bytes) -> Result<Self, CorruptReadMessage> {
        let (mut input, has_choice) = open_versioned(&bytes, VERSION_FILTERED)?;
        let table = TableId(Uuid::from_bytes(input.array("a table")?));
        let epoch = Epoch(input.varint("an epoch")?);
        let now = NowInSeconds(u32::from_be_bytes(input.array("the present second")?));
        let purge_before_secs = u32::from_be_bytes(input.array("a purge second")?);
        let target = read_target(&mut input, &bytes)?;
        let slices = read_slices(&mut input, &bytes)?;
        let reversed = read_bool(&mut input, "an order")?;
        let rows = input.varint_u32("a limit of rows")?;
        let rows_per_partition = input.varint_u32("a limit of rows per partition")?;
        let reply_bytes = ReadBudget::new(input.varint_u32("a limit of bytes")?);
        let (purpose, tombstones) = match input.varint_u32("a limit of tombstones")? {
            TOMBSTONES_OF_MAINTENANCE => (ReadPurpose::Maintenance, u32::MAX),
            TOMBSTONES_UNLIMITED => (ReadPurpose::Client, u32::MAX),
            limit => (ReadPurpose::Client, limit),
        };
        let limits = Limits {
            rows,
            rows_per_partition,
            reply_bytes,
            tombstones,
        };
        let after = read_position(&mut input, &bytes)?;
        let choice = has_choice.then(|| ReplicaFilter::read(&mut input, &bytes));
        let choice = choice.transpose()?;
        let selection = has_selection(&bytes).then(|| CellSelection::read(&mut input, &bytes));
        let selection = selection.transpose()?.map(Arc::new);
        let omitted_rows_max = has_omission(&bytes).then(|| OmittedRows::read_count(&mut input));
        let omitted_rows_max = omitted_rows_max.transpose()?.unwrap_or(0);
        input.end()?;
        Ok(Self {
            choice,
            table,
            epoch,
            now,
            purge_before_secs,
            target,
            slices,
            reversed,
            purpose,
            limits,
            after,
            cells: selection,
            omitted_rows_max,
        })
    }
}

impl Position {
    /// Returns the encoding that is used between nodes and in a client's paging state.
    pub fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        self.put(&mut out);
        Bytes::from(out)
    }

    /// Reads [`Position::encode`].
    #[expect(
        clippy::needless_pass_by_value,
        reason = "the position keeps shares of the bytes"
    )]
    pub fn decode(bytes: Bytes) -> Result<Self, CorruptReadMessage> {
        let mut input = open(&bytes)?;
        let position = Self::read(&mut input, &bytes)?;
        input.end()?;
        Ok(position)
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.token.to_sorted_bytes());
        put_sized(&self.key, out);
        put_sized(&self.suffix, out);
        put_varint(u64::from(self.rows_seen), out);
    }

    fn read(input: &mut ByteReader<'_>, bytes: &Bytes) -> Result<Self, DecodeError> {
        let off_the_ring = input.error("a token that is on the ring");
        let sorted = input.array("a token")?;
        let token = Token::from_sorted_bytes(sorted);
        if token.to_sorted_bytes() != sorted {
            return Err(off_the_ring);
        }
        Ok(Self {
            token,
            key: input.sized_shared(bytes, "a partition key")?,
            suffix: input.sized_shared(bytes, "a suffix")?,
            rows_seen: input.varint_u32("a count of rows")?,
        })
    }
}

impl DataReply {
    /// Returns the wire encoding.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.capacity_hint());
        let version = match &self.chosen {
            Some(chosen) if chosen.is_keys => VERSION_KEYS,
            chosen => version_with(chosen.is_some()),
        };
        out.push(version | selection_bit(self.is_partial) | omission_bit(self.omitted.count));
        put_varint(self.partitions.len() as u64, &mut out);
        for partition in &self.partitions {
            put_sized(&partition.key, &mut out);
            put_varint(partition.entries.len() as u64, &mut out);
            for entry in &partition.entries {
                put_sized(&entry.suffix, &mut out);
                put_sized(&entry.fragment, &mut out);
            }
        }
        put_position(self.stopped_at.as_ref(), &mut out);
        if let Some(chosen) = &self.chosen {
            put_varint(chosen.count, &mut out);
            out.extend_from_slice(&chosen.candidates.encode());
            put_varint(u64::from(chosen.rows_read), &mut out);
            put_position(chosen.read_to.as_ref(), &mut out);
        }
        self.omitted.put(&mut out);
        Bytes::from(out)
    }

    /// Reads [`DataReply::encode`]; keys, suffixes and fragments are slices of `bytes`. Fragments
    /// are checked where they are used.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "the reply keeps shares of the bytes"
    )]
    pub fn decode(bytes: Bytes) -> Result<Self, CorruptReadMessage> {
        let (mut input, is_chosen) = open_versioned(&bytes, VERSION_KEYS)?;
        let count = input.count("a count of partitions")?;
        let mut partitions = Vec::with_capacity(count.min(RESERVED_MAX));
        for _ in 0..count {
            let key = input.sized_shared(&bytes, "a partition key")?;
            let count = input.count("a count of entries")?;
            let mut entries = Vec::with_capacity(count.min(RESERVED_MAX));
            for _ in 0..count {
                entries.push(read_entry(&mut input, &bytes)?);
            }
            partitions.push(PartitionData { key, entries });
        }
        let stopped_at = read_position(&mut input, &bytes)?;
        let chosen = is_chosen.then(|| read_chosen(&mut input, &bytes));
        let chosen = chosen.transpose()?;
        let omitted = has_omission(&bytes).then(|| OmittedRows::read(&mut input));
        let omitted = omitted.transpose()?.unwrap_or_default();
        input.end()?;
        Ok(Self {
            chosen,
            partitions,
            stopped_at,
            is_partial: has_selection(&bytes),
            omitted,
            ..Self::default()
        })
    }
}

impl RowDigest {
    /// Returns the wire encoding.
    pub const fn encode(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// Reads [`RowDigest::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, CorruptReadMessage> {
        let mut input = ByteReader::new(bytes);
        let digest = u128::from_be_bytes(input.array("a digest")?);
        input.end()?;
        Ok(Self(digest))
    }
}

fn open(bytes: &[u8]) -> Result<ByteReader<'_>, DecodeError> {
    let mut input = ByteReader::new(bytes);
    let error = input.error("version 1");
    match input.byte("a version")? {
        VERSION => Ok(input),
        _ => Err(error),
    }
}

const fn version_with(is_choice: bool) -> u8 {
    if is_choice { VERSION_FILTERED } else { VERSION }
}

const fn selection_bit(is_set: bool) -> u8 {
    if is_set { HAS_SELECTION } else { 0 }
}

fn has_selection(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|byte| byte & HAS_SELECTION != 0)
}

const fn omission_bit(count: u32) -> u8 {
    if count > 0 { HAS_OMISSION } else { 0 }
}

fn has_omission(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|byte| byte & HAS_OMISSION != 0)
}

/// Returns the version of a command or reply.
fn version_of(bytes: &[u8]) -> u8 {
    bytes
        .first()
        .map_or(VERSION, |byte| byte & !(HAS_SELECTION | HAS_OMISSION))
}

/// Reads the version byte. Also returns whether a filter or a filter summary follows at the end of the message.
fn open_versioned(bytes: &[u8], last: u8) -> Result<(ByteReader<'_>, bool), DecodeError> {
    let version = version_of(bytes);
    let mut input = ByteReader::new(bytes);
    if !(VERSION..=last).contains(&version) {
        return Err(input.error("version 1"));
    }
    input.byte("a version")?;
    Ok((input, version != VERSION))
}

fn read_chosen(input: &mut ByteReader<'_>, bytes: &Bytes) -> Result<Box<Chosen>, DecodeError> {
    Ok(Box::new(Chosen {
        count: input.varint("a count of rows")?,
        candidates: RowDigest(u128::from_be_bytes(input.array("a digest")?)),
        rows_read: input.varint_u32("a count of rows read")?,
        read_to: read_position(input, bytes)?,
        is_whole: true,
        is_keys: version_of(bytes) == VERSION_KEYS,
    }))
}

fn read_target(input: &mut ByteReader<'_>, bytes: &Bytes) -> Result<ReadTarget, DecodeError> {
    let error = input.error("a target");
    match input.byte("a target")? {
        TARGET_PARTITION => Ok(ReadTarget::Partition(
            input.sized_shared(bytes, "a partition key")?,
        )),
        TARGET_RANGE => read_range(input).map(ReadTarget::Range),
        TARGET_COPY => read_range(input).map(ReadTarget::Copy),
        TARGET_PAXOS_STATES => read_range(input).map(ReadTarget::PaxosStates),
        TARGET_POINTS => {
            let range = read_range(input)?;
            Ok(ReadTarget::Points(range, read_points(input, bytes, range)?))
        }
        TARGET_ENTRIES => {
            let key = input.sized_shared(bytes, "a partition key")?;
            let count = input.count("a count of suffixes")?;
            let suffixes = (0..count).map(|_| input.sized_shared(bytes, "a suffix"));
            Ok(ReadTarget::Entries(
                key,
                suffixes.collect::<Result<_, _>>()?,
            ))
        }
        TARGET_GROWTH => {
            let key = input.sized_shared(bytes, "a partition key")?;
            let count = input.count("a count of entries")?;
            let entries = (0..count).map(|_| read_entry(input, bytes));
            Ok(ReadTarget::Growth(key, entries.collect::<Result<_, _>>()?))
        }
        _ => Err(error),
    }
}

fn read_points(
    input: &mut ByteReader<'_>,
    bytes: &Bytes,
    range: TokenRange,
) -> Result<Vec<Point>, DecodeError> {
    let mut points: Vec<Point> = Vec::new();
    for _ in 0..input.count("a count of partitions")? {
        let error = input.error("a partition of the range after the one before it");
        let key = input.sized_shared(bytes, "a partition key")?;
        let token = Token::of_key(&key);
        let is_next = |last: &Point| (last.token, &last.key) < (token, &key);
        if !range.contains(token) || !points.last().is_none_or(is_next) {
            return Err(error);
        }
        let slices = read_slices(input, bytes)?;
        points.push(Point { token, key, slices });
    }
    Ok(points)
}

fn put_slices(slices: &[Slice], out: &mut Vec<u8>) {
    let slices = || slices.iter().filter(|slice| !slice.is_empty());
    put_varint(slices().count() as u64, out);
    for slice in slices() {
        put_sized(&slice.start.0, out);
        put_sized(&slice.end.0, out);
    }
}

fn put_range(target: u8, range: TokenRange, out: &mut Vec<u8>) {
    out.push(target);
    out.extend_from_slice(&range.start().to_be_bytes());
    out.extend_from_slice(&range.end().value().to_be_bytes());
}

fn read_range(input: &mut ByteReader<'_>) -> Result<TokenRange, DecodeError> {
    let error = input.error("a token range");
    let start = i64::from_be_bytes(input.array("a token")?);
    let end = i64::from_be_bytes(input.array("a token")?);
    let end_is_a_token = end != i64::MIN;
    let range = TokenRange::new(start, Token::new(end));
    range.filter(|_| end_is_a_token).ok_or(error)
}

fn read_slices(input: &mut ByteReader<'_>, bytes: &Bytes) -> Result<Vec<Slice>, DecodeError> {
    let count = input.count("a count of slices")?;
    let mut slices: Vec<Slice> = Vec::with_capacity(count.min(RESERVED_MAX));
    for _ in 0..count {
        let error = input.error("a slice after the one before it");
        let slice = Slice {
            start: Bound(input.sized_shared(bytes, "a start bound")?),
            end: Bound(input.sized_shared(bytes, "an end bound")?),
        };
        let overlaps = |last: &Slice| last.end > slice.start;
        if slice.is_empty() || slices.last().is_some_and(overlaps) {
            return Err(error);
        }
        slices.push(slice);
    }
    Ok(slices)
}

fn read_entry(input: &mut ByteReader<'_>, bytes: &Bytes) -> Result<Entry, DecodeError> {
    let error = input.error("the kind of an entry");
    let suffix = input.sized_shared(bytes, "an entry's suffix")?;
    if EntryKind::check_suffix(&suffix).is_err() {
        return Err(error);
    }
    let fragment = input.sized_shared(bytes, "an entry's fragment")?;
    Ok(Entry { suffix, fragment })
}

fn put_position(position: Option<&Position>, out: &mut Vec<u8>) {
    out.push(u8::from(position.is_some()));
    if let Some(position) = position {
        position.put(out);
    }
}

fn read_position(
    input: &mut ByteReader<'_>,
    bytes: &Bytes,
) -> Result<Option<Position>, DecodeError> {
    if read_bool(input, "whether a position follows")? {
        Position::read(input, bytes).map(Some)
    } else {
        Ok(None)
    }
}

#[cfg(test)]
mod tests;
