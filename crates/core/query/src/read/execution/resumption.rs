//! Decides whether a query can continue from a paging state.
//!
//! As in Cassandra, a state stays valid when bound values, restrictions or the selection change.
//! Applications depend on this when they keep a state between requests and a bound such as "before
//! now" moves. A state from a different query must fit the table's key, and must not carry partial
//! aggregates.

use super::super::Shape;
use super::super::paging::{PagingState, refused};
use crate::expr::RowValues;
use bytes::Bytes;
use quorate_data::EntryKind;
use quorate_types::RequestError;
use quorate_value::partition_key_components;

/// Decodes a client's paging state for the query with this shape and fingerprint.
pub(super) fn decode(
    shape: &Shape,
    bytes: &[u8],
    fingerprint: u64,
) -> Result<PagingState, RequestError> {
    let state = PagingState::decode(bytes)?;
    if state.fingerprint == fingerprint || is_transferable(shape, &state) {
        Ok(state)
    } else {
        Err(refused())
    }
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
    row.is_none_or(|clustering| {
        let decoded = shape.add_clustering(clustering, 0, &mut RowValues::default());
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
