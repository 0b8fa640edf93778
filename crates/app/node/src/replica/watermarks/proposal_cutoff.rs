//! Applies this node's [`ProposalCutoff`] to the proposals that it leads or stores (**PF4**).

use super::Watermarks;
use crate::World;
use quorate_data::EncodedMutation;
use quorate_data::paxos_state::PaxosInstance;
use quorate_lwt::ReplicaPromise;
use quorate_repair::ProposalCutoff;
use quorate_types::{TableId, Token, TokenRange};

impl<W: World> Watermarks<W> {
    fn cutoff(&self, table: TableId, token: Token) -> Option<ProposalCutoff> {
        let context = &self.context;
        let watermark = self.newest(table, TokenRange::only(token));
        ProposalCutoff::new(
            &context.peek(),
            table,
            watermark.purge_before_secs,
            context.clock.now_in_seconds(),
            context.config.purge_delay,
        )
    }

    /// Removes the data that precedes the watermark from the undecided proposals in a round's promises.
    pub(crate) fn trim_promises(
        &self,
        instance: &PaxosInstance,
        mut promises: Vec<ReplicaPromise>,
    ) -> Vec<ReplicaPromise> {
        for promise in &mut promises {
            if let Some(proposal) = &mut promise.paxos_state.accepted
                && !proposal.is_decided
                && let Some(cutoff) = self.cutoff(instance.table, Token::of_key(&instance.key))
            {
                cutoff.trim_undecided(proposal);
            }
        }
        promises
    }

    /// Removes the data that precedes the watermark from a decided proposal. Other mutations are returned unchanged.
    pub(crate) fn trim_decided(&self, mutation: EncodedMutation) -> EncodedMutation {
        if mutation.has_paxos_state()
            && let Some(cutoff) = self.cutoff(mutation.table, mutation.token())
            && let Some(trimmed) = cutoff.trim_decided(&mutation)
        {
            return trimmed.into();
        }
        mutation
    }
}
