//! Rows of `system.size_estimates` and `system.table_estimates`: the amount of data in each of this
//! node's primary ranges, for jobs that split a table into parts.
//!
//! The node estimates one total for all of its primary ranges, which is divided by the ranges' lengths.

use crate::rows::{TableBuilder, WireValue, bigint, text};
use crate::{SizeEstimate, Snapshot};
use quorate_cluster::{Metadata, TableSchema};
use quorate_data::{Bound, ReadCommand, ReadTarget, Slice};
use quorate_types::{HostId, Token};
use quorate_value::Scalar;
use quorate_value::ordered::encode_component;

/// Returns whether the rows of this system table come from [`Snapshot::sizes`].
pub fn shows_size_estimates(table: &TableSchema) -> bool {
    table.keyspace == "system"
        && matches!(table.name.as_str(), "size_estimates" | "table_estimates")
}

/// Returns whether a read of the size estimates can include rows that describe `table`.
pub fn selects_size_estimate(command: &ReadCommand, table: &TableSchema) -> bool {
    if let ReadTarget::Partition(keyspace) = &command.target
        && keyspace.as_ref() != table.keyspace.as_bytes()
    {
        return false;
    }
    // The table's name is the first clustering column.
    let mut prefix = Vec::new();
    encode_component(
        &Scalar::Text.into(),
        table.name.as_bytes(),
        false,
        &mut prefix,
    );
    let rows = Slice {
        start: Bound::starting(&prefix, true),
        end: Bound::ending(&prefix, true),
    };
    command.slices.iter().any(|slice| slice.overlaps(&rows))
}

/// Returns the fraction of the ring that the primary ranges of a node cover.
pub fn primary_fraction(metadata: &Metadata, host: HostId) -> f64 {
    let ranges = primary_ranges(metadata, host);
    let tokens = ranges.iter().map(|range| length(range.after, range.to));
    tokens.sum::<f64>() / u64::MAX as f64
}

pub(super) fn size_estimates(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    put_estimates(rows, snapshot, &[]);
}

pub(super) fn table_estimates(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    put_estimates(rows, snapshot, &[("range_type", text("primary"))]);
}

fn put_estimates(
    rows: &mut TableBuilder<'_>,
    snapshot: &Snapshot<'_>,
    more: &[(&'static str, WireValue)],
) {
    let ranges = primary_ranges(snapshot.metadata, snapshot.local.host_id);
    for size in &snapshot.sizes {
        // Rounding the running total keeps the sum right when there are more ranges than partitions.
        let (mut share, mut assigned) = (0.0_f64, 0_u64);
        for range in &ranges {
            share += range.share;
            let total = (size.partitions as f64 * share).round() as u64;
            let mut values = estimate(size, range, total.saturating_sub(assigned)).to_vec();
            assigned = total;
            values.extend_from_slice(more);
            rows.put(&values);
        }
    }
}

/// The token range `(after, to]`. It wraps around the ring if `to` is not greater than `after`.
struct PrimaryRange {
    after: Token,
    to: Token,
    /// The range's fraction of the total length of the node's primary ranges.
    share: f64,
}

fn primary_ranges(metadata: &Metadata, host: HostId) -> Vec<PrimaryRange> {
    let entries = metadata.ring().entries();
    let before = entries.last().into_iter().chain(entries);
    let mut ranges: Vec<PrimaryRange> = before
        .zip(entries)
        .filter(|(_, (_, owner))| *owner == host)
        .map(|((after, _), (to, _))| PrimaryRange {
            after: *after,
            to: *to,
            share: length(*after, *to),
        })
        .collect();
    let total: f64 = ranges.iter().map(|range| range.share).sum();
    for range in &mut ranges {
        range.share /= total;
    }
    ranges
}

/// Returns the number of tokens in a range. A range with equal bounds is the whole ring.
fn length(after: Token, to: Token) -> f64 {
    let tokens = to.value().wrapping_sub(after.value()).cast_unsigned();
    if tokens == 0 {
        u64::MAX as f64
    } else {
        tokens as f64
    }
}

fn estimate(
    size: &SizeEstimate,
    range: &PrimaryRange,
    partitions: u64,
) -> [(&'static str, WireValue); 6] {
    [
        ("keyspace_name", text(&size.keyspace)),
        ("table_name", text(&size.table)),
        ("range_start", text(&range.after.value().to_string())),
        ("range_end", text(&range.to.value().to_string())),
        ("mean_partition_size", bigint(size.partition_bytes_mean)),
        ("partitions_count", bigint(partitions)),
    ]
}
