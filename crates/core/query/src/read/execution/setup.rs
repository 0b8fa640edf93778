//! Computes the initial values of a SELECT execution: page size, warnings, UUID source and query fingerprint.

use super::super::ids::DerivedIds;
use super::super::{Grouping, Shape};
use crate::expr::Expr;
use crate::term::{Bound, Context};
use uuid::Uuid;

/// Returns the page size in rows, or `None` if the result is not paged. The maximum page size disables paging.
pub(super) fn page_rows(page_size: Option<u32>) -> Option<u64> {
    page_size.filter(|size| *size != u32::MAX).map(u64::from)
}

pub(super) fn warnings(shape: &Shape) -> Vec<String> {
    if shape.grouping == Grouping::None {
        return Vec::new();
    }
    let text = if !shape.clause.restricts_partitions() {
        "Aggregation query used without partition key"
    } else if shape.clause.partitions.has_in() {
        "Aggregation query used on multiple partition keys (IN restriction)"
    } else {
        return Vec::new();
    };
    vec![text.to_owned()]
}

/// Returns the UUID source for the selection. Seeds are generated only if the selection is not deterministic.
pub(super) fn ids(shape: &Shape, context: &mut Context<'_>) -> DerivedIds {
    let aggregates = shape
        .selected
        .aggregates
        .iter()
        .filter_map(|a| a.argument());
    let outputs = shape.outputs.iter().map(|output| &output.expr);
    if shape.projection.is_some() || outputs.chain(aggregates).all(Expr::is_pure) {
        DerivedIds::new(Uuid::nil(), Uuid::nil())
    } else {
        DerivedIds::new((context.uuids)(), (context.time_uuids)())
    }
}

/// Returns the fingerprint of the query's table, text and bound values.
pub(super) fn fingerprint(shape: &Shape, markers: &[Bound]) -> u64 {
    // Leave out computed markers, which may differ between pages, as `now()` does.
    let given = markers.len().saturating_sub(shape.computed_markers);
    let markers = markers.get(..given).unwrap_or_default();
    let value_bytes = markers.iter().map(|marker| match marker {
        Bound::Unset | Bound::Null => 1,
        Bound::Value(bytes) => 9 + bytes.len(),
    });
    let id = shape.table.id.0.as_bytes();
    let bytes = id.len() + shape.text.len() + value_bytes.sum::<usize>();
    let mut input = Vec::with_capacity(bytes);
    input.extend_from_slice(id);
    input.extend_from_slice(shape.text.as_bytes());
    for marker in markers {
        match marker {
            Bound::Unset => input.push(0),
            Bound::Null => input.push(1),
            Bound::Value(bytes) => {
                input.push(2);
                input.extend_from_slice(&(bytes.len() as u64).to_be_bytes());
                input.extend_from_slice(bytes);
            }
        }
    }
    crate::digest::murmur3(&input) as u64
}
