//! Remembers that this node's outboxes may have lost changes, until the metadata log records that.

use crate::World;
use crate::context::state_files;
use crate::context::world::BlobError;
use bytes::Bytes;
use quorate_data::field::Field;
use quorate_types::TableId;
use std::collections::BTreeSet;
use tokio::sync::Mutex;

#[derive(Default)]
pub(super) struct LossNotes {
    /// The losses that this run has noted, even if the disk is full. It is locked while the blob is used.
    losses: Mutex<Losses>,
}

/// Losses that the metadata log may not have recorded.
#[derive(Default)]
pub(super) struct Losses {
    pub(super) tables: BTreeSet<TableId>,
    /// Counts the calls of [`LossNotes::note_loss`].
    version: u64,
}

impl LossNotes {
    /// Durably notes that the outboxes of some tables may have lost changes.
    pub(super) async fn note_loss<W: World>(
        &self,
        world: &W,
        mut tables: BTreeSet<TableId>,
    ) -> Result<(), BlobError> {
        if tables.is_empty() {
            return Ok(());
        }
        let mut noted = self.losses.lock().await;
        noted.version += 1;
        noted.tables.extend(&tables);
        // An unreadable blob stands for all tables.
        let Some(earlier) = stored_losses(world) else {
            return Ok(());
        };
        tables.extend(earlier);
        world
            .persist_blob(
                state_files::FEED_LOSSES.name,
                Vec::from_iter(tables).to_bytes(),
            )
            .await
    }

    /// Returns the noted losses, or all tables with `feeds` if they are unreadable.
    pub(super) async fn unrecorded<W: World>(&self, world: &W, feeds: BTreeSet<TableId>) -> Losses {
        let noted = self.losses.lock().await;
        Losses {
            tables: &stored_losses(world).map_or(feeds, BTreeSet::from_iter) | &noted.tables,
            version: noted.version,
        }
    }

    /// Forgets losses that have been recorded, unless others were noted meanwhile.
    pub(super) async fn forget<W: World>(
        &self,
        world: &W,
        recorded: &Losses,
    ) -> Result<(), BlobError> {
        let mut noted = self.losses.lock().await;
        if noted.version == recorded.version {
            noted.tables.clear();
            world
                .persist_blob(state_files::FEED_LOSSES.name, Bytes::new())
                .await?;
        }
        Ok(())
    }
}

fn stored_losses<W: World>(world: &W) -> Option<Vec<TableId>> {
    let stored = state_files::FEED_LOSSES.load(world, |bytes| {
        if bytes.is_empty() {
            return Some(Vec::new());
        }
        Vec::<TableId>::parse(&bytes)
    });
    stored.ok().map(Option::unwrap_or_default)
}
