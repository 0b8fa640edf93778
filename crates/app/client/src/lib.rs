//! The asynchronous Rust driver for Quorate.
//!
//! This program runs against a local cluster started with `quorate dev 3`:
//!
//! ```no_run
//! use quorate_client::{Client, Failure};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Failure> {
//!     let client = Client::connect("127.0.0.1:9160").await?;
//!     let keyspace = "CREATE KEYSPACE IF NOT EXISTS shop \
//!                     WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3}";
//!     let table = "CREATE TABLE IF NOT EXISTS shop.carts \
//!                  (user text, item text, quantity int, PRIMARY KEY (user, item))";
//!     client.cql(keyspace).execute().await?;
//!     client.cql(table).execute().await?;
//!
//!     let insert = "INSERT INTO shop.carts (user, item, quantity) VALUES (?, ?, ?)";
//!     client.cql(insert).bind(("ada", "tea", 2)).execute().await?;
//!
//!     let select = "SELECT item, quantity FROM shop.carts WHERE user = ?";
//!     let items: Vec<(String, i32)> = client.cql(select).bind(("ada",)).fetch_all().await?;
//!     for (item, quantity) in items {
//!         println!("{item}: {quantity}");
//!     }
//!     Ok(())
//! }
//! ```
//!
//! A [`Client`] discovers the cluster from any one node and connects to each node that it uses. Clones
//! share these connections. Use [`ClientBuilder`] to configure credentials, TLS and defaults.
//!
//! [`Client::cql`] runs a statement, and [`Client::cql_batch`] a batch. Values are tuples or structs
//! that implement [`trait@Params`], and rows are tuples or structs that implement [`trait@FromRow`].
//! [`Client::changes`] reads the change feed of a table.
//!
//! # Consistency
//!
//! With [`Cql::with_receipt`], a [`Response`] has a [`DetailedReceipt`] with the [`Guarantee`]s that the
//! request delivered. The [`Outcome`] of a [`Failure`] shows whether a failed write may still take effect.
//! [`Failure::error`] is the [`ClientError`], and [`Failure::explanation`] has any sentences that the node added.
//! To read safely from one replica, set [`Cql::max_staleness`] or use a [`Session`].
//!
//! # Routing
//!
//! A prepared statement whose partition key is fully bound goes to a replica of that partition,
//! preferring the local datacenter. Other requests are distributed round-robin. Nodes that are down
//! or unreachable are tried last. In a [`Session`], each partition always prefers the same replica.
//!
//! # Retries
//!
//! | Failure | Action |
//! |---|---|
//! | The connection failed before the request was sent | Try the next node |
//! | The connection broke after the request was sent | Try the next node, if idempotent |
//! | `Overloaded`, `IsBootstrapping` | Try the next node |
//! | `Unavailable` | Try the next node, once |
//! | `ReadTimeout` with enough responses but no data | Retry on the same node, once |
//! | `WriteTimeout` while writing the batch log | Retry on the same node, once |
//! | A server error, or replicas went down mid-request | Try the next node once, if idempotent |
//! | `Unprepared` | Prepare the statement again and retry |
//! | Unknown outcome of a request with an idempotency key | Retry until the outcome is known |
//!
//! All retries happen within the request's timeout. A [`RetryPolicy`] replaces the rules for errors
//! from nodes, and [`Speculation`] those for nodes that do not answer.
//!
//! `SELECT`, `DESCRIBE`, `LIST` and `USE` count as idempotent. A prepared statement is idempotent if the server
//! reports it as such. That includes an `INSERT` of plain values, because the driver assigns the write timestamp
//! and reuses it for retries. Transactional tables ignore that timestamp, so writes to them are not idempotent.
//! [`Cql::idempotent`] overrides these defaults. To make such a write, a transaction, a lightweight transaction or a
//! counter update safe to retry, attach an idempotency key with [`Operation`].
//!
//! # Older methods
//!
//! These methods remain supported, but new code should use [`Client::cql`]. **The first four return only one
//! page**, which can be short or empty even for a small result.
//!
//! | Older form | With `client.cql(text)` |
//! |---|---|
//! | [`Client::execute`] | `.bind(values).execute()` |
//! | [`Client::query`] | `.bind(values).execute()` |
//! | [`Client::prepare`], then [`Client::execute_prepared`] | `.bind(values).execute()` |
//! | [`Client::send`] | `.bind(values).execute()` |
//! | [`Client::rows`], [`Client::rows_prepared`] | `.fetch_stream()` |
//! | [`Client::pages`] | `.paging_state(..).fetch_page()` |
//! | [`Client::batch`] | [`Client::cql_batch`] |
//! | [`RequestOptions`] | A method for each option; `operation` is `idempotency_key` |
//! | `result.single()`, `row.get(..)` | `.fetch_one()` with a tuple or a struct |
//! | `result.was_applied()?`, `result.receipt` | `response.applied()`, `response.receipt()` |
//! | [`ClientError`] | [`Failure`]. `?` converts in both directions. |
//!
//! The older forms bind with `Into<Value>`, which lets a string stand for any type. `cql` binds with [`ToValue`],
//! which checks types. To keep the looser rules, bind `Values::from(tuple)`.

// To read the implementation, start with `cql.rs`, then `client.rs`, `executor.rs`, `dispatch.rs` and
// `connection.rs`.

// The derive macros refer to the crate by its name.
#[cfg(test)]
extern crate self as quorate_client;

#[macro_use]
mod tuples;

#[doc(hidden)]
pub mod derive_support;

mod access;
mod attempts;
mod batch;
mod builder;
mod callback;
mod changes;
mod client;
mod clock;
mod cluster;
mod connection;
mod connector;
mod convert;
mod cql;
mod dispatch;
mod error;
mod executor;
mod framing;
mod from_row;
mod metrics;
mod node;
mod operation;
mod page;
mod pages;
mod params;
mod prepared;
mod query;
mod receipt;
mod response;
mod result;
mod retry;
mod routing;
mod search;
mod session;
mod settings;
mod speculation;
mod statement;
mod statement_cache;
mod task_group;
mod value;
mod values;
mod watch;

#[cfg(test)]
mod tests;

pub use access::{Access, Tls};
pub use batch::Batch;
pub use builder::ClientBuilder;
pub use changes::{
    CellChange, CellElement, Change, ChangeError, ChangeEvent, ChangeId, ChangePage, ChangeSchema,
    ChangeStart, ChangeStream, ChangeTransaction, Changes, ConsumerMember, PartitionChange,
    RangeBound, RangeDeletion, RowChange, RowExpiry, RowImage,
};
pub use client::Client;
pub use cluster::{ClusterView, ColumnKind, ColumnView, KeyspaceView, NodeView, TableView};
pub use cql::{Cql, CqlBatch, RowStream};
pub use error::ClientError;
pub use from_row::{FromRow, RowRef};
pub use metrics::Metrics;
pub use operation::Operation;
pub use params::Params;
pub use prepared::PreparedStatement;
pub use query::{Query, RequestOptions};
pub use quorate_derive::{FromRow, Params, UserType};
pub use receipt::{
    Decision, DetailedReceipt, Flag, Guarantee, GuaranteeKind, Outcome, PartitionReceipt,
    PartitionRole, Receipt, ReplicaReceipt, StepReceipt, TransactionReceipt,
};
pub use response::{Failure, Response};
pub use result::{ColumnIndex, ColumnSpec, QueryResult, Row, SchemaChange};
pub use retry::{RetryContext, RetryDecision, RetryPolicy};
#[doc(hidden)]
pub use search::search_node;
pub use session::{Session, SessionToken};
pub use speculation::Speculation;
pub use statement::{BoundStatement, Statement};
pub use value::{CqlDuration, FromValue, ToValue, Value};
pub use values::Values;

// Not part of the driver's stable API. Applications use the types at the crate root.
#[doc(hidden)]
pub use quorate_proto::v1 as proto;

pub use quorate_proto::REQUEST_BYTES_MAX;
pub use quorate_types::{
    ConsistencyLevel, FailureCause, FailureReason, HostId, RequestError, Token, WriteType,
};
pub use quorate_value::{CqlType, Scalar};
