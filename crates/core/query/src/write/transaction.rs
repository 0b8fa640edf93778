//! Binds and evaluates transactions: the partitions and rows to read, whether the conditions hold, the mutations to
//! write if they do, and the result for the client. Unconditional writes and batches on transactional tables are
//! transactions without LET, IF or SELECT.
//!
//! The coordinator binds the statements to find the partitions and to build the result. The leader of one partition
//! binds them again and evaluates them, possibly several times, with a timestamp that only it knows.
//!
//! # Invariants
//!
//! * **QT1** The partitions and their reads depend only on the plans, the values, the seed and [`Context::now`].
//! * **QT2** Every read sees the state before the transaction's writes.
//! * **QT3** Only the result is masked.

mod condition;
mod explain;
mod partitions;
mod plan;
mod result;
mod seed;
mod warnings;

pub use partitions::TransactionPartition;
pub use plan::TransactionPlan;

use super::batch::{Merged, check_batch_modes, with_values};
use super::{Found, ModifyPlan, StatementWithValues};
use crate::error::invalid;
use crate::expr::Scope;
use crate::plan::RowPlan;
use crate::read::SelectPlan;
use crate::term::{Bound, BoundValue, Context, bind_markers};
use crate::{EncodedRows, ResultSet};
use bytes::Bytes;
use condition::Condition;
use partitions::{AdjustedCell, Collector};
use plan::Returning;
use quorate_cluster::Metadata;
use quorate_cql::ast::BatchKind;
use quorate_data::{DataReply, Mutation};
use quorate_types::{NowInSeconds, RequestError, TableId, WriteTimestamp};
use quorate_value::Meter;
use seed::{Caller, Seed};
use std::collections::BTreeSet;
use std::sync::Arc;
use uuid::Uuid;

/// A bound transaction.
#[derive(Debug)]
pub struct Transaction<'p> {
    /// `None` for plain writes.
    plan: Option<&'p TransactionPlan>,
    /// The values of each given statement's markers.
    markers: Vec<Vec<Bound>>,
    /// The writes, each with the index of its markers.
    statements: Vec<(&'p ModifyPlan, usize)>,
    /// For each query and each of its keys, the index of the read among those of the partition.
    query_reads: Vec<Vec<(Bytes, usize)>>,
    partitions: Vec<TransactionPartition>,
    adjusted: Vec<AdjustedCell>,
    /// The names of the LET assignments that name several rows.
    ambiguous_lets: Vec<&'p str>,
    seed: Seed,
    /// The time at which the reads judge expiry.
    now: NowInSeconds,
}

impl RowPlan {
    /// Returns whether the plan is a transaction, or writes to a transactional table. A plan with
    /// [conditions](Self::is_conditional) runs as an LWT nevertheless.
    #[inline]
    pub fn runs_as_transaction(&self) -> bool {
        match self {
            Self::Select(_) => false,
            Self::Modify(plan) => plan.table.is_transactional(),
            // The tables of a batch are all transactional, or none is.
            Self::Batch(batch) => batch
                .tables()
                .next()
                .is_some_and(|it| it.is_transactional()),
            Self::Transaction(_) => true,
        }
    }
}

impl<'p> Transaction<'p> {
    /// Binds one transaction, write or BATCH statement, or the writes of a protocol-level batch. `seed` is a unique time
    /// UUID, from which `now()`, `uuid()` and the current time are derived. The values and names of `context` are ignored.
    pub fn bind(
        statements: &[StatementWithValues<'p, '_>],
        seed: Uuid,
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<Self, RequestError> {
        let mut transaction = Self {
            plan: None,
            markers: Vec::with_capacity(statements.len()),
            statements: Vec::with_capacity(statements.len()),
            query_reads: Vec::new(),
            partitions: Vec::new(),
            adjusted: Vec::new(),
            ambiguous_lets: Vec::new(),
            seed: Seed(seed),
            now: context.now,
        };
        for (index, (plan, values, names)) in statements.iter().enumerate() {
            let (markers, writes) = match plan {
                RowPlan::Modify(plan) => (&plan.markers, std::slice::from_ref(&**plan)),
                RowPlan::Batch(batch) => (&batch.markers, batch.statements()),
                RowPlan::Transaction(plan) if statements.len() == 1 => {
                    transaction.plan = Some(plan);
                    (&plan.markers, plan.statements.as_slice())
                }
                RowPlan::Transaction(_) | RowPlan::Select(_) => {
                    return Err(invalid(
                        "Invalid statement in batch: only UPDATE, INSERT and DELETE statements are allowed.",
                    ));
                }
            };
            if writes.iter().any(ModifyPlan::is_conditional) {
                return Err(invalid(
                    "Updates within transactions may not specify their own conditions",
                ));
            }
            let mut own = with_values(context, values);
            own.names = *names;
            transaction.markers.push(bind_markers(markers, &own)?);
            let writes = writes.iter().map(|plan| (plan, index));
            transaction.statements.extend(writes);
        }
        check_batch_modes(transaction.statements.iter().map(|(plan, _)| plan.table()))?;
        let allows_conflicts = transaction.plan.is_none() || transaction.statements.len() < 2;
        let mut collector = Collector::new(context.now, allows_conflicts);
        transaction.bind_queries(&mut collector, metadata, context)?;
        transaction.bind_writes(&mut collector, context)?;
        transaction.adjusted = std::mem::take(&mut collector.adjusted);
        transaction.partitions = collector.finish();
        Ok(transaction)
    }

    fn bind_queries(
        &mut self,
        collector: &mut Collector,
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<(), RequestError> {
        let Some(plan) = self.plan else {
            return Ok(());
        };
        for (index, select) in plan.selects().enumerate() {
            let read = self.seed.run(Caller::Select(index), context, |context| {
                select.partition_read(self.markers(0), metadata, context)
            })?;
            let partitions = read.keys.len();
            if let Some(named) = plan.lets.get(index) {
                named.check_one_row(read.limit == Some(1))?;
                if read.slices.len() > 1 && read.limit != Some(1) {
                    self.ambiguous_lets.push(&named.name);
                }
                if partitions > 1 {
                    return Err(invalid(format!(
                        "A LET must select a single partition; found {partitions} partitions; LET assignment {}",
                        named.name
                    )));
                }
            } else if partitions > 1 && read.limit.is_some() {
                return Err(invalid(
                    "Partition key is present in IN clause and there is a LIMIT... this is currently not supported; SELECT statement",
                ));
            }
            let reads = collector.add_query(select, &read, context.budget)?;
            self.query_reads.push(reads);
        }
        self.in_scope(Caller::Conditions, self.markers(0), context, |scope| {
            let mut conditions = plan.conditions.iter();
            conditions.try_for_each(|condition| condition.check_values(scope))
        })
    }

    fn bind_writes(
        &self,
        collector: &mut Collector,
        context: &mut Context<'_>,
    ) -> Result<(), RequestError> {
        for (index, (plan, markers)) in self.statements.iter().enumerate() {
            let kept = self
                .seed
                .run(Caller::Statement(index), context, |context| {
                    plan.in_scope(self.markers(*markers), context, |scope| {
                        let mark = scope.budget.used();
                        collector.add_write(plan, scope)?;
                        Ok(scope.budget.used().saturating_sub(mark))
                    })
                })?;
            context.budget.charge(kept)?;
        }
        Ok(())
    }

    /// Returns the values of each given statement in a form that another node can bind.
    pub fn values(&self) -> Vec<Vec<BoundValue>> {
        let statements = self.markers.iter();
        statements
            .map(|markers| markers.iter().map(BoundValue::from).collect())
            .collect()
    }

    /// Changes the time at which the reads and queries evaluate TTLs.
    pub fn set_time(&mut self, now: NowInSeconds) {
        self.now = now;
        for read in self.partitions.iter_mut().flat_map(|one| &mut one.reads) {
            read.now = now;
        }
    }

    /// Returns the distinct partitions, sorted by token, table id and key. There are none if all IN lists are empty.
    pub fn partitions(&self) -> &[TransactionPartition] {
        &self.partitions
    }

    /// Returns the query of each LET and of the SELECT, with the number of its partitions.
    pub fn queries(&self) -> impl Iterator<Item = (&'p SelectPlan, usize)> {
        let selects = self.plan.into_iter().flat_map(TransactionPlan::selects);
        selects.zip(self.query_reads.iter().map(Vec::len))
    }

    /// Returns the mutations, at most one for each written partition, or `None` if a condition is false. `rows[i][j]`
    /// is the complete reply to read `j` of partition `i`. The writes have the context's timestamp, except that
    /// deletions may be one microsecond older.
    pub fn evaluate(
        &self,
        rows: &[Vec<DataReply>],
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<Option<Vec<Mutation>>, RequestError> {
        let with_references = self.with_references(rows, false, metadata, context)?;
        if let Some(markers) = &with_references
            && self.first_false(markers, context)?.is_some()
        {
            return Ok(None);
        }
        let found = self.found(rows, context)?;
        // As in Cassandra, a deletion wins against the other writes of a batch, and loses in a transaction.
        let mut merged = Merged::of_commit(self.plan.is_some() && self.statements.len() > 1);
        for (index, (plan, markers)) in self.statements.iter().enumerate() {
            let markers = with_references.as_deref().unwrap_or(self.markers(*markers));
            self.seed
                .run(Caller::Statement(index), context, |context| {
                    merged.add(plan, markers, context, &found)
                })?;
        }
        Ok(Some(merged.finish(BatchKind::Unlogged).mutations))
    }

    /// Gives the mutations from [`Self::evaluate`] the `timestamps` of the leading partitions, where those differ from the
    /// context's. The statements are evaluated again, because the positions of new list elements depend on the timestamp.
    pub fn restamp(
        &self,
        mutations: &mut [Mutation],
        timestamps: &[WriteTimestamp],
        rows: &[Vec<DataReply>],
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<(), RequestError> {
        let others: BTreeSet<_> = timestamps
            .iter()
            .filter(|one| **one != context.timestamp)
            .collect();
        for timestamp in others {
            let context = &mut Context {
                timestamp: *timestamp,
                ..with_values(context, &[])
            };
            let mark = context.budget.used();
            for stamped in self.evaluate(rows, metadata, context)?.unwrap_or_default() {
                let name = (stamped.table, &stamped.key);
                let mut partitions = self.partitions.iter().zip(timestamps);
                if partitions.any(|(one, own)| own == timestamp && (one.table.id, &one.key) == name)
                    && let Some(place) = mutations
                        .iter_mut()
                        .find(|one| (one.table, &one.key) == name)
                {
                    *place = stamped;
                }
            }
            context.budget.free_to(mark);
        }
        Ok(())
    }

    /// Returns the result for the context's role from the same rows as [`Self::evaluate`], or `None` without a SELECT.
    pub fn result(
        &self,
        rows: &[Vec<DataReply>],
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<Option<ResultSet>, RequestError> {
        let Some((plan, returning)) = self.plan.and_then(|it| Some((it, it.returning.as_ref()?)))
        else {
            return Ok(None);
        };
        let (values, columns) = match returning {
            Returning::Rows(select) => {
                let result = self.query(plan.lets.len(), select, rows, metadata, context);
                return result.map(Some);
            }
            Returning::References(values, columns) => (values, columns),
        };
        let markers = self.with_references(rows, true, metadata, context)?;
        let bytes_max = context.result_bytes_max;
        let row = self.in_scope(Caller::Result, &markers.unwrap_or_default(), context, |scope| {
            let (mut row, mut bytes) = (Vec::with_capacity(values.len()), 0);
            for value in values {
                let Bound::Value(value) = value.term(scope)? else {
                    row.push(None);
                    continue;
                };
                bytes += value.len();
                if bytes > bytes_max {
                    return Err(invalid(format!(
                        "The result of the transaction is larger than {bytes_max} bytes, the limit for one result"
                    )));
                }
                scope.budget.charge(value.len())?;
                row.push(Some(value));
            }
            Ok(row)
        })?;
        Ok(Some(ResultSet {
            columns: Arc::clone(columns),
            encoded_rows: EncodedRows::default(),
            rows: vec![row],
            paging_state: None,
            warnings: Vec::new(),
        }))
    }

    /// Returns the text of the first false condition, without literals or bound values.
    pub fn false_condition(
        &self,
        rows: &[Vec<DataReply>],
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<Option<String>, RequestError> {
        let Some(markers) = self.with_references(rows, false, metadata, context)? else {
            return Ok(None);
        };
        let condition = self.first_false(&markers, context)?;
        Ok(condition.map(|condition| condition.text.clone()))
    }

    /// Returns mutations with the values that do not depend on stored rows, so that the coordinator can check their
    /// sizes. They must not be applied. A statement that cannot be evaluated is omitted.
    pub fn preview(&self, context: &mut Context<'_>) -> Vec<Mutation> {
        let statements = self.statements.iter().enumerate();
        let mutations = statements.flat_map(|(index, (plan, markers))| {
            self.seed.run(Caller::Statement(index), context, |context| {
                plan.preview(self.markers(*markers), context)
            })
        });
        mutations.collect()
    }

    /// Returns whether the transaction can grow a row by a value that it copies from stored rows.
    pub fn copies_values(&self) -> bool {
        self.statements.iter().any(|(plan, _)| plan.copies_values())
    }

    /// Like [`Self::preview`], but with only a small placeholder for each copied value.
    pub fn preview_copies(&self, context: &mut Context<'_>) -> Vec<Mutation> {
        let statements = self.statements.iter().enumerate();
        let mutations = statements.flat_map(|(index, (plan, markers))| {
            self.seed.run(Caller::Statement(index), context, |context| {
                plan.preview_copies(self.markers(*markers), context)
            })
        });
        mutations.collect()
    }

    fn markers(&self, statement: usize) -> &[Bound] {
        self.markers.get(statement).map_or(&[], Vec::as_slice)
    }

    /// Returns the markers followed by the values of the references, or `None` for plain writes.
    fn with_references(
        &self,
        rows: &[Vec<DataReply>],
        is_masked: bool,
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<Option<Vec<Bound>>, RequestError> {
        let Some(plan) = self.plan else {
            return Ok(None);
        };
        let context = &mut with_values(context, &[]);
        context.actor = context.actor.filter(|_| is_masked);
        let mut named_rows = Vec::with_capacity(plan.lets.len());
        for (index, named) in plan.lets.iter().enumerate() {
            let result = self.query(index, &named.select, rows, metadata, context)?;
            let row = result.rows.into_iter().next();
            let values = row.iter().flatten();
            let sizes =
                values.map(|value| size_of_val(value) + value.as_ref().map_or(0, Bytes::len));
            context.budget.charge(sizes.sum())?;
            named_rows.push(row);
        }
        let values = plan.references.iter().rev().map(|referenced| {
            let row = named_rows.get(referenced.row)?.as_ref()?;
            match referenced.column {
                Some(column) => row.get(column)?.clone(),
                None => Some(Bytes::new()),
            }
        });
        let markers = self.markers(0).iter().cloned();
        Ok(Some(markers.chain(values.map(Bound::from)).collect()))
    }

    /// Evaluates the query with this index.
    fn query(
        &self,
        index: usize,
        select: &SelectPlan,
        rows: &[Vec<DataReply>],
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<ResultSet, RequestError> {
        let reply_of = |key: &Bytes| {
            let mut reads = self.query_reads.get(index)?.iter();
            let (_, read) = reads.find(|(known, _)| known == key)?;
            let mut partitions = self.partitions.iter().zip(rows);
            let (_, replies) =
                partitions.find(|(one, _)| one.table.id == select.table().id && one.key == key)?;
            replies.get(*read)
        };
        self.seed.run(Caller::Select(index), context, |context| {
            context.now = self.now;
            select.evaluate(self.markers(0), reply_of, metadata, context)
        })
    }

    /// Returns the first condition that is false. Later ones are not evaluated, so it can guard their arithmetic.
    fn first_false(
        &self,
        markers: &[Bound],
        context: &mut Context<'_>,
    ) -> Result<Option<&'p Condition>, RequestError> {
        self.in_scope(Caller::Conditions, markers, context, |scope| {
            for condition in self.plan.into_iter().flat_map(|plan| &plan.conditions) {
                let mark = scope.budget.used();
                if !condition.holds(scope)? {
                    return Ok(Some(condition));
                }
                scope.budget.free_to(mark);
            }
            Ok(None)
        })
    }

    /// Returns the stored rows for the writes that depend on them.
    fn found(&self, rows: &[Vec<DataReply>], context: &Context<'_>) -> Result<Found, RequestError> {
        let plans = self.statements.iter().map(|(plan, _)| plan);
        let plans = plans.filter(|plan| plan.needs_rows());
        let tables: BTreeSet<TableId> = plans.map(|plan| plan.table.id).collect();
        let mut found = Found::default();
        for (index, partition) in self.partitions.iter().enumerate() {
            if !partition.is_written || !tables.contains(&partition.table.id) {
                continue;
            }
            for (position, read) in partition.reads.iter().enumerate() {
                let reply = rows.get(index).and_then(|replies| replies.get(position));
                let reply = reply.ok_or_else(|| {
                    let message = "internal error: a read of a transaction has no reply";
                    RequestError::Server(message.to_owned())
                })?;
                context.budget.charge(reply.bytes())?;
                found.add(read, reply)?;
            }
        }
        Ok(found)
    }

    fn in_scope<T>(
        &self,
        caller: Caller,
        markers: &[Bound],
        context: &mut Context<'_>,
        act: impl FnOnce(&mut Scope<'_>) -> T,
    ) -> T {
        self.seed.run(caller, context, |context| {
            act(&mut Scope {
                markers,
                json: &[],
                now_millis: context.now_millis,
                budget: context.budget,
                ids: context,
                runner: None,
            })
        })
    }
}
