//! Protocol-independent request and response types: the interface between a protocol server (gRPC or the
//! native protocol) and the node.
//!
//! A protocol server decodes an [`Execute`], a [`Batch`] or a prepare request, passes it to its [`Frontend`],
//! and encodes the [`Response`] or [`Failure`]. The crate also accounts for the memory that clients use
//! (`Memory`), and limits the requests in flight by the size of their responses (`ResponseThrottle`) and by their
//! waiting time (`Backlog`). `Scheduler` and `RoleLimits` apply service levels. Start with [`Frontend`].

mod backlog;
mod changes;
mod consumers;
mod cursor_text;
mod explanation;
mod failure;
mod markers;
mod memory;
mod refusal;
mod role_limits;
mod scheduler;
mod schema_events;
mod shedding;
mod throttle;
mod wait_limit;

pub use backlog::{Backlog, BacklogEntry, Backlogged, RequestKind};
pub use changes::{ChangeEvent, ChangePage, LoggedChange, RowLookups, Subscription};
pub use consumers::{ConsumerAction, ConsumerReply, ConsumerRequest};
pub use cursor_text::{decode_cursor, encode_cursor};
pub use explanation::Explanation;
pub use failure::Failure;
pub use markers::{check_marker_digest, marker_digest};
pub use memory::{
    FREE_BYTES, Memory, MemoryExhausted, PAGE_BYTES, RESULT_BYTES_MAX, Reservation, SLOW_AFTER,
    SLOW_BYTES, Share,
};
pub use quorate_cluster::Login;
pub use quorate_diagnostics::trace_context::TraceParent;
pub use quorate_system::{ClientView, SslView, keyspaces_in as system_keyspaces};
pub use refusal::{Glimpse, Refusal};
pub use role_limits::{Assignment, LimitReached, RoleConnection, RoleLimits};
pub use scheduler::{Admission, Priority, Scheduler, Stage, Ticket};
pub use shedding::{IN_FLIGHT_MAX, LoadShedder};
pub use throttle::ResponseThrottle;
pub use wait_limit::{Bounds, start_within};

use bytes::Bytes;
use quorate_cluster::{Metadata, RoutineKind, RoutineName};
use quorate_coordinator::{AttemptMark, Receipt};
use quorate_query::{
    BatchKind, BoundValue, ColumnSpec, LoadRow, MessageLimit, RejectedRow, ResultSet,
};
use quorate_types::{ConsistencyLevel, Epoch, HostId, NowInSeconds, RequestError, WriteTimestamp};
use std::future::Future;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;
use uuid::Uuid;

/// The id of a prepared statement: the same on every node and after restarts.
pub type StatementId = [u8; 16];

/// A statement, given as text or by its prepared statement id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Statement {
    /// CQL text.
    Text(String),
    /// The id of a prepared statement.
    Prepared(StatementId),
}

/// Execution options of a request. Options that are not set default to the node's configuration.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Options {
    /// The consistency level.
    pub consistency: Option<ConsistencyLevel>,
    /// The page size in rows; `None` selects the node's default. `Some(0)` is rejected.
    pub page_size: Option<u32>,
    /// The paging state of the previous page.
    pub paging_state: Option<Bytes>,
    /// The size limit of the message that carries a page; `None` if the protocol has none.
    pub message_limit: Option<MessageLimit>,
    /// The keyspace for unqualified names.
    pub keyspace: Option<String>,
    /// The default timestamp for writes without USING TIMESTAMP.
    pub timestamp: Option<WriteTimestamp>,
    /// Whether the response should include a consistency receipt.
    pub receipt: bool,
    /// The client's timeout for this request.
    pub timeout: Option<Duration>,
    /// The time for which the request has waited on its connection for earlier ones to start.
    pub waited_millis: u32,
    /// The consistency level of the Paxos phase of a lightweight transaction (LWT).
    pub serial_consistency: Option<ConsistencyLevel>,
    /// The current time for evaluating expiry and computing TTLs; `None` selects the node's clock.
    pub now: Option<NowInSeconds>,
    /// The client caches the metadata of prepared statements, so it must prepare a statement again
    /// when that changes. This includes protocol version 5, because some drivers take a new result
    /// metadata id only from the response to PREPARE.
    pub caches_result_metadata: bool,
    /// Whether a result may have [`ResultSet::encoded_rows`].
    pub accepts_encoded_rows: bool,
    /// The sum of the [`marker_digest`]s with which the client bound the values, or 0 to skip the check.
    pub marker_digest: u64,
    /// Whether to record a trace of the request in `system_traces`.
    pub trace: bool,
    /// The client's address, for traces and logs.
    pub client: Option<IpAddr>,
    /// The client's login; `None` if authentication is disabled or the client has not logged in.
    pub login: Option<Login>,
    /// The connection's share of the client memory budget; `None` disables memory accounting.
    pub share: Option<Share>,
    /// The idempotency key of a counter update or LWT, which makes it safe for the client to retry.
    pub operation: Option<Operation>,
    /// The staleness bound of a read. Other statements ignore it.
    pub max_staleness: Option<Duration>,
    /// The token of the client's session. An empty token starts a session.
    pub session_token: Option<Bytes>,
    /// The client's W3C trace context. It is boxed to keep the future of an ordinary request small.
    pub traceparent: Option<Box<TraceParent>>,
}

/// An idempotency key: the operation is applied at most once, however often the client retries it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operation {
    /// The operation id, a time UUID generated by the client.
    pub id: Uuid,
    /// Whether this is a retry of an attempt whose outcome the client does not know.
    pub is_repeated: bool,
    /// Whether the driver may have retried the request without marking it as a retry.
    pub may_repeat_silently: bool,
    /// Whether the client states that this is the first attempt, and that it flags every retry. `is_repeated` overrides it.
    pub is_first: bool,
}

impl Operation {
    /// Returns the client's mark for this attempt.
    pub const fn mark(self) -> AttemptMark {
        match (self.is_repeated, self.is_first) {
            (true, _) => AttemptMark::Retry,
            (false, true) => AttemptMark::First,
            (false, false) => AttemptMark::Unmarked,
        }
    }

    /// Returns whether an earlier attempt may have had the same key.
    pub const fn may_be_retry(self) -> bool {
        self.is_repeated || !self.is_first
    }
}

/// A request to execute one statement with its bound values.
#[derive(Debug, Clone)]
pub struct Execute {
    /// The statement to execute.
    pub statement: Statement,
    /// One value for each bind marker.
    pub values: Vec<BoundValue>,
    /// The markers' names, when values are given by name.
    pub names: Option<Vec<String>>,
    /// Execution options.
    pub options: Options,
}

/// A request to execute several modifications as a batch.
#[derive(Debug, Clone)]
pub struct Batch {
    /// The batch type: logged (atomic even if nodes fail), unlogged or counter.
    pub kind: BatchKind,
    /// Each statement with its values.
    pub statements: Vec<(Statement, Vec<BoundValue>)>,
    /// Execution options.
    pub options: Options,
}

/// A bulk load: a request to write rows of one table with their original timestamps and expiry times.
#[derive(Debug, Clone)]
pub struct Load {
    /// The keyspace of the table.
    pub keyspace: String,
    /// The name of the table.
    pub table: String,
    /// The names of the columns to which the cells refer.
    pub columns: Vec<String>,
    /// The rows.
    pub rows: Vec<LoadRow>,
    /// Whether to check the rows without writing them.
    pub is_dry_run: bool,
    /// Execution options. A load has no receipt, session or idempotency key.
    pub options: Options,
}

/// The response to a [`Load`].
#[derive(Debug, Default)]
pub struct Loaded {
    /// The rows that were not written, in the order of the request.
    pub rejected: Vec<RejectedRow>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

/// The response to a successful request.
#[derive(Debug)]
pub struct Response {
    /// The result.
    pub outcome: Outcome,
    /// For `BEGIN TRANSACTION` and an explained LWT, whether its condition held. One without `IF` is always applied.
    pub applied: Option<bool>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
    /// The consistency receipt, if the client requested one.
    pub receipt: Option<Box<Receipt>>,
    /// The session's new token. If there is none, the client keeps the one that it has.
    pub session_token: Option<Bytes>,
    /// The result metadata version, if the result holds the rows of a prepared statement.
    pub columns: Option<ResultColumns>,
    /// The trace session id, if the client requested tracing.
    pub tracing_id: Option<Uuid>,
    /// The memory reservation for the rows. The protocol server must keep it until they are sent.
    pub held: Reservation,
}

impl From<Outcome> for Response {
    /// Returns a response with only an outcome.
    fn from(outcome: Outcome) -> Self {
        Self {
            outcome,
            applied: None,
            warnings: Vec::new(),
            receipt: None,
            session_token: None,
            columns: None,
            tracing_id: None,
            held: Reservation::default(),
        }
    }
}

/// The version of a prepared statement's result columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResultColumns {
    /// The result metadata id, a digest of the columns.
    pub id: [u8; 16],
    /// Whether the columns have changed since this node first prepared the statement. If so, a client may have
    /// stale metadata even though it claims to know the columns.
    pub have_changed: bool,
}

/// The result of a statement.
#[derive(Debug, Clone)]
pub enum Outcome {
    /// The statement succeeded and returns no rows.
    Void,
    /// A page of rows and its paging state.
    Rows(ResultSet),
    /// The result of USE: the new keyspace for unqualified names.
    SetKeyspace(String),
    /// The schema has changed.
    SchemaChange(SchemaChange),
}

/// A schema change as it is reported to drivers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaChange {
    /// The kind of change.
    pub change: SchemaChangeKind,
    /// The keyspace.
    pub keyspace: String,
    /// The changed object within the keyspace.
    pub target: SchemaTarget,
    /// The metadata epoch that contains the change.
    pub epoch: Epoch,
}

/// The object that a schema change applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SchemaTarget {
    /// The keyspace itself.
    Keyspace,
    /// A table, by name.
    Table(String),
    /// A user type, by name.
    Type(String),
    /// A function or an aggregate.
    Routine(RoutineKind, RoutineName),
}

/// The kind of a schema change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SchemaChangeKind {
    /// The object was created.
    Created,
    /// The object was altered.
    Updated,
    /// The object was dropped.
    Dropped,
}

impl SchemaChangeKind {
    /// Returns the name of the change in the native protocol.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Created => "CREATED",
            Self::Updated => "UPDATED",
            Self::Dropped => "DROPPED",
        }
    }
}

/// The response to a prepare request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreparedStatement {
    /// The id by which the client executes the statement.
    pub id: StatementId,
    /// The bind markers, in order.
    pub markers: Arc<[ColumnSpec]>,
    /// The result columns.
    pub result_columns: Arc<[ColumnSpec]>,
    /// A digest of the result columns.
    pub result_metadata_id: [u8; 16],
    /// The indexes of the markers that bind the partition key, in key order.
    pub partition_key_markers: Option<Vec<usize>>,
    /// Whether the statement is idempotent.
    pub is_idempotent: bool,
    /// Whether it is a SELECT.
    pub is_select: bool,
    /// Whether it is a lightweight transaction, a transaction, or a write to a transactional table.
    pub is_conditional: bool,
    /// The trace session id, if the client requested tracing.
    pub tracing_id: Option<Uuid>,
}

/// A client connection that can be listed for operators.
pub trait Connected: Send + Sync + 'static {
    /// Returns a snapshot of the connection's state.
    fn view(&self) -> ClientView;
}

/// The node's interface for protocol servers.
pub trait Frontend: Clone + Send + Sync + 'static {
    /// Runs a statement.
    fn execute_reported(
        &self,
        request: Execute,
    ) -> impl Future<Output = Result<Response, Failure>> + Send;

    /// Like [`Self::execute_reported`], without the receipt and trace id of an error.
    fn execute(
        &self,
        request: Execute,
    ) -> impl Future<Output = Result<Response, RequestError>> + Send {
        async move {
            self.execute_reported(request)
                .await
                .map_err(|failure| failure.error)
        }
    }

    /// Prepares a statement. Only the options `keyspace`, `login` and `share` apply.
    fn prepare(
        &self,
        text: String,
        options: Options,
    ) -> impl Future<Output = Result<PreparedStatement, RequestError>> + Send;

    /// Runs a batch.
    fn batch_reported(
        &self,
        request: Batch,
    ) -> impl Future<Output = Result<Response, Failure>> + Send;

    /// Like [`Self::batch_reported`], without the receipt and trace id of an error.
    fn batch(&self, request: Batch) -> impl Future<Output = Result<Response, RequestError>> + Send {
        async move {
            self.batch_reported(request)
                .await
                .map_err(|failure| failure.error)
        }
    }

    /// Runs a bulk load.
    fn load_rows(&self, request: Load) -> impl Future<Output = Result<Loaded, Failure>> + Send;

    /// Returns the next page of a change feed. If there is no event for a few seconds, the page is empty. After an error or
    /// a cancellation, the subscription must be discarded.
    fn next_changes(
        &self,
        subscription: &mut Subscription,
    ) -> impl Future<Output = Result<ChangePage, quorate_feed::FeedError>> + Send;

    /// Answers a request about the named consumers of a change feed.
    fn consumers(
        &self,
        request: ConsumerRequest,
    ) -> impl Future<Output = Result<ConsumerReply, quorate_feed::FeedError>> + Send;

    /// Returns the reason why a starting node cannot serve clients yet, or `None` once it can.
    fn waits_for(&self) -> Option<Arc<String>>;

    /// Returns whether the node answers admin commands. A joining or fenced node does so before it serves clients.
    fn answers_operators(&self) -> bool {
        self.waits_for().is_none()
    }

    /// Returns whether clients must log in before they send other requests.
    fn requires_authentication(&self) -> bool;

    /// Authenticates a client by name and password, or by a token in place of the password. With a token, the name may
    /// be empty. Repeated attempts from one address queue behind attempts from other addresses.
    fn authenticate(
        &self,
        name: String,
        password: String,
        from: IpAddr,
    ) -> impl Future<Output = Result<Login, RequestError>> + Send;

    /// Like [`Self::authenticate`], for a connection whose previous login succeeded with the same name and password.
    /// That is no guess, so wrong passwords from the same address do not delay it.
    fn authenticate_again(
        &self,
        name: String,
        password: String,
        from: IpAddr,
    ) -> impl Future<Output = Result<Login, RequestError>> + Send {
        self.authenticate(name, password, from)
    }

    /// Returns whether a client may log in with a token, which is much longer than a password.
    fn accepts_tokens(&self) -> bool {
        false
    }

    /// Authenticates a client by the names in its verified certificate. Returns `None` if they lead to no role, so that
    /// the client needs other credentials.
    fn authenticate_certificate(
        &self,
        _names: &[String],
        _from: IpAddr,
    ) -> Result<Option<Login>, RequestError> {
        Ok(None)
    }

    /// Checks that the token or identity of a login is still valid, and that the restrictions of its role still admit
    /// the client. It is for streams and sessions that run no statements. It does not check that the role exists.
    fn check_login_rules(&self, _login: &Login, _from: IpAddr) -> Result<(), RequestError> {
        Ok(())
    }

    /// Returns the time until the token of a login expires, but at most a year, or `None` for other logins.
    fn login_time_left(&self, _login: &Login) -> Option<Duration> {
        None
    }

    /// Counts a connection that has logged in, or refuses it if its role has too many. The connection must keep the
    /// result until it closes.
    fn admit_connection(&self, _login: &Login) -> Result<RoleConnection, RequestError> {
        Ok(RoleConnection::default())
    }

    /// Counts an error that the protocol server returns by itself. The node counts the errors of
    /// [`Self::execute_reported`], [`Self::prepare`], [`Self::batch_reported`] and [`Self::load_rows`].
    fn count_refusal(&self, _refusal: Refusal<'_>) {}

    /// Adds a connection to the client list that operators see, until the connection is dropped.
    fn track_connection(&self, connection: Weak<dyn Connected>);

    /// Returns this node's current cluster metadata.
    fn metadata(&self) -> Arc<Metadata>;

    /// Returns whether a node is considered alive.
    fn is_up(&self, host: HostId) -> bool;

    /// Returns whether a node is up and serves clients. This is based on the state that the node last
    /// published, not on the state of a single connection.
    fn is_ready(&self, host: HostId) -> bool;

    /// Returns this node's host id.
    fn host_id(&self) -> HostId;

    /// Completes when the metadata or a node's liveness is newer than `seen`, a number that an
    /// earlier call returned (0 at first), and returns the new number.
    fn changed(&self, seen: u64) -> impl Future<Output = u64> + Send;
}
