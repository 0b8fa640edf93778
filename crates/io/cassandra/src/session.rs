//! Runs queries and prepared statements.

use crate::cluster::Ring;
use crate::connection::Connection;
use crate::pool::Pool;
use crate::{Cluster, Config, Error, ErrorKind, Page, PageRequest};
use bytes::Bytes;
use quorate_frame::{ColumnSpec, ErrorDetail, Prepared, Request, Response};
use quorate_ring::ReplicationStrategy;
use quorate_types::ConsistencyLevel;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The first and the longest delay between two attempts.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(50);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(2);

/// A client of one cluster. Clones share their connections. Requests are retried, so they must be idempotent.
#[derive(Debug, Clone)]
pub struct Session {
    pool: Arc<Pool>,
    ring: Arc<Ring>,
    /// The number of routed requests, which rotates the coordinator among the replicas.
    routed: Arc<AtomicUsize>,
}

/// A prepared statement.
#[derive(Debug, Clone)]
pub struct Statement {
    cql: String,
    prepared: Prepared,
    /// The keyspace's replication, if the client knows its strategy.
    strategy: Option<ReplicationStrategy>,
}

impl Session {
    /// Connects to a cluster. Each contact point is tried once.
    pub async fn connect(config: Config) -> Result<Self, Error> {
        let pool = Arc::new(Pool::connect(config).await?);
        Ok(Self {
            ring: Arc::new(Ring::of(&pool.cluster)),
            pool,
            routed: Arc::default(),
        })
    }

    /// Returns the cluster as it was when the session began.
    pub fn cluster(&self) -> &Cluster {
        &self.pool.cluster
    }

    /// Returns the configured role.
    pub fn username(&self) -> Option<&str> {
        Some(&self.pool.config.credentials.as_ref()?.role)
    }

    /// Returns all rows of a query at consistency level ONE, with retries.
    pub async fn query(&self, cql: &str) -> Result<Page, Error> {
        self.query_at(cql, ConsistencyLevel::One).await
    }

    /// Returns all rows of a query, with retries.
    pub async fn query_at(&self, cql: &str, consistency: ConsistencyLevel) -> Result<Page, Error> {
        self.retry(|| {
            all_pages(Vec::new(), move |request| {
                self.query_page(None, cql, consistency, request)
            })
        })
        .await
    }

    /// Returns all rows of a query from the node with this index in [`Cluster::nodes`], without retries.
    pub async fn query_node(&self, node: usize, cql: &str) -> Result<Page, Error> {
        all_pages(Vec::new(), |request| {
            self.query_page(Some(node), cql, ConsistencyLevel::One, request)
        })
        .await
    }

    async fn query_page(
        &self,
        node: Option<usize>,
        cql: &str,
        consistency: ConsistencyLevel,
        request: PageRequest,
    ) -> Result<Page, Error> {
        let mut lease = match node {
            Some(node) => self.pool.lease_node(node).await?,
            None => self.pool.lease(&[]).await?,
        };
        let query = Request::Query {
            text: cql.to_owned(),
            parameters: request.parameters(consistency),
        };
        let response = lease.connection.request(query, request.bytes_max).await;
        lease.finish(response.and_then(Page::of))
    }

    /// Prepares a statement, with retries. `keyspace` is used only to find replicas, so table names must be qualified.
    pub async fn prepare(&self, keyspace: &str, cql: &str) -> Result<Statement, Error> {
        let attempt = || async move {
            let mut lease = self.pool.lease(&[]).await?;
            let prepared = lease.connection.prepare(cql).await;
            lease.finish(prepared)
        };
        Ok(Statement {
            cql: cql.to_owned(),
            prepared: self.retry(attempt).await?,
            strategy: self.strategy(keyspace).await?,
        })
    }

    /// Reads the replication of a keyspace, and fails if the session's consistency level can never be reached.
    async fn strategy(&self, keyspace: &str) -> Result<Option<ReplicationStrategy>, Error> {
        let name = keyspace.replace('\'', "''");
        let cql = format!(
            "SELECT replication FROM system_schema.keyspaces WHERE keyspace_name = '{name}'"
        );
        let page = self.query(&cql).await?;
        let options = page
            .named_rows()
            .next()
            .map_or_default(|row| row.text_map("replication"));
        // A keyspace can still name a datacenter that has been removed.
        let datacenters = options.keys().cloned().collect();
        let strategy = ReplicationStrategy::parse(keyspace, &options, &datacenters, None).ok();
        let (level, local) = (self.pool.config.consistency, &self.cluster().datacenter);
        if level.is_datacenter_local()
            && strategy
                .as_ref()
                .is_some_and(|strategy| strategy.factor_in(local) == 0)
        {
            let message = format!(
                "keyspace {keyspace} has no replicas in datacenter {local}, so it cannot be read at {level}; connect to a node of another datacenter"
            );
            return Err(Error::new(ErrorKind::Config, message));
        }
        Ok(strategy)
    }

    /// Returns one page of a statement's result, without retries, so that the caller can reduce the page size.
    pub async fn page(&self, statement: &Statement, request: &PageRequest) -> Result<Page, Error> {
        let mut lease = self
            .pool
            .lease(&self.coordinators(statement, request))
            .await?;
        let page = statement
            .run(&mut lease.connection, request, self.pool.config.consistency)
            .await;
        lease.finish(page)
    }

    /// Returns all rows of a statement, with retries.
    pub async fn execute(&self, statement: &Statement, values: Vec<Bytes>) -> Result<Page, Error> {
        let fetch = move |request: PageRequest| async move { self.page(statement, &request).await };
        self.retry(|| all_pages(values.clone(), fetch)).await
    }

    /// Returns the local replicas for a request, starting with a different one each time.
    fn coordinators(&self, statement: &Statement, request: &PageRequest) -> Vec<usize> {
        let (Some(strategy), Some(token)) = (&statement.strategy, request.token) else {
            return Vec::new();
        };
        let (cluster, mut replicas) = (self.cluster(), self.ring.replicas(strategy, token));
        replicas.retain(|node| {
            cluster
                .nodes
                .get(*node)
                .is_some_and(|node| node.datacenter == cluster.datacenter)
        });
        let first = self.routed.fetch_add(1, Ordering::Relaxed) % replicas.len().max(1);
        replicas.rotate_left(first);
        replicas
    }

    /// Repeats a request after transient errors, until [`Config::retry_for`] has passed since the first one.
    async fn retry<T, F: Future<Output = Result<T, Error>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, Error> {
        let (mut first_failure, mut delay) = (None, RETRY_DELAY_MIN);
        loop {
            let error = match Box::pin(attempt()).await {
                Err(error) if error.is_transient() => error,
                result => return result,
            };
            if first_failure.get_or_insert_with(Instant::now).elapsed()
                >= self.pool.config.retry_for
            {
                return Err(error);
            }
            tokio::time::sleep(delay).await;
            delay = RETRY_DELAY_MAX.min(delay * 2);
        }
    }
}

impl Statement {
    /// Returns the columns of the result.
    pub fn columns(&self) -> &[ColumnSpec] {
        &self.prepared.result_columns
    }

    /// Executes the statement, and prepares it again if the node does not have it.
    async fn run(
        &self,
        connection: &mut Connection,
        request: &PageRequest,
        consistency: ConsistencyLevel,
    ) -> Result<Page, Error> {
        let execute = |id| Request::Execute {
            id,
            result_metadata_id: None,
            parameters: request.parameters(consistency),
        };
        let mut response = connection
            .request(execute(self.prepared.id.clone()), request.bytes_max)
            .await?;
        if matches!(&response.0, Response::Error(error) if matches!(error.detail, ErrorDetail::Unprepared { .. }))
        {
            let id = connection.prepare(&self.cql).await?.id;
            response = connection.request(execute(id), request.bytes_max).await?;
        }
        let page = Page::of(response)?;
        let expected = self.columns().iter().map(|column| &column.cql_type);
        if !expected.eq(page.columns.iter().map(|column| &column.cql_type)) {
            return Err(Error::new(
                ErrorKind::SchemaChanged,
                "the types of the selected columns have changed",
            ));
        }
        if page.paging_state.is_some() && page.paging_state == request.paging_state {
            return Err(Error::new(
                ErrorKind::Protocol,
                "the paging state did not advance",
            ));
        }
        Ok(page)
    }
}

/// Concatenates the pages of a result. The size limit of one response applies to their sum.
async fn all_pages<F: Future<Output = Result<Page, Error>>>(
    values: Vec<Bytes>,
    fetch: impl Fn(PageRequest) -> F,
) -> Result<Page, Error> {
    let first = PageRequest {
        values,
        ..PageRequest::default()
    };
    let mut all = fetch(first.clone()).await?;
    while all.paging_state.is_some() {
        let request = PageRequest {
            paging_state: all.paging_state.take(),
            bytes_max: first.bytes_max - all.bytes as u32,
            ..first.clone()
        };
        let page = fetch(request).await?;
        all.rows.extend(page.rows);
        all.bytes += page.bytes;
        all.paging_state = page.paging_state;
    }
    Ok(all)
}
