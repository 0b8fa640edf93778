//! Data connections, which carry mutations, reads, Paxos messages and their replies in a simple
//! binary framing.
//!
//! ```text
//!   call ──▶ queue ──▶ send: frames ──▶ peer: handler
//!     ▲                                    │
//!     └── waiting, by id ◀── frames ◀──────┘
//! ```
//!
//! All other messages use tonic streams. Both kinds of connection share a port and differ in their
//! first byte. A data connection is used by one thread of this node, or by a few (see
//! `data/pool.rs`), and is served by one thread of the peer, which minimizes wakeups. The frame format is
//! described in `docs/formats/data-frames.md`.
//!
//! # Invariants
//!
//! * **ND1** Every call completes: with a reply, a broken connection or a timeout.
//! * **ND2** A connection's queues and buffers are bounded, in count and in bytes, on both sides.
//! * **ND3** No request is sent or handled before each side has accepted the other in the
//!   handshake.

mod admission;
mod buffers;
mod client;
mod compressed;
mod differences;
mod edits;
mod frame;
mod handshake;
mod pool;
mod queue_limit;
mod server;

pub(crate) use admission::OptionalSlots;
pub(crate) use client::Completion;
pub(crate) use frame::is_data;
#[cfg(test)]
pub(crate) use pool::IDLE_INTERVAL;
pub(crate) use pool::Pool;
pub(crate) use server::answer;

/// The first byte of a data connection. HTTP/2 begins with `P`.
pub(crate) const FIRST_BYTE: u8 = b'Q';
/// Size of the send buffer beyond which no more frames are encoded.
const UNSENT_BYTES_MAX: usize = 1 << 20;
