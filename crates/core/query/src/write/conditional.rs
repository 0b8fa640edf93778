//! Binds and evaluates lightweight transactions (LWTs): the rows to read, whether the conditions hold, the
//! mutation to write if they do, and the result for the client.
//!
//! The coordinator binds the statements to find the partition, and again to build the result. The partition's
//! LWT leader binds them to evaluate the conditions and build the mutation, with a timestamp that only it
//! knows.

mod result;

use super::batch::{Merged, with_values};
use super::condition::{If, Predicate};
use super::restamp::restamp;
use super::{Found, ModifyPlan};
use crate::error::invalid;
use crate::expr::Scope;
use crate::plan::RowPlan;
use crate::restrict::StatementKind;
use crate::spec::ColumnSpec;
use crate::term::{Bound, BoundValue, Context, bind_markers};
use crate::{EncodedRows, ResultSet};
use bytes::Bytes;
use quorate_cluster::{Column, Metadata, TableSchema};
use quorate_cql::ast::BatchKind;
use quorate_data::key::row_suffix;
use quorate_data::{
    DataReply, EntryKind, Limits, Mutation, PartitionData, ReadCommand, ReadTarget, Slice,
};
use quorate_types::RequestError;
use quorate_value::Scalar;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

/// Tombstones after which a replica refuses to read the rows.
const TOMBSTONES_MAX: u32 = 100_000;

/// A statement with its values, and with their names if they are bound by name.
pub type StatementWithValues<'p, 'v> = (&'p RowPlan, &'v [BoundValue], Option<&'v [String]>);

/// A bound LWT: statements on one partition, of which at least one has conditions.
#[derive(Debug)]
pub struct Conditional<'p> {
    table: &'p Arc<TableSchema>,
    parts: Vec<Part<'p>>,
    /// For each given statement, the index of its first part.
    first_parts: Vec<usize>,
    is_batch: bool,
    key: Bytes,
}

#[derive(Debug)]
struct Part<'p> {
    plan: &'p ModifyPlan,
    markers: MarkerValues,
    /// The suffix of the statement's row; `None` if it does not select a single row.
    row: Option<Bytes>,
}

/// The values of a statement's markers.
#[derive(Debug)]
enum MarkerValues {
    Own(Vec<Bound>),
    /// Those of a whole BATCH. A copy for each of its statements would take quadratic memory.
    Shared(Arc<[Bound]>),
}

impl Deref for MarkerValues {
    type Target = [Bound];

    fn deref(&self) -> &[Bound] {
        match self {
            Self::Own(values) => values,
            Self::Shared(values) => values,
        }
    }
}

impl RowPlan {
    /// Returns whether the plan has conditions.
    #[inline]
    pub fn is_conditional(&self) -> bool {
        match self {
            Self::Select(_) | Self::Transaction(_) => false,
            Self::Modify(plan) => plan.is_conditional(),
            Self::Batch(batch) => batch.statements().iter().any(ModifyPlan::is_conditional),
        }
    }
}

impl ModifyPlan {
    /// Returns whether the statement has an IF clause.
    pub const fn is_conditional(&self) -> bool {
        self.condition.is_some()
    }
}

impl<'p> Conditional<'p> {
    /// Binds one statement, a BATCH statement, or the statements of a protocol-level batch. The values and
    /// names of `context` are ignored.
    ///
    /// # Errors
    /// Fails with Cassandra's message if the statements cannot form one conditional request.
    pub fn bind(
        statements: &[StatementWithValues<'p, '_>],
        is_batch: bool,
        context: &mut Context<'_>,
    ) -> Result<Self, RequestError> {
        let mut parts = Vec::with_capacity(statements.len());
        let mut first_parts = Vec::with_capacity(statements.len());
        for (plan, values, names) in statements {
            first_parts.push(parts.len());
            let mut own = with_values(context, values);
            own.names = *names;
            match plan {
                RowPlan::Select(_) | RowPlan::Transaction(_) => {}
                RowPlan::Modify(plan) => {
                    let markers = bind_markers(&plan.markers, &own)?;
                    parts.push(Part::new(plan, MarkerValues::Own(markers), &mut own)?);
                }
                RowPlan::Batch(batch) => {
                    let markers = Arc::from(bind_markers(&batch.markers, &own)?);
                    if batch.has_timestamp() {
                        return Err(invalid(
                            "Cannot provide custom timestamp for conditional BATCH",
                        ));
                    }
                    for plan in batch.statements() {
                        parts.push(Part::new(
                            plan,
                            MarkerValues::Shared(Arc::clone(&markers)),
                            &mut own,
                        )?);
                    }
                }
            }
        }
        let first = parts.first();
        let first = first
            .ok_or_else(|| invalid("A conditional batch must contain at least one statement"))?;
        let table = first.plan.table();
        if parts.iter().any(|part| part.plan.table().id != table.id) {
            return Err(invalid("Batch with conditions cannot span multiple tables"));
        }
        let mut keys = BTreeSet::new();
        for part in &parts {
            keys.extend(part.keys(context)?);
            if keys.len() > 1 {
                break;
            }
        }
        let key = keys.pop_first();
        let key = key.filter(|_| keys.is_empty()).ok_or_else(|| {
            invalid("Batch with conditions cannot span multiple partitions".to_owned())
        })?;
        check_compatible_conditions(&parts)?;
        Ok(Self {
            table,
            parts,
            first_parts,
            is_batch,
            key,
        })
    }

    /// Returns the table.
    pub const fn table(&self) -> &'p Arc<TableSchema> {
        self.table
    }

    /// Overrides the partition key. If the key contains `uuid()` or `now()`, the value must be the one that
    /// was generated when the request was routed to its leader.
    #[must_use]
    pub fn of_partition(mut self, key: Bytes) -> Self {
        self.key = key;
        self
    }

    /// Returns the partition key.
    pub const fn key(&self) -> &Bytes {
        &self.key
    }

    /// Returns the values of each statement in a form that another node can bind.
    pub fn values(&self) -> Vec<Vec<BoundValue>> {
        let firsts = self.first_parts.iter().filter_map(|at| self.parts.get(*at));
        firsts
            .map(|part| part.markers.iter().map(BoundValue::from).collect())
            .collect()
    }

    /// Returns the reads: first for the rows that conditions test, then for the other written rows, so that
    /// the write can be made newer than their existing data. The reads purge no tombstones.
    pub fn reads(&self, context: &Context<'_>) -> Vec<ReadCommand> {
        let tested = self.tested_rows();
        let written: BTreeSet<&Bytes> = self.parts.iter().filter_map(|p| p.row.as_ref()).collect();
        let others: BTreeSet<&Bytes> = written.difference(&tested).copied().collect();
        let table = self.table;
        let command = |slices: Vec<Slice>, rows: u32| ReadCommand {
            choice: None,
            table: table.id,
            epoch: table.epoch,
            now: context.now,
            purge_before_secs: 0,
            target: ReadTarget::Partition(self.key.clone()),
            slices,
            reversed: false,
            limits: Limits {
                rows,
                // A reply that reaches this limit counts as complete, but the leader must know whether rows may follow.
                rows_per_partition: u32::MAX,
                reply_bytes: u32::MAX,
                tombstones: TOMBSTONES_MAX,
            },
            after: None,
            cells: None,
        };
        let points = |rows: &BTreeSet<&Bytes>| {
            let rows = rows.iter().filter_map(|row| row.get(1..));
            rows.map(Slice::point).collect()
        };
        // With only static conditions, read one row to learn whether the partition exists.
        let first = if tested.is_empty() {
            command(vec![Slice::everything()], 1)
        } else {
            command(points(&tested), u32::MAX)
        };
        let mut reads = vec![first];
        if !others.is_empty() {
            reads.push(command(points(&others), u32::MAX));
        }
        reads
    }

    /// Returns a command for the ranges that each statement deletes, so that the write can be made newer than their rows.
    pub fn deletions(&self, context: &mut Context<'_>) -> Result<Vec<ReadCommand>, RequestError> {
        let mut commands = Vec::new();
        for Part { plan, markers, .. } in self.parts.iter().filter(|part| part.row.is_none()) {
            let ranges = plan.in_scope(markers, context, |scope| plan.deleted_ranges(scope))?;
            if !ranges.is_empty() {
                commands.push(super::prefetch::row_read(
                    self.table,
                    &self.key,
                    &ranges,
                    context.now,
                ));
            }
        }
        Ok(commands)
    }

    /// Returns the rows whose non-static content is tested.
    fn tested_rows(&self) -> BTreeSet<&Bytes> {
        self.parts.iter().filter_map(Part::tested_row).collect()
    }

    fn conditions(&self) -> impl Iterator<Item = &'p If> {
        let parts = self.parts.iter();
        parts.filter_map(|part| part.plan.condition.as_deref())
    }

    /// Returns whether all conditions hold. `rows` is the reply to the first of [`Self::reads`].
    pub fn holds(
        &self,
        rows: &DataReply,
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<bool, RequestError> {
        let mut holds = true;
        for part in &self.parts {
            let Some(condition) = part.plan.condition.as_deref() else {
                continue;
            };
            if self.is_batch {
                context.budget.work(rows.bytes())?;
            }
            let only = BTreeSet::from_iter(part.row.as_ref());
            let shown = Self::shown(condition, rows, Some(&only), metadata, context)?;
            let row = shown.rows.first().map(Vec::as_slice);
            let exists = row.is_some_and(|row| self.target_exists(part, &shown.columns, row));
            let mut scope = Scope {
                markers: &part.markers,
                json: &[],
                now_millis: context.now_millis,
                budget: context.budget,
                ids: &mut *context,
                runner: None,
            };
            holds &= condition.predicate.holds(row, exists, &mut scope)?;
        }
        Ok(holds)
    }

    /// Returns whether the statement's row exists or, if it selects no row, whether any static value does.
    fn target_exists(
        &self,
        part: &Part<'_>,
        columns: &[ColumnSpec],
        row: &[Option<Bytes>],
    ) -> bool {
        let table = self.table;
        let has = |wanted: &dyn Fn(&Column) -> bool| {
            let mut values = columns.iter().zip(row);
            values.any(|(shown, value)| {
                value.is_some() && table.column(&shown.name).is_some_and(wanted)
            })
        };
        if part.row.is_none() {
            has(&|column| column.is_static())
        } else {
            table.clustering().is_empty() || has(&|column| column.kind.is_clustering())
        }
    }

    /// Returns the result of `SELECT *` on `rows`, limited to the rows in `only` if it is given.
    fn shown(
        condition: &If,
        rows: &DataReply,
        only: Option<&BTreeSet<&Bytes>>,
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<ResultSet, RequestError> {
        let is_wanted = |suffix: &Bytes| match EntryKind::of_suffix(suffix) {
            Some(EntryKind::Static) => true,
            Some(EntryKind::Row) => only.is_none_or(|only| only.contains(suffix)),
            _ => false,
        };
        let partitions = rows.partitions.iter().map(|partition| PartitionData {
            key: partition.key.clone(),
            entries: {
                let entries = partition.entries.iter();
                entries.filter(|e| is_wanted(&e.suffix)).cloned().collect()
            },
        });
        let reply = DataReply {
            partitions: partitions.collect(),
            ..DataReply::default()
        };
        let mut own = with_values(context, &[]);
        let plan = &condition.all_columns;
        let mut execution = plan.bind(metadata, &mut own, None, None)?;
        execution.next_reads();
        execution.feed(vec![reply])?;
        execution.finish()
    }

    /// Returns mutations that contain the values to be written, so that the coordinator can check their sizes. The
    /// mutations must not be applied. A statement that cannot be evaluated is omitted, and the leader reports its error.
    pub fn preview(&self, context: &mut Context<'_>) -> Vec<Mutation> {
        let parts = self.parts.iter();
        parts
            .flat_map(|part| part.plan.preview(&part.markers, context))
            .collect()
    }

    /// Returns the mutation to apply if all conditions hold, with the context's timestamp. `rows` are the
    /// replies to [`Self::reads`].
    pub fn write(
        &self,
        rows: &[DataReply],
        context: &mut Context<'_>,
    ) -> Result<Mutation, RequestError> {
        let mut found = Found::default();
        for (command, reply) in self.reads(context).iter().zip(rows) {
            found.add(command, reply)?;
        }
        let mut merged = if self.table.is_transactional() {
            Merged::of_commit(false)
        } else {
            Merged::default()
        };
        for part in &self.parts {
            // As in Cassandra, USING TIMESTAMP has no effect on a statement of a conditional batch.
            let untimed = part.plan.timestamp.is_some().then(|| ModifyPlan {
                timestamp: None,
                ..part.plan.clone()
            });
            let plan = untimed.as_ref().unwrap_or(part.plan);
            merged.add(plan, &part.markers, context, &found)?;
        }
        let table = self.table;
        let written = merged.finish(BatchKind::Unlogged).mutations.pop();
        let mut written =
            written.unwrap_or_else(|| Mutation::new(table.id, table.epoch, Bytes::new()));
        if self.parts.len() > 1 {
            restamp(&mut written, context.timestamp.micros())?;
        }
        Ok(Mutation {
            key: self.key.clone(),
            ..written
        })
    }
}

impl<'p> Part<'p> {
    fn new(
        plan: &'p ModifyPlan,
        markers: MarkerValues,
        context: &mut Context<'_>,
    ) -> Result<Self, RequestError> {
        let row = plan.named_row(&markers, context)?;
        context
            .budget
            .charge(row.as_ref().map_or(0, |row| 3 * row.len()))?;
        Ok(Self {
            plan,
            markers,
            row: row.map(|clustering| row_suffix(&clustering)),
        })
    }

    /// Returns the row that the statement names, unless its conditions are on static columns only.
    fn tested_row(&self) -> Option<&Bytes> {
        let conditions = self.plan.condition.as_ref()?.predicate.conditions();
        let tests_row = conditions.is_empty() || conditions.iter().any(|one| !one.is_static);
        self.row.as_ref().filter(|_| tests_row)
    }

    fn keys(&self, context: &mut Context<'_>) -> Result<Vec<Bytes>, RequestError> {
        let plan = self.plan;
        plan.in_scope(&self.markers, context, |scope| {
            plan.clause.partitions.keys(&plan.table, scope)
        })
    }
}

/// Returns the `[applied]` column, with which every LWT result begins.
pub(crate) fn applied(table: &TableSchema) -> ColumnSpec {
    ColumnSpec::new(table, "[applied]", Scalar::Boolean.into())
}

pub(super) fn encode_applied(is_applied: bool) -> Bytes {
    Bytes::copy_from_slice(&[u8::from(is_applied)])
}

/// Returns a result with only the `[applied]` column.
pub fn verdict(table: &TableSchema, is_applied: bool) -> ResultSet {
    ResultSet {
        encoded_rows: EncodedRows::default(),
        columns: Arc::from([applied(table)]),
        rows: vec![vec![Some(encode_applied(is_applied))]],
        paging_state: None,
        warnings: Vec::new(),
    }
}

/// Rejects any mix of IF EXISTS, IF NOT EXISTS and column conditions on the same row.
fn check_compatible_conditions(parts: &[Part<'_>]) -> Result<(), RequestError> {
    let mut by_row: BTreeMap<Option<&Bytes>, &Predicate> = BTreeMap::new();
    let tests = parts.iter().flat_map(|part| {
        let predicate = part
            .plan
            .condition
            .as_ref()
            .map(|condition| &condition.predicate);
        let mut conditions = predicate
            .iter()
            .flat_map(|predicate| predicate.conditions());
        let static_row = conditions.any(|one| one.is_static).then_some(None);
        let rows = std::iter::once(part.tested_row()).chain(static_row);
        rows.filter_map(move |row| Some((row, predicate?)))
    });
    for (row, predicate) in tests {
        let other = by_row.insert(row, predicate);
        let refused = match (other, predicate) {
            (Some(Predicate::Absence), Predicate::Existence)
            | (Some(Predicate::Existence), Predicate::Absence) => {
                "Cannot mix IF EXISTS and IF NOT EXISTS conditions for the same row"
            }
            (Some(Predicate::Absence), Predicate::Conditions(_))
            | (Some(Predicate::Conditions(_)), Predicate::Absence) => {
                "Cannot mix IF conditions and IF NOT EXISTS for the same row"
            }
            (Some(Predicate::Existence), Predicate::Conditions(_))
            | (Some(Predicate::Conditions(_)), Predicate::Existence) => {
                "Cannot mix IF conditions and IF EXISTS for the same row"
            }
            _ => continue,
        };
        return Err(invalid(refused));
    }
    Ok(())
}

impl ModifyPlan {
    /// Returns the framed clustering of the single row that a statement of an LWT selects, if there is one.
    fn named_row(
        &self,
        markers: &[Bound],
        context: &mut Context<'_>,
    ) -> Result<Option<Bytes>, RequestError> {
        let is_range = self.kind == StatementKind::Delete
            && self.clause.clustering_points() != self.table.clustering().len();
        if self.is_static_only || is_range {
            return Ok(None);
        }
        let rows = self.in_scope(markers, context, |scope| self.named_clusterings(scope))?;
        match rows.as_slice() {
            [only] => Ok(Some(only.clone())),
            _ if self.is_conditional() => Err(invalid(format!(
                "IN on the clustering key columns is not supported with conditional {}",
                self.plural()
            ))),
            // An unconditional statement may write several rows.
            _ => Ok(None),
        }
    }

    pub(super) const fn plural(&self) -> &'static str {
        match self.kind {
            StatementKind::Delete => "deletions",
            _ => "updates",
        }
    }
}
