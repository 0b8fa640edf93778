//! Merges the replies of several replicas to one read, and computes each replica's read repair (R7).
//!
//! A reply is authoritative up to its `stopped_at`, and within a partition up to the row at which the per-partition
//! limit ended it. The merge walks the entries of all replies in read order. It stops where the first reply ceases to
//! be authoritative, or where the merged rows reach a limit.
//!
//! # Invariants
//!
//! * **RM1** Before its `stopped_at`, the result equals the reply of a replica that has all the data.
//! * **RM2** Repairs contain nothing beyond that position, and nothing for replicas that already have the same content.

mod partition;

use crate::read::window::compare_suffixes;
use crate::{CorruptFragment, DataReply, Entry, PartitionData, Position, ReadCommand, ReadTarget};
use bytes::Bytes;
use partition::{MergedPartition, PartitionReply, merge_partition};
use quorate_types::Token;
use std::cmp::Ordering;

/// The result of merging replies.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MergedRead {
    /// The normalized reply: an exact prefix of the reply of a replica that has all the data.
    pub reply: DataReply,
    /// For each reply, by partition key: the entries to send to its replica.
    pub repairs: Vec<Vec<(Bytes, Vec<Entry>)>>,
    /// Live rows in `reply`; a partition with only a live static row counts one.
    pub live_rows: u32,
}

/// Merges replies to the same command. Each is authoritative only up to its `stopped_at`, so the
/// result ends at the first of those; the caller goes on with [`ReadCommand::continued_after`].
/// No replies give an empty, complete result.
pub fn merge_replies(
    command: &ReadCommand,
    replies: &[DataReply],
) -> Result<MergedRead, CorruptFragment> {
    // OM2
    if replies
        .windows(2)
        .any(|pair| matches!(pair, [one, next] if one.omitted != next.omitted))
    {
        return Err(CorruptFragment {
            offset: 0,
            what: "replies that omit the same rows",
        });
    }
    let mut merged = MergedRead {
        repairs: vec![Vec::new(); replies.len()],
        ..MergedRead::default()
    };
    let stops = replies.iter().filter_map(|reply| reply.stopped_at.as_ref());
    let first_stop = stops.min_by(|a, b| compare_positions(command.reversed, a, b));
    let mut sources: Vec<Source<'_>> = replies.iter().map(Source::new).collect();
    while let Some((token, key)) = next_partition(&sources) {
        if first_stop.is_some_and(|stop| (stop.token, &stop.key) < (token, &key)) {
            break;
        }
        let parts = sources
            .iter_mut()
            .map(|source| source.take(token, &key))
            .collect::<Result<Vec<_>, _>>()?;
        let Some(window) = command.window(token, &key) else {
            continue;
        };
        let rows_wanted = command.limits.rows.max(1).saturating_sub(merged.live_rows);
        let partition = merge_partition(command, window, &parts, rows_wanted)?;
        let stops_here = first_stop.is_some_and(|stop| (stop.token, &stop.key) == (token, &key));
        if let Some(position) = merged.take(command, token, &key, partition, stops_here) {
            // This position is no later than any reply's own stop position.
            merged.reply.stopped_at = unless_read_whole(command, position);
            return Ok(merged);
        }
    }
    let stop = first_stop.map(|stop| stop_in_empty_partition(command, stop));
    merged.reply.stopped_at = stop.and_then(|stop| unless_read_whole(command, stop));
    Ok(merged)
}

/// Returns `None` if `stop` is the end of a single-partition read, because nothing can follow.
fn unless_read_whole(command: &ReadCommand, stop: Position) -> Option<Position> {
    let is_single = matches!(command.target, ReadTarget::Partition(_));
    (!is_single || stop.suffix != Position::END).then_some(stop)
}

/// Returns the stop position for a partition in which no reply has entries. None of its rows on this page count.
fn stop_in_empty_partition(command: &ReadCommand, stop: &Position) -> Position {
    let before = command.window(stop.token, &stop.key);
    Position {
        rows_seen: before.map_or(stop.rows_seen, |window| window.rows_seen),
        ..stop.clone()
    }
}

fn compare_positions(reversed: bool, a: &Position, b: &Position) -> Ordering {
    (a.token, &a.key)
        .cmp(&(b.token, &b.key))
        .then_with(|| compare_suffixes(reversed, &a.suffix, &b.suffix))
}

/// One reply, read from front to back.
struct Source<'r> {
    partitions: std::slice::Iter<'r, PartitionData>,
    next: Option<(Token, &'r PartitionData)>,
    stopped_at: Option<&'r Position>,
}

impl<'r> Source<'r> {
    fn new(reply: &'r DataReply) -> Self {
        let mut source = Self {
            partitions: reply.partitions.iter(),
            next: None,
            stopped_at: reply.stopped_at.as_ref(),
        };
        source.advance();
        source
    }

    fn advance(&mut self) {
        let next = self.partitions.next();
        self.next = next.map(|partition| (Token::of_key(&partition.key), partition));
    }

    /// Returns this reply's entries for the partition, and its stop position if that lies in the partition.
    fn take(&mut self, token: Token, key: &Bytes) -> Result<PartitionReply<'r>, CorruptFragment> {
        let stop = self
            .stopped_at
            .filter(|stop| (stop.token, &stop.key) == (token, key));
        let mut entries: &[Entry] = &[];
        if let Some((found_token, found)) = self.next
            && (found_token, &found.key) == (token, key)
        {
            entries = &found.entries;
            self.advance();
            let is_next_later = |&(next_token, next): &(Token, &PartitionData)| {
                (next_token, &next.key) > (token, key)
            };
            if !self.next.as_ref().is_none_or(is_next_later) {
                return Err(CorruptFragment {
                    offset: 0,
                    what: "a reply whose partitions ascend",
                });
            }
        }
        Ok(PartitionReply {
            entries,
            stopped_after: stop.map(|stop| &stop.suffix),
        })
    }
}

/// Returns the first partition, in token order, that any reply still has entries for.
fn next_partition(sources: &[Source<'_>]) -> Option<(Token, Bytes)> {
    let next = sources.iter().filter_map(|source| source.next);
    let next = next.map(|(token, partition)| (token, &partition.key)).min();
    next.map(|(token, key)| (token, key.clone()))
}

impl MergedRead {
    /// Appends a merged partition. Returns the stop position if the read stops in this partition.
    fn take(
        &mut self,
        command: &ReadCommand,
        token: Token,
        key: &Bytes,
        partition: MergedPartition,
        stops_here: bool,
    ) -> Option<Position> {
        let has_content = !partition.entries.is_empty();
        self.live_rows = self.live_rows.saturating_add(partition.counted_rows);
        if has_content {
            self.reply.partitions.push(PartitionData {
                key: key.clone(),
                entries: partition.entries,
            });
        }
        for (repairs, entries) in self.repairs.iter_mut().zip(partition.repairs) {
            if !entries.is_empty() {
                repairs.push((key.clone(), entries));
            }
        }
        let has_enough = self.live_rows >= command.limits.rows.max(1);
        let suffix = match partition.stopped_after {
            Some(suffix) => suffix,
            None if stops_here || (has_enough && has_content) => Position::END,
            None => return None,
        };
        Some(Position {
            token,
            key: key.clone(),
            suffix,
            rows_seen: partition.rows_seen,
        })
    }
}

#[cfg(test)]
mod tests;
