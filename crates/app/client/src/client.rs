//! `Client`, the driver's entry point. Its methods turn statements into protocol requests and pass them
//! to the `executor` module, which routes and retries them.

use crate::attempts::Attempts;
use crate::batch::EntryStatement;
use crate::connector::Connector;
use crate::executor::{Inner, Job};
use crate::pages::{pages_from, rows_of};
use crate::query::is_read_only;
use crate::routing::Routing;
use crate::session::{SessionPosition, SharedSession};
use crate::statement::{Form, Overrides};
use crate::watch::Subscription;
use crate::{
    Batch, BoundStatement, ClientError, ClusterView, ColumnKind, ColumnSpec, Failure, Operation,
    PreparedStatement, Query, QueryResult, RequestOptions, Response, Row, Statement, Values,
    convert, proto, watch,
};
use bytes::Bytes;
use futures_util::Stream;
use proto::execute_request::Statement as StatementKind;
use proto::execute_response::Result as ResultKind;
use proto::session_request::Request;
use proto::session_response::Response as Reply;
use quorate_types::{ConsistencyLevel, RequestError, Token};
use quorate_value::partition_key;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Maximum wait for this client's cluster view to include a schema change that it made.
const VIEW_WAIT_MAX: Duration = Duration::from_secs(1);

/// A client of one cluster. Clones are cheap, and share the connections, the cluster view and the
/// current keyspace.
///
/// ```no_run
/// # async fn run() -> Result<(), quorate_client::ClientError> {
/// use quorate_client::Client;
///
/// let client = Client::connect("127.0.0.1:9160").await?;
/// client.use_keyspace("shop").await?;
/// let (count,): (i64,) = client.cql("SELECT count(*) FROM carts").fetch_one().await?;
/// # let _ = count;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Client {
    pub(crate) inner: Arc<Inner>,
    /// The session in which requests run, if this client belongs to one.
    session: Option<Arc<SharedSession>>,
}

impl Client {
    pub(crate) fn start(
        connector: Arc<Connector>,
        subscription: Subscription,
        view: ClusterView,
    ) -> Self {
        let inner = Arc::new(Inner::new(connector, &view));
        subscription.install(&inner, view);
        let watch_future = watch::follow(Arc::downgrade(&inner), subscription);
        let _ = inner.watch_task.set(tokio::spawn(watch_future));
        Self {
            inner,
            session: None,
        }
    }

    pub(crate) fn in_session(&self, state: Arc<SharedSession>) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
            session: Some(state),
        }
    }

    /// Executes a [`Query`], a [`BoundStatement`] or a [`Batch`]. Returns only the first page, so
    /// prefer [`Self::cql`].
    ///
    /// ```no_run
    /// # async fn run(client: quorate_client::Client) {
    /// use quorate_client::{Outcome, Query};
    ///
    /// let insert = Query::new("INSERT INTO shop.carts (user, item) VALUES ('ada', 'tea')");
    /// match client.send(insert.with_receipt()).await {
    ///     Ok(response) => eprintln!("{:?}", response.receipt().map(|receipt| receipt.summary())),
    ///     Err(failure) if failure.outcome() == Outcome::Failed => eprintln!("not written: {failure}"),
    ///     Err(failure) => eprintln!("possibly written: {failure}"),
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Failure`].
    pub async fn send(&self, statement: impl Into<Statement>) -> Result<Response, Failure> {
        let mut statement = statement.into();
        let mut job = self.job(&mut statement)?;
        self.respond(&mut job).await
    }

    /// Moves the statement's text and values into a job.
    pub(crate) fn job<'a>(&self, statement: &'a mut Statement) -> Result<Job<'a>, Failure> {
        match &mut statement.form {
            Form::Query(query) => Ok(self.query_job(query)),
            Form::Bound(bound) => Ok(self.bound_job(bound)),
            Form::Batch(batch) => self
                .batch_job(batch)
                .map_err(|error| Failure::unsent(error, &batch.options)),
        }
    }

    /// Executes a statement with the client's default options. For a SELECT, returns only the first
    /// page, so prefer [`Self::cql`].
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn execute(
        &self,
        cql: &str,
        values: impl Into<Values>,
    ) -> Result<QueryResult, ClientError> {
        self.query(Query::new(cql).bind(values)).await
    }

    /// Executes a statement with its own options. Returns only the first page, so prefer [`Self::cql`].
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn query(&self, query: Query) -> Result<QueryResult, ClientError> {
        Ok(self.send(query).await?.into_result())
    }

    /// Moves the query's text and values into a job.
    fn query_job(&self, query: &mut Query) -> Job<'static> {
        let Query {
            cql,
            values,
            options,
            overrides,
        } = query;
        let reads = is_read_only(cql);
        let request = convert::execute_request(
            StatementKind::Cql(mem::take(cql)),
            mem::take(values),
            self.options(options, overrides, self.keyspace_of(options), !reads),
        );
        Job {
            idempotent: options.idempotent.unwrap_or(reads),
            reads,
            level: overrides.level(options),
            timeout: self.timeout(options),
            coordinator: options.coordinator,
            request: Request::Execute(request),
            partition: None,
            prefers_leader: false,
            prepared: Vec::new(),
        }
    }

    /// Prepares a statement, so that the server plans it once for many executions.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn prepare(&self, cql: &str) -> Result<PreparedStatement, ClientError> {
        self.prepare_in(
            self.keyspace().unwrap_or_default(),
            cql,
            &RequestOptions::default(),
        )
        .await
    }

    pub(crate) async fn prepare_in(
        &self,
        keyspace: String,
        cql: &str,
        options: &RequestOptions,
    ) -> Result<PreparedStatement, ClientError> {
        self.inner.connector.counters.prepares.increment();
        let request = proto::PrepareRequest {
            cql: cql.to_owned(),
            keyspace: keyspace.clone(),
        };
        let mut job = Job {
            request: Request::Prepare(request),
            partition: None,
            prefers_leader: false,
            level: options.consistency,
            idempotent: true,
            reads: true,
            prepared: Vec::new(),
            coordinator: options.coordinator,
            timeout: self.timeout(options),
        };
        match *self.inner.run(&mut job, &mut Attempts::default()).await? {
            Reply::Prepare(response) => Ok(convert::prepared(cql.to_owned(), keyspace, response)?),
            Reply::Execute(_) | Reply::Load(_) | Reply::Error(_) => Err(unexpected_response()),
        }
    }

    /// Executes a prepared statement. If the partition key is bound, the request goes to a replica.
    /// Returns only the first page, so prefer [`Self::cql`].
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn execute_prepared(
        &self,
        statement: &PreparedStatement,
        values: impl Into<Values>,
        options: RequestOptions,
    ) -> Result<QueryResult, ClientError> {
        let bound = statement.bind(values).options(options);
        Ok(self.send(bound).await?.into_result())
    }

    /// Moves the statement's values into a job.
    fn bound_job<'a>(&self, bound: &'a mut BoundStatement) -> Job<'a> {
        let values = mem::take(&mut bound.values);
        let BoundStatement {
            statement,
            options,
            overrides,
            ..
        } = &*bound;
        let level = overrides.level(options);
        let partition = statement.keyspace().zip(statement.token(&values));
        let is_transactional = self.writes_transactional_table(statement);
        let request = convert::execute_request(
            StatementKind::PreparedId(statement.inner.id.clone()),
            values,
            self.options(options, overrides, String::new(), !statement.reads()),
        );
        Job {
            idempotent: options
                .idempotent
                .unwrap_or(statement.is_idempotent() && !is_transactional),
            reads: statement.reads(),
            level,
            timeout: self.timeout(options),
            coordinator: options.coordinator,
            request: Request::Execute(request),
            partition,
            prefers_leader: statement.is_conditional()
                || is_transactional
                || level.is_some_and(ConsistencyLevel::is_serial),
            prepared: vec![statement],
        }
    }

    /// Returns whether a statement writes a transactional table, which may have got its mode after the statement was
    /// prepared. Such a table ignores the driver's timestamp, so a repeated write could overwrite a later one.
    fn writes_transactional_table(&self, statement: &PreparedStatement) -> bool {
        if statement.reads() {
            return false;
        }
        let view = &self.inner.routing.load().view;
        let is_transactional =
            |marker: &ColumnSpec| view.is_transactional(&marker.keyspace, &marker.table);
        !view.transactional.is_empty() && statement.markers().iter().any(is_transactional)
    }

    /// Executes a batch, preferably on a replica of the first prepared statement whose partition key is
    /// bound.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn batch(&self, batch: Batch) -> Result<QueryResult, ClientError> {
        Ok(self.send(batch).await?.into_result())
    }

    fn batch_job<'a>(&self, batch: &'a Batch) -> Result<Job<'a>, ClientError> {
        use proto::batch_request::statement::Statement as EntryKind;
        let mut statements = Vec::with_capacity(batch.entries.len());
        let (mut prepared, mut partition) = (Vec::new(), None);
        for entry in &batch.entries {
            let values = entry.positional().map_err(ClientError::InvalidArgument)?;
            let statement = match &entry.statement {
                EntryStatement::Text(cql) => EntryKind::Cql(cql.clone()),
                EntryStatement::Prepared(statement) => {
                    partition = partition
                        .or_else(|| statement.keyspace().zip(statement.token(&entry.values)));
                    prepared.push(statement);
                    EntryKind::PreparedId(statement.inner.id.clone())
                }
            };
            statements.push(proto::batch_request::Statement {
                statement: Some(statement),
                values: values.into_iter().map(convert::value_to_proto).collect(),
            });
        }
        prepared.sort_unstable_by_key(|statement| statement.id());
        prepared.dedup_by_key(|statement| statement.id());
        let options = &batch.options;
        let request = proto::BatchRequest {
            kind: batch.kind.into(),
            statements,
            options: Some(self.options(options, &batch.overrides, self.keyspace_of(options), true)),
        };
        let is_transactional = prepared
            .iter()
            .any(|statement| self.writes_transactional_table(statement));
        Ok(Job {
            idempotent: options
                .idempotent
                .unwrap_or_else(|| batch.is_idempotent() && !is_transactional),
            reads: false,
            level: batch.overrides.level(options),
            timeout: self.timeout(options),
            coordinator: options.coordinator,
            request: Request::Batch(request),
            partition,
            prefers_leader: is_transactional
                || prepared.iter().any(|statement| statement.is_conditional()),
            prepared,
        })
    }

    /// Sends a bulk load, preferably to a replica of its first row. Like the messages that it takes and returns, this
    /// method is not part of the driver's stable API.
    ///
    /// # Errors
    /// [`ClientError`].
    #[doc(hidden)]
    pub async fn load(
        &self,
        request: proto::LoadRequest,
    ) -> Result<proto::LoadResponse, ClientError> {
        Ok(self.load_explained(request).await?)
    }

    /// Like [`Self::load`], but an error comes with its explanation.
    ///
    /// # Errors
    /// [`Failure`].
    #[doc(hidden)]
    pub async fn load_explained(
        &self,
        request: proto::LoadRequest,
    ) -> Result<proto::LoadResponse, Failure> {
        let mut attempts = Attempts::default();
        if self.inner.has_old_node.load(Ordering::Relaxed) {
            return Err(attempts.into_failure(ClientError::InvalidArgument(
                "a node runs a release without bulk loads; upgrade all nodes".to_owned(),
            )));
        }
        let keyspace = request.keyspace.clone();
        let mut job = Job {
            partition: first_token(&self.cluster(), &request)
                .map(|token| (keyspace.as_str(), token)),
            level: request.consistency().level(),
            request: Request::Load(request),
            prefers_leader: false,
            idempotent: true,
            reads: false,
            prepared: Vec::new(),
            coordinator: None,
            timeout: self.inner.settings.request_timeout,
        };
        let error = match self
            .inner
            .run(&mut job, &mut attempts)
            .await
            .map(|reply| *reply)
        {
            Ok(Reply::Load(response)) => return Ok(response),
            Ok(Reply::Execute(_) | Reply::Prepare(_) | Reply::Error(_)) => {
                attempts.record_lost_response();
                unexpected_response()
            }
            Err(error) => error,
        };
        Err(attempts.into_failure(error))
    }

    /// Executes a SELECT and returns a stream of its rows. Pages are fetched on demand. Each page is a
    /// separate request with its own timeout, and may go to a different node.
    ///
    /// ```no_run
    /// # async fn run(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
    /// use futures_util::TryStreamExt;
    /// use quorate_client::Query;
    /// use std::pin::pin;
    ///
    /// let mut rows = pin!(client.rows(Query::new("SELECT user FROM shop.carts")));
    /// while let Some(row) = rows.try_next().await? {
    ///     let user: String = row.get("user")?;
    ///     eprintln!("{user}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn rows(
        &self,
        query: Query,
    ) -> impl Stream<Item = Result<Row, ClientError>> + Send + use<> {
        rows_of(self.pages(query))
    }

    /// Like [`Self::rows`], but yields whole pages.
    pub fn pages(
        &self,
        query: Query,
    ) -> impl Stream<Item = Result<QueryResult, ClientError>> + Send + use<> {
        let client = self.clone();
        let first = query.options.paging_state.clone();
        pages_from(first, move |paging_state| {
            let (client, mut query) = (client.clone(), query.clone());
            query.options.paging_state = paging_state;
            async move { client.query(query).await }
        })
    }

    /// Like [`Self::rows`], for a prepared statement.
    pub fn rows_prepared(
        &self,
        statement: &PreparedStatement,
        values: Values,
        options: RequestOptions,
    ) -> impl Stream<Item = Result<Row, ClientError>> + Send + use<> {
        let (client, statement) = (self.clone(), statement.clone());
        let first = options.paging_state.clone();
        rows_of(pages_from(first, move |paging_state| {
            let (client, statement) = (client.clone(), statement.clone());
            let (values, mut options) = (values.clone(), options.clone());
            options.paging_state = paging_state;
            async move { client.execute_prepared(&statement, values, options).await }
        }))
    }

    /// Returns the current view of the cluster.
    pub fn cluster(&self) -> Arc<ClusterView> {
        Arc::clone(&self.inner.routing.load().view)
    }

    /// Returns a receiver that is notified of each new view of the cluster.
    pub fn cluster_changes(&self) -> tokio::sync::watch::Receiver<Arc<ClusterView>> {
        self.inner.views.subscribe()
    }

    /// Sets the keyspace for unqualified names, for this client and its clones.
    ///
    /// # Errors
    /// [`ClientError::Request`] when there is no such keyspace.
    pub async fn use_keyspace(&self, name: &str) -> Result<(), ClientError> {
        let quoted = name.replace('"', "\"\"");
        self.execute(&format!("USE \"{quoted}\""), ()).await?;
        Ok(())
    }

    /// Returns the keyspace for unqualified names.
    pub fn keyspace(&self) -> Option<String> {
        self.inner
            .keyspace
            .load()
            .as_ref()
            .map(|name| String::clone(name))
    }

    /// Closes the client. New requests fail; requests in flight run to completion.
    pub fn close(&self) {
        self.inner.closed.store(true, Ordering::Release);
        if let Some(watch_task) = self.inner.watch_task.get() {
            watch_task.abort();
        }
        self.inner.connector.subscribed.store(None);
        let view = self.cluster();
        let nodes = Vec::new();
        self.inner.routing.store(Arc::new(Routing { view, nodes }));
    }

    /// Returns the address through which the client receives its view of the cluster, unless it is reconnecting.
    pub fn contact_address(&self) -> Option<String> {
        Some(self.inner.connector.subscribed.load_full()?.address.clone())
    }

    /// Returns the channel to the node that supplies the cluster view. It is not part of the driver's stable API.
    #[doc(hidden)]
    pub fn channel(&self) -> Option<tonic::transport::Channel> {
        Some(
            self.inner
                .connector
                .subscribed
                .load_full()?
                .link
                .channel
                .clone(),
        )
    }

    pub(crate) fn timeout(&self, options: &RequestOptions) -> Duration {
        options
            .timeout
            .unwrap_or(self.inner.settings.request_timeout)
    }

    fn keyspace_of(&self, options: &RequestOptions) -> String {
        let own = options.keyspace.clone();
        own.or_else(|| self.keyspace()).unwrap_or_default()
    }

    fn options(
        &self,
        options: &RequestOptions,
        overrides: &Overrides,
        keyspace: String,
        writes: bool,
    ) -> proto::Options {
        let settings = &self.inner.settings;
        let code = |level: Option<ConsistencyLevel>| {
            level.map_or(0, |level| proto::Consistency::from(level).into())
        };
        // The timestamp is chosen before the first attempt, so that retries write the same cells.
        let stamped = writes && settings.client_timestamps;
        let own_clock = || stamped.then(|| self.inner.clock.next());
        let operation = options.operation.as_ref().map(Operation::mark_sent);
        proto::Options {
            consistency: code(overrides.level(options).or(settings.consistency)),
            serial_consistency: code(options.serial_consistency.or(settings.serial_consistency)),
            page_size: options.page_size.or(settings.page_size).unwrap_or(0),
            paging_state: options.paging_state.clone().unwrap_or_default(),
            keyspace,
            timestamp: options.timestamp.or_else(own_clock),
            receipt: options.receipt || overrides.receipt,
            timeout_micros: u64::try_from(self.timeout(options).as_micros()).unwrap_or(0),
            operation: operation.map_or_default(|(id, _)| Bytes::copy_from_slice(id.as_bytes())),
            operation_repeated: operation
                .is_some_and(|(_, was_sent)| was_sent && !overrides.is_rebound),
            operation_first: operation
                .is_some_and(|(_, was_sent)| !was_sent || overrides.is_rebound),
            typed_values: false,
            packed_rows: false,
            marker_digest: overrides.marker_digest,
            max_staleness_micros: overrides
                .max_staleness
                .map(|bound| u64::try_from(bound.as_micros()).unwrap_or(u64::MAX)),
            session_token: None,
            traceparent: overrides
                .traceparent
                .as_deref()
                .map_or_default(str::to_owned),
        }
    }

    /// Fails if a node could ignore the job's staleness bound or session without reporting an error.
    fn check_node_versions(&self, job: &mut Job<'_>) -> Result<(), ClientError> {
        let bound = job
            .options()
            .and_then(|options| options.max_staleness_micros);
        if (bound.is_some() || self.session.is_some())
            && self.inner.has_old_node.load(Ordering::Relaxed)
        {
            return Err(ClientError::InvalidArgument(
                "a node runs a release without sessions and staleness bounds; upgrade all nodes, then run `quorate admin finalize`".to_owned(),
            ));
        }
        Ok(())
    }

    /// Runs a job, and returns one page.
    pub(crate) async fn respond(&self, job: &mut Job<'_>) -> Result<Response, Failure> {
        self.exchange(job, Response::from_proto).await
    }

    /// Runs a job, and converts its response with `decode`.
    pub(crate) async fn exchange<T>(
        &self,
        job: &mut Job<'_>,
        decode: impl FnOnce(proto::ExecuteResponse, Option<SessionPosition>) -> Result<T, RequestError>,
    ) -> Result<T, Failure> {
        let mut attempts = Attempts::new(job.reads, job.keyed_options().as_deref());
        if let Err(error) = self.check_node_versions(job) {
            return Err(attempts.into_failure(error));
        }
        let mut schema_epoch = None;
        let result = {
            let reply = match &self.session {
                Some(state) => self.inner.run_in_session(state, job, &mut attempts).await,
                None => self
                    .inner
                    .run(job, &mut attempts)
                    .await
                    .map(|reply| (*reply, None)),
            };
            match reply {
                Ok((Reply::Execute(response), position)) => {
                    match &response.result {
                        Some(ResultKind::Keyspace(name)) => {
                            self.inner.keyspace.store(Some(Arc::new(name.clone())));
                        }
                        Some(ResultKind::SchemaChange(change)) => schema_epoch = Some(change.epoch),
                        _ => {}
                    }
                    decode(response, position).map_err(ClientError::from)
                }
                Ok(_) => Err(unexpected_response()),
                Err(error) => return Err(attempts.into_failure(error)),
            }
        };
        if let Some(epoch) = schema_epoch {
            self.wait_for_epoch(epoch).await;
            self.inner.statements.clear();
        }
        result.map_err(|error| {
            attempts.record_lost_response();
            attempts.into_failure(error)
        })
    }

    /// Waits until the cluster view includes this client's schema change. A timeout is harmless.
    async fn wait_for_epoch(&self, epoch: u64) {
        let mut views = self.inner.views.subscribe();
        let arrived = views.wait_for(|view| view.epoch >= epoch);
        let _ = tokio::time::timeout(VIEW_WAIT_MAX, arrived).await;
    }
}

/// Returns the token of the first row of a bulk load.
fn first_token(cluster: &ClusterView, request: &proto::LoadRequest) -> Option<Token> {
    let columns = &cluster.table(&request.keyspace, &request.table)?.columns;
    let count = columns
        .iter()
        .filter(|column| column.kind == ColumnKind::PartitionKey)
        .count();
    let key: Vec<&[u8]> = request
        .rows
        .first()?
        .key
        .iter()
        .take(count)
        .map(|value| &value[..])
        .collect();
    Some(Token::of_key(&partition_key(&key).ok()?))
}

fn unexpected_response() -> ClientError {
    let message = "the node sent a response of an unexpected type".to_owned();
    RequestError::Protocol(message).into()
}
