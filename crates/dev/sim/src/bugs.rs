//! Bugs that tests inject to verify that the checkers detect them. A normal run has none.
//!
//! `--inject` selects a bug at the start of a run. Some bugs are in the simulated engine or network. The others
//! use a [`ProtocolBug`] to switch a rule off in the nodes themselves.

use clap::ValueEnum;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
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
    /// A node does not report that its disk is full.
    HideFullDisk,
    /// Hints for view entries expire like those for rows.
    ExpireViewHints,
    /// A metadata replica is replaced only if it is down, never to cover more datacenters.
    KeepMetadataReplicas,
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
    /// A replica acknowledges a write without storing it.
    DropAcknowledgedWrite,
    /// A release removes all changes up to an ID, instead of the named ones.
    ReleaseByTime,
    /// The replay of the commit log does not restore the outboxes.
    SkipOutboxReplay,
    /// The cleanup after a movement deletes the outboxes.
    CleanupEmptiesOutbox,
    /// A bug in the nodes' own code. [`InjectedBug::all`] has those that the simulator detects.
    #[value(skip)]
    Protocol(ProtocolBug),
}

/// A protocol bug and its name on the command line.
type NamedBug = (&'static str, ProtocolBug);

/// The protocol bugs that test the receipt checker.
const RECEIPT_BUGS: &[NamedBug] = &[
    ("count-all-datacenters", ProtocolBug::CountAllDatacenters),
    ("ignore-one-layout", ProtocolBug::IgnoreOneLayout),
    ("failed-after-send", ProtocolBug::FailedAfterSend),
    ("pending-ends-at-answer", ProtocolBug::PendingEndsAtAnswer),
    ("forwarder-loses-write", ProtocolBug::ForwarderLosesWrite),
    ("barrier-ignores-hints", ProtocolBug::BarrierIgnoresHints),
    ("watermark-at-reply", ProtocolBug::WatermarkAtReply),
    ("restart-unnoticed", ProtocolBug::RestartUnnoticed),
    ("barrier-ignores-epoch", ProtocolBug::BarrierIgnoresEpoch),
    ("journal-drops-entry", ProtocolBug::JournalDropsEntry),
    ("old-repair-closes-gap", ProtocolBug::OldRepairClosesGap),
    ("lag-after-rows", ProtocolBug::LagAfterRows),
    ("trust-minimum-early", ProtocolBug::TrustMinimumEarly),
    ("endless-budget", ProtocolBug::EndlessBudget),
    ("replace-session-sets", ProtocolBug::ReplaceSessionSets),
    ("trust-unsynced-holder", ProtocolBug::TrustUnsyncedHolder),
    ("samples-omit-hinted", ProtocolBug::SamplesOmitHinted),
    ("gap-reported-delivered", ProtocolBug::GapReportedDelivered),
    (
        "retry-supersedes-itself",
        ProtocolBug::RetrySupersedesItself,
    ),
    ("majorities-for-quorums", ProtocolBug::MajoritiesForQuorums),
];

/// The protocol bugs that only the transaction workloads detect.
const TRANSACTION_BUGS: &[NamedBug] = &[
    ("no-read-locks", ProtocolBug::NoReadLocks),
    ("read-passes-lock", ProtocolBug::ReadPassesLock),
    ("lwt-passes-lock", ProtocolBug::LwtPassesLock),
    ("no-abort-bound", ProtocolBug::NoAbortBound),
    ("answer-before-finish", ProtocolBug::AnswerBeforeFinish),
    ("no-validation", ProtocolBug::NoValidation),
    ("release-on-unknown", ProtocolBug::ReleaseOnUnknown),
    ("forget-before-finish", ProtocolBug::ForgetBeforeFinish),
    ("purge-locks", ProtocolBug::PurgeLocks),
    ("skip-transaction-drain", ProtocolBug::SkipDrain),
    (
        "reproposal-drops-transactions",
        ProtocolBug::ReproposalDropsTransactions,
    ),
    ("replay-ignores-records", ProtocolBug::ReplayIgnoresRecords),
    (
        "backup-reads-live-tables",
        ProtocolBug::BackupReadsLiveTables,
    ),
];

/// The protocol bugs that only the feed workload detects.
const FEED_BUGS: &[NamedBug] = &[
    ("unconditional-append", ProtocolBug::UnconditionalAppend),
    ("outbox-on-accept", ProtocolBug::OutboxOnAccept),
    (
        "undecided-without-changes",
        ProtocolBug::UndecidedWithoutChanges,
    ),
    (
        "decided-without-changes",
        ProtocolBug::DecidedWithoutChanges,
    ),
    ("release-unpublished", ProtocolBug::ReleaseUnpublished),
    ("pull-after-last-id", ProtocolBug::PullAfterLastId),
    ("no-horizon", ProtocolBug::NoHorizon),
    ("truncate-with-outbox", ProtocolBug::TruncateWithOutbox),
    ("keep-id-across-truncate", ProtocolBug::KeepIdAcrossTruncate),
    (
        "acknowledge-after-drain",
        ProtocolBug::AcknowledgeAfterDrain,
    ),
    ("queue-after-drain", ProtocolBug::QueueAfterDrain),
    (
        "find-applied-after-drain",
        ProtocolBug::FindAppliedAfterDrain,
    ),
    ("ignore-newer-epoch", ProtocolBug::IgnoreNewerEpoch),
    ("leave-with-outbox", ProtocolBug::LeaveWithOutbox),
    ("ignore-clone", ProtocolBug::IgnoreClone),
    ("pull-from-replicas-only", ProtocolBug::PullFromReplicasOnly),
    ("skip-hole", ProtocolBug::SkipHole),
    ("ids-only-in-memory", ProtocolBug::IdsOnlyInMemory),
    ("skip-expired", ProtocolBug::SkipExpired),
    ("rows-without-write-back", ProtocolBug::RowsWithoutWriteBack),
    ("window-beyond-head", ProtocolBug::WindowBeyondHead),
    ("before-image-has-write", ProtocolBug::BeforeImageHasWrite),
    ("join-ends-leases", ProtocolBug::JoinEndsLeases),
];

/// The remaining protocol bugs that the simulator detects.
const OTHER_BUGS: &[NamedBug] = &[
    ("keep-forked-movement", ProtocolBug::KeepForkedMovement),
    ("flush-archive-once", ProtocolBug::FlushArchiveOnce),
    ("keep-usual-leader", ProtocolBug::KeepUsualLeader),
    ("repair-skips-proposals", ProtocolBug::RepairSkipsProposals),
    ("write-below-watermark", ProtocolBug::WriteBelowWatermark),
];

fn protocol_bugs() -> impl Iterator<Item = NamedBug> {
    [RECEIPT_BUGS, TRANSACTION_BUGS, FEED_BUGS, OTHER_BUGS]
        .into_iter()
        .flatten()
        .copied()
}

impl InjectedBug {
    /// Returns every bug that the simulator detects.
    pub fn all() -> impl Iterator<Item = Self> {
        let simulated = Self::value_variants().iter().copied();
        simulated.chain(protocol_bugs().map(|(_, bug)| Self::Protocol(bug)))
    }

    /// Returns the parser of `--inject`.
    pub fn parser() -> impl TypedValueParser<Value = Self> {
        PossibleValuesParser::new(Self::all().filter_map(Self::argument)).try_map(|name: String| {
            Self::all()
                .find(|bug| {
                    bug.argument()
                        .is_some_and(|value| value.matches(&name, false))
                })
                .ok_or("no bug has this name")
        })
    }

    /// Returns the value of `--inject` that selects the bug, if there is one.
    pub(crate) fn argument(self) -> Option<PossibleValue> {
        match self {
            Self::Protocol(bug) => protocol_bugs()
                .find(|(_, named)| *named == bug)
                .map(|(name, _)| PossibleValue::new(name)),
            _ => self.to_possible_value(),
        }
    }

    /// Returns the switch that injects this bug into the nodes' own code, if there is one.
    pub(crate) const fn in_protocol(self) -> Option<ProtocolBug> {
        match self {
            Self::Protocol(bug) => Some(bug),
            _ => None,
        }
    }

    fn is_among(self, bugs: &[NamedBug]) -> bool {
        bugs.iter().any(|(_, bug)| self == Self::Protocol(*bug))
    }

    /// Returns whether only the feed workload can detect the bug.
    pub(crate) fn concerns_feeds(self) -> bool {
        self.is_among(FEED_BUGS)
            || matches!(
                self,
                Self::ReleaseByTime | Self::SkipOutboxReplay | Self::CleanupEmptiesOutbox
            )
    }

    /// Returns whether only the transaction workloads can detect the bug.
    pub(crate) fn concerns_transactions(self) -> bool {
        self.is_among(TRANSACTION_BUGS)
    }

    /// Returns whether the bug tests the receipt checker.
    pub(crate) fn concerns_receipts(self) -> bool {
        self.is_among(RECEIPT_BUGS) || self == Self::DropAcknowledgedWrite
    }

    /// Returns whether the bug keeps nodes from finding out that they have lost writes.
    pub(crate) const fn hides_losses(bug: Option<Self>) -> bool {
        matches!(bug, Some(Self::IgnoreLostWrites | Self::KeepShardId))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bug_is_selected_by_its_name() {
        let (parser, command) = (InjectedBug::parser(), clap::Command::new("sim"));
        let parse = |name: &str| parser.parse_ref(&command, None, name.as_ref()).ok();
        for bug in InjectedBug::all() {
            assert_eq!(parse(bug.argument().unwrap().get_name()), Some(bug));
        }
        assert_eq!(parse("forget-promises"), Some(InjectedBug::LosePromises));
        assert_eq!(parse("protocol"), None);
    }
}
