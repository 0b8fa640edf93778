//! Errors of calls to peers.

/// A call that got no reply. Each variant states whether the peer may have executed the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No connection could be made. The request was not sent.
    #[error("the peer cannot be reached")]
    Unreachable,
    /// The connection broke. The peer may have executed the request.
    #[error("the connection to the peer broke")]
    Broken,
    /// The call timed out. The peer may have executed the request, or may still do so.
    #[error("the peer did not answer in time")]
    TimedOut,
    /// The queue for this peer is full. The request was not sent.
    #[error("too many requests are queued for the peer")]
    Overloaded,
}
