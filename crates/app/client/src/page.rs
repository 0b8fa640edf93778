//! A page of a result that is read directly into the application's types.

use crate::from_row::{Cells, check_empty_result, positions, read_rows};
use crate::{ClientError, ColumnSpec, FromRow, Row, RowRef, convert, proto};
use bytes::Bytes;
use prost::Message;
use proto::execute_response::Result as ResultKind;
use quorate_types::RequestError;
use smallvec::SmallVec;
use std::sync::{Arc, OnceLock};

/// The columns of a statement's first page. After a schema change, each page has its columns parsed until the
/// statement is prepared again.
#[derive(Debug, Default)]
pub(crate) struct ColumnCache(OnceLock<(Vec<u8>, Arc<[ColumnSpec]>)>);

impl ColumnCache {
    fn parse(&self, encoded: &[u8]) -> Result<Arc<[ColumnSpec]>, RequestError> {
        if let Some((cached, columns)) = self.0.get()
            && cached == encoded
        {
            return Ok(Arc::clone(columns));
        }
        let message = proto::Rows::decode(encoded).map_err(|_| malformed())?;
        let columns = message
            .columns
            .into_iter()
            .map(convert::column)
            .collect::<Result<_, _>>()?;
        self.0
            .get_or_init(|| (encoded.to_vec(), Arc::clone(&columns)));
        Ok(columns)
    }
}

#[cold]
fn malformed() -> RequestError {
    RequestError::Protocol("the node sent a malformed page".to_owned())
}

#[derive(Debug)]
pub(crate) struct Page {
    content: Content,
    pub(crate) paging_state: Option<Bytes>,
    /// For a transaction, whether its condition held.
    pub(crate) is_applied: Option<bool>,
}

#[derive(Debug)]
enum Content {
    Packed {
        columns: Arc<[ColumnSpec]>,
        row_count: usize,
        values: Bytes,
    },
    /// From a node of release 0.4.0 or earlier, or for a statement without rows.
    Decoded {
        columns: Vec<ColumnSpec>,
        rows: Vec<Row>,
    },
}

impl Page {
    pub(crate) fn from_proto(
        response: proto::ExecuteResponse,
        cache: Option<&ColumnCache>,
    ) -> Result<Self, RequestError> {
        for warning in &response.warnings {
            tracing::warn!(warning, "the node sent a warning");
        }
        let is_applied = response.applied;
        let Some(ResultKind::PackedRows(rows)) = response.result else {
            let result = convert::query_result(response)?;
            return Ok(Self {
                content: Content::Decoded {
                    columns: result.columns,
                    rows: result.rows,
                },
                paging_state: result.paging_state,
                is_applied,
            });
        };
        let row_count = rows.row_count as usize;
        // Memory is reserved for this many rows.
        if row_count > rows.values.len() / 4 {
            return Err(malformed());
        }
        let columns = cache
            .unwrap_or(&ColumnCache::default())
            .parse(&rows.columns)?;
        Ok(Self {
            content: Content::Packed {
                columns,
                row_count,
                values: rows.values,
            },
            paging_state: (!rows.paging_state.is_empty()).then_some(rows.paging_state),
            is_applied,
        })
    }

    /// Appends the rows to `out`.
    pub(crate) fn read<T: FromRow>(&self, out: &mut Vec<T>) -> Result<(), ClientError> {
        let (columns, row_count, mut rest) = match &self.content {
            Content::Packed {
                columns,
                row_count,
                values,
            } => (columns, *row_count, values.as_ref()),
            Content::Decoded { columns, rows } if rows.is_empty() => {
                return self.check_empty(columns, out);
            }
            Content::Decoded { rows, .. } => return read_rows(rows, out),
        };
        if row_count == 0 {
            return self.check_empty(columns, out);
        }
        let positions = positions(T::FIELDS, columns)?;
        let mut cells: SmallVec<Option<&[u8]>, 16> =
            std::iter::repeat_n(None, columns.len()).collect();
        out.reserve(row_count);
        for _ in 0..row_count {
            rest = split_row(rest, &mut cells).ok_or_else(malformed)?;
            out.push(T::from_row(&RowRef {
                columns,
                positions: &positions,
                cells: Cells::Wire(&cells),
            })?);
        }
        Ok(())
    }

    /// Checks the columns if this empty page ends a result without rows. Otherwise, the rows show any mismatch.
    fn check_empty<T: FromRow>(
        &self,
        columns: &[ColumnSpec],
        earlier_rows: &[T],
    ) -> Result<(), ClientError> {
        if self.paging_state.is_some() || !earlier_rows.is_empty() {
            return Ok(());
        }
        check_empty_result::<T>(columns)
    }
}

/// Fills `cells` from the first row, and returns the bytes after it.
#[inline]
fn split_row<'a>(mut bytes: &'a [u8], cells: &mut [Option<&'a [u8]>]) -> Option<&'a [u8]> {
    for cell in cells {
        let (length, rest) = bytes.split_first_chunk()?;
        bytes = rest;
        *cell = match usize::try_from(i32::from_be_bytes(*length)) {
            Ok(length) => Some(bytes.split_off(..length)?),
            Err(_) => None,
        };
    }
    Some(bytes)
}
