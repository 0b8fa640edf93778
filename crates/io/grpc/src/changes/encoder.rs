//! Decodes the events of a page and writes them as a `ChangesResponse`, one row at a time. A large row is written one cell
//! at a time, and a large value one part at a time.

use super::writer::MessageWriter;
use crate::proto;
use crate::proto::cell_change::Element as ProtoElement;
use crate::proto::change_event::Event;
use crate::values::{DEPTH_MAX, ValueFormat, nested_value};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorate_cluster::{Column, TableSchema};
use quorate_query::changes::{
    CellChange, ChangeDecoder, Element, RangeBound, RawPartition, RawRow, RowChange, RowExpiry,
    RowImage, Values,
};
use quorate_request::{ChangeEvent, ChangePage};
use quorate_types::RequestError;
use quorate_value::{CqlType, Scalar, iter_parts};

/// The stored size from which a row or a value is written in parts. Only text, blobs and composite values can reach it.
const LARGE_BYTES: usize = 65 << 10;

/// The numbers of the fields in `quorate.proto` that are written in parts.
const RESPONSE_EVENTS: u8 = 2;
const EVENT_CHANGE: u8 = 1;
const EVENT_STORED: u8 = 2;
const CHANGE_PARTITION: u8 = 5;
const PARTITION_RANGES: u8 = 3;
const PARTITION_ROWS: u8 = 4;
const ROW_CELLS: u8 = 5;
const ROW_CURRENT: u8 = 6;
const ROW_BEFORE: u8 = 40;
const ROW_AFTER: u8 = 41;
const IMAGE_ROW: u8 = 1;
const ROW_VALUES: u8 = 1;
const CELL_KEY: u8 = 2;
const CELL_VALUE: u8 = 5;
const VALUE_TEXT: u8 = 4;
const VALUE_WIRE: u8 = 5;
const VALUE_PARTS: u8 = 7;
const PARTS_PARTS: u8 = 1;

/// The encoder of one page.
pub(super) struct PageEncoder<'p> {
    page: &'p ChangePage,
    /// The page's table, or the consumer's choice of its columns.
    table: &'p TableSchema,
    without_events: &'p proto::ChangesResponse,
    decoder: ChangeDecoder<'p>,
    format: ValueFormat,
    large_bytes: usize,
}

/// A cell whose key and value have not been converted, each with its type.
struct SplitCell<'p> {
    rest: proto::CellChange,
    key: Option<(&'p CqlType, Bytes)>,
    value: Option<(&'p CqlType, Bytes)>,
}

const fn expiry(expiry: RowExpiry) -> proto::RowExpiry {
    proto::RowExpiry {
        first: expiry.first,
        row: expiry.row,
    }
}

impl<'p> PageEncoder<'p> {
    pub(super) fn new(
        page: &'p ChangePage,
        without_events: &'p proto::ChangesResponse,
        format: ValueFormat,
    ) -> Self {
        Self {
            page,
            table: &page.table,
            without_events,
            decoder: page.decoder(),
            format,
            large_bytes: LARGE_BYTES,
        }
    }

    /// Limits the events to some columns of the table.
    pub(super) fn choosing(self, chosen: Option<&'p TableSchema>) -> Self {
        match chosen {
            Some(table) => Self {
                table,
                decoder: self.decoder.choosing(table),
                ..self
            },
            None => self,
        }
    }

    /// Writes the response. Each call writes the same bytes.
    pub(super) async fn write(&self, out: &mut MessageWriter<'_>) -> Result<(), RequestError> {
        out.merge(self.without_events);
        for event in &self.page.events {
            let field = out.open(RESPONSE_EVENTS);
            let small = |event| proto::ChangeEvent { event: Some(event) };
            match event {
                ChangeEvent::Change(change) => {
                    let inner = out.open(EVENT_CHANGE);
                    out.merge(&proto::Change {
                        id: Bytes::copy_from_slice(&change.id.to_array()),
                        stream: change.stream.into(),
                        offset: change.end.offset - 1,
                        time: change.end.time,
                        partition: None,
                        transaction: change.transaction.map(|tag| proto::change::Transaction {
                            id: Bytes::copy_from_slice(tag.id.as_bytes()),
                            changes: tag.changes,
                        }),
                        more_rows: change.has_more_rows,
                    });
                    self.write_partition(out, CHANGE_PARTITION, &change.partition)
                        .await?;
                    out.close(inner);
                }
                ChangeEvent::Stored(stored) => {
                    self.write_partition(out, EVENT_STORED, stored).await?;
                }
                ChangeEvent::ScanFinished => out.merge(&small(Event::ScanFinished(proto::Void {}))),
                ChangeEvent::Truncate => out.merge(&small(Event::Truncate(proto::Void {}))),
                ChangeEvent::Schema => out.merge(&small(Event::Schema(proto::Void {}))),
                ChangeEvent::ReplicaLost(host) => {
                    out.merge(&small(Event::ReplicaLost(host.0.to_string())));
                }
            }
            out.close(field);
        }
        Ok(())
    }

    async fn write_partition(
        &self,
        out: &mut MessageWriter<'_>,
        number: u8,
        raw: &RawPartition,
    ) -> Result<(), RequestError> {
        let field = out.open(number);
        let mut key = self.decoder.key(&raw.key)?;
        for entry in raw.ranges() {
            if let Some(range) = self.decoder.range(entry)? {
                let range = proto::RangeDeletion {
                    start: Some(self.bound(range.start)),
                    end: Some(self.bound(range.end)),
                    deleted_at: range.deleted_at,
                };
                out.field(PARTITION_RANGES, &range);
            }
            out.drain().await;
        }
        for row in raw.rows() {
            if row.bytes() < self.large_bytes {
                out.field(PARTITION_ROWS, &self.row(self.decoder.row(row, &mut key)?));
            } else {
                Box::pin(self.write_large_row(out, row, &mut key)).await?;
            }
            out.drain().await;
        }
        // The key comes last, because the rows have the form in which it was written.
        out.merge(&proto::PartitionChange {
            key: self.values(self.table.partition_key(), key),
            deleted_at: raw.deleted_at()?,
            ranges: Vec::new(),
            rows: Vec::new(),
            images_incomplete: raw.lacks_images,
        });
        out.close(field);
        Ok(())
    }

    async fn write_large_row(
        &self,
        out: &mut MessageWriter<'_>,
        raw: RawRow<'_>,
        key: &mut Values,
    ) -> Result<(), RequestError> {
        let field = out.open(PARTITION_ROWS);
        let (mut row, cells) = self.decoder.open_row(raw, key)?;
        let current = row.current.take();
        let images = [
            (ROW_BEFORE, row.before.take()),
            (ROW_AFTER, row.after.take()),
        ];
        out.merge(&self.row(row));
        for cell in cells {
            let cell = self.split(cell?);
            if self.is_small(cell.key.as_ref()) && self.is_small(cell.value.as_ref()) {
                out.field(ROW_CELLS, &self.join(cell));
            } else {
                let inner = out.open(ROW_CELLS);
                out.merge(&cell.rest);
                if let Some((cql_type, key)) = cell.key {
                    self.write_value(out, CELL_KEY, cql_type, Some(key), DEPTH_MAX)
                        .await;
                }
                if let Some((cql_type, value)) = cell.value {
                    self.write_value(out, CELL_VALUE, cql_type, Some(value), DEPTH_MAX)
                        .await;
                }
                out.close(inner);
            }
            out.drain().await;
        }
        if let Some(values) = current {
            self.write_whole_row(out, ROW_CURRENT, values).await;
        }
        for (number, image) in images {
            let Some(image) = image else { continue };
            let inner = out.open(number);
            if let Some(values) = image.values {
                self.write_whole_row(out, IMAGE_ROW, values).await;
            }
            out.merge(&proto::RowImage {
                row: None,
                expiry: image.expiry.map(expiry),
            });
            out.close(inner);
        }
        out.close(field);
        Ok(())
    }

    /// Writes a field with the result of [`Self::whole_row`].
    async fn write_whole_row(&self, out: &mut MessageWriter<'_>, number: u8, values: Values) {
        let field = out.open(number);
        for (column, value) in self.table.columns().iter().zip(values) {
            self.write_value(out, ROW_VALUES, &column.cql_type, value, DEPTH_MAX)
                .await;
        }
        out.close(field);
    }

    fn is_small(&self, part: Option<&(&CqlType, Bytes)>) -> bool {
        part.is_none_or(|(_, bytes)| bytes.len() < self.large_bytes)
    }

    /// Writes a field with the result of [`Self::value`].
    async fn write_value(
        &self,
        out: &mut MessageWriter<'_>,
        number: u8,
        cql_type: &CqlType,
        value: Option<Bytes>,
        depth_left: usize,
    ) {
        match value {
            Some(bytes) if bytes.len() >= self.large_bytes => {
                let field = out.open(number);
                self.write_large_value(out, cql_type, &bytes, depth_left)
                    .await;
                out.close(field);
            }
            value => out.field(number, &self.value(cql_type, value, depth_left)),
        }
        out.drain().await;
    }

    fn write_large_value<'a>(
        &'a self,
        out: &'a mut MessageWriter<'_>,
        cql_type: &'a CqlType,
        bytes: &'a Bytes,
        depth_left: usize,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let is_converted = self.format != ValueFormat::Packed;
            let is_text = matches!(cql_type.scalar(), Some(Scalar::Text | Scalar::Ascii));
            if is_converted && is_text && str::from_utf8(bytes).is_ok() {
                out.bytes(VALUE_TEXT, bytes).await;
            } else if is_converted
                && depth_left > 0
                && cql_type.scalar().is_none()
                && let Ok(parts) = iter_parts(cql_type, bytes)
            {
                let field = out.open(VALUE_PARTS);
                for (part_type, part) in parts {
                    let part = part.map(|part| bytes.slice_ref(part));
                    self.write_value(out, PARTS_PARTS, part_type, part, depth_left - 1)
                        .await;
                }
                out.close(field);
            } else {
                out.bytes(VALUE_WIRE, bytes).await;
            }
        })
    }

    fn bound(&self, bound: RangeBound) -> proto::range_deletion::Bound {
        proto::range_deletion::Bound {
            prefix: self.values(self.table.clustering(), bound.prefix),
            inclusive: bound.is_inclusive,
        }
    }

    fn row(&self, row: RowChange) -> proto::RowChange {
        let table = self.table;
        proto::RowChange {
            is_static: row.clustering.is_none(),
            clustering: self.values(table.clustering(), row.clustering.unwrap_or_default()),
            deleted_at: row.deleted_at,
            marker: row.marker.map(|marker| proto::load_row::Marker {
                timestamp: marker.timestamp,
                expires_at: marker.expiring.map(|expiring| expiring.expiry),
            }),
            cells: row
                .cells
                .into_iter()
                .map(|cell| self.join(self.split(cell)))
                .collect(),
            current: row.current.map(|values| self.whole_row(values)),
            current_follows: row.current_follows,
            current_id: row.current_id,
            before: row.before.map(|image| self.image(image)),
            after: row.after.map(|image| self.image(image)),
            current_expiry: row.current_expiry.map(expiry),
        }
    }

    fn whole_row(&self, values: Values) -> proto::Row {
        proto::Row {
            values: self.values(self.table.columns(), values),
        }
    }

    fn image(&self, image: RowImage) -> proto::RowImage {
        proto::RowImage {
            row: image.values.map(|values| self.whole_row(values)),
            expiry: image.expiry.map(expiry),
        }
    }

    fn split(&self, cell: CellChange) -> SplitCell<'p> {
        self.try_split(cell)
            .expect("the cell was decoded under this schema")
    }

    fn try_split(&self, cell: CellChange) -> Option<SplitCell<'p>> {
        let table: &'p TableSchema = self.table;
        let column = table.columns().get(cell.column)?;
        let (element, key, value_type) = match (cell.element, &column.cql_type) {
            (Element::Whole, whole) => (None, None, whole),
            (Element::Key(key), CqlType::Set(element)) => {
                (None, Some((&**element, key)), &**element)
            }
            (Element::Key(key), CqlType::Map(key_type, value)) => {
                (None, Some((&**key_type, key)), &**value)
            }
            (Element::Position(path), CqlType::List(element)) => {
                (Some(ProtoElement::Position(path)), None, &**element)
            }
            (Element::Field(index), CqlType::UserType(user_type)) => {
                let (name, field_type) = user_type.fields.get(index)?;
                (Some(ProtoElement::Field(name.clone())), None, field_type)
            }
            _ => return None,
        };
        Some(SplitCell {
            rest: proto::CellChange {
                column: cell.column as u32,
                element,
                value: None,
                timestamp: cell.timestamp,
                expires_at: cell.expiring.map(|expiring| expiring.expiry),
            },
            key,
            value: cell.value.map(|value| (value_type, value)),
        })
    }

    fn join(&self, cell: SplitCell<'_>) -> proto::CellChange {
        let mut joined = cell.rest;
        if let Some((cql_type, key)) = cell.key {
            let key = self.value(cql_type, Some(key), DEPTH_MAX);
            joined.element = Some(ProtoElement::Key(key));
        }
        if let Some((cql_type, value)) = cell.value {
            joined.value = Some(self.value(cql_type, Some(value), DEPTH_MAX));
        }
        joined
    }

    fn values(&self, columns: &[Column], values: Values) -> Vec<proto::Value> {
        columns
            .iter()
            .zip(values)
            .map(|(column, value)| self.value(&column.cql_type, value, DEPTH_MAX))
            .collect()
    }

    fn value(&self, cql_type: &CqlType, value: Option<Bytes>, depth_left: usize) -> proto::Value {
        match self.format {
            ValueFormat::Packed => proto::Value {
                kind: value.map(proto::value::Kind::Wire),
            },
            format => nested_value(cql_type, value, format, depth_left),
        }
    }
}

#[cfg(test)]
mod tests;
