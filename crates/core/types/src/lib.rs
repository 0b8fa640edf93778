//! Basic types shared by all crates: tokens, host IDs, endpoints, consistency levels, write timestamps, epochs and
//! ballots.
//!
//! A type belongs here only if at least three crates use it. The crate holds no logic beyond each type's own
//! invariants (a [`Token`] is never the ring's minimum; a [`ConsistencyLevel`] has one wire code). Start with
//! [`Token`] and [`ConsistencyLevel`].

pub mod buffers;
mod consistency;
mod error;
mod failure_cause;
pub mod history;
mod ids;
mod murmur3;
mod pasted_text;
mod permission;
mod protocol_bug;
pub mod session;
pub mod sync;
mod time;
mod token;

pub use consistency::{ConsistencyLevel, UnknownConsistencyCode, WriteType};
pub use error::{FailureReason, RequestError};
pub use failure_cause::FailureCause;
pub use ids::{Ballot, ClusterId, Endpoint, EndpointError, Epoch, HostId, TableId};
pub use murmur3::murmur3_h1;
pub use pasted_text::paste_problem;
pub use permission::Permission;
pub use protocol_bug::ProtocolBug;
pub use time::{Deadline, Monotonic, NowInSeconds, TimestampOutOfBounds, WriteTimestamp};
pub use token::{Token, TokenRange};
