//! Stores repair watermarks and exchanges them with other replicas. Tombstones older than a range's watermark may be
//! purged.
//!
//! [`RepairWatermarks`] has the rules, and `services/repair/session.rs` compares the replicas.

use super::LocalReplica;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use arc_swap::ArcSwap;
use quorate_cluster::{Access, Metadata, TableSchema};
use quorate_data::EncodedMutation;
use quorate_engine::{Engine, WriteMark};
use quorate_internode::{RangeCommand, RangeState, WatermarkMessage};
use quorate_repair::{RepairWatermark, RepairWatermarks};
use quorate_types::sync::lock;
use quorate_types::{
    Epoch, FailureReason, HostId, Monotonic, NowInSeconds, TableId, Token, TokenRange,
};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// The blob with the watermarks that tombstone GC has used.
const BLOB: &str = "proofs";
/// The time after which a range is compared again even if it has not been written, because disks can lose
/// data.
pub(crate) const TRUST_MAX: Duration = Duration::from_hours(7 * 24);
/// The clock difference above which no watermark is set, because it would mean a different time on each
/// replica.
const CLOCKS_APART_MAX_SECS: u32 = 30;

/// The repair state of this node's ranges.
pub(crate) struct RepairState {
    proofs: ArcSwap<RepairWatermarks>,
    /// The last complete comparison of each range, by table and end token.
    pub(crate) scans: Mutex<BTreeMap<(TableId, Token), Scan>>,
    /// The reason why the last repair of a range failed, by table and end token.
    failures: Mutex<BTreeMap<(TableId, Token), String>>,
    /// Whether a write of the watermarks is scheduled.
    is_keeping: AtomicBool,
}

/// A comparison that found all replicas of a range equal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Scan {
    pub(crate) range: TokenRange,
    /// The epoch since which the range has had the same replicas.
    pub(crate) layout: Epoch,
    /// The write position of each replica when the comparison began.
    pub(crate) marks: Vec<(HostId, WriteMark)>,
    pub(crate) begun: Monotonic,
}

impl RepairState {
    pub(crate) fn load<W: World>(world: &W, delay: Duration) -> Result<Self, String> {
        let delay_secs = u32::try_from(delay.as_secs()).unwrap_or(u32::MAX);
        let kept = world.load_blob(BLOB)?;
        let proofs = kept.and_then(|bytes| RepairWatermarks::decode(delay_secs, &bytes));
        Ok(Self {
            proofs: ArcSwap::from_pointee(proofs.unwrap_or(RepairWatermarks::none(delay_secs))),
            scans: Mutex::default(),
            failures: Mutex::default(),
            is_keeping: AtomicBool::new(false),
        })
    }

    pub(crate) fn failures(&self) -> MutexGuard<'_, BTreeMap<(TableId, Token), String>> {
        lock(&self.failures)
    }

    fn change(&self, change: impl Fn(&mut RepairWatermarks)) {
        self.proofs.rcu(|proofs| {
            let mut proofs = RepairWatermarks::clone(proofs);
            change(&mut proofs);
            proofs
        });
    }
}

impl<W: World> LocalReplica<W> {
    pub(crate) fn repair_state(&self) -> &RepairState {
        &self.inner().repair_state
    }

    /// Returns the time, in seconds, before which tombstones may be purged throughout a range. Reads omit
    /// them, and tombstone GC removes them.
    pub(crate) fn purge_before(
        &self,
        metadata: &Metadata,
        table: &TableSchema,
        range: TokenRange,
    ) -> u32 {
        let now = self.now_in_seconds();
        let by_age = metadata.purge_by_age(table, now);
        by_age.unwrap_or_else(|| {
            let proofs = self.repair_state().proofs.load();
            proofs.purge_before(table.id, range, now)
        })
    }

    /// Returns the minimum lifetime of a tombstone in seconds. This is also the maximum age of a late write,
    /// which could otherwise resurrect deleted data. For a replicated table it is at least the hint window,
    /// so that a late tombstone reaches all replicas before any of them purges it.
    pub(crate) fn grace_secs(&self, table: &TableSchema) -> u32 {
        let grace_secs = table.options.gc_grace_secs();
        let is_alone = self.peek().purge_by_age(table, self.now_in_seconds());
        if is_alone.is_some() {
            return grace_secs;
        }
        let least = self.config().hints.window.max(self.config().purge_delay);
        grace_secs.max(u32::try_from(least.as_secs()).unwrap_or(u32::MAX))
    }

    /// Returns the newest watermark of a range.
    pub(crate) fn newest_watermark(&self, table: TableId, range: TokenRange) -> RepairWatermark {
        self.repair_state().proofs.load().newest(table, range)
    }

    /// Persists the watermarks, so that this node never accepts a late write whose tombstone it has purged.
    pub(crate) async fn persist_watermarks(&self) -> Result<(), String> {
        let metadata = self.current_metadata();
        let repair_state = self.repair_state();
        repair_state.change(|proofs| proofs.retain(|table| metadata.table_by_id(table).is_some()));
        let bytes = repair_state.proofs.load().encode();
        self.world().persist_blob(BLOB, bytes.into()).await
    }

    /// Like [`Self::persist_watermarks`], but after a delay that batches the changes. A node that lost its
    /// watermarks would return tombstones that the others omit, and cause read repairs until the next repair.
    fn persist_watermarks_soon(&self) {
        if self.repair_state().is_keeping.swap(true, Ordering::Relaxed) {
            return;
        }
        let replica = self.clone();
        self.world().spawn(async move {
            replica.world().sleep(replica.config().purge_delay / 2).await;
            replica.repair_state().is_keeping.store(false, Ordering::Relaxed);
            if let Err(why) = replica.persist_watermarks().await {
                tracing::warn!(why, "failed to store the repair times; after a restart, tombstone GC may wait for another repair");
            }
        });
    }

    /// Records, for each table, the time before which tombstones are about to be purged by age alone.
    pub(crate) fn note_ages(&self, tables: &[(TableId, u32)]) {
        let now = self.now_in_seconds();
        self.repair_state().change(|proofs| {
            for (table, purge_before_secs) in tables {
                let proof = RepairWatermark {
                    purge_before_secs: *purge_before_secs,
                    came: NowInSeconds::default(),
                };
                proofs.note(*table, TokenRange::FULL, proof, now);
            }
        });
    }

    /// Removes the watermarks of these ranges. This must precede deleting their rows, to which the watermarks
    /// refer.
    pub(crate) async fn remove_watermarks(
        &self,
        ranges: &BTreeMap<TableId, Vec<TokenRange>>,
    ) -> Result<(), String> {
        self.repair_state().change(|proofs| {
            for (table, ranges) in ranges {
                proofs.forget(*table, ranges);
            }
        });
        self.persist_watermarks().await
    }

    /// Applies repair data, unless tombstones that cover it may have been purged since it was read.
    pub(crate) async fn apply_repair(
        &self,
        mutation: EncodedMutation,
        read_at: NowInSeconds,
    ) -> Result<(), PeerFailure> {
        let (table, token) = (mutation.table, mutation.token());
        let proofs = self.repair_state().proofs.load_full();
        if proofs.is_read_before_watermark(table, token, read_at, self.now_in_seconds()) {
            let message = "the repair data was rejected as too old: tombstones that cover it may have been purged since it was read";
            return Err(PeerFailure::new(FailureReason::Timeout, message));
        }
        self.apply_planned(Access::Read, mutation).await
    }

    /// Executes a range command unless the range has started to move, and returns the range's repair state on
    /// this node.
    pub(crate) async fn state_of_range(
        &self,
        (table, epoch): (TableId, Epoch),
        range: TokenRange,
        errand: RangeCommand,
    ) -> Result<RangeState, PeerFailure> {
        let admitted = self.admit_planned(Access::Write, (table, epoch), || range);
        let admitted = admitted.ok_or_else(PeerFailure::stale)?;
        let now = self.now_in_seconds();
        match errand {
            RangeCommand::Look => {}
            RangeCommand::Keep => self.engine().flush(Some(table)).await?,
            RangeCommand::Note(message) => {
                if !is_near(message.clock_secs, now) {
                    return Err(clocks_differ());
                }
                let proof = RepairWatermark {
                    purge_before_secs: message.purge_before_secs,
                    came: NowInSeconds(now.0.saturating_sub(message.age_secs)),
                };
                self.repair_state()
                    .change(|proofs| proofs.note(table, range, proof, now));
                self.persist_watermarks_soon();
                self.repair_state().failures().remove(&(table, range.end()));
            }
        }
        let mark = self.engine().write_mark(table, range).await?;
        if !self.is_still_valid(admitted) {
            return Err(PeerFailure::stale());
        }
        let proof = self.newest_watermark(table, range);
        Ok(RangeState {
            proof: WatermarkMessage {
                purge_before_secs: proof.purge_before_secs,
                age_secs: now.0.saturating_sub(proof.came.0),
                clock_secs: now.0,
            },
            mark,
        })
    }

    /// Returns whether no replica has changed since the last comparison found them equal.
    pub(crate) fn is_unchanged(&self, table: TableId, scan: &Scan) -> bool {
        let scans = lock(&self.repair_state().scans);
        let last = scans.get(&(table, scan.range.end()));
        last.is_some_and(|last| {
            let is_same =
                (last.range, last.layout, &last.marks) == (scan.range, scan.layout, &scan.marks);
            is_same && scan.begun.since(last.begun) < TRUST_MAX
        })
    }

    /// Removes expired comparisons, and the failures of dropped tables.
    pub(crate) fn expire_scans(&self) {
        let is_there = |table| self.peek().table_by_id(table).is_some();
        self.repair_state()
            .failures()
            .retain(|(table, _), _| is_there(*table));
        let now = self.now();
        let mut scans = lock(&self.repair_state().scans);
        scans.retain(|_, scan| now.since(scan.begun) < TRUST_MAX);
    }
}

pub(crate) const fn is_near(clock_secs: u32, now: NowInSeconds) -> bool {
    clock_secs.abs_diff(now.0) <= CLOCKS_APART_MAX_SECS
}

pub(crate) fn clocks_differ() -> PeerFailure {
    PeerFailure::new(
        FailureReason::Unknown,
        "the clocks of the replicas differ too much",
    )
}
