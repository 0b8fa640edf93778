//! Response messages, with [`encode_response`] for the server and [`decode_response`] for clients.

use crate::header::{BODY_BYTES_MAX, flag};
use crate::reader::Reader;
use crate::writer::{Writer, write_envelope};
use crate::{
    ColumnRef, Compression, ErrorBody, Event, Header, Opcode, Prepared, ProtocolViolation, Rows,
    RowsRef, SchemaChange, Version,
};
use bytes::{Bytes, BytesMut};
use quorate_types::RequestError;
use std::collections::BTreeMap;
use uuid::Uuid;

const VOID: i32 = 1;
const ROWS: i32 = 2;
const SET_KEYSPACE: i32 = 3;
const PREPARED: i32 = 4;
const SCHEMA_CHANGE: i32 = 5;

/// A response with its stream id and optional extras. `R` is [`Response`], or [`RowsRef`] for
/// [`encode_rows`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResponseFrame<R = Response> {
    /// The stream of the request that it answers; -1 for an event.
    pub stream: i16,
    /// The id of the request's trace session.
    pub tracing_id: Option<Uuid>,
    /// Warnings for the client. Omitted in version 3.
    pub warnings: Vec<String>,
    /// Opaque data for server extensions. Omitted in version 3.
    pub custom_payload: BTreeMap<String, Bytes>,
    /// The response.
    pub response: R,
}

impl<R> ResponseFrame<R> {
    /// A response without any of the extras.
    pub const fn new(stream: i16, response: R) -> Self {
        Self {
            stream,
            tracing_id: None,
            warnings: Vec::new(),
            custom_payload: BTreeMap::new(),
            response,
        }
    }
}

/// A message from the server to a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    /// The request was refused, or failed.
    Error(ErrorBody),
    /// The connection may be used.
    Ready,
    /// The client must authenticate; holds the class name of the authenticator.
    Authenticate(String),
    /// The options that STARTUP supports, with their allowed values.
    Supported(BTreeMap<String, Vec<String>>),
    /// The statement succeeded and has no result.
    Void,
    /// Rows.
    Rows(Rows),
    /// The connection's keyspace is this one now.
    SetKeyspace(String),
    /// A statement is prepared.
    Prepared(Prepared),
    /// The schema was changed by the statement.
    SchemaChange(SchemaChange),
    /// An event for a registered client.
    Event(Event),
    /// A step of the client's authentication.
    AuthChallenge(Option<Bytes>),
    /// Authentication succeeded.
    AuthSuccess(Option<Bytes>),
}

impl Response {
    /// Returns the opcode of this response.
    pub const fn opcode(&self) -> Opcode {
        match self {
            Self::Error(_) => Opcode::Error,
            Self::Ready => Opcode::Ready,
            Self::Authenticate(_) => Opcode::Authenticate,
            Self::Supported(_) => Opcode::Supported,
            Self::Void
            | Self::Rows(_)
            | Self::SetKeyspace(_)
            | Self::Prepared(_)
            | Self::SchemaChange(_) => Opcode::Result,
            Self::Event(_) => Opcode::Event,
            Self::AuthChallenge(_) => Opcode::AuthChallenge,
            Self::AuthSuccess(_) => Opcode::AuthSuccess,
        }
    }

    fn write(&self, writer: &mut Writer<'_>, version: Version) {
        match self {
            Self::Error(body) => body.write(writer, version),
            Self::Ready => {}
            Self::Authenticate(class) => writer.string(class),
            Self::Supported(options) => writer.string_multimap(options),
            Self::Void => writer.i32(VOID),
            Self::Rows(rows) => {
                writer.i32(ROWS);
                rows.write(writer, version);
            }
            Self::SetKeyspace(keyspace) => {
                writer.i32(SET_KEYSPACE);
                writer.string(keyspace);
            }
            Self::Prepared(prepared) => {
                writer.i32(PREPARED);
                prepared.write(writer, version);
            }
            Self::SchemaChange(change) => {
                writer.i32(SCHEMA_CHANGE);
                change.write(writer, version);
            }
            Self::Event(event) => event.write(writer, version),
            Self::AuthChallenge(token) | Self::AuthSuccess(token) => {
                writer.bytes(token.as_deref());
            }
        }
    }
}

/// Appends a whole envelope: header and body, the body compressed when `compression` is given and
/// the version is below 5. A response that is too long for the protocol becomes an error.
pub fn encode_response(
    version: Version,
    frame: &ResponseFrame,
    compression: Option<Compression>,
    out: &mut BytesMut,
) {
    let opcode = frame.response.opcode();
    encode(version, frame, opcode, compression, out, |writer| {
        frame.response.write(writer, version);
    });
}

/// Like [`encode_response`], but encodes borrowed rows without building a `Response` first.
pub fn encode_rows<'a, C>(
    version: Version,
    frame: &ResponseFrame<RowsRef<'a, C>>,
    compression: Option<Compression>,
    out: &mut BytesMut,
) where
    C: Iterator<Item = ColumnRef<'a>> + Clone,
{
    encode(version, frame, Opcode::Result, compression, out, |writer| {
        writer.i32(ROWS);
        frame.response.write(writer, version);
    });
}

/// Appends the error for an unsupported protocol version, encoded in the highest supported version.
pub fn encode_unsupported_version(stream: i16, version: u8, out: &mut BytesMut) {
    let error = RequestError::from(ProtocolViolation::UnsupportedVersion(version));
    let frame = ResponseFrame::new(stream, Response::Error(error.into()));
    encode_response(Version::HIGHEST, &frame, None, out);
}

fn encode<R>(
    version: Version,
    frame: &ResponseFrame<R>,
    opcode: Opcode,
    compression: Option<Compression>,
    out: &mut BytesMut,
    write: impl FnOnce(&mut Writer<'_>),
) {
    let has_warnings = version >= Version::V4 && !frame.warnings.is_empty();
    let has_payload = version >= Version::V4 && !frame.custom_payload.is_empty();
    let flag = |is_set, flag| if is_set { flag } else { 0 };
    let header = Header {
        version: version.byte(),
        is_response: true,
        flags: flag(frame.tracing_id.is_some(), flag::TRACING)
            | flag(has_warnings, flag::WARNING)
            | flag(has_payload, flag::CUSTOM_PAYLOAD),
        stream: frame.stream,
        opcode: opcode.byte(),
        body_bytes: 0,
    };
    let start = out.len();
    let (body_bytes, _) = write_envelope(header, compression, out, |writer| {
        if let Some(id) = frame.tracing_id {
            writer.slice(id.as_bytes());
        }
        if has_warnings {
            writer.string_list(&frame.warnings);
        }
        if has_payload {
            writer.bytes_map(&frame.custom_payload);
        }
        write(writer);
    });
    if body_bytes > BODY_BYTES_MAX {
        out.truncate(start);
        // The statement has run, and may be a transaction. Without a code, `Invalid` would mean that it had no effect.
        let error = format!(
            "The response is too large: it has {body_bytes} bytes, and the limit is {BODY_BYTES_MAX}; use a smaller page size, or select fewer columns [outcome=indeterminate]"
        );
        let error = Response::Error(RequestError::Invalid(error).into());
        encode_response(version, &ResponseFrame::new(frame.stream, error), None, out);
    }
}

/// Decodes a response. `body` must already be decompressed; values and ids are slices of it.
/// Trailing bytes after the message are ignored.
pub fn decode_response(
    version: Version,
    header: &Header,
    body: Bytes,
) -> Result<ResponseFrame, ProtocolViolation> {
    let opcode = header.opcode_towards(true)?;
    let has = |flag| header.flags & flag != 0;
    let mut reader = Reader::new(body);
    let tracing_id = has(flag::TRACING).then(|| reader.uuid()).transpose()?;
    let warnings = has(flag::WARNING).then(|| reader.string_list());
    let warnings = warnings.transpose()?.unwrap_or_default();
    let custom_payload = has(flag::CUSTOM_PAYLOAD).then(|| reader.bytes_map());
    let custom_payload = custom_payload.transpose()?.unwrap_or_default();
    Ok(ResponseFrame {
        stream: header.stream,
        tracing_id,
        warnings,
        custom_payload,
        response: read_response(version, opcode, &mut reader)?,
    })
}

fn read_response(
    version: Version,
    opcode: Opcode,
    reader: &mut Reader,
) -> Result<Response, ProtocolViolation> {
    Ok(match opcode {
        Opcode::Error => Response::Error(ErrorBody::read(reader, version)?),
        Opcode::Ready => Response::Ready,
        Opcode::Authenticate => Response::Authenticate(reader.string()?),
        Opcode::Supported => Response::Supported(reader.string_multimap()?),
        Opcode::Result => read_result(version, reader)?,
        Opcode::Event => Response::Event(Event::read(reader)?),
        Opcode::AuthChallenge => Response::AuthChallenge(reader.bytes()?),
        Opcode::AuthSuccess => Response::AuthSuccess(reader.bytes()?),
        Opcode::Startup
        | Opcode::Options
        | Opcode::Query
        | Opcode::Prepare
        | Opcode::Execute
        | Opcode::Register
        | Opcode::Batch
        | Opcode::AuthResponse => {
            return Err(ProtocolViolation::UnknownOpcode(opcode.byte()));
        }
    })
}

fn read_result(version: Version, reader: &mut Reader) -> Result<Response, ProtocolViolation> {
    Ok(match reader.i32()? {
        VOID => Response::Void,
        ROWS => Response::Rows(Rows::read(reader, version)?),
        SET_KEYSPACE => Response::SetKeyspace(reader.string()?),
        PREPARED => Response::Prepared(Prepared::read(reader, version)?),
        SCHEMA_CHANGE => Response::SchemaChange(SchemaChange::read(reader)?),
        kind => return Err(ProtocolViolation::ResultKind(kind)),
    })
}
