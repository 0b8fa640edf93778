//! The nine-byte envelope header, its opcodes and its flags.
//!
//! ```text
//!   version 1 (high bit: response) │ flags 1 │ stream 2 │ opcode 1 │ body bytes 4
//! ```

use crate::{ProtocolViolation, Version};
use bytes::BytesMut;

/// Length of a header. Versions 1 and 2 had eight bytes; the first byte identifies the version.
pub const HEADER_BYTES: usize = 9;

/// Offset of the body length in a header.
pub(crate) const BODY_BYTES_AT: usize = 5;

/// Maximum length of a body in any version. It also keeps the length of every list and value from
/// overflowing to a negative number.
pub(crate) const BODY_BYTES_MAX: usize = 256 * 1024 * 1024;

const RESPONSE_BIT: u8 = 0x80;

/// The bits of the header's flags byte.
pub(crate) mod flag {
    pub(crate) const COMPRESSED: u8 = 0x01;
    pub(crate) const TRACING: u8 = 0x02;
    pub(crate) const CUSTOM_PAYLOAD: u8 = 0x04;
    pub(crate) const WARNING: u8 = 0x08;
    pub(crate) const USE_BETA: u8 = 0x10;
}

/// An envelope header as received, without validation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// The version, without the direction bit; [`Version::from_byte`] reads it.
    pub version: u8,
    /// The direction bit.
    pub is_response: bool,
    /// The flags.
    pub flags: u8,
    /// The stream id, which matches a response to its request; negative for an event.
    pub stream: i16,
    /// The message type; [`Opcode::from_byte`] decodes it.
    pub opcode: u8,
    /// Length of the body on the wire, after any compression.
    pub body_bytes: u32,
}

impl Header {
    /// Reads a header.
    pub const fn decode(bytes: &[u8; HEADER_BYTES]) -> Self {
        let [version, flags, s0, s1, opcode, b0, b1, b2, b3] = *bytes;
        Self {
            version: version & !RESPONSE_BIT,
            is_response: version & RESPONSE_BIT != 0,
            flags,
            stream: i16::from_be_bytes([s0, s1]),
            opcode,
            body_bytes: u32::from_be_bytes([b0, b1, b2, b3]),
        }
    }

    /// Appends the header.
    pub fn encode(&self, out: &mut BytesMut) {
        let direction = if self.is_response { RESPONSE_BIT } else { 0 };
        let version = self.version & !RESPONSE_BIT | direction;
        let ([s0, s1], [b0, b1, b2, b3]) =
            (self.stream.to_be_bytes(), self.body_bytes.to_be_bytes());
        out.extend_from_slice(&[version, self.flags, s0, s1, self.opcode, b0, b1, b2, b3]);
    }

    /// Whether the body is compressed (versions 3 and 4; version 5 compresses segments instead).
    pub const fn is_compressed(&self) -> bool {
        self.flags & flag::COMPRESSED != 0 && self.version < Version::V5.byte()
    }

    /// Whether the body begins with a custom payload.
    pub const fn has_custom_payload(&self) -> bool {
        self.flags & flag::CUSTOM_PAYLOAD != 0
    }

    /// Whether the sender opts in to a beta protocol version.
    pub const fn uses_beta(&self) -> bool {
        self.flags & flag::USE_BETA != 0
    }

    /// Rejects a negative body length or one above `bytes_max`, before memory is allocated for the
    /// body.
    pub fn check_length(&self, bytes_max: u32) -> Result<(), ProtocolViolation> {
        let signed = self.body_bytes.cast_signed();
        if signed < 0 {
            return Err(ProtocolViolation::BodyLength(signed));
        }
        if self.body_bytes > bytes_max {
            return Err(ProtocolViolation::BodyTooLong {
                bytes: self.body_bytes,
                bytes_max,
            });
        }
        Ok(())
    }

    /// Returns the opcode. Fails if it is unknown or does not match the header's direction bit.
    pub fn opcode(&self) -> Result<Opcode, ProtocolViolation> {
        let opcode =
            Opcode::from_byte(self.opcode).ok_or(ProtocolViolation::UnknownOpcode(self.opcode))?;
        if opcode.is_response() != self.is_response {
            return Err(ProtocolViolation::WrongDirection {
                expected: direction(opcode.is_response()),
                got: direction(self.is_response),
                opcode: self.opcode,
                name: opcode.name(),
            });
        }
        Ok(opcode)
    }

    /// Like `opcode`, but also checks that this side (client or server) may receive the message.
    pub(crate) fn opcode_towards(&self, is_client: bool) -> Result<Opcode, ProtocolViolation> {
        let opcode = self.opcode()?;
        if opcode.is_response() != is_client {
            return Err(ProtocolViolation::Unexpected {
                got: direction(opcode.is_response()),
                name: opcode.name(),
                expected: direction(is_client),
            });
        }
        Ok(opcode)
    }
}

const fn direction(is_response: bool) -> &'static str {
    if is_response { "RESPONSE" } else { "REQUEST" }
}

/// The type of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Opcode {
    /// The request was refused, or failed.
    Error = 0x00,
    /// The first request.
    Startup = 0x01,
    /// The connection may be used.
    Ready = 0x02,
    /// The server requires authentication.
    Authenticate = 0x03,
    /// Asks for the options that STARTUP supports.
    Options = 0x05,
    /// The response to OPTIONS.
    Supported = 0x06,
    /// A statement.
    Query = 0x07,
    /// The result of a QUERY, PREPARE, EXECUTE or BATCH.
    Result = 0x08,
    /// A statement to be executed later.
    Prepare = 0x09,
    /// A prepared statement with its values.
    Execute = 0x0A,
    /// Subscribes to events.
    Register = 0x0B,
    /// An event.
    Event = 0x0C,
    /// Several statements.
    Batch = 0x0D,
    /// An authentication challenge from the server.
    AuthChallenge = 0x0E,
    /// The client's credentials, or its response to a challenge.
    AuthResponse = 0x0F,
    /// Authentication succeeded.
    AuthSuccess = 0x10,
}

impl Opcode {
    /// Every opcode.
    pub const EVERY: [Self; 16] = [
        Self::Error,
        Self::Startup,
        Self::Ready,
        Self::Authenticate,
        Self::Options,
        Self::Supported,
        Self::Query,
        Self::Result,
        Self::Prepare,
        Self::Execute,
        Self::Register,
        Self::Event,
        Self::Batch,
        Self::AuthChallenge,
        Self::AuthResponse,
        Self::AuthSuccess,
    ];

    /// Reads a header's opcode.
    pub fn from_byte(byte: u8) -> Option<Self> {
        Self::EVERY.into_iter().find(|opcode| opcode.byte() == byte)
    }

    /// The opcode as a byte.
    pub const fn byte(self) -> u8 {
        self as u8
    }

    /// Whether the server sends it.
    pub const fn is_response(self) -> bool {
        match self {
            Self::Startup
            | Self::Options
            | Self::Query
            | Self::Prepare
            | Self::Execute
            | Self::Register
            | Self::Batch
            | Self::AuthResponse => false,
            Self::Error
            | Self::Ready
            | Self::Authenticate
            | Self::Supported
            | Self::Result
            | Self::Event
            | Self::AuthChallenge
            | Self::AuthSuccess => true,
        }
    }

    /// The protocol's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Error => "ERROR",
            Self::Startup => "STARTUP",
            Self::Ready => "READY",
            Self::Authenticate => "AUTHENTICATE",
            Self::Options => "OPTIONS",
            Self::Supported => "SUPPORTED",
            Self::Query => "QUERY",
            Self::Result => "RESULT",
            Self::Prepare => "PREPARE",
            Self::Execute => "EXECUTE",
            Self::Register => "REGISTER",
            Self::Event => "EVENT",
            Self::Batch => "BATCH",
            Self::AuthChallenge => "AUTH_CHALLENGE",
            Self::AuthResponse => "AUTH_RESPONSE",
            Self::AuthSuccess => "AUTH_SUCCESS",
        }
    }
}
