//! Evaluates a round's requests (step C5). `quorate_lwt` makes the decisions, and this module checks the CQL
//! conditions.

use super::{Item, RoundContext, Rounds};
use crate::World;
use crate::context::live_settings::violation_message;
use crate::context::value_sizes::largest_value;
use crate::replica::acceptor::unix_micros;
use crate::services::lwt::decode_rows;
use quorate_cluster::{Guardrail, Level, Metadata};
use quorate_data::change::TransactionTag;
use quorate_data::paxos_state::{Answer, Commit, RequestKind, Step};
use quorate_data::read::ExpiryWindow;
use quorate_data::{DataReply, Mutation};
use quorate_lwt::evaluate::{
    Change, ConditionCheck, Evaluated, Evaluation, EvaluationStep, READ_LIMIT, RoundReply,
    Snapshot, TransactionGate, TransactionWrites,
};
use quorate_lwt::steps::own_timestamp;
use quorate_lwt::{RequestState, RoundError};
use quorate_query::{Plan, RowPlan, Transaction};
use quorate_transaction::limits::{READ_BYTES_MAX, check_written, horizon, record_bytes_max};
use quorate_types::{ConsistencyLevel, Deadline, RequestError, WriteTimestamp};
use std::sync::OnceLock;

/// The reply to each request of a round, and the change to propose, if a proposal is needed.
type RoundResult = (Vec<RoundReply>, Option<Change>);

impl<W: World> Rounds<W> {
    /// Returns the conditions for the steps of transactions in a round.
    pub(super) fn gate(&self, round_context: &RoundContext) -> TransactionGate {
        let (table, transactions) = (&round_context.table, &round_context.metadata.transactions);
        let Some(fence) = transactions.fences.get(&table.id) else {
            return TransactionGate::default();
        };
        let now_micros = unix_micros(&self.lwt.context.clock);
        TransactionGate {
            is_transactional: table.is_transactional(),
            is_draining: transactions.drain_step(table.id).is_some(),
            fence: *fence,
            timestamp_max: horizon(now_micros),
            record_bytes_max: record_bytes_max(self.lwt.context.config.mutation_bytes_max),
            now_micros,
            has_own_timestamps: round_context.metadata.level >= Level::OWN_TIMESTAMPS,
        }
    }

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
        let feed = metadata.feed_of(empty.table).map(|feed| feed.id);
        let mut evaluation = Evaluation::new(snapshot, before, empty, write_reads).with_feed(feed);
        let mut replies = Vec::with_capacity(items.len());
        let deadline = OnceLock::new();
        for (index, item) in items.iter().enumerate() {
            if feed.is_some() {
                let clock = self.lwt.context.clock.next_timestamp();
                evaluation.set_clock(clock.micros().unsigned_abs());
            }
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
        if let (Some(Step::Commit(commit)), Some(transaction)) =
            (queued.request.kind.step(), &item.transaction)
        {
            let written =
                self.run_transaction(metadata, item, (commit, transaction), check, deadline);
            if let Err(RequestError::Unavailable {
                level,
                required,
                alive,
                ..
            }) = written
            {
                queued.refuse(Answer::Unavailable {
                    level,
                    required,
                    alive,
                });
                return Evaluated::Reply(RoundReply::Deferred);
            }
            return evaluation.on_commit_checked(check, commit.attempt, written);
        }
        let mut written = self.check_conditions(metadata, item, check, deadline);
        if matches!(written, Ok(None))
            && let Some(conditional) = &item.conditional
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
            if let Some(conditional) = &item.conditional {
                return conditional.is_changed_by_expiry(&check.rows, window, metadata, context);
            }
            let (Some(Step::Commit(commit)), Some(transaction)) =
                (item.queued.request.kind.step(), &item.transaction)
            else {
                return false;
            };
            // The evaluation of the commit reports rows that cannot be decoded.
            decode_rows(&commit.locked_rows).is_ok_and(|mut rows| {
                rows.push(check.rows.clone());
                transaction.is_changed_by_expiry(&rows, window, metadata, context)
            })
        })
    }

    /// Returns the writes of a transaction to all its partitions. There are none if its condition does not hold.
    fn run_transaction(
        &self,
        metadata: &Metadata,
        item: &Item<'_>,
        (commit, transaction): (&Commit, &Transaction<'_>),
        check: &ConditionCheck,
        deadline: &OnceLock<Deadline>,
    ) -> Result<TransactionWrites, RequestError> {
        let mut rows = decode_rows(&commit.locked_rows)?;
        rows.push(check.rows.clone());
        if rows.iter().flatten().map(DataReply::bytes).sum::<usize>() > READ_BYTES_MAX {
            return Err(RequestError::Invalid(READ_LIMIT.to_owned()));
        }
        let stamping = item.queued.request.kind.stamping();
        let lock_ballots = stamping.iter().flat_map(|stamping| &stamping.lock_ballots);
        let timestamps: Vec<_> = lock_ballots
            .map(|ballot| {
                WriteTimestamp::saturating(
                    own_timestamp(check.shared_timestamp, *ballot).cast_signed(),
                )
            })
            .collect();
        let mut mutations =
            self.with_context(item.queued, deadline, check.timestamp, |context| {
                let Some(mut mutations) = transaction.evaluate(&rows, metadata, context)? else {
                    return Ok(Vec::new());
                };
                transaction.check_result(&rows, metadata, context)?;
                transaction.restamp(&mut mutations, &timestamps, &rows, metadata, context)?;
                Ok::<_, RequestError>(mutations)
            })?;
        // A plain write to one partition may be as large as on any table.
        let is_explicit = |plan: &Plan| matches!(plan.rows(), Some(RowPlan::Transaction(_)));
        let is_transaction = commit.attempt.is_some()
            || item
                .queued
                .statements
                .iter()
                .any(|(cached, _)| is_explicit(&cached.prepared.plan));
        if is_transaction {
            let bytes = mutations.iter().map(Mutation::encoded_len).sum();
            check_written(bytes, self.lwt.context.config.mutation_bytes_max)?;
        }
        // The coordinator has checked the values that do not depend on stored rows.
        let live = &self.lwt.context.live;
        if commit.is_guarded
            && let Some((bytes, detail)) = largest_value(live, metadata, &mutations)
            && let Some(violation) = live.violation(Guardrail::ColumnValueSize, bytes)
            && violation.fails
        {
            live.count_violation(Guardrail::ColumnValueSize, true);
            return Err(RequestError::Invalid(violation_message(
                Guardrail::ColumnValueSize,
                violation,
                &detail,
            )));
        }
        self.check_view_entries(metadata, &mutations)?;
        if is_transaction && !metadata.feeds.by_table.is_empty() {
            tag_changes(metadata, commit, &mut mutations);
        }
        let keeps_result = metadata.level >= Level::KEPT_RESULTS && !mutations.is_empty();
        let result = keeps_result
            .then(|| transaction.rows_for_result(&rows))
            .flatten();
        Ok(TransactionWrites {
            result: result.map(|rows| (commit.now, rows)),
            mutations,
        })
    }

    /// Checks that the views can store the entries for a transaction's writes, and that their replicas are up. A Finish
    /// cannot be refused, and would keep its partition locked until it succeeds.
    fn check_view_entries(
        &self,
        metadata: &Metadata,
        mutations: &[Mutation],
    ) -> Result<(), RequestError> {
        if !metadata.has_views() {
            return Ok(());
        }
        let (writer, mut all) = (&self.lwt.writer, mutations.to_vec());
        writer.add_view_entries(metadata, &mut all)?;
        for mutation in &all {
            if let Some(table) = metadata
                .table_by_id(mutation.table)
                .filter(|table| table.view.is_some())
            {
                let datacenter = &self.lwt.context.identity().datacenter;
                writer.plan_commit(
                    metadata,
                    table,
                    &mutation.key,
                    ConsistencyLevel::Quorum,
                    datacenter,
                )?;
            }
        }
        Ok(())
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

/// Tells the consumers of change feeds which writes belong to one transaction.
fn tag_changes(metadata: &Metadata, commit: &Commit, mutations: &mut [Mutation]) {
    let written = mutations
        .iter()
        .filter(|mutation| !mutation.entries.is_empty());
    let tables: Vec<_> = written.map(|mutation| mutation.table).collect();
    for mutation in mutations {
        if let Some(feed) = metadata.feed_of(mutation.table) {
            let changes = tables
                .iter()
                .filter(|table| **table == mutation.table)
                .count() as u32;
            feed.id.tag(
                mutation,
                TransactionTag {
                    id: commit.seed,
                    changes,
                },
            );
        }
    }
}
