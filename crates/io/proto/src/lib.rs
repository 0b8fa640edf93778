//! The gRPC API between clients and nodes: the messages and services of `proto/quorate/v1`, and
//! conversions for the types of `quorate-types`.
//!
//! The server and the driver share this crate, so that both directions of each conversion are
//! defined together. Start with `error`.

mod codec;
mod consistency;
mod error;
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

pub use codec::REQUEST_BYTES_MAX;

/// The encoded file descriptors, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
