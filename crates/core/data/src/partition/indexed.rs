//! Index-driven reads: the index supplies row keys in token order, and each row is read as a scan would read it.
//!
//! # Invariants
//!
//! * **IX3** Up to its stop position, a reply has the same rows and candidates as the reply of a scan.

use super::scan::{PartitionScan, Scan};
use super::{PairCursor, Pairs, ReadError, read};
use crate::index::{
    AFTER_TERM, Entries, Generation, Index, IndexedRow, SuspectEntry, TERM_END, Terms,
};
use crate::key::{after_partition, partition_prefix, split_key, token_bounds};
use crate::read::{ReplicaFilter, Source, Test};
use crate::{EntryKind, Position, ReadBudget, ReadCommand, ReadTarget, Slice};
use bytes::Bytes;
use quorate_types::{Epoch, NowInSeconds, TableId, Token};
use quorate_value::CorruptKey;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The maximum number of index entries that one reply steps over.
const STEPS_MAX: u64 = 1_000_000;
/// The maximum number of row keys in a batch.
const BATCH_MAX: usize = 16_384;
const BATCH_BYTES_MAX: usize = 4 << 20;
/// The maximum number of stale entries that one read reports.
pub(super) const SUSPECTS_MAX: usize = 16_384;
/// The number of a term's entries from which their total over the ring is extrapolated.
const SAMPLE_ENTRIES: u64 = 256;
/// The number of cursor steps that cost as much as one seek.
const STEPS_PER_SEEK: usize = 4;

/// A fully built index.
#[derive(Debug, Clone, Copy)]
pub struct Built<'a> {
    /// The index definition.
    pub index: &'a Index,
    /// The generation that holds the entries.
    pub generation: &'a Generation,
    /// The approximate number of entries.
    pub entries: u64,
}

/// An index together with the term ranges that a predicate reads in it.
#[derive(Debug)]
pub(super) struct IndexLookup<'a> {
    built: Built<'a>,
    terms: Vec<Terms<'a>>,
}

impl<'a> IndexLookup<'a> {
    pub(super) fn of(test: &'a Test, indexes: &[Built<'a>]) -> Option<Self> {
        let built = *indexes.iter().find(|built| built.index.serves(test))?;
        let terms = Terms::of(test);
        Some(Self { built, terms })
    }

    fn cursor<'p, P: Pairs>(&self, pairs: &'p P, terms: &Terms<'_>, row: &[u8]) -> P::Cursor<'p> {
        let key = |parts: &[&[u8]]| self.built.generation.key(parts);
        let from = key(&[&terms.from, if terms.is_single_term { row } else { &[] }]);
        let mut cursor = pairs.cursor(&from, Some(&key(&[&terms.to])));
        cursor.seek(&from);
        cursor
    }

    /// Estimates the number of entries. Returns `None` if that takes more than `steps_left` steps.
    pub(super) fn count<P: Pairs>(
        &self,
        pairs: &P,
        mut steps_left: u64,
    ) -> Result<Option<u64>, ReadError<P::Error>> {
        let mut count = 0_u64;
        for terms in &self.terms {
            let (mut cursor, mut seen) = (self.cursor(pairs, terms, &[]), 0);
            while let Some((key, value)) = cursor.item().map_err(ReadError::Store)? {
                let (term, row) = split_entry(key, value)?;
                seen += u64::from(terms.admit(term));
                if terms.is_single_term && seen == SAMPLE_ENTRIES {
                    // The entries of a term are distributed as uniformly as tokens are.
                    let reached = row.first_chunk().copied().map_or(0, u64::from_be_bytes);
                    seen = (u64::MAX / (reached / SAMPLE_ENTRIES).max(1)).max(SAMPLE_ENTRIES);
                    break;
                }
                let Some(left) = steps_left.checked_sub(1) else {
                    return Ok(None);
                };
                steps_left = left;
                cursor.next();
            }
            count = count.saturating_add(seen);
        }
        Ok(Some(count))
    }
}

/// Returns the position of the indexed predicate with the fewest entries. The first one wins a tie.
pub(super) fn best_lead<P: Pairs>(
    pairs: &P,
    choice: &ReplicaFilter,
    indexes: &[Built<'_>],
) -> Result<usize, ReadError<P::Error>> {
    let (mut best, mut fewest) = (0, u64::MAX);
    for (at, test) in choice.tests.iter().take(choice.indexed.into()).enumerate() {
        let Some(lookup) = IndexLookup::of(test, indexes) else {
            continue;
        };
        let count = lookup.count(pairs, fewest.min(16 * SAMPLE_ENTRIES))?;
        if let Some(count) = count.filter(|count| *count < fewest) {
            (best, fewest) = (at, count);
        }
    }
    Ok(best)
}

/// Splits an index entry into its term and its row's storage key.
fn split_entry<'k, E>(key: &'k [u8], value: &[u8]) -> Result<(&'k [u8], &'k [u8]), ReadError<E>> {
    let length = value.first_chunk().copied().map(u16::from_be_bytes);
    split_term(key, length.map_or(usize::MAX, usize::from))
}

pub(super) fn split_term<E>(key: &[u8], length: usize) -> Result<(&[u8], &[u8]), ReadError<E>> {
    let rest = key.get(Generation::PREFIX_BYTES..).unwrap_or_default();
    match rest.split_at_checked(length) {
        Some((term, [TERM_END, row @ ..])) => Ok((term, row)),
        _ => Err(ReadError::CorruptKey {
            key: Bytes::copy_from_slice(key),
            source: CorruptKey {
                offset: Generation::PREFIX_BYTES,
                what: "the term of an index",
            },
        }),
    }
}

/// Returns the token, partition key and partition prefix of a storage key.
pub(super) fn partition_of<E>(row: &[u8]) -> Result<(Token, Bytes, &[u8]), ReadError<E>> {
    let (token, key, suffix) = split_key(row).map_err(|source| ReadError::CorruptKey {
        key: Bytes::copy_from_slice(row),
        source,
    })?;
    let prefix = row.get(..row.len() - suffix.len()).unwrap_or_default();
    Ok((token, key, prefix))
}

/// Advances a cursor to the first key at or after `to`.
fn advance<C: PairCursor>(cursor: &mut C, to: &[u8]) -> Result<(), ReadError<C::Error>> {
    for _ in 0..STEPS_PER_SEEK {
        match cursor.item().map_err(ReadError::Store)? {
            Some((key, _)) if key < to => cursor.next(),
            Some(_) | None => return Ok(()),
        }
    }
    cursor.seek(to);
    Ok(())
}

/// Yields the row keys in the lead predicate's index entries, sorted and without duplicates. Entries are sorted by term
/// first, so each batch is found by walking all terms and keeping the smallest row keys.
struct RowKeys<'a, P> {
    pairs: &'a P,
    lead: IndexLookup<'a>,
    /// Equality predicates to intersect with the lead. Used only if candidates are not compared between replicas.
    others: Vec<IndexLookup<'a>>,
    /// The start of the next batch, or `None` if there are no more.
    from: Option<Vec<u8>>,
    to: Option<Vec<u8>>,
    /// The current batch: row keys and their terms.
    batch: BTreeMap<Vec<u8>, Vec<u8>>,
    batch_max: usize,
    steps: u64,
    taken: u64,
}

impl<P: Pairs> RowKeys<'_, P> {
    /// Loads the next batch. Returns `false` if that would examine more than `terms_max` terms or take too many steps.
    fn fill(&mut self, terms_max: u64) -> Result<bool, ReadError<P::Error>> {
        let Some(from) = self.from.take() else {
            return Ok(true);
        };
        let (mut bytes, mut terms_seen, mut is_cut) = (0, 0, false);
        let mut to = self.to.clone();
        for terms in &self.lead.terms {
            let mut cursor = self.lead.cursor(self.pairs, terms, &from);
            let (mut last, mut is_admitted) = (Vec::new(), false);
            while let Some((key, value)) = cursor.item().map_err(ReadError::Store)? {
                let (term, row) = split_entry(key, value)?;
                self.steps += 1;
                if term != last {
                    term.clone_into(&mut last);
                    is_admitted = terms.admit(term);
                    terms_seen += u64::from(is_admitted && !terms.is_single_term);
                    if terms_max < u64::MAX && (terms_seen > terms_max || self.steps > STEPS_MAX) {
                        return Ok(false);
                    }
                }
                let key = |parts: &[&[u8]]| self.lead.built.generation.key(parts);
                if !is_admitted || to.as_deref().is_some_and(|to| row >= to) {
                    if terms.is_single_term {
                        break;
                    }
                    advance(&mut cursor, &key(&[&last, &[AFTER_TERM]]))?;
                } else if row < &from[..] {
                    advance(&mut cursor, &key(&[&last, &[TERM_END], &from]))?;
                } else {
                    if self.batch.insert(row.to_vec(), last.clone()).is_none() {
                        bytes += row.len();
                    }
                    while self.batch.len() > self.batch_max
                        || bytes > BATCH_BYTES_MAX && self.batch.len() > 1
                    {
                        to = self.batch.pop_last().map(|(row, _)| row);
                        bytes -= to.as_ref().map_or(0, Vec::len);
                        is_cut = true;
                    }
                    cursor.next();
                }
            }
        }
        self.from = to.filter(|_| is_cut);
        self.batch_max = BATCH_MAX.min(4 * self.batch_max);
        self.intersect()?;
        Ok(true)
    }

    /// Removes the keys that the other indexes lack. The last key is kept so that the reply can stop at it.
    fn intersect(&mut self) -> Result<(), ReadError<P::Error>> {
        let last = self.batch.pop_last();
        for other in &self.others {
            let mut kept = BTreeMap::new();
            for terms in &other.terms {
                let Some((first, _)) = self.batch.first_key_value() else {
                    break;
                };
                let mut cursor = other.cursor(self.pairs, terms, first);
                for (row, term) in &self.batch {
                    let wanted = other.built.generation.key(&[&terms.from, row]);
                    advance(&mut cursor, &wanted)?;
                    self.steps += 1;
                    match cursor.item().map_err(ReadError::Store)? {
                        None => break,
                        Some((key, _)) if key == wanted => kept.insert(row.clone(), term.clone()),
                        Some(_) => None,
                    };
                }
            }
            self.batch = kept;
        }
        self.batch.extend(last);
        Ok(())
    }

    fn peek(&mut self) -> Result<Option<&[u8]>, ReadError<P::Error>> {
        if self.batch.is_empty() {
            self.fill(u64::MAX)?;
        }
        Ok(self.batch.keys().next().map(Vec::as_slice))
    }

    /// Returns the next row key and its term, if the row is in the partition with this prefix.
    fn next_in(&mut self, prefix: &[u8]) -> Result<Option<[Vec<u8>; 2]>, ReadError<P::Error>> {
        if !self.peek()?.is_some_and(|row| row.starts_with(prefix)) {
            return Ok(None);
        }
        self.taken += 1;
        Ok(self.batch.pop_first().map(<[_; 2]>::from))
    }

    /// Returns whether the reply has used up its work budget. Replicas with different stale entries then stop at
    /// different positions.
    fn is_over_budget(&self, choice: &ReplicaFilter) -> bool {
        self.batch.is_empty() && self.steps > STEPS_MAX
            || self.taken > 2 * u64::from(choice.rows_read_max)
    }

    fn suspect(&self, [row, term]: &[Vec<u8>; 2], suspects: &mut Vec<SuspectEntry>) {
        if suspects.len() < SUSPECTS_MAX {
            let key = self.lead.built.generation.key(&[term, &[TERM_END], row]);
            let row_at = key.len() - row.len();
            suspects.extend(SuspectEntry::of(key, row_at));
        }
    }
}

/// Returns the range of storage keys that remains to be read: inclusive start and exclusive end.
fn bounds(command: &ReadCommand, by_partition: bool) -> (Vec<u8>, Option<Vec<u8>>) {
    let (mut from, mut to) = token_bounds(command.target.tokens());
    if let ReadTarget::Partition(key) = &command.target {
        from = partition_prefix(Token::of_key(key), key);
        to = Some(after_partition(&from));
    }
    if let Some(after) = &command.after {
        let mut next = partition_prefix(after.token, &after.key);
        if !by_partition || after.suffix == Position::END {
            next.extend_from_slice(&after.suffix);
            next.push(0);
        }
        from = from.max(next);
    }
    (from, to)
}

/// Reads the rows that the lead predicate's index finds. Returns `false`, without reading rows, if no index applies or
/// a scan is cheaper.
pub(super) fn read_by_lead<P: Pairs>(
    pairs: &P,
    scan: &mut Scan<'_>,
    indexes: &[Built<'_>],
    suspects: &mut Vec<SuspectEntry>,
) -> Result<bool, ReadError<P::Error>> {
    let command = scan.command;
    let Some((choice, test)) = command.choice.as_ref().and_then(|c| Some((c, c.lead()?))) else {
        return Ok(false);
    };
    let Some(lead) = IndexLookup::of(test, indexes).filter(|_| !command.reversed) else {
        return Ok(false);
    };
    let by_partition = test.source.is_of_partition();
    let is_partition = matches!(command.target, ReadTarget::Partition(_));
    let are_points = || command.slices.iter().all(Slice::is_point);
    let is_by_term = lead.terms.iter().any(|terms| !terms.is_single_term);
    if is_partition && (by_partition || is_by_term || are_points()) {
        return Ok(false);
    }
    let others = choice.tests.iter().skip(1);
    let others = others.filter(|other| other.source.is_of_partition() == by_partition);
    let others = others.filter_map(|other| IndexLookup::of(other, indexes));
    let is_few = |other: &IndexLookup<'_>| {
        other.terms.len() <= 8 && other.terms.iter().all(|t| t.is_single_term)
    };
    let rows = command.limits.rows.clamp(1, 1_000);
    // If more terms match, then so many rows match that a scan fills the page sooner.
    let terms_max = (7 * u64::from(rows)).saturating_mul(lead.built.entries);
    let (from, to) = bounds(command, by_partition);
    let mut keys = RowKeys {
        pairs,
        others: others
            .filter(|one| !choice.is_compared && is_few(one))
            .collect(),
        lead,
        from: Some(from),
        to,
        batch: BTreeMap::new(),
        batch_max: (command.limits.rows as usize)
            .saturating_add(8)
            .min(BATCH_MAX),
        steps: 0,
        taken: 0,
    };
    if !keys.fill(terms_max.isqrt().max(10_000))? {
        return Ok(false);
    }
    scan.count_only_candidates();
    while let Some(first) = keys.peek()?.map(<[u8]>::to_vec) {
        let (token, key, prefix) = partition_of(&first)?;
        let Some(window) = command.window(token, &key) else {
            keys.batch.retain(|row, _| !row.starts_with(prefix));
            keys.from = keys.from.map(|from| from.max(after_partition(prefix)));
            continue;
        };
        let mut partition = PartitionScan::new(token, key, prefix, window);
        if by_partition {
            let found = keys.next_in(prefix)?;
            let candidates = scan.candidates();
            partition.read_alone(pairs, scan)?;
            let is_dead = !partition.has_live_static() && scan.candidates() == candidates;
            if let Some(found) = found.filter(|_| is_dead || !scan.partition_matches_lead()) {
                keys.suspect(&found, suspects);
            }
            if keys.is_over_budget(choice) {
                scan.end_reply();
            }
        } else {
            read_rows(&mut keys, &mut partition, scan, choice, suspects)?;
        }
        // Tombstones that were reached through stale entries do not count against the query's limit.
        scan.tombstones = 0;
        if let Some(stop) = scan.close(partition)? {
            if is_partition && stop == Position::END {
                scan.stopped_at = None;
            }
            break;
        }
    }
    Ok(true)
}

/// Reads the rows of one partition that `keys` yields.
fn read_rows<P: Pairs>(
    keys: &mut RowKeys<'_, P>,
    partition: &mut PartitionScan<'_, '_>,
    scan: &mut Scan<'_>,
    choice: &ReplicaFilter,
    suspects: &mut Vec<SuspectEntry>,
) -> Result<(), ReadError<P::Error>> {
    let (pairs, prefix, mut is_open) = (keys.pairs, partition.prefix, false);
    while let Some(found) = keys.next_in(prefix)? {
        let [row, _] = &found;
        let suffix = row.get(prefix.len()..).unwrap_or_default();
        let mut is_full = false;
        if partition.wants(suffix)? {
            if !std::mem::replace(&mut is_open, true) {
                partition.open(pairs, scan, false)?;
            }
            let candidates = scan.candidates();
            is_full = partition.look_up_row(pairs, scan, row)?;
            scan.tombstones = 0;
            if scan.candidates() == candidates {
                keys.suspect(&found, suspects);
            }
        }
        if is_full || keys.is_over_budget(choice) {
            partition.stop_after(Bytes::copy_from_slice(suffix));
            scan.end_reply();
            break;
        }
    }
    Ok(())
}

/// Returns whether the row, as of `now`, no longer needs the index entry. A caller that deletes the entry must prevent
/// writes between this check and the deletion.
pub fn is_stale<P: Pairs>(
    pairs: &P,
    built: Built<'_>,
    suspect: &SuspectEntry,
    now: NowInSeconds,
) -> Result<bool, ReadError<P::Error>> {
    let row = suspect.key.get(suspect.row_at..).unwrap_or_default();
    let (_, key, prefix) = partition_of(row)?;
    let target = ReadTarget::Partition(key.clone());
    let plan = (TableId(Uuid::nil()), Epoch::NONE);
    let mut command = ReadCommand::all_of(plan, target, now, ReadBudget::MAX.get());
    command.slices = match (&built.index.source, row.split_at(prefix.len()).1) {
        (Source::Static(_), _) => Vec::new(),
        (_, [kind, clustering @ ..]) if *kind == EntryKind::Row.byte() => {
            vec![Slice::point(clustering)]
        }
        _ => vec![Slice::everything()],
    };
    // One live row is enough, and the search for it must be short.
    (command.limits.rows, command.limits.tombstones) = (1, 1_000);
    command.purge_before_secs = 0;
    let mut entries = Entries::default();
    for entry in read(pairs, &command)?
        .partitions
        .iter()
        .flat_map(|one| &one.entries)
    {
        let row = IndexedRow {
            key: &key,
            prefix,
            suffix: &entry.suffix,
            fragment: &entry.fragment,
        };
        built
            .index
            .add_entries(built.generation, row, now, &mut entries);
    }
    Ok(!suspect.is_among(&entries))
}
