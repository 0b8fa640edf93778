//! Conditional statements of one partition: what they must know of it, whether their conditions hold, what they write
//! then, and what their client sees (semantics 5.9, 5.10).
//!
//! The client's node binds them to find the partition, and again to show the answer; the partition's home binds them to judge
//! and to write, under a timestamp that is only known there.

mod result;

use super::Found;
use super::ModifyPlan;
use super::batch::Merged;
use super::batch::with_values;
use super::condition::If;
use super::condition::Wanted;
use super::restamp::restamp;
use crate::ResultSet;
use crate::error::invalid;
use crate::expr::Scope;
use crate::names::ColumnSpec;
use crate::plan::RowPlan;
use crate::restrict::StatementKind;
use crate::term::Bound;
use crate::term::BoundValue;
use crate::term::Context;
use crate::term::bind_markers;
use bytes::Bytes;
use quorate_cluster::Column;
use quorate_cluster::Metadata;
use quorate_cluster::TableSchema;
use quorate_cql::ast::BatchKind;
use quorate_data::DataReply;
use quorate_data::EntryKind;
use quorate_data::Limits;
use quorate_data::Mutation;
use quorate_data::PartitionData;
use quorate_data::ReadCommand;
use quorate_data::ReadTarget;
use quorate_data::Slice;
use quorate_data::key::row_suffix;
use quorate_types::RequestError;
use quorate_value::Scalar;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Tombstones after which a replica refuses to read the rows.
const TOMBSTONES_MAX: u32 = 100_000;

/// A statement, its values, and their names if they have some.
pub type GivenStatement<'p, 'v> = (&'p RowPlan, &'v [BoundValue], Option<&'v [String]>);

/// Statements of which at least one has conditions, with their values.
#[derive(Debug)]
pub struct Conditional<'p> {
    table: &'p Arc<TableSchema>,
    parts: Vec<Part<'p>>,
    /// Of each statement that was given, its first part.
    first_parts: Vec<usize>,
    is_batch: bool,
    key: Bytes,
}

#[derive(Debug)]
struct Part<'p> {
    plan: &'p ModifyPlan,
    markers: Vec<Bound>,
    /// The suffix of the row that it names; `None`: it is about the partition.
    row: Option<Bytes>,
}

impl RowPlan {
    /// Whether it is carried out only if something holds.
    pub fn is_conditional(&self) -> bool {
        match self {
            Self::Select(_) => false,
            Self::Modify(plan) => plan.is_conditional(),
            Self::Batch(batch) => batch.statements().iter().any(ModifyPlan::is_conditional),
        }
    }
}

impl ModifyPlan {
    /// Whether it has an IF.
    pub const fn is_conditional(&self) -> bool {
        self.condition.is_some()
    }
}

impl<'p> Conditional<'p> {
    /// Binds statements: one, a batch, or those of a batch. The values and names of `context` are not looked at.
    ///
    /// # Errors
    /// What Cassandra says of statements that cannot be conditional together.
    pub fn bind(
        statements: &[GivenStatement<'p, '_>],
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
                RowPlan::Select(_) => {}
                RowPlan::Modify(plan) => {
                    let markers = bind_markers(&plan.markers, &own)?;
                    parts.push(Part::new(plan, markers, &mut own)?);
                }
                RowPlan::Batch(batch) => {
                    let markers = bind_markers(&batch.markers, &own)?;
                    if batch.has_timestamp() {
                        return Err(invalid(
                            "Cannot provide custom timestamp for conditional BATCH",
                        ));
                    }
                    for plan in batch.statements() {
                        parts.push(Part::new(plan, markers.clone(), &mut own)?);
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
        }
        let key = keys.pop_first();
        let key = key.filter(|_| keys.is_empty()).ok_or_else(|| {
            invalid("Batch with conditions cannot span multiple partitions".to_owned())
        })?;
        judge_mixture(&parts)?;
        Ok(Self {
            table,
            parts,
            first_parts,
            is_batch,
            key,
        })
    }

    /// The table.
    pub const fn table(&self) -> &'p Arc<TableSchema> {
        self.table
    }

    /// Has it write to this partition: where `uuid()` or `now()` is in the key, it was drawn when the home was looked for.
    #[must_use]
    pub fn of_partition(mut self, key: Bytes) -> Self {
        self.key = key;
        self
    }

    /// The partition's key.
    pub const fn key(&self) -> &Bytes {
        &self.key
    }

    /// The values of each statement, as another node can bind them.
    pub fn values(&self) -> Vec<Vec<BoundValue>> {
        let firsts = self.first_parts.iter().filter_map(|at| self.parts.get(*at));
        firsts
            .map(|part| part.markers.iter().map(BoundValue::from).collect())
            .collect()
    }

    /// What to read: first the rows that conditions look at, then others that are written, so that whatever is there of them
    /// is older than what is written. Nothing is left out that a deletion may still cover.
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
                rows_per_partition: rows,
                reply_bytes: u32::MAX,
                tombstones: TOMBSTONES_MAX,
            },
            after: None,
        };
        let points = |rows: &BTreeSet<&Bytes>| {
            let rows = rows.iter().filter_map(|row| row.get(1..));
            rows.map(Slice::point).collect()
        };
        // Whoever asks for static values alone is shown whether there is a partition.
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

    /// The rows whose own content is looked at.
    fn tested_rows(&self) -> BTreeSet<&Bytes> {
        self.parts.iter().filter_map(Part::tested_row).collect()
    }

    fn conditions(&self) -> impl Iterator<Item = &'p If> {
        let parts = self.parts.iter();
        parts.filter_map(|part| part.plan.condition.as_deref())
    }

    /// Whether all conditions hold of the rows: the answer to the first of [`Self::reads`].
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
            let only = BTreeSet::from_iter(part.row.as_ref());
            let shown = Self::shown(condition, rows, Some(&only), metadata, context)?;
            let row = shown.rows.first().map(Vec::as_slice);
            let exists = row.is_some_and(|row| self.is_there(part, &shown.columns, row));
            let mut scope = Scope {
                markers: &part.markers,
                json: &[],
                now_millis: context.now_millis,
                ids: &mut *context,
                runner: None,
            };
            holds &= condition.wants.holds(row, exists, &mut scope)?;
        }
        Ok(holds)
    }

    /// Whether what a statement is about is there: a row, or static values.
    fn is_there(&self, part: &Part<'_>, columns: &[ColumnSpec], row: &[Option<Bytes>]) -> bool {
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

    /// What SELECT * shows of some rows.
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

    /// What is written when all conditions hold, under the context's timestamp. `rows` are the answers to [`Self::reads`].
    pub fn write(
        &self,
        rows: &[DataReply],
        context: &mut Context<'_>,
    ) -> Result<Mutation, RequestError> {
        let mut found = Found::default();
        for (command, reply) in self.reads(context).iter().zip(rows) {
            found.add(command, reply)?;
        }
        let mut merged = Merged::default();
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
        let written = merged.finish(BatchKind::Unlogged)?.mutations.pop();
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
        markers: Vec<Bound>,
        context: &mut Context<'_>,
    ) -> Result<Self, RequestError> {
        let row = plan.named_row(&markers, context)?;
        Ok(Self {
            plan,
            markers,
            row: row.map(|clustering| row_suffix(&clustering)),
        })
    }

    /// Returns the row that the statement names, unless its conditions are on static columns only.
    fn tested_row(&self) -> Option<&Bytes> {
        let conditions = self.plan.condition.as_ref()?.wants.conditions();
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

/// The column that every answer to a conditional request begins with.
pub(crate) fn applied(table: &TableSchema) -> ColumnSpec {
    ColumnSpec::new(table, "[applied]", Scalar::Boolean.into())
}

fn said(is_applied: bool) -> Bytes {
    Bytes::copy_from_slice(&[u8::from(is_applied)])
}

/// Whether a request was applied, and nothing else.
pub fn verdict(table: &TableSchema, is_applied: bool) -> ResultSet {
    ResultSet {
        columns: Arc::from([applied(table)]),
        rows: vec![vec![Some(said(is_applied))]],
        paging_state: None,
        warnings: Vec::new(),
    }
}

/// Of one row, it cannot be wanted that it is there, that it is not, and something of its columns.
fn judge_mixture(parts: &[Part<'_>]) -> Result<(), RequestError> {
    let mut by_row: BTreeMap<Option<&Bytes>, &Wanted> = BTreeMap::new();
    let tests = parts.iter().flat_map(|part| {
        let wants = part
            .plan
            .condition
            .as_ref()
            .map(|condition| &condition.wants);
        let mut conditions = wants.iter().flat_map(|wants| wants.conditions());
        let static_row = conditions.any(|one| one.is_static).then_some(None);
        let rows = std::iter::once(part.tested_row()).chain(static_row);
        rows.filter_map(move |row| Some((row, wants?)))
    });
    for (row, wants) in tests {
        let other = by_row.insert(row, wants);
        let refused = match (other, wants) {
            (Some(Wanted::Absence), Wanted::Existence)
            | (Some(Wanted::Existence), Wanted::Absence) => {
                "Cannot mix IF EXISTS and IF NOT EXISTS conditions for the same row"
            }
            (Some(Wanted::Absence), Wanted::Conditions(_))
            | (Some(Wanted::Conditions(_)), Wanted::Absence) => {
                "Cannot mix IF conditions and IF NOT EXISTS for the same row"
            }
            (Some(Wanted::Existence), Wanted::Conditions(_))
            | (Some(Wanted::Conditions(_)), Wanted::Existence) => {
                "Cannot mix IF conditions and IF EXISTS for the same row"
            }
            _ => continue,
        };
        return Err(invalid(refused));
    }
    Ok(())
}

impl ModifyPlan {
    /// The framed clustering of the one row that a conditional statement, or one beside it, names.
    fn named_row(
        &self,
        markers: &[Bound],
        context: &mut Context<'_>,
    ) -> Result<Option<Bytes>, RequestError> {
        let is_range = self.kind == StatementKind::Delete
            && self.clause.clustering_points() != self.table.clustering().len();
        if self.is_about_statics || is_range {
            return Ok(None);
        }
        let rows = self.in_scope(markers, context, |scope| self.places_of_rows(scope))?;
        match rows.as_slice() {
            [only] => Ok(Some(only.clone())),
            _ if self.is_conditional() => Err(invalid(format!(
                "IN on the clustering key columns is not supported with conditional {}",
                self.plural()
            ))),
            // It only writes them.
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
