//! Encodes responses into the send buffer, so that all finished ones are sent in one write.

use crate::requests::{Answer, RowsAnswer};
use crate::send_queue::{IDLE_BYTES_MAX, SendQueue};
use bytes::BytesMut;
use quorate_frame::{
    ColumnRef, Compression, Response, ResponseFrame, RowsRef, Version, encode_response,
    encode_rows, segment,
};
use quorate_request::Reservation;

/// A connection's send buffer and response encoder.
#[derive(Debug)]
pub(crate) struct Outgoing {
    /// Ready for the socket.
    pub(crate) ready: SendQueue,
    /// Frames that wait to be wrapped in a segment together.
    unwrapped: BytesMut,
    version: Version,
    compression: Option<Compression>,
    in_segments: bool,
    /// The memory reservation for both buffers.
    held: Reservation,
}

impl Outgoing {
    /// Creates empty buffers. `held` is an empty reservation in the connection's memory share.
    pub(crate) fn new(held: Reservation) -> Self {
        Self {
            held,
            ready: SendQueue::default(),
            unwrapped: BytesMut::new(),
            version: Version::V5,
            compression: None,
            in_segments: false,
        }
    }

    pub(crate) fn set_version(&mut self, version: Version) {
        self.version = version;
    }

    /// Enables the negotiated compression after STARTUP, and segments in version 5.
    pub(crate) fn switch(&mut self, compression: Option<Compression>) {
        self.compression = compression;
        self.in_segments = self.version == Version::V5;
    }

    /// Appends a response and takes over its memory reservation.
    #[inline]
    pub(crate) fn push(&mut self, answer: &Answer, held: Reservation) {
        self.held.absorb(held);
        let (version, compression) = (self.version, self.compression);
        if !self.in_segments {
            encode(version, answer, compression, self.ready.back());
            return;
        }
        let before = self.unwrapped.len();
        encode(version, answer, None, &mut self.unwrapped);
        if before > 0 && self.unwrapped.len() > segment::PAYLOAD_BYTES_MAX {
            // A segment holds whole frames, or a part of one.
            let last = self.unwrapped.split_off(before);
            self.wrap();
            self.unwrapped = last;
        }
        if self.unwrapped.len() > segment::PAYLOAD_BYTES_MAX {
            self.wrap();
        }
    }

    /// Returns the number of unsent bytes.
    pub(crate) fn waiting(&self) -> usize {
        self.ready.len() + self.unwrapped.len()
    }

    /// Wraps the remaining frames in a segment, so that everything is ready for the socket.
    pub(crate) fn seal(&mut self) {
        if !self.unwrapped.is_empty() {
            self.wrap();
        }
    }

    fn wrap(&mut self) {
        segment::encode(
            &self.unwrapped,
            self.compression.is_some(),
            self.ready.back(),
        );
        if self.unwrapped.capacity() > IDLE_BYTES_MAX {
            self.unwrapped = BytesMut::new();
        } else {
            self.unwrapped.clear();
        }
    }

    /// Updates the memory reservation to the size of the buffers.
    pub(crate) fn count(&mut self) {
        self.held
            .count(self.ready.allocated() + self.unwrapped.len());
    }
}

fn encode(version: Version, answer: &Answer, compression: Option<Compression>, out: &mut BytesMut) {
    match answer {
        Answer::Void(stream) => {
            let frame = ResponseFrame::new(*stream, Response::Void);
            encode_response(version, &frame, compression, out);
        }
        Answer::Frame(frame) => encode_response(version, frame, compression, out),
        Answer::Rows(rows) => encode_rows_answer(version, rows, compression, out),
    }
}

fn encode_rows_answer(
    version: Version,
    answer: &RowsAnswer,
    compression: Option<Compression>,
    out: &mut BytesMut,
) {
    let result = &answer.result;
    let columns = result.columns.iter().map(|column| ColumnRef {
        keyspace: &column.keyspace,
        table: &column.table,
        name: &column.name,
        cql_type: &column.cql_type,
    });
    let frame = ResponseFrame {
        stream: answer.stream,
        tracing_id: answer.tracing_id,
        warnings: answer.warnings.clone(),
        custom_payload: answer.custom_payload.clone(),
        response: RowsRef {
            columns,
            skip_metadata: answer.skip_metadata,
            paging_state: result.paging_state.as_deref(),
            new_metadata_id: answer.new_metadata_id.as_ref().map(|id| &id[..]),
            encoded_rows: (result.encoded_rows.count, &result.encoded_rows.bytes),
            rows: &result.rows,
        },
    };
    encode_rows(version, &frame, compression, out);
}
