//! The CQL query planner: turns a statement and a schema into a plan, and a plan into mutations, reads and
//! result sets.
//!
//! This crate decides which partitions and rows a statement selects, which cells it writes, how replies become
//! result rows, where pages end, and which statements are invalid, with their error messages. It does not
//! depend on nodes, replicas, consistency levels or clocks. A plan is built from text and
//! [`Metadata`](quorate_cluster::Metadata), and a [`Context`] supplies the bound values and the time. The plan
//! produces [`Mutation`](quorate_data::Mutation)s and [`ReadCommand`](quorate_data::ReadCommand)s, and the
//! caller feeds the replies back in.
//!
//! ```text
//!   text ──prepare──▶ Plan ─┬─ Rows ─┬─ ModifyPlan, BatchPlan ──bind──▶ mutations
//!                           │        ├─ TransactionPlan ──bind──▶ Transaction: reads / replies ─▶ mutations, ResultSet
//!                           │        └─ SelectPlan ──bind──▶ SelectExecution ⇄ reads / replies ─▶ ResultSet
//!                           ├─ Schema, Roles ──transformation──▶ an entry of the metadata log
//!                           └─ MetadataQuery ──execute──▶ ResultSet
//! ```
//!
//! The modules are layered. Each uses only the layers above it in this table:
//!
//! | Layer | Responsibility |
//! |---|---|
//! | `budget` | limits the memory and time of building values |
//! | `names` | resolves the names of keyspaces, tables and types |
//! | `term` | converts literals and bound values |
//! | `function` | native and user-defined functions and aggregates |
//! | `expr` | evaluates typed expressions against rows; independent of syntax |
//! | `typing` | compiles syntax trees into typed expressions |
//! | `restrict` | compiles WHERE into keys, slices and filters |
//! | `read` | SELECT |
//! | `write` | INSERT, UPDATE, DELETE, BATCH, transactions and bulk loads; IF is evaluated on rows as SELECT returns them |
//! | `schema` | statements that change or describe the schema and roles |
//!
//! In addition, [`view`] maps base table rows to their entries in materialized views, [`changes`] decodes the
//! writes in a change feed, and [`seal`] encrypts the positions that contain masked keys.
//!
//! # Invariants
//!
//! * **QY1** A plan holds no bound values, so one plan serves any number of concurrent executions.
//! * **QY2** A feature that is parsed but not implemented is rejected by name during planning.
//! * **QY3** The rows of a result depend neither on the page size nor on where replies were cut off.
//!
//! Start with [`prepare`], then [`ModifyPlan`] and [`SelectPlan`].

mod authorize;
mod budget;
mod calls;
pub mod changes;
mod digest;
mod error;
mod explanation;
mod expr;
mod function;
mod names;
mod pattern;
mod plan;
mod prepared_calls;
mod read;
mod restrict;
mod result;
mod schema;
pub mod seal;
mod sizes;
mod spec;
mod steps;
mod term;
mod timeout;
mod typing;
pub mod view;
mod write;

pub use authorize::hides_elements;
pub use budget::{Account, Budget, EVALUATION_BYTES_MAX};
pub use error::refused;
pub use explanation::{Description, Target, explanation};
pub use function::{Instance, Sandbox, function_names};
pub use pattern::Patterns;
pub use plan::{
    ExplainPlan, Plan, Prepared, RowPlan, plan_bytes, prepare, prepare_load, prepare_statement,
    prepare_within,
};
pub use quorate_cql::ast::BatchKind;
pub use quorate_cql::{REDACTED_BYTES_MAX, redact};
pub use read::{Filters, MessageLimit, SelectExecution, SelectPlan};
pub use result::{EncodedRows, ResultSet};
pub use schema::{MetadataQueryPlan, RolePlan, SchemaPlan};
pub use spec::ColumnSpec;
pub use term::{BoundValue, Context, TimestampLimits};
pub use write::{
    BatchPlan, Conditional, Found, LOAD_ROWS_MAX, LoadCell, LoadClock, LoadElement, LoadMarker,
    LoadPlan, LoadRow, ModifyPlan, RejectedRow, StatementWithValues, Transaction,
    TransactionPartition, TransactionPlan, Writes, batch, batch_reads, cassandra_size, verdict,
};
