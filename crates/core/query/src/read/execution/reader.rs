//! Generates the read commands of a SELECT execution and buffers their replies.
//!
//! The targets are either a list of partitions, read in order and several at a time, or one token range. The
//! read of each target continues where its last reply stopped.

use super::super::Shape;
use super::super::paging::refused;
use super::super::pushdown::ROWS_READ_MAX;
use crate::error::invalid;
use crate::expr::Scope;
use crate::view::ViewMapping;
use bytes::Bytes;
use quorate_cluster::{Metadata, Setting};
use quorate_data::read::{CellSelection, ReadOutput, ReplicaFilter};
use quorate_data::{
    DataReply, Limits, Position, ReadBudget, ReadCommand, ReadPurpose, ReadTarget, Slice,
};
use quorate_types::{NowInSeconds, RequestError, Token};
use std::collections::VecDeque;
use std::sync::Arc;

/// The maximum number of partitions that are read concurrently.
const CONCURRENT_PARTITIONS_MAX: u64 = 32;
/// The same for a transactional table, which is as many as a transaction may have.
const SNAPSHOT_PARTITIONS_MAX: u64 = 100;
/// The same limit for vector searches, whose replies have no size limit.
const CONCURRENT_SEARCHES_MAX: u64 = 4;
/// The maximum total number of slices in concurrent reads. Each read has its own copy of the slices.
const CONCURRENT_SLICES_MAX: u64 = 32_768;
/// The maximum number of rows that all IN restrictions may select in combination.
const SELECTED_ROWS_MAX: usize = 1 << 22;
/// A reply is cut at about this size.
const REPLY_BYTES: ReadBudget = ReadBudget::new(1 << 20);
/// The lower bound on the live rows that a replica examines per reply, reached while replicas disagree.
const ROWS_READ_MIN: u32 = 1_000;

/// The read targets of an execution and the progress through them.
#[derive(Debug)]
pub(super) struct Reader {
    now: NowInSeconds,
    /// The number of tombstones after which a replica refuses a read.
    pub(super) tombstones_max: u32,
    pub(super) slices: Vec<Slice>,
    pub(super) targets: Vec<ReadTarget>,
    /// The index of the first target that has not been started.
    next: usize,
    /// The targets that are started but not complete, in order.
    pending: VecDeque<Pending>,
    /// Whether this page has asked for any read.
    has_read: bool,
    /// How many replies are awaited.
    awaited_replies: usize,
    /// The limit on concurrent reads after their replies have not fit into memory.
    concurrency_max: u64,
    /// The memory of the buffered replies.
    reply_bytes: usize,
    /// The filters that are pushed down to replicas.
    pub(super) choice: Option<ReplicaFilter>,
    /// The cells that replicas return of a large row.
    pub(super) cells: Option<Arc<CellSelection>>,
    /// Whether replicas may leave deleted and expired rows out of an unfiltered reply for one partition.
    pub(super) omits_dead_rows: bool,
}

#[derive(Debug)]
struct Pending {
    index: usize,
    after: Option<Position>,
    reply: Option<DataReply>,
}

impl Reader {
    pub(super) fn new(
        shape: &Shape,
        metadata: &Metadata,
        now: NowInSeconds,
        choice: Option<ReplicaFilter>,
        scope: &mut Scope<'_>,
    ) -> Result<Self, RequestError> {
        let clause = &shape.clause;
        let slices = if clause.partitions.is_scan() && !clause.restricts_clustering {
            // Use one unbounded slice, even if each partition has a single row.
            vec![Slice::everything()]
        } else {
            clause.slices(&shape.table, scope)?
        };
        let mut keys = clause.partitions.keys(&shape.table, scope)?;
        if shape.table.view.is_some()
            && let Some(view) = ViewMapping::of(metadata, shape.table.id)
        {
            for key in &mut keys {
                *key = view.stored_key(key)?;
            }
            keys.dedup();
        }
        let mut targets: Vec<ReadTarget> = keys.into_iter().map(ReadTarget::Partition).collect();
        if let Some(range) = shape.clause.partitions.range(scope)? {
            targets.push(ReadTarget::Range(range));
        }
        if targets.len().saturating_mul(slices.len()) > SELECTED_ROWS_MAX {
            return Err(invalid(format!(
                "The IN restrictions select {} rows in combination, which exceeds the limit of {SELECTED_ROWS_MAX} for one statement",
                targets.len().saturating_mul(slices.len())
            )));
        }
        if slices.is_empty() {
            // An empty IN selects no row.
            targets.clear();
        }
        Ok(Self {
            now,
            tombstones_max: const { Setting::TombstoneFail.default_value() as u32 },
            slices,
            targets,
            next: 0,
            pending: VecDeque::new(),
            has_read: false,
            awaited_replies: 0,
            concurrency_max: u64::MAX,
            reply_bytes: 0,
            choice,
            cells: None,
            omits_dead_rows: false,
        })
    }

    /// Continues after the position at which an earlier page ended, in the target with `index`.
    ///
    /// The targets differ from those of the earlier page if a bound value has changed. As in
    /// Cassandra, a query of one partition then continues after the same clustering, and a list of
    /// partitions that lacks the position's key has no more rows.
    ///
    /// Returns the index and position in the current targets, or `None` if the position is before
    /// or after all of them.
    pub(super) fn resume(
        &mut self,
        index: u32,
        mut position: Position,
    ) -> Result<Option<(u32, Position)>, RequestError> {
        if position.token != Token::of_key(&position.key) {
            return Err(refused());
        }
        let found = match self.targets.as_slice() {
            [ReadTarget::Range(range)] if position.token.value() <= range.start() => {
                return Ok(None);
            }
            [ReadTarget::Range(range)] => range.contains(position.token).then_some(0),
            [ReadTarget::Partition(key)] => {
                position.token = Token::of_key(key);
                position.key.clone_from(key);
                Some(0)
            }
            _ => self.find_partition(index, &position.key),
        };
        let Some(index) = found else {
            self.next = self.targets.len();
            return Ok(None);
        };
        self.next = index as usize + 1;
        if self.partition(index).is_none() || position.suffix != Position::END {
            self.pending.push_back(Pending {
                index: index as usize,
                after: Some(position.clone()),
                reply: None,
            });
        }
        Ok(Some((index, position)))
    }

    /// Returns the index of the target with this partition key. Tries `likely` first.
    pub(super) fn find_partition(&self, likely: u32, key: &Bytes) -> Option<u32> {
        let mut indexes = std::iter::once(likely).chain(0..self.targets.len() as u32);
        indexes.find(|index| self.partition(*index) == Some(key))
    }

    /// Returns whether the target with this index is the last of a list of partitions.
    pub(super) fn is_last_partition(&self, index: u32) -> bool {
        index as usize + 1 == self.targets.len() && self.partition(index).is_some()
    }

    pub(super) fn is_finished(&self) -> bool {
        self.pending.is_empty() && self.next >= self.targets.len()
    }

    /// Returns the reads for `rows` more rows: the rest of the first partition, or the next partitions.
    pub(super) fn next_reads(
        &mut self,
        shape: &Shape,
        rows: u64,
        rows_per_partition: u64,
    ) -> Vec<ReadCommand> {
        // The partition in which the previous page ended shares its snapshot with those that follow.
        let is_first_read = !std::mem::replace(&mut self.has_read, true);
        if self.pending.is_empty() || is_first_read && shape.table.is_transactional() {
            let with_slices = CONCURRENT_SLICES_MAX / self.slices.len().max(1) as u64;
            let most = match shape.search {
                Some(_) => CONCURRENT_SEARCHES_MAX,
                // The partitions that are read together share a snapshot.
                None if shape.table.is_transactional() => SNAPSHOT_PARTITIONS_MAX,
                None => CONCURRENT_PARTITIONS_MAX.min(rows),
            };
            let concurrency = most.min(with_slices).min(self.concurrency_max).max(1) as usize;
            let end = self
                .targets
                .len()
                .min(self.next + concurrency - self.pending.len());
            self.pending.extend((self.next..end).map(|index| Pending {
                index,
                after: None,
                reply: None,
            }));
            self.next = end;
        }
        let mut commands = Vec::with_capacity(self.pending.len());
        for pending in &self.pending {
            if pending.reply.is_none()
                && let Some(command) = self.command(shape, pending, rows, rows_per_partition)
            {
                commands.push(command);
            }
        }
        self.awaited_replies = commands.len();
        commands
    }

    /// Returns the number of targets that are started but not complete.
    pub(super) fn started_count(&self) -> usize {
        self.pending.len()
    }

    /// Withdraws all started targets but the first `count`, with their buffered replies, and reads at most that many
    /// concurrently from now on. The first target always stays. Returns `false` if nothing can be withdrawn.
    pub(super) fn keep_reads(&mut self, count: usize) -> bool {
        let kept = count.max(1);
        if kept >= self.pending.len() {
            return false;
        }
        // Only the first target can be a continuation, so the others can start again.
        self.next -= self.pending.len() - kept;
        for reply in self.pending.drain(kept..).filter_map(|one| one.reply) {
            self.reply_bytes -= reply.memory_bytes();
        }
        self.awaited_replies = self.awaited_replies.min(kept);
        self.concurrency_max = kept as u64;
        true
    }

    fn command(
        &self,
        shape: &Shape,
        pending: &Pending,
        rows: u64,
        rows_per_partition: u64,
    ) -> Option<ReadCommand> {
        let rows = match &self.choice {
            Some(choice) if choice.wanted != ReadOutput::Rows => u32::MAX,
            _ => u32::try_from(rows).map_or(Limits::ROWS_MAX, |rows| rows.min(Limits::ROWS_MAX)),
        };
        let target = self.targets.get(pending.index)?;
        let omits_dead_rows = self.omits_dead_rows
            && self.choice.is_none()
            && matches!(target, ReadTarget::Partition(_));
        Some(ReadCommand {
            choice: self.choice.clone(),
            table: shape.table.id,
            epoch: shape.table.epoch,
            now: self.now,
            purge_before_secs: u32::MAX,
            target: target.clone(),
            slices: self.slices.clone(),
            reversed: shape.reversed,
            purpose: ReadPurpose::Client,
            limits: Limits {
                rows,
                rows_per_partition: u32::try_from(rows_per_partition).unwrap_or(u32::MAX),
                reply_bytes: REPLY_BYTES,
                tombstones: self.tombstones_max,
            },
            after: pending.after.clone(),
            cells: self.cells.clone(),
            omitted_rows_max: if omits_dead_rows { u32::MAX } else { 0 },
        })
    }

    /// Buffers the replies to the last reads.
    pub(super) fn accept(&mut self, mut replies: Vec<DataReply>) -> Result<(), RequestError> {
        if replies.len() != self.awaited_replies {
            return Err(RequestError::Server(format!(
                "internal error: received {} replies for {} reads",
                replies.len(),
                self.awaited_replies
            )));
        }
        self.awaited_replies = 0;
        let waiting = self.pending.iter_mut().filter(|p| p.reply.is_none());
        for (pending, reply) in waiting.zip(&mut replies) {
            if let Some(choice) = self.choice.as_mut().filter(|it| it.lead().is_none()) {
                // Without a leading index, a scan is wasted when replicas disagree, so scan fewer rows per
                // reply then.
                let agreed = reply.chosen.as_ref().is_some_and(|chosen| chosen.is_whole);
                choice.rows_read_max = if agreed {
                    choice.rows_read_max.saturating_mul(2).min(ROWS_READ_MAX)
                } else {
                    (choice.rows_read_max / 10).max(ROWS_READ_MIN)
                };
            }
            self.reply_bytes += reply.memory_bytes();
            pending.reply = Some(std::mem::take(reply));
        }
        Ok(())
    }

    /// Returns the target index and position at which reading continues, if that is inside a target.
    pub(super) fn resume_position(&self) -> Option<(u32, Position)> {
        let first = self.pending.front()?;
        let index = u32::try_from(first.index).unwrap_or(u32::MAX);
        Some((index, first.after.clone()?))
    }

    /// Returns the partition key of the target with this index, or `None` for a token range.
    pub(super) fn partition(&self, index: u32) -> Option<&Bytes> {
        match self.targets.get(index as usize)? {
            ReadTarget::Partition(key) => Some(key),
            _ => None,
        }
    }

    /// Returns the memory of the buffered replies.
    pub(super) const fn reply_bytes(&self) -> usize {
        self.reply_bytes
    }

    /// Takes the reply for the first pending target, if it has arrived.
    pub(super) fn take_reply(&mut self) -> Option<(u32, DataReply)> {
        let first = self.pending.front_mut()?;
        let index = u32::try_from(first.index).unwrap_or(u32::MAX);
        let reply = first.reply.take()?;
        self.reply_bytes -= reply.memory_bytes();
        Some((index, reply))
    }

    /// Marks the first pending target as completely read.
    pub(super) fn complete(&mut self) {
        self.pending.pop_front();
    }

    /// Continues the first pending target after `position`: where its reply stopped, or the end of a partition
    /// whose remaining rows are not needed.
    pub(super) fn continue_after(&mut self, position: Position) {
        let Some(first) = self.pending.front_mut() else {
            return;
        };
        let is_partition = matches!(
            self.targets.get(first.index),
            Some(ReadTarget::Partition(_))
        );
        if is_partition && position.suffix == Position::END {
            self.pending.pop_front();
        } else {
            first.after = Some(position);
        }
    }
}
