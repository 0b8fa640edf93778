//! The gRPC services that clients and operators use: `quorate.v1`, health and reflection.
//!
//! Converts proto messages to the types of `quorate-request`, passes them to a
//! [`Frontend`](quorate_request::Frontend) or [`Operator`], and converts results and errors back.
//! Statements and consistency belong to other crates. Start with [`serve`].

mod admin;
mod admin_access;
mod admission;
mod backup;
mod connection;
mod consistency_admin;
mod convert;
mod diagnostics;
mod errors;
mod identity;
mod load;
mod login;
mod packed_rows;
mod page_limit;
mod receipt;
mod server;
mod service;
mod snapshot;
mod values;

pub use admin::Operator;
pub use admin_access::AdminAccess;
pub use backup::BackupOperator;
pub use consistency_admin::ConsistencyOperator;
pub use diagnostics::DiagnosticsOperator;
pub use login::credentials;
pub use quorate_proto::v1 as proto;
pub use server::{Listener, ServeError, serve};
