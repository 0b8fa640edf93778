//! The part of a round that concerns transactions: the conditions for their steps, and the binding and evaluation of a
//! Commit. The effects of the other steps need no statements, and are in [`quorate_lwt::steps`].

use super::bind::plans_of;
use super::{BoundStatements, Item, RoundContext, Rounds};
use crate::World;
use crate::context::live_settings::violation_message;
use crate::context::value_sizes::largest_value;
use crate::replica::acceptor::unix_micros;
use crate::services::lwt::request::QueuedRequest;
use quorate_cluster::{Guardrail, Level, Metadata};
use quorate_data::paxos_state::{Answer, Commit, Step};
use quorate_data::read::ExpiryWindow;
use quorate_data::{DataReply, Mutation};
use quorate_feed::change_entries::tag_changes;
use quorate_lwt::evaluate::{
    ConditionCheck, Evaluated, Evaluation, READ_LIMIT, RoundReply, TransactionGate,
    TransactionWrites,
};
use quorate_lwt::steps::own_timestamp;
use quorate_query::{Context, Plan, RowPlan, Transaction, TransactionPartition};
use quorate_transaction::decode_rows;
use quorate_transaction::limits::{READ_BYTES_MAX, check_written, horizon, record_bytes_max};
use quorate_types::{ConsistencyLevel, Deadline, RequestError, WriteTimestamp};
use std::sync::OnceLock;

impl<'r> Item<'r> {
    /// Returns the step and its bound statements, if the request is a Commit.
    pub(super) fn commit(&self) -> Option<(&Commit, &Transaction<'r>)> {
        match (self.queued.request.kind.step(), &self.statements) {
            (Some(Step::Commit(commit)), BoundStatements::Commit(bound)) => {
                Some((commit, &**bound))
            }
            _ => None,
        }
    }

    /// Returns whether the request is a Commit whose outcome is changed by the values that expire in `window`.
    pub(super) fn is_commit_changed_by_expiry(
        &self,
        check: &ConditionCheck,
        window: ExpiryWindow,
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> bool {
        let Some((commit, transaction)) = self.commit() else {
            return false;
        };
        // The evaluation of the commit reports rows that cannot be decoded.
        decode_rows(&commit.locked_rows).is_ok_and(|mut rows| {
            rows.push(check.rows.clone());
            transaction.is_changed_by_expiry(&rows, window, metadata, context)
        })
    }
}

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

    /// Binds the statements of a transaction. This node may have planned them under a newer schema.
    pub(super) fn bind_commit<'r>(
        &self,
        queued: &'r QueuedRequest,
        commit: &Commit,
        metadata: &Metadata,
        deadline: &OnceLock<Deadline>,
    ) -> Result<BoundStatements<'r>, RequestError> {
        let statements = plans_of(queued)?;
        let transaction = self.with_context(queued, deadline, WriteTimestamp::MIN, |context| {
            Transaction::bind(&statements, commit.seed, metadata, context)
        })?;
        let partitions = transaction.partitions();
        let read_counts = commit
            .locked_rows
            .iter()
            .map(Vec::len)
            .chain([commit.reads.commands.len()]);
        let is_primary = |last: &TransactionPartition| {
            (last.table.id, &last.key) == (self.instance.table, &self.instance.key)
        };
        if !partitions.last().is_some_and(is_primary)
            || !partitions.iter().map(|one| one.reads.len()).eq(read_counts)
        {
            return Err(RequestError::Invalid(
                "The schema of a table changed during the transaction; nothing was written"
                    .to_owned(),
            ));
        }
        Ok(BoundStatements::Commit(Box::new(transaction)))
    }

    /// Completes the evaluation of a Commit.
    pub(super) fn evaluate_commit(
        &self,
        evaluation: &mut Evaluation<'_>,
        metadata: &Metadata,
        item: &Item<'_>,
        (commit, transaction): (&Commit, &Transaction<'_>),
        check: &ConditionCheck,
        deadline: &OnceLock<Deadline>,
    ) -> Evaluated {
        let written = self.run_transaction(metadata, item, (commit, transaction), check, deadline);
        if let Err(RequestError::Unavailable {
            level,
            required,
            alive,
            ..
        }) = written
        {
            item.queued.refuse(Answer::Unavailable {
                level,
                required,
                alive,
            });
            return Evaluated::Reply(RoundReply::Deferred);
        }
        evaluation.on_commit_checked(check, commit.attempt, written)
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
        if is_transaction {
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
        if !metadata.keyspaces.directory().has_views() {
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
}
