//! Evaluates a round's requests (step C5). `quorate_lwt` makes the decisions, and this module checks the CQL
//! conditions.

use super::{Item, RoundContext, Rounds};
use crate::World;
use quorate_cluster::Metadata;
use quorate_data::Mutation;
use quorate_data::paxos_state::RequestKind;
use quorate_data::read::ExpiryWindow;
use quorate_lwt::evaluate::{
    Change, ConditionCheck, Evaluated, Evaluation, EvaluationStep, RoundReply, Snapshot,
};
use quorate_lwt::{RequestState, RoundError};
use quorate_types::{Deadline, RequestError};
use std::sync::OnceLock;

/// The reply to each request of a round, and the change to propose, if a proposal is needed.
type RoundResult = (Vec<RoundReply>, Option<Change>);

impl<W: World> Rounds<W> {
    /// Evaluates all requests in order. Their write timestamps are later than `before`.
    pub(super) fn evaluate(
        &mut self,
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
        let writes = items
            .iter()
            .filter(|item| !item.queued.request.kind.is_read());
        let write_reads = writes.flat_map(|item| &item.reads).copied();
        let mut evaluation = Evaluation::new(snapshot, before, empty, write_reads).under(metadata);
        let mut replies = Vec::with_capacity(items.len());
        let deadline = OnceLock::new();
        for (index, item) in items.iter().enumerate() {
            evaluation.read_clock(|| self.lwt.context.clock.next_timestamp());
            let queued = item.queued;
            let candidate =
                queued.with_state(|state| state.candidate(&queued.request, &item.reads));
            let evaluated = match evaluation.begin(index, candidate)? {
                EvaluationStep::Done(evaluated) => evaluated,
                EvaluationStep::Check(check) => {
                    self.evaluate_write(&mut evaluation, metadata, item, &check, &deadline)
                }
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
                Evaluated::Blocked => {
                    queued.with_state(RequestState::on_blocked);
                    RoundReply::Deferred
                }
            });
        }
        self.held = evaluation.lock().cloned();
        let change = evaluation.finish(&replies);
        Ok((replies, change))
    }

    /// Completes the evaluation of an LWT, a swap or a commit.
    fn evaluate_write(
        &self,
        evaluation: &mut Evaluation<'_>,
        metadata: &Metadata,
        item: &Item<'_>,
        check: &ConditionCheck,
        deadline: &OnceLock<Deadline>,
    ) -> Evaluated {
        let queued = item.queued;
        if let Some((window, refusal)) = &check.expiry
            && self.is_changed_by_expiry(metadata, item, check, *window, deadline)
        {
            return refusal.clone();
        }
        if let Some(commit) = item.commit() {
            return self.evaluate_commit(evaluation, metadata, item, commit, check, deadline);
        }
        let mut written = self.check_conditions(metadata, item, check, deadline);
        if matches!(written, Ok(None))
            && let Some(conditional) = item.conditional()
        {
            let lacks_row = self.with_context(queued, deadline, check.timestamp, |context| {
                conditional.lacks_first_row(&check.tested, metadata, context)
            });
            match lacks_row {
                Ok(true) => {
                    queued.with_state(RequestState::on_first_row_needed);
                    return Evaluated::Reply(RoundReply::Deferred);
                }
                Ok(false) => {}
                Err(error) => written = Err(error),
            }
        }
        evaluation.on_checked(check, written)
    }

    /// Returns whether values that have expired while a request waited change its outcome (**TC6**).
    #[cold]
    fn is_changed_by_expiry(
        &self,
        metadata: &Metadata,
        item: &Item<'_>,
        check: &ConditionCheck,
        window: ExpiryWindow,
        deadline: &OnceLock<Deadline>,
    ) -> bool {
        self.with_context(item.queued, deadline, check.timestamp, |context| {
            if let Some(conditional) = item.conditional() {
                return conditional.is_changed_by_expiry(&check.rows, window, metadata, context);
            }
            item.is_commit_changed_by_expiry(check, window, metadata, context)
        })
    }

    /// Returns the mutation of a write, or `None` if one of its conditions does not hold.
    fn check_conditions(
        &self,
        metadata: &Metadata,
        item: &Item<'_>,
        check: &ConditionCheck,
        deadline: &OnceLock<Deadline>,
    ) -> Result<Option<Mutation>, RequestError> {
        if let RequestKind::Swap(swap) = &item.queued.request.kind {
            return Ok(swap.holds(&check.tested).then(|| Mutation {
                entries: swap.entries.clone(),
                ..Mutation::new(
                    self.instance.table,
                    metadata.epoch,
                    self.instance.key.clone(),
                )
            }));
        }
        let conditional = item.conditional().expect("every write in a round is bound");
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
