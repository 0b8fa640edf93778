//! The reads of one execution: partitions in order, several at a time, or one range of tokens;
//! each goes on where its last reply stopped.

use super::super::Shape;
use super::super::choice::ROWS_READ_MAX;
use super::super::paging::refused;
use crate::error::invalid;
use crate::expr::Scope;
use crate::view::Pointing;
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_data::DataReply;
use quorate_data::Limits;
use quorate_data::Position;
use quorate_data::ReadCommand;
use quorate_data::ReadTarget;
use quorate_data::Slice;
use quorate_data::read::Choice;
use quorate_data::read::Wanted;
use quorate_types::NowInSeconds;
use quorate_types::RequestError;
use quorate_types::Token;
use std::collections::VecDeque;

/// Partitions that are read at the same time.
const PARTITIONS_AT_ONCE: u64 = 32;
/// The same when the nearest rows are looked for, which do not come in replies of a fixed size.
const SEARCHES_AT_ONCE: u64 = 4;
/// Slices of all partitions that are read at the same time: each read carries its own.
const SLICES_AT_ONCE: u64 = 32_768;
/// Rows that all IN restrictions may name together.
const NAMED_MAX: usize = 1 << 22;
/// A reply is cut at about this size.
const REPLY_BYTES: u32 = 1 << 20;
/// Live rows that a replica looks at for one reply while others differ from it.
const ROWS_READ_MIN: u32 = 1_000;
/// Tombstones after which a replica refuses a read.
const TOMBSTONES_MAX: u32 = 100_000;

/// What is to be read and what was.
#[derive(Debug)]
pub(super) struct Reader {
    now: NowInSeconds,
    slices: Vec<Slice>,
    targets: Vec<ReadTarget>,
    /// The first target that was not begun.
    next: usize,
    /// Begun and not complete, in order.
    pending: VecDeque<Pending>,
    /// How many replies are awaited.
    asked: usize,
    /// What the replies at hand take.
    reply_bytes: usize,
    /// What replicas pick out.
    pub(super) choice: Option<Choice>,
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
        choice: Option<Choice>,
        scope: &mut Scope<'_>,
    ) -> Result<Self, RequestError> {
        let clause = &shape.clause;
        let slices = if clause.partitions.is_scan() && !clause.restricts_clustering {
            // One run over everything, also where each partition is a single row.
            vec![Slice::everything()]
        } else {
            clause.slices(&shape.table, scope)?
        };
        let mut keys = clause.partitions.keys(&shape.table, scope)?;
        if shape.table.view.is_some()
            && let Some(view) = Pointing::of(metadata, shape.table.id)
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
        if targets.len().saturating_mul(slices.len()) > NAMED_MAX {
            return Err(invalid(format!(
                "The IN restrictions select {} rows in combination, which exceeds the limit of {NAMED_MAX} for one statement",
                targets.len().saturating_mul(slices.len())
            )));
        }
        if slices.is_empty() {
            // An empty IN: no row can be meant.
            targets.clear();
        }
        Ok(Self {
            now,
            slices,
            targets,
            next: 0,
            pending: VecDeque::new(),
            asked: 0,
            reply_bytes: 0,
            choice,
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

    /// Reads for `rows` more rows: the rest of the first partition, or the next partitions.
    pub(super) fn next_reads(
        &mut self,
        shape: &Shape,
        rows: u64,
        rows_per_partition: u64,
    ) -> Vec<ReadCommand> {
        if self.pending.is_empty() {
            let with_slices = SLICES_AT_ONCE / self.slices.len().max(1) as u64;
            let most = match shape.search {
                Some(_) => SEARCHES_AT_ONCE,
                None => PARTITIONS_AT_ONCE.min(rows),
            };
            let at_once = most.min(with_slices).max(1) as usize;
            let end = self.targets.len().min(self.next + at_once);
            self.pending.extend((self.next..end).map(|index| Pending {
                index,
                after: None,
                reply: None,
            }));
            self.next = end;
        }
        let commands: Vec<ReadCommand> = self
            .pending
            .iter()
            .filter(|pending| pending.reply.is_none())
            .filter_map(|pending| self.command(shape, pending, rows, rows_per_partition))
            .collect();
        self.asked = commands.len();
        commands
    }

    fn command(
        &self,
        shape: &Shape,
        pending: &Pending,
        rows: u64,
        rows_per_partition: u64,
    ) -> Option<ReadCommand> {
        let rows = match &self.choice {
            Some(choice) if choice.wanted != Wanted::Rows => u32::MAX,
            _ => u32::try_from(rows).map_or(Limits::ROWS_MAX, |rows| rows.min(Limits::ROWS_MAX)),
        };
        Some(ReadCommand {
            choice: self.choice.clone(),
            table: shape.table.id,
            epoch: shape.table.epoch,
            now: self.now,
            purge_before_secs: u32::MAX,
            target: self.targets.get(pending.index)?.clone(),
            slices: self.slices.clone(),
            reversed: shape.reversed,
            limits: Limits {
                rows,
                rows_per_partition: u32::try_from(rows_per_partition).unwrap_or(u32::MAX),
                reply_bytes: REPLY_BYTES,
                tombstones: TOMBSTONES_MAX,
            },
            after: pending.after.clone(),
        })
    }

    /// Takes the replies to the reads of the last call.
    pub(super) fn accept(&mut self, replies: Vec<DataReply>) -> Result<(), RequestError> {
        if replies.len() != self.asked {
            return Err(RequestError::Server(format!(
                "internal error: received {} replies for {} reads",
                replies.len(),
                self.asked
            )));
        }
        self.asked = 0;
        let waiting = self.pending.iter_mut().filter(|p| p.reply.is_none());
        for (pending, reply) in waiting.zip(replies) {
            if let Some(choice) = self.choice.as_mut().filter(|it| it.lead().is_none()) {
                // Where replicas differ and nothing leads, what they looked at was for nothing: less at once, then.
                let agreed = reply.chosen.as_ref().is_some_and(|chosen| chosen.is_whole);
                choice.rows_read_max = if agreed {
                    choice.rows_read_max.saturating_mul(10).min(ROWS_READ_MAX)
                } else {
                    (choice.rows_read_max / 10).max(ROWS_READ_MIN)
                };
            }
            self.reply_bytes += reply.bytes();
            pending.reply = Some(reply);
        }
        Ok(())
    }

    /// Where the reading will go on, when that is within a target.
    pub(super) fn place(&self) -> Option<(u32, Position)> {
        let first = self.pending.front()?;
        let index = u32::try_from(first.index).unwrap_or(u32::MAX);
        Some((index, first.after.clone()?))
    }

    /// The partition that is the target with this index.
    pub(super) fn partition(&self, index: u32) -> Option<&Bytes> {
        match self.targets.get(index as usize)? {
            ReadTarget::Partition(key) => Some(key),
            _ => None,
        }
    }

    /// What the replies at hand take.
    pub(super) const fn reply_bytes(&self) -> usize {
        self.reply_bytes
    }

    /// The reply of the first target, when it is here.
    pub(super) fn take_reply(&mut self) -> Option<(u32, DataReply)> {
        let first = self.pending.front_mut()?;
        let index = u32::try_from(first.index).unwrap_or(u32::MAX);
        let reply = first.reply.take()?;
        self.reply_bytes -= reply.bytes();
        Some((index, reply))
    }

    /// The first target was read to its end.
    pub(super) fn complete(&mut self) {
        self.pending.pop_front();
    }

    /// The first target's reply stopped here, or nothing more of its partition is wanted.
    pub(super) fn go_on_after(&mut self, position: Position) {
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
