//! Refuses a request of an overloaded connection before it is decoded.

use crate::convert;
use crate::outcome::ErrorForm;
use crate::requests::Answer;
use quorate_frame::{Header, Opcode, Response};
use quorate_request::{Backlog, Backlogged, Glimpse, StatementId};
use quorate_types::RequestError;

/// The kind of a batch's statement that is given by its id.
const PREPARED_IN_BATCH: u8 = 1;

/// The reason for a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The connection has too many requests in progress.
    TooMany,
    /// The request would wait too long.
    Backlogged,
    /// The connection's requests and responses take too much memory.
    Memory,
}

/// Returns the error for [`Refusal::Memory`], in Cassandra's words.
pub(crate) fn memory_error() -> RequestError {
    let message = "Request breached limit on bytes in flight. Server is currently in an overloaded state and cannot accept more requests.";
    RequestError::Overloaded(message.to_owned())
}

impl Refusal {
    pub(crate) fn error(self) -> RequestError {
        match self {
            Self::TooMany => {
                let message = "Too many requests are in progress on this connection".to_owned();
                RequestError::Overloaded(message)
            }
            Self::Backlogged => Backlogged.into(),
            Self::Memory => memory_error(),
        }
    }

    fn response(self) -> Response {
        match self {
            Self::TooMany => convert::error(&self.error()),
            Self::Backlogged | Self::Memory => ErrorForm::PLAIN.response(&self.error().into()),
        }
    }
}

/// A connection's last refusal. Building one for each request would cost a good part of a point read.
#[derive(Default)]
pub(crate) struct LastRefusal(Option<(Refusal, Answer)>);

impl LastRefusal {
    pub(crate) fn answer(&mut self, refusal: Refusal, stream: i16) -> &Answer {
        self.0.take_if(|(last, _)| *last != refusal);
        let build = || (refusal, Answer::plain(stream, refusal.response()));
        let (_, answer) = self.0.get_or_insert_with(build);
        if let Answer::Frame(frame) = answer {
            frame.stream = stream;
        }
        answer
    }
}

/// Returns whether a frame is refused as [`Refusal::Backlogged`]. `body` is not compressed. A custom payload can change
/// the form of the error, so such a request is left to the frontend.
#[inline]
pub(crate) fn is_backlogged(backlog: &Backlog, header: &Header, body: &[u8]) -> bool {
    if header.has_custom_payload() {
        false
    } else if header.opcode == Opcode::Execute as u8 {
        // The body begins with the length of the id, in two bytes.
        let id = body.get(2..2 + size_of::<StatementId>());
        id.is_some_and(|id| backlog.refuses_prepared(id))
    } else {
        header.opcode == Opcode::Batch as u8 && backlog.refuses_batch()
    }
}

/// Reads the start of a request, for the error counts. `body` is empty if it is still compressed.
pub(crate) fn glimpse(header: &Header, body: &[u8]) -> Glimpse {
    let is_batch = header.opcode == Opcode::Batch as u8;
    // An id follows its length, which takes two bytes. A batch begins with its type, the number of its statements, and
    // the kind of the first one.
    let id = match body {
        _ if header.has_custom_payload() => None,
        [_, _, id @ ..] if header.opcode == Opcode::Execute as u8 => id.first_chunk(),
        [_, _, _, PREPARED_IN_BATCH, _, _, id @ ..] if is_batch => id.first_chunk(),
        _ => None,
    };
    Glimpse {
        prepared: id.copied(),
        is_batch,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_request::{Bounds, RequestKind};
    use quorate_types::Monotonic;
    use std::time::Duration;

    const ID: StatementId = [7; 16];

    #[test]
    fn a_full_backlog_refuses_frames_of_its_kind() {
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
            let is_refused = |flags: u8, opcode: Opcode| {
                let header = Header::decode(&[4, flags, 0, 1, opcode as u8, 0, 0, 0, 18]);
                is_backlogged(&backlog, &header, &body)
            };
            for opcode in [
                Opcode::Execute,
                Opcode::Batch,
                Opcode::Query,
                Opcode::Options,
            ] {
                assert_eq!(is_refused(0, opcode), opcode == refused);
                assert!(!is_refused(0x04, opcode), "with a custom payload");
            }
        }
    }

    #[test]
    fn glimpse_has_the_id_of_the_first_statement() {
        for (opcode, start, prepared) in [
            (Opcode::Execute, &[0_u8, 16][..], Some(ID)),
            (Opcode::Batch, &[1, 0, 9, 1, 0, 16], Some(ID)),
            (Opcode::Batch, &[1, 0, 9, 0, 0, 0, 0, 16], None),
            (Opcode::Query, &[0, 0, 0, 16], None),
        ] {
            let header = Header::decode(&[4, 0, 0, 1, opcode as u8, 0, 0, 0, 18]);
            let is_batch = opcode == Opcode::Batch;
            let body = [start, &ID[..]].concat();
            assert_eq!(glimpse(&header, &body), Glimpse { prepared, is_batch });
            assert_eq!(glimpse(&header, start).prepared, None);
        }
    }

    #[test]
    fn each_refusal_has_its_own_stream_and_reason() {
        let mut last = LastRefusal::default();
        for (stream, refusal, ending) in [
            (1, Refusal::Backlogged, "[outcome=failed]"),
            (2, Refusal::Backlogged, "[outcome=failed]"),
            (3, Refusal::TooMany, "on this connection"),
        ] {
            let Answer::Frame(frame) = last.answer(refusal, stream) else {
                panic!("no frame")
            };
            let Response::Error(error) = &frame.response else {
                panic!("no error")
            };
            assert!(frame.stream == stream && error.message.ends_with(ending));
        }
    }
}
