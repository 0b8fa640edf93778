//! Deliberate protocol bugs, which tests and the simulator inject to show that their checks can fail.
//!
//! The switch exists only in builds with debug assertions. In a release build, [`ProtocolBug::is_injected`] is
//! the constant `false`, so the compiler removes the code of every bug. The switch is local to a thread, because
//! the simulator runs a whole cluster in one thread and tests run in parallel. A server has no way to set it.

use std::cell::Cell;

thread_local! {
    static INJECTED: Cell<Option<ProtocolBug>> = const { Cell::new(None) };
}

/// A consistency or durability rule that is deliberately broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProtocolBug {
    /// A receipt counts the replicas of all datacenters towards the quorum of one datacenter.
    CountAllDatacenters,
    /// A receipt ignores the pending layout of a movement.
    IgnoreOneLayout,
    /// A write that was sent to a replica is reported as `failed`.
    FailedAfterSend,
    /// A write stops being pending when its client is answered.
    PendingEndsAtAnswer,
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
    /// A repeated response of one replica counts again.
    CountReplicaTwice,
    /// A read does not repair stale replicas.
    SkipReadRepair,
    /// The storage engine acknowledges a write before it is synced.
    AckBeforeSync,
    /// The storage engine purges tombstones regardless of their age.
    PurgeEarly,
    /// The storage engine deletes its hints at startup.
    DropHints,
    /// A stale index entry is deleted without being checked again.
    CleanIndexUnchecked,
    /// The progress of an index build becomes durable before its entries.
    SaveIndexProgressEarly,
    /// Bulk ingestion does not update the table's summary of versions.
    SkipIngestionSummary,
    /// The change journal omits a partition that was written.
    JournalDropsEntry,
    /// A repair advances the watermark without deciding the open Paxos proposals.
    RepairSkipsProposals,
    /// Paxos rounds and their commits write data that is older than the repair watermark.
    WriteBelowWatermark,
    /// A forwarder sends no copies, and the replicas that wait for them acknowledge the write.
    ForwarderLosesWrite,
    /// A transaction does not keep the locks of the partitions that it only reads.
    NoReadLocks,
    /// A serial read does not wait for a lock that will write.
    ReadPassesLock,
    /// An LWT or a single-partition transaction does not wait for a lock.
    LwtPassesLock,
    /// Resolving an attempt does not raise the abort bound.
    NoAbortBound,
    /// The timestamp of a commit may precede the ballots of its locks.
    StampIgnoresLocks,
    /// Finish releases the lock of another attempt.
    FinishAnyLock,
    /// Finish writes under a lock that was granted after the commit.
    FinishLateLock,
    /// A transaction is acknowledged before its secondary partitions are written.
    AnswerBeforeFinish,
    /// A read-only transaction reads its partitions only once.
    NoValidation,
    /// Locks are released after an unanswered commit, without resolving it.
    ReleaseOnUnknown,
    /// A commit record is dropped although a secondary partition has not acknowledged its write.
    ForgetBeforeFinish,
    /// An attempt without a commit record is reported as not applied.
    MissingRecordProvesAbort,
    /// Tombstone GC purges Paxos state that has a lock or a commit record.
    PurgeLocks,
    /// A drain does not wait for locks and commit records.
    SkipDrain,
    /// A round re-proposes the rows of an undecided change without its lock and commit records.
    ReproposalDropsTransactions,
    /// A point-in-time restore does not apply the mutations in commit records.
    ReplayIgnoresRecords,
    /// A backup reads the live rows of transactional tables.
    BackupReadsLiveTables,
    /// An undecided proposal puts its changes into the outbox.
    OutboxOnAccept,
    /// A round re-proposes the rows of an undecided proposal without its changes.
    UndecidedWithoutChanges,
    /// A round re-proposes the rows of a decided proposal without its changes.
    DecidedWithoutChanges,
    /// A sequencer releases changes after an append that has failed.
    ReleaseUnpublished,
    /// A sequencer treats the changes of a failed append as published.
    CacheUnpublishedIds,
    /// A sequencer keeps its cached change IDs after an append has failed.
    KeepIdsAfterConflict,
    /// A sequencer does not read the change IDs in the log.
    IdsOnlyInMemory,
    /// An append does not check the head of its stream.
    UnconditionalAppend,
    /// A sequencer ignores the changes before its previous horizon.
    PullAfterLastId,
    /// A node leaves the cluster without handing over its outboxes.
    LeaveWithOutbox,
    /// A process keeps serving and voting after a clone has replaced its addresses.
    IgnoreClone,
    /// A sequencer asks only the current replicas of its stream.
    PullFromReplicasOnly,
    /// A sequencer collects changes however recent they are.
    NoHorizon,
    /// A full page of an outbox does not lower the horizon.
    IgnoreFullPage,
    /// A sequencer publishes without the outboxes of a read quorum.
    PassWithoutQuorum,
    /// TRUNCATE does not wait for the outboxes to be empty.
    TruncateWithOutbox,
    /// A change from before a TRUNCATE is published after it.
    PublishTruncated,
    /// A sequencer uses the page of a replica that has newer metadata.
    IgnoreNewerEpoch,
    /// A write that is planned again after a TRUNCATE keeps its change ID.
    KeepIdAcrossTruncate,
    /// A leader acknowledges an LWT that it has applied after confirming an empty outbox to a TRUNCATE.
    AcknowledgeAfterDrain,
    /// A replica acknowledges a write that it has queued after confirming an empty outbox to a TRUNCATE.
    QueueAfterDrain,
    /// A leader acknowledges an LWT that it finds applied while a TRUNCATE may discard its change.
    FindAppliedAfterDrain,
    /// A consumer of a feed skips the segments that a replica lacks.
    SkipHole,
    /// A consumer of a feed skips the segments that have expired.
    SkipExpired,
    /// The feed time follows the sequencer's clock, even backwards.
    FeedTimeFromClock,
    /// A time window of a feed is answered before the log reaches its end.
    WindowBeyondHead,
    /// The current rows of a change are delivered although they lack the change.
    RowsWithoutWriteBack,
    /// The image from before a change already has its write.
    BeforeImageHasWrite,
    /// A member that joins a named consumer takes streams whose leases have not ended.
    JoinEndsLeases,
    /// A node that adopts another metadata history keeps its records of a movement in the discarded one.
    KeepForkedMovement,
    /// A coordinator keeps to the usual leader of a partition, although that cannot reach a majority.
    KeepUsualLeader,
    /// The archive is flushed only once, although a node has begun a new run meanwhile.
    FlushArchiveOnce,
    /// The driver retries an increment on another node although a second node is silent.
    RetryBesideSilentNode,
}

impl ProtocolBug {
    /// Returns whether this bug is injected on the current thread.
    #[inline]
    pub fn is_injected(self) -> bool {
        cfg!(debug_assertions) && INJECTED.get() == Some(self)
    }

    /// Returns the bug that is injected on the current thread, for code that must pass it to other threads.
    pub fn injected() -> Option<Self> {
        INJECTED.get()
    }

    /// Injects `bug` on the current thread, replacing any earlier one. Only tests may call this.
    pub fn inject(bug: Option<Self>) {
        assert!(
            cfg!(debug_assertions) || bug.is_none(),
            "{bug:?} needs a build with debug assertions"
        );
        INJECTED.set(bug);
    }
}
