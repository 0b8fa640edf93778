//! Passes the errors that the executor never sees to the node's error counts.

use quorate_request::{Frontend, Login, Refusal};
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
        prepared: None,
    });
}

/// Counts a message that was refused while it arrived. Other errors of a request body mean that the client has left.
#[cold]
pub(crate) fn count_unread(frontend: &impl Frontend, status: &Status, client: Option<SocketAddr>) {
    let message = status.message().to_owned();
    let error = match status.code() {
        Code::InvalidArgument => RequestError::Invalid(message),
        Code::ResourceExhausted => RequestError::Overloaded(message),
        _ => return,
    };
    count(frontend, &error, None, client);
}
