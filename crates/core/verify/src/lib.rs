//! Verification: checks that reads included the writes that their receipts promised.
//!
//! The receipt of a single-row request carries a [`RowRecord`]: the request's times, and the timestamps of the
//! [`Cells`] that it wrote or saw. An [`Operation`] is such a record with the receipt's guarantees, and the [`Checker`]
//! judges any set of operations. [`Superseded`] applies the same comparison of timestamps to a write that has just
//! arrived at a replica, and [`RangeStatus`] is the verdict of `quorate admin verify` on a token range.

mod cells;
mod checker;
mod history;
mod losses;
pub mod message;
mod operation;
mod range_status;
mod record;
mod sampling;
mod superseded;

#[cfg(test)]
mod test_support;

pub use cells::Cells;
pub use checker::Checker;
pub use history::{HistoryPage, Sample, SampledHistory};
pub use losses::Losses;
pub use operation::{Claim, Operation, SessionOrder};
pub use quorate_types::history::{Report, StaleReads, Violation};
pub use range_status::{Cause, Obstacle, RangeStatus};
pub use record::{Fingerprint, Kind, RowKey, RowRecord, purge_horizon};
pub use sampling::{RateLimit, is_sampled};
pub use superseded::Superseded;
