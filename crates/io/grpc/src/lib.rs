//! The gRPC services that clients and operators use: `quorate.v1`, health and reflection.
//!
//! Converts proto messages to the types of `quorate-request`, passes them to a
//! [`Frontend`](quorate_request::Frontend) or [`Operator`], and converts results and errors back.
//! Statements and consistency belong to other crates. Start with [`serve`].

mod admin;
mod admission;
mod backup;
mod consistency_admin;
mod convert;
mod errors;
mod login;
mod page_limit;
mod receipt;
mod server;
mod service;
mod session;
mod snapshot;
mod values;

pub use admin::Operator;
pub use backup::BackupOperator;
pub use consistency_admin::ConsistencyOperator;
pub use login::credentials;
pub use quorate_proto::v1 as proto;
pub use server::{Listener, ServeError, serve};
