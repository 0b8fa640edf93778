//! Passes the errors that the executor never sees to the node's error counts.

use http::HeaderMap;
use quorate_feed::FeedError;
use quorate_net::HandshakeError;
use quorate_request::{Frontend, Glimpse, Login, Refusal};
use quorate_types::RequestError;
use std::net::SocketAddr;
use tonic::{Code, Status};

/// Counts a refused login or request.
#[cold]
pub(crate) fn count(
    frontend: &impl Frontend,
    error: &RequestError,
    login: Option<&Login>,
    client: Option<SocketAddr>,
) {
    frontend.count_refusal(Refusal {
        error,
        login,
        client: client.as_ref().map(SocketAddr::ip),
        request: Glimpse::default(),
        count: 1,
    });
}

/// Counts a message that was refused while it arrived. Other errors of a request body mean that the client has left.
#[cold]
pub(crate) fn count_unread(frontend: &impl Frontend, status: &Status, client: Option<SocketAddr>) {
    let message = status.message().to_owned();
    let error = match status.code() {
        Code::InvalidArgument => RequestError::Invalid(message),
        Code::ResourceExhausted => RequestError::Overloaded(message),
        Code::DeadlineExceeded => RequestError::Protocol(message),
        _ => return,
    };
    count(frontend, &error, None, client);
}

/// Counts the error that ends the stream of a feed's consumer.
pub(crate) fn count_consumer(
    frontend: &impl Frontend,
    error: &FeedError,
    login: Option<&Login>,
    client: Option<SocketAddr>,
) {
    match error {
        FeedError::Request(error) if error.blames_request() => {
            count(frontend, error, login, client);
        }
        // The consumer resumes by itself, and a feed that stays unreadable has a finding of its own.
        FeedError::Request(_) => {}
        other => {
            let error = RequestError::Invalid(format!("The consumer cannot start: {other}"));
            count(frontend, &error, login, client);
        }
    }
}

/// Counts the error of a call about a named consumer. Unlike the interruption of a stream, every such error is a failed
/// request: a member that cannot sync loses its lease.
#[cold]
pub(crate) fn count_consumer_call(
    frontend: &impl Frontend,
    error: &FeedError,
    login: Option<&Login>,
    client: Option<SocketAddr>,
) {
    match error {
        FeedError::Request(error) => count(frontend, error, login, client),
        other => count_consumer(frontend, other, login, client),
    }
}

/// Counts a client that has failed to set up TLS.
pub(crate) fn count_handshake(
    frontend: &impl Frontend,
    error: &HandshakeError,
    client: SocketAddr,
) {
    let error = RequestError::Protocol(error.to_string());
    count(frontend, &error, None, Some(client));
}

/// Counts a call that tonic has answered by itself, given the headers of the response.
pub(crate) fn count_undecoded(
    frontend: &impl Frontend,
    headers: &HeaderMap,
    client: Option<SocketAddr>,
) {
    if let Some(error) = Status::from_header_map(headers)
        .as_ref()
        .and_then(decoding_error)
    {
        count(frontend, &error, None, client);
    }
}

/// Returns the error of a status that blames the method or the message. A status with details is that of a request
/// error, which has been counted already.
fn decoding_error(status: &Status) -> Option<RequestError> {
    let blames_call = matches!(
        status.code(),
        Code::Internal | Code::InvalidArgument | Code::Unimplemented
    );
    (blames_call && status.details().is_empty())
        .then(|| RequestError::Protocol(status.message().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::errors;

    #[test]
    fn only_errors_without_details_are_counted_from_a_response() {
        let undecoded = Status::internal("failed to decode Protobuf message");
        assert!(matches!(
            decoding_error(&undecoded),
            Some(RequestError::Protocol(_))
        ));
        let counted = errors::status(&RequestError::Invalid("no such table".to_owned()));
        assert_eq!(decoding_error(&counted), None);
        assert_eq!(decoding_error(&Status::cancelled("")), None);
    }
}
