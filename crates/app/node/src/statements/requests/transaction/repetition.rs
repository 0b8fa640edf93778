//! Recognizes a driver's repetition of a write that has no idempotency key.

use crate::services::lwt::{ClientRequestId, Statements};
use crate::statements::requests::request_ids::request_id;
use quorate_data::counter::operation::AGE_MAX_MICROS;
use quorate_data::paxos_state::PaxosInstance;
use quorate_request::Options;
use uuid::Uuid;

/// How far a driver's timestamp may be ahead of the clock, in microseconds, and still identify its request.
const CLIENT_LEAD_MAX_MICROS: i64 = 2_000_000;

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
