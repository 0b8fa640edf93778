//! Statement + schema → plan → mutations, reads and result sets.
//!
//! Decides what a CQL statement means for a schema: which partitions and rows it names, what it
//! writes into them, what of an answer becomes a row of the result, where a page ends and the next
//! begins, and which statements make no sense (semantics 10.4 to 10.9, with their messages).
//! Knows nothing of nodes, replicas, consistency levels or clocks: a plan is made from text and
//! [`Metadata`](quorate_cluster::Metadata), a [`Context`] brings the values and the time, what
//! comes out are [`Mutation`](quorate_data::Mutation)s and
//! [`ReadCommand`](quorate_data::ReadCommand)s, and the replies to those are fed back in.
//!
//! ```text
//!   text ──prepare──▶ Plan ─┬─ Rows ─┬─ ModifyPlan, BatchPlan ──bind──▶ mutations
//!                           │        └─ SelectPlan ──bind──▶ SelectExecution ⇄ reads / replies ─▶ ResultSet
//!                           ├─ Schema, Roles ──transformation──▶ an entry of the metadata log
//!                           └─ Question ──execute──▶ ResultSet
//! ```
//!
//! The rooms, each using only those before it:
//!
//! | room | what it knows |
//! |---|---|
//! | `names` | what a name means: keyspaces, tables, types |
//! | `term` | values as they are written and sent |
//! | `function` | functions and aggregates, native and of users |
//! | `expr` | expressions with settled types: evaluates them, knows rows, no syntax |
//! | `typing` | from syntax to expressions |
//! | `restrict` | from WHERE to keys, slices and filters |
//! | `read` | SELECT |
//! | `write` | INSERT, UPDATE, DELETE, BATCH; IF judges rows as SELECT shows them |
//! | `schema` | what changes or shows schema and roles |
//!
//! Beside them, [`view`] says which pointers the rows of a table have in its materialized views.
//!
//! # Invariants
//!
//! * **QY1** A plan holds no value of a marker: one plan serves any number of executions at once.
//! * **QY2** What is parsed and not executed yet is refused by its name when it is planned.
//! * **QY3** The rows of a result do not depend on page sizes, nor on where replies were cut.
//!
//! Start with [`prepare`], then [`ModifyPlan`] and [`SelectPlan`].

mod authorize;
mod calls;
mod digest;
mod error;
mod explanation;
mod expr;
mod function;
mod names;
mod plan;
mod read;
mod restrict;
mod result;
mod schema;
mod steps;
mod term;
mod typing;
pub mod view;
mod write;

pub use explanation::explanation;
pub use function::Instance;
pub use function::Sandbox;
pub use names::ColumnSpec;
pub use plan::Plan;
pub use plan::Prepared;
pub use plan::RowPlan;
pub use plan::plan_bytes;
pub use plan::prepare;
pub use plan::prepare_statement;
pub use quorate_cql::ast::BatchKind;
pub use read::Filters;
pub use read::MessageLimit;
pub use read::SelectExecution;
pub use read::SelectPlan;
pub use result::ResultSet;
pub use schema::QuestionPlan;
pub use schema::RolePlan;
pub use schema::SchemaPlan;
pub use schema::refused;
pub use term::BoundValue;
pub use term::Context;
pub use term::TimestampLimits;
pub use write::BatchPlan;
pub use write::Conditional;
pub use write::Found;
pub use write::GivenStatement;
pub use write::ModifyPlan;
pub use write::Writes;
pub use write::batch;
pub use write::batch_reads;
pub use write::verdict;
