//! The decisions of the Paxos rounds that execute lightweight transactions (LWTs).

mod outcomes;
mod promises;

pub use outcomes::OutcomeCache;
pub use promises::{Known, Promised, Promises};
