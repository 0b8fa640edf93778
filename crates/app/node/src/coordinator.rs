//! The coordinator layer: replicated reads and writes, hinted handoff and the batch log.

pub(crate) mod batch_log;
pub(crate) mod hint_dispatcher;
pub(crate) mod hints;
mod late_writes;
pub(crate) mod read_path;
pub(crate) mod recorder;
pub(crate) mod replica_faults;
pub(crate) mod row_limit;
mod sampling;
pub(crate) mod session;
pub(crate) mod view_entries;
pub(crate) mod write_path;
