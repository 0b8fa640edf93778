//! The gRPC services that clients and operators use: `quorate.v1`, health and reflection.
//!
//! Turns proto messages into the words of `quorate-request`, hands them to a
//! [`Frontend`](quorate_request::Frontend) or [`Operator`], and turns answers and errors back. It
//! decides nothing about statements or consistency. Start with [`serve`].

mod admin;
mod connected;
mod convert;
mod errors;
mod gate;
mod login;
mod page_limit;
mod receipt;
mod server;
mod service;
mod snapshot;
mod values;

pub use admin::Operator;
pub use login::credentials;
pub use quorate_proto::v1 as proto;
pub use server::Listener;
pub use server::ServeError;
pub use server::serve;
