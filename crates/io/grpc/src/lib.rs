//! The gRPC services that clients and operators use: `quorate.v1`, health and reflection.
//!
//! Converts proto messages to the types of `quorate-request`, passes them to a
//! [`Frontend`](quorate_request::Frontend), and converts results and errors back.
//! Statements, consistency and the admin commands belong to other crates. Start with [`serve`].

mod admin_access;
mod admission;
mod changes;
mod connection;
mod consumers;
mod convert;
mod early_refusal;
mod errors;
mod framing;
mod identity;
mod load;
mod login;
mod packed_rows;
mod page_limit;
mod receipt;
mod refusals;
mod server;
mod service;
mod snapshot;
mod user_types;
mod values;

pub use admin_access::{AdminGuard, caller_login};
pub use login::credentials;
pub use quorate_proto::v1 as proto;
pub use server::{Listener, ServeError, serve};
