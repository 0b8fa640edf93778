//! SELECT: the plan, and the execution that reads page by page and makes rows of replies.

mod choice;
mod compile;
mod execution;
mod filter;
mod group;
mod ids;
mod message_limit;
mod nearest;
mod order;
mod paging;
mod rows;

pub(crate) use compile::select;
pub use execution::SelectExecution;
pub use message_limit::MessageLimit;
pub use nearest::Filters;

use crate::authorize::of_table;
use crate::error::invalid;
use crate::expr::Expr;
use crate::expr::Scope;
use crate::expr::Typed;
use crate::names::ColumnSpec;
use crate::restrict::Where;
use crate::term::Bound;
use crate::term::Context;
use crate::term::bind_markers;
use crate::typing::Selected;
use quorate_cluster::Metadata;
use quorate_cluster::TableSchema;
use quorate_types::Permission;
use quorate_types::RequestError;
use quorate_value::CqlType;
use std::sync::Arc;

/// A planned SELECT.
#[derive(Debug, Clone)]
pub struct SelectPlan {
    shape: Arc<Shape>,
}

/// Everything of a SELECT that does not depend on values.
#[derive(Debug)]
struct Shape {
    table: Arc<TableSchema>,
    markers: Arc<[ColumnSpec]>,
    /// How many of the last markers stand for calls of user functions.
    computed_markers: usize,
    columns: Arc<[ColumnSpec]>,
    /// The keys of SELECT JSON's text.
    json_names: Option<Vec<String>>,
    distinct: bool,
    outputs: Vec<Typed>,
    selected: Selected,
    clause: Where,
    /// The slot of each of the clause's filters.
    filter_slots: Vec<usize>,
    /// The slot of each of its other conditions.
    condition_slots: Vec<usize>,
    /// Rows in descending storage order.
    reversed: bool,
    /// Sort the rows of several partitions by these, when ORDER BY goes with IN.
    sort: Vec<SortColumn>,
    /// ORDER BY … ANN OF: rows come the nearest first.
    search: Option<nearest::Search>,
    grouping: Grouping,
    /// Of rows whose prefix agrees, this must too.
    group_function: Option<Typed>,
    limit: Option<Expr>,
    per_partition_limit: Option<Expr>,
    /// The columns that are masked, by slot, and what hides them.
    masks: Vec<(usize, Expr)>,
    /// Masked columns that rows are chosen by.
    masked_conditions: Vec<String>,
    /// Whether a partition with only static content makes a row (semantics 1.6).
    shows_static_only: bool,
    /// The statement in its printed form, for the fingerprint of paging states.
    text: String,
}

/// A column that results are sorted by.
#[derive(Debug, Clone)]
struct SortColumn {
    slot: usize,
    cql_type: CqlType,
    descending: bool,
}

/// Which rows become one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Grouping {
    /// Each row is a row.
    None,
    /// All rows are one: aggregates without GROUP BY.
    Everything,
    /// Rows of one partition that agree in this many clustering columns.
    ByPrefix(usize),
}

/// LIMIT and PER PARTITION LIMIT of one execution; `u64::MAX` is none.
#[derive(Debug, Clone, Copy)]
struct RowLimits {
    total: u64,
    per_partition: u64,
}

impl SelectPlan {
    /// The table it reads.
    pub fn table(&self) -> &Arc<TableSchema> {
        &self.shape.table
    }

    /// The columns of its result.
    pub fn result_columns(&self) -> &Arc<[ColumnSpec]> {
        &self.shape.columns
    }

    /// Whether it names its partitions, instead of scanning for them.
    pub fn names_partitions(&self) -> bool {
        !self.shape.clause.partitions.is_scan()
    }

    /// Rows that are chosen by a masked column tell of it.
    pub(crate) fn authorize_masked(
        &self,
        metadata: &Metadata,
        actor: &str,
    ) -> Result<(), RequestError> {
        let columns = &self.shape.masked_conditions;
        let (table, resource) = (self.table(), of_table(self.table()));
        let may = |permission| metadata.authorize(actor, permission, &resource).is_ok();
        if columns.is_empty() || may(Permission::Unmask) || may(Permission::SelectMasked) {
            return Ok(());
        }
        Err(RequestError::Unauthorized(format!(
            "User {actor} has no UNMASK nor SELECT_MASKED permission on table {}, cannot query masked columns [{}]",
            table.full_name(),
            columns.join(", ")
        )))
    }

    pub(crate) fn markers(&self) -> &Arc<[ColumnSpec]> {
        &self.shape.markers
    }

    pub(crate) fn partition_key_markers(&self) -> Option<Vec<usize>> {
        self.shape.clause.partitions.markers()
    }

    /// Starts an execution: from the beginning, or where `paging_state` says. A `page_size` of
    /// `None` gives the whole result at once. `metadata`, the request's, says which deletions may
    /// be forgotten.
    pub fn bind(
        &self,
        metadata: &Metadata,
        context: &mut Context<'_>,
        page_size: Option<u32>,
        paging_state: Option<&[u8]>,
    ) -> Result<SelectExecution, RequestError> {
        if page_size == Some(0) {
            return Err(RequestError::Protocol(
                "The page size cannot be 0".to_owned(),
            ));
        }
        let markers = bind_markers(&self.shape.markers, context)?;
        SelectExecution::start(
            Arc::clone(&self.shape),
            markers,
            metadata,
            context,
            page_size,
            paging_state,
        )
    }
}

impl Shape {
    /// Whether masked columns are hidden from whoever asks.
    fn hides_masked(&self, metadata: &Metadata, actor: Option<&str>) -> bool {
        let (table, is_masked) = (of_table(&self.table), !self.masks.is_empty());
        let may_see = |actor| {
            metadata
                .authorize(actor, Permission::Unmask, &table)
                .is_ok()
        };
        is_masked && !actor.is_none_or(may_see)
    }

    /// Whether anything beside aggregates is shown, which then comes from a group's first row.
    fn shows_first_row(&self) -> bool {
        self.outputs.iter().any(|output| output.expr.reads_row())
    }

    /// Whether all that was gathered of the rows so far fits into a paging state.
    fn carries_sums(&self) -> bool {
        self.grouping == Grouping::Everything && self.sort.is_empty() && !self.shows_first_row()
    }

    /// Whether nothing but the number of rows is asked for.
    fn only_counts(&self) -> bool {
        let mut aggregates = self.selected.aggregates.iter();
        self.grouping == Grouping::Everything
            && aggregates.all(|one| one.argument.is_none())
            && !self.shows_first_row()
    }

    fn limits(&self, scope: &mut Scope<'_>) -> Result<RowLimits, RequestError> {
        Ok(RowLimits {
            total: limit(self.limit.as_ref(), scope)?,
            per_partition: limit(self.per_partition_limit.as_ref(), scope)?,
        })
    }
}

fn limit(term: Option<&Expr>, scope: &mut Scope<'_>) -> Result<u64, RequestError> {
    let Some(term) = term else {
        return Ok(u64::MAX);
    };
    let bytes = match term.term(scope)? {
        Bound::Unset => return Ok(u64::MAX),
        Bound::Null => return Err(invalid("Invalid null value of limit")),
        Bound::Value(bytes) => bytes,
    };
    let limit = bytes[..]
        .try_into()
        .map(i32::from_be_bytes)
        .map_err(|_| invalid("Invalid limit value"))?;
    u64::try_from(limit)
        .ok()
        .filter(|limit| *limit > 0)
        .ok_or_else(|| invalid("LIMIT must be strictly positive"))
}
