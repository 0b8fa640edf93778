//! Converts a change into the rows of a log table, in the form that ScyllaDB's client libraries read.
//!
//! The libraries ignore write timestamps. The rows are therefore ordered by timestamp, with deletions after the writes that
//! they cover, so that applying them in order has the effect of the change. Pre-images come first, and post-images last.

mod images;

use super::{
    CellChange, ChangeDecoder, Element, RangeBound, RawPartition, RowChange, Values, corrupt,
};
use bytes::Bytes;
use quorate_cluster::{Column, TableSchema, log_table};
use quorate_data::field::Field;
use quorate_data::{Cell, CellState, ColumnId, Expiring, Liveness, Row};
use quorate_types::RequestError;
use quorate_value::ordered::decode_component;
use quorate_value::{CqlType, Scalar, encode_elements, encode_parts, iter_parts};
use std::collections::BTreeMap;
use std::ops::Range;
use uuid::{Timestamp, Uuid};

const TRUE: Bytes = Bytes::from_static(&[1]);

/// The values of `cdc$operation`.
#[derive(Debug, Clone, Copy)]
enum Operation {
    Preimage = 0,
    Update = 1,
    Insert = 2,
    DeleteRow = 3,
    DeletePartition = 4,
    LowerInclusive = 5,
    LowerExclusive = 6,
    UpperInclusive = 7,
    UpperExclusive = 8,
    Postimage = 9,
}

/// Values with the IDs of their log columns.
type LogValues = Vec<(u32, Bytes)>;

/// A row of a log table, without the keys of the log and of the base table.
#[derive(Debug)]
struct LogRow {
    timestamp: i64,
    is_deletion: bool,
    values: LogValues,
}

impl LogRow {
    fn set(&mut self, column: Option<&Column>, value: Bytes) {
        self.values
            .extend(column.map(|column| (u32::from(column.id.0), value)));
    }
}

/// The place of a row in [`LogRows::buffer`].
#[derive(Debug)]
struct RowSpans {
    timestamp: i64,
    is_deletion: bool,
    clustering: Range<usize>,
    values: Range<usize>,
}

/// The log rows of one change, of which any can be read without the others. Keys are stored once, so these rows are not
/// much larger than the change.
#[derive(Debug)]
pub struct LogRows {
    /// The feed time of the change.
    pub time: u64,
    /// Encoded [`LogValues`].
    buffer: Bytes,
    key: Range<usize>,
    rows: Vec<RowSpans>,
    end_of_batch: Option<ColumnId>,
}

impl LogRows {
    /// Returns the number of rows.
    pub const fn count(&self) -> usize {
        self.rows.len()
    }

    /// Returns their memory.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.buffer.len() + size_of_val(self.rows.as_slice())
    }

    /// Returns the fragment of the row with a sequence number. It keeps the timestamp of its write.
    pub(super) fn fragment(&self, sequence: usize) -> Option<Bytes> {
        let spans = self.rows.get(sequence)?;
        let timestamp = spans.timestamp;
        let cell = |column: ColumnId, value: Bytes| Cell {
            column,
            path: None,
            timestamp,
            state: CellState::Live(value),
        };
        let mut cells = Vec::new();
        for span in [&self.key, &spans.clustering, &spans.values] {
            for (id, value) in LogValues::parse(&self.buffer.slice(span.clone()))? {
                cells.push(cell(ColumnId(id as u16), value));
            }
        }
        if sequence + 1 == self.rows.len() {
            cells.extend(self.end_of_batch.map(|column| cell(column, TRUE)));
        }
        cells.sort_unstable_by_key(|cell| cell.column);
        let row = Row {
            liveness: Some(Liveness {
                timestamp,
                expiring: None,
            }),
            cells,
            ..Row::default()
        };
        Some(row.encode())
    }
}

/// Collects the rows of a change.
#[derive(Default)]
struct LogRowsWriter {
    buffer: Vec<u8>,
    rows: Vec<RowSpans>,
    preimages: Vec<RowSpans>,
    postimages: Vec<RowSpans>,
}

impl LogRowsWriter {
    fn put(&mut self, values: &LogValues) -> Range<usize> {
        let start = self.buffer.len();
        values.put(&mut self.buffer);
        start..self.buffer.len()
    }

    fn push(&mut self, clustering: Range<usize>, row: &LogRow) {
        let spans = self.put_row(clustering, row);
        self.rows.push(spans);
    }

    fn put_row(&mut self, clustering: Range<usize>, row: &LogRow) -> RowSpans {
        RowSpans {
            timestamp: row.timestamp,
            is_deletion: row.is_deletion,
            clustering,
            values: self.put(&row.values),
        }
    }
}

/// The log columns of one base column.
#[derive(Debug)]
struct LogColumns<'t> {
    base_type: &'t CqlType,
    value: Option<&'t Column>,
    deleted: Option<&'t Column>,
    deleted_elements: Option<&'t Column>,
}

/// The timestamp and TTL that the cells of one log row share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct WriteTime {
    timestamp: i64,
    ttl: Option<u32>,
}

impl WriteTime {
    fn new(timestamp: i64, expiring: Option<Expiring>) -> Self {
        Self {
            timestamp,
            ttl: expiring.map(|expiring| expiring.ttl),
        }
    }
}

/// Maps the columns of a base table to those of its log.
#[derive(Debug)]
pub struct LogLayout<'t> {
    base: &'t TableSchema,
    /// In the order of the base columns.
    columns: Vec<LogColumns<'t>>,
    operation: Option<&'t Column>,
    ttl: Option<&'t Column>,
    end_of_batch: Option<&'t Column>,
}

impl<'t> LogLayout<'t> {
    /// Returns the layout of a table's log.
    pub fn new(base: &'t TableSchema, log: &'t TableSchema) -> Self {
        let columns = base.columns().iter().map(|column| LogColumns {
            base_type: &column.cql_type,
            value: log.column(&column.name),
            deleted: log.column(&format!("{}{}", log_table::DELETED, column.name)),
            deleted_elements: log.column(&format!(
                "{}{}",
                log_table::DELETED_ELEMENTS,
                column.name
            )),
        });
        Self {
            base,
            columns: columns.collect(),
            operation: log.column(log_table::OPERATION),
            ttl: log.column(log_table::TTL),
            end_of_batch: log.column(log_table::END_OF_BATCH),
        }
    }

    /// Returns the rows of a change with a feed time. It decodes one base row at a time.
    pub fn rows(
        &self,
        decoder: &ChangeDecoder<'_>,
        time: u64,
        change: &RawPartition,
    ) -> Result<LogRows, RequestError> {
        let mut key = decoder.key(&change.key)?;
        let mut out = LogRowsWriter::default();
        for raw in change.rows() {
            // As in ScyllaDB, the deletion of a range or a partition has no images.
            if raw.written.is_none() {
                continue;
            }
            let row = decoder.row(raw, &mut key)?;
            let first_delta = out.rows.len();
            self.add_row(&row, &mut out)?;
            if let Some(images) = raw.images {
                self.add_images(decoder, &row, images, first_delta, &mut out)?;
            }
        }
        for entry in change.ranges() {
            let Some(range) = decoder.range(entry)? else {
                continue;
            };
            let (lower, upper) = self.in_value_order(&range.start, &range.end);
            for (bound, inclusive, exclusive) in [
                (lower, Operation::LowerInclusive, Operation::LowerExclusive),
                (upper, Operation::UpperInclusive, Operation::UpperExclusive),
            ] {
                let operation = if bound.is_inclusive {
                    inclusive
                } else {
                    exclusive
                };
                let clustering = out.put(&self.clustering_values(&bound.prefix));
                out.push(clustering, &self.new_row(operation, range.deleted_at));
            }
        }
        if let Some(timestamp) = change.deleted_at()? {
            let clustering = out.put(&LogValues::new());
            out.push(
                clustering,
                &self.new_row(Operation::DeletePartition, timestamp),
            );
        }
        let key = out.put(&self.key_values(0, &key));
        // The sort is stable, which keeps the two bounds of a range together.
        out.rows.sort_by_key(|row| (row.timestamp, row.is_deletion));
        out.rows.splice(..0, out.preimages);
        out.rows.extend(out.postimages);
        out.rows.shrink_to_fit();
        Ok(LogRows {
            time,
            buffer: out.buffer.into_boxed_slice().into(),
            key,
            rows: out.rows,
            end_of_batch: self.end_of_batch.map(|column| column.id),
        })
    }

    /// Maps the values of consecutive key columns to those of the log.
    fn key_values(&self, first: usize, values: &[Option<Bytes>]) -> LogValues {
        self.columns
            .iter()
            .skip(first)
            .zip(values)
            .filter_map(|(columns, value)| Some((u32::from(columns.value?.id.0), value.clone()?)))
            .collect()
    }

    fn clustering_values(&self, values: &[Option<Bytes>]) -> LogValues {
        self.key_values(self.base.partition_key().len(), values)
    }

    /// Swaps the bounds of a range over a descending column, because clients compare with `>` and then `<`.
    fn in_value_order<'b>(
        &self,
        start: &'b RangeBound,
        end: &'b RangeBound,
    ) -> (&'b RangeBound, &'b RangeBound) {
        let shared = start
            .prefix
            .iter()
            .zip(&end.prefix)
            .take_while(|(a, b)| a == b)
            .count();
        match self.base.clustering().get(shared) {
            Some(column) if column.is_descending() => (end, start),
            _ => (start, end),
        }
    }

    fn new_row(&self, operation: Operation, timestamp: i64) -> LogRow {
        let mut row = LogRow {
            timestamp,
            is_deletion: !matches!(operation, Operation::Update | Operation::Insert),
            values: Vec::new(),
        };
        row.set(self.operation, Bytes::copy_from_slice(&[operation as u8]));
        row
    }

    fn add_row(&self, change: &RowChange, out: &mut LogRowsWriter) -> Result<(), RequestError> {
        let values = change.clustering.as_deref().unwrap_or_default();
        let clustering = out.put(&self.clustering_values(values));
        let marker = change
            .marker
            .map(|marker| WriteTime::new(marker.timestamp, marker.expiring));
        for (time, mut cells) in self.group_cells(marker, &change.cells) {
            let operation = if marker == Some(time) {
                Operation::Insert
            } else {
                Operation::Update
            };
            let mut row = self.new_row(operation, time.timestamp);
            if let Some(ttl) = time.ttl {
                row.set(
                    self.ttl,
                    Bytes::copy_from_slice(&i64::from(ttl).to_be_bytes()),
                );
            }
            cells.sort_by_key(|cell| cell.column);
            for run in cells.chunk_by(|a, b| a.column == b.column) {
                if let Some(columns) = run.first().and_then(|cell| self.columns.get(cell.column)) {
                    columns.fill(run, &mut row)?;
                }
            }
            out.push(clustering.clone(), &row);
        }
        if let Some(timestamp) = change.deleted_at {
            out.push(clustering, &self.new_row(Operation::DeleteRow, timestamp));
        }
        Ok(())
    }

    /// Groups cells by timestamp and TTL. A deletion has no TTL, and joins the first group with its timestamp.
    fn group_cells<'c>(
        &self,
        marker: Option<WriteTime>,
        cells: &'c [CellChange],
    ) -> BTreeMap<WriteTime, Vec<&'c CellChange>> {
        let mut groups: BTreeMap<WriteTime, Vec<_>> =
            marker.map(|time| (time, Vec::new())).into_iter().collect();
        let clears_collection = |cell: &CellChange| {
            cell.element == Element::Whole
                && self
                    .columns
                    .get(cell.column)
                    .is_some_and(|columns| columns.base_type.is_multi_cell())
        };
        let mut deletions = Vec::new();
        for cell in cells {
            if cell.value.is_some() {
                groups
                    .entry(WriteTime::new(cell.timestamp, cell.expiring))
                    .or_default()
                    .push(cell);
            } else {
                deletions.push(cell);
            }
        }
        deletions.sort_by_key(|cell| clears_collection(cell));
        for cell in deletions {
            let own = WriteTime::new(cell.timestamp, None);
            // An assignment deletes the old elements one microsecond before it writes the new ones.
            let latest = cell
                .timestamp
                .saturating_add(clears_collection(cell).into());
            let time = match groups.range(own..).next() {
                Some((time, _)) if time.timestamp <= latest => *time,
                _ => own,
            };
            groups.entry(time).or_default().push(cell);
        }
        groups
    }
}

impl LogColumns<'_> {
    /// Sets the log columns from the cells of their base column.
    fn fill(&self, cells: &[&CellChange], row: &mut LogRow) -> Result<(), RequestError> {
        let mut parts = Values::new();
        let mut deleted_keys = Vec::new();
        for cell in cells {
            let key = match &cell.element {
                Element::Whole => {
                    self.fill_whole(cell.value.as_ref(), row)?;
                    continue;
                }
                Element::Key(key) => key.clone(),
                Element::Position(path) => {
                    decode_component(&Scalar::Timeuuid.into(), false, &mut &path[..])
                        .map_err(corrupt)?
                }
                Element::Field(index) => Bytes::copy_from_slice(&(*index as u16).to_be_bytes()),
            };
            match (self.base_type, &cell.element) {
                _ if cell.value.is_none() => deleted_keys.push(key),
                (CqlType::UserType(user_type), Element::Field(index)) => {
                    parts.resize(user_type.fields.len(), None);
                    if let Some(field) = parts.get_mut(*index) {
                        field.clone_from(&cell.value);
                    }
                }
                (CqlType::Set(_), _) => parts.push(Some(key)),
                _ => parts.extend([Some(key), cell.value.clone()]),
            }
        }
        self.set_parts(&parts, row);
        if !deleted_keys.is_empty() {
            row.set(self.deleted_elements, encode_elements(&deleted_keys));
        }
        Ok(())
    }

    fn fill_whole(&self, value: Option<&Bytes>, row: &mut LogRow) -> Result<(), RequestError> {
        if value.is_none() || self.base_type.is_multi_cell() {
            row.set(self.deleted, TRUE);
        }
        self.set_value(value, row)
    }

    fn set_value(&self, value: Option<&Bytes>, row: &mut LogRow) -> Result<(), RequestError> {
        match (value, self.base_type) {
            // The elements of a masked list have no paths, so they are numbered.
            (Some(list), CqlType::List(_)) => {
                let mut parts = Values::new();
                for (ticks, (_, element)) in
                    (0..).zip(iter_parts(self.base_type, list).map_err(corrupt)?)
                {
                    let key = Uuid::new_v1(Timestamp::from_gregorian_time(ticks, 0), &[0; 6]);
                    parts.push(Some(Bytes::copy_from_slice(key.as_bytes())));
                    parts.push(element.map(Bytes::copy_from_slice));
                }
                self.set_parts(&parts, row);
            }
            (Some(value), _) => row.set(self.value, value.clone()),
            (None, _) => {}
        }
        Ok(())
    }

    fn set_parts(&self, parts: &Values, row: &mut LogRow) {
        if let Some(column) = self.value
            && !parts.is_empty()
        {
            row.set(self.value, encode_parts(&column.cql_type, parts));
        }
    }
}
