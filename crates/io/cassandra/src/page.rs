//! Pages of a result, and access to their values by column name.

use crate::{Error, ErrorKind};
use bytes::Bytes;
use quorate_frame::{ColumnSpec, Columns, QueryParameters, Response, WireValue};
use quorate_types::{ConsistencyLevel, Token};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// The protocol's limit on the size of a response.
pub(crate) const RESPONSE_BYTES_MAX: u32 = 256 << 20;

/// A request for one page of a statement's result.
#[derive(Debug, Clone)]
pub struct PageRequest {
    /// The values of the bind markers.
    pub values: Vec<Bytes>,
    /// The maximum number of rows.
    pub page_size: u32,
    /// The paging state of the previous page.
    pub paging_state: Option<Bytes>,
    /// A token whose replicas are the preferred coordinators.
    pub token: Option<Token>,
    /// The size above which the response is not read, and the request fails with [`ErrorKind::TooLarge`].
    pub bytes_max: u32,
}

impl Default for PageRequest {
    fn default() -> Self {
        Self {
            values: Vec::new(),
            page_size: 1000,
            paging_state: None,
            token: None,
            bytes_max: RESPONSE_BYTES_MAX,
        }
    }
}

impl PageRequest {
    pub(crate) fn parameters(&self, consistency: ConsistencyLevel) -> QueryParameters {
        QueryParameters {
            values: self.values.iter().cloned().map(WireValue::Bytes).collect(),
            // Zero would turn paging off.
            page_size: Some(i32::try_from(self.page_size.max(1)).unwrap_or(i32::MAX)),
            paging_state: self.paging_state.clone(),
            ..QueryParameters::at(consistency)
        }
    }
}

/// Consecutive rows of a result.
#[derive(Debug, Clone, Default)]
pub struct Page {
    /// The columns. Their types do not show whether a collection is frozen.
    pub columns: Arc<[ColumnSpec]>,
    /// The rows, each with one value per column. A value keeps the whole response in memory.
    pub rows: Vec<Vec<Option<Bytes>>>,
    /// The position of the next page, or `None` after the last. An empty page need not be the last.
    pub paging_state: Option<Bytes>,
    /// The size of the response.
    pub bytes: usize,
}

impl Page {
    /// Converts a response of this size. A statement that returns no rows gives a page without columns.
    pub(crate) fn of((response, bytes): (Response, usize)) -> Result<Self, Error> {
        match response {
            Response::Rows(result) => match result.metadata.columns {
                Columns::Specs(columns) => Ok(Self {
                    columns,
                    rows: result.rows,
                    paging_state: result.metadata.paging_state,
                    bytes,
                }),
                Columns::Count(_) => Err(Error::new(
                    ErrorKind::Protocol,
                    "the result has no column metadata",
                )),
            },
            Response::Void | Response::SchemaChange(_) => Ok(Self::default()),
            other => Err(Error::unexpected(other)),
        }
    }

    /// Returns the rows, for access by column name.
    pub fn named_rows(&self) -> impl Iterator<Item = NamedRow<'_>> {
        self.rows.iter().map(|values| NamedRow {
            columns: &self.columns,
            values,
        })
    }
}

/// A row of a system table. The columns of these tables vary between releases, so a missing column reads as null.
#[derive(Debug, Clone, Copy)]
pub struct NamedRow<'a> {
    columns: &'a [ColumnSpec],
    values: &'a [Option<Bytes>],
}

impl<'a> NamedRow<'a> {
    fn find(self, name: &str) -> Option<(&'a ColumnSpec, &'a Bytes)> {
        let (column, value) = self
            .columns
            .iter()
            .zip(self.values)
            .find(|(column, _)| column.name == name)?;
        Some((column, value.as_ref()?))
    }

    pub(crate) fn array<const N: usize>(self, name: &str) -> Option<[u8; N]> {
        <[u8; N]>::try_from(&**self.bytes(name)?).ok()
    }

    /// Returns an undecoded value.
    pub fn bytes(self, name: &str) -> Option<&'a Bytes> {
        self.find(name).map(|(_, value)| value)
    }

    /// Returns a `text` value.
    pub fn text(self, name: &str) -> Option<&'a str> {
        std::str::from_utf8(self.bytes(name)?).ok()
    }

    /// Returns an `int` value.
    pub fn int(self, name: &str) -> Option<i32> {
        self.array(name).map(i32::from_be_bytes)
    }

    /// Returns a `bigint` value.
    pub fn bigint(self, name: &str) -> Option<i64> {
        self.array(name).map(i64::from_be_bytes)
    }

    /// Returns a `boolean` value.
    pub fn boolean(self, name: &str) -> Option<bool> {
        self.array::<1>(name).map(|[byte]| byte != 0)
    }

    /// Returns a `uuid` value.
    pub fn uuid(self, name: &str) -> Option<Uuid> {
        self.array(name).map(Uuid::from_bytes)
    }

    /// Returns the elements of a `list<text>` or `set<text>`.
    pub fn texts(self, name: &str) -> Vec<String> {
        let parts = self
            .find(name)
            .and_then(|(column, value)| quorate_value::parts(&column.cql_type, value).ok());
        let parts = parts.into_iter().flatten();
        parts
            .map(|(_, text)| String::from_utf8_lossy(text.unwrap_or_default()).into_owned())
            .collect()
    }

    /// Returns a `map<text, text>`.
    pub fn text_map(self, name: &str) -> BTreeMap<String, String> {
        let mut texts = self.texts(name).into_iter();
        std::iter::from_fn(|| texts.next().zip(texts.next())).collect()
    }
}
