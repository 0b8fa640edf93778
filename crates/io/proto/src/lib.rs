//! The gRPC API between clients and nodes: the messages and services of `proto/quorate/v1`, and
//! conversions for the types of `quorate-types`.
//!
//! The server and the driver share this crate, so that both directions of each conversion are
//! defined together. Start with `error`.

mod codec;
pub mod compression;
mod consistency;
mod error;
mod history;
mod text;
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated from the proto files"
)]
pub mod v1 {
    //! The generated messages, clients and servers.

    tonic::include_proto!("quorate.v1");
}

pub use codec::{REQUEST_BYTES_MAX, decode_request};

/// The header with the ID of the cluster that a request is meant for, or that sent a response.
pub const CLUSTER_ID_HEADER: &str = "quorate-cluster-id";
/// The header with the host ID of the node that a request is meant for, or that sent a response.
pub const HOST_ID_HEADER: &str = "quorate-host-id";
/// The header of a session's response that gives the milliseconds until the caller's token expires.
pub const LOGIN_TIME_LEFT_HEADER: &str = "quorate-login-ms-left";
/// The path of the `Session` method.
pub const SESSION_PATH: &str = "/quorate.v1.Quorate/Session";

/// The encoded file descriptors, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
