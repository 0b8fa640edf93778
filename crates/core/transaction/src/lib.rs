//! Transactions across partitions: two-phase locking in the Paxos state of each partition.
//!
//! A transaction locks all its partitions but the last, the *primary*. One Paxos round there evaluates and commits it,
//! and stores the writes of the other partitions, the *secondaries*, in a *commit record*. Any node can finish the
//! transaction from that record.
//!
//! ```text
//!   Lock each secondary ──▶ Commit at the primary ──▶ Finish each secondary ──▶ answer ──▶ Forget the record
//!                                  └── no answer ──▶ Resolve ──▶ a record: Finish · none: release, and try again
//! ```
//!
//! [`Coordinator`] runs a client's transaction, and [`Resolver`] ends an attempt whose coordinator has stopped. Both
//! return the steps to send and take the replies; `TransactionService` in `quorate-node` sends them. The effect of each
//! step on a partition is in `quorate_lwt::steps`.
//!
//! # Invariants
//!
//! * **TC1** An attempt's Commit is sent to one leader, once. All other steps may be repeated.
//! * **TC2** Locks are released without their writes only if the Commit cannot succeed: it was never sent, was refused,
//!   or is below the abort bound.
//! * **TC3** A missing record does not prove an abort, because another node may have finished the transaction. The
//!   next attempt keeps the request ID, and so finds an earlier success.
//! * **TC4** A step has a later ballot than the steps that it depends on. A continuation has no ballot time of its
//!   own, and counts as simultaneous with the Commit.
//! * **TC5** Locks are awaited in the order of the partitions, so there is no deadlock.
//! * **TC6** An attempt is repeated if a value expires before it is evaluated, and that changes its outcome. Another
//!   transaction may have acted on that expiry meanwhile.
//! * **TC7** A partition whose ballots are far in the future is exempt from TC4. Its write has a timestamp of its own,
//!   later than its lock, and no other partition inherits that time.

mod call;
mod coordinator;
pub mod limits;
mod markers;
mod resolver;
mod rows;
#[cfg(test)]
mod tests;

pub use call::{Call, Failure, Replies, Reply};
pub use coordinator::{Action, Coordinator, Member, Outcome, time_of_retry};
pub use markers::{Cleanup, Marker, MarkerCopy, MarkerSet};
pub use resolver::Resolver;
pub use rows::decode_rows;
