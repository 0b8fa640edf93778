//! Translates a read of a log table into a range of feed times, and the changes in that range into a reply.
//!
//! A reply covers at most one clustering slice of one stream. Its `stopped_at` leads the SELECT to the others.

use super::{LogRows, corrupt};
use bytes::Bytes;
use quorate_cluster::log_table::stream_id;
use quorate_data::key::{as_clustering, row_suffix};
use quorate_data::{
    Bound, DataReply, Entry, EntryKind, PartitionData, Position, ReadCommand, ReadTarget,
};
use quorate_types::{RequestError, Token};
use quorate_value::Scalar;
use quorate_value::ordered::encode_component;
use std::ops::Range;
use uuid::{Timestamp, Uuid};

/// The microseconds between the start of UUID time and 1970.
const MICROS_TO_1970: u64 = 12_219_292_800_000_000;
/// The first feed time that a time UUID cannot hold.
const TIME_LIMIT: u64 = (1 << 60) / 10 - MICROS_TO_1970;

/// The part of a stream that a read of a log table needs next, and the rows found in it.
#[derive(Debug)]
pub struct Window<'c> {
    command: &'c ReadCommand,
    /// The stream.
    pub stream: u8,
    /// The streams that a scan reads afterwards.
    pub later_streams: Vec<u8>,
    /// The feed times that have not been read, in microseconds since 1970.
    pub times: Range<u64>,
    is_last_slice: bool,
    /// The clustering after which the read resumes.
    after: Option<&'c [u8]>,
    rows_seen: u32,
    entries: Vec<Entry>,
    bytes: usize,
}

/// Returns the framed clustering of a log row. It increases with the time, and then with the sequence number.
fn clustering(stream: u8, time: u64, sequence: i32) -> Bytes {
    let ticks = (time.min(TIME_LIMIT) + MICROS_TO_1970) * 10;
    let uuid = Uuid::new_v1(
        Timestamp::from_gregorian_time(ticks, 0),
        &[1, 0, 0, 0, 0, stream],
    );
    let mut prefix = Vec::with_capacity(32);
    encode_component(
        &Scalar::Timeuuid.into(),
        uuid.as_bytes(),
        false,
        &mut prefix,
    );
    encode_component(
        &Scalar::Int.into(),
        &sequence.to_be_bytes(),
        false,
        &mut prefix,
    );
    as_clustering(&Bound::starting(&prefix, true).0)
}

/// Returns the first feed time for which a monotonic predicate holds. A bound can lie anywhere between two rows, so this is
/// simpler than decoding it.
fn first_time(holds: impl Fn(u64) -> bool) -> u64 {
    first_below(TIME_LIMIT, holds)
}

/// Returns the first number below a limit for which a monotonic predicate holds, or else the limit.
fn first_below(limit: u64, holds: impl Fn(u64) -> bool) -> u64 {
    let mut numbers = 0..limit;
    while !numbers.is_empty() {
        let middle = numbers.start.midpoint(numbers.end);
        if holds(middle) {
            numbers.end = middle;
        } else {
            numbers.start = middle + 1;
        }
    }
    numbers.start
}

impl<'c> Window<'c> {
    /// Returns the feed time at which a read ends, if it has an upper bound.
    pub fn last_time(command: &ReadCommand, stream: u8) -> Option<u64> {
        let end = &command.slices.last()?.end;
        (*end != Bound::TOP)
            .then(|| first_time(|time| clustering(stream, time, 0) >= end.0).saturating_sub(1))
    }

    /// Returns the next window of a read on a feed with `streams` streams, or `None` if the read has no more rows.
    pub fn next(command: &'c ReadCommand, streams: u8) -> Option<Self> {
        let token_of = |stream: u8| Token::of_key(&stream_id(stream));
        let is_selected = |stream: u8| match &command.target {
            ReadTarget::Partition(key) => key[..] == stream_id(stream),
            target => target.tokens().contains(token_of(stream)),
        };
        let is_passed = |stream: u8| {
            command.after.as_ref().is_some_and(|after| {
                token_of(stream) < after.token
                    || token_of(stream) == after.token && after.suffix == Position::END
            })
        };
        let mut later_streams: Vec<u8> = (0..streams)
            .filter(|stream| is_selected(*stream) && !is_passed(*stream))
            .collect();
        later_streams.sort_by_cached_key(|stream| std::cmp::Reverse(token_of(*stream)));
        let stream = later_streams.pop()?;
        let after = command
            .after
            .as_ref()
            .filter(|after| after.token == token_of(stream));
        let mut window = Self {
            command,
            stream,
            later_streams,
            times: 0..0,
            is_last_slice: true,
            after: after.and_then(|after| after.suffix.strip_prefix(&[EntryKind::Row.byte()])),
            rows_seen: after.map_or(0, |after| after.rows_seen),
            entries: Vec::new(),
            bytes: 0,
        };
        window.choose_slice();
        Some(window)
    }

    fn choose_slice(&mut self) {
        let reversed = self.command.reversed;
        let mut slices = self.command.slices.iter();
        while self.times.is_empty()
            && let Some(slice) = if reversed {
                slices.next_back()
            } else {
                slices.next()
            }
        {
            let mut start = &slice.start.0[..];
            let mut end = &slice.end.0[..];
            match self.after {
                Some(after) if reversed => end = end.min(after),
                Some(after) => start = start.max(after),
                None => {}
            }
            if start < end {
                self.times.start =
                    first_time(|time| clustering(self.stream, time, i32::MAX) > start);
                self.times.end = first_time(|time| clustering(self.stream, time, 0) >= end);
            }
        }
        self.is_last_slice = slices.len() == 0;
    }

    /// Returns whether the newest changes come first.
    pub const fn is_reversed(&self) -> bool {
        self.command.reversed
    }

    /// Ends the window at the stream's last change.
    pub fn end_at(&mut self, time: u64) {
        if self.times.end > time {
            self.times.end = time + 1;
            self.is_last_slice |= !self.is_reversed();
        }
    }

    /// Records that the changes up to a feed time, in reading order, have been added or have expired.
    pub fn pass(&mut self, time: u64) {
        if self.is_reversed() {
            self.times.end = time.min(self.times.end);
        } else {
            self.times.start = time.saturating_add(1).max(self.times.start);
        }
    }

    /// Returns the number of rows at which the reply ends.
    pub fn rows_max(&self) -> usize {
        let limits = self.command.limits;
        limits.rows.min(limits.rows_per_partition) as usize
    }

    /// Returns the size at which the reply ends.
    pub const fn bytes_max(&self) -> usize {
        self.command.limits.reply_bytes.bytes()
    }

    /// Returns whether the read continues an earlier one in this stream.
    pub const fn is_resumed(&self) -> bool {
        self.after.is_some()
    }

    /// Returns whether the reply has reached a limit.
    pub fn is_full(&self) -> bool {
        !self.entries.is_empty()
            && (self.entries.len() >= self.rows_max() || self.bytes >= self.bytes_max())
    }

    fn selects(&self, framed: &[u8]) -> bool {
        let slices = &self.command.slices;
        let index = slices.partition_point(|slice| slice.end.0 <= framed);
        slices
            .get(index)
            .is_some_and(|slice| slice.contains(framed))
    }

    /// Returns the sequence numbers of those rows of a change that earlier reads have not passed.
    fn unread(&self, rows: &LogRows) -> Range<usize> {
        let count = rows.count();
        let Some(after) = self.after else {
            return 0..count;
        };
        let framed = |sequence: u64| clustering(self.stream, rows.time, sequence as i32);
        if self.is_reversed() {
            0..first_below(count as u64, |sequence| framed(sequence) >= after) as usize
        } else {
            first_below(count as u64, |sequence| framed(sequence) > after) as usize..count
        }
    }

    /// Adds the selected rows of the next change, as far as they fit.
    pub fn add(&mut self, rows: &LogRows) -> Result<(), RequestError> {
        let mut unread = self.unread(rows);
        while !self.is_full()
            && let Some(sequence) = if self.is_reversed() {
                unread.next_back()
            } else {
                unread.next()
            }
        {
            let framed = clustering(self.stream, rows.time, sequence as i32);
            if !self.selects(&framed) {
                continue;
            }
            let fragment = rows.fragment(sequence);
            let entry = Entry {
                suffix: row_suffix(&framed),
                fragment: fragment.ok_or_else(|| corrupt("a log row is malformed"))?,
            };
            self.bytes += entry.suffix.len() + entry.fragment.len();
            self.entries.push(entry);
        }
        Ok(())
    }

    /// Returns the suffix after which the read continues, unless it is complete.
    fn resume_suffix(&self) -> Option<Bytes> {
        if self.is_full() {
            return self.entries.last().map(|entry| entry.suffix.clone());
        }
        if self.times.is_empty() && self.is_last_slice {
            return (!self.later_streams.is_empty()).then_some(Position::END);
        }
        // A segment can reach into the next slice, whose rows have not been added.
        let Range { start, end } = self.times;
        Some(row_suffix(&if self.is_reversed() {
            clustering(self.stream, end.max(start), 0)
        } else {
            clustering(self.stream, start.min(end).saturating_sub(1), i32::MAX)
        }))
    }

    /// Returns the reply.
    pub fn finish(self) -> DataReply {
        let key = Bytes::copy_from_slice(&stream_id(self.stream));
        let rows = self.entries.len() as u32;
        let mut reply = DataReply {
            stopped_at: self.resume_suffix().map(|suffix| Position {
                token: Token::of_key(&key),
                key: key.clone(),
                suffix,
                rows_seen: self.rows_seen.saturating_add(rows),
            }),
            ..DataReply::default()
        };
        reply.scanned.rows = rows;
        if rows > 0 {
            reply.partitions.push(PartitionData {
                key,
                entries: self.entries,
            });
        }
        reply
    }
}
