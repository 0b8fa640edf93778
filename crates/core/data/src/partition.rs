//! Executes a read on a replica, over any sorted key-value store.
//!
//! [`read`] selects the entries to visit, applies the tombstones that cover them, builds the reply and stops at the
//! command's limits. The store of merged fragments is supplied through the [`Pairs`] trait.
//!
//! # Invariants
//!
//! * **PT1** A reply is complete for all positions before its `stopped_at`.
//! * **PT2** A reply that stops early has advanced beyond its start position.
//! * **PT3** Replicas with equal contents return replies with equal digests.

mod estimate;
mod filter;
mod indexed;
mod raw_scan;
mod scan;
mod skipping;
mod vector_search;

use crate::index::SuspectEntry;
use crate::key::{KeySplitter, ONLY_ROW_SUFFIX, after_partition, partition_prefix, token_bounds};
use crate::read::{Point, ReadOutput};
use crate::skip_index::{DeadSkip, DeadSpan, Skip, SkippableSpan, TakeSpan};
use crate::{
    CorruptFragment, DataReply, Entry, EntryKind, PartitionData, Position, ReadCommand, ReadTarget,
};
use bytes::Bytes;
use quorate_types::{Token, TokenRange};
use quorate_value::CorruptKey;
use scan::{PartitionScan, Scan};

pub use crate::range_tombstones::{RangeTombstones, supersedes};
pub use estimate::{PartitionEstimate, estimate_partitions};
pub use indexed::{Built, is_stale};

/// A sorted store of merged fragments: one table of one replica.
pub trait Pairs {
    /// The store's read error.
    type Error;
    /// The store's cursor type.
    type Cursor<'a>: PairCursor<Error = Self::Error>
    where
        Self: 'a;

    /// Returns whether the store contains only rows, so that reads can skip headers and static rows.
    fn holds_only_rows(&self) -> bool {
        false
    }

    /// Returns false if the store contains no static row, so that reads need not look for one.
    fn may_hold_static_rows(&self) -> bool {
        true
    }

    /// Returns the merged fragment at a key.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Self::Error>;

    /// Like [`Self::get`] for a row or static row, but lends the fragment to `visit`, so that the store need not copy
    /// it.
    fn visit_row<R>(
        &self,
        key: &[u8],
        visit: impl FnOnce(&[u8]) -> R,
    ) -> Result<Option<R>, Self::Error> {
        Ok(self.get(key)?.map(|fragment| visit(&fragment)))
    }

    /// Returns a cursor over the keys from `lower` (inclusive) to `upper` (exclusive, or unbounded if `None`). It has
    /// no position until the first seek.
    fn cursor<'a>(&'a self, lower: &[u8], upper: Option<&[u8]>) -> Self::Cursor<'a>;
}

/// A storage key and the merged fragment there.
pub type Pair<'k> = (&'k [u8], &'k [u8]);

/// A cursor over a store. Moves return no error; [`PairCursor::item`] reports a failed move.
pub trait PairCursor {
    /// The store's read error.
    type Error;

    /// Moves to the first key at or after `key`.
    fn seek(&mut self, key: &[u8]);
    /// Moves to the last key at or before `key`.
    fn seek_for_prev(&mut self, key: &[u8]);
    /// Moves to the next key.
    fn next(&mut self);
    /// Moves to the previous key.
    fn prev(&mut self);
    /// Returns the current key and merged fragment, or `None` beyond either end.
    fn item(&self) -> Result<Option<Pair<'_>>, Self::Error>;

    /// Returns the key to which a read at `key` can seek, if the store has a [skip index](crate::skip_index).
    fn skip_target(&self, _key: &[u8], _skip: Skip<'_>) -> Option<Bytes> {
        None
    }

    /// Passes a span to the store's skip index, if it has one.
    fn report_span(&self, _span: &SkippableSpan) {}

    /// Offers the spans of dead rows that follow the row at `key`, if the store has a skip index.
    fn skip_dead_spans(&self, _key: &[u8], _reversed: bool, _take: TakeSpan<'_>) -> DeadSkip {
        DeadSkip::Unknown
    }

    /// Passes a span of dead rows to the store's skip index, if it has one.
    fn report_dead_span(&self, _span: &DeadSpan<'_>) {}
}

/// The failure of a read on a replica.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError<E> {
    /// The store failed.
    #[error("storage error: {0}")]
    Store(E),
    /// A fragment is corrupt on this replica. Other replicas can still serve it.
    #[error("{source}")]
    CorruptFragment {
        /// Its storage key.
        key: Bytes,
        /// The decoding error.
        source: CorruptFragment,
    },
    /// A storage key cannot be read.
    #[error("{source}")]
    CorruptKey {
        /// The key.
        key: Bytes,
        /// The decoding error.
        source: CorruptKey,
    },
    /// More tombstones than the command allows.
    #[error("read {tombstones} tombstones and {live_rows} live rows")]
    TooManyTombstones {
        /// The number of tombstones read when the limit was exceeded.
        tombstones: u32,
        /// The number of live rows read until then.
        live_rows: u32,
        /// The token of the partition being read.
        token: Token,
        /// The key of the partition being read.
        partition: Bytes,
    },
}

/// Executes a read (R6).
///
/// The reply contains the surviving part of each entry (see [`normalize`](crate::reconcile::normalize)), including
/// deleted rows, which are needed for merging with other replicas, unless the command lets it
/// [omit](crate::read::OmittedRows) them. It contains only the range tombstones that affect the rows in the range that
/// was read. Single rows are looked up; everything else is scanned.
pub fn read<P: Pairs>(pairs: &P, command: &ReadCommand) -> Result<DataReply, ReadError<P::Error>> {
    read_counting(pairs, command, &mut 0)
}

/// Like [`read`], but stores the number of tombstones read in `tombstones`, even on failure.
pub fn read_counting<P: Pairs>(
    pairs: &P,
    command: &ReadCommand,
    tombstones: &mut u32,
) -> Result<DataReply, ReadError<P::Error>> {
    let mut scan = Scan::new(command);
    let scanned = match &command.target {
        _ if scan.wants(&ReadOutput::BestIndex) => Ok(()),
        ReadTarget::Partition(key) => read_partition(pairs, key, &mut scan),
        ReadTarget::Range(range) => read_range(pairs, *range, &mut scan),
        ReadTarget::Points(_, points) => read_points(pairs, points, &mut scan),
        ReadTarget::Entries(key, suffixes) => return look_up(pairs, command, key, suffixes),
        ReadTarget::Growth(key, entries) => {
            return crate::growth::measure(pairs, command, key, entries);
        }
        ReadTarget::Copy(range) => return raw_scan::copy(pairs, command, *range),
        ReadTarget::PaxosStates(range) => return raw_scan::paxos_states(pairs, command, *range),
    };
    *tombstones = scan.tombstones;
    scanned?;
    let reply = scan.finish();
    let has_advanced = reply.stopped_at.is_none() || reply.stopped_at != command.after;
    assert!(has_advanced, "PT2");
    Ok(reply)
}

/// Like [`read`], but uses `indexes`. Returns `None` if none of them is useful. Index entries that appear stale are
/// added to `suspects`.
pub fn read_indexed<P: Pairs>(
    pairs: &P,
    command: &ReadCommand,
    indexes: &[Built<'_>],
    suspects: &mut Vec<SuspectEntry>,
) -> Result<Option<DataReply>, ReadError<P::Error>> {
    let (ReadTarget::Partition(_) | ReadTarget::Range(_), Some(choice)) =
        (&command.target, &command.choice)
    else {
        return Ok(None);
    };
    let mut scan = Scan::new(command);
    if choice.wanted == ReadOutput::BestIndex {
        let mut reply = scan.finish();
        if let Some(chosen) = &mut reply.chosen {
            chosen.count = indexed::best_lead(pairs, choice, indexes)? as u64;
        }
        return Ok(Some(reply));
    }
    if vector_search::read_nearest(pairs, &mut scan, indexes, suspects)? {
        return Ok(Some(scan.finish()));
    }
    let mut scan = Scan::new(command);
    let is_indexed = indexed::read_by_lead(pairs, &mut scan, indexes, suspects)?;
    Ok(is_indexed.then(|| scan.finish()))
}

/// Returns the entries with these suffixes exactly as stored. If the byte limit ends the reply, it stops at the last
/// suffix that was read.
fn look_up<P: Pairs>(
    pairs: &P,
    command: &ReadCommand,
    key: &Bytes,
    suffixes: &[Bytes],
) -> Result<DataReply, ReadError<P::Error>> {
    let token = Token::of_key(key);
    let prefix = partition_prefix(token, key);
    let mut entries: Vec<Entry> = Vec::with_capacity(suffixes.len());
    let mut bytes = 0;
    let mut stopped_at = None;
    for suffix in suffixes {
        if bytes > command.limits.reply_bytes.bytes() {
            stopped_at = entries.last().map(|last| Position {
                token,
                key: key.clone(),
                suffix: last.suffix.clone(),
                rows_seen: 0,
            });
            break;
        }
        let found = match crate::change::split_suffix(suffix) {
            Some((outbox, Some(id))) => pairs.get(&outbox.key(id)),
            _ => pairs.get(&[&prefix[..], suffix].concat()),
        };
        let found = found.map_err(ReadError::Store)?;
        bytes += found.as_ref().map_or(0, Bytes::len);
        entries.extend(found.map(|fragment| Entry {
            suffix: suffix.clone(),
            fragment,
        }));
    }
    let partition = PartitionData {
        key: key.clone(),
        entries,
    };
    Ok(DataReply {
        partitions: vec![partition],
        stopped_at,
        ..DataReply::default()
    })
}

fn read_partition<P: Pairs>(
    pairs: &P,
    key: &Bytes,
    scan: &mut Scan<'_>,
) -> Result<(), ReadError<P::Error>> {
    // Nothing follows a single partition that was read to its end.
    if read_one(pairs, Token::of_key(key), key, scan)? == Some(Position::END) {
        scan.stopped_at = None;
    }
    Ok(())
}

fn read_points<P: Pairs>(
    pairs: &P,
    points: &[Point],
    scan: &mut Scan<'_>,
) -> Result<(), ReadError<P::Error>> {
    for point in points {
        if read_one(pairs, point.token, &point.key, scan)?.is_some() {
            break;
        }
    }
    Ok(())
}

/// Reads one partition. Returns the suffix at which the whole read stops, if it stops in this partition.
fn read_one<P: Pairs>(
    pairs: &P,
    token: Token,
    key: &Bytes,
    scan: &mut Scan<'_>,
) -> Result<Option<Bytes>, ReadError<P::Error>> {
    let Some(window) = scan.command.window(token, key) else {
        return Ok(None);
    };
    let prefix = partition_prefix(token, key);
    let mut partition = PartitionScan::new(token, key.clone(), &prefix, window);
    partition.read_alone(pairs, scan)?;
    scan.close(partition)
}

fn read_range<P: Pairs>(
    pairs: &P,
    range: TokenRange,
    scan: &mut Scan<'_>,
) -> Result<(), ReadError<P::Error>> {
    let (mut lower, upper) = token_bounds(range);
    if let Some(after) = &scan.command.after {
        lower = lower.max(partition_prefix(after.token, &after.key));
    }
    if upper.as_ref().is_some_and(|upper| *upper <= lower) {
        return Ok(());
    }
    let mut cursor = pairs.cursor(&lower, upper.as_deref());
    cursor.seek(&lower);
    let (mut keys, mut prefix) = (KeySplitter::default(), Vec::new());
    let allows_single_rows = scan.allows_single_rows();
    while let Some((storage_key, _)) = cursor.item().map_err(ReadError::Store)? {
        let (token, key, suffix) = raw_scan::split_storage_key(&mut keys, storage_key)?;
        storage_key
            .split_at(storage_key.len() - suffix.len())
            .0
            .clone_into(&mut prefix);
        let (mut is_past, is_only_row) = (false, suffix == ONLY_ROW_SUFFIX);
        if let Some(window) = scan.command.window(token, &key) {
            let mut partition = PartitionScan::new(token, key, &prefix, window);
            if suffix.first() != Some(&EntryKind::Row.byte()) {
                partition.scan_to_rows(&mut cursor, scan)?;
            }
            is_past = partition.scan_rows(&mut cursor, scan)?;
            if scan.close(partition)?.is_some() {
                break;
            }
        }
        if !is_past {
            cursor.seek(&after_partition(&prefix));
        }
        if allows_single_rows && is_only_row {
            scan.read_single_rows(&mut cursor, &mut keys, &mut prefix)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;

#[cfg(test)]
pub(crate) mod test_support;
