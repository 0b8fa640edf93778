//! The responsibilities of an [`Engine`](crate::Engine), one trait for each.

mod health;
mod hints;
mod journals;
mod log_tail;
mod maintenance;
mod rows;
mod snapshots;
mod statistics;

pub use health::{DiskAdmission, Health};
pub use hints::{Hint, HintPosition, HintSummary, Hints};
pub use journals::{Journals, WriteMark};
pub use log_tail::LogTail;
pub use maintenance::{Maintenance, PurgePolicy, SweepReport};
pub use rows::Rows;
pub use snapshots::Snapshots;
pub use statistics::{IndexState, Statistics, TableStats};
