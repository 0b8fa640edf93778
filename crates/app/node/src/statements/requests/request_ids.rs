//! Derives the IDs by which the replicas recognize another attempt of a client's request.

use crate::services::lwt::{ClientRequestId, Statements, to_wire_statements};
use quorate_data::counter::operation::{InvalidOperationId, check_id};
use quorate_data::paxos_state::{PaxosInstance, RequestId, request_uuid};
use quorate_request::Options;
use quorate_types::RequestError;
use uuid::Uuid;

/// Returns the request id for the client's idempotency key, if any. The id also covers the statements, so
/// a key that is reused for other statements does not return the first outcome.
pub(super) fn id_of_key(
    options: &Options,
    now_micros: i64,
    instance: &PaxosInstance,
    own: &Statements,
) -> Result<Option<ClientRequestId>, RequestError> {
    let Some(operation) = options.operation else {
        return Ok(None);
    };
    let refused = |why: InvalidOperationId| RequestError::Invalid(why.to_string());
    let micros = check_id(operation.id, now_micros).map_err(refused)?;
    Ok(Some(ClientRequestId {
        id: request_id(micros, operation.id, instance, own),
        was_sent: operation.is_repeated || operation.may_repeat_silently && !operation.is_first,
        is_key: true,
    }))
}

/// Returns the ID of the request that has this `name` and these statements.
pub(super) fn request_id(
    micros: i64,
    name: Uuid,
    instance: &PaxosInstance,
    own: &Statements,
) -> RequestId {
    // Omit the results of user-defined functions, which may differ on a retry.
    let mut statements = to_wire_statements(own);
    for (statement, (cached, _)) in statements.iter_mut().zip(own) {
        statement.values.truncate(cached.prepared.markers.len());
    }
    RequestId {
        micros: u64::try_from(micros).unwrap_or(0),
        unique: request_uuid(name, instance, &statements),
    }
}
