//! The steps of a repair session that exchange and advance the repair watermarks of its replicas. The rules are
//! in [`Baseline`].

use super::{RepairSession, RepairTrigger};
use crate::World;
use crate::context::peer_calls::PeerFailure;
use futures_util::future::join_all;
use quorate_internode::{PeerReply, PeerRequest, RangeCommand};
use quorate_repair::{Baseline, ReplicaState, check_recovering_replicas, watermark_to_distribute};
use quorate_types::TokenRange;
use std::time::Duration;

/// The number of attempts to get the replicas' confirmation. `CONFIRM_PAUSE` separates them.
const CONFIRM_TRIES: u32 = 3;
const CONFIRM_PAUSE: Duration = Duration::from_secs(1);

impl<W: World> RepairSession<'_, W> {
    /// Sends a range command to all replicas, and returns their states in the order of `hosts`.
    pub(crate) async fn ask_about(
        &self,
        range: TokenRange,
        command: RangeCommand,
    ) -> Result<Vec<ReplicaState>, PeerFailure> {
        let (table, epoch) = (self.table, self.epoch);
        let asked = self.hosts.iter().map(async |host| {
            if *host == self.comparer.context.me() {
                return self
                    .comparer
                    .replica()
                    .state_of_range((table, epoch), range, command)
                    .await;
            }
            let request = PeerRequest::Range {
                table,
                epoch,
                range,
                command,
            };
            match self.ask(*host, request).await? {
                PeerReply::Range(state) => Ok(state),
                _ => Err(PeerFailure::corrupt(
                    "the replica did not return its repair state",
                )),
            }
        });
        // Do not stop at the first failure, so that the other replicas still get the command.
        join_all(asked).await.into_iter().collect()
    }

    /// Fails if the pages that were just read may lack tombstones for the rows of a recovering replica (**RC2**).
    pub(super) async fn recheck_watermarks(&self, range: TokenRange) -> Result<(), PeerFailure> {
        // Fenced replicas answer only fenced nodes.
        if self.comparer.context.fence.covers(self.table) {
            check_recovering_replicas(&self.ask_about(range, RangeCommand::GetState).await?)?;
        }
        Ok(())
    }

    /// Distributes the newest watermark before the comparison, so that all replicas omit the same tombstones.
    pub(crate) async fn exchange_watermarks(
        &self,
        range: TokenRange,
    ) -> Result<Baseline, PeerFailure> {
        let context = &self.comparer.context;
        let (begun, begun_secs) = (context.now(), context.clock.now_in_seconds());
        let states = self.ask_about(range, RangeCommand::GetState).await?;
        check_recovering_replicas(&states)?;
        let now = context.clock.now_in_seconds();
        if let Some(newest) = watermark_to_distribute(&states, begun_secs, now) {
            self.ask_about(range, RangeCommand::SetWatermark(newest))
                .await?;
        }
        let layout = context.peek().layout.changed;
        Ok(Baseline::new(
            range,
            layout,
            &self.hosts,
            &states,
            (begun, begun_secs),
        ))
    }

    /// Returns whether no replica has been written since they were last found equal.
    pub(crate) fn is_unchanged(&self, baseline: &Baseline) -> bool {
        let history = self.comparer.replica().watermarks.repair_state().history();
        history.is_unchanged(self.table, baseline)
    }

    /// Asks the replicas again, which makes the compared data durable on each. Fails if one may have lost
    /// some of it.
    pub(super) async fn confirm(
        &self,
        baseline: &Baseline,
        range: TokenRange,
        command: RangeCommand,
    ) -> Result<Vec<ReplicaState>, PeerFailure> {
        // Retry, so that one lost message does not waste the whole repair.
        let mut asked = self.ask_about(range, command).await;
        for _ in 1..CONFIRM_TRIES {
            if asked.as_ref().is_err_and(|failure| !failure.is_stale) {
                self.comparer.context.world.sleep(CONFIRM_PAUSE).await;
                asked = self.ask_about(range, command).await;
            }
        }
        let states = asked?;
        baseline.check_incarnations(&states)?;
        Ok(states)
    }

    /// Advances the watermark of the range `repaired`, after every replica has flushed its data.
    pub(super) async fn advance_watermark(
        &self,
        baseline: Baseline,
        repaired: TokenRange,
        gc_grace_secs: u32,
        was_read: bool,
    ) -> Result<(), PeerFailure> {
        let context = &self.comparer.context;
        baseline.check_clocks()?;
        let flushed = self
            .confirm(&baseline, repaired, RangeCommand::Flush)
            .await?;
        let (delay, now) = (context.config.purge_delay, context.clock.now_in_seconds());
        let Some(watermark) = baseline.next_watermark(&flushed, gc_grace_secs, delay, now) else {
            return Ok(());
        };
        self.ask_about(repaired, RangeCommand::SetWatermark(watermark))
            .await?;
        if was_read && self.trigger == RepairTrigger::Background {
            let mut history = self.comparer.replica().watermarks.repair_state().history();
            history.record(self.table, baseline, repaired);
        }
        Ok(())
    }
}
