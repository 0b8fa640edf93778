//! The backup format (`docs/formats/backup.md`) and the decisions about backups that need no I/O.
//!
//! The rows of a table are cut into *chunks* of a few MiB, and chunks into *blocks* of a few KiB. A [`Part`] lists the
//! chunks of one token range, and a [`Manifest`] lists the parts of a complete backup. `quorate_repository` compresses,
//! encrypts and stores all of these.

pub mod base64_field;
pub mod blocks;
mod branch;
mod choice;
mod chunk;
mod coverage;
mod cursors;
mod damage;
mod expiry;
mod log_index;
mod log_object;
mod manifest;
mod overlap;
mod pack;
mod part;
mod patch;
mod patch_budget;
mod restarts;
mod retention;
mod succession;
mod summary;
mod transactions;
mod write_selector;

pub use branch::{Branch, continues_original, lineages_before_copies, lineages_of_originals};
pub use choice::{Choice, Layer, is_covered, replay_bases};
pub use chunk::{Chunk, ObjectRef, PackSlice};
pub use coverage::Coverage;
pub use cursors::PartCursors;
pub use damage::Damage;
pub use expiry::shift_expiry;
pub use log_index::{LogIndex, Period, restored_without_backup};
pub use log_object::{LogBuilder, LogContents, LogName, LogOrigin, LogPoint, REPLAY_MARGIN_SECS};
pub use manifest::{Header, Manifest, TableBackup, TableVersion};
pub use overlap::Overlap;
pub use pack::{PACK_BYTES, PACKED_CHUNK_BYTES_MAX};
pub use part::Part;
pub use patch::Patch;
pub use patch_budget::PatchBudget;
pub use quorate_cluster::{Lineage, Selection, Timeline, TimelineCause, TimelineId};
pub use restarts::{RESTART_GRACE_SECS, last_backups_before_restarts};
pub use retention::{InvalidRetention, Retention, last_backup_holding_log, log_needed_since};
pub use succession::{LaterBackup, later_backups};
pub use summary::{Summary, import_cluster_id};
pub use transactions::{
    InvalidLog, RelatedBackups, TransactionCut, close_paxos_state, cut_secs, is_partly_applied,
    partial_warning, rounding_warning, undecided_rows, unreplaced_warning,
};
pub use write_selector::WriteSelector;
