//! `Client`, the driver's entry point. Its methods turn statements into protocol requests and pass them
//! to the `executor` module, which routes and retries them.

use crate::batch::Statement;
use crate::executor::{Inner, Job};
use crate::pages::{pages_from, rows_of};
use crate::query::is_select;
use crate::routing::Routing;
use crate::settings::Settings;
use crate::watch::Subscription;
use crate::{
    Batch, ClientError, ClusterView, Operation, PreparedStatement, Query, QueryResult,
    RequestOptions, Row, Values, convert, proto, watch,
};
use bytes::Bytes;
use futures_util::Stream;
use proto::execute_request::Statement as StatementKind;
use proto::session_request::Request;
use proto::session_response::Response;
use quorate_types::{ConsistencyLevel, RequestError};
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
/// let count: i64 = client.execute("SELECT count(*) FROM carts", ()).await?.single()?;
/// # let _ = count;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Client {
    inner: Arc<Inner>,
}

impl Client {
    pub(crate) fn start(
        settings: Arc<Settings>,
        subscription: Subscription,
        view: ClusterView,
    ) -> Self {
        let inner = Arc::new(Inner::new(settings, &view));
        inner.install_view(view);
        let watch_future = watch::follow(Arc::downgrade(&inner), subscription);
        let _ = inner.watch_task.set(tokio::spawn(watch_future));
        Self { inner }
    }

    /// Executes a statement with the client's default options. For a SELECT, returns only the first
    /// page.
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

    /// Executes a statement with its own options.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn query(&self, query: Query) -> Result<QueryResult, ClientError> {
        let Query {
            cql,
            values,
            options,
        } = query;
        let reads = is_select(&cql);
        let keyspace = self.keyspace_of(&options);
        let request = convert::execute_request(
            StatementKind::Cql(cql),
            values,
            self.options(&options, keyspace, !reads),
        );
        self.run_execute(Job {
            idempotent: options.idempotent.unwrap_or(reads),
            level: options.consistency,
            timeout: self.timeout(&options),
            coordinator: options.coordinator,
            request: Request::Execute(request),
            partition: None,
            prefers_leader: false,
            prepared: Vec::new(),
        })
        .await
    }

    /// Prepares a statement, so that the server plans it once for many executions.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn prepare(&self, cql: &str) -> Result<PreparedStatement, ClientError> {
        let keyspace = self.keyspace().unwrap_or_default();
        let request = proto::PrepareRequest {
            cql: cql.to_owned(),
            keyspace: keyspace.clone(),
        };
        let job = Job {
            request: Request::Prepare(request),
            partition: None,
            prefers_leader: false,
            level: None,
            idempotent: true,
            prepared: Vec::new(),
            coordinator: None,
            timeout: self.inner.settings.request_timeout,
        };
        match self.inner.run(job).await? {
            Response::Prepare(response) => {
                Ok(convert::prepared(cql.to_owned(), keyspace, response)?)
            }
            Response::Execute(_) | Response::Error(_) => Err(unexpected_response()),
        }
    }

    /// Executes a prepared statement. If the partition key is bound, the request goes to a replica.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn execute_prepared(
        &self,
        statement: &PreparedStatement,
        values: impl Into<Values>,
        options: RequestOptions,
    ) -> Result<QueryResult, ClientError> {
        let values = values.into();
        let partition = statement.keyspace().zip(statement.token(&values));
        let request = convert::execute_request(
            StatementKind::PreparedId(statement.inner.id.clone()),
            values,
            self.options(&options, String::new(), !statement.reads()),
        );
        self.run_execute(Job {
            idempotent: options.idempotent.unwrap_or(statement.is_idempotent()),
            level: options.consistency,
            timeout: self.timeout(&options),
            coordinator: options.coordinator,
            request: Request::Execute(request),
            partition,
            prefers_leader: statement.is_conditional()
                || options.consistency.is_some_and(ConsistencyLevel::is_serial),
            prepared: vec![statement],
        })
        .await
    }

    /// Executes a batch, preferably on a replica of the first prepared statement whose partition key is
    /// bound.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn batch(&self, batch: Batch) -> Result<QueryResult, ClientError> {
        use proto::batch_request::statement::Statement as EntryKind;
        let mut statements = Vec::with_capacity(batch.entries.len());
        let (mut prepared, mut partition) = (Vec::new(), None);
        for entry in &batch.entries {
            let values = entry.positional().map_err(ClientError::InvalidArgument)?;
            let statement = match &entry.statement {
                Statement::Text(cql) => EntryKind::Cql(cql.clone()),
                Statement::Prepared(statement) => {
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
            options: Some(self.options(options, self.keyspace_of(options), true)),
        };
        self.run_execute(Job {
            idempotent: batch.is_idempotent(),
            level: options.consistency,
            timeout: self.timeout(options),
            coordinator: options.coordinator,
            request: Request::Batch(request),
            partition,
            prefers_leader: prepared.iter().any(|statement| statement.is_conditional()),
            prepared,
        })
        .await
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
        let view = self.cluster();
        let nodes = Vec::new();
        self.inner.routing.store(Arc::new(Routing { view, nodes }));
    }

    fn timeout(&self, options: &RequestOptions) -> Duration {
        options
            .timeout
            .unwrap_or(self.inner.settings.request_timeout)
    }

    fn keyspace_of(&self, options: &RequestOptions) -> String {
        let own = options.keyspace.clone();
        own.or_else(|| self.keyspace()).unwrap_or_default()
    }

    fn options(&self, options: &RequestOptions, keyspace: String, writes: bool) -> proto::Options {
        let settings = &self.inner.settings;
        let code = |level: Option<ConsistencyLevel>| {
            level.map_or(0, |level| proto::Consistency::from(level).into())
        };
        // The timestamp is chosen before the first attempt, so that retries write the same cells.
        let stamped = writes && settings.client_timestamps;
        let own_clock = || stamped.then(|| self.inner.clock.next());
        let operation = options.operation.as_ref().map(Operation::mark_sent);
        proto::Options {
            consistency: code(options.consistency.or(settings.consistency)),
            serial_consistency: code(options.serial_consistency.or(settings.serial_consistency)),
            page_size: options.page_size.or(settings.page_size).unwrap_or(0),
            paging_state: options.paging_state.clone().unwrap_or_default(),
            keyspace,
            timestamp: options.timestamp.or_else(own_clock),
            receipt: options.receipt,
            timeout_micros: u64::try_from(self.timeout(options).as_micros()).unwrap_or(0),
            operation: operation
                .map(|(id, _)| Bytes::copy_from_slice(id.as_bytes()))
                .unwrap_or_default(),
            operation_repeated: operation.is_some_and(|(_, was_sent)| was_sent),
            typed_values: false,
        }
    }

    async fn run_execute(&self, job: Job<'_>) -> Result<QueryResult, ClientError> {
        let Response::Execute(response) = self.inner.run(job).await? else {
            return Err(unexpected_response());
        };
        let result = convert::query_result(response)?;
        if let Some(keyspace) = &result.keyspace_changed {
            self.inner.keyspace.store(Some(Arc::new(keyspace.clone())));
        }
        if let Some(change) = &result.schema_change {
            self.wait_for_epoch(change.epoch).await;
        }
        Ok(result)
    }

    /// Waits until the cluster view includes this client's schema change. A timeout is harmless.
    async fn wait_for_epoch(&self, epoch: u64) {
        let mut views = self.inner.views.subscribe();
        let arrived = views.wait_for(|view| view.epoch >= epoch);
        let _ = tokio::time::timeout(VIEW_WAIT_MAX, arrived).await;
    }
}

fn unexpected_response() -> ClientError {
    let message = "the node sent a response of an unexpected type".to_owned();
    RequestError::Protocol(message).into()
}
