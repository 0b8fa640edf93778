//! Reads rows from the target, in the form in which the source returns them.

use crate::context::Context;
use crate::retry::outcome_of;
use anyhow::{Context as _, Result};
use bytes::Bytes;
use quorate_client::{Client, PreparedStatement, RequestOptions, Row, Value};
use quorate_import_rules::{Decoder, Layout};
use quorate_query::LoadRow;
use quorate_value::{CqlType, encode_parts};
use std::collections::BTreeMap;

/// The rows of a page in the native protocol's encoding, and the paging state of the next page.
pub(crate) type RawPage = (Vec<Vec<Option<Bytes>>>, Option<Bytes>);

/// A prepared query of the target.
pub(crate) struct TargetQuery<'a> {
    cx: &'a Context,
    client: &'a Client,
    statement: PreparedStatement,
    pub(crate) layout: Layout,
}

impl<'a> TargetQuery<'a> {
    /// Prepares the statement that `query` builds for the target's version of the layout `source`.
    pub(crate) async fn prepare(
        cx: &'a Context,
        client: &'a Client,
        source: &Layout,
        query: impl FnOnce(&Layout) -> String,
    ) -> Result<Self> {
        let layout = source.for_target();
        let cql = query(&layout);
        let statement = cx
            .retry("reading from the target", || client.prepare(&cql))
            .await?;
        Ok(Self {
            cx,
            client,
            statement,
            layout,
        })
    }

    /// Reads one page, retrying transient errors with half as many rows.
    pub(crate) async fn page(
        &self,
        values: Vec<Value>,
        mut rows: u32,
        paging_state: Option<Bytes>,
    ) -> Result<RawPage> {
        let action = "reading from the target";
        let mut backoff = self.cx.backoff();
        let page = loop {
            let options = RequestOptions {
                page_size: Some(rows),
                paging_state: paging_state.clone(),
                ..RequestOptions::default()
            };
            let permit = backoff
                .admit(action, &self.cx.windows.target_reads, 1)
                .await?;
            let read = self
                .client
                .execute_prepared(&self.statement, values.clone(), options);
            let result = Box::pin(read).await;
            permit.finish(outcome_of(&result));
            match result {
                Ok(page) => break page,
                Err(error) => backoff.wait(action, error).await?,
            }
            rows = rows.div_ceil(2);
        };
        Ok((
            page.rows.iter().map(encode_row).collect::<Result<_>>()?,
            page.paging_state,
        ))
    }

    /// Returns the first row, if there is one. Pages that contain only deleted rows are empty.
    async fn first(&self, values: Vec<Value>) -> Result<Option<Vec<Option<Bytes>>>> {
        let mut paging_state = None;
        loop {
            let (mut rows, next) = self.page(values.clone(), 1, paging_state).await?;
            if !rows.is_empty() || next.is_none() {
                return Ok(rows.pop());
            }
            paging_state = next;
        }
    }
}

/// Returns whether a table has any rows in the target.
pub(crate) async fn has_rows(cx: &Context, client: &Client, layout: &Layout) -> Result<bool> {
    let query = TargetQuery::prepare(cx, client, layout, Layout::range_query).await?;
    Ok(query
        .first(vec![i64::MIN.into(), i64::MAX.into()])
        .await?
        .is_some())
}

/// Reads the rows of one table by key.
pub(crate) struct TargetRows<'a> {
    /// The point queries, by the number of key columns.
    queries: BTreeMap<usize, TargetQuery<'a>>,
}

impl<'a> TargetRows<'a> {
    pub(crate) async fn prepare(
        cx: &'a Context,
        client: &'a Client,
        layout: &Layout,
    ) -> Result<Self> {
        let mut queries = BTreeMap::new();
        for length in layout.key_lengths() {
            let query =
                TargetQuery::prepare(cx, client, layout, |it| it.point_query(length)).await?;
            queries.insert(length, query);
        }
        Ok(Self { queries })
    }

    pub(crate) async fn get(&self, key: &[Bytes]) -> Result<Option<LoadRow>> {
        let query = self
            .queries
            .get(&key.len())
            .context("the key is incomplete")?;
        let row = query
            .first(key.iter().cloned().map(Value::Wire).collect())
            .await?;
        find(&query.layout, row.as_slice(), key)
    }
}

/// Returns the row with this key from the result of a point query, which can contain a static and a regular row.
pub(crate) fn find(
    layout: &Layout,
    rows: &[Vec<Option<Bytes>>],
    key: &[Bytes],
) -> Result<Option<LoadRow>> {
    let rows = Decoder::new(layout).rows(rows)?;
    Ok(rows.into_iter().find(|row| row.key.len() == key.len()))
}

fn encode_row(row: &Row) -> Result<Vec<Option<Bytes>>> {
    let values = row.values().iter().zip(row.columns());
    values
        .map(|(value, column)| encode(value, &column.cql_type))
        .collect()
}

/// Encodes a value. Unlike [`Value::to_wire`], this accepts null in a list, which the TTL of a collection contains.
fn encode(value: &Value, cql_type: &CqlType) -> Result<Option<Bytes>> {
    match value {
        Value::Parts(parts) => {
            let parts = parts.iter().enumerate().map(|(index, part)| {
                encode(
                    part,
                    cql_type
                        .part_type(index)
                        .context("a value in the target does not match its type")?,
                )
            });
            Ok(Some(encode_parts(
                cql_type,
                &parts.collect::<Result<Vec<_>>>()?,
            )))
        }
        Value::Wire(bytes) => Ok(Some(bytes.clone())),
        scalar => Ok(scalar.to_wire(cql_type)?),
    }
}
