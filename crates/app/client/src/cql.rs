//! [`Client::cql`]: prepares a statement, binds its values, and reads all pages of its result.

#[macro_use]
mod options;
mod batch;
mod pager;
mod rebinding;
mod stream;

pub use batch::CqlBatch;
pub use stream::RowStream;

use crate::from_row::{at_most_one, exactly_one};
use crate::params::values_for;
use crate::query::is_dml;
use crate::statement::Overrides;
use crate::{
    BoundStatement, Client, ClientError, Failure, FromRow, Params, PreparedStatement, Query,
    RequestOptions, Response, Statement, Values,
};
use bytes::Bytes;
use pager::Pager;
use rebinding::Rebinding;
use std::borrow::Cow;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A longer statement without values consists of literals, and would only fill the caches.
const LITERAL_BYTES_MAX: usize = 4 << 10;

/// A statement with its values and options, from [`Client::cql`]. Every method that runs it returns a [`Failure`] if
/// the request fails, or if the values or rows do not have the expected types.
#[derive(Debug, Clone)]
#[must_use = "a statement does nothing until it is executed or fetched"]
pub struct Cql<'a, P = ()> {
    client: &'a Client,
    text: Cow<'a, str>,
    params: P,
    options: RequestOptions,
    overrides: Overrides,
    rebinding: Rebinding,
}

impl Client {
    /// Begins a statement. The driver prepares it on first use, and routes it to a replica.
    ///
    /// ```no_run
    /// # async fn run(client: quorate_client::Client) -> Result<(), quorate_client::Failure> {
    /// let items: Vec<(String, i32)> = client
    ///     .cql("SELECT item, quantity FROM shop.carts WHERE user = ?")
    ///     .bind(("ada",))
    ///     .fetch_all()
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn cql<'a>(&'a self, text: impl Into<Cow<'a, str>>) -> Cql<'a> {
        Cql {
            client: self,
            text: text.into(),
            params: (),
            options: RequestOptions::default(),
            overrides: Overrides::default(),
            rebinding: Rebinding::default(),
        }
    }

    /// Binds values to the cached statement. Adds the time that its preparation takes to `spent`.
    async fn bind_cached(
        &self,
        text: &str,
        params: &(dyn Params + Sync),
        options: &RequestOptions,
        spent: &mut Duration,
    ) -> Result<(PreparedStatement, Values), ClientError> {
        let current = self.inner.keyspace.load_full();
        let keyspace = options
            .keyspace
            .as_ref()
            .or(current.as_deref())
            .map_or("", String::as_str);
        let cached = self.inner.statements.get(keyspace, text);
        // The values may fit a schema of which this client has not heard yet.
        let is_suspect = cached.is_some();
        if let Some(statement) = cached
            && let Ok(values) = values_for(params, &statement)
        {
            return Ok((statement, Values::Positional(values)));
        }
        let started = Instant::now();
        let entry = self.inner.statements.entry(keyspace, text, is_suspect);
        let preparing = entry
            .statement
            .get_or_try_init(|| Box::pin(self.prepare_in(keyspace.to_owned(), text, options)));
        let statement = timeout(self.timeout(options).saturating_sub(*spent), preparing)
            .await
            .map_err(|_| ClientError::Timeout)??;
        *spent += started.elapsed();
        let values = values_for(params, statement).map_err(ClientError::InvalidArgument)?;
        Ok((statement.clone(), Values::Positional(values)))
    }
}

impl<'a> Cql<'a> {
    /// Binds all markers: a tuple by position, or a struct by name.
    pub fn bind<P: Params>(self, params: P) -> Cql<'a, P> {
        Cql {
            client: self.client,
            text: self.text,
            params,
            options: self.options,
            overrides: self.overrides,
            rebinding: self.rebinding,
        }
    }
}

impl<P: Params + Sync> Cql<'_, P> {
    option_methods!();

    /// Sets the number of rows per page.
    pub const fn page_size(mut self, rows: u32) -> Self {
        self.options.page_size = Some(rows);
        self
    }

    /// Continues after the page that had this `paging_state`. `None` starts at the beginning.
    pub fn paging_state(mut self, state: Option<Bytes>) -> Self {
        self.options.paging_state = state;
        self
    }

    /// Sets a staleness bound for a SELECT, from 1 ms to 24 hours. The result includes every write that was
    /// acknowledged more than `bound` before the read began. Choose `One` or `LocalOne` to read from one replica.
    pub const fn max_staleness(mut self, bound: Duration) -> Self {
        self.overrides.max_staleness = Some(bound);
        self
    }

    /// Runs the statement. The response has the rows, warnings and receipts of all pages.
    pub fn execute(self) -> impl Future<Output = Result<Response, Failure>> {
        self.respond(true)
    }

    /// Returns one page, whose `paging_state` is set if more rows may follow. A page can be short or empty although it
    /// is not the last.
    pub fn fetch_page(self) -> impl Future<Output = Result<Response, Failure>> {
        self.respond(false)
    }

    /// Returns the only row. It is an error if there is none, or more than one.
    pub fn fetch_one<T: FromRow>(self) -> impl Future<Output = Result<T, Failure>> {
        self.fetch(1, exactly_one)
    }

    /// Returns the only row, if there is one. It is an error if there are several.
    pub fn fetch_optional<T: FromRow>(self) -> impl Future<Output = Result<Option<T>, Failure>> {
        self.fetch(1, at_most_one)
    }

    /// Returns the rows of all pages.
    pub fn fetch_all<T: FromRow>(self) -> impl Future<Output = Result<Vec<T>, Failure>> {
        self.fetch(usize::MAX, Ok)
    }

    /// Starts to read a result of any size. The stream fetches one page ahead, and borrows nothing.
    pub async fn fetch_stream<T: FromRow>(mut self) -> Result<RowStream<T>, Failure> {
        loop {
            let (statement, spent) = self.take_statement().await?;
            let started = RowStream::start(self.client.clone(), statement, spent).await;
            if let Some(stream) = self.rebinding.check(self.client, [&*self.text], started)? {
                return Ok(stream);
            }
        }
    }

    async fn respond(mut self, all_pages: bool) -> Result<Response, Failure> {
        loop {
            let (mut statement, spent) = self.take_statement().await?;
            let mut pager = Pager::new(self.client, &mut statement, spent)?;
            let first = pager.next_response().await;
            if let Some(mut response) = self.rebinding.check(self.client, [&*self.text], first)? {
                while all_pages && response.paging_state.is_some() {
                    response.append(pager.next_response().await?);
                }
                return Ok(response);
            }
        }
    }

    /// Reads pages until the result ends or has more than `rows_max` rows.
    async fn fetch<T: FromRow, R>(
        mut self,
        rows_max: usize,
        finish: fn(Vec<T>) -> Result<R, ClientError>,
    ) -> Result<R, Failure> {
        loop {
            let (mut statement, spent) = self.take_statement().await?;
            let reads = statement.reads();
            let mut pager = Pager::new(self.client, &mut statement, spent)?;
            let first = pager.next_page().await;
            let Some(mut page) = self.rebinding.check(self.client, [&*self.text], first)? else {
                continue;
            };
            let mut rows = Vec::new();
            loop {
                page.read(&mut rows)
                    .map_err(|error| Failure::of_result(error, reads, page.is_applied))?;
                if page.paging_state.is_none() || rows.len() > rows_max {
                    return finish(rows)
                        .map_err(|error| Failure::of_result(error, reads, page.is_applied));
                }
                page = pager.next_page().await?;
            }
        }
    }

    /// Returns the statement to send, and the time that its preparation took.
    async fn take_statement(&mut self) -> Result<(Statement, Duration), Failure> {
        let options = std::mem::take(&mut self.options);
        let mut overrides = std::mem::take(&mut self.overrides);
        let mut spent = self.rebinding.pause().await;
        if !needs_preparation(&self.text, &self.params) {
            let query = Query {
                options,
                overrides,
                ..Query::new(std::mem::take(&mut self.text))
            };
            return Ok((query.into(), spent));
        }
        let (statement, values) = self
            .client
            .bind_cached(&self.text, &self.params, &options, &mut spent)
            .await
            .map_err(|error| Failure::unsent(error, &options))?;
        self.rebinding
            .expect(statement.inner.marker_digest, spent, &mut overrides);
        if overrides.marker_digest != 0 {
            (self.options, self.overrides) = (options.clone(), overrides.clone());
        }
        Ok((
            BoundStatement {
                statement,
                values,
                options,
                overrides,
            }
            .into(),
            spent,
        ))
    }
}

/// Statements about the schema and roles run once, and may contain passwords, so they are not cached.
fn needs_preparation(text: &str, params: &dyn Params) -> bool {
    let has_values = || params.to_values(&[]).is_err();
    text.len() <= LITERAL_BYTES_MAX && is_dml(text) || has_values()
}
