//! The steps of a repair session that exchange and advance the repair watermarks of its replicas.

use super::{RepairSession, RepairTrigger};
use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::replica::watermarks::{Scan, clocks_differ, is_near};
use futures_util::future::join_all;
use quorate_internode::{PeerReply, PeerRequest, RangeCommand, RangeState, WatermarkMessage};
use quorate_types::sync::lock;
use quorate_types::{FailureReason, NowInSeconds, TokenRange};
use std::time::Duration;

/// The number of attempts to get the replicas' confirmation. `CONFIRM_PAUSE` separates them.
const CONFIRM_TRIES: u32 = 3;
const CONFIRM_PAUSE: Duration = Duration::from_secs(1);

/// The state of all replicas of a range at the start of a repair, from which the watermark is derived.
pub(crate) struct RepairParticipants {
    begun_secs: NowInSeconds,
    clocks_agree: bool,
    scan: Scan,
}

impl<W: World> RepairSession<'_, W> {
    /// Sends a range command to all replicas, and returns their states in the order of `hosts`.
    pub(crate) async fn ask_about(
        &self,
        range: TokenRange,
        errand: RangeCommand,
    ) -> Result<Vec<RangeState>, PeerFailure> {
        let (table, epoch) = (self.table, self.epoch);
        let asked = self.hosts.iter().map(async |host| {
            if *host == self.comparer.me() {
                return self
                    .comparer
                    .replica()
                    .state_of_range((table, epoch), range, errand)
                    .await;
            }
            let request = PeerRequest::Range {
                table,
                epoch,
                range,
                errand,
            };
            match self.ask(*host, request).await? {
                PeerReply::Range(state) => Ok(state),
                _ => Err(PeerFailure::damaged(
                    "the replica did not return its repair state",
                )),
            }
        });
        // Do not stop at the first failure, so that the other replicas still get the command.
        join_all(asked).await.into_iter().collect()
    }

    /// Distributes the newest watermark before the comparison, so that all replicas omit the same tombstones.
    pub(crate) async fn agree(&self, range: TokenRange) -> Result<RepairParticipants, PeerFailure> {
        let (begun, begun_secs) = (self.comparer.now(), self.comparer.now_in_seconds());
        let states = self.ask_about(range, RangeCommand::Look).await?;
        let mut clocks = states.iter().map(|state| state.proof.clock_secs);
        let clocks_agree = clocks.all(|clock_secs| is_near(clock_secs, begun_secs));
        let proofs = states.iter().map(|state| state.proof);
        let newest = proofs.max_by_key(|proof| proof.purge_before_secs);
        let newest = WatermarkMessage {
            clock_secs: self.comparer.now_in_seconds().0,
            ..newest.unwrap_or_default()
        };
        let lacks = |state: &RangeState| state.proof.purge_before_secs < newest.purge_before_secs;
        if clocks_agree && states.iter().any(lacks) {
            self.ask_about(range, RangeCommand::Note(newest)).await?;
        }
        let hosts = self.hosts.iter().copied();
        Ok(RepairParticipants {
            begun_secs,
            clocks_agree,
            scan: Scan {
                range,
                layout: self.comparer.peek().layout.changed,
                marks: hosts.zip(states.iter().map(|state| state.mark)).collect(),
                begun,
            },
        })
    }

    /// Returns whether no replica has been written since they were last found equal.
    pub(crate) fn is_still_equal(&self, participants: &RepairParticipants) -> bool {
        self.comparer
            .replica()
            .is_unchanged(self.table, &participants.scan)
    }

    /// Asks the replicas again, which makes the compared data durable on each. Fails if one may have lost
    /// some of it.
    pub(crate) async fn confirm(
        &self,
        participants: &RepairParticipants,
        range: TokenRange,
        errand: RangeCommand,
    ) -> Result<Vec<RangeState>, PeerFailure> {
        // Retry, so that one lost message does not waste the whole repair.
        let mut asked = self.ask_about(range, errand).await;
        for _ in 1..CONFIRM_TRIES {
            if asked.as_ref().is_err_and(|failure| !failure.is_stale) {
                self.comparer.world().sleep(CONFIRM_PAUSE).await;
                asked = self.ask_about(range, errand).await;
            }
        }
        let states = asked?;
        let lives = states.iter().map(|state| state.mark.life);
        if !lives.eq(participants.scan.marks.iter().map(|(_, mark)| mark.life)) {
            return Err(PeerFailure::new(
                FailureReason::NodeDown,
                "a replica restarted during the repair",
            ));
        }
        Ok(states)
    }

    /// Advances the watermark of the repaired range `proved`, after every replica has flushed its data.
    pub(crate) async fn prove(
        &self,
        participants: RepairParticipants,
        proved: TokenRange,
        gc_grace_secs: u32,
        was_read: bool,
    ) -> Result<(), PeerFailure> {
        if !participants.clocks_agree {
            return Err(clocks_differ());
        }
        let kept = self
            .confirm(&participants, proved, RangeCommand::Keep)
            .await?;
        let RepairParticipants {
            begun_secs, scan, ..
        } = participants;
        // Do not replace a watermark that is not yet in force everywhere.
        let delay_secs = self.comparer.config().purge_delay.as_secs() + 1;
        let is_fresh = |state: &RangeState| {
            state.proof.purge_before_secs > 0 && u64::from(state.proof.age_secs) <= delay_secs
        };
        if kept.iter().any(is_fresh) {
            return Ok(());
        }
        let proof = WatermarkMessage {
            purge_before_secs: begun_secs.0.saturating_sub(gc_grace_secs),
            age_secs: 0,
            clock_secs: self.comparer.now_in_seconds().0,
        };
        self.ask_about(proved, RangeCommand::Note(proof)).await?;
        if was_read && self.trigger == RepairTrigger::Routine && proved == scan.range {
            let mut scans = lock(&self.comparer.replica().repair_state().scans);
            scans.insert((self.table, proved.end()), scan);
        }
        Ok(())
    }
}
