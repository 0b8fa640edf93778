//! The asynchronous Rust driver for Quorate.
//!
//! This program runs against a local cluster started with `quorate dev 3`:
//!
//! ```no_run
//! use quorate_client::{Client, ClientError, RequestOptions};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), ClientError> {
//!     let client = Client::connect("127.0.0.1:9160").await?;
//!     let keyspace = "CREATE KEYSPACE IF NOT EXISTS shop \
//!                     WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3}";
//!     let table = "CREATE TABLE IF NOT EXISTS shop.carts \
//!                  (user text, item text, quantity int, PRIMARY KEY (user, item))";
//!     client.execute(keyspace, ()).await?;
//!     client.execute(table, ()).await?;
//!
//!     let cql = "INSERT INTO shop.carts (user, item, quantity) VALUES (?, ?, ?)";
//!     let insert = client.prepare(cql).await?;
//!     client
//!         .execute_prepared(&insert, ("ada", "tea", 2), RequestOptions::default())
//!         .await?;
//!
//!     let cql = "SELECT item, quantity FROM shop.carts WHERE user = ?";
//!     for row in &client.execute(cql, ("ada",)).await?.rows {
//!         let (item, quantity): (String, i32) = (row.get("item")?, row.get("quantity")?);
//!         println!("{item}: {quantity}");
//!     }
//!     Ok(())
//! }
//! ```
//!
//! A [`Client`] discovers the cluster from any one node and keeps one gRPC connection to each node
//! that it uses. Clones share these connections. Use [`ClientBuilder`] to configure credentials,
//! TLS and defaults, and [`RequestOptions`] to set the consistency level of one request or to
//! request a [`Receipt`]. A failed request returns a [`ClientError`].
//!
//! [`Client::execute`] returns only the first page of a result. [`Client::rows`] streams all pages.
//!
//! # Consistency
//!
//! [`Client::send`] returns a [`DetailedReceipt`] with the [`Guarantee`]s that a request delivered, or
//! a [`Failure`] whose [`Outcome`] shows whether a failed write may still take effect. To read safely
//! from one replica, set [`Query::max_staleness`] or use a [`Session`].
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
//! All retries happen within the request's timeout.
//!
//! A `SELECT` counts as idempotent. A prepared statement is idempotent if the server reports it as
//! such. That includes an `INSERT` of plain values, because the driver assigns the write timestamp
//! and reuses it for retries. [`RequestOptions::idempotent`] overrides these defaults. To make a
//! lightweight transaction or a counter update safe to retry, attach an idempotency key with
//! [`Operation`].

// To read the implementation, start with `client.rs`, then `executor.rs`, `routing.rs`, `retry.rs` and
// `connection.rs`.

mod access;
mod attempts;
mod batch;
mod builder;
mod client;
mod clock;
mod cluster;
mod connection;
mod convert;
mod error;
mod executor;
mod node;
mod operation;
mod pages;
mod prepared;
mod query;
mod receipt;
mod response;
mod result;
mod retry;
mod routing;
mod session;
mod settings;
mod statement;
mod value;
mod values;
mod watch;

#[cfg(test)]
mod tests;

pub use access::{Access, Tls};
pub use batch::Batch;
pub use builder::ClientBuilder;
pub use client::Client;
pub use cluster::{ClusterView, ColumnKind, ColumnView, KeyspaceView, NodeView, TableView};
pub use error::ClientError;
pub use operation::Operation;
pub use prepared::PreparedStatement;
pub use query::{Query, RequestOptions};
pub use receipt::{
    Decision, DetailedReceipt, Flag, Guarantee, GuaranteeKind, Outcome, Receipt, ReplicaReceipt,
    StepReceipt,
};
pub use response::{Failure, Response};
pub use result::{ColumnIndex, ColumnSpec, QueryResult, Row, SchemaChange};
pub use session::{Session, SessionToken};
pub use statement::{BoundStatement, Statement};
pub use value::{FromValue, Value};
pub use values::Values;

// Not part of the driver's stable API. Applications use the types at the crate root.
#[doc(hidden)]
pub use quorate_proto::v1 as proto;

pub use quorate_proto::REQUEST_BYTES_MAX;
pub use quorate_types::{ConsistencyLevel, FailureReason, HostId, RequestError, Token, WriteType};
pub use quorate_value::{CqlType, Scalar};
