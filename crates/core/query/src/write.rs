//! Plans INSERT, UPDATE and DELETE, and binds the plans to values to produce one mutation per partition.
//!
//! INSERT writes a liveness marker for its row, and UPDATE does not. Null writes a tombstone, and unset writes
//! nothing. Depending on its columns and WHERE, a DELETE writes a partition deletion, a range tombstone, a row
//! deletion or cell tombstones.

mod assignment;
mod batch;
mod batch_size;
mod change;
mod condition;
mod conditional;
mod constraints;
mod delete;
mod explain;
mod insert;
mod json;
mod load;
mod prefetch;
mod preview;
mod restamp;
mod rows;
mod spill;
mod template;
mod transaction;
mod update;

pub use batch::{BatchPlan, Writes, batch, batch_reads};
pub use batch_size::cassandra_size;
pub(crate) use conditional::applied;
pub use conditional::{Conditional, StatementWithValues, verdict};
pub(crate) use delete::delete;
pub(crate) use insert::insert;
pub use load::{
    LOAD_ROWS_MAX, LoadCell, LoadClock, LoadElement, LoadMarker, LoadPlan, LoadRow, RejectedRow,
};
pub use prefetch::Found;
pub use transaction::{Transaction, TransactionPartition, TransactionPlan};
pub(crate) use update::update;

use crate::error::invalid;
use crate::expr::{Expr, Scope};
use crate::restrict::{StatementKind, Where};
use crate::sizes::ENTRY_BYTES;
use crate::spec::ColumnSpec;
use crate::term::{Bound, Context, TimestampLimits, bind_markers};
use change::{Change, ListOrder};
use condition::If;
use constraints::Nulls;
use json::JsonSource;
use quorate_cluster::{Level, TableSchema};
use quorate_data::{ColumnId, Expiring, Mutation};
use quorate_types::{NowInSeconds, RequestError, WriteTimestamp};
use quorate_value::{CqlType, Meter};
use std::sync::Arc;
use template::Template;

/// The longest time to live, 20 years.
const TTL_SECS_MAX: i32 = 630_720_000;
/// The last second at which anything may expire, 2106-02-07T06:28:13Z.
const EXPIRY_SECS_MAX: u32 = 4_294_967_293;

/// A planned INSERT, UPDATE or DELETE.
#[derive(Debug, Clone)]
pub struct ModifyPlan {
    pub(crate) table: Arc<TableSchema>,
    pub(crate) kind: StatementKind,
    pub(crate) markers: Arc<[ColumnSpec]>,
    clause: Where,
    timestamp: Option<Expr>,
    ttl: Option<Expr>,
    statics: Vec<Assigned>,
    regulars: Vec<Assigned>,
    /// Whether rows are written, not only the static row.
    writes_rows: bool,
    /// The JSON source, for INSERT JSON.
    json: Option<JsonSource>,
    /// The IF clause.
    condition: Option<Arc<If>>,
    /// Whether it neither writes nor tests anything but static columns.
    is_static_only: bool,
    template: Option<Box<Template>>,
}

/// A plan without its marker list. The list is added last, because the statements of a batch share one.
#[derive(Debug)]
pub(crate) struct PartialPlan(ModifyPlan);

impl PartialPlan {
    fn table(&self) -> &Arc<TableSchema> {
        &self.0.table
    }

    fn is_counter(&self) -> bool {
        self.0.table.is_counter()
    }

    pub(crate) fn with_markers(self, markers: Arc<[ColumnSpec]>) -> ModifyPlan {
        let mut plan = ModifyPlan { markers, ..self.0 };
        // Sort in cell order once, instead of at each execution.
        plan.statics.sort_by_key(|assigned| assigned.column);
        plan.regulars.sort_by_key(|assigned| assigned.column);
        plan.template = Template::of(&plan);
        plan
    }
}

/// An assignment: a column and the change to it.
#[derive(Debug, Clone)]
struct Assigned {
    column: ColumnId,
    change: Change,
}

/// The timestamp, expiry and other attributes that all cells of one execution share.
#[derive(Debug, Clone, Copy)]
struct Stamp {
    timestamp: i64,
    expiring: Option<Expiring>,
    now: NowInSeconds,
    list_order: ListOrder,
    /// Whether the format level allows [spelling cells](quorate_data::spelling).
    keeps_spelling: bool,
}

impl ModifyPlan {
    /// Returns the table that is written.
    pub fn table(&self) -> &Arc<TableSchema> {
        &self.table
    }

    /// Returns a plan that is always bound in the general way, for comparisons, or `None` if this one already is.
    #[doc(hidden)]
    pub fn without_template(&self) -> Option<Self> {
        self.template.is_some().then(|| Self {
            template: None,
            ..self.clone()
        })
    }

    /// Returns whether this is a counter update. Its mutations hold deltas, which a counter leader must apply.
    fn is_increment(&self) -> bool {
        self.table.is_counter() && self.kind == StatementKind::Update
    }

    /// Returns the mutations, one per written partition. There are none if every value is unset or an IN list
    /// is empty. `found` must hold the replies to [`Self::reads`].
    pub fn bind(&self, context: &mut Context<'_>, found: &Found) -> Result<Writes, RequestError> {
        if context.names.is_none()
            && let Some(mutations) = template::bind(&[(self, context.values)], context)?
        {
            return Ok(Writes {
                mutations,
                ..Writes::default()
            });
        }
        let markers = bind_markers(&self.markers, context)?;
        let (mutations, warning) =
            self.bind_values(&markers, context, found, ListOrder::default())?;
        let (mutations, increments) = if self.is_increment() {
            (Vec::new(), mutations)
        } else {
            (mutations, Vec::new())
        };
        Ok(Writes {
            mutations,
            increments,
            logged: false,
            batch: None,
            warnings: warning.into_iter().collect(),
        })
    }

    /// Like [`Self::bind`], with the markers already converted. Returns the mutations, which hold deltas for a
    /// [counter update](Self::is_increment), and an optional client warning.
    fn bind_values(
        &self,
        markers: &[Bound],
        context: &mut Context<'_>,
        found: &Found,
        list_order: ListOrder,
    ) -> Result<(Vec<Mutation>, Option<String>), RequestError> {
        let default_timestamp = context.timestamp;
        let defaults = Stamp {
            timestamp: default_timestamp.micros(),
            expiring: None,
            now: context.now,
            list_order,
            keeps_spelling: context.format_level >= Level::SPELLINGS,
        };
        let limits = context.timestamps;
        let (mutations, warning) = self.in_scope(markers, context, |scope| {
            self.bind_in(scope, defaults, default_timestamp, limits, found)
        })?;
        context
            .budget
            .charge(mutations.iter().map(mutation_bytes).sum())?;
        Ok((mutations, warning))
    }

    /// Calls `act` with an evaluation scope that includes the columns of an INSERT JSON. Releases everything that
    /// was charged meanwhile, so the caller must charge the part of the result that it keeps.
    fn in_scope<T>(
        &self,
        markers: &[Bound],
        context: &mut Context<'_>,
        act: impl FnOnce(&mut Scope<'_>) -> Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        let mark = context.budget.used();
        let json = match &self.json {
            Some(source) => source.columns(&self.table, markers, context.budget)?,
            None => Vec::new(),
        };
        let result = act(&mut Scope {
            markers,
            json: &json,
            now_millis: context.now_millis,
            budget: context.budget,
            ids: context,
            runner: None,
        });
        context.budget.free_to(mark);
        result
    }

    fn bind_in(
        &self,
        scope: &mut Scope<'_>,
        defaults: Stamp,
        default_timestamp: WriteTimestamp,
        limits: TimestampLimits,
        found: &Found,
    ) -> Result<(Vec<Mutation>, Option<String>), RequestError> {
        let timestamp = match &self.timestamp {
            None => default_timestamp,
            Some(term) => timestamp(term, scope)?.unwrap_or(default_timestamp),
        };
        check_timestamp(timestamp, limits.max)?;
        let warning = (timestamp > limits.usual_max).then(|| {
            format!(
                "The timestamp {timestamp} is far in the future: until that time, this write hides all other writes to the same columns"
            )
        });
        let ttl = match &self.ttl {
            None => None,
            Some(term) => time_to_live(term, scope)?,
        };
        let stamp = Stamp {
            timestamp: timestamp.micros(),
            expiring: self.expiring(defaults.now, ttl)?,
            ..defaults
        };
        let mutations = self.mutations(stamp, scope, found)?;
        if self.table.has_constraints() {
            let nulls = if self.kind == StatementKind::Delete {
                Nulls::Deleted
            } else {
                Nulls::Assigned
            };
            for mutation in &mutations {
                constraints::check(&self.table, mutation, nulls, scope.budget)?;
            }
        }
        Ok((mutations, warning))
    }

    fn appends_to_list(&self) -> bool {
        let mut assigned = self.statics.iter().chain(&self.regulars);
        assigned.any(|one| matches!(one.change, Change::Added(CqlType::List(_), _)))
    }

    /// Returns whether the statement is idempotent for the same values and timestamp.
    pub(crate) fn is_pure(&self) -> bool {
        let mut assigned = self.statics.iter().chain(&self.regulars);
        // Conditions depend on earlier writes, including that of a first attempt.
        self.condition.is_none()
            && assigned.all(|assigned| assigned.change.is_pure())
            && self.clause.is_pure()
    }

    /// Returns the markers of the partition key, if each key column has its own.
    pub(crate) fn partition_key_markers(&self) -> Option<Vec<usize>> {
        self.clause.partitions.markers()
    }

    /// Returns the expiry of the written cells, from the statement's TTL or the table's default.
    fn expiring(
        &self,
        now: NowInSeconds,
        own: Option<i32>,
    ) -> Result<Option<Expiring>, RequestError> {
        let (ttl, is_default) = match own {
            Some(ttl) => (ttl, false),
            None => (self.table.options.default_time_to_live, true),
        };
        if ttl < 0 {
            return Err(invalid(format!(
                "A TTL must be greater or equal to 0, but was {ttl}"
            )));
        }
        if ttl > TTL_SECS_MAX {
            return Err(invalid(format!(
                "ttl is too large. requested ({ttl}) maximum ({TTL_SECS_MAX})"
            )));
        }
        let Some(ttl) = u32::try_from(ttl).ok().filter(|ttl| *ttl > 0) else {
            return Ok(None);
        };
        match now
            .0
            .checked_add(ttl)
            .filter(|expiry| *expiry <= EXPIRY_SECS_MAX)
        {
            Some(expiry) => Ok(Some(Expiring { ttl, expiry })),
            None => Err(invalid(format!(
                "Request on table {} with {}ttl of {ttl} seconds exceeds maximum supported expiration date of 2106-02-07T06:28:13+00:00. In order to avoid this use a lower TTL.",
                self.table.full_name(),
                if is_default { "default " } else { "" },
            ))),
        }
    }
}

/// Returns the memory of a mutation.
#[inline]
fn mutation_bytes(mutation: &Mutation) -> usize {
    let entries = mutation
        .entries
        .iter()
        .map(|entry| ENTRY_BYTES + entry.suffix.len() + entry.fragment.len());
    ENTRY_BYTES + mutation.key.len() + entries.sum::<usize>()
}

#[inline]
fn check_timestamp(timestamp: WriteTimestamp, max: WriteTimestamp) -> Result<(), RequestError> {
    if timestamp > max {
        return Err(invalid(format!(
            "timestamp {timestamp} is too far in the future; the current maximum is {max} (microseconds since 1970)"
        )));
    }
    Ok(())
}

/// Evaluates USING TIMESTAMP. Returns `None` if it is unset.
fn timestamp(term: &Expr, scope: &mut Scope<'_>) -> Result<Option<WriteTimestamp>, RequestError> {
    let bytes = match term.term(scope)? {
        Bound::Unset => return Ok(None),
        Bound::Null => return Err(invalid("Invalid null value of timestamp")),
        Bound::Value(bytes) => bytes,
    };
    let micros = bytes[..]
        .try_into()
        .map(i64::from_be_bytes)
        .map_err(|_| invalid("Invalid timestamp value: empty"))?;
    WriteTimestamp::new(micros)
        .map(Some)
        .map_err(|error| invalid(error.to_string()))
}

/// Evaluates USING TTL. Returns `None` if it is unset, and zero if it is null.
fn time_to_live(term: &Expr, scope: &mut Scope<'_>) -> Result<Option<i32>, RequestError> {
    match term.term(scope)? {
        Bound::Unset => Ok(None),
        Bound::Null => Ok(Some(0)),
        Bound::Value(bytes) => bytes[..]
            .try_into()
            .map(|bytes| Some(i32::from_be_bytes(bytes)))
            .map_err(|_| invalid("Invalid TTL value: empty")),
    }
}
