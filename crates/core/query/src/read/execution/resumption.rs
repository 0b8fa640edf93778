//! Decides whether a query can continue from a paging state, and restores its position.
//!
//! As in Cassandra, a state stays valid when bound values, restrictions or the selection change.
//! Applications depend on this when they keep a state between requests and a bound such as "before
//! now" moves. A state from a different query must fit the table's key, and must not carry partial
//! aggregates.

use super::super::Shape;
use super::super::group::SortKey;
use super::super::paging::{PagingState, refused};
use super::CurrentPartition;
use super::reader::Reader;
use crate::expr::RowValues;
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_data::key::as_clustering;
use quorate_data::{EntryKind, Position};
use quorate_types::RequestError;
use quorate_value::partition_key_components;

/// Decodes a client's paging state for the query with this shape and fingerprint.
pub(super) fn decode(
    metadata: &Metadata,
    shape: &Shape,
    bytes: &[u8],
    fingerprint: u64,
) -> Result<PagingState, RequestError> {
    let state = PagingState::decode(metadata, shape.table.id, bytes)?;
    if state.fingerprint == fingerprint || is_transferable(shape, &state) {
        Ok(state)
    } else {
        Err(refused())
    }
}

/// The state that a page takes over from the previous one. It is empty for the first page.
#[derive(Default)]
pub(super) struct ResumedQuery {
    /// The partition in which the previous page ended, if it may have more rows.
    pub(super) current: Option<CurrentPartition>,
    /// For a sorted result, the sort key of the last row that was returned.
    pub(super) after: Option<SortKey>,
    /// The partial aggregates.
    pub(super) aggregate_states: Option<Vec<Option<Bytes>>>,
}

/// Continues after the position in `state`. A sorted result is read again from its start, so only
/// an unsorted one moves the reader.
pub(super) fn restore(
    shape: &Shape,
    reader: &mut Reader,
    state: PagingState,
) -> Result<ResumedQuery, RequestError> {
    let mut resumed = ResumedQuery::default();
    if !shape.sort.is_empty() {
        let index = reader.find_partition(state.index, &state.position.key);
        resumed.after = Some(SortKey {
            values: state.carried.unwrap_or_default(),
            index: index.ok_or_else(refused)?,
            suffix: state.position.suffix,
        });
        return Ok(resumed);
    }
    if let Some((index, position)) = reader.resume(state.index, state.position)?
        && position.suffix != Position::END
    {
        let mut partition = CurrentPartition::at(shape, index, &position)?;
        partition.taken = state.taken;
        resumed.current = Some(partition);
    }
    resumed.aggregate_states = state.carried;
    Ok(resumed)
}

fn is_transferable(shape: &Shape, state: &PagingState) -> bool {
    let is_sorted = !shape.sort.is_empty();
    let fits_order = match &state.carried {
        None => !is_sorted && is_valid_suffix(shape, &state.position.suffix),
        Some(values) => is_sorted && is_valid_sort_key(shape, values),
    };
    fits_order && is_valid_partition_key(shape, &state.position.key)
}

fn is_valid_partition_key(shape: &Shape, key: &[u8]) -> bool {
    let columns = shape.table.partition_key();
    partition_key_components(key, columns.len()).is_ok_and(|values| {
        let mut pairs = columns.iter().zip(&values);
        pairs.all(|(column, value)| column.cql_type.validate(value).is_ok())
    })
}

fn is_valid_suffix(shape: &Shape, suffix: &[u8]) -> bool {
    // Any other suffix is the start or the end of the partition.
    let row = suffix.strip_prefix(&[EntryKind::Row.byte()]);
    row.is_none_or(|position| {
        // A page can also end between rows, at the bound of a range tombstone.
        let decoded = shape.add_clustering(&as_clustering(position), 0, &mut RowValues::default());
        decoded.is_ok()
    })
}

fn is_valid_sort_key(shape: &Shape, values: &[Option<Bytes>]) -> bool {
    values.len() == shape.sort.len()
        && shape.sort.iter().zip(values).all(|(column, value)| {
            let value = value.as_deref();
            value.is_none_or(|value| column.cql_type.validate(value).is_ok())
        })
}
