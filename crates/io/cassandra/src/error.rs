//! The client's errors, classified by how the caller can react.

use quorate_frame::{ErrorBody, ErrorDetail, ProtocolViolation, Response};
use quorate_types::Endpoint;
use std::io;

const PROTOCOL: u32 = 0x000A;
const AUTHENTICATION: u32 = 0x0100;
const OVERLOADED: u32 = 0x1001;
const BOOTSTRAPPING: u32 = 0x1002;
const SYNTAX: u32 = 0x2000;
const UNAUTHORIZED: u32 = 0x2100;
const INVALID: u32 = 0x2200;

/// Cassandra reports a failure to read `system_auth` with the code of a wrong password or a missing permission. Only the
/// start of the message distinguishes them.
const AUTH_UNAVAILABLE: [&str; 2] = ["Unable to perform auth", "Error during authentication"];

/// A failed request or connection attempt.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The class of the error.
    pub kind: ErrorKind,
    /// The node and the cause. It can quote the server, so it must be escaped for a terminal.
    pub message: String,
}

/// The class of an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The connection could not be opened, or was lost.
    Connection,
    /// The node or its replicas did not answer in time, or the node is overloaded.
    Timeout,
    /// A replica aborted the read, usually at its limit on tombstones.
    ReadFailure,
    /// Too few replicas are up.
    Unavailable,
    /// The node reported an internal error.
    Server,
    /// The response violates the protocol.
    Protocol,
    /// The response exceeds the size limit of the request.
    TooLarge,
    /// The statement has a syntax error, or does not fit the schema.
    Invalid,
    /// The result's columns differ from those of the prepared statement.
    SchemaChanged,
    /// The role lacks a permission.
    Unauthorized,
    /// The credentials are missing or wrong.
    Authentication,
    /// One side rejected the other's certificate, or the node does not use TLS.
    Tls,
    /// The session's settings cannot work with this cluster.
    Config,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
        }
    }

    /// Converts a response other than the expected one.
    pub(crate) fn unexpected(response: Response) -> Self {
        match response {
            Response::Error(body) => body.into(),
            other => Self::new(
                ErrorKind::Protocol,
                format!("unexpected {} response", other.opcode().name()),
            ),
        }
    }

    /// Adds the node's address to the message.
    pub(crate) fn at(self, endpoint: &Endpoint) -> Self {
        Self::new(self.kind, format!("{endpoint}: {self}"))
    }

    /// Returns whether the same request may succeed later.
    pub const fn is_transient(&self) -> bool {
        use ErrorKind::{Connection, Protocol, ReadFailure, Server, Timeout, Unavailable};
        matches!(
            self.kind,
            Connection | Timeout | ReadFailure | Unavailable | Server | Protocol
        )
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        match quorate_net::refusal_of(&error) {
            Some(refusal) => Self::new(ErrorKind::Tls, refusal),
            None if error.kind() == io::ErrorKind::UnexpectedEof => {
                Self::new(ErrorKind::Connection, "the node closed the connection")
            }
            None => Self::new(ErrorKind::Connection, error.to_string()),
        }
    }
}

impl From<ProtocolViolation> for Error {
    fn from(violation: ProtocolViolation) -> Self {
        let kind = match violation {
            ProtocolViolation::UnsupportedType(_) => ErrorKind::Invalid,
            _ => ErrorKind::Protocol,
        };
        Self::new(kind, format!("cannot decode the response: {violation}"))
    }
}

impl From<ErrorBody> for Error {
    fn from(
        ErrorBody {
            mut message,
            detail,
        }: ErrorBody,
    ) -> Self {
        let kind = match detail {
            _ if AUTH_UNAVAILABLE
                .iter()
                .any(|start| message.starts_with(start)) =>
            {
                ErrorKind::Unavailable
            }
            ErrorDetail::Unavailable { .. } | ErrorDetail::Plain(BOOTSTRAPPING) => {
                ErrorKind::Unavailable
            }
            ErrorDetail::ReadTimeout { .. } | ErrorDetail::Plain(OVERLOADED) => ErrorKind::Timeout,
            ErrorDetail::ReadFailure { .. } => {
                message.push_str(
                    " (the replica's log has the cause, often tombstone_failure_threshold)",
                );
                ErrorKind::ReadFailure
            }
            ErrorDetail::Plain(AUTHENTICATION) => ErrorKind::Authentication,
            ErrorDetail::Plain(UNAUTHORIZED) => ErrorKind::Unauthorized,
            ErrorDetail::Plain(PROTOCOL | SYNTAX | INVALID)
            | ErrorDetail::FunctionFailure { .. } => ErrorKind::Invalid,
            _ => ErrorKind::Server,
        };
        Self { kind, message }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_login_is_transient_only_if_the_roles_were_unreadable() {
        let is_transient = |message| Error::from(ErrorBody::authentication(message)).is_transient();
        assert!(is_transient(
            "Unable to perform authentication: Cannot achieve consistency level QUORUM"
        ));
        assert!(!is_transient(
            "Provided username a and/or password are incorrect"
        ));
    }
}
