//! The steps of a repair session that decide open Paxos proposals before the watermark advances (**PF3**). The rules
//! are in [`OpenProposal`].

use super::{RepairSession, RepairTrigger};
use crate::World;
use crate::context::peer_calls::PeerFailure;
use futures_util::future::{BoxFuture, try_join_all};
use quorate_cluster::Level;
use quorate_data::paxos_state::PaxosInstance;
use quorate_internode::RangeCommand;
use quorate_repair::{OpenProposal, PaxosPage};
use quorate_types::{NowInSeconds, ProtocolBug, RequestError, TokenRange};
use std::sync::OnceLock;
use std::time::Duration;

/// The number of proposals that are decided concurrently.
const PROPOSALS_AT_ONCE: usize = 32;
/// The number of attempts to decide a proposal, and the pause between them.
const DECIDE_ATTEMPTS: u32 = 3;
const DECIDE_PAUSE: Duration = Duration::from_secs(1);

/// Runs Paxos rounds for a repair. This is a trait because the LWT service runs repair sessions itself.
pub(crate) trait ProposalDecider: Send + Sync {
    /// Runs a round that completes or supersedes every earlier proposal of an instance.
    fn decide<'a>(&'a self, instance: &'a PaxosInstance)
    -> BoxFuture<'a, Result<(), RequestError>>;
}

/// The parameters of a session that is to advance the watermark.
#[derive(Clone, Copy)]
pub(crate) struct WatermarkGoal<'r> {
    /// The time by which the watermark precedes the session.
    pub(crate) grace_secs: u32,
    pub(crate) decider: &'r dyn ProposalDecider,
    /// The reason why a proposal stays undecided. The sessions of one range share it.
    pub(crate) blocked_by: &'r OnceLock<String>,
}

impl WatermarkGoal<'_> {
    /// Returns whether a proposal could not be decided. The rows are still repaired, but the range gets no watermark,
    /// and no checkpoint that would hide the proposal from the next repair.
    pub(super) fn is_blocked(self) -> bool {
        self.blocked_by.get().is_some()
    }

    fn block(self, proposal: &OpenProposal, error: Option<&RequestError>) {
        // Other messages can contain the partition key.
        let cause = match error {
            Some(RequestError::Server(message) | RequestError::Overloaded(message)) => {
                message.as_str()
            }
            Some(error) => error.name(),
            None => "no replica has stored the decision",
        };
        let token = proposal.token().value();
        self.blocked_by.get_or_init(|| {
            format!("an undecided LWT at token {token} could not be completed: {cause}")
        });
    }
}

impl<W: World> RepairSession<'_, W> {
    /// Closes the open proposals of a page, if the session must. The page's rows must be compared afterwards, which
    /// gives every replica the decided rows.
    pub(super) async fn close_proposals(
        &self,
        page: &mut PaxosPage,
        goal: Option<WatermarkGoal<'_>>,
        read_at: NowInSeconds,
    ) -> Result<(), PeerFailure> {
        match goal {
            Some(_) if ProtocolBug::RepairSkipsProposals.is_injected() => Ok(()),
            Some(goal) => self.decide_proposals(page, goal).await,
            None if self.trigger == RepairTrigger::Restore => {
                self.discard_proposals(page, read_at).await
            }
            None => Ok(()),
        }
    }

    async fn decide_proposals(
        &self,
        page: &mut PaxosPage,
        goal: WatermarkGoal<'_>,
    ) -> Result<(), PeerFailure> {
        let mut open = page.open_proposals(self.table, self.epoch);
        open.retain(|proposal| proposal.has_voters(&self.comparer.context.peek()));
        for group in open.chunks(PROPOSALS_AT_ONCE) {
            if goal.is_blocked() {
                break;
            }
            let mut calls = Vec::new();
            for proposal in group {
                calls.push(self.decide_proposal(proposal, goal));
            }
            for later in try_join_all(calls).await? {
                page.update(later);
            }
        }
        Ok(())
    }

    /// Returns the Paxos state at the proposal's token after the last attempt to decide it.
    async fn decide_proposal(
        &self,
        proposal: &OpenProposal,
        goal: WatermarkGoal<'_>,
    ) -> Result<PaxosPage, PeerFailure> {
        let context = &self.comparer.context;
        let range = TokenRange::only(proposal.token());
        let mut attempts = 0;
        let mut error: Option<RequestError> = None;
        loop {
            // A successful round is not enough, because it can end before any replica has applied its proposal.
            // Reading first also avoids a round for most proposals that were merely in flight.
            let page = self.read_paxos_state(range, None, u32::MAX).await?;
            let now = context.clock.now_in_seconds();
            let is_settled = attempts > 0 && error.is_none();
            if proposal.is_resolved_in(&page, is_settled, now.0.saturating_sub(goal.grace_secs))
                || self.must_await_finalization(proposal).await?
            {
                return Ok(page);
            }
            if attempts == DECIDE_ATTEMPTS {
                goal.block(proposal, error.as_ref());
                return Ok(page);
            }
            if attempts > 0 {
                context.world.sleep(DECIDE_PAUSE).await;
            }
            error = goal.decider.decide(&proposal.instance).await.err();
            attempts += 1;
        }
    }

    /// Returns whether a watermark has already passed the proposal, and its round may get a leader of an earlier
    /// release. That leader would write the rows although their tombstones may be gone.
    async fn must_await_finalization(&self, proposal: &OpenProposal) -> Result<bool, PeerFailure> {
        if self.comparer.context.peek().level >= Level::PAXOS_REPAIR {
            return Ok(false);
        }
        let range = TokenRange::only(proposal.token());
        let states = self.ask_about(range, RangeCommand::GetState).await?;
        Ok(states
            .iter()
            .any(|state| proposal.is_before(state.watermark.purge_before_secs)))
    }

    async fn discard_proposals(
        &self,
        page: &PaxosPage,
        read_at: NowInSeconds,
    ) -> Result<(), PeerFailure> {
        let metadata = self.comparer.context.current_metadata();
        let is_transactional = metadata.backups.is_staging_transactional(self.table);
        for proposal in page.open_proposals(self.table, self.epoch) {
            let Some(empty) = proposal.discard(self.epoch, is_transactional) else {
                continue;
            };
            let mut calls = Vec::new();
            for host in &self.hosts {
                let entries = empty.entries.clone();
                calls.push(self.send_repair(*host, empty.key.clone(), entries, read_at));
            }
            try_join_all(calls).await?;
        }
        Ok(())
    }
}
