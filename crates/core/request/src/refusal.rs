//! The errors that a protocol server returns by itself, without the executor.

use crate::StatementId;
use quorate_cluster::Login;
use quorate_types::RequestError;
use std::net::IpAddr;

/// A login or a request that a protocol server has refused, for example before it decoded the request.
#[derive(Debug, Clone, Copy)]
pub struct Refusal<'a> {
    /// The error that the client receives.
    pub error: &'a RequestError,
    /// The client's login, if it has one.
    pub login: Option<&'a Login>,
    /// The client's address.
    pub client: Option<IpAddr>,
    /// What the server has read of the request.
    pub request: Glimpse,
    /// The number of requests that were refused in this way.
    pub count: u64,
}

/// The facts that a protocol server can read from a request without decoding it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Glimpse {
    /// The id of the statement, or of the first statement of a batch, if that is prepared.
    pub prepared: Option<StatementId>,
    /// Whether the request is a batch.
    pub is_batch: bool,
}
