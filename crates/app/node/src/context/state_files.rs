//! The catalogue of the node's small durable files, and their loader.
//!
//! The module that uses a file encodes and decodes it. `docs/formats/state-files.md` describes them all, and a test
//! compares that page with this catalogue.

#[cfg(test)]
mod tests;

use super::world::{BlobError, World};
use bytes::Bytes;

/// A file that the [`World`] stores as a blob.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StateFile {
    pub(crate) name: &'static str,
    if_unreadable: Fallback,
}

/// The response to a file that cannot be read or decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fallback {
    /// No other value is safe, so the error ends the node's start.
    RefuseToStart,
    /// The loader logs the consequence, and the caller carries it out.
    Warn {
        contents: &'static str,
        consequence: &'static str,
    },
}

impl StateFile {
    /// Reads and decodes the file. Returns `None` if it was never written.
    ///
    /// # Errors
    /// The file cannot be read, or `decode` returns `None`. If the node can run without the file, the error has
    /// been logged.
    pub(crate) fn load<T>(
        self,
        world: &impl World,
        decode: impl FnOnce(Bytes) -> Option<T>,
    ) -> Result<Option<T>, BlobError> {
        self.load_from(|name| world.load_blob(name), decode)
    }

    /// Like [`Self::load`], for callers that run before there is a [`World`].
    pub(crate) fn load_from<T>(
        self,
        load_blob: impl FnOnce(&str) -> Result<Option<Bytes>, BlobError>,
        decode: impl FnOnce(Bytes) -> Option<T>,
    ) -> Result<Option<T>, BlobError> {
        let loaded = load_blob(self.name).and_then(|stored| match stored.map(decode) {
            Some(None) => Err(BlobError::read(self.name, "its contents are corrupt")),
            decoded => Ok(decoded.flatten()),
        });
        loaded.inspect_err(|error| self.report(error))
    }

    fn report(self, error: &BlobError) {
        if let Fallback::Warn {
            contents,
            consequence,
        } = self.if_unreadable
        {
            tracing::warn!(%error, "failed to read {contents}; {consequence}");
        }
    }
}

const fn required(name: &'static str) -> StateFile {
    StateFile {
        name,
        if_unreadable: Fallback::RefuseToStart,
    }
}

const fn with_warning(
    name: &'static str,
    contents: &'static str,
    consequence: &'static str,
) -> StateFile {
    StateFile {
        name,
        if_unreadable: Fallback::Warn {
            contents,
            consequence,
        },
    }
}

/// Defines a constant for each file, and the list of all of them for tests.
macro_rules! catalogue {
    ($($constant:ident = $file:expr;)*) => {
        $(pub(crate) const $constant: StateFile = $file;)*

        #[cfg(test)]
        pub(crate) const ALL: &[StateFile] = &[$($constant),*];
    };
}

catalogue! {
    METADATA_STATE = required("metadata-state");
    METADATA_LOG = required("metadata-log");
    GENERATION = required("generation");
    PROMISES = required("promises");
    OUTCOMES = required("outcomes");
    WATERMARKS = required("proofs");
    COUNTER_SHARD = required("counter-shard");
    KEY_HORIZON = with_warning(
        "key-horizon",
        "the time of the latest idempotency key",
        "after a crash, counter updates with a key are refused for ten seconds",
    );
    MOVEMENT = with_warning(
        "movement",
        "the record of cleared ranges",
        "this node can neither gain ranges nor clean up, and cannot start during a range movement",
    );
    FENCE = with_warning(
        "fence",
        "the fence",
        "this node is fenced, and does not serve level ONE",
    );
    LINEAGE = with_warning(
        "lineage",
        "the progress of earlier runs",
        "this node is fenced as soon as a peer reports an earlier run",
    );
    PEER_PROGRESS = with_warning(
        "peer-progress",
        "the peers' progress",
        "a restored peer may go undetected",
    );
    LEAVING = with_warning(
        "leaving",
        "the stage of this node's departure",
        "the data directory must be emptied by hand before the node can join again",
    );
    COPIED = with_warning(
        "copied",
        "the saved streaming progress",
        "streaming restarts from the beginning",
    );
    LAG = with_warning(
        "lag",
        "the replica lag state",
        "the last stop counts as unclean, and bounded reads use more replicas until a repair",
    );
    RUN_CLOCKS = with_warning(
        "run-clocks",
        "the clocks of session tokens",
        "the peers supply them",
    );
    LOSSES = with_warning(
        "losses",
        "the record of data losses",
        "`quorate admin verify` will report every table",
    );
    EVENTS = with_warning(
        "events",
        "the event history",
        "this node starts a new one",
    );
    HISTORY = with_warning(
        "history",
        "the time series",
        "the charts lack the time before this start",
    );
    RECENT_HISTORY = with_warning(
        "history-recent",
        "the newest samples of the time series",
        "the charts may lack the last minutes before this start",
    );
    STATEMENTS = with_warning(
        "statements",
        "the statement history",
        "this node starts a new one",
    );
    REPAIRED = with_warning(
        "repaired",
        "the time of the last repair",
        "recovery from a fence treats that time as unknown",
    );
    REPAIR_CHECKPOINTS = with_warning(
        "repair-checkpoints",
        "the repair checkpoints",
        "the next repair takes longer",
    );
    SWEEPS = with_warning(
        "sweeps",
        "the schedule of tombstone GC",
        "this node starts a new one",
    );
    MARKERS = with_warning(
        "markers",
        "the state of the markers of transactions",
        "the transactional tables are scanned for locks",
    );
    FEED_LOSSES = with_warning(
        "feed-losses",
        "the losses of unpublished changes",
        "every change feed reports a possible loss",
    );
    FEED_SYNC = with_warning(
        "feed-sync",
        "the last run's sync mode",
        "change feeds assume periodic sync",
    );
    ARCHIVE = with_warning(
        "archive",
        "the position of the commit log archive",
        "the archive has a gap",
    );
    VOLUME = with_warning(
        "volume",
        "the identity of the volume",
        "the current volume counts as the first one",
    );
    BACKUP_PARTS = with_warning(
        "backup-parts",
        "the progress of a backup",
        "some of its work is repeated",
    );
    RESTORE = with_warning(
        "restore",
        "the progress of a restore",
        "this node repeats its share",
    );
}
