//! Bugs that tests inject to verify that the checkers detect them. A normal run has none.
//!
//! `--inject` selects a bug at the start of a run. Most bugs are in the simulated engine or network. The others
//! use a [`ProtocolBug`] to switch a rule off in the nodes themselves.

use clap::ValueEnum;
use quorate_types::ProtocolBug;

/// An injected bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum InjectedBug {
    /// The engine acknowledges writes before they are durable.
    AckBeforeSync,
    /// Hints are lost at restart.
    DropHints,
    /// Tombstones are purged immediately, regardless of gc_grace.
    PurgeEarly,
    /// Reads do not repair stale replicas, because the tables disable read repair.
    SkipReadRepair,
    /// One replica's acknowledgement counts twice, because the network misroutes a write.
    CountReplicaTwice,
    /// A node continues its counter shards after an undetected loss.
    KeepShardId,
    /// A leader does not record the idempotency key of a peer's counter update.
    #[value(alias = "forget-operations")]
    DropIdempotencyKeys,
    /// Paxos promises are lost at restart.
    #[value(alias = "forget-promises")]
    LosePromises,
    /// The engine accepts writes that were planned before their table was truncated.
    TakeOldPlans,
    /// A node repeats a truncation at restart.
    TruncateAgain,
    /// Nodes that gain ranges receive no data, from either streaming or repair.
    LoseRanges,
    /// Replicas report no writes, so repair skips a range although it was written.
    OverlookWrites,
    /// The change journal omits some partitions.
    JournalDropsEntry,
    /// Nodes keep the rows of ranges that they lose, or gain again.
    KeepRanges,
    /// Writes that were planned before a movement are accepted after it.
    ServeOldWrites,
    /// Reads that were planned before a movement are answered after it.
    ServeOldReads,
    /// A repair watermark is set while a replica is down.
    #[value(alias = "prove-without-all")]
    WatermarkWithoutAll,
    /// A watermark covers deletions up to the time of its repair, instead of gc_grace earlier.
    #[value(alias = "prove-without-grace")]
    WatermarkWithoutGrace,
    /// A watermark takes effect without a delay.
    #[value(alias = "prove-at-once")]
    WatermarkWithoutDelay,
    /// Reads omit tombstones that no watermark covers.
    ReadByAge,
    /// Read repairs of any age are accepted.
    TakeLateRepairs,
    /// Hints of any age are accepted.
    TakeLateHints,
    /// A repair advances the watermark without deciding the open Paxos proposals.
    RepairSkipsProposals,
    /// Paxos rounds and their commits write data that is older than the repair watermark.
    WriteBelowWatermark,
    /// Only rows that satisfy all predicates count as candidates.
    #[value(alias = "two-tests-select")]
    FilterBeforeMerge,
    /// When index candidates differ, those of some replicas are not read.
    #[value(alias = "skip-gather")]
    SkipIndexCandidates,
    /// A stale view entry is deleted at the current time instead of its own timestamp.
    #[value(alias = "clean-pointers-now")]
    DeleteViewEntriesNow,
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
    /// Nodes send no probes, so requests avoid a silent node only once it is marked down.
    SkipProbes,
    /// A node that restarts loses the clocks that session tokens name.
    ForgetRunClocks,
    /// TRUNCATE does not pause writes first.
    SkipTruncatePreparation,
    /// A node does not notice that its peers follow a clone of it.
    IgnoreClone,
    /// A node does not report that its disk is full.
    HideFullDisk,
    /// Hints for view entries expire like those for rows.
    ExpireViewHints,
    /// A metadata replica is replaced only if it is down, never to cover more datacenters.
    KeepMetadataReplicas,
    /// A node that adopts another metadata history keeps its records of a movement in the discarded one.
    KeepForkedMovement,
    /// A backup reads only the replica that uploads the range.
    BackUpOneReplica,
    /// A restore from a snapshot does not repair the imported tables.
    SkipRestoreRepair,
    /// Tombstones are purged from a staging table before it is repaired.
    PurgeInStaging,
    /// A manifest is written although the upload of some of its data failed.
    ManifestWithoutData,
    /// An automatic snapshot is exported after the truncation.
    ExportAfterTruncation,
    /// A new node does not apply the writes that it diverted while streaming.
    SkipDrain,
    /// The commit log dates writes one second early, so a point-in-time restore includes later ones.
    DateWritesEarly,
    /// The archive leaves out mutations.
    ArchiveNoWrites,
    /// The archive is flushed only once, although a node has begun a new run meanwhile.
    FlushArchiveOnce,
    /// A coordinator keeps to the usual leader of a partition, although that cannot reach a majority.
    KeepUsualLeader,
    /// A replica acknowledges a write without storing it.
    DropAcknowledgedWrite,
    /// A receipt counts the replicas of all datacenters towards the quorum of one datacenter.
    CountAllDatacenters,
    /// A receipt ignores the pending layout of a movement.
    IgnoreOneLayout,
    /// A write that was sent to a replica is reported as `failed`.
    FailedAfterSend,
    /// A write stops being pending when its client is answered.
    PendingEndsAtAnswer,
    /// A forwarder sends no copies, and the replicas that wait for them acknowledge the write.
    ForwarderLosesWrite,
    /// A coordinator confirms a barrier although it holds hints for the replica.
    BarrierIgnoresHints,
    /// A delivery watermark is the time of the barrier's reply instead of its request.
    WatermarkAtReply,
    /// An unclean restart opens no gap.
    RestartUnnoticed,
    /// A replica uses a barrier reply before it has the reply's epoch.
    BarrierIgnoresEpoch,
    /// A repair that began before a gap closes it.
    OldRepairClosesGap,
    /// A replica takes its lag after it has read the rows.
    LagAfterRows,
    /// A bounded read relies on a new minimum write level before the range has been repaired.
    TrustMinimumEarly,
    /// An adaptive read may always miss its bound.
    EndlessBudget,
    /// A read replaces the session's replica sets instead of adding to them.
    ReplaceSessionSets,
    /// A session relies on a replica that may have lost its unsynced commit log.
    TrustUnsyncedHolder,
    /// Staleness samples leave out the replicas that got a hint.
    SamplesOmitHinted,
    /// Verification reports a range with a gap as delivered.
    GapReportedDelivered,
    /// A write counts as superseded by a write with the same timestamp, such as its own retry.
    RetrySupersedesItself,
    /// Post-streaming repair, LWT reads, backups and TRUNCATE use majorities instead of the table's quorum sizes.
    MajoritiesForQuorums,
    /// A transaction does not keep the locks of the partitions that it only reads.
    NoReadLocks,
    /// A serial read does not wait for a lock that will write.
    ReadPassesLock,
    /// An LWT or a single-partition transaction does not wait for a lock.
    LwtPassesLock,
    /// Resolving an attempt does not raise the abort bound.
    NoAbortBound,
    /// A transaction is acknowledged before its secondary partitions are written.
    AnswerBeforeFinish,
    /// A read-only transaction reads its partitions only once.
    NoValidation,
    /// Locks are released after an unanswered commit, without resolving it.
    ReleaseOnUnknown,
    /// A commit record is dropped although a secondary partition has not acknowledged its write.
    ForgetBeforeFinish,
    /// Tombstone GC purges Paxos state that has a lock or a commit record.
    PurgeLocks,
    /// A drain does not wait for locks and commit records.
    SkipTransactionDrain,
    /// A round re-proposes the rows of an undecided change without its lock and commit records.
    ReproposalDropsTransactions,
    /// A point-in-time restore does not apply the mutations in commit records.
    ReplayIgnoresRecords,
    /// A backup reads the live rows of transactional tables.
    BackupReadsLiveTables,
    /// An append does not check the head of its stream.
    UnconditionalAppend,
    /// An undecided proposal puts its changes into the outbox.
    OutboxOnAccept,
    /// A round re-proposes the rows of an undecided proposal without its changes.
    UndecidedWithoutChanges,
    /// A round re-proposes the rows of a decided proposal without its changes.
    DecidedWithoutChanges,
    /// A sequencer releases changes after an append that has failed.
    ReleaseUnpublished,
    /// A sequencer ignores the changes before its previous horizon.
    PullAfterLastId,
    /// A sequencer collects changes however recent they are.
    NoHorizon,
    /// TRUNCATE does not wait for the outboxes to be empty.
    TruncateWithOutbox,
    /// A write that is planned again after a TRUNCATE keeps its change ID.
    KeepIdAcrossTruncate,
    /// A leader acknowledges an LWT that it has applied after confirming an empty outbox to a TRUNCATE.
    AcknowledgeAfterDrain,
    /// A replica acknowledges a write that it has queued after confirming an empty outbox to a TRUNCATE.
    QueueAfterDrain,
    /// A leader acknowledges an LWT that it finds applied while a TRUNCATE may discard its change.
    FindAppliedAfterDrain,
    /// A sequencer uses the page of a replica that has newer metadata.
    IgnoreNewerEpoch,
    /// A node leaves the cluster without handing over its outboxes.
    LeaveWithOutbox,
    /// A sequencer asks only the current replicas of its stream.
    PullFromReplicasOnly,
    /// A consumer of a feed skips the segments that a replica lacks.
    SkipHole,
    /// A sequencer does not read the change IDs in the log.
    IdsOnlyInMemory,
    /// A consumer of a feed skips the segments that have expired.
    SkipExpired,
    /// The current rows of a change are delivered although they lack the change.
    RowsWithoutWriteBack,
    /// A time window of a feed is answered before the log reaches its end.
    WindowBeyondHead,
    /// A release removes all changes up to an ID, instead of the named ones.
    ReleaseByTime,
    /// The replay of the commit log does not restore the outboxes.
    SkipOutboxReplay,
    /// The cleanup after a movement deletes the outboxes.
    CleanupEmptiesOutbox,
}

impl InjectedBug {
    /// Returns the switch that injects this bug into the nodes' own code, if there is one.
    pub(crate) const fn in_protocol(self) -> Option<ProtocolBug> {
        match self {
            Self::KeepForkedMovement => Some(ProtocolBug::KeepForkedMovement),
            Self::FlushArchiveOnce => Some(ProtocolBug::FlushArchiveOnce),
            Self::KeepUsualLeader => Some(ProtocolBug::KeepUsualLeader),
            Self::RepairSkipsProposals => Some(ProtocolBug::RepairSkipsProposals),
            Self::WriteBelowWatermark => Some(ProtocolBug::WriteBelowWatermark),
            _ if self.concerns_feeds() => self.in_feeds(),
            _ if self.concerns_transactions() => self.in_transactions(),
            _ => self.in_receipts(),
        }
    }

    const fn in_receipts(self) -> Option<ProtocolBug> {
        Some(match self {
            Self::CountAllDatacenters => ProtocolBug::CountAllDatacenters,
            Self::IgnoreOneLayout => ProtocolBug::IgnoreOneLayout,
            Self::FailedAfterSend => ProtocolBug::FailedAfterSend,
            Self::PendingEndsAtAnswer => ProtocolBug::PendingEndsAtAnswer,
            Self::ForwarderLosesWrite => ProtocolBug::ForwarderLosesWrite,
            Self::BarrierIgnoresHints => ProtocolBug::BarrierIgnoresHints,
            Self::WatermarkAtReply => ProtocolBug::WatermarkAtReply,
            Self::RestartUnnoticed => ProtocolBug::RestartUnnoticed,
            Self::BarrierIgnoresEpoch => ProtocolBug::BarrierIgnoresEpoch,
            Self::JournalDropsEntry => ProtocolBug::JournalDropsEntry,
            Self::OldRepairClosesGap => ProtocolBug::OldRepairClosesGap,
            Self::LagAfterRows => ProtocolBug::LagAfterRows,
            Self::TrustMinimumEarly => ProtocolBug::TrustMinimumEarly,
            Self::EndlessBudget => ProtocolBug::EndlessBudget,
            Self::ReplaceSessionSets => ProtocolBug::ReplaceSessionSets,
            Self::TrustUnsyncedHolder => ProtocolBug::TrustUnsyncedHolder,
            Self::SamplesOmitHinted => ProtocolBug::SamplesOmitHinted,
            Self::GapReportedDelivered => ProtocolBug::GapReportedDelivered,
            Self::RetrySupersedesItself => ProtocolBug::RetrySupersedesItself,
            Self::MajoritiesForQuorums => ProtocolBug::MajoritiesForQuorums,
            _ => return None,
        })
    }

    const fn in_transactions(self) -> Option<ProtocolBug> {
        Some(match self {
            Self::NoReadLocks => ProtocolBug::NoReadLocks,
            Self::ReadPassesLock => ProtocolBug::ReadPassesLock,
            Self::LwtPassesLock => ProtocolBug::LwtPassesLock,
            Self::NoAbortBound => ProtocolBug::NoAbortBound,
            Self::AnswerBeforeFinish => ProtocolBug::AnswerBeforeFinish,
            Self::NoValidation => ProtocolBug::NoValidation,
            Self::ReleaseOnUnknown => ProtocolBug::ReleaseOnUnknown,
            Self::ForgetBeforeFinish => ProtocolBug::ForgetBeforeFinish,
            Self::PurgeLocks => ProtocolBug::PurgeLocks,
            Self::SkipTransactionDrain => ProtocolBug::SkipDrain,
            Self::ReproposalDropsTransactions => ProtocolBug::ReproposalDropsTransactions,
            Self::ReplayIgnoresRecords => ProtocolBug::ReplayIgnoresRecords,
            Self::BackupReadsLiveTables => ProtocolBug::BackupReadsLiveTables,
            _ => return None,
        })
    }

    const fn in_feeds(self) -> Option<ProtocolBug> {
        Some(match self {
            Self::UnconditionalAppend => ProtocolBug::UnconditionalAppend,
            Self::OutboxOnAccept => ProtocolBug::OutboxOnAccept,
            Self::UndecidedWithoutChanges => ProtocolBug::UndecidedWithoutChanges,
            Self::DecidedWithoutChanges => ProtocolBug::DecidedWithoutChanges,
            Self::ReleaseUnpublished => ProtocolBug::ReleaseUnpublished,
            Self::PullAfterLastId => ProtocolBug::PullAfterLastId,
            Self::NoHorizon => ProtocolBug::NoHorizon,
            Self::TruncateWithOutbox => ProtocolBug::TruncateWithOutbox,
            Self::KeepIdAcrossTruncate => ProtocolBug::KeepIdAcrossTruncate,
            Self::AcknowledgeAfterDrain => ProtocolBug::AcknowledgeAfterDrain,
            Self::QueueAfterDrain => ProtocolBug::QueueAfterDrain,
            Self::FindAppliedAfterDrain => ProtocolBug::FindAppliedAfterDrain,
            Self::IgnoreNewerEpoch => ProtocolBug::IgnoreNewerEpoch,
            Self::LeaveWithOutbox => ProtocolBug::LeaveWithOutbox,
            Self::IgnoreClone => ProtocolBug::IgnoreClone,
            Self::PullFromReplicasOnly => ProtocolBug::PullFromReplicasOnly,
            Self::SkipHole => ProtocolBug::SkipHole,
            Self::IdsOnlyInMemory => ProtocolBug::IdsOnlyInMemory,
            Self::SkipExpired => ProtocolBug::SkipExpired,
            Self::RowsWithoutWriteBack => ProtocolBug::RowsWithoutWriteBack,
            Self::WindowBeyondHead => ProtocolBug::WindowBeyondHead,
            _ => return None,
        })
    }

    /// Returns whether only the feed workload can detect the bug.
    pub(crate) const fn concerns_feeds(self) -> bool {
        self.in_feeds().is_some()
            || matches!(
                self,
                Self::ReleaseByTime | Self::SkipOutboxReplay | Self::CleanupEmptiesOutbox
            )
    }

    /// Returns whether only the transaction workloads can detect the bug.
    pub(crate) const fn concerns_transactions(self) -> bool {
        self.in_transactions().is_some()
    }

    /// Returns whether the bug tests the receipt checker.
    pub(crate) const fn concerns_receipts(self) -> bool {
        self.in_receipts().is_some() || matches!(self, Self::DropAcknowledgedWrite)
    }

    /// Returns whether the bug keeps nodes from finding out that they have lost writes.
    pub(crate) const fn hides_losses(bug: Option<Self>) -> bool {
        matches!(bug, Some(Self::IgnoreLostWrites | Self::KeepShardId))
    }
}
