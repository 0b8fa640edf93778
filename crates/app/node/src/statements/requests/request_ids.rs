//! Derives the IDs by which the replicas recognize another attempt of a client's request.

use crate::services::lwt::{ClientRequestId, Statements, to_wire_statements};
use quorate_data::counter::operation::{AGE_MAX_MICROS, InvalidOperationId, check_id};
use quorate_data::paxos_state::{PaxosInstance, RequestId, request_uuid};
use quorate_request::Options;
use quorate_types::RequestError;
use uuid::Uuid;

/// How far a driver's timestamp may be ahead of the clock, in microseconds, and still identify its request.
const CLIENT_LEAD_MAX_MICROS: i64 = 2_000_000;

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

/// Returns the request ID by which a transactional table recognizes a driver's repetition of an idempotent write. On
/// other tables, the driver's timestamp alone keeps the repetition from overwriting a later write.
pub(super) fn id_of_timestamp(
    options: &Options,
    now_micros: i64,
    instance: &PaxosInstance,
    own: &Statements,
) -> Option<ClientRequestId> {
    let timestamp = options.timestamp?.micros();
    // An ID in the future would raise the ballot, and with it the clocks of the replicas.
    let micros = timestamp.saturating_sub(CLIENT_LEAD_MAX_MICROS);
    let age = now_micros.saturating_sub(micros);
    let is_recognized = (0..=AGE_MAX_MICROS).contains(&age)
        && own
            .iter()
            .all(|(cached, _)| cached.prepared.is_pure_write());
    is_recognized.then(|| ClientRequestId {
        id: request_id(
            micros,
            Uuid::from_u64_pair(0, timestamp.cast_unsigned()),
            instance,
            own,
        ),
        was_sent: false,
        is_key: false,
    })
}

/// Returns the ID of the request that has this `name` and these statements.
fn request_id(micros: i64, name: Uuid, instance: &PaxosInstance, own: &Statements) -> RequestId {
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
