//! Rows of `system.size_estimates` and `system.table_estimates`: the amount of data in each of this
//! node's primary ranges, for jobs that split a table into parts.
//!
//! The node estimates one total for all of its primary ranges, which is divided by the ranges' lengths.

use super::schema::each_table;
use crate::rows::{TableBuilder, WireValue, bigint, text};
use crate::{SizeEstimate, Snapshot};
use quorate_cluster::{Metadata, TableSchema};
use quorate_data::ReadCommand;
use quorate_types::{HostId, Token};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns whether the rows of this system table come from [`Snapshot::sizes`].
pub fn shows_size_estimates(table: &TableSchema) -> bool {
    table.keyspace == "system"
        && matches!(table.name.as_str(), "size_estimates" | "table_estimates")
}

/// Returns the tables whose sizes these reads of the size estimates `shown` need.
pub fn estimated_tables(
    shown: &TableSchema,
    metadata: &Metadata,
    host: HostId,
    commands: &[ReadCommand],
) -> Vec<Arc<TableSchema>> {
    let ranges = primary_ranges(metadata, host);
    let mut tables = BTreeMap::new();
    let keyspaces = metadata.keyspaces.iter();
    let keyspaces = keyspaces.map(|(name, keyspace)| (name, keyspace.as_ref()));
    // The keys of the rows do not depend on the sizes.
    let mut rows = TableBuilder::of(shown, Some(commands));
    each_table(&mut rows, keyspaces, |rows, table| {
        let size = SizeEstimate {
            keyspace: table.keyspace.clone(),
            table: table.name.clone(),
            partitions: 0,
            partition_bytes_mean: 0,
        };
        put_estimates(rows, &size, &ranges, shown.column("range_type").is_some());
        tables.insert(table.id, Arc::clone(table));
    });
    tables.into_values().collect()
}

/// Returns the fraction of the ring that the primary ranges of a node cover.
pub fn primary_fraction(metadata: &Metadata, host: HostId) -> f64 {
    let ranges = primary_ranges(metadata, host);
    let tokens = ranges.iter().map(|range| length(range.after, range.to));
    tokens.sum::<f64>() / u64::MAX as f64
}

pub(super) fn estimates(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>, has_type: bool) {
    let ranges = primary_ranges(snapshot.metadata, snapshot.local.host_id);
    for size in &snapshot.sizes {
        put_estimates(rows, size, &ranges, has_type);
    }
}

fn put_estimates(
    rows: &mut TableBuilder<'_>,
    size: &SizeEstimate,
    ranges: &[PrimaryRange],
    has_type: bool,
) {
    // Rounding the running total keeps the sum right when there are more ranges than partitions.
    let (mut share, mut assigned) = (0.0_f64, 0_u64);
    for range in ranges {
        share += range.share;
        let total = (size.partitions as f64 * share).round() as u64;
        let mut values = estimate(size, range, total.saturating_sub(assigned)).to_vec();
        assigned = total;
        if has_type {
            values.push(("range_type", text("primary")));
        }
        rows.put(&values);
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
    let entries = metadata.placements.ring().entries();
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
