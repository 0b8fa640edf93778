//! Encodes and decodes the CQL native protocol, versions 3, 4 and 5, for both server and client.
//!
//! ```text
//!   socket ─▶ [segment] ─▶ envelope = header + body ─▶ [decompress] ─▶ decode_request ─▶ Request
//!             v5, after                                 v3 and v4
//!             the handshake
//! ```
//!
//! The crate is only a codec: message order, authentication state and statement execution belong to
//! the server. It holds no socket, clock or thread.
//! Values, ids and paging states are slices of the body they came in; nothing is copied.
//!
//! Start with [`decode_request`] and [`encode_response`]; [`split_envelope`] cuts a stream into
//! envelopes, [`segment`] is version 5's outer framing, [`decode_response`] and [`encode_request`]
//! are the client's side, for tests and tools.
//!
//! # Invariants
//!
//! * **F1** No input causes a panic: invalid bytes become a [`ProtocolViolation`] (or a
//!   [`CompressionError`], a [`SegmentError`](segment::SegmentError)).
//! * **F2** Memory is allocated for bytes that have arrived, never for a length that a peer merely
//!   declares. The output of decompression has a limit.
//! * **F3** An encoded message decodes to the same message, in every version that can express it.

mod compression;
mod envelope;
mod error_body;
mod event;
pub mod fuzz;
mod header;
mod parameters;
mod reader;
mod request;
mod response;
mod rows;
pub mod segment;
#[cfg(test)]
mod tests;
mod type_option;
mod version;
mod violation;
mod wire_value;
mod writer;

pub use compression::Compression;
pub use envelope::{EnvelopeReader, split_envelope};
pub use error_body::{Acks, ErrorBody, ErrorDetail, Failures};
pub use event::{
    Event, EventKind, SchemaChange, SchemaChangeKind, SchemaTarget, StatusChange, TopologyChange,
};
pub use header::{HEADER_BYTES, Header, Opcode};
pub use parameters::QueryParameters;
pub use request::{
    Batch, BatchKind, BatchQuery, BatchStatement, Request, RequestFrame, Unencodable,
    decode_request, encode_request,
};
pub use response::{
    Response, ResponseFrame, decode_response, encode_response, encode_rows,
    encode_unsupported_version,
};
pub use rows::{ColumnRef, ColumnSpec, Columns, Prepared, Rows, RowsMetadata, RowsRef};
pub use version::Version;
pub use violation::{CompressionError, ProtocolViolation};
pub use wire_value::WireValue;
