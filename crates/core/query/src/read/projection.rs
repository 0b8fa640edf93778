//! Copies the columns of a stored row straight into [`EncodedRows`], for a SELECT that only names columns.
//!
//! This saves the allocations and reference counts that values need in order to be evaluated. The rows and the ends of
//! pages are the same either way.

use super::rows::{ROW_END, append_collection, append_sized, corrupt_key};
use super::{Grouping, Shape};
use crate::EncodedRows;
use crate::expr::{Expr, RowValues};
use quorate_cluster::{Column, ColumnKind};
use quorate_data::ColumnId;
use quorate_data::read::ColumnValues;
use quorate_types::{NowInSeconds, RequestError};
use quorate_value::Scalar;
use quorate_value::ordered::append_decoded;

/// Larger rows are not worth copying.
pub(super) const ROW_BYTES_MAX: usize = 16 << 10;

/// A selection that repeats more columns can be much larger than its reply, so its rows are charged one by one.
const REPEATS_MAX: usize = 8;

/// The source of one result column.
#[derive(Debug)]
pub(super) enum OutputSource {
    /// A partition key that has one column.
    Key,
    /// The slot of another value that all rows of the partition share.
    Shared(usize),
    /// The clustering column with this index.
    Clustering(usize),
    Cell(ColumnId),
    Collection(Box<Column>),
}

/// A live row of a reply.
pub(super) struct StoredRow<'a, 'r> {
    pub(super) key: &'a [u8],
    pub(super) shared: &'a RowValues,
    pub(super) clustering: &'a [u8],
    pub(super) cells: &'a ColumnValues<'r>,
    pub(super) now: NowInSeconds,
}

impl Shape {
    /// Returns the source of each result column, or `None` if the result has to be computed.
    pub(super) fn plan_projection(&self) -> Option<Vec<OutputSource>> {
        let is_plain = self.grouping == Grouping::None
            && self.json_names.is_none()
            && self.search.is_none()
            && self.sort.is_empty()
            && self.masks.is_empty()
            && self.outputs.len() <= self.selected.slots.positions().len() + REPEATS_MAX;
        let sources = self.outputs.iter().map(|output| {
            let Expr::Column(slot) = output.expr else {
                return None;
            };
            let column = self
                .table
                .columns()
                .get(*self.selected.slots.positions().get(slot)?)?;
            Some(match column.kind {
                ColumnKind::PartitionKey(_) if self.table.partition_key().len() == 1 => {
                    OutputSource::Key
                }
                ColumnKind::PartitionKey(_) | ColumnKind::Static => OutputSource::Shared(slot),
                ColumnKind::Clustering { .. } => OutputSource::Clustering(
                    self.table
                        .clustering()
                        .iter()
                        .position(|other| other.id == column.id)?,
                ),
                ColumnKind::Regular if column.cql_type == Scalar::Counter => return None,
                ColumnKind::Regular if column.cql_type.is_multi_cell() => {
                    OutputSource::Collection(Box::new(column.clone()))
                }
                ColumnKind::Regular => OutputSource::Cell(column.id),
            })
        });
        is_plain.then(|| sources.collect()).flatten()
    }

    /// Appends a row to `rows`, and returns the total length of its values.
    #[inline]
    pub(super) fn project(
        &self,
        row: &StoredRow<'_, '_>,
        rows: &mut EncodedRows,
    ) -> Result<usize, RequestError> {
        let out = &mut rows.bytes;
        let (mut decoded, mut rest, mut length) = (0, row.clustering, 0);
        let others = row.cells.others();
        for source in self.projection.as_deref().unwrap_or_default() {
            let value = match source {
                OutputSource::Key => Some(row.key),
                OutputSource::Shared(slot) => row.shared.value(*slot).map(|value| &value[..]),
                OutputSource::Cell(column) => row
                    .cells
                    .plain(*column)
                    .or_else(|| others.of_column(*column).first()?.state.live_value(row.now)),
                OutputSource::Clustering(index) => {
                    if *index < decoded {
                        (decoded, rest) = (0, row.clustering);
                    }
                    let columns = self.table.clustering().get(decoded..=*index);
                    decoded = index + 1;
                    length += append_sized(out, |out| {
                        append_last_column(columns.unwrap_or_default(), &mut rest, out)
                    })?;
                    continue;
                }
                OutputSource::Collection(column) => {
                    let whole = row.cells.plain(column.id);
                    if whole.is_none() {
                        length += append_sized(out, |out| {
                            append_collection(column, others, row.now, out)
                        })?;
                        continue;
                    }
                    whole
                }
            };
            match value {
                Some(value) => {
                    length += value.len();
                    out.extend_from_slice(&(value.len() as u32).to_be_bytes());
                    out.extend_from_slice(value);
                }
                None => out.extend_from_slice(&(-1_i32).to_be_bytes()),
            }
        }
        rows.count += 1;
        Ok(length)
    }
}

/// Consumes clustering columns from `framed` and appends the last. Returns `false` if the row omits it, which a compact
/// table allows.
fn append_last_column(
    columns: &[Column],
    framed: &mut &[u8],
    out: &mut Vec<u8>,
) -> Result<bool, RequestError> {
    let start = out.len();
    for column in columns {
        out.truncate(start);
        if *framed == [ROW_END] {
            return Ok(false);
        }
        append_decoded(&column.cql_type, column.is_descending(), framed, out)
            .map_err(|error| corrupt_key(&error))?;
    }
    Ok(true)
}
