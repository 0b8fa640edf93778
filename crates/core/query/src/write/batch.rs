//! Plans and binds batches: several modifications with a common default timestamp, merged by partition.

use super::assignment::using;
use super::change::ListOrder;
use super::restamp::restamp;
use super::{Found, ModifyPlan, PartialPlan, template};
use crate::error::invalid;
use crate::expr::{Expr, Scope};
use crate::names::Names;
use crate::restrict::StatementKind;
use crate::spec::{ColumnSpec, Markers};
use crate::term::{Bound, BoundValue, Context, bind_markers};
use crate::typing::Compiler;
use bytes::Bytes;
use quorate_cluster::TableSchema;
use quorate_cql::ast;
use quorate_cql::ast::{BatchKind, Modification};
use quorate_data::counter::Increments;
use quorate_data::{Mutation, ReadCommand};
use quorate_types::{RequestError, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The limit on the bytes that a batch's statements write before merging. Binding stops as soon as it is
/// exceeded.
const WRITTEN_BYTES_MAX: usize = 32 << 20;

/// A planned BATCH.
#[derive(Debug, Clone)]
pub struct BatchPlan {
    kind: BatchKind,
    timestamp: Option<Expr>,
    statements: Vec<ModifyPlan>,
    pub(crate) markers: Arc<[ColumnSpec]>,
}

/// The mutations of a statement or batch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Writes {
    /// One per table and partition, in the order in which the statements first name them.
    pub mutations: Vec<Mutation>,
    /// Counter deltas for the counter leaders, also one per table and partition.
    pub increments: Vec<Mutation>,
    /// Whether the batch log is needed, which is the case for a logged batch with several mutations.
    pub logged: bool,
    /// The kind of the batch, or `None` for a single statement.
    pub batch: Option<BatchKind>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

fn batch_timestamp(
    names: &Names<'_>,
    batch: &ast::Batch,
    table: &TableSchema,
    markers: &mut Markers,
) -> Result<Option<Expr>, RequestError> {
    let mut compiler = Compiler::for_terms(names, table, markers);
    using(&mut compiler, &batch.using).map(|(timestamp, _)| timestamp)
}

pub(super) fn compile_one(
    names: &Names<'_>,
    statement: &Modification,
    table: &Arc<TableSchema>,
    markers: &mut Markers,
) -> Result<PartialPlan, RequestError> {
    match statement {
        Modification::Insert(insert) => super::insert(names, table, insert, markers),
        Modification::Update(update) => super::update(names, table, update, markers),
        Modification::Delete(delete) => super::delete(names, table, delete, markers),
    }
}

pub(super) const fn own_timestamp(statement: &Modification) -> bool {
    statement.using().timestamp.is_some()
}

/// Checks that the batch does not mix counter and non-counter tables, and that its type suits them.
fn check_batch_kind<'t>(
    kind: BatchKind,
    tables: impl Iterator<Item = &'t Arc<TableSchema>>,
) -> Result<(), RequestError> {
    let (mut counters, mut others) = (false, false);
    for table in tables {
        counters |= table.is_counter();
        others |= !table.is_counter();
    }
    match (kind, counters, others) {
        (BatchKind::Counter, _, true) => Err(invalid(
            "Cannot include non-counter statement in a counter batch",
        )),
        (_, true, true) => Err(invalid(
            "Counter and non-counter mutations cannot exist in the same batch",
        )),
        (BatchKind::Logged, true, _) => Err(invalid(
            "Cannot include a counter statement in a logged batch",
        )),
        _ => Ok(()),
    }
}

/// Checks that either all tables of a batch are transactional, or none is.
pub(super) fn check_batch_modes<'t>(
    mut tables: impl Iterator<Item = &'t Arc<TableSchema>>,
) -> Result<(), RequestError> {
    let Some(first) = tables.next() else {
        return Ok(());
    };
    match tables.find(|table| table.is_transactional() != first.is_transactional()) {
        None => Ok(()),
        Some(other) => Err(invalid(format!(
            "A batch cannot write both transactional and other tables, but only one of {} and {} has a transactional_mode",
            first.full_name(),
            other.full_name()
        ))),
    }
}

impl BatchPlan {
    pub(crate) fn new(batch: &ast::Batch, names: &Names<'_>) -> Result<Self, RequestError> {
        if batch.using.ttl.is_some() {
            return Err(invalid(
                "Global TTL on the BATCH statement is not supported.",
            ));
        }
        if batch.kind == BatchKind::Counter && batch.using.timestamp.is_some() {
            return Err(invalid("Cannot provide custom timestamp for counter BATCH"));
        }
        let mut markers = Markers::default();
        let mut statements = Vec::with_capacity(batch.statements.len());
        let mut timestamp = None;
        for statement in &batch.statements {
            let table = names.table(statement.table())?;
            if timestamp.is_none() {
                // The timestamp's marker needs a table for its metadata. Use that of the first statement.
                timestamp = batch_timestamp(names, batch, &table, &mut markers)?;
            }
            let plan = compile_one(names, statement, &table, &mut markers)?;
            if batch.using.timestamp.is_some() && own_timestamp(statement) {
                return Err(invalid(
                    "Timestamp must be set either on BATCH or individual statements",
                ));
            }
            statements.push(plan);
        }
        if batch.using.timestamp.is_some() && statements.iter().any(PartialPlan::is_counter) {
            return Err(invalid(
                "Cannot provide custom timestamp for a BATCH containing counters",
            ));
        }
        check_batch_kind(batch.kind, statements.iter().map(PartialPlan::table))?;
        check_batch_modes(statements.iter().map(PartialPlan::table))?;
        let markers = markers.finish();
        let statements = statements
            .into_iter()
            .map(|plan| plan.with_markers(Arc::clone(&markers)))
            .collect();
        Ok(Self {
            kind: batch.kind,
            timestamp,
            statements,
            markers,
        })
    }

    pub(super) const fn kind(&self) -> BatchKind {
        self.kind
    }

    pub(super) fn statements(&self) -> &[ModifyPlan] {
        &self.statements
    }

    pub(super) const fn has_timestamp(&self) -> bool {
        self.timestamp.is_some()
    }

    /// Returns the tables that are written.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<TableSchema>> {
        self.statements.iter().map(ModifyPlan::table)
    }

    /// Returns the reads that must precede binding; see [`ModifyPlan::reads`].
    pub fn reads(&self, context: &mut Context<'_>) -> Result<Vec<ReadCommand>, RequestError> {
        let mut reads = Vec::new();
        if self.statements.iter().any(ModifyPlan::needs_rows) {
            let markers = bind_markers(&self.markers, context)?;
            for statement in &self.statements {
                reads.extend(statement.reads_with(&markers, context)?);
            }
        }
        super::prefetch::select_same_columns(&mut reads);
        Ok(reads)
    }

    /// Returns the merged mutations of all statements.
    pub fn bind(&self, context: &mut Context<'_>, found: &Found) -> Result<Writes, RequestError> {
        let markers = bind_markers(&self.markers, context)?;
        if let Some(term) = &self.timestamp {
            let mut scope = Scope {
                markers: &markers,
                json: &[],
                now_millis: context.now_millis,
                budget: context.budget,
                ids: &mut *context,
                runner: None,
            };
            if let Some(timestamp) = super::timestamp(term, &mut scope)? {
                context.timestamp = timestamp;
            }
        }
        let mut merged = Merged::default();
        for statement in &self.statements {
            merged.add(statement, &markers, context, found)?;
        }
        Ok(merged.finish(self.kind))
    }

    pub(crate) fn is_pure(&self) -> bool {
        self.statements.iter().all(ModifyPlan::is_pure)
    }

    /// Returns the markers of the first statement's partition key, by which drivers route the batch.
    pub(crate) fn partition_key_markers(&self) -> Option<Vec<usize>> {
        self.statements.first()?.partition_key_markers()
    }
}

/// Binds a protocol-level BATCH of separately prepared statements
/// ([`Prepared::modification`](crate::Prepared::modification)), each with its own values. The values of
/// `context` are ignored.
pub fn batch(
    kind: BatchKind,
    statements: &[(&ModifyPlan, &[BoundValue])],
    context: &mut Context<'_>,
    found: &Found,
) -> Result<Writes, RequestError> {
    check_batch_kind(kind, statements.iter().map(|(plan, _)| plan.table()))?;
    let mut merged = Merged::default();
    if let Some(mutations) = template::bind(statements, context)? {
        for (plan, _) in statements {
            merged.add_table(plan.table());
        }
        for mutation in mutations {
            merged.count(&mutation)?;
            merged.push(mutation);
        }
        return Ok(merged.finish(kind));
    }
    for (plan, values) in statements {
        if values.len() != plan.markers.len() {
            return Err(invalid(format!(
                "There were {} markers(?) in CQL but {} bound variables",
                plan.markers.len(),
                values.len()
            )));
        }
        let mut own = with_values(context, values);
        let markers = bind_markers(&plan.markers, &own)?;
        merged.add(plan, &markers, &mut own, found)?;
    }
    Ok(merged.finish(kind))
}

/// Returns the reads that must precede binding a [`batch`]; see [`ModifyPlan::reads`].
pub fn batch_reads(
    statements: &[(&ModifyPlan, &[BoundValue])],
    context: &mut Context<'_>,
) -> Result<Vec<ReadCommand>, RequestError> {
    let mut reads = Vec::new();
    for (plan, values) in statements {
        if plan.needs_rows() {
            reads.extend(plan.reads(&mut with_values(context, values))?);
        }
    }
    super::prefetch::select_same_columns(&mut reads);
    Ok(reads)
}

/// Returns a copy of `context` with the values of one statement.
pub(super) fn with_values<'c>(
    context: &'c mut Context<'_>,
    values: &'c [BoundValue],
) -> Context<'c> {
    Context {
        values,
        names: None,
        actor: context.actor,
        format_level: context.format_level,
        now: context.now,
        timestamp: context.timestamp,
        timestamps: context.timestamps,
        uuids: &mut *context.uuids,
        time_uuids: &mut *context.time_uuids,
        now_millis: context.now_millis,
        budget: context.budget,
        result_bytes_max: context.result_bytes_max,
        page_bytes_max: context.page_bytes_max,
    }
}

/// Mutations merged by table and partition.
#[derive(Default)]
pub(super) struct Merged {
    /// By partition, in the order in which the statements first name them.
    mutations: Vec<Vec<Mutation>>,
    positions: BTreeMap<(TableId, Bytes), usize>,
    tables: BTreeMap<TableId, Arc<TableSchema>>,
    increments: BTreeMap<(TableId, Bytes), Vec<Increments>>,
    /// The total size of the added mutations.
    written_bytes: usize,
    /// The first warning from any statement.
    warning: Option<String>,
    /// The list order for the next statement.
    list_order: ListOrder,
    /// Whether deletions are dated just before the other writes, which they then do not delete.
    deletes_first: bool,
}

impl Merged {
    /// Starts the writes of one commit to transactional tables.
    pub(super) fn of_commit(deletes_first: bool) -> Self {
        Self {
            list_order: ListOrder::Committed(0),
            deletes_first,
            ..Self::default()
        }
    }

    pub(super) fn add(
        &mut self,
        plan: &ModifyPlan,
        markers: &[Bound],
        context: &mut Context<'_>,
        found: &Found,
    ) -> Result<(), RequestError> {
        self.add_table(plan.table());
        let (mutations, warning) = plan.bind_values(markers, context, found, self.list_order)?;
        self.list_order = match self.list_order {
            ListOrder::Statement(index) if !plan.appends_to_list() => {
                ListOrder::Statement(index + 1)
            }
            ListOrder::Committed(index) => ListOrder::Committed(index + 1),
            _ => ListOrder::Last,
        };
        self.warning = self.warning.take().or(warning);
        for mut mutation in mutations {
            if self.deletes_first && plan.kind == StatementKind::Delete {
                restamp(&mut mutation, context.timestamp.micros())?;
            }
            self.count(&mutation)?;
            if plan.is_increment() {
                let increments =
                    Increments::of(&mutation).map_err(|error| invalid(error.to_string()))?;
                self.increments
                    .entry((mutation.table, mutation.key))
                    .or_default()
                    .push(increments);
            } else {
                self.push(mutation);
            }
        }
        Ok(())
    }

    fn add_table(&mut self, table: &Arc<TableSchema>) {
        self.tables
            .entry(table.id)
            .or_insert_with(|| Arc::clone(table));
    }

    fn count(&mut self, mutation: &Mutation) -> Result<(), RequestError> {
        self.written_bytes += mutation.encoded_len();
        if self.written_bytes > WRITTEN_BYTES_MAX {
            return Err(invalid("Batch too large"));
        }
        Ok(())
    }

    fn push(&mut self, mutation: Mutation) {
        let partition = (mutation.table, mutation.key.clone());
        let known = self.positions.get(&partition).copied();
        if let Some(known) = known.and_then(|position| self.mutations.get_mut(position)) {
            known.push(mutation);
        } else {
            self.positions.insert(partition, self.mutations.len());
            self.mutations.push(vec![mutation]);
        }
    }

    pub(super) fn finish(self, kind: BatchKind) -> Writes {
        let mutations: Vec<Mutation> = self.mutations.into_iter().filter_map(merge_all).collect();
        let mut warnings = Vec::from_iter(self.warning);
        let increments = self.increments.iter().map(|((table, key), increments)| {
            let epoch = self.tables.get(table).map(|table| table.epoch);
            Increments::sum(increments.iter()).to_mutation(
                *table,
                epoch.unwrap_or_default(),
                key.clone(),
            )
        });
        let increments = increments.collect();
        let logged = kind == BatchKind::Logged && mutations.len() > 1;
        if logged {
            let without_grace: Vec<String> = self
                .tables
                .values()
                .filter(|table| table.options.gc_grace_seconds == 0)
                .map(|table| table.full_name())
                .collect();
            if !without_grace.is_empty() {
                warnings.push(format!(
                    "Executing a LOGGED BATCH on table[s] [{}], configured with a gc_grace_seconds of 0. The gc_grace_seconds is used to TTL batchlog entries, so setting gc_grace_seconds too low on tables involved in an atomic batch might cause batchlog entries to expire before being replayed.",
                    without_grace.join(", ")
                ));
            }
        }
        Writes {
            mutations,
            increments,
            logged,
            batch: Some(kind),
            warnings,
        }
    }
}

/// Merges the mutations of one partition pairwise, so that each is copied a logarithmic number of times.
fn merge_all(mut mutations: Vec<Mutation>) -> Option<Mutation> {
    while mutations.len() > 1 {
        let mut rest = mutations.into_iter();
        let pairs = std::iter::from_fn(|| {
            let one = rest.next()?;
            Some(match rest.next() {
                Some(other) => one.merge(other),
                None => one,
            })
        });
        mutations = pairs.collect();
    }
    mutations.pop()
}
