//! Reads a token range piece by piece. A piece is a subrange with a single replica set.
//!
//! ```text
//!   next_pieces ──▶ each is read as a whole, side by side ──▶ take, in order ──▶ next_pieces … ──none──▶ finish
//! ```
//!
//! The caller interprets the rows. This module counts live rows only when the limit may have been reached and
//! pieces remain.

use crate::ring_pieces::{RingPieces, ring_pieces};
use quorate_cluster::{Metadata, ReplicaSet, TableSchema};
use quorate_data::read::{Chosen, LiveCells};
use quorate_data::{
    DataReply, EntryKind, PartitionData, Position, ReadCommand, ReadTarget, RowDigest,
};
use quorate_types::{NowInSeconds, RequestError, Token, TokenRange};
use std::collections::VecDeque;

/// The maximum number of pieces read concurrently.
const CONCURRENCY_MAX: usize = 32;

/// A token range read in progress.
#[derive(Debug)]
pub struct RingRead<'m> {
    command: ReadCommand,
    range: TokenRange,
    /// The pieces that have not been requested.
    pieces: RingPieces<'m>,
    /// The pieces that are being read.
    in_flight: VecDeque<TokenRange>,
    /// Whether the first piece in flight was requested with exactly the remaining row limit.
    is_first_exact: bool,
    /// The piece that was read last.
    current: Option<TokenRange>,
    /// The number of pieces read so far.
    taken: usize,
    /// The limit on concurrent pieces.
    concurrency_max: usize,
    /// Live rows of the first `counted` partitions.
    rows: u32,
    counted: usize,
    bytes: usize,
    read: DataReply,
}

impl<'m> RingRead<'m> {
    /// Starts a read of `range`, skipping everything before the command's paging position.
    pub fn new(
        metadata: &'m Metadata,
        table: &'m TableSchema,
        range: TokenRange,
        command: ReadCommand,
    ) -> Self {
        Self {
            pieces: ring_pieces(metadata, table, range, command.after.as_ref()),
            range,
            in_flight: VecDeque::new(),
            is_first_exact: false,
            current: None,
            taken: 0,
            concurrency_max: CONCURRENCY_MAX,
            rows: 0,
            counted: 0,
            bytes: 0,
            read: DataReply::default(),
            command,
        }
    }

    /// Returns the next commands and their replicas. An empty result means that the read is complete.
    pub fn next_pieces(&mut self) -> Vec<(ReplicaSet, ReadCommand)> {
        let count = self.concurrency();
        self.is_first_exact = self.counted == self.read.partitions.len();
        self.in_flight.clear();
        let in_flight = self.pieces.by_ref().take(count).map(|(piece, replicas)| {
            self.in_flight.push_back(piece);
            let mut command = self.command.clone();
            command.target = ReadTarget::Range(piece);
            command.limits.rows -= self.rows;
            (replicas, command)
        });
        in_flight.collect()
    }

    /// Estimates how many pieces to read concurrently, from the results of the previous pieces.
    fn concurrency(&self) -> usize {
        let pieces_for = |read: usize, limit: u32| {
            let left = (limit as usize).saturating_sub(read);
            left / (read / self.taken.max(1)).max(1)
        };
        let partitions = self.read.partitions.iter();
        let entries = partitions.map(|partition| partition.entries.len()).sum();
        let limits = &self.command.limits;
        let looked_at = match (&self.command.choice, &self.read.chosen) {
            (Some(choice), Some(chosen)) => {
                pieces_for(chosen.rows_read as usize, choice.rows_read_max)
            }
            _ => CONCURRENCY_MAX,
        };
        let worth = pieces_for(entries, limits.rows)
            .min(pieces_for(self.bytes, limits.reply_bytes.get()))
            .min(looked_at);
        worth.min(3 * self.taken).clamp(1, self.concurrency_max)
    }

    /// Returns whether replies to the latest batch of pieces are still needed.
    pub fn wants_more(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Adds the reply to the first outstanding piece. Replies to later pieces may no longer be needed afterwards.
    pub fn take(&mut self, reply: DataReply) -> Result<(), RequestError> {
        if !std::mem::take(&mut self.is_first_exact) && self.exceeds_row_limit(&reply)? {
            // The reply exceeds the remaining row limit: read the piece again with a lower limit.
            self.withdraw_pieces();
            return Ok(());
        }
        self.current = self.in_flight.pop_front();
        self.taken += 1;
        self.bytes += reply.bytes();
        self.read.partitions.extend(reply.partitions);
        self.read.stopped_at = reply.stopped_at;
        if self.command.choice.is_some() {
            self.read.chosen = Some(Box::new(merge_filter_results(
                self.read.chosen.take(),
                reply.chosen,
            )));
        }
        let is_last = self.pieces.unread.is_none() && self.in_flight.is_empty();
        if self.read.stopped_at.is_none() && !is_last && self.is_full()? {
            // The limit ended exactly with this piece: the next page begins after it.
            self.read.stopped_at = self.after_piece();
            self.pieces.unread = None;
            self.in_flight.clear();
        }
        if self.read.stopped_at.is_some() {
            self.pieces.unread = None;
            self.in_flight.clear();
        }
        Ok(())
    }

    /// Replaces [`Self::take`] if concurrent replies do not fit into memory. The outstanding pieces, and all later ones,
    /// are then read one at a time.
    pub fn read_one_at_a_time(&mut self) {
        self.concurrency_max = 1;
        self.withdraw_pieces();
    }

    /// Makes the outstanding pieces unread again.
    fn withdraw_pieces(&mut self) {
        if let Some(first) = self.in_flight.front() {
            self.pieces.unread = TokenRange::new(first.start(), self.range.end());
        }
        self.in_flight.clear();
    }

    /// Returns whether a reply has more live rows than the remaining limit.
    fn exceeds_row_limit(&mut self, reply: &DataReply) -> Result<bool, RequestError> {
        let rows_max = self.command.limits.rows as usize;
        let entries = |partitions: &[PartitionData]| {
            let partitions = partitions.iter();
            partitions.map(|one| one.entries.len()).sum::<usize>()
        };
        let uncounted = self.read.partitions.get(self.counted..).unwrap_or_default();
        if self.rows as usize + entries(uncounted) + entries(&reply.partitions) <= rows_max {
            return Ok(false);
        }
        self.count()?;
        let mut rows = self.rows as usize;
        for partition in &reply.partitions {
            rows += live_rows_of(partition, self.command.now)? as usize;
        }
        Ok(rows > rows_max)
    }

    /// Counts the live rows of all that was read.
    fn count(&mut self) -> Result<(), RequestError> {
        for partition in self.read.partitions.get(self.counted..).unwrap_or_default() {
            self.rows += live_rows_of(partition, self.command.now)?;
        }
        self.counted = self.read.partitions.len();
        Ok(())
    }

    fn is_full(&mut self) -> Result<bool, RequestError> {
        let uncounted = self.read.partitions.get(self.counted..).unwrap_or_default();
        let entries = uncounted.iter().map(|partition| partition.entries.len());
        if self.rows as usize + entries.sum::<usize>() >= self.command.limits.rows as usize {
            self.count()?;
        }
        let limits = &self.command.limits;
        let has_read_enough = match (&self.command.choice, &self.read.chosen) {
            (Some(choice), Some(chosen)) => {
                !chosen.is_whole || chosen.rows_read >= choice.rows_read_max
            }
            _ => false,
        };
        // Without a position to resume from, nothing has been read yet, so the read continues.
        Ok(has_read_enough && self.after_piece().is_some()
            || self.rows >= limits.rows
            || self.bytes >= limits.reply_bytes.bytes())
    }

    /// Returns the command of the whole read, for restarting it.
    pub fn into_command(self) -> ReadCommand {
        self.command
    }

    /// Everything that was read.
    pub fn finish(self) -> DataReply {
        self.read
    }

    /// Returns the paging position after the last piece read, or `None` if the range ends there.
    fn after_piece(&self) -> Option<Position> {
        if self
            .current
            .is_none_or(|piece| piece.end() == self.range.end())
        {
            return None;
        }
        if let Some(chosen) = &self.read.chosen
            && chosen.read_to.is_some()
        {
            return chosen.read_to.clone();
        }
        let last = self.read.partitions.last()?;
        Some(Position {
            token: Token::of_key(&last.key),
            key: last.key.clone(),
            suffix: last.entries.last()?.suffix.clone(),
            rows_seen: self.command.limits.rows_per_partition,
        })
    }
}

/// Merges the filter results of two consecutive pieces. A piece that was read unfiltered has none.
fn merge_filter_results(first: Option<Box<Chosen>>, second: Option<Box<Chosen>>) -> Chosen {
    let is_whole = second.is_some();
    let mut second = second.map_or(
        Chosen {
            count: 0,
            candidates: RowDigest(0),
            rows_read: 0,
            read_to: None,
            is_whole,
            is_keys: false,
        },
        |second| *second,
    );
    if let Some(first) = first {
        second.count += first.count;
        second.rows_read = second.rows_read.saturating_add(first.rows_read);
        second.read_to = second.read_to.or(first.read_to.filter(|_| is_whole));
        second.is_whole &= first.is_whole;
    }
    second
}

/// Counts live rows as replicas do: a partition with only static values counts as one row.
fn live_rows_of(partition: &PartitionData, now: NowInSeconds) -> Result<u32, RequestError> {
    let (mut rows, mut has_static, mut cells) = (0, false, LiveCells::default());
    for entry in &partition.entries {
        let is_live = cells.load(&entry.fragment, now).map_err(|corruption| {
            RequestError::Server(format!("a replica sent a corrupt row: {corruption}"))
        })?;
        match EntryKind::of_suffix(&entry.suffix) {
            Some(EntryKind::Row) => rows += u32::from(is_live),
            Some(EntryKind::Static) => has_static = is_live,
            _ => {}
        }
    }
    Ok(rows.max(has_static.into()))
}
