//! Derives the IDs by which the replicas recognize another attempt of a client's request.

use super::Request;
use crate::World;
use crate::context::NodeContext;
use crate::services::lwt::{ClientRequestId, Statements, to_wire_statements};
use quorate_data::counter::operation::{AHEAD_MAX_MICROS, InvalidOperationId, check_id, named_at};
use quorate_data::paxos_state::{PaxosInstance, RequestId, request_uuid};
use quorate_request::Options;
use quorate_types::{RequestError, TableId};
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

/// Refuses an idempotency key that is older than the restore of one of the request's tables. The restored rows may
/// include an earlier attempt, of which the new table has no record.
pub(super) fn check_key_follows_restores<W: World>(
    context: &NodeContext<W>,
    request: &Request<'_>,
    tables: impl IntoIterator<Item = TableId>,
) -> Result<(), RequestError> {
    let Some(operation) = request.options.operation else {
        return Ok(());
    };
    let Some(mut micros) = named_at(operation.id) else {
        return Ok(());
    };
    if operation.is_repeated {
        // The earlier attempt may have preceded the time in its key.
        micros = micros.saturating_sub(AHEAD_MAX_MICROS);
    }
    let metadata = &request.metadata;
    let restored = tables
        .into_iter()
        .filter_map(|id| metadata.keyspaces.table_by_id(id))
        .find(|table| {
            let before = context
                .last_restore
                .restored_before(&context.clock, metadata, table);
            before.is_some_and(|before| micros < before)
        });
    let Some(table) = restored else {
        return Ok(());
    };
    if operation.may_be_retry() {
        request.recorder.may_take_effect();
    }
    Err(RequestError::Invalid(format!(
        "idempotency key {} may be older than a restore of {}, which keeps no record of earlier attempts; check the \
         rows before you repeat the write with a new key",
        operation.id,
        table.full_name()
    )))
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
