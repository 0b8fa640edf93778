//! Names of operations in the protocol's custom payload, for increments and conditional statements that a client may ask for again.

use bytes::Bytes;
use quorate_request::Operation;
use quorate_types::RequestError;
use std::collections::BTreeMap;
use uuid::Uuid;

/// A request whose custom payload has this entry happens once, however often the client asks for it. The value is a time
/// UUID, 16 bytes.
const KEY: &str = "quorate-operation";
/// Beside [`KEY`], whatever its value: the client has asked before and does not know what came of it.
const REPEATED_KEY: &str = "quorate-operation-repeated";

/// What a request's payload says.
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
    }))
}
