//! Paxos: single decisions by a majority of acceptors that may crash or lose messages, and a log of such decisions.
//!
//! [`AcceptorState`] holds an acceptor's state and rules for one decision. [`Proposer`] drives one decision.
//! [`SlotLog`] is a sequence of decisions: it holds the decided slots and the acceptor of the next slot. Values are
//! opaque bytes, and the caller supplies the set of acceptors. The crate does no I/O and reads no clock: a reply
//! that may be sent only after a record is durable is returned in a [`Persist`].
//!
//! The metadata log uses all three types. [`partition`] serves lightweight transactions (LWTs), which decide many
//! small changes to one partition in sequence.
//!
//! # Terminology
//!
//! A value is *accepted* by an acceptor, *chosen* once a majority accepted it under one ballot, and
//! *decided* on a node that has learned that it was chosen.

mod acceptor;
mod codec;
pub mod electorate;
mod log;
pub mod message;
pub mod partition;
mod persist;
mod proposer;
#[cfg(test)]
mod tests;

pub use acceptor::AcceptorState;
pub use codec::DecodeError;
pub use log::{Disagreement, RecoverError, SlotLog};
pub use message::{PrepareReply, ProposeReply, Reply, Request};
pub use persist::{Persist, Record};
pub use proposer::{Action, Proposer};
