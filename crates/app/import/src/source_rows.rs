//! Reads single rows from the source.

use crate::context::Context;
use crate::target::find;
use anyhow::{Context as _, Result};
use bytes::Bytes;
use quorate_cassandra::Statement;
use quorate_import_rules::Layout;
use quorate_import_rules::schema::SourceTable;
use quorate_query::LoadRow;
use std::collections::BTreeMap;

/// Reads the rows of one table by key.
pub(crate) struct SourceRows<'a> {
    cx: &'a Context,
    layout: Layout,
    /// The point queries, by the number of key columns.
    queries: BTreeMap<usize, Statement>,
}

impl<'a> SourceRows<'a> {
    pub(crate) async fn prepare(
        cx: &'a Context,
        table: &SourceTable,
        layout: Layout,
    ) -> Result<Self> {
        let mut queries = BTreeMap::new();
        for length in layout.key_lengths() {
            let cql = layout.point_query(length);
            let statement = cx.source.prepare(&table.schema.keyspace, &cql).await?;
            queries.insert(length, statement);
        }
        Ok(Self {
            cx,
            layout,
            queries,
        })
    }

    pub(crate) async fn get(&self, key: &[Bytes]) -> Result<Option<LoadRow>> {
        let statement = self
            .queries
            .get(&key.len())
            .context("the key is incomplete")?;
        let page = self.cx.source.execute(statement, key.to_vec()).await?;
        find(&self.layout, &page.rows, key)
    }
}
