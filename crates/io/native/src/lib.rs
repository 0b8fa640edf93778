//! The server for Cassandra's native protocol: connection handling and resource limits around the
//! `quorate-frame` codec.
//!
//! Each connection is one task. It parses many frames per read, runs the requests concurrently, and
//! sends all finished responses in one write. A [`Frontend`](quorate_request::Frontend) executes
//! the requests. Start with [`serve`], then `connection.rs`.

mod connection;
mod convert;
mod decompression;
mod early_refusal;
mod events;
mod executor;
mod incoming;
mod login;
mod operation;
mod outcome;
mod outgoing;
mod payload;
mod receipt;
mod refusal_tally;
mod requests;
mod send_queue;
mod server;
mod session;
mod shared;

pub use server::{Listener, serve};
pub use shared::NativeConfig;
