//! Approximate nearest-neighbour (ANN) search in an inverted-list vector index.
//!
//! The quantized vectors in the closest lists give an upper bound on each row's score. Rows are read in descending
//! order of that bound, until no remaining row can be among the nearest.
//!
//! The result is therefore exact for the lists that were read. More lists are read while too few rows match the
//! predicates.

use super::indexed::{Built, IndexLookup, SUSPECTS_MAX, partition_of, split_term};
use super::scan::{PartitionScan, Scan};
use super::{PairCursor, Pairs, ReadError};
use crate::ReadTarget;
use crate::index::{
    Generation, IndexedPart, SuspectEntry, VECTOR_TERM_BYTES, VECTORS_EXACT_MAX, list_start,
};
use crate::key::token_bounds;
use crate::read::Source;
use crate::vector::SimilarityScore;
use std::collections::BinaryHeap;

/// A search examines at least one in this many index entries.
const PROBE_DIVISOR: u64 = 13;
/// The maximum size of the entry keys that are buffered before their rows are read.
const PENDING_BYTES_MAX: usize = 4 << 20;
/// Reading this many bytes of a static row counts like reading one more row.
const STATIC_BYTES_PER_ROW: usize = 2_048;

/// Entries whose rows may be among the nearest.
#[derive(Debug, Default)]
struct Pending {
    keys: Vec<u8>,
    /// Each entry's upper bound on the score, and the start and end of its key in `keys`.
    entries: Vec<(SimilarityScore, usize, usize)>,
}

/// Searches the vector index for the nearest rows. Returns `false` if there is no such index, if the lead predicate
/// matches few enough rows to score them all, or if so few rows match that a scan is cheaper. The caller must then
/// discard `scan`.
pub(super) fn read_nearest<P: Pairs>(
    pairs: &P,
    scan: &mut Scan<'_>,
    indexes: &[Built<'_>],
    suspects: &mut Vec<SuspectEntry>,
) -> Result<bool, ReadError<P::Error>> {
    let command = scan.command;
    let (ReadTarget::Range(range), Some(choice), None) =
        (&command.target, &command.choice, &command.after)
    else {
        return Ok(false);
    };
    let built = choice.nearest().and_then(|nearest| {
        indexes.iter().find(|built| {
            built.index.source == Source::Row(nearest.column)
                && built.index.part == IndexedPart::Vector(nearest.similarity)
        })
    });
    let (Some(built), Some(probe)) = (built, scan.nearest().map(|rows| rows.probe.clone())) else {
        return Ok(false);
    };
    if let Some(lead) = choice
        .lead()
        .and_then(|lead| IndexLookup::of(lead, indexes))
        && lead
            .count(pairs, VECTORS_EXACT_MAX)?
            .is_some_and(|count| count <= VECTORS_EXACT_MAX)
    {
        return Ok(false);
    }
    scan.count_only_candidates();
    let (from, to) = token_bounds(*range);
    let enough = VECTORS_EXACT_MAX.max(built.entries / PROBE_DIVISOR);
    let (mut pending, mut seen) = (Pending::default(), 0);
    let mut rows_left = choice.rows_read_max;
    for list in built.generation.centroids.lists_for(&probe) {
        let start = built.generation.key(&[&list_start(list)]);
        let end = built.generation.key(&[&list_start(list), &[0xFF; 9]]);
        let mut cursor = pairs.cursor(&start, Some(&end));
        cursor.seek(&start);
        while let Some((key, quantized)) = cursor.item().map_err(ReadError::Store)? {
            let (_, row) = split_term(key, VECTOR_TERM_BYTES)?;
            if row >= &from[..]
                && to.as_deref().is_none_or(|to| row < to)
                && probe.can_score(quantized)
            {
                seen += 1;
                pending.add(key, probe.at_most(quantized), scan);
            }
            cursor.next();
            if pending.keys.len() > PENDING_BYTES_MAX
                && !pending.read(pairs, scan, &mut rows_left, suspects)?
            {
                return Ok(false);
            }
        }
        if seen >= enough {
            if !pending.read(pairs, scan, &mut rows_left, suspects)? {
                return Ok(false);
            }
            if farthest(scan).is_some() {
                break;
            }
        }
    }
    pending.read(pairs, scan, &mut rows_left, suspects)
}

fn farthest(scan: &Scan<'_>) -> Option<SimilarityScore> {
    scan.nearest()?.farthest()
}

impl Pending {
    fn add(&mut self, key: &[u8], at_most: SimilarityScore, scan: &Scan<'_>) {
        if Some(at_most) > farthest(scan) {
            let start = self.keys.len();
            self.keys.extend_from_slice(key);
            self.entries.push((at_most, start, self.keys.len()));
        }
    }

    /// Reads the pending rows while they can improve the result. Returns `false` if that would exceed `rows_left`.
    fn read<P: Pairs>(
        &mut self,
        pairs: &P,
        scan: &mut Scan<'_>,
        rows_left: &mut u32,
        suspects: &mut Vec<SuspectEntry>,
    ) -> Result<bool, ReadError<P::Error>> {
        let Self { keys, entries } = std::mem::take(self);
        let mut entries = BinaryHeap::from(entries);
        while let Some((at_most, start, end)) = entries.pop()
            && Some(at_most) > farthest(scan)
        {
            if scan.is_search_too_slow() {
                return Ok(false);
            }
            // A partition's range tombstones are read again for each of its rows, whereas a scan would read them once.
            let cost = 1 + std::mem::take(&mut scan.ranges_read) / 8;
            let Some(left) = rows_left.checked_sub(cost) else {
                return Ok(false);
            };
            *rows_left = left;
            let entry = keys.get(start..end).unwrap_or_default();
            let (term, row) = split_term(entry, VECTOR_TERM_BYTES)?;
            let (token, key, prefix) = partition_of(row)?;
            let Some(window) = scan.command.window(token, &key) else {
                continue;
            };
            let mut partition = PartitionScan::new(token, key, prefix, window);
            if !partition.wants(row.split_at(prefix.len()).1)? {
                continue;
            }
            partition.open(pairs, scan, false)?;
            // The static row is read again for each row, too.
            *rows_left =
                rows_left.saturating_sub((partition.static_bytes() / STATIC_BYTES_PER_ROW) as u32);
            partition.look_up_row(pairs, scan, row)?;
            let is_stale = !scan
                .take_vector_hash()
                .is_some_and(|hash| term.ends_with(&hash));
            if is_stale && suspects.len() < SUSPECTS_MAX {
                let row_at = Generation::PREFIX_BYTES + VECTOR_TERM_BYTES + 1;
                suspects.extend(SuspectEntry::of(entry.to_vec(), row_at));
            }
            scan.close(partition)?;
            // Rows are not read in key order, so there is no position to resume from.
            (scan.tombstones, scan.stopped_at) = (0, None);
        }
        Ok(true)
    }
}
