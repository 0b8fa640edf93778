//! Idempotency keys in the custom payload, which make counter updates and LWTs safe to retry.

use bytes::Bytes;
use quorate_request::Operation;
use quorate_types::RequestError;
use std::collections::BTreeMap;
use uuid::Uuid;

/// Payload key of the operation id, a time UUID of 16 bytes. A request with an operation id is
/// applied at most once, however often it is retried.
pub(crate) const KEY: &str = "quorate-operation";
/// Payload key that accompanies [`KEY`] on a retry whose earlier outcome is unknown. The value is
/// ignored.
pub(crate) const REPEATED_KEY: &str = "quorate-operation-repeated";
/// Payload key that accompanies [`KEY`] on the first attempt of a client that flags every retry. The value is ignored.
pub(crate) const FIRST_KEY: &str = "quorate-operation-first";

/// Parses the operation id from a request's custom payload, if present.
pub(crate) fn of_payload(
    payload: &BTreeMap<String, Bytes>,
) -> Result<Option<Operation>, RequestError> {
    let Some(id) = payload.get(KEY) else {
        return Ok(None);
    };
    let id = Uuid::from_slice(id).map_err(|_| {
        RequestError::Invalid(format!(
            "{KEY} must be a UUID of 16 bytes, got {} bytes",
            id.len()
        ))
    })?;
    Ok(Some(Operation {
        id,
        is_repeated: payload.contains_key(REPEATED_KEY),
        // A driver that loses its connection may send the same message to the next node.
        may_repeat_silently: true,
        is_first: payload.contains_key(FIRST_KEY),
    }))
}
