//! The durable record of this node's work on the current restore.
//!
//! ```text
//! attempt (8) · steps done (1) · backups done (4) · items done (4) · expired cells (8) · missing tables (16 each)
//! ```

use crate::World;
use crate::context::state_files;
use crate::context::world::BlobError;
use bytes::{Buf, BufMut, Bytes};
use quorate_types::{Epoch, TableId};
use std::collections::BTreeSet;
use uuid::Uuid;

/// The work that this node has made durable in one attempt of a restore.
#[derive(Debug, Clone, Default)]
pub(super) struct Checkpoint {
    attempt: Epoch,
    pub(super) steps_done: u8,
    /// The backups that have been loaded, in a restore from several.
    pub(super) sources_done: usize,
    /// The finished chunks or ranges of the next step or backup.
    pub(super) items_done: usize,
    pub(super) expired_cells: u64,
    /// The staging tables that this node could not import.
    pub(super) missing: BTreeSet<TableId>,
}

impl Checkpoint {
    /// Returns the checkpoint of an attempt. One that is unreadable or belongs to another attempt counts as no work.
    pub(super) fn load<W: World>(world: &W, attempt: Epoch) -> Self {
        let stored = state_files::RESTORE.load(world, Self::decode);
        stored
            .ok()
            .flatten()
            .filter(|stored| stored.attempt == attempt)
            .unwrap_or(Self {
                attempt,
                ..Self::default()
            })
    }

    fn decode(mut bytes: Bytes) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self::default());
        }
        Some(Self {
            attempt: Epoch(bytes.try_get_u64().ok()?),
            steps_done: bytes.try_get_u8().ok()?,
            sources_done: bytes.try_get_u32().ok()? as usize,
            items_done: bytes.try_get_u32().ok()? as usize,
            expired_cells: bytes.try_get_u64().ok()?,
            missing: bytes
                .as_chunks()
                .0
                .iter()
                .map(|id| TableId(Uuid::from_bytes(*id)))
                .collect(),
        })
    }

    pub(super) async fn persist<W: World>(&self, world: &W) -> Result<(), BlobError> {
        let mut bytes = Vec::new();
        bytes.put_u64(self.attempt.0);
        bytes.put_u8(self.steps_done);
        bytes.put_u32(self.sources_done as u32);
        bytes.put_u32(self.items_done as u32);
        bytes.put_u64(self.expired_cells);
        bytes.extend(self.missing.iter().flat_map(|table| table.0.into_bytes()));
        world
            .persist_blob(state_files::RESTORE.name, bytes.into())
            .await
    }
}

/// Erases the checkpoint after a loss of writes, which may have included rows of staging tables (**RS2**).
pub(crate) async fn invalidate_restore_checkpoint<W: World>(world: &W) -> Result<(), BlobError> {
    world
        .persist_blob(state_files::RESTORE.name, Bytes::new())
        .await
}
