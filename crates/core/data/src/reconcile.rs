//! Reconciliation: merges versions of a row, and determines which of its data is live.
//!
//! The merge is implemented twice: [`merge_rows`] is the reference implementation, and [`merge_fragments`] works on
//! encoded bytes without allocating per cell. A merge does not depend on the time, so replicas that have received the
//! same writes in any order hold the same bytes. Only [`normalize`] and [`sweep`] depend on the time, which the caller
//! supplies.
//!
//! # Invariants
//!
//! * **M1** Merging is commutative, associative and idempotent, byte for byte.
//! * **M2** Merging fragments is encoding the merge of their rows.
//! * **M3** No bytes are ever lost in a merge, readable or not.

mod merge_tokens;
mod normalize;
mod overwrite;
mod quarantine;
mod since;

use crate::fragment::codec::{ActiveTombstones, FragmentWriter, Head, ItemRef};
use crate::fragment::{CellRef, CellStateRef, Expiring, Liveness, codec};
use crate::{Cell, ColumnId, CorruptFragment, FragmentView, Row, Tombstone, spelling};
use bytes::Bytes;
use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

pub use crate::fragment::codec::QUARANTINED;
pub use normalize::{RowVerdict, SweepVerdict, normalize, sweep};
pub use overwrite::{
    NotedWrite, StoredRows, Version, Versions, newest_timestamp, oldest_timestamp,
};
pub use quarantine::{Quarantined, merge_or_quarantine};
pub use since::written_since;

/// Returns the winner of two versions of a cell.
#[inline]
pub fn reconcile_cells<'a>(a: CellRef<'a>, b: CellRef<'a>) -> CellRef<'a> {
    if compare_cells(&a, &b).is_lt() { b } else { a }
}

/// Orders two versions of a cell. The greater one wins.
#[inline]
fn compare_cells(a: &CellRef<'_>, b: &CellRef<'_>) -> Ordering {
    let order = a.timestamp.cmp(&b.timestamp);
    order.then_with(|| compare_states(&a.state, &b.state))
}

/// Orders cell states with the same timestamp. The greater one wins. A tombstone beats an expiring cell, which beats a
/// plain one, so expiry never uncovers a replaced value.
fn compare_states(a: &CellStateRef<'_>, b: &CellStateRef<'_>) -> Ordering {
    use CellStateRef::{Expiring, Live, Tombstone};
    match (a, b) {
        (Live(a), Live(b)) => a.cmp(b),
        (Expiring(a, a_expiring), Expiring(b, b_expiring)) => {
            compare_expiring(*a_expiring, *b_expiring).then_with(|| a.cmp(b))
        }
        (
            Tombstone {
                local_deletion_secs: a,
            },
            Tombstone {
                local_deletion_secs: b,
            },
        ) => a.cmp(b),
        (Live(_), Expiring(..) | Tombstone { .. }) | (Expiring(..), Tombstone { .. }) => {
            Ordering::Less
        }
        (Expiring(..) | Tombstone { .. }, Live(_)) | (Tombstone { .. }, Expiring(..)) => {
            Ordering::Greater
        }
    }
}

/// Orders by expiry time. With equal expiry times, the smaller TTL was written later and wins.
fn compare_expiring(a: Expiring, b: Expiring) -> Ordering {
    (a.expiry, Reverse(a.ttl)).cmp(&(b.expiry, Reverse(b.ttl)))
}

/// The later timestamp wins. With equal timestamps, an expiring liveness wins over one without a TTL.
fn reconcile_liveness(a: Option<Liveness>, b: Option<Liveness>) -> Option<Liveness> {
    let (Some(one), Some(other)) = (a, b) else {
        return a.or(b);
    };
    let order = one.timestamp.cmp(&other.timestamp);
    let order = order.then_with(|| match (one.expiring, other.expiring) {
        (Some(one), Some(other)) => compare_expiring(one, other),
        (one, other) => one.is_some().cmp(&other.is_some()),
    });
    Some(if order == Ordering::Less { other } else { one })
}

fn merge_heads(a: &Head, b: &Head) -> Head {
    let deletion = a.deletion.max(b.deletion);
    Head {
        liveness: reconcile_liveness(a.liveness, b.liveness).filter(|liveness| {
            deletion.is_none_or(|deletion| liveness.timestamp > deletion.deleted_at)
        }),
        deletion,
        has_range_tombstones: a.has_range_tombstones || b.has_range_tombstones,
    }
}

/// Merges two versions of a row. This is the reference implementation for [`merge_fragments`].
#[must_use]
pub fn merge_rows(a: &Row, b: &Row) -> Row {
    let head = merge_heads(&a.head(), &b.head());
    let mut column_deletions: BTreeMap<ColumnId, Tombstone> = BTreeMap::new();
    for &(column, tombstone) in a.column_deletions.iter().chain(&b.column_deletions) {
        let greatest = column_deletions.entry(column).or_insert(tombstone);
        *greatest = tombstone.max(*greatest);
    }
    column_deletions.retain(|_, tombstone| head.deletion.is_none_or(|row| *tombstone > row));
    let mut cells: BTreeMap<(ColumnId, Option<&[u8]>), &Cell> = BTreeMap::new();
    for cell in a.cells.iter().chain(&b.cells) {
        let winner = cells
            .entry((cell.column, cell.path.as_deref()))
            .or_insert(cell);
        if reconcile_cells(winner.as_ref(), cell.as_ref()) != winner.as_ref() {
            *winner = cell;
        }
    }
    cells.retain(|(column, _), cell| {
        let row = head.deletion.map(|row| row.deleted_at);
        let column = column_deletions.get(column).map(|column| column.deleted_at);
        row.max(column)
            .is_none_or(|deleted_at| cell.timestamp > deleted_at)
            && !spelling::is_deleted(&cell.as_ref(), |owner| {
                column_deletions.get(&owner).copied()
            })
    });
    Row {
        liveness: head.liveness,
        deletion: head.deletion,
        has_range_tombstones: head.has_range_tombstones,
        column_deletions: column_deletions.into_iter().collect(),
        cells: cells.into_values().cloned().collect(),
    }
}

/// Appends the merge of two fragments to `out`. The result equals the encoding of [`merge_rows`], byte for byte. On an
/// error, `out` is unchanged.
pub fn merge_fragments(a: &[u8], b: &[u8], out: &mut Vec<u8>) -> Result<(), CorruptFragment> {
    let length_before = out.len();
    let merged = merge_streams(a, b, out);
    if merged.is_err() {
        out.truncate(length_before);
    }
    merged
}

fn merge_streams(a: &[u8], b: &[u8], out: &mut Vec<u8>) -> Result<(), CorruptFragment> {
    let (a_head, mut a_items) = codec::open(a)?;
    let (b_head, mut b_items) = codec::open(b)?;
    let head = merge_heads(&a_head, &b_head);
    out.reserve(a.len() + b.len());
    let mut writer = FragmentWriter::new(&head, out);
    let mut active = ActiveTombstones::new(head.deletion);
    let mut column_deletions = None;
    let mut write = |item: &ItemRef<'_>| {
        if let ItemRef::Cell(cell) = item
            && cell.column == spelling::COLUMN
            && is_deleted_spelling(cell, [a, b], &mut column_deletions)
        {
            return;
        }
        if active.survives(item) {
            writer.item(item);
        }
    };
    let (mut a_next, mut b_next) = (a_items.next()?, b_items.next()?);
    loop {
        let order = match (&a_next, &b_next) {
            (None, None) => return Ok(()),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(a), Some(b)) => {
                let order = a.key().cmp(&b.key());
                if order.is_eq() {
                    write(winner(a, b));
                }
                order
            }
        };
        if order.is_le() {
            if let Some(item) = a_next.as_ref().filter(|_| order.is_lt()) {
                write(item);
            }
            a_next = a_items.next()?;
        }
        if order.is_ge() {
            if let Some(item) = b_next.as_ref().filter(|_| order.is_gt()) {
                write(item);
            }
            b_next = b_items.next()?;
        }
    }
}

/// Applies [`spelling::is_deleted`] with the column deletions of two fragments, which it collects on first use.
#[cold]
fn is_deleted_spelling(
    cell: &CellRef<'_>,
    fragments: [&[u8]; 2],
    deletions: &mut Option<Vec<(ColumnId, Tombstone)>>,
) -> bool {
    // The merge itself reports a corrupt fragment.
    let collect = || {
        fragments
            .into_iter()
            .flat_map(FragmentView::parse)
            .flat_map(|view| view.column_deletions())
            .collect()
    };
    spelling::is_deleted(cell, |owner| {
        deletions
            .get_or_insert_with(collect)
            .iter()
            .filter(|(column, _)| *column == owner)
            .map(|(_, deletion)| *deletion)
            .max()
    })
}

/// Returns the winner of two items with the same key.
#[inline]
fn winner<'i, 'a>(a: &'i ItemRef<'a>, b: &'i ItemRef<'a>) -> &'i ItemRef<'a> {
    let order = match (a, b) {
        (ItemRef::Cell(a), ItemRef::Cell(b)) => compare_cells(a, b),
        (ItemRef::ColumnDeletion(_, a), ItemRef::ColumnDeletion(_, b)) => a.cmp(b),
        (ItemRef::Cell(_), ItemRef::ColumnDeletion(..)) => Ordering::Greater,
        (ItemRef::ColumnDeletion(..), ItemRef::Cell(_)) => Ordering::Less,
    };
    if order.is_lt() { b } else { a }
}

/// Merges any number of fragments, with the same result for any order and grouping. Reuses its two buffers.
#[derive(Debug, Default)]
pub struct Merger {
    /// Empty when nothing was pushed; else a fragment that was checked.
    merged: Vec<u8>,
    spare: Vec<u8>,
}

impl Merger {
    /// Creates an empty merger.
    pub fn new() -> Self {
        Self::default()
    }

    /// Merges in one more fragment. On an error, the merger is unchanged.
    pub fn push(&mut self, fragment: &[u8]) -> Result<(), CorruptFragment> {
        if self.merged == fragment && !fragment.is_empty() {
            return Ok(());
        }
        if self.merged.is_empty() {
            FragmentView::parse(fragment)?;
            self.merged.extend_from_slice(fragment);
            return Ok(());
        }
        self.spare.clear();
        merge_fragments(&self.merged, fragment, &mut self.spare)?;
        std::mem::swap(&mut self.merged, &mut self.spare);
        Ok(())
    }

    /// Merges the first two fragments at once, which avoids parsing the first twice. On an error, the merger is
    /// unchanged.
    fn begin(&mut self, first: &[u8], second: &[u8]) -> Result<(), CorruptFragment> {
        merge_fragments(first, second, &mut self.merged)
    }

    /// Whether nothing was pushed.
    pub fn is_empty(&self) -> bool {
        self.merged.is_empty()
    }

    /// Returns the merge of all pushed fragments, or the encoding of an empty row if there were none.
    pub fn finish(&self) -> &[u8] {
        if self.merged.is_empty() {
            &[codec::VERSION, 0]
        } else {
            &self.merged
        }
    }

    /// Returns the merge of all pushed fragments, which is empty if there were none, and frees the spare buffer.
    pub(crate) fn into_merged(self) -> Vec<u8> {
        self.merged
    }

    /// Returns a copy of the result of [`Merger::finish`], and resets the merger.
    pub fn take(&mut self) -> Bytes {
        let bytes = Bytes::copy_from_slice(self.finish());
        self.clear();
        bytes
    }

    /// Resets the merger and keeps its buffers.
    pub fn clear(&mut self) {
        self.merged.clear();
    }
}

#[cfg(test)]
mod tests;
