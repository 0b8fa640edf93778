//! Writes schema changes to the commit log while it is archived. This dates them by the same clock as the writes, and keeps
//! them across a crash.

use crate::World;
use crate::context::NodeContext;
use quorate_cluster::Metadata;
use quorate_engine::prelude::*;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The part that the commit log plays in backups of the schema.
pub(crate) struct CatalogLog<W: World> {
    context: Arc<NodeContext<W>>,
    /// Whether a schema change is missing from the commit log, so that the archive has a gap.
    lacks_catalog: AtomicBool,
    holds_tombstones: AtomicBool,
}

impl<W: World> CatalogLog<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Self {
        Self {
            context: context.clone(),
            lacks_catalog: AtomicBool::new(false),
            holds_tombstones: AtomicBool::new(false),
        }
    }

    /// Returns whether a backup holds the tombstones. This is set before its start is logged, and so before the metadata
    /// shows it.
    pub(crate) fn holds_tombstones(&self) -> bool {
        self.holds_tombstones.load(Ordering::SeqCst)
    }

    /// Logs the catalog of metadata that is about to be published. A failure must not delay that.
    pub(super) async fn log_changed_catalog(&self, metadata: &Metadata) {
        // OV2: a write that follows the start of a backup in the log must not lose its tombstone.
        self.holds_tombstones
            .store(metadata.backups.holds_tombstones(), Ordering::SeqCst);
        if metadata.needs_archive_catalog(&self.context.current_metadata())
            && let Err(error) = self
                .context
                .engine()
                .log_catalog(metadata.archive_catalog().encode())
                .await
        {
            tracing::warn!(%error, "failed to write the schema to the commit log for the archive");
            self.lacks_catalog.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether a catalog could not be logged since the last call.
    pub(crate) fn take_missing_catalog(&self) -> bool {
        self.lacks_catalog.swap(false, Ordering::Relaxed)
    }
}
