//! The destination of copied rows.

use crate::context::Context;
use crate::load::LoadTarget;
use crate::target::TargetRows;
use crate::windows::READS_PER_PAGE;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::{Client, ClientError, RequestError};
use quorate_import_rules::schema::SourceTable;
use quorate_import_rules::{Layout, Rules, recopy};
use quorate_query::{LoadRow, RejectedRow};
use quorate_types::TokenRange;
use std::cell::Cell;

/// A destination for the rows of one table. Ranges arrive concurrently, and the pages of each range in order.
pub(crate) trait Sink {
    /// Returns the disjoint token ranges that the sink still needs.
    fn missing(&self) -> Vec<TokenRange> {
        vec![TokenRange::FULL]
    }

    /// Stores a page, and returns the rows that cannot be stored.
    async fn write(&self, range: TokenRange, rows: &[LoadRow]) -> anyhow::Result<Vec<RejectedRow>>;

    /// Completes a range after its last page.
    async fn finish_range(&self, _range: TokenRange) -> anyhow::Result<()> {
        Ok(())
    }
}

/// A table of the target cluster.
pub(crate) struct ClusterSink<'a> {
    cx: &'a Context,
    client: &'a Client,
    target: LoadTarget,
}

impl<'a> ClusterSink<'a> {
    pub(crate) fn new(
        cx: &'a Context,
        client: &'a Client,
        table: &SourceTable,
        columns: Vec<String>,
    ) -> Self {
        let target = LoadTarget {
            keyspace: table.schema.keyspace.clone(),
            table: table.schema.name.clone(),
            columns,
            consistency: cx.consistency,
        };
        Self { cx, client, target }
    }

    /// Loads rows with retries, and returns those that the cluster rejected.
    pub(crate) async fn load(&self, rows: &[LoadRow]) -> anyhow::Result<Vec<RejectedRow>> {
        Box::pin(self.target.load(self.cx, self.client, rows)).await
    }
}

impl Sink for ClusterSink<'_> {
    async fn write(&self, _: TokenRange, rows: &[LoadRow]) -> anyhow::Result<Vec<RejectedRow>> {
        self.load(rows).await
    }
}

/// A table of the target cluster that may already have some of the rows.
pub(crate) struct RecopySink<'a> {
    sink: ClusterSink<'a>,
    layout: Layout,
    rules: Rules,
    stored: TargetRows<'a>,
    /// The number of rows in which the target kept its own counters or lists.
    pub(crate) kept: Cell<u64>,
}

impl<'a> RecopySink<'a> {
    pub(crate) async fn new(
        sink: ClusterSink<'a>,
        layout: Layout,
        rules: Rules,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            stored: TargetRows::prepare(sink.cx, sink.client, &layout).await?,
            sink,
            layout,
            rules,
            kept: Cell::new(0),
        })
    }

    async fn skip_copied_lists(&self, row: &mut LoadRow) -> anyhow::Result<()> {
        match Box::pin(self.stored.get(&row.key)).await {
            Ok(Some(stored)) => {
                let differs = recopy::skip_copied_lists(&self.layout, self.rules, row, &stored);
                // Otherwise the difference is normally a dual write that came after the source was read.
                if differs && self.rules.prefers_target {
                    self.kept.update(|count| count + 1);
                }
            }
            Err(error) if !is_invalid(&error) => {
                return Err(error.context(self.layout.describe_key(&row.key)));
            }
            // An invalid key is left to the load, which rejects only that row.
            Ok(None) | Err(_) => {}
        }
        Ok(())
    }
}

impl Sink for RecopySink<'_> {
    async fn write(&self, _: TokenRange, rows: &[LoadRow]) -> anyhow::Result<Vec<RejectedRow>> {
        let mut rows = rows.to_vec();
        let with_lists = rows
            .iter_mut()
            .filter(|row| recopy::has_lists(&self.layout, row));
        stream::iter(with_lists)
            .map(Ok)
            .try_for_each_concurrent(READS_PER_PAGE, |row| self.skip_copied_lists(row))
            .await?;
        let mut rejected = self.sink.load(&rows).await?;
        let kept = rejected.extract_if(.., |row| row.counter_changed).count();
        self.kept.update(|count| count + kept as u64);
        Ok(rejected)
    }
}

fn is_invalid(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref(),
        Some(ClientError::Request(RequestError::Invalid(_)))
    )
}
