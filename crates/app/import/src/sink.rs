//! The destination of copied rows.

use crate::context::Context;
use crate::load::LoadTarget;
use quorate_client::Client;
use quorate_migrate::schema::SourceTable;
use quorate_query::{LoadRow, RejectedRow};
use quorate_types::TokenRange;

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
        let action = format!(
            "writing {}.{} to Quorate",
            self.target.keyspace, self.target.table
        );
        self.cx
            .retry(&action, || self.target.load(self.client, rows))
            .await
    }
}

impl Sink for ClusterSink<'_> {
    async fn write(&self, _: TokenRange, rows: &[LoadRow]) -> anyhow::Result<Vec<RejectedRow>> {
        self.load(rows).await
    }
}
