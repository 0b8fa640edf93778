//! Refuses a batch of an overloaded session without decoding its statements.

use crate::proto;
use bytes::Bytes;
use prost::Message;
use quorate_coordinator::RequestOutcome;
use quorate_request::{Backlog, Backlogged, Failure};
use quorate_types::RequestError;

/// The fields of a `SessionRequest` that a refusal needs. The decoder skips the others.
#[derive(Message)]
struct RequestHead {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, optional, tag = "4")]
    batch: Option<BatchHead>,
}

/// The same for a `BatchRequest`.
#[derive(Message)]
struct BatchHead {
    #[prost(message, optional, tag = "3")]
    options: Option<proto::Options>,
}

/// Returns the id and the error of an encoded `SessionRequest`, if it is refused.
#[inline]
pub(crate) fn of_message(backlog: &Backlog, message: &Bytes) -> Option<(u64, Failure)> {
    if !backlog.is_refusing_batches() {
        return None;
    }
    let id = plain_batch_id(message).filter(|_| backlog.refuses_batch())?;
    let failure = Failure {
        outcome: Some(RequestOutcome::Failed),
        ..RequestError::from(Backlogged).into()
    };
    Some((id, failure))
}

/// Returns the id of a batch, unless its error would have a receipt, or an outcome that depends on earlier attempts.
fn plain_batch_id(message: &Bytes) -> Option<u64> {
    let head = RequestHead::decode(message.clone()).ok()?;
    let options = head.batch?.options.unwrap_or_default();
    (options.operation.is_empty() && !options.receipt).then_some(head.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::session_request::Request;

    #[test]
    fn only_batches_without_a_key_or_receipt_are_recognized() {
        let id_of = |request| {
            let request = proto::SessionRequest {
                id: 9,
                request: Some(request),
            };
            plain_batch_id(&request.encode_to_vec().into())
        };
        let batch = |options| {
            Request::Batch(proto::BatchRequest {
                statements: vec![proto::batch_request::Statement::default(); 3],
                options,
                ..proto::BatchRequest::default()
            })
        };
        let keyed = proto::Options {
            operation: Bytes::from_static(&[1; 16]),
            ..proto::Options::default()
        };
        let with_receipt = proto::Options {
            receipt: true,
            ..proto::Options::default()
        };
        assert_eq!(id_of(batch(None)), Some(9));
        assert_eq!(id_of(batch(Some(keyed))), None);
        assert_eq!(id_of(batch(Some(with_receipt))), None);
        let single = Request::Execute(proto::ExecuteRequest::default());
        assert_eq!(id_of(single), None);
    }
}
