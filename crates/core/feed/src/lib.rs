//! The logic of change feeds (`docs/decisions/0081-change-feed.md`).
//!
//! 1. A replica stores each change in an *outbox*, atomically with the write ([`quorate_data::outbox`]).
//! 2. The *sequencer* of a stream merges pages of all outboxes into a batch ([`Collector`]), removes the changes that
//!    are in the log, and appends the others with a compare-and-swap on the stream's *head* ([`Appender`]).
//! 3. A consumer follows the *segments* of that log ([`Follower`]) from its [`Cursor`].
//!
//! # Invariants
//!
//! * **CF2** A change leaves an outbox only when it is in the decided log, or was made obsolete by a TRUNCATE.
//! * **CF3** An append succeeds only on the head against which its change IDs were checked.
//! * **CF4** A batch includes every unpublished change that a quorum held before the batch's horizon.
//! * **CF5** A consumer gets only the segment that continues its cursor.
//! * **CF6** The feed time of a stream increases with every append.
//! * **CF7** The log keeps the ID of a change until no node has a copy of that change ([`Survey`]).
//! * **CF8** No two members of a named consumer hold the same stream ([`Group`]).
//! * **CF9** Only a reset moves the acknowledged position of a stream back.

mod appender;
pub mod change_entries;
mod collector;
mod cursor;
mod drain;
mod error;
mod follower;
mod group;
pub mod hold;
pub mod log;
mod message;
mod page_budget;
mod registry;
mod repairs;
pub mod stub;
mod succession;
mod survey;
mod takeover;
mod wakeups;

pub use appender::{Append, AppendContext, Appender};
pub use collector::{Batch, Collector};
pub use cursor::{Cursor, Rescan, Resume, SealedCursor, Start};
pub use drain::Drain;
pub use error::FeedError;
pub use follower::{Follower, Next};
pub use group::{Assignment, Group, MemberSync, check_name};
pub use log::{Head, Place, Record, Segment, Truncation};
pub use message::{Announcement, Extension, Offer, Pull, Reply, Request};
pub use page_budget::PageBudget;
pub use quorate_data::change::{ChangeId, TransactionTag};
pub use registry::Registry;
pub use repairs::Repairs;
pub use succession::Succession;
pub use survey::Survey;
pub use takeover::Takeover;
pub use wakeups::{Holders, Wakeups};

#[cfg(test)]
mod tests;
