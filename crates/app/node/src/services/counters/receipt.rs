//! Reports an increment that a peer has led to the request's receipt and session.

use super::CounterService;
use crate::World;
use crate::coordinator::write_path::{PlannedWrite, WriteRequest};
use quorate_coordinator::{Answer, BlockFor, Guarantees, Receipt, Tally};
use quorate_internode::PeerReply;
use quorate_types::{Epoch, HostId};

impl<W: World> CounterService<W> {
    /// Reports a successful increment, given the reply of its leader.
    pub(super) async fn report_remote(
        &self,
        request: &WriteRequest,
        planned: &PlannedWrite,
        leader: HostId,
        reply: PeerReply,
    ) -> Option<Box<Receipt>> {
        let mut request = request.clone();
        let (mut holders, mut are_known) = (vec![leader], false);
        if let PeerReply::CountedBy {
            epoch,
            holders: listed,
        } = reply
            && self.adopt_layout(&mut request, leader, epoch).await
        {
            (holders, are_known) = (listed, true);
        }
        let (table, token) = (planned.mutation.table, planned.mutation.token());
        request
            .session
            .wrote::<W>(&self.context, &request.metadata, table, token, &holders);
        if !request.wants_receipt {
            return None;
        }
        let mut receipt =
            Box::new(self.remote_receipt(&request, planned, &holders, Answer::Acknowledged));
        for entry in &mut receipt.replicas {
            // The leader sends the new total to every live replica.
            entry.asked |= entry.alive;
        }
        if are_known {
            let here = &self.context.identity().datacenter;
            let adopted =
                BlockFor::write_to(&request.metadata, (table, token), request.level, here)
                    .map(|(block_for, _)| block_for);
            let block_for = adopted.as_ref().unwrap_or(&planned.plan.block_for);
            receipt.block_for = block_for.total();
            let mut tally = Tally::new(block_for);
            for entry in receipt
                .replicas
                .iter()
                .filter(|entry| entry.answer.is_some())
            {
                tally.count(&entry.replica);
            }
            receipt.answered = tally.received();
            self.writer
                .evaluate(&request.metadata, (table, token), &mut receipt);
        } else {
            // The leader has met the level, but with replicas that this node cannot name.
            receipt.answered = receipt.block_for;
            receipt.guarantees = Guarantees::eventual();
            receipt.flags.unsynced = !receipt
                .replicas
                .iter()
                .all(|entry| self.context.health.syncs_before_ack(entry.replica.host_id));
        }
        Some(receipt)
    }

    /// Gives `request` metadata with the replicas that the leader planned with at `epoch`, because acknowledgements
    /// prove a quorum only in their own layout. Returns `false` if this node has no such metadata.
    async fn adopt_layout(&self, request: &mut WriteRequest, leader: HostId, epoch: Epoch) -> bool {
        if epoch == request.metadata.epoch {
            return true;
        }
        self.metadata_service.catch_up_to(leader, epoch).await;
        let current = self.context.current_metadata();
        let has_layout = (current.layout.changed..=current.epoch).contains(&epoch);
        if has_layout {
            request.metadata = current;
        }
        has_layout
    }

    /// Describes an increment to which `hosts` gave `answer`. Their times are those of the leader's reply.
    pub(super) fn remote_receipt(
        &self,
        request: &WriteRequest,
        planned: &PlannedWrite,
        hosts: &[HostId],
        answer: Answer,
    ) -> Receipt {
        let partition = (planned.mutation.table, planned.mutation.token());
        let mut receipt = self.writer.unsent_receipt(request, partition);
        receipt.block_for = planned.plan.block_for.total();
        let took = self.context.now().since(request.started);
        for entry in &mut receipt.replicas {
            if hosts.contains(&entry.replica.host_id) {
                (entry.alive, entry.asked) = (true, true);
                (entry.answer, entry.took) = (Some(answer), took);
            }
        }
        receipt
    }
}
