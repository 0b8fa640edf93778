//! The messages about change journals.

use quorate_engine::journal::{ChangePage, Visit};
use quorate_repair::{Checkpoint, JournalState};
use quorate_types::{TableId, TokenRange};
use std::collections::BTreeMap;

/// A request to a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JournalQuery {
    /// Asks for its lag and cursor in each table.
    States(Vec<TableId>),
    /// Asks for its checkpoints that cover a range.
    Checkpoints(TableId, TokenRange),
    /// Asks for the first page of the changes in a range since a visit.
    Changes(TableId, TokenRange, Visit),
    /// Asks it to keep checkpoints.
    Record(Vec<Checkpoint>),
}

/// The answer to a [`JournalQuery`], in the field of the same name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JournalReply {
    /// The state of each table that has a usable journal.
    pub states: BTreeMap<TableId, JournalState>,
    /// The checkpoints.
    pub checkpoints: Vec<Checkpoint>,
    /// The page, unless the visit is invalid.
    pub changes: Option<ChangePage>,
}
