//! Refuses a request of an overloaded connection before it is decoded.

use crate::outcome::ErrorForm;
use quorate_frame::{Header, Opcode, Response};
use quorate_request::{Backlog, Backlogged, StatementId};
use quorate_types::RequestError;

/// Returns the error for a frame that is refused. `body` is not compressed. A custom payload can change the form of the
/// error, so such a request is left to the frontend.
#[inline]
pub(crate) fn of(backlog: &Backlog, header: &Header, body: &[u8]) -> Option<Response> {
    let is_refused = if header.has_custom_payload() {
        false
    } else if header.opcode == Opcode::Execute as u8 {
        // The body begins with the length of the id, in two bytes.
        let id = body.get(2..2 + size_of::<StatementId>());
        id.is_some_and(|id| backlog.refuses_prepared(id))
    } else {
        header.opcode == Opcode::Batch as u8 && backlog.refuses_batch()
    };
    is_refused.then(|| ErrorForm::PLAIN.response(&RequestError::from(Backlogged).into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_request::{Bounds, RequestKind};
    use quorate_types::Monotonic;
    use std::time::Duration;

    const ID: StatementId = [7; 16];

    #[test]
    fn a_full_backlog_refuses_frames_of_its_kind_with_the_outcome_code() {
        let body = [&[0_u8, 16][..], &ID[..]].concat();
        for (kind, statement, refused) in [
            (RequestKind::Write, Some(&ID), Opcode::Execute),
            (RequestKind::Batch, None, Opcode::Batch),
        ] {
            let (backlog, now) = (Backlog::default(), Monotonic(0));
            let bounds = Bounds::of_connection(Duration::from_secs(2));
            let enter = || backlog.enter(kind, statement, now, bounds);
            enter().unwrap().note_end(now, Duration::from_secs(1), true);
            let queued: Vec<_> = (0..20).map(|_| enter().unwrap()).collect();
            queued[0].note_end(now, Duration::from_secs(3), false);
            assert!(enter().is_err());
            let refusal = |flags: u8, opcode: Opcode| {
                let header = Header::decode(&[4, flags, 0, 1, opcode as u8, 0, 0, 0, 18]);
                of(&backlog, &header, &body)
            };
            for opcode in [
                Opcode::Execute,
                Opcode::Batch,
                Opcode::Query,
                Opcode::Options,
            ] {
                assert_eq!(refusal(0, opcode).is_some(), opcode == refused);
                assert!(refusal(0x04, opcode).is_none(), "with a custom payload");
            }
            let Some(Response::Error(error)) = refusal(0, refused) else {
                panic!("no error")
            };
            assert!(error.message.ends_with("[outcome=failed]"));
        }
    }
}
