//! The decisions of the Paxos rounds that execute lightweight transactions (LWTs).
//!
//! The leader of a partition decides a batch of requests under one ballot. This crate holds the state machines of
//! such a round. Replies, clock readings and random numbers are inputs, and decisions are returned to the caller
//! (`LwtService` in `quorate-node`), which sends the messages, waits and writes. The crate does no I/O and does not
//! know CQL. The rules of the acceptors are in `quorate_paxos::partition`.
//!
//! | Step | Decision | Module |
//! |---|---|---|
//! | | The order of the requests, and which of them wait for a lock | [`queue`] |
//! | | Which requests share a round, and what it reads | [`batch`] |
//! | | The ballot, the order of the replicas, and the reaction to a failed round | [`leader`] |
//! | | Which steps of transactions their coordinator leads itself | [`stand_in`] |
//! | | Which steps of transactions skip the prepare phase | [`continuation`] |
//! | C4 | Which replicas to ask for a promise, and when to ask more | [`prepare`] |
//! | C4 | Whether the replicas agree on the rows that they have summarized | [`extracts`] |
//! | C5 | The outcome of each request | [`evaluate`] |
//! | C5 | The effect of the steps of transactions | [`steps`] |
//! | C5 | Which earlier changes the round re-proposes | [`reproposal`] |
//! | C6, C7 | Which replicas apply the proposal at once, and when it is chosen | [`accept`] |
//! | C8 | The answer to a request, however its rounds end | [`RequestState`] |

pub mod accept;
pub mod batch;
pub mod continuation;
mod error;
pub mod evaluate;
pub mod extracts;
pub mod leader;
mod outcomes;
pub mod prepare;
mod promises;
pub mod queue;
mod redate;
pub mod reproposal;
mod request;
mod results;
pub mod stand_in;
pub mod steps;
#[cfg(test)]
mod test_support;
mod voters;

pub use error::{LOW_MEMORY, OVER_BUDGET, RoundError};
pub use outcomes::OutcomeCache;
pub use promises::{Promises, ReplicaPromise, RequestStatus};
pub use request::{RequestState, STEPS_BEFORE_PROPOSAL};
pub use results::ResultCache;
pub use voters::Voters;

/// The largest time that a ballot may have, in microseconds.
const MICROS_MAX: u64 = i64::MAX as u64 - (1 << 32);

/// Converts a number of replicas to the type in which it is reported.
fn replica_count(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
