//! Evaluates a round's requests (step C5). `quorate_lwt` makes the decisions, and this module checks the CQL
//! conditions.

use super::{Item, RoundContext, Rounds};
use crate::World;
use quorate_cluster::Metadata;
use quorate_data::Mutation;
use quorate_data::paxos_state::LwtOutcomes;
use quorate_lwt::evaluate::{
    ConditionCheck, Evaluated, Evaluation, EvaluationStep, RoundReply, Snapshot,
};
use quorate_lwt::{RequestState, RoundError};
use quorate_types::{Deadline, RequestError};
use std::sync::OnceLock;

/// The reply to each request of a round, and the outcomes and rows to propose, if a proposal is needed.
type RoundResult = (Vec<RoundReply>, Option<(LwtOutcomes, Mutation)>);

impl<W: World> Rounds<W> {
    /// Evaluates all requests in order. Their write timestamps are later than `before`.
    pub(super) fn evaluate(
        &self,
        round_context: &RoundContext,
        snapshot: Snapshot<'_>,
        items: &[Item<'_>],
        before: u64,
    ) -> Result<RoundResult, RoundError> {
        let metadata = &round_context.metadata;
        let empty = Mutation::new(
            round_context.table.id,
            metadata.epoch,
            self.instance.key.clone(),
        );
        let writes = items.iter().filter(|item| item.conditional.is_some());
        let write_reads = writes.flat_map(|item| &item.reads).copied();
        let mut evaluation = Evaluation::new(snapshot, before, empty, write_reads);
        let mut replies = Vec::with_capacity(items.len());
        let deadline = OnceLock::new();
        for (index, item) in items.iter().enumerate() {
            let queued = item.queued;
            let candidate =
                queued.with_state(|state| state.candidate(&queued.request, &item.reads));
            let evaluated = match evaluation.begin(index, candidate)? {
                EvaluationStep::Done(evaluated) => evaluated,
                EvaluationStep::Check(check) => evaluation.on_checked(
                    &check,
                    self.check_conditions(metadata, item, &check, &deadline),
                ),
            };
            replies.push(match evaluated {
                Evaluated::Reply(reply) => reply,
                Evaluated::Answer(answer) => {
                    queued.answer(|state| state.finish(|_| answer));
                    RoundReply::Deferred
                }
                Evaluated::Restart => {
                    queued.with_state(RequestState::on_restart);
                    RoundReply::Deferred
                }
            });
        }
        let change = evaluation.finish(&replies);
        Ok((replies, change))
    }

    /// Returns the mutation of a write, or `None` if one of its conditions does not hold.
    fn check_conditions(
        &self,
        metadata: &Metadata,
        item: &Item<'_>,
        check: &ConditionCheck,
        deadline: &OnceLock<Deadline>,
    ) -> Result<Option<Mutation>, RequestError> {
        let conditional = item
            .conditional
            .as_ref()
            .expect("every write in a round is bound");
        self.with_context(item.queued, deadline, check.timestamp, |context| {
            if !conditional.holds(&check.tested, metadata, context)? {
                return Ok(None);
            }
            let written = conditional.write(&check.rows, context)?;
            // Reject rows that a view cannot store now, while the error fails only this request and not the whole
            // round.
            self.lwt
                .writer
                .view_entries_of(metadata, std::slice::from_ref(&written))?;
            Ok(Some(written))
        })
    }
}
