//! Plans and executes SELECT.
//!
//! `planner` compiles the statement into a `SelectPlan`. Binding the plan to values starts a
//! `SelectExecution`, which produces the read commands for one page and turns their replies into rows.

mod execution;
mod explain;
mod filter;
mod group;
mod ids;
mod message_limit;
mod nearest;
mod needed_cells;
mod order;
mod paging;
mod planner;
mod projection;
mod pushdown;
pub(crate) mod rows;
mod transaction;

pub use execution::SelectExecution;
pub use message_limit::MessageLimit;
pub use nearest::Filters;
pub(crate) use planner::select;
pub(crate) use transaction::{PartitionRead, no_columns};

use crate::authorize::of_table;
use crate::error::invalid;
use crate::expr::{Expr, Scope, Typed};
use crate::restrict::Where;
use crate::spec::ColumnSpec;
use crate::term::{Bound, Context, bind_markers};
use crate::typing::Selected;
use quorate_cluster::{Metadata, TableSchema, staleness_bound};
use quorate_types::{Permission, RequestError};
use quorate_value::CqlType;
use std::sync::Arc;
use std::time::Duration;

/// A planned SELECT.
#[derive(Debug, Clone)]
pub struct SelectPlan {
    shape: Arc<Shape>,
}

/// The parts of a SELECT plan that do not depend on bound values.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct Shape {
    table: Arc<TableSchema>,
    markers: Arc<[ColumnSpec]>,
    /// The number of trailing markers that are computed from UDF calls.
    computed_markers: usize,
    columns: Arc<[ColumnSpec]>,
    /// The JSON keys of the columns, for SELECT JSON.
    json_names: Option<Vec<String>>,
    distinct: bool,
    outputs: Vec<Typed>,
    /// The sources of `outputs`, if they can be copied without evaluation.
    projection: Option<Vec<projection::OutputSource>>,
    selected: Selected,
    needed_cells: needed_cells::NeededCells,
    clause: Where,
    /// Whether the statement has ALLOW FILTERING and needs it.
    filters_rows: bool,
    /// The slot of each of the clause's filters.
    filter_slots: Vec<usize>,
    /// The slot of each of the clause's conditions.
    condition_slots: Vec<usize>,
    /// Whether rows are read in reverse storage order.
    reversed: bool,
    /// The columns by which rows of several partitions are sorted, when ORDER BY is combined with IN.
    sort: Vec<SortColumn>,
    /// The vector search of ORDER BY … ANN OF, which returns the nearest rows first.
    search: Option<nearest::Search>,
    grouping: Grouping,
    /// The function in GROUP BY. The rows of a group share its result as well as their clustering prefix.
    group_function: Option<Typed>,
    limit: Option<Expr>,
    per_partition_limit: Option<Expr>,
    max_staleness: Option<Expr>,
    /// The slot and masking expression of each masked column.
    masks: Vec<(usize, Expr)>,
    /// The masked columns by which rows are selected or ordered.
    masked_conditions: Vec<String>,
    /// Whether a partition with only static values produces a row.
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

/// The way in which rows are grouped for aggregation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Grouping {
    /// No grouping: each row is a result row.
    None,
    /// All rows form one group: aggregates without GROUP BY.
    Everything,
    /// A group is the rows of one partition that share this many clustering columns.
    ByPrefix(usize),
}

/// LIMIT and PER PARTITION LIMIT of one execution; `u64::MAX` means no limit.
#[derive(Debug, Clone, Copy)]
struct RowLimits {
    total: u64,
    per_partition: u64,
}

impl SelectPlan {
    /// Returns the table that is read.
    pub fn table(&self) -> &Arc<TableSchema> {
        &self.shape.table
    }

    /// Returns the result columns.
    pub fn result_columns(&self) -> &Arc<[ColumnSpec]> {
        &self.shape.columns
    }

    /// Returns whether the query selects partitions by key instead of scanning a token range.
    pub fn names_partitions(&self) -> bool {
        !self.shape.clause.partitions.is_scan()
    }

    /// Returns whether the statement has ALLOW FILTERING and needs it.
    pub fn filters_rows(&self) -> bool {
        self.shape.filters_rows
    }

    /// Checks that `actor` may restrict masked columns, since the selected rows reveal the columns' values.
    pub(crate) fn authorize_masked(
        &self,
        metadata: &Metadata,
        actor: &str,
    ) -> Result<(), RequestError> {
        let columns = &self.shape.masked_conditions;
        let (table, resource) = (self.table(), of_table(self.table()));
        let may = |permission| {
            metadata
                .roles
                .authorize(actor, permission, &resource)
                .is_ok()
        };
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

    /// Starts an execution, from the beginning or from `paging_state`. A `page_size` of `None` returns the
    /// whole result at once. `metadata` is the request's snapshot, from which view definitions and the UNMASK
    /// permission are read.
    pub fn bind(
        &self,
        metadata: &Metadata,
        context: &mut Context<'_>,
        page_size: Option<u32>,
        paging_state: Option<&[u8]>,
    ) -> Result<Box<SelectExecution>, RequestError> {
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
    /// Returns whether masks must be applied for `actor`.
    fn hides_masked(&self, metadata: &Metadata, actor: Option<&str>) -> bool {
        if self.masks.is_empty() {
            return false;
        }
        let table = of_table(&self.table);
        let may_see = |actor| {
            metadata
                .roles
                .authorize(actor, Permission::Unmask, &table)
                .is_ok()
        };
        !actor.is_none_or(may_see)
    }

    /// Returns whether the selection has non-aggregate columns, which are taken from a group's first row.
    fn shows_first_row(&self) -> bool {
        self.outputs.iter().any(|output| output.expr.reads_row())
    }

    /// Returns whether the partial aggregates are the only state to keep, so that a paging state can hold it.
    fn can_page_aggregates(&self) -> bool {
        self.grouping == Grouping::Everything && self.sort.is_empty() && !self.shows_first_row()
    }

    /// Returns whether the query needs only the number of rows.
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

/// Evaluates the term of USING MAX_STALENESS. An unset marker specifies no bound.
fn max_staleness(term: &Expr, scope: &mut Scope<'_>) -> Result<Option<Duration>, RequestError> {
    let bytes = match term.term(scope)? {
        Bound::Unset => return Ok(None),
        Bound::Null => return Err(invalid("Invalid null value of max_staleness")),
        Bound::Value(bytes) => bytes,
    };
    let written = quorate_value::Duration::from_wire(&bytes)
        .map_err(|error| invalid(format!("Invalid max_staleness value: {error}")))?;
    staleness_bound(written).map(Some).map_err(invalid)
}
