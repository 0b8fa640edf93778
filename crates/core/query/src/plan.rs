//! Prepares statements: parses the text, builds the `Plan` for the kind of statement, and derives the metadata
//! that drivers receive (`Prepared`).

mod explain;
mod permissions;

pub use explain::ExplainPlan;

use crate::budget::Budget;
use crate::calls::Calls;
use crate::digest::murmur3;
use crate::error::invalid;
use crate::names::{Names, check_name, check_new_names};
use crate::read::SelectPlan;
use crate::schema::{MetadataQueryPlan, RolePlan, SchemaPlan};
use crate::spec::{ColumnSpec, Markers};
use crate::term::BoundValue;
use crate::timeout::StatementTimeout;
use crate::write::{BatchPlan, LoadElement, LoadRow, ModifyPlan, TransactionPlan, applied};
use crate::{explanation, schema, write};
use quorate_cluster::{Metadata, TableSchema};
use quorate_cql::ast::{QualifiedName, RowStatement, Statement};
use quorate_cql::parse_statement;
use quorate_data::paxos_state::{PaxosInstance, RequestId};
use quorate_types::{Epoch, RequestError};
use quorate_value::Scalar;
use quorate_value::text::parse_text;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// A prepared statement. It holds no bound values and may be executed any number of times.
#[derive(Debug, Clone)]
pub struct Prepared {
    /// The execution plan.
    pub plan: Plan,
    /// The bind markers, in order.
    pub markers: Arc<[ColumnSpec]>,
    /// The columns of the result; empty when there is none.
    pub result_columns: Arc<[ColumnSpec]>,
    /// A digest of the result columns, by which drivers detect that their cached metadata is stale.
    pub result_metadata_id: [u8; 16],
    /// The markers of the partition key, in key order, if each key column is bound by its own marker. Drivers
    /// use them for token-aware routing.
    pub partition_key_markers: Option<Vec<usize>>,
    /// The epoch of the latest change to the statement's tables. The plan is stale once a table has a later
    /// epoch.
    pub epoch: Epoch,
    /// The statement id. It is the same on every node for the same text and, if the text has unqualified
    /// names, the same keyspace.
    pub id: [u8; 16],
    /// Whether executing the statement twice with the same values and timestamp has the same effect as once.
    /// That is not promised for a write to a transactional table, which recognizes only a recent repetition.
    pub is_idempotent: bool,
    /// The user functions that it calls, if any.
    pub(crate) calls: Option<Arc<Calls>>,
    /// The kind of statement, such as `SELECT` or `DROP TABLE`.
    pub kind: &'static str,
    /// The memory of the plan in addition to [`plan_bytes`].
    pub expanded_bytes: usize,
    timeout: Option<StatementTimeout>,
    redacted: OnceLock<Arc<str>>,
}

impl Prepared {
    /// Returns the statement without its literals. `text` is the text that was prepared; the first call parses
    /// it again, so that statements that are never shown cost nothing.
    pub fn redacted(&self, text: &str) -> &Arc<str> {
        self.redacted.get_or_init(|| {
            quorate_cql::redact(text)
                .as_deref()
                .unwrap_or(self.kind)
                .into()
        })
    }

    /// Sets the text that [`Self::redacted`] returns, for a request that is authorized like this statement.
    pub fn set_redacted(&mut self, text: &str) {
        self.redacted = Arc::<str>::from(text).into();
    }

    /// Returns whether the statement has `USING TIMEOUT`.
    #[inline]
    pub const fn has_timeout(&self) -> bool {
        self.timeout.is_some()
    }

    /// Returns the value of `USING TIMEOUT` for an execution with these values.
    pub fn timeout(
        &self,
        values: &[BoundValue],
        names: Option<&[String]>,
    ) -> Result<Option<Duration>, RequestError> {
        match self.timeout {
            Some(timeout) => timeout.evaluate(&self.markers, values, names),
            None => Ok(None),
        }
    }

    /// Returns whether the statement is a write or a batch that would be idempotent on a table that is not transactional.
    pub fn is_pure_write(&self) -> bool {
        let is_pure = match self.plan.rows() {
            Some(RowPlan::Modify(modify)) => modify.is_pure(),
            Some(RowPlan::Batch(batch)) => batch.is_pure(),
            Some(RowPlan::Select(_) | RowPlan::Transaction(_)) | None => false,
        };
        is_pure && self.calls.as_ref().is_none_or(|calls| calls.is_pure())
    }

    /// Returns the plan if it is a modification, which may be part of a [`batch`](crate::batch).
    #[inline]
    pub fn modification(&self) -> Result<&ModifyPlan, RequestError> {
        match &self.plan {
            Plan::Rows(RowPlan::Modify(plan)) => Ok(plan),
            _ => Err(invalid(
                "Invalid statement in batch: only UPDATE, INSERT and DELETE statements are allowed.",
            )),
        }
    }
}

/// An execution plan, with one variant for each family of [`Statement`].
#[derive(Debug, Clone)]
pub enum Plan {
    /// Reads or writes rows.
    Rows(RowPlan),
    /// CREATE, ALTER, DROP of keyspaces and tables.
    Schema(Box<SchemaPlan>),
    /// CREATE, ALTER, DROP, GRANT, REVOKE of roles and permissions.
    Roles(RolePlan),
    /// DESCRIBE and LIST.
    MetadataQuery(MetadataQueryPlan),
    /// USE, with a keyspace that was checked to exist.
    Use(String),
    /// SETTLE: resolves the unknown outcome of an LWT.
    Settle {
        /// The table of the request.
        table: Arc<TableSchema>,
        /// Identifies the partition's Paxos state.
        instance: PaxosInstance,
        /// The id of the LWT request.
        request: RequestId,
    },
    /// TRUNCATE.
    Truncate {
        /// The table to empty.
        table: Arc<TableSchema>,
    },
    /// A bulk load, which has no CQL syntax. Its rows are compiled by a [`LoadPlan`](crate::LoadPlan).
    Load {
        /// The table that is written.
        table: Arc<TableSchema>,
        /// Whether a row is written only if a counter has an expected value.
        is_conditional: bool,
    },
    /// EXPLAIN: describes the inner plan without executing it.
    Explain(Box<ExplainPlan>),
    /// EXPLAIN CONSISTENCY: executes the inner plan and returns its receipt.
    ExplainConsistency(RowPlan),
}

/// The plan of a statement that reads or writes rows.
#[derive(Debug, Clone)]
pub enum RowPlan {
    /// SELECT.
    Select(SelectPlan),
    /// INSERT, UPDATE, DELETE.
    Modify(Box<ModifyPlan>),
    /// BEGIN BATCH … APPLY BATCH.
    Batch(BatchPlan),
    /// BEGIN TRANSACTION … COMMIT TRANSACTION.
    Transaction(Box<TransactionPlan>),
}

/// Plans a statement given as text. Names without a keyspace are looked up in `keyspace`.
pub fn prepare(
    text: &str,
    metadata: &Metadata,
    keyspace: Option<&str>,
) -> Result<Prepared, RequestError> {
    prepare_within(text, metadata, keyspace, &Budget::default())
}

/// Like [`prepare`], and charges the memory that [`plan_bytes`] does not cover to a new budget.
pub fn prepare_within(
    text: &str,
    metadata: &Metadata,
    keyspace: Option<&str>,
    budget: &Budget<'_>,
) -> Result<Prepared, RequestError> {
    let statement =
        parse_statement(text).map_err(|error| RequestError::Syntax(error.to_string()))?;
    prepare_with(&statement, text, metadata, keyspace, budget)
}

/// Returns a conservative estimate of the memory that the plan of `text` takes, including the text.
pub fn plan_bytes(text: &str) -> usize {
    const TOKEN_BYTES: usize = 160;
    const PLAN_BYTES: usize = 1 << 10;
    PLAN_BYTES + 4 * text.len() + TOKEN_BYTES * quorate_cql::count_tokens(text)
}

/// Plans a statement that was parsed already; its id is that of its printed form.
pub fn prepare_statement(
    statement: &Statement,
    metadata: &Metadata,
    keyspace: Option<&str>,
) -> Result<Prepared, RequestError> {
    prepare_with(
        statement,
        &statement.to_string(),
        metadata,
        keyspace,
        &Budget::default(),
    )
}

/// Resolves the table of a bulk load. The returned statement represents the load for authorization, the audit log and
/// diagnostics.
pub fn prepare_load(
    metadata: &Metadata,
    keyspace: &str,
    table: &str,
    rows: &[LoadRow],
) -> Result<(Prepared, Arc<TableSchema>), RequestError> {
    let budget = Budget::default();
    let names = Names::new(metadata, None, &budget);
    let table = names.table(&QualifiedName {
        keyspace: Some(keyspace.to_owned()),
        name: table.to_owned(),
    })?;
    if table.is_transactional() || metadata.transactions.pending_mode(table.id).is_some() {
        return Err(invalid(format!(
            "Cannot load rows into the transactional table {}: load them while its transactional_mode is 'off', or use INSERT",
            table.full_name()
        )));
    }
    let text: Arc<str> = format!("LOAD {}", table.full_name()).into();
    let prepared = Prepared {
        plan: Plan::Load {
            table: Arc::clone(&table),
            is_conditional: table.is_counter()
                && rows
                    .iter()
                    .flat_map(|row| &row.cells)
                    .any(|cell| matches!(cell.element, LoadElement::CounterIf(_))),
        },
        markers: Arc::new([]),
        result_columns: Arc::new([]),
        result_metadata_id: result_metadata_id(&[]),
        partition_key_markers: None,
        epoch: table.epoch,
        id: names.statement_id(&text),
        is_idempotent: true,
        calls: None,
        kind: "LOAD",
        expanded_bytes: 0,
        timeout: None,
        redacted: OnceLock::from(text),
    };
    Ok((prepared, table))
}

fn prepare_with(
    statement: &Statement,
    text: &str,
    metadata: &Metadata,
    keyspace: Option<&str>,
    budget: &Budget<'_>,
) -> Result<Prepared, RequestError> {
    check_new_names(statement)?;
    let names = Names::new(metadata, keyspace, budget);
    let markers = statement.bind_markers();
    for name in markers.iter().filter_map(|marker| marker.name.as_ref()) {
        check_name("Bind marker", name)?;
    }
    let given = markers.len();
    if let Statement::Rows(_) | Statement::Explain(_) | Statement::ExplainConsistency(_) = statement
    {
        names.calls.replace(Calls::with_client_markers(given));
    }
    let plan = Plan::new(statement, &names)?;
    let (mut summary, calls) = (Summary::of(&plan), names.calls.take());
    if summary.markers.len() != given + calls.computed() {
        return Err(invalid("Bind markers are not allowed here"));
    }
    if calls.computed() > 0 {
        // Computed markers are hidden from clients.
        summary.markers = summary.markers.iter().take(given).cloned().collect();
        let key = &mut summary.partition_key_markers;
        key.take_if(|key| key.iter().any(|marker| *marker >= given));
        summary.is_idempotent &= calls.is_pure();
    }
    Ok(Prepared {
        result_metadata_id: result_metadata_id(&summary.columns),
        markers: summary.markers,
        result_columns: summary.columns,
        partition_key_markers: summary.partition_key_markers,
        epoch: summary.epoch,
        is_idempotent: summary.is_idempotent,
        id: names.statement_id(text),
        calls: calls.finish(),
        kind: statement.name(),
        expanded_bytes: budget.used(),
        timeout: StatementTimeout::of(statement)?,
        redacted: OnceLock::new(),
        plan,
    })
}

fn result_metadata_id(columns: &[ColumnSpec]) -> [u8; 16] {
    let mut hashed = Vec::new();
    let mut add = |part: &str| {
        hashed.extend_from_slice(part.as_bytes());
        hashed.push(0);
    };
    let mut user_types = Vec::new();
    for column in columns {
        add(&column.keyspace);
        add(&column.table);
        add(&column.name);
        add(&column.cql_type.to_string());
        column.cql_type.collect_user_types(&mut user_types);
    }
    // The name of a user type does not change with its fields, but drivers decode by the fields.
    for user_type in &user_types {
        add(&user_type.name);
        for (name, cql_type) in &user_type.fields {
            add(name);
            add(&cql_type.to_string());
        }
    }
    murmur3(&hashed).to_be_bytes()
}

impl Plan {
    /// Returns the plan that reads or writes rows when the statement is executed. EXPLAIN has none.
    pub const fn rows(&self) -> Option<&RowPlan> {
        match self {
            Self::Rows(rows) | Self::ExplainConsistency(rows) => Some(rows),
            _ => None,
        }
    }

    fn new(statement: &Statement, names: &Names<'_>) -> Result<Self, RequestError> {
        Ok(match statement {
            Statement::Rows(rows) => Self::Rows(RowPlan::new(rows, names)?),
            Statement::Schema(change) => Self::Schema(Box::new(schema::change(change, names)?)),
            Statement::Roles(change) => Self::Roles(schema::change_roles(change, names)?),
            Statement::MetadataQuery(question) => {
                Self::MetadataQuery(MetadataQueryPlan::new(question, names)?)
            }
            Statement::Use(name) => {
                let is_known = quorate_system::is_system_keyspace(name)
                    || names.metadata.keyspace(name).is_ok();
                if !is_known {
                    return Err(invalid(format!("Keyspace '{name}' does not exist")));
                }
                Self::Use(name.clone())
            }
            Statement::Settle(ticket) => settle(ticket, names)?,
            Statement::Truncate(name) => Self::Truncate {
                table: names.no_view(
                    name,
                    "Cannot TRUNCATE materialized view directly; must truncate base table instead",
                )?,
            },
            Statement::Explain(explained) | Statement::ExplainConsistency(explained) => {
                let Statement::Rows(rows) = explained.as_ref() else {
                    return Err(invalid(format!(
                        "{} is for SELECT, INSERT, UPDATE, DELETE and BATCH, not for {}",
                        statement.name(),
                        explained.name()
                    )));
                };
                let rows = RowPlan::new(rows, names)?;
                if matches!(statement, Statement::Explain(_)) {
                    let has_computed_values = names.calls.borrow().computed() > 0;
                    Self::Explain(Box::new(ExplainPlan {
                        rows,
                        has_computed_values,
                    }))
                } else {
                    Self::ExplainConsistency(rows)
                }
            }
        })
    }
}

fn settle(ticket: &str, names: &Names<'_>) -> Result<Plan, RequestError> {
    let refused = || {
        invalid(
            "Invalid SETTLE ticket: use the ticket from the error of an LWT whose outcome is unknown",
        )
    };
    let bytes = parse_text(&Scalar::Blob.into(), ticket).map_err(|_| refused())?;
    let (instance, request) = PaxosInstance::of_ticket(&bytes).map_err(|_| refused())?;
    let table = names.metadata.table_by_id(instance.table);
    let table = table
        .ok_or_else(|| invalid("The table that this SETTLE ticket refers to has been dropped"))?;
    Ok(Plan::Settle {
        table: Arc::clone(table),
        instance,
        request,
    })
}

impl RowPlan {
    /// Returns the first table that the statement reads or writes. An empty batch has none.
    #[inline]
    pub fn first_table(&self) -> Option<&Arc<TableSchema>> {
        match self {
            Self::Select(select) => Some(select.table()),
            Self::Modify(modify) => Some(modify.table()),
            Self::Batch(batch) => batch.tables().next(),
            Self::Transaction(transaction) => transaction.tables().next(),
        }
    }

    fn new(statement: &RowStatement, names: &Names<'_>) -> Result<Self, RequestError> {
        let mut markers = Markers::default();
        let partial = match statement {
            RowStatement::Select(select) => {
                let table = names.readable(&select.table)?;
                return crate::read::select(names, &table, select).map(Self::Select);
            }
            RowStatement::Batch(batch) => return BatchPlan::new(batch, names).map(Self::Batch),
            RowStatement::Transaction(transaction) => {
                let plan = TransactionPlan::new(transaction, names)?;
                return Ok(Self::Transaction(Box::new(plan)));
            }
            RowStatement::Insert(insert) => {
                write::insert(names, &names.table(&insert.table)?, insert, &mut markers)?
            }
            RowStatement::Update(update) => {
                write::update(names, &names.table(&update.table)?, update, &mut markers)?
            }
            RowStatement::Delete(delete) => {
                write::delete(names, &names.table(&delete.table)?, delete, &mut markers)?
            }
        };
        let plan = partial.with_markers(markers.finish());
        Ok(Self::Modify(Box::new(plan)))
    }
}

/// The metadata that [`Prepared`] reports for a plan.
#[derive(Default)]
struct Summary {
    markers: Arc<[ColumnSpec]>,
    columns: Arc<[ColumnSpec]>,
    partition_key_markers: Option<Vec<usize>>,
    epoch: Epoch,
    is_idempotent: bool,
}

impl Summary {
    fn of(plan: &Plan) -> Self {
        match plan {
            Plan::Rows(rows) => Self::of_rows(rows),
            Plan::Explain(explain) => Self {
                columns: explanation::columns(),
                is_idempotent: true,
                ..Self::of_rows(explain.rows())
            },
            Plan::ExplainConsistency(rows) => Self {
                columns: explanation::columns(),
                ..Self::of_rows(rows)
            },
            Plan::MetadataQuery(question) => Self {
                columns: Arc::clone(question.columns()),
                is_idempotent: true,
                ..Self::default()
            },
            Plan::Settle { table, .. } => Self {
                epoch: table.epoch,
                columns: Arc::from([applied(table)]),
                is_idempotent: true,
                ..Self::default()
            },
            Plan::Truncate { table } | Plan::Load { table, .. } => Self {
                epoch: table.epoch,
                ..Self::default()
            },
            Plan::Roles(change) => Self {
                columns: change.columns(),
                ..Self::default()
            },
            Plan::Schema(_) | Plan::Use(_) => Self::default(),
        }
    }

    fn of_rows(plan: &RowPlan) -> Self {
        match plan {
            RowPlan::Select(select) => Self {
                markers: Arc::clone(select.markers()),
                columns: Arc::clone(select.result_columns()),
                partition_key_markers: select.partition_key_markers(),
                epoch: select.table().epoch,
                is_idempotent: true,
            },
            RowPlan::Modify(modify) => Self {
                markers: Arc::clone(&modify.markers),
                partition_key_markers: modify.partition_key_markers(),
                epoch: modify.table().epoch,
                is_idempotent: modify.is_pure() && !plan.runs_as_transaction(),
                ..Self::default()
            },
            RowPlan::Batch(batch) => Self {
                markers: Arc::clone(&batch.markers),
                partition_key_markers: batch.partition_key_markers(),
                epoch: batch
                    .tables()
                    .map(|table| table.epoch)
                    .max()
                    .unwrap_or_default(),
                is_idempotent: batch.is_pure() && !plan.runs_as_transaction(),
                ..Self::default()
            },
            RowPlan::Transaction(transaction) => Self {
                markers: Arc::clone(&transaction.markers),
                columns: transaction.result_columns(),
                partition_key_markers: transaction.partition_key_markers(),
                epoch: transaction
                    .tables()
                    .map(|table| table.epoch)
                    .max()
                    .unwrap_or_default(),
                is_idempotent: !transaction.writes(),
            },
        }
    }
}
