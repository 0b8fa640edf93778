//! Reads rows from the target, in the form in which the source returns them.

use crate::context::Context;
use anyhow::{Context as _, Result};
use bytes::Bytes;
use quorate_client::{Client, PreparedStatement, RequestOptions, Row, Value};
use quorate_migrate::Layout;
use quorate_value::{CqlType, encode_parts};

/// The rows of a page in the native protocol's encoding, and the paging state of the next page.
pub(super) type RawPage = (Vec<Vec<Option<Bytes>>>, Option<Bytes>);

/// A prepared query of the target.
pub(super) struct TargetQuery<'a> {
    cx: &'a Context,
    client: &'a Client,
    statement: PreparedStatement,
    pub(super) layout: Layout,
}

impl<'a> TargetQuery<'a> {
    /// Prepares the statement that `query` builds for the target's version of the layout `source`.
    pub(super) async fn prepare(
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
    pub(super) async fn page(
        &self,
        values: Vec<Value>,
        rows: u32,
        paging_state: Option<Bytes>,
    ) -> Result<RawPage> {
        let rows = std::cell::Cell::new(rows);
        let read = || {
            let options = RequestOptions {
                page_size: Some(rows.replace(rows.get().div_ceil(2))),
                paging_state: paging_state.clone(),
                ..RequestOptions::default()
            };
            self.client
                .execute_prepared(&self.statement, values.clone(), options)
        };
        let page = self.cx.retry("reading from the target", read).await?;
        Ok((
            page.rows.iter().map(encode_row).collect::<Result<_>>()?,
            page.paging_state,
        ))
    }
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
