//! Reads the token ranges of a source table in parallel, with retries, a rate limit and bounded memory.

use crate::context::Context;
use crate::retry::outcome_of;
use crate::schema::ensure_unchanged;
use anyhow::Context as _;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_cassandra::{Error, ErrorKind, Page, PageRequest, Statement};
use quorate_import_rules::Layout;
use quorate_import_rules::scan::{RangeCursor, ScanLimits, VALUE_OVERHEAD, split_ring};
use quorate_import_rules::schema::SourceTable;
use quorate_limiter::Outcome;
use quorate_types::TokenRange;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// The intended size of a page, including [`VALUE_OVERHEAD`] for each value.
const PAGE_BYTES: u64 = 2 << 20;
/// The largest response that is accepted, except for a single row.
const RESPONSE_BYTES_MAX: u32 = 4 << 20;
/// The number of ranges per concurrent reader, so that all readers finish at about the same time.
const RANGES_PER_READER: usize = 4;
/// The source computes TTLs when it begins a page and `now()` for each row, so a slow page makes expiry times late.
const FRESH_PAGE_LATENCY: Duration = Duration::from_millis(1_500);
const SCHEMA_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// A partition of which the source cannot return all rows.
pub(crate) struct Unreadable {
    pub(crate) token: i64,
    /// The condition that selects the partition.
    pub(crate) key: String,
    /// The cause and the remedy.
    pub(crate) reason: String,
}

/// The result of one request of a scan.
enum Fetched {
    /// A page, and the latency of its request.
    Page(Page, Duration),
    /// The cursor has skipped a part of a partition. Only the first such part is described.
    Skipped(Option<Unreadable>),
}

/// A scan of one table of the source.
pub(crate) struct Scanner<'a> {
    cx: &'a Context,
    table: &'a SourceTable,
    layout: Layout,
    statement: Rc<Statement>,
    /// The statements that read slices of a partition, by their text.
    slice_statements: RefCell<BTreeMap<String, Rc<Statement>>>,
    limits: Cell<ScanLimits>,
    /// The single permit to hold a row larger than [`RESPONSE_BYTES_MAX`]. A range keeps it until it requests its next
    /// page or ends.
    large_row: Arc<Semaphore>,
    large_row_holder: RefCell<Option<(TokenRange, OwnedSemaphorePermit)>>,
    /// Whether the last page was a large row. Refusing a response costs a connection, so the next request expects one too.
    expects_large_row: Cell<bool>,
}

impl<'a> Scanner<'a> {
    /// Prepares a scan with the table's [`Layout::range_query`].
    pub(crate) async fn new(cx: &'a Context, table: &'a SourceTable) -> anyhow::Result<Self> {
        Self::with_layout(cx, table, Layout::new(table)).await
    }

    /// Like [`Self::new`], for another layout of the table.
    pub(crate) async fn with_layout(
        cx: &'a Context,
        table: &'a SourceTable,
        layout: Layout,
    ) -> anyhow::Result<Self> {
        let cql = layout.range_query();
        let statement = cx.source.prepare(&table.schema.keyspace, &cql).await;
        let statement = statement
            .with_context(|| format!("cannot read {} from the source", table.schema.full_name()));
        // At a low rate, each reader still completes a page about once a second.
        let page_bytes = cx.throttle.rate.map_or(PAGE_BYTES, |rate| {
            PAGE_BYTES.min(rate / cx.concurrency as u64)
        });
        let limits = ScanLimits::new(cx.page_size, page_bytes as usize)
            .for_columns(&layout, PAGE_BYTES as usize);
        Ok(Self {
            cx,
            table,
            layout,
            statement: Rc::new(explain_schema_change(cx, table, statement).await?),
            slice_statements: RefCell::default(),
            limits: Cell::new(limits),
            large_row: Arc::new(Semaphore::new(1)),
            large_row_holder: RefCell::new(None),
            expects_large_row: Cell::new(false),
        })
    }

    /// Returns ranges that cover the ring.
    pub(crate) fn ranges(&self) -> Vec<TokenRange> {
        split_ring(
            &self.cx.source.cluster().ranges(),
            self.cx.concurrency * RANGES_PER_READER,
        )
    }

    /// Returns the current page size.
    pub(crate) fn page_rows(&self) -> u32 {
        self.limits.get().page_rows()
    }

    /// Returns the largest page size.
    pub(crate) fn page_rows_max(&self) -> u32 {
        self.limits.get().rows_max()
    }

    /// Calls `read` for all ranges of the ring, as [`Self::resume`] does.
    pub(crate) async fn for_each_range<F: Future<Output = anyhow::Result<()>>>(
        &self,
        verb: &str,
        read: impl Fn(TokenRange) -> F,
    ) -> anyhow::Result<()> {
        let positions: Vec<_> = self
            .ranges()
            .into_iter()
            .map(|range| (range, range.start()))
            .collect();
        self.resume(verb, &positions, read).await
    }

    /// Calls `read` concurrently for the given ranges, each of which has already been read up to a token, and displays the
    /// progress. Fails at the first error, or if the table's definition changes in the source.
    pub(crate) async fn resume<F: Future<Output = anyhow::Result<()>>>(
        &self,
        verb: &str,
        positions: &[(TokenRange, i64)],
        read: impl Fn(TokenRange) -> F,
    ) -> anyhow::Result<()> {
        let (cx, read) = (self.cx, &read);
        cx.progress
            .begin(verb, &self.table.schema.full_name(), positions);
        let scan = stream::iter(positions).map(Ok).try_for_each_concurrent(
            cx.concurrency,
            |&(range, _)| async move {
                Box::pin(read(range)).await?;
                self.release_large_row(range);
                anyhow::Ok(())
            },
        );
        let result = tokio::select! {
            biased;
            never = cx.progress.display() => match never {},
            result = self.watch_schema() => result,
            result = scan => result,
        };
        explain_schema_change(cx, self.table, result).await?;
        ensure_unchanged(cx, self.table).await
    }

    /// Runs until the table's definition changes. An added column causes no error in the scan itself.
    async fn watch_schema(&self) -> anyhow::Result<()> {
        loop {
            tokio::time::sleep(SCHEMA_CHECK_INTERVAL).await;
            ensure_unchanged(self.cx, self.table).await?;
        }
    }

    /// Returns the next page, and moves the cursor past it. If the cursor begins to skip rows, the page is empty and comes
    /// with their partition.
    pub(crate) async fn page(
        &self,
        cursor: &mut RangeCursor,
    ) -> anyhow::Result<(Page, Option<Unreadable>)> {
        self.fresh_page(cursor, |_| false).await
    }

    /// Like [`Self::page`], but reads a slow page up to two more times if it contains TTLs.
    pub(crate) async fn fresh_page(
        &self,
        cursor: &mut RangeCursor,
        has_ttls: impl Fn(&Page) -> bool,
    ) -> anyhow::Result<(Page, Option<Unreadable>)> {
        let mut rereads = 0;
        let mut page = loop {
            let limits = self.limits.get();
            let (page, latency) = match Box::pin(self.fetch(cursor)).await? {
                Fetched::Page(page, latency) => (page, latency),
                Fetched::Skipped(unreadable) => {
                    let progress = &self.cx.progress;
                    progress.advance(cursor.range(), cursor.token(), 0, 0);
                    return Ok((Page::default(), unreadable));
                }
            };
            self.cx.throttle.consume(page.bytes).await;
            if latency <= FRESH_PAGE_LATENCY || rereads == 2 || !has_ttls(&page) {
                break page;
            }
            self.limits.update(|current| current.after_timeout(limits));
            rereads += 1;
        };
        // A slice would keep the whole page in memory.
        let paging_state = page.paging_state.as_deref().map(Bytes::copy_from_slice);
        cursor.accept(&self.layout, &mut page.rows, paging_state);
        self.cx
            .progress
            .advance(cursor.range(), cursor.token(), page.rows.len(), page.bytes);
        Ok((page, None))
    }

    /// Reads a page with retries, or skips the smallest part of a partition that the source keeps failing to read.
    async fn fetch(&self, cursor: &mut RangeCursor) -> anyhow::Result<Fetched> {
        let range = cursor.range();
        self.release_large_row(range);
        let mut request = PageRequest {
            values: Vec::new(),
            page_size: u32::MAX,
            paging_state: None,
            token: Some(range.end()),
            bytes_max: RESPONSE_BYTES_MAX,
        };
        if self.expects_large_row.get() {
            request.page_size = 1;
            self.fit_response(range, &mut request).await?;
        }
        let action = format!(
            "reading token range {range} of {} from the source",
            self.table.schema.full_name()
        );
        let mut backoff = self.cx.backoff();
        loop {
            let next = cursor.request(&self.layout);
            let statement = self.statement_for(next.query).await?;
            request.values = next.values;
            request.paging_state = next.paging_state;
            let permit = backoff
                .admit(&action, &self.cx.windows.source_reads, 1)
                .await?;
            let (used, started) = (self.limits.get(), Instant::now());
            request.page_size = request.page_size.clamp(1, used.page_rows());
            let result = self.cx.source.page(&statement, &request).await;
            permit.finish(match &result {
                // The source has answered, and the failure says nothing about its load.
                Err(error) if error.kind == ErrorKind::ReadFailure => Outcome::Replied,
                result => outcome_of(result),
            });
            match result {
                Ok(page) => {
                    let bytes = page.bytes + page.rows.len() * page.columns.len() * VALUE_OVERHEAD;
                    self.limits
                        .update(|limits| limits.after_page(page.rows.len(), bytes));
                    self.expects_large_row
                        .set(page.bytes > RESPONSE_BYTES_MAX as usize);
                    return Ok(Fetched::Page(page, started.elapsed()));
                }
                Err(error)
                    if error.kind == ErrorKind::TooLarge
                        && request.bytes_max == RESPONSE_BYTES_MAX =>
                {
                    self.limits.update(|limits| limits.after_overflow(used));
                    self.fit_response(range, &mut request).await?;
                }
                Err(error) => {
                    let is_aborted = error.kind == ErrorKind::ReadFailure;
                    // Slices take many failures to find the tombstones, which say nothing about the source's load.
                    if is_aborted && cursor.is_slicing() && cursor.split_partition(&self.layout) {
                        continue;
                    }
                    if matches!(error.kind, ErrorKind::Timeout | ErrorKind::ReadFailure) {
                        self.limits.update(|limits| limits.after_timeout(used));
                        // Other ranges can raise the shared limit again before the retry.
                        request.page_size /= 2;
                    }
                    if is_aborted
                        && (cursor.narrow()
                            || request.page_size > 0
                            || cursor.split_partition(&self.layout))
                    {
                        continue;
                    }
                    if error.kind == ErrorKind::Timeout && request.page_size == 0 {
                        // Tombstones can also make the search for a single row too slow.
                        cursor.narrow();
                    }
                    // The retries for the partition's first failure have shown that it does not pass.
                    if is_aborted && cursor.has_skipped() && cursor.skip(&self.layout) {
                        return Ok(Fetched::Skipped(None));
                    }
                    match backoff.wait(&action, error).await {
                        Err(error) if is_aborted => {
                            let [_, token] = cursor.window();
                            if !cursor.skip(&self.layout) {
                                return Err(error);
                            }
                            let unreadable = self.describe_unreadable(token).await;
                            return Ok(Fetched::Skipped(Some(unreadable)));
                        }
                        result => result?,
                    }
                }
            }
        }
    }

    async fn statement_for(&self, query: Option<String>) -> anyhow::Result<Rc<Statement>> {
        let Some(query) = query else {
            return Ok(self.statement.clone());
        };
        if let Some(statement) = self.slice_statements.borrow().get(&query) {
            return Ok(statement.clone());
        }
        let schema = &self.table.schema;
        let statement = self
            .cx
            .source
            .prepare(&schema.keyspace, &query)
            .await
            .with_context(|| {
                format!(
                    "cannot read a partition of {} in slices, which its tombstones require",
                    schema.full_name()
                )
            })?;
        let statement = Rc::new(statement);
        self.slice_statements
            .borrow_mut()
            .insert(query, statement.clone());
        Ok(statement)
    }

    /// Names the partition with this token, and the remedy.
    async fn describe_unreadable(&self, token: i64) -> Unreadable {
        // This fails too if the partition begins with the tombstones.
        let page = self
            .cx
            .source
            .query_node(0, &self.layout.partition_query(token))
            .await;
        let key = page
            .ok()
            .and_then(|mut page| page.rows.pop()?.pop()?)
            .map(|json| format!(" {}", String::from_utf8_lossy(&json)));
        let reason = format!(
            "the source cannot read all of the partition{} with token {token}. If its log reports too many tombstones, compact the \
             table or raise tombstone_failure_threshold there, then run the command again",
            key.unwrap_or_default()
        );
        Unreadable {
            token,
            key: self.layout.describe_token(token),
            reason,
        }
    }

    /// Changes a request whose response was too large: it asks for fewer rows, or accepts one large row.
    async fn fit_response(
        &self,
        range: TokenRange,
        request: &mut PageRequest,
    ) -> anyhow::Result<()> {
        if request.page_size > 1 {
            request.page_size /= 8;
        } else {
            let permit = self.large_row.clone().acquire_owned().await?;
            self.large_row_holder.replace(Some((range, permit)));
            request.bytes_max = PageRequest::default().bytes_max;
        }
        Ok(())
    }

    fn release_large_row(&self, range: TokenRange) {
        self.large_row_holder
            .borrow_mut()
            .take_if(|(holder, _)| *holder == range);
    }
}

/// Replaces an error of the source with a description of the schema change that caused it, if there was one.
async fn explain_schema_change<T>(
    cx: &Context,
    table: &SourceTable,
    result: anyhow::Result<T>,
) -> anyhow::Result<T> {
    let cause = result
        .as_ref()
        .err()
        .and_then(anyhow::Error::downcast_ref::<Error>);
    if cause
        .is_some_and(|cause| matches!(cause.kind, ErrorKind::Invalid | ErrorKind::SchemaChanged))
    {
        ensure_unchanged(cx, table).await?;
    }
    result
}
