//! Scripted scenarios for event orders that random seeds almost never produce. A message is delayed while
//! ranges move or a tombstone is purged, and arrives afterwards. Each scenario tests one rule of movements,
//! repair watermarks or indexes, and loses or resurrects rows if that rule is disabled.

mod adoption;
mod availability;
mod consistency;
mod disk_faults;
mod feeds;
mod forks;
mod machine_faults;
mod outages;
mod restores;
mod time_faults;
mod transactions;
mod undecided;

use crate::bugs::InjectedBug;
use crate::cluster::Cluster;
use crate::cluster::convergence::{check_converged, until};
use crate::plan::{NodeIndex, Plan, replication};
use crate::workload::{execute, summary};
use clap::ValueEnum;
use futures_util::StreamExt;
use futures_util::future::{join, join_all};
use quorate_internode::PeerRequest;
use quorate_paxos::Request;
use quorate_request::{Options, Outcome};
use quorate_types::ConsistencyLevel::{All, One, Quorum};
use quorate_types::{ConsistencyLevel, ProtocolBug};
use std::time::Duration;

/// The number of rows, enough for some to lie in each kind of range.
const ROWS: usize = 40;
const NODES: usize = 4;
/// The node that misses writes.
const LAGGING_NODE: NodeIndex = 3;
/// Long enough for a request to outlast a movement.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The table's gc_grace, which is longer than a repair watermark takes to become effective.
const GRACE: Duration = Duration::from_secs(70);
/// Long enough for all in-flight messages to arrive.
const MOMENT: Duration = Duration::from_secs(2);
const CLIENT_TIMEOUT: Duration = Duration::from_mins(5);

const INSERT: &str = "INSERT INTO ks.t (k) VALUES (?)";
const DELETE: &str = "DELETE FROM ks.t WHERE k = ?";
const SELECT: &str = "SELECT k FROM ks.t WHERE k = ?";

/// A scripted scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Scenario {
    /// Writes that were planned before a movement arrive after its end.
    WriteOutlastsMovement,
    /// Reads that were planned before a movement arrive after the old replicas have deleted the range.
    ReadOutlastsMovement,
    /// A replica misses deletions, and is down while the others run repair and tombstone GC.
    ReplicaIsAway,
    /// A replica misses deletions after a full repair, and only incremental repairs precede tombstone GC.
    RepairIsIncremental,
    /// Deletions are in flight during a repair, and reach all replicas but one.
    DeletionOutlastsAntiEntropy,
    /// A read sees a row on a replica that lacks its deletion, and reaches the others after a repair.
    ReadOutlastsAntiEntropy,
    /// A read repair arrives after the row is deleted and its tombstone is purged.
    RepairOutlastsDeletion,
    /// A hint arrives after the row is deleted and its tombstone is purged.
    HintOutlastsDeletion,
    /// LWTs stay undecided, and only incremental repairs precede the purging of tombstones for their rows.
    LwtOutlastsDeletion,
    /// A repair decides old LWTs, and their commits arrive after the tombstones for their rows are purged.
    CommitOutlastsDeletion,
    /// A node restarts while it has hints.
    HintOutlastsRestart,
    /// A query has predicates on two cells, and no replica has both.
    CellsLieApart,
    /// One replica misses writes, and a second one loses them with its commit log.
    QuorumOutlastsLog,
    /// A replica is restored from a copy that has rows whose tombstones have been purged since.
    CopyOutlastsDeletion,
    /// A replica with an outdated repair watermark accepts writes at ONE before its restore is detected.
    WritesPrecedeDetection,
    /// A clone acknowledges writes in place of its original, which then coordinates reads.
    CloneTakesWrites,
    /// An original learns of its clone from the metadata log, and not from gossip.
    CloneOutrunsGossip,
    /// The clock of one replica jumps past the expiry of live rows, and is corrected later.
    ClockJumpsAhead,
    /// Up to all but one of the clocks are ahead or behind, while every node coordinates requests.
    ClocksAreWrong,
    /// Replicas are restored from copies whose deleted rows have timestamps in the past or the future.
    CopiesHaveWrongTimestamps,
    /// Increments with idempotency keys are retried without the retry flag, while their leaders crash.
    RetriesAreUnmarked,
    /// Counters are deleted while their leader is down, and incremented after it returns.
    LeaderMissesDeletion,
    /// Reads, LWTs and logged batches run while the disk of one replica is stalled.
    DiskStalls,
    /// Every kind of request runs while a minority of the nodes is paused, cut off, stalled or stopped.
    MinorityFails,
    /// The same with any two faults of processes, links, disks and clocks, on one node or on two.
    FaultsComeInPairs,
    /// Old session tokens are used during rolling restarts.
    SessionsOutlastRestarts,
    /// A replica stalls or hangs while a node joins.
    JoinBesideStalledDisk,
    /// A datacenter is cut off during a TRUNCATE, and takes writes after the statement has failed.
    DatacenterMissesTruncate,
    /// The coordinator of a TRUNCATE dies between the two phases.
    TruncateIsAbandoned,
    /// A node joins while a replica that lacks rows has a full disk.
    JoinBesideFullDisk,
    /// Any number of nodes have corrupt files, in the same or different tables, with a crash or a lost commit log.
    CorruptFiles,
    /// Both replicas that have some quorum writes cannot read them, and only one of them knows.
    SourceIsCorrupt,
    /// Any number of nodes lose their commit log in a power failure, and another never returns.
    PowerFailure,
    /// A replica of a view is down for longer than the view's gc_grace.
    ViewReplicaIsAway,
    /// A datacenter returns after its metadata replica has been replaced.
    DatacenterReturns,
    /// Any number of nodes are restored from copies of different ages, and the schema changes while they start.
    CopiesOfDifferentAges,
    /// The same, but the newest copy starts so late that the metadata forks. Either side then adopts the other.
    MetadataForks,
    /// Nodes adopt a history during its movement, whose id their own history has used for another one.
    AdoptionMeetsMovement,
    /// A dead node with the only replica of its ranges is replaced, and the table is verified.
    OnlyReplicaIsReplaced,
    /// A backup is taken while a replica lacks rows, and is restored.
    BackupOfStaleReplica,
    /// A snapshot is taken while a replica lacks deletions, and is restored after a node has joined.
    SnapshotOfStaleReplica,
    /// A restarted node begins its run after the others have flushed their archives for a restore.
    ArchiveFlushMeetsRestart,
    // The scenarios from here on are in `transactions.rs`.
    /// Many clients send transactions, LWTs and reads to the same few partitions.
    PartitionsAreHot,
    /// Transactions run while one node has any two faults of processes, links, disks and clocks.
    TransactionsMeetFaults,
    /// Tables get and lose their `transactional_mode` while clients use them.
    ModeChangesUnderLoad,
    /// The coordinator of a transaction dies while it holds a lock, and its last request arrives late.
    CoordinatorDies,
    /// A commit arrives after its attempt was aborted and the abort bound was purged.
    CommitOutlastsPurge,
    /// The primary partition of a transaction loses its majority, before and after the commit.
    PrimaryLosesMajority,
    /// A transactional table is truncated beside an open transaction, with one replica down and with two.
    DrainNeedsMajorities,
    /// A node restarts while it has paused transactions.
    DrainOutlastsOwner,
    /// A node joins and another leaves while committed transactions are unfinished.
    RecordsOutlastMovements,
    /// Replicas purge transaction state at different times, while one transaction stays unfinished.
    ReplicasPurgeApart,
    /// A snapshot, a backup and a point in time with open transactions are restored.
    RestoresMeetTransactions,
    /// A replica fails beside an open transaction, in tables whose minimum write level is ALL.
    LockOutlastsReplica,
    /// A table gets its `transactional_mode` while an earlier write exists only as hints.
    HintPrecedesMode,
    /// A write, or with an odd seed a logged batch, times out while a `transactional_mode` is being enabled.
    TimeoutMeetsMode,
    /// A backup cannot read the only replica that has applied a write, of which a read repair has copied one row.
    BackupMissesDecision,
    /// One replica's snapshot for a backup has a corrupt block.
    BackupMeetsBadBlock,
    /// All nodes restart beside open transactions, and one of the first two has a clock that is hours ahead.
    RecoveryMeetsWrongClocks,
    // The scenarios from here on are in `consistency.rs`.
    /// A write is acknowledged at ONE, and its other messages do not arrive.
    WriteOutlastsAnswer,
    /// Writes go to another datacenter, in which the forwarded copies first arrive and then are lost.
    ForwardedCopyIsLost,
    /// Replicas that are up do not receive their hints.
    HintIsUndelivered,
    /// A replica is paused while the replies to its barriers arrive, and misses a write meanwhile.
    BarrierReplyIsLate,
    /// A coordinator crashes before it has delivered a write or stored a hint.
    CoordinatorForgetsWrite,
    /// A replica misses the write of a new node, and the metadata that names this node.
    CoordinatorIsUnknown,
    /// A replica misses a second write before the repair of the first has ended.
    GapOpensDuringRepair,
    /// A replica catches up after it has read its rows, and before it replies.
    WriteArrivesDuringRead,
    /// A table gets a minimum write level after a write at ONE, whose only replica then crashes.
    WritePrecedesMinimum,
    /// Adaptive reads continue while a replica is down.
    BudgetRunsOut,
    /// A session writes one row, reads another from all replicas, and then reads the first.
    SessionReadsSlices,
    /// One of two replicas loses the unsynced write of a session, and coordinates its next read.
    HolderLosesPower,
    /// Writes with W = 1 are followed by serial reads, and by a change to R = 1.
    WriteQuorumIsOne,
    /// With W = 1, the only replica that has a write must discard it because of a corrupt block elsewhere.
    OnlyHolderIsCorrupt,
    /// A write reaches a quorum of the old size, but not of the new one.
    WriteDuringQuorumChange,
    /// The receipts of a quorum write and a later quorum read are checked offline.
    HistoryIsCheckedOffline,
    // The scenarios from here on are in `feeds.rs`.
    /// Two nodes act as the sequencer of one stream, while the table is written and truncated.
    SequencersCompete,
    /// Each of three datacenters is cut off in turn, and keeps taking writes.
    FeedSpansDatacenters,
    /// Two of five replicas are down at a time, under load.
    FeedHasFiveReplicas,
    /// An LWT that only its leader has accepted is superseded, and another is proposed again.
    LwtIsAbandoned,
    /// A retry brings an LWT to a quorum, and its first replica then loses its disk.
    DecisionOutlastsDisk,
    /// All nodes lose power while only the sequencer has accepted an append.
    AppendIsUndecided,
    /// A proposal, hints, a batch and a write from before a feed take effect after its initial scan.
    WritesPrecedeFeed,
    /// A write reaches its replicas after later ones were published.
    ChangeArrivesLate,
    /// Two writes fall between the reads of two outboxes.
    WritesOvertakePass,
    /// A write is published before a TRUNCATE, and planned again after it.
    WriteSpansTruncate,
    /// An LWT is decided after its leader has confirmed an empty outbox to a TRUNCATE.
    LwtSpansTruncate,
    /// Replicas queue a write after they have confirmed empty outboxes to a TRUNCATE.
    WriteFollowsDrain,
    /// Replicas apply an LWT after that confirmation, and a round after the TRUNCATE finds it applied.
    LwtIsFoundApplied,
    /// A table is truncated while only a former replica has a change.
    TruncateFollowsMovement,
    /// A table is truncated while a node that has left cannot hand over its outbox.
    TruncatePrecedesHandover,
    /// A sequencer with outdated metadata is offered a write from after a TRUNCATE.
    SequencerMissesTruncate,
    /// The only node that has a change is decommissioned.
    OutboxOutlastsNode,
    /// A decommissioned node dies before it has handed over its outbox.
    HandoverIsCutShort,
    /// A decommissioned node cannot reach the metadata log after it has handed over its outbox.
    HandoverIsConfirmedLate,
    /// A decommissioned node loses its commit log before it has handed over its outbox, and restarts.
    HandoverFollowsLoss,
    /// A node with periodic sync crashes before its peers have heard of its last write.
    OutboxIsNotSynced,
    /// The only node that has a change stops being a replica.
    OutboxOutlastsRange,
    /// A replica that has missed segments and their bodies serves a consumer.
    ReplicaLacksBodies,
    /// A replica returns with a published change, within the retention period and after it.
    ChangeIdsExpire,
    /// The members of a named consumer hang and are replaced, while nodes crash.
    MembersShareStreams,
    /// A named consumer stops for longer than the feed's `ttl`, and then for longer than its own retention period.
    ConsumerIsStopped,
    /// The current row of a change is read while its only replica is down.
    QuorumLacksChange,
    /// An initial scan lacks a replica, and another changes its node after each page.
    ScanIsInterrupted,
    /// A published write loses its only replica, and returns from a hint.
    HintOutlastsLoss,
    /// A published write loses its only replica, and returns from the batch log.
    BatchOutlastsLoss,
    /// A feed with unpublished changes is disabled and enabled again.
    FeedIsReplaced,
    /// Time windows of the CQL log are read before their changes are published.
    WindowsPrecedeChanges,
}

impl Scenario {
    /// The scenarios whose seed chooses their faults. In the others, it varies only the timing.
    pub const DRAWN: [Self; 10] = [
        Self::MinorityFails,
        Self::FaultsComeInPairs,
        Self::CorruptFiles,
        Self::PowerFailure,
        Self::ClocksAreWrong,
        Self::CopiesHaveWrongTimestamps,
        Self::RetriesAreUnmarked,
        Self::CopiesOfDifferentAges,
        Self::MetadataForks,
        Self::TransactionsMeetFaults,
    ];

    /// Returns the scenario that detects an injected bug, or `None` if random seeds detect it.
    pub const fn against(bug: InjectedBug) -> Option<Self> {
        Some(match bug {
            InjectedBug::ServeOldWrites => Self::WriteOutlastsMovement,
            InjectedBug::ServeOldReads => Self::ReadOutlastsMovement,
            InjectedBug::WatermarkWithoutAll | InjectedBug::ReadByAge => Self::ReplicaIsAway,
            InjectedBug::OverlookWrites => Self::RepairIsIncremental,
            InjectedBug::WatermarkWithoutGrace => Self::DeletionOutlastsAntiEntropy,
            InjectedBug::WatermarkWithoutDelay => Self::ReadOutlastsAntiEntropy,
            InjectedBug::TakeLateRepairs => Self::RepairOutlastsDeletion,
            InjectedBug::DropHints => Self::HintOutlastsRestart,
            InjectedBug::TakeLateHints => Self::HintOutlastsDeletion,
            InjectedBug::FilterBeforeMerge => Self::CellsLieApart,
            InjectedBug::IgnoreLostWrites => Self::QuorumOutlastsLog,
            InjectedBug::KeepOutdatedRows => Self::CopyOutlastsDeletion,
            InjectedBug::TrustOwnClock => Self::ClockJumpsAhead,
            InjectedBug::SkipCounterCatchUp => Self::LeaderMissesDeletion,
            InjectedBug::HideStalledDisk => Self::DiskStalls,
            InjectedBug::SkipTruncatePreparation => Self::DatacenterMissesTruncate,
            InjectedBug::SkipProbes => Self::MinorityFails,
            InjectedBug::ForgetRunClocks => Self::SessionsOutlastRestarts,
            InjectedBug::HideFullDisk => Self::JoinBesideFullDisk,
            InjectedBug::ExpireViewHints => Self::ViewReplicaIsAway,
            InjectedBug::KeepMetadataReplicas => Self::DatacenterReturns,
            InjectedBug::BackUpOneReplica => Self::BackupOfStaleReplica,
            InjectedBug::SkipRestoreRepair | InjectedBug::PurgeInStaging => {
                Self::SnapshotOfStaleReplica
            }
            InjectedBug::DropAcknowledgedWrite => Self::HistoryIsCheckedOffline,
            InjectedBug::SkipOutboxReplay => Self::AppendIsUndecided,
            InjectedBug::ReleaseByTime => Self::ChangeArrivesLate,
            InjectedBug::CleanupEmptiesOutbox => Self::OutboxOutlastsRange,
            InjectedBug::Protocol(bug) => return Self::against_protocol(bug),
            _ => return None,
        })
    }

    const fn against_protocol(bug: ProtocolBug) -> Option<Self> {
        Some(match bug {
            ProtocolBug::JournalDropsEntry => Self::RepairIsIncremental,
            ProtocolBug::RepairSkipsProposals => Self::LwtOutlastsDeletion,
            ProtocolBug::WriteBelowWatermark => Self::CommitOutlastsDeletion,
            ProtocolBug::IgnoreClone => Self::CloneTakesWrites,
            ProtocolBug::KeepForkedMovement => Self::AdoptionMeetsMovement,
            ProtocolBug::FlushArchiveOnce => Self::ArchiveFlushMeetsRestart,
            ProtocolBug::PendingEndsAtAnswer => Self::WriteOutlastsAnswer,
            ProtocolBug::BarrierIgnoresHints | ProtocolBug::SamplesOmitHinted => {
                Self::HintIsUndelivered
            }
            ProtocolBug::ForwarderLosesWrite => Self::ForwardedCopyIsLost,
            ProtocolBug::WatermarkAtReply => Self::BarrierReplyIsLate,
            ProtocolBug::RestartUnnoticed | ProtocolBug::GapReportedDelivered => {
                Self::CoordinatorForgetsWrite
            }
            ProtocolBug::BarrierIgnoresEpoch => Self::CoordinatorIsUnknown,
            ProtocolBug::OldRepairClosesGap => Self::GapOpensDuringRepair,
            ProtocolBug::LagAfterRows => Self::WriteArrivesDuringRead,
            ProtocolBug::TrustMinimumEarly => Self::WritePrecedesMinimum,
            ProtocolBug::EndlessBudget => Self::BudgetRunsOut,
            ProtocolBug::ReplaceSessionSets => Self::SessionReadsSlices,
            ProtocolBug::TrustUnsyncedHolder => Self::HolderLosesPower,
            ProtocolBug::MajoritiesForQuorums => Self::WriteQuorumIsOne,
            ProtocolBug::IgnoreOneLayout => Self::WriteDuringQuorumChange,
            ProtocolBug::NoReadLocks
            | ProtocolBug::LwtPassesLock
            | ProtocolBug::AnswerBeforeFinish
            | ProtocolBug::NoValidation => Self::PartitionsAreHot,
            ProtocolBug::NoAbortBound
            | ProtocolBug::ReleaseOnUnknown
            | ProtocolBug::ReproposalDropsTransactions => Self::CoordinatorDies,
            ProtocolBug::ReadPassesLock => Self::PrimaryLosesMajority,
            ProtocolBug::ForgetBeforeFinish => Self::RecordsOutlastMovements,
            ProtocolBug::PurgeLocks => Self::ReplicasPurgeApart,
            ProtocolBug::SkipDrain => Self::DrainNeedsMajorities,
            ProtocolBug::ReplayIgnoresRecords | ProtocolBug::BackupReadsLiveTables => {
                Self::RestoresMeetTransactions
            }
            ProtocolBug::UnconditionalAppend => Self::SequencersCompete,
            ProtocolBug::OutboxOnAccept | ProtocolBug::UndecidedWithoutChanges => {
                Self::LwtIsAbandoned
            }
            ProtocolBug::DecidedWithoutChanges => Self::DecisionOutlastsDisk,
            ProtocolBug::ReleaseUnpublished => Self::AppendIsUndecided,
            ProtocolBug::PullAfterLastId => Self::ChangeArrivesLate,
            ProtocolBug::NoHorizon => Self::WritesOvertakePass,
            ProtocolBug::TruncateWithOutbox | ProtocolBug::KeepIdAcrossTruncate => {
                Self::WriteSpansTruncate
            }
            ProtocolBug::AcknowledgeAfterDrain => Self::LwtSpansTruncate,
            ProtocolBug::QueueAfterDrain => Self::WriteFollowsDrain,
            ProtocolBug::FindAppliedAfterDrain => Self::LwtIsFoundApplied,
            ProtocolBug::IgnoreNewerEpoch => Self::SequencerMissesTruncate,
            ProtocolBug::LeaveWithOutbox => Self::OutboxOutlastsNode,
            ProtocolBug::PullFromReplicasOnly => Self::OutboxOutlastsRange,
            ProtocolBug::SkipHole => Self::ReplicaLacksBodies,
            ProtocolBug::IdsOnlyInMemory | ProtocolBug::SkipExpired => Self::ChangeIdsExpire,
            ProtocolBug::RowsWithoutWriteBack => Self::QuorumLacksChange,
            ProtocolBug::WindowBeyondHead => Self::WindowsPrecedeChanges,
            _ => return None,
        })
    }

    /// Returns a plan with no other faults, and no background repair that would hide the scenario's effect.
    pub(crate) fn plan(self, seed: u64) -> Plan {
        let has_hints = matches!(
            self,
            Self::HintOutlastsDeletion
                | Self::HintOutlastsRestart
                | Self::HintPrecedesMode
                | Self::TimeoutMeetsMode
                | Self::ViewReplicaIsAway
                | Self::CommitOutlastsDeletion
        );
        let plan = Plan {
            nodes: NODES + 1,
            late: Some(1),
            datacenters: if matches!(
                self,
                Self::DatacenterMissesTruncate | Self::DatacenterReturns
            ) {
                3
            } else {
                1
            },
            num_tokens: 4,
            request_timeout: REQUEST_TIMEOUT,
            sweep_interval: MOMENT,
            repair_interval: matches!(self, Self::RepairIsIncremental | Self::LwtOutlastsDeletion)
                .then_some(GRACE),
            gc_grace: GRACE,
            hint_window: if has_hints { GRACE } else { Duration::ZERO },
            disk: crate::disk_profile::DiskProfile::HEALTHY,
            disaster: None,
            has_wrong_clocks: false,
            barrier_interval: REQUEST_TIMEOUT,
            periodic_sync: matches!(self, Self::PowerFailure | Self::OutboxIsNotSynced),
            tuned: None,
            transactions: None,
            ..Plan::draw(seed)
        };
        if self >= Self::SequencersCompete {
            self.with_feeds(plan)
        } else if self >= Self::WriteOutlastsAnswer {
            self.with_tuning(plan)
        } else if self >= Self::PartitionsAreHot {
            self.with_transaction_timing(plan)
        } else if (Self::MinorityFails..=Self::JoinBesideStalledDisk).contains(&self)
            || self == Self::ArchiveFlushMeetsRestart
        {
            self.with_default_timing(plan)
        } else {
            plan
        }
    }

    /// Runs the scenario. Returns the number of lost or resurrected rows, or an error if it could not be
    /// completed.
    pub(crate) async fn run(self, cluster: Cluster) -> Result<usize, String> {
        let runner = ScenarioRunner(cluster);
        match self {
            Self::WriteOutlastsMovement => runner.write_outlasts_movement().await,
            Self::ReadOutlastsMovement => runner.read_outlasts_movement().await,
            Self::ReplicaIsAway => runner.replica_is_away().await,
            Self::RepairIsIncremental => runner.repair_is_incremental().await,
            Self::DeletionOutlastsAntiEntropy => runner.deletion_outlasts_anti_entropy().await,
            Self::ReadOutlastsAntiEntropy => runner.read_outlasts_anti_entropy().await,
            Self::RepairOutlastsDeletion => runner.repair_outlasts_deletion().await,
            Self::HintOutlastsRestart => runner.hint_outlasts_restart().await,
            Self::HintOutlastsDeletion => runner.hint_outlasts_deletion().await,
            Self::LwtOutlastsDeletion => runner.lwt_outlasts_deletion().await,
            Self::CommitOutlastsDeletion => runner.commit_outlasts_deletion().await,
            Self::CellsLieApart => runner.cells_lie_apart().await,
            Self::QuorumOutlastsLog => runner.quorum_outlasts_log().await,
            Self::CopyOutlastsDeletion => runner.copy_outlasts_deletion().await,
            Self::WritesPrecedeDetection => runner.writes_precede_detection().await,
            Self::CloneTakesWrites => runner.clone_takes_writes().await,
            Self::CloneOutrunsGossip => runner.clone_outruns_gossip().await,
            Self::ClockJumpsAhead => runner.clock_jumps_ahead().await,
            Self::ClocksAreWrong => runner.clocks_are_wrong().await,
            Self::CopiesHaveWrongTimestamps => runner.copies_have_wrong_timestamps().await,
            Self::RetriesAreUnmarked => runner.retries_are_unmarked().await,
            Self::LeaderMissesDeletion => runner.leader_misses_deletion().await,
            Self::TruncateIsAbandoned => runner.truncate_is_abandoned().await,
            Self::JoinBesideFullDisk => runner.join_beside_full_disk().await,
            Self::MinorityFails => runner.minority_fails().await,
            Self::FaultsComeInPairs => runner.faults_come_in_pairs().await,
            Self::SessionsOutlastRestarts => runner.sessions_outlast_restarts().await,
            Self::JoinBesideStalledDisk => runner.join_beside_stalled_disk().await,
            Self::CorruptFiles => runner.corrupt_files().await,
            Self::SourceIsCorrupt => runner.source_is_corrupt().await,
            Self::PowerFailure => runner.power_failure().await,
            Self::ViewReplicaIsAway => runner.view_replica_is_away().await,
            Self::DatacenterReturns => runner.datacenter_returns().await,
            Self::CopiesOfDifferentAges => runner.copies_of_different_ages().await,
            Self::MetadataForks => runner.metadata_forks().await,
            Self::AdoptionMeetsMovement => runner.adoption_meets_movement().await,
            Self::OnlyReplicaIsReplaced => runner.only_replica_is_replaced().await,
            Self::BackupOfStaleReplica => runner.backup_of_stale_replica().await,
            Self::SnapshotOfStaleReplica => runner.snapshot_of_stale_replica().await,
            Self::ArchiveFlushMeetsRestart => runner.archive_flush_meets_restart().await,
            Self::DiskStalls => runner.disk_stalls().await,
            Self::DatacenterMissesTruncate => runner.datacenter_misses_truncate().await,
            Self::PartitionsAreHot => runner.partitions_are_hot().await,
            Self::TransactionsMeetFaults => runner.transactions_meet_faults().await,
            Self::ModeChangesUnderLoad => runner.mode_changes_under_load().await,
            Self::CoordinatorDies => runner.coordinator_dies().await,
            Self::CommitOutlastsPurge => runner.commit_outlasts_purge().await,
            Self::PrimaryLosesMajority => runner.primary_loses_majority().await,
            Self::DrainNeedsMajorities => runner.drain_needs_majorities().await,
            Self::DrainOutlastsOwner => runner.drain_outlasts_owner().await,
            Self::RecordsOutlastMovements => runner.records_outlast_movements().await,
            Self::ReplicasPurgeApart => runner.replicas_purge_apart().await,
            Self::RestoresMeetTransactions => runner.restores_meet_transactions().await,
            Self::LockOutlastsReplica => runner.lock_outlasts_replica().await,
            Self::HintPrecedesMode => runner.hint_precedes_mode().await,
            Self::TimeoutMeetsMode => runner.timeout_meets_mode().await,
            Self::BackupMissesDecision => runner.backup_misses_decision().await,
            Self::BackupMeetsBadBlock => runner.backup_meets_bad_block().await,
            Self::RecoveryMeetsWrongClocks => runner.recovery_meets_wrong_clocks().await,
            Self::WriteOutlastsAnswer => runner.write_outlasts_answer().await,
            Self::ForwardedCopyIsLost => runner.forwarded_copy_is_lost().await,
            Self::HintIsUndelivered => runner.hint_is_undelivered().await,
            Self::BarrierReplyIsLate => runner.barrier_reply_is_late().await,
            Self::CoordinatorForgetsWrite => runner.coordinator_forgets_write().await,
            Self::CoordinatorIsUnknown => runner.coordinator_is_unknown().await,
            Self::GapOpensDuringRepair => runner.gap_opens_during_repair().await,
            Self::WriteArrivesDuringRead => runner.write_arrives_during_read().await,
            Self::WritePrecedesMinimum => runner.write_precedes_minimum().await,
            Self::BudgetRunsOut => runner.budget_runs_out().await,
            Self::SessionReadsSlices => runner.session_reads_slices().await,
            Self::HolderLosesPower => runner.holder_loses_power().await,
            Self::OnlyHolderIsCorrupt => runner.only_holder_is_corrupt().await,
            Self::WriteQuorumIsOne => runner.write_quorum_is_one().await,
            Self::WriteDuringQuorumChange => runner.write_during_quorum_change().await,
            Self::HistoryIsCheckedOffline => runner.history_is_checked_offline().await,
            Self::SequencersCompete => runner.feeds().await?.sequencers_compete().await,
            Self::FeedSpansDatacenters => runner.feeds().await?.feed_spans_datacenters().await,
            Self::FeedHasFiveReplicas => runner.feeds().await?.feed_has_five_replicas().await,
            Self::LwtIsAbandoned => runner.feeds().await?.lwt_is_abandoned().await,
            Self::DecisionOutlastsDisk => runner.feeds().await?.decision_outlasts_disk().await,
            Self::AppendIsUndecided => runner.feeds().await?.append_is_undecided().await,
            Self::WritesPrecedeFeed => runner.feeds().await?.writes_precede_feed().await,
            Self::ChangeArrivesLate => runner.feeds().await?.change_arrives_late().await,
            Self::WritesOvertakePass => runner.feeds().await?.writes_overtake_pass().await,
            Self::WriteSpansTruncate => runner.feeds().await?.write_spans_truncate().await,
            Self::LwtSpansTruncate => runner.feeds().await?.lwt_spans_truncate().await,
            Self::WriteFollowsDrain => runner.feeds().await?.write_follows_drain().await,
            Self::LwtIsFoundApplied => runner.feeds().await?.lwt_is_found_applied().await,
            Self::TruncateFollowsMovement => {
                runner.feeds().await?.truncate_follows_movement().await
            }
            Self::TruncatePrecedesHandover => {
                runner.feeds().await?.truncate_precedes_handover().await
            }
            Self::SequencerMissesTruncate => {
                runner.feeds().await?.sequencer_misses_truncate().await
            }
            Self::OutboxOutlastsNode => runner.feeds().await?.outbox_outlasts_node().await,
            Self::HandoverIsCutShort => runner.feeds().await?.handover_is_cut_short().await,
            Self::HandoverIsConfirmedLate => {
                runner.feeds().await?.handover_is_confirmed_late().await
            }
            Self::HandoverFollowsLoss => runner.feeds().await?.handover_follows_loss().await,
            Self::OutboxIsNotSynced => runner.feeds().await?.outbox_is_not_synced().await,
            Self::OutboxOutlastsRange => runner.feeds().await?.outbox_outlasts_range().await,
            Self::ReplicaLacksBodies => runner.feeds().await?.replica_lacks_bodies().await,
            Self::ChangeIdsExpire => runner.feeds().await?.change_ids_expire().await,
            Self::MembersShareStreams => {
                feeds::ConsumerScript(runner.feeds().await?)
                    .members_share_streams()
                    .await
            }
            Self::ConsumerIsStopped => {
                feeds::ConsumerScript(runner.feeds().await?)
                    .consumer_is_stopped()
                    .await
            }
            Self::QuorumLacksChange => runner.feeds().await?.quorum_lacks_change().await,
            Self::ScanIsInterrupted => runner.feeds().await?.scan_is_interrupted().await,
            Self::HintOutlastsLoss => runner.feeds().await?.hint_outlasts_loss().await,
            Self::BatchOutlastsLoss => runner.feeds().await?.batch_outlasts_loss().await,
            Self::FeedIsReplaced => runner.feeds().await?.feed_is_replaced().await,
            Self::WindowsPrecedeChanges => runner.feeds().await?.windows_precede_changes().await,
        }
    }
}

/// Returns whether a request belongs to a Paxos round of the metadata log.
const fn is_metadata_round(request: &PeerRequest) -> bool {
    matches!(
        request,
        PeerRequest::Metadata(Request::Prepare { .. } | Request::Propose { .. })
    )
}

struct ScenarioRunner(Cluster);

impl ScenarioRunner {
    async fn write_outlasts_movement(&self) -> Result<usize, String> {
        self.create_cluster(1).await?;
        let is_write = |_, request: &_| matches!(request, PeerRequest::Mutate(_));
        self.outlast(
            is_write,
            self.query_each_key(0, INSERT, Quorum),
            self.add_node(),
        )
        .await?;
        Ok(ROWS - self.query_each_key(0, SELECT, Quorum).await?)
    }

    async fn read_outlasts_movement(&self) -> Result<usize, String> {
        self.create_cluster(1).await?;
        self.query_each_key(0, INSERT, Quorum).await?;
        let is_read = |from, request: &_| from == 0 && matches!(request, PeerRequest::Read(_));
        let seen = self.outlast(
            is_read,
            self.query_each_key(0, SELECT, Quorum),
            self.add_node(),
        );
        Ok(ROWS - seen.await?)
    }

    async fn replica_is_away(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.query_each_key(0, INSERT, All).await?;
        self.0.crash(LAGGING_NODE);
        self.query_each_key(0, DELETE, Quorum).await?;
        self.purge_tombstones().await?;
        self.start(LAGGING_NODE).await?;
        self.query_each_key(0, SELECT, All).await
    }

    async fn repair_is_incremental(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.query_each_key(0, INSERT, All).await?;
        self.repair(0).await?;
        self.without_lagging_node(DELETE).await?;
        self.sleep(5 * GRACE).await;
        self.query_each_key(0, SELECT, All).await
    }

    async fn deletion_outlasts_anti_entropy(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.query_each_key(0, INSERT, All).await?;
        let repaired = async {
            self.repair(LAGGING_NODE).await?;
            self.0.crash(LAGGING_NODE);
            Ok(())
        };
        let is_write = |_, request: &_| matches!(request, PeerRequest::Mutate(_));
        self.outlast(is_write, self.query_each_key(0, DELETE, Quorum), repaired)
            .await?;
        self.sleep(2 * GRACE).await;
        self.start(LAGGING_NODE).await?;
        self.query_each_key(0, SELECT, All).await
    }

    async fn read_outlasts_anti_entropy(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.query_each_key(0, INSERT, All).await?;
        self.without_lagging_node(DELETE).await?;
        self.sleep(GRACE + MOMENT).await;
        let is_read =
            |from, request: &_| from == LAGGING_NODE && matches!(request, PeerRequest::Read(_));
        self.outlast(
            is_read,
            self.query_each_key(LAGGING_NODE, SELECT, All),
            self.repair(0),
        )
        .await
    }

    async fn repair_outlasts_deletion(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        self.without_lagging_node(INSERT).await?;
        let network = self.0.network();
        network.hold_back(|_, request| matches!(request, PeerRequest::Repair { .. }));
        // These reads time out waiting for their read repairs.
        drop(self.query_each_key(0, SELECT, All).await);
        self.delete_before_arrival().await
    }

    async fn hint_outlasts_restart(&self) -> Result<usize, String> {
        self.create_cluster(NODES as u64).await?;
        self.0.crash(LAGGING_NODE);
        self.query_each_key(0, INSERT, Quorum).await?;
        self.sleep(MOMENT).await;
        self.0.restart_if_running(0);
        self.start(LAGGING_NODE).await?;
        self.sleep(REQUEST_TIMEOUT).await;
        (0..LAGGING_NODE).for_each(|node| self.0.crash(node));
        self.sleep(MOMENT).await;
        Ok(ROWS - self.query_each_key(LAGGING_NODE, SELECT, One).await?)
    }

    async fn hint_outlasts_deletion(&self) -> Result<usize, String> {
        self.create_cluster(3).await?;
        let network = self.0.network();
        network.hold_back(|_, request| matches!(request, PeerRequest::Hint { .. }));
        self.without_lagging_node(INSERT).await?;
        self.sleep(REQUEST_TIMEOUT).await;
        self.delete_before_arrival().await
    }

    async fn cells_lie_apart(&self) -> Result<usize, String> {
        self.create_cluster(NODES as u64).await?;
        for column in ["a", "b"] {
            self.query(0, format!("ALTER TABLE ks.t ADD {column} int"), One)
                .await?;
            self.query(0, format!("CREATE INDEX ON ks.t ({column})"), One)
                .await?;
        }
        // The remaining nodes now form the only quorum.
        self.0.crash(LAGGING_NODE);
        self.sleep(REQUEST_TIMEOUT).await;
        let network = self.0.network();
        network.hold_back(|_, request| matches!(request, PeerRequest::Mutate(_)));
        self.query_each_key(0, "UPDATE ks.t SET a = 1 WHERE k = ?", One)
            .await?;
        self.query_each_key(1, "UPDATE ks.t SET b = 2 WHERE k = ?", One)
            .await?;
        let search = "SELECT k FROM ks.t WHERE a = 1 AND b = 2 ALLOW FILTERING";
        let found = self.query(2, search.to_owned(), Quorum).await?;
        self.release()?;
        Ok(ROWS - found)
    }

    /// Deletes all rows, purges the tombstones, and then delivers the delayed messages. Returns the number of
    /// resurrected rows.
    async fn delete_before_arrival(&self) -> Result<usize, String> {
        self.query_each_key(0, DELETE, All).await?;
        self.purge_tombstones().await?;
        self.release()?;
        self.sleep(MOMENT).await;
        self.query_each_key(0, SELECT, All).await
    }

    /// Runs `requests`, and delays the messages that `is_late` selects until `meanwhile` has completed.
    async fn outlast(
        &self,
        is_late: fn(NodeIndex, &PeerRequest) -> bool,
        requests: impl Future<Output = Result<usize, String>>,
        meanwhile: impl Future<Output = Result<(), String>>,
    ) -> Result<usize, String> {
        self.0.network().hold_back(is_late);
        let meanwhile = async {
            self.sleep(MOMENT).await;
            meanwhile.await?;
            self.sleep(MOMENT).await;
            self.release()
        };
        let (rows, happened) = join(requests, meanwhile).await;
        happened.and(rows)
    }

    fn release(&self) -> Result<(), String> {
        match self.0.network().release() {
            0 => Err("nothing was kept back".to_owned()),
            _ => Ok(()),
        }
    }

    async fn create_cluster(&self, replicas: u64) -> Result<(), String> {
        (1..NODES).for_each(|node| self.0.start(node, false));
        self.start(0).await?;
        let grace = GRACE.as_secs();
        let replication = match self.0.plan() {
            plan if plan.datacenters > 1 => plan.replication(),
            _ => replication(replicas),
        };
        for text in [
            format!("CREATE KEYSPACE ks WITH {replication}"),
            format!("CREATE TABLE ks.t (k int PRIMARY KEY) WITH gc_grace_seconds = {grace}"),
        ] {
            self.query(0, text, One).await?;
        }
        Ok(())
    }

    /// Starts a node, and waits until all nodes serve and no movement is in progress.
    async fn start(&self, node: NodeIndex) -> Result<(), String> {
        self.0.start(node, false);
        until(&self.0, CLIENT_TIMEOUT, "they do not meet", check_converged).await?;
        self.sleep(MOMENT).await;
        Ok(())
    }

    async fn add_node(&self) -> Result<(), String> {
        self.start(NODES).await
    }

    async fn without_lagging_node(&self, text: &str) -> Result<(), String> {
        self.0.crash(LAGGING_NODE);
        self.query_each_key(0, text, Quorum).await?;
        self.start(LAGGING_NODE).await
    }

    /// Runs the repairs and waits that are needed for tombstones to be purged.
    async fn purge_tombstones(&self) -> Result<(), String> {
        for by in 0..2 {
            self.sleep(GRACE + MOMENT).await;
            self.repair(by).await?;
        }
        self.sleep(GRACE + MOMENT).await;
        Ok(())
    }

    async fn repair(&self, by: NodeIndex) -> Result<(), String> {
        self.repair_table(by, "ks", "t").await
    }

    async fn repair_table(&self, by: NodeIndex, keyspace: &str, table: &str) -> Result<(), String> {
        let repaired = self.0.request(by, CLIENT_TIMEOUT, |node| {
            node.repairer()
                .repair(&node.tables(keyspace, table))
                .1
                .collect::<Vec<_>>()
        });
        match repaired.await.unwrap_or_default().last() {
            Some(sum) if sum.failed == 0 => Ok(()),
            other => Err(format!("repair ended as {other:?}")),
        }
    }

    /// Executes a statement concurrently for each key. Returns the total number of rows received.
    async fn query_each_key(
        &self,
        node: NodeIndex,
        text: &str,
        level: ConsistencyLevel,
    ) -> Result<usize, String> {
        let asked =
            (0..ROWS).map(|key| self.query(node, text.replace('?', &key.to_string()), level));
        join_all(asked).await.into_iter().sum()
    }

    async fn query(
        &self,
        node: NodeIndex,
        text: String,
        level: ConsistencyLevel,
    ) -> Result<usize, String> {
        let options = Options {
            consistency: Some(level),
            ..Options::default()
        };
        let asked = |node| execute(node, false, text.clone(), Vec::new(), options);
        match self.0.request(node, CLIENT_TIMEOUT, asked).await {
            Ok(Ok(response)) => match response.outcome {
                Outcome::Rows(rows) => Ok(rows.rows.len()),
                _ => Ok(0),
            },
            failed => Err(format!("'{text}' ended as {}", summary(&failed))),
        }
    }

    async fn sleep(&self, time: Duration) {
        self.0.executor().sleep(time).await;
    }
}
