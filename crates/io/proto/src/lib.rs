//! What clients and nodes say to each other over gRPC: the messages and services of
//! `proto/quorate/v1`, and the words of `quorate-types` that travel in them.
//!
//! Server and driver share this crate, so that for errors and consistency levels there and back
//! stand side by side. Start with `error`.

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

/// What reflection serves.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
