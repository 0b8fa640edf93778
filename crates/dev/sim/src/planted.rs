//! Bugs that tests inject to verify that the checkers detect them. A normal run has none.
//!
//! `--plant` selects a bug at the start of a run. The engine's bugs can also be enabled by the cargo feature
//! of the same name. The features named like [`PlantedBug::SkipReadRepair`] and
//! [`PlantedBug::CountReplicaTwice`] change the coordinator itself, whereas the variants here only imitate
//! those bugs.

use clap::ValueEnum;

/// An injected bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum PlantedBug {
    /// The engine acknowledges writes before they are durable.
    AckBeforeSync,
    /// Hints are forgotten when a node starts.
    DropHints,
    /// Sweeps purge every tombstone at once, whatever gc_grace says.
    PurgeEarly,
    /// Reads do not repair what they find different: the tables say so.
    SkipReadRepair,
    /// A replica's acknowledgement counts for another one too: the network asks the wrong one.
    CountReplicaTwice,
    /// A node goes on with its shards of counters after a loss that nothing detects.
    KeepShardId,
    /// A leader does not note the name of what it counts for a peer.
    ForgetOperations,
    /// A node that starts again forgets what it has promised to conditional requests.
    ForgetPromises,
    /// The engine takes writes that were planned before their table was truncated.
    TakeOldPlans,
    /// A node that starts again empties once more what was truncated before.
    TruncateAgain,
    /// Nodes that gain ranges find nothing there: neither when they copy it nor when it is compared.
    LoseRanges,
    /// Replicas say that nothing was written, and are taken for equal as they were.
    OverlookWrites,
    /// Nodes keep the rows of ranges that they lose, or gain again.
    KeepRanges,
    /// Writes that were planned before a movement are taken after it.
    ServeOldWrites,
    /// Reads that were planned before a movement are answered after it.
    ServeOldReads,
    /// Replicas are taken for equal although one of them was not there.
    ProveWithoutAll,
    /// A proof covers deletions up to the second of its comparison, not those gc_grace before.
    ProveWithoutGrace,
    /// A proof is in force as soon as it comes.
    ProveAtOnce,
    /// Reads leave out deletions that nothing has proved.
    ReadByAge,
    /// What a read repairs is taken however long ago it was read.
    TakeLateRepairs,
    /// Hints are taken however old they are.
    TakeLateHints,
    /// Replicas take for candidates only the rows that pass all tests.
    TwoTestsSelect,
    /// Where candidates differ, not those of all replicas are read: some name none.
    SkipGather,
    /// A stale pointer of a view is deleted at the present time, not at its own timestamp.
    CleanPointersNow,
    /// A node that has lost writes is not fenced.
    IgnoreLostWrites,
    /// A restored node keeps rows whose tombstones the other replicas have purged.
    KeepOutdatedRows,
    /// A node does not compare its clock with those of its peers.
    TrustOwnClock,
    /// A counter leader does not fetch the tombstones that it missed.
    SkipCounterCatchUp,
    /// A node does not rebuild a table that has a corrupt file.
    HideCorruptFile,
    /// A node does not report that its disk has stalled.
    HideStalledDisk,
    /// TRUNCATE does not pause writes first.
    SkipTruncatePreparation,
    /// A node does not notice that its peers follow a clone of it.
    IgnoreClone,
}

impl PlantedBug {
    /// Returns whether the bug keeps nodes from finding out that they have lost writes.
    pub(crate) const fn hides_losses(bug: Option<Self>) -> bool {
        matches!(bug, Some(Self::IgnoreLostWrites | Self::KeepShardId))
    }

    /// Returns the engine bug that the cargo features enable, if any.
    pub const fn of_features() -> Option<Self> {
        if cfg!(feature = "planted-ack-before-sync") {
            Some(Self::AckBeforeSync)
        } else if cfg!(feature = "planted-drop-hints") {
            Some(Self::DropHints)
        } else if cfg!(feature = "planted-purge-early") {
            Some(Self::PurgeEarly)
        } else {
            None
        }
    }
}
