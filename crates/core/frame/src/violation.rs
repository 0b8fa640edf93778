//! Decoding errors. The messages are Cassandra's where it has one, because drivers match on some.

use crate::Version;
use quorate_types::{RequestError, UnknownConsistencyCode};

/// Bytes that are not a valid protocol message. The request was not executed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolViolation {
    /// The header's version is not supported.
    #[error(
        "Invalid or unsupported protocol version ({0}); supported versions are ({list})",
        list = Version::EVERY.map(Version::label).join(", ")
    )]
    UnsupportedVersion(u8),
    /// The header's opcode is unknown.
    #[error("Unknown opcode {0}")]
    UnknownOpcode(u8),
    /// The opcode belongs to the other direction than the header's.
    #[error(
        "Wrong protocol direction (expected {expected}, got {got}) for opcode {opcode} ({name})"
    )]
    WrongDirection {
        /// The opcode's direction.
        expected: &'static str,
        /// The header's.
        got: &'static str,
        /// The opcode.
        opcode: u8,
        /// Its name.
        name: &'static str,
    },
    /// A well formed header of the direction that this side sends itself.
    #[error("Unexpected {got} message {name}, expecting {expected}")]
    Unexpected {
        /// The direction received.
        got: &'static str,
        /// The opcode's name.
        name: &'static str,
        /// The direction that this side accepts.
        expected: &'static str,
    },
    /// The header's body length is negative.
    #[error("Invalid value for envelope header body length field: {0}")]
    BodyLength(i32),
    /// The header's body length is above the limit.
    #[error("Request is too big: length {bytes} exceeds maximum allowed length {bytes_max}.")]
    BodyTooLong {
        /// The length.
        bytes: u32,
        /// The limit.
        bytes_max: u32,
    },
    /// The body ends before a number does.
    #[error("Not enough bytes to read the message")]
    EndOfBody,
    /// The body ends before a string does.
    #[error("Not enough bytes to read an UTF8 serialized string preceded by its {0} bytes length")]
    ShortString(u8),
    /// The body ends before an id does.
    #[error("Not enough bytes to read a byte array preceded by its 2 bytes length")]
    ShortBytes,
    /// The body ends before a value does.
    #[error(
        "Cannot read value of length {length}, only {remaining} bytes remaining in the message"
    )]
    ShortValue {
        /// The value's length.
        length: i32,
        /// The number of bytes left in the body.
        remaining: usize,
    },
    /// A value's length is negative and neither null's nor unset's.
    #[error("Invalid ByteBuf length {0}")]
    ValueLength(i32),
    /// A string is not UTF-8.
    #[error("Cannot decode string as UTF8: '{hex}'; {error}")]
    NotUtf8 {
        /// Its first bytes.
        hex: String,
        /// The decoding error.
        error: std::str::Utf8Error,
    },
    /// No consistency level has the code.
    #[error(transparent)]
    Consistency(#[from] UnknownConsistencyCode),
    /// A name is not one of the values of an enumeration.
    #[error("Invalid value '{value}' for {list}")]
    UnknownName {
        /// The name.
        value: String,
        /// The name of the enumeration.
        list: &'static str,
    },
    /// Version 3 has no custom payloads.
    #[error("Received frame with CUSTOM_PAYLOAD flag for native protocol version < 4")]
    CustomPayload,
    /// A flag that only a later version has.
    #[error("Flag {flag} is not valid for protocol version {version}")]
    LaterFlag {
        /// The flag.
        flag: &'static str,
        /// The message's version.
        version: Version,
    },
    /// The timestamp is `i64::MIN`, which is reserved.
    #[error(
        "Out of bound timestamp, must be in [-9223372036854775807, 9223372036854775807] (got {0})"
    )]
    Timestamp(i64),
    /// A batch is neither logged, unlogged nor of counters.
    #[error("Invalid BATCH message type {0}")]
    BatchKind(i8),
    /// A batch's statement is neither text nor an id.
    #[error("Invalid query kind in BATCH messages. Must be 0 or 1 but got {0}")]
    BatchQueryKind(i8),
    /// The kind of a RESULT is unknown.
    #[error("Unknown kind id {0} in RESULT message")]
    ResultKind(i32),
    /// The code of an ERROR is unknown.
    #[error("Unknown error code {0}")]
    ErrorCode(u32),
    /// A type code is unknown, or the type is nested too deeply.
    #[error("Unknown option id {0}")]
    TypeOption(u16),
    /// The class of a custom type is not supported.
    #[error("Unsupported type {0}")]
    UnsupportedType(String),
    /// An address is neither 4 nor 16 bytes long.
    #[error("Invalid IP address while deserializing inet address")]
    Address,
    /// A port is out of range.
    #[error("Invalid port {0} while deserializing inet address")]
    Port(i32),
    /// A body cannot be decompressed.
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// A count is negative, or a result has rows but no columns.
    #[error("Invalid count {0}")]
    Count(i32),
}

impl From<ProtocolViolation> for RequestError {
    fn from(violation: ProtocolViolation) -> Self {
        Self::Protocol(violation.to_string())
    }
}

/// A body that cannot be decompressed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CompressionError {
    /// The declared uncompressed length exceeds the limit.
    #[error("Request is too big: length {claimed} exceeds maximum allowed length {bytes_max}.")]
    TooLong {
        /// The declared length.
        claimed: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// The declared length is impossible, or the body is not an LZ4 block of that length.
    #[error("Provided frame does not appear to be LZ4 compressed")]
    Lz4,
    /// The body is not valid Snappy data.
    #[error("Provided frame does not appear to be Snappy compressed")]
    Snappy,
}
